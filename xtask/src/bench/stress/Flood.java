import java.io.*;
import java.time.Duration;
import java.util.*;
import java.util.concurrent.*;
import java.util.concurrent.atomic.AtomicLong;
import org.apache.kafka.clients.admin.*;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.*;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.quota.*;
import org.apache.kafka.common.serialization.*;

/**
 * The clients of a cluster whose disks fill, for the benchmark and the tests: a Java producer, kcat, and a consumer.
 * Arguments: the brokers, a file with Java's properties, and options for kcat. It prints one line for each command on
 * stdin, and exits with kcat when stdin is closed.
 */
public class Flood {
    static final String TOPIC = "runaway";
    /** Each producer offers 2 MB/s. */
    static final int RECORD_BYTES = 10_000, RECORDS_A_SECOND = 200;
    static final String VALUE = "x".repeat(RECORD_BYTES);
    /** A shorter time between two rounds of the consumer is no outage. */
    static final long OUTAGE_MS = 5000;

    static final Properties properties = new Properties();
    static final Sends ofJava = new Sends(), ofKcat = new Sends();
    static long rounds, lastRound, outagesMs;

    interface Work {
        void run() throws Exception;
    }

    public static void main(String[] arguments) throws Exception {
        PrintStream replies = System.out;
        // Log4j prints errors to stdout.
        System.setOut(System.err);
        Thread.setDefaultUncaughtExceptionHandler((thread, error) -> {
            error.printStackTrace();
            exit(1);
        });
        properties.load(new FileReader(arguments[1]));
        properties.put("bootstrap.servers", arguments[0]);
        var commands = new BufferedReader(new InputStreamReader(System.in));
        for (String line; (line = commands.readLine()) != null; ) {
            replies.println(line.equals("figures") ? figures() : administer(line.split(" "), arguments));
        }
        exit(0);
    }

    static volatile boolean isExiting;

    static void exit(int code) {
        isExiting = true;
        ProcessHandle.current().children().filter(ProcessHandle::destroyForcibly).forEach(it -> it.onExit().join());
        Runtime.getRuntime().halt(code);
    }

    static String administer(String[] words, String[] arguments) throws Exception {
        try (Admin admin = Admin.create(properties)) {
            switch (words[0]) {
                case "start":
                    int brokers = arguments[0].split(",").length;
                    var settings = Map.of("min.insync.replicas", "" + Math.min(brokers, 2));
                    admin.createTopics(List.of(new NewTopic(TOPIC, 3, (short) brokers).configs(settings))).all().get();
                    background(Flood::produce);
                    background(() -> keepProducingWithKcat(arguments));
                    background(Flood::consume);
                    return "done";
                case "set": // KEY VALUE
                    var change = new AlterConfigOp(new ConfigEntry(words[1], words[2]), AlterConfigOp.OpType.SET);
                    var topic = new ConfigResource(ConfigResource.Type.TOPIC, TOPIC);
                    admin.incrementalAlterConfigs(Map.of(topic, List.of(change))).all().get();
                    return "done";
                case "quota": // TYPE NAME KEY VALUE
                    String name = words[2].equals("default") ? null : words[2];
                    var entity = new ClientQuotaEntity(Collections.singletonMap(words[1], name));
                    var quota = new ClientQuotaAlteration.Op(words[3], Double.valueOf(words[4]));
                    admin.alterClientQuotas(List.of(new ClientQuotaAlteration(entity, List.of(quota)))).all().get();
                    return "done";
                case "throttles":
                    var owners = List.of(new ConfigResource(ConfigResource.Type.TOPIC, TOPIC),
                        new ConfigResource(ConfigResource.Type.BROKER, "3"));
                    var throttles = new TreeSet<String>();
                    admin.describeConfigs(owners).all().get().values().forEach(config -> config.entries().stream()
                        .filter(it -> it.name().contains(".throttled.") && !it.isDefault() && !"".equals(it.value()))
                        .forEach(it -> throttles.add(it.name())));
                    return String.join("; ", throttles);
                case "quotas":
                    var all = new TreeSet<String>();
                    admin.describeClientQuotas(ClientQuotaFilter.all()).entities().get().forEach((owner, values) ->
                        values.forEach((key, value) -> all.add(owner.entries() + " " + key + "=" + value)));
                    return String.join("; ", all);
                default:
                    throw new IllegalArgumentException(words[0]);
            }
        }
    }

    static void produce() throws Exception {
        var own = (Properties) properties.clone();
        own.putAll(Map.of("client.id", "shipper", "acks", "all"));
        // With a request for each record, a busy machine would not reach the speed.
        own.putAll(Map.of("batch.size", "131072", "linger.ms", "50"));
        var producer = new KafkaProducer<>(own, new StringSerializer(), new StringSerializer());
        pace(() -> producer.send(new ProducerRecord<>(TOPIC, VALUE), (written, error) -> ofJava.count(error)));
    }

