import java.time.Duration;
import java.util.ArrayList;
import java.util.Collection;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Random;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.atomic.AtomicLong;

import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.AlterConfigOp;
import org.apache.kafka.clients.admin.ConfigEntry;
import org.apache.kafka.clients.admin.ListShareGroupOffsetsSpec;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.AcknowledgeType;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/**
 * Runs share consumer workloads.
 *
 *   hands BOOTSTRAP                     runs two consumers in sequence and prints each step
 *   race BOOTSTRAP COUNT                runs COUNT consumers that randomly accept, release, reject and leave. Produces
 *                                       until standard input has a line, then counts lost and duplicated records.
 *   close BOOTSTRAP STRATEGY            consumes with this metadata.recovery.strategy until standard input has a line,
 *                                       and then closes the consumer without a timeout
 *   rate BOOTSTRAP RECORDS COUNT TOPIC  runs COUNT consumers that accept all records, and prints records per second
 *
 * Run: java -cp 'kafka-tools/*' Queue.java hands HOST:PORT
 */
public final class Queue {
    private static final Duration SHORT = Duration.ofMillis(200);
    private static String bootstrap;

    public static void main(String[] arguments) throws Exception {
        bootstrap = arguments[1];
        switch (arguments[0]) {
            case "hands" -> runSequential();
            case "race" -> race(Integer.parseInt(arguments[2]));
            case "close" -> closeAfterInput(arguments[2]);
            default -> rate(Integer.parseInt(arguments[2]), Integer.parseInt(arguments[3]), arguments[4]);
        }
    }

    private static Admin prepare(String group, String topic, int partitions, String... settings) throws Exception {
        Admin admin = Admin.create(Map.of("bootstrap.servers", bootstrap));
        admin.createTopics(List.of(new NewTopic(topic, Optional.of(partitions), Optional.empty()))).all().get();
        Collection<AlterConfigOp> changes = new ArrayList<>();
        changes.add(set("share.auto.offset.reset", "earliest"));
        for (String setting : settings) {
            String[] pair = setting.split("=");
            changes.add(set(pair[0], pair[1]));
        }
        admin.incrementalAlterConfigs(Map.of(new ConfigResource(ConfigResource.Type.GROUP, group), changes)).all().get();
        return admin;
    }

    private static AlterConfigOp set(String name, String value) {
        return new AlterConfigOp(new ConfigEntry(name, value), AlterConfigOp.OpType.SET);
    }

    private static void send(String topic, int from, int to) {
        // A long linger makes batching independent of timing: a batch is sent only when full or on close.
        Map<String, Object> config = Map.of("bootstrap.servers", bootstrap, "linger.ms", 60_000);
        try (var producer = new KafkaProducer<>(config, new StringSerializer(), new StringSerializer())) {
            for (int value = from; value < to; value++) {
                producer.send(new ProducerRecord<>(topic, String.valueOf(value)));
            }
        }
    }

    private static KafkaShareConsumer<String, String> consumer(String group, String topic, String mode) {
        Map<String, Object> config = Map.of(
            "bootstrap.servers", bootstrap, "group.id", group, "share.acknowledgement.mode", mode);
        var consumer = new KafkaShareConsumer<>(config, new StringDeserializer(), new StringDeserializer());
        consumer.subscribe(List.of(topic));
        return consumer;
    }

    /** Polls until there are records, and prints them. */
    private static List<ConsumerRecord<String, String>> get(KafkaShareConsumer<String, String> consumer, String consumerName) {
        List<ConsumerRecord<String, String>> got = new ArrayList<>();
        while (got.isEmpty()) {
            consumer.poll(SHORT).forEach(got::add);
        }
        for (var record : got) {
            System.out.println(consumerName + " gets " + record.value() + ", delivery " + record.deliveryCount().get());
        }
        return got;
    }

    private static void runSequential() throws Exception {
        try (Admin admin = prepare("queue-castle", "queue-letters", 1)) {
            send("queue-letters", 0, 10);
            try (var one = consumer("queue-castle", "queue-letters", "explicit")) {
                for (var record : get(one, "one")) {
                    one.acknowledge(record, switch (record.value()) {
                        case "4", "5" -> AcknowledgeType.RELEASE;
                        case "6" -> AcknowledgeType.REJECT;
                        default -> AcknowledgeType.ACCEPT;
                    });
                }
                printCommitResult("one", one.commitSync());
                get(one, "one").forEach(record -> one.acknowledge(record, AcknowledgeType.ACCEPT));
                printCommitResult("one", one.commitSync());
                send("queue-letters", 10, 11);
                get(one, "one").forEach(record -> one.acknowledge(record, AcknowledgeType.RELEASE));
            }
            try (var two = consumer("queue-castle", "queue-letters", "implicit")) {
                get(two, "two");
                printCommitResult("two", two.commitSync());
                var described = admin.describeShareGroups(List.of("queue-castle")).all().get().get("queue-castle");
                System.out.println(described.groupState() + ", members: " + described.members().size());
            }
            var offsets = admin.listShareGroupOffsets(Map.of("queue-castle", new ListShareGroupOffsetsSpec()))
                .partitionsToOffsetInfo("queue-castle").get();
            offsets.forEach((partition, at) -> System.out.println(
                partition + ", lag " + at.lag().get()));
            System.out.println(admin.listGroups().all().get().stream().filter(group -> group.groupId().equals("queue-castle"))
                .map(group -> group.groupId() + " is " + group.type().get()).toList());
        }
    }

