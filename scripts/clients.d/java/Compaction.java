import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;

/** What the checks of applications need to see their state compacted, and to put it to the test. */
final class Compaction {
    private static final int CANNOT_RENEW = 3;

    private Compaction() {}

    /** All records of a topic. */
    static List<ConsumerRecord<String, String>> read(String bootstrap, String topic) throws Exception {
        List<ConsumerRecord<String, String>> records = new ArrayList<>();
        try (var consumer = new KafkaConsumer<>(Harness.connection(bootstrap), new StringDeserializer(), new StringDeserializer())) {
            var partitions = consumer.partitionsFor(topic).stream().map(one -> new TopicPartition(topic, one.partition())).toList();
            consumer.assign(partitions);
            consumer.seekToBeginning(partitions);
            Map<TopicPartition, Long> ends = consumer.endOffsets(partitions);
            Harness.waitUntil("the end of " + topic, () -> {
                consumer.poll(Duration.ofMillis(100)).forEach(records::add);
                return partitions.stream().allMatch(one -> consumer.position(one) >= ends.get(one));
            });
        }
        return records;
    }

    /** Waits until compaction has removed a record of the topic. */
    static void awaitGap(String bootstrap, String topic) throws Exception {
        Harness.waitUntil("the compaction of " + topic, () -> {
            var records = read(bootstrap, topic);
            return records.stream().anyMatch(one -> one.offset() >= records.stream().filter(other -> other.partition() == one.partition()).count());
        });
    }

    /** Skips the check unless the cluster is Helix, and was started for it. */
    static void needOwnCluster() throws Exception {
        if (System.getenv().getOrDefault("HELIX_CLIENTS_CONTROL", "").isEmpty() || control("may-renew").waitFor() == CANNOT_RENEW) {
            throw new UnsupportedOperationException("no cluster of Helix whose disks may be replaced");
        }
    }

    /** Restarts all nodes and replaces all disks, one after the other. Repeats the work meanwhile, and at least once. */
    static void renewNodesDuring(Harness.Body work) throws Exception {
        Process renewal = control("renew");
        do {
            work.run();
        } while (renewal.isAlive());
        Harness.expectEqual(renewal.exitValue(), 0, "the status of the renewal");
    }

    private static Process control(String command) throws Exception {
        ProcessBuilder builder = new ProcessBuilder(System.getenv("HELIX_CLIENTS_CONTROL"), command);
        return builder.redirectOutput(ProcessBuilder.Redirect.DISCARD).redirectError(ProcessBuilder.Redirect.INHERIT).start();
    }
}
