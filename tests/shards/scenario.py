"""The changes of the cluster, the faults during them, and the checks at the end: `scenario.py FOLDER KEYS ROUNDS`."""

import collections
import contextlib
import math
import os
import re
import sys
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

from machines import CLIENT_PORT, DIRECT_PORT, PEER_PORT, Node, Shard, create_bridge, cut, mend, run
from nodes import PATIENCE_SECONDS, Failure, wait_until
from redis import Redis
from redis.cluster import RedisCluster
from workload import LIBRARIES, Workload, spread_keys

# The keys that exist from the start share a hash tag in groups of this size.
GROUP_KEYS = 20
# A cut between two shards lasts for several attempts to send a piece.
CUT_SECONDS = 2
Fault = Callable[[Shard, Shard], str]


class Scenario:
    def __init__(self, folder: Path, key_count: int) -> None:
        self.folder, self.key_count, self.began = folder, key_count, time.monotonic()
        create_bridge()
        self.first = Shard(1, folder)
        self.shards = {1: self.first}
        self.last_number = 1
        self.workloads: list[Workload] = []
        # The faults that have yet to strike during a move. Each takes the move's source and target.
        self.faults: collections.deque[Fault] = collections.deque()

    def run(self, rounds: int) -> None:
        """Each fault strikes `rounds` times."""
        self.fill()
        with self.clients("growing", allows_errors=False):
            self.add_shard()
        self.faults.extend(rounds * [
            lambda source, _: self.kill_leader(source), lambda _, target: self.kill_leader(target), self.kill_first_shard,
            self.separate, lambda source, _: self.isolate_leader(source), lambda _, target: self.isolate_leader(target),
        ])  # fmt: skip
        with self.clients("faults", allows_errors=True):
            self.add_shard()
            self.add_shard()
            self.remove_shard().kill()
            while self.faults:
                self.add_shard()
                self.remove_shard().kill()
        with self.clients("shrinking", allows_errors=False):
            # Its nodes must still redirect the clients that have an old map.
            removed = self.remove_shard()
        removed.kill()
        self.check_data()
        self.check_tools()

    def say(self, text: str) -> None:
        print(f"{time.monotonic() - self.began:6.1f} s  {text}", flush=True)

    def nodes(self) -> list[Node]:
        return [node for shard in self.shards.values() for node in shard.nodes]

    def groups(self) -> Iterator[dict[str, str]]:
        for group in range(self.key_count // GROUP_KEYS):
            yield {f"{{{group}}}:{number}": f"{group}:{number};" * 10 for number in range(GROUP_KEYS)}

    def fill(self) -> None:
        pipeline = Redis(self.first.nodes[0].host, CLIENT_PORT, socket_timeout=PATIENCE_SECONDS).pipeline(transaction=False)
        for group in self.groups():
            pipeline.mset(group)
        pipeline.execute()
        self.say(f"shard 1 holds {self.key_count:,} keys")

    def judge(self) -> RedisCluster:
        return RedisCluster(self.first.nodes[0].host, DIRECT_PORT, socket_timeout=PATIENCE_SECONDS, decode_responses=True)

    @contextlib.contextmanager
    def clients(self, phase: str, allows_errors: bool) -> Iterator[None]:
        """Runs new clients of all libraries, on keys of their own. The direct port serves only a sharded cluster."""
        port = DIRECT_PORT if len(self.shards) > 1 else CLIENT_PORT
        workloads = [Workload(library, phase, [f"{node.host}:{port}" for node in self.nodes()], self.folder) for library in LIBRARIES]
        self.workloads += workloads
        self.await_clients("to begin")
        yield
        self.await_clients("to go on")
        judge = self.judge()
        for workload in workloads:
            workload.stop(judge)
            errors, uncertain = workload.errors(), sum(call.is_uncertain for call in workload.calls)
            self.say(f"{workload.library}: {len(workload.calls):,} commands, {errors.total()} errors, {uncertain} of them uncertain")
            (self.folder / f"{workload.name}.calls").write_text("".join(f"{call}\n" for call in workload.calls))
            workload.check(judge)
            if errors and not allows_errors:
                raise Failure(f"{workload.library} had errors without a fault: {errors.most_common(5)}")

    def await_clients(self, what: str) -> None:
        for workload in self.workloads[-len(LIBRARIES):]:
            workload.await_progress(what)

    def quorate(self, *words: object) -> None:
        run(os.environ["QUORATE"], *words, "--cluster", f"{self.first.nodes[0].host}:{CLIENT_PORT}")

    def add_shard(self) -> None:
        self.last_number += 1
        shard = self.shards[self.last_number] = Shard(self.last_number, self.folder)
        self.quorate("add-shard", f"{shard.nodes[0].host}:{PEER_PORT}", "--no-wait")
        self.say(f"shard {shard.number} is added")
        self.await_rest(set(self.shards))

    def remove_shard(self) -> Shard:
        """Removes the oldest shard that may leave."""
        number = min(set(self.shards) - {1})
        self.quorate("remove-shard", number, "--no-wait")
        self.say(f"shard {number} leaves")
        self.await_rest(set(self.shards) - {number})
        return self.shards.pop(number)

    def await_rest(self, numbers: set[int]) -> None:
        """Waits until exactly these shards share the slots. A fault strikes whenever a move shows."""
        while True:
            status = wait_until("the moves to end", self.status, lambda it: (it["moves"] and self.faults) or is_resting(it, numbers))
            if is_resting(status, numbers):
                return self.say("at rest: " + ", ".join(f"shard {it['shard']} has {it['slot-count']} slots" for it in status["shards"]))
            move = status["moves"][0]
            outcome = self.faults.popleft()(self.shards[move["from"]], self.shards[move["to"]])
            self.say(f"while slots {move['slots']} moved from shard {move['from']} to {move['to']}: {outcome}")
            self.await_reports()

    def await_reports(self) -> None:
        """Waits until the status shows no report from before this call."""
        since = time.monotonic()

        def is_newer(status: dict[str, Any]) -> bool:
            return all(it.get("silent-ms", math.inf) < (time.monotonic() - since) * 1000 for it in status["shards"])

        wait_until("new reports of all shards", self.status, is_newer)

    def status(self) -> dict[str, Any]:
        with Redis(self.first.leader().host, CLIENT_PORT, protocol=3, decode_responses=True, socket_timeout=PATIENCE_SECONDS) as node:
            return dict(node.execute_command("QUORATE", "SHARD", "STATUS"))

    def kill_leader(self, shard: Shard) -> str:
        shard.leader().kill()
        shard.leader()
        shard.start()
        return f"killed the leader of shard {shard.number}"

    def kill_first_shard(self, *_: Shard) -> str:
        self.first.kill()
        for shard in self.shards.values():
            if shard is not self.first:
                await_write(shard)
        for workload in self.workloads[-len(LIBRARIES):]:
            # node-redis waits without a limit for a dead node to which it has not connected yet, and its worker with it.
            if workload.library != "node-redis":
                workload.await_progress("to write without the first shard", ["incr"])
        self.first.start()
        return "killed all of shard 1, and the others served"

    def separate(self, source: Shard, target: Shard) -> str:
        cut(source.nodes, target.nodes)
        time.sleep(CUT_SECONDS)
        mend(source.nodes + target.nodes)
        return f"cut the links between them for {CUT_SECONDS} s"

    def isolate_leader(self, shard: Shard) -> str:
        leader = shard.leader()
        cut([leader], [node for node in self.nodes() if node is not leader])
        shard.leader(other_than=leader)
        mend(self.nodes())
        shard.start()
        return f"cut off the leader of shard {shard.number} until another led"

    def check_data(self) -> None:
        judge, groups = self.judge(), list(self.groups())
        pipeline = judge.pipeline()
        for group in groups:
            pipeline.execute_command("MGET", *group)
        for group, values in zip(groups, pipeline.execute(), strict=True):
            if values != list(group.values()):
                raise Failure(f"{list(group)} have the values {values}")
        expected = self.key_count + sum(workload.check(judge) for workload in self.workloads)
        if (count := judge.dbsize(target_nodes=RedisCluster.PRIMARIES)) != expected:
            raise Failure(f"the shards have {count} keys, not {expected}")
        self.say(f"{len(self.shards)} shards hold all {count:,} keys, and each acknowledged write once")

    def check_tools(self) -> None:
        host = self.first.nodes[0].host
        report = run("redis-cli", "--cluster", "check", f"{host}:{DIRECT_PORT}")
        if "All 16384 slots covered" not in report or re.search(r"\[(ERR|WARNING)\]", report):
            raise Failure(f"redis-cli --cluster check is not content: {report}")
        tests = ["set", "get", "incr", "lpush", "mset"]
        report = run("redis-benchmark", "--cluster", "-h", host, "-p", DIRECT_PORT, "-n", 1000, "-r", 1000, "-q", "-t", ",".join(tests))
        if report.count("requests per second") != len(tests) or re.search("error|warning", report, re.IGNORECASE):
            raise Failure(f"redis-benchmark --cluster has failed: {report}")
        self.say("OK: redis-cli --cluster check is content, and redis-benchmark --cluster runs")


def is_resting(status: dict[str, Any], numbers: set[int]) -> bool:
    """The flag `resting` alone may be older than the last change of the shards."""
    settled = {it["shard"] for it in status["shards"] if it["status"] == "active" and it["slot-count"] and it.get("keys")}
    return bool(status["resting"]) and settled == numbers and len(status["shards"]) == len(numbers)


def await_write(shard: Shard) -> None:
    """Waits until a shard takes a write to one of its slots. A shard without keys may have none yet."""
    leader, keys = shard.leader(), spread_keys("absent", 256)
    commands = [("DBSIZE",), *(("DEL", key) for key in keys)]
    wait_until(f"shard {shard.number} to write", lambda: any(leader.ask(*it, port=DIRECT_PORT) == ":0" for it in commands))


if __name__ == "__main__":
    try:
        Scenario(Path(sys.argv[1]), int(sys.argv[2])).run(int(sys.argv[3]))
    except Failure as failure:
        sys.exit(f"FAILED: {failure}")
