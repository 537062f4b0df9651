"""What a command costs when there are many keys, and a long log behind it."""

import contextlib
import pathlib
import time

from . import machine, works
from .disturbances import Cluster, background
from .machine import say
from .systems import info

WORKS = [work for work in works.WORKS if work.name in ("set-50-p16", "get-50-p16")]
# As many commands in flight as keep all nodes at work.
FILL = ("--connections", "64", "--pipeline", "64")
SAMPLE_SECONDS = 0.1
POINTS_MAX = 50
# As long as the most keys took to be written, within these. Much less than a second may end before the first reply.
OVERWRITE_SECONDS = (1, 25)
# What three nodes take for a key with a value of 128 bytes, while they write snapshots too.
MEMORY_BYTES_PER_KEY = 1_000


@contextlib.contextmanager
def sampled(cluster, samples):
    """Appends [commands so far, CPU seconds of the three nodes so far] while the block runs."""

    def sample():
        commands = int(info(cluster.leader_port, "stats")["total_commands_processed"])
        samples.append([commands, sum(machine.cpu_seconds(process.pid) for process in cluster.processes)])

    def work(stop):
        while not stop.wait(SAMPLE_SECONDS):
            sample()

    sample()
    with background(work):
        yield
    sample()


def costs(samples):
    """[commands so far, CPU microseconds per command since the last point], in steps that are long enough to be measured."""
    points, (first, _) = [], samples[0]
    (commands, cpu_seconds), step = samples[0], (samples[-1][0] - first) / POINTS_MAX
    for next_commands, next_cpu_seconds in samples[1:]:
        done = next_commands - commands
        if done >= step:
            points.append([next_commands - first, (next_cpu_seconds - cpu_seconds) * 1e6 / done])
            commands, cpu_seconds = next_commands, next_cpu_seconds
    return points


def wait_until_saved(clusters):
    """Waits until no node writes a snapshot, so that none is measured beside another cluster's commands."""
    for cluster in clusters:
        while any(info(port, "persistence")["rdb_bgsave_in_progress"] != "0" for port in cluster.ports):
            time.sleep(0.1)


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

    Returns the turns by work and number of keys, the memory of a key, and the samples of CPU: while the most keys were
    written, and while the fewest were overwritten.
    """
    sizes = affordable(extent.sizes)
    results = {"turns": {work.name: {str(size): [] for size in sizes} for work in WORKS}, "key_bytes": {}, "samples": {}}
    with contextlib.ExitStack() as stack:
        clusters = {}
        for size in sizes:
            cluster = clusters[size] = stack.enter_context(works.started(Cluster, folder))
            before, began, samples = cluster.leader_memory(), time.monotonic(), []
            with sampled(cluster, samples):
                works.write_all(cluster, generator, size, FILL)
            took = time.monotonic() - began
            wait_until_saved([cluster])
            cluster.wait_until_quiet()
            key_bytes = results["key_bytes"][str(size)] = (cluster.leader_memory() - before) / size
            say(f"{size:12,} keys written in {took:.1f} s, {key_bytes:.0f} B of memory each")
        results["samples"]["new"] = samples
        for number in range(1, extent.rounds + 1):
            for work in WORKS:
                for size, cluster in clusters.items():
                    wait_until_saved(clusters.values())
                    figures = works.measure(cluster, work, generator, extent.seconds / 2, extent.warm_up, number, keys=size)
                    results["turns"][work.name][str(size)].append(figures)
                    cpu = figures["cpu_seconds"] * 1e6 / figures["commands"]
                    say(f"{work.title:34}{size:12,} keys{figures['throughput']:12,.0f}/s  {cpu:.1f} µs of CPU")
        samples = results["samples"]["same"] = []
        shortest, longest = OVERWRITE_SECONDS
        with sampled(clusters[sizes[0]], samples):
            works.generate(
                generator, "--target", clusters[sizes[0]].leader, "--keys", sizes[0], "--value-bytes", works.VALUE_BYTES,
                *FILL, "--warm-up", 0, "--duration", min(max(took, shortest), longest),
            )  # fmt: skip
    return results
