"""The workloads, and the measurement of one system under one of them."""

import contextlib
import dataclasses
import hashlib
import json
import pathlib
import shutil
import subprocess
import tempfile

from .machine import Trouble
from .systems import NODES, request

KEYS = 100_000
VALUE_BYTES = 128
# The connections and the pipeline by which keys are filled in.
FILL = ("--connections", "8", "--pipeline", "64")
FILL_ETCD = ("--connections", "4", "--pipeline", "2")


@dataclasses.dataclass(frozen=True)
class Work:
    """A workload."""

    name: str
    title: str
    connections: int
    pipeline: int = 1
    read_share: int = 0
    at_follower: bool = False
    # A command instead of GET and SET, as quorate-load has it, and the one that fills each key in.
    command: str | None = None
    filled_by: str | None = None
    keys: int = KEYS
    members: int = 100
    # True if the command uses up the data, which is then filled in before each round.
    consumes: bool = False
    # See `disks.prepared`.
    disk: str = "fast"

    @property
    def setup(self):
        """Workloads with the same setup share their servers."""
        return self.command, self.disk


WORKS = [
    Work("set-1", "SET, 1 connection", 1),
    Work("set-50", "SET, 50 connections", 50),
    Work("set-256", "SET, 256 connections", 256),
    Work("set-50-p16", "SET, 50 connections, pipeline 16", 50, pipeline=16),
    Work("get-50", "GET, 50 connections", 50, read_share=1),
    Work("get-50-p16", "GET, 50 connections, pipeline 16", 50, pipeline=16, read_share=1),
    Work("get-follower", "GET from a follower, 50 connections", 50, read_share=1, at_follower=True),
]

OTHER_DISKS = [
    dataclasses.replace(work, name=f"{work.name}-{disk}", title=f"{work.title}, {words}", disk=disk)
    for disk, words in [("tmpfs", "tmpfs"), ("slow", "slow disk")]
    for work in WORKS[:3]
]

# The types: 1,000 keys, most of them with 100 elements.
SCRIPT = "redis.call('GET', KEYS[1]) return redis.call('SET', KEYS[1], ARGV[1])"
SCRIPT_NAME = hashlib.sha1(SCRIPT.encode()).hexdigest()
NUMBERS = [f"{number:012}" for number in range(100)]
FILLED_HASH = "HSET {key}" + "".join(f" field:{number} {{value}}" for number in NUMBERS)
FILLED_SORTED_SET = "ZADD {key}" + "".join(f" {number} member:{number}" for number in NUMBERS)
COMMANDS = {
    "LPUSH": {"command": "LPUSH {key} {value}"},
    "RPOP": {"command": "RPOP {key}", "filled_by": "RPUSH {key}" + " {member}" * 1000, "consumes": True},
    "HSET": {"command": "HSET {key} field:{member} {value}", "filled_by": FILLED_HASH},
    "HGET": {"command": "HGET {key} field:{member}", "filled_by": FILLED_HASH},
    "SADD": {"command": "SADD {key} member:{member}", "members": 1_000_000},
    "ZADD": {"command": "ZADD {key} {member} member:{member}", "members": 1_000_000},
    "ZRANGE of 10": {"command": "ZRANGE {key} 45 54", "filled_by": FILLED_SORTED_SET},
    "LRANGE of 100": {"command": "LRANGE {key} 0 99", "filled_by": "RPUSH {key}" + " {value}" * 100},
    "XADD": {"command": "XADD {key} * field {value}"},
    "EVALSHA of GET and SET": {"command": f"EVALSHA {SCRIPT_NAME} 1 {{key}} {{value}}", "filled_by": "SET {key} {value}"},
}
TYPES = [
    Work(
        f"{title.split()[0].lower()}-50{suffix}", f"{title}{words}", 50, pipeline=pipeline, **{"keys": 1000, **fields}
    )
    for title, fields in COMMANDS.items()
    for suffix, words, pipeline in [("", "", 1), ("-p16", ", pipeline 16", 16)]
]
ALL = WORKS + OTHER_DISKS + TYPES


