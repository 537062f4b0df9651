"""The probes that look for silent faults, apart from any library. ../README.md describes them."""

import itertools
import os
import sys
import threading
import time
from collections.abc import Callable

PATIENCE_SECONDS = 15
# Longer than the time in which a stopping node closes its connections.
LONG_SECONDS = 4
PIPELINE_LENGTH = 40


def report(kind: str, text: object) -> None:
    os.write(sys.stdout.fileno(), f"{kind} {time.time()} {text}\n".encode())


def key(name: str) -> str:
    return f"{sys.argv[1]}:{name}"


def repeat(name: str, do_round: Callable[[int], object]) -> None:
    """Runs a probe in a thread, with the numbers of its rounds."""

    def run() -> None:
        for number in itertools.count(1):
            try:
                do_round(number)
                report("passed", name)
            except Exception as error:
                report("failed", f"{name}: {error!r}")
            time.sleep(0.4)

    report("probe", name)
    threading.Thread(target=run, daemon=True).start()


def eventually(is_done: Callable[[], bool], fault: str) -> None:
    deadline = time.monotonic() + PATIENCE_SECONDS
    while not is_done():
        if time.monotonic() > deadline:
            return report("wrong", fault)
        time.sleep(0.1)


def subscriber(publish: Callable[[int], object], receive: Callable[[], bytes | None]) -> None:
    def is_heard(number: int) -> bool:
        publish(number)
        return number in [int(message) for message in iter(receive, None)]

    repeat("subscriber", lambda number: eventually(lambda: is_heard(number), "the subscriber is deaf"))


def cache(write: Callable[[str, int], object], read: Callable[[str], bytes | None]) -> None:
    def do_round(number: int) -> None:
        write(key("price"), number)
        eventually(lambda: int(read(key("price")) or 0) >= number, "the cache is stale")

    repeat("cache", do_round)


def pipeline(increment: Callable[[str], int]) -> None:
    """`increment` sends one pipeline of INCRs, and returns its last reply. The long key makes it leave in several writes."""

    def do_round(number: int) -> None:
        if (total := increment(key(f"pipeline:{number:01000}"))) != PIPELINE_LENGTH:
            report("doubled", f"a pipeline of {PIPELINE_LENGTH} counted to {total}")

    repeat("pipeline", do_round)


def watch(write: Callable[[str, int], object], commits: Callable[[str, Callable[[], None]], bool]) -> None:
    """`commits` watches a key, calls the function, and tries a transaction."""

    def do_round(number: int) -> None:
        def interfere() -> None:
            write(key("watched"), number)
            time.sleep(LONG_SECONDS)

        if commits(key("watched"), interfere):
            report("wrong", "EXEC ran although the watched key had changed")

    repeat("watch", do_round)


def wait(pop: Callable[[str, int], object]) -> None:
    repeat("wait", lambda _: pop(key("empty"), LONG_SECONDS))


def lock(hold: Callable[[str, Callable[[], None]], None]) -> None:
    """`hold` calls the function under a lock, whose lease far outlasts that call."""
    inside = threading.Lock()

    def work() -> None:
        if not inside.acquire(blocking=False):
            return report("wrong", "the lock has two holders")
        time.sleep(0.3)
        inside.release()

    for contender in ("lock", "rival-lock"):
        repeat(contender, lambda _: hold(key("lock"), work))
