"""Runs one node with four times as much data as memory, through overwrites, snapshots, a second node's catch-up and two restarts.

  bench/run size                                        2 GiB, 8 GB and 15 minutes; rewrites its part of bench/pages/spill.md
  bench/run size --limit 512 --gigabytes 2 --minutes 3  a smaller run, which only prints
  bench/run size --smoke                                seconds, with little data, which need not reach the disk

The node has `spill yes`, `volatile-lru` and no `maxmemory`. The run fails if anything is evicted, refused, lost or wrong, or if a node
passes its memory. It then still prints its figures. The disk needs room for six times the data.

The script writes the data itself, because it must know each value, and because those of the load generator would compress.
QUORATE and QUORATE_BED name programs that are built already. Run nothing else on the machine meanwhile.
"""

import argparse
import array
import collections
import contextlib
import dataclasses
import os
import random
import shutil
import statistics
import subprocess
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path

from bed import Bed
from comparison import machine, pages, report
from comparison.ratios import figure
from comparison.single import batches, is_saving, template
from nodes import Connection, Failure, Node, Refusal, encoded, wait_until

MIB = 1 << 20
PAGE = "bench/pages/spill.md"
NAME, NAME_BYTES, VALUE_BYTES = "session:%032x", 40, 1000
SET = template("SET", (NAME, NAME_BYTES), ("%b", VALUE_BYTES), "EX", "86400")
BULK = b"$%d\r\n%%b\r\n" % VALUE_BYTES
# Values are cut from this many random bytes. So two values of one block hardly ever overlap.
POOL_BYTES = 64 * MIB
CONNECTIONS, PIPELINE = 4, 250
# After this many pipelines, the queue gets and loses as many jobs as one of them has sessions.
PIPELINES_PER_TURN = 20
# The part of the run that precedes the kill.
KILL_AT = 0.8
SAMPLE_SECONDS, PROGRESS_SECONDS, PATIENCE_SECONDS = 0.25, 15, 1200
FULL_RATE = "full rate"


class Member(Node):
    """A node on its own machine of the test bed."""

    def __init__(self, name: str, bed: Bed, options: argparse.Namespace, *flags: object) -> None:
        self.data, port, peer_port = options.folder / name, options.next_port(), options.next_port()
        own = bed.machine(self.data, can_freeze=False)
        bed.limit_memory(own, options.limit * MIB)
        command = [*own.launcher, options.quorate, "serve", "--bind", f"127.0.0.1:{port}", "--peer-bind", f"127.0.0.1:{peer_port}",
                   "--data-dir", self.data, *flags, *options.flag]
        super().__init__(f"the {name} node", command, options.folder / f"{name}.log", port, seconds=2)
        self.peak_bytes = self.peak_spill_bytes = self.evicted_count = 0

    def connect(self) -> contextlib.closing[Connection]:
        return contextlib.closing(Connection(self.port, self.name, seconds=PATIENCE_SECONDS))

    def await_writes(self) -> None:
        def takes_writes() -> bool:
            self.check()
            return self.ask("DEL", "absent") == ":0"

        wait_until(f"{self} to take writes", takes_writes, seconds=PATIENCE_SECONDS, pause_seconds=0.1)

    def sample(self) -> dict[str, str]:
        """Notes the peaks, and returns INFO. That is empty while the node does not answer."""
        with contextlib.suppress(OSError, IndexError):
            if process := self.process:
                status = Path(f"/proc/{process.pid}/status").read_text()
                # The limit leaves out the pages of the program, because a kernel can drop them.
                peak_kib, program_kib = (int(status.partition(name)[2].split()[0]) for name in ("VmHWM:", "RssFile:"))
                self.peak_bytes = max(self.peak_bytes, (peak_kib - program_kib) * 1024)
        self.peak_spill_bytes = max(self.peak_spill_bytes, disk_bytes(self.data / "spill"))
        state = self.info("default") if self.process else {}
        self.evicted_count = max(self.evicted_count, int(state.get("evicted_keys", 0)))
        return state

    def drop_page_cache(self) -> None:
        for path in filter(Path.is_file, self.data.rglob("*")):
            with open(path, "rb") as file:
                os.fdatasync(file.fileno())
                os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


