import java.io.*;
import java.net.*;
import java.nio.ByteBuffer;
import java.time.Duration;
import java.util.*;
import java.util.concurrent.*;
import java.util.concurrent.locks.LockSupport;
import java.util.stream.IntStream;
import org.apache.kafka.clients.admin.*;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.errors.TopicExistsException;
import org.apache.kafka.common.serialization.*;

/**
 * The clients of two brokers. Its arguments are the brokers, and properties for all clients. It prints one number for
 * each command on stdin, and exits when stdin is closed.
 *
 * `create PARTITIONS BATCH BUFFERS` replaces the topic of the following commands. BUFFERS is `linux` or `default`.
 * `write SECONDS`, `read SECONDS` and `catch-up SECONDS` print MB a second, and `steady SECONDS` the 99.9th percentile of
 * the latency in ms. `stall COUNT` opens that many connections, which fetch and then read no more.
 */
public class Traffic {
    static final byte[] VALUE = new byte[1000];
    static final long SECOND = 1_000_000_000;
    static final int STEADY_RATE = 5000;
    /** What a stalled consumer reads before it stalls, and what it then asks for. */
    static final int FETCH_BYTES = 8_000_000;

    static final Properties common = new Properties();
    static final List<Socket> stalled = new ArrayList<>();
    static Properties settings;
    static Admin admin;
    static Producer<byte[], byte[]> producer;
    static List<TopicPartition> partitions = List.of();
    static int topics, recordsInBatch;
    static long sent;

    public static void main(String[] arguments) throws Exception {
        PrintStream replies = System.out;
        // Log4j prints errors to stdout.
        System.setOut(System.err);
        Thread.setDefaultUncaughtExceptionHandler((thread, error) -> fail(error));
        new Random(0).nextBytes(VALUE);
        common.put("bootstrap.servers", arguments[0]);
        common.load(new StringReader(arguments[1]));
        admin = Admin.create(common);
        var commands = new BufferedReader(new InputStreamReader(System.in));
        for (String line; (line = commands.readLine()) != null; ) {
            String[] words = line.split(" ");
            int number = Integer.parseInt(words[1]);
            replies.println(switch (words[0]) {
                case "create" -> create(number, Integer.parseInt(words[2]), words[3].equals("linux"));
                case "write" -> write(number);
                case "read" -> read(number);
                case "steady" -> steady(number);
                case "catch-up" -> catchUp(number);
                case "stall" -> stall(number);
                default -> throw new IllegalArgumentException(line);
            });
        }
        Runtime.getRuntime().halt(0);
    }

    static void fail(Throwable error) {
        error.printStackTrace();
        Runtime.getRuntime().halt(1);
    }

    static List<Integer> replicas(int partition) {
        return partition % 2 == 0 ? List.of(1, 2) : List.of(2, 1);
    }

    /** Returns when each partition has a record. */
    static double create(int count, int batch, boolean leavesBuffersToLinux) throws Exception {
        for (Socket socket : stalled) socket.close();
        if (producer != null) {
            producer.close();
            admin.deleteTopics(List.of(partitions.get(0).topic())).all().get();
        }
        while (admin.describeCluster().nodes().get().size() < 2) Thread.sleep(100);
        String topic = "load-" + topics++;
        partitions = IntStream.range(0, count).mapToObj(n -> new TopicPartition(topic, n)).toList();
        var assignment = new HashMap<Integer, List<Integer>>();
        for (int n = 0; n < count; n++) assignment.put(n, replicas(n));
        try {
            // The files of a deleted topic go at once, so that Linux does not write them during the next measurement.
            admin.createTopics(List.of(new NewTopic(topic, assignment).configs(Map.of("file.delete.delay.ms", "0")))).all().get();
        } catch (ExecutionException error) {
            // A slow request is repeated.
            if (!(error.getCause() instanceof TopicExistsException)) throw error;
        }
        settings = (Properties) common.clone();
        if (leavesBuffersToLinux) settings.putAll(Map.of("send.buffer.bytes", -1, "receive.buffer.bytes", -1));
        var properties = (Properties) settings.clone();
        properties.putAll(Map.of("acks", "all", "batch.size", batch));
        recordsInBatch = batch / (VALUE.length + 12);
        producer = new KafkaProducer<>(properties, new ByteArraySerializer(), new ByteArraySerializer());
        // If a new partition refuses the first batch and accepts the second, the first is retried until it times out.
        for (int n = 0; n < count; n++) producer.send(new ProducerRecord<>(topic, n, null, VALUE));
        producer.flush();
        return count;
    }

    /** Fills a batch of each partition in turn, as Kafka's partitioner does. */
    static void send(Runnable acknowledged) {
        var partition = partitions.get((int) (sent++ / recordsInBatch % partitions.size()));
        producer.send(new ProducerRecord<>(partition.topic(), partition.partition(), null, VALUE), (metadata, error) -> {
            if (error != null) fail(error);
            acknowledged.run();
        });
    }

