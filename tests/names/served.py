"""Asks running nodes for their commands, parameters, fields of INFO, metrics and routes.

The nodes use every feature that adds names: peers with TLS, an archive, shards, Sentinel, a feed, an index, a Redis replica and a
followed Redis. Fields that appear only during a fault or a move come from their declarations in the source.
The caller provides a network namespace, so the ports are free.
"""

import json
import re
import subprocess
import tempfile
import time
from collections.abc import Iterator
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import Any
from urllib.error import HTTPError

from command_line import output, product_code
from nodes import OPENER, Failure, Process, request, serve_command, wait_until

Names = set[tuple[str, str]]
# The client ports, and the distances of a node's other ports from them.
PAIR, SHARDS, FOLLOWER, REDIS_SOURCE, REDIS_REPLICA, SIDECAR = (11001, 11002), (11003, 11004), 11005, 11006, 11007, 11008
PEER, ADMIN, DIRECT, SENTINEL = 100, 200, 300, 400
# The time in which every periodic report has arrived.
SETTLE_SECONDS = 20
# The last words of these fields come from the traffic.
FAMILIES = re.compile(r"^(cmdstat_|errorstat_|latency_percentiles_usec_).*|(?<!sha)(?<!replid)\d+$")


def names(program: Path, source: Path, wanted: Names | None) -> Names:
    """Looks until the wanted names have appeared, or until the time is over. Without any, it looks once at settled nodes."""
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    with tempfile.TemporaryDirectory() as folder, ExitStack() as stack:
        nodes = Nodes(program, Path(folder), stack)
        nodes.start_pair()
        if "--shard-of" in nodes.help:
            nodes.start_shards()
            nodes.start_redis()
        if "--cluster" in output(program, "sidecar", "--help"):
            nodes.start_sidecar()
        found = {*commands(), *routes(source), *(("CONFIG", name) for name in ask_json("CONFIG", "GET", "*"))}
        if wanted is None:
            time.sleep(SETTLE_SECONDS)
            found |= nodes.look()
            shown = {name.rpartition(".")[2].rstrip("*") for group, name in found if group.startswith("INFO")}
            return found | {it for it in declared(source) if it[1] not in shown}
        found |= declared(source)
        awaited = {it for it in wanted if it[0].startswith(("INFO ", "metrics"))}

        def has_all() -> bool:
            found.update(nodes.look())
            return awaited <= found

        with suppress(Failure):
            wait_until("all names", has_all, seconds=3 * SETTLE_SECONDS, pause_seconds=0.5)
        return found


class Nodes:
    """The processes. They skip each feature that their release lacks."""

    def __init__(self, program: Path, folder: Path, stack: ExitStack) -> None:
        self.program, self.folder, self.stack = program, folder, stack
        self.help = output(program, "serve", "--help")
        self.processes: dict[int, Process] = {}
        self.ports: list[int] = []
        self.info_ports: list[int] = []

    def start_pair(self) -> None:
        output(self.program, "cert", "--dir", str(self.folder), "--host", "127.0.0.1")
        files = {"peer-tls-ca": "ca.crt", "peer-tls-cert": "node.crt", "peer-tls-key": "node.key"}
        settings = {key: str(self.folder / name) for key, name in files.items() if (self.folder / name).exists()}
        self.start_group(PAIR, settings | {"archive": str(self.folder / "archive")})
        self.use(PAIR[0])

    def start_shards(self) -> None:
        first, second = SHARDS
        self.start_group((first,), {})
        self.start_group((second,), {"shard-of": address(first + PEER)})
        subprocess.run([self.program, "add-shard", address(second + PEER), "--cluster", address(first)], check=True, capture_output=True)
        self.use(first)

    def start_redis(self) -> None:
        self.start_group((FOLLOWER,), {})
        redis = ["redis-server", "--bind", "127.0.0.1", "--dir", self.folder, "--repl-diskless-sync-delay", 0]
        self.start([*redis, "--port", REDIS_SOURCE, "--dbfilename", "source.rdb"], REDIS_SOURCE)
        self.start([*redis, "--port", REDIS_REPLICA, "--replicaof", "127.0.0.1", PAIR[0]], REDIS_REPLICA)
        request(FOLLOWER, "REPLICAOF", "127.0.0.1", str(REDIS_SOURCE), seconds=60)

    def start_sidecar(self) -> None:
        """It stands before shards, so that it has a reason to show."""
        flags = {"cluster": SHARDS[0], "bind": SIDECAR, "admin-bind": SIDECAR + ADMIN}
        self.start([self.program, "sidecar", *(f"--{name}={address(port)}" for name, port in flags.items())], SIDECAR)
        self.ports.append(SIDECAR)
        wait_until("the sidecar", lambda: self.has_leader(SIDECAR))

    def start_group(self, ports: tuple[int, ...], settings: dict[str, str]) -> None:
        for node_id, port in enumerate(ports, 1):
            key, distance = ("direct-bind", DIRECT) if port in SHARDS else ("sentinel-bind", SENTINEL)
            own = settings | {"peer-bind": address(port + PEER), "admin-bind": address(port + ADMIN), key: address(port + distance)}
            flags = [f"--{name}={value}" for name, value in own.items() if f"--{name} " in self.help]
            self.start(serve_command(self.program, node_id, port, [it + PEER for it in ports], self.folder / str(port), *flags), port)
            self.ports.append(port)
            self.info_ports += [port, port + distance] if key in self.help else [port]
        wait_until(f"a leader at the ports {ports}", lambda: all(map(self.has_leader, ports)))

    def start(self, command: list[object], port: int) -> None:
        self.processes[port] = Process(command, self.folder / f"{port}.log")
        self.stack.callback(self.processes[port].end)

    def has_leader(self, port: int) -> bool:
        self.processes[port].check(f"the node at port {port}")
        with suppress(OSError):
            return bool(re.search("raft_leader_id:[1-9]", request(port, "INFO", "raft")))
        return False

    def use(self, port: int) -> None:
        for line in ("SET key 1", "FLUSHDB", "QUORATE FEED CREATE feed", "XGROUP CREATE feed readers 0", "SET key 1", "NO-SUCH-COMMAND",
                     "FT.CREATE index SCHEMA title TEXT", "SAVE"):
            request(port, *line.split(), seconds=60)
        output(self.program, "backup", str(self.folder / f"{port}.backup"), "--cluster", address(port))

    def look(self) -> Names:
        return {name for port in self.info_ports for name in info(port)} | {name for port in self.ports for name in metrics(port)}