    /** After an outage, a broker of Kafka 2.6 denies for a moment that the topic exists, and kcat exits at that. */
    static void keepProducingWithKcat(String[] arguments) throws Exception {
        for (; !isExiting; Thread.sleep(1000)) {
            try {
                produceWithKcat(arguments);
            } catch (IOException exited) {
                ofKcat.count(exited);
            }
        }
    }

    static void produceWithKcat(String[] arguments) throws Exception {
        // -E outlasts an outage of all brokers, and -vv reports each delivery. The buffer has the size of Java's.
        var words = new ArrayList<>(List.of("kcat", "-P", "-E", "-vv", "-b", arguments[0], "-t", TOPIC));
        words.addAll(List.of("-Xqueue.buffering.max.kbytes=32768", "-Xlinger.ms=50"));
        words.addAll(List.of(arguments).subList(2, arguments.length));
        Process kcat = new ProcessBuilder(words).start();
        background(() -> new BufferedReader(new InputStreamReader(kcat.getErrorStream())).lines().forEach(line -> {
            if (line.contains("Message delivered")) ofKcat.count(null);
            else if (line.contains("Delivery failed")) ofKcat.count(line);
            else System.err.println(line);
        }));
        byte[] line = (VALUE + "\n").getBytes();
        pace(() -> kcat.getOutputStream().write(line));
    }

    /** A producer that was blocked makes up for at most one second. */
    static void pace(Work send) throws Exception {
        for (long due = now(); ; due = Math.max(due + 50, now() - 1000)) {
            Thread.sleep(Math.max(0, due - now()));
            for (int sent = 0; sent < RECORDS_A_SECOND / 20; sent++) send.run();
        }
    }

    /** Each round reads the last record of each partition, and commits. So it needs no new records. */
    static void consume() throws Exception {
        var own = (Properties) properties.clone();
        own.putAll(Map.of("client.id", "reader", "group.id", "readers", "enable.auto.commit", "false"));
        own.putAll(Map.of("auto.offset.reset", "earliest", "fetch.max.wait.ms", "100"));
        var consumer = new KafkaConsumer<>(own, new ByteArrayDeserializer(), new ByteArrayDeserializer());
        var all = List.of(new TopicPartition(TOPIC, 0), new TopicPartition(TOPIC, 1), new TopicPartition(TOPIC, 2));
        consumer.assign(all);
        for (var limit = Duration.ofMillis(OUTAGE_MS); ; Thread.sleep(500)) {
            try {
                consumer.endOffsets(all, limit).forEach((it, end) -> consumer.seek(it, Math.max(0, end - 1)));
                var unread = new HashSet<>(all);
                for (long end = now() + OUTAGE_MS; !unread.isEmpty() && now() < end; ) {
                    unread.removeAll(consumer.poll(Duration.ofMillis(200)).partitions());
                }
                consumer.commitSync(limit);
                if (unread.isEmpty()) countRound();
            } catch (KafkaException error) {
                System.err.println("consumer: " + error);
            }
        }
    }

    static synchronized void countRound() {
        outagesMs += currentOutageMs();
        lastRound = now();
        rounds++;
    }

    static long currentOutageMs() {
        return rounds > 0 && now() - lastRound > OUTAGE_MS ? now() - lastRound : 0;
    }

    static synchronized String figures() {
        String form = "{\"Java\": %s, \"librdkafka\": %s, \"rounds\": %s, \"outage_seconds\": %s}";
        return String.format(form, ofJava, ofKcat, rounds, (outagesMs + currentOutageMs()) / 1000);
    }

    static class Sends {
        final Queue<Long> recent = new ConcurrentLinkedQueue<>();
        final AtomicLong failed = new AtomicLong();

        void count(Object error) {
            if (error == null) recent.add(now());
            else if (failed.incrementAndGet() < 5) System.err.println("send: " + error);
        }

        /** At speed: in the last 5 s, the brokers have acknowledged what the producer offers in 4 s. */
        public String toString() {
            recent.removeIf(at -> now() - at > 5000);
            String form = "{\"writes\": %s, \"at_speed\": %s, \"failed\": %s}";
            return String.format(form, !recent.isEmpty(), recent.size() >= 4 * RECORDS_A_SECOND, failed);
        }
    }

    static void background(Work work) {
        new Thread(() -> {
            try {
                work.run();
            } catch (Exception error) {
                throw new IllegalStateException(error);
            }
        }).start();
    }

    static long now() {
        return System.nanoTime() / 1_000_000;
    }
}
