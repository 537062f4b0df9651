//! The options of a run with shards, drawn from its seed.

use buggify::Point;
use shards::Limits;

use crate::features::Feature;
use crate::profile::Profile;
use crate::report::FaultClass;
use crate::tape::{Site, SiteKind, Tape};
use crate::world::condition::Condition;
use crate::world::spill;
use crate::world::swarm::Swarm;

/// The faults of the cluster, each with its possible rates per million occasions.
const RATES: [(FaultClass, &[u64]); 9] = [
    // The occasion is a message.
    (FaultClass::ShardMessageLost, &[0, 0, 3_000, 30_000]),
    (FaultClass::ShardMessageDoubled, &[0, 20_000, 300_000]),
    (FaultClass::ShardMessageLate, &[0, 0, 5_000, 40_000]),
    // A new group.
    (FaultClass::ShardSkewed, &[0, 0, 700_000]),
    // A step of a move, or some steps of loans.
    (FaultClass::StruckInMove, &[0, 5_000, 15_000, 50_000]),
    // A round of the nemesis.
    (FaultClass::ShardsCut, &[0, 0, 30_000, 150_000]),
    (FaultClass::ShardDown, &[0, 0, 0, 30_000]),
    (FaultClass::ShardLost, &[0, 0, 0, 0, 0, 0, 0, 50_000]),
    (FaultClass::ShardRestored, &[0, 0, 0, 0, 0, 50_000]),
];

const POLICIES: [&str; 4] = [
    "noeviction",
    "volatile-lru",
    "volatile-random",
    "volatile-ttl",
];

/// The tags with a large key, in a run that has some.
pub(super) const LARGE_TAGS: [usize; 3] = [0, 2, 3];

#[derive(Clone, Debug)]
pub(super) struct Plan {
    /// The hash tags of all keys, each with its slot.
    pub(super) tags: Vec<(String, u16)>,
    pub(super) limits: Limits,
    /// The least time that a packet travels, within a shard or between two.
    pub(super) latency_us: u64,
    /// True if each group has a nemesis of its own.
    pub(super) has_group_faults: bool,
    /// True if that nemesis also moves clocks, which soon stops all moves.
    pub(super) has_clock_faults: bool,
    /// The `lag_ms` and `keep_ms` of every group's archive. `None` if the groups have none.
    pub(super) archive: Option<(u64, Option<u64>)>,
    /// The chance that a group has a single node, which is cheaper than three.
    pub(super) single_percent: u64,
    /// The mean time between two acts of a client, and of the operator.
    pub(super) client_gap_us: u64,
    pub(super) operator_gap_us: u64,
    /// The chance that a step of a move makes a client act on one of its slots.
    pub(super) aim_percent: u64,
    /// True if many of those acts push for a client that waits.
    pub(super) has_catcher: bool,
    /// The chance that a request of a plain client uses several slots.
    pub(super) crossing_percent: u64,
    /// True if most loans end long before their lease.
    pub(super) has_short_loans: bool,
    /// True if the run ends with a flush of lent keys, and not with the stop of the first shard.
    pub(super) ends_with_flush: bool,
    /// The time from which the operator creates a feed. At 0, that comes before the first shard.
    pub(super) feed_us: Option<u64>,
    /// True if two more clients use a search index.
    pub(super) has_searchers: bool,
    /// True if the hashes of [`LARGE_TAGS`] are large at most times.
    pub(super) has_large_keys: bool,
    /// True if the nodes spill, and many values are long enough for it.
    pub(super) spills: bool,
    /// The `maxmemory-policy` of a run in which the administrator sets `maxmemory`.
    pub(super) policy: Option<&'static str>,
    /// The points of `buggify` that may fire, in all groups.
    pub(super) points: Vec<Point>,
    rates_ppm: [u64; RATES.len()],
}

