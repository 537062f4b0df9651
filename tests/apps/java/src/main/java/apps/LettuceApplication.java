package apps;

import io.lettuce.core.AbstractRedisClient;
import io.lettuce.core.ClientOptions;
import io.lettuce.core.ClientOptions.DisconnectedBehavior;
import io.lettuce.core.KeyValue;
import io.lettuce.core.RedisClient;
import io.lettuce.core.ScriptOutputType;
import io.lettuce.core.cluster.RedisClusterClient;
import io.lettuce.core.cluster.RedisClusterURIUtil;
import io.lettuce.core.cluster.api.sync.RedisClusterCommands;
import io.lettuce.core.pubsub.RedisPubSubAdapter;
import java.net.URI;
import java.util.List;
import java.util.Map;
import java.util.function.Consumer;
import java.util.stream.Stream;

/** Takes orders with Lettuce: a counter, a write of two keys and a script, all on one connection. */
final class LettuceApplication implements Application {
    private static final String COPY = "return redis.call('set', KEYS[2], redis.call('get', KEYS[1]))";

    private final AbstractRedisClient client;
    private final RedisClusterCommands<String, String> redis;
    private final String prefix;
    private final Counter orders = new Counter("the order number");

    LettuceApplication(Settings settings) {
        prefix = settings.prefix("lettuce");
        String hosts = settings.user() + ":" + settings.password() + "@" + String.join(",", settings.addresses());
        String url = settings.route() == Settings.Route.SENTINEL ? "rediss-sentinel://" + hosts + "#mymaster" : "rediss://" + hosts;
        if (settings.route() == Settings.Route.CLUSTER) {
            RedisClusterClient client = RedisClusterClient.create(RedisClusterURIUtil.toRedisURIs(URI.create(url)));
            this.client = client;
            redis = client.connect().sync();
        } else if (settings.route() == Settings.Route.SIDECAR) {
            RedisClient client = RedisClient.create(settings.scheme() + hosts);
            this.client = client;
            redis = client.connect().sync();
            probe(new Probes(prefix), client, client);
        } else {
            RedisClient client = RedisClient.create(url);
            client.setOptions(ClientOptions.builder().disconnectedBehavior(DisconnectedBehavior.REJECT_COMMANDS).build());
            this.client = client;
            redis = client.connect().sync();
            if (Probes.ARE_WANTED) {
                RedisClient transactions = RedisClient.create(client.getResources(), url);
                transactions.setOptions(ClientOptions.builder().autoReconnect(false).build());
                probe(new Probes(prefix), client, transactions);
            }
        }
    }

    private static void probe(Probes probes, RedisClient client, RedisClient transactions) {
        var shared = client.connect();
        var news = client.connectPubSub();
        news.sync().subscribe(probes.channel());
        Consumer<String> hear = probes.subscriber(shared.sync()::publish);
        news.addListener(new RedisPubSubAdapter<>() {
            @Override
            public void message(String channel, String message) {
                hear.accept(message);
            }
        });
        probes.pipeline(key -> {
            long total = 0;
            for (var reply : Stream.generate(() -> shared.async().incr(key)).limit(Probes.PIPELINE_LENGTH).toList()) {
                total = reply.get();
            }
            return total;
        });
        probes.watch(shared.sync()::set, (key, interfere) -> {
            try (var own = transactions.connect()) {
                own.sync().watch(key);
                interfere.run();
                own.sync().multi();
                own.sync().set(key, "0");
                return !own.sync().exec().wasDiscarded();
            }
        });
        var waiter = client.connect().sync();
        probes.waits((key, seconds) -> waiter.blpop(seconds, key));
    }

    @Override
    public void round() throws Exception {
        String order = Long.toString(orders.increment(() -> redis.incr(prefix + "orders")));
        String paid = prefix + "paid";
        String packed = prefix + "packed";
        String shipped = prefix + "shipped";
        redis.mset(Map.of(paid, order, packed, order));
        redis.eval(COPY, ScriptOutputType.STATUS, packed, shipped);
        List<String> state = redis.mget(paid, packed, shipped).stream().map(KeyValue::getValue).toList();
        Report.expect("the order's state", state, List.of(order, order, order));
    }

    @Override
    public void close() {
        client.shutdown();
    }
}