def generate(generator, *flags):
    """Runs the load generator and returns its report."""
    command = [str(generator), "--json", *(str(flag) for flag in flags)]
    done = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True)
    if done.returncode != 0:
        reason = (done.stderr.strip().splitlines() or ["no reason given"])[-1]
        if done.stdout:
            report = json.loads(done.stdout)
            reason += f" ({report['errors']} errors, the first: {report['first_error']})"
        raise Trouble(f"{' '.join(command)}: {reason}")
    return json.loads(done.stdout)


@contextlib.contextmanager
def started(system_class, folder, environment=None, nodes=NODES):
    """Runs a system in a temporary directory."""
    own = pathlib.Path(tempfile.mkdtemp(prefix=f"{system_class.name}-", dir=folder))
    try:
        system = system_class(own / "nodes", nodes)
        system.environment = system.environment | (environment or {})
        with system:
            yield system
    finally:
        shutil.rmtree(own, ignore_errors=True)


def fill(system, generator, keys=KEYS):
    """Writes every key once, and waits until the nodes have finished what comes after."""
    write_all(system, generator, keys)
    system.wait_until_settled()
    system.wait_until_quiet()


def fill_types(system, work, generator):
    """Makes what a command works on."""
    request(int(system.leader.rpartition(":")[2]), "SCRIPT", "LOAD", SCRIPT)
    if work.filled_by:
        # These commands are large: fewer at a time.
        write_all(system, generator, work.keys, ("--connections", "4", "--pipeline", "4", "--command", work.filled_by))
    system.wait_until_settled()
    system.wait_until_quiet()


def write_all(system, generator, keys, flags=None):
    flags = flags or (FILL_ETCD if system.protocol == "etcd" else FILL)
    generate(
        generator, "--protocol", system.protocol, "--keys", keys, "--value-bytes", VALUE_BYTES, "--target", system.leader,
        "--fill", *flags, "--patience", 60,
    )  # fmt: skip


def measure(system, work, generator, seconds, warm_up, seed, check_seconds=0, keys=None):
    target = system.follower if work.at_follower else system.leader
    before = system.counters()
    what = ("--command", work.command, "--members", work.members) if work.command else ("--read-share", work.read_share)
    report = generate(
        generator, "--protocol", system.protocol, "--keys", keys or work.keys, "--value-bytes", VALUE_BYTES, "--target", target,
        "--connections", work.connections, "--pipeline", work.pipeline, *what,
        "--duration", seconds, "--warm-up", warm_up, "--seed", seed,
    )  # fmt: skip
    system.check()
    after = system.counters()
    figures = {
        "throughput": report["throughput"],
        "errors": report["errors"],
        "first_error": report["first_error"],
        "misses": report["misses"],
        "unanswered": report["unanswered"],
        "commands": report["replies"],
        "elapsed_seconds": report["elapsed_seconds"],
        "generator_cpu_seconds": report["cpu_seconds"],
        "curve": report["latency_curve_us"],
        **{name: report["latency_us"][name] for name in ("p50", "p99", "p99.9", "max")},
    }
    for name, value in after.items():
        known = value is not None and before[name] is not None
        figures[name] = value - before[name] if known else None
    if check_seconds and system.protocol == "resp" and not work.command:
        figures["check"] = redis_benchmark(target, work, report["throughput"] * check_seconds)
    leader = system.leader
    if system.elects_leaders:
        system.wait_until_settled()
    figures["leader_changes"] = int(system.leader != leader)
    return figures


def redis_benchmark(target, work, count):
    """Commands per second and p50 in milliseconds as redis-benchmark sees them, or None where it is not there."""
    if shutil.which("redis-benchmark") is None:
        return None
    host, port = target.split(":")
    count = max(int(count), 1000)
    kind = "get" if work.read_share else "set"
    command = ["redis-benchmark", "-h", host, "-p", port, "-t", kind, "-d", VALUE_BYTES, "-r", KEYS]
    command += ["-n", count, "-c", work.connections, "-P", work.pipeline, "--csv"]
    command = [str(word) for word in command]
    try:
        done = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=60)
    except subprocess.TimeoutExpired:
        raise Trouble(f"{' '.join(command)} did not end within a minute") from None
    for line in done.stdout.splitlines():
        cells = [cell.strip('"') for cell in line.split(",")]
        if cells[0].lower().startswith(kind):
            return {"throughput": float(cells[1]), "p50_ms": float(cells[4])}
    raise Trouble(f"{' '.join(command)} printed no result: {(done.stderr or done.stdout).strip()[-200:]}")
