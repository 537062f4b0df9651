"""Lets tests that were written for RLTest and a Redis of their own share one node.

- Each request gets the test's default dialect, and `FT.ADD` becomes a write of a hash.
- `FT.EXPLAIN` becomes a search, which shows only if the query is valid.
- Garbage collection, reloads and settings of speed do nothing. Any other setting or internal command leaves the test out.
- A test goes on after a read that Quorate refuses by name, but it no longer counts as passed.
- If both servers refuse a request, the words of their errors may differ.
"""

import os
import re
import traceback
from dataclasses import dataclass, field
from typing import Any, NoReturn

import redis
import RLTest

REQUESTS_MAX = 3_500
REPLY_SECONDS_MAX = 20
# RediSearch runs its tests with this dialect.
DIALECT = b"2"
OK = [b"PING", b"OK"]
ACCEPTED = "accepted, but Redis refuses it"
REFUSAL = re.compile(r"Quorate's search does not support|is not supported: |unknown command|unknown subcommand")
IDLE_SETTING = re.compile(
    rb"FORK_?GC_.*|GC_.*|NOGC|WORKER.*|MT_MODE|MIN_OPERATION_WORKERS|_PRINT_PROFILE_CLOCK|_FREE_RESOURCE_ON_THREAD|MAXDOCTABLESIZE"
    rb"|RAW_DOCID_ENCODING|ON_TIMEOUT|TIMEOUT|MAX(PREFIX)?EXPANSIONS|MINPREFIX|MAX(SEARCH|AGGREGATE)RESULTS|UNION_ITERATOR_HEAP")
IDLE_DEBUG = re.compile(rb"GC_.*|WORKERS|RELOAD|SET-ACTIVE-EXPIRE")
READS = re.compile(rb"FT\.(SEARCH|AGGREGATE|HYBRID|PROFILE|TAGVALS|M?GET|SPELLCHECK)|_FT\.DEBUG")
# KEYS[1] is the document. ARGV has 'new', 'replace' or 'partial', and then the fields.
ADD_SCRIPT = b"""
if ARGV[1] == 'new' and redis.call('EXISTS', KEYS[1]) == 1 then return redis.error_reply('Document already exists') end
if ARGV[1] == 'replace' then redis.call('DEL', KEYS[1]) end
redis.call('HSET', KEYS[1], unpack(ARGV, 2))
return 'OK'"""


class LeftOut(BaseException):
    """Ends a test. The tests catch `Exception`, and do not catch this."""


@dataclass
class Trial:
    """The state of the running test."""

    dialect: bytes = DIALECT
    # True if the test uses FT.ADD, which keeps a document's score and language in two fields.
    adds_documents: bool = False
    request_count: int = 0
    request: list[bytes] = field(default_factory=list)
    # The last reply, if it was an error.
    error: str | None = None
    left_out: str | None = None
    has_ended: bool = False
    failures: list[str] = field(default_factory=list)
    accepts_too_much: bool = False

    def leave(self, reason: str) -> NoReturn:
        self.left_out, self.has_ended = self.left_out or reason, True
        raise LeftOut

    def fail(self, text: str, frames: traceback.StackSummary) -> None:
        """Notes a failure, unless it follows from a refusal by name."""
        if self.has_ended or REFUSAL.search(self.error or ""):
            return
        if self.asks_for_plan() and not self.error and text != ACCEPTED:
            self.left_out = self.left_out or "plans"
            return
        self.accepts_too_much |= text == ACCEPTED
        own = [it for it in frames if os.path.dirname(it.filename) == os.getcwd() and it.name != "wrapper"]
        places = [f"{os.path.basename(it.filename)}:{it.lineno}" for it in own]
        request = " ".join(repr(word)[2:-1][:100] for word in self.request)
        self.failures.append(f"{' '.join(places[-2:])}: {request[:300]} (dialect {self.dialect.decode()})\n        {text}")

    def asks_for_plan(self) -> bool:
        return bool(self.request) and self.request[0].upper().startswith(b"FT.EXPLAIN")


