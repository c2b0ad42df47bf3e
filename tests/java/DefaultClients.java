import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.StringJoiner;
import java.util.concurrent.Callable;

import org.apache.kafka.clients.consumer.CommitFailedException;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.errors.RebalanceInProgressException;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/**
 * Runs one client of each kind with default timeouts, and measures how long each client stalls.
 *
 * Each line on standard input names a phase. The program waits until every client has completed an operation that
 * started after that line, and then prints the longest stalls since the previous report. An unexpected exception in a
 * client ends the program.
 *
 * Run: java -cp 'kafka-libs/*' DefaultClients.java HOST:PORT TOPIC
 */
public final class DefaultClients {
    /** The interval between two operations of a client. */
    private static final long INTERVAL_MS = 50;
    private static final Duration POLL_TIMEOUT = Duration.ofMillis(200);

    private static String bootstrap;
    private static String topic;

    /** Repeats an operation, which returns whether it made progress. */
    private static final class Worker extends Thread {
        private final Callable<Boolean> operation;
        private long completed;
        private long lastCompletedNanos;
        private long longestStallNanos;

        Worker(String name, Callable<Boolean> operation) {
            super(name);
            this.operation = operation;
            setDaemon(true);
        }

        @Override
        public void run() {
            try {
                while (true) {
                    if (operation.call()) {
                        recordProgress();
                    }
                    Thread.sleep(INTERVAL_MS);
                }
            } catch (Throwable error) {
                System.err.println("The " + getName() + " failed:");
                error.printStackTrace();
                System.exit(1);
            }
        }

        private synchronized void recordProgress() {
            long now = System.nanoTime();
            if (completed++ > 0) {
                longestStallNanos = Math.max(longestStallNanos, now - lastCompletedNanos);
            }
            lastCompletedNanos = now;
            notifyAll();
        }

        /** Waits for progress, then returns the longest stall in seconds and resets it. */
        synchronized double awaitProgress() throws InterruptedException {
            System.out.println("Waiting for the " + getName());
            // The first operation to complete may have started before this call.
            long goal = completed + 2;
            while (completed < goal) {
                wait();
            }
            double seconds = longestStallNanos / 1e9;
            longestStallNanos = 0;
            return seconds;
        }
    }

    private static Map<String, Object> config(Map<String, String> settings) {
        var config = new HashMap<String, Object>(settings);
        config.put("bootstrap.servers", bootstrap);
        return config;
    }

    private static KafkaProducer<String, String> newProducer(Map<String, String> settings) {
        return new KafkaProducer<>(config(settings), new StringSerializer(), new StringSerializer());
    }

    private static Callable<Boolean> producer() {
        var producer = newProducer(Map.of());
        return () -> producer.send(new ProducerRecord<>(topic, "record")).get().hasOffset();
    }

    private static Callable<Boolean> transactionalProducer() {
        var producer = newProducer(Map.of("transactional.id", "transactions"));
        producer.initTransactions();
        return () -> {
            producer.beginTransaction();
            producer.send(new ProducerRecord<>(topic, "record"));
            producer.commitTransaction();
            return true;
        };
    }

    private static Callable<Boolean> consumer(String protocol) {
        var settings = Map.of("group.id", protocol, "group.protocol", protocol, "enable.auto.commit", "false");
        var consumer = new KafkaConsumer<>(config(settings), new StringDeserializer(), new StringDeserializer());
        consumer.subscribe(List.of(topic));
        return () -> {
            if (consumer.poll(POLL_TIMEOUT).isEmpty()) {
                return false;
            }
            try {
                consumer.commitSync();
                return true;
            } catch (CommitFailedException | RebalanceInProgressException error) {
                // The next poll rejoins the group.
                System.err.println("A commit of the group " + protocol + " failed: " + error);
                return false;
            }
        };
    }

    private static Callable<Boolean> shareConsumer() {
        var config = config(Map.of("group.id", "share"));
        var consumer = new KafkaShareConsumer<>(config, new StringDeserializer(), new StringDeserializer());
        consumer.subscribe(List.of(topic));
        // Acknowledgements fail when the leader changes. The new leader delivers those records again.
        return () -> !consumer.poll(POLL_TIMEOUT).isEmpty()
            && consumer.commitSync().values().stream().allMatch(Optional::isEmpty);
    }

    public static void main(String[] arguments) throws Exception {
        bootstrap = arguments[0];
        topic = arguments[1];
        var workers = List.of(
            new Worker("producer", producer()),
            new Worker("transactional producer", transactionalProducer()),
            new Worker("classic consumer", consumer("classic")),
            new Worker("KIP-848 consumer", consumer("consumer")),
            new Worker("share consumer", shareConsumer()));
        workers.forEach(Thread::start);

        var input = new BufferedReader(new InputStreamReader(System.in));
        for (String phase = input.readLine(); phase != null; phase = input.readLine()) {
            var report = new StringJoiner(", ", phase + ": longest stalls: ", "");
            for (var worker : workers) {
                report.add(String.format("%s %.1f s", worker.getName(), worker.awaitProgress()));
            }
            System.out.println(report);
        }
    }
}
