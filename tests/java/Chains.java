import java.io.ByteArrayInputStream;
import java.io.ByteArrayOutputStream;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.security.KeyPair;
import java.security.KeyPairGenerator;
import java.security.KeyStore;
import java.security.Signature;
import java.security.cert.CertificateException;
import java.security.cert.CertificateFactory;
import java.security.cert.X509Certificate;
import java.util.ArrayList;
import java.util.Base64;
import java.util.HashMap;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Random;
import java.util.function.Consumer;

import javax.net.ssl.TrustManagerFactory;
import javax.net.ssl.X509TrustManager;

import org.ietf.jgss.Oid;

/**
 * Generates certificate chains and validates them with the PKIX trust manager that Kafka uses.
 *
 * A chain consists of a leaf, two intermediate CAs and a root, changed by some features. The program writes key.pem (the
 * key of all leaves) and roots.pem to the given directory, and prints one line per chain: the features joined by "+",
 * whether Java accepts the chain from a client, the same for a server, and the certificates in base64.
 */
public final class Chains {
    private static final String KEY_USAGE = "2.5.29.15", ALT_NAME = "2.5.29.17", BASIC = "2.5.29.19";
    private static final String NAMES = "2.5.29.30", POLICIES = "2.5.29.32", EKU = "2.5.29.37";
    private static final String NETSCAPE_TYPE = "2.16.840.1.113730.1.1";
    private static final String SERVER_AUTH = "1.3.6.1.5.5.7.3.1", CLIENT_AUTH = "1.3.6.1.5.5.7.3.2";
    private static final byte[] TRUE = {1, 1, -1}, NULL = {5, 0};
    private static final Map<String, Integer> HASHES = Map.of("MD5", 4, "SHA1", 5, "SHA256", 11, "SHA224", 14);
    private static final KeyPair LEAF = key("EC", 256), CA = key("RSA", 2048), ROOT = key("RSA", 2048);
    private static final KeyPair RSA_1024 = key("RSA", 1024), RSA_512 = key("RSA", 512);

    /** Most chains share their CA certificates, and RSA signatures take most of the time. */
    private static final Map<String, byte[]> SIGNED = new HashMap<>();

    private static final class Cert {
        String name, email, hash = "SHA256", notBefore = "200101000000Z", notAfter = "491231000000Z";
        KeyPair key, signer;
        int version = 3;
        boolean duplicatesExtensions;
        final Map<String, byte[]> extensions = new LinkedHashMap<>();

        Cert(String name, KeyPair key, boolean isCa) {
            this.name = name;
            this.key = key;
            if (isCa) set(BASIC, true, sequence(TRUE));
        }

        void set(String oid, boolean critical, byte[] value) {
            extensions.put(oid, sequence(oid(oid), critical ? TRUE : new byte[0], der(4, value)));
        }

        byte[] subject() {
            if (name.isEmpty()) return sequence();
            byte[] mail = email == null ? new byte[0] : der(0x31, sequence(oid("1.2.840.113549.1.9.1"), text(22, email)));
            return sequence(mail, der(0x31, sequence(oid("2.5.4.3"), text(12, name))));
        }

        byte[] signedBy(Cert issuer) throws Exception {
            byte[] algorithm = sequence(oid("1.2.840.113549.1.1." + HASHES.get(hash)), NULL);
            var list = new ArrayList<>(extensions.values());
            if (duplicatesExtensions) list.addAll(extensions.values());
            byte[] body = sequence(
                version == 1 ? new byte[0] : der(0xa0, integer(version - 1)), integer(1), algorithm, issuer.subject(),
                sequence(text(23, notBefore), text(23, notAfter)), subject(), key.getPublic().getEncoded(),
                list.isEmpty() ? new byte[0] : der(0xa3, sequence(list.toArray(byte[][]::new))));
            KeyPair signingKey = signer == null ? issuer.key : signer;
            String id = base64(body) + base64(signingKey.getPublic().getEncoded());
            if (!SIGNED.containsKey(id)) {
                var signature = Signature.getInstance(hash + "withRSA");
                signature.initSign(signingKey.getPrivate());
                signature.update(body);
                SIGNED.put(id, sequence(body, algorithm, der(3, new byte[1], signature.sign())));
            }
            return SIGNED.get(id);
        }
    }

    private static final class Chain {
        final Cert leaf = new Cert("host.example.com", LEAF, false);
        final Cert ca = new Cert("Issuing CA", CA, true), upper = new Cert("Upper CA", CA, true);
        Cert root = new Cert("Root CA", ROOT, true);
        boolean isTrusted = true, sendsRoot, omitsUpper, swapsCas;

