"""Counts, appends and pops through one client library, and judges the outcome.

The library runs in a child process. A request is a line of JSON, `[worker, command, argument...]`, and so is its answer:
`[worker, value, error]`.
"""

import binascii
import collections
import dataclasses
import itertools
import json
import queue
import re
import subprocess
import sys
import threading
import time
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Any

from nodes import Failure, wait_until
from redis.cluster import RedisCluster

HERE = Path(__file__).resolve().parent
LIBRARIES: dict[str, list[str]] = {
    "redis-py": [sys.executable, str(HERE / "client.py")],
    "ioredis": ["node", str(HERE / "client.js"), "ioredis"],
    "node-redis": ["node", str(HERE / "client.js"), "node-redis"],
}
SLOT_COUNT = 16_384
# The keys of each kind, and the queues on which a client blocks.
KEY_COUNT, WAITER_COUNT = 32, 4
# The pause after a command bounds the load, and that after an error spares a node that starts.
PAUSE_SECONDS, ERROR_PAUSE_SECONDS = 0.01, 0.05
# Errors that promise that the command had no effect. Any other leaves it open.
REFUSAL = re.compile(r"NOQUORUM|CLUSTERDOWN|ClusterDownError|MOVED|TTL exhausted|^ConnectionError: Error \d+ connecting|waiting to be sent")
# The element that ends a blocked client.
LAST = "last"


@dataclasses.dataclass(frozen=True)
class Call:
    command: str
    key: str
    argument: object
    value: Any
    error: str | None

    @property
    def is_uncertain(self) -> bool:
        return self.error is not None and not REFUSAL.search(self.error)


