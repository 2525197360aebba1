import java.io.*;
import java.net.*;
import java.time.Duration;
import java.util.*;
import java.util.concurrent.*;
import java.util.stream.*;
import org.apache.kafka.clients.admin.*;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.*;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.errors.*;
import org.apache.kafka.common.quota.*;
import org.apache.kafka.common.serialization.*;

/**
 * Makes the past of a cluster, and answers the questions of its census, each with one line. past.rs has the right answers.
 * Arguments: the address of each broker, in the order of their ids from 1, and the administrator's properties.
 *
 * Each question has new clients, which read their files and log in again. No question uses DescribeConfigs.
 */
public class Past {
    static final Duration LIMIT = Duration.ofSeconds(20);
    static final String GROUP = "billing";
    static final String OPEN = "left-open";
    /** The age of each topic's records in days. The brokers' files keep records for 30 days. */
    static final Map<String, Integer> AGES = Map.of("weeks", 14, "single", 14, "months", 60, "forever", 400, "compacted", 400);
    static final int PARTITIONS = 2;

    static String servers;
    static String administrator;
    static int brokers;

    public static void main(String[] args) throws Exception {
        servers = args[0];
        administrator = args[1];
        brokers = servers.split(",").length;
        BufferedReader questions = new BufferedReader(new InputStreamReader(System.in));
        for (String line; (line = questions.readLine()) != null; ) {
            try {
                System.out.println(answer(line.split(" ")));
            } catch (Exception error) {
                error.printStackTrace();
                System.out.println(describe(error));
            }
        }
        System.exit(0);
    }

    static String answer(String[] words) throws Exception {
        return switch (words[0]) {
            case "topics" -> createTopics();
            case "settings" -> storeSettings(words[1], words[2]);
            case "fill" -> fill();
            case "expire" -> write(Map.of(), "expiring", PARTITIONS, 40, 1, 10);
            case "later" -> write(Map.of(), "later", PARTITIONS, 25, 20, 10);
            case "bulk" -> write(Map.of(), "bulk", Integer.parseInt(words[1]), 0, 30, 50_000);
            case "count" -> read(words[1], Integer.parseInt(words[2]), administrator, "read_committed").size() + " records";
            case "bytes" -> "" + sizes(words[1]).values().stream().flatMap(List::stream).mapToLong(it -> it).sum();
            case "replicas" -> compareReplicas(words[1]);
            case "records" -> records(words[1], words.length > 2 ? words[2] : administrator);
            case "orders" -> orders(words[1]);
            case "offsets" -> offsets();
            case "large" -> write(Map.of(), "months", 1, 0, 1, 30_000);
            case "large-for" -> writeThrough(Integer.parseInt(words[1]), Integer.parseInt(words[2]));
            case "quota" -> quota(words[1]);
            case "connect" -> connect(words[1], words[2]);
            case "connections" -> connections(words[1], words[2], Integer.parseInt(words[3]));
            case "abort" -> abort();
            default -> throw new IllegalArgumentException(words[0]);
        };
    }

    static String describe(Throwable error) {
        for (Throwable cause = error; cause != null; cause = cause.getCause()) {
            if (cause instanceof SaslAuthenticationException) {
                return "login refused";
            } else if (cause instanceof AuthorizationException) {
                return "denied";
            } else if (cause instanceof RecordTooLargeException) {
                return "too large";
            }
        }
        return error.toString().replace('\n', ' ');
    }

    static Properties settings(String file, Map<String, String> own) throws IOException {
        Properties settings = new Properties();
        try (Reader reader = new FileReader(file)) {
            settings.load(reader);
        }
        settings.put("bootstrap.servers", servers);
        settings.putAll(own);
        return settings;
    }

    static Admin admin() throws IOException {
        String limit = "" + LIMIT.toMillis();
        return Admin.create(settings(administrator, Map.of("request.timeout.ms", limit, "default.api.timeout.ms", limit)));
    }

