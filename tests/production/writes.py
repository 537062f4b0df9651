"""The shapes of the bulk data, and the writes with which jobs sweep over it.

`@` is the key, and `#` its text. Commands that a semicolon joins form a transaction.
"""

import dataclasses

VALUES = "string", "hash", "json"
ALL = *VALUES, "list"
SHAPES: dict[str, tuple[str, ...]] = {
    "none": (), "strings": ("string",), "hashes": ("hash",), "documents": ("json",), "backlogs": ("list",), "mixed": ALL,
}  # fmt: skip

CREATE = {"string": "SET @ #", "hash": "HSET @ text # token 1", "json": 'JSON.SET @ $ {"text":"#","visits":0,"tags":[]}'}
READ = {"string": "GET @", "hash": "HGET @ text", "json": "JSON.GET @ .text"}
# Each change needs the old value. The script does not declare the key that it changes, like those of BullMQ.
CHANGE = {
    "string": "SETRANGE @ 0 #",
    "hash": "EVAL return(redis.call('HSET',ARGV[1],'text',ARGV[2])) 1 @:other @ #",
    "json": 'JSON.MERGE @ $ {"text":"#"}',
}


@dataclasses.dataclass(frozen=True)
class Job:
    """One write for each key of some types. It keeps the text, and is safe to repeat."""

    types: tuple[str, ...]
    write: str
    # Set if the manual says that such a value cannot spill. The cluster may then fill up, so a second sweep reverts the first.
    undo: str = ""


# This job creates each value again, also an evicted one.
REWRITE = "rewrite"
JOBS = {
    REWRITE: Job(VALUES, ""),
    "expire": Job(ALL, "EXPIRE @ 90000 XX"),
    "copy": Job(ALL, "COPY @ @:new; UNLINK @:new"),
    "rename": Job(ALL, "RENAME @ @:new; RENAME @:new @"),
    "restore": Job(VALUES, "EVAL local\tv=redis.call('DUMP',KEYS[1])return(v)and(redis.call('RESTORE',KEYS[2],0,v)) 2 @ @:new; DEL @:new"),
    "setrange": Job(("string",), "SETRANGE @ 0 0"),
    "setbit": Job(("string",), "SETBIT @ 0 0"),
    "bitfield": Job(("string",), "BITFIELD @ INCRBY u8 0 0"),
    "bitop": Job(("string",), "BITOP NOT @:new @; DEL @:new"),
    "set-get": Job(("string",), "SET @ # XX GET KEEPTTL"),
    "hset": Job(("hash",), "HSET @ seen 1"),
    "hsetnx": Job(("hash",), "HSETNX @ token 1"),
    "hincrby": Job(("hash",), "HINCRBY @ visits 1"),
    "hdel": Job(("hash",), "HDEL @ seen visits"),
    "hexpire": Job(("hash",), "HEXPIRE @ 86400 FIELDS 1 token", undo="HPERSIST @ FIELDS 1 token"),
    "hgetex": Job(("hash",), "HGETEX @ EX 86400 FIELDS 1 token", undo="HGETEX @ PERSIST FIELDS 1 token"),
    "hsetex": Job(("hash",), "HSETEX @ EX 86400 FIELDS 1 code 1", undo="HDEL @ code"),
    "json.merge": Job(("json",), 'JSON.MERGE @ $.seen true'),
    "json.numincrby": Job(("json",), "JSON.NUMINCRBY @ $.visits 1"),
    "json.arrappend": Job(("json",), "JSON.ARRAPPEND @ $.tags 1; JSON.ARRPOP @ $.tags"),
    "json.del": Job(("json",), "JSON.DEL @ $.seen"),
    "lrem": Job(("list",), "LPUSH @ cancelled; LREM @ 0 cancelled"),
    "linsert": Job(("list",), "LINSERT @ BEFORE absent job"),
    "ltrim": Job(("list",), "RPUSH @ surplus; LTRIM @ 0 -2"),
    "sort": Job(("list",), "SORT @ ALPHA LIMIT 0 10 STORE @:new; DEL @:new"),
}


def jobs_for(shape: str) -> list[str]:
    return [name for name, job in JOBS.items() if set(job.types) & set(SHAPES[shape])]


def requests(form: str, key: str, text: str = "") -> list[list[str]]:
    commands = [[word.replace("@", key).replace("#", text) for word in it.split(" ")] for it in form.split("; ")]
    return commands if len(commands) == 1 else [["MULTI"], *commands, ["EXEC"]]
