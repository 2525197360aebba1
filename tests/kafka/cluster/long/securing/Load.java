import java.io.FileReader;
import java.time.Duration;
import java.util.*;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.atomic.AtomicLong;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.*;

/** Writes ten records a second to the topic t until a line arrives on stdin, and then reads them back. */
public class Load {
    public static void main(String[] serversAndProperties) throws Exception {
        Properties properties = new Properties();
        properties.load(new FileReader(serversAndProperties[1]));
        properties.put("bootstrap.servers", serversAndProperties[0]);
        // A restart of all nodes on a busy machine takes longer than the default.
        properties.put("delivery.timeout.ms", "300000");
        Set<String> unread = ConcurrentHashMap.newKeySet();
        AtomicLong failed = new AtomicLong(), longest = new AtomicLong();
        try (var producer = new KafkaProducer<>(properties, new StringSerializer(), new StringSerializer())) {
            producer.send(new ProducerRecord<>("t", "first")).get();
            System.out.println("writing");
            do {
                String key = UUID.randomUUID().toString();
                long begun = System.currentTimeMillis();
                producer.send(new ProducerRecord<>("t", key, key), (written, error) -> {
                    longest.accumulateAndGet(System.currentTimeMillis() - begun, Math::max);
                    if (error == null) unread.add(key);
                    else if (failed.incrementAndGet() < 5) System.out.println(error);
                });
                Thread.sleep(100);
            } while (System.in.available() == 0);
        }
        int written = unread.size();
        try (var consumer = new KafkaConsumer<>(properties, new StringDeserializer(), new StringDeserializer())) {
            consumer.assign(consumer.partitionsFor("t").stream().map(it -> new TopicPartition("t", it.partition())).toList());
            consumer.seekToBeginning(consumer.assignment());
            for (long end = System.currentTimeMillis() + 60_000; !unread.isEmpty() && System.currentTimeMillis() < end; ) {
                consumer.poll(Duration.ofSeconds(1)).forEach(record -> unread.remove(record.value()));
            }
        }
        System.out.printf("%d written, %s failed, %d lost, longest wait %s ms%n", written, failed, unread.size(), longest);
    }
}