impl Plan {
    pub(super) fn draw(profile: Profile, tape: &mut Tape) -> Plan {
        let spills = spill::is_drawn(profile, tape);
        let mut pick = |index: usize, choices: &[u64]| {
            let site = Site::new(SiteKind::Shards, index);
            choices[tape.below(site, choices.len() as u64) as usize]
        };
        // The balancer takes the high slots first, so these move most.
        let tags = (pick(0, &[0, 100, 200, 300, 400, 500, 600])..).map(|number| {
            let tag = format!("{{{number}}}");
            let slot = kv::key_slot(tag.as_bytes());
            (tag, slot)
        });
        let tags = tags.filter(|(_, slot)| *slot >= 5_000);
        let has_points = pick(1, &[0, 0, 1]) == 1;
        let is_on =
            |point: &Point| has_points && pick(64 + *point as usize, &[0, 0, 0, 0, 0, 1]) == 1;
        let points = Point::ALL.iter().copied().filter(is_on).collect();
        let has_large_keys = pick(19, &[0, 0, 0, 1]) == 1;
        let feed_us = pick(14, &[0, 0, 1, 1_000_001]).checked_sub(1);
        // A full shard drops the values and the old entries of a feed, which its judge needs.
        let is_limited = feed_us.is_none() && pick(20, &[0, 1]) == 1;
        Plan {
            points,
            has_large_keys,
            spills,
            policy: is_limited.then(|| POLICIES[pick(21, &[0, 1, 1, 2, 3]) as usize]),
            tags: tags.take(pick(2, &[8, 5, 12]) as usize).collect(),
            limits: Limits {
                range_bytes: pick(3, &[1 << 20, if spills { 20_000 } else { 4_000 }]),
                range_keys: pick(4, &[12, 4, 24]),
                piece_bytes: match has_large_keys {
                    true => pick(5, &[30_000, 100_000]),
                    false if spills => pick(5, &[4_000, 1_500]),
                    false => pick(5, &[600, 200, 4_000]),
                } as usize,
                last_round_bytes: pick(6, &[200, 0, 4_000]) as usize,
            },
            latency_us: pick(7, &[500, 100, 2_000]),
            has_group_faults: pick(8, &[0, 1]) == 1,
            has_clock_faults: pick(24, &[0, 0, 1]) == 1,
            archive: Some(pick(25, &[0, 0, 0, 0, 300, 1_000]))
                .filter(|lag_ms| *lag_ms > 0)
                .map(|lag_ms| (lag_ms, Some(pick(26, &[0, 3_000])).filter(|ms| *ms > 0))),
            single_percent: pick(9, &[70, 30, 100]),
            client_gap_us: pick(10, &[100_000, 200_000]),
            operator_gap_us: pick(11, &[150_000, 60_000, 400_000]),
            aim_percent: pick(12, &[60, 90]),
            has_catcher: pick(13, &[0, 0, 1]) == 1,
            crossing_percent: pick(15, &[0, 30, 60, 80]),
            has_short_loans: pick(16, &[0, 1, 1]) == 1,
            ends_with_flush: pick(17, &[0, 0, 1]) == 1,
            feed_us,
            has_searchers: pick(18, &[0, 0, 1]) == 1,
            rates_ppm: std::array::from_fn(|index| pick(32 + index, RATES[index].1)),
        }
    }

    /// Ends all faults and loans, gives each group one node, and hurries the operator.
    pub(super) fn fit_many_shards(&mut self) {
        (self.has_group_faults, self.single_percent) = (false, 100);
        (self.operator_gap_us, self.archive) = (20_000, None);
        self.points.clear();
        self.rates_ppm.fill(0);
        (self.crossing_percent, self.has_large_keys, self.policy) = (0, false, None);
    }

