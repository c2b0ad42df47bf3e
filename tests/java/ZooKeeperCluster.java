import java.io.File;
import java.net.InetSocketAddress;
import java.util.ArrayList;
import java.util.Arrays;

import kafka.server.KafkaConfig;
import kafka.server.KafkaServer;
import org.apache.kafka.common.utils.Time;
import org.apache.kafka.common.utils.Utils;
import org.apache.zookeeper.server.ServerCnxnFactory;
import org.apache.zookeeper.server.ZooKeeperServer;

/**
 * Runs ZooKeeper on the loopback interface, and one Kafka broker for each properties file, until standard input ends.
 * They share a JVM, so that the classes are loaded and compiled only once.
 *
 * Run: java -cp 'kafka-3.9.1/*' ZooKeeperCluster.java DIRECTORY PROPERTIES-FILE...
 */
public final class ZooKeeperCluster {
    public static void main(String[] arguments) {
        System.setProperty("org.slf4j.simpleLogger.defaultLogLevel", "warn");
        System.setProperty("zookeeper.forceSync", "no");
        try {
            start(new File(arguments[0]), Arrays.copyOfRange(arguments, 1, arguments.length));
            System.out.println("cluster is ready");
            System.in.readAllBytes();
        } catch (Throwable error) {
            error.printStackTrace();
        }
        Runtime.getRuntime().halt(0);
    }

    private static void start(File directory, String[] files) throws Exception {
        var zooKeeper = ServerCnxnFactory.createFactory(new InetSocketAddress("127.0.0.1", 0), 100);
        // A session lasts at most 20 ticks.
        zooKeeper.startup(new ZooKeeperServer(directory, directory, 6_000));
        var brokers = new ArrayList<KafkaServer>();
        for (String file : files) {
            var config = Utils.loadProps(file);
            config.put("zookeeper.connect", "127.0.0.1:" + zooKeeper.getLocalPort());
            config.put("zookeeper.session.timeout.ms", "120000");
            var broker = new KafkaServer(KafkaConfig.fromProps(config), Time.SYSTEM, scala.Option.empty(), false);
            broker.startup();
            brokers.add(broker);
        }
        while (brokers.stream().anyMatch(broker -> broker.metadataCache().getAliveBrokers().size() < files.length)) {
            Thread.sleep(10);
        }
    }
}
