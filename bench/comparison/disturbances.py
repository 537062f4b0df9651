"""What can happen while clients are served, and the same load with and without it."""

import concurrent.futures
import contextlib
import dataclasses
import itertools
import resource
import socket
import struct
import threading
import time

from . import machine, works
from .machine import Trouble, say
from .systems import Quorate, info, request

MIB = 1 << 20
# The steady load. At this rate most writes are synced one by one, which costs more than at a full pipeline.
CONNECTIONS = 50
READ_SHARE = 0.8
RATE = 2_000
# Room for the load beside them, and for what the programs have open anyway.
SPARE_CONNECTIONS = 500
LARGE_READS = 4_000
LARGE_WRITES_PER_SECOND = 10
# A follower that is far behind is given so long.
CATCH_UP_SECONDS_MAX = 60
# Closes with a reset, so that ten thousand ports are not held back for a minute.
RESET_AT_CLOSE = struct.pack("ii", 1, 0)


@dataclasses.dataclass(frozen=True)
class Extent:
    """How much is done."""

    rounds: int
    seconds: float
    warm_up: float
    keys: int
    idle_connections: int
    # The numbers of keys that are compared.
    sizes: tuple


class Cluster(Quorate):
    """Three nodes. Clients are at the leader and at one follower; the third node may be away."""

    generator = extent = idle_kib = None

    @property
    def leader_port(self):
        return self.ports[self.place(self.leader)]

    def leader_memory(self):
        return machine.resident_bytes(self.processes[self.place(self.leader)].pid)

    def end_node(self, place):
        self.processes[place].end()

    def save(self, port):
        """Has a node write a snapshot, and waits until it has."""
        request(port, "BGSAVE")
        while info(port, "persistence")["rdb_bgsave_in_progress"] != "0":
            time.sleep(0.02)

    def load(self, seed):
        """The steady load."""
        return works.generate(
            self.generator, "--target", f"{self.leader},{self.follower}", "--connections", CONNECTIONS,
            "--read-share", READ_SHARE, "--value-bytes", works.VALUE_BYTES, "--keys", self.extent.keys,
            "--seed", seed, "--warm-up", self.extent.warm_up, "--duration", self.extent.seconds, "--rate", RATE,
        )  # fmt: skip


@contextlib.contextmanager
def background(work):
    """Runs work(stop) in a thread until the block is left. What goes wrong there is raised here."""
    stop = threading.Event()
    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        done = pool.submit(work, stop)
        try:
            yield done
        finally:
            stop.set()
    done.result()


# Each of these disturbs the cluster while its block runs, and appends to `notes` what the reader of the figures should know.


@contextlib.contextmanager
def snapshots(cluster, notes):
    def work(stop):
        for count, port in enumerate(itertools.cycle(cluster.ports)):
            if stop.is_set():
                return count
            cluster.save(port)

    with background(work) as done:
        yield
    notes.append(f"{done.result()} snapshots, one node after the other")


@contextlib.contextmanager
def catching_up(cluster, notes):
    third, leader_port = cluster.third, cluster.leader_port
    last = int(info(leader_port, "raft")["raft_last_index"])
    cluster.end_node(third)
    works.write_all(cluster, cluster.generator, cluster.extent.keys)
    cluster.save(leader_port)
    needs_snapshot = int(info(leader_port, "raft")["raft_first_index"]) > last + 1
    began = time.monotonic()

    def work(_):
        while time.monotonic() < began + CATCH_UP_SECONDS_MAX:
            applied = int(info(leader_port, "raft")["raft_applied_index"])
            with contextlib.suppress(OSError, KeyError):
                if int(info(cluster.ports[third], "raft")["raft_applied_index"]) >= applied:
                    return time.monotonic() - began
            time.sleep(0.02)
        raise Trouble(f"a follower did not catch up within {CATCH_UP_SECONDS_MAX} s: {cluster.last_words()}")

    cluster.start_again(third)
    with background(work) as done:
        yield
    notes.append(f"from {'a snapshot' if needs_snapshot else 'the log'}, {done.result():.1f} s after its start")


@contextlib.contextmanager
def node_down(cluster, notes):
    third = cluster.third
    cluster.end_node(third)
    try:
        yield
    finally:
        cluster.start_again(third)
    notes.append("a follower, killed before")


@contextlib.contextmanager
def transfers(cluster, notes):
    ports = [cluster.leader_port, cluster.ports[cluster.place(cluster.follower)]]

    def work(stop):
        count = 0
        while not stop.wait(cluster.extent.seconds / 4):
            reply = request(ports[0], "QUORATE", "TRANSFER", str(cluster.ports.index(ports[1]) + 1))
            if reply.startswith("-"):
                raise Trouble(f"leadership was not handed over: {reply}")
            ports.reverse()
            count += 1
        return count

    with background(work) as done:
        yield
    notes.append(f"{done.result()} times")