    private static void closeAfterInput(String strategy) throws Exception {
        prepare(strategy, strategy, 1).close();
        send(strategy, 0, 1);
        Map<String, Object> config = Map.of("bootstrap.servers", bootstrap, "group.id", strategy,
            "metadata.recovery.strategy", strategy, "request.timeout.ms", 3_600_000);
        var consumer = new KafkaShareConsumer<>(config, new StringDeserializer(), new StringDeserializer());
        consumer.subscribe(List.of(strategy));
        get(consumer, "one");
        while (System.in.available() == 0) {
            consumer.poll(SHORT);
        }
        // The consumer needs a few polls to notice that the broker has gone.
        for (int polls = 0; polls < 5; polls++) {
            consumer.poll(SHORT);
        }
        consumer.close(Duration.ofHours(1));
        System.out.println("consumer closed");
    }

    private static void printCommitResult(String consumerName, Map<?, Optional<org.apache.kafka.common.KafkaException>> done) {
        done.forEach((partition, error) -> System.out.println(
            consumerName + " commits " + partition.toString().split(":")[1] + ": " + error));
    }

    /** The acknowledgements of all consumers, keyed by "partition@offset". */
    private static final class Race {
        final Map<String, Integer> accepted = new ConcurrentHashMap<>();
        /** Accepted without a successful response. The broker may have persisted the acknowledgement before it failed. */
        final Set<String> unconfirmed = ConcurrentHashMap.newKeySet();
        final Set<String> completed = ConcurrentHashMap.newKeySet();
        final AtomicInteger distinct = new AtomicInteger();
        volatile boolean isOver;

        void complete(String recordId) {
            int soFar = completed.add(recordId) ? distinct.incrementAndGet() : 0;
            if (soFar > 0 && soFar % 500 == 0) {
                System.out.println("settled so far: " + soFar);
            }
        }
    }

    private static void race(int count) throws Exception {
        Admin admin = prepare("racers", "race", 3, "share.delivery.count.limit=10", "share.record.lock.duration.ms=5000",
            "errors.deadletterqueue.topic.name=dlq.race");
        var dlqTopic = new NewTopic("dlq.race", Optional.of(1), Optional.empty());
        admin.createTopics(List.of(dlqTopic.configs(Map.of("errors.deadletterqueue.group.enable", "true")))).all().get();
        Race race = new Race();
        List<Thread> threads = new ArrayList<>();
        for (int thread = 0; thread < count; thread++) {
            Random random = new Random(thread);
            threads.add(started(() -> {
                while (!race.isOver) {
                    runConsumer(random, race);
                }
            }));
        }
        Set<String> sent = sendUntilInput(race);
        while (lag(admin) != 0) {
            Thread.sleep(100);
        }
        race.isOver = true;
        for (Thread thread : threads) {
            thread.join();
        }
        Set<String> inDlq = readDlq();
        long lost = sent.stream()
            .filter(recordId -> !race.accepted.containsKey(recordId) && !race.unconfirmed.contains(recordId) && !inDlq.contains(recordId)).count();
        long twice = race.accepted.entrySet().stream()
            .filter(entry -> entry.getValue() > 1 || inDlq.contains(entry.getKey())).count();
        System.out.println("sent " + sent.size() + ", accepted " + race.accepted.size() + ", dead letters " + inDlq.size());
        System.out.println("lost " + lost + ", twice " + twice);
    }

    /** Produces until standard input has a line, staying close to the consumers. Returns each "partition@offset". */
    private static Set<String> sendUntilInput(Race race) throws Exception {
        Set<String> sent = ConcurrentHashMap.newKeySet();
        Map<String, Object> config = Map.of("bootstrap.servers", bootstrap, "linger.ms", 5);
        try (var producer = new KafkaProducer<>(config, new StringSerializer(), new StringSerializer())) {
            for (int value = 0; System.in.available() == 0; value++) {
                producer.send(new ProducerRecord<>("race", String.valueOf(value)), (at, error) -> {
                    if (error == null) {
                        sent.add(at.partition() + "@" + at.offset());
                    }
                });
                while (value - race.distinct.get() > 1_000 && System.in.available() == 0) {
                    Thread.sleep(1);
                }
            }
        }
        return sent;
    }

