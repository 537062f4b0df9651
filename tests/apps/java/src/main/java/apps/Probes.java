package apps;

import java.util.concurrent.Callable;
import java.util.concurrent.atomic.AtomicLong;
import java.util.function.BiConsumer;
import java.util.function.BiPredicate;
import java.util.function.Consumer;
import java.util.function.Function;
import java.util.function.ObjIntConsumer;

/** The probes that look for silent faults, apart from any library. The README of tests/apps describes them. */
record Probes(String prefix) {
    static final boolean ARE_WANTED = System.getenv("PROBES") != null;
    static final int PIPELINE_LENGTH = 40;
    private static final long PATIENCE_NANOSECONDS = 15_000_000_000L;
    /** Longer than the time in which a stopping node closes its connections. */
    private static final int LONG_SECONDS = 4;

    private interface Round {
        void run(long number) throws Exception;
    }

    /** Sends one pipeline of INCRs, and returns its last reply. */
    interface Pipeline {
        long increment(String key) throws Exception;
    }

    String channel() {
        return prefix + "news";
    }

    /** Returns the function that takes the subscriber's messages. */
    Consumer<String> subscriber(BiConsumer<String, String> publish) {
        AtomicLong heard = new AtomicLong();
        repeat("subscriber", number -> eventually("the subscriber is deaf", () -> {
            publish.accept(channel(), Long.toString(number));
            return heard.get() >= number;
        }));
        return message -> heard.set(Long.parseLong(message));
    }

    void cache(BiConsumer<String, String> write, Function<String, String> read) {
        repeat("cache", number -> {
            write.accept(prefix + "price", Long.toString(number));
            eventually("the cache is stale", () -> Long.parseLong(read.apply(prefix + "price")) >= number);
        });
    }

    /** The long key makes the pipeline leave in several writes. */
    void pipeline(Pipeline pipeline) {
        repeat("pipeline", number -> {
            long total = pipeline.increment(prefix + "pipeline:%01000d".formatted(number));
            if (total != PIPELINE_LENGTH) {
                Report.doubled("a pipeline of " + PIPELINE_LENGTH + " counted to " + total);
            }
        });
    }

    /** {@code commits} watches a key, runs its second argument, and tries a transaction. */
    void watch(BiConsumer<String, String> write, BiPredicate<String, Runnable> commits) {
        repeat("watch", number -> {
            Runnable interfere = () -> {
                write.accept(prefix + "watched", Long.toString(number));
                sleep(LONG_SECONDS * 1_000);
            };
            if (commits.test(prefix + "watched", interfere)) {
                Report.wrong("EXEC ran although the watched key had changed");
            }
        });
    }

    void waits(ObjIntConsumer<String> pop) {
        repeat("wait", number -> pop.accept(prefix + "empty", LONG_SECONDS));
    }

    static void sleep(long milliseconds) {
        try {
            Thread.sleep(milliseconds);
        } catch (InterruptedException error) {
            throw new IllegalStateException(error);
        }
    }

    private static void repeat(String name, Round round) {
        Report.print("probe", name);
        new Thread(() -> {
            for (long number = 1; ; number++) {
                try {
                    round.run(number);
                    Report.print("passed", name);
                } catch (Exception error) {
                    Report.print("failed", name + ": " + error);
                }
                sleep(400);
            }
        }).start();
    }

    private static void eventually(String fault, Callable<Boolean> isDone) throws Exception {
        for (long began = System.nanoTime(); !isDone.call(); sleep(100)) {
            if (System.nanoTime() - began > PATIENCE_NANOSECONDS) {
                Report.wrong(fault);
                return;
            }
        }
    }
}