    /// Leaves the clients and the loss of shards to a deployment, whose values are larger.
    pub(super) fn fit_deployment(&mut self) {
        (self.has_large_keys, self.policy) = (false, None);
        self.tags.clear();
        self.limits.range_bytes = self.limits.range_bytes.clamp(10_000, 20_000);
        self.limits.piece_bytes = self.limits.piece_bytes.max(4_000);
        for ((class, _), rate) in RATES.iter().zip(&mut self.rates_ppm) {
            *rate *= u64::from(!matches!(
                class,
                FaultClass::ShardLost | FaultClass::ShardRestored
            ));
        }
    }

    pub(super) fn is_large(&self, tag: usize) -> bool {
        self.has_large_keys && LARGE_TAGS.contains(&tag)
    }

    /// Returns the points of `buggify` to switch on. Short loans harm no node, so they are not among `points`.
    pub(super) fn active_points(&self) -> Vec<Point> {
        let short_loans = self.has_short_loans.then_some(Point::LoanEndsEarly);
        self.points.iter().copied().chain(short_loans).collect()
    }

    /// Returns the keys of the bank's accounts.
    pub(super) fn accounts(&self) -> Vec<String> {
        self.tags.iter().map(|(tag, _)| format!("{tag}b")).collect()
    }

    /// Returns true if no node fails or falls behind, so that none has an excuse for a lost element.
    pub(super) fn spares_nodes(&self) -> bool {
        let rates = [FaultClass::StruckInMove, FaultClass::ShardDown].map(|it| self.rate_ppm(it));
        rates == [0, 0] && !self.has_group_faults && self.points.is_empty()
    }

    /// Returns true if a fault has the highest of its possible rates.
    pub(super) fn is_frequent(&self, class: FaultClass) -> bool {
        let rates = RATES.iter().find(|(it, _)| *it == class);
        rates.is_some_and(|(_, rates)| rates.last() == Some(&self.rate_ppm(class)))
    }

    pub(super) fn rate_ppm(&self, class: FaultClass) -> u64 {
        let place = RATES.iter().position(|(it, _)| *it == class);
        place.map_or(0, |place| self.rates_ppm[place])
    }
}

/// Returns true if the run of this seed meets all conditions. Those on a single cluster never hold.
pub(in crate::world) fn all_hold(conditions: &[Condition], seed: u64, profile: Profile) -> bool {
    if profile.is_deployment() {
        return super::deployment::all_hold(conditions, seed, profile);
    }
    let plan = Plan::draw(profile, &mut Tape::new(seed));
    let is_calm = !plan.has_group_faults && plan.points.is_empty() && plan.policy.is_none();
    let has = |feature| match feature {
        Feature::Shards | Feature::Moves | Feature::Users => true,
        Feature::Loans => plan.crossing_percent > 0,
        Feature::Spilling => plan.spills,
        Feature::Eviction => plan.policy.is_some_and(|it| it != POLICIES[0]),
        Feature::Feeds => plan.feed_us.is_some(),
        Feature::Indexes => plan.has_searchers,
        Feature::Archive => plan.archive.is_some(),
        // Each group draws its own leases, and this is the first.
        Feature::Leases => Swarm::draw(profile, &mut Tape::new(seed).of_shard(1)).lease_ms > 0,
        Feature::Regions | Feature::Failover | Feature::Held | Feature::Sidecars => false,
    };
    conditions.iter().all(|condition| match *condition {
        Condition::Has(feature) => has(feature),
        Condition::Lacks(feature) => !has(feature),
        Condition::With(class) => plan.is_frequent(class),
        Condition::Without(class) => plan.rate_ppm(class) == 0,
        Condition::CalmShards => is_calm && plan.crossing_percent == 0,
        Condition::CalmLoans => is_calm && plan.crossing_percent >= 60,
        Condition::RarePath(point) => plan.active_points().contains(&point),
        Condition::Backlogs => plan.has_large_keys,
        Condition::FinalFlush => plan.ends_with_flush,
        Condition::Consumers => plan.has_catcher,
        _ => false,
    })
}
