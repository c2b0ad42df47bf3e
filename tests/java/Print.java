import java.util.Map;
import java.util.Properties;

import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.kstream.Consumed;

/**
 * Prints the values of a topic as a streams group (KIP-1071) with auto.offset.reset=latest.
 *
 * Run: java -cp 'kafka-tools/*' Print.java HOST:PORT STATE-DIRECTORY TOPIC
 */
public final class Print {
    public static void main(String[] arguments) {
        Properties config = new Properties();
        config.putAll(Map.of(
            "application.id", "print",
            "bootstrap.servers", arguments[0],
            "state.dir", arguments[1],
            "group.protocol", "streams",
            "auto.offset.reset", "latest"));

        StreamsBuilder builder = new StreamsBuilder();
        builder.stream(arguments[2], Consumed.with(Serdes.String(), Serdes.String()))
            .foreach((key, value) -> System.out.println("received " + value));

        KafkaStreams streams = new KafkaStreams(builder.build(), config);
        streams.setStateListener((state, before) -> System.out.println("state " + state));
        streams.start();
    }
}
