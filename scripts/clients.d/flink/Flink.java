import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import org.apache.flink.runtime.util.EnvironmentInformation;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.ConsumerRecord;

/** Flink's Kafka sink writes exactly once. After each kill, the job resumes from its newest checkpoint. */
public final class Flink extends Crashes {
    /** The default of transaction.max.timeout.ms. */
    private static final String TIMEOUT_MS = "900000";
    private static final String LOG_LEVEL = "org.slf4j.simpleLogger.defaultLogLevel";
    private final Path directory = Files.createTempDirectory("flink");
    private final Path log = Files.createFile(directory.resolve("log"));
    private final String naming;

    private Flink(String bootstrap, String prefix, String naming) throws IOException {
        super(bootstrap, prefix + "-" + naming);
        this.naming = naming;
    }

    private static ProcessBuilder job(String bootstrap, String input, String output, Path directory, String naming, String timeoutMs) {
        return java(System.getProperty("java.class.path"), "-D" + LOG_LEVEL + "=warn", "FlinkJob",
            bootstrap, input, output, directory.toString(), naming, timeoutMs);
    }

    @Override
    Process start() throws IOException {
        return job(bootstrap, input, output, directory, naming, TIMEOUT_MS)
            .redirectError(ProcessBuilder.Redirect.appendTo(log.toFile())).start();
    }

    /** The next process has to commit a transaction of this one, or in the second round to repeat its commit. */
    @Override
    void prepareKill(int round) throws Exception {
        boolean afterCommit = round == 1;
        Path paused = directory.resolve(Pause.PAUSED);
        Files.createFile(directory.resolve(afterCommit ? Pause.AFTER_COMMIT : Pause.BEFORE_COMMIT));
        Harness.waitUntil("the job to pause", () -> Files.exists(paused));
        String[] response = Files.readString(paused).split(" ");
        Files.delete(paused);
        Harness.waitUntil("checkpoint " + response[0], () -> isComplete(response[0]));
        if (afterCommit) {
            Harness.waitUntil("the commit of " + response[1], () -> isCommitted(Integer.parseInt(response[1])));
        } else {
            var committed = Topics.read(bootstrap, output, "read_committed");
            Harness.expect(committed.stream().noneMatch(one -> one.value().equals(response[1])), "the job has paused too late");
        }
    }

    /** Looks only at one file of each job, because Flink is deleting older checkpoints. */
    private boolean isComplete(String checkpointId) throws IOException {
        try (var jobs = Files.list(directory)) {
            return jobs.anyMatch(job -> Files.exists(job.resolve("chk-" + checkpointId).resolve("_metadata")));
        }
    }

    /**
     * The sink only logs a refused commit, and if that was a repeated one, the output does not show it. Kafka refuses
     * repeated commits as fenced (FLINK-40689), so this is asked only of Helix.
     */
    @Override
    void verify(List<ConsumerRecord<String, String>> records) throws Exception {
        if (!Compaction.isOwnHelix()) {
            return;
        }
        var errors = Files.readAllLines(log).stream().filter(line -> line.matches(".* ERROR \\S*KafkaCommitter .*"));
        Harness.expectEqual(errors.toList(), List.of(), "errors of the sink");
    }

    private void runWithLog() throws Exception {
        try {
            run();
        } finally {
            Files.copy(log, System.err);
        }
    }

    /** The sink asks for one hour, which is more than a cluster allows by default. */
    private static void refuseDefaultTimeout(String bootstrap, String topic) throws Exception {
        try (Admin admin = Admin.create(Harness.connection(bootstrap))) {
            admin.createTopics(List.of(new NewTopic(topic, 1, (short) -1))).all().get();
        }
        Path directory = Files.createTempDirectory("flink");
        Path log = directory.resolve("log");
        Process job = job(bootstrap, topic, topic, directory, "INCREMENTING", "default").redirectError(log.toFile()).start();
        try {
            Harness.waitUntil("the job to fail", () -> !job.isAlive());
        } finally {
            job.destroyForcibly().waitFor();
        }
        Harness.expect(Files.readString(log).contains("transaction.max.timeout.ms"), "it fails otherwise: " + Files.readString(log));
    }

    public static void main(String[] arguments) {
        System.setProperty(LOG_LEVEL, "error");
        System.out.println("version " + EnvironmentInformation.getVersion());
        Harness harness = new Harness(null, "");
        String prefix = arguments[2] + "-flink";
        harness.check("default-timeout-refused", () -> refuseDefaultTimeout(arguments[1], prefix + "-timeout"));
        harness.check("exactly-once-incrementing", () -> new Flink(arguments[1], prefix, "INCREMENTING").runWithLog());
        harness.check("exactly-once-pooling", () -> new Flink(arguments[1], prefix, "POOLING").runWithLog());
        harness.exit();
    }
}
