"""A lock with a fencing token, which protects a row in SQLite.

    python fenced_lock.py redis://127.0.0.1:7001 reports.db "first draft"

A holder can stall until its lock has expired, and then write although another client has the lock.
So each holder gets a higher token, and the database refuses a token below the highest that it has seen.
The tokens never repeat, because a failover loses no acknowledged write.
"""

import sqlite3
import sys
import time

import redis

LOCK, COUNTER = "{report}:lock", "{report}:token"
LOCK_MILLISECONDS = 2000
ACQUIRE = """
if redis.call('exists', KEYS[1]) == 1 then return nil end
local token = redis.call('incr', KEYS[2])
redis.call('set', KEYS[1], token, 'px', ARGV[1])
return token
"""


def acquire(server: redis.Redis) -> int:
    """Waits for the lock, and returns its token. If a reply is lost, that lock just expires."""
    while (token := server.eval(ACQUIRE, 2, LOCK, COUNTER, LOCK_MILLISECONDS)) is None:
        time.sleep(0.05)
    return int(token)


def release(server: redis.Redis, token: int) -> None:
    """Deletes the lock, unless another client holds it by now."""
    server.execute_command("DELEX", LOCK, "IFEQ", token)


def write(db: sqlite3.Connection, token: int, text: str) -> bool:
    """Returns false if a later holder has written already."""
    with db:
        return db.execute("UPDATE report SET token = ?, text = ? WHERE token <= ?", (token, text, token)).rowcount == 1


if len(sys.argv) != 4:
    sys.exit(__doc__)
url, path, text = sys.argv[1:]
server, db = redis.Redis.from_url(url, socket_timeout=10), sqlite3.connect(path)
db.executescript("""CREATE TABLE IF NOT EXISTS report (id INTEGER PRIMARY KEY, token INTEGER, text TEXT);
    INSERT OR IGNORE INTO report VALUES (1, 0, '');""")
token = acquire(server)
try:
    print(f"token {token}", flush=True)
    time.sleep(1)  # Stands for your work.
    print("written" if write(db, token, text) else "refused: a later holder has written")
finally:
    release(server, token)
