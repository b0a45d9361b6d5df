import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.lang.reflect.Field;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Collection;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Properties;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.ConsumerGroupMetadata;
import org.apache.kafka.clients.consumer.ConsumerRebalanceListener;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.clients.producer.RecordMetadata;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.errors.TimeoutException;
import org.apache.kafka.common.quota.ClientQuotaAlteration;
import org.apache.kafka.common.quota.ClientQuotaEntity;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** Makes the calls that it reads from stdin with the Java client. See clients.py. */
public final class Driver {
    private static final Map<String, Handle> HANDLES = new ConcurrentHashMap<>();

    private Driver() {}

    private interface Handle {
        void call(String method, List<String> arguments, List<String> results) throws Exception;
    }

    public static void main(String[] unused) {
        var threads = Executors.newCachedThreadPool();
        new BufferedReader(new InputStreamReader(System.in)).lines().forEach(line ->
                threads.execute(() -> System.out.println(respond(List.of(line.split(" "))))));
        System.exit(0);
    }

    private static String respond(List<String> request) {
        var name = request.get(0);
        var arguments = request.subList(2, request.size());
        var results = new ArrayList<>(List.of(name, "ok"));
        try {
            switch (request.get(1)) {
                case "producer" -> HANDLES.put(name, new ProducerHandle(settings(arguments)));
                case "consumer" -> HANDLES.put(name, new ConsumerHandle(settings(arguments)));
                case "admin" -> HANDLES.put(name, new AdminHandle(settings(arguments)));
                default -> HANDLES.get(name).call(request.get(1), arguments, results);
            }
            return String.join(" ", results);
        } catch (Exception | LinkageError error) {
            var status = error instanceof TimeoutException ? "retriable" : "error";
            Throwable cause = error;
            while (cause.getCause() != null) {
                cause = cause.getCause();
            }
            var message = String.valueOf(cause.getMessage()).replace('\n', ' ');
            return String.join(" ", name, status, cause.getClass().getSimpleName(), message);
        }
    }

    private static Properties settings(List<String> arguments) {
        var settings = new Properties();
        arguments.forEach(pair -> settings.put(pair.split("=")[0], pair.split("=")[1]));
        return settings;
    }

    private static final class ProducerHandle implements Handle {
        private final KafkaProducer<String, String> producer;
        private final List<Future<RecordMetadata>> enqueued = new ArrayList<>();

        ProducerHandle(Properties settings) {
            producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer());
        }

        @Override
        public void call(String method, List<String> arguments, List<String> results)
                throws Exception {
            switch (method) {
                case "connect" -> producer.partitionsFor(arguments.get(0));
                case "init" -> producer.initTransactions();
                case "begin" -> producer.beginTransaction();
                case "send" -> {
                    for (var future : enqueue(arguments)) {
                        future.get();
                    }
                }
                case "enqueue" -> enqueued.addAll(enqueue(arguments));
                case "enqueued_offsets" -> {
                    for (var future : enqueued) {
                        results.add("" + future.get().offset());
                    }
                }
                case "send_offsets" -> {
                    var source = (ConsumerHandle) HANDLES.get(arguments.get(0));
                    var offsets = source.offsets(arguments.subList(1, arguments.size()));
                    producer.sendOffsetsToTransaction(offsets, source.metadata);
                }
                case "commit" -> producer.commitTransaction();
                case "abort" -> producer.abortTransaction();
                case "resume" ->
                        resume(Long.parseLong(arguments.get(0)), Short.parseShort(arguments.get(1)));
                case "close" -> producer.close(Duration.ZERO);
                default -> throw new NoSuchMethodException(method);
            }
        }

        private List<Future<RecordMetadata>> enqueue(List<String> arguments) {
            var topic = arguments.get(0);
            var sent = new ArrayList<Future<RecordMetadata>>();
            for (var record : arguments.subList(1, arguments.size())) {
                var parts = record.split(":");
                var partition = Integer.valueOf(parts[0]);
                sent.add(producer.send(new ProducerRecord<>(topic, partition, "key", parts[1])));
            }
            return sent;
        }

