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
 * Measures how long a group takes to resume consuming after a member joins or leaves.
 *
 * Three consumers with Kafka's defaults share twelve partitions, each of which gets a record every 10 ms. Prints one
 * line per event: its name, the seconds until every member has read from its share of the partitions, and the
 * longest time in seconds for which any partition was not consumed.
 *
 *   Rebalance HOST:PORT TOPIC PROTOCOL ROUNDS
 */
public final class Rebalance {
    private static final int PARTITIONS = 12;
    private static final int PERMANENT_MEMBERS = 3;
    private static final Duration REBALANCE_TIMEOUT = Duration.ofMinutes(2);

    /** The member that last read from each partition, and the time of that read. */
    private static final Map<Integer, Read> reads = new ConcurrentHashMap<>();
    private static volatile long startNanos;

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
        for (int number = 0; number < PERMANENT_MEMBERS; number++) {
            members.add(Member.start());
        }
        await(members, PARTITIONS / PERMANENT_MEMBERS);
        // The first round warms up the JIT compiler and is not reported.
        for (int round = 0; round <= Integer.parseInt(arguments[3]); round++) {
            begin();
            Member extraMember = Member.start();
            members.add(extraMember);
            report(round > 0, "joins", await(members, PARTITIONS / members.size()));
            members.remove(extraMember);
            begin();
            extraMember.leave();
            report(round > 0, "leaves", await(members, PARTITIONS / members.size()));
        }
        Runtime.getRuntime().halt(0);
    }

    private static void inBackground(Runnable task) {
        Thread thread = new Thread(task);
        thread.setDaemon(true);
        thread.start();
    }

    /** Starts a measurement after a random delay, so that events are not aligned with the members' heartbeats. */
    private static void begin() throws InterruptedException {
        Thread.sleep(ThreadLocalRandom.current().nextInt(5_000));
        startNanos = System.nanoTime();
        reads.replaceAll((partition, read) -> new Read(read.by, startNanos, 0));
    }

    /** Waits until each member is the latest reader of {@code each} partitions. Returns the elapsed seconds. */
    private static double await(List<Member> members, int each) throws InterruptedException {
        long deadline = System.nanoTime() + REBALANCE_TIMEOUT.toNanos();
        while (System.nanoTime() < deadline) {
            boolean isBalanced = members.stream().allMatch(member ->
                reads.values().stream().filter(read -> read.by == member && read.at > startNanos).count() == each);
            if (isBalanced) {
                return (System.nanoTime() - startNanos) / 1e9;
            }
            Thread.sleep(1);
        }
        throw new IllegalStateException("the group does not come to rest: " + reads);
    }

    private static void report(boolean isMeasured, String event, double seconds) {
        long pause = reads.values().stream().mapToLong(Read::longestPause).max().orElse(0);
        if (isMeasured) {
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

    /** A consumer that runs on its own thread. */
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
                    recordReads(consumer.poll(Duration.ofMillis(100)));
                }
            } catch (WakeupException e) {
                // leave() was called. Closing the consumer leaves the group.
            }
        }

        private void recordReads(ConsumerRecords<String, String> records) {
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
