"""More data than the nodes have memory: long lists and rarely used values, which clients read and change throughout.

The ballast has the same size in each shard after each fault. So the cache stays full, and the judges of growth can subtract it.
"""

import base64
import contextlib
import dataclasses
import hashlib
import itertools
import random
import threading
from collections.abc import Iterator

from clients import Client, Failed
from nodes import Failure, wait_until
from pressure import figure, save_all
from uses import Steps, Versions
from zones import BALLAST_BYTES, MIB, Node, Zones

ITEM_BYTES, ITEM_COUNT, BATCH = 8192, 512, 32
BLOCKS_PER_SHARD = BALLAST_BYTES // (2 * ITEM_COUNT * ITEM_BYTES)
BATCHES = [range(first, first + BATCH) for first in range(0, ITEM_COUNT, BATCH)]
DIGITS = 8
# The commands that create, change and read a string, a hash and a document. `@` is the key, and `#` the text.
# Each change needs the old value. The script does not declare the key that it changes, like those of BullMQ.
CREATE = "SET @ #", "HSET @ text #", 'JSON.SET @ $ {"text":"#"}'
CHANGE = "SETRANGE @ 0 #", "EVAL return(redis.call('HSET',ARGV[1],'text',ARGV[2])) 1 @:other @ #", 'JSON.SET @ .text "#"'
READ = "GET @", "HGET @ text", "JSON.GET @ .text"


@dataclasses.dataclass
class Block:
    """A list, and as many values as it has jobs. They share a hash tag."""

    key: str
    # The jobs that have gone from the head to the tail, and those that may have.
    turn_count: int = 0
    uncertain_turn_count: int = 0
    user_count: int = 0

    def value_key(self, number: int) -> str:
        return f"{self.key}:{number}"

    def request(self, forms: tuple[str, ...], number: int, version: int | None = None) -> list[str]:
        key = self.value_key(number)
        return forms[number % len(forms)].replace("@", key).replace("#", "" if version is None else content(key, version)).split()


