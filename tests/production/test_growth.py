"""The judge of growth finds a small leak among the usual noise."""

import random
import sys
import unittest
from collections.abc import Callable
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1]))

from growth import Sample, findings  # noqa: E402
from zones import MIB  # noqa: E402

# Ninety minutes at a node that gets 40 commands a second.
COUNTS = range(0, 216_000, 900)


def judged(added: Callable[[int], int], account: str = "") -> list[str]:
    source, samples = random.Random(1), []
    for count in COUNTS:
        accounts = {"data": source.randrange(12 * MIB), "log": source.randrange(4 * MIB)}
        live = sum(accounts.values()) + source.randrange(2 * MIB) + added(count)
        samples.append(Sample(count, live + 20 * MIB, live, accounts | ({account: added(count)} if account else {}), 40 * MIB))
    return [text.split()[0] for text in findings(samples)]


class Growth(unittest.TestCase):
    def test_25_bytes_a_command_are_found_in_an_account_and_outside(self) -> None:
        self.assertEqual(judged(lambda count: 25 * count), ["overhead", "uncounted"])
        self.assertEqual(judged(lambda count: 25 * count, "clients"), ["overhead"])

    def test_only_a_small_buffer_may_grow_late(self) -> None:
        self.assertEqual(judged(lambda count: 4 * MIB * (count > 150_000)), [])
        self.assertIn("overhead", judged(lambda count: 10 * MIB * (count > 150_000)))
