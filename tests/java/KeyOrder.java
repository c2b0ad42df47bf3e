import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Random;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.ThreadLocalRandom;
import java.util.concurrent.atomic.AtomicIntegerArray;
import java.util.concurrent.atomic.AtomicLong;

import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.AlterConfigOp;
import org.apache.kafka.clients.admin.ConfigEntry;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.AcknowledgeType;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.Metric;
import org.apache.kafka.common.MetricName;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/**
 * Consumes one partition with a share group in key order, and exits with an error if a record is out of order or its
 * key is being processed by another consumer. The clients have their default configs.
 *
 *   consumers=N      the number of share consumers, or 0 for one classic consumer
 *   records=N        the number of records, which have about 100 bytes
 *   keys=N           the number of keys, which are chosen at random
 *   work=MS          the processing time of each record
 *   hot=PERCENT      the records that have one additional key. The run does not wait for them.
 *   fail=PERCENT     the deliveries that are released, or in one of five cases rejected
 *   compression=NAME the producer's compression.type
 *
 * Run: java -cp 'kafka-tools/*' KeyOrder.java HOST:PORT TOPIC [NAME=VALUE...]
 */
public final class KeyOrder {
    private static final Duration SHORT = Duration.ofMillis(200);
    private static final Map<String, String> OPTIONS = new HashMap<>(Map.of(
        "consumers", "32", "records", "60000", "keys", "10000", "work", "10", "hot", "0", "fail", "0", "compression", "none"));

    private static final AtomicLong STARTED_NANOS = new AtomicLong();
    private static final AtomicLong RECORD_BYTES = new AtomicLong();
    private static final AtomicLong FETCHED_BYTES = new AtomicLong();

    /** The sequence number that each key expects next, or -1 during its processing. The last key is the hot one. */
    private static AtomicIntegerArray expected;
    private static CountDownLatch unfinished;
    private static String bootstrap;
    private static String topic;

    public static void main(String[] arguments) throws Exception {
        Thread.setDefaultUncaughtExceptionHandler((thread, error) -> {
            error.printStackTrace();
            Runtime.getRuntime().halt(1);
        });
        bootstrap = arguments[0];
        topic = arguments[1];
        for (String option : List.of(arguments).subList(2, arguments.length)) {
            OPTIONS.put(option.split("=")[0], option.split("=")[1]);
        }
        int hotKey = number("keys");
        Random random = new Random(1);
        int[] keys = random.ints(number("records"), 0, hotKey)
            .map(key -> random.nextInt(100) < number("hot") ? hotKey : key).toArray();
        int others = (int) java.util.Arrays.stream(keys).filter(key -> key != hotKey).count();
        expected = new AtomicIntegerArray(hotKey + 1);
        unfinished = new CountDownLatch(others);

        List<Thread> threads = startConsumers();
        produce(keys, random);
        unfinished.await();
        double seconds = (System.nanoTime() - STARTED_NANOS.get()) / 1e9;
        for (Thread thread : threads) {
            thread.join();
        }
        System.out.println("records in order: " + others);
        System.out.println("records/s: " + others / seconds);
        System.out.println("hot records/s: " + expected.get(hotKey) / seconds);
        System.out.println("bytes fetched per record byte: " + (double) FETCHED_BYTES.get() / RECORD_BYTES.get());
    }

    private static int number(String option) {
        return Integer.parseInt(OPTIONS.get(option));
    }

    /** Creates the topic, and returns when all share consumers have their assignment. */
    private static List<Thread> startConsumers() throws Exception {
        try (Admin admin = Admin.create(Map.of("bootstrap.servers", bootstrap))) {
            admin.createTopics(List.of(new NewTopic(topic, Optional.of(1), Optional.empty()))).all().get();
            var configs = Map.of("barnabas.share.key.order.enable", "true", "share.auto.offset.reset", "earliest",
                "share.delivery.count.limit", "10");
            var changes = configs.entrySet().stream()
                .map(entry -> new AlterConfigOp(new ConfigEntry(entry.getKey(), entry.getValue()), AlterConfigOp.OpType.SET));
            admin.incrementalAlterConfigs(Map.of(new ConfigResource(ConfigResource.Type.GROUP, topic), changes.toList()))
                .all().get();
            int count = number("consumers");
            List<Thread> threads = new ArrayList<>();
            while (threads.size() < Math.max(count, 1)) {
                Thread thread = new Thread(count == 0 ? KeyOrder::consumeClassic : KeyOrder::consumeShared);
                thread.start();
                threads.add(thread);
            }
            while (assignedMembers(admin) < count) {
                Thread.sleep(200);
            }
            return threads;
        }
    }

