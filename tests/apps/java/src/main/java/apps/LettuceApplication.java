package apps;

import io.lettuce.core.AbstractRedisClient;
import io.lettuce.core.KeyValue;
import io.lettuce.core.RedisClient;
import io.lettuce.core.ScriptOutputType;
import io.lettuce.core.api.sync.RedisCommands;
import io.lettuce.core.cluster.RedisClusterClient;
import io.lettuce.core.cluster.RedisClusterURIUtil;
import io.lettuce.core.cluster.api.sync.RedisClusterCommands;
import java.net.URI;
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
        String scheme = settings.usesTls() ? "rediss" : "redis";
        String login = settings.user() == null ? "" : settings.user() + ":" + settings.password() + "@";
        String hosts = login + String.join(",", settings.addresses());
        String url = settings.route() == Settings.Route.SENTINEL ? scheme + "-sentinel://" + hosts + "#mymaster" : scheme + "://" + hosts;
        if (settings.route() == Settings.Route.CLUSTER) {
            RedisClusterClient client = RedisClusterClient.create(RedisClusterURIUtil.toRedisURIs(URI.create(url)));
            this.client = client;
            redis = client.connect().sync();
        } else {
            RedisClient client = RedisClient.create(url);
            RedisCommands<String, String> commands = client.connect().sync();
            this.client = client;
            redis = commands;
        }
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
