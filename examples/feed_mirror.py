"""Change data capture: copies the strings `user:*` of database 0 into SQLite, and keeps them current.

    python feed_mirror.py users.db redis://127.0.0.1:7001 redis://127.0.0.1:7002 redis://127.0.0.1:7003

The program commits its rows together with its position in the feed, and only at the end of a transaction.
So each commit is a state that the cluster had. Only a value over 64 KiB can be newer, because it is read from its key.
With shards, a commit has whole transactions, but the keys of one shard can be newer than those of another.
"""

import itertools
import sqlite3
import sys
import time
from typing import Any

import redis

FEED, PATTERN = "changes", "user:*"


def number(entry_id: bytes) -> int:
    return int(entry_id.split(b"-")[1])


def store(db: sqlite3.Connection, key: bytes, value: object) -> None:
    if value is None:
        db.execute("DELETE FROM strings WHERE key = ?", (key,))
    else:
        db.execute("REPLACE INTO strings VALUES (?, ?)", (key, value))


def scan(server: redis.Redis, db: sqlite3.Connection) -> tuple[bytes, bytes]:
    """Copies all keys. Returns the feed's last ids before and after that."""
    print("scanning", flush=True)
    before = server.xinfo_stream(FEED)["last-generated-id"]
    db.execute("DELETE FROM strings")
    keys = server.scan_iter(PATTERN, count=1000)
    while page := list(itertools.islice(keys, 1000)):
        for key, value in zip(page, server.mget(page), strict=True):
            store(db, key, value)
    return before, server.xinfo_stream(FEED)["last-generated-id"]


def follow(server: redis.Redis, db: sqlite3.Connection, last: bytes, scan_end: bytes) -> None:
    """Applies the entries after `last`. Returns when a new scan is necessary."""
    is_whole = True
    while True:
        # A scan mixes old and new values. The entries up to its end repair that.
        if is_whole and number(last) >= number(scan_end):
            db.execute("REPLACE INTO position VALUES (1, ?)", (last,))
            db.commit()
        streams: Any = server.xread({FEED: last}, count=1000, block=5000)
        for _, entries in streams:
            for entry_id, entry in entries:
                # A jump in the numbers means that the feed has dropped entries.
                if number(entry_id) != number(last) + 1 or entry[b"event"] in (b"lost", b"swapdb"):
                    return
                if entry[b"event"].startswith(b"flush") and entry[b"db"] in (b"0", b"-1"):
                    db.execute("DELETE FROM strings")
                elif entry[b"db"] == b"0" and b"omitted" in entry:
                    store(db, entry[b"key"], server.mget(entry[b"key"])[0])
                elif entry[b"db"] == b"0":
                    store(db, entry[b"key"], entry[b"value"] if entry[b"type"] == b"string" else None)
                last, is_whole = entry_id, entry[b"end"] == b"1"


if len(sys.argv) < 3:
    sys.exit(__doc__)
db = sqlite3.connect(sys.argv[1])
db.executescript("""PRAGMA journal_mode = WAL;
    CREATE TABLE IF NOT EXISTS strings (key BLOB PRIMARY KEY, value BLOB);
    CREATE TABLE IF NOT EXISTS position (one INTEGER PRIMARY KEY, id BLOB);""")
for url in itertools.cycle(sys.argv[2:]):
    try:
        server = redis.Redis.from_url(url, protocol=2, socket_timeout=10)
        server.execute_command("QUORATE", "FEED", "CREATE", FEED, "MATCH", PATTERN, "VALUES", "64kb")
        for (saved,) in db.execute("SELECT id FROM position").fetchall():
            follow(server, db, saved, saved)
        while True:
            follow(server, db, *scan(server, db))
    except redis.RedisError as error:
        print(f"{url}: {error}", file=sys.stderr)
        db.rollback()
        time.sleep(0.1)
