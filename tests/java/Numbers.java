import java.util.concurrent.atomic.AtomicLong;

import org.apache.flink.api.common.eventtime.WatermarkStrategy;
import org.apache.flink.api.common.serialization.SimpleStringSchema;
import org.apache.flink.api.common.typeinfo.Types;
import org.apache.flink.api.connector.source.util.ratelimit.RateLimiterStrategy;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.connector.base.DeliveryGuarantee;
import org.apache.flink.connector.datagen.source.DataGeneratorSource;
import org.apache.flink.connector.datagen.source.GeneratorFunction;
import org.apache.flink.connector.kafka.sink.KafkaRecordSerializationSchema;
import org.apache.flink.connector.kafka.sink.KafkaSink;
import org.apache.flink.connector.kafka.sink.TransactionNamingStrategy;
import org.apache.flink.streaming.api.environment.StreamExecutionEnvironment;

/**
 * A Flink job that writes the numbers from 0 upwards to the topics "INCREMENTING" and "POOLING" exactly once.
 * Each topic is named after the transaction naming strategy of its sink. The job deliberately fails several
 * times, and resumes from its last checkpoint.
 *
 * Run, compiled: java -cp '.:kafka-flink/*' Numbers HOST:PORT COUNT DIRECTORY
 */
public final class Numbers {
    private static final int FAILURES = 5;
    private static final int BETWEEN_FAILURES = 200;
    private static final AtomicLong seen = new AtomicLong();

    private static String text(Long number) {
        long count = seen.incrementAndGet();
        if (count % BETWEEN_FAILURES == 0 && count <= FAILURES * BETWEEN_FAILURES) {
            System.out.println("fails");
            throw new IllegalStateException("on purpose");
        }
        return String.valueOf(number);
    }

    private static KafkaSink<String> sink(String bootstrap, TransactionNamingStrategy strategy) {
        var topic = KafkaRecordSerializationSchema.builder().setTopic(strategy.name());
        return KafkaSink.<String>builder()
            .setBootstrapServers(bootstrap)
            .setDeliveryGuarantee(DeliveryGuarantee.EXACTLY_ONCE)
            .setTransactionNamingStrategy(strategy)
            .setTransactionalIdPrefix(strategy.name())
            // Flink's default of one hour exceeds the broker's transaction.max.timeout.ms.
            .setProperty("transaction.timeout.ms", "60000")
            .setRecordSerializer(topic.setValueSerializationSchema(new SimpleStringSchema()).build())
            .build();
    }

    public static void main(String[] arguments) throws Exception {
        Configuration config = new Configuration();
        config.setString("restart-strategy.type", "fixed-delay");
        config.setString("restart-strategy.fixed-delay.attempts", "1000");
        config.setString("restart-strategy.fixed-delay.delay", "100 ms");
        config.setString("execution.checkpointing.interval", "300 ms");
        config.setString("execution.checkpointing.dir", "file://" + arguments[2]);
        var environment = StreamExecutionEnvironment.getExecutionEnvironment(config);
        environment.setParallelism(1);

        GeneratorFunction<Long, Long> itself = number -> number;
        var source = new DataGeneratorSource<>(
            itself, Long.parseLong(arguments[1]), RateLimiterStrategy.perSecond(200), Types.LONG);
        var numbers = environment.fromSource(source, WatermarkStrategy.noWatermarks(), "numbers")
            .map(Numbers::text).returns(Types.STRING);
        for (var strategy : TransactionNamingStrategy.values()) {
            numbers.sinkTo(sink(arguments[0], strategy)).name(strategy.name());
        }
        environment.execute();
        System.out.println("finished");
        System.out.flush();
        Runtime.getRuntime().halt(0);
    }
}