        /** Replaces the root. All roots share one truststore, so each variant needs its own name. */
        Cert newRoot(String name) {
            isTrusted = true;
            return root = new Cert(name, ROOT, true);
        }

        List<byte[]> encode() throws Exception {
            var chain = new ArrayList<>(List.of(leaf.signedBy(ca), ca.signedBy(upper)));
            if (!omitsUpper) chain.add(swapsCas ? 1 : 2, upper.signedBy(root));
            if (sendsRoot) chain.add(root.signedBy(root));
            return chain;
        }
    }

    /** The features that Java accepts and webpki rejects, and one that changes nothing. */
    private static Map<String, Consumer<Chain>> legacyFeatures() {
        var features = new LinkedHashMap<String, Consumer<Chain>>();
        features.put("plain", c -> {});
        features.put("v1", c -> c.leaf.version = 1);
        features.put("ca-as-leaf", c -> c.leaf.set(BASIC, true, sequence(TRUE)));
        features.put("sha1", c -> c.leaf.hash = "SHA1");
        features.put("ca-sha1", c -> c.ca.hash = "SHA1");
        features.put("critical-policies", c -> c.leaf.set(POLICIES, true, sequence(sequence(oid("1.2.3.4")))));
        features.put("ca-critical-policies", c -> c.ca.set(POLICIES, true, sequence(sequence(oid("1.2.3.4")))));
        features.put("any-eku", c -> c.leaf.set(EKU, false, sequence(oid(EKU + ".0"))));
        return features;
    }

    private static Map<String, Consumer<Chain>> otherFeatures() {
        var features = new LinkedHashMap<String, Consumer<Chain>>();
        features.put("valid", c -> {});
        addFeaturesOfAnyCertificate(features, "", false);
        addFeaturesOfAnyCertificate(features, "ca-", true);
        features.put("v2", c -> { c.leaf.version = 2; c.leaf.set(KEY_USAGE, false, bits(0x80)); });
        features.put("sha224", c -> c.leaf.hash = "SHA224");
        features.put("signs", c -> c.leaf.set(KEY_USAGE, true, bits(0x80)));
        features.put("only-encrypts", c -> c.leaf.set(KEY_USAGE, false, bits(0x20)));
        features.put("eku-client", c -> c.leaf.set(EKU, false, sequence(oid(CLIENT_AUTH))));
        features.put("eku-server", c -> c.leaf.set(EKU, true, sequence(oid(SERVER_AUTH))));
        features.put("netscape-client", c -> c.leaf.set(NETSCAPE_TYPE, false, bits(0x80)));
        features.put("netscape-server", c -> c.leaf.set(NETSCAPE_TYPE, false, bits(0x40)));
        features.put("no-subject", c -> c.leaf.name = "");
        features.put("alt-name", c -> c.leaf.set(ALT_NAME, false, sequence(text(0x82, "alias.example.com"))));
        features.put("alt-name-other", c -> c.leaf.set(ALT_NAME, false, sequence(text(0x82, "example.org"))));
        features.put("wildcard-cn", c -> c.leaf.name = "*.example.org");
        features.put("ca-v1", c -> { c.ca.version = 1; c.ca.extensions.clear(); });
        features.put("ca-not-ca", c -> c.ca.set(BASIC, true, sequence()));
        features.put("ca-no-basic-constraints", c -> c.ca.extensions.remove(BASIC));
        features.put("ca-signs-certificates", c -> c.ca.set(KEY_USAGE, true, bits(0x04)));
        features.put("ca-only-signs-data", c -> c.ca.set(KEY_USAGE, true, bits(0x80)));
        features.put("ca-eku-other", c -> c.upper.set(EKU, false, sequence(oid("1.3.6.1.5.5.7.3.3"))));
        features.put("ca-rsa-1024", c -> c.ca.key = RSA_1024);
        features.put("ca-rsa-512", c -> c.ca.key = RSA_512);
        addExplicitPolicies(features);
        features.put("ca-maps-any-policy",
            c -> c.ca.set("2.5.29.33", false, sequence(sequence(oid(POLICIES + ".0"), oid("1.2.3.4")))));
        features.put("path-length-0", c -> c.upper.set(BASIC, true, sequence(TRUE, integer(0))));
        features.put("path-length-1", c -> c.upper.set(BASIC, true, sequence(TRUE, integer(1))));
        addNameConstraints(features);
        features.put("root-v1", c -> { c.newRoot("Version 1 Root").version = 1; c.root.extensions.clear(); });
        features.put("root-not-ca", c -> c.newRoot("Leaf Root").set(BASIC, true, sequence()));
        features.put("root-only-signs-data", c -> c.newRoot("Signing Root").set(KEY_USAGE, true, bits(0x80)));
        features.put("root-unknown", c -> { c.newRoot("Unknown Root"); c.isTrusted = false; });
        features.put("sends-root", c -> c.sendsRoot = true);
        features.put("incomplete", c -> c.omitsUpper = true);
        features.put("unordered", c -> c.swapsCas = true);
        return features;
    }