def address(port: int) -> str:
    return f"127.0.0.1:{port}"


def ask_json(*words: str) -> Any:
    return json.loads(subprocess.check_output(["redis-cli", "-h", "127.0.0.1", "-p", str(PAIR[0]), "--json", *words]))


def commands() -> Iterator[tuple[str, str]]:
    """Yields the commands, and for each one its subcommands and the keywords of its syntax."""
    for name, docs in ask_json("COMMAND", "DOCS").items():
        yield "commands", name
        yield from ((f"command {name}", it.partition("|")[2]) for it in docs.get("subcommands", {}))
        for full_name, own in {name: docs, **docs.get("subcommands", {})}.items():
            yield from ((f"command {full_name}", it) for it in re.findall(r'"token": "([\w-]+)"', json.dumps(own.get("arguments"))))


def routes(source: Path) -> Iterator[tuple[str, str]]:
    for path in set(re.findall(r'"(/[\w./-]*)"', product_code(source, "server"))):
        try:
            OPENER.open(f"http://{address(PAIR[0] + ADMIN)}{path}", timeout=60).close()
        except HTTPError as error:
            if error.code == 404:
                continue
        yield "routes", path


def info(port: int) -> Iterator[tuple[str, str]]:
    """Yields the fields of each section. `db*.keys` is the part `keys=` of fields such as `db0`."""
    for section in re.split("^# ", request(port, "INFO", "everything", seconds=60), flags=re.M)[1:]:
        heading, *lines = section.strip().splitlines()
        for name, _, value in (line.partition(":") for line in lines):
            name = FAMILIES.sub(r"\1*", name)
            parts = re.findall(r"(?:^|,)([a-z][\w.-]*)=", value)
            yield from ((f"INFO {heading.lower()}", it) for it in [name, *(f"{name}.{part}" for part in parts)])


def metrics(port: int) -> Iterator[tuple[str, str]]:
    """Yields the metrics, and `metric.label` for each label."""
    with OPENER.open(f"http://{address(port + ADMIN)}/metrics", timeout=60) as response:
        for name, labels in re.findall(r"^(\w+)(.*)", response.read().decode(), re.M):
            yield from (("metrics", it) for it in [name, *(f"{name}.{label}" for label in re.findall(r'(\w+)="', labels))])


def declared(source: Path) -> Names:
    """Returns the fields of all records, and those that INFO adds directly."""
    code = "".join(product_code(source, crate) for crate in ("gateway", "management", "replica", "server"))
    found = re.findall(r'^    "(\w+)" (?:pub\S* |pub\(in \S+ )?\w+: .* =|fields\s*\.add\(\s*"(\w+)"', code, re.M)
    return {("declared for INFO", of_record or added) for of_record, added in found}
