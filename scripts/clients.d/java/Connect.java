import java.io.IOException;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpResponse;
import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.StandardOpenOption;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import java.util.stream.IntStream;

/** An unchanged worker of Kafka Connect in distributed mode copies a file to a topic. Its state is in three compacted topics. */
public final class Connect {
    private static final int WAVE = 50;
    private static final List<String> STORES = List.of("config", "offset", "status");
    private final String bootstrap;
    private final String prefix;
    private final Map<String, String> moreSettings;
    private final Path directory = Files.createTempDirectory("connect");
    private final Path file = Files.createFile(directory.resolve("lines"));
    private final HttpClient http = HttpClient.newHttpClient();
    private String address;
    private Process worker;
    private int lines;

    private Connect(String bootstrap, String prefix, Map<String, String> moreSettings) throws IOException {
        this.bootstrap = bootstrap;
        this.prefix = prefix;
        this.moreSettings = moreSettings;
    }

    private Properties settings() {
        Properties settings = new Properties();
        Harness.connection(bootstrap).forEach((name, value) -> {
            for (String client : List.of("", "producer.", "consumer.", "admin.")) {
                settings.put(client + name, value.toString());
            }
        });
        settings.put("group.id", prefix);
        settings.put("listeners", address);
        settings.put("key.converter", "org.apache.kafka.connect.storage.StringConverter");
        settings.put("value.converter", "org.apache.kafka.connect.storage.StringConverter");
        settings.put("offset.flush.interval.ms", "200");
        settings.put("plugin.discovery", "service_load");
        for (String store : STORES) {
            settings.put(store + ".storage.topic", prefix + "-" + store);
            settings.put(store + ".storage.min.cleanable.dirty.ratio", "0");
            settings.put(store + ".storage.segment.ms", "100");
            settings.put(store + ".storage.delete.retention.ms", "1000");
        }
        settings.putAll(moreSettings);
        return settings;
    }

    private void start() throws Exception {
        try (var socket = new ServerSocket(0, 1, InetAddress.getLoopbackAddress())) {
            address = "http://127.0.0.1:" + socket.getLocalPort();
        }
        Path settings = directory.resolve("worker.properties");
        try (var writer = Files.newBufferedWriter(settings)) {
            settings().store(writer, null);
        }
        worker = Crashes.java(System.getenv("CONNECT_CLASSPATH"), "org.apache.kafka.connect.cli.ConnectDistributed", settings.toString()).start();
        call("GET", "/health", "");
    }

    private void stop() throws InterruptedException {
        if (worker != null) {
            worker.destroy();
            worker.waitFor();
        }
    }

    /** Repeats a request until it succeeds: a worker refuses while it starts or rebalances. */
    private String call(String method, String path, String body) throws Exception {
        var request = HttpRequest.newBuilder(URI.create(address + path)).header("Content-Type", "application/json");
        request.method(method, HttpRequest.BodyPublishers.ofString(body));
        StringBuilder answer = new StringBuilder();
        Harness.waitUntil(method + " " + path, () -> {
            Harness.expect(worker.isAlive(), "the worker has ended");
            try {
                var response = http.send(request.build(), HttpResponse.BodyHandlers.ofString());
                answer.replace(0, answer.length(), response.body());
                System.err.println(method + " " + path + ": " + response.statusCode() + " " + response.body());
                return response.statusCode() < 300;
            } catch (IOException notListening) {
                return false;
            }
        });
        return answer.toString();
    }

    private void configure(String connector, int batchSize) throws Exception {
        String config = "{'connector.class': 'FileStreamSource', 'file': '%s', 'topic': '%s-%s', 'batch.size': '%d'}".replace('\'', '"');
        call("PUT", "/connectors/" + connector + "/config", config.formatted(file, prefix, connector, batchSize));
    }

    /** Appends lines to the file. The topic must then have each line once, and the worker must have stored its position. */
    private void copyWave() throws Exception {
        Files.write(file, IntStream.range(lines, lines + WAVE).mapToObj(Integer::toString).toList(), StandardOpenOption.APPEND);
        lines += WAVE;
        String position = "\"position\":" + Files.size(file) + "}";
        Harness.waitUntil("the position after " + lines + " lines", () -> call("GET", "/connectors/kept/offsets", "").contains(position));
        var copied = Topics.read(bootstrap, prefix + "-kept", "read_uncommitted").stream()
            .map(one -> Integer.parseInt(one.value())).sorted().toList();
        Harness.expectEqual(copied, IntStream.range(0, lines).boxed().toList(), "the lines in the topic");
    }

    private void copyFile() throws Exception {
        start();
        System.out.println("version " + call("GET", "/", "").split("\"")[3]);
        configure("deleted", 1);
        for (int batchSize = 101; batchSize <= 103; batchSize++) {
            configure("kept", batchSize);
            copyWave();
        }
        call("DELETE", "/connectors/deleted", "");
    }

    private void restore() throws Exception {
        Compaction.needOwnCluster();
        for (String store : STORES) {
            Compaction.awaitGap(bootstrap, prefix + "-" + store);
        }
        Compaction.renewNodesDuring(this::copyWave);
        stop();
        start();
        Harness.expectEqual(call("GET", "/connectors", ""), "[\"kept\"]", "the connectors");
        Harness.expect(call("GET", "/connectors/kept/config", "").contains("\"103\""), "the newest configuration is lost");
        copyWave();
    }

    private void copyExactlyOnce() throws Exception {
        // With an interval as their boundary, transactions are open most of the time.
        String config = """
            {"connector.class": "FileStreamSource", "file": "%s", "topic": "%s", "exactly.once.support": "required",
             "transaction.boundary": "interval", "transaction.boundary.interval.ms": "2000"}""";
        try {
            new Crashes(bootstrap, prefix) {
                @Override
                Process start() throws Exception {
                    boolean first = worker == null;
                    Connect.this.start();
                    if (first) {
                        call("PUT", "/connectors/once/config", config.formatted(file, output));
                    }
                    return worker;
                }

                @Override
                void feed(int number) throws IOException {
                    Files.writeString(file, number + "\n", StandardOpenOption.APPEND);
                }
            }.run();
        } finally {
            stop();
        }
    }

    public static void main(String[] arguments) throws Exception {
        Harness harness = new Harness(null, "");
        Connect connect = new Connect(arguments[1], arguments[2] + "-connect", Map.of());
        try {
            harness.check("copy-file", connect::copyFile);
            harness.check("restore-after-compaction", connect::restore);
        } finally {
            connect.stop();
        }
        Map<String, String> exactlyOnce = Map.of("exactly.once.source.support", "enabled",
            // A new worker waits for the session of a killed one to end.
            "session.timeout.ms", "6000", "heartbeat.interval.ms", "1000", "scheduled.rebalance.max.delay.ms", "0");
        harness.check("exactly-once", new Connect(arguments[1], arguments[2] + "-connect-once", exactlyOnce)::copyExactlyOnce);
        harness.exit();
    }
}
