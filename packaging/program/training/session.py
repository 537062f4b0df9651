"""Sends the mixes to clusters, and records which commands it has sent."""

import collections
import contextlib
import itertools
import subprocess
import tempfile
from collections.abc import Iterator, Sequence
from pathlib import Path

from nodes import PATIENCE_SECONDS, Failure, Refusal, wait_until

from .client import Client
from .cluster import Cluster
from .mixes import FRESH, MIXES, RANDOM, Step

# Python makes requests more slowly than a node answers them, so `send` makes only this many steps and repeats them.
NEW_STEPS_MAX = 4000
QUICK_FILL_MAX = 12
PASSING_ERROR_SHARE_MAX = 0.05


class Session:
    def __init__(self, program: Path, folder: Path, is_quick: bool) -> None:
        self.program, self.folder, self.is_quick = program, folder, is_quick
        self.sent: collections.Counter[str] = collections.Counter()
        # The steps made so far, by mix and tag.
        self.steps: dict[tuple[str, str], list[Step]] = {}

    @contextlib.contextmanager
    def cluster(self, size: int, settings: dict[str, object] | None = None, authority: Path | None = None) -> Iterator[Cluster]:
        with tempfile.TemporaryDirectory(dir=self.folder) as folder:
            cluster = Cluster(self.program, Path(folder), size, settings or {}, authority)
            try:
                cluster.start()
                yield cluster
                cluster.stop()
            finally:
                cluster.kill()

    def tool(self, *words: object) -> None:
        """Runs one of the program's subcommands."""
        try:
            done = subprocess.run([self.program, *map(str, words)], capture_output=True, text=True, timeout=PATIENCE_SECONDS, check=False)
        except subprocess.TimeoutExpired:
            raise Failure(f"quorate {words[0]} did not end within {PATIENCE_SECONDS} s") from None
        if done.returncode != 0:
            raise Failure(f"quorate {words[0]} failed: {' '.join(done.stderr.splitlines()[-1:])}")

    def fill(self, cluster: Cluster, *mixes: str, tag: str = "") -> None:
        with contextlib.closing(cluster.client(cluster.leader()[0])) as client:
            for line in (line for mix in mixes for line in MIXES[mix].fills):
                numbers = range(min(line.count, QUICK_FILL_MAX) if self.is_quick else line.count)
                for start in numbers[::100]:
                    if self.exchange([client], [[line.step(number, tag) for number in numbers[start : start + 100]]]):
                        raise Failure(f"the nodes were too busy for: {line.source}")

    def send(self, mix: str, clients: Sequence[Client], count: int, depth: int = 1, tag: str = "") -> None:
        """Sends this many steps of a mix, or one of each line if the training is quick. Each client sends `depth` before it reads."""
        if self.is_quick:
            clients, count, depth = clients[:: max(len(clients) // 3, 1)], len(MIXES[mix].lines), min(depth, 4)
        steps = self.steps.setdefault((mix, tag), [])
        steps += MIXES[mix].steps(0 if self.is_quick else min(count // 2, NEW_STEPS_MAX), tag)
        source, error_count = itertools.cycle(reversed(steps)), 0
        for _ in range(0, count, depth * len(clients)):
            error_count += self.exchange(clients, [list(itertools.islice(source, depth)) for _ in clients])
        if error_count > PASSING_ERROR_SHARE_MAX * count + 1:
            raise Failure(f"the nodes were too busy for {error_count} requests in {count} steps of the mix `{mix}`")

    def exchange(self, clients: Sequence[Client], batches: Sequence[Sequence[Step]]) -> int:
        """Lets all clients send, and then all read. Returns the number of errors that may pass."""
        for client, batch in zip(clients, batches, strict=True):
            client.socket.sendall(b"".join([step.wire for step in batch]).replace(FRESH, b"%d" % RANDOM.randrange(100, 1000)))
        error_count = 0
        for client, batch in zip(clients, batches, strict=True):
            for step in batch:
                try:
                    error_count += client.skip(len(step.names))
                except Refusal as refusal:
                    raise Failure(f"{refusal}; the line was: {step.source}") from None
        self.sent.update(name for batch in batches for step in batch for name in step.names)
        return error_count

    def expect(self, cluster: Cluster, section: str, *names: str) -> None:
        """Waits until these fields of INFO show that a feature has run. A quick training has too little data for that."""

        def values() -> list[int]:
            fields = cluster.info(cluster.ports[0], section)
            return [int(fields[name]) for name in names]

        wait_until(f"{' and '.join(names)} to rise", values, lambda seen: self.is_quick or all(seen))

    def check_families(self) -> None:
        """Fails if the program has a family of commands of which none was sent."""
        with self.cluster(1) as cluster, contextlib.closing(cluster.client(cluster.ports[0])) as client:
            docs = client.call("COMMAND", "DOCS")
        families = {name.upper(): about[about.index("group") + 1] for name, about in zip(docs[::2], docs[1::2], strict=True)}
        if missing := set(families.values()) - {families.get(name) for name in self.sent}:
            raise Failure(f"the training has no command of these families: {', '.join(sorted(missing))}; add a mix to mixes.txt")
