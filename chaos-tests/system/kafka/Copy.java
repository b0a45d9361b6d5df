import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.time.Duration;
import java.util.HashMap;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.atomic.AtomicBoolean;
import org.apache.flink.api.common.eventtime.WatermarkStrategy;
import org.apache.flink.api.common.serialization.SimpleStringSchema;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.connector.base.DeliveryGuarantee;
import org.apache.flink.connector.kafka.sink.KafkaRecordSerializationSchema;
import org.apache.flink.connector.kafka.sink.KafkaSink;
import org.apache.flink.connector.kafka.sink.TransactionNamingStrategy;
import org.apache.flink.connector.kafka.source.KafkaSource;
import org.apache.flink.core.execution.SavepointFormatType;
import org.apache.flink.runtime.jobgraph.JobGraph;
import org.apache.flink.runtime.jobgraph.SavepointRestoreSettings;
import org.apache.flink.runtime.minicluster.MiniCluster;
import org.apache.flink.runtime.minicluster.MiniClusterConfiguration;
import org.apache.flink.streaming.api.environment.StreamExecutionEnvironment;

/**
 * Copies the topic `input` to `output` exactly once, in a Flink mini cluster.
 *
 * <p>Arguments: BOOTSTRAP DIRECTORY NAMING_STRATEGY TRANSACTION_TIMEOUT_MS [SAVEPOINT]. Reads
 * commands from standard input, and prints a line for each. Exits if the job ends.
 */
public final class Copy {
    private static final int PARALLELISM = 2;
    private static final AtomicBoolean failNextRecord = new AtomicBoolean();

    public static void main(String[] arguments) {
        // Flink's threads would keep the process alive.
        try {
            run(arguments);
        } catch (Throwable error) {
            error.printStackTrace();
        }
        System.exit(1);
    }

    private static void run(String[] arguments) throws Exception {
        var directory = "file://" + arguments[1];
        var options = new HashMap<String, String>();
        options.put("execution.checkpointing.dir", directory);
        options.put("io.tmp.dirs", arguments[1]);
        // Only the `fail` command may cost a restart.
        options.put("restart-strategy.type", "fixed-delay");
        options.put("restart-strategy.fixed-delay.attempts", "1");
        for (var host : new String[] {"jobmanager.bind-host", "jobmanager.rpc.address",
                "taskmanager.bind-host", "taskmanager.host", "rest.bind-address", "rest.address"}) {
            options.put(host, "127.0.0.1");
        }
        var configuration = Configuration.fromMap(options);

        var naming = TransactionNamingStrategy.valueOf(arguments[2]);
        var job = job(configuration, arguments[0], naming, arguments[3]);
        if (arguments.length > 4) {
            job.setSavepointRestoreSettings(SavepointRestoreSettings.forPath(arguments[4]));
        }
        var cluster = new MiniCluster(new MiniClusterConfiguration.Builder()
                .setConfiguration(configuration)
                .setNumSlotsPerTaskManager(PARALLELISM)
                .withRandomPorts()
                .build());
        cluster.start();
        var id = cluster.submitJob(job).get().getJobID();
        cluster.requestJobResult(id).whenCompleteAsync((result, error) -> System.exit(1));

        var commands = new BufferedReader(new InputStreamReader(System.in));
        for (String command; (command = commands.readLine()) != null; ) {
            System.out.println(switch (command) {
                case "checkpoint" -> path(cluster.triggerCheckpoint(id));
                case "savepoint" -> path(
                        cluster.triggerSavepoint(id, directory, false, SavepointFormatType.DEFAULT));
                case "fail" -> failNextRecord.getAndSet(true);
                default -> throw new IllegalArgumentException(command);
            });
        }
    }

    /** Returns the snapshot's path, or "" if it failed, as it does while a task starts. */
    private static String path(CompletableFuture<String> snapshot) throws InterruptedException {
        try {
            return snapshot.get();
        } catch (ExecutionException error) {
            System.err.println("no snapshot: " + error.getMessage());
            return "";
        }
    }

    private static JobGraph job(Configuration configuration, String bootstrap,
            TransactionNamingStrategy naming, String timeoutMs) {
        var source = KafkaSource.<String>builder()
                .setBootstrapServers(bootstrap)
                .setTopics("input")
                .setGroupId("copy")
                .setValueOnlyDeserializer(new SimpleStringSchema())
                .build();
        var sink = KafkaSink.<String>builder()
                .setBootstrapServers(bootstrap)
                .setRecordSerializer(KafkaRecordSerializationSchema.<String>builder()
                        .setTopic("output")
                        // The keys spread each transaction over all partitions.
                        .setKeySerializationSchema(new SimpleStringSchema())
                        .setValueSerializationSchema(new SimpleStringSchema())
                        .build())
                .setDeliveryGuarantee(DeliveryGuarantee.EXACTLY_ONCE)
                .setTransactionalIdPrefix("copy")
                .setTransactionNamingStrategy(naming)
                .setProperty("transaction.timeout.ms", timeoutMs)
                .build();

        var environment = new StreamExecutionEnvironment(configuration);
        environment.setParallelism(PARALLELISM);
        // The test triggers every checkpoint, so that it knows which transactions are open.
        environment.enableCheckpointing(Duration.ofDays(365).toMillis());
        environment.fromSource(source, WatermarkStrategy.noWatermarks(), "input")
                .map(Copy::forward)
                .sinkTo(sink);
        return environment.getStreamGraph().getJobGraph();
    }

    private static String forward(String value) {
        if (failNextRecord.getAndSet(false)) {
            throw new IllegalStateException("the test requested this failure");
        }
        return value;
    }
}
