import java.util.Arrays;
import java.util.Map;
import java.util.Properties;

import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.kstream.Grouped;
import org.apache.kafka.streams.kstream.KStream;
import org.apache.kafka.streams.kstream.Materialized;

/**
 * Counts words exactly once with Kafka Streams. Each word in the topic "lines" produces one record in the
 * topic "counts" with the word's running total. The program may be killed and restarted at any time.
 *
 * Run: java -cp 'kafka-tools/*' WordCount.java HOST:PORT STATE-DIRECTORY [KEY=VALUE...]
 */
public final class WordCount {
    public static void main(String[] arguments) {
        Properties config = new Properties();
        config.putAll(Map.of(
            "application.id", "word-count",
            "bootstrap.servers", arguments[0],
            "state.dir", arguments[1],
            "processing.guarantee", "exactly_once_v2",
            "default.key.serde", Serdes.StringSerde.class,
            "default.value.serde", Serdes.StringSerde.class,
            // Disable the cache so that every intermediate count is emitted.
            "statestore.cache.max.bytes", 0));
        Arrays.stream(arguments).skip(2).map(pair -> pair.split("=", 2))
            .forEach(pair -> config.put(pair[0], pair[1]));

        StreamsBuilder builder = new StreamsBuilder();
        KStream<String, String> lines = builder.stream("lines");
        lines.flatMapValues(line -> Arrays.asList(line.split(" ")))
            .groupBy((key, word) -> word, Grouped.as("words"))
            .count(Materialized.as("counted"))
            .toStream()
            .mapValues(String::valueOf)
            .to("counts");

        KafkaStreams streams = new KafkaStreams(builder.build(), config);
        streams.setStateListener((state, before) -> System.out.println("state " + state));
        Runtime.getRuntime().addShutdownHook(new Thread(() -> {
            streams.close();
            // close() can return, and the JVM exit, before another thread has called the state listener.
            System.out.println("state " + streams.state());
        }));
        streams.start();
    }
}
