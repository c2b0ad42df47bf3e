// Writes the key and chain of source.p12 to matrix/ with each keystore implementation and several algorithms.
// keytool uses the JDK's implementations. The password is `secret`, except that `another` protects the keys of *-keypass.

import java.io.File;
import java.io.FileOutputStream;
import java.security.KeyStore;
import java.security.Security;
import org.bouncycastle.jce.provider.BouncyCastleProvider;

public class Keystores {
    static final char[] PASSWORD = "secret".toCharArray();
    static KeyStore source;

    public static void main(String[] args) throws Exception {
        source = KeyStore.getInstance(new File("source.p12"), PASSWORD);
        for (String kind : new String[] {"keyPbe", "certPbe", "mac"}) {
            System.setProperty("keystore.pkcs12." + kind + "IterationCount", "100");
        }
        for (String type : new String[] {"JKS", "PKCS12"}) {
            write("jdk-" + type, KeyStore.getInstance(type));
            write("jdk-" + type + "-keypass", KeyStore.getInstance(type));
        }
        String[][] algorithms = {
            {"PBEWithSHA1AndDESede", "PBEWithSHA1AndRC2_40", "HmacPBESHA1"},
            {"PBEWithHmacSHA512AndAES_128", "PBEWithHmacSHA1AndAES_256", "HmacPBESHA512"},
            {"PBEWithHmacSHA256AndAES_256", "NONE", "NONE"},
        };
        for (String[] names : algorithms) {
            System.setProperty("keystore.pkcs12.keyProtectionAlgorithm", names[0]);
            System.setProperty("keystore.pkcs12.certProtectionAlgorithm", names[1]);
            System.setProperty("keystore.pkcs12.macAlgorithm", names[2]);
            write("jdk-" + names[2], KeyStore.getInstance("PKCS12"));
        }
        Security.addProvider(new BouncyCastleProvider());
        for (String type : new String[] {"PKCS12", "PKCS12-3DES-3DES"}) {
            write("bc-" + type, KeyStore.getInstance(type, "BC"));
        }
    }

    static void write(String name, KeyStore store) throws Exception {
        store.load(null, null);
        // The previous intermediate CA has the same subject as the current one. JKS orders entries by a hash of the alias.
        var factory = java.security.cert.CertificateFactory.getInstance("X.509");
        try (var previous = new java.io.FileInputStream("previous.crt")) {
            var certificate = factory.generateCertificate(previous);
            for (String alias : new String[] {"a", "caroot", "previous", "z"}) {
                store.setCertificateEntry(alias, certificate);
            }
        }
        char[] keyPassword = name.endsWith("-keypass") ? "another".toCharArray() : PASSWORD;
        store.setKeyEntry("node", source.getKey("node", PASSWORD), keyPassword, source.getCertificateChain("node"));
        try (var out = new FileOutputStream("matrix/" + name)) {
            store.store(out, PASSWORD);
        }
    }
}
