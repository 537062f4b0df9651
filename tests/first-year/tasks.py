"""The tasks of an operator's first year. Their commands come from the manual, and each task checks its own effect."""

import contextlib
import dataclasses
import math
import re
import socket
import ssl
import time
from collections.abc import Callable
from pathlib import Path

from company import SETUP, Company
from containers import ADDRESSES, OPERATOR, STORE, WORK, Machine, build_package
from guides import Section
from nodes import Connection, Failure, Process, Refusal, wait_until
from suites import find_program

SETTINGS, ENVIRONMENT = "/etc/quorate/quorate.toml", "/etc/quorate/environment"
FIRST = ["db1", "db2", "db3"]
STORE_PORT, KEY_ID, SECRET_KEY = 9900, "test-key-id", "test-secret-key"


def expect(what: str, seen: object, expected: object) -> None:
    if seen != expected:
        raise Failure(f"{what}: expected {expected!r}, but got {seen!r}")


def join(company: Company, source: Machine, names: list[str], flags: str = "") -> str:
    """Copies each machine's invitation, and joins as in the guide's first example. Returns the last output."""
    guide, output = Section("machines.md", "Replace a machine"), ""
    for name in names:
        company.operator.type(source, guide.command("scp").replace("db3", name))
        output = company.operator.type(company[name], guide.command("quorate join").replace("db3", name) + flags)
    return output


def invite(company: Company, member: Machine, command: str, flags: str = "") -> str:
    """Runs `invite`, and installs all files that it names, in its order. Returns the output of the last `join`."""
    return join(company, member, invited(company.operator.type(member, command)), flags)


def invited(output: str) -> list[str]:
    return re.findall(r"(?m)^ +ssh root@(\S+) quorate join", output)


def restart(company: Company, guide: Section, machine: Machine) -> None:
    company.operator.type(machine, guide.command("systemctl restart"))


def set_up(company: Company) -> None:
    company.buy(OPERATOR, *FIRST)
    operator, start = company.operator, Section("production.md", "2. Start each machine")
    balancer = Section("../reference/without-sidecar.md", "Set up a balancer")
    operator.type(company.desk, balancer.command("quorate init db1"), second_time="exists")
    for name in FIRST:
        operator.type(company.desk, start.command("scp").replace("db1", name))
        operator.type(company[name], start.command("quorate join").replace("db1", name))
    open_for_business(company)
    with operator.uncounted():
        start_sidecar(company)


def start_sidecar(company: Company) -> None:
    desk, guide = company.desk, Section("production.md", "Connect the application")
    desk.install(build_package(find_program(), flags=["--sidecar"]))
    start, test = guide.blocks("sh")
    company.operator.type(desk, f"cd {SETUP}; {start}")
    expect("the guide's test of the sidecar", desk.run(f"cd {SETUP}; {test}"), "OK\n")
    company.application.use_sidecar(desk.run(f". {SETUP}/sidecar/application.env; echo $REDIS_URL").strip(), OPERATOR)


def open_for_business(company: Company) -> None:
    company.voters = [list(FIRST)]
    company.operator.type(company["db1"], Section("production.md", "3. Check the cluster").command("quorate status"))
    company.update_balancer(company.desk, f"{SETUP}/balancer/haproxy.cfg")
    test = Section("../reference/without-sidecar.md", "Set up a balancer").blocks("sh")[1]
    wait_until("the balancer", lambda: company.desk.attempt(test).stdout, lambda output: output == "OK\n", pause_seconds=0.3)
    company.start_application()


def set_up_and_upgrade(company: Company, old_repository: Path, package: Path) -> None:
    """Follows the guide of the last release, with its package, and then upgrades by today's guide."""
    company.buy(OPERATOR, *FIRST)
    company.desk.run(Section("production.md", "1. Write the setup", old_repository).command("quorate init db1"))
    copy, start = Section("production.md", "2. Start each machine", old_repository).blocks("sh")
    for name in FIRST:
        company.desk.run(copy.replace("db1", name))
        company[name].run(start)
    open_for_business(company)
    company.package = package
    company.desk.install(package)
    guide = Section("upgrading.md", "Upgrade the cluster")
    for machine in company.members():
        machine.install(package)
        restart(company, guide, machine)
    company.operator.type(company["db1"], guide.command("finish-upgrade"))


