"""Loads that strain the memory of all shards, beside the applications. Only the real memory limits them."""

import concurrent.futures
import contextlib
import time
from collections.abc import Iterator

from clients import Client
from nodes import Failure, request, wait_until
from zones import MIB, Node, Zones

# Scripts make the values, so the log and the links carry little. Each call covers one *block*: ARGV[1] keys with a common hash tag.
# It spares each key whose number is a multiple of ARGV[2].
EACH = "for n = 1, ARGV[1] do if n % ARGV[2] ~= 0 then redis.call({}) end end"
WRITE = "local value = string.rep('x', ARGV[3]) " + EACH.format("'SET', KEYS[1] .. n, value, 'EX', 3600")
DELETE = EACH.format("'DEL', KEYS[1] .. n")
BLOCKS_PER_SHARD = 160
# The free memory of a node that a load squeezes. Its reserve takes up to 64 MiB of that.
FREE_BYTES = 160 * MIB
# The memory that a node may take beyond 1.25 times the new data, and the time in which it must return the rest.
WASTE_MIB_MAX, RETURN_SECONDS = 32, 60


class Pressure:
    def __init__(self, zones: Zones, node: Node) -> None:
        self.zones, self.node, self.client = zones, node, Client(node)
        self.blocks = [f"load:{{{number}}}" for number in range(BLOCKS_PER_SHARD * len(zones.shards))]
        self.key_count = 1
        self.waste_before = {it: waste_mib(it) for it in zones.nodes}

    @contextlib.contextmanager
    def without_maxmemory(self) -> Iterator[None]:
        self.zones.configure("maxmemory", 0)
        try:
            yield
        finally:
            self.for_blocks(DELETE, self.key_count)
            self.zones.level_ballast()
            self.zones.configure("maxmemory", self.zones.maxmemory())
            # The next fault relies on the owners of slots.
            if len(self.zones.shards) > 1:
                self.node.tool("status", "--wait", "resting")
            # After a snapshot of this load, the log could grow to the same size.
            save_all(self.zones)

    def grow_values(self) -> None:
        self.for_blocks(WRITE, 120, 4000)
        self.for_blocks(WRITE, 120, 6000, spared=10)
        self.await_return()

    def delete_most(self) -> None:
        self.for_blocks(WRITE, 250, 2400)
        self.for_blocks(DELETE, 250, spared=10)
        self.await_return()

    def overfill_cache(self) -> None:
        self.squeeze()
        self.for_blocks(WRITE, 80, 12_000)
        self.for_blocks(WRITE, 80, 20_000, spared=2)
        lasting_bytes = 0 if self.zones.plan.expiring else self.zones.ballast_bytes
        if (kept := figure(self.node, "used_memory") - lasting_bytes) < FREE_BYTES // 8:
            raise Failure(f"the cache has kept only {kept // MIB} MiB, although {FREE_BYTES // MIB} were free")

    def reserve_large_filter(self) -> None:
        self.squeeze()
        if not (reply := request(self.node.port, "BF.RESERVE", f"{self.blocks[0]}1", "0.001", "150000000")).startswith("-OOM"):
            raise Failure(f"a Bloom filter of more than 250 MiB got {reply}")

    def abandon_cursors(self) -> None:
        self.squeeze()
        for number, block in enumerate(self.blocks[:30]):
            self.client.hset(f"{block}1", mapping={"number": number, "body": f"{number:10}" * 10_000})
        self.client.execute_command("FT.CREATE", "reports", "PREFIX", 1, "load:", "SCHEMA", "number", "NUMERIC")
        try:
            query = "FT.AGGREGATE", "reports", "*", "LOAD", "*", "WITHCURSOR", "COUNT", "1", "MAXIDLE", "15000"
            replies = {request(self.node.port, *query, seconds=30) for _ in range(60)}
        finally:
            self.client.execute_command("FT.DROPINDEX", "reports")
        # The node may refuse some. The applications notice if it refuses their requests too.
        if "*2" not in replies:
            raise Failure(f"no cursor was opened: {replies}")

    def squeeze(self) -> None:
        """Takes memory from one node of each shard."""
        nodes = [it for it in self.zones.nodes if it.zone == self.node.zone]
        for node in nodes:
            self.zones.bed.limit_memory(node.machine, min(node.memory_bytes() + FREE_BYTES, node.memory_limit))
        wait_until("the room to follow the memory", lambda: [figure(it, "memory_room") for it in nodes],
                   lambda rooms: max(rooms) < FREE_BYTES // 2, seconds=30, pause_seconds=0.5)

    def for_blocks(self, script: str, key_count: int, value_bytes: int = 0, spared: int = 1 << 30) -> None:
        """Runs a script on each block, and writes no more than 40 MiB a second."""
        self.key_count = max(self.key_count, key_count)
        for block in self.blocks:
            self.client.eval(script, 1, block, key_count, spared, value_bytes)
            time.sleep(key_count * value_bytes / (40 * MIB))

    def await_return(self) -> None:
        wait_until(f"each node to add at most {WASTE_MIB_MAX} MiB of waste",
                   lambda: {node: waste_mib(node) - before for node, before in self.waste_before.items()},
                   lambda added: max(added.values()) <= WASTE_MIB_MAX, seconds=RETURN_SECONDS, pause_seconds=1)


def waste_mib(node: Node) -> int:
    if not (info := node.info("memory")):
        raise Failure(f"{node} does not report its memory")
    return (node.memory_bytes() - (int(info["used_memory"]) - node.saved_bytes(info)) * 5 // 4) // MIB


def figure(node: Node, name: str) -> int:
    if (text := node.info("memory").get(name)) is None:
        raise Failure(f"{node} does not report {name}")
    return int(text)


def save_all(zones: Zones) -> None:
    # A paced snapshot of the ballast takes long, so those run side by side.
    with concurrent.futures.ThreadPoolExecutor(len(zones.nodes) if zones.ballast_bytes else 1) as pool:
        list(pool.map(save, zones.nodes))


def save(node: Node) -> None:
    seconds = 180
    wait_until(f"a snapshot of {node}", lambda: request(node.port, "SAVE", seconds=seconds) == "+OK", seconds=2 * seconds, pause_seconds=1)
