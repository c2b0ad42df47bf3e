import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.TreeMap;
import java.util.stream.Collectors;
import javax.security.auth.login.AppConfigurationEntry;

import org.apache.kafka.common.config.types.Password;
import org.apache.kafka.common.security.JaasContext;

/**
 * Regenerates the JAAS test cases with Kafka's parser. Each case has three lines: the sasl.jaas.config value
 * (with \n, \r and \\ escaped), Kafka's result, and an empty line. Reads the values from OLD and writes NEW.
 *
 * Run: java -cp 'kafka-libs/*' Jaas.java OLD NEW
 */
public final class Jaas {
    public static void main(String[] arguments) throws Exception {
        List<String> old = Files.readAllLines(Path.of(arguments[0]));
        List<String> lines = new ArrayList<>();
        for (int i = 0; i < old.size(); i += 3) {
            lines.add(old.get(i));
            lines.add(parse(unescape(old.get(i))));
            lines.add("");
        }
        Files.write(Path.of(arguments[1]), lines);
    }

    private static String parse(String text) {
        try {
            Map<String, Object> configs = Map.of("sasl.jaas.config", new Password(text));
            AppConfigurationEntry entry =
                JaasContext.loadClientContext(configs).configurationEntries().get(0);
            Map<String, String> options = new TreeMap<>();
            entry.getOptions().forEach((key, value) -> options.put(key == null ? "" : key, (String) value));
            return entry.getLoginModuleName() + " " + options.entrySet().stream()
                .map(option -> quoted(option.getKey()) + ": " + quoted(option.getValue()))
                .collect(Collectors.joining(", ", "{", "}"));
        } catch (IllegalArgumentException e) {
            return "! " + (e.getMessage() == null ? "the login module has no name" : e.getMessage());
        }
    }

    private static String unescape(String text) {
        return text.replace("\\\\", "\0").replace("\\n", "\n").replace("\\r", "\r").replace('\0', '\\');
    }

    private static String quoted(String text) {
        StringBuilder quoted = new StringBuilder("\"");
        text.codePoints().forEach(c -> {
            switch (c) {
                case '\\' -> quoted.append("\\\\");
                case '"' -> quoted.append("\\\"");
                case '\n' -> quoted.append("\\n");
                case '\r' -> quoted.append("\\r");
                case '\t' -> quoted.append("\\t");
                case 0 -> quoted.append("\\0");
                default -> {
                    if (c < ' ' || c == 0x7f) quoted.append(String.format("\\u{%x}", c));
                    else quoted.appendCodePoint(c);
                }
            }
        });
        return quoted.append('"').toString();
    }
}
