package apps;

import java.io.IOException;
import java.io.InputStream;
import java.io.OutputStream;
import java.nio.file.Files;
import java.nio.file.Path;
import java.security.GeneralSecurityException;
import java.security.KeyStore;
import java.security.cert.CertificateFactory;
import java.util.List;
import java.util.Locale;
import java.util.Objects;

/** The way to the servers, as the harness gives it. */
record Settings(Route route, List<String> addresses, String user, String password) {
    enum Route { DIRECT, SIDECAR, SENTINEL, CLUSTER }

    /** Reads the variables, and makes the JVM trust {@code CA_FILE}. */
    static Settings fromEnvironment() throws IOException, GeneralSecurityException {
        trust(Path.of(required("CA_FILE")));
        Route route = Route.valueOf(required("ROUTE").toUpperCase(Locale.ROOT));
        List<String> addresses = List.of(required("ADDRESSES").split(","));
        return new Settings(route, addresses, required("REDIS_USER"), required("REDIS_PASSWORD"));
    }

    /** Returns the prefix of an application's keys. Only a cluster client needs a hash tag, so other keys spread over the shards. */
    String prefix(String application) {
        return route == Route.CLUSTER ? "{" + application + "}:" : application + ":";
    }

    /** Returns the addresses as URLs, without the user and the password. */
    List<String> urls() {
        return addresses.stream().map(address -> scheme() + address).toList();
    }

    String scheme() {
        return route == Route.SIDECAR ? "redis://" : "rediss://";
    }

    private static String required(String variable) {
        return Objects.requireNonNull(System.getenv(variable), "set the variable " + variable);
    }

    private static void trust(Path authority) throws IOException, GeneralSecurityException {
        String storePassword = "public";
        KeyStore store = KeyStore.getInstance(KeyStore.getDefaultType());
        store.load(null, null);
        Path file = Files.createTempFile("truststore", null);
        file.toFile().deleteOnExit();
        try (InputStream input = Files.newInputStream(authority); OutputStream output = Files.newOutputStream(file)) {
            store.setCertificateEntry("authority", CertificateFactory.getInstance("X.509").generateCertificate(input));
            store.store(output, storePassword.toCharArray());
        }
        System.setProperty("javax.net.ssl.trustStore", file.toString());
        System.setProperty("javax.net.ssl.trustStorePassword", storePassword);
    }
}
