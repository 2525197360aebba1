import java.io.*;
import java.time.Duration;
import java.util.*;
import java.util.concurrent.*;
import java.util.stream.IntStream;
import org.apache.kafka.clients.admin.*;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.*;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.errors.*;
import org.apache.kafka.common.quota.*;
import org.apache.kafka.common.serialization.*;

/**
 * What the soak needs beside Kafka's VerifiableProducer and VerifiableConsumer: transactions, a flood, and the
 * administrator. Kafka's TransactionalMessageCopier cannot log in, and ends with its input.
 *
 * Arguments: a file with the clients' properties, one with those of producers, and the file for the transactions. It
 * prints one line for each command on stdin, which begins with "failed" after an error.
 */
public class Soak {
    static final String TOPIC = "orders", SYNCED = "synced";
    static final int PARTITIONS = 6;
    static final ClientQuotaEntity OWNER = new ClientQuotaEntity(Map.of("client-id", "runaway"));
    /** The operator's quota. The brake lowers it, and must bring it back. */
    static final Map<String, Double> QUOTA = Map.of("producer_byte_rate", 30e6);
    /** Less than the producers' request timeout. */
    static final long WITHOUT_RETRY_MS = 2500;

    static final Properties properties = new Properties(), ofProducers = new Properties();
    static Admin admin;
    static Task transactions, flood;
    static int floods;
    /** The floods whose topics still exist. */
    static final Set<String> flooded = ConcurrentHashMap.newKeySet();

    public static void main(String[] arguments) throws Exception {
        properties.load(new FileReader(arguments[0]));
        ofProducers.load(new FileReader(arguments[1]));
        admin = Admin.create(properties);
        var commands = new BufferedReader(new InputStreamReader(System.in));
        for (String line; (line = commands.readLine()) != null; ) {
            try {
                System.out.println(obey(line.split(" "), arguments[2]));
            } catch (Exception error) {
                error.printStackTrace();
                System.out.println("failed: " + error.toString().replace('\n', ' '));
            }
        }
        Runtime.getRuntime().halt(0);
    }

    static String obey(String[] words, String ledger) throws Exception {
        switch (words[0]) {
            case "start" -> {
                create(TOPIC, PARTITIONS, Map.of());
                create(SYNCED, 3, Map.of("flush.messages", "1"));
                setQuota(OWNER);
                transactions = new Task(task -> transact(task, new PrintStream(new FileOutputStream(ledger), true)));
                new Task(Soak::trickle);
            }
            case "begin-flood" -> flood = new Task(Soak::flood);
            case "end-flood" -> flood.isOver = true;
            case "end-transactions" -> transactions.end();
            case "leftovers" -> {
                return String.join("; ", leftovers());
            }
            case "read" -> read(words[1]);
            case "plant-quota" -> setQuota(new ClientQuotaEntity(Map.of("client-id", "planted")));
            case "plant-loss" -> {
                // The first records may all be of the producer that has started first.
                var partition = new TopicPartition(TOPIC, 0);
                var end = admin.listOffsets(Map.of(partition, OffsetSpec.latest())).partitionResult(partition).get();
                admin.deleteRecords(Map.of(partition, RecordsToDelete.beforeOffset(end.offset() / 2))).all().get();
            }
            default -> throw new IllegalArgumentException(words[0]);
        }
        return "done";
    }

    static void create(String name, int partitions, Map<String, String> more) throws Exception {
        var settings = new HashMap<>(more);
        settings.put("min.insync.replicas", "2");
        try {
            admin.createTopics(List.of(new NewTopic(name, partitions, (short) 3).configs(settings))).all().get();
        } catch (ExecutionException error) {
            if (!(error.getCause() instanceof TopicExistsException)) throw error;
        }
    }

    static void setQuota(ClientQuotaEntity owner) throws Exception {
        var values = QUOTA.entrySet().stream().map(it -> new ClientQuotaAlteration.Op(it.getKey(), it.getValue()));
        admin.alterClientQuotas(List.of(new ClientQuotaAlteration(owner, values.toList()))).all().get();
    }

    static Set<String> leftovers() throws Exception {
        var found = new TreeSet<String>();
        var quotas = new HashMap<>(admin.describeClientQuotas(ClientQuotaFilter.all()).entities().get());
        if (!quotas.remove(OWNER, QUOTA)) found.add("the operator's quota has changed");
        quotas.forEach((owner, values) -> found.add("the quota " + values + " of " + owner.entries()));
        var owners = new ArrayList<>(List.of(new ConfigResource(ConfigResource.Type.TOPIC, TOPIC)));
        for (String broker : List.of("1", "2", "3")) owners.add(new ConfigResource(ConfigResource.Type.BROKER, broker));
        admin.describeConfigs(owners).all().get().forEach((owner, config) -> config.entries().stream()
            .filter(it -> it.name().contains(".throttled.") && !it.isDefault() && !"".equals(it.value()))
            .forEach(it -> found.add("the throttle " + it.name() + " of " + owner.name())));
        flooded.forEach(topic -> found.add("the topic " + topic + ", which cannot be deleted"));
        return found;
    }

