"""Runs examples/feed_mirror.py while money moves between accounts and leaders are killed."""

import concurrent.futures
import contextlib
import pathlib
import random
import sqlite3
import threading

from applications import HERE
from cluster import NODES, Cluster, ask
from nodes import PATIENCE_SECONDS, Failure, Process, request, wait_until

PROGRAM = HERE.parents[1] / "examples/feed_mirror.py"
ACCOUNTS, BALANCE = 1500, 100
# The test's own node, which is never killed.
HOME = NODES[-1]
FILL = "for i = 1, ARGV[1] do redis.call('set', 'user:' .. i, ARGV[2]) end"
# Each call has 300 entries, so a reply of 1,000 entries can end within one.
MOVE = "for i = 1, 150 do redis.call('decr', 'user:' .. ARGV[1] + i) redis.call('incr', 'user:' .. ARGV[2] + i) end"
SHOW = "local all = {} for i, key in ipairs(redis.call('keys', 'user:*')) do all[i] = key .. '=' .. redis.call('get', key) end"


def run_script(script: str, *arguments: object) -> str:
    reply = request(HOME, "EVAL", script, "0", *map(str, arguments), seconds=PATIENCE_SECONDS)
    if reply.startswith("-"):
        raise Failure(f"a script failed: {reply}")
    return reply


class Mirror:
    def __init__(self, folder: pathlib.Path) -> None:
        self.database, self.log = folder / "users.db", folder / "mirror.log"
        self.start()

    def start(self) -> None:
        self.process = Process(["python", PROGRAM, self.database, *(f"redis://127.0.0.1:{node}" for node in NODES)], self.log)

    def rows(self) -> dict[str, str]:
        self.process.check("the mirror")
        if not self.scan_count():
            return {}
        with contextlib.closing(sqlite3.connect(self.database)) as db:
            return {key.decode(): value.decode() for key, value in db.execute("SELECT key, value FROM strings")}

    def scan_count(self) -> int:
        return self.log.read_text().count("scanning")

    def await_commits(self, count: int) -> None:
        """Waits for some new states, and checks that none holds a part of a script."""
        rows = self.rows()
        for _ in range(count):
            rows = wait_until("the mirror to change", self.rows, rows.__ne__)
            if (len(rows), total := sum(map(int, rows.values()))) != (ACCOUNTS, ACCOUNTS * BALANCE):
                raise Failure(f"the mirror has {len(rows)} accounts with a total of {total}")

    def await_equal(self, scan_count: int) -> None:
        expected = dict(pair.split("=") for pair in run_script(f"{SHOW} return table.concat(all, ' ')").split())
        wait_until("the mirror to equal the cluster", lambda: self.rows() == expected)
        if self.scan_count() != scan_count:
            raise Failure(f"the mirror has scanned {self.scan_count()} times instead of {scan_count}")


def move_money(stop: threading.Event) -> int:
    count = 0
    while not stop.wait(0.01):
        run_script(MOVE, *random.sample(range(ACCOUNTS - 150), 2))
        count += 1
    return count


def mirror(folder: pathlib.Path) -> str:
    cluster = Cluster(folder)
    run_script(FILL, ACCOUNTS, BALANCE)
    stop = threading.Event()
    with concurrent.futures.ThreadPoolExecutor() as pool:
        moves = pool.submit(move_money, stop)
        try:
            copy = Mirror(folder)
            copy.await_commits(5)
            # The mirror's own node leads and dies.
            for node in NODES[:-1]:
                cluster.elect(node)
                cluster.kill(node)
                copy.await_commits(5)
                cluster.start(node)
            copy.process.end()
            copy.start()
            copy.await_commits(5)
        finally:
            stop.set()
    copy.await_equal(scan_count=1)

    for command in ("DEL user:1", "PEXPIRE user:2 1", "RENAME user:3 user:renamed", "MOVE user:4 1", f"SET user:large {'1' * 70_000}"):
        ask(HOME, command)
    wait_until("an expiry", lambda: ask(HOME, "EXISTS user:2") == ":0")
    copy.await_equal(scan_count=1)

    copy.process.end()
    for command in ("DEL user:5", "DEL user:6", "XTRIM changes MAXLEN 1"):
        ask(HOME, command)
    copy.start()
    copy.await_equal(scan_count=2)
    for command, scan_count in (("SWAPDB 0 1", 3), ("FLUSHALL", 3)):
        ask(HOME, command)
        copy.await_equal(scan_count)
    return f"{moves.result()} scripts and {cluster.kills} killed leaders, no part of a script seen"
