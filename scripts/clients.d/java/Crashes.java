import java.io.IOException;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.TreeMap;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Executors;
import java.util.concurrent.ScheduledExecutorService;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.stream.IntStream;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.errors.RetriableException;
import org.apache.kafka.common.serialization.StringSerializer;

/**
 * Feeds the numbers 0, 1, ... to an application that copies them to a topic in transactions. Meanwhile it kills the
 * nodes and the application with SIGKILL. A read_committed consumer must get each number once.
 */
abstract class Crashes {
    private static final int PARTITIONS = 4;
    private static final int FEED_INTERVAL_MS = 20;
    private static final List<String> NODES = List.of("1", "2", "3");
    final String input;
    final String output;
    final String bootstrap;
    private final List<TopicPartition> partitions;
    private final ScheduledExecutorService feeder = Executors.newSingleThreadScheduledExecutor();
    private final AtomicInteger fed = new AtomicInteger();
    private final List<ConsumerRecord<String, String>> committed = new ArrayList<>();
    private final Admin admin;
    private final KafkaProducer<String, String> producer;
    private final KafkaConsumer<String, String> consumer;
    private volatile Exception feedFailure;
    private Process application;

    Crashes(String bootstrap, String prefix) {
        this.bootstrap = bootstrap;
        input = prefix + "-input";
        output = prefix + "-output";
        partitions = IntStream.range(0, PARTITIONS).mapToObj(one -> new TopicPartition(output, one)).toList();
        admin = Admin.create(Harness.connection(bootstrap));
        producer = new KafkaProducer<>(Harness.connection(bootstrap), new StringSerializer(), new StringSerializer());
        consumer = Topics.consumer(bootstrap, "read_committed");
    }

    /** Starts the application, with the state that its last process has left. */
    abstract Process start() throws Exception;

    void feed(int number) throws IOException {
        producer.send(new ProducerRecord<>(input, "" + number, "" + number), (written, error) -> {
            if (error != null) {
                feedFailure = error;
            }
        });
    }

    /** Returns when the application is to be killed for the first (0), second or third time. */
    void prepareKill(int round) throws Exception {}

    /** Checks whatever else the application promises about its output. */
    void verify(List<ConsumerRecord<String, String>> records) throws Exception {}

    /** A small JVM whose output goes to the log. */
    static ProcessBuilder java(String classPath, String... arguments) {
        List<String> command = new ArrayList<>(List.of("java", "-Xmx256m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1",
            "-Djava.io.tmpdir=" + System.getProperty("java.io.tmpdir"), "-cp", classPath));
        command.addAll(List.of(arguments));
        return logged(command);
    }

    private static ProcessBuilder logged(List<String> command) {
        return new ProcessBuilder(command).redirectOutput(ProcessBuilder.Redirect.DISCARD).redirectError(ProcessBuilder.Redirect.INHERIT);
    }

    final void run() throws Exception {
        try {
            if (System.getenv().getOrDefault("HELIX_CLIENTS_CONTROL", "").isEmpty()) {
                throw new UnsupportedOperationException("no cluster whose nodes may be killed");
            }
            createTopics();
            feeder.scheduleWithFixedDelay(this::feedNext, 0, FEED_INTERVAL_MS, TimeUnit.MILLISECONDS);
            application = start();
            awaitProgress("the start");
            crash();
            compare();
        } catch (IllegalStateException failure) {
            recordState();
            throw failure;
        } finally {
            close();
        }
    }

    /** Tells an application that has ended or hangs from a transaction that holds up the consumer. */
    private void recordState() {
        System.err.println(committed.size() + " of " + fed + " numbers are committed; the application is " + application);
        try {
            if (application != null && application.isAlive()) {
                Process dump = new ProcessBuilder("jstack", "" + application.pid()).redirectErrorStream(true).start();
                dump.getInputStream().transferTo(System.err);
            }
            System.err.println(admin.describeProducers(partitions).all().get(10, TimeUnit.SECONDS));
            System.err.println(admin.listTransactions().all().get(10, TimeUnit.SECONDS));
        } catch (Exception error) {
            System.err.println("the rest of the state is unknown: " + error);
        }
    }

    private void createTopics() throws Exception {
        List<String> topics = List.of(input, output);
        admin.createTopics(topics.stream().map(topic -> new NewTopic(topic, PARTITIONS, (short) -1)).toList()).all().get();
        Harness.waitUntil("the topics", () -> admin.listTopics().names().get().containsAll(topics));
        consumer.assign(partitions);
        consumer.seekToBeginning(partitions);
    }

    private void feedNext() {
        try {
            feed(fed.get());
            fed.incrementAndGet();
        } catch (IOException | RuntimeException error) {
            feedFailure = error;
        }
    }

