import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Comparator;
import java.util.HashMap;
import java.util.Map;
import java.util.Optional;
import java.util.Properties;
import org.apache.flink.api.common.eventtime.WatermarkStrategy;
import org.apache.flink.api.common.serialization.SimpleStringSchema;
import org.apache.flink.api.common.typeinfo.Types;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.connector.base.DeliveryGuarantee;
import org.apache.flink.connector.kafka.sink.KafkaRecordSerializationSchema;
import org.apache.flink.connector.kafka.sink.KafkaSink;
import org.apache.flink.connector.kafka.sink.TransactionNamingStrategy;
import org.apache.flink.connector.kafka.source.KafkaSource;
import org.apache.flink.streaming.api.environment.StreamExecutionEnvironment;

/** Copies a topic exactly once, with two subtasks in an embedded cluster of Flink. */
public final class FlinkJob {
    private FlinkJob() {}

    private static Configuration configuration(Path directory) throws IOException {
        Map<String, String> settings = new HashMap<>(Map.of(
            "parallelism.default", "2",
            "execution.checkpointing.interval", "1 s",
            "execution.checkpointing.dir", directory.toUri().toString(),
            "execution.checkpointing.externalized-checkpoint-retention", "RETAIN_ON_CANCELLATION",
            // A failure ends the process, so that it is noticed.
            "restart-strategy.type", "none",
            "jobmanager.bind-host", "127.0.0.1",
            "taskmanager.bind-host", "127.0.0.1",
            "rest.bind-address", "127.0.0.1"));
        newestCheckpoint(directory).ifPresent(newest -> settings.put("execution.state-recovery.path", newest.toUri().toString()));
        return Configuration.fromMap(settings);
    }

    /** A complete checkpoint is a directory JOB/chk-ID with a file _metadata. Ids keep rising in a restored job. */
    private static Optional<Path> newestCheckpoint(Path directory) throws IOException {
        try (var files = Files.find(directory, 3, (file, attributes) -> file.endsWith("_metadata"))) {
            return files.map(Path::getParent).max(Comparator.comparingLong(FlinkJob::checkpointId));
        }
    }

    private static long checkpointId(Path checkpoint) {
        return Long.parseLong(checkpoint.getFileName().toString().substring("chk-".length()));
    }

    private static KafkaSink<String> sink(Properties connection, String topic, String naming, String timeoutMs) {
        var sink = KafkaSink.<String>builder()
            .setKafkaProducerConfig(connection)
            .setRecordSerializer(KafkaRecordSerializationSchema.builder()
                .setTopic(topic)
                .setKeySerializationSchema(new SimpleStringSchema())
                .setValueSerializationSchema(new SimpleStringSchema())
                .build())
            .setDeliveryGuarantee(DeliveryGuarantee.EXACTLY_ONCE)
            .setTransactionalIdPrefix(topic)
            .setTransactionNamingStrategy(TransactionNamingStrategy.valueOf(naming));
        return timeoutMs.equals("default") ? sink.build() : sink.setProperty("transaction.timeout.ms", timeoutMs).build();
    }

    /** arguments: bootstrap, input topic, output topic, directory, naming strategy, timeout in ms or "default". */
    public static void main(String[] arguments) throws Exception {
        Properties connection = new Properties();
        connection.putAll(Harness.connection(arguments[0]));
        var source = KafkaSource.<String>builder()
            .setProperties(connection)
            .setTopics(arguments[1])
            .setValueOnlyDeserializer(new SimpleStringSchema())
            .build();
        var environment = StreamExecutionEnvironment.getExecutionEnvironment(configuration(Path.of(arguments[3])));
        environment.fromSource(source, WatermarkStrategy.noWatermarks(), "input")
            .transform("pause", Types.STRING, new Pause(arguments[3]))
            .sinkTo(sink(connection, arguments[2], arguments[4], arguments[5]));
        environment.execute();
    }
}
