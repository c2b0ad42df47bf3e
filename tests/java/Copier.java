import java.time.Duration;
import java.util.Collection;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.stream.Collectors;

import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.*;

/**
 * Copies the topic "in" to the topic "out" exactly once, by committing records and offsets in one transaction.
 * Every fifth transaction is aborted and retried. The program may be killed and restarted at any time.
 *
 *   copy HOST:PORT COUNT PROTOCOL   copies until the group has committed COUNT records of "in". Copiers with different
 *                                   group protocols can run together. Prints "reads" when it is assigned partitions,
 *                                   and one line per transaction.
 *   tell HOST:PORT                  prints the committed records of "out", one per line
 *
 * Run: java -cp 'kafka-libs/*' Copier.java COMMAND HOST:PORT ...
 */
public final class Copier {
    private static String bootstrap;

    public static void main(String[] arguments) {
        bootstrap = arguments[1];
        switch (arguments[0]) {
            case "copy" -> {
                long count = Long.parseLong(arguments[2]);
                while (!tryCopy(count, arguments[3])) {
                    System.out.println("begins anew");
                }
            }
            case "tell" -> printCommitted();
            default -> throw new IllegalArgumentException(arguments[0]);
        }
        System.out.flush();
        Runtime.getRuntime().halt(0);
    }

    private static KafkaConsumer<String, String> consumer(String group, String protocol) {
        Map<String, Object> config = new HashMap<>();
        config.put("bootstrap.servers", bootstrap);
        config.put("group.id", group);
        config.put("enable.auto.commit", false);
        config.put("auto.offset.reset", "earliest");
        config.put("isolation.level", "read_committed");
        config.put("max.poll.records", 40);
        config.put("group.protocol", protocol);
        if (protocol.equals("classic")) {
            config.put("session.timeout.ms", 6000);
        }
        return new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer());
    }

    /** Returns true once all records are copied, or false after an error that requires a new producer. */
    private static boolean tryCopy(long count, String protocol) {
        Map<String, Object> config = new HashMap<>();
        config.put("bootstrap.servers", bootstrap);
        config.put("transactional.id", "copier-" + protocol);
        config.put("transaction.timeout.ms", 10000);
        var producer = new KafkaProducer<>(config, new StringSerializer(), new StringSerializer());
        try (var consumer = consumer("copier", protocol)) {
            producer.initTransactions();
            consumer.subscribe(List.of("in"), new ConsumerRebalanceListener() {
                @Override
                public void onPartitionsAssigned(Collection<TopicPartition> partitions) {
                    if (!partitions.isEmpty()) System.out.println("reads");
                }

                @Override
                public void onPartitionsRevoked(Collection<TopicPartition> partitions) {
                }
            });
            int transactions = 0;
            while (true) {
                var records = consumer.poll(Duration.ofMillis(100));
                if (records.isEmpty()) {
                    if (isDone(consumer, count)) return true;
                    continue;
                }
                producer.beginTransaction();
                transactions++;
                Map<TopicPartition, OffsetAndMetadata> offsets = new HashMap<>();
                for (var record : records) {
                    producer.send(new ProducerRecord<>("out", record.key(), record.value()));
                    var partition = new TopicPartition(record.topic(), record.partition());
                    offsets.put(partition, new OffsetAndMetadata(record.offset() + 1));
                }
                producer.sendOffsetsToTransaction(offsets, consumer.groupMetadata());
                if (transactions % 5 == 0) {
                    producer.flush();
                    producer.abortTransaction();
                    rewind(consumer);
                    System.out.println("aborted");
                } else {
                    producer.commitTransaction();
                    System.out.println("committed " + records.count());
                }
            }
        } catch (KafkaException error) {
            System.out.println(error);
            return false;
        } finally {
            producer.close(Duration.ZERO);
        }
    }

    private static void rewind(KafkaConsumer<String, String> consumer) {
        var committed = consumer.committed(consumer.assignment());
        committed.forEach((partition, offset) -> consumer.seek(partition, offset == null ? 0 : offset.offset()));
    }

    private static boolean isDone(KafkaConsumer<String, String> consumer, long count) {
        long done = 0;
        var partitions = consumer.partitionsFor("in").stream().map(info -> new TopicPartition("in", info.partition()));
        for (var offset : consumer.committed(partitions.collect(Collectors.toSet())).values()) {
            done += offset == null ? 0 : offset.offset();
        }
        return done >= count;
    }

    private static void printCommitted() {
        try (var consumer = consumer("teller-" + System.nanoTime(), "classic")) {
            var partitions = consumer.partitionsFor("out").stream()
                .map(info -> new TopicPartition("out", info.partition())).toList();
            consumer.assign(partitions);
            // With read_committed, the end offset is the last stable offset.
            Map<TopicPartition, Long> ends = consumer.endOffsets(partitions);
            while (partitions.stream().anyMatch(one -> consumer.position(one) < ends.get(one))) {
                consumer.poll(Duration.ofMillis(100)).forEach(record -> System.out.println(record.value()));
            }
        }
    }
}
