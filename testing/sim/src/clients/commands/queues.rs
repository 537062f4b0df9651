//! Producers and consumers. Every job is a token that is pushed once.

use crate::clients::commands::{Author, Command, words};

/// Three such jobs need two leaves, so their queue can have bales.
const LONG_JOB_BYTES: usize = 700;

impl Author<'_> {
    /// Returns a command that adds jobs to a queue.
    pub(super) fn push_jobs(&mut self) -> Command {
        let prefix = self.dice.pick(self.workload.queues);
        let (key, job) = (self.database_key(prefix).text(), self.job());
        words(&match (prefix, self.dice.below(4)) {
            (b'q', 0) => format!("LPUSH {key} {job}"),
            (b'q', 1) => format!("RPUSH {key} {job} {}", self.job()),
            (b'q', _) => format!("RPUSH {key} {job}"),
            (b'y', score) => format!("ZADD {key} {score} {job}"),
            _ => format!("XADD {key} MAXLEN 20 1-* job {job}"),
        })
    }

    /// Returns a command on a queue that does not wait. Its pops keep queues short.
    pub(super) fn produce(&mut self) -> Command {
        if self.dice.percent(60) {
            return self.push_jobs();
        }
        let prefix = self.dice.pick(self.workload.queues);
        let queue = self.database_key(prefix);
        let key = queue.text();
        words(&match (prefix, self.dice.below(4)) {
            (_, 0) => return queue.read_whole(),
            (b'q', _) => format!("LPOP {key} 8"),
            (b'y', _) => format!("ZPOPMIN {key} 8"),
            _ => match self.workload.unacknowledged.remove(&key) {
                Some(ids) => format!("XACK {key} workers {}", ids.join(" ")),
                None => format!("XGROUP CREATE {key} workers 0 MKSTREAM"),
            },
        })
    }

    /// Returns a blocking command.
    pub(super) fn consume(&mut self) -> Command {
        let prefix = self.dice.pick(self.workload.queues);
        let [key, other] = [(); 2].map(|()| self.database_key(prefix).text());
        let (count, consumer) = (self.dice.between(1, 3), self.process);
        let ms = match self.dice.below(4) {
            0 if self.workload.allows_timeouts => 0,
            0 | 1 => self.dice.between(1, 6_000),
            _ => self.dice.between(1, 500),
        };
        // Half a millisecond less is rounded up to the same value at any precision.
        let seconds = format!("{:.4}", (ms as f64 - 0.5).max(0.0) / 1000.0);
        let [from, to] = [(); 2].map(|()| self.dice.pick(&["LEFT", "RIGHT"]));
        words(&match (prefix, self.dice.below(8)) {
            (b'q', 0..2) => format!("BLPOP {key} {seconds}"),
            (b'q', 2..4) => format!("BRPOP {key} {other} {seconds}"),
            (b'q', 4) => format!("BLMPOP {seconds} 2 {key} {other} {from} COUNT {count}"),
            (b'q', 5) => format!("BRPOPLPUSH {key} {other} {seconds}"),
            (b'q', _) => format!("BLMOVE {key} {other} {from} {to} {seconds}"),
            (b'y', 0..4) => format!("BZPOPMIN {key} {seconds}"),
            (b'y', 4..6) => format!("BZPOPMAX {key} {other} {seconds}"),
            (b'y', _) => format!("BZMPOP {seconds} 2 {key} {other} MIN COUNT {count}"),
            _ => format!(
                "XREADGROUP GROUP workers c{consumer} COUNT {count} BLOCK {ms} STREAMS {key} >"
            ),
        })
    }

    fn job(&mut self) -> String {
        format!("j{}", self.padded_token(LONG_JOB_BYTES).escape_ascii())
    }
}
