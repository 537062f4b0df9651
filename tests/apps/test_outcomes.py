"""Shows that the judge of --restarts can fail."""

import unittest

from outcomes import KILL, RESTART, START, Outcome, count, parse


def outcome(*lines):
    return Outcome(count(parse("\n".join([*lines, ""])), {START: 0, RESTART: 10, KILL: 20}), None)


class Judge(unittest.TestCase):
    def test_a_counter_that_skips_is_doubled(self):
        self.assertEqual(outcome("ok 1 1", "ok 11 3").problem(True), "rolling restart: the counter went from 1 to 3")

    def test_a_failed_round_may_have_counted_once(self):
        self.assertEqual(outcome("ok 1 1", "error 21 cut", "ok 22 3", "ok 23 5").phases[KILL].doubled, ["the counter went from 3 to 5"])

    def test_a_lost_write_fails_in_every_phase_and_setup(self):
        self.assertEqual(outcome("ok 1 1", "ok 21 1").problem(False), "kill -9: the counter went from 1 to 1")

    def test_an_error_fails_a_planned_stop_only_where_it_is_promised(self):
        seen = outcome("ok 1", "error 11 cut", "  its second line", "ok 12", "end")
        self.assertEqual((seen.problem(True), seen.problem(False)), ("rolling restart: cut", None))

    def test_an_error_before_any_fault_fails(self):
        self.assertEqual(outcome("error 1 refused").problem(False), "start: refused")

    def test_a_kill_may_give_errors_and_doubled_writes(self):
        self.assertIsNone(outcome("error 21 cut", "doubled 22 job").problem(True))

    def test_a_pause_belongs_to_the_phase_in_which_it_ends(self):
        phases = outcome("ok 8", "ok 9", "ok 12", "ok 13").phases
        self.assertEqual([tally.pause_seconds for tally in phases.values()], [1, 3, 0])
