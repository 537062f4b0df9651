"""Where the time of a command goes: flame graphs of the leader and of a follower, system calls and context switches.

Three nodes run loads of SET and GET. The flame graphs go into target/flame/. Needs root for perf, which is installed from Debian if it
is missing, and `cargo install inferno`.

  bench/run profile                all loads: about five minutes once all is built
  bench/run profile set-50         only these loads
"""

import pathlib
import re
import shutil
import subprocess
import sys
import tempfile
import time

from comparison import machine, report, works
from comparison.machine import Trouble, say
from comparison.systems import Quorate, info

GRAPHS = machine.TARGET / "flame"
NAMES = [work.name for work in works.WORKS]
SECONDS = 3
CALLS = ["sendto", "recvfrom", "epoll_wait", "write", "futex", "pwritev", "fdatasync"]
EVENTS = [f"syscalls:sys_enter_{call}" for call in CALLS] + ["raw_syscalls:sys_enter", "context-switches"]
FREQUENCY = 999


def count(processes, port):
    """What each process did per command that the node at `port` answered meanwhile."""
    commands = int(info(port, "stats")["total_commands_processed"])
    cpu_seconds = [machine.cpu_seconds(process) for process in processes]
    events = ",".join(EVENTS)
    running = [
        subprocess.Popen(
            ["perf", "stat", "-x", ";", "-e", events, "-p", str(process), "--", "sleep", str(SECONDS)],
            stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, text=True,
        )
        for process in processes
    ]  # fmt: skip
    outputs = [perf.communicate()[1] for perf in running]
    cpu_seconds = [machine.cpu_seconds(process) - before for process, before in zip(processes, cpu_seconds)]
    commands = int(info(port, "stats")["total_commands_processed"]) - commands
    rows = []
    for output, seconds in zip(outputs, cpu_seconds):
        cells = [line.split(";") for line in output.splitlines()]
        counted = {cell[2]: cell[0] for cell in cells if len(cell) > 2}
        if any(not counted.get(event, "").isdigit() for event in EVENTS):
            raise Trouble(f"perf counts no system calls here: {output.strip()[-200:]}")
        rows.append([seconds * 1e6 / commands, *(int(counted[event]) / commands for event in EVENTS)])
    return rows


def draw(process, title, path, folder):
    """Samples a process, and writes its flame graph."""
    data = folder / "perf.data"
    command = ["perf", "record", "-q", "-F", str(FREQUENCY), "--call-graph", "dwarf,16384", "-p", str(process), "-o", str(data)]
    run([*command, "--", "sleep", "2"])
    stacks = run(["perf", "script", "--no-inline", "-i", str(data)])
    # Hashes at the ends of names tell a reader nothing.
    folded = re.sub(rb"::h[0-9a-f]{16}\b", b"", run(["inferno-collapse-perf"], stacks))
    path.write_bytes(run(["inferno-flamegraph", "--title", title, "--minwidth", "0.3"], folded))


def run(command, given=None):
    done = subprocess.run(command, input=given, capture_output=True)
    if done.returncode != 0:
        raise Trouble(f"{' '.join(command)}: {done.stderr.decode(errors='replace').strip()[-300:]}")
    return done.stdout


def profile(work, generator, folder):
    """Rows of figures of the leader and of a follower. Also draws their flame graphs."""
    with Quorate(folder / work.name) as system:
        works.fill(system, generator)
        target = system.follower if work.at_follower else system.leader
        places = [system.place(address) for address in (system.leader, system.follower)]
        processes = [system.processes[place].pid for place in places]
        command = (
            generator, "--target", target, "--keys", works.KEYS, "--value-bytes", works.VALUE_BYTES, "--duration", 600,
            "--connections", work.connections, "--pipeline", work.pipeline, "--read-share", work.read_share,
        )  # fmt: skip
        load = subprocess.Popen(
            [str(word) for word in command],
            stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL,
        )  # fmt: skip
        try:
            time.sleep(1)
            rows = count(processes, system.ports[system.place(target)])
            for process, role in zip(processes, ["leader", "follower"]):
                draw(process, f"{role}: {work.title}", GRAPHS / f"{role}-{work.name}.svg", folder)
        finally:
            load.kill()
            load.wait()
        return rows


def table(figures):
    heads = ["load", "node", "CPU µs", *CALLS, "all calls", "switches"]
    lines = ["| " + " | ".join(heads) + " |", "|---|---|" + "---:|" * (len(heads) - 2)]
    for work, rows in figures:
        for role, row in zip(["leader", "follower"], rows):
            title = work.title if role == "leader" else ""
            cells = [f"{value:.1f}" if at == 0 else f"{value:.3f}" for at, value in enumerate(row)]
            lines.append("| " + " | ".join([title, role, *cells]) + " |")
    return lines


def main():
    names = sys.argv[1:]
    if any(name.startswith("-") or name not in NAMES for name in names):
        sys.exit(__doc__.strip())
    machine.install(["perf"])
    if shutil.which("inferno-flamegraph") is None:
        raise Trouble("inferno-flamegraph not found: cargo install inferno")
    # Only this build has line tables.
    Quorate.program, generator = machine.build(with_etcd=False, profile="dist")
    with tempfile.TemporaryDirectory(prefix="quorate-profile-") as folder:
        folder = pathlib.Path(folder)
        described = machine.describe(folder, ["quorate"], Quorate.program)
        GRAPHS.mkdir(parents=True, exist_ok=True)
        figures = []
        for work in works.WORKS:
            if work.name in (names or NAMES):
                say(work.title)
                figures.append((work, profile(work, generator, folder)))
    method = report.paragraph(
        f"The figures are per command, over {SECONDS} s of each load, with values of {works.VALUE_BYTES} bytes. They include all threads "
        f"of the node. Counting slows the nodes down. The flame graphs are in {GRAPHS}."
    )
    print(*report.origin(described, "bench/run profile"), *method, *table(figures), sep="\n")