        /** Adopts an open transaction without InitProducerId, as Flink's committer does. */
        private void resume(long id, short epoch) throws ReflectiveOperationException {
            var manager = field(producer, "transactionManager").get(producer);
            var identity = field(manager, "producerIdAndEpoch");
            var constructor = identity.getType().getConstructor(long.class, short.class);
            identity.set(manager, constructor.newInstance(id, epoch));
            field(manager, "transactionStarted").set(manager, true);
            var state = field(manager, "currentState");
            for (var constant : state.getType().getEnumConstants()) {
                if (constant.toString().equals("IN_TRANSACTION")) {
                    state.set(manager, constant);
                }
            }
        }

        private static Field field(Object owner, String name) throws NoSuchFieldException {
            var field = owner.getClass().getDeclaredField(name);
            field.setAccessible(true);
            return field;
        }
    }

    private static final class ConsumerHandle implements Handle, ConsumerRebalanceListener {
        private final KafkaConsumer<String, String> consumer;
        private final List<String> rebalances = new ArrayList<>();
        private String topic;
        private ConsumerGroupMetadata metadata;

        ConsumerHandle(Properties settings) {
            var text = new StringDeserializer();
            consumer = new KafkaConsumer<>(settings, text, text);
        }

        @Override
        public void call(String method, List<String> arguments, List<String> results)
                throws Exception {
            switch (method) {
                case "subscribe" -> {
                    topic = arguments.get(0);
                    consumer.subscribe(arguments, this);
                }
                case "poll" -> consumer.poll(Duration.ofMillis(500)).forEach(record ->
                        results.add(record.partition() + ":" + record.offset() + ":" + record.value()));
                case "save_metadata" -> metadata = consumer.groupMetadata();
                case "seek" -> offsets(arguments).forEach(consumer::seek);
                case "commit" -> consumer.commitSync(offsets(arguments));
                case "assignment" ->
                        consumer.assignment().forEach(one -> results.add("" + one.partition()));
                case "rebalances" -> results.addAll(rebalances);
                case "close" -> consumer.close();
                default -> throw new NoSuchMethodException(method);
            }
        }

        Map<TopicPartition, OffsetAndMetadata> offsets(List<String> pairs) {
            var offsets = new HashMap<TopicPartition, OffsetAndMetadata>();
            for (var pair : pairs) {
                var parts = pair.split(":");
                var partition = new TopicPartition(topic, Integer.parseInt(parts[0]));
                offsets.put(partition, new OffsetAndMetadata(Long.parseLong(parts[1])));
            }
            return offsets;
        }

        @Override
        public void onPartitionsAssigned(Collection<TopicPartition> partitions) {
            rebalances.add("assigned");
        }

        @Override
        public void onPartitionsRevoked(Collection<TopicPartition> partitions) {
            rebalances.add("revoked");
        }
    }

    private static final class AdminHandle implements Handle {
        private final Admin admin;

        AdminHandle(Properties settings) {
            admin = Admin.create(settings);
        }

        @Override
        public void call(String method, List<String> arguments, List<String> results)
                throws Exception {
            var name = arguments.get(0);
            switch (method) {
                case "create_topic" -> {
                    var partitions = Optional.of(Integer.valueOf(arguments.get(1)));
                    var topic = new NewTopic(name, partitions, Optional.empty());
                    admin.createTopics(List.of(topic)).all().get();
                }
                case "delete_topic" -> admin.deleteTopics(arguments).all().get();
                case "limit_fetches" -> {
                    var client = new ClientQuotaEntity(Map.of(ClientQuotaEntity.CLIENT_ID, name));
                    var rate = Double.valueOf(arguments.get(1));
                    var limit = List.of(new ClientQuotaAlteration.Op("consumer_byte_rate", rate));
                    var change = new ClientQuotaAlteration(client, limit);
                    admin.alterClientQuotas(List.of(change)).all().get();
                }
                case "leaders" -> admin.describeTopics(arguments).allTopicNames().get().get(name)
                        .partitions().forEach(one -> results.add(one.leader().idString()));
                case "group_coordinator" -> results.add(admin.describeConsumerGroups(arguments)
                        .all().get().get(name).coordinator().idString());
                case "transaction" -> {
                    var found = admin.describeTransactions(arguments).description(name).get();
                    results.add("" + found.coordinatorId());
                    results.add("" + found.state());
                    results.add("" + found.producerId());
                    results.add("" + found.producerEpoch());
                }
                default -> throw new NoSuchMethodException(method);
            }
        }
    }
}
