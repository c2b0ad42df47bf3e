import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.util.List;
import java.util.Properties;

import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringSerializer;

/**
 * The producers "a" and "b" write numbered records such as "a a-0" to the three partitions of "lines" in turn. Each line
 * of input has the bootstrap servers with which the next producer restarts. At the end of the input, the program prints
 * the number of records of each. A failed write ends it with exit code 1.
 *
 * Run: java -cp 'kafka-tools/*' RollingProducers.java HOST:PORT [KEY=VALUE...]
 */
public final class RollingProducers extends Thread {
    private final Properties config = new Properties();
    /** Null stops the producer. */
    private volatile String bootstrap;
    private int sent;

    private RollingProducers(String name, String[] arguments) {
        super(name);
        bootstrap = arguments[0];
        for (String setting : List.of(arguments).subList(1, arguments.length)) {
            String[] pair = setting.split("=", 2);
            config.put(pair[0], pair[1]);
        }
    }

    @Override
    public void run() {
        for (String servers = bootstrap; servers != null; servers = bootstrap) {
            config.put("bootstrap.servers", servers);
            try (var producer = new KafkaProducer<>(config, new StringSerializer(), new StringSerializer())) {
                produce(producer, servers);
            } catch (Exception error) {
                exitOn(error);
            }
        }
        System.out.println("total of " + getName() + ": " + sent);
    }

    private void produce(KafkaProducer<String, String> producer, String servers) throws InterruptedException {
        var retries = producer.metrics().values().stream()
            .filter(metric -> metric.metricName().name().equals("record-retry-total")).findAny().orElseThrow();
        boolean hasRetried = false;
        for (; servers.equals(bootstrap); sent++) {
            String value = getName() + " " + getName() + "-" + sent;
            producer.send(new ProducerRecord<>("lines", sent % 3, null, value), (metadata, error) -> exitOn(error));
            if (!hasRetried && (double) retries.metricValue() > 0) {
                hasRetried = true;
                System.out.println(getName() + " retries on " + servers);
            }
            Thread.sleep(50);
        }
    }

    private static void exitOn(Exception error) {
        if (error != null) {
            error.printStackTrace();
            Runtime.getRuntime().halt(1);
        }
    }

    public static void main(String[] arguments) {
        var producers = List.of(new RollingProducers("a", arguments), new RollingProducers("b", arguments));
        producers.forEach(Thread::start);
        var next = producers.iterator();
        new BufferedReader(new InputStreamReader(System.in)).lines().forEach(line -> next.next().bootstrap = line);
        producers.forEach(producer -> producer.bootstrap = null);
    }
}
