"""The scenes of the training. Each starts its own nodes, and sends fixed numbers of steps.

So a slow or busy machine needs longer, but gives the requests the same weights.
"""

import contextlib
from collections.abc import Callable, Sequence
from pathlib import Path

from nodes import OPENER, encoded

from .cluster import Cluster, free_port
from .mixes import MIXES, text
from .session import Session

# The mixes that need no more than a node with its default settings.
FAMILIES = [name for name in MIXES if name not in ("cache", "application", "search", "across", "cold", "churn")]
FAMILY_STEPS = {"cache": 80_000, "large": 2000, "scripts": 10_000, "transactions": 8000, "keys": 6000, "server": 6000}


def three_nodes(session: Session) -> None:
    """Sends small reads and writes to the leader and the followers, in each way that clients do."""
    with session.cluster(3) as cluster:
        session.fill(cluster, "cache", "application")
        leader, followers = cluster.leader(), cluster.followers()
        for mix, unit in (("cache", 1000), ("application", 300)):
            session.send(mix, cluster.connect(1, leader), 7 * unit)
            session.send(mix, cluster.connect(1, followers), 2 * unit)
            session.send(mix, cluster.connect(40, leader), 70 * unit)
            session.send(mix, cluster.connect(24), 20 * unit)
            session.send(mix, cluster.connect(12, leader), 200 * unit, depth=25)
            session.send(mix, cluster.connect(9), 40 * unit, depth=10)
            cluster.disconnect()
        # Real traffic also has phases with only writes or only reads, and those take shorter paths.
        for mix in ("writes", "reads"):
            session.send(mix, cluster.connect(1, leader), 3000)
            session.send(mix, cluster.connect(30, leader), 24_000)
            session.send(mix, cluster.connect(20, leader), 90_000, depth=12)
            session.send(mix, cluster.connect(12, followers), 12_000, depth=3)
            cluster.disconnect()
        cluster.call("CONFIG", "SET", "read-lease", "200ms")
        session.send("cache", cluster.connect(24), 20_000, depth=2)