def disk_bytes(folder: Path) -> int:
    total = 0
    for parent, _, names in os.walk(folder):
        for name in names:
            with contextlib.suppress(FileNotFoundError):
                total += os.stat(f"{parent}/{name}").st_blocks * 512
    return total


class Clients:
    """Writes sessions and jobs, and knows the right value of each. It counts a refused write, and repeats it."""

    def __init__(self, session_count: int) -> None:
        self.random = random.Random(1)
        self.pool = self.random.randbytes(POOL_BYTES + VALUE_BYTES)
        # The place of each session's value in the pool.
        self.starts = array.array("I", bytes(4 * session_count))
        # The numbers of the jobs in the queue.
        self.jobs = range(0)
        # Each connection with its number, and its unanswered requests with the time of their sending.
        self.lanes: collections.deque[tuple[Connection, int, list[bytes], float]] = collections.deque()
        self.write_count = self.pipeline_count = 0
        self.wait_seconds_max = 0.0
        self.refusals: collections.Counter[str] = collections.Counter()

    def connect(self, stack: contextlib.ExitStack, node: Member) -> None:
        """Opens new connections, and repeats the writes whose replies a kill has taken."""
        unanswered = [request for _, _, requests, _ in self.lanes for request in requests]
        self.queue = stack.enter_context(node.connect())
        self.lanes = collections.deque((stack.enter_context(node.connect()), lane, [], 0.0) for lane in range(CONNECTIONS))
        self.send(unanswered)
        self.settle()

    def fill(self, job_count: int) -> None:
        for numbers in batches(0, len(self.starts)):
            self.write(numbers)
        self.settle()
        for numbers in batches(0, job_count):
            self.push(len(numbers))

    def overwrite(self) -> None:
        """Sends one pipeline. Each session belongs to one connection, so its writes have an order."""
        _, lane, _, _ = self.lanes[0]
        self.write(self.random.choices(range(lane, len(self.starts), CONNECTIONS), k=PIPELINE))
        self.pipeline_count += 1
        if self.pipeline_count % PIPELINES_PER_TURN == 0:
            self.push(PIPELINE)
            self.pop(PIPELINE)

    def write(self, numbers: Sequence[int]) -> None:
        requests, draw, bits = [], self.random.getrandbits, POOL_BYTES.bit_length() - 1
        for number in numbers:
            start = self.starts[number] = draw(bits)
            requests.append(SET % (number, self.pool[start : start + VALUE_BYTES]))
        self.send(requests)

    def send(self, requests: list[bytes]) -> None:
        """Awaits the replies of the next connection, and sends these requests on it."""
        connection, lane, earlier, sent_at = self.lanes[0]
        while errors := [line for _ in earlier if (line := connection.replies.readline()) != b"+OK\r\n"]:
            if not errors[-1]:
                raise Failure(f"{connection.label} has closed the connection")
            self.note_refusal(errors[0].decode().strip("-\r\n"), len(errors), sent_at)
            connection.socket.sendall(b"".join(earlier))
        self.note_writes(len(earlier), sent_at)
        self.lanes.popleft()
        self.lanes.append((connection, lane, requests, time.monotonic()))
        connection.socket.sendall(b"".join(requests))

    def settle(self) -> None:
        for _ in range(CONNECTIONS):
            self.send([])

    def push(self, count: int) -> None:
        jobs = range(self.jobs.start, self.jobs.stop + count)
        request, sent_at = encoded("RPUSH", "jobs", *map(self.job, jobs[-count:])), time.monotonic()
        while True:
            try:
                length = self.queue.ask(request)
                break
            except Refusal as refusal:
                self.note_refusal(str(refusal).partition(" replied ")[2], count, sent_at)
                if (length := self.queue.call("LLEN", "jobs")) != len(self.jobs):
                    break
        if length != len(jobs):
            raise Failure(f"the queue has {length} jobs, not {len(jobs)}")
        self.jobs = jobs
        self.note_writes(count, sent_at)

    def pop(self, count: int) -> None:
        expect(self.queue, encoded("LPOP", "jobs", count), [self.job(number) for number in self.jobs[:count]], "the oldest jobs")
        self.jobs = self.jobs[count:]

    def check(self, connection: Connection) -> Iterator[None]:
        """Compares all data of a node. Writes may go on wherever it yields."""
        cursor, seen = "", bytearray(len(self.starts))
        while cursor != "0":
            self.settle()
            # The order of a scan is that of the spill files.
            cursor, names = connection.call("SCAN", cursor or 0, "MATCH", "session:*", "COUNT", 500)
            numbers = [int(name[8:], 16) for name in names]
            if names:
                values = [self.pool[(start := self.starts[number]) : start + VALUE_BYTES] for number in numbers]
                expect(connection, encoded("MGET", *names), values, f"the sessions from {names[0]} on")
                if connection.call("TTL", names[0]) <= 0:
                    raise Failure(f"{names[0]} has no time to live at {connection.label}")
            for number in numbers:
                seen[number] = 1
            yield
        if lost_count := seen.count(0):
            raise Failure(f"{connection.label} lacks {lost_count:,} sessions")
        if (length := connection.call("LLEN", "jobs")) != len(self.jobs):
            raise Failure(f"{connection.label} has {length} jobs, not {len(self.jobs)}")
        for jobs in batches(self.jobs.start, self.jobs.stop):
            if left := range(max(jobs.start, self.jobs.start), jobs.stop):
                request = encoded("LRANGE", "jobs", left[0] - self.jobs.start, left[-1] - self.jobs.start)
                expect(connection, request, [self.job(number) for number in left], f"the jobs from {left[0]} on")
            yield

    def job(self, number: int) -> bytes:
        start = number * 1009 % POOL_BYTES
        return self.pool[start : start + VALUE_BYTES]

    def note_writes(self, count: int, sent_at: float) -> None:
        self.write_count += count
        if count:
            self.wait_seconds_max = max(self.wait_seconds_max, time.monotonic() - sent_at)

    def note_refusal(self, message: str, count: int, sent_at: float) -> None:
        if not self.refusals:
            machine.say(f"a write was refused: {message}")
        self.refusals[message.split()[0]] += count
        if time.monotonic() - sent_at > PATIENCE_SECONDS:
            raise Failure(f"a write was refused for {PATIENCE_SECONDS} s: {message}")
        time.sleep(0.1)


