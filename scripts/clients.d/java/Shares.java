import static org.apache.kafka.clients.consumer.AcknowledgeType.ACCEPT;
import static org.apache.kafka.clients.consumer.AcknowledgeType.REJECT;
import static org.apache.kafka.clients.consumer.AcknowledgeType.RELEASE;
import static org.apache.kafka.clients.consumer.AcknowledgeType.RENEW;

import java.time.Duration;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.TreeMap;
import java.util.concurrent.FutureTask;
import java.util.concurrent.Semaphore;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.Function;
import java.util.function.IntUnaryOperator;
import java.util.stream.IntStream;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.AlterConfigOp;
import org.apache.kafka.clients.admin.ConfigEntry;
import org.apache.kafka.clients.admin.ListShareGroupOffsetsSpec;
import org.apache.kafka.clients.consumer.AcknowledgeType;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.serialization.StringDeserializer;

/** One check of share groups. Its group and its topic of one partition have the same name. */
final class Shares implements AutoCloseable {
    private static final int BATCH = 30;
    private static final int BACKLOG = 500;
    private static final int NO_LIMIT = 0;
    private static final Verdict ACCEPT_ALL = delivery -> ACCEPT;
    private static final Verdict IN_TURN = delivery -> List.of(ACCEPT, RELEASE, REJECT).get(delivery.number() % 3);

    private record Delivery(int number, int count) {
        Delivery(ConsumerRecord<String, String> record) {
            this(Integer.parseInt(record.value()), record.deliveryCount().orElseThrow());
        }
    }

    private interface Verdict extends Function<Delivery, AcknowledgeType> {}

    private interface Body {
        void run(Shares shares) throws Exception;
    }

    private record Check(String name, Body body) {}

    private static final Map<String, List<Check>> MODES = Map.of(
        "share", List.of(new Check("share-members", Shares::members), new Check("share-acknowledge", Shares::acknowledge),
            new Check("share-renew", Shares::renew), new Check("share-record-limit", Shares::recordLimit),
            new Check("share-read-committed", Shares::readCommitted), new Check("share-dead-letters", Shares::deadLetters)),
        "share-restart", List.of(new Check("share-restart", shares -> shares.new Restart().run())));

    private final Harness.Client client;
    private final Admin admin;
    private final String bootstrap;
    private final String name;
    private final List<Member> members = new ArrayList<>();
    /** For each number, the counts of its acknowledged deliveries. */
    private final Map<Integer, List<Integer>> counts = new TreeMap<>();
    private int written;

    private Shares(Harness.Client client, Admin admin, String bootstrap, String name) throws Exception {
        this.client = client;
        this.admin = admin;
        this.bootstrap = bootstrap;
        this.name = name;
        createTopic(name);
        configure("share.auto.offset.reset", "earliest");
    }

    static void run(Harness.Client client, Admin admin, String[] arguments) throws Exception {
        System.out.println("version " + Harness.version());
        String prefix = arguments[2] + "-java";
        Harness harness = new Harness(client, prefix);
        for (Check check : MODES.get(arguments[0])) {
            harness.check(check.name(), () -> {
                try (var shares = new Shares(client, admin, arguments[1], prefix + "-" + check.name())) {
                    check.body().run(shares);
                }
            });
        }
        harness.exit();
    }

    @Override
    public void close() {
        members.forEach(member -> member.consumer.close());
    }

    private final class Member {
        final KafkaShareConsumer<String, String> consumer;
        final List<ConsumerRecord<String, String>> held = new ArrayList<>();

        Member(int limit) {
            Map<String, Object> settings = Harness.connection(bootstrap);
            settings.putAll(Map.of("group.id", name, "share.acknowledgement.mode", "explicit", "metadata.max.age.ms", 2000));
            if (limit != NO_LIMIT) {
                settings.putAll(Map.of("share.acquire.mode", "record_limit", "max.poll.records", limit));
            }
            consumer = new KafkaShareConsumer<>(settings, new StringDeserializer(), new StringDeserializer());
            consumer.subscribe(List.of(name));
            members.add(this);
        }

        /** Polls, unless it still holds records. */
        List<Delivery> hold() {
            if (held.isEmpty()) {
                consumer.poll(Duration.ofMillis(200)).forEach(held::add);
            }
            return held.stream().map(Delivery::new).toList();
        }

