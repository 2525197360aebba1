// Lists the brokers as Kafka's tools do, which are not among the jars of Kafka 4. Arguments: broker, properties file.

import java.util.Properties;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.common.utils.Utils;

public class Brokers {
    public static void main(String[] arguments) throws Exception {
        Properties properties = Utils.loadProps(arguments[1]);
        properties.put("bootstrap.servers", arguments[0]);
        try (Admin admin = Admin.create(properties)) {
            admin.describeCluster().nodes().get().forEach(node -> System.out.println("broker.id=" + node.id()));
        }
    }
}
