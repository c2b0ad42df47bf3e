// Prints the username that Kafka derives for each input line "RULES<tab>PRINCIPAL". The default realm is TEST.

import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.util.List;
import org.apache.kafka.common.security.kerberos.KerberosName;
import org.apache.kafka.common.security.kerberos.KerberosShortNamer;

public class KerberosNames {
    public static void main(String[] args) {
        new BufferedReader(new InputStreamReader(System.in)).lines().forEach(line -> {
            String[] fields = line.split("\t");
            try {
                var namer = KerberosShortNamer.fromUnparsedRules("TEST", List.of(fields[0].split(",")));
                System.out.println(namer.shortName(KerberosName.parse(fields[1])));
            } catch (IOException | RuntimeException error) {
                System.out.println("(rejected)");
            }
        });
    }
}
