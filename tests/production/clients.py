"""Clients that stay with one node, never repeat a command, and report each error and pause."""

import contextlib
import dataclasses
import queue
import threading
import time
import traceback
from collections.abc import Callable, Iterator
from typing import Any

import redis
from nodes import Failure
from redis.backoff import NoBackoff
from redis.retry import Retry
from zones import Node

# A shorter call is not reported, unless it fails.
PAUSE_SECONDS_MIN = 0.2
SILENCE_SECONDS_MAX = 30
# The codes that redis-py replaces by a class. CLOSED and SILENT are ours.
CODES = {"BusyLoadingError": "LOADING", "ClusterDownError": "CLUSTERDOWN", "TryAgainError": "TRYAGAIN", "OutOfMemoryError": "OOM",
         "ConnectionError": "CLOSED", "TimeoutError": "SILENT"}


@dataclasses.dataclass
class Call:
    node: Node
    command: str
    # The time beyond the wait that the command has asked for.
    seconds: float
    # Begins with its code. Empty after a success.
    error: str


CALLS: queue.SimpleQueue[Call] = queue.SimpleQueue()


class Failed(Exception):
    """A command has failed, and CALLS has it. No library knows this type, so none hides it."""

    @property
    def may_take_effect(self) -> bool:
        return str(self).startswith(("UNCERTAIN", "CLOSED", "SILENT")) and "Connection refused" not in str(self)


class Client(redis.Redis):  # type: ignore[misc]
    def __init__(self, node: Node) -> None:
        username, password = node.login or (None, None)
        super().__init__("127.0.0.1", node.port, username=username, password=password, socket_timeout=SILENCE_SECONDS_MAX,
                         retry=Retry(NoBackoff(), 0), protocol=2)
        self.node = node

    def execute_command(self, *words: Any, **options: Any) -> Any:
        with self.reporting(words[0], words[-1] if words[0] == "BRPOP" else 0):
            return super().execute_command(*words, **options)

    def transact(self, requests: list[list[str]]) -> list[object]:
        """Runs a transaction. Unlike redis-py's pipeline, it leaves the replies and the errors as they are."""
        with self.reporting("EXEC"):
            connection = self.connection_pool.get_connection()
            try:
                connection.send_packed_command(connection.pack_commands([["MULTI"], *requests, ["EXEC"]]))
                return list([connection.read_response() for _ in range(len(requests) + 2)][-1])
            except redis.RedisError:
                connection.disconnect()
                raise
            finally:
                self.connection_pool.release(connection)

    @contextlib.contextmanager
    def reporting(self, command: str, wait_seconds: float = 0) -> Iterator[None]:
        began, text = time.monotonic(), ""
        try:
            yield
        except redis.exceptions.NoScriptError:
            raise
        except redis.RedisError as error:
            text = f"{CODES.get(type(error).__name__, '')} {error}".strip()
            raise Failed(text) from None
        finally:
            seconds = time.monotonic() - began - wait_seconds
            if text or seconds > PAUSE_SECONDS_MIN:
                CALLS.put(Call(self.node, command, seconds, text))


class Worker(threading.Thread):
    """Repeats one step of an application at a steady pace."""

    def __init__(self, step: Callable[[Node], None], node: Node, rest_seconds: float, report: Callable[[str], None]) -> None:
        super().__init__(name=f"{step.__qualname__} at {node}", daemon=True)
        self.step, self.node, self.rest_seconds, self.report = step, node, rest_seconds, report
        self.is_over = threading.Event()
        # The beginning of the last step in which no command failed.
        self.served_at = 0.0

    def run(self) -> None:
        while not self.is_over.wait(self.rest_seconds):
            began = time.monotonic()
            try:
                self.step(self.node)
            except Failed:
                continue
            except Failure as failure:
                self.report(f"data: {self.name}: {failure}")
            except Exception as error:
                self.report(f"data: {self.name}: {traceback.format_exception_only(error)[-1].strip()}")
            self.served_at = began
