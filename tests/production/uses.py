"""The applications. Each has clients at all nodes, and raises Failure if it sees wrong data."""

import contextlib
import itertools
import random
import threading
import time
from collections.abc import Callable, Iterator
from typing import Protocol

from clients import Client, Failed
from django.conf import settings
from django_redis.cache import RedisCache
from huey import RedisHuey
from jobs import Ledger
from mix import Mix
from nodes import Failure, wait_until
from redis.commands.search.field import NumericField, TagField, TextField
from redis.commands.search.index_definition import IndexDefinition
from redis.commands.search.query import Query
from zones import DATA_BYTES, Node, Zones

Steps = list[Callable[[Node], None]]


class Application(Protocol):
    steps: Steps

    def verify(self, node: Node) -> str:
        """Checks the data after the clients have stopped, and returns a summary."""


class Versions:
    """The values that a read may return. Each key has one writer, whose versions rise."""

    def __init__(self) -> None:
        self.numbers = itertools.count(1)
        self.acknowledged: dict[str, int] = {}
        self.uncertain: set[int] = set()
        self.refused: set[int] = set()

    @contextlib.contextmanager
    def writing(self, key: str) -> Iterator[int]:
        version = next(self.numbers)
        try:
            yield version
        except Failed as failed:
            (self.uncertain if failed.may_take_effect else self.refused).add(version)
            raise
        self.acknowledged[key] = version

    def check(self, key: str, seen: int, acknowledged_before: int) -> None:
        if seen in self.refused:
            raise Failure(f"{key} has version {seen}, whose write was refused")
        if seen < acknowledged_before and seen not in self.uncertain:
            raise Failure(f"{key} has version {seen}, although {acknowledged_before} was acknowledged before the read")


class Cache:
    """Django's cache, with more pages than fit if it is full. A page may be missing, but never old or damaged."""

    PAGE_BYTES, HOT_COUNT = 8000, 10

    def __init__(self, nodes: list[Node], is_full: bool) -> None:
        settings.configure()
        self.is_full = is_full
        self.nodes, self.versions, self.hit_count = nodes, Versions(), 0
        self.clients = {node: Client(node) for node in nodes}
        self.cache = RedisCache(f"redis://127.0.0.1:{nodes[0].port}", {"TIMEOUT": 86400}).client
        self.steps: Steps = [self.write, self.read]
        # Each shard has three nodes. So this many pages for each node fill it.
        self.page_count = DATA_BYTES // self.PAGE_BYTES // 3
        for node in nodes:
            pipeline = self.clients[node].pipeline(transaction=False)
            for page in range(self.page_count):
                key = f"{node}:{page}"
                self.cache.set(key, (0, self.content(key, 0)), client=pipeline)
                if page % 50 == 0:
                    pipeline.execute()
            pipeline.execute()

    def content(self, key: str, version: int) -> bytes:
        return random.Random(f"{key} {version}").randbytes(self.PAGE_BYTES)

    def choose(self, owner: Node) -> str:
        return f"{owner}:{random.randrange(random.choice([self.HOT_COUNT, self.page_count * (10 if self.is_full else 1)]))}"

    def write(self, node: Node) -> None:
        key = self.choose(node)
        with self.versions.writing(key) as version:
            self.cache.set(key, (version, self.content(key, version)), client=self.clients[node])

    def read(self, node: Node, key: str = "") -> None:
        key = key or self.choose(random.choice(self.nodes))
        before = self.versions.acknowledged.get(key, 0)
        if page := self.cache.get(key, client=self.clients[node]):
            self.hit_count += 1
            self.versions.check(key, page[0], before)
            if page[1] != self.content(key, page[0]):
                raise Failure(f"{key} is damaged")

    def verify(self, node: Node) -> str:
        for owner in self.nodes:
            for page in range(self.HOT_COUNT):
                self.read(node, f"{owner}:{page}")
        if not self.hit_count or self.is_full and not any(int(it.info("stats").get("evicted_keys", 0)) for it in self.nodes):
            raise Failure("the cache had no hit, or evicted nothing")
        return f"{self.hit_count} hits in the cache"


class Jobs:
    """A queue of Huey. Its workers leave a backlog; without one, they wait for each job."""

    PAYLOAD = "x" * 300

    def __init__(self, nodes: list[Node], name: str, backlog: int) -> None:
        self.name, self.backlog = name, backlog
        self.queues = {node: RedisHuey(name, results=False, host="127.0.0.1", port=node.port) for node in nodes}
        self.ledger = Ledger()
        self.tasks = {node: queue.task(name="job")(lambda job, _: self.ledger.done.append(job)) for node, queue in self.queues.items()}
        self.steps: Steps = [self.enqueue, self.work]
        pipeline = self.queues[nodes[0]].storage.conn = Client(nodes[0]).pipeline(transaction=False)
        with self.ledger.pushing(backlog) as jobs:
            for job in jobs:
                self.tasks[nodes[0]](job, self.PAYLOAD)
            pipeline.execute()
        for node, queue in self.queues.items():
            queue.storage.conn = Client(node)

    def enqueue(self, node: Node) -> None:
        # The workers are faster than the producers, so they catch up after a fault.
        time.sleep(random.uniform(0, 0.6))
        with self.ledger.pushing() as (job,):
            self.tasks[node](job, self.PAYLOAD)

    def work(self, node: Node) -> None:
        queue = self.queues[node]
        if self.backlog and queue.pending_count() <= self.backlog:
            return
        with self.ledger.popping():
            if task := queue.dequeue():
                task.execute()

    def verify(self, node: Node) -> str:
        return self.ledger.verify(self.name, (task.args[0] for task in self.queues[node].pending()))


