"""Runs the tests in the current folder, and compares their outcomes with the lists. `run` starts it."""

import contextlib
import importlib.util
import inspect
import io
import os
import re
import signal
import sys
import time
import tomllib
import traceback
import unittest
import warnings
from collections import Counter
from collections.abc import Callable, Iterator
from fnmatch import fnmatchcase
from functools import partial
from pathlib import Path
from types import ModuleType
from typing import Any

import adapter
import RLTest
from adapter import LeftOut, Node, Trial
from packaging.version import Version

HERE = Path(__file__).resolve().parent
MANUAL = HERE.parents[1] / "docs/reference/differences.md"
# The limits of one test: its own processor time, and the sum of its pauses.
PROCESSOR_SECONDS_MAX = 3
PAUSE_SECONDS_MAX = 5
OUTCOMES = PASSED, DIFFERS, ACCEPTED, LEFT_OUT = "passed", "differ", "accepted", "left out"


def read_passes() -> dict[str, int]:
    lines = [line.split() for line in (HERE / "passes.txt").read_text().splitlines() if line and line[0] != "#"]
    return {file: int(count) for file, count in lines}


def read_differences() -> set[str]:
    """Returns the names of the tests that may differ, and checks that the manual has their rows."""
    subjects = re.findall(r"(?m)^- \*\*(.*?):\*\* ", MANUAL.read_text().partition("## RediSearch")[2])
    names = set()
    for file in sorted((HERE / "differences").glob("*.toml")):
        for entry in tomllib.loads(file.read_text())["difference"]:
            if entry["row"] not in subjects:
                sys.exit(f"{file}: the list of differences in {MANUAL} has no row {entry['row']!r}")
            names.update(entry["tests"])
    return names


def load(file: str) -> ModuleType:
    """Imports a file by its path, because Python has its own module `test`."""
    specification = importlib.util.spec_from_file_location(file, Path.cwd() / f"{file}.py")
    assert specification and specification.loader
    module = sys.modules[file] = importlib.util.module_from_spec(specification)
    specification.loader.exec_module(module)
    return module


def attempt(trial: Trial, test: Callable[[], object]) -> Trial:
    Node.trial, sleep, paused = trial, time.sleep, 0.0

    def pause(seconds: float) -> None:
        nonlocal paused
        if (paused := paused + seconds) > PAUSE_SECONDS_MAX:
            trial.leave("long pauses")
        sleep(seconds)

    time.sleep = pause  # type: ignore[assignment]
    signal.signal(signal.SIGVTALRM, lambda *_: trial.leave("much data"))
    signal.setitimer(signal.ITIMER_VIRTUAL, PROCESSOR_SECONDS_MAX)
    try:
        with contextlib.redirect_stdout(io.StringIO()):
            test()
    except LeftOut:
        pass
    except unittest.SkipTest:
        trial.left_out = trial.left_out or "skips itself"
    except Exception as error:
        trial.fail(repr(error)[:400], traceback.extract_tb(error.__traceback__))
    finally:
        signal.setitimer(signal.ITIMER_VIRTUAL, 0)
        time.sleep = sleep
    return trial


def reset() -> None:
    while Node.clients:
        Node.clients.pop().disconnect()
    Node().flush()


def call(function: Callable[..., object]) -> None:
    function(*([RLTest.Env()] if inspect.getfullargspec(function).args else []))


def run_class(name: str, kind: Any, is_chosen: Callable[[str], bool]) -> Iterator[tuple[str, Trial]]:
    """Runs the methods of a class. They share the data that its constructor writes."""
    methods = [it for it in dir(kind) if it.startswith("test") and is_chosen(f"{name}.{it}")]
    if not methods:
        return
    reset()
    instances: list[Any] = []
    first = attempt(Trial(adds_documents=True), lambda: instances.append(kind()))

    def run_steps(*steps: str) -> None:
        for step in steps:
            getattr(instances[0], step, lambda: None)()

    for method in methods:
        trial = first
        if instances:
            trial = attempt(Trial(first.dialect), partial(run_steps, "setUp", method))
            attempt(Trial(first.dialect), partial(run_steps, "tearDown"))
        yield f"{name}.{method}", trial


