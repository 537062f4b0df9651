"""The faults. Each lasts until the clients have shown its effect, so a fault that does not happen fails the run."""

import signal
from collections.abc import Callable

from deployment import Deployment, Node
from nodes import Failure, await_leader
from recording import Recording


class Nemesis:
    """A fault takes its victim. `Deployment.heal` ends it."""

    def __init__(self, cluster: Deployment, clients: Recording, success_count: int) -> None:
        """Each client of the other nodes must succeed `success_count` times while the victim is away."""
        self.cluster, self.clients, self.success_count = cluster, clients, success_count

    def kill(self, victim: Node) -> None:
        # All its clients can lose their connections before the kill returns.
        before = self.clients.now()
        victim.kill()
        self.await_loss(victim, errors_since=before)

    def freeze(self, victim: Node) -> None:
        send(victim, signal.SIGSTOP)
        self.await_loss(victim)
        send(victim, signal.SIGCONT)

    def cut(self, victim: Node) -> None:
        """Cuts the victim off from all nodes. Its clients still reach it, as in all partitions here."""
        self.cluster.cut([victim], self.cluster.nodes())
        moment = self.clients.now()
        self.await_loss(victim)
        if not self.cluster.sidecars:
            self.clients.await_refusal(moment, [victim])

    def cut_outgoing(self, victim: Node) -> None:
        self.cluster.cut([victim], self.cluster.nodes(), both_ways=False)
        self.await_loss(victim)

    def cut_incoming(self, victim: Node) -> None:
        self.cluster.cut(self.cluster.nodes(), [victim], both_ways=False)
        self.await_loss(victim)

    def wake_cut_off(self, victim: Node) -> None:
        """Freezes the victim, and wakes it where no node can tell it what it has missed."""
        self.cluster.cut([victim], self.cluster.nodes())
        self.freeze(victim)
        self.await_loss(victim)

    def kill_all(self, victim: Node) -> None:
        moment = self.clients.now()
        for node in self.cluster.nodes():
            send(node, signal.SIGKILL)
        for node in self.cluster.nodes():
            node.kill()
        self.clients.await_error(moment, self.cluster.sidecars or [victim])

    def separate_shards(self, victim: Node) -> None:
        shard = self.shard_of(victim)
        self.cluster.cut(shard, [node for node in self.cluster.nodes() if node not in shard])
        self.clients.await_refusal(self.clients.now(), shard)

    def await_loss(self, victim: Node, errors_since: int | None = None) -> None:
        """Waits until the other nodes serve without the victim, and until its own clients fail. Those of sidecars must go on."""
        moment = self.clients.now()
        await_leader([node for node in self.shard_of(victim) if node is not victim], pause_seconds=0.2)
        if self.cluster.sidecars:
            return self.clients.await_service(moment, self.cluster.sidecars, self.success_count)
        self.clients.await_service(moment, [node for node in self.cluster.members if node is not victim], self.success_count)
        self.clients.await_error(errors_since or moment, [victim])
        if any(it.is_write and it.outcome == "done" and it.called_at > moment for it in self.clients.since(moment, [victim])):
            raise Failure(f"{victim} has acknowledged a write during its fault: the fault did not happen, or the write is unsafe")

    def shard_of(self, node: Node) -> list[Node]:
        return next(shard for shard in self.cluster.shards if node in shard)


Fault = Callable[[Nemesis, Node], None]
# A majority outlives these faults, so a sidecar must hide them.
MINORITY_FAULTS: list[Fault] = [Nemesis.kill, Nemesis.freeze, Nemesis.cut, Nemesis.cut_outgoing, Nemesis.cut_incoming, Nemesis.wake_cut_off]
FAULTS: list[Fault] = [*MINORITY_FAULTS, Nemesis.kill_all]


def send(node: Node, number: signal.Signals) -> None:
    assert node.process
    node.process.send_signal(number)
