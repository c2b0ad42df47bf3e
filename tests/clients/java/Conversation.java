import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.regex.Pattern;
import org.apache.kafka.clients.admin.*;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.*;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.serialization.*;

/** Runs the client test scenario with Kafka's Java client. */
class Conversation {
    static final List<String> CODECS = List.of("none", "gzip", "snappy", "lz4", "zstd");
    static String bootstrap;

    public static void main(String[] arguments) throws Exception {
        bootstrap = arguments[0];
        var topic = arguments[1];
        var partition = new TopicPartition(topic, 0);
        var admin = AdminClient.create(settings(Map.of()));

        admin.createTopics(List.of(new NewTopic(topic, 1, (short) 1))).all().get();
        var resource = new ConfigResource(ConfigResource.Type.TOPIC, topic);
        var keep = new AlterConfigOp(new ConfigEntry("retention.ms", "-1"), AlterConfigOp.OpType.SET);
        admin.incrementalAlterConfigs(Map.of(resource, List.of(keep))).all().get();

        for (var codec : CODECS) {
            var settings = settings(Map.of("compression.type", codec));
            try (var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer())) {
                var time = 1000L * (CODECS.indexOf(codec) + 1);
                var record = new ProducerRecord<>(topic, 0, time, codec, "letter ".repeat(100));
                record.headers().add("from", "K.".getBytes());
                producer.send(record).get();
            }
        }

        System.out.println("listed: " + admin.listTopics().names().get().contains(topic));
        var config = admin.describeConfigs(List.of(resource)).all().get().get(resource);
        System.out.println("configured: " + config.get("retention.ms").value());

        System.out.println("by assignment:");
        try (var consumer = consumer(topic, "read_uncommitted")) {
            System.out.println("  " + consumer.partitionsFor(topic));
            consumer.assign(List.of(partition));
            read(consumer);
            System.out.println("at 3 s: " + consumer.offsetsForTimes(Map.of(partition, 3000L)).get(partition));
        }

        System.out.println("by group:");
        try (var consumer = consumer(topic, "read_uncommitted")) {
            consumer.subscribe(List.of(topic));
            read(consumer);
            consumer.commitSync(Map.of(partition, new OffsetAndMetadata(5, Optional.empty(), "read by K.")));
        }
        var committed = admin.listConsumerGroupOffsets(topic).partitionsToOffsetAndMetadata().get();
        System.out.println("committed: " + committed.get(partition));

        System.out.println("by pattern:");
        try (var consumer = consumer(topic + "-pattern", "read_uncommitted")) {
            consumer.subscribe(Pattern.compile("^" + topic + "$"));
            read(consumer);
        }

        System.out.println("by a group whose partitions the broker assigns:");
        // Clients before 3.7 ignore group.protocol and use the classic protocol.
        var settings848 = groupSettings(topic + "-assigned", "read_uncommitted");
        settings848.put("group.protocol", "consumer");
        try (var consumer = new KafkaConsumer<>(settings848, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of(topic));
            read(consumer);
            consumer.commitSync();
            System.out.println("committed: " + consumer.committed(Set.of(partition)).get(partition).offset());
        }

        System.out.println("in transactions:");
        var settings = settings(Map.of("transactional.id", topic));
        try (var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer())) {
            producer.initTransactions();
            for (var commits : List.of(false, true)) {
                producer.beginTransaction();
                producer.send(new ProducerRecord<>(topic, "commits: " + commits)).get();
                var offsets = Map.of(partition, new OffsetAndMetadata(3));
                producer.sendOffsetsToTransaction(offsets, new ConsumerGroupMetadata(topic));
                if (commits) producer.commitTransaction(); else producer.abortTransaction();
            }
        }
        try (var consumer = consumer(topic, "read_committed")) {
            consumer.assign(List.of(partition));
            consumer.seek(partition, CODECS.size());
            ConsumerRecords<String, String> records;
            do {
                records = consumer.poll(Duration.ofSeconds(1));
            } while (records.isEmpty());
            records.forEach(record -> System.out.println("  " + record.offset() + " " + record.value()));
            System.out.println("committed: " + consumer.committed(Set.of(partition)).get(partition));
        }

        admin.deleteTopics(List.of(topic)).all().get();
        admin.close();
        System.out.println("deleted");
    }

    /** Returns the given configs plus the bootstrap servers and the security configs. */
    static Map<String, Object> settings(Map<String, Object> own) {
        var settings = new HashMap<>(own);
        settings.put("bootstrap.servers", bootstrap);
        var user = System.getenv("KAFKA_USER");
        if (user != null) {
            settings.put("security.protocol", "SASL_SSL");
            settings.put("ssl.truststore.type", "PEM");
            settings.put("ssl.truststore.location", System.getenv("KAFKA_CA"));
            settings.put("sasl.mechanism", "SCRAM-SHA-512");
            settings.put("sasl.jaas.config", "org.apache.kafka.common.security.scram.ScramLoginModule required "
                + "username=\"" + user + "\" password=\"" + System.getenv("KAFKA_PASSWORD") + "\";");
        }
        return settings;
    }

    static Map<String, Object> groupSettings(String group, String isolation) {
        return settings(Map.of("group.id", group, "auto.offset.reset", "earliest",
            "enable.auto.commit", false, "isolation.level", isolation));
    }

    static KafkaConsumer<String, String> consumer(String group, String isolation) {
        var settings = groupSettings(group, isolation);
        return new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer());
    }

    /** Prints one record for each codec. */
    static void read(Consumer<String, String> consumer) {
        for (int seen = 0; seen < CODECS.size();) {
            for (var record : consumer.poll(Duration.ofSeconds(1))) {
                System.out.println("  " + record.offset() + " " + record.timestamp() + " " + record.key() + " "
                    + record.value().substring(0, 20) + " "
                    + new String(record.headers().lastHeader("from").value()));
                seen++;
            }
        }
    }
}
