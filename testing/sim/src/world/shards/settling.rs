//! A steady workload after the healing. Its keys must stop moving, at a bounded cost for each operation.
//!
//! Workers repeat transactions on overlapping sets of keys, each through its own relay. A set may also have a backlog,
//! or a new key each time. Other clients wait for some of the same keys. The names, and so the homes, are drawn.

use shards::loans::{PIECE_BYTES_MAX, Stored as _};

use crate::clients::dice::Dice;
use crate::judges::Violation;
use crate::world::shards::Cluster;
use crate::world::shards::clients::{BORROWER, Role};
use crate::world::shards::group::Place;

const WORKER_COUNT: usize = 4;
const WAITER_COUNT: usize = 3;

/// The keys that the workers change, and those that stay absent for the waiters.
const COUNTER_COUNT: usize = 5;
const QUEUE_COUNT: usize = 4;

const BACKLOG_BYTES: u64 = 200 << 10;

/// In a round, each worker runs one operation. The keys have settled after this many rounds without a journey.
const CALM_ROUNDS: usize = 10;

/// The rounds that may have journeys. A weight passes from key to key, each may leave once before it gets that, and a
/// set is used in every second round.
const RESTLESS_ROUNDS_MAX: usize = 4 * (COUNTER_COUNT + QUEUE_COUNT);

/// The further rounds for each backlog beside the largest. A key outweighs it after 50 journeys of 4 KiB. All small keys
/// can form one chain between two backlogs, and each journey then waits for two rounds at each of them.
const ROUNDS_PER_BACKLOG: usize = 50 * 2 * (COUNTER_COUNT + QUEUE_COUNT);

/// The most that one operation may cost, as the mean of its round. Backlogs may add their bytes after the first round.
const COST_MAX: Cost = Cost {
    loans: 16,
    attempts: 32,
    bytes: 32 * PIECE_BYTES_MAX as u64,
};

/// The time for which only the waiters remain. It outlasts two leases.
const IDLE_US: u64 = 2_200_000;

/// A client, its node, and the requests that it sends in turn.
struct User {
    client: usize,
    place: Place,
    templates: Vec<String>,
}

struct Workload {
    /// All keys that are used more than once.
    keys: Vec<String>,
    backlogs: Vec<String>,
    workers: Vec<User>,
    waiters: Vec<User>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Cost {
    loans: u64,
    /// The attempts that have missed a key.
    attempts: u64,
    /// The bytes of loans and returns, in whole pieces.
    bytes: u64,
}

impl Cluster {
    /// Call it in a cluster that has recovered, so that no client may get an error.
    pub(super) fn demand_settling(&mut self) {
        if self.report.failure.is_some() {
            return;
        }
        self.phase("a steady workload begins");
        let dice = &mut Dice::new(self.now_us);
        let workload = self.draw_workload(dice);
        for key in &workload.backlogs {
            let bytes = dice.between(BACKLOG_BYTES * 3 / 4, BACKLOG_BYTES);
            self.insist(BORROWER, 0, &[&format!("SETRANGE {key} {bytes} x")]);
        }
        self.demand(|it| it.missing_rest().or_else(|| it.missing_returns()));
        (workload.waiters.iter()).for_each(|it| self.begin_request(it, 0, dice));
        let verdict = self.run_rounds(&workload, dice);
        if let Err(detail) = verdict.and_then(|()| self.run_idle(&workload)) {
            let property = "settling";
            return self.fail(Violation { property, detail });
        }
        (workload.waiters.iter()).for_each(|it| self.disconnected(it.client));
        for key in &workload.backlogs {
            self.insist(BORROWER, 0, &[&format!("DEL {key}")]);
        }
    }

    fn run_rounds(&mut self, workload: &Workload, dice: &mut Dice) -> Result<(), String> {
        let rival_count = workload.backlogs.len().saturating_sub(1);
        let rounds_max = RESTLESS_ROUNDS_MAX + rival_count * ROUNDS_PER_BACKLOG;
        let (mut round, mut calm_count) = (0, 0);
        while calm_count < CALM_ROUNDS && self.report.failure.is_none() {
            let (before, journey_count) = (self.cost(), self.journey_count(&workload.keys));
            let dragged_count = self.journey_count(&workload.backlogs);
            (workload.workers.iter()).for_each(|it| self.begin_request(it, round, dice));
            self.demand(|it| {
                (workload.workers.iter()).find_map(|w| it.clients[w.client].awaited())
            });
            self.run_until(self.now_us + dice.below(30_000));
            let dragged_count = self.journey_count(&workload.backlogs) - dragged_count;
            if dragged_count > 0 && (round == 0 || rival_count == 0) {
                return Err(format!("small keys have drawn a backlog in round {round}"));
            }
            let cost = self.cost().per_operation(before);
            if cost.loans > COST_MAX.loans
                || cost.attempts > COST_MAX.attempts
                || cost.bytes > COST_MAX.bytes + dragged_count * BACKLOG_BYTES
            {
                return Err(format!(
                    "an operation of round {round} has the mean {cost:?}"
                ));
            }
            round += 1;
            calm_count = match self.journey_count(&workload.keys) == journey_count {
                true => calm_count + 1,
                false if round <= rounds_max => 0,
                false => return Err(format!("keys still move after {round} rounds")),
            };
        }
        Ok(())
    }

