"""The slow reader passes a whole file and an explained loss, and names every other end."""

import socket
import sys
import unittest
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1]))

from nodes import Failure  # noqa: E402
from readers import SlowReader  # noqa: E402

MARK = b"0123456789" * 4
BEGUN = b"\n\n$EOF:" + MARK + b"\r\nREDIS0010" + b"x" * 100_000


def fetch(answer: bytes, log: str = "") -> None:
    """Reads from a server that sends this answer to SYNC."""
    with socket.create_server(("127.0.0.1", 0)) as server, ThreadPoolExecutor(1) as pool:
        reader = pool.submit(SlowReader, server.getsockname()[1], lambda: log)
        with server.accept()[0] as client, client.makefile("rb") as requests:
            for last_word, reply in (b"1\r\n", b"+OK\r\n"), (b"SYNC\r\n", answer):
                while requests.readline() not in (last_word, b""):
                    pass
                client.sendall(reply)
        reader.result().finish()


class Judging(unittest.TestCase):
    def test_a_whole_file_passes(self) -> None:
        fetch(BEGUN + MARK)

    def test_a_loss_passes_only_if_the_node_blames_its_memory(self) -> None:
        fetch(BEGUN, "WARN an RDB file is cut off, because this node has run short of memory")
        fetch(b"\n-ERR no copy was sent: this node has run short of memory\r\n")
        for answer, log in (BEGUN, ""), (BEGUN, "an RDB file is cut off, because of the disk"), (b"", ""), (b"-ERR no\r\n", ""):
            with self.assertRaises(Failure):
                fetch(answer, log)
