"""The faults of a machine that close no connection. They need root and nft."""

import contextlib
import signal
import subprocess
from collections.abc import Iterator

from nodes import Failure, Node
from outcomes import CUT, FREEZE, POWER_LOSS
from servers import PEER, Deployment


def nft(script: str) -> None:
    outcome = subprocess.run(["nft", "-f", "-"], input=script, capture_output=True, text=True)
    if outcome.returncode != 0:
        raise Failure(f"nft failed: {' '.join(outcome.stderr.split())}")


@contextlib.contextmanager
def dropping(*rules: str) -> Iterator[None]:
    """Silently drops the packets of this network namespace that match a rule."""
    lines = "".join(f"{rule} drop\n" for rule in rules)
    nft(f"table inet fault {{ chain out {{ type filter hook output priority 0;\n{lines}}}\n}}\n")
    yield
    nft("delete table inet fault\n")


@contextlib.contextmanager
def suffering(fault: str, node: Node, deployment: Deployment) -> Iterator[None]:
    """Keeps up a fault of a node's machine, and ends it with a restart of the node.

    A node that lived on could still run requests that have failed, and so overwrite what a writer is about to read.
    """
    assert node.process
    # All connections come from 127.0.0.1, so only its group tells which ones a node has opened.
    own = f"meta skgid {deployment.group(node.host)}"
    rules = {
        POWER_LOSS: [f"ip daddr {node.host}", f"ip saddr {node.host}", own],
        FREEZE: [],
        CUT: [f"ip daddr {node.host} tcp dport {PEER}", f"ip saddr {node.host} tcp sport {PEER}", f"{own} tcp dport {PEER}"],
    }
    with dropping(*rules[fault]):
        # A kill would tell the peers of the power loss, because the sockets of an ended process have no group.
        if fault != CUT:
            node.process.send_signal(signal.SIGSTOP)
        yield
        node.kill()
    node.start()
    deployment.ask(node, "status", "--wait", "caught-up")