    static Producer<String, String> producer(Map<String, String> own) throws IOException {
        return new KafkaProducer<>(settings(administrator, own), new StringSerializer(), new StringSerializer());
    }

    static Consumer<String, String> consumer(String file, Map<String, String> own) throws IOException {
        Properties settings = settings(file, own);
        settings.putAll(Map.of("enable.auto.commit", "false", "allow.auto.create.topics", "false"));
        settings.putAll(Map.of("fetch.max.wait.ms", "20", "default.api.timeout.ms", "" + LIMIT.toMillis()));
        return new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer());
    }

    /** Each broker leads one partition of a topic, except that all of "single" is on the first. */
    static String createTopics() throws Exception {
        Map<Integer, List<Integer>> spread = brokers > 1 ? Map.of(0, List.of(1, 2), 1, List.of(2, 1)) : Map.of(0, List.of(1), 1, List.of(1));
        List<NewTopic> topics = new ArrayList<>();
        List.of("weeks", "later", "orders", "expiring", "throttled").forEach(name -> topics.add(new NewTopic(name, spread)));
        topics.add(new NewTopic("single", Map.of(0, List.of(1), 1, List.of(1))));
        topics.add(new NewTopic("months", spread).configs(Map.of("retention.ms", "" + Duration.ofDays(90).toMillis(), "max.message.bytes", "20000")));
        topics.add(new NewTopic("forever", spread).configs(Map.of("retention.ms", "-1", "min.insync.replicas", "" + Math.min(brokers, 2))));
        topics.add(new NewTopic("compacted", spread).configs(Map.of("cleanup.policy", "compact", "segment.ms", "600000", "min.cleanable.dirty.ratio", "0.01")));
        try (Admin admin = admin()) {
            Set<String> existing = admin.listTopics().names().get();
            topics.removeIf(topic -> existing.contains(topic.name()));
            admin.createTopics(topics).all().get();
        }
        return "done";
    }

    /** Stores KEY=VALUE,.. for all brokers and for the last one, and a quota. */
    static String storeSettings(String ofCluster, String ofBroker) throws Exception {
        try (Admin admin = admin()) {
            for (String broker : List.of("", "" + brokers)) {
                List<AlterConfigOp> values = Stream.of((broker.isEmpty() ? ofCluster : ofBroker).split(",")).map(it -> it.split("="))
                    .map(it -> new AlterConfigOp(new ConfigEntry(it[0], it[1]), AlterConfigOp.OpType.SET)).toList();
                admin.incrementalAlterConfigs(Map.of(new ConfigResource(ConfigResource.Type.BROKER, broker), values)).all().get();
            }
            String user = settings(administrator, Map.of()).containsKey("security.protocol") ? "admin" : "ANONYMOUS";
            ClientQuotaEntity slow = new ClientQuotaEntity(Map.of(ClientQuotaEntity.USER, user, ClientQuotaEntity.CLIENT_ID, "slow"));
            admin.alterClientQuotas(List.of(new ClientQuotaAlteration(slow, List.of(new ClientQuotaAlteration.Op("producer_byte_rate", 1024.0))))).all().get();
        }
        return "done";
    }

    static String fill() throws Exception {
        // An earlier segment with the same keys, which the cleaner empties.
        write(Map.of(), "compacted", PARTITIONS, AGES.get("compacted") + 1, 20, 5);
        for (Map.Entry<String, Integer> topic : AGES.entrySet()) {
            write(Map.of(), topic.getKey(), PARTITIONS, topic.getValue(), 20, topic.getKey().equals("single") ? 20_000 : 10);
        }
        Producer<String, String> producer = producer(Map.of("transactional.id", OPEN, "transaction.timeout.ms", "7200000"));
        producer.initTransactions();
        for (String kind : List.of("committed", "aborted", "open")) {
            producer.beginTransaction();
            send(producer, "orders", PARTITIONS, 0, 5, key -> kind);
            if (kind.equals("committed")) {
                producer.commitTransaction();
            } else if (kind.equals("aborted")) {
                producer.abortTransaction();
            }
        }
        // Any other close would abort the transaction.
        producer.close(Duration.ZERO);
        try (Producer<String, String> later = producer(Map.of())) {
            send(later, "orders", PARTITIONS, 0, 5, key -> "later");
        }
        try (Consumer<String, String> consumer = consumer(administrator, Map.of("group.id", GROUP))) {
            List<TopicPartition> weeks = partitions("weeks");
            consumer.commitSync(Map.of(weeks.get(0), new OffsetAndMetadata(7), weeks.get(1), new OffsetAndMetadata(13)), Duration.ofMinutes(1));
        }
        return "done";
    }

    static String write(Map<String, String> own, String topic, int partitions, int days, int count, int bytes) throws Exception {
        try (Producer<String, String> producer = producer(own)) {
            send(producer, topic, partitions, days, count, key -> value(topic, key, bytes));
        }
        return "done";
    }

    static void send(Producer<String, String> producer, String topic, int partitions, int days, int count, java.util.function.IntFunction<String> value) throws Exception {
        long time = System.currentTimeMillis() - Duration.ofDays(days).toMillis();
        List<Future<RecordMetadata>> sent = new ArrayList<>();
        for (int key = 0; key < partitions * count; key++) {
            sent.add(producer.send(new ProducerRecord<>(topic, key % partitions, time, "" + key, value.apply(key))));
        }
        for (Future<RecordMetadata> record : sent) {
            record.get();
        }
    }

    static String value(String topic, int key, int bytes) {
        return topic + key + "x".repeat(bytes);
    }

    static List<TopicPartition> partitions(String topic) {
        return IntStream.range(0, PARTITIONS).mapToObj(index -> new TopicPartition(topic, index)).toList();
    }

    static List<ConsumerRecord<String, String>> read(String topic, String file, String isolation) throws Exception {
        return read(topic, PARTITIONS, file, isolation);
    }

    static List<ConsumerRecord<String, String>> read(String topic, int count, String file, String isolation) throws Exception {
        List<TopicPartition> partitions = IntStream.range(0, count).mapToObj(index -> new TopicPartition(topic, index)).toList();
        List<ConsumerRecord<String, String>> records = new ArrayList<>();
        try (Consumer<String, String> consumer = consumer(file, Map.of("isolation.level", isolation))) {
            consumer.assign(partitions);
            consumer.seekToBeginning(partitions);
            Map<TopicPartition, Long> ends = consumer.endOffsets(partitions);
            long limit = System.nanoTime() + LIMIT.toNanos();
            while (ends.keySet().stream().anyMatch(it -> consumer.position(it) < ends.get(it)) && System.nanoTime() < limit) {
                consumer.poll(Duration.ofMillis(50)).forEach(records::add);
            }
        }
        return records;
    }

    /** How many keys have the value that was written last, in the partition to which it was written. */
    static String records(String topic, String file) throws Exception {
        Map<Integer, String> last = new HashMap<>();
        List<ConsumerRecord<String, String>> records = read(topic, file, "read_committed");
        records.stream().filter(it -> Integer.parseInt(it.key()) % PARTITIONS == it.partition()).forEach(it -> last.put(Integer.valueOf(it.key()), it.value()));
        int bytes = topic.equals("single") ? 20_000 : 10;
        return last.entrySet().stream().filter(it -> it.getValue().equals(value(topic, it.getKey(), bytes))).count() + " records";
    }

    static String orders(String isolation) throws Exception {
        return read("orders", administrator, isolation).stream()
            .collect(Collectors.groupingBy(ConsumerRecord::value, TreeMap::new, Collectors.counting())).toString();
    }

    /** The size of each replica, by partition. */
    static Map<Integer, List<Long>> sizes(String topic) throws Exception {
        Map<Integer, List<Long>> sizes = new TreeMap<>();
        try (Admin admin = admin()) {
            for (var directories : admin.describeLogDirs(IntStream.rangeClosed(1, brokers).boxed().toList()).allDescriptions().get().values()) {
                directories.values().forEach(directory -> directory.replicaInfos().forEach((partition, replica) -> {
                    if (partition.topic().equals(topic)) {
                        sizes.computeIfAbsent(partition.partition(), it -> new ArrayList<>()).add(replica.size());
                    }
                }));
            }
        }
        if (sizes.size() < PARTITIONS) {
            throw new IllegalStateException("no broker has some partitions: " + sizes);
        }
        return sizes;
    }

    /** A consumer sees only the leaders, but a follower deletes by its own retention. */
    static String compareReplicas(String topic) throws Exception {
        Map<Integer, List<Long>> sizes = sizes(topic);
        return sizes.values().stream().allMatch(it -> it.equals(Collections.nCopies(Math.min(brokers, 2), it.get(0)))) ? "equal" : "bytes " + sizes;
    }

    static String offsets() throws Exception {
        try (Consumer<String, String> consumer = consumer(administrator, Map.of("group.id", GROUP))) {
            Map<TopicPartition, OffsetAndMetadata> offsets = consumer.committed(Set.copyOf(partitions("weeks")));
            return partitions("weeks").stream().map(offsets::get).map(it -> it == null ? "none" : "" + it.offset()).toList().toString();
        }
    }

    /** The reply says at once for how long the broker will not read from this client. */
    static String quota(String client) throws Exception {
        Producer<String, String> producer = producer(Map.of("client.id", client, "enable.idempotence", "false"));
        try {
            send(producer, "throttled", 1, 0, 1, key -> "x".repeat(30_000));
            return producer.metrics().values().stream().anyMatch(it -> it.metricName().name().equals("produce-throttle-time-max") && (Double) it.metricValue() > 0) ? "throttled" : "not throttled";
        } finally {
            producer.close(Duration.ZERO);
        }
    }

    /** Writes one record to a new topic that only this broker has. */
    static String writeThrough(int broker, int bytes) throws Exception {
        String topic = "only-on-" + broker + "-" + System.nanoTime();
        try (Admin admin = admin()) {
            admin.createTopics(List.of(new NewTopic(topic, Map.of(0, List.of(broker))))).all().get();
            try {
                return write(Map.of("max.request.size", "10000000"), topic, 1, 0, 1, bytes);
            } finally {
                admin.deleteTopics(List.of(topic)).all().get();
            }
        }
    }

    static String connect(String broker, String from) throws Exception {
        String[] address = servers.split(",")[Integer.parseInt(broker) - 1].split(":");
        try (Socket socket = new Socket(address[0], Integer.parseInt(address[1]), InetAddress.getByName(from), 0)) {
            socket.setSoTimeout((int) LIMIT.toMillis());
            return socket.getInputStream().read() < 0 ? "closed" : "admitted";
        } catch (SocketTimeoutException silence) {
            return "admitted";
        }
    }

    /** How many of so many connections from one address the broker keeps open. */
    static String connections(String broker, String from, int count) throws Exception {
        String[] address = servers.split(",")[Integer.parseInt(broker) - 1].split(":");
        List<Socket> sockets = new ArrayList<>();
        int open = 0;
        try {
            while (sockets.size() < count) {
                sockets.add(new Socket(address[0], Integer.parseInt(address[1]), InetAddress.getByName(from), 0));
            }
            // The broker judges them in order, so the last one needs the longest wait.
            Collections.reverse(sockets);
            for (Socket socket : sockets) {
                socket.setSoTimeout(socket == sockets.get(0) ? 1000 : 1);
                try {
                    socket.getInputStream().read();
                } catch (SocketTimeoutException silence) {
                    open++;
                }
            }
        } finally {
            for (Socket socket : sockets) {
                socket.close();
            }
        }
        return open + " open";
    }

    /** Only a coordinator that still knows the open transaction and its partitions aborts it for the next producer. */
    static String abort() throws Exception {
        try (Producer<String, String> producer = producer(Map.of("transactional.id", OPEN))) {
            producer.initTransactions();
        }
        return "done";
    }
}
