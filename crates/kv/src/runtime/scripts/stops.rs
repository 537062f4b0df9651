//! The scripts that a limit has stopped lately. Only monitoring reads them.
//!
//! An application repeats a stopped script, and each call meets the same data. So one script can
//! block a job queue for good, and the operator needs its name.

use crate::runtime::budget::Limit;
use crate::syntax::parse_integer;

/// The number of scripts that a store remembers.
const SCRIPTS_MAX: usize = 8;

/// The bytes of a key that are remembered.
const KEY_BYTES_MAX: usize = 128;

/// A script or function that a limit has stopped.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct StoppedScript {
    /// The script's digest, or the function's name.
    pub name: Vec<u8>,
    pub is_function: bool,
    /// The beginning of the first key of the last stopped call.
    pub first_key: Option<Vec<u8>>,
    pub database: u8,
    /// The name of the limit, which is that of its setting if it has one.
    pub limit: &'static str,
    /// The number of stops since the script was last forgotten.
    pub count: u64,
    /// The log's time at the last stop.
    pub time_ms: u64,
    /// The entry of that stop. A read has none.
    pub index: Option<u64>,
    /// True once the script has completed more often than it was stopped. One completion proves
    /// nothing, because BullMQ answers each stop by calling the same script to fail the job.
    pub has_recovered: bool,
    /// The stops that no completion has matched yet.
    unmatched_count: u64,
    /// True after a stop that followed a recovery. Only time ends that trouble, because a script
    /// that fails for some of its arguments would otherwise hardly ever be seen.
    has_relapsed: bool,
}

impl StoppedScript {
    /// A script is forgotten after this time without a stop.
    pub const KEPT_MS: u64 = 600_000;
}

/// A call of a script that has ended.
#[derive(Clone, Copy, Debug)]
pub(crate) struct EndedCall<'a> {
    pub(super) name: &'a [u8],
    pub(super) is_function: bool,
    /// The whole request, such as `EVALSHA sha1 numkeys key`.
    pub(super) args: &'a [&'a [u8]],
    pub(super) database: u8,
    pub(super) time_ms: u64,
    pub(super) index: Option<u64>,
}

impl EndedCall<'_> {
    fn first_key(&self) -> Option<&[u8]> {
        let [_, _, count, key, ..] = self.args else {
            return None;
        };
        (parse_integer(count)? > 0).then(|| &key[..key.len().min(KEY_BYTES_MAX)])
    }
}

/// The stopped scripts. The last one has the latest stop.
#[derive(Debug, Default)]
pub(crate) struct Stops(Vec<StoppedScript>);

impl Stops {
    /// Returns the scripts that are not forgotten at the log's time `now_ms`, latest first.
    pub(crate) fn recent(&self, now_ms: u64) -> impl Iterator<Item = &StoppedScript> {
        let scripts = self.0.iter().rev();
        scripts.filter(move |it| now_ms < it.time_ms + StoppedScript::KEPT_MS)
    }

    #[cold]
    pub(crate) fn note_stop(&mut self, call: &EndedCall<'_>, limit: Limit) {
        self.forget_old(call.time_ms);
        let place = self.0.iter().position(|it| it.name == call.name);
        let earlier = place.map(|place| self.0.remove(place));
        if self.0.len() == SCRIPTS_MAX {
            self.0.remove(0);
        }
        self.0.push(StoppedScript {
            name: call.name.to_vec(),
            is_function: call.is_function,
            first_key: call.first_key().map(<[u8]>::to_vec),
            database: call.database,
            limit: limit.name(),
            count: earlier.as_ref().map_or(0, |it| it.count) + 1,
            time_ms: call.time_ms,
            index: call.index,
            has_recovered: false,
            unmatched_count: earlier.as_ref().map_or(0, |it| it.unmatched_count) + 1,
            has_relapsed: earlier.is_some_and(|it| it.has_recovered || it.has_relapsed),
        });
    }

    /// Notes a call that has run to its end. Only one with the same first key shows a recovery,
    /// because all queues of a library share their scripts.
    #[inline]
    pub(crate) fn note_completion(&mut self, call: &EndedCall<'_>) {
        self.forget_old(call.time_ms);
        for script in self.0.iter_mut().filter(|it| it.name == call.name) {
            if script.database == call.database && script.first_key.as_deref() == call.first_key() {
                script.has_recovered = script.unmatched_count == 0 && !script.has_relapsed;
                script.unmatched_count = script.unmatched_count.saturating_sub(1);
            }
        }
    }

    #[inline]
    fn forget_old(&mut self, now_ms: u64) {
        (self.0).retain(|it| now_ms < it.time_ms + StoppedScript::KEPT_MS);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Notes a stop or a completion, and returns the counts of the scripts that then fail.
    fn end(stops: &mut Stops, (name, key): (&str, &str), time_ms: u64, is_stop: bool) -> Vec<u64> {
        let call = EndedCall {
            name: name.as_bytes(),
            is_function: true,
            args: &[b"FCALL", name.as_bytes(), b"1", key.as_bytes()],
            database: 0,
            time_ms,
            index: None,
        };
        match is_stop {
            true => stops.note_stop(&call, Limit::CommandSteps(1)),
            false => stops.note_completion(&call),
        }
        let failing = stops.recent(time_ms).filter(|it| !it.has_recovered);
        failing.map(|it| it.count).collect()
    }

    #[test]
    fn more_successes_than_stops_with_the_same_key_end_the_trouble() {
        let (stops, call) = (&mut Stops::default(), ("finish", "mail"));
        for count in 1..4 {
            assert_eq!(end(stops, call, 0, true), [count]);
            assert_eq!(end(stops, call, 0, false), [count]);
        }
        assert_eq!(end(stops, ("finish", "video"), 0, false), [3]);
        assert_eq!(end(stops, ("add", "mail"), 0, false), [3]);
        assert!(end(stops, call, 0, false).is_empty());
    }

    #[test]
    fn a_script_that_fails_now_and_then_stays_listed() {
        let (stops, call) = (&mut Stops::default(), ("finish", "mail"));
        for is_stop in [true, false, false, true, false, false] {
            end(stops, call, 0, is_stop);
        }
        assert_eq!(end(stops, call, StoppedScript::KEPT_MS - 1, false), [2]);
        assert!(end(stops, call, StoppedScript::KEPT_MS, false).is_empty());
    }

    #[test]
    fn few_scripts_are_kept_and_none_for_long() {
        let stops = &mut Stops::default();
        for number in 0..100 {
            end(stops, (&number.to_string(), &"k".repeat(999)), 0, true);
        }
        let kept = Vec::from_iter(stops.recent(StoppedScript::KEPT_MS - 1));
        assert_eq!((kept.len(), &kept[0].name[..]), (SCRIPTS_MAX, &b"99"[..]));
        assert_eq!(kept[0].first_key, Some(vec![b'k'; KEY_BYTES_MAX]));
        assert_eq!(stops.recent(StoppedScript::KEPT_MS).count(), 0);
        assert_eq!(end(stops, ("99", "k"), StoppedScript::KEPT_MS, true), [1]);
    }
}
