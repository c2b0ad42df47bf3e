import java.time.Duration;
import java.util.Arrays;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Scanner;

import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.common.errors.WakeupException;
import org.apache.kafka.common.serialization.StringDeserializer;

/**
 * A consumer with default configs, which leaves its group on SIGTERM. A line of input changes its behaviour:
 * "hang" stops polling, "retry" retries its next record for ever, and "work" spends 90 s on the next poll's records.
 *
 * Run: java -cp 'kafka-tools/*' Service.java HOST:PORT GROUP TOPIC [KEY=VALUE...]
 */
public final class Service {
    private static volatile String behaviour = "";

    private static void consume(KafkaConsumer<String, String> consumer) throws InterruptedException {
        while (true) {
            var records = consumer.poll(Duration.ofSeconds(1));
            if (records.isEmpty()) {
                continue;
            }
            switch (behaviour) {
                case "hang" -> Thread.sleep(Long.MAX_VALUE);
                case "retry" -> {
                    records.partitions().forEach(it -> consumer.seek(it, records.records(it).get(0).offset()));
                    Thread.sleep(1_000);
                }
                case "work" -> {
                    behaviour = "";
                    Thread.sleep(90_000);
                    System.out.println("worked");
                }
                default -> { }
            }
        }
    }

    public static void main(String[] arguments) throws Exception {
        Map<String, Object> config = new HashMap<>(Map.of("bootstrap.servers", arguments[0], "group.id", arguments[1]));
        Arrays.stream(arguments).skip(3).map(pair -> pair.split("=", 2)).forEach(pair -> config.put(pair[0], pair[1]));
        var consumer = new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer());
        Thread input = new Thread(() -> new Scanner(System.in).forEachRemaining(word -> behaviour = word));
        input.setDaemon(true);
        input.start();
        Thread main = Thread.currentThread();
        Runtime.getRuntime().addShutdownHook(new Thread(() -> {
            consumer.wakeup();
            try {
                main.join();
            } catch (InterruptedException error) {
                throw new IllegalStateException(error);
            }
        }));
        try (consumer) {
            consumer.subscribe(List.of(arguments[2]));
            consume(consumer);
        } catch (WakeupException stopped) {
            System.out.println("stopped");
        }
    }
}
