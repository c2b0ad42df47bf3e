import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.io.PrintWriter;
import java.io.Writer;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.net.Socket;
import java.time.Duration;
import java.util.ArrayDeque;
import java.util.Collection;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Queue;
import java.util.Set;
import java.util.concurrent.Future;

import org.apache.kafka.clients.consumer.CloseOptions;
import org.apache.kafka.clients.consumer.ConsumerRebalanceListener;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.clients.producer.RecordMetadata;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/**
 * Executes the calls of the chaos test with Kafka's producer and consumer. tests/src/history/java.rs is the other end.
 *
 * Each connection owns one producer and one consumer. Its first line is "BOOTSTRAP TOPIC PARTITIONS GROUP PROTOCOL
 * REQUEST_TIMEOUT_MS DELIVERY_TIMEOUT_MS [TRANSACTIONAL_ID]", and each further line is a call with its numeric
 * arguments. The reply is one line per event, followed by "ok" or "error MESSAGE". The program exits when its standard
 * input closes.
 */
public final class HistoryClient implements ConsumerRebalanceListener, AutoCloseable {
    private static final Duration POLL_TIMEOUT = Duration.ofMillis(10);

    private final String topic;
    private final Set<TopicPartition> partitions = new HashSet<>();
    private final KafkaProducer<String, String> producer;
    private final KafkaConsumer<String, String> consumer;
    private final Queue<Future<RecordMetadata>> sends = new ArrayDeque<>();
    private final PrintWriter output;

    private HistoryClient(String[] settings, PrintWriter output) {
        this.output = output;
        topic = settings[1];
        for (int partition = 0; partition < Integer.parseInt(settings[2]); partition++) {
            partitions.add(new TopicPartition(topic, partition));
        }
        producer = new KafkaProducer<>(producerConfig(settings), new StringSerializer(), new StringSerializer());
        consumer = new KafkaConsumer<>(consumerConfig(settings), new StringDeserializer(), new StringDeserializer());
    }

    private static Map<String, Object> commonConfig(String[] settings) {
        var config = new HashMap<String, Object>();
        config.put("bootstrap.servers", settings[0]);
        config.put("reconnect.backoff.max.ms", "200");
        // The instances of one process would register the same JMX names.
        config.put("metric.reporters", "");
        return config;
    }

    private static Map<String, Object> producerConfig(String[] settings) {
        var config = commonConfig(settings);
        // Small batches keep several requests of one partition in flight.
        config.put("batch.size", "100");
        config.put("linger.ms", "0");
        config.put("max.block.ms", "10000");
        config.put("request.timeout.ms", settings[5]);
        config.put("delivery.timeout.ms", settings[6]);
        if (settings.length > 7) {
            config.put("transactional.id", settings[7]);
            config.put("transaction.timeout.ms", "10000");
        }
        return config;
    }

    private static Map<String, Object> consumerConfig(String[] settings) {
        var config = commonConfig(settings);
        config.put("group.id", settings[3]);
        config.put("group.protocol", settings[4]);
        config.put("enable.auto.commit", "false");
        config.put("auto.offset.reset", "earliest");
        config.put("isolation.level", "read_committed");
        config.put("default.api.timeout.ms", "10000");
        config.put("max.poll.interval.ms", "30000");
        if (settings[4].equals("classic")) {
            config.put("session.timeout.ms", "6000");
            config.put("heartbeat.interval.ms", "500");
        }
        return config;
    }

    private void execute(String[] call) throws Exception {
        switch (call[0]) {
            case "assign" -> consumer.assign(partitions);
            case "subscribe" -> consumer.subscribe(List.of(topic), this);
            case "send" -> sends.add(producer.send(new ProducerRecord<>(topic, Integer.valueOf(call[1]), null, call[2])));
            case "await-send" -> {
                var metadata = sends.remove().get();
                if (metadata.hasOffset()) {
                    output.println("offset " + metadata.partition() + " " + metadata.offset());
                }
            }
            case "poll" -> consumer.poll(POLL_TIMEOUT).forEach(record ->
                output.println("record " + record.partition() + " " + record.offset() + " " + record.value()));
            case "seek" -> offsets(call).forEach(consumer::seek);
            case "commit-offsets" -> consumer.commitSync(offsets(call));
            case "fetch-offsets" -> consumer.committed(partitions).forEach((partition, committed) -> {
                if (committed != null) {
                    output.println("offset " + partition.partition() + " " + committed.offset());
                }
            });
            case "init" -> producer.initTransactions();
            case "begin" -> producer.beginTransaction();
            case "send-offsets" -> producer.sendOffsetsToTransaction(offsets(call), consumer.groupMetadata());
            case "commit" -> producer.commitTransaction();
            case "abort" -> {
                sends.clear();
                producer.abortTransaction();
            }
            default -> throw new AssertionError("unknown call " + call[0]);
        }
    }

    /** Parses arguments that are pairs of a partition and an offset. */
    private Map<TopicPartition, OffsetAndMetadata> offsets(String[] call) {
        var offsets = new HashMap<TopicPartition, OffsetAndMetadata>();
        for (int i = 1; i < call.length; i += 2) {
            var partition = new TopicPartition(topic, Integer.parseInt(call[i]));
            offsets.put(partition, new OffsetAndMetadata(Long.parseLong(call[i + 1])));
        }
        return offsets;
    }

    @Override
    public void onPartitionsAssigned(Collection<TopicPartition> changed) {
        report("assigned", changed);
    }

    @Override
    public void onPartitionsRevoked(Collection<TopicPartition> changed) {
        report("revoked", changed);
    }

    private void report(String change, Collection<TopicPartition> changed) {
        output.print(change);
        changed.forEach(partition -> output.print(" " + partition.partition()));
        output.println();
    }

    /** Closes the producer as a crash would: it neither finishes its sends nor ends its transaction. */
    @Override
    public void close() {
        try {
            consumer.close(CloseOptions.timeout(Duration.ofSeconds(1)));
        } finally {
            producer.close(Duration.ZERO);
        }
    }

    private static void serve(Socket connection) {
        try (connection) {
            connection.setTcpNoDelay(true);
            var input = new BufferedReader(new InputStreamReader(connection.getInputStream()));
            var output = new PrintWriter(connection.getOutputStream());
            try (var client = new HistoryClient(input.readLine().split(" "), output)) {
                for (String line = input.readLine(); line != null; line = input.readLine()) {
                    try {
                        client.execute(line.split(" "));
                        output.println("ok");
                    } catch (Exception error) {
                        output.println("error " + error.toString().replaceAll("\\s+", " "));
                    }
                    output.flush();
                }
            }
        } catch (IOException error) {
            error.printStackTrace();
        }
    }

    public static void main(String[] arguments) throws IOException {
        // On a busy machine, the first calls would otherwise time out while the JVM loads the classes of the clients.
        var unconnected = "127.0.0.1:1 topic 0 group classic 1000 1000 id".split(" ");
        new HistoryClient(unconnected, new PrintWriter(Writer.nullWriter())).close();

        var listener = new ServerSocket(0, 0, InetAddress.getByName("127.0.0.1"));
        var acceptor = new Thread(() -> {
            try {
                while (true) {
                    var connection = listener.accept();
                    new Thread(() -> serve(connection)).start();
                }
            } catch (IOException error) {
                error.printStackTrace();
                System.exit(1);
            }
        });
        acceptor.start();
        System.out.println("Listening on 127.0.0.1:" + listener.getLocalPort());
        System.in.readAllBytes();
        System.exit(0);
    }
}
