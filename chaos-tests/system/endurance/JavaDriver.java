import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.InvalidRecordException;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** Kafka's Java client as a driver: see sdk/conformance/README.md. Readers run until they are killed. */
public class JavaDriver {
    private static final Duration POLL = Duration.ofSeconds(1);
    private static final StringSerializer WRITER = new StringSerializer();
    private static final StringDeserializer READER = new StringDeserializer();

    public static void main(String[] args) {
        switch (args[0]) {
            case "produce" -> produce(args[1]);
            case "consume" -> consume(args[1], args[2]);
            case "work" -> work(args[1]);
            case "copy" -> {
                while (true) {
                    try {
                        copy(args[1], args[2], args[3], args[4]);
                    } catch (KafkaException error) {
                        // New clients abort the transaction, and resume at the committed offsets.
                        error.printStackTrace();
                    }
                }
            }
            default -> throw new IllegalArgumentException(args[0]);
        }
    }

    private static Map<String, Object> config(Map<String, Object> options) {
        var config = new HashMap<>(options);
        config.put("bootstrap.servers", System.getenv("KAFKA_BOOTSTRAP"));
        config.put("security.protocol", "SASL_SSL");
        config.put("ssl.truststore.type", "PEM");
        config.put("ssl.truststore.location", System.getenv("OTTLA_TLS_CA"));
        config.put("sasl.mechanism", "SCRAM-SHA-256");
        config.put("sasl.jaas.config",
                "org.apache.kafka.common.security.scram.ScramLoginModule required username='%s' password='%s';"
                        .formatted(System.getenv("OTTLA_USER"), System.getenv("OTTLA_PASSWORD")));
        return config;
    }

    private static KafkaConsumer<String, String> member(String topic, String group, boolean commits) {
        var config = config(Map.of("group.id", group, "auto.offset.reset", "earliest", "enable.auto.commit", commits));
        var consumer = new KafkaConsumer<>(config, READER, READER);
        consumer.subscribe(List.of(topic));
        return consumer;
    }

    private static void produce(String topic) {
        try (var producer = new KafkaProducer<>(config(Map.of()), WRITER, WRITER)) {
            new BufferedReader(new InputStreamReader(System.in)).lines().forEach(line -> {
                String[] words = line.split(" ");
                producer.send(new ProducerRecord<>(topic, Integer.valueOf(words[0]), null, words[1]), (meta, error) -> {
                    String result = error == null
                            ? "\"offset\": " + (meta.hasOffset() ? meta.offset() : "null")
                            : "\"error\": \"%s\", \"indefinite\": %b"
                                    .formatted(error.getClass(), !(error instanceof InvalidRecordException));
                    System.out.println("{\"value\": \"%s\", %s}".formatted(words[1], result));
                });
            });
        }
    }

    private static void consume(String topic, String group) {
        var consumer = member(topic, group, true);
        while (true) {
            for (var it : consumer.poll(POLL)) {
                System.out.println("{\"partition\": %d, \"offset\": %d, \"value\": \"%s\"}"
                        .formatted(it.partition(), it.offset(), it.value()));
            }
        }
    }

    private static void copy(String topic, String group, String target, String id) {
        try (var consumer = member(topic, group, false);
                var producer = new KafkaProducer<>(config(Map.of("transactional.id", id)), WRITER, WRITER)) {
            producer.initTransactions();
            while (true) {
                var records = consumer.poll(POLL);
                if (!records.isEmpty()) {
                    producer.beginTransaction();
                    records.forEach(it -> producer.send(new ProducerRecord<>(target, it.partition(), null, it.value())));
                    producer.sendOffsetsToTransaction(records.nextOffsets(), consumer.groupMetadata());
                    producer.commitTransaction();
                }
            }
        }
    }

    private static void work(String queue) {
        var worker = new KafkaShareConsumer<>(config(Map.of("group.id", queue)), READER, READER);
        worker.subscribe(List.of(queue));
        while (true) {
            worker.poll(POLL).forEach(it -> System.out.println("{\"value\": \"%s\"}".formatted(it.value())));
        }
    }
}