    private static void addFeaturesOfAnyCertificate(Map<String, Consumer<Chain>> features, String prefix, boolean isCa) {
        var changes = new LinkedHashMap<String, Consumer<Cert>>();
        changes.put("expired", cert -> cert.notAfter = "210101000000Z");
        changes.put("not-yet-valid", cert -> cert.notBefore = "490101000000Z");
        changes.put("forged", cert -> cert.signer = ROOT);
        changes.put("md5", cert -> cert.hash = "MD5");
        changes.put("unknown", cert -> cert.set("1.2.3.5", false, NULL));
        changes.put("unknown-critical", cert -> cert.set("1.2.3.5", true, NULL));
        changes.put("duplicate", cert -> { cert.set("1.2.3.6", false, NULL); cert.duplicatesExtensions = true; });
        changes.put("critical-crl",
            cert -> cert.set("2.5.29.31", true, sequence(sequence(der(0xa0, der(0xa0, text(0x86, "http://a/b")))))));
        changes.forEach((name, change) -> features.put(prefix + name, c -> change.accept(isCa ? c.ca : c.leaf)));
    }

    private static void addExplicitPolicies(Map<String, Consumer<Chain>> features) {
        byte[] own = sequence(sequence(oid("1.2.3.4"))), any = sequence(sequence(oid(POLICIES + ".0")));
        Consumer<Chain> required = c -> c.ca.set("2.5.29.36", false, sequence(der(0x80, new byte[1])));
        Consumer<Chain> met = required.andThen(c -> List.of(c.leaf, c.ca, c.upper).forEach(cert -> cert.set(POLICIES, false, own)));
        Consumer<Chain> metByAny = met.andThen(c -> c.ca.set(POLICIES, false, any));
        features.put("ca-explicit-policy", required);
        features.put("policy-met", met);
        features.put("policy-met-by-any", metByAny);
        features.put("policy-any-inhibited", metByAny.andThen(c -> c.upper.set("2.5.29.54", true, integer(0))));
        features.put("policy-any-inhibited-noncritical", metByAny.andThen(c -> c.upper.set("2.5.29.54", false, integer(0))));
        features.put("policy-missing-above", met.andThen(c -> c.upper.extensions.remove(POLICIES)));
        features.put("policy-other", met.andThen(c -> c.leaf.set(POLICIES, false, sequence(sequence(oid("1.2.3.8"))))));
        features.put("policy-mapped",
            met.andThen(c -> c.ca.set("2.5.29.33", false, sequence(sequence(oid("1.2.3.4"), oid("1.2.3.7"))))));
    }

    private static void addNameConstraints(Map<String, Consumer<Chain>> features) {
        byte[] own = subtrees(0xa0, text(0x82, "example.com")), other = subtrees(0xa0, text(0x82, "ample.com"));
        features.put("ca-names", c -> c.ca.set(NAMES, true, own));
        features.put("ca-names-other", c -> c.ca.set(NAMES, true, other));
        features.put("ca-names-other-noncritical", c -> c.upper.set(NAMES, false, other));
        features.put("ca-names-excluded", c -> c.ca.set(NAMES, true, subtrees(0xa1, text(0x82, "EXAMPLE.com"))));
        features.put("ca-names-sub-ca", c -> { c.upper.set(NAMES, true, own); c.ca.name = "ca.example.org"; });
        features.put("ca-names-directory",
            c -> c.ca.set(NAMES, true, subtrees(0xa0, der(0xa4, new Cert("other", LEAF, false).subject()))));
        features.put("ca-names-email", c -> {
            c.ca.set(NAMES, true, subtrees(0xa0, text(0x81, "example.com")));
            c.leaf.email = "user@example.org";
        });
        features.put("ca-names-ip", c -> {
            c.ca.set(NAMES, true, subtrees(0xa0, der(0x87, new byte[] {10, 0, 0, 0, -1, 0, 0, 0})));
            c.leaf.name = "192.168.0.1";
        });
        features.put("root-names-other", c -> c.newRoot("Constrained Root").set(NAMES, true, other));
    }

