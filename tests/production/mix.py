"""Commands of every family, with names that never return. Whatever a node keeps for a name or a command shows as growth."""

import contextlib
import itertools
import random
from collections.abc import Callable

from clients import Client
from nodes import Failure
from zones import Node

# `@` is the client's prefix, and `#` a fresh number. A number after ` = ` is the reply. The data keeps its size.
# The keys have no hash tag, so with shards each transaction needs loans.
TRANSACTION = """
    SET @text# a; APPEND @text# bc = 3; SETBIT @text# 100 1 = 0; COPY @text# @copy# = 1; RENAME @copy# @moved#; PEXPIRE @moved# 500 = 1
    INCRBY @count# # = #; GETDEL @count#; SET @session # EX 86400; PFADD @visitors# a b; PFCOUNT @visitors# = 2
    LPUSH @recent #; LTRIM @recent 0 199; LPOS @recent # = 0; SORT @recent LIMIT 0 1 STORE @sorted# = 1
    HSET @fields f# 1 = 1; HINCRBY @fields f# 1 = 2; HPEXPIRE @fields 5000 FIELDS 1 f#
    SADD @set# a b m# = 3; SMOVE @set# @other# a = 1; SUNIONSTORE @other# @other# @set# = 3
    ZADD @ranks # m# = 1; ZREMRANGEBYRANK @ranks 0 -200; ZRANGESTORE @top# @ranks -1 -1 = 1; GEOADD @places# 13 52 m# = 1
    XADD @events MAXLEN 100 * f# v; XGROUP CREATE @events g# 0; XREADGROUP GROUP g# c# COUNT 2 STREAMS @events >
    XGROUP DESTROY @events g# = 1
    JSON.SET @json $ {"m#":[1]}; JSON.ARRAPPEND @json .m# 2 = 2; BF.ADD @seen# # = 1; BF.EXISTS @seen# # = 1
    EVAL return(redis.call('STRLEN',KEYS[1])) 1 @text# = 13
    UNLINK @text# @visitors# @sorted# @set# @other# @top# @places# @seen# = 8
"""
# Messages are rare, because a shard keeps its last 16 MiB of them, which would look like a leak.
VISITS = """
    EXISTS a# b# c# = 0; MGET a# b#; HGETALL @fields; ZCARD none# = 0; XREVRANGE @events + - COUNT 2; JSON.GET @json $.m#
    WATCH @text#; SPUBLISH @channel# # = 0
"""


class Mix:
    def __init__(self, nodes: list[Node]) -> None:
        self.clients = {node: Client(node) for node in nodes}
        self.numbers, self.command_count = itertools.count(1), 0
        self.steps: list[Callable[[Node], None]] = [self.transact, self.visit]

    def transact(self, node: Node) -> None:
        requests = self.requests(TRANSACTION, node)
        self.check(requests, self.clients[node].transact([words for words, _ in requests]))

    def visit(self, node: Node) -> None:
        """Connects for one command."""
        words, expected = random.choice(self.requests(VISITS, node))
        with contextlib.closing(Client(node)) as client:
            self.check([(words, expected)], [client.execute_command(*words)])

    def requests(self, text: str, node: Node) -> list[tuple[list[str], str]]:
        text = text.strip().replace("\n", ";").replace("@", f"mix{node.port}:").replace("#", str(next(self.numbers)))
        return [(words.split(), expected) for words, _, expected in (it.partition(" = ") for it in text.split(";"))]

    def check(self, requests: list[tuple[list[str], str]], replies: list[object]) -> None:
        for (words, expected), reply in zip(requests, replies, strict=True):
            if isinstance(reply, Exception) or expected and reply != int(expected):
                raise Failure(f"{' '.join(words)} got {reply!r}")
        self.command_count += len(requests)

    def verify(self, node: Node) -> str:
        self.transact(node)
        return f"{self.command_count} mixed commands"
