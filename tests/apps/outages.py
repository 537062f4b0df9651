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
    """Keeps up a fault of a node's machine. Afterwards the node catches up."""
    assert node.process
    # All connections come from 127.0.0.1, so only its group tells which ones a node has opened.
    own = f"meta skgid {deployment.group(node.host)}"
    if fault == POWER_LOSS:
        with dropping(f"ip daddr {node.host}", f"ip saddr {node.host}", own):
            # The sockets of an ended process have no group, so a kill would tell the peers.
            node.process.send_signal(signal.SIGSTOP)
            yield
            node.kill()
        node.start()
    elif fault == FREEZE:
        node.process.send_signal(signal.SIGSTOP)
        yield
        # A node that wakes runs the requests in its buffers, and so may overwrite what a writer is about to read.
        node.kill()
        node.start()
    else:
        assert fault == CUT
        with dropping(f"ip daddr {node.host} tcp dport {PEER}", f"ip saddr {node.host} tcp sport {PEER}", f"{own} tcp dport {PEER}"):
            yield
    deployment.ask(node, "status", "--wait", "caught-up")
