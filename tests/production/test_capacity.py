"""The judges of evictions, endings and full queues pass right behaviour, and name each kind of wrong behaviour."""

import sys
import unittest
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1]))

from capacity import Evictions, Room, ending, way_out  # noqa: E402
from nodes import Refusal  # noqa: E402
from zones import MIB  # noqa: E402


def is_needless(count: int, kept_mib: int, *, added_mib: int = 0, maxmemory_mib: int = 0, can_spill: bool = True) -> bool:
    evictions = Evictions()
    evictions.note("leader", count, kept_mib * MIB, is_leader=True)
    return any(evictions.judge(Room(160 * MIB, 24 * MIB, maxmemory_mib * MIB, can_spill), added_mib * MIB))


class Reasons(unittest.TestCase):
    def test_new_data_hides_no_eviction_and_a_replay_adds_none(self) -> None:
        evictions, room = Evictions(), Room(160 * MIB, 24 * MIB, 200 * MIB, True)
        evictions.note("one", 900, 100 * MIB, is_leader=True)
        evictions.note("one", 901, 200 * MIB, is_leader=True)
        self.assertEqual(evictions.judge(room, 0), ["evicted 901 keys, down to 100 MiB, although 200 MiB fit its healthy nodes"])
        evictions.note("other", 901, 100 * MIB, is_leader=False)
        evictions.note("other", 901, 100 * MIB, is_leader=True)
        self.assertEqual(evictions.judge(room, 0), [])

    def test_one_key_is_too_many_if_the_data_could_spill(self) -> None:
        self.assertTrue(is_needless(1, 200))
        self.assertFalse(is_needless(0, 200))

    def test_a_limit_permits_only_the_evictions_that_it_needs(self) -> None:
        self.assertFalse(is_needless(900, 199, maxmemory_mib=200))
        self.assertTrue(is_needless(900, 150, maxmemory_mib=200))
        self.assertFalse(is_needless(900, 80, can_spill=False))
        self.assertTrue(is_needless(900, 20, can_spill=False))

    def test_a_load_counts_although_it_is_gone(self) -> None:
        self.assertFalse(is_needless(900, 180, added_mib=100))
        self.assertTrue(is_needless(900, 100, added_mib=100))


def verdicts(code: int, words: str = "", *, has_served: bool = True, may_stop: bool = True) -> list[str]:
    return [it.partition(":")[0] for it in ending("node", code, words, has_served=has_served, may_stop=may_stop)]


class Endings(unittest.TestCase):
    def test_a_node_may_step_aside_only_for_a_fault(self) -> None:
        self.assertEqual(verdicts(1), [])
        self.assertEqual(verdicts(1, may_stop=False), ["exit"])

    def test_no_fault_permits_an_abort_too_much_memory_or_a_failed_start(self) -> None:
        self.assertEqual(verdicts(-6), ["exit"])
        self.assertEqual(verdicts(-9, "test bed: out of memory: killed at 9 of 8 bytes"), ["memory"])
        self.assertEqual(verdicts(1, has_served=False), ["start"])


def flooded(pushes: list[int | str], pops: list[int | str]) -> list[str]:
    """Takes the replies: each is a length or an error."""

    def reply(replies: list[int | str]) -> int:
        if isinstance(first := replies.pop(0), str):
            raise Refusal(first)
        return first

    return list(way_out(lambda: reply(pushes), lambda: reply(pops), 5, lambda _: None))


class WayOut(unittest.TestCase):
    def test_either_limit_may_refuse_the_producers(self) -> None:
        for code in "OOM", "DISKFULL":
            self.assertEqual(flooded([1, 2, code, 1], [1, 0]), [])

    def test_the_workers_must_take_all_jobs(self) -> None:
        self.assertEqual(flooded([1, 2, "DISKFULL"], [1, "DISKFULL"]), ["workers leave 1 of 2 jobs, and get DISKFULL"])

    def test_the_producers_must_be_served_again(self) -> None:
        self.assertEqual(flooded([1, "OOM", "OOM"], [0]), ["the queue is empty, but producers get OOM"])

    def test_the_flood_must_begin_and_must_end_at_a_limit(self) -> None:
        self.assertEqual(flooded(["OOM", 1], [0]), ["after 0 jobs, producers get OOM"])
        self.assertEqual(flooded([1, "NOQUORUM", 1], [0]), ["after 1 jobs, producers get NOQUORUM"])
        self.assertEqual(flooded([6, 1], [0]), ["producers are not refused after 6 jobs, which cannot fit"])
