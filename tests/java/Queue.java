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
 * Share consumers at work.
 *
 *   hands BOOTSTRAP               one after the other, each step of which is printed
 *   race BOOTSTRAP COUNT          so many consumers that accept, release, reject and go, while records come until
 *                                 there is a line to read; then where all of them have gone
 *   rate BOOTSTRAP RECORDS COUNT TOPIC  so many consumers that accept everything; prints records per second
 *
 * Run: java -cp 'kafka-tools/*' Queue.java hands HOST:PORT
 */
public final class Queue {
    private static final Duration SHORT = Duration.ofMillis(200);
    private static String bootstrap;

    public static void main(String[] arguments) throws Exception {
        bootstrap = arguments[1];
        switch (arguments[0]) {
            case "hands" -> hands();
            case "race" -> race(Integer.parseInt(arguments[2]));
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
        // Batches go when they are full or the producer closes, however slow the machine is.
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
    private static List<ConsumerRecord<String, String>> get(KafkaShareConsumer<String, String> consumer, String who) {
        List<ConsumerRecord<String, String>> got = new ArrayList<>();
        while (got.isEmpty()) {
            consumer.poll(SHORT).forEach(got::add);
        }
        for (var record : got) {
            System.out.println(who + " gets " + record.value() + ", delivery " + record.deliveryCount().get());
        }
        return got;
    }

    private static void hands() throws Exception {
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
                say("one", one.commitSync());
                get(one, "one").forEach(record -> one.acknowledge(record, AcknowledgeType.ACCEPT));
                say("one", one.commitSync());
                send("queue-letters", 10, 11);
                get(one, "one").forEach(record -> one.acknowledge(record, AcknowledgeType.RELEASE));
            }
            try (var two = consumer("queue-castle", "queue-letters", "implicit")) {
                get(two, "two");
                say("two", two.commitSync());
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

    private static void say(String who, Map<?, Optional<org.apache.kafka.common.KafkaException>> done) {
        done.forEach((partition, error) -> System.out.println(
            who + " commits " + partition.toString().split(":")[1] + ": " + error));
    }

    /** What somebody has said of a record that he had, and nobody may have again. */
    private static final class Race {
        final Map<String, Integer> accepted = new ConcurrentHashMap<>();
        /** Said, but with no answer: the broker may have written it down, and died before it said so. */
        final Set<String> perhaps = ConcurrentHashMap.newKeySet();
        final Set<String> settled = ConcurrentHashMap.newKeySet();
        final AtomicInteger distinct = new AtomicInteger();
        volatile boolean isOver;

        void settle(String place) {
            int soFar = settled.add(place) ? distinct.incrementAndGet() : 0;
            if (soFar > 0 && soFar % 500 == 0) {
                System.out.println("settled so far: " + soFar);
            }
        }
    }

    private static void race(int count) throws Exception {
        Admin admin = prepare("racers", "race", 3, "share.delivery.count.limit=10", "share.record.lock.duration.ms=5000",
            "errors.deadletterqueue.topic.name=dlq.race");
        var letters = new NewTopic("dlq.race", Optional.of(1), Optional.empty());
        admin.createTopics(List.of(letters.configs(Map.of("errors.deadletterqueue.group.enable", "true")))).all().get();
        Race race = new Race();
        List<Thread> threads = new ArrayList<>();
        for (int thread = 0; thread < count; thread++) {
            Random random = new Random(thread);
            threads.add(started(() -> {
                while (!race.isOver) {
                    live(random, race);
                }
            }));
        }
        Set<String> sent = sendUntilTold(race);
        while (lag(admin) != 0) {
            Thread.sleep(100);
        }
        race.isOver = true;
        for (Thread thread : threads) {
            thread.join();
        }
        Set<String> dead = dead();
        long lost = sent.stream()
            .filter(place -> !race.accepted.containsKey(place) && !race.perhaps.contains(place) && !dead.contains(place)).count();
        long twice = race.accepted.entrySet().stream()
            .filter(place -> place.getValue() > 1 || dead.contains(place.getKey())).count();
        System.out.println("sent " + sent.size() + ", accepted " + race.accepted.size() + ", dead letters " + dead.size());
        System.out.println("lost " + lost + ", twice " + twice);
    }

    /** Sends until there is a line to read, never far ahead of who takes it. Returns where all of it lies. */
    private static Set<String> sendUntilTold(Race race) throws Exception {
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

    /** Records that are neither accepted nor given up; -1: it is not known now. */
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

    /** The records that have a dead letter. */
    private static Set<String> dead() throws Exception {
        var partition = new TopicPartition("dlq.race", 0);
        Map<String, Object> config = Map.of("bootstrap.servers", bootstrap);
        Set<String> dead = ConcurrentHashMap.newKeySet();
        try (var consumer = new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer())) {
            consumer.assign(List.of(partition));
            consumer.seekToBeginning(List.of(partition));
            long end = consumer.endOffsets(List.of(partition)).get(partition);
            while (consumer.position(partition) < end) {
                for (var letter : consumer.poll(SHORT)) {
                    dead.add(header(letter, "partition") + "@" + header(letter, "offset"));
                }
            }
        }
        return dead;
    }

    private static String header(ConsumerRecord<String, String> letter, String name) {
        return new String(letter.headers().lastHeader("__dlq.errors." + name).value());
    }

    private static Thread started(Runnable work) {
        Thread thread = new Thread(work);
        thread.start();
        return thread;
    }

    /** One consumer, until it has had enough. */
    private static void live(Random random, Race race) {
        Map<String, AcknowledgeType> said = new ConcurrentHashMap<>();
        try (var consumer = consumer("racers", "race", "explicit")) {
            consumer.setAcknowledgementCommitCallback((offsets, error) -> offsets.forEach((partition, done) -> {
                for (long offset : done) {
                    String place = partition.partition() + "@" + offset;
                    AcknowledgeType type = said.remove(place);
                    if (type == AcknowledgeType.ACCEPT && error == null) {
                        race.accepted.merge(place, 1, Integer::sum);
                    } else if (type == AcknowledgeType.ACCEPT) {
                        race.perhaps.add(place);
                    }
                    if (type != null && type != AcknowledgeType.RELEASE) {
                        race.settle(place);
                    }
                }
            }));
            for (int polls = 5 + random.nextInt(60); polls > 0 && !race.isOver; polls--) {
                for (var record : consumer.poll(SHORT)) {
                    int choice = random.nextInt(100);
                    var type = choice == 0 ? AcknowledgeType.REJECT : choice < 10 ? AcknowledgeType.RELEASE : AcknowledgeType.ACCEPT;
                    said.put(record.partition() + "@" + record.offset(), type);
                    consumer.acknowledge(record, type);
                }
                consumer.commitSync();
            }
        }
        // Of these nobody was told anything.
        said.forEach((place, type) -> {
            if (type == AcknowledgeType.ACCEPT) {
                race.perhaps.add(place);
                race.settle(place);
            }
        });
    }

    private static void rate(int records, int count, String topic) throws Exception {
        prepare(topic, topic, 4).close();
        send(topic, 0, records);
        AtomicInteger done = new AtomicInteger();
        List<Thread> threads = new ArrayList<>();
        AtomicLong begun = new AtomicLong();
        AtomicLong ended = new AtomicLong();
        for (int thread = 0; thread < count; thread++) {
            threads.add(started(() -> {
                try (var consumer = consumer(topic, topic, "implicit")) {
                    while (done.get() < records) {
                        int got = consumer.poll(SHORT).count();
                        begun.compareAndSet(0, got > 0 ? System.nanoTime() : 0);
                        if (done.addAndGet(got) >= records) {
                            ended.compareAndSet(0, System.nanoTime());
                        }
                    }
                }
            }));
        }
        for (Thread thread : threads) {
            thread.join();
        }
        System.out.println(records * 1_000_000_000L / (ended.get() - begun.get()) + " records/s");
    }
}
