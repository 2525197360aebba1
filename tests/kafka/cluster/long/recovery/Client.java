import java.io.FileReader;
import java.time.Duration;
import java.util.*;
import java.util.concurrent.Callable;
import org.apache.kafka.clients.admin.*;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.acl.*;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.resource.*;
import org.apache.kafka.common.serialization.*;

/**
 * SERVERS PROPERTIES before: creates a topic, an ACL, two transactions and a group's offsets.
 * SERVERS PROPERTIES after: lowers min.insync.replicas as recover says, adds a transaction, and prints what is there.
 */
public class Client {
    static final String TOPIC = "orders";
    static final List<TopicPartition> PARTITIONS =
        List.of(new TopicPartition(TOPIC, 0), new TopicPartition(TOPIC, 1), new TopicPartition(TOPIC, 2));
    static final Properties SETTINGS = new Properties();

    public static void main(String[] args) throws Exception {
        SETTINGS.load(new FileReader(args[1]));
        SETTINGS.put("bootstrap.servers", args[0]);
        boolean isSecured = SETTINGS.containsKey("security.protocol");
        try (Admin admin = Admin.create(SETTINGS)) {
            if (args[2].equals("before")) {
                before(admin, isSecured);
            } else {
                after(admin, isSecured);
            }
        }
    }

    static void before(Admin admin, boolean isSecured) throws Exception {
        Map<String, String> own = Map.of("min.insync.replicas", "2", "retention.ms", "987654321");
        retry(() -> admin.createTopics(List.of(new NewTopic(TOPIC, 3, (short) 3).configs(own))).all().get());
        if (isSecured) {
            ResourcePattern topic = new ResourcePattern(ResourceType.TOPIC, TOPIC, PatternType.LITERAL);
            AccessControlEntry read = new AccessControlEntry("User:app", "*", AclOperation.READ, AclPermissionType.ALLOW);
            admin.createAcls(List.of(new AclBinding(topic, read))).all().get();
        }
        write("first", 300, true);
        write("first", 30, false);
        try (Consumer<String, String> consumer = consumer()) {
            consumer.subscribe(List.of(TOPIC));
            for (int read = 0; read < 300; ) {
                read += consumer.poll(Duration.ofSeconds(1)).count();
            }
            consumer.commitSync(Map.of(PARTITIONS.get(0), new OffsetAndMetadata(42)));
        }
        // A follower that is not in sync yet may lack all of that.
        retry(() -> {
            Set<String> names = admin.listTopics(new ListTopicsOptions().listInternal(true)).names().get();
            for (TopicDescription topic : admin.describeTopics(names).allTopicNames().get().values()) {
                if (topic.partitions().stream().anyMatch(it -> it.isr().size() < it.replicas().size())) {
                    throw new IllegalStateException(topic.toString());
                }
            }
            return null;
        });
    }

    static void after(Admin admin, boolean isSecured) throws Exception {
        ConfigResource orders = new ConfigResource(ConfigResource.Type.TOPIC, TOPIC);
        List<AlterConfigOp> one = List.of(new AlterConfigOp(new ConfigEntry("min.insync.replicas", "1"), AlterConfigOp.OpType.SET));
        ConfigResource brokers = new ConfigResource(ConfigResource.Type.BROKER, "");
        ConfigResource transactions = new ConfigResource(ConfigResource.Type.TOPIC, "__transaction_state");
        retry(() -> admin.incrementalAlterConfigs(Map.of(brokers, one, orders, one, transactions, one)).all().get());
        retry(() -> admin.createTopics(List.of(new NewTopic("new", 1, (short) 1))).all().get());
        write("second", 60, true);
        Set<String> values = new HashSet<>();
        long offset;
        try (Consumer<String, String> consumer = consumer()) {
            offset = consumer.committed(Set.of(PARTITIONS.get(0))).get(PARTITIONS.get(0)).offset();
            consumer.assign(PARTITIONS);
            consumer.seekToBeginning(PARTITIONS);
            for (long end = System.nanoTime() + 60_000_000_000L; values.size() < 360 && System.nanoTime() < end; ) {
                consumer.poll(Duration.ofSeconds(1)).forEach(record -> values.add(record.value()));
            }
        }
        long aborted = values.stream().filter(value -> value.contains("false")).count();
        String retention = admin.describeConfigs(List.of(orders)).all().get().get(orders).get("retention.ms").value();
        int acls = isSecured ? admin.describeAcls(AclBindingFilter.ANY).values().get().size() : 0;
        System.out.printf("%d records, %d aborted, offset %d, retention %s, %d ACLs%n", values.size(), aborted, offset, retention, acls);
    }

    static void write(String id, int count, boolean commits) {
        Properties own = new Properties();
        own.putAll(SETTINGS);
        own.putAll(Map.of("transactional.id", id, "max.block.ms", "120000"));
        try (Producer<String, String> producer = new KafkaProducer<>(own, new StringSerializer(), new StringSerializer())) {
            producer.initTransactions();
            producer.beginTransaction();
            for (int number = 0; number < count; number++) {
                producer.send(new ProducerRecord<>(TOPIC, number % 3, null, id + " " + commits + " " + number));
            }
            producer.flush();
            if (commits) {
                producer.commitTransaction();
            } else {
                producer.abortTransaction();
            }
        }
    }

    static Consumer<String, String> consumer() {
        Properties own = new Properties();
        own.putAll(SETTINGS);
        own.putAll(Map.of("group.id", "billing", "isolation.level", "read_committed"));
        own.putAll(Map.of("auto.offset.reset", "earliest", "enable.auto.commit", "false"));
        return new KafkaConsumer<>(own, new StringDeserializer(), new StringDeserializer());
    }

    static void retry(Callable<?> request) throws Exception {
        for (long end = System.nanoTime() + 120_000_000_000L; ; Thread.sleep(500)) {
            try {
                request.call();
                return;
            } catch (Exception error) {
                if (error.getCause() instanceof org.apache.kafka.common.errors.TopicExistsException) {
                    return;
                }
                if (System.nanoTime() > end) {
                    throw error;
                }
            }
        }
    }
}
