import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ThreadLocalRandom;

import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.ConsumerRecords;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.errors.WakeupException;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/**
 * How long it takes until everybody in a group consumes again when a member joins or leaves.
 *
 * Three consumers with Kafka's defaults share twelve partitions that get a record every ten milliseconds. Prints a
 * line for each event: its name, the seconds until every member has read from its share of the partitions, and the
 * longest time in which nobody read from some partition.
 *
 *   Rebalance HOST:PORT TOPIC PROTOCOL ROUNDS
 */
public final class Rebalance {
    private static final int PARTITIONS = 12;
    private static final int STAYING = 3;
    private static final Duration PATIENCE = Duration.ofMinutes(2);

    /** Who has read last from each partition, and when. */
    private static final Map<Integer, Read> reads = new ConcurrentHashMap<>();
    private static volatile long begun;

    private static String bootstrap;
    private static String topic;
    private static String protocol;

    private record Read(Member by, long at, long longestPause) {
    }

    public static void main(String[] arguments) throws Exception {
        bootstrap = arguments[0];
        topic = arguments[1];
        protocol = arguments[2];
        try (Admin admin = Admin.create(Map.of("bootstrap.servers", bootstrap))) {
            admin.createTopics(List.of(new NewTopic(topic, PARTITIONS, (short) 1))).all().get();
        }
        inBackground(Rebalance::produce);
        List<Member> members = new ArrayList<>();
        for (int number = 0; number < STAYING; number++) {
            members.add(Member.start());
        }
        await(members, PARTITIONS / STAYING);
        // The first one warms the compiler, and does not count.
        for (int round = 0; round <= Integer.parseInt(arguments[3]); round++) {
            begin();
            Member guest = Member.start();
            members.add(guest);
            tell(round > 0, "joins", await(members, PARTITIONS / members.size()));
            members.remove(guest);
            begin();
            guest.leave();
            tell(round > 0, "leaves", await(members, PARTITIONS / members.size()));
        }
        Runtime.getRuntime().halt(0);
    }

    private static void inBackground(Runnable task) {
        Thread thread = new Thread(task);
        thread.setDaemon(true);
        thread.start();
    }

    /** Something is about to happen, at no special time for the others' heartbeats. */
    private static void begin() throws InterruptedException {
        Thread.sleep(ThreadLocalRandom.current().nextInt(5_000));
        begun = System.nanoTime();
        reads.replaceAll((partition, read) -> new Read(read.by, begun, 0));
    }

    /** Waits until each of them has read from so many partitions, and nobody else from any of theirs. */
    private static double await(List<Member> members, int each) throws InterruptedException {
        long deadline = System.nanoTime() + PATIENCE.toNanos();
        while (System.nanoTime() < deadline) {
            boolean isWhole = members.stream().allMatch(member ->
                reads.values().stream().filter(read -> read.by == member && read.at > begun).count() == each);
            if (isWhole) {
                return (System.nanoTime() - begun) / 1e9;
            }
            Thread.sleep(1);
        }
        throw new IllegalStateException("the group does not come to rest: " + reads);
    }

    private static void tell(boolean counts, String event, double seconds) {
        long pause = reads.values().stream().mapToLong(Read::longestPause).max().orElse(0);
        if (counts) {
            System.out.printf("%s: %.3f %.3f%n", event, seconds, pause / 1e9);
        }
    }

    private static void produce() {
        Map<String, Object> config = Map.of("bootstrap.servers", bootstrap);
        try (var producer = new KafkaProducer<>(config, new StringSerializer(), new StringSerializer())) {
            while (true) {
                for (int partition = 0; partition < PARTITIONS; partition++) {
                    producer.send(new ProducerRecord<>(topic, partition, null, "x"));
                }
                Thread.sleep(10);
            }
        } catch (InterruptedException e) {
            throw new IllegalStateException(e);
        }
    }

    /** A consumer with a thread of its own. */
    private static final class Member implements Runnable {
        private final KafkaConsumer<String, String> consumer = new KafkaConsumer<>(
            Map.of("bootstrap.servers", bootstrap, "group.id", topic, "group.protocol", protocol),
            new StringDeserializer(), new StringDeserializer());

        static Member start() {
            Member member = new Member();
            inBackground(member);
            return member;
        }

        @Override
        public void run() {
            try (consumer) {
                consumer.subscribe(List.of(topic));
                while (true) {
                    note(consumer.poll(Duration.ofMillis(100)));
                }
            } catch (WakeupException e) {
                // It leaves.
            }
        }

        private void note(ConsumerRecords<String, String> records) {
            long now = System.nanoTime();
            for (var partition : records.partitions()) {
                reads.merge(partition.partition(), new Read(this, now, 0), (last, next) ->
                    new Read(this, now, Math.max(last.longestPause, now - last.at)));
            }
        }

        void leave() {
            consumer.wakeup();
        }
    }
}
