package apps;

import java.util.Collections;
import java.util.concurrent.Callable;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.Consumer;
import org.redisson.Redisson;
import org.redisson.api.RAtomicLong;
import org.redisson.api.RBatch;
import org.redisson.api.RLock;
import org.redisson.api.RTopic;
import org.redisson.api.RedissonClient;
import org.redisson.config.Config;
import org.redisson.config.ReadMode;

/** Takes orders with Redisson. Threads compete for each order's lock, a worker ships it, and a cached map holds the price. */
final class RedissonApplication implements Application {
    private static final int CONTENDER_COUNT = 3;

    private final RedissonClient redisson;
    private final String prefix;
    private final Counter orders = new Counter("the order number");
    private final ExecutorService contenders = Executors.newFixedThreadPool(CONTENDER_COUNT);
    private final RedissonQueue shipping;
    private final RedissonCache prices;

    RedissonApplication(Settings settings) {
        redisson = Redisson.create(configure(settings));
        prefix = settings.prefix("redisson");
        shipping = new RedissonQueue(redisson, prefix);
        prices = new RedissonCache(redisson, prefix);
        if (Probes.ARE_WANTED) {
            probe(new Probes(prefix));
        }
    }

    /** The rounds cover the locks and the cache. Redisson has no WATCH. */
    private void probe(Probes probes) {
        RTopic news = redisson.getTopic(probes.channel());
        Consumer<String> hear = probes.subscriber((channel, message) -> news.publish(message));
        news.addListener(String.class, (channel, message) -> hear.accept(message));
        probes.pipeline(key -> {
            RBatch batch = redisson.createBatch();
            for (int count = 0; count < Probes.PIPELINE_LENGTH; count++) {
                batch.getAtomicLong(key).incrementAndGetAsync();
            }
            return (Long) batch.execute().getResponses().get(Probes.PIPELINE_LENGTH - 1);
        });
        probes.waits((key, seconds) -> redisson.getBlockingQueue(key).pollAsync(seconds, TimeUnit.SECONDS).toCompletableFuture().join());
    }

    private static Config configure(Settings settings) {
        String[] urls = settings.urls().toArray(String[]::new);
        String user = settings.user();
        String password = settings.password();
        Config config = new Config().setUsername(user).setPassword(password);
        switch (settings.route()) {
            case SIDECAR -> config.useSingleServer().setAddress(urls[0]);
            case DIRECT -> {
                String balancerUrl = urls[0];
                config.useSingleServer().setAddress(balancerUrl).setRetryAttempts(0)
                        .setConnectionMinimumIdleSize(4).setTimeout(6_000);
            }
            case SENTINEL -> {
                config.useSentinelServers().setMasterName("mymaster").addSentinelAddress(urls)
                        .setReadMode(ReadMode.MASTER).setMasterConnectionMinimumIdleSize(4).setTimeout(10_000);
                // The control has only one Sentinel.
                config.useSentinelServers().setCheckSentinelsList(urls.length > 1);
            }
            case CLUSTER -> {
                config.useClusterServers().addNodeAddress(urls)
                        .setReadMode(ReadMode.MASTER).setMasterConnectionMinimumIdleSize(4).setTimeout(10_000);
            }
        }
        return config;
    }

    @Override
    public void round() throws Exception {
        long order = orders.increment(redisson.getAtomicLong(prefix + "orders")::incrementAndGet);
        RLock lock = redisson.getSpinLock(prefix + "lock:" + order);
        compete(lock);
        shipping.add(order);
        prices.raise();
    }

    /** Lets each contender add an item to an order, by a read and a write that only the lock protects. */
    private void compete(RLock lock) throws Exception {
        RAtomicLong items = redisson.getAtomicLong(lock.getName() + ":items");
        AtomicInteger holderCount = new AtomicInteger();
        Callable<Void> addItem = () -> {
            if (!lock.tryLock(10, TimeUnit.SECONDS)) {
                throw new TimeoutException(lock.getName() + " stayed locked");
            }
            try {
                Report.expect("the number of a lock's holders", holderCount.incrementAndGet(), 1);
                items.set(items.get() + 1);
            } finally {
                holderCount.decrementAndGet();
                lock.unlock();
            }
            return null;
        };
        for (Future<Void> contender : contenders.invokeAll(Collections.nCopies(CONTENDER_COUNT, addItem))) {
            contender.get();
        }
        Report.expect("the number of items", items.get(), (long) CONTENDER_COUNT);
        items.delete();
    }

    /** The waiters of the other locks miss a release while they reconnect. So those locks are tested after the faults. */
    @Override
    public void finish() throws Exception {
        compete(redisson.getLock(prefix + "plain-lock"));
        compete(redisson.getFairLock(prefix + "fair-lock"));
        shipping.finish();
    }

    @Override
    public void close() {
        contenders.shutdown();
        redisson.shutdown();
    }
}