def expect(connection: Connection, request: bytes, values: list[bytes], what: str) -> None:
    """Fails unless the reply is an array of these values."""
    connection.socket.sendall(request)
    if (head := connection.replies.readline()) != b"*%d\r\n" % len(values):
        raise Failure(f"{connection.label} replied {head[:200]!r} for {what}")
    for value in values:
        line = connection.replies.readline()
        if line.startswith(b"$-1") or line + connection.replies.read(VALUE_BYTES + 2) != BULK % value:
            raise Failure(f"{connection.label} has a missing or wrong value among {what}")


@dataclasses.dataclass
class Span:
    """The sum of some intervals between samples."""

    seconds: float = 0
    write_count: int = 0

    def rate(self) -> float:
        return self.write_count / self.seconds if self.seconds else 0


class Run:
    """The steps of the benchmark, and a thread that samples the nodes."""

    def __init__(self, stack: contextlib.ExitStack, options: argparse.Namespace) -> None:
        self.stack, self.options, self.clients = stack, options, Clients(options.session_count)
        bed = stack.enter_context(contextlib.closing(Bed()))
        options.next_port = iter(range(options.port, options.port + 4)).__next__ if options.port else bed.free_port
        self.first = Member("first", bed, options, "--spill=yes", "--maxmemory-policy=volatile-lru")
        self.second = Member("second", bed, options, "--join", f"127.0.0.1:{self.first.port}", "--learner")
        stack.callback(self.first.kill)
        stack.callback(self.second.kill)
        self.began = self.due = time.monotonic()
        self.phase = "fill"
        # The writes at full rate, without and with a running snapshot.
        self.spans = {False: Span(), True: Span()}
        # The times of the snapshots that began and ended at full rate.
        self.snapshot_seconds: list[float] = []
        self.peak_disk_bytes = 0
        self.has_caught_up, self.is_over = threading.Event(), threading.Event()
        self.rows: dict[str, str] = {}
        self.faults: list[str] = []

    def measure(self) -> None:
        watcher = threading.Thread(target=self.watch)
        watcher.start()
        try:
            self.attempt(self.go_through)
        except KeyboardInterrupt:
            self.faults.append(f"{self.phase}: interrupted")
        finally:
            self.is_over.set()
            watcher.join()
        self.faults += [f"{count:,} writes got {code}" for code, count in self.clients.refusals.items()]
        self.faults += [f"{node} evicted {node.evicted_count:,} keys" for node in (self.first, self.second) if node.evicted_count]

    def attempt(self, step: Callable[[], None]) -> None:
        """Notes the failure of a step, so that the later ones can still give their figures."""
        try:
            try:
                step()
            finally:
                # A node's last words explain more than its client's error. The test bed kills one that passes its memory.
                self.first.check()
                self.second.check()
        except (Failure, OSError) as error:
            self.faults.append(f"{self.phase}: {error}")
            machine.say(f"failed in the step {self.faults[-1]}")

    def go_through(self) -> None:
        self.first.start()
        self.first.await_writes()
        self.clients.connect(self.stack, self.first)
        wait_until("the switch to take effect", lambda: self.clients.queue.info("memory")["spill_state"] != "off")
        with self.timed("fill", "the fill, s"):
            self.clients.fill(self.options.job_count)
        began, seconds = time.monotonic(), 60 * self.options.minutes
        # The catch-up comes first, because the disk then has the most room for a second node.
        self.attempt(self.catch_up)
        self.remove_second()
        self.restart_after_save()
        left = max(began + KILL_AT * seconds - time.monotonic(), seconds / 4)
        self.overwrite_for(left / 2)
        if not self.spans[True].seconds:
            self.first.ask("BGSAVE")
        self.overwrite_for(left / 2)
        self.restart("`kill -9` at full rate")
        self.attempt(lambda: self.check(self.first))
        self.overwrite_for(began + seconds - time.monotonic())
        self.rows["overwrites, with the catch-up and the starts, minutes"] = figure((time.monotonic() - began) / 60)
        self.check(self.first)

    def catch_up(self) -> None:
        self.phase = "snapshot"
        self.pace_until(lambda: not is_saving(self.clients.queue))
        with self.timed("snapshot", "a snapshot at the low rate, s"):
            self.first.ask("BGSAVE")
            self.pace_until(lambda: not is_saving(self.clients.queue))
        with self.timed("catch-up", "the second node's catch-up, s"):
            self.second.start()
            self.pace_until(self.has_caught_up.is_set)
        self.check(self.second)

    def remove_second(self) -> None:
        number = self.second.info().get("raft_node_id")
        self.second.sample()
        self.second.kill()
        if number:
            machine.output(self.options.quorate, "remove-node", number, "--cluster", f"127.0.0.1:{self.first.port}")
        shutil.rmtree(self.second.data, ignore_errors=True)

    def restart_after_save(self) -> None:
        self.phase = "save"
        command = [self.options.quorate, "save", "--cluster", f"127.0.0.1:{self.first.port}"]
        with subprocess.Popen(command, stdout=subprocess.DEVNULL) as tool:
            self.pace_until(lambda: tool.poll() is not None)
        if tool.returncode != 0:
            raise Failure("`quorate save` has failed, see above")
        self.restart("`quorate save` at the low rate")

    def restart(self, occasion: str) -> None:
        self.phase = "kill"
        state = self.first.sample()
        self.clients.overwrite()
        self.first.kill()
        self.first.drop_page_cache()
        if log_bytes := state.get("log_bytes_since_snapshot"):
            self.rows[f"the log to replay after {occasion}, GB"] = figure(int(log_bytes) / 1e9)
        with self.timed("start", f"the start after {occasion}, until the first write, s"):
            self.first.start()
            self.first.await_writes()
        self.clients.connect(self.stack, self.first)

    def check(self, node: Member) -> None:
        with self.timed(f"check of {node}"), node.connect() as connection:
            for _ in self.clients.check(connection):
                self.pace()

    def overwrite_for(self, seconds: float) -> None:
        self.phase, end = FULL_RATE, time.monotonic() + seconds
        while time.monotonic() < end:
            self.clients.overwrite()

    def pace(self) -> None:
        """Sends a pipeline if the low rate calls for one."""
        if (now := time.monotonic()) >= self.due:
            self.due = max(self.due, now - 1) + PIPELINE / self.options.low_rate
            self.clients.overwrite()
            self.clients.settle()

    def pace_until(self, is_done: Callable[[], bool]) -> None:
        def look() -> bool:
            self.second.check()
            self.pace()
            return is_done()

        wait_until(f"the {self.phase} to end", look, seconds=PATIENCE_SECONDS, pause_seconds=0.01)

    @contextlib.contextmanager
    def timed(self, phase: str, title: str = "") -> Iterator[None]:
        self.phase, began = phase, time.monotonic()
        yield
        seconds = time.monotonic() - began
        machine.say(f"the {phase} took {seconds:.1f} s")
        if title:
            self.rows[title] = figure(seconds)

    def watch(self) -> None:
        at, count, phase, was_saving = time.monotonic(), 0, self.phase, False
        told_at, told_count, saving_since, commit = at, 0, 0.0, 0
        while not self.is_over.wait(SAMPLE_SECONDS):
            first, second = self.first.sample(), self.second.sample()
            if 0 < commit <= int(second.get("raft_applied_index", 0)):
                self.has_caught_up.set()
            commit = int(first.get("raft_commit_index", 0))
            now, written, on_disk = time.monotonic(), self.clients.write_count, disk_bytes(self.options.folder)
            self.peak_disk_bytes = max(self.peak_disk_bytes, on_disk)
            saves = first["rdb_bgsave_in_progress"] != "0" if first else was_saving
            if phase == self.phase == FULL_RATE:
                self.spans[saves].seconds += now - at
                self.spans[saves].write_count += written - count
                if saves and not was_saving:
                    saving_since = at
                elif saving_since and was_saving and not saves:
                    self.snapshot_seconds.append(now - saving_since)
            else:
                saving_since = 0
            if now - told_at >= self.options.progress or saves != was_saving:
                states = [f"{int(it['used_memory_rss']) // MIB} MiB, pressure {it['mem_pressure']}" for it in (first, second) if it]
                machine.say(f"{now - self.began:5.0f} s, {self.phase}: {(written - told_count) / (now - told_at):,.0f} writes a second"
                            f"{' during a snapshot' * was_saving}; {'; '.join(states) or 'no answer'}; "
                            f"spill files {disk_bytes(self.first.data / 'spill') / 1e9:.2f} GB, all files {on_disk / 1e9:.1f} GB")
                told_at, told_count = now, written
            at, count, phase, was_saving = now, written, self.phase, saves

    def table(self) -> list[str]:
        plain, saving, times = self.spans[False], self.spans[True], self.snapshot_seconds
        rows = {f"writes a second {title}, in {span.seconds:.0f} s": report.number(span.rate())
                for title, span in (("without a snapshot", plain), ("during snapshots", saving)) if span.seconds}
        if plain.rate() and saving.seconds:
            rows["ratio of those rates"] = figure(saving.rate() / plain.rate())
        if times:
            rows[f"a snapshot at full rate, median of {len(times)}, s"] = figure(statistics.median(times))
        rows["the longest wait of a write, s"] = figure(self.clients.wait_seconds_max)
        rows |= self.rows
        rows["peak of the spill files, GB"] = figure(self.first.peak_spill_bytes / 1e9)
        rows["ratio of that peak to the live data"] = figure(self.first.peak_spill_bytes / 1e9 / self.options.gigabytes)
        rows["peak of all files of both nodes, GB"] = figure(self.peak_disk_bytes / 1e9)
        rows |= {f"peak memory of {node}, MiB": report.number(node.peak_bytes / MIB) for node in (self.first, self.second)}
        rows["evicted keys"] = report.number(max(self.first.evicted_count, self.second.evicted_count))
        rows["refused writes"] = report.number(self.clients.refusals.total())
        return report.table(["", "measured"], list(rows.items()))


def arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--limit", type=int, default=2048, metavar="MIB", help="the memory of a node (default: %(default)s)")
    parser.add_argument("--gigabytes", type=float, default=8, help="the size of all names and values (default: %(default)s)")
    parser.add_argument("--sessions-percent", type=int, default=60, metavar="PERCENT",
                        help="the share of the sessions in it; the rest is a queue (default: %(default)s)")
    parser.add_argument("--minutes", type=float, default=15, help="the time of the overwrites (default: %(default)s)")
    parser.add_argument("--low-rate", type=int, default=2500, metavar="N",
                        help="overwrites a second during the catch-up and the checks (default: %(default)s)")
    parser.add_argument("--flag", action="append", default=[], help="a further flag of the nodes, as in --flag=--snapshot-log-percent=50")
    parser.add_argument("--progress", type=float, default=PROGRESS_SECONDS, metavar="SECONDS", help="the time between two lines")
    parser.add_argument("--port", type=int, help="the first of four ports (default: free ones)")
    parser.add_argument("--smoke", action="store_true")
    parser.add_argument("--dir", help="a directory on a disk, for the data")
    options = parser.parse_args()
    if options.smoke:
        options.limit, options.gigabytes, options.minutes = 256, 0.02, 0.1
    options.is_published = all(getattr(options, name) >= parser.get_default(name) for name in ("gigabytes", "minutes"))
    session_bytes = options.gigabytes * 1e7 * options.sessions_percent
    options.session_count = round(session_bytes / (NAME_BYTES + VALUE_BYTES))
    options.job_count = round((options.gigabytes * 1e9 - session_bytes) / VALUE_BYTES)
    if options.session_count < CONNECTIONS or options.job_count < 0 or min(options.limit, options.minutes, options.low_rate) <= 0:
        parser.error("give sizes, a time and a rate above 0, and from 1 to 100 percent of sessions")
    return options


