package apps;

import java.time.Duration;
import org.redisson.api.RLocalCachedMap;
import org.redisson.api.RedissonClient;
import org.redisson.api.options.LocalCachedMapOptions;
import org.redisson.api.options.LocalCachedMapOptions.ReconnectionStrategy;

/** Two local caches of one map. Each write to the first must invalidate the second. */
final class RedissonCache {
    /** An invalidation is a message, so a cache may lag. After this time it counts as lost. */
    private static final Duration LAG_MAX = Duration.ofSeconds(15);

    private final RLocalCachedMap<String, Long> writer;
    private final RLocalCachedMap<String, Long> reader;
    private long price;
    private long writtenNanoseconds;

    RedissonCache(RedissonClient redisson, String prefix) {
        writer = open(redisson, prefix + "prices");
        reader = open(redisson, prefix + "prices");
        write(0);
    }

    private static RLocalCachedMap<String, Long> open(RedissonClient redisson, String name) {
        var options = LocalCachedMapOptions.<String, Long>name(name).reconnectionStrategy(ReconnectionStrategy.CLEAR);
        return redisson.getLocalCachedMap(options);
    }

    /** Raises the price once the reader has seen it. An earlier write would hide a lost invalidation. */
    void raise() {
        long seen = reader.get("tea");
        if (seen >= price) {
            write(seen + 1);
        } else if (System.nanoTime() - writtenNanoseconds > LAG_MAX.toNanos()) {
            Report.wrong("the cached price stayed " + seen + " instead of " + price);
            write(price + 1);
        }
    }

    private void write(long newPrice) {
        writer.fastPut("tea", newPrice);
        price = newPrice;
        writtenNanoseconds = System.nanoTime();
    }
}
