package apps;

import java.util.HashSet;
import java.util.Set;
import java.util.concurrent.TimeUnit;
import org.redisson.api.RBlockingDeque;
import org.redisson.api.RedissonClient;

/** A blocking queue with one worker. A job stays in a second list while it runs, so a lost reply cannot lose it. */
final class RedissonQueue {
    private final RBlockingDeque<Long> waiting;
    private final RBlockingDeque<Long> running;
    private final Thread worker = new Thread(this::work);
    private final Set<Long> added = new HashSet<>();
    /** Belongs to the worker until it has ended. */
    private final Set<Long> done = new HashSet<>();
    private volatile boolean isStopping;

    RedissonQueue(RedissonClient redisson, String prefix) {
        waiting = redisson.getBlockingDeque(prefix + "waiting");
        running = redisson.getBlockingDeque(prefix + "running");
        worker.start();
    }

    void add(long job) {
        waiting.addFirst(job);
        added.add(job);
    }

    /** Stops the worker, and reports the jobs that are neither done nor stored. */
    void finish() throws InterruptedException {
        isStopping = true;
        worker.join();
        if (done.isEmpty()) {
            Report.wrong("the worker got no job");
        }
        added.removeAll(done);
        added.removeAll(waiting.readAll());
        added.removeAll(running.readAll());
        Report.expect("the set of lost jobs", added, Set.of());
    }

    private void work() {
        while (!isStopping) {
            try {
                Long job = waiting.pollLastAndOfferFirstTo(running.getName(), 1, TimeUnit.SECONDS);
                if (job != null) {
                    if (!done.add(job)) {
                        Report.doubled("job " + job + " ran twice");
                    }
                    running.remove(job);
                }
            } catch (InterruptedException | RuntimeException error) {
                Report.print("failed", "wait: " + error);
                Probes.sleep(400);
            }
        }
    }
}