def replace(company: Company) -> None:
    db1 = company["db1"]
    db1.run("quorate transfer db3")
    # At the balancer, a request that is under way at the loss of a machine may fail.
    with company.application.outage():
        company.scrap("db3")
        wait_until("the loss to show", lambda: company.status(db1), lambda it: it.get("writable") and it.get("voters_up") == 2)
    warnings = "journalctl --quiet --unit quorate --priority warning --output cat"
    wait_until("a warning in the journal", lambda: db1.run(warnings) + company["db2"].run(warnings), pause_seconds=0.5)
    company.buy("db3")
    with company.setup_at(db1):
        invite(company, db1, Section("machines.md", "Replace a machine").command("quorate invite"))
    # The new member survives a power cut.
    with company.application.outage():
        company["db3"].cut_power()
        company["db3"].boot()
        company["db3"].run("systemctl is-system-running --wait; quorate status --wait caught-up")


def add(company: Company) -> None:
    db1 = company["db1"]
    company.buy("db4", "db5")
    with company.setup_at(db1):
        invite(company, db1, Section("machines.md", "Add machines").command("quorate invite"))
        company.update_balancer(db1, "haproxy.cfg")
    company.voters[0] += ["db4", "db5"]


def certificates(company: Company) -> dict[str, tuple[object, object]]:
    """Returns the serial number and the names of the certificate that each member shows."""
    found: dict[str, tuple[object, object]] = {}
    for machine in company.members():
        with contextlib.closing(Connection(6379, host=machine.name, authority=company.application.authority)) as connection:
            assert isinstance(connection.socket, ssl.SSLSocket)
            certificate = connection.socket.getpeercert() or {}
            found[machine.name] = (certificate["serialNumber"], set(certificate["subjectAltName"]))
    return found


def expect_new_certificates(company: Company, before: dict[str, tuple[object, object]]) -> None:
    for name, (serial, names) in certificates(company).items():
        expect(f"{name} shows a new certificate", serial != before[name][0], True)
        expect(f"the names of {name}", names, before[name][1])


def renew(company: Company) -> None:
    db1, before = company["db1"], certificates(company)
    with company.setup_at(db1):
        invite(company, db1, Section("certificates.md", "Renewing them").command("quorate cert"))
    expect_new_certificates(company, before)


def change_authority(company: Company) -> None:
    db1, before, guide = company["db1"], certificates(company), Section("certificates.md", "Changing the authority")
    command, bundle = guide.command("--new-authority"), f"/root/{SETUP}/new-authority/application/ca.crt"
    with company.setup_at(db1):
        invite(company, db1, command)
        company.trust(db1.read(bundle))
        company.application.await_writes()
        invite(company, db1, guide.command("--applications-ready"))
        invite(company, db1, command)
        expect("the change is complete", "is complete" in company.operator.type(db1, command), True)
        expect("the applications' authorities", db1.read(bundle).count("BEGIN CERTIFICATE"), 1)
        company.trust(db1.read(bundle))
        company.operator.keep_safe(db1, f"scp -p {SETUP}/new-authority/ca.* root@{OPERATOR}:{SETUP}/authority")
    expect_new_certificates(company, before)


def change_password(company: Company) -> None:
    application, guide = company.application, Section("users.md", "Change the application's password")
    db2, old = company["db2"], application.password
    application.password = company.operator.type(db2, guide.command("genpass")).split()[-1]
    application.await_writes()
    company.operator.type(db2, f"NEW={application.password}; " + guide.command("resetpass"))
    # The file of another machine still has the old password. An edit of it must not bring that back.
    company["db1"].run("echo 'user reports off' >>/etc/quorate/users.acl")
    wait_until("the new user", lambda: "reports" in db2.run("quorate cli acl users"), pause_seconds=0.3)
    with contextlib.suppress(Refusal):
        application.call("AUTH", "app", old)
        raise Failure("the old password still works")


