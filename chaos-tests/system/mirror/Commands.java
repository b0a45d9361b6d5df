import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.security.MessageDigest;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.HexFormat;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.TimeoutException;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.ListShareGroupOffsetsSpec;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.errors.GroupIdNotFoundException;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/**
 * Runs each input line, `COMMAND BOOTSTRAP TOPIC ARGUMENT...`, with a new Java client. Prints `ok
 * RESULT...` or `error MESSAGE`. All commands except `read` use partition 0.
 */
public final class Commands {
    private static final Duration POLL = Duration.ofMillis(100);
    private static final ByteArrayDeserializer BYTES = new ByteArrayDeserializer();

    private final long deadline = System.nanoTime() + Duration.ofMinutes(1).toNanos();
    private final Map<String, Object> settings = new HashMap<>();
    private final List<String> results = new ArrayList<>();
    private final TopicPartition partition;

    private Commands(String bootstrap, String topic) {
        settings.put("bootstrap.servers", bootstrap);
        settings.put("allow.auto.create.topics", false);
        settings.put("fetch.max.wait.ms", 20);
        partition = new TopicPartition(topic, 0);
    }

    public static void main(String[] unused) {
        new BufferedReader(new InputStreamReader(System.in)).lines().forEach(line -> {
            var words = List.of(line.split(" "));
            var command = new Commands(words.get(1), words.get(2));
            try {
                command.run(words.get(0), words.subList(3, words.size()));
                System.out.println("ok " + String.join(" ", command.results));
            } catch (Exception error) {
                error.printStackTrace();
                System.out.println("error " + error.toString().replace('\n', ' '));
            }
        });
    }

    private void run(String command, List<String> arguments) throws Exception {
        switch (command) {
            case "read" -> read();
            case "write" -> write(arguments);
            case "consume" -> consume(arguments.get(0));
            case "acquire" -> acquire(arguments.get(0));
            default -> administer(command, arguments.get(0), arguments.subList(1, arguments.size()));
        }
    }

    /** Reads committed records until the position in each partition is its end. */
    private void read() throws Exception {
        settings.put("isolation.level", "read_committed");
        settings.put("auto.offset.reset", "none");
        try (var consumer = new KafkaConsumer<>(settings, BYTES, BYTES)) {
            var partitions = consumer.partitionsFor(partition.topic()).stream()
                    .map(info -> new TopicPartition(info.topic(), info.partition())).toList();
            consumer.assign(partitions);
            consumer.seekToBeginning(partitions);
            var ends = consumer.endOffsets(partitions);
            while (partitions.stream().anyMatch(one -> consumer.position(one) < ends.get(one))) {
                checkDeadline();
                for (var record : consumer.poll(POLL)) {
                    results.add(format(record));
                }
            }
        }
    }

    /** Writes with an idempotent producer, and returns the offsets. */
    private void write(List<String> values) throws Exception {
        var text = new StringSerializer();
        try (var producer = new KafkaProducer<>(settings, text, text)) {
            for (var value : values) {
                var record = new ProducerRecord<>(partition.topic(), 0, "key", value);
                results.add("" + producer.send(record).get().offset());
            }
        }
    }

    /** Joins a consumer group, and returns the offsets of the first records. */
    private void consume(String group) throws TimeoutException {
        settings.put("group.id", group);
        settings.put("auto.offset.reset", "none");
        try (var consumer = new KafkaConsumer<>(settings, BYTES, BYTES)) {
            consumer.subscribe(List.of(partition.topic()));
            while (results.isEmpty()) {
                checkDeadline();
                consumer.poll(POLL).forEach(record -> results.add("" + record.offset()));
            }
        }
    }

    /** Joins a share group, and returns the offsets of the first records. */
    private void acquire(String group) throws TimeoutException {
        settings.put("group.id", group);
        try (var consumer = new KafkaShareConsumer<>(settings, BYTES, BYTES)) {
            consumer.subscribe(List.of(partition.topic()));
            while (results.isEmpty()) {
                checkDeadline();
                consumer.poll(POLL).forEach(record -> results.add("" + record.offset()));
            }
        }
    }

    private void administer(String command, String group, List<String> arguments) throws Exception {
        try (var admin = Admin.create(settings)) {
            switch (command) {
                case "commit" -> {
                    var epoch = Optional.of(Integer.valueOf(arguments.get(1)));
                    var offset = new OffsetAndMetadata(Long.parseLong(arguments.get(0)), epoch, arguments.get(2));
                    admin.alterConsumerGroupOffsets(group, Map.of(partition, offset)).all().get();
                }
                case "committed" -> {
                    var offsets = admin.listConsumerGroupOffsets(group).partitionsToOffsetAndMetadata();
                    var found = offsets.get().get(partition);
                    results.add(found == null ? "none" : found.offset() + " " + found.metadata());
                }
                case "set_share_start" -> {
                    var offsets = Map.of(partition, Long.valueOf(arguments.get(0)));
                    admin.alterShareGroupOffsets(group, offsets).all().get();
                }
                case "share_start" -> {
                    var spec = new ListShareGroupOffsetsSpec().topicPartitions(List.of(partition));
                    var offsets = admin.listShareGroupOffsets(Map.of(group, spec)).all().get();
                    var found = offsets.get(group).get(partition);
                    results.add(found == null ? "none" : "" + found.startOffset());
                }
                default -> throw new NoSuchMethodException(command);
            }
        } catch (ExecutionException error) {
            if (!command.equals("share_start") || !(error.getCause() instanceof GroupIdNotFoundException)) {
                throw error;
            }
            results.add("none");
        }
    }

    private void checkDeadline() throws TimeoutException {
        if (System.nanoTime() > deadline) {
            throw new TimeoutException("the consumer is stuck after " + results.size() + " records");
        }
    }

    /** Formats a record as `Record` in clients.py. */
    private static String format(ConsumerRecord<byte[], byte[]> record) throws Exception {
        var headers = new StringBuilder();
        record.headers().forEach(one -> headers.append(one.key() + "=" + hex(one.value()) + ";"));
        var hash = MessageDigest.getInstance("SHA-256");
        var value = record.value() == null ? null : hash.digest(record.value());
        return String.join(",", "" + record.partition(), "" + record.offset(),
                "" + record.timestampType().id, "" + record.timestamp(), hex(record.key()),
                hex(value), "[" + headers + "]");
    }

    private static String hex(byte[] bytes) {
        return bytes == null ? "-" : "x" + HexFormat.of().formatHex(bytes);
    }
}
