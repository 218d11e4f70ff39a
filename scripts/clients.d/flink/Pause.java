import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.concurrent.CountDownLatch;
import org.apache.flink.runtime.state.StateSnapshotContext;
import org.apache.flink.streaming.api.operators.AbstractStreamOperator;
import org.apache.flink.streaming.api.operators.OneInputStreamOperator;
import org.apache.flink.streaming.runtime.streamrecord.StreamRecord;
import org.apache.flink.streaming.runtime.tasks.mailbox.TaskMailbox;

/**
 * Passes records on. On request it stops its thread for good, just before or after the sink commits a checkpoint's
 * transaction: the sink runs in the same thread. Without it, a kill would rarely hit these moments.
 *
 * <p>The request is a file BEFORE_COMMIT or AFTER_COMMIT, which one subtask takes. It responds with a file PAUSED that
 * holds the id of the checkpoint and the last record of the transaction.
 */
final class Pause extends AbstractStreamOperator<String> implements OneInputStreamOperator<String, String> {
    static final String BEFORE_COMMIT = "before-commit";
    static final String AFTER_COMMIT = "after-commit";
    static final String PAUSED = "paused";
    private static final long serialVersionUID = 1;
    private final String directory;
    private String lastRecord;
    private String response;
    private long checkpointId;

    Pause(String directory) {
        this.directory = directory;
    }

    @Override
    public void processElement(StreamRecord<String> record) {
        lastRecord = record.getValue();
        output.collect(record);
    }

    @Override
    public void snapshotState(StateSnapshotContext context) throws Exception {
        super.snapshotState(context);
        if (lastRecord != null && response == null) {
            boolean before = take(BEFORE_COMMIT);
            if (before || take(AFTER_COMMIT)) {
                checkpointId = context.getCheckpointId();
                response = checkpointId + " " + lastRecord;
            }
            if (before) {
                // Runs after the snapshot, and ahead of the notice that the checkpoint is complete.
                getContainingTask().getMailboxExecutorFactory().createExecutor(TaskMailbox.MIN_PRIORITY).execute(this::pause, "pause");
            }
        }
        lastRecord = null;
    }

    /** Flink notifies the operators of a thread from last to first, so the sink has committed. */
    @Override
    public void notifyCheckpointComplete(long completeId) throws Exception {
        super.notifyCheckpointComplete(completeId);
        if (response != null && completeId >= checkpointId) {
            pause();
        }
    }

    private boolean take(String request) throws IOException {
        return Files.deleteIfExists(Path.of(directory, request));
    }

    private void pause() throws IOException, InterruptedException {
        Files.move(Files.writeString(Path.of(directory, "response"), response), Path.of(directory, PAUSED));
        new CountDownLatch(1).await();
    }
}
