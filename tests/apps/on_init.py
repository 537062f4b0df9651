"""Runs applications side by side as the user of `quorate init`, through its balancer and with its TLS."""

import os
from collections.abc import Sequence
from pathlib import Path

from libraries import HERE, PACKAGES, java_command
from nodes import Failure, Process, wait_until
from servers import Deployment
from setups import Setup
from suites import start_loopback

# The language of each application. Its program checks its own results, and exits with 0 if they are right.
INIT_APPLICATIONS = {"django": "python", "rq2": "python", "celery": "python", "bullmq": "node", "spring-session": "java"}


def start(name: str, folder: Path, variables: dict[str, str]) -> Process:
    command = {
        "python": ["python", str(HERE / f"python/init_{name}.py")],
        "node": ["node", str(HERE / f"node/init-{name}.js")],
        "java": java_command(HERE / "java", "apps.SpringSessions"),
    }[INIT_APPLICATIONS[name]]
    if name == "rq2":
        variables = variables | {"PYTHONPATH": f"{PACKAGES}/rq2/packages:{os.environ['PYTHONPATH']}"}
    return Process(command, folder / f"{name}.log", variables)


def run_on_init(names: Sequence[str], folder: Path) -> str:
    start_loopback()
    deployment = Deployment(Setup.parse("balancer"), folder)
    programs = {name: start(name, folder, deployment.variables()) for name in names}
    wait_until("the applications", lambda: [name for name, it in programs.items() if it.poll() is None], lambda running: not running)
    if failures := [f"{name}: {it.last_words()}" for name, it in programs.items() if it.returncode != 0]:
        raise Failure("; ".join(failures))
    deployment.check()
    # A library may hide a refusal, and go on without a feature. The nodes write their audit logs to their output.
    lines = [line for node in deployment.nodes for line in node.log.read_text().splitlines()]
    if refusals := [line for line in lines if '"denied"' in line]:
        raise Failure(f"{len(refusals)} requests were refused, such as {refusals[0]}")
    if not any('"user":"app"' in line for line in lines):
        raise Failure("the audit log has no login of the application's user")
    return f"{', '.join(names)}, without a refusal"