class Ballast:
    def __init__(self, zones: Zones) -> None:
        """Fills an empty cluster, and raises its `maxmemory` by the same amount."""
        self.zones, self.versions, self.numbers = zones, Versions(), itertools.count()
        self.clients = {node: Client(node) for node in zones.nodes}
        self.blocks: list[Block] = []
        self.lock = threading.Lock()
        self.steps: Steps = [self.use]
        self.use_count = 0
        self.level()
        zones.ballast_bytes = max(figure(node, "used_memory") for node in zones.nodes)
        self.clients[zones.nodes[0]].config_set("maxmemory", zones.maxmemory())
        # The log of the fill would count as growth.
        save_all(zones)

    def level(self) -> None:
        """Gives each shard the same number of blocks. The balancer only comes within a tenth of that."""
        while True:
            if len(self.zones.shards) > 1 and (result := self.zones.nodes[0].tool("status", "--wait", "balanced")).returncode != 0:
                raise Failure(f"the shards are not balanced: {result.stderr.strip()}")
            owned = {shard[0]: self.blocks_of(shard[0]) for shard in self.zones.shards}
            if not (rounds := max(abs(len(own) - BLOCKS_PER_SHARD) for own in owned.values())):
                return
            # The shards take turns, so that the balancer has no reason to move a slot.
            for node, own in list(owned.items()) * rounds:
                if len(own) > BLOCKS_PER_SHARD:
                    self.remove(node, own.pop())
                elif len(own) < BLOCKS_PER_SHARD:
                    own.append(self.add(node))

    def blocks_of(self, node: Node) -> list[Block]:
        return [block for block in self.blocks if self.zones.serves(node, block.key)]

    def add(self, node: Node) -> Block:
        keys = (f"ballast:{{{number:05}}}" for number in self.numbers)
        block = Block(next(key for key in keys if self.zones.serves(node, key)))
        for numbers in BATCHES:
            push = ["RPUSH", block.key, *(content(block.key, it) for it in numbers)]
            replies = self.clients[node].transact([push, *(block.request(CREATE, it, 0) for it in numbers)])
            if errors := [it for it in replies if isinstance(it, Exception)]:
                raise Failure(f"a write to {block.key} got {errors[0]}")
        self.blocks.append(block)
        return block

    def remove(self, node: Node, block: Block) -> None:
        with self.lock:
            self.blocks.remove(block)
        wait_until(f"the clients to leave {block.key}", lambda: not block.user_count)
        self.verify_block(node, block)
        self.clients[node].delete(block.key, *map(block.value_key, range(ITEM_COUNT)))

    def use(self, node: Node) -> None:
        with self.any_block() as block:
            random.choice([self.turn_list, self.read_list, self.change_value, self.read_value])(node, block)
        self.use_count += 1

    @contextlib.contextmanager
    def any_block(self) -> Iterator[Block]:
        with self.lock:
            # Half of the uses go to one block, so that its list turns far beyond the end that stays in memory.
            block = random.choice([self.blocks[0], random.choice(self.blocks)])
            block.user_count += 1
        try:
            yield block
        finally:
            with self.lock:
                block.user_count -= 1

    def turn_list(self, node: Node, block: Block) -> None:
        try:
            job = self.clients[node].lmove(block.key, block.key, "LEFT", "RIGHT")
        except Failed as failed:
            with self.lock:
                block.uncertain_turn_count += failed.may_take_effect
            raise
        with self.lock:
            block.turn_count += 1
        number_in(block.key, job)

    def read_list(self, node: Node, block: Block) -> None:
        first = random.randrange(ITEM_COUNT - 2)
        check_order(block, self.clients[node].lrange(block.key, first, first + 2), 3)

    def change_value(self, node: Node, block: Block) -> None:
        # Each key has one writer.
        number = random.randrange(self.zones.nodes.index(node), ITEM_COUNT, len(self.zones.nodes))
        with self.versions.writing(block.value_key(number)) as version:
            self.clients[node].execute_command(*block.request(CHANGE, number, version))

    def read_value(self, node: Node, block: Block) -> None:
        key = block.value_key(number := random.randrange(ITEM_COUNT))
        before = self.versions.acknowledged.get(key, 0)
        self.versions.check(key, number_in(key, self.clients[node].execute_command(*block.request(READ, number))), before)

    def verify(self, node: Node) -> str:
        """Reads all ballast of the node's own shard."""
        if len(blocks := self.blocks_of(node)) != BLOCKS_PER_SHARD:
            raise Failure(f"the shard has {len(blocks)} blocks instead of {BLOCKS_PER_SHARD}")
        for block in blocks:
            self.verify_block(node, block)
        reads, waits, stalls = (figure(node, f"spill_{name}") for name in ("reads", "waits", "stalls"))
        if not reads or not self.use_count:
            raise Failure("the node has read no spill file, or no client has used the ballast")
        return f"{self.use_count} uses of the ballast; {node} had {reads} reads of spill files, {waits} waits and {stalls} stalls"

    def verify_block(self, node: Node, block: Block) -> None:
        client = self.clients[node]
        head = check_order(block, client.lrange(block.key, 0, -1), ITEM_COUNT)
        if (head - block.turn_count) % ITEM_COUNT > block.uncertain_turn_count:
            raise Failure(f"the list of {block} begins with job {head}")
        for numbers in BATCHES:
            replies = client.transact([block.request(READ, it) for it in numbers])
            for key, reply in zip(map(block.value_key, numbers), replies, strict=True):
                self.versions.check(key, number_in(key, reply), self.versions.acknowledged.get(key, 0))

    def findings(self) -> Iterator[str]:
        """Judges the nodes after a fault. Their files must hold the data that memory cannot, and may be half empty."""
        least, most = BALLAST_BYTES - self.zones.memory_bytes, 2 * self.zones.maxmemory()
        for node in self.zones.nodes:
            info = node.info("memory")
            for name, wanted in ("spill_state", "ok"), ("maxmemory", str(self.zones.maxmemory())):
                if info.get(name) != wanted:
                    yield f"{node} has {name} {info.get(name)} instead of {wanted}"
            if not least <= (size := node.spill_bytes()) <= most:
                yield f"the spill files of {node} take {size // MIB} MiB instead of {least // MIB} to {most // MIB}"


def content(key: str, number: int) -> str:
    """Returns a job or a version of a value: its number, and text that LZ4 cannot shrink."""
    noise = hashlib.shake_128(f"{key} {number}".encode()).digest((ITEM_BYTES - DIGITS) // 4 * 3)
    return f"{number:0{DIGITS}}{base64.b64encode(noise).decode()}"


def number_in(key: str, reply: object) -> int:
    """Returns the number of a content that is whole."""
    text = reply.strip(b'"') if isinstance(reply, bytes) else b""
    if not text[:DIGITS].isdigit() or text != content(key, int(text[:DIGITS])).encode():
        raise Failure(f"{key} is damaged: {reply!r:.60}")
    return int(text[:DIGITS])


def check_order(block: Block, jobs: list[bytes], count: int) -> int:
    """Returns the number of the first job."""
    numbers = [number_in(block.key, job) for job in jobs]
    if len(numbers) != count or any((one + 1) % ITEM_COUNT != other for one, other in itertools.pairwise(numbers)):
        raise Failure(f"{block.key} has not {count} jobs in order, but {len(numbers)} that begin with {numbers[:5]}")
    return numbers[0]