    /** Returns the number of records that are neither accepted nor archived, or -1 if it is currently unknown. */
    private static long lag(Admin admin) throws InterruptedException {
        try {
            var offsets = admin.listShareGroupOffsets(Map.of("racers", new ListShareGroupOffsetsSpec()))
                .partitionsToOffsetInfo("racers").get().values();
            boolean isKnown = offsets.size() == 3 && offsets.stream().allMatch(at -> at != null && at.lag().isPresent());
            return isKnown ? offsets.stream().mapToLong(at -> at.lag().get()).sum() : -1;
        } catch (java.util.concurrent.ExecutionException error) {
            return -1;
        }
    }

    /** Returns the original "partition@offset" of each DLQ record. */
    private static Set<String> readDlq() throws Exception {
        var partition = new TopicPartition("dlq.race", 0);
        Map<String, Object> config = Map.of("bootstrap.servers", bootstrap);
        Set<String> inDlq = ConcurrentHashMap.newKeySet();
        try (var consumer = new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer())) {
            consumer.assign(List.of(partition));
            consumer.seekToBeginning(List.of(partition));
            long end = consumer.endOffsets(List.of(partition)).get(partition);
            while (consumer.position(partition) < end) {
                for (var dlqRecord : consumer.poll(SHORT)) {
                    inDlq.add(header(dlqRecord, "partition") + "@" + header(dlqRecord, "offset"));
                }
            }
        }
        return inDlq;
    }

    private static String header(ConsumerRecord<String, String> dlqRecord, String name) {
        return new String(dlqRecord.headers().lastHeader("__dlq.errors." + name).value());
    }

    private static Thread started(Runnable work) {
        Thread thread = new Thread(work);
        thread.start();
        return thread;
    }

    /** Runs one consumer for a random number of polls. */
    private static void runConsumer(Random random, Race race) {
        Map<String, AcknowledgeType> pendingAcks = new ConcurrentHashMap<>();
        try (var consumer = consumer("racers", "race", "explicit")) {
            consumer.setAcknowledgementCommitCallback((offsets, error) -> offsets.forEach((partition, done) -> {
                for (long offset : done) {
                    String recordId = partition.partition() + "@" + offset;
                    AcknowledgeType type = pendingAcks.remove(recordId);
                    if (type == AcknowledgeType.ACCEPT && error == null) {
                        race.accepted.merge(recordId, 1, Integer::sum);
                    } else if (type == AcknowledgeType.ACCEPT) {
                        race.unconfirmed.add(recordId);
                    }
                    if (type != null && type != AcknowledgeType.RELEASE) {
                        race.complete(recordId);
                    }
                }
            }));
            for (int polls = 5 + random.nextInt(60); polls > 0 && !race.isOver; polls--) {
                for (var record : consumer.poll(SHORT)) {
                    int choice = random.nextInt(100);
                    var type = choice == 0 ? AcknowledgeType.REJECT : choice < 10 ? AcknowledgeType.RELEASE : AcknowledgeType.ACCEPT;
                    pendingAcks.put(record.partition() + "@" + record.offset(), type);
                    consumer.acknowledge(record, type);
                }
                consumer.commitSync();
            }
        }
        // These acknowledgements got no response before the consumer closed.
        pendingAcks.forEach((recordId, type) -> {
            if (type == AcknowledgeType.ACCEPT) {
                race.unconfirmed.add(recordId);
                race.complete(recordId);
            }
        });
    }

    private static void rate(int records, int count, String topic) throws Exception {
        prepare(topic, topic, 4).close();
        send(topic, 0, records);
        AtomicInteger done = new AtomicInteger();
        List<Thread> threads = new ArrayList<>();
        AtomicLong startNanos = new AtomicLong();
        AtomicLong endNanos = new AtomicLong();
        for (int thread = 0; thread < count; thread++) {
            threads.add(started(() -> {
                try (var consumer = consumer(topic, topic, "implicit")) {
                    while (done.get() < records) {
                        int got = consumer.poll(SHORT).count();
                        startNanos.compareAndSet(0, got > 0 ? System.nanoTime() : 0);
                        if (done.addAndGet(got) >= records) {
                            endNanos.compareAndSet(0, System.nanoTime());
                        }
                    }
                }
            }));
        }
        for (Thread thread : threads) {
            thread.join();
        }
        System.out.println(records * 1_000_000_000L / (endNanos.get() - startNanos.get()) + " records/s");
    }
}
