import org.apache.flink.api.common.eventtime.WatermarkStrategy;
import org.apache.flink.api.common.serialization.SimpleStringSchema;
import org.apache.flink.connector.base.DeliveryGuarantee;
import org.apache.flink.connector.kafka.sink.KafkaRecordSerializationSchema;
import org.apache.flink.connector.kafka.sink.KafkaSink;
import org.apache.flink.connector.kafka.source.KafkaSource;
import org.apache.flink.connector.kafka.source.enumerator.initializer.OffsetsInitializer;
import org.apache.flink.streaming.api.environment.StreamExecutionEnvironment;
import org.apache.kafka.clients.consumer.OffsetResetStrategy;

/**
 * A Flink job that copies the topic "lines" to "copies" exactly once, with a checkpoint every minute.
 *
 * Run, compiled: java -cp '.:kafka-flink/*' Pipeline HOST:PORT
 */
public final class Pipeline {
    public static void main(String[] arguments) throws Exception {
        var source = KafkaSource.<String>builder()
            .setBootstrapServers(arguments[0])
            .setTopics("lines")
            .setGroupId("flink")
            .setStartingOffsets(OffsetsInitializer.committedOffsets(OffsetResetStrategy.EARLIEST))
            .setValueOnlyDeserializer(new SimpleStringSchema())
            .build();
        var topic = KafkaRecordSerializationSchema.builder().setTopic("copies");
        var sink = KafkaSink.<String>builder()
            .setBootstrapServers(arguments[0])
            .setDeliveryGuarantee(DeliveryGuarantee.EXACTLY_ONCE)
            .setTransactionalIdPrefix("flink")
            // Flink's default of one hour exceeds the broker's transaction.max.timeout.ms.
            .setProperty("transaction.timeout.ms", "900000")
            .setRecordSerializer(topic.setValueSerializationSchema(new SimpleStringSchema()).build())
            .build();
        var environment = StreamExecutionEnvironment.getExecutionEnvironment();
        environment.setParallelism(1).enableCheckpointing(60_000);
        environment.fromSource(source, WatermarkStrategy.noWatermarks(), "lines").sinkTo(sink);
        environment.execute();
    }
}
