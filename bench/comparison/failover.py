"""One change of leader, and what a client of another node sees of it."""

import asyncio
import itertools
import random
import signal
import time

from .machine import Trouble

# A write that has had no reply for so long does not hold up the next one, which is sent beside it.
PATIENCE_SECONDS = 0.01
# What is written before the event, and after it.
WRITES_AROUND = 20
# The event comes at any moment of a write.
MOMENT_SECONDS_MAX = 0.002


async def end_leader(system, signal_number):
    """Sends a signal to the leader; returns when its process has ended."""
    process = system.processes[system.place(system.leader)]
    process.send_signal(signal_number)
    await asyncio.to_thread(process.wait)


async def transfer(system):
    """Hands leadership over to the node that has no client."""
    await asyncio.to_thread(system.transfer, system.third)


EVENTS = {
    "kill": ("`kill -9` of the leader", lambda system: end_leader(system, signal.SIGKILL)),
    "stop": ("SIGTERM to the leader", lambda system: end_leader(system, signal.SIGTERM)),
    "transfer": ("planned transfer", transfer),
}


class Client:
    """Increments a counter through a node that does not lead, one write after the other."""

    def __init__(self, system):
        self.system = system
        self.address = system.follower.split(":")
        self.connections = []
        self.idle = []
        self.writes = []
        # When each acknowledged write was sent, and when its reply came; why others failed.
        self.acknowledged = []
        self.errors = []

    async def write_while(self, is_wanted):
        while is_wanted():
            write = asyncio.create_task(self.write())
            self.writes.append(write)
            await asyncio.wait([write], timeout=PATIENCE_SECONDS)

    async def write_some(self):
        enough = len(self.acknowledged) + WRITES_AROUND
        await self.write_while(lambda: len(self.acknowledged) < enough)

    async def write(self):
        sent = time.monotonic()
        try:
            if not self.idle:
                self.connections.append(await asyncio.open_connection(*self.address))
                self.idle.append(self.connections[-1])
            reader, writer = self.idle.pop()
            writer.write(self.system.increment)
            await self.system.acknowledgement(reader)
        except (OSError, EOFError) as error:
            self.errors.append(str(error))
            await asyncio.sleep(PATIENCE_SECONDS)
            return
        self.acknowledged.append((sent, time.monotonic()))
        self.idle.append((reader, writer))

    def close(self):
        """Gives up what has no reply, and returns how many writes that are."""
        unanswered = [write for write in self.writes if not write.done()]
        for write in unanswered:
            write.cancel()
        for _, writer in self.connections:
            writer.close()
        return len(unanswered)


async def observe(system, event):
    """Lets an event happen while a client writes, has all nodes well again, and returns what the client saw."""
    client = Client(system)
    await client.write_some()

    async def happen():
        await asyncio.sleep(random.uniform(0, MOMENT_SECONDS_MAX))
        began = time.monotonic()
        try:
            await EVENTS[event][1](system)
        except (OSError, Trouble) as error:
            client.errors.append(str(error))
        return began

    happening = asyncio.create_task(happen())
    await client.write_while(lambda: not happening.done())
    began = await happening
    await client.write_some()
    place = system.place(system.leader)
    if system.processes[place].poll() is not None:
        system.start_again(place)
    await asyncio.to_thread(system.wait_until_settled)
    unanswered = client.close()
    after = [(sent, replied) for sent, replied in client.acknowledged if replied > began]
    pauses = [later - earlier for earlier, later in itertools.pairwise([began, *(replied for _, replied in after)])]
    return {
        "pause_ms": max(pauses) * 1000,
        "slowest_ms": max(replied - sent for sent, replied in after) * 1000,
        "acknowledged": len(client.acknowledged),
        "unanswered": unanswered,
        "errors": client.errors,
    }
