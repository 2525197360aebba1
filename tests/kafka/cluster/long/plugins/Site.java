import java.io.*;
import java.nio.file.*;
import java.util.*;

import org.apache.kafka.common.config.ConfigException;
import org.apache.kafka.common.errors.PolicyViolationException;
import org.apache.kafka.common.metrics.KafkaMetric;
import org.apache.kafka.common.metrics.MetricsReporter;
import org.apache.kafka.server.log.remote.storage.*;
import org.apache.kafka.server.policy.CreateTopicPolicy;

/** The plugins of a company. */
public class Site {
    /** Every release can load it, but it works only with the one of its licence. */
    public static class Reporter implements MetricsReporter {
        public void configure(Map<String, ?> properties) {
            String jar = MetricsReporter.class.getProtectionDomain().getCodeSource().getLocation().getPath();
            if (!jar.endsWith("-" + properties.get("site.licence") + ".jar")) {
                throw new ConfigException("the licence of the reporter is for another release");
            }
        }

        public void init(List<KafkaMetric> metrics) {}

        public void metricChange(KafkaMetric metric) {}

        public void metricRemoval(KafkaMetric metric) {}

        public void close() {}
    }

    public static class Policy implements CreateTopicPolicy {
        private String forbidden;

        public void configure(Map<String, ?> properties) {
            forbidden = properties.get("client.policy.forbidden").toString();
        }

        public void validate(RequestMetadata request) {
            if (request.topic().startsWith(forbidden) && !request.configs().isEmpty()) {
                throw new PolicyViolationException("no " + forbidden + " first");
            }
        }

        public void close() {}
    }

    /** Tiered storage with a directory for each segment. */
    public static class Bucket implements RemoteStorageManager {
        private Path root;

        public void configure(Map<String, ?> properties) {
            root = Path.of(properties.get("bucket").toString());
        }

        public Optional<RemoteLogSegmentMetadata.CustomMetadata> copyLogSegmentData(RemoteLogSegmentMetadata segment, LogSegmentData data)
                throws RemoteStorageException {
            var files = Map.of("RECORDS", data.logSegment(), "OFFSET", data.offsetIndex(), "TIMESTAMP", data.timeIndex(),
                    "PRODUCER_SNAPSHOT", data.producerSnapshotIndex());
            try {
                Path directory = Files.createDirectories(directory(segment));
                for (var file : files.entrySet()) Files.copy(file.getValue(), directory.resolve(file.getKey()));
                try (var epochs = Files.newByteChannel(Files.createFile(directory.resolve("LEADER_EPOCH")), StandardOpenOption.WRITE)) {
                    epochs.write(data.leaderEpochIndex());
                }
                return Optional.empty();
            } catch (IOException error) {
                throw new RemoteStorageException(error);
            }
        }

        public InputStream fetchLogSegment(RemoteLogSegmentMetadata segment, int start) throws RemoteStorageException {
            return read(segment, "RECORDS", start);
        }

        public InputStream fetchLogSegment(RemoteLogSegmentMetadata segment, int start, int end) throws RemoteStorageException {
            return read(segment, "RECORDS", start);
        }

        public InputStream fetchIndex(RemoteLogSegmentMetadata segment, IndexType type) throws RemoteStorageException {
            if (type == IndexType.TRANSACTION) throw new RemoteResourceNotFoundException("no transactions");
            return read(segment, type.name(), 0);
        }

        public void deleteLogSegmentData(RemoteLogSegmentMetadata segment) {
            directory(segment).resolve("RECORDS").toFile().delete();
        }

        public void close() {}

        private Path directory(RemoteLogSegmentMetadata segment) {
            return root.resolve(segment.remoteLogSegmentId().id().toString());
        }

        private InputStream read(RemoteLogSegmentMetadata segment, String name, int start) throws RemoteStorageException {
            try {
                byte[] bytes = Files.readAllBytes(directory(segment).resolve(name));
                return new ByteArrayInputStream(bytes, start, bytes.length - start);
            } catch (IOException error) {
                throw new RemoteStorageException(error);
            }
        }
    }
}
