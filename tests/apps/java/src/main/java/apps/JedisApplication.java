package apps;

import java.util.List;
import java.util.Set;
import java.util.stream.Collectors;
import redis.clients.jedis.AbstractTransaction;
import redis.clients.jedis.ConnectionPoolConfig;
import redis.clients.jedis.DefaultJedisClientConfig;
import redis.clients.jedis.HostAndPort;
import redis.clients.jedis.RedisClient;
import redis.clients.jedis.RedisClusterClient;
import redis.clients.jedis.RedisSentinelClient;
import redis.clients.jedis.SslOptions;
import redis.clients.jedis.UnifiedJedis;

/** Takes orders with Jedis: a counter, a transaction and a script. */
final class JedisApplication implements Application {
    private static final String COPY = "return redis.call('set', KEYS[2], redis.call('get', KEYS[1]))";

    private final UnifiedJedis redis;
    private final String prefix;
    private final boolean hasTransactions;
    private final Counter orders = new Counter("the order number");

    JedisApplication(Settings settings) {
        redis = connect(settings);
        prefix = settings.prefix("jedis");
        hasTransactions = settings.route() != Settings.Route.CLUSTER;
    }

    private static UnifiedJedis connect(Settings settings) {
        var config = DefaultJedisClientConfig.builder().socketTimeoutMillis(10_000);
        var pool = new ConnectionPoolConfig();
        pool.setTestOnBorrow(true);

        SslOptions tls = settings.usesTls() ? SslOptions.defaults() : null;
        config.sslOptions(tls).user(settings.user()).password(settings.password());
        Set<HostAndPort> addresses = settings.addresses().stream().map(HostAndPort::from).collect(Collectors.toSet());
        if (settings.route() == Settings.Route.CLUSTER) {
            return RedisClusterClient.builder().nodes(addresses).clientConfig(config.build()).poolConfig(pool).build();
        }
        if (settings.route() == Settings.Route.SENTINEL) {
            var sentinelConfig = DefaultJedisClientConfig.builder().sslOptions(tls).build();
            return RedisSentinelClient.builder().masterName("mymaster").sentinels(addresses)
                    .sentinelClientConfig(sentinelConfig).clientConfig(config.build()).poolConfig(pool).build();
        }
        HostAndPort balancer = addresses.iterator().next();
        return RedisClient.builder().hostAndPort(balancer).clientConfig(config.build()).poolConfig(pool).build();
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
