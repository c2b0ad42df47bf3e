import java.io.ByteArrayOutputStream;
import java.io.PrintWriter;
import java.nio.charset.Charset;
import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.HexFormat;
import java.util.List;

import javax.security.auth.x500.X500Principal;

import org.apache.kafka.common.security.ssl.SslPrincipalMapper;

/**
 * Writes the expected results for the broker's tests of certificate names and principal mapping rules:
 *
 *   name TAB the name in DER TAB the name as text
 *   rules TAB ssl.principal.mapping.rules
 *   = TAB the index of a name TAB its principal under the preceding rules (no line if the mapping fails)
 *
 * Run: java -cp 'target/kafka-libs/*' tests/java/Principals.java broker/network/security/src/tls/principals.txt
 */
public final class Principals {
    private static final String CN = "2.5.4.3", C = "2.5.4.6", L = "2.5.4.7", ST = "2.5.4.8", STREET = "2.5.4.9";
    private static final String O = "2.5.4.10", OU = "2.5.4.11", MAIL = "1.2.840.113549.1.9.1";
    private static final String DC = "0.9.2342.19200300.100.1.25", UID = "0.9.2342.19200300.100.1.1";
    private static final int UTF8 = 12, PRINTABLE = 19, T61 = 20, IA5 = 22, UNIVERSAL = 28, BMP = 30;

    private static final List<byte[]> NAMES = List.of(
        name(of(C, PRINTABLE, "CH"), of(O, "Acme, Inc."), of(OU, "x"), of(CN, "broker1"), of(MAIL, IA5, "a@b.c")),
        name(of(DC, IA5, "com"), of(DC, IA5, "example"), of(CN, IA5, "ia5")),
        name(of(UID, "uid1"), of(ST, "ZH"), of(L, "Zug"), of(STREET, "Str 1")),
        name(of("2.5.4.5", PRINTABLE, "123"), of("2.5.4.12", "Dr"), of("2.5.4.4", "Sur"), of("2.5.4.42", "Giv")),
        name(of("2.5.4.46", PRINTABLE, "q"), of("2.5.4.17", "8000"), of("2.5.4.97", "NTRCH"), of("2.5.4.13", "d")),
        name(of("1.3.6.1.4.1.311.60.2.1.3", PRINTABLE, "CH"), of("2.5.4.15", "Private")),
        name(of(CN, T61, "caf\u00e9", StandardCharsets.ISO_8859_1)),
        name(of(CN, BMP, "Z\u00fcrich", StandardCharsets.UTF_16BE)),
        name(of(CN, UNIVERSAL, "Z\u00fcrich", Charset.forName("UTF-32BE"))),
        name(of(CN, "Z\u00fcrich \ud83d\ude00 x")),
        name(of(CN, " lead  trail  ")),
        name(of(CN, "#hash;<>=\"\\+")),
        name(of(CN, "a\0b")), name(of(CN, "a\nb\r")), name(of(CN, "\ra ")), name(of(CN, " \r x")),
        name(of(CN, "")), name(of(CN, " ")), name(of(CN, "   ")),
        name(set(of(CN, "a"), of(O, "b"))), name(set(of(O, "b"), of(CN, "a")), of(OU, "c")),
        name(),
        name(of(CN, 3, "\0a")), name(of(CN, 18, "123")), name(of(CN, 24, "20200101000000Z")),
        name(of(CN, 26, "visible")), name(of(CN, 27, "general")),
        name(of(CN, UTF8, "bad\u00ff\u00c3", StandardCharsets.ISO_8859_1)),
        name(of(CN, "a*@_!$%&|~`^{}[]")), name(of(CN, "a/b:c?d'e(f)-.")), name(of(CN, "a\tb\u007f\u0001")),
        name(of(CN, "\u200bx\u00a0")), name(of(MAIL, "m@x")), name(of(CN, "x".repeat(300))),
        name(of("1.2.3", "y".repeat(200))),
        name(of(CN, "kafka1"), of(OU, "ServiceUsers"), of(O, "Unknown"), of(L, "Unknown"), of(C, "Unknown")),
        name(of(C, "US"), of(O, "org"), of(OU, "Admin"), of(CN, "Adm")),
        name(of(O, "Org"), of(OU, "ServiceUsers"), of(CN, "Duke")),
        name(of(CN, "one")), name(of(CN, "one"), of(CN, "two")),
        name(of(O, "\u0130stanbul"), of(CN, "STRASSE \u00df")),
        name(of(CN, "\u212aafka")), name(of(CN, "\u017fuper")), name(of(CN, "Kafka")), name(of(CN, "admin\u00a0")),
        name(of(CN, "a<b>")), name(of(CN, "a b")), name(of(CN, "a1b")), name(of(CN, "\u00e9\u0663")),
        name(of(CN, "a.b-c_d")), name(of(CN, "a\u2028b")), name(of(CN, "ha:pl")),
        name(of(CN, 0x8c, "admin")));

