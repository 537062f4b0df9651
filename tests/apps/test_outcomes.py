"""Shows that the judge of --restarts can fail."""

import sys
import unittest
from collections.abc import Iterable
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1]))

from outcomes import FREEZE, KILL, KILLS, RESTART, RETURN, START, Outcome, awaited_probes, count, parse  # noqa: E402
from setups import Setup  # noqa: E402
from writers import WRITERS  # noqa: E402


def outcome(*lines: str) -> Outcome:
    return Outcome(count(parse("\n".join([*lines, ""])), {START: 0, RESTART: 10, KILL: 20}), None)


def problem(writer: str, setup: str, *lines: str) -> str | None:
    return outcome(*lines).problem(WRITERS[writer].tolerated(Setup.parse(setup)))


class Judge(unittest.TestCase):
    def test_a_counter_that_skips_is_doubled(self) -> None:
        self.assertEqual(problem("ioredis", "balancer", "ok 1 1", "ok 11 3"), "rolling restart: the counter went from 1 to 3")

    def test_a_failed_round_may_have_counted_once(self) -> None:
        self.assertEqual(outcome("ok 1 1", "error 21 cut", "ok 22 3", "ok 23 5").phases[KILL].doubled, ["the counter went from 3 to 5"])

    def test_the_error_of_a_probe_does_not_excuse_the_counter(self) -> None:
        lines = ("ok 1 1", "failed 21 wait: cut", "ok 22 3")
        self.assertEqual(problem("ioredis", "balancer", *lines), "kill -9: the counter went from 1 to 3")

    def test_a_lost_write_fails_also_in_a_setup_that_is_not_recommended(self) -> None:
        self.assertEqual(problem("ioredis", "cluster", "ok 1 1", "ok 21 1"), "kill -9: the counter went from 1 to 1")

    def test_a_silent_fault_of_a_probe_fails(self) -> None:
        self.assertEqual(problem("node-redis", "balancer", "wrong 11 the subscriber is deaf"), "rolling restart: the subscriber is deaf")

    def test_a_visible_error_is_counted_unless_the_library_can_avoid_it(self) -> None:
        lines = ("ok 1", "error 11 cut", "  its second line", "failed 11 wait: cut", "ok 12", "end")
        self.assertEqual(str(outcome(*lines).phases[RESTART]), "1 errors, 1 in wait, 0 doubled, 11.00 s")
        seen = [problem(*pair, *lines) for pair in (("ioredis", "balancer"), ("jedis", "balancer"), ("ioredis", "follower"))]
        self.assertEqual(seen, [None, "rolling restart: cut", "rolling restart: cut"])

    def test_an_error_before_any_fault_fails(self) -> None:
        self.assertEqual(problem("ioredis", "cluster", "error 1 refused"), "start: refused")

    def test_only_a_queue_or_a_setup_that_is_not_recommended_may_double(self) -> None:
        pairs = (("celery", "balancer"), ("ioredis", "cluster"), ("ioredis", "balancer"))
        self.assertEqual([problem(*pair, "doubled 22 job") for pair in pairs], [None, None, "kill -9: job"])

    def test_a_sidecar_must_hide_every_fault_also_with_shards(self) -> None:
        def fails(writer: str, setup: str, kind: str) -> bool:
            phases = count(parse(f"{kind} 11 text\n"), {START: 0, KILLS: 10})
            return bool(Outcome(phases, None).problem(WRITERS[writer].tolerated(Setup.parse(setup))))

        kinds = ("error", "failed", "doubled", "wrong")
        for setup in ("sidecar", "sidecar+shards"):
            self.assertTrue(all(fails(writer, setup, kind) for writer in WRITERS for kind in kinds), setup)

    def test_only_the_wait_of_glide_may_time_out_at_a_sidecar(self) -> None:
        def fails(writer: str, probe: str) -> bool:
            phases = count(parse(f"failed 11 {probe}: TimeoutError('timed out')\n"), {START: 0, KILLS: 10})
            return bool(Outcome(phases, None).problem(WRITERS[writer].tolerated(Setup.parse("sidecar"))))

        self.assertEqual([fails("glide", "wait"), fails("glide", "watch"), fails("redis-py", "wait")], [False, True, True])

    def test_a_probe_must_pass_after_the_last_fault(self) -> None:
        self.assertEqual(awaited_probes(parse("probe 0 wait\nprobe 0 cache\npassed 1 wait\npassed 3 cache\n"), 2), ["wait"])

    def test_a_pause_belongs_to_the_phase_in_which_it_ends(self) -> None:
        phases = outcome("ok 8", "ok 9", "ok 12", "ok 13").phases
        self.assertEqual([tally.pause_seconds for tally in phases.values()], [1, 3, 0])


def frozen(rounds: Iterable[int], *lines: str) -> Outcome:
    """Returns the outcome of a freeze from second 100 to second 130."""
    text = "\n".join([*(f"ok {second}" for second in rounds), *lines, ""])
    return Outcome(count(parse(text), {START: 0, FREEZE: 100, RETURN: 130}), None)


class Recovery(unittest.TestCase):
    def check(self, outcome: Outcome, seconds: float, part: str) -> None:
        self.assertEqual(outcome.phases[FREEZE].recovery, (seconds, part))
        problem = f"freeze: the {part} did not work again within 15 s" if seconds > 15 else None
        self.assertEqual(outcome.problem(WRITERS["ioredis"].tolerated(Setup.parse("balancer"))), problem)

    def test_the_rounds_must_be_back_within_the_bound(self) -> None:
        self.check(frozen([99, *range(115, 140)], "error 110 cut"), 15, "rounds")
        self.check(frozen([99, *range(116, 140)]), 16, "rounds")

    def test_an_early_success_excuses_no_later_stall_or_error(self) -> None:
        self.check(frozen([101, 108, *range(118, 140)]), 18, "rounds")
        self.check(frozen(range(140), "error 120.5 cut"), 21, "rounds")

    def test_a_subscriber_that_needs_the_machine_back_fails(self) -> None:
        self.check(frozen(range(140), "probe 0 subscriber", "passed 99 subscriber", "passed 131 subscriber"), 31, "probe subscriber")
        self.check(frozen(range(140), "probe 0 subscriber", "passed 101 subscriber"), float("inf"), "probe subscriber")

    def test_a_worker_is_back_when_its_wait_begins(self) -> None:
        waits = [f"passed {second} wait" for second in range(117, 140, 5)]
        self.check(frozen(range(140), "probe 0 wait", "failed 112 wait: cut", *waits), 13, "probe wait")

    def test_trouble_after_the_return_does_not_count(self) -> None:
        self.check(frozen([*range(130), 139], "error 131 cut"), 1, "rounds")
