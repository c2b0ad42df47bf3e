import static java.util.stream.Collectors.joining;

import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.nio.ByteBuffer;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Random;
import java.util.SplittableRandom;
import java.util.concurrent.atomic.AtomicLong;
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
 * Runs producers and a consumer for tests/bench/src/clients.rs. One JVM serves many measurements, so that its code stays
 * compiled. It prints one line for each of these commands, whose words are separated by tabs, and exits after any error.
 *
 * <pre>
 * configure PRODUCERS [KEY=VALUE]...
 * connect BOOTSTRAP TOPIC PARTITIONS
 * connect-producers BOOTSTRAP TOPIC PARTITIONS
 * run SECONDS RECORDS_PER_SECOND
 * disconnect
 * </pre>
 */
public class KeyedLoad {
    private static final int VALUE_BYTES = 1024;
    /** A run is divided into this many equal intervals, each with its own p99. */
    private static final int INTERVALS = 60;
    private static final Duration CONSUME_TIMEOUT = Duration.ofSeconds(120);

    private static final Map<String, Object> configs = new HashMap<>();
    private static int producerCount = 1;

    private final String topic;
    private final List<Sender> senders = new ArrayList<>();
    /** Null after `connect-producers`. */
    private final KafkaConsumer<byte[], byte[]> consumer;
    private final Thread consumerThread = new Thread(this::consume);
    private final Histogram endToEndNanos = new Histogram(3);
    /** The keys count from 1, so this is also the last key. */
    private final AtomicLong sent = new AtomicLong();
    private volatile long consumed;
    private volatile long consumedKeySum;

    public static void main(String[] args) throws Exception {
        Thread.setDefaultUncaughtExceptionHandler((thread, error) -> fail(error));
        var input = new BufferedReader(new InputStreamReader(System.in));
        KeyedLoad load = null;
        String line;
        for (int number = 1; (line = input.readLine()) != null; number++) {
            String[] words = line.split("\t");
            String result = "";
            switch (words[0]) {
                case "configure" -> configure(words);
                case "connect", "connect-producers" ->
                    load = new KeyedLoad(words[1], words[2], Integer.parseInt(words[3]), words[0].equals("connect"));
                case "run" -> result = load.run(Double.parseDouble(words[1]), Integer.parseInt(words[2]));
                case "disconnect" -> load.disconnect();
                default -> throw new IllegalArgumentException("Unknown command: " + line);
            }
            System.out.println("result " + number + ": " + result);
        }
        System.exit(0);
    }

    private static void configure(String[] words) {
        producerCount = Integer.parseInt(words[1]);
        configs.clear();
        for (int i = 2; i < words.length; i++) {
            String[] pair = words[i].split("=", 2);
            configs.put(pair[0], pair[1]);
        }
    }

    private static void fail(Throwable error) {
        error.printStackTrace();
        Runtime.getRuntime().halt(1);
    }

    private KeyedLoad(String bootstrap, String topic, int partitions, boolean consumes) throws InterruptedException {
        this.topic = topic;
        configs.put("bootstrap.servers", bootstrap);
        for (int i = 0; i < producerCount; i++) {
            senders.add(new Sender());
        }
        consumer = consumes ? new KafkaConsumer<>(configs, new ByteArrayDeserializer(), new ByteArrayDeserializer()) : null;
        List<TopicPartition> all = IntStream.range(0, partitions).mapToObj(p -> new TopicPartition(topic, p)).toList();
        for (Sender sender : senders) {
            all.forEach(partition -> sender.send(partition.partition(), System.nanoTime(), 0));
            sender.producer.flush();
        }
        if (consumer != null) {
            consumer.assign(all);
            all.forEach(partition -> consumer.seek(partition, 0));
            consumerThread.start();
        }
        awaitConsumer();
    }