class Node:
    """The shared node, in the place of RLTest's own server."""

    port = 0
    trial = Trial()
    clients: list[Any] = []

    def __init__(self, protocol: int = 2, decodes: bool = True) -> None:
        self.options = {"port": Node.port, "protocol": protocol, "decode_responses": decodes}

    def getConnection(self, shardId: int = 1) -> Any:
        pool = redis.ConnectionPool(Connection, host="127.0.0.1", socket_timeout=REPLY_SECONDS_MAX, command_packer=Packer(), **self.options)
        Node.clients.append(pool)
        return redis.Redis(connection_pool=pool)

    def getOSSMasterNodesConnectionList(self) -> list[Any]:
        return [self.getConnection()]

    def getConnectionByKey(self, key: str, command: str) -> Any:
        return self.getConnection()

    def broadcast(self, *request: object) -> None:
        self.getConnection().execute_command(*request)

    def keys(self, pattern: str) -> Any:
        return self.getConnection().keys(pattern)

    def exists(self, key: str) -> Any:
        return self.getConnection().exists(key)

    def flush(self) -> None:
        with redis.Redis("127.0.0.1", Node.port, socket_timeout=REPLY_SECONDS_MAX) as client:
            client.flushall()

    def dumpAndReload(self, **options: object) -> None:
        pass

    def __getattr__(self, name: str) -> NoReturn:
        Node.trial.leave(f"controls the server: {name}")


class Packer:
    def pack(self, *request: Any) -> list[bytes]:
        trial = Node.trial
        trial.request_count += 1
        if trial.has_ended or trial.request_count > REQUESTS_MAX:
            trial.leave("much data")
        words = [bytes(it) if isinstance(it, bytes | bytearray | memoryview) else str(it).encode() for it in request]
        words[:1] = words[0].split()
        if words[0].upper() not in (b"CLIENT", b"HELLO"):
            trial.request = words
        words = translate(trial, words)
        return [b"*%d\r\n" % len(words) + b"".join(b"$%d\r\n%b\r\n" % (len(it), it) for it in words)]


class Connection(redis.Connection):  # type: ignore[misc]
    def read_response(self, *arguments: object, **options: object) -> Any:
        trial = Node.trial
        trial.error = None
        try:
            return super().read_response(*arguments, **options)
        except redis.ResponseError as error:
            trial.error = str(error)
            if REFUSAL.search(trial.error):
                trial.left_out = trial.left_out or trial.error[:80]
                if not READS.fullmatch(trial.request[0].upper()):
                    trial.leave(trial.error)
                if trial.request[0].upper() == b"_FT.DEBUG":
                    return []
            raise


def translate(trial: Trial, words: list[bytes]) -> list[bytes]:
    upper = [it[:40].upper() for it in words]
    match upper:
        case [b"FT.SEARCH" | b"FT.AGGREGATE", _, _, *options] if b"DIALECT" not in options:
            return [*words[:3], b"DIALECT", trial.dialect, *words[3:]]
        case [b"FT.EXPLAIN" | b"FT.EXPLAINCLI", *_]:
            return translate(trial, [b"FT.SEARCH", *words[1:]])
        case [b"FT.CREATE", _, *_] if trial.adds_documents:
            return [*words[:2], b"SCORE_FIELD", b"__score", b"LANGUAGE_FIELD", b"__language", *words[2:]]
        case [b"FT.ADD", _, _, _, *options] if b"FIELDS" in options:
            return add_document(trial, words, upper.index(b"FIELDS", 4))
        case [b"FT.DEL", _, _, *_]:
            return [b"DEL", words[2]]
        case [b"_FT.CONFIG" | b"FT.CONFIG", b"SET", name, value]:
            configure(trial, name, value)
            return OK
        case [b"CONFIG", b"SET", name, value] if name.startswith(b"SEARCH-"):
            configure(trial, name.removeprefix(b"SEARCH-").replace(b"-", b"_"), value)
            return OK
        case [b"_FT.CONFIG" | b"FT.CONFIG", b"GET", b"DEFAULT_DIALECT"]:
            return [b"EVAL", b"return {ARGV}", b"0", b"DEFAULT_DIALECT", trial.dialect]
        case [b"_FT.DEBUG", b"GC_FORCEINVOKE" | b"GC_WAIT_FOR_JOBS", *_]:
            return [b"PING", b"DONE"]
        case [b"_FT.DEBUG" | b"DEBUG", name, *_] if IDLE_DEBUG.fullmatch(name):
            return OK
        case [b"_FT.DEBUG", name, *_] if name.startswith(b"DUMP_") or name.endswith((b"_INFO", b"_SUMMARY")):
            return words
        case [b"INFO", b"MODULES" | b"EVERYTHING" | b"SEARCH", *_] | [b"_FT.DEBUG" | b"DEBUG" | b"CONFIG" | b"SHUTDOWN" | b"ACL", *_]:
            trial.leave(f"internals: {b' '.join(upper[:2]).decode(errors='replace')}")
    return words


