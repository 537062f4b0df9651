// Books seats for a customer: all of them, or none.
//
//   mvn -q -f examples/java package
//   java -cp 'target/java-example/classes:target/java-example/lib/*' SeatBooking 127.0.0.1:7001,127.0.0.1:7002,127.0.0.1:7003 ann A1 A2
//
// A failover loses no acknowledged write, so no seat is sold twice. If a reply is lost, the customer can safely book again.

import redis.clients.jedis.ConnectionPoolConfig;
import redis.clients.jedis.DefaultJedisClientConfig;
import redis.clients.jedis.HostAndPort;
import redis.clients.jedis.RedisSentinelClient;
import redis.clients.jedis.UnifiedJedis;

/** Returns the first seat that another customer holds. If there is none, it books all seats. */
static final String BOOK = """
        for _, seat in ipairs(KEYS) do
          local holder = redis.call('get', seat)
          if holder and holder ~= ARGV[1] then return seat end
        end
        for _, seat in ipairs(KEYS) do redis.call('set', seat, ARGV[1]) end
        """;

void main(String[] arguments) {
    if (arguments.length < 3) {
        System.err.println("usage: SeatBooking HOST:PORT[,HOST:PORT...] CUSTOMER SEAT...");
        System.exit(2);
    }
    String customer = arguments[1];
    List<String> seats = Arrays.stream(arguments).skip(2).map(seat -> "seat:" + seat).toList();
    try (UnifiedJedis redis = connect(arguments[0])) {
        Object taken = redis.eval(BOOK, seats, List.of(customer));
        IO.println(taken == null ? "booked for " + customer : "refused: " + taken + " is taken");
    }
}

/** Every node answers as a Sentinel, so the client follows the leader. */
UnifiedJedis connect(String addresses) {
    Set<HostAndPort> nodes = Arrays.stream(addresses.split(",")).map(HostAndPort::from).collect(Collectors.toSet());
    var config = DefaultJedisClientConfig.builder().socketTimeoutMillis(10_000).build();
    ConnectionPoolConfig pool = new ConnectionPoolConfig();
    pool.setTestOnBorrow(true);
    return RedisSentinelClient.builder().masterName("mymaster").sentinels(nodes).clientConfig(config).poolConfig(pool).build();
}
