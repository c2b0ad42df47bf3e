import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Random;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.ThreadLocalRandom;
import java.util.concurrent.TimeUnit;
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
 * Consumes a topic with a share group in key order. Counts the records that are processed again, and those that are out
 * of order or whose key is being processed by another consumer. The clients have their default configs.
 *
 *   consumers=N      the number of share consumers, or 0 for one classic consumer
 *   records=N        the number of records, which have about 100 bytes
 *   backlog=1        produces the records before the consumers join
 *   partitions=N     the number of partitions
 *   keys=N           the number of keys, which are chosen at random
 *   work=MS[,MS]     the processing time of each record, or of those in the first and in the second half
 *   seconds=N        the time after which the run ends with unfinished records
 *   hot=PERCENT      the records that have one additional key. The run does not wait for them.
 *   fail=PERCENT     the deliveries that are released, or in one of five cases rejected
 *   compression=NAME the producer's compression.type
 *   share.*=VALUE    a config of the group, as is barnabas.*. share.ac* are configs of the consumers.
 *
 * Run: java -cp 'kafka-tools/*' KeyOrder.java HOST:PORT TOPIC [NAME=VALUE...]
 */
public final class KeyOrder {
    private static final Duration SHORT = Duration.ofMillis(200);
    private static final Map<String, String> OPTIONS = new HashMap<>(Map.of(
        "consumers", "32", "records", "60000", "keys", "10000", "work", "10", "hot", "0", "fail", "0", "compression", "none",
        "partitions", "1", "backlog", "0", "seconds", "3600"));

    private static final AtomicLong STARTED_NANOS = new AtomicLong();
    private static final AtomicLong RECORD_BYTES = new AtomicLong();
    private static final AtomicLong FETCHED_BYTES = new AtomicLong();
    private static final AtomicLong REPEATS = new AtomicLong();
    private static final AtomicLong OUT_OF_ORDER = new AtomicLong();
    private static final AtomicLong WORK_MS = new AtomicLong();
    private static final Set<Integer> FINISHED = ConcurrentHashMap.newKeySet();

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

        List<Thread> threads;
        try (Admin admin = Admin.create(Map.of("bootstrap.servers", bootstrap))) {
            createTopic(admin);
            if (number("backlog") > 0) {
                produce(keys, random);
            }
            threads = startConsumers(admin);
        }
        if (number("backlog") == 0) {
            produce(keys, random);
        }
        boolean isComplete = unfinished.await(number("seconds"), TimeUnit.SECONDS);
        double seconds = (System.nanoTime() - STARTED_NANOS.get()) / 1e9;
        for (Thread thread : isComplete ? threads : List.<Thread>of()) {
            thread.join();
        }
        long finished = others - unfinished.getCount();
        System.out.println("finished: " + finished);
        System.out.println("repeats: " + REPEATS);
        System.out.println("out of order: " + OUT_OF_ORDER);
        System.out.println("records/s: " + finished / seconds);
        System.out.println("fraction of the ideal: " + Math.round(WORK_MS.get() / seconds / threads.size()) / 1e3);
        System.out.println("hot records/s: " + expected.get(hotKey) / seconds);
        System.out.println("bytes fetched per record byte: " + (double) FETCHED_BYTES.get() / RECORD_BYTES.get());
        System.exit(0);
    }

    private static int number(String option) {
        return Integer.parseInt(OPTIONS.get(option));
    }

    private static Map<String, String> options(String pattern) {
        var matching = new HashMap<>(OPTIONS);
        matching.keySet().removeIf(name -> !name.matches(pattern));
        return matching;
    }

    private static void createTopic(Admin admin) throws Exception {
        admin.createTopics(List.of(new NewTopic(topic, Optional.of(number("partitions")), Optional.empty()))).all().get();
        var configs = new HashMap<>(Map.of("barnabas.share.key.order.enable", "true",
            "share.auto.offset.reset", "earliest", "share.delivery.count.limit", "10"));
        configs.putAll(options("(barnabas|share)\\.(?!ac).*"));
        var changes = configs.entrySet().stream()
            .map(entry -> new AlterConfigOp(new ConfigEntry(entry.getKey(), entry.getValue()), AlterConfigOp.OpType.SET));
        admin.incrementalAlterConfigs(Map.of(new ConfigResource(ConfigResource.Type.GROUP, topic), changes.toList()))
            .all().get();
    }

    /** Returns when all share consumers have their assignment, or have finished. */
    private static List<Thread> startConsumers(Admin admin) throws Exception {
        int count = number("consumers");
        List<Thread> threads = new ArrayList<>();
        while (threads.size() < Math.max(count, 1)) {
            Thread thread = new Thread(count == 0 ? KeyOrder::consumeClassic : KeyOrder::consumeShared);
            thread.start();
            threads.add(thread);
        }
        while (assignedMembers(admin) < count && unfinished.getCount() > 0) {
            Thread.sleep(200);
        }
        return threads;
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
            for (int index = 0; index < keys.length; index++) {
                int key = keys[index];
                String padding = Long.toHexString(random.nextLong()).repeat(6);
                producer.send(new ProducerRecord<>(topic, String.valueOf(key), sequences[key]++ + " " + index + " " + padding));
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
        Map<String, Object> config = new HashMap<>(Map.of("bootstrap.servers", bootstrap, "group.id", topic,
            "share.acknowledgement.mode", fail > 0 ? "explicit" : "implicit"));
        config.putAll(options("share\\.ac.*"));
        try (var consumer = new KafkaShareConsumer<>(config, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of(topic));
            while (unfinished.getCount() > 0) {
                for (var record : consumer.poll(SHORT)) {
                    int choice = ThreadLocalRandom.current().nextInt(500);
                    var type = choice < fail ? AcknowledgeType.REJECT
                        : choice < 5 * fail ? AcknowledgeType.RELEASE : AcknowledgeType.ACCEPT;
                    process(record, type != AcknowledgeType.RELEASE || record.deliveryCount().get() == 10);
                    if (config.get("share.acknowledgement.mode").equals("explicit")) {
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
        int index = Integer.parseInt(record.value().split(" ")[1]);
        if (expected.getAndSet(key, -1) != sequence) {
            OUT_OF_ORDER.incrementAndGet();
        }
        String[] work = OPTIONS.get("work").split(",");
        int workMs = Integer.parseInt(work[index * work.length / number("records")]);
        try {
            Thread.sleep(workMs);
        } catch (InterruptedException error) {
            throw new IllegalStateException(error);
        }
        expected.set(key, finishes ? sequence + 1 : sequence);
        if (finishes && !FINISHED.add(index)) {
            REPEATS.incrementAndGet();
        } else if (finishes && key != expected.length() - 1) {
            WORK_MS.addAndGet(workMs);
            unfinished.countDown();
        }
    }
}
