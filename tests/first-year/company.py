"""The machines, the operator and the application of one run, and the checks that follow each task."""

import contextlib
import json
import re
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

from application import Application
from containers import BALANCER, OPERATOR, WORK, Machine
from nodes import Failure, wait_until
from steps import Operator

SETUP = "orders-setup"
HAPROXY = "/etc/haproxy/haproxy.cfg"
SIDECAR_AUTHORITY = "etc/quorate-sidecar/ca.crt"


class Company:
    """The setup's folder stays on the operator's desk, which runs the sidecar but no node."""

    application: Application

    def __init__(self, operator: Operator, package: Path) -> None:
        self.operator, self.package = operator, package
        self.machines: dict[str, Machine] = {}
        # The names of the voters and of the standbys, for each shard.
        self.voters: list[list[str]] = [[]]
        self.standbys: list[str] = []
        self.balancer = Machine(BALANCER)
        self.debians_haproxy = self.balancer.read(HAPROXY)
        self.balancer.run("systemctl enable --now haproxy")
        # The authorities of the run, as the second lines of their keys.
        self.secrets: set[bytes] = set()

    def __getitem__(self, name: str) -> Machine:
        return self.machines[name]

    @property
    def desk(self) -> Machine:
        return self[OPERATOR]

    def members(self) -> list[Machine]:
        return [self[name] for names in (*self.voters, self.standbys) for name in names]

    def buy(self, *names: str, memory_gib: int = 2) -> None:
        """Boots the machines that do not run yet, and installs the package."""
        new = {name: Machine(name, memory_gib) for name in names if name not in self.machines}
        self.machines |= new
        with ThreadPoolExecutor(2) as pool:
            list(pool.map(lambda it: it.install(self.package), new.values()))

    def scrap(self, name: str) -> None:
        self.machines.pop(name).destroy()

    @contextlib.contextmanager
    def setup_at(self, member: Machine) -> Iterator[None]:
        """Brings the setup to a member for a task, and then deletes it and all copies of invitations."""
        self.operator.keep_safe(self.desk, f"scp -rp {SETUP} root@{member}:")
        self.operator.directories[member.name] = SETUP
        yield
        self.check_keys(but=member)
        del self.operator.directories[member.name]
        for machine in self.machines.values():
            if machine is member or list(machine.root.glob("root/*.invite")):
                self.operator.keep_safe(machine, f"rm -rf *.invite {SETUP if machine is member else ''}")

    def update_balancer(self, source: Machine, path: str) -> None:
        """Puts a file in the place of the cluster's text."""
        self.operator.type(source, f"scp {path} root@{BALANCER}:")
        self.operator.edit(self.balancer, HAPROXY, lambda _: self.debians_haproxy + self.balancer.read(f"/root/{Path(path).name}"))
        # HAProxy keeps its node only through a reload that comes five seconds after its start.
        age = "ps -o etimes= --ppid $(systemctl show --value -p MainPID haproxy) | sort -n | head -n 1"
        wait_until("HAProxy's age", lambda: int(self.balancer.run(age)) > 5, pause_seconds=0.5)
        self.operator.type(self.balancer, "systemctl reload haproxy", only_once=True)

    def start_application(self) -> None:
        url = re.findall(r"(?m)^REDIS_URL=(.*)", self.desk.read(f"/root/{SETUP}/application/environment"))[0]
        self.trust(self.desk.read(f"/root/{SETUP}/application/ca.crt"))
        self.application = Application(url, WORK / "ca.crt")

    def trust(self, authorities: str) -> None:
        """Gives the application and its sidecar a new ca.crt."""
        (WORK / "ca.new").write_text(authorities)
        (WORK / "ca.new").rename(WORK / "ca.crt")
        if (self.desk.root / SIDECAR_AUTHORITY).exists():
            (self.desk.root / SIDECAR_AUTHORITY).write_text(authorities)

    def status(self, machine: Machine) -> dict[str, Any]:
        output = machine.attempt("quorate status --json 2>/dev/null").stdout
        status: dict[str, Any] = json.loads(output) if output else {"summary": "no answer"}
        return status

    def faults(self) -> list[str]:
        """Returns all that keeps the status of a shard from being clean, or from listing its machines."""
        faults = []
        for voters in self.voters:
            status = self.status(self[voters[-1]])
            nodes = status.get("nodes", [])
            faults += [f"{voters[-1]}: {it}" for it in status.get("alarms", []) + status.get("problems", [])]
            faults += [f"{it['address']} is {it['state']}" for it in nodes if it["state"] != "ready"]
            listed = sorted(it["address"].partition(":")[0] for it in nodes if it["role"] in ("leader", "follower"))
            if not status.get("healthy") or listed != sorted(voters):
                faults.append(f"{voters[-1]}: {status['summary']}, with the voters {listed} instead of {voters}")
        return faults

    def check(self) -> None:
        wait_until("a clean status", self.faults, lambda faults: not faults, seconds=60, pause_seconds=1)
        for machine in self.members():
            # A node must come back after a reboot, and must not owe its health to a restart after a crash.
            if (state := machine.run("systemctl show --value -p UnitFileState -p ActiveState -p NRestarts quorate").split()) != [
                    "0", "active", "enabled"]:
                raise Failure(f"the service of {machine} has these restarts and states: {state}")
        self.application.check()
        self.check_keys()

    def check_keys(self, but: Machine | None = None) -> None:
        """Searches the machines' disks for the authorities' keys, whatever the files are called."""
        homes = [it.root / "root" for it in (self.desk, but) if it]
        self.secrets |= {key.read_bytes().splitlines()[1] for home in homes for key in home.rglob("ca.key")}
        assert self.secrets
        for machine in (*self.machines.values(), self.balancer):
            disk = machine.folder / "disk"
            folders = [] if machine is self.desk else ["etc", "tmp", "var"] if machine is but else ["etc", "tmp", "var", "root"]
            for file in (it for folder in folders for it in (disk / folder).rglob("*")):
                # A node deletes files while it runs. Only logs and snapshots are larger.
                with contextlib.suppress(FileNotFoundError):
                    if file.is_file() and file.stat().st_size < 1 << 20 and any(it in file.read_bytes() for it in self.secrets):
                        raise Failure(f"{machine} has the authority's key in /{file.relative_to(disk)}")

    def save_journals(self, folder: Path) -> None:
        for machine in (*self.machines.values(), self.balancer):
            (folder / f"{machine}.log").write_text(machine.attempt("journalctl --no-pager --output=short-precise").stdout)
