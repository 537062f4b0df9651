"""A seed decides a run, and the seeds together let everything meet."""

import collections
import itertools
import unittest

from plan import ALONE, FAMILIES, FEATURES, PINS, Plan, Step, steps
from writes import JOBS, requests

PLANS = [Plan.draw(seed) for seed in range(3000)]


def first_steps(seed: int, plan: Plan, count: int = 60) -> list[Step]:
    return list(itertools.islice(steps(seed, plan), count))


class Drawing(unittest.TestCase):
    def test_a_seed_repeats_its_run(self) -> None:
        self.assertEqual(Plan.draw(7), PLANS[7])
        self.assertEqual(first_steps(7, PLANS[7]), first_steps(7, PLANS[7]))
        self.assertNotEqual(first_steps(7, PLANS[7]), first_steps(8, PLANS[7]))

    def test_each_pair_of_values_comes_as_often_as_independence_predicts(self) -> None:
        for one, other in itertools.combinations(FEATURES, 2):
            seen = collections.Counter((getattr(plan, one), getattr(plan, other)) for plan in PLANS)
            weights = collections.Counter(itertools.product(FEATURES[one], FEATURES[other]))
            for pair, weight in weights.items():
                expected = len(PLANS) * weight / weights.total()
                self.assertAlmostEqual(seen[pair], expected, delta=4 * expected**0.5, msg=(one, other, pair))

    def test_the_printed_features_pin_the_same_plan(self) -> None:
        for plan in PLANS[:50]:
            self.assertEqual(Plan().pinned(dict(PINS[it] for it in str(plan).split())), plan)

    def test_each_job_meets_each_event_that_permits_one(self) -> None:
        seen = {(it.event, it.job) for seed, plan in enumerate(PLANS) for it in first_steps(seed, plan, 15)}
        events = set(itertools.chain(*FAMILIES.values()))
        self.assertEqual(seen, {(event, job) for event in events for job in ["", *JOBS] if not (job and event in ALONE)})

    def test_a_change_comes_once_and_before_the_faults_that_need_it(self) -> None:
        for seed in range(50):
            events = [it.event for it in first_steps(seed, Plan(held=True, spill="later"))]
            self.assertEqual([events.count(it) for it in ("finish-upgrade", "spill-on", "backlog")], [1, 1, 1])
            self.assertLess(events.index("spill-on"), events.index("failing-spill-disk"))

    def test_a_job_of_several_commands_is_one_transaction(self) -> None:
        self.assertEqual(requests("SET @ #", "k", "v"), [["SET", "k", "v"]])
        self.assertEqual(requests(JOBS["copy"].write, "k"), [["MULTI"], ["COPY", "k", "k:new"], ["UNLINK", "k:new"], ["EXEC"]])
