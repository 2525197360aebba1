import java.io.*;
import java.util.*;
import org.apache.kafka.clients.admin.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/**
 * The producer of a cluster with a sick broker, for the benchmark and the tests. It has acks=all and Kafka's default
 * timeouts. Its argument is the brokers. It prints one line for each command on stdin, and exits when stdin is closed.
 *
 * `start synced` and `start cached` create the topic of that name, and write to it. `figures` prints JSON.
 */
public class Latency {
    static final int PARTITIONS = 12;
    /** 50 records a second, to each partition in turn. */
    static final long INTERVAL_MS = 20;
    /** The median is that of the sends that have ended in this time. */
    static final long WINDOW_MS = 5000;
    /** A send that takes longer is late. */
    static final long LATE_MS = 1000;

    /** The beginning of each open send, by its number. */
    static final TreeMap<Long, Long> open = new TreeMap<>();
    /** The end and the duration of each send in the window. */
    static final List<long[]> recent = new ArrayList<>();
    static long written, failed, lastLate;

    public static void main(String[] arguments) throws Exception {
        PrintStream replies = System.out;
        // Log4j prints errors to stdout.
        System.setOut(System.err);
        Thread.setDefaultUncaughtExceptionHandler((thread, error) -> {
            error.printStackTrace();
            Runtime.getRuntime().halt(1);
        });
        var commands = new BufferedReader(new InputStreamReader(System.in));
        for (String line; (line = commands.readLine()) != null; ) {
            replies.println(line.equals("figures") ? figures() : start(arguments[0], line.split(" ")[1]));
        }
        Runtime.getRuntime().halt(0);
    }

    static String start(String brokers, String topic) throws Exception {
        boolean syncs = topic.equals("synced");
        var settings = new HashMap<>(Map.of("min.insync.replicas", "2"));
        if (syncs) settings.put("flush.messages", "1");
        var properties = new Properties();
        properties.put("bootstrap.servers", brokers);
        try (Admin admin = Admin.create(properties)) {
            admin.createTopics(List.of(new NewTopic(topic, PARTITIONS, (short) 3).configs(settings))).all().get();
        }
        properties.putAll(Map.of("acks", "all", "linger.ms", "5", "batch.size", "131072"));
        var producer = new KafkaProducer<>(properties, new ByteArraySerializer(), new ByteArraySerializer());
        // Without syncs, only the bytes load a disk: 1 MB/s.
        byte[] value = new byte[syncs ? 100 : 20_000];
        lastLate = now();
        new Timer().scheduleAtFixedRate(new TimerTask() {
            long sent;

            public void run() {
                long number = sent++;
                begin(number);
                var record = new ProducerRecord<byte[], byte[]>(topic, (int) (number % PARTITIONS), null, value);
                producer.send(record, (metadata, error) -> end(number, error));
            }
        }, 0, INTERVAL_MS);
        return "done";
    }

    static synchronized void begin(long number) {
        open.put(number, now());
    }

    static synchronized void end(long number, Exception error) {
        long took = now() - open.remove(number);
        recent.add(new long[] {now(), took});
        if (took > LATE_MS) lastLate = now();
        if (error == null) written++;
        else if (++failed < 5) System.err.println("send: " + error);
    }

    /**
     * `oldest_ms` is the age of the oldest open send, which is also the median if no send has ended in the window.
     * `punctual_ms` is the time since a send was late.
     */
    static synchronized String figures() {
        recent.removeIf(send -> now() - send[0] > WINDOW_MS);
        long[] times = recent.stream().mapToLong(send -> send[1]).sorted().toArray();
        long oldest = open.isEmpty() ? 0 : now() - open.firstEntry().getValue();
        long median = times.length == 0 ? oldest : times[times.length / 2];
        long punctual = oldest > LATE_MS ? 0 : now() - lastLate;
        String form = "{\"median_ms\": %s, \"oldest_ms\": %s, \"punctual_ms\": %s, \"written\": %s, \"failed\": %s}";
        return String.format(form, median, oldest, punctual, written, failed);
    }

    static long now() {
        return System.nanoTime() / 1_000_000;
    }
}