        List<Delivery> awaitRecords(Harness.Body meanwhile) throws Exception {
            Harness.waitUntil("a delivery", () -> {
                meanwhile.run();
                return !hold().isEmpty();
            });
            return hold();
        }

        /** No error means that the broker has confirmed it. */
        Optional<KafkaException> acknowledge(Verdict verdict) {
            held.forEach(record -> consumer.acknowledge(record, verdict.apply(new Delivery(record))));
            held.clear();
            return consumer.commitSync().values().stream().flatMap(Optional::stream).findAny();
        }

        /** Tells whether it had records. */
        boolean work(Verdict verdict) {
            List<Delivery> deliveries = hold();
            Harness.expectEqual(acknowledge(verdict), Optional.empty(), "error of an acknowledgement");
            deliveries.forEach(one -> counts.computeIfAbsent(one.number(), number -> new ArrayList<>()).add(one.count()));
            return !deliveries.isEmpty();
        }
    }

    private void createTopic(String topic) throws Exception {
        client.createTopic(topic, 1);
        Harness.waitUntil(topic, () -> client.partitionCount(topic) == 1);
    }

    private void configure(String key, String value) throws Exception {
        var group = new ConfigResource(ConfigResource.Type.GROUP, name);
        var set = new AlterConfigOp(new ConfigEntry(key, value), AlterConfigOp.OpType.SET);
        admin.incrementalAlterConfigs(Map.of(group, List.of(set))).all().get();
    }

    private boolean hasNoLag() throws Exception {
        var offsets = admin.listShareGroupOffsets(Map.of(name, new ListShareGroupOffsetsSpec())).all().get();
        var progress = offsets.get(name).get(new TopicPartition(name, 0));
        return progress != null && progress.lag().equals(Optional.of(0L));
    }

    private List<Harness.Message> next(int count) {
        written += count;
        return Harness.numbered(count, 1, written - count);
    }

    private void drain(Verdict verdict) throws Exception {
        Harness.waitUntil("the last record and a lag of 0", () -> {
            members.forEach(member -> member.work(verdict));
            return counts.containsKey(written - 1) && hasNoLag();
        });
    }

    /** Drains the topic, and then one more record. A record that wrongly returns would come before that one. */
    private void expectDeliveries(Verdict verdict, IntUnaryOperator times) throws Exception {
        drain(verdict);
        client.produceIdempotent(name, next(1));
        drain(verdict);
        for (int number = 0; number < written; number++) {
            List<Integer> expected = IntStream.rangeClosed(1, times.applyAsInt(number)).boxed().toList();
            Harness.expectEqual(counts.getOrDefault(number, List.of()), expected, "delivery counts of record " + number);
        }
    }

    private void members() throws Exception {
        var idle = new HashSet<>(List.of(new Member(NO_LIMIT), new Member(NO_LIMIT), new Member(NO_LIMIT)));
        Harness.waitUntil("each member to get records", () -> {
            for (Member member : members) {
                client.produceIdempotent(name, next(BATCH));
                if (member.work(ACCEPT_ALL)) {
                    idle.remove(member);
                }
            }
            return idle.isEmpty();
        });
        expectDeliveries(ACCEPT_ALL, number -> 1);
    }

    private void acknowledge() throws Exception {
        configure("share.delivery.count.limit", "3");
        client.produceIdempotent(name, next(6));
        new Member(NO_LIMIT);
        expectDeliveries(IN_TURN, number -> number % 3 == 1 ? 3 : 1);
    }

    /** The lock of record 1 is the younger one, so only renewals let that of record 0 outlast it. */
    private void renew() throws Exception {
        configure("share.record.lock.duration.ms", "5000");
        client.produceIdempotent(name, next(2));
        Member holder = new Member(1);
        List<Delivery> first = List.of(new Delivery(0, 1));
        Harness.Body renew = () -> {
            Harness.expectEqual(holder.awaitRecords(() -> {}), first, "the renewed record");
            holder.work(delivery -> RENEW);
        };
        renew.run();
        Harness.expectEqual(new Member(1).awaitRecords(renew), List.of(new Delivery(1, 1)), "the second member's records");
        Harness.expectEqual(new Member(1).awaitRecords(renew), List.of(new Delivery(1, 2)), "the expired records");
        Harness.expectEqual(holder.awaitRecords(() -> {}), first, "the renewed record");
        holder.work(ACCEPT_ALL);
    }

