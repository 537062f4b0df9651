package apps;

import java.util.List;
import java.util.Set;
import java.util.stream.Collectors;
import redis.clients.jedis.AbstractTransaction;
import redis.clients.jedis.ConnectionPoolConfig;
import redis.clients.jedis.DefaultJedisClientConfig;
import redis.clients.jedis.HostAndPort;
import redis.clients.jedis.JedisClientConfig;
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
        Set<HostAndPort> addresses = settings.addresses().stream().map(HostAndPort::from).collect(Collectors.toSet());
        SslOptions tls = settings.usesTls() ? SslOptions.defaults() : null;
        JedisClientConfig sentinelConfig = DefaultJedisClientConfig.builder().sslOptions(tls).build();
        var builder = DefaultJedisClientConfig.builder().sslOptions(tls).user(settings.user()).password(settings.password());

        JedisClientConfig config = builder.socketTimeoutMillis(10_000).build();
        ConnectionPoolConfig pool = new ConnectionPoolConfig();
        pool.setTestOnBorrow(true);

        return switch (settings.route()) {
            case DIRECT -> {
                HostAndPort balancer = addresses.iterator().next();
                yield RedisClient.builder().hostAndPort(balancer).clientConfig(config).poolConfig(pool).build();
            }
            case SENTINEL -> RedisSentinelClient.builder().masterName("mymaster").sentinels(addresses)
                    .sentinelClientConfig(sentinelConfig).clientConfig(config).poolConfig(pool).build();
            case CLUSTER -> RedisClusterClient.builder().nodes(addresses).clientConfig(config).poolConfig(pool).build();
        };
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
