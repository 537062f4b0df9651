package apps;

import java.util.List;
import java.util.Set;
import java.util.function.Consumer;
import java.util.stream.Collectors;
import java.util.stream.Stream;
import redis.clients.jedis.AbstractTransaction;
import redis.clients.jedis.ConnectionPoolConfig;
import redis.clients.jedis.DefaultJedisClientConfig;
import redis.clients.jedis.HostAndPort;
import redis.clients.jedis.JedisPubSub;
import redis.clients.jedis.RedisClient;
import redis.clients.jedis.RedisClusterClient;
import redis.clients.jedis.RedisSentinelClient;
import redis.clients.jedis.SslOptions;
import redis.clients.jedis.UnifiedJedis;
import redis.clients.jedis.csc.CacheConfig;

/** Takes orders with Jedis: a counter, a transaction and a script. */
final class JedisApplication implements Application {
    private static final String COPY = "return redis.call('set', KEYS[2], redis.call('get', KEYS[1]))";

    private final UnifiedJedis redis;
    private final String prefix;
    private final boolean hasTransactions;
    private final Counter orders = new Counter("the order number");

    JedisApplication(Settings settings) {
        redis = connect(settings, null);
        prefix = settings.prefix("jedis");
        hasTransactions = settings.route() != Settings.Route.CLUSTER;
        if (Probes.ARE_WANTED) {
            probe(new Probes(prefix), connect(settings, null), connect(settings, CacheConfig.builder().build()));
        }
    }

    private static void probe(Probes probes, UnifiedJedis redis, UnifiedJedis cached) {
        Consumer<String> hear = probes.subscriber(redis::publish);
        new Thread(() -> {
            for (;; Probes.sleep(400)) {
                try {
                    redis.subscribe(new JedisPubSub() {
                        @Override
                        public void onMessage(String channel, String message) {
                            hear.accept(message);
                        }
                    }, probes.channel());
                } catch (RuntimeException error) {
                    Report.print("failed", "subscriber: " + error);
                }
            }
        }).start();
        probes.cache(redis::set, cached::get);
        probes.pipeline(key -> {
            try (var pipeline = redis.pipelined()) {
                var replies = Stream.generate(() -> pipeline.incr(key)).limit(Probes.PIPELINE_LENGTH).toList();
                pipeline.sync();
                return replies.get(replies.size() - 1).get();
            }
        });
        probes.watch(redis::set, (key, interfere) -> {
            try (AbstractTransaction transaction = redis.transaction(false)) {
                transaction.watch(key);
                interfere.run();
                transaction.multi();
                transaction.set(key, "0");
                return transaction.exec() != null;
            }
        });
        probes.waits((key, seconds) -> redis.blpop(seconds, key));
    }

    private static UnifiedJedis connect(Settings settings, CacheConfig cache) {
        String user = settings.user();
        String password = settings.password();
        if (settings.route() == Settings.Route.SIDECAR) {
            var config = DefaultJedisClientConfig.builder().user(user).password(password).timeoutMillis(3_000);
            return RedisClient.builder().hostAndPort(HostAndPort.from(settings.addresses().get(0)))
                    .clientConfig((cache == null ? config : config.resp3()).build()).cacheConfig(cache).build();
        }
        var tls = SslOptions.defaults();
        var config = DefaultJedisClientConfig.builder().sslOptions(tls).user(user).password(password).socketTimeoutMillis(10_000);
        var pool = new ConnectionPoolConfig();
        pool.setTestOnBorrow(true);

        if (cache != null) {
            config.resp3();
        }
        Set<HostAndPort> addresses = settings.addresses().stream().map(HostAndPort::from).collect(Collectors.toSet());
        if (settings.route() == Settings.Route.CLUSTER) {
            return RedisClusterClient.builder().nodes(addresses).clientConfig(config.build()).poolConfig(pool).build();
        }
        if (settings.route() == Settings.Route.SENTINEL) {
            var sentinelConfig = DefaultJedisClientConfig.builder().sslOptions(tls).build();
            var builder = RedisSentinelClient.builder().masterName("mymaster").sentinels(addresses)
                    .sentinelClientConfig(sentinelConfig).clientConfig(config.build()).poolConfig(pool);
            return builder.cacheConfig(cache).build();
        }
        HostAndPort balancer = addresses.iterator().next();
        var builder = RedisClient.builder().hostAndPort(balancer).clientConfig(config.build()).poolConfig(pool);
        return builder.cacheConfig(cache).build();
    }

    @Override
    public void round() throws Exception {
        String order = Long.toString(orders.increment(() -> redis.incr(prefix + "orders")));
        String paid = prefix + "paid";
        String packed = prefix + "packed";
        String shipped = prefix + "shipped";
        if (hasTransactions) {
            try (AbstractTransaction transaction = redis.multi()) {
                transaction.set(paid, order);
                transaction.set(packed, order);
                Report.expect("the transaction's reply", transaction.exec(), List.of("OK", "OK"));
            }
        } else {
            redis.mset(paid, order, packed, order);
        }
        redis.eval(COPY, List.of(packed, shipped), List.of());
        Report.expect("the order's state", redis.mget(paid, packed, shipped), List.of(order, order, order));
    }

    @Override
    public void close() {
        redis.close();
    }
}