    /** Each transaction has a record in each partition, and a line: its number, its beginning, its end and its outcome. */
    static void transact(Task task, PrintStream ledger) throws Exception {
        KafkaProducer<String, String> producer = null;
        for (int number = 0; !task.isOver || producer == null; number++, Thread.sleep(400)) {
            long began = System.currentTimeMillis();
            String outcome = "aborted";
            boolean isSound = false;
            try {
                if (producer == null) {
                    producer = producer(Map.of("transactional.id", "soak", "max.block.ms", "20000"));
                    producer.initTransactions();
                }
                producer.beginTransaction();
                var sends = new ArrayList<Future<?>>();
                for (int it = 0; it < PARTITIONS; it++) {
                    sends.add(producer.send(new ProducerRecord<>(TOPIC, it, null, "t" + number)));
                }
                for (var send : sends) send.get(30, TimeUnit.SECONDS);
                if (number % 4 == 0) {
                    producer.abortTransaction();
                } else {
                    outcome = "unknown";
                    producer.commitTransaction();
                    outcome = "committed";
                }
                isSound = true;
            } catch (Exception error) {
                System.err.println("transaction " + number + ": " + error);
            }
            long ended = System.currentTimeMillis();
            ledger.println(number + " " + began + " " + ended + " " + outcome);
            // In this version of the protocol, a repeated request to end a transaction can end the next one of the same
            // epoch. A new producer has a new epoch.
            if (producer != null && (!isSound || ended - began > WITHOUT_RETRY_MS)) {
                producer.close(Duration.ZERO);
                producer = null;
            }
        }
        producer.close();
    }

    /** These writes wait for the disks, so a slow one slows its broker. */
    static void trickle(Task task) throws Exception {
        var producer = producer(Map.of("client.id", "trickle"));
        for (int number = 0; ; number++, Thread.sleep(50)) {
            producer.send(new ProducerRecord<>(SYNCED, number % 3, null, "record"));
        }
    }

    /** Writes 4 MB/s to a new topic, and deletes that in the end. */
    static void flood(Task task) throws Exception {
        String topic = "runaway-" + ++floods, value = "x".repeat(20_000);
        flooded.add(topic);
        persist(it -> create(topic, 3, Map.of()));
        // A small buffer keeps the pause after a request short.
        var producer = producer(Map.of("client.id", "runaway", "buffer.memory", "1000000", "max.block.ms", "500",
            "batch.size", "131072", "linger.ms", "50"));
        for (; !task.isOver; Thread.sleep(50)) {
            for (int it = 0; it < 10 && !task.isOver; it++) producer.send(new ProducerRecord<>(topic, value));
        }
        producer.close(Duration.ZERO);
        persist(it -> {
            if (admin.listTopics().names().get().contains(topic)) admin.deleteTopics(List.of(topic)).all().get();
        });
        flooded.remove(topic);
    }

    /** Writes a line for each committed record: its partition, its offset and its value. */
    static void read(String file) throws Exception {
        var all = IntStream.range(0, PARTITIONS).mapToObj(it -> new TopicPartition(TOPIC, it)).toList();
        var latest = new HashMap<TopicPartition, OffsetSpec>();
        all.forEach(it -> latest.put(it, OffsetSpec.latest()));
        var ends = admin.listOffsets(latest).all().get();
        try (var consumer = new KafkaConsumer<>(properties, new StringDeserializer(), new StringDeserializer());
             var lines = new PrintWriter(file)) {
            consumer.assign(all);
            consumer.seekToBeginning(all);
            long limit = System.currentTimeMillis() + 90_000;
            for (var unread = new ArrayList<>(all); !unread.isEmpty(); ) {
                if (System.currentTimeMillis() > limit) throw new IllegalStateException("cannot read " + unread);
                consumer.poll(Duration.ofMillis(500))
                    .forEach(it -> lines.println(it.partition() + " " + it.offset() + " " + it.value()));
                unread.removeIf(it -> consumer.position(it) >= ends.get(it).offset());
            }
        }
    }

    static KafkaProducer<String, String> producer(Map<String, String> more) {
        var own = (Properties) ofProducers.clone();
        own.putAll(more);
        return new KafkaProducer<>(own, new StringSerializer(), new StringSerializer());
    }

    /** Repeats work that an outage makes fail. */
    static void persist(Work work) throws Exception {
        for (; ; Thread.sleep(500)) {
            try {
                work.run(null);
                return;
            } catch (ExecutionException error) {
                System.err.println(error);
            }
        }
    }

    interface Work {
        void run(Task task) throws Exception;
    }

    static class Task {
        final Thread thread;
        volatile boolean isOver;

        Task(Work work) {
            thread = new Thread(() -> {
                try {
                    work.run(this);
                } catch (Exception error) {
                    error.printStackTrace();
                    Runtime.getRuntime().halt(1);
                }
            });
            thread.start();
        }

        void end() throws Exception {
            isOver = true;
            thread.join(90_000);
            if (thread.isAlive()) throw new IllegalStateException("no transaction ends");
        }
    }
}