    public static void main(String[] arguments) throws Exception {
        var legacy = legacyFeatures();
        var others = otherFeatures();
        var cases = new ArrayList<List<String>>();
        for (String first : legacy.keySet()) for (String second : others.keySet()) cases.add(List.of(first, second));
        var random = new Random(Long.parseLong(System.getenv().getOrDefault("BARNABAS_SEED", "1")));
        List<String> legacyNames = List.copyOf(legacy.keySet()), otherNames = List.copyOf(others.keySet());
        for (int i = 0; i < 100; i++) {
            String first = i % 2 == 0 ? "plain" : pick(legacyNames, random);
            cases.add(List.of(first, pick(otherNames, random), pick(otherNames, random)));
        }

        var chains = new LinkedHashMap<String, List<byte[]>>();
        var roots = new LinkedHashMap<String, byte[]>();
        for (List<String> names : cases) {
            var chain = new Chain();
            for (String name : names) legacy.getOrDefault(name, others.get(name)).accept(chain);
            chains.put(String.join("+", names), chain.encode());
            if (chain.isTrusted) roots.put(chain.root.name, chain.root.signedBy(chain.root));
        }

        var truststore = KeyStore.getInstance("JKS");
        truststore.load(null, null);
        var rootsPem = new StringBuilder();
        for (var root : roots.entrySet()) {
            truststore.setCertificateEntry(root.getKey(), parse(root.getValue()));
            rootsPem.append(pem("CERTIFICATE", root.getValue()));
        }
        Files.writeString(Path.of(arguments[0], "roots.pem"), rootsPem);
        Files.writeString(Path.of(arguments[0], "key.pem"), pem("PRIVATE KEY", LEAF.getPrivate().getEncoded()));
        var factory = TrustManagerFactory.getInstance("PKIX");
        factory.init(truststore);
        var manager = (X509TrustManager) factory.getTrustManagers()[0];
        chains.forEach((name, chain) -> System.out.println(
            name + " " + accepts(manager, chain, true) + " " + accepts(manager, chain, false) + " "
                + String.join(" ", chain.stream().map(Chains::base64).toList())));
    }

    private static boolean accepts(X509TrustManager manager, List<byte[]> chain, boolean isClient) {
        try {
            var certificates = new X509Certificate[chain.size()];
            for (int i = 0; i < certificates.length; i++) certificates[i] = parse(chain.get(i));
            // Java passes "UNKNOWN" as the key exchange algorithm of TLS 1.3.
            if (isClient) manager.checkClientTrusted(certificates, "EC");
            else manager.checkServerTrusted(certificates, "UNKNOWN");
            return true;
        } catch (CertificateException e) {
            return false;
        }
    }

    private static X509Certificate parse(byte[] der) throws CertificateException {
        return (X509Certificate) CertificateFactory.getInstance("X.509").generateCertificate(new ByteArrayInputStream(der));
    }

    private static KeyPair key(String algorithm, int bits) {
        try {
            var generator = KeyPairGenerator.getInstance(algorithm);
            generator.initialize(bits);
            return generator.generateKeyPair();
        } catch (Exception e) {
            throw new IllegalStateException(e);
        }
    }

    private static byte[] der(int tag, byte[]... parts) {
        var content = new ByteArrayOutputStream();
        for (byte[] part : parts) content.writeBytes(part);
        var out = new ByteArrayOutputStream();
        out.write(tag);
        int length = content.size();
        if (length >= 0x100) { out.write(0x82); out.write(length >> 8); }
        else if (length >= 0x80) out.write(0x81);
        out.write(length);
        out.writeBytes(content.toByteArray());
        return out.toByteArray();
    }

    private static byte[] oid(String dotted) {
        try {
            return new Oid(dotted).getDER();
        } catch (Exception e) {
            throw new IllegalArgumentException(e);
        }
    }

    private static byte[] sequence(byte[]... parts) { return der(0x30, parts); }

    private static byte[] subtrees(int tag, byte[] name) { return sequence(der(tag, sequence(name))); }

    private static byte[] integer(int value) { return der(2, new byte[] {(byte) value}); }

    private static byte[] bits(int bits) { return der(3, new byte[] {(byte) Integer.numberOfTrailingZeros(bits), (byte) bits}); }

    private static byte[] text(int tag, String text) { return der(tag, text.getBytes(StandardCharsets.UTF_8)); }

    private static String pick(List<String> names, Random random) { return names.get(random.nextInt(names.size())); }

    private static String base64(byte[] bytes) { return Base64.getEncoder().encodeToString(bytes); }

    private static String pem(String label, byte[] der) {
        return "-----BEGIN " + label + "-----\n" + base64(der) + "\n-----END " + label + "-----\n";
    }
}