    private void recordLimit() throws Exception {
        int limit = 7;
        client.produceIdempotent(name, next(BATCH));
        for (int first : List.of(0, limit)) {
            var expected = IntStream.range(first, first + limit).mapToObj(number -> new Delivery(number, 1)).toList();
            Harness.expectEqual(new Member(limit).awaitRecords(() -> {}), expected, "a member's records");
        }
        expectDeliveries(ACCEPT_ALL, number -> 1);
    }

    private void readCommitted() throws Exception {
        configure("share.isolation.level", "read_committed");
        try (var producer = client.transactional(name, 120_000)) {
            Harness.Body readAndAbort = () -> {
                new Member(NO_LIMIT).awaitRecords(() -> {});
                producer.abort();
            };
            for (Harness.Body end : List.of(producer::commit, readAndAbort, producer::commit)) {
                producer.begin();
                producer.send(name, next(BATCH));
                end.run();
            }
        }
        expectDeliveries(ACCEPT_ALL, number -> number / BATCH == 1 ? 0 : 1);
    }

    private List<Object> letter(int number) {
        boolean isRejected = number % 3 == 2;
        var headers = List.of("topic=" + name, "partition=0", "offset=" + number, "group=" + name,
            "delivery.count=" + (isRejected ? 1 : 3),
            "message=Offset " + (isRejected ? "rejected by client." : "delivery count exceeded the threshold."));
        return List.of("key-" + number, "" + number, headers.stream().map("__dlq.errors."::concat).toList());
    }

    private void deadLetters() throws Exception {
        String topic = "dlq." + name;
        createTopic(topic);
        client.setTopicConfig(topic, "errors.deadletterqueue.group.enable", "true");
        configure("errors.deadletterqueue.topic.name", topic);
        configure("errors.deadletterqueue.copy.record.enable", "true");
        acknowledge();
        Set<List<Object>> letters = new HashSet<>();
        Harness.waitUntil("4 dead letters", () -> {
            client.read(topic).forEach(one -> letters.add(Arrays.asList(one.key(), one.value(), one.headers())));
            return letters.size() >= 4;
        });
        Harness.expectEqual(letters, Set.of(letter(1), letter(2), letter(4), letter(5)), "dead letters");
    }

    /** It has one member, which doesn't fetch ahead. So a delivery after a confirmation was also sent after it. */
    private final class Restart {
        private final Member member = new Member(BATCH);
        private final Set<Integer> accepted = new HashSet<>();
        private final Set<Integer> confirmed = new HashSet<>();
        private final Semaphore room = new Semaphore(BACKLOG);
        private final AtomicInteger produced = new AtomicInteger();
        private volatile boolean going = true;

        private boolean mayProduce() {
            room.acquireUninterruptibly();
            return going;
        }

        /** Releases leave holes in the stored progress. */
        private void work() {
            Verdict verdict = one -> one.number() % 7 == 0 && one.count() == 1 ? RELEASE : ACCEPT;
            List<Delivery> deliveries = member.hold();
            deliveries.forEach(one -> Harness.expect(!confirmed.contains(one.number()), one + " follows a confirmed acceptance"));
            var numbers = deliveries.stream().filter(one -> verdict.apply(one) == ACCEPT).map(Delivery::number).toList();
            member.acknowledge(verdict).ifPresentOrElse(System.err::println, () -> confirmed.addAll(numbers));
            accepted.addAll(numbers);
            room.release(numbers.size());
        }

        private void workUntil(String what, Harness.Condition condition) throws Exception {
            Harness.waitUntil(what, () -> {
                work();
                return condition.holds();
            });
        }

        private void workThroughRestart() throws Exception {
            workUntil("confirmations before the restart", () -> confirmed.size() >= BACKLOG);
            Process restart = Compaction.control("restart");
            try {
                while (restart.isAlive()) {
                    work();
                }
            } finally {
                Harness.expectEqual(restart.waitFor(), 0, "the status of the restart");
            }
            int enough = confirmed.size() + BACKLOG;
            workUntil("confirmations after the restart", () -> confirmed.size() >= enough);
        }

        void run() throws Exception {
            var producer = new FutureTask<>(() -> {
                client.produceWhile(name, this::mayProduce, number -> produced.incrementAndGet());
                return produced.get();
            });
            new Thread(producer).start();
            workThroughRestart();
            going = false;
            room.release();
            workUntil("a lag of 0", () -> producer.isDone() && hasNoLag());
            Harness.expectEqual(accepted.size(), producer.get(), "accepted records");
        }
    }
}
