import com.sun.net.httpserver.HttpExchange;
import com.sun.net.httpserver.HttpServer;
import java.io.IOException;
import java.net.InetSocketAddress;
import org.jose4j.jwk.*;
import org.jose4j.jws.JsonWebSignature;
import org.jose4j.jwt.JwtClaims;

/** A login server that gives every client a token of the user app, or one of admin with a wrong signature. It exits at the end of stdin. */
public class Tokens {
    public static void main(String[] host) throws Exception {
        RsaJsonWebKey key = newKey();
        String issuer = "http://" + host[0] + ":8080";
        String grant = grant(key, issuer, "app"), forged = grant(newKey(), issuer, "admin");
        HttpServer server = HttpServer.create(new InetSocketAddress(host[0], 8080), 0);
        server.createContext("/keys", exchange -> reply(exchange, new JsonWebKeySet(key).toJson()));
        server.createContext("/token", exchange -> reply(exchange, grant));
        server.createContext("/forged", exchange -> reply(exchange, forged));
        server.start();
        System.out.println();
        System.in.readAllBytes();
        System.exit(0);
    }

    private static RsaJsonWebKey newKey() throws Exception {
        RsaJsonWebKey key = RsaJwkGenerator.generateJwk(2048);
        key.setKeyId("first");
        return key;
    }

    private static String grant(RsaJsonWebKey key, String issuer, String user) throws Exception {
        JwtClaims claims = new JwtClaims();
        claims.setIssuer(issuer);
        claims.setAudience("kafka");
        claims.setSubject(user);
        claims.setIssuedAtToNow();
        claims.setExpirationTimeMinutesInTheFuture(120);
        JsonWebSignature token = new JsonWebSignature();
        token.setPayload(claims.toJson());
        token.setKey(key.getPrivateKey());
        token.setKeyIdHeaderValue(key.getKeyId());
        token.setAlgorithmHeaderValue("RS256");
        return "{\"access_token\":\"" + token.getCompactSerialization() + "\"}";
    }

    private static void reply(HttpExchange exchange, String text) throws IOException {
        exchange.sendResponseHeaders(200, 0);
        exchange.getResponseBody().write(text.getBytes());
        exchange.close();
    }
}
