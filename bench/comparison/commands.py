"""The workloads of `bench/run cpu`: one command each, with its data.

Commands are templates of quorate-load. It replaces {key} and {member} by random ones, and {value} by random text.
"""

import dataclasses
import hashlib
import json
import random


@dataclasses.dataclass(frozen=True)
class Fill:
    """Sends a command once for each of the first `keys` keys."""

    command: str
    keys: int = 1
    value_bytes: int = 128


@dataclasses.dataclass(frozen=True)
class Workload:
    name: str
    title: str
    command: str
    # Creates the data, once.
    data: tuple[Fill, ...] = ()
    # Runs before each turn, and is not measured.
    reset: tuple[Fill, ...] = ()
    keys: int = 100_000
    members: int = 100
    value_bytes: int = 128
    connections: int = 50
    pipeline: int = 16
    # A turn sends the command `keys` times instead of for a fixed time. This suits commands that are slow or use up their data.
    is_counted: bool = False

    @property
    def is_json(self) -> bool:
        return self.command.startswith("JSON.")


SCRIPTS = {
    "get-set": "redis.call('GET', KEYS[1]) return redis.call('SET', KEYS[1], ARGV[1])",
    "limiter": """
        local bucket = redis.call('HMGET', KEYS[1], 'tokens', 'at')
        local time = redis.call('TIME')
        local now = time[1] * 1000 + math.floor(time[2] / 1000)
        local capacity, rate = tonumber(ARGV[1]), tonumber(ARGV[2])
        local tokens = math.min(capacity, (tonumber(bucket[1]) or capacity) + (now - (tonumber(bucket[2]) or now)) * rate)
        local allowed = tokens >= 1 and 1 or 0
        redis.call('HSET', KEYS[1], 'tokens', tokens - allowed, 'at', now)
        redis.call('PEXPIRE', KEYS[1], 600000)
        return allowed""",
    "cjson": """
        local order = cjson.decode(redis.call('GET', KEYS[1]))
        order.visits = order.visits + 1
        return redis.call('SET', KEYS[1], cjson.encode(order))""",
    "loop": "local sum = 0 for i = 1, 10000 do sum = sum + i % 7 * 2 end return sum",
}
ITEMS = [{"sku": f"item-{number}", "count": number + 1, "price": 9.5 + number, "tags": ["new", "sale"]} for number in range(10)]
DOCUMENT = json.dumps({"id": 7, "visits": 0, "user": {"name": "Ada", "city": "London"}, "items": ITEMS}, separators=(",", ":"))


def evalsha(script: str, arguments: str) -> str:
    return f"EVALSHA {hashlib.sha1(SCRIPTS[script].encode()).hexdigest()} {arguments}"


def repeated(words: str, count: int) -> str:
    """Repeats the words, with # replaced by the twelve digits of each member."""
    return "".join(" " + words.replace("#", f"{number:012}") for number in range(count))


def places() -> tuple[Fill, ...]:
    """Returns 20,000 places that are spread over a city of 20 by 33 km."""
    source = random.Random(1)
    words = [f"{source.uniform(13.2, 13.5):.6f} {source.uniform(52.3, 52.6):.6f} key:{number:012}" for number in range(20_000)]
    return tuple(Fill("GEOADD places " + " ".join(words[first : first + 2000])) for first in range(0, len(words), 2000))


EMPTY = (Fill("FLUSHALL"),)
STRINGS = (Fill("SET {key} {value}", 100_000),)
LARGE_STRINGS = (Fill("SET {key} {value}", 500, 100_000),)
HASHES = (Fill("HSET {key}" + repeated("field:# {value}", 100), 1000, 32),)
SMALL_HASHES = (Fill("HSET {key}" + repeated("field:# {value}", 10), 10_000, 32),)
LARGE_SET = (Fill("SADD a {key}", 50_000),)
OVERLAPPING_SET = (Fill("SADD b {key}", 25_000), Fill("SADD b other:{key}", 25_000))
RANKING = (Fill("ZADD ranking {member} {key}", 100_000),)
STREAM = (Fill("XADD stream * field {value}", 30_000),)
NEW_GROUP = (Fill("XGROUP DESTROY stream group"), Fill("XGROUP CREATE stream group 0"))
BITMAPS = (Fill("SET a {value}", 1, 1_000_000), Fill("SET b b{value}", 1, 999_999))
COUNTERS = (Fill("PFADD a {key}", 30_000), Fill("PFADD b other:{key}", 30_000))
DOCUMENTS = (Fill("JSON.SET {key} $ " + DOCUMENT, 10_000),)
MANY = 1_000_000_000_000

