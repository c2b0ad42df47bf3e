import java.io.PrintWriter;
import java.util.Map;
import java.util.Optional;
import java.util.Random;
import java.util.concurrent.TimeUnit;

import org.apache.kafka.common.MetricName;
import org.apache.kafka.common.metrics.KafkaMetric;
import org.apache.kafka.common.metrics.MetricConfig;
import org.apache.kafka.common.metrics.Metrics;
import org.apache.kafka.common.metrics.Quota;
import org.apache.kafka.common.metrics.QuotaViolationException;
import org.apache.kafka.common.metrics.stats.Rate;
import org.apache.kafka.common.metrics.stats.TokenBucket;
import org.apache.kafka.common.utils.Time;
import org.apache.kafka.server.config.ClientQuotaManagerConfig;
import org.apache.kafka.server.quota.ClientQuotaManager;
import org.apache.kafka.server.quota.QuotaType;
import org.apache.kafka.server.quota.QuotaUtils;

/**
 * Writes the rates and throttle times that Kafka's quota classes compute for random usage histories.
 *
 *   rate SAMPLES SAMPLE_MS LIMIT      then a line for each use: AMOUNT NOW_MS RATE THROTTLE_MS
 *   bucket SAMPLES SAMPLE_MS LIMIT    then a line for each use: AMOUNT NOW_MS TOKENS
 *   quotas SET LIMIT...               the quota that applies to each of four clients, or 0 if none applies
 *
 * To regenerate the file:
 *   java -cp 'target/kafka-libs/*' tests/java/Quotas.java broker/network/quota/src/tests/kafka.txt
 */
public final class Quotas {
    private static final int HISTORIES = 40;
    private static final int USES = 60;

    public static void main(String[] arguments) throws Exception {
        Random random = new Random(15);
        try (PrintWriter out = new PrintWriter(arguments[0], "UTF-8")) {
            for (int history = 0; history < HISTORIES; history++) {
                int samples = history % 2 == 0 ? 11 : 1 + random.nextInt(5);
                int seconds = 1 + random.nextInt(3);
                double limit = 1 + random.nextInt(100_000);
                MetricConfig config = new MetricConfig()
                    .timeWindow(seconds, TimeUnit.SECONDS).samples(samples).quota(new Quota(limit, true));
                String kind = history % 4 == 3 ? "bucket" : "rate";
                out.println(kind + " " + samples + " " + seconds * 1000 + " " + limit);
                long now = 1_000_000 + random.nextInt(1_000_000);
                Rate rate = new Rate();
                TokenBucket bucket = new TokenBucket();
                for (int use = 0; use < USES; use++) {
                    now += nextDelayMs(random);
                    double amount = Math.floor(random.nextDouble() * limit * 4 * seconds);
                    if (kind.equals("bucket")) {
                        bucket.record(config, amount, now);
                        out.println(amount + " " + now + " " + bucket.measure(config, now));
                    } else {
                        rate.record(config, amount, now);
                        double measured = rate.measure(config, now);
                        out.println(amount + " " + now + " " + measured + " " + throttle(rate, config, measured, now));
                    }
                }
            }
            for (int set = 1; set < 1 << ENTITIES.length; set++) {
                out.println("quotas " + set + limits(set));
            }
        }
    }

    /** Pairs of user and client ID. Null means that the entity omits that part, and "" means the default. */
    private static final String[][] ENTITIES = {
        {null, ""}, {null, "c"}, {"", null}, {"", ""}, {"", "c"}, {"u", null}, {"u", ""}, {"u", "c"},
    };

    /** Sets a quota of index + 1 for each entity whose bit is set, and returns the limits of the four clients. */
    private static String limits(int set) {
        ClientQuotaManager manager = new ClientQuotaManager(
            new ClientQuotaManagerConfig(), new Metrics(), QuotaType.PRODUCE, Time.SYSTEM, "quotas");
        for (int index = 0; index < ENTITIES.length; index++) {
            if ((set >> index & 1) == 1) {
                String user = ENTITIES[index][0];
                String client = ENTITIES[index][1];
                manager.updateQuota(
                    Optional.ofNullable(user).map(name -> name.isEmpty()
                        ? ClientQuotaManager.DEFAULT_USER_ENTITY : new ClientQuotaManager.UserEntity(name)),
                    Optional.ofNullable(client).map(name -> name.isEmpty()
                        ? ClientQuotaManager.DEFAULT_USER_CLIENT_ID : new ClientQuotaManager.ClientIdEntity(name)),
                    Optional.of(new Quota(index + 1, true)));
            }
        }
        StringBuilder limits = new StringBuilder();
        for (String[] client : new String[][] {{"u", "c"}, {"u", "d"}, {"v", "c"}, {"v", "d"}}) {
            double limit = manager.quota(client[0], client[1]).bound();
            limits.append(' ').append(limit > ENTITIES.length ? 0 : (int) limit);
        }
        manager.shutdown();
        return limits.toString();
    }

    /** Returns the milliseconds until the next use: usually few, but sometimes enough for the samples to expire. */
    private static long nextDelayMs(Random random) {
        return switch (random.nextInt(10)) {
            case 0 -> 0;
            case 1 -> random.nextInt(40_000);
            default -> random.nextInt(1_500);
        };
    }

    private static long throttle(Rate rate, MetricConfig config, double measured, long now) {
        if (config.quota().acceptable(measured)) {
            return 0;
        }
        MetricName name = new MetricName("rate", "quotas", "", Map.of());
        KafkaMetric metric = new KafkaMetric(new Object(), name, rate, config, Time.SYSTEM);
        return QuotaUtils.throttleTime(new QuotaViolationException(metric, measured, config.quota().bound()), now);
    }
}
