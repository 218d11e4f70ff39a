import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.StreamsConfig;

/** Counts numbers by their last digit with exactly_once_v2. For each number it writes "NUMBER COUNT". */
public final class StreamsCounter {
    private StreamsCounter() {}

    private static int count(String value) {
        return Integer.parseInt(value.split(" ")[1]);
    }

    /** The counts of each digit must be 1, 2, 3 ...: otherwise the store has missed a number or kept an aborted one. */
    static void verify(List<ConsumerRecord<String, String>> records) {
        Map<String, Integer> counts = new HashMap<>();
        for (var record : records) {
            Harness.expectEqual(count(record.value()), counts.merge(record.key(), 1, Integer::sum), "the count in " + record.value());
        }
    }

    private static Properties settings(String bootstrap, String application, String directory) {
        Properties settings = new Properties();
        settings.putAll(Harness.connection(bootstrap));
        settings.put(StreamsConfig.APPLICATION_ID_CONFIG, application);
        settings.put(StreamsConfig.PROCESSING_GUARANTEE_CONFIG, StreamsConfig.EXACTLY_ONCE_V2);
        settings.put(StreamsConfig.DEFAULT_KEY_SERDE_CLASS_CONFIG, Serdes.StringSerde.class);
        settings.put(StreamsConfig.DEFAULT_VALUE_SERDE_CLASS_CONFIG, Serdes.StringSerde.class);
        settings.put(StreamsConfig.STATE_DIR_CONFIG, directory);
        // Each count is written, and transactions are open most of the time.
        settings.put(StreamsConfig.STATESTORE_CACHE_MAX_BYTES_CONFIG, 0);
        settings.put(StreamsConfig.COMMIT_INTERVAL_MS_CONFIG, 1000);
        // The next process takes the place of a killed one without waiting for its session to end.
        settings.put(StreamsConfig.mainConsumerPrefix("group.instance.id"), "counter");
        return settings;
    }

    /** arguments: bootstrap, input topic, output topic, state directory. */
    public static void main(String[] arguments) {
        StreamsBuilder builder = new StreamsBuilder();
        builder.<String, String>stream(arguments[1])
            .groupBy((key, number) -> number.substring(number.length() - 1))
            .aggregate(() -> "none 0", (digit, number, before) -> number + " " + (count(before) + 1))
            .toStream()
            .to(arguments[2]);
        KafkaStreams streams = new KafkaStreams(builder.build(), settings(arguments[0], arguments[2] + "-counter", arguments[3]));
        streams.setUncaughtExceptionHandler(error -> {
            error.printStackTrace();
            Runtime.getRuntime().halt(1);
            return null;
        });
        streams.start();
    }
}
