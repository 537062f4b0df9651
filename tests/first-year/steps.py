"""The operator's steps. Each is counted, killed at several points, run to its end, and then repeated."""

import contextlib
import dataclasses
import os
import select
import signal
import subprocess
import time
from collections.abc import Callable, Iterator, Sequence

from containers import WORK, Machine
from guides import check_promise
from nodes import Failure

# The system calls by which a command changes a file, asks a node or starts a program.
EFFECTS = "/^(rename|link|unlink|mkdir|fsync|fdatasync|fchmod|fchown|connect|execve)(at2?)?$"
# A command without an effect for this long waits for something, which is a point for a kill too.
WAIT_SECONDS = 2


@dataclasses.dataclass
class Count:
    commands: int = 0
    # Commands that copy a file to another machine. They are part of `commands`.
    copies: int = 0
    edits: int = 0
    # Further commands, which bring the authority to a member and delete the secrets afterwards.
    safekeeping: int = 0
    kills: int = 0


class Operator:
    """`kill_points` are numbers of effects. A step is killed after each of them in turn, and continues from what the last kill left."""

    def __init__(self, kill_points: Sequence[int], log: Callable[[str], None]) -> None:
        self.kill_points, self.log = kill_points, log
        self.count = Count()
        # The folders in which the operator works, by machine. The default is root's home.
        self.directories: dict[str, str] = {}

    def type(self, machine: Machine, command: str, *, second_time: str | None = None, only_once: bool = False) -> str:
        """Returns the output of the first complete run. A repetition must succeed, or else refuse with the words of `second_time`."""
        check_promise(command)
        self.count.commands += sum(not it.startswith("echo ") for it in command.split(" && "))
        self.count.copies += command.startswith("scp ")
        self.log(f"{machine}# {command}")
        command = f"cd {self.directories.get(machine.name, '.')}; {command}"
        outputs: list[str] = []
        for point in () if only_once else self.kill_points:
            effect_count, result = interrupt(machine, command, point)
            if result.returncode != -signal.SIGKILL:
                outputs.append(self.judge(machine, result, second_time))
                break
            self.count.kills += 1
            self.log(f"{result.stdout}[killed after {effect_count} effects]")
            # The command was waiting, so later points would find it in the same place.
            if effect_count < point:
                break
        while len(outputs) < (1 if only_once else 2):
            outputs.append(self.judge(machine, machine.attempt(command), second_time))
        return outputs[0]

    def keep_safe(self, machine: Machine, command: str) -> None:
        self.count.safekeeping += 1
        self.log(f"{machine}# {command}")
        machine.run(command)

    @contextlib.contextmanager
    def uncounted(self) -> Iterator[None]:
        count, self.count = self.count, Count()
        yield
        self.count = count

    def edit(self, machine: Machine, path: str, change: Callable[[str], str]) -> None:
        """Stands for one session in an editor."""
        self.count.edits += 1
        self.log(f"{machine}# edit {path}")
        file = machine.root / path.lstrip("/")
        file.write_text(change(file.read_text()))

    def judge(self, machine: Machine, result: subprocess.CompletedProcess[str], second_time: str | None) -> str:
        self.log(f"{result.stdout}[exit code {result.returncode}]")
        if result.returncode != 0 and not (second_time and second_time in result.stdout):
            raise Failure(f"{machine}# {result.args}\nexited with code {result.returncode}:\n{result.stdout}")
        return result.stdout


def interrupt(machine: Machine, command: str, point: int) -> tuple[int, subprocess.CompletedProcess[str]]:
    """Kills a command and its children after `point` effects, unless it ends or waits before. Returns its effects' count and its end."""
    pipe = WORK / "effects"
    os.mkfifo(pipe)
    # With a writer of our own, the pipe does not end before strace has opened it.
    effects = os.open(pipe, os.O_RDWR)
    # The delay lets the kill arrive before the next effect.
    process = machine.start(command, ["strace", "--follow-forks", "--seccomp-bpf", "-qq", "-z", "--signal=none", f"--output={pipe}",
                                      f"--trace={EFFECTS}", f"--inject={EFFECTS}:delay_exit=5ms"])
    # The login starts three programs.
    seen, last = -3, time.monotonic()
    while seen < point and process.poll() is None and (seen < 0 or time.monotonic() - last < WAIT_SECONDS):
        if select.select([effects], [], [], 0.05)[0]:
            seen, last = seen + os.read(effects, 1 << 16).count(b"\n"), time.monotonic()
    with contextlib.suppress(ProcessLookupError):
        os.killpg(process.pid, signal.SIGKILL)
    output = process.communicate()[0]
    os.close(effects)
    pipe.unlink()
    return seen, subprocess.CompletedProcess(command, process.returncode, output)