    private static final List<String> RULES = List.of(
        "DEFAULT",
        "",
        "RULE:^CN=(.*?),OU=ServiceUsers.*$/$1/",
        "RULE:^CN=(.*?),OU=ServiceUsers.*$/$1/L,DEFAULT",
        "RULE:^CN=(.*?),OU=(.*?),O=(.*?)$/$1@$2/U",
        "RULE:^CN=(.*?), ?OU=(.*?), ?O=(.*?), ?L=(.*?), ?ST=(.*?), ?C=(.*?)$/$1@$2/L, RULE:^.*[Cc][Nn]=([a-zA-Z0-9.]*).*$/$1/L , DEFAULT",
        "RULE:.*/$0/",
        "RULE:^.*$/x/",
        "RULE:CN=([^,]+).*/$1$4/",
        "RULE:CN=([^,]+).*/$12@$0/",
        "RULE:CN=(\\w+)(,.*)?/${1}/",
        "RULE:CN=(?<who>\\w+)(,.*)?/${who}-$2/",
        "RULE:(CN|O)=(\\p{Alpha}+)(\\d*),?.*/$2\\$$3\\/$1/",
        "RULE:\\QCN=a\\E.*/quoted/",
        "RULE:([^=]+)=([^=]*)/$2=$1/",
        "RULE:(?i)cn=(.*)/$1/",
        "RULE:CN=(.)\\1*/$1/",
        "RULE:(?!CN).*/other/,RULE:.*(?<=e)/ends/",
        "RULE:CN=(\\S++)/$1/L",
        "RULE:^CN=(.*)$/$/,DEFAULT",
        "RULE:^CN=(.*)$/$4@$5/",
        "RULE:^CN=(.*)$//",
        "RULE:(?i)^cn=([a-z]+)$/$1/L",
        "RULE:(?i)cn=(kafka|super|\\w+b)/$1/U",
        "RULE:(?i:cn)=((?i)k)(afka|AFKA)/$1$2/",
        "RULE:(?i)cn=([^a-j&&[^x]]\\p{Upper}+)(?-i)a/$1/",
        "RULE:CN=(a)\\h(b)/$1$2/,RULE:CN=(a)\\v(b)/$2$1/,RULE:CN=(\\H\\V)/$1/",
        "RULE:CN=a\\\\\\<(b)\\\\\\>/$1/",
        "RULE:CN=(\\P{Alpha}+)/$1/,RULE:CN=(\\p{XDigit}+)/$1/U",
        "RULE:CN=([\\p{L}\\p{Nd}]+)/$1/",
        "RULE:CN=([[:alpha:]]+)/$1/",
        "RULE:CN=([a-d.\\-_]+)/$1/,RULE:CN=([]a[1].b~~-]{2,3})/$1/U",
        "RULE:CN=(?s:(a).)b/$1/,RULE:CN=(.+)/other/",
        "RULE:CN=\\x61\\u0031(?<last>\\x{62})\\k<last>?\\z/${last}/");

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

    private static byte[] oid(String numbers) {
        var out = new ByteArrayOutputStream();
        var parts = numbers.split("\\.");
        out.write(Integer.parseInt(parts[0]) * 40 + Integer.parseInt(parts[1]));
        for (int i = 2; i < parts.length; i++) {
            int number = Integer.parseInt(parts[i]);
            for (int shift = 28; shift > 0; shift -= 7)
                if (number >> shift != 0) out.write(0x80 | number >> shift & 0x7f);
            out.write(number & 0x7f);
        }
        return der(6, out.toByteArray());
    }

    private static byte[] of(String type, String text) { return of(type, UTF8, text); }

    private static byte[] of(String type, int tag, String text) { return of(type, tag, text, StandardCharsets.UTF_8); }

    private static byte[] of(String type, int tag, String text, Charset charset) {
        return der(0x30, oid(type), der(tag, text.getBytes(charset)));
    }

    private static byte[] set(byte[]... attributes) { return der(0x31, attributes); }

    private static byte[] name(byte[]... parts) {
        for (int i = 0; i < parts.length; i++) if (parts[i][0] == 0x30) parts[i] = set(parts[i]);
        return der(0x30, parts);
    }

    /** Escapes control characters as {@code <0a>}, so that the text stays on one line. */
    private static String line(String text) {
        var out = new StringBuilder();
        for (char c : text.toCharArray()) out.append(c < ' ' ? String.format("<%02x>", (int) c) : c);
        return out.toString();
    }

    private static String mapped(SslPrincipalMapper mapper, String name) {
        try {
            return line(mapper.getName(name));
        } catch (Exception e) {
            return null;
        }
    }

    public static void main(String[] arguments) throws Exception {
        try (var out = new PrintWriter(arguments[0], StandardCharsets.UTF_8)) {
            var names = new ArrayList<String>();
            for (byte[] name : NAMES) {
                names.add(new X500Principal(name).getName());
                out.print("name\t" + HexFormat.of().formatHex(name) + "\t" + line(names.get(names.size() - 1)) + "\n");
            }
            for (String rules : RULES) {
                out.print("rules\t" + rules + "\n");
                var mapper = SslPrincipalMapper.fromRules(rules);
                for (int i = 0; i < names.size(); i++) {
                    String mapped = mapped(mapper, names.get(i));
                    if (mapped != null) out.print("=\t" + i + "\t" + mapped + "\n");
                }
            }
        }
    }
}