class Locks:
    """redis-py's Lock. The cache could evict one that expires, so the clients free a lock whose holder has given up."""

    def __init__(self, nodes: list[Node]) -> None:
        self.locks = {node: Client(node).lock("lock", blocking=False) for node in nodes}
        self.numbers, self.turn_count = itertools.count(), 0
        self.abandoned: set[bytes] = set()
        self.inside = threading.Lock()
        self.steps: Steps = [self.take_turn]

    def take_turn(self, node: Node) -> None:
        lock, token = self.locks[node], b"%d" % next(self.numbers)
        try:
            if lock.acquire(token=token):
                if not self.inside.acquire(blocking=False):
                    raise Failure("two clients hold the lock")
                time.sleep(0.1)
                self.turn_count += 1
                self.inside.release()
                # This raises if the lock was lost.
                lock.release()
            elif (holder := lock.redis.get("lock")) in self.abandoned:
                lock.lua_release(keys=["lock"], args=[holder], client=lock.redis)
        except Failed:
            self.abandoned.add(token)
            raise

    def verify(self, node: Node) -> str:
        if self.locks[node].redis.get("lock") not in {None, *self.abandoned} or not self.turn_count:
            raise Failure("a released lock is still held, or nobody ever got it")
        return f"{self.turn_count} turns with the lock"


class Catalogue:
    """A search index of redis-py. A query must return each of a seller's products once, as last acknowledged."""

    PRODUCT_COUNT = 20

    def __init__(self, nodes: list[Node]) -> None:
        self.nodes, self.versions, self.query_count = nodes, Versions(), 0
        self.clients = {node: Client(node) for node in nodes}
        self.steps: Steps = [self.update_and_search]
        schema = [TextField("title"), TagField("seller"), NumericField("version")]
        self.clients[nodes[0]].ft("products").create_index(schema, definition=IndexDefinition(prefix=["product:"]))
        for node in nodes:
            for key in self.keys(node):
                self.update(node, key)

    def keys(self, seller: Node) -> list[str]:
        return [f"product:{seller.port}:{number}" for number in range(self.PRODUCT_COUNT)]

    def update(self, node: Node, key: str) -> int:
        with self.versions.writing(key) as version:
            self.clients[node].hset(key, mapping={"title": f"running shoes model{version}", "seller": node.port, "version": version})
        return version

    def update_and_search(self, node: Node) -> None:
        key = random.choice(self.keys(node))
        version = self.update(node, key)
        found = [it.id for it in self.clients[node].ft("products").search(Query(f"model{version}").no_content()).docs]
        # An uncertain write may have replaced it since.
        if found != [key] and int(self.clients[node].hget(key, "version")) not in self.versions.uncertain:
            raise Failure(f"the search for the new title of {key} found {found}")
        self.search(node, random.choice(self.nodes))

    def search(self, node: Node, seller: Node) -> None:
        before = {key: self.versions.acknowledged[key] for key in self.keys(seller)}
        query = Query(f"shoe @seller:{{{seller.port}}}").return_field("version").paging(0, 2 * self.PRODUCT_COUNT)
        found = self.clients[node].ft("products").search(query).docs
        self.query_count += 1
        if sorted(it.id for it in found) != sorted(before):
            raise Failure(f"a query found {len(found)} products instead of the seller's {len(before)}")
        for product in found:
            self.versions.check(product.id, int(product.version), before[product.id])

    def verify(self, node: Node) -> str:
        for seller in self.nodes:
            self.search(node, seller)
        return f"{self.query_count} searches"


class Orders:
    """A change feed, which must have each acknowledged write once. A second feed follows the bulk data, and has no reader."""

    def __init__(self, zones: Zones) -> None:
        self.clients = {node: Client(node) for node in zones.nodes}
        self.ledger, self.last_id = Ledger(), b"0"
        self.entries: dict[bytes, int] = {}
        self.steps: Steps = [self.write_and_read]
        for name in "order", "ballast":
            zones.order("QUORATE", "FEED", "CREATE", f"feed:{name}", "MATCH", f"{name}:*", "VALUES", "2kb", "MAXBYTES", "512kb")

    def write_and_read(self, node: Node) -> None:
        with self.ledger.pushing() as (number,):
            self.clients[node].set(f"order:{number}", "paid", ex=5)
        self.read(node)

    def read(self, node: Node) -> set[int]:
        """Returns the acknowledged writes that no reader has seen yet."""
        for entry_id, entry in self.clients[node].xrange("feed:order", b"(" + self.last_id):
            if entry[b"event"] == b"set":
                self.entries[entry_id] = int(entry[b"key"].partition(b":")[2])
            self.last_id = entry_id
        return self.ledger.accepted - set(self.entries.values())

    def verify(self, node: Node) -> str:
        wait_until("the feed to have all orders", lambda: self.read(node), lambda missing: not missing, seconds=10, pause_seconds=0.5)
        self.ledger.done = list(self.entries.values())
        return self.ledger.verify("feed", [])


def prepare(zones: Zones) -> Iterator[Application]:
    nodes, plan = zones.nodes, zones.plan
    yield from (Jobs(nodes, "bulk", backlog=2000), Jobs(nodes, "urgent", backlog=0), Locks(nodes), Mix(nodes))
    if plan.indexes:
        yield Catalogue(nodes)
    if plan.feeds:
        yield Orders(zones)
    yield Cache(nodes, is_full=plan.maxmemory and plan.evicts)