def run_file(file: str, is_chosen: Callable[[str], bool]) -> Iterator[tuple[str, Trial]]:
    module, source = load(file), Path(f"{file}.py").read_text()
    bodies = {it[1]: it[0] for it in re.finditer(r"(?ms)^def (\w+).*?(?=^def |^class |\Z)", source)}
    for name, test in list(vars(module).items()):
        if inspect.isclass(test) and name.lower().startswith("test") and test.__module__ == file:
            yield from run_class(name, test, is_chosen)
        elif name.startswith("test") and name in bodies and is_chosen(name):
            reset()
            yield name, attempt(Trial(adds_documents="ft.add" in bodies[name].lower()), partial(call, test))


def outcome_of(trial: Trial) -> str:
    if trial.failures:
        return ACCEPTED if trial.accepts_too_much else DIFFERS
    return LEFT_OUT if trial.left_out else PASSED


def check_file(file: str, patterns: list[str], is_verbose: bool, counts: Counter[str]) -> bool:
    """Runs some tests of a file, and counts their outcomes. Returns true if the list of differences is right about them."""
    differences, is_good = read_differences(), True
    never = [it for entry in tomllib.loads((HERE / "left-out.toml").read_text())["left-out"] for it in entry["tests"]]

    def is_chosen(name: str) -> bool:
        is_named = any(fnmatchcase(name, it) for it in patterns)
        is_left_out = is_named and any(fnmatchcase(f"{file}:{name}", it) for it in never)
        counts[LEFT_OUT] += is_left_out
        return is_named and not is_left_out

    for name, trial in run_file(file, is_chosen):
        outcome, is_listed = outcome_of(trial), f"{file}:{name}" in differences
        counts[outcome] += 1
        is_expected = is_listed == bool(trial.failures)
        is_good &= is_expected
        if not is_expected or (is_verbose and outcome != PASSED):
            note = f"{len(trial.failures)} checks" if trial.failures else trial.left_out or ""
            print(f"  {file}:{name}: {outcome}{', listed as a difference' if is_listed else ''}: {note}")
            # A loop repeats a failure, so each place is shown once.
            for failure in list({it.partition(": ")[0]: it for it in reversed(trial.failures)}.values())[::-1][:12]:
                print(f"    {failure}")
    return is_good


def main(port: str, *arguments: str) -> int:
    adapter.install(int(port))
    warnings.simplefilter("ignore")
    sys.path.insert(0, os.getcwd())
    # The tests would ask a program `redis-server` and the list of modules.
    vars(load("common")).update(server_ver=Version("8.8.0"), module_ver=Version("8.8.0"), MAX_DIALECT=4)
    passes, chosen = read_passes(), dict[str, list[str]]()
    for argument in [it for it in arguments if it != "--verbose"] or passes:
        file, _, pattern = argument.partition(":")
        chosen.setdefault(file.removesuffix(".py"), []).append(pattern or "*")
    if unknown := chosen.keys() - passes.keys():
        sys.exit(f"passes.txt does not name {', '.join(unknown)}")
    total, is_good = Counter[str](), True
    for file, patterns in chosen.items():
        counts = Counter[str]()
        is_good &= check_file(file, patterns, "--verbose" in arguments, counts)
        print(f"{file}: {', '.join(f'{counts[it]} {it}' for it in OUTCOMES)}", flush=True)
        if "*" in patterns and counts[PASSED] < passes[file]:
            print(f"  passes.txt says that {passes[file]} pass")
            is_good = False
        total += counts
    print(f"in all: {', '.join(f'{total[it]} {it}' for it in OUTCOMES)}")
    return 0 if is_good else 1


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
