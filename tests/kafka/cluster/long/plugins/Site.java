import java.util.List;
import java.util.Map;

import org.apache.kafka.common.config.ConfigException;
import org.apache.kafka.common.errors.PolicyViolationException;
import org.apache.kafka.common.metrics.KafkaMetric;
import org.apache.kafka.common.metrics.MetricsReporter;
import org.apache.kafka.server.policy.CreateTopicPolicy;

/** The plugins of a company. */
public class Site {
    /** Every release can load it, but it works only with Kafka 3. */
    public static class Reporter implements MetricsReporter {
        public void configure(Map<String, ?> properties) {
            if (!MetricsReporter.class.getProtectionDomain().getCodeSource().getLocation().getPath().contains("clients-3.")) {
                throw new ConfigException("the licence of the reporter ends with Kafka 3");
            }
        }

        public void init(List<KafkaMetric> metrics) {}

        public void metricChange(KafkaMetric metric) {}

        public void metricRemoval(KafkaMetric metric) {}

        public void close() {}
    }

    public static class Policy implements CreateTopicPolicy {
        public void configure(Map<String, ?> properties) {}

        public void validate(RequestMetadata request) {
            if (request.topic().startsWith("_") && !request.configs().isEmpty()) {
                throw new PolicyViolationException("no underscore first");
            }
        }

        public void close() {}
    }
}