@contextlib.contextmanager
def idle_connections(cluster, notes):
    with connected(cluster, cluster.extent.idle_connections):
        yield
    notes.append(f"{cluster.extent.idle_connections:,} at the leader; {cluster.idle_kib:.1f} KiB of its memory each")


@contextlib.contextmanager
def connected(cluster, count):
    """Opens connections to the leader, and sends a PING on each."""
    request(cluster.leader_port, "CONFIG", "SET", "maxclients", str(count + SPARE_CONNECTIONS))
    with contextlib.ExitStack() as stack:
        clients = []
        for _ in range(count):
            clients.append(stack.enter_context(socket.create_connection(("127.0.0.1", cluster.leader_port), timeout=10)))
            clients[-1].setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, RESET_AT_CLOSE)
            clients[-1].sendall(b"PING\r\n")
        if any(client.recv(64) != b"+PONG\r\n" for client in clients):
            raise Trouble("an idle client was not served")
        yield


@contextlib.contextmanager
def deaf_client(cluster, notes):
    request(cluster.leader_port, "SET", "large", "x" * MIB)
    before = cluster.leader_memory()
    with socket.create_connection(("127.0.0.1", cluster.leader_port), timeout=10) as client:

        def work(stop):
            stop.wait(cluster.extent.warm_up * 2)
            client.sendall(b"GET large\r\n" * LARGE_READS)

        with background(work):
            yield
        grown = (cluster.leader_memory() - before) / MIB
    notes.append(f"{LARGE_READS:,} GETs of 1 MiB at the leader, whose memory grew by {grown:.0f} MiB")


@contextlib.contextmanager
def large_values(cluster, notes):
    value = "x" * MIB

    def work(stop):
        began = time.monotonic()
        for count in itertools.count():
            if stop.wait(max(0, began + count / LARGE_WRITES_PER_SECOND - time.monotonic())):
                return count / (time.monotonic() - began)
            if (reply := request(cluster.leader_port, "SET", f"large:{count % 16}", value)) != "+OK":
                raise Trouble(f"a value of 1 MiB was not written: {reply}")

    with background(work) as done:
        yield
    notes.append(f"{done.result():.0f} a second")


@dataclasses.dataclass(frozen=True)
class Disturbance:
    name: str
    title: str
    begin: object


DISTURBANCES = [
    Disturbance("snapshots", "snapshots are written", snapshots),
    Disturbance("catch-up", "a follower catches up", catching_up),
    Disturbance("node-down", "one node is down", node_down),
    Disturbance("transfers", "the leader changes", transfers),
    Disturbance("idle", "connections are idle", idle_connections),
    Disturbance("deaf", "one client reads nothing", deaf_client),
    Disturbance("large", "values of 1 MiB are written", large_values),
]


def allow_connections(count):
    """Raises the limit of open files, which the nodes inherit."""
    wanted = count + 2 * SPARE_CONNECTIONS
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    if soft < wanted:
        try:
            resource.setrlimit(resource.RLIMIT_NOFILE, (wanted, max(hard, wanted)))
        except (ValueError, OSError):
            raise Trouble(f"the limit of open files is {hard}, and {wanted} are needed: raise it, or leave idle out") from None


@contextlib.contextmanager
def started(folder, generator, extent):
    """A cluster that is ready for the steady load."""
    with works.started(Cluster, folder) as cluster:
        cluster.generator, cluster.extent = generator, extent
        # Measured while the nodes are new: later they have memory to spare.
        before = cluster.leader_memory()
        with connected(cluster, extent.idle_connections):
            cluster.idle_kib = (cluster.leader_memory() - before) / extent.idle_connections / 1024
        works.fill(cluster, generator, extent.keys)
        yield cluster


def run(disturbance, cluster):
    """The steady load without and with a disturbance, in turn; the figures of each, and notes of each disturbance."""
    results = {"undisturbed": [], "disturbed": [], "notes": []}
    for seed in range(1, cluster.extent.rounds + 1):
        for kind in ("undisturbed", "disturbed"):
            around = disturbance.begin(cluster, results["notes"]) if kind == "disturbed" else contextlib.nullcontext()
            with around:
                before = machine.processor_ticks()
                report = cluster.load(seed)
                shares = machine.processor_shares(before, machine.processor_ticks())
            cluster.wait_until_settled()
            if kind == "disturbed":
                cluster.wait_until_quiet()
            figures = {**report["latency_us"], **shares}
            figures |= {name: report[name] for name in ("errors", "first_error", "unanswered")}
            results[kind].append(figures)
            say(
                f"{disturbance.title if kind == 'disturbed' else 'undisturbed':32}"
                + "".join(f"  {name} {figures[name] / 1000:.2f}" for name in ("p50", "p99", "p99.9", "max"))
                + f"  busy {shares['busy']:.0%}, stolen {shares['stolen']:.0%}"
                + (f"  {results['notes'][-1]}" if kind == "disturbed" else "")
                + (f"  {figures['errors']} errors: {figures['first_error']}" if figures["errors"] else "")
            )
    return results