def turn_on_archive(company: Company) -> None:
    (WORK / "store/my-bucket").mkdir(parents=True)
    address = (ADDRESSES[STORE], STORE_PORT)
    Process(["rclone", "serve", "s3", "--config=/dev/null", "--addr={}:{}".format(*address), f"--auth-key={KEY_ID},{SECRET_KEY}",
             WORK / "store"], WORK / "store.log")
    wait_until("the store", lambda: is_open(address))
    guide, db2 = Section("backup.md", "Turn on the archive"), company["db2"]
    credentials = f"AWS_ENDPOINT_URL=http://{STORE}:{STORE_PORT}\nAWS_ACCESS_KEY_ID={KEY_ID}\nAWS_SECRET_ACCESS_KEY={SECRET_KEY}\n"
    for machine in company.members():
        company.operator.edit(machine, SETTINGS, lambda text: text + guide.blocks("toml")[0])
        company.operator.edit(machine, ENVIRONMENT, lambda text: text + credentials)
        restart(company, guide, machine)
    verify = Section("backup.md", "Watch the archive").command("verify")
    wait_until("the archive", lambda: db2.attempt(verify), lambda it: it.returncode == 0, pause_seconds=1)
    # The timer's service takes a backup although the node of its machine is down.
    db2.run("systemctl stop quorate; systemctl start quorate-backup; ls /var/lib/quorate-backups/*.backup; systemctl start quorate")


def is_open(address: tuple[str, int]) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex(address) == 0


def await_archived(machine: Machine, flags: str) -> None:
    wait_until("the write in the archive", lambda: machine.attempt(f"quorate archive find {flags}").stdout,
               lambda output: re.search(r"(?m)^entry \d", output), pause_seconds=1)


def bring_keys_back(company: Company) -> None:
    application, db1 = company.application, company["db1"]
    application.call("MSET", "user:1", "Ann", "user:2", "Bob", "cart:1", "apples")
    # The guide's accident is a FLUSHALL, which would also take the keys by which this test judges.
    application.call("UNLINK", "user:1", "user:2", "cart:1")
    application.call("SET", "user:2", "Bea")
    await_archived(db1, "--command unlink")
    found = company.operator.type(db1, Section("backup.md", "Find a write").command("archive find").replace("flushall", "unlink"))
    position = re.findall(r"(?m)^entry (\d+)", found)[0]
    company.operator.type(db1, Section("backup.md", "Bring back some keys").command("quorate import").replace("4711", position))
    expect("the keys", application.call("MGET", "user:1", "user:2", "cart:1"), ["Ann", "Bea", None])


def restore(company: Company) -> None:
    application, db1, guide = company.application, company["db1"], Section("machines.md", "Restore everything")
    names = ["db1", "db2", "db4"]
    company.buy(*names)
    kept, point = list(application.acknowledged), math.ceil(time.time())
    wait_until("the restored point to pass", lambda: time.time() > point + 0.5)
    application.call("SET", "accident", "yes")
    await_archived(db1, "--key accident")
    command = re.sub(r"\d{4}-\S+Z", time.strftime("%FT%TZ", time.gmtime(point)), guide.command("quorate invite"))
    with company.setup_at(db1):
        expect("the invited machines", invited(company.operator.type(db1, command)), names)
        with application.outage(of_all_nodes=True):
            for machine in company.members():
                company.operator.type(machine, guide.command("systemctl stop"))
            application.acknowledged[:] = kept
            join(company, db1, names, guide.command("quorate join").partition(".invite")[2])
            company.update_balancer(db1, "haproxy.cfg")
    for name in set(company.voters[0]) - set(names):
        company.scrap(name)
    company.voters = [names]
    expect("the write after the restored point", application.call("GET", "accident"), None)