    private void crash() throws Exception {
        killApplication(0, List.of());
        for (String node : NODES) {
            awaitOpenTransaction();
            withoutNodes(List.of(node), () -> awaitProgress("the kill of node " + node));
        }
        awaitOpenTransaction();
        withoutNodes(NODES, () -> {});
        awaitProgress("the kill of all nodes");
        killApplication(1, List.of());
        killApplication(2, NODES);
    }

    /** These nodes are killed too, before the application returns. */
    private void killApplication(int round, List<String> nodes) throws Exception {
        prepareKill(round);
        awaitOpenTransaction();
        application.destroyForcibly().waitFor();
        withoutNodes(nodes, () -> {});
        application = start();
        awaitProgress("kill " + (round + 1) + " of the application");
    }

    private static void withoutNodes(List<String> nodes, Harness.Body meanwhile) throws Exception {
        control("kill", nodes);
        try {
            meanwhile.run();
        } finally {
            control("run", nodes);
        }
    }

    /** For all these nodes at once: a single node does not get ready. */
    private static void control(String command, List<String> nodes) throws Exception {
        List<Process> processes = new ArrayList<>();
        for (String node : nodes) {
            processes.add(logged(List.of(System.getenv("HELIX_CLIENTS_CONTROL"), command, node)).start());
        }
        for (Process process : processes) {
            Harness.expectEqual(process.waitFor(), 0, "the status of " + command);
        }
    }

    /** Reads on, and tells whether this number is committed. */
    final boolean isCommitted(int number) {
        Harness.expect(feedFailure == null, "the input was not written: " + feedFailure);
        Harness.expect(application.isAlive(), "the application has ended");
        consumer.poll(Duration.ofMillis(50)).forEach(committed::add);
        return committed.stream().anyMatch(one -> number(one) == number);
    }

    /** Waits for a number that has not been fed yet. */
    private void awaitProgress(String event) throws Exception {
        int next = fed.get() + 1;
        Harness.waitUntil("new output after " + event, () -> isCommitted(next));
        System.err.printf("%tT %d records are committed after %s%n", System.currentTimeMillis(), committed.size(), event);
    }

    private void awaitOpenTransaction() throws Exception {
        Harness.waitUntil("an open transaction", () -> openTransactions() > 0);
    }

    /** Counted in each partition of the output; -1 while one has no leader to ask. */
    private long openTransactions() throws Exception {
        try {
            return admin.describeProducers(partitions).all().get().values().stream()
                .flatMap(partition -> partition.activeProducers().stream())
                .filter(one -> one.currentTransactionStartOffset().isPresent())
                .count();
        } catch (ExecutionException error) {
            if (error.getCause() instanceof RetriableException) {
                return -1;
            }
            throw error;
        }
    }

    /** A value begins with its number. */
    private static int number(ConsumerRecord<String, String> record) {
        return Integer.parseInt(record.value().split(" ")[0]);
    }

    private void compare() throws Exception {
        feeder.shutdown();
        Harness.waitUntil("the input to end", feeder::isTerminated);
        try {
            Harness.waitUntil("all numbers", () -> isCommitted(fed.get() - 1) && committed.size() >= fed.get());
            Harness.waitUntil("the last transaction to end", () -> openTransactions() == 0);
        } catch (IllegalStateException late) {
            throw new IllegalStateException(late.getMessage() + "; " + differences(committed), late);
        }
        var records = Topics.read(bootstrap, output, "read_committed");
        Harness.expectEqual(differences(committed), Map.of(), "how often the running consumer got these numbers");
        Harness.expectEqual(differences(records), Map.of(), "how often a new consumer got these numbers");
        verify(records);
        int aborted = Topics.read(bootstrap, output, "read_uncommitted").size() - records.size();
        Harness.expect(aborted > 0, "no record was aborted, so no kill has hit a transaction");
        System.err.println(output + " has " + records.size() + " committed and " + aborted + " aborted records");
    }

    /** How often each number is there, if that is not once. */
    private Map<Integer, Integer> differences(List<ConsumerRecord<String, String>> records) {
        Map<Integer, Integer> times = new TreeMap<>();
        IntStream.range(0, fed.get()).forEach(number -> times.put(number, 0));
        records.forEach(one -> times.merge(number(one), 1, Integer::sum));
        times.entrySet().removeIf(one -> one.getKey() < fed.get() && one.getValue() == 1);
        return times;
    }

    private void close() throws InterruptedException {
        feeder.shutdownNow();
        if (application != null) {
            application.destroyForcibly().waitFor();
        }
        producer.close(Duration.ZERO);
        consumer.close();
        admin.close(Duration.ZERO);
    }
}
