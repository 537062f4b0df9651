"""Django Channels on two machines. Each has its own channel layer with the default settings, and its own sidecar."""

import asyncio
import itertools
import os
import sys
import time
from collections.abc import Collection, Sequence
from typing import Any

from channels_redis.core import RedisChannelLayer
from checks import PATIENCE_SECONDS, report

# A round waits this long for a message. Below five seconds, no idle `receive` reaches the timeout of redis-py.
WAIT_SECONDS = 4


class Site:
    """In each round, one machine sends a message to a group with a member on each machine, and a task to the other machine."""

    def __init__(self, urls: Sequence[str]) -> None:
        self.layers = [RedisChannelLayer([url]) for url in urls]
        self.numbers = itertools.count()
        # The time at which each accepted message has left, by its receiver and its number.
        self.sent: dict[tuple[str, int], float] = {}
        self.received: set[tuple[str, int]] = set()
        self.loop = asyncio.new_event_loop()
        self.members = self.loop.run_until_complete(asyncio.wait_for(self.join(), PATIENCE_SECONDS))
        self.listeners = [self.loop.create_task(self.listen(*pair)) for pair in zip(self.layers, self.members, strict=True)]

    def do_round(self) -> str:
        self.loop.run_until_complete(self.exchange(next(self.numbers)))
        return ""

    def find_lost_messages(self) -> None:
        self.loop.run_until_complete(self.await_messages(self.sent))
        for receiver, number in self.sent.keys() - self.received:
            os.write(sys.stdout.fileno(), f"wrong {self.sent[receiver, number]} message {number} for {receiver} is lost\n".encode())

    async def join(self) -> list[str]:
        members = [await layer.new_channel() for layer in self.layers]
        for layer, member in zip(self.layers, members, strict=True):
            await layer.group_add("room", member)
        return members

    async def listen(self, layer: Any, member: str) -> None:
        while True:
            try:
                await self.receive(layer, member)
            except Exception as error:
                report("failed", f"member: {error!r}")
                await asyncio.sleep(0.4)

    async def receive(self, layer: Any, channel: str) -> None:
        number = (await layer.receive(channel))["number"]
        if (channel, number) in self.received:
            report("doubled", f"message {number} for {channel} came twice")
        self.received.add((channel, number))

    async def exchange(self, number: int) -> None:
        sender, worker = self.layers[number % 2], self.layers[1 - number % 2]
        message = {"type": "news", "number": number}
        await sender.send("tasks", message)
        self.sent["tasks", number] = time.time()
        # A layer does not wait for its removal of a task from the backup. The other layer's next receive would restore that task.
        while ("tasks", number) not in self.received:
            await asyncio.wait_for(self.receive(worker, "tasks"), WAIT_SECONDS)
        await sender.group_send("room", message)
        self.sent |= {(member, number): time.time() for member in self.members}
        await self.await_messages([(member, number) for member in self.members])

    async def await_messages(self, awaited: Collection[tuple[str, int]]) -> None:
        deadline = time.monotonic() + WAIT_SECONDS
        while not self.received.issuperset(awaited) and time.monotonic() < deadline:
            await asyncio.sleep(0.01)
