import java.io.FileReader;
import java.util.*;
import org.apache.kafka.clients.admin.*;
import org.apache.kafka.common.acl.*;
import org.apache.kafka.common.quota.*;
import org.apache.kafka.common.resource.*;

/** What an administrator does before and during a migration. Arguments: client properties, "before" or "during". */
public class Grants {
    public static void main(String[] args) throws Exception {
        Properties properties = new Properties();
        properties.load(new FileReader(args[0]));
        boolean before = args[1].equals("before");
        String user = before ? "allowed" : "late";
        try (Admin admin = Admin.create(properties)) {
            var info = new ScramCredentialInfo(ScramMechanism.SCRAM_SHA_256, 4096);
            for (String name : List.of(user, "denied")) {
                var login = new UserScramCredentialUpsertion(name, info, "QZ-scram");
                admin.alterUserScramCredentials(List.of(login)).all().get();
            }
            var topic = new ResourcePattern(ResourceType.TOPIC, "orders", before ? PatternType.PREFIXED : PatternType.LITERAL);
            var entry = new AccessControlEntry("User:" + user, "*", AclOperation.WRITE, AclPermissionType.ALLOW);
            admin.createAcls(List.of(new AclBinding(topic, entry))).all().get();
            admin.createDelegationToken().delegationToken().get();
            var quota = new ClientQuotaAlteration.Op("producer_byte_rate", before ? Double.valueOf(1024) : null);
            var client = new ClientQuotaEntity(Map.of(ClientQuotaEntity.CLIENT_ID, "app"));
            admin.alterClientQuotas(List.of(new ClientQuotaAlteration(client, List.of(quota)))).all().get();
            if (before) {
                admin.createTopics(List.of(new NewTopic("orders", 3, (short) 3))).all().get();
            }
        }
    }
}
