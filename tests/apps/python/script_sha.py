"""A script and a function are loaded once, through one node, and called by name on all."""

import hashlib

from driver import JOBS, connect, record

SCRIPT = b"return redis.call('incr', KEYS[1])"
SHA = hashlib.sha1(SCRIPT).hexdigest()
LIBRARY = "#!lua name=counters\nredis.register_function('count', function(keys) return redis.call('incr', keys[1]) end)"

server = connect()


def prepare():
    assert server.script_load(SCRIPT) == SHA
    server.function_load(LIBRARY)


def submit(job):
    server.evalsha(SHA, 1, "scripts")
    server.fcall("count", 1, "functions")
    record("end", job)


def verify():
    assert server.evalsha(SHA, 1, "other") > 0
    assert server.mget("scripts", "functions") == [b"%d" % JOBS] * 2
