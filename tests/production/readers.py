"""A client that fetches an RDB file over a narrow link."""

import contextlib
import threading
from collections.abc import Callable

from nodes import Connection, Failure, encoded

PIECE_BYTES, BYTES_PER_SECOND = 25_000, 250_000
# The text before the file, and the size of the mark that follows both.
HEAD, MARK_BYTES = b"$EOF:", 40
# A node may give a copy up, if its writers outrun even the temporary file. It must then say so.
EXCUSE = "short of memory"


class SlowReader(threading.Thread):
    """Reads slowly until `finish`. `read_logs` returns the lines that the nodes have logged since the reader began."""

    def __init__(self, port: int, read_logs: Callable[[], str]) -> None:
        super().__init__(daemon=True)
        self.connection, self.read_logs, self.is_hurried = Connection(port), read_logs, threading.Event()
        # The first and the last bytes, without the empty lines that come while the node prepares the file.
        self.first = self.last = b""
        self.connection.call("REPLCONF", "capa", "eof", "rdb-only", 1)
        self.connection.socket.sendall(encoded("SYNC"))
        self.start()

    def run(self) -> None:
        # The missing end mark shows an error.
        with contextlib.closing(self.connection), contextlib.suppress(OSError):
            while piece := self.connection.socket.recv(PIECE_BYTES):
                self.first, self.last = (self.first + piece).lstrip(b"\n")[:300], (self.last + piece)[-MARK_BYTES:]
                self.is_hurried.wait(len(piece) / BYTES_PER_SECOND)

    def finish(self, seconds: float = 300) -> None:
        """Reads the rest at full speed. The file must be whole, unless the reply or a log gives the reason."""
        self.is_hurried.set()
        self.join(seconds)
        if self.is_alive():
            raise Failure(f"the RDB file has not ended {seconds} s after the fault")
        if self.first.startswith(b"-"):
            if EXCUSE not in (reply := self.first.decode(errors="replace").strip()):
                raise Failure(f"the reader of an RDB file got {reply}")
        elif not self.first.startswith(HEAD + self.last + b"\r\nREDIS"):
            reasons = [line for line in self.read_logs().splitlines() if "an RDB file is cut off" in line]
            if not any(EXCUSE in line for line in reasons):
                raise Failure(f"an RDB file lacks its end, and the logs say {reasons or 'nothing'}")
