"""Measures how long a client's writes pause when a node is killed. docs/developing/clients.md has the settings.

A probe is a program that writes in a loop with one client, and prints the wall time of each acknowledged write.
It gets the nodes' client ports in PORTS and their Sentinel ports in SENTINEL_PORTS. It starts at the first node.
"""

import dataclasses
import itertools
import pathlib
import time

from applications import HERE
from cluster import NODES, Cluster, sentinel_port
from nodes import Process, wait_until

# Each probe runs this long after its first write since a kill, because a client may stall a second time.
AFTERMATH_SECONDS = 1.0


@dataclasses.dataclass
class Probe:
    client: list[object]
    # The client finds another node when its own dies.
    moves: bool = True


def python(name: str) -> list[object]:
    return ["python", HERE / "python/probes.py", name]


def node(name: str) -> list[object]:
    return ["node", HERE / "node/probes.js", name]


PROBES = {
    "redis-py": Probe(python("plain"), moves=False),
    "redis-py-sentinel": Probe(python("sentinel")),
    "redis-py-cluster": Probe(python("cluster")),
    "celery-sentinel": Probe(python("celery")),
    "glide": Probe(python("glide"), moves=False),
    "glide-cluster": Probe(python("glide_cluster")),
    "ioredis-sentinel": Probe(node("ioredisSentinel")),
    "ioredis-cluster": Probe(node("ioredisCluster")),
    "node-redis-sentinel": Probe(node("nodeRedisSentinel")),
    "node-redis-cluster": Probe(node("nodeRedisCluster")),
    "predis-sentinel": Probe(["php", HERE / "php/probe.php"]),
    "redis-rb-sentinel": Probe(["ruby", HERE / "ruby/probe.rb"]),
}
QUICK_PROBES = ["redis-py-sentinel", "ioredis-sentinel", "node-redis-sentinel"]


def measure(probe: Probe, folder: pathlib.Path, rounds: int) -> str:
    """Returns the longest pause of some rounds, for the death of another node that leads and of the client's own."""
    cluster = Cluster(folder, has_sentinel_ports=True)
    own, other = NODES[:2]
    victims = {"leader": other, "own node": own} if probe.moves else {"leader": other}
    pauses = {name: max(pause(probe, cluster, victim) for _ in range(rounds)) for name, victim in victims.items()}
    return ", ".join(f"{name} {seconds:.2f} s" for name, seconds in pauses.items())


def pause(probe: Probe, cluster: Cluster, victim: int) -> float:
    """Starts the probe while the first node leads. Then makes the victim the leader, and kills it."""
    cluster.elect(NODES[0])
    log = cluster.folder / f"probe-{cluster.kills}.log"
    ports = {"PORTS": ",".join(map(str, NODES)), "SENTINEL_PORTS": ",".join(str(sentinel_port(it)) for it in NODES)}
    process = Process(probe.client, log, ports)

    def await_write_after(moment: float) -> float:
        def later_writes() -> list[float]:
            process.check("the probe")
            return [it for it in write_times(log) if it > moment][:1]

        return wait_until("a write", later_writes, pause_seconds=0.1)[0]

    try:
        await_write_after(0)
        cluster.elect(victim)
        last_before = await_write_after(time.time())
        cluster.kill(victim)
        await_write_after(await_write_after(time.time()) + AFTERMATH_SECONDS)
    finally:
        process.end()
    cluster.start(victim)
    times = [it for it in write_times(log) if it >= last_before]
    return max(later - earlier for earlier, later in itertools.pairwise(times))


def write_times(log: pathlib.Path) -> list[float]:
    whole_lines = log.read_text(errors="replace").split("\n")[:-1]
    return [float(line.split()[1]) for line in whole_lines if line.startswith("wrote ")]
