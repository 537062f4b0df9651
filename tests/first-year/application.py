"""The application. It writes as its own user, through the balancer and through a sidecar, and remembers the acknowledged writes."""

import contextlib
import ctypes
import itertools
import select
import threading
import time
from collections.abc import Iterator
from pathlib import Path
from urllib.parse import SplitResult, urlsplit

from nodes import Connection, Failure, wait_until

# The manual asks for these timeouts.
TIMEOUT_SECONDS, SIDECAR_TIMEOUT_SECONDS = 10, 3


def enter_network(namespace: Path) -> None:
    """Moves the calling thread into a machine's network."""
    with namespace.open() as file:
        if ctypes.CDLL(None, use_errno=True).setns(file.fileno(), 0) != 0:
            raise OSError(ctypes.get_errno(), f"cannot enter {namespace}")


class Application:
    """On each way, one writer keeps its connection. The other connects anew, so it notices a lost password or certificate at once."""

    def __init__(self, url: str, authority: Path) -> None:
        self.url, self.authority = urlsplit(url), authority
        self.password = self.url.password
        self.acknowledged: list[str] = []
        self.errors: list[str] = []
        self.counts: dict[str, int] = {}
        self.start_writers("balancer", self.url, None)

    def start_writers(self, way: str, url: SplitResult, namespace: Path | None) -> None:
        for kind, pause_seconds in (("pool", 0.05), ("fresh", 0.25)):
            self.counts[f"{way}:{kind}"] = 0
            threading.Thread(target=self.write, args=(f"{way}:{kind}", pause_seconds, url, namespace), daemon=True).start()

    def use_sidecar(self, url: str, machine: str) -> None:
        """Starts two more writers, on the sidecar's machine."""
        self.start_writers("sidecar", urlsplit(url), Path("/run/netns", machine))

    def connect(self, url: SplitResult | None = None) -> Connection:
        url = url or self.url
        seconds, authority = (TIMEOUT_SECONDS, self.authority) if url == self.url else (SIDECAR_TIMEOUT_SECONDS, None)
        connection = Connection(url.port or 6379, "the cluster", host=url.hostname or "", seconds=seconds, authority=authority)
        connection.call("AUTH", url.username, self.password)
        return connection

    def call(self, *words: object) -> object:
        with contextlib.closing(self.connect()) as connection:
            return connection.call(*words)

    def write(self, name: str, pause_seconds: float, url: SplitResult, namespace: Path | None) -> None:
        """Never sends a write again. Like a library's pool, it only replaces a connection that the node has closed while it was idle."""
        if namespace:
            enter_network(namespace)
        connection: Connection | None = None
        password = self.password
        for number in itertools.count():
            key = f"{name}:{number}"
            # A new password comes with a deployment, which ends the old connections.
            is_deployed, password = password != self.password, self.password
            if connection and (is_deployed or name.endswith("fresh") or select.select([connection.socket], [], [], 0)[0]):
                connection.close()
                connection = None
            try:
                connection = connection or self.connect(url)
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
    def outage(self, *, of_all_nodes: bool = False) -> Iterator[None]:
        """Allows errors, for a time in which the manual announces them. A sidecar must hide the loss of one node."""
        self.check_errors()
        yield
        self.await_writes()
        self.errors[:] = [it for it in self.errors if "SET sidecar:" in it and not of_all_nodes]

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
