import java.io.File;
import java.net.URL;
import java.net.URLClassLoader;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.*;
import javax.security.auth.Subject;
import javax.security.auth.login.*;
import javax.security.auth.spi.LoginModule;

/**
 * Prints what Kafka makes of JAAS configurations. The arguments are a file with the cases, and homes of Kafka. A case is
 * a line "file LOCATION" or "property PATH". The output has a line for each home and case: "refused", "no login", or the
 * bytes of user and password.
 */
public class Verdicts {
    static final String KAFKA = "org.apache.kafka.common.";

    public static void main(String[] arguments) throws Exception {
        for (String home : Arrays.copyOfRange(arguments, 1, arguments.length)) {
            List<URL> jars = new ArrayList<>();
            for (File jar : new File(home, "libs").listFiles((dir, name) -> name.matches("(kafka-clients|slf4j-api).*"))) {
                jars.add(jar.toURI().toURL());
            }
            ClassLoader kafka = new URLClassLoader(jars.toArray(new URL[0]));
            for (String line : Files.readAllLines(Path.of(arguments[0]))) {
                System.out.println(verdict(kafka, line.split(" ", 2)));
            }
        }
    }

    static String verdict(ClassLoader kafka, String[] words) throws Exception {
        Map<String, Object> properties = new HashMap<>();
        if (words[0].equals("file")) {
            System.setProperty("java.security.auth.login.config", words[1]);
            Configuration.setConfiguration(null);
        } else {
            Class<?> password = kafka.loadClass(KAFKA + "config.types.Password");
            String text = Files.readString(Path.of(words[1]));
            properties.put("plain.sasl.jaas.config", password.getConstructor(String.class).newInstance(text));
        }
        Class<?> name = kafka.loadClass(KAFKA + "network.ListenerName");
        Class<?> contexts = kafka.loadClass(KAFKA + "security.JaasContext");
        Object context;
        try {
            context = contexts.getMethod("loadServerContext", name, String.class, Map.class)
                .invoke(null, name.getConstructor(String.class).newInstance("INSIDE"), "PLAIN", properties);
        } catch (java.lang.reflect.InvocationTargetException refusal) {
            return "refused";
        }
        // The modules for PLAIN and SCRAM put their login into the subject in the same way, and Kafka takes it from there.
        Subject subject = new Subject();
        for (Object entry : (List<?>) contexts.getMethod("configurationEntries").invoke(context)) {
            Object module = kafka.loadClass(KAFKA + "security.plain.PlainLoginModule").getConstructor().newInstance();
            ((LoginModule) module).initialize(subject, null, null, ((AppConfigurationEntry) entry).getOptions());
        }
        Iterator<String> users = subject.getPublicCredentials(String.class).iterator();
        Iterator<String> passwords = subject.getPrivateCredentials(String.class).iterator();
        return users.hasNext() && passwords.hasNext() ? bytes(users.next()) + " " + bytes(passwords.next()) : "no login";
    }

    static String bytes(String text) throws Exception {
        List<Integer> bytes = new ArrayList<>();
        for (byte one : text.getBytes("UTF-8")) {
            bytes.add(one & 0xff);
        }
        return bytes.toString();
    }
}
