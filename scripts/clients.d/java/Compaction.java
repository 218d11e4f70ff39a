/** What the checks of applications need to see their state compacted, and to put it to the test. */
final class Compaction {
    private static final int CANNOT_RENEW = 3;

    private Compaction() {}

    /** Waits until compaction has removed a record of the topic. */
    static void awaitGap(String bootstrap, String topic) throws Exception {
        Harness.waitUntil("the compaction of " + topic, () -> {
            var records = Topics.read(bootstrap, topic, "read_uncommitted");
            return records.stream().anyMatch(one -> one.offset() >= records.stream().filter(other -> other.partition() == one.partition()).count());
        });
    }

    static boolean isOwnHelix() throws Exception {
        return !System.getenv().getOrDefault("HELIX_CLIENTS_CONTROL", "").isEmpty() && control("may-renew").waitFor() != CANNOT_RENEW;
    }

    /** Skips the check unless the cluster is Helix, and was started for it. */
    static void needOwnCluster() throws Exception {
        if (!isOwnHelix()) {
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

    static Process control(String command) throws Exception {
        ProcessBuilder builder = new ProcessBuilder(System.getenv("HELIX_CLIENTS_CONTROL"), command);
        return builder.redirectOutput(ProcessBuilder.Redirect.DISCARD).redirectError(ProcessBuilder.Redirect.INHERIT).start();
    }
}
