import java.time.Duration;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;
import org.testcontainers.kafka.ConfluentKafkaContainer;
import org.testcontainers.kafka.KafkaContainer;
import org.testcontainers.utility.DockerImageName;

/** Starts the image with each Kafka container class of Testcontainers, and produces and consumes a record. */
public class Modules {
    @SuppressWarnings("deprecation")
    public static void main(String[] args) throws Exception {
        var image = DockerImageName.parse(args[0]);
        try (var kafka = new KafkaContainer(image.asCompatibleSubstituteFor("apache/kafka"))) {
            kafka.start();
            roundTrip("KafkaContainer", kafka.getBootstrapServers());
        }
        var confluent = image.asCompatibleSubstituteFor("confluentinc/cp-kafka");
        try (var kafka = new ConfluentKafkaContainer(confluent)) {
            kafka.start();
            roundTrip("ConfluentKafkaContainer", kafka.getBootstrapServers());
        }
        try (var kafka = new org.testcontainers.containers.KafkaContainer(confluent)) {
            kafka.start();
            roundTrip("the deprecated KafkaContainer", kafka.getBootstrapServers());
        }
    }

    static void roundTrip(String name, String servers) throws Exception {
        Map<String, Object> config = Map.of("bootstrap.servers", servers, "group.id", "readers", "auto.offset.reset", "earliest");
        try (var producer = new KafkaProducer<>(config, new StringSerializer(), new StringSerializer())) {
            producer.send(new ProducerRecord<>("greetings", "hello")).get();
        }
        try (var consumer = new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of("greetings"));
            String value = consumer.poll(Duration.ofSeconds(60)).iterator().next().value();
            if (!value.equals("hello")) throw new AssertionError(name + " returned " + value);
        }
        System.out.println(name + " passed");
    }
}
