"""The judges of errors, pauses and health signals. Each yields its findings."""

import collections
import re
from collections.abc import Iterator

from clients import Call
from faults import Harm
from loader import UNAVAILABLE
from zones import Node


def calls(seen: list[Call], harm: Harm) -> Iterator[str]:
    """Each error needs a fault that permits it. Even a node that is down must answer."""
    wrong = collections.defaultdict(list)
    for call in seen:
        is_hit = harm.is_outage or call.node in harm.down + harm.unsteady
        code = call.error.partition(" ")[0]
        # A node that cannot serve closes its clients, so that they move.
        if code and not (is_hit and code in (*UNAVAILABLE, "CLOSED") or harm.may_refuse and "OOM" in call.error):
            wrong[f"error: {code}"].append(call)
        elif call.seconds > harm.pause_seconds + harm.timeout_seconds * is_hit:
            wrong["pause: a late reply"].append(call)
    for kind, own in wrong.items():
        worst = max(own, key=lambda call: call.seconds)
        commands, nodes = (", ".join(sorted({str(getattr(call, name)) for call in own})) for name in ("command", "node"))
        yield f"{kind} in {len(own)} calls ({commands}) at {nodes}, after up to {worst.seconds:.1f} s {worst.error}".strip()


def signals(members: list[Node], harm: Harm) -> Iterator[str]:
    """/readyz and the status of one shard must describe its present state."""
    up = [node for node in members if node not in harm.down]
    has_majority = len(up) >= 2
    for node in members:
        wanted = 200 if node in up and has_majority else 503
        if node.process and (code := node.readiness()) != wanted:
            yield f"/readyz of {node} answers {code} instead of {wanted}"
        if node.process and not node.info():
            yield f"{node} does not answer INFO"
    status = up[0].status()
    # A full cluster takes no new data, and its status must say why.
    full = [it for it in status.get("alarms", []) if harm.may_fill and "is nearly full" in it]
    for name, value in ("writable", has_majority and not full), ("failures_tolerated", int(up == members)):
        if status.get(name) != value:
            yield f"the status at {up[0]} has {name} {status.get(name)} instead of {value}"
    problems = [problem["text"] for problem in status.get("problems", [])]
    if harm.cause not in " ".join(problems):
        yield f"no problem of the status names the {harm.cause}: {problems}"
    for node in members:
        if node not in up and not any(re.search(rf"\b[Nn]odes? (\d, |\d and )*{node.zone}\b", text) for text in problems):
            yield f"no problem of the status names {node}: {problems}"
    # The alarm about a disk that has damaged a file outlasts the repair.
    explained = [f"node {node.zone} has found damaged files" for node in members if node.was_damaged]
    alarms = [text for text in status.get("alarms", []) if not any(it in text for it in explained + full)]
    if harm == Harm(may_fill=harm.may_fill) and alarms:
        yield f"the status at {up[0]} has the alarms {alarms}"
