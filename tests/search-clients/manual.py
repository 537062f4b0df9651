"""Runs examples/agent_memory.py as the manual shows it, and kills the leader between its two runs."""

import os
import re
import signal
import subprocess
from pathlib import Path

from nodes import Failure, fields, request
from suites import PORT, SUITE_SECONDS_MAX

ROOT = Path(__file__).resolve().parents[2]
PAGE = ROOT / "examples/agent-memory.md"
PROGRAM = ROOT / "examples/agent_memory.py"


def check(python: Path, environment: dict[str, str]) -> None:
    """The caller has started the nodes, in its own namespaces."""
    first, second = re.findall(r"^\$ python examples/agent_memory\.py \S+ (\w+)\n(.*)$", PAGE.read_text(), re.MULTILINE)

    def talk(port: int, wish: str, expected: str) -> None:
        outcome = subprocess.run([python, PROGRAM, f"redis://127.0.0.1:{port}", wish], env=os.environ | environment,
                                 capture_output=True, text=True, timeout=SUITE_SECONDS_MAX)
        if outcome.stdout.strip() != expected:
            raise Failure(f"the agent of {PAGE.name} said {outcome.stdout!r} instead of {expected!r}: {outcome.stderr}")

    nodes = {port: fields(request(port, "INFO", "server", "raft")) for port in range(PORT, PORT + 3)}
    leader = next(port for port, info in nodes.items() if info["raft_role"] == "leader")
    talk(leader, *first)
    os.kill(int(nodes.pop(leader)["process_id"]), signal.SIGKILL)
    talk(min(nodes), *second)
    print("the manual's agent: its state has outlived the leader")
