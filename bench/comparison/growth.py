"""What a command costs when there are many keys."""

import contextlib
import pathlib
import time

from . import works
from .disturbances import Cluster
from .machine import say

WORKS = [work for work in works.WORKS if work.name in ("set-50-p16", "get-50-p16")]
# As many commands in flight as keep all nodes at work.
FILL = ("--connections", "64", "--pipeline", "64")
# What three nodes take for a key with a value of 128 bytes, while they write snapshots too.
MEMORY_BYTES_PER_KEY = 1_000


def affordable(sizes):
    """The sizes that this machine has the memory for."""
    lines = pathlib.Path("/proc/meminfo").read_text().splitlines()
    available = next(int(line.split()[1]) for line in lines if line.startswith("MemAvailable")) * 1024
    for size in sizes:
        if size * MEMORY_BYTES_PER_KEY > available:
            say(f"{size:,} keys are left out: they take {size * MEMORY_BYTES_PER_KEY >> 30} GiB of memory")
    return [size for size in sizes if size * MEMORY_BYTES_PER_KEY <= available]


def run(folder, generator, extent):
    """A cluster for each number of keys, all at once so that they can take turns; one that is not asked does next to nothing.

    Returns the turns by work and number of keys, and the memory of a key.
    """
    sizes = affordable(extent.sizes)
    results = {"turns": {work.name: {str(size): [] for size in sizes} for work in WORKS}, "key_bytes": {}}
    with contextlib.ExitStack() as stack:
        clusters = {}
        for size in sizes:
            cluster = clusters[size] = stack.enter_context(works.started(Cluster, folder))
            before, began = cluster.leader_memory(), time.monotonic()
            works.write_all(cluster, generator, size, FILL)
            took = time.monotonic() - began
            cluster.wait_until_saved()
            cluster.wait_until_quiet()
            key_bytes = results["key_bytes"][str(size)] = (cluster.leader_memory() - before) / size
            say(f"{size:12,} keys written in {took:.1f} s, {key_bytes:.0f} B of memory each")
        for number in range(1, extent.rounds + 1):
            for work in WORKS:
                for size, cluster in clusters.items():
                    figures = works.measure(cluster, work, generator, extent.seconds / 2, extent.warm_up, number, keys=size)
                    results["turns"][work.name][str(size)].append(figures)
                    say(f"{work.title:34}{size:12,} keys{figures['throughput']:12,.0f}/s  {figures['cpu_us']:.1f} µs of CPU")
    return results
