import java.io.*;
import java.util.*;
import java.util.concurrent.atomic.AtomicLongArray;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/**
 * Producers that write to each partition of a topic in turn. Its arguments are the brokers, the topic, and the
 * properties of each producer. It prints one line for each command on stdin, and exits when stdin is closed.
 *
 * `begin` forgets all gaps. `figures` prints the longest time of each producer without an acknowledgement of one partition.
 */
public class Gaps {
    static final long INTERVAL_MS = 20;

    record Watched(AtomicLongArray acknowledged, AtomicLongArray longest) {
        double longestGap() {
            long now = System.nanoTime(), gap = 0;
            for (int n = 0; n < longest.length(); n++) gap = Math.max(gap, Math.max(longest.get(n), now - acknowledged.get(n)));
            return gap / 1e9;
        }
    }

    public static void main(String[] arguments) throws Exception {
        PrintStream replies = System.out;
        // Log4j prints errors to stdout.
        System.setOut(System.err);
        var all = new ArrayList<Watched>();
        for (int n = 2; n < arguments.length; n++) all.add(start(arguments[0], arguments[1], arguments[n]));
        var commands = new BufferedReader(new InputStreamReader(System.in));
        for (String line; (line = commands.readLine()) != null; ) {
            for (Watched watched : all) {
                for (int n = 0; line.equals("begin") && n < watched.longest.length(); n++) watched.longest.set(n, 0);
            }
            replies.println(all.stream().map(Watched::longestGap).toList());
        }
        Runtime.getRuntime().halt(0);
    }

    static Watched start(String brokers, String topic, String settings) throws IOException {
        var properties = new Properties();
        properties.put("bootstrap.servers", brokers);
        properties.load(new StringReader(settings));
        var producer = new KafkaProducer<>(properties, new ByteArraySerializer(), new ByteArraySerializer());
        int partitions = producer.partitionsFor(topic).size();
        var watched = new Watched(new AtomicLongArray(partitions), new AtomicLongArray(partitions));
        for (int n = 0; n < partitions; n++) watched.acknowledged.set(n, System.nanoTime());
        Runnable next = new Runnable() {
            int count;

            public void run() {
                int partition = count++ % partitions;
                producer.send(new ProducerRecord<>(topic, partition, null, new byte[10]), (metadata, error) -> {
                    if (error != null) return;
                    long now = System.nanoTime();
                    watched.longest.accumulateAndGet(partition, now - watched.acknowledged.getAndSet(partition, now), Math::max);
                });
            }
        };
        java.util.concurrent.Executors.newSingleThreadScheduledExecutor()
                .scheduleAtFixedRate(next, 0, INTERVAL_MS, java.util.concurrent.TimeUnit.MILLISECONDS);
        return watched;
    }
}
