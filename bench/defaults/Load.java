import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Locale;
import java.util.Map;
import java.util.Random;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.locks.LockSupport;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/**
 * Kafka's Java client with default settings. It runs one load per input line, so that the JVM stays
 * warm.
 *
 * <p>Input: bootstrap, topic, producers, records per second (0: unlimited), seconds, whether to
 * consume. Output: records sent, records completed, seconds, p50 and p99 in milliseconds.
 */
public class Load {
    private static final long SECOND = 1_000_000_000L;
    private static final long DRAIN_TIMEOUT = 60 * SECOND;
    private static final long[] LATENCIES = new long[8_000_000];

    private final Map<String, Object> config;
    private final String topic;
    private final AtomicInteger completed = new AtomicInteger();
    private final AtomicInteger failed = new AtomicInteger();
    private final AtomicBoolean stopped = new AtomicBoolean();

    private Load(String bootstrap, String topic) {
        this.config = Map.of("bootstrap.servers", bootstrap);
        this.topic = topic;
    }

    public static void main(String[] args) throws Exception {
        var lines = new BufferedReader(new InputStreamReader(System.in));
        for (String line; (line = lines.readLine()) != null; ) {
            String[] words = line.split(" ");
            int[] numbers = Arrays.stream(words, 2, 6).mapToInt(Integer::parseInt).toArray();
            new Load(words[0], words[1]).run(numbers[0], numbers[1], numbers[2], numbers[3] == 1);
        }
    }

    /** Latency counts from when a record was due, which is its key. */
    private void complete(long due) {
        LATENCIES[completed.getAndIncrement()] = System.nanoTime() - due;
    }

    private Thread startConsumer() {
        var consumer = new KafkaConsumer<>(config, new StringDeserializer(), new ByteArrayDeserializer());
        var partitions = consumer.partitionsFor(topic).stream()
                .map(info -> new TopicPartition(topic, info.partition())).toList();
        consumer.assign(partitions);
        consumer.seekToEnd(partitions);
        partitions.forEach(consumer::position);
        var thread = new Thread(() -> {
            while (!stopped.get()) {
                consumer.poll(Duration.ofMillis(100)).forEach(record -> complete(Long.parseLong(record.key())));
            }
            consumer.close();
        });
        thread.start();
        return thread;
    }

    private void run(int count, int rate, int seconds, boolean consumes) throws Exception {
        byte[] value = new byte[1024];
        new Random(1).nextBytes(value);
        var producers = new ArrayList<KafkaProducer<String, byte[]>>();
        for (int i = 0; i < count; i++) {
            producers.add(new KafkaProducer<>(config, new StringSerializer(), new ByteArraySerializer()));
            producers.get(i).send(new ProducerRecord<>(topic, "0", value)).get();
        }
        Thread consumer = consumes ? startConsumer() : null;
        long start = System.nanoTime();
        long end = start + seconds * SECOND;
        int sent = 0;
        for (; System.nanoTime() < end && sent < LATENCIES.length; sent++) {
            long due = rate == 0 ? System.nanoTime() : start + sent * SECOND / rate;
            while (due > System.nanoTime()) {
                LockSupport.parkNanos(due - System.nanoTime());
            }
            producers.get(sent % count).send(new ProducerRecord<>(topic, Long.toString(due), value), (meta, error) -> {
                if (error != null) {
                    failed.incrementAndGet();
                } else if (!consumes) {
                    complete(due);
                }
            });
        }
        producers.forEach(KafkaProducer::flush);
        while (completed.get() + failed.get() < sent && System.nanoTime() < end + DRAIN_TIMEOUT) {
            Thread.sleep(5);
        }
        double elapsed = (double) (System.nanoTime() - start) / SECOND;
        stopped.set(true);
        if (consumer != null) {
            consumer.join();
        }
        producers.forEach(KafkaProducer::close);
        int done = completed.get();
        Arrays.sort(LATENCIES, 0, done);
        System.out.printf(Locale.ROOT, "%d %d %f %f %f%n",
                sent, done, elapsed, LATENCIES[done / 2] / 1e6, LATENCIES[(int) (done * 0.99)] / 1e6);
    }
}
