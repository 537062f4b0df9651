//! One question to several shards or nodes. Links may lose it, so it is repeated until each has answered.

use std::collections::BTreeMap;

/// The interval of questions to a target that is past its deadline.
const LATE_REPEAT_US: u64 = 500_000;

/// The targets whose answers are missing. Each has the time of its next question, and a deadline from its first.
#[derive(Clone, Debug)]
pub(crate) struct Round<T, const REPEAT_US: u64, const WAIT_US: u64>(
    BTreeMap<T, (u64, Option<u64>)>,
);

impl<T, const REPEAT_US: u64, const WAIT_US: u64> Default for Round<T, REPEAT_US, WAIT_US> {
    fn default() -> Self {
        Round(BTreeMap::new())
    }
}

impl<T: Clone + Ord, const REPEAT_US: u64, const WAIT_US: u64> Round<T, REPEAT_US, WAIT_US> {
    /// Makes the question due for some targets at a time, unless it is under way to them or due earlier.
    pub(crate) fn add(&mut self, targets: impl IntoIterator<Item = T>, at_us: u64) {
        for target in targets {
            if let (ask_us, None) = self.0.entry(target).or_insert((at_us, None)) {
                *ask_us = at_us.min(*ask_us);
            }
        }
    }

    /// Notes an answer. Returns false if it was not missing.
    pub(crate) fn remove(&mut self, target: &T) -> bool {
        self.0.remove(target).is_some()
    }

    pub(crate) fn retain(&mut self, keeps: impl Fn(&T) -> bool) {
        self.0.retain(|target, _| keeps(target));
    }

    /// Calls `send` for each question that is due, with true if it is a repetition.
    pub(crate) fn ask(&mut self, now_us: u64, mut send: impl FnMut(&T, bool)) {
        for (target, (ask_us, deadline_us)) in self.0.iter_mut().filter(|it| now_us >= it.1.0) {
            send(target, deadline_us.is_some());
            let is_late = now_us >= *deadline_us.get_or_insert(now_us + WAIT_US);
            *ask_us = now_us + if is_late { LATE_REPEAT_US } else { REPEAT_US };
        }
    }

    pub(crate) fn stop_asking(&mut self) {
        self.0.values_mut().for_each(|it| it.0 = u64::MAX);
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn missing(&self) -> impl Iterator<Item = &T> {
        self.0.keys()
    }

    /// Returns a target that is past its deadline.
    pub(crate) fn late(&self, now_us: u64) -> Option<&T> {
        let is_late = |end_us| now_us >= end_us;
        (self.0.iter()).find_map(|(target, it)| it.1.is_some_and(is_late).then_some(target))
    }

    /// Returns true if a target was asked, and still has time.
    pub(crate) fn is_awaited(&self, now_us: u64) -> bool {
        self.0.values().any(|it| it.1 > Some(now_us))
    }

    /// Returns the time of the next question.
    pub(crate) fn next_us(&self) -> Option<u64> {
        self.0.values().map(|it| it.0).min()
    }
}
