import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.ExecutionException;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.NewPartitionReassignment;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.ElectionType;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringSerializer;

/** Gives a topic of one partition a past that is hard to mirror. */
public final class History {
    private History() {}

    private static void elect(Admin admin, TopicPartition partition, List<Integer> replicas) throws Exception {
        admin.alterPartitionReassignments(Map.of(partition, Optional.of(new NewPartitionReassignment(replicas)))).all().get();
        Harness.waitUntil("another leader", () -> {
            try {
                admin.electLeaders(ElectionType.PREFERRED, Set.of(partition)).partitions().get();
                var leader = admin.describeTopics(List.of(partition.topic())).allTopicNames().get().get(partition.topic()).partitions().get(0).leader();
                return leader != null && leader.id() == replicas.get(0);
            } catch (ExecutionException notYet) {
                return false;
            }
        });
    }

    /** arguments: bootstrap, topic, elections, aborted kilobytes, first number, last number. */
    public static void main(String[] arguments) throws Exception {
        String topic = arguments[1];
        Map<String, Object> settings = Harness.connection(arguments[0]);
        try (Admin admin = Admin.create(settings)) {
            for (int turn = 0; turn < Integer.parseInt(arguments[2]); turn++) {
                elect(admin, new TopicPartition(topic, 0), List.of(1 + turn % 2, 2 - turn % 2, 3));
            }
        }
        settings.put("transactional.id", topic);
        try (var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer())) {
            producer.initTransactions();
            producer.beginTransaction();
            for (int count = 0; count < Integer.parseInt(arguments[3]); count++) {
                producer.send(new ProducerRecord<>(topic, "aborted", "x".repeat(1000)));
            }
            producer.flush();
            producer.abortTransaction();
            producer.beginTransaction();
            for (int number = Integer.parseInt(arguments[4]); number <= Integer.parseInt(arguments[5]); number++) {
                producer.send(new ProducerRecord<>(topic, "key-" + number, "" + number));
            }
            producer.commitTransaction();
        }
    }
}
