import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.time.Duration;
import java.util.Arrays;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutionException;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.AlterConfigOp;
import org.apache.kafka.clients.admin.ConfigEntry;
import org.apache.kafka.clients.admin.NewPartitions;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** The driver for Apache Kafka's client. README.md describes the commands. */
public class MatrixDriver {
    static final String RETENTION = "retention.ms";
    static final BufferedReader input = new BufferedReader(new InputStreamReader(System.in));
    static final Map<String, Object> config = new HashMap<>();

    public static void main(String[] args) throws Exception {
        config.put("bootstrap.servers", args[0]);
        String command = args[1], topic = args[2], argument = args.length > 3 ? args[3] : "";
        String[] login = System.getenv().getOrDefault("KAFKA_LOGIN", "").split(" ");
        if (login.length == 4) {
            String module = login[0].equals("PLAIN") ? "plain.Plain" : "scram.Scram";
            config.put("security.protocol", "SASL_SSL");
            config.put("sasl.mechanism", login[0]);
            config.put("sasl.jaas.config", "org.apache.kafka.common.security." + module
                + "LoginModule required username='%s' password='%s';".formatted(login[1], login[2]));
            config.put("ssl.truststore.type", "PEM");
            config.put("ssl.truststore.location", login[3]);
        }
        switch (command) {
            case "produce" -> produce(topic, argument);
            case "consume" -> consume(topic, argument);
            default -> administer(command, topic, argument);
        }
    }

    static void produce(String topic, String codec) throws Exception {
        config.put("compression.type", codec);
        var strings = new StringSerializer();
        try (var producer = new KafkaProducer<>(config, strings, strings)) {
            for (String line; (line = input.readLine()) != null; ) {
                var futures = Arrays.stream(line.split(" "))
                    .map(word -> producer.send(new ProducerRecord<>(topic, word, word)))
                    .toList();
                try {
                    for (var future : futures) future.get();
                    System.out.println("ok");
                } catch (ExecutionException error) {
                    System.out.println("error " + error.getCause());
                }
            }
        }
    }

    static void consume(String topic, String start) {
        config.put("group.id", topic);
        if (start.equals("earliest")) config.put("auto.offset.reset", start);
        var endOfInput = CompletableFuture.runAsync(() -> input.lines().count());
        var strings = new StringDeserializer();
        try (var consumer = new KafkaConsumer<>(config, strings, strings)) {
            consumer.subscribe(List.of(topic));
            while (!endOfInput.isDone()) {
                consumer.poll(Duration.ofMillis(200)).forEach(it -> System.out.println(it.value()));
            }
        }
    }

    static void administer(String command, String topic, String argument) throws Exception {
        var resource = new ConfigResource(ConfigResource.Type.TOPIC, topic);
        try (var admin = Admin.create(config)) {
            switch (command) {
                case "reset" -> {
                    var offsets = Map.of(new TopicPartition(topic, 0), new OffsetAndMetadata(0));
                    admin.alterConsumerGroupOffsets(topic, offsets).all().get();
                }
                case "create" ->
                    admin.createTopics(List.of(new NewTopic(topic, 2, (short) 3))).all().get();
                case "grow" ->
                    admin.createPartitions(Map.of(topic, NewPartitions.increaseTo(3))).all().get();
                case "alter" -> {
                    var entry = new ConfigEntry(RETENTION, argument);
                    var change = new AlterConfigOp(entry, AlterConfigOp.OpType.SET);
                    admin.incrementalAlterConfigs(Map.of(resource, List.of(change))).all().get();
                }
                case "describe" -> {
                    var configs = admin.describeConfigs(List.of(resource)).all().get();
                    System.out.println(configs.get(resource).get(RETENTION).value());
                }
                case "list" -> admin.listTopics().names().get().forEach(System.out::println);
                case "delete" -> admin.deleteTopics(List.of(topic)).all().get();
                default -> throw new IllegalArgumentException("unknown command " + command);
            }
        }
    }
}
