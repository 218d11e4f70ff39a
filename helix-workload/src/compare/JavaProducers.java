import java.util.Map;
import java.util.Random;
import java.util.concurrent.Semaphore;
import java.util.concurrent.atomic.LongAdder;
import org.apache.kafka.clients.producer.Callback;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/**
 * Writes with Kafka's Java client until the standard input ends. Answers each byte of input with the number of
 * acknowledged messages. Exits when a message fails.
 *
 * <p>Arguments: bootstrap, topic, producers, messages in flight on each, linger in ms, bytes of a message.
 */
public final class JavaProducers {
    /** With the client's default of 16 KiB, the load would measure the cost of requests, not that of bytes. */
    private static final int BATCH_BYTES = 256 << 10;

    private static final LongAdder ACKNOWLEDGED = new LongAdder();

    private JavaProducers() {}

    public static void main(String[] args) throws Exception {
        Thread.setDefaultUncaughtExceptionHandler((thread, error) -> fail(error));
        Map<String, Object> settings =
                Map.of("bootstrap.servers", args[0], "acks", "all", "linger.ms", args[4], "batch.size", BATCH_BYTES);
        byte[] value = new byte[Integer.parseInt(args[5])];
        new Random().nextBytes(value);
        ProducerRecord<byte[], byte[]> record = new ProducerRecord<>(args[1], value);
        for (int producer = 0; producer < Integer.parseInt(args[2]); producer++) {
            new Thread(() -> produce(settings, record, new Semaphore(Integer.parseInt(args[3])))).start();
        }
        while (System.in.read() >= 0) {
            System.out.println(ACKNOWLEDGED.sum());
        }
        Runtime.getRuntime().halt(0);
    }

    private static void produce(Map<String, Object> settings, ProducerRecord<byte[], byte[]> record, Semaphore window) {
        Callback count = (stored, error) -> {
            if (error != null) {
                fail(error);
            }
            ACKNOWLEDGED.increment();
            window.release();
        };
        try (var producer = new KafkaProducer<>(settings, new ByteArraySerializer(), new ByteArraySerializer())) {
            while (true) {
                window.acquireUninterruptibly();
                producer.send(record, count);
            }
        }
    }

    private static void fail(Throwable error) {
        System.out.println(error);
        Runtime.getRuntime().halt(1);
    }
}
