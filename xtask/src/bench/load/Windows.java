import java.io.*;
import java.util.*;
import java.util.concurrent.*;
import java.util.concurrent.locks.LockSupport;
import org.apache.kafka.clients.admin.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.errors.TopicExistsException;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/**
 * A producer that stays warm, and writes in windows. It names the partition of each record, each in turn: Kafka's
 * partitioner would stick to a few. Its argument is the broker. It prints one line for each command on stdin, and exits
 * when stdin is closed.
 *
 * `create PARTITIONS` creates the topic of the following commands. `set KEY VALUE` and `unset KEY` change it.
 * `window RATE SECONDS` writes, with rate 0 at full speed, and prints JSON. `drain` waits for the open sends.
 */
public class Windows {
    static final byte[] VALUE = new byte[100];
    static final long MILLI = 1_000_000, SECOND = 1000 * MILLI;
    /** The records that may be open at full speed. More would only prolong the drain. */
    static final int MOST_OPEN = 200_000;
    /** The time after a window in which its last sends may end. */
    static final long GRACE = SECOND;
    /** A broker applies a setting to its logs after it has begun to report it. */
    static final long APPLY_MS = 300;
    static final long DRAIN_SECONDS = 90;

    static Admin admin;
    static Producer<byte[], byte[]> producer;
    static String topic;
    static int partitions;
    static Thread sender;

    public static void main(String[] arguments) throws Exception {
        PrintStream replies = System.out;
        // Log4j prints errors to stdout.
        System.setOut(System.err);
        Thread.setDefaultUncaughtExceptionHandler((thread, error) -> {
            error.printStackTrace();
            Runtime.getRuntime().halt(1);
        });
        var properties = new Properties();
        properties.putAll(Map.of("bootstrap.servers", arguments[0], "request.timeout.ms", "300000"));
        admin = Admin.create(properties);
        // The buffer has room for several batches of each of 2,000 partitions.
        properties.putAll(Map.of("acks", "all", "linger.ms", "5", "buffer.memory", "128000000"));
        properties.putAll(Map.of("delivery.timeout.ms", "600000", "max.block.ms", "300000"));
        producer = new KafkaProducer<>(properties, new ByteArraySerializer(), new ByteArraySerializer());
        var commands = new BufferedReader(new InputStreamReader(System.in));
        for (String line; (line = commands.readLine()) != null; ) {
            String[] words = line.split(" ");
            String reply = "done";
            switch (words[0]) {
                case "create" -> create(Integer.parseInt(words[1]));
                case "set" -> alter(words[1], words[2], AlterConfigOp.OpType.SET);
                case "unset" -> alter(words[1], null, AlterConfigOp.OpType.DELETE);
                case "window" -> reply = new Window(Integer.parseInt(words[1]), Integer.parseInt(words[2])).measure();
                case "drain" -> drain();
                default -> throw new IllegalArgumentException(line);
            }
            replies.println(reply);
        }
        Runtime.getRuntime().halt(0);
    }

    /** Returns when each partition has a record. */
    static void create(int count) throws Exception {
        topic = "load-" + count;
        partitions = count;
        try {
            admin.createTopics(List.of(new NewTopic(topic, count, (short) 1))).all().get();
        } catch (ExecutionException error) {
            // A slow request is repeated.
            if (!(error.getCause() instanceof TopicExistsException)) throw error;
        }
        // If a new partition refuses the first batch and accepts the second, the first is retried until it times out.
        for (int n = 0; n < count; n++) producer.send(new ProducerRecord<>(topic, n, null, VALUE));
        producer.flush();
    }

    static void alter(String key, String value, AlterConfigOp.OpType operation) throws Exception {
        var resource = new ConfigResource(ConfigResource.Type.TOPIC, topic);
        var change = new AlterConfigOp(new ConfigEntry(key, value), operation);
        admin.incrementalAlterConfigs(Map.of(resource, List.of(change))).all().get();
        while (true) {
            var source = admin.describeConfigs(List.of(resource)).all().get().get(resource).get(key).source();
            if ((source == ConfigEntry.ConfigSource.DYNAMIC_TOPIC_CONFIG) == (value != null)) break;
            Thread.sleep(20);
        }
        Thread.sleep(APPLY_MS);
    }

    static void drain() throws Exception {
        sender.join();
        CompletableFuture.runAsync(producer::flush).get(DRAIN_SECONDS, TimeUnit.SECONDS);
    }

    static class Window {
        final int rate, seconds;
        final long begin = System.nanoTime(), end;
        /** At a steady rate: the latency of each record, or 0 while it is open. */
        final long[] latencies;
        final BitSet active = new BitSet();
        /** Only the producer's own thread changes these. */
        volatile long ended, failed;

        Window(int rate, int seconds) {
            this.rate = rate;
            this.seconds = seconds;
            end = begin + seconds * SECOND;
            latencies = new long[rate * seconds];
        }

        String measure() throws Exception {
            sender = new Thread(rate == 0 ? this::sendAtFullSpeed : this::sendSteadily);
            sender.start();
            sleepUntil(end);
            String figure = rate == 0 ? "\"throughput\": " + ended * SECOND / (System.nanoTime() - begin) : latency();
            return String.format("{%s, \"partitions\": %s, \"failed\": %s}", figure, active.cardinality(), failed);
        }

        void sendAtFullSpeed() {
            Callback callback = this::count;
            for (long sent = 0; System.nanoTime() < end; ) {
                if (sent - ended >= MOST_OPEN) LockSupport.parkNanos(MILLI);
                else for (int n = 0; n < 100; n++) send(sent++, callback);
            }
        }

        /** A latency counts from the time at which the record was due, also if the producer was blocked then. */
        void sendSteadily() {
            for (int n = 0; n < latencies.length; n++) {
                int number = n;
                sleepUntil(due(number));
                send(number, (metadata, error) -> {
                    latencies[number] = System.nanoTime() - due(number);
                    count(metadata, error);
                });
            }
        }

        /** A record that is still open counts with its age. */
        String latency() {
            while (ended < latencies.length && System.nanoTime() < end + GRACE) LockSupport.parkNanos(MILLI);
            long now = System.nanoTime(), open = latencies.length - ended;
            long[] sorted = new long[latencies.length];
            Arrays.setAll(sorted, n -> latencies[n] == 0 ? now - due(n) : latencies[n]);
            Arrays.sort(sorted);
            double millis = (double) sorted[sorted.length * 99 / 100] / MILLI;
            return String.format("\"latency_ms\": %s, \"is_cut_off\": %s", millis, open > sorted.length / 100);
        }

        /** The records of a millisecond are due together. */
        long due(int number) {
            return begin + number * 1000L / rate * MILLI;
        }

        void send(long number, Callback callback) {
            producer.send(new ProducerRecord<>(topic, (int) (number % partitions), null, VALUE), callback);
        }

        void count(RecordMetadata metadata, Exception error) {
            if (error == null) active.set(metadata.partition());
            else if (++failed < 5) System.err.println("send: " + error);
            ended++;
        }
    }

    static void sleepUntil(long time) {
        for (long left; (left = time - System.nanoTime()) > 0; ) LockSupport.parkNanos(left);
    }
}