def families(session: Session) -> None:
    """Sends every family of commands to one node, which then saves its data and starts from it."""
    with session.cluster(1, {"redis-mode": "cluster"}) as cluster:
        session.fill(cluster, "cache", *FAMILIES)
        clients = cluster.connect(6)
        for mix in ("cache", *FAMILIES):
            count = FAMILY_STEPS.get(mix, 20_000)
            session.send(mix, clients, count // 10)
            session.send(mix, clients, count, depth=10)
        cluster.save()
        session.send("writes", clients, 10_000, depth=10)
        cluster.stop()
        cluster.start()


def messages(session: Session) -> None:
    """Serves subscribers, waiting workers, a feed and a monitor of metrics, with the I/O threads that larger machines have."""
    admin_port = free_port()
    with session.cluster(1, {"io-threads": 3, "admin-bind": f"127.0.0.1:{admin_port}"}) as cluster:
        session.fill(cluster, "cache", "application")
        session.send("cache", cluster.connect(40), 50_000)
        session.send("application", cluster.connect(20), 40_000, depth=8)
        OPENER.open(f"http://127.0.0.1:{admin_port}/metrics").read()
    with session.cluster(3) as cluster:
        deliver(session, cluster, 1 if session.is_quick else 500)
        cluster.call("QUORATE", "FEED", "CREATE", "changes", "MATCH", "page/*", "VALUES", "1kb")
        cluster.call("CONFIG", "SET", "notify-keyspace-events", "KEA")
        session.send("cache", cluster.connect(9), 15_000, depth=8)


def deliver(session: Session, cluster: Cluster, rounds: int, ports: Sequence[int] = ()) -> None:
    """Publishes to subscribers, and pushes jobs to workers that wait."""
    (producer,), subscribers, workers = cluster.connect(1, ports), cluster.connect(6, ports), cluster.connect(6, ports)
    for number, subscriber in enumerate(subscribers):
        subscriber.socket.sendall(encoded("SUBSCRIBE", "room.1") if number % 4 else encoded("PSUBSCRIBE", "room.*"))
        subscriber.skip(1)
    for _ in range(rounds):
        for worker in workers:
            worker.socket.sendall(encoded("BRPOP", "urgent", "mail", 60))
        producer.pipeline([encoded("LPUSH", "mail", text(300)), encoded("PUBLISH", "room.1", text(90))] * len(workers))
        for worker, subscriber in zip(workers, subscribers, strict=True):
            worker.skip(1)
            subscriber.skip(len(workers))
        session.sent.update(["BRPOP", "LPUSH", "PUBLISH"] * len(workers))
    cluster.disconnect()


def search(session: Session) -> None:
    with session.cluster(1) as cluster:
        session.fill(cluster, "search")
        session.send("search", cluster.connect(4), 4000)


def secure(session: Session) -> None:
    """Uses TLS, compression between nodes and an archive. A follower misses so much of the log that it needs a snapshot."""
    certificates = session.folder / "certificates"
    session.tool("cert", "--dir", certificates, "--host", "127.0.0.1")
    settings: dict[str, object] = {"certs-dir": certificates, "peer-compression": "yes", "archive": session.folder / "archive",
                                   "wal-segment-size": "1MiB", "max-entry-size": "512KiB", "max-batch-size": "256KiB", "log-tail-size": 0}
    with session.cluster(3, settings, certificates / "ca.crt") as cluster:
        session.fill(cluster, "application")
        session.send("cache", cluster.connect(15), 9000)
        cluster.stop(cluster.followers()[:1])
        session.send("application", cluster.connect(8), 16_000, depth=16)
        cluster.save()
        cluster.start()


def sidecar(session: Session) -> None:
    """Sends an application's requests and messages through a sidecar, which speaks TLS to the nodes and follows a stopping leader."""
    certificates = session.folder / "sidecar-certificates"
    session.tool("cert", "--dir", certificates, "--host", "127.0.0.1")
    with session.cluster(3, {"certs-dir": certificates}, certificates / "ca.crt") as cluster, cluster.sidecar() as ports:
        session.fill(cluster, "cache", "application")
        for mix, unit in (("cache", 1000), ("application", 300)):
            session.send(mix, cluster.connect(1, ports), 5 * unit)
            session.send(mix, cluster.connect(40, ports), 50 * unit)
            session.send(mix, cluster.connect(12, ports), 100 * unit, depth=16)
            cluster.disconnect()
        cluster.stop(cluster.leader())
        deliver(session, cluster, 1 if session.is_quick else 300, ports)


def shards(session: Session) -> None:
    """Moves slots to two new shards. Plain clients then use the relay and loans, and cluster clients the direct ports."""
    with contextlib.ExitStack() as stack:
        direct_ports = [free_port() for _ in range(3)]
        first = stack.enter_context(session.cluster(1, {"direct-bind": f"127.0.0.1:{direct_ports[0]}"}))
        session.fill(first, "cache")
        ports = list(first.ports)
        for port in direct_ports[1:]:
            settings: dict[str, object] = {"direct-bind": f"127.0.0.1:{port}", "shard-of": f"127.0.0.1:{first.peer_ports[0]}"}
            shard = stack.enter_context(session.cluster(1, settings))
            session.tool("add-shard", f"127.0.0.1:{shard.peer_ports[0]}", "--port", first.ports[0], "--force")
            ports += shard.ports
        session.fill(first, "application")
        session.send("cache", first.connect(30, ports), 18_000)
        session.send("cache", first.connect(9, ports), 15_000, depth=12)
        session.send("application", first.connect(12, ports), 5000)
        session.send("across", first.connect(6, ports), 1000)
        with contextlib.closing(first.client(direct_ports[0])) as client:
            slot = client.call("CLUSTER", "KEYSLOT", "{shop}")
            owners = [owner[1] for start, end, owner, *_ in client.call("CLUSTER", "SLOTS") if start <= slot <= end]
        session.send("cache", first.connect(12, owners), 25_000, depth=4, tag="{shop}")
        first.disconnect()


def memory(session: Session) -> None:
    """Evicts and expires keys, and then spills values and reads them from the disk."""
    with session.cluster(1, {"maxmemory": "1MiB"}) as cluster:
        for policy in ("allkeys-lru", "allkeys-lfu", "volatile-ttl"):
            cluster.call("CONFIG", "SET", "maxmemory-policy", policy)
            session.send("churn", cluster.connect(8), 15_000, depth=10)
        session.expect(cluster, "stats", "evicted_keys", "expired_keys")
        limit_bytes = int(cluster.info(cluster.ports[0], "memory")["mem_limit"])
    free_bytes = min(limit_bytes, 1024 * int(Path("/proc/meminfo").read_text().partition("MemAvailable:")[2].split()[0]))
    # A node spills when it has less than three reserves, and refuses writes below one.
    with session.cluster(1, {"spill": "yes", "memory-reserve": free_bytes * 2 // 5}) as cluster:
        session.fill(cluster, "cold")
        session.expect(cluster, "memory", "spill_disk_bytes")
        session.send("cold", cluster.connect(8), 15_000, depth=4)
        session.expect(cluster, "memory", "spill_reads")
        cluster.save()


SCENES: dict[str, Callable[[Session], None]] = {
    scene.__name__.replace("_", "-"): scene for scene in (three_nodes, families, messages, search, secure, sidecar, shards, memory)
}