def add_shard(company: Company) -> None:
    db1, guide, names = company["db1"], Section("machines.md", "Add a shard"), ["db7", "db8", "db9"]
    company.buy(*names)
    company.operator.type(db1, guide.command("quorate shard-check") + " --for 2s")
    with company.setup_at(db1):
        output = invite(company, db1, guide.command("quorate invite"))
    expect("the last join prints the next command", guide.command("quorate add-shard") in output, True)
    company.operator.type(db1, guide.command("quorate add-shard"))
    company.voters.append(names)
    keys = [company.status(company[it])["nodes"][0]["keys"] for it in ("db1", "db7")]
    expect(f"both shards have keys, {keys}", all(keys), True)


def add_standbys(company: Company) -> None:
    command = Section("machines.md", "Add standbys in another region").command("quorate invite")
    for shard, voters in enumerate(company.voters):
        member, names = company[voters[0]], [f"west{3 * shard + it}" for it in (1, 2, 3)]
        company.buy(*names)
        if shard:
            wait_until("a warning of the shard without standbys", company.faults, lambda it: "standby" in str(it), pause_seconds=1)
        # The table counts the standbys of one shard.
        with company.operator.uncounted() if shard else contextlib.nullcontext(), company.setup_at(member):
            for old, new in zip(("west1", "west2", "west3"), names, strict=True):
                command = command.replace(f"{old}=", f"{new}=")
            invite(company, member, command)
        company.standbys += names
    drill = Section("regions.md", "Run a drill").command("failover").partition(" --cluster")[0]
    if len(company.voters) > 1:
        drill = Section("regions.md", "With shards").command("quorate failover").replace("--yes", "--dry-run")
    company["west1"].run(drill)


def setting(company: Company, name: str) -> str:
    return company[company.voters[0][-1]].run(f"quorate cli config get {name}").split()[1]


def turn_on_spilling(company: Company) -> None:
    company.operator.type(company["db1"], "quorate cli " + Section("spilling.md", "Turn it on").command("CONFIG SET"))
    expect("spill and maxmemory", [setting(company, "spill"), setting(company, "maxmemory")], ["yes", "0"])


def move(company: Company) -> None:
    db2, limit = company["db2"], int(setting(company, "maxmemory"))
    company.buy("big1", memory_gib=4)
    with company.setup_at(db2):
        invite(company, db2, Section("machines.md", "Move to bigger machines").command("quorate invite"))
        company.update_balancer(db2, "haproxy.cfg")
    wait_until("the end of the old node", lambda: company["db1"].attempt("systemctl is-active quorate").returncode, pause_seconds=0.5)
    company.scrap("db1")
    company.voters[0] = [*company.voters[0][1:], "big1"]
    # The limit follows the largest voter, whichever node leads. A cluster that spills stays without one.
    for leader in ("big1", "db2"):
        db2.run(f"quorate transfer {leader}")
        wait_until("the limit", lambda: int(setting(company, "maxmemory")), lambda it: abs(it - 2 * limit) <= limit // 100, seconds=20)


@dataclasses.dataclass(frozen=True)
class Task:
    title: str
    run: Callable[[Company], None]
    needs: str = "set-up"


TASKS = {
    "set-up": Task("Set up three machines", set_up),
    "replace": Task("Replace a machine", replace),
    "add": Task("Add two machines", add),
    "renew": Task("Renew the certificates", renew),
    "authority": Task("Change the authority", change_authority),
    "password": Task("Change the application's password", change_password),
    "archive": Task("Turn on the archive", turn_on_archive),
    "keys": Task("Bring keys back", bring_keys_back, needs="archive"),
    "restore": Task("Restore everything", restore, needs="archive"),
    "shard": Task("Add a shard", add_shard),
    "standbys": Task("Add three standbys", add_standbys),
    "spill": Task("Turn on spilling", turn_on_spilling),
    "move": Task("Move one machine to a bigger one", move),
}