WORKLOADS = [
    Workload("set-unpiped", "SET, no pipeline", "SET {key} {value}", STRINGS, pipeline=1),
    Workload("get-unpiped", "GET, no pipeline", "GET {key}", STRINGS, pipeline=1),
    Workload("set", "SET", "SET {key} {value}", STRINGS),
    Workload("get", "GET", "GET {key}", STRINGS),
    Workload("incr", "INCR", "INCR {key}", (Fill("INCR {key}", 100_000),)),
    Workload("set-ex", "SET with EX", "SET {key} {value} EX 3600", (Fill("SET {key} {value} EX 3600", 100_000),)),
    Workload("mset", "MSET of 10", "MSET" + repeated("#:{key} {value}", 10), keys=10_000, pipeline=4),
    Workload("mget", "MGET of 100", "MGET" + repeated("#:{key}", 100), (Fill("MSET" + repeated("#:{key} {value}", 100), 3000),),
             keys=3000, pipeline=1, is_counted=True),
    Workload("set-100k", "SET of 100 kB, 500 keys", "SET key:{member} {value}", LARGE_STRINGS, keys=1500, members=500,
             value_bytes=100_000, connections=8, pipeline=1, is_counted=True),
    Workload("set-100k-hot", "SET of 100 kB, 10 keys", "SET key:{member} {value}", keys=1500, members=10, value_bytes=100_000,
             connections=8, pipeline=1, is_counted=True),
    Workload("get-100k", "GET of 100 kB", "GET {key}", LARGE_STRINGS, keys=500, connections=8, pipeline=1),
    Workload("lpush", "LPUSH", "LPUSH {key} {value}", reset=EMPTY, keys=1000),
    Workload("rpop", "RPOP", "RPOP list", reset=(Fill("RPUSH list" + " {value}" * 100, 800),), keys=80_000, is_counted=True),
    Workload("lrange", "LRANGE of 100", "LRANGE {key} 0 99", (Fill("RPUSH {key}" + " {value}" * 100, 1000),), keys=1000, pipeline=4),
    Workload("hset", "HSET, 100 fields", "HSET {key} field:{member} {value}", HASHES, keys=1000, value_bytes=32),
    Workload("hgetall", "HGETALL of 10", "HGETALL {key}", SMALL_HASHES, keys=10_000),
    Workload("sadd", "SADD", "SADD {key} member:{member}", reset=EMPTY, keys=100, members=MANY),
    Workload("sismember", "SISMEMBER of 50,000", "SISMEMBER a {key}", LARGE_SET),
    Workload("sinterstore", "SINTERSTORE of 2 × 50,000", "SINTERSTORE c a b", LARGE_SET + OVERLAPPING_SET, keys=10, connections=1,
             pipeline=1, is_counted=True),
    Workload("zadd", "ZADD to 100,000", "ZADD ranking {member} {key}", RANKING, members=MANY),
    Workload("zrange", "ZRANGE of 10", "ZRANGE ranking {member} +inf BYSCORE LIMIT 0 10", RANKING, members=MANY * 9 // 10),
    Workload("zrank", "ZRANK of 100,000", "ZRANK ranking {key}", RANKING),
    Workload("xadd", "XADD with MAXLEN", "XADD {key} MAXLEN ~ 1000 * field {value}", keys=100),
    Workload("xrange", "XRANGE of 10", "XRANGE {key} - + COUNT 10", (Fill("XADD {key} * field {value}", 1000),) * 20, keys=1000),
    Workload("xreadgroup", "XREADGROUP of 10", "XREADGROUP GROUP group reader COUNT 10 STREAMS stream >", STREAM, NEW_GROUP,
             keys=3000, is_counted=True),
    Workload("geoadd", "GEOADD", "GEOADD places 13.{member} 52.{member} {key}", places(), keys=20_000, members=MANY),
    Workload("geosearch", "GEOSEARCH of 1 km", "GEOSEARCH places FROMMEMBER {key} BYRADIUS 1 km ASC COUNT 10", places(),
             keys=20_000, connections=8),
    Workload("setbit", "SETBIT", "SETBIT {key} 1000 1", reset=(Fill("SETBIT {key} 1000 0", 50_000),), keys=50_000, is_counted=True),
    Workload("bitcount", "BITCOUNT of 1 MB", "BITCOUNT a", BITMAPS, connections=4, pipeline=4),
    Workload("bitop", "BITOP of 2 × 1 MB", "BITOP AND c a b", BITMAPS, connections=4, pipeline=4),
    Workload("pfadd", "PFADD", "PFADD {key} {member}", keys=10, members=MANY),
    Workload("pfcount", "PFCOUNT of 2 keys", "PFCOUNT a b", COUNTERS, connections=4),
    Workload("script", "script: GET and SET", evalsha("get-set", "1 {key} {value}"), STRINGS),
    Workload("limiter", "script: rate limiter", evalsha("limiter", "1 {key} 100 0.01"), keys=10_000),
    Workload("cjson", "script: cjson", evalsha("cjson", "1 {key}"), (Fill("SET {key} " + DOCUMENT, 1000),), keys=1000, connections=8),
    Workload("loop", "script: loop of 10,000", evalsha("loop", "0"), connections=4, pipeline=4),
    Workload("json-set", "JSON.SET of a document", "JSON.SET {key} $ " + DOCUMENT, DOCUMENTS, keys=10_000),
    Workload("json-get", "JSON.GET of a path", "JSON.GET {key} $.items[3].price", DOCUMENTS, keys=10_000),
    Workload("json-incr", "JSON.NUMINCRBY", "JSON.NUMINCRBY {key} $.visits 1", DOCUMENTS, keys=10_000),
]  # fmt: skip
