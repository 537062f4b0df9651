"""The application. It writes through the balancer, over TLS and as its own user, and remembers what the cluster has acknowledged."""

import contextlib
import itertools
import select
import threading
import time
from collections.abc import Iterator
from pathlib import Path
from urllib.parse import urlsplit

from nodes import Connection, Failure, wait_until

# The manual asks for this timeout.
TIMEOUT_SECONDS = 10


class Application:
    """One writer keeps its connection. The other connects for each write, so it notices a lost password or certificate at once."""

    def __init__(self, url: str, authority: Path) -> None:
        self.url, self.authority = urlsplit(url), authority
        self.password = self.url.password
        self.acknowledged: list[str] = []
        self.errors: list[str] = []
        self.counts = {"pool": 0, "fresh": 0}
        for name, pause_seconds in (("pool", 0.05), ("fresh", 0.25)):
            threading.Thread(target=self.write, args=(name, pause_seconds), daemon=True).start()

    def connect(self) -> Connection:
        connection = Connection(self.url.port or 6379, "the cluster", host=self.url.hostname or "", seconds=TIMEOUT_SECONDS,
                                authority=self.authority)
        connection.call("AUTH", self.url.username, self.password)
        return connection

    def call(self, *words: object) -> object:
        with contextlib.closing(self.connect()) as connection:
            return connection.call(*words)

    def write(self, name: str, pause_seconds: float) -> None:
        """Never sends a write again. Like a library's pool, it only replaces a connection that the node has closed while it was idle."""
        connection: Connection | None = None
        for number in itertools.count():
            key = f"{name}:{number}"
            if connection and (name == "fresh" or select.select([connection.socket], [], [], 0)[0]):
                connection.close()
                connection = None
            try:
                connection = connection or self.connect()
                connection.call("SET", key, key)
                self.acknowledged.append(key)
                self.counts[name] += 1
            except (OSError, Failure) as error:
                self.errors.append(f"{time.strftime('%T')} SET {key}: {error!r}")
                connection = None
            time.sleep(pause_seconds)

    def await_writes(self) -> None:
        """Waits until each writer has begun and finished a write."""
        before = dict(self.counts)
        wait_until("the application's writes", lambda: self.errors[-1:] or "no error",
                   lambda _: all(self.counts[name] > count + 1 for name, count in before.items()))

    @contextlib.contextmanager
    def outage(self) -> Iterator[None]:
        """Allows errors, for a time in which the manual announces them."""
        self.check_errors()
        yield
        self.await_writes()
        self.errors.clear()

    def check_errors(self) -> None:
        if self.errors:
            raise Failure(f"the application got {len(self.errors)} errors:\n" + "\n".join(self.errors[:5]))

    def check(self) -> None:
        self.check_errors()
        self.await_writes()
        keys = list(self.acknowledged)
        with contextlib.closing(self.connect()) as connection:
            values = [value for at in range(0, len(keys), 200) for value in connection.call("MGET", *keys[at:at + 200])]
        if lost := [key for key, value in zip(keys, values, strict=True) if value != key]:
            raise Failure(f"{len(lost)} of {len(keys)} acknowledged writes are lost, from {lost[0]} to {lost[-1]}")
        self.check_errors()
