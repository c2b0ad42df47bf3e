import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.nio.ByteBuffer;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.Random;
import java.util.concurrent.locks.LockSupport;
import java.util.stream.IntStream;

import org.HdrHistogram.Histogram;
import org.apache.kafka.clients.consumer.CloseOptions;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.errors.WakeupException;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/**
 * Runs a producer and a consumer with default configs for tests/bench/src/clients.rs. One JVM serves many measurements,
 * so that its code stays compiled. It prints one line for each of these commands, and exits after any error.
 *
 * <pre>
 * connect BOOTSTRAP TOPIC PARTITIONS
 * run SECONDS RECORDS_PER_SECOND
 * disconnect
 * </pre>
 */
public class KeyedLoad {
    private static final byte[] VALUE = new byte[1024];
    private static final Duration CONSUME_TIMEOUT = Duration.ofSeconds(120);

    private final String topic;
    private final KafkaProducer<byte[], byte[]> producer;
    private final KafkaConsumer<byte[], byte[]> consumer;
    private final Thread consumerThread = new Thread(this::consume);
    private final Histogram latencyNanos = new Histogram(3);
    /** The keys count from 1, so this is also the last key. */
    private long sent;
    private volatile long consumed;
    private volatile long consumedKeySum;

    public static void main(String[] args) throws Exception {
        Thread.setDefaultUncaughtExceptionHandler((thread, error) -> fail(error));
        new Random(1).nextBytes(VALUE);
        var input = new BufferedReader(new InputStreamReader(System.in));
        KeyedLoad load = null;
        String line;
        for (int number = 1; (line = input.readLine()) != null; number++) {
            String[] words = line.split(" ");
            String result = "";
            switch (words[0]) {
                case "connect" -> load = new KeyedLoad(words[1], words[2], Integer.parseInt(words[3]));
                case "run" -> result = load.run(Double.parseDouble(words[1]), Integer.parseInt(words[2]));
                case "disconnect" -> load.disconnect();
                default -> throw new IllegalArgumentException("Unknown command: " + line);
            }
            System.out.println("result " + number + ": " + result);
        }
        System.exit(0);
    }

    private static void fail(Throwable error) {
        error.printStackTrace();
        Runtime.getRuntime().halt(1);
    }

    private KeyedLoad(String bootstrap, String topic, int partitions) throws InterruptedException {
        this.topic = topic;
        Map<String, Object> configs = Map.of("bootstrap.servers", bootstrap);
        producer = new KafkaProducer<>(configs, new ByteArraySerializer(), new ByteArraySerializer());
        consumer = new KafkaConsumer<>(configs, new ByteArrayDeserializer(), new ByteArrayDeserializer());
        List<TopicPartition> all = IntStream.range(0, partitions).mapToObj(p -> new TopicPartition(topic, p)).toList();
        consumer.assign(all);
        for (TopicPartition partition : all) {
            consumer.seek(partition, 0);
            send(partition.partition(), System.nanoTime());
        }
        producer.flush();
        consumerThread.start();
        awaitConsumer();
    }

    /** Returns the number of records, the seconds until the last acknowledgement, and the p99 latency in ms. */
    private String run(double seconds, int rate) throws InterruptedException {
        latencyNanos.reset();
        long start = System.nanoTime();
        long records = 0;
        for (long now = start; now - start < seconds * 1e9; now = System.nanoTime()) {
            long due = rate == 0 ? now : start + records * 1_000_000_000 / rate;
            if (due > now) {
                LockSupport.parkNanos(1_000_000);
            } else {
                send(null, due);
                records++;
            }
        }
        producer.flush();
        double elapsed = (System.nanoTime() - start) / 1e9;
        awaitConsumer();
        return records + " " + elapsed + " " + latencyNanos.getValueAtPercentile(99) / 1e6;
    }

    private void send(Integer partition, long due) {
        byte[] key = ByteBuffer.allocate(Long.BYTES).putLong(++sent).array();
        producer.send(new ProducerRecord<>(topic, partition, key, VALUE), (metadata, error) -> {
            if (error != null) {
                fail(error);
            }
            latencyNanos.recordValue(System.nanoTime() - due);
        });
    }

    private void consume() {
        try {
            while (true) {
                poll();
            }
        } catch (WakeupException stopped) {
            consumer.close(CloseOptions.timeout(Duration.ZERO));
        }
    }

    private void poll() {
        var records = consumer.poll(Duration.ofSeconds(1));
        long sum = 0;
        for (var record : records) {
            sum += ByteBuffer.wrap(record.key()).getLong();
        }
        consumedKeySum += sum;
        consumed += records.count();
    }

    private void awaitConsumer() throws InterruptedException {
        long start = System.nanoTime();
        while (consumed < sent && System.nanoTime() - start < CONSUME_TIMEOUT.toNanos()) {
            Thread.sleep(2);
        }
        long keySum = sent * (sent + 1) / 2;
        if (consumed != sent || consumedKeySum != keySum) {
            throw new IllegalStateException("Expected %d records with the key sum %d, but consumed %d with %d."
                .formatted(sent, keySum, consumed, consumedKeySum));
        }
    }

    private void disconnect() throws InterruptedException {
        consumer.wakeup();
        producer.close();
        consumerThread.join();
    }
}
