package apps;

import io.lettuce.core.AbstractRedisClient;
import io.lettuce.core.KeyValue;
import io.lettuce.core.RedisClient;
import io.lettuce.core.RedisURI;
import io.lettuce.core.ScriptOutputType;
import io.lettuce.core.api.sync.RedisCommands;
import io.lettuce.core.cluster.ClusterClientOptions;
import io.lettuce.core.cluster.ClusterTopologyRefreshOptions;
import io.lettuce.core.cluster.RedisClusterClient;
import io.lettuce.core.cluster.api.sync.RedisClusterCommands;
import java.time.Duration;
import java.util.List;
import java.util.Map;

/** Takes orders with Lettuce: a counter, a transaction and a script, all on one connection. */
final class LettuceApplication implements Application {
    private static final String COPY = "return redis.call('set', KEYS[2], redis.call('get', KEYS[1]))";

    private final AbstractRedisClient client;
    private final RedisClusterCommands<String, String> redis;
    private final String prefix;
    private final Counter orders = new Counter("the order number");

    LettuceApplication(Settings settings) {
        prefix = settings.prefix("lettuce");
        List<RedisURI> addresses = settings.urls().stream().map(RedisURI::create).toList();
        if (settings.route() == Settings.Route.CLUSTER) {
            RedisClusterClient cluster = clusterClient(addresses.stream().map(uri -> withUser(uri, settings)).toList());
            client = cluster;
            redis = cluster.connect().sync();
        } else {
            RedisURI uri = settings.route() == Settings.Route.SENTINEL ? masterOf(addresses) : addresses.get(0);
            RedisClient plain = plainClient(withUser(uri, settings));
            client = plain;
            redis = plain.connect().sync();
        }
    }

    private static RedisURI masterOf(List<RedisURI> sentinels) {
        RedisURI.Builder master = RedisURI.builder().withSentinelMasterId("mymaster");
        sentinels.forEach(master::withSentinel);
        return master.withSsl(sentinels.get(0).isSsl()).build();
    }

    private static RedisURI withUser(RedisURI uri, Settings settings) {
        if (settings.user() != null) {
            uri.setAuthentication(settings.user(), settings.password().toCharArray());
        }
        return uri;
    }

    private static RedisClient plainClient(RedisURI uri) {
        uri.setTimeout(Duration.ofSeconds(10));
        RedisClient client = RedisClient.create(uri);
        return client;
    }

    private static RedisClusterClient clusterClient(List<RedisURI> seeds) {
        RedisClusterClient client = RedisClusterClient.create(seeds);
        var refresh = ClusterTopologyRefreshOptions.builder().adaptiveRefreshTriggersTimeout(Duration.ofSeconds(1)).build();
        client.setOptions(ClusterClientOptions.builder().topologyRefreshOptions(refresh).build());
        return client;
    }

    @Override
    public void round() throws Exception {
        String order = Long.toString(orders.increment(() -> redis.incr(prefix + "orders")));
        String paid = prefix + "paid";
        String packed = prefix + "packed";
        String shipped = prefix + "shipped";
        if (redis instanceof RedisCommands<String, String> plain) {
            plain.multi();
            plain.set(paid, order);
            plain.set(packed, order);
            Report.expect("the transaction's reply", plain.exec().stream().toList(), List.of("OK", "OK"));
        } else {
            redis.mset(Map.of(paid, order, packed, order));
        }
        redis.eval(COPY, ScriptOutputType.STATUS, packed, shipped);
        List<String> state = redis.mget(paid, packed, shipped).stream().map(KeyValue::getValue).toList();
        Report.expect("the order's state", state, List.of(order, order, order));
    }

    @Override
    public void close() {
        client.shutdown();
    }
}
