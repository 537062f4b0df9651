package apps;

import java.util.concurrent.Callable;

/** Follows a counter that has one writer, and reports lost and doubled increments. */
final class Counter {
    private final String name;
    private long value;
    /** The number of failed increments that may still take effect. */
    private long uncertainCount;

    Counter(String name) {
        this.name = name;
    }

    /** Runs a write that adds one and returns the sum. Returns that sum. */
    long increment(Callable<Long> write) throws Exception {
        long sum;
        try {
            sum = write.call();
        } catch (Exception error) {
            uncertainCount++;
            throw error;
        }
        long surplus = sum - value - 1;
        String step = name + " went from " + value + " to " + sum;
        if (surplus < 0) {
            Report.wrong(step);
        } else if (surplus > uncertainCount) {
            Report.doubled(step);
        }
        uncertainCount = Math.max(0, uncertainCount - Math.max(0, surplus));
        value = sum;
        return sum;
    }
}
