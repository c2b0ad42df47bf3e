import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.net.InetAddress;
import java.util.List;
import java.util.Map;

import org.apache.kafka.common.Uuid;
import org.apache.kafka.common.acl.AclOperation;
import org.apache.kafka.common.acl.AclPermissionType;
import org.apache.kafka.common.metrics.Metrics;
import org.apache.kafka.common.metrics.internals.PluginMetricsImpl;
import org.apache.kafka.common.resource.PatternType;
import org.apache.kafka.common.resource.ResourcePattern;
import org.apache.kafka.common.resource.ResourceType;
import org.apache.kafka.common.security.auth.KafkaPrincipal;
import org.apache.kafka.common.security.auth.SecurityProtocol;
import org.apache.kafka.metadata.authorizer.StandardAcl;
import org.apache.kafka.metadata.authorizer.StandardAuthorizer;
import org.apache.kafka.server.authorizer.Action;
import org.apache.kafka.server.authorizer.AuthorizableRequestContext;

/**
 * Runs authorization checks with Kafka's StandardAuthorizer. Each input line is one of:
 *
 *   new EVERYONE                                          starts a new authorizer without ACLs
 *   acl TYPE NAME PATTERN PRINCIPAL HOST OPERATION PERMISSION
 *   check PRINCIPAL HOST OPERATION TYPE NAME              prints ALLOWED or DENIED
 *   any PRINCIPAL HOST OPERATION TYPE                     does the same for any resource of the type
 */
public final class Authorize {
    private record Client(KafkaPrincipal principal, InetAddress clientAddress)
        implements AuthorizableRequestContext {
        static Client of(String principal, String host) throws Exception {
            String[] parts = principal.split(":", 2);
            return new Client(new KafkaPrincipal(parts[0], parts[1]), InetAddress.getByName(host));
        }
        @Override public String listenerName() { return "PLAINTEXT"; }
        @Override public SecurityProtocol securityProtocol() { return SecurityProtocol.PLAINTEXT; }
        @Override public int requestType() { return 0; }
        @Override public int requestVersion() { return 9; }
        @Override public String clientId() { return "oracle"; }
        @Override public int correlationId() { return 1; }
    }

    public static void main(String[] arguments) throws Exception {
        var input = new BufferedReader(new InputStreamReader(System.in));
        var results = new StringBuilder();
        StandardAuthorizer authorizer = null;
        for (String line = input.readLine(); line != null; line = input.readLine()) {
            String[] words = line.split(" ");
            switch (words[0]) {
                case "new" -> {
                    authorizer = new StandardAuthorizer();
                    authorizer.withPluginMetrics(new PluginMetricsImpl(new Metrics(), Map.of()));
                    authorizer.configure(Map.of("allow.everyone.if.no.acl.found", words[1]));
                    authorizer.completeInitialLoad();
                }
                case "acl" -> authorizer.addAcl(Uuid.randomUuid(), new StandardAcl(
                    ResourceType.fromString(words[1]), words[2], PatternType.fromString(words[3]), words[4],
                    words[5], AclOperation.fromString(words[6]), AclPermissionType.fromString(words[7])));
                case "check" -> {
                    var resource = new ResourcePattern(
                        ResourceType.fromString(words[4]), words[5], PatternType.LITERAL);
                    var action = new Action(AclOperation.fromString(words[3]), resource, 1, true, false);
                    var decisions = authorizer.authorize(Client.of(words[1], words[2]), List.of(action));
                    results.append(decisions.get(0)).append('\n');
                }
                default -> results.append(authorizer.authorizeByResourceType(
                    Client.of(words[1], words[2]), AclOperation.fromString(words[3]),
                    ResourceType.fromString(words[4]))).append('\n');
            }
        }
        System.out.print(results);
    }
}