    /**
     * Returns the number of records, the seconds until the last acknowledgement, the p50, p99 and p99.9 of the publish
     * latency and then of the end-to-end latency, and the p99 of the publish latency in each interval. Latencies are in ms.
     * The rate applies to each producer, and 0 means no limit.
     */
    private String run(double seconds, int rate) throws InterruptedException {
        endToEndNanos.reset();
        long sentBefore = sent.get();
        long start = System.nanoTime();
        List<Thread> threads = senders.stream().map(sender -> new Thread(() -> sender.run(start, seconds, rate))).toList();
        threads.forEach(Thread::start);
        for (Thread thread : threads) {
            thread.join();
        }
        double elapsed = (System.nanoTime() - start) / 1e9;
        awaitConsumer();
        var publishNanos = new Histogram(3);
        String overTime = "";
        for (int interval = 0; interval < INTERVALS; interval++) {
            var nanos = new Histogram(3);
            for (Sender sender : senders) {
                nanos.add(sender.latencyNanos[interval]);
            }
            publishNanos.add(nanos);
            overTime += percentiles(nanos, 99);
        }
        return (sent.get() - sentBefore) + " " + elapsed + percentiles(publishNanos, 50, 99, 99.9)
            + percentiles(endToEndNanos, 50, 99, 99.9) + overTime + percentiles(publishNanos, 100);
    }

    private static String percentiles(Histogram nanos, double... percentiles) {
        return Arrays.stream(percentiles).mapToObj(it -> " " + nanos.getValueAtPercentile(it) / 1e6).collect(joining());
    }

    /** A producer. Each value starts with the time of its scheduled send. */
    private class Sender {
        final KafkaProducer<byte[], byte[]> producer =
            new KafkaProducer<>(configs, new ByteArraySerializer(), new ByteArraySerializer());
        final Histogram[] latencyNanos = new Histogram[INTERVALS];
        /** The producer copies the value before `send` returns, so one buffer serves all records. */
        private final ByteBuffer value = ByteBuffer.allocate(VALUE_BYTES);
        /** With compression, half of each value is new, so that a batch shrinks to about half of its size. */
        private final int changingBytes = configs.containsKey("compression.type") ? VALUE_BYTES / 2 : 0;
        private final SplittableRandom random = new SplittableRandom();

        Sender() {
            new Random(1).nextBytes(value.array());
            Arrays.setAll(latencyNanos, interval -> new Histogram(3));
        }

        void run(long start, double seconds, int rate) {
            Arrays.stream(latencyNanos).forEach(Histogram::reset);
            long records = 0;
            for (long now = start; now - start < seconds * 1e9; now = System.nanoTime()) {
                long due = rate == 0 ? now : start + records * 1_000_000_000 / rate;
                if (due > now) {
                    LockSupport.parkNanos(1_000_000);
                } else {
                    send(null, due, (int) ((due - start) * INTERVALS / (seconds * 1e9)));
                    records++;
                }
            }
            producer.flush();
        }

        void send(Integer partition, long due, int interval) {
            byte[] key = ByteBuffer.allocate(Long.BYTES).putLong(sent.incrementAndGet()).array();
            value.putLong(0, due);
            for (int at = Long.BYTES; at < changingBytes; at += Long.BYTES) {
                value.putLong(at, random.nextLong());
            }
            producer.send(new ProducerRecord<>(topic, partition, key, value.array()), (metadata, error) -> {
                if (error != null) {
                    fail(error);
                }
                latencyNanos[interval].recordValue(System.nanoTime() - due);
            });
        }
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
        long now = System.nanoTime();
        long sum = 0;
        for (var record : records) {
            sum += ByteBuffer.wrap(record.key()).getLong();
            endToEndNanos.recordValue(now - ByteBuffer.wrap(record.value()).getLong());
        }
        consumedKeySum += sum;
        consumed += records.count();
    }

    private void awaitConsumer() throws InterruptedException {
        if (consumer == null) {
            return;
        }
        long sent = this.sent.get();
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
        if (consumer != null) {
            consumer.wakeup();
        }
        senders.forEach(sender -> sender.producer.close());
        consumerThread.join();
    }
}
