"""Runs one setup, in the network namespace that `run` has made: `experiment.py SETUP SEED SECONDS FOLDER`."""

import contextlib
import json
import random
import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path

import deployment
from bed import Bed
from deployment import Deployment
from libraries import REDIS
from nemesis import FAULTS, MINORITY_FAULTS, Fault, Nemesis
from nodes import Failure, await_leader, wait_until
from recording import Recording, address, require_linearizable, verdicts

# The faults of the short form, and their victims.
QUICK_FAULTS: dict[str, list[tuple[Fault, str]]] = {
    "plain": [(Nemesis.cut, "leader"), (Nemesis.freeze, "leader"), (Nemesis.kill, "leader")],
    "leases": [(Nemesis.cut, "follower"), (Nemesis.wake_cut_off, "leader"), (Nemesis.kill, "leader")],
    "shards": [(Nemesis.cut, "leader"), (Nemesis.kill, "leader")],
    "sidecars": [(Nemesis.freeze, "leader"), (Nemesis.kill, "leader")],
}
# The mean time between a client's requests.
PAUSE_MS, QUICK_PAUSE_MS = 20, 120
# A sidecar gives up after four seconds, so its clients see its own error first.
SIDECAR_TIMEOUT_SECONDS = 10


def judge_quorate(bed: Bed, folder: Path, setup: str, seed: int, seconds: float) -> str:
    """With zero seconds, it runs the short form."""
    chance, has_leases, has_shards = random.Random(seed), "leases" in setup, "shards" in setup
    cluster = Deployment(bed, folder, has_leases, has_shards, has_sidecars="sidecars" in setup)
    clients = Recording(folder, cluster.endpoints, cluster.endpoints, seed, PAUSE_MS if seconds else QUICK_PAUSE_MS, cluster.check,
                        *([SIDECAR_TIMEOUT_SECONDS] if cluster.sidecars else []))
    clients.await_service(clients.now(), cluster.endpoints)
    if has_leases:
        readers = cluster.members[:2] if cluster.sidecars else cluster.members
        wait_until(f"a read by a lease at {readers}", lambda: all(int(it.info("stats").get("reads_leased", 0)) for it in readers))
    if has_shards:
        wait_until("an operation across shards", lambda: cluster.total("status", "loan_crossings"))

    kinds = MINORITY_FAULTS if cluster.sidecars else FAULTS + [Nemesis.separate_shards] * has_shards
    faults = iter(QUICK_FAULTS[setup.split("+")[0]]) if not seconds else random_faults(chance, kinds, seconds)
    fault_count = move_count = 0
    # With shards, further kills follow until one fault has met a moving slot.
    while drawn := next(faults, (Nemesis.kill, "leader") if has_shards and not move_count and fault_count < 20 else None):
        fault, role = drawn
        shard = chance.choice(cluster.shards)
        leader = await_leader(shard)
        victim = leader if role == "leader" else chance.choice([node for node in shard if node is not leader])
        is_moving = has_shards and cluster.move_slots()
        print(f"{time.monotonic():.3f}: {fault.__name__} at {role} {victim} ({address(victim)}){', while slots move' * is_moving}")
        fault(Nemesis(cluster, clients, success_count=chance.choice([2, 50]) if seconds else 2), victim)
        print(f"{time.monotonic():.3f}: healed")
        cluster.heal()
        clients.await_service(clients.now(), cluster.endpoints)
        if cluster.sidecars:
            # Otherwise the next fault could leave no majority.
            cluster.await_catch_up()
            clients.require_no_error()
        if has_shards:
            cluster.await_rest()
        fault_count, move_count = fault_count + 1, move_count + is_moving
    if has_shards and not move_count:
        raise Failure("no fault has met a moving slot")
    if cluster.sidecars and seconds:
        print(f"{time.monotonic():.3f}: kill_all, after which operations may fail")
        Nemesis(cluster, clients, success_count=2).kill_all(cluster.members[0])
        cluster.heal()
        clients.await_service(clients.now(), cluster.sidecars)

    clients.finish()
    during_moves = f" ({move_count} while slots moved)" if has_shards else ""
    return f"{require_linearizable(clients.path)} histories are linearizable; {fault_count} faults{during_moves}; {clients.summary()}"


def random_faults(chance: random.Random, faults: list[Fault], seconds: float) -> Iterator[tuple[Fault, str]]:
    """Draws each fault at least once, and goes on until the time is over."""
    deadline = time.monotonic() + seconds
    while True:
        for fault in chance.sample(faults, len(faults)):
            yield fault, chance.choice(["leader", "leader", "follower"])
        if time.monotonic() > deadline:
            return


def judge_control(bed: Bed, folder: Path, seed: int) -> str:
    """A Redis takes all writes, and it and its two replicas answer reads. A replica that is cut off must be caught."""
    primary, *replicas = servers = [deployment.Node(bed, folder, f"redis-{number}") for number in (1, 2, 3)]
    for server in servers:
        # Redis has one port for clients and replicas.
        server.port = server.peer_port
        server.data.mkdir()
        server.command = [REDIS / "redis-server", "--bind", server.host, "--port", server.port, "--dir", server.data, "--save", "",
                          "--repl-diskless-sync-delay", 0]
        server.start()
        assert server.process
        bed.set_process(server.proxy, server.process.pid)
    wait_until("the replicas to start", lambda: all(it.ask("REPLICAOF", primary.host, str(primary.proxy.port)) for it in replicas))
    wait_until("the replicas to connect", lambda: all(it.info("replication").get("master_link_status") == "up" for it in replicas))

    def check_servers() -> None:
        for server in servers:
            server.check()

    clients = Recording(folder, [primary], servers, seed, PAUSE_MS, check_servers)
    clients.await_service(clients.now(), servers)
    bed.link([primary.proxy], [replicas[0].proxy], is_silent=True)
    clients.await_service(clients.now(), servers, count=50)
    clients.finish()
    offsets = [int(it.info("replication")["master_repl_offset"]) for it in replicas]
    if offsets[0] >= offsets[1]:
        raise Failure(f"the cut did not happen: the replicas have the offsets {offsets}")

    results = verdicts(clients.path)
    if missed := [workload for workload, counts in results.items() if not counts["Illegal"]]:
        raise Failure(f"Porcupine has found no stale read in {missed}")
    # The replicas' reads must be the only reason. This also compares the model with a real Redis.
    without_replicas = folder / "primary.jsonl"
    lines = clients.path.read_text().splitlines(keepends=True)
    without_replicas.write_text("".join(line for line in lines if json.loads(line)["Node"] == address(primary)))
    total = require_linearizable(without_replicas)
    illegal = sum(counts["Illegal"] for counts in results.values())
    return f"{illegal} of {total} histories are illegal, as they must be, and none without the replicas' reads; {clients.summary()}"


def main(setup: str, seed: int, seconds: float, folder: Path) -> None:
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    with contextlib.closing(Bed()) as bed:
        print(judge_control(bed, folder, seed) if setup == "control" else judge_quorate(bed, folder, setup, seed, seconds))


if __name__ == "__main__":
    try:
        main(sys.argv[1], int(sys.argv[2]), float(sys.argv[3]), Path(sys.argv[4]))
    except Failure as failure:
        sys.exit(str(failure))
