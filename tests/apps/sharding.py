"""Runs `quorate shard-check` beside an application, to learn whether it would work in database 0 of a sharded cluster."""

import json
import os
import pathlib

from applications import Application
from cluster import NODES
from nodes import Failure, Process, wait_until
from scenario import Scenario

JOBS = 60


def check_for_shards(application: Application, folder: pathlib.Path) -> str:
    """Returns the findings. The kills of the scenario make the libraries show their recovery too."""
    scenario = Scenario(application, folder, kills_busy_workers=False)
    command = [os.environ["QUORATE"], "shard-check", "--cluster", f"127.0.0.1:{NODES[0]}", "--for", "1h", "--json"]
    check = Process(command, folder / "shard-check.log")
    wait_until("the check to begin", lambda: check.poll() is not None or "watching" in check.log.read_text())
    check.check("shard-check")
    scenario.run(JOBS, 1)
    check.terminate()
    check.wait()
    if not check.last_words().startswith("{"):
        raise Failure(f"shard-check failed: {check.last_words()}")
    report = json.loads(check.last_words())
    # Clients have random names, so their findings are added up.
    counts: dict[tuple[str, str], int] = {}
    examples: dict[tuple[str, str], str] = {}
    for finding in report["findings"]:
        # The scenario itself asks whether the queue is empty.
        if application.queue_keys and finding["example"].startswith(f"EXISTS {application.queue_keys.split()[0]} "):
            continue
        kind = (finding["reason"], finding["subject"])
        counts[kind] = counts.get(kind, 0) + finding["count"]
        examples.setdefault(kind, finding["example"])
    summary = f"{report['commands']} commands with keys, {report['refused']} refused, {report['crossing_percent']} % crossing"
    return "\n".join([summary, *(f"{count:12}  {kind[0]}: {examples[kind]}" for kind, count in counts.items())])
