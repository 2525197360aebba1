import java.io.*;
import java.time.Duration;
import java.util.*;
import java.util.stream.IntStream;
import org.apache.kafka.clients.admin.*;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.*;

/**
 * Writes numbered records with acks=all, and finds those that are missing later. Its argument is the brokers. It prints
 * one line for each command on stdin, and exits when stdin is closed.
 *
 * `start` creates the topic and writes to it until `stop`. `read` begins to read it. `figures` prints JSON.
 */
public class Numbered {
    static final String TOPIC = "numbered";
    static final int PARTITIONS = 12;
    /** 100 records a second, to each partition in turn. */
    static final long INTERVAL_MS = 10;
    /** The value that ends a partition. After a restart, the high watermark may be far behind the last record. */
    static final long END = -1;

    static final Timer timer = new Timer();
    /** The time of each acknowledgement in milliseconds since 1970, by the number of the record, until that is read. */
    static final Map<Long, Long> unread = new HashMap<>();
    static final Set<Integer> written = new HashSet<>(), ended = new HashSet<>();
    static long acknowledged, failed;
    static boolean isStopped;
    static String brokers;
    static Producer<Long, Long> producer;

    public static void main(String[] arguments) throws Exception {
        PrintStream replies = System.out;
        // Log4j prints errors to stdout.
        System.setOut(System.err);
        Thread.setDefaultUncaughtExceptionHandler((thread, error) -> {
            error.printStackTrace();
            Runtime.getRuntime().halt(1);
        });
        brokers = arguments[0];
        var commands = new BufferedReader(new InputStreamReader(System.in));
        for (String line; (line = commands.readLine()) != null; ) {
            if (line.equals("start")) start();
            if (line.equals("stop")) stop();
            if (line.equals("read")) new Thread(Numbered::read).start();
            replies.println(figures());
        }
        Runtime.getRuntime().halt(0);
    }

    static void start() throws Exception {
        try (Admin admin = Admin.create(settings(Map.of()))) {
            var topic = new NewTopic(TOPIC, PARTITIONS, (short) 3).configs(Map.of("min.insync.replicas", "2"));
            admin.createTopics(List.of(topic)).all().get();
        }
        producer = producer(Map.of());
        // If a new partition refuses the first batch and accepts the second, the first is retried until it times out.
        for (int number = 0; number < PARTITIONS; number++) send(number);
        producer.flush();
        timer.scheduleAtFixedRate(new TimerTask() {
            long sent = PARTITIONS;

            public void run() {
                send(sent++);
            }
        }, 0, INTERVAL_MS);
    }

    static void send(long number) {
        var record = new ProducerRecord<Long, Long>(TOPIC, (int) (number % PARTITIONS), null, number);
        try {
            producer.send(record, (metadata, error) -> end(number, error));
        } catch (RuntimeException error) {
            // `stop` has closed the producer.
            end(number, error);
        }
    }

    static synchronized void end(long number, Exception error) {
        if (error == null) {
            acknowledged++;
            unread.put(number, System.currentTimeMillis());
            written.add((int) (number % PARTITIONS));
        } else if (!isStopped && ++failed < 5) {
            System.err.println("send: " + error);
        }
    }

    static void stop() {
        synchronized (Numbered.class) {
            isStopped = true;
        }
        timer.cancel();
        producer.close(Duration.ZERO);
    }

    static void read() {
        var partitions = new ArrayList<TopicPartition>();
        IntStream.range(0, PARTITIONS).forEach(n -> partitions.add(new TopicPartition(TOPIC, n)));
        var patient = producer(Map.of("max.block.ms", "600000", "delivery.timeout.ms", "600000"));
        partitions.forEach(it -> patient.send(new ProducerRecord<>(TOPIC, it.partition(), null, END)));
        patient.close();
        var settings = settings(Map.of("auto.offset.reset", "earliest"));
        var consumer = new KafkaConsumer<>(settings, new LongDeserializer(), new LongDeserializer());
        consumer.assign(partitions);
        while (true) consumer.poll(Duration.ofSeconds(1)).forEach(Numbered::found);
    }

    static synchronized void found(ConsumerRecord<Long, Long> record) {
        if (record.value() == END) ended.add(record.partition());
        unread.remove(record.value());
    }

    static synchronized String figures() {
        String form = "{\"writes_everywhere\": %s, \"acknowledged\": %s, \"failed\": %s, "
            + "\"is_read\": %s, \"lost\": %s, \"oldest_lost\": %s}";
        Long oldest = unread.values().stream().min(Long::compare).orElse(null);
        boolean isRead = ended.size() == PARTITIONS;
        return String.format(form, written.size() == PARTITIONS, acknowledged, failed, isRead, unread.size(), oldest);
    }

    static Producer<Long, Long> producer(Map<String, String> more) {
        var settings = settings(more);
        settings.put("acks", "all");
        return new KafkaProducer<>(settings, new LongSerializer(), new LongSerializer());
    }

    static Properties settings(Map<String, String> more) {
        var settings = new Properties();
        settings.put("bootstrap.servers", brokers);
        settings.putAll(more);
        return settings;
    }
}