    static double write(int seconds) {
        long began = System.nanoTime(), before = sent;
        while (System.nanoTime() - began < seconds * SECOND) send(() -> {});
        producer.flush();
        return rate((sent - before) * VALUE.length, began);
    }

    /** A latency counts from the time at which its record was due. */
    static double steady(int seconds) {
        long[] latencies = new long[seconds * STEADY_RATE];
        long began = System.nanoTime();
        for (int n = 0; n < latencies.length; n++) {
            int index = n;
            long due = began + n * SECOND / STEADY_RATE;
            if (due > System.nanoTime()) LockSupport.parkNanos(due - System.nanoTime());
            send(() -> latencies[index] = System.nanoTime() - due);
        }
        producer.flush();
        Arrays.sort(latencies);
        return latencies[latencies.length * 999 / 1000] / 1e6;
    }

    /** Reads from the beginning, and again if the topic ends. */
    static double read(int seconds) {
        try (var consumer = new KafkaConsumer<>(settings, new ByteBufferDeserializer(), new ByteBufferDeserializer())) {
            consumer.assign(partitions);
            long all = consumer.endOffsets(partitions).values().stream().mapToLong(it -> it).sum();
            partitions.forEach(partition -> consumer.seek(partition, 0));
            long first = 0;
            while (first == 0) first = consumer.poll(Duration.ofSeconds(1)).count();
            long began = System.nanoTime(), records = first;
            while (System.nanoTime() - began < seconds * SECOND) {
                records += consumer.poll(Duration.ofMillis(100)).count();
                if (records % all == 0) partitions.forEach(partition -> consumer.seek(partition, 0));
            }
            return rate((records - first) * VALUE.length, began);
        }
    }

    /** The second broker gives up its replicas, and gets them again. It must be the last command for a topic. */
    static double catchUp(int seconds) throws Exception {
        long all = sizeOnSecond();
        reassign(List.of(1));
        while (sizeOnSecond() > 0) Thread.sleep(20);
        reassign(List.of(1, 2));
        long first = 0;
        while (first == 0) first = sizeOnSecond();
        long began = System.nanoTime(), size = first;
        while (size < all * 9 / 10 && System.nanoTime() - began < seconds * SECOND) {
            Thread.sleep(50);
            size = sizeOnSecond();
        }
        return rate(size - first, began);
    }

    static void reassign(List<Integer> replicas) throws Exception {
        var targets = new HashMap<TopicPartition, Optional<NewPartitionReassignment>>();
        partitions.forEach(partition -> targets.put(partition, Optional.of(new NewPartitionReassignment(replicas))));
        admin.alterPartitionReassignments(targets).all().get();
    }

    static long sizeOnSecond() throws Exception {
        var replicas = admin.describeLogDirs(List.of(2)).allDescriptions().get().get(2).values().iterator().next().replicaInfos();
        return partitions.stream().map(replicas::get).filter(Objects::nonNull).mapToLong(ReplicaInfo::size).sum();
    }

    /** Each reads two replies at full speed first, so that Linux would enlarge the buffers of its connection. */
    static double stall(int count) throws Exception {
        String[] brokers = common.getProperty("bootstrap.servers").split(",");
        var pool = Executors.newFixedThreadPool(4);
        var connections = new ArrayList<Callable<Socket>>();
        for (int n = 0; n < count; n++) {
            int partition = n % 2;
            connections.add(() -> {
                var socket = new Socket(brokers[partition].split(":")[0], 9092);
                var input = new DataInputStream(socket.getInputStream());
                for (int reply = 0; reply < 2; reply++) {
                    socket.getOutputStream().write(fetch(partition));
                    int size = input.readInt();
                    if (size < FETCH_BYTES) throw new IOException("a fetch has got only " + size + " bytes");
                    input.skipNBytes(size);
                }
                // Here the clients share the kernel with the brokers, and their buffers should not count.
                socket.setReceiveBufferSize(4096);
                socket.getOutputStream().write(fetch(partition));
                return socket;
            });
        }
        for (var connection : pool.invokeAll(connections)) stalled.add(connection.get());
        pool.shutdown();
        return count;
    }

    /** A Fetch request of version 4, from offset 0. */
    static byte[] fetch(int partition) {
        byte[] topic = partitions.get(partition).topic().getBytes();
        var request = ByteBuffer.allocate(57 + topic.length);
        request.putInt(request.capacity() - 4).putShort((short) 1).putShort((short) 4).putInt(0).putShort((short) -1);
        request.putInt(-1).putInt(0).putInt(1).putInt(FETCH_BYTES).put((byte) 0);
        request.putInt(1).putShort((short) topic.length).put(topic).putInt(1).putInt(partition).putLong(0).putInt(FETCH_BYTES);
        return request.array();
    }

    static double rate(long bytes, long began) {
        return bytes / 1e6 * SECOND / (System.nanoTime() - began);
    }
}
