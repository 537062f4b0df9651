"""The bulk data: long lists and rarely used values. Clients read and change it throughout, and jobs sweep over it.

Each shard has the same number of blocks after each fault, so that a cache stays full.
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
from loader import FULL_SECONDS, PATIENCE_SECONDS, Loader
from nodes import Failure, Refusal, wait_until
from pressure import figure
from uses import Steps, Versions
from writes import CHANGE, CREATE, READ, SHAPES, VALUES, Job, requests
from zones import DATA_BYTES, MIB, Node, Zones

# The size of a block's list, and of its values together; the size of a pipeline.
PART_BYTES, BATCH_BYTES = 4 * MIB, MIB
# Clients change this many values of a block, and jobs write to the others. So each key has one writer.
CLIENT_COUNT = 24
DIGITS = 8
# The errors of a write whose key was evicted.
ABSENT = "no such key", "doesn't exist", "must be created at the root"


@dataclasses.dataclass
class Block:
    """A list, values, or both. They share a hash tag."""

    key: str
    # The jobs that have gone from the head to the tail, and those that may have.
    turn_count: int = 0
    uncertain_turn_count: int = 0
    user_count: int = 0

    def value_key(self, number: int) -> str:
        return f"{self.key}:{number}"


class Ballast:
    def __init__(self, zones: Zones) -> None:
        """Fills an empty cluster, and raises its `maxmemory` by the same amount."""
        self.zones, self.plan, self.versions, self.numbers = zones, zones.plan, Versions(), itertools.count()
        shape = SHAPES[self.plan.bulk]
        self.types, self.has_lists = [it for it in shape if it in VALUES], "list" in shape
        self.blocks_per_shard = self.plan.bulk_bytes // PART_BYTES // (bool(self.types) + self.has_lists)
        self.item_count, batch = PART_BYTES // self.plan.item_bytes, BATCH_BYTES // self.plan.item_bytes
        self.batches = [range(first, first + batch) for first in range(0, self.item_count, batch)]
        self.uses = [self.turn_list, self.read_list] * self.has_lists + [self.change_value, self.read_value] * bool(self.types)
        self.is_evictable = self.plan.expiring and self.plan.evicts
        # The keys that a read has missed. Evictions must explain them.
        self.missed: set[str] = set()
        self.clients = {node: Client(node) for node in zones.nodes}
        self.blocks: list[Block] = []
        self.lock = threading.Lock()
        self.steps: Steps = [self.use]
        self.use_count = 0
        self.level()
        zones.ballast_bytes = max(figure(node, "used_memory") for node in zones.nodes)
        zones.configure("maxmemory", zones.maxmemory())

    def level(self) -> None:
        """Gives each shard the same number of blocks. The balancer only comes within a tenth of that."""
        while True:
            if len(self.zones.shards) > 1 and (result := self.zones.nodes[0].tool("status", "--wait", "resting")).returncode != 0:
                raise Failure(f"the shards do not rest: {result.stderr.strip()}")
            owned = {shard[0]: self.blocks_of(shard[0]) for shard in self.zones.shards}
            if not (rounds := max(abs(len(own) - self.blocks_per_shard) for own in owned.values())):
                return
            # The shards take turns, so that the balancer has no reason to move a slot.
            for node, own in list(owned.items()) * rounds:
                if len(own) > self.blocks_per_shard:
                    self.remove(node, own.pop())
                elif len(own) < self.blocks_per_shard:
                    own.append(self.add(node))

    def blocks_of(self, node: Node) -> list[Block]:
        return [block for block in self.blocks if self.zones.serves(node, block.key)]

    def add(self, node: Node) -> Block:
        keys = (f"ballast:{{{number:05}}}" for number in self.numbers)
        block = Block(next(key for key in keys if self.zones.serves(node, key)))
        loader = Loader(lambda: self.zones.shards[node.shard - 1])
        for numbers in self.batches:
            if self.has_lists:
                # The first command makes the push safe to repeat.
                trim = ["LTRIM", block.key, "0", str(numbers[0] - 1)] if numbers[0] else ["DEL", block.key]
                loader.send([trim, ["RPUSH", block.key, *(self.content(block.key, it) for it in numbers)]])
            if self.types:
                loader.send([request for it in numbers for request in self.creation(block, it)])
        self.blocks.append(block)
        return block

    def remove(self, node: Node, block: Block) -> None:
        with self.lock:
            self.blocks.remove(block)
        wait_until(f"the clients to leave {block.key}", lambda: not block.user_count)
        self.verify_block(node, block)
        self.delete([block])

    def delete(self, blocks: list[Block]) -> None:
        loader = Loader(lambda: self.zones.nodes)
        for block in blocks:
            loader.send([["DEL", block.key, *map(block.value_key, range(self.item_count))]])

    def sweep(self, job: Job, loader: Loader) -> None:
        for form in [job.write, job.undo] if job.undo else [job.write]:
            may_fill = bool(job.undo) and form == job.write
            for pipeline in filter(None, self.pipelines(job.types, form)):
                try:
                    loader.send(pipeline, FULL_SECONDS if may_fill else PATIENCE_SECONDS)
                except Refusal as refusal:
                    if may_fill and str(refusal).startswith("OOM"):
                        break
                    if not (self.is_evictable and any(it in str(refusal) for it in ABSENT)):
                        raise

    def pipelines(self, types: tuple[str, ...], form: str) -> Iterator[list[list[str]]]:
        for block in self.blocks:
            if self.has_lists and "list" in types:
                yield requests(form, block.key)
            for numbers in self.batches if self.types else []:
                own = [it for it in numbers if it >= CLIENT_COUNT and self.type_of(it) in types]
                yield [request for it in own for request in (self.requests(form, block, it) if form else self.creation(block, it))]

    def type_of(self, number: int) -> str:
        return self.types[number % len(self.types)]

    def creation(self, block: Block, number: int) -> list[list[str]]:
        expiry = [["EXPIRE", block.value_key(number), "86400"]] * self.plan.expiring
        return self.requests(CREATE[self.type_of(number)], block, number) + expiry

    def requests(self, form: str, block: Block, number: int, version: int = 0) -> list[list[str]]:
        key = block.value_key(number)
        return requests(form, key, self.content(key, version) if "#" in form else "")

    def use(self, node: Node) -> None:
        with self.any_block() as block:
            random.choice(self.uses)(node, block)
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
        self.number_in(block.key, job)

    def read_list(self, node: Node, block: Block) -> None:
        first = random.randrange(self.item_count - 2)
        self.check_order(block, self.clients[node].lrange(block.key, first, first + 2), 3)

    def change_value(self, node: Node, block: Block) -> None:
        number = random.randrange(self.zones.nodes.index(node), CLIENT_COUNT, len(self.zones.nodes))
        with self.versions.writing(block.value_key(number)) as version:
            self.clients[node].execute_command(*self.requests(CHANGE[self.type_of(number)], block, number, version)[0])

    def read_value(self, node: Node, block: Block) -> None:
        key = block.value_key(number := random.randrange(random.choice([CLIENT_COUNT, self.item_count])))
        before = self.versions.acknowledged.get(key, 0)
        self.check_value(key, self.clients[node].execute_command(*requests(READ[self.type_of(number)], key)[0]), before)

    def verify(self, node: Node) -> str:
        """Reads all ballast of the node's own shard."""
        # Evictions give the balancer a reason to move blocks.
        if len(blocks := self.blocks_of(node)) != self.blocks_per_shard and not self.is_evictable:
            raise Failure(f"the shard has {len(blocks)} blocks instead of {self.blocks_per_shard}")
        for block in blocks:
            self.verify_block(node, block)
        reads, waits, stalls = (int(node.info("memory").get(f"spill_{name}", 0)) for name in ("reads", "waits", "stalls"))
        if not self.use_count or not reads and figure(node, "used_memory") > node.memory_limit:
            raise Failure("the node has read no spill file, or no client has used the ballast")
        return f"{self.use_count} uses of the ballast; {node} had {reads} reads of spill files, {waits} waits and {stalls} stalls"

    def verify_block(self, node: Node, block: Block) -> None:
        client = self.clients[node]
        if self.has_lists:
            head = self.check_order(block, client.lrange(block.key, 0, -1), self.item_count)
            if (head - block.turn_count) % self.item_count > block.uncertain_turn_count:
                raise Failure(f"the list of {block} begins with job {head}")
        for numbers in self.batches if self.types else []:
            replies = client.transact([requests(READ[self.type_of(it)], block.value_key(it))[0] for it in numbers])
            for key, reply in zip(map(block.value_key, numbers), replies, strict=True):
                self.check_value(key, reply, self.versions.acknowledged.get(key, 0))

    def findings(self) -> Iterator[str]:
        """Judges the nodes after a fault. Their files must hold the data that memory cannot, and may be half empty."""
        for node in self.zones.nodes if self.zones.spills else []:
            info = node.info("memory")
            least, most = max(int(info.get("used_memory", 0)) - node.memory_limit, 0), 2 * (self.zones.ballast_bytes + DATA_BYTES)
            for name, wanted in ("spill_state", "ok"), ("maxmemory", str(self.zones.maxmemory())):
                if info.get(name) != wanted:
                    yield f"{node} has {name} {info.get(name)} instead of {wanted}"
            if not least <= (size := node.spill_bytes()) <= most:
                yield f"the spill files of {node} take {size // MIB} MiB instead of {least // MIB} to {most // MIB}"

    def content(self, key: str, number: int) -> str:
        """Returns a job or a version of a value: its number, and text that LZ4 cannot shrink."""
        noise = hashlib.shake_128(f"{key} {number}".encode()).digest((self.plan.item_bytes - DIGITS) // 4 * 3)
        return f"{number:0{DIGITS}}{base64.b64encode(noise).decode()}"

    def number_in(self, key: str, reply: object) -> int:
        """Returns the number of a content that is whole."""
        text = reply.strip(b'"') if isinstance(reply, bytes) else b""
        if not text[:DIGITS].isdigit() or text != self.content(key, int(text[:DIGITS])).encode():
            raise Failure(f"{key} is damaged: {reply!r:.60}")
        return int(text[:DIGITS])

    def check_value(self, key: str, reply: object, acknowledged_before: int) -> None:
        # A job leaves one byte in the place of an evicted string.
        if self.is_evictable and reply in (None, b"0", b"\0"):
            self.missed.add(key)
        else:
            self.versions.check(key, self.number_in(key, reply), acknowledged_before)

    def check_order(self, block: Block, jobs: list[bytes], count: int) -> int:
        """Returns the number of the first job."""
        numbers = [self.number_in(block.key, job) for job in jobs]
        if len(numbers) != count or any((one + 1) % self.item_count != other for one, other in itertools.pairwise(numbers)):
            raise Failure(f"{block.key} has not {count} jobs in order, but {len(numbers)} that begin with {numbers[:5]}")
        return numbers[0]
