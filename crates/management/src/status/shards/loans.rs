//! The operations across shards, and the keys that are lent for them.
//!
//! Every replica of a shard has the same loans. An operation counts only at the node of its client.

use gateway::{Metrics, record};
use serde_json::{Value, json};
use shards::ShardId;

use super::ShardTable;
use crate::status::Status;
use crate::status::lists::List;
use crate::status::problems::{Problem, Severity};
use crate::status::text::{counted, grouped, size_text};

/// A crowded shard returns keys sooner, so it keeps crossing its limit. It counts as crowded for this long.
const CROWDED_US: u64 = 10_000_000;

/// The rate of waits for `pipeline-order` from which the status names it. A pipeline that borrows has only a few.
const ORDER_WAIT_RATE_MIN: u64 = 50;

record! {
    /// The figures of one node, or of all nodes of a shard. The counts begin at their starts.
    #[derive(Copy)]
    pub(in crate::status) struct LoanReport;
    pub(in crate::status) fn of(metrics: &Metrics, watch: &LoanWatch);
    /// The keys that the shard has lent or borrowed.
    "loan_keys" key_count: u64 = metrics.loan_keys;
    "loan_bytes" bytes: u64 = metrics.loan_bytes;
    "loans_crowded" is_crowded: bool = watch.crowded_us.is_some();
    "loans_begun" begun_count: u64 = metrics.loans_begun;
    "loan_crossings" crossing_count: u64 = metrics.relay_crossings;
    "loan_misses" miss_count: u64 = metrics.relay_misses;
    "loan_timeouts" timeout_count: u64 = metrics.relay_loan_timeouts;
    "loans_per_second" begun_rate: u64 = watch.rates[0];
    "loan_crossings_per_second" crossing_rate: u64 = watch.rates[1];
    "loan_misses_per_second" miss_rate: u64 = watch.rates[2];
    "order_waits_per_second" order_wait_rate: u64 = watch.rates[3];
    "order_loans_per_second" order_loan_rate: u64 = watch.rates[4];
}

/// Turns this node's counters into rates.
#[derive(Debug, Default)]
pub(in crate::status) struct LoanWatch {
    /// The time of the last sample, and its counts of loans, crossings, misses, and waits and loans for the order.
    previous: (u64, [u64; 5]),
    rates: [u64; 5],
    /// The last time at which the shard was crowded, if that is recent.
    crowded_us: Option<u64>,
}

impl LoanWatch {
    pub(in crate::status) fn observe(&mut self, now_us: u64, metrics: &Metrics, is_sample: bool) {
        let recent_us = self.crowded_us.filter(|it| now_us < it + CROWDED_US);
        self.crowded_us = metrics.loans_crowded.then_some(now_us).or(recent_us);
        if is_sample {
            let counts = [
                metrics.loans_begun,
                metrics.relay_crossings,
                metrics.relay_misses,
                metrics.relay_order_waits,
                metrics.relay_order_loans,
            ];
            let (then_us, before) = std::mem::replace(&mut self.previous, (now_us, counts));
            let elapsed_ms = (now_us.saturating_sub(then_us) / 1_000).max(1);
            let rate =
                |at: usize| (counts[at].saturating_sub(before[at]) * 1_000).div_ceil(elapsed_ms);
            self.rates = std::array::from_fn(rate);
        }
    }
}

impl LoanReport {
    pub(super) fn to_json(self) -> Value {
        json!({
            "keys": self.key_count,
            "bytes": self.bytes,
            "crowded": self.is_crowded,
            "begun": self.begun_count,
            "crossings": self.crossing_count,
            "misses": self.miss_count,
            "timeouts": self.timeout_count,
            "begun_per_second": self.begun_rate,
            "crossings_per_second": self.crossing_rate,
            "misses_per_second": self.miss_rate,
            "order_waits_per_second": self.order_wait_rate,
            "order_loans_per_second": self.order_loan_rate,
        })
    }

    fn is_unused(&self) -> bool {
        [
            self.key_count,
            self.begun_count,
            self.crossing_count,
            self.miss_count,
        ] == [0; 4]
    }

    fn cells(&self, shard: ShardId) -> Vec<String> {
        let sizes = [
            shard.to_string(),
            grouped(self.key_count),
            size_text(self.bytes),
        ];
        let counts = [
            self.begun_rate,
            self.crossing_rate,
            self.miss_rate,
            self.timeout_count,
        ];
        sizes.into_iter().chain(counts.map(grouped)).collect()
    }
}

impl Status {
    /// Returns the figures of this shard, unless none of its nodes reports any.
    pub(in crate::status) fn own_loans(&self) -> Option<LoanReport> {
        let reports = || {
            self.nodes()
                .filter_map(|it| Some((it.raft.applied, it.shell.loans?)))
        };
        let sum = |read: fn(LoanReport) -> u64| {
            reports().map(|it| read(it.1)).fold(0, u64::saturating_add)
        };
        let (_, newest) = reports().max_by_key(|(applied, _)| *applied)?;
        Some(LoanReport {
            is_crowded: reports().any(|(_, it)| it.is_crowded),
            // The nodes have started at different times, and the newest may be another one at each look.
            begun_count: reports().map(|(_, it)| it.begun_count).max()?,
            crossing_count: sum(|it| it.crossing_count),
            miss_count: sum(|it| it.miss_count),
            timeout_count: sum(|it| it.timeout_count),
            crossing_rate: sum(|it| it.crossing_rate),
            miss_rate: sum(|it| it.miss_rate),
            order_wait_rate: sum(|it| it.order_wait_rate),
            order_loan_rate: sum(|it| it.order_loan_rate),
            ..newest
        })
    }