def method(options: argparse.Namespace) -> str:
    return (
        f"Each node had {options.limit:,} MiB. The data was {options.gigabytes:g} GB: {options.session_count:,} sessions with names of "
        f"{NAME_BYTES} bytes and a time to live, and a list of {options.job_count:,} jobs. Each value had {VALUE_BYTES:,} random bytes. "
        f"{CONNECTIONS} connections overwrote random sessions in pipelines of {PIPELINE}, and one job passed through the list for every "
        f"{PIPELINES_PER_TURN} of those writes. They kept to a low rate of {options.low_rate:,} a second during the first snapshot, the "
        "catch-up, the save and the checks. A check read all data: at the second node, after the last start, and at the end. "
        "The starts found no file in the page cache. The nodes and the clients shared the cores and one disk, whose reads were not delayed."
    ) + f" The nodes had `{' '.join(options.flag)}`." * bool(options.flag)


def main() -> None:
    options = arguments()
    options.quorate, options.folder = machine.build_quorate(), Path(machine.work_folder(options.dir))
    with contextlib.ExitStack() as stack:
        stack.callback(shutil.rmtree, options.folder, ignore_errors=True)
        described = machine.describe(options.folder, [], options.quorate)
        machine.say(f"{options.folder} has the nodes' logs, and {shutil.disk_usage(options.folder).free / 1e9:.0f} GB free")
        run = Run(stack, options)
        run.measure()
        lines = [*report.origin(described, "bench/run size"), *report.paragraph(method(options))]
        if run.faults:
            lines += report.paragraph(f"**The run failed:** {'; '.join(run.faults)}.")
            for node in run.first, run.second:
                if node.log.exists():
                    machine.say("\n".join([f"the end of the log of {node}:", *node.log.read_text(errors="replace").splitlines()[-30:]]))
        lines += run.table()
        print(*lines, sep="\n", flush=True)
        if options.is_published:
            pages.replace_parts(machine.ROOT / PAGE, {"size": lines})
    if run.faults:
        raise Failure("; ".join(run.faults))