    private static long assignedMembers(Admin admin) throws InterruptedException {
        try {
            var members = admin.describeShareGroups(List.of(topic)).all().get().get(topic).members();
            return members.stream().filter(member -> !member.assignment().topicPartitions().isEmpty()).count();
        } catch (java.util.concurrent.ExecutionException notCreatedYet) {
            return 0;
        }
    }

    private static void produce(int[] keys, Random random) {
        Map<String, Object> config = Map.of("bootstrap.servers", bootstrap, "compression.type", OPTIONS.get("compression"));
        int[] sequences = new int[expected.length()];
        try (var producer = new KafkaProducer<>(config, new StringSerializer(), new StringSerializer())) {
            for (int key : keys) {
                String padding = Long.toHexString(random.nextLong()).repeat(6);
                producer.send(new ProducerRecord<>(topic, String.valueOf(key), sequences[key]++ + " " + padding));
            }
        }
    }

    private static void consumeClassic() {
        Map<String, Object> config = Map.of("bootstrap.servers", bootstrap, "group.id", topic + "-classic",
            "auto.offset.reset", "earliest");
        try (var consumer = new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of(topic));
            while (unfinished.getCount() > 0) {
                consumer.poll(SHORT).forEach(record -> process(record, true));
            }
            countFetchedBytes(consumer.metrics());
        }
    }

    private static void consumeShared() {
        int fail = number("fail");
        Map<String, Object> config = Map.of("bootstrap.servers", bootstrap, "group.id", topic,
            "share.acknowledgement.mode", fail > 0 ? "explicit" : "implicit");
        try (var consumer = new KafkaShareConsumer<>(config, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of(topic));
            while (unfinished.getCount() > 0) {
                for (var record : consumer.poll(SHORT)) {
                    int choice = ThreadLocalRandom.current().nextInt(500);
                    var type = choice < fail ? AcknowledgeType.REJECT
                        : choice < 5 * fail ? AcknowledgeType.RELEASE : AcknowledgeType.ACCEPT;
                    process(record, type != AcknowledgeType.RELEASE || record.deliveryCount().get() == 10);
                    if (fail > 0) {
                        consumer.acknowledge(record, type);
                    }
                }
            }
            // Closing would release the records of the last poll, and another consumer would process them again.
            consumer.commitSync();
            countFetchedBytes(consumer.metrics());
        }
    }

    private static void countFetchedBytes(Map<MetricName, ? extends Metric> metrics) {
        metrics.forEach((name, metric) -> {
            if (name.name().equals("incoming-byte-total") && !name.tags().containsKey("node-id")) {
                FETCHED_BYTES.addAndGet(((Double) metric.metricValue()).longValue());
            }
        });
    }

    private static void process(ConsumerRecord<String, String> record, boolean finishes) {
        STARTED_NANOS.compareAndSet(0, System.nanoTime());
        RECORD_BYTES.addAndGet(record.serializedKeySize() + record.serializedValueSize());
        int key = Integer.parseInt(record.key());
        int sequence = Integer.parseInt(record.value().split(" ")[0]);
        int found = expected.getAndSet(key, -1);
        if (found != sequence) {
            throw new IllegalStateException(
                "offset " + record.offset() + " is record " + sequence + " of key " + key + ", expected " + found);
        }
        try {
            Thread.sleep(number("work"));
        } catch (InterruptedException error) {
            throw new IllegalStateException(error);
        }
        expected.set(key, finishes ? sequence + 1 : sequence);
        if (finishes && key != expected.length() - 1) {
            unfinished.countDown();
        }
    }
}
