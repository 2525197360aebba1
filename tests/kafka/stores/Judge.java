// Kafka's verdict on each NAME.properties in the working directory, for stores.rs.
//
// Runs the lines of keytool.txt first. Then it opens a server for each case, connects to it with the same properties as
// a broker would, and prints "NAME PORT VERDICT". The servers run until the standard input ends.

import java.io.*;
import java.net.*;
import java.nio.file.*;
import java.security.KeyStore;
import java.util.*;
import javax.net.ssl.*;
import org.apache.kafka.common.config.ConfigDef;
import org.apache.kafka.common.security.ssl.DefaultSslEngineFactory;

public class Judge {
    public static void main(String[] names) throws Exception {
        for (String line : Files.readAllLines(Path.of("keytool.txt"))) {
            sun.security.tools.keytool.Main.main((line + " -noprompt -storepass changeit").split(" "));
        }
        withKeyPassword();
        withPlainCertificates();
        for (String name : names) {
            int port = 0;
            String verdict = "accepted";
            try {
                Properties properties = new Properties();
                properties.load(new FileInputStream(name + ".properties"));
                DefaultSslEngineFactory factory = new DefaultSslEngineFactory();
                factory.configure(new ConfigDef().withClientSslSupport().parse(properties));
                port = serve(factory.sslContext(), properties.getProperty("ssl.client.auth").equals("required"));
                connect(factory.sslContext(), port, properties.getProperty("ssl.endpoint.identification.algorithm", "HTTPS"));
            } catch (Exception refusal) {
                verdict = refusal.toString().replace('\n', ' ');
            }
            System.out.println(name + " " + port + " " + verdict);
        }
        System.in.read();
        System.exit(0);
    }

    // keytool cannot give a key in a PKCS12 store a password of its own.
    static void withKeyPassword() throws Exception {
        char[] password = "changeit".toCharArray();
        KeyStore store = KeyStore.getInstance(new File("own.p12"), password);
        store.setKeyEntry("own", store.getKey("own", password), "otherpass".toCharArray(), store.getCertificateChain("own"));
        try (OutputStream file = new FileOutputStream("key-password.p12")) {
            store.store(file, password);
        }
    }

    // Java reads such a store without its password.
    static void withPlainCertificates() throws Exception {
        char[] password = "changeit".toCharArray();
        KeyStore store = KeyStore.getInstance("PKCS12");
        store.load(null, null);
        store.setCertificateEntry("ca", KeyStore.getInstance(new File("trust.p12"), password).getCertificate("ca"));
        System.setProperty("keystore.pkcs12.certProtectionAlgorithm", "NONE");
        try (OutputStream file = new FileOutputStream("no-password.p12")) {
            store.store(file, password);
        }
    }

    // Answers each request with a length that no reply of Kafka has.
    static int serve(SSLContext context, boolean needsCertificate) throws IOException {
        SSLServerSocket server =
            (SSLServerSocket) context.getServerSocketFactory().createServerSocket(0, 9, InetAddress.getByName("127.0.0.1"));
        server.setNeedClientAuth(needsCertificate);
        Thread thread = new Thread(() -> {
            while (true) {
                try (Socket client = server.accept()) {
                    DataInputStream request = new DataInputStream(client.getInputStream());
                    request.readNBytes(request.readInt());
                    client.getOutputStream().write(new byte[] {-1, -1, -1, -1});
                } catch (IOException refused) {
                    // The client reports it.
                }
            }
        });
        thread.setDaemon(true);
        thread.start();
        return server.getLocalPort();
    }

    static void connect(SSLContext context, int port, String checkOfNames) throws IOException {
        try (SSLSocket socket = (SSLSocket) context.getSocketFactory().createSocket("127.0.0.1", port)) {
            SSLParameters parameters = socket.getSSLParameters();
            parameters.setEndpointIdentificationAlgorithm(checkOfNames);
            socket.setSSLParameters(parameters);
            socket.setTcpNoDelay(true);
            socket.setSoTimeout(60_000);
            socket.getOutputStream().write(new byte[4]);
            new DataInputStream(socket.getInputStream()).readInt();
        }
    }
}