def spread_keys(prefix: str, count: int) -> list[str]:
    """Returns one key in each of `count` equal parts of the slots."""
    found: dict[int, str] = {}
    for key in (f"{prefix}:{number}" for number in itertools.count()):
        found.setdefault(binascii.crc_hqx(key.encode(), 0) % SLOT_COUNT * count // SLOT_COUNT, key)
        if len(found) == count:
            break
    return list(found.values())


class Workload:
    """Each worker sends one command at a time. Only one worker counts or appends at a key, so the order of its calls is known."""

    def __init__(self, library: str, phase: str, seeds: list[str], folder: Path) -> None:
        self.library, self.name = library, f"{phase}:{library}"
        self.counters, self.texts, self.queues = (spread_keys(f"{self.name}:{kind}", KEY_COUNT) for kind in ("count", "text", "queue"))
        self.awaited = spread_keys(f"{self.name}:awaited", WAITER_COUNT)
        self.calls: list[Call] = []
        self.is_stopping = False
        self.answers: dict[int, queue.Queue[tuple[Any, str | None]]] = collections.defaultdict(queue.Queue)
        self.input_lock = threading.Lock()
        with open(folder / f"{self.name}.log", "w") as log:
            self.process = subprocess.Popen(LIBRARIES[library] + seeds, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log)
        threading.Thread(target=self.read_answers, daemon=True).start()
        self.writers = [
            self.start(0, (("incr", key) for key in itertools.cycle(self.counters))),
            self.start(1, (("append", key, f"{number},") for number, key in enumerate(itertools.cycle(self.texts)))),
            self.start(2, (("rpush", key, str(number)) for number, key in enumerate(itertools.cycle(self.queues + self.awaited * 2)))),
            self.start(3, (("lpop", key) for key in itertools.cycle(self.queues))),
        ]
        self.waiters = [self.start(4 + at, itertools.repeat(("blpop", key, 0))) for at, key in enumerate(self.awaited)]

    def start(self, worker: int, requests: Iterator[tuple[Any, ...]]) -> threading.Thread:
        thread = threading.Thread(target=self.work, args=(worker, requests), daemon=True)
        thread.start()
        return thread

    def work(self, worker: int, requests: Iterator[tuple[Any, ...]]) -> None:
        assert self.process.stdin
        answers = self.answers[worker]
        for command, key, *arguments in requests:
            with self.input_lock:
                self.process.stdin.write(json.dumps([worker, command, key, *arguments]).encode() + b"\n")
                self.process.stdin.flush()
            value, error = answers.get()
            if value == LAST:
                return
            self.calls.append(Call(command, key, arguments[0] if arguments else None, value, error))
            if self.is_stopping and command != "blpop":
                return
            time.sleep(ERROR_PAUSE_SECONDS if error else PAUSE_SECONDS)

    def read_answers(self) -> None:
        assert self.process.stdout
        for worker, value, error in map(json.loads, self.process.stdout):
            self.answers[worker].put((value, error))

    def await_progress(self, what: str, commands: Iterable[str] = ("incr", "append", "rpush", "lpop", "blpop")) -> None:
        """Waits until each of the commands has succeeded once more."""
        first = len(self.calls)

        def missing() -> set[str]:
            if self.process.poll() is not None:
                raise Failure(f"{self.library} exited with code {self.process.returncode}")
            return set(commands) - {call.command for call in self.calls[first:] if not call.error}

        wait_until(f"{self.library} {what}", missing, lambda seen: not seen)

    def stop(self, judge: RedisCluster) -> None:
        """Ends the workers. A blocked client waits without a timeout, so this fails if a move has left it hanging."""
        self.is_stopping = True
        wait_until(f"the last commands of {self.library}", lambda: not any(thread.is_alive() for thread in self.writers))
        for key in self.awaited:
            judge.rpush(key, LAST)
        waiters = list(zip(self.awaited, self.waiters, strict=True))
        wait_until("blocked clients", lambda: [key for key, thread in waiters if thread.is_alive()], lambda keys: not keys)
        self.process.kill()
        self.process.wait()

    def errors(self) -> collections.Counter[str]:
        return collections.Counter(f"{call.command}: {call.error}" for call in self.calls if call.error)

    def check(self, judge: RedisCluster) -> int:
        """Compares the calls with the stored data. Returns the number of keys that exist."""
        calls = collections.defaultdict(list)
        for call in self.calls:
            calls[call.key].append(call)
        strings, lists, pipeline = self.counters + self.texts, self.queues + self.awaited, judge.pipeline()
        for key in strings:
            pipeline.get(key)
        for key in lists:
            pipeline.lrange(key, 0, -1)
        stored = dict(zip(strings + lists, pipeline.execute(), strict=True))
        for key in self.counters:
            check_counter(key, calls[key], int(stored[key] or 0))
        for key in self.texts:
            check_text(key, calls[key], re.findall("[^,]*,|.+", stored[key] or ""))
        for key in lists:
            check_queue(key, calls[key], stored[key])
        return sum(map(bool, stored.values()))


def check_counter(key: str, calls: list[Call], stored: int) -> None:
    """Each reply exceeds the last by one, plus some of the uncertain increments so far. Those may take effect late."""
    last = spare = 0
    for call in [*calls, Call("incr", key, None, stored + 1, None)]:
        if call.error:
            spare += call.is_uncertain
            continue
        if not last < call.value <= last + 1 + spare:
            raise Failure(f"{key} went from {last} to {call.value - 1} between two INCRs, with {spare} uncertain ones")
        last, spare = call.value, spare - (call.value - last - 1)


def check_text(key: str, calls: list[Call], stored: list[str]) -> None:
    check_elements(key, calls, stored, lost_max=0)
    acknowledged = [call.argument for call in calls if not call.error]
    if [part for part in stored if part in acknowledged] != acknowledged:
        raise Failure(f"{key} has its parts in another order than they were appended")


def check_queue(key: str, calls: list[Call], stored: list[str]) -> None:
    """A pop with an uncertain outcome may have taken one element."""
    pops = [call for call in calls if call.command != "rpush"]
    popped = [call.value for call in pops if call.value is not None]
    pushes = [call for call in calls if call.command == "rpush"]
    check_elements(key, pushes, popped + stored, lost_max=sum(call.is_uncertain for call in pops))


def check_elements(key: str, writes: list[Call], found: list[str], lost_max: int) -> None:
    if doubled := [element for element, count in collections.Counter(found).items() if count > 1]:
        raise Failure(f"{key} has doubled {doubled}")
    if foreign := set(found) - {call.argument for call in writes if not call.error or call.is_uncertain}:
        raise Failure(f"{key} has {foreign}, which was refused or never written")
    if len(lost := {call.argument for call in writes if not call.error} - set(found)) > lost_max:
        raise Failure(f"{key} has lost {lost}, with {lost_max} uncertain pops")