def add_document(trial: Trial, words: list[bytes], fields_at: int) -> list[bytes]:
    """Translates `FT.ADD index key score [REPLACE [PARTIAL]] [LANGUAGE language] FIELDS name value ...`."""
    options, fields = [it.upper() for it in words[4:fields_at]], words[fields_at + 1:]
    if b"LANGUAGE" in options[:-1]:
        fields += [b"__language", options.pop(options.index(b"LANGUAGE") + 1).lower()]
    if not fields or not set(options) <= {b"REPLACE", b"PARTIAL", b"LANGUAGE"}:
        trial.leave("options of FT.ADD")
    if words[3] not in (b"1", b"1.0"):
        fields += [b"__score", words[3]]
    mode = b"partial" if b"PARTIAL" in options else b"replace" if b"REPLACE" in options else b"new"
    return [b"EVAL", ADD_SCRIPT, b"1", words[2], mode, *fields]


def configure(trial: Trial, name: bytes, value: bytes) -> None:
    if name == b"DEFAULT_DIALECT":
        trial.dialect = value
    elif not IDLE_SETTING.fullmatch(name):
        trial.leave(f"the setting {name.decode()}")


def start(env: Any, moduleArgs: str = "", protocol: int | None = None, decodeResponses: bool | None = None, **options: object) -> None:
    """Replaces the constructor of RLTest's `Env`."""
    trial = Node.trial
    if any(options.get(it) for it in ("useSlaves", "useAof", "useTLS", "password", "module", "redisConfigFile", "shardsCount")):
        trial.leave("a server of its own")
    trial.dialect = b"1" if options.get("noDefaultModuleArgs") else DIALECT
    settings = (moduleArgs or "").replace(";", " ").replace("NOGC", "").upper().encode().split()
    for name, value in zip(settings[::2], settings[1::2], strict=False):
        configure(trial, name, value)
    env.protocol, env.moduleArgs, env.env, env.shardsCount, env.testName = protocol or 2, [settings], "oss", 1, "test"
    env.useSlaves = env.useAof = env.debugger = env.sanitizer = env.verbose = None
    env.assertionFailedSummary = trial.failures
    env.envRunner = Node(env.protocol, decodeResponses is not False)
    env.con = env.getConnection()


def judge(env: Any, text: str, holds: bool, depth: int = 0, message: object = None) -> None:
    """Replaces the method behind all assertions of RLTest."""
    trial = Node.trial
    if holds:
        return
    # The check concerns the words of an error, unless it expects a list, a number, a plan or OK.
    is_about_error = trial.error and text.startswith(repr(trial.error)) and not text.endswith(("'OK'", "\\n'"))
    if is_about_error and re.match(r" (should contain|==) ['\"]", text.removeprefix(repr(trial.error))):
        return
    frames = traceback.extract_stack()
    expects_error = text == "Expected Response Error" or any(it.name == "error" for it in frames)
    shortened = " == ".join(side[:400] for side in text.split(" == ", 1))
    trial.fail(ACCEPTED if expects_error else f"{shortened} {trial.error or ''}", frames)


def install(port: int) -> None:
    Node.port = port
    RLTest.Env.__init__, RLTest.Env._assertion = start, judge
    RLTest.Env.debugPrint = lambda *arguments, **options: None