    fn run_idle(&mut self, workload: &Workload) -> Result<(), String> {
        self.phase("only waiters remain");
        let before = self.cost();
        self.run_until(self.now_us + IDLE_US);
        let after = self.cost();
        let mut waiters = workload.waiters.iter();
        match waiters.find(|it| self.clients[it.client].is_idle()) {
            Some(waiter) => Err(format!("{} has ended", waiter.templates[0])),
            None if (before.loans, before.attempts) == (after.loans, after.attempts) => Ok(()),
            None => Err(format!("idle waiters have raised {before:?} to {after:?}")),
        }
    }

    fn draw_workload(&mut self, dice: &mut Dice) -> Workload {
        let backlog_count = usize::from(self.plan.has_large_keys) * dice.pick(&[1, 2, 3]);
        let salt = dice.below(1_000_000);
        let names =
            |kind: &str, count| Vec::from_iter((0..count).map(|at| format!("{kind}{salt}:{at}")));
        let (counters, queues) = (names("counter", COUNTER_COUNT), names("queue", QUEUE_COUNT));
        let backlogs = names("backlog", backlog_count);
        let any =
            |keys: &[String], dice: &mut Dice| keys[dice.below(keys.len() as u64) as usize].clone();
        let transaction = |dice: &mut Dice| {
            let second = match dice.below(4) {
                0 | 1 if backlog_count > 0 => format!("APPEND {} x", any(&backlogs, dice)),
                0 | 2 => format!("DEL {}", any(&queues, dice)),
                _ => format!("INCRBY {} 1", any(&counters, dice)),
            };
            let third = dice.pick(&["", "", "; DEL job%"]);
            format!("INCRBY {} 1; {second}{third}", any(&counters, dice))
        };
        let (mut workers, mut waiters) = (Vec::new(), Vec::new());
        for _ in 0..WORKER_COUNT {
            let templates = vec![transaction(dice), transaction(dice)];
            workers.push(self.add_user(templates, dice));
        }
        for own in &queues[..WAITER_COUNT] {
            let template = match (any(&queues, dice), dice.percent(60)) {
                (other, true) => format!("BRPOP {own} {other} 0"),
                (other, false) => format!("XREAD BLOCK 0 STREAMS {own} {other} 0 0"),
            };
            waiters.push(self.add_user(vec![template], dice));
        }
        Workload {
            keys: [&counters[..], &queues, &backlogs].concat(),
            backlogs,
            workers,
            waiters,
        }
    }

    fn add_user(&mut self, templates: Vec<String>, dice: &mut Dice) -> User {
        let client = self.add_client(Role::Worker);
        // A removed shard stays listed until the operator stops it, which would end its clients' waits.
        let mut groups = self.listed();
        groups.retain(|it| !self.owners.state(*it).slots().is_empty());
        let place = self.node_of(dice.pick(&groups), dice);
        User {
            client,
            place,
            templates,
        }
    }

    fn begin_request(&mut self, user: &User, round: usize, dice: &mut Dice) {
        let request = self.request(&user.templates[round % user.templates.len()], 0, dice);
        self.begin_errand(user.client, user.place, None, vec![request]);
    }

    fn journey_count(&self, keys: &[String]) -> u64 {
        keys.iter()
            .map(|it| self.owners.loan_count(it.as_bytes()))
            .sum()
    }

    /// Returns the cost of all operations so far.
    fn cost(&self) -> Cost {
        let (mut attempts, mut piece_count) = (0, 0_u64);
        for group in self.listed() {
            let processes = self.groups[group]
                .world
                .nodes
                .iter()
                .flat_map(|it| &it.process);
            attempts += processes
                .map(|it| it.replica.metrics().relay_misses)
                .sum::<u64>();
            let store = self.owners.store(group);
            let pairs = store.peers().into_iter().filter_map(|it| store.pair(it));
            // The high bits of a number tell the life of its shard.
            piece_count += pairs
                .map(|it| u64::from(it.last_number as u32))
                .sum::<u64>();
        }
        Cost {
            loans: self.owners.counts().loans,
            attempts,
            bytes: piece_count * PIECE_BYTES_MAX as u64,
        }
    }
}

impl Cost {
    fn per_operation(self, before: Cost) -> Cost {
        let mean = |now: u64, before: u64| now.saturating_sub(before) / WORKER_COUNT as u64;
        Cost {
            loans: mean(self.loans, before.loans),
            attempts: mean(self.attempts, before.attempts),
            bytes: mean(self.bytes, before.bytes),
        }
    }
}