    /// Returns the tables of the loans and of their prefixes. They have no rows before the first loan.
    pub(in crate::status) fn loan_lists(&self) -> [List; 2] {
        let mut loans =
            Vec::from_iter(self.shard_table().into_iter().flat_map(|it| self.loans(it)));
        if loans.iter().all(|(_, it)| it.is_unused()) {
            loans.clear();
        }
        let prefixes = self
            .loan_prefixes()
            .map(|(pattern, percent)| vec![format!("{percent} %"), pattern.to_owned()]);
        let prefixes = Vec::from_iter(prefixes);
        let is_busy = loans.iter().any(|(_, it)| it.key_count + it.begun_rate > 0);
        let hint = "quorate status --all at a shard lists the busiest prefixes of its borrowed keys, for a user who may run SCAN";
        let hint = (is_busy && prefixes.is_empty()).then(|| hint.to_owned());
        let order_loan_rate =
            (loans.iter()).fold(0, |sum, (_, it)| it.order_loan_rate.saturating_add(sum));
        let advice = (order_loan_rate > 0).then(|| {
            format!(
                "pipelines borrow keys {} times a second to keep their order, which costs several times a plain write; if no \
                 client relies on the order of writes to different slots, run CONFIG SET pipeline-order slots",
                grouped(order_loan_rate)
            )
        });
        [
            List {
                title: "Operations across shards".to_owned(),
                columns: &[
                    "Shard",
                    "Keys",
                    "Data",
                    "Loans/s",
                    "Crossings/s",
                    "Misses/s",
                    "Timeouts",
                ],
                rows: loans.iter().map(|(shard, it)| it.cells(*shard)).collect(),
                note: advice.or(hint),
            },
            List {
                title: "Busiest prefixes of lent keys".to_owned(),
                columns: &["Share", "Keys"],
                rows: prefixes,
                note: None,
            },
        ]
    }

    /// Returns each pattern with its share in percent. The reports of peers, and so the admin port, have none.
    pub(super) fn loan_prefixes(&self) -> impl Iterator<Item = (&str, u64)> {
        let nodes = self.authority().into_iter();
        let prefixes = nodes.flat_map(|it| it.status.loan_prefixes.values());
        prefixes.map(|it| (it.pattern.as_str(), it.percent))
    }

    pub(super) fn crowding(&self, table: &ShardTable) -> Option<Problem> {
        let (shard, loans) = self.loans(table).find(|(_, it)| it.is_crowded)?;
        Some(Severity::Warning.problem(
            format!(
                "shard {shard} is crowded by loans, and has lent or borrowed {} with {}",
                counted(loans.key_count, "key"),
                size_text(loans.bytes)
            ),
            "Operations across shards slow down. Give their keys one hash tag, move that application to database 1, \
             set split-commands for a cache, or set pipeline-order to slots for a bulk load. To see the busiest prefixes",
            super::problems::tool(table.shards.get(&shard.0.into())?, "status --all"),
        ))
    }

    pub(super) fn slow_pipelines(&self, table: &ShardTable) -> Option<Problem> {
        let (shard, loans) = self
            .loans(table)
            .find(|(_, it)| it.order_wait_rate >= ORDER_WAIT_RATE_MIN)?;
        Some(Severity::Warning.problem(
            format!("pipeline-order makes long pipelines at the nodes of shard {shard} wait {} times a second", grouped(loans.order_wait_rate)),
            "Their keys cannot meet in one shard, for example because they are large. Give them one hash tag. Or, if \
             no client relies on the order of writes to different slots",
            super::problems::tool(table.shards.get(&shard.0.into())?, "cli") + " CONFIG SET pipeline-order slots",
        ))
    }

    fn loans(&self, table: &ShardTable) -> impl Iterator<Item = (ShardId, LoanReport)> {
        self.shard_lines(table)
            .filter_map(|it| Some((it.number, it.current_vitals()?.loans?)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rates_cover_the_last_sample_and_a_crowd_is_remembered() {
        let (mut watch, mut metrics) = (LoanWatch::default(), Metrics::default());
        let mut look = |seconds: u64, metrics: &Metrics| {
            watch.observe(seconds * 1_000_000, metrics, seconds.is_multiple_of(5));
            let it = LoanReport::of(metrics, &watch);
            (
                [it.begun_rate, it.crossing_rate, it.miss_rate],
                it.is_crowded,
            )
        };
        assert_eq!(look(5, &metrics), ([0; 3], false));
        (
            metrics.loans_begun,
            metrics.relay_crossings,
            metrics.relay_misses,
        ) = (100, 50, 1);
        metrics.loans_crowded = true;
        assert_eq!(look(6, &metrics), ([0; 3], true));
        metrics.loans_crowded = false;
        assert_eq!(look(10, &metrics), ([20, 10, 1], true));
        assert_eq!(look(15, &metrics), ([0; 3], true));
        assert_eq!(look(16, &metrics), ([0; 3], false));
    }
}
