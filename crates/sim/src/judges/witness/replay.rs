//! Replays the log through the model, and compares every reply.

use std::collections::BTreeMap;

use raft::NodeId;

use crate::history::Reply;
use crate::judges::Violation;
use crate::judges::model::blocking::Blocking;
use crate::judges::witness::deliveries::Published;
use crate::judges::witness::keyspace::{Call, Clock, Expected, Keyspace, Kind, show};
use crate::judges::witness::ledger::{Entry, Record};
use crate::judges::witness::operations::{Asked, Moment, Told};
use crate::judges::witness::scans::Scans;
use crate::judges::witness::waits::Waits;
use crate::judges::witness::{WitnessStats, violation};

/// The result of the replay.
#[derive(Debug, Default)]
pub(super) struct Replayed<'a> {
    /// All messages.
    pub(super) published: Published<'a>,
    /// Records that no answered operation claims, and whether their watched keys were unchanged.
    pub(super) unwitnessed: BTreeMap<Moment, bool>,
    /// The clients that waited.
    pub(super) waits: Waits<'a>,
}

/// Replays all of the log. `asked` is in the order of the history.
pub(super) fn replay<'a>(
    asked: &[Asked<'a>],
    entries: &[Entry<'a>],
    skipped: &dyn Fn(NodeId, u64) -> bool,
    stats: &mut WitnessStats,
) -> Result<Replayed<'a>, Violation> {
    let mut placed: Vec<(Moment, &Asked<'_>)> = Vec::new();
    for this in asked {
        match this.moment {
            Some(moment) => placed.push((moment, this)),
            None if this.told() != Told::Nothing && !this.calls.is_empty() => {
                return Err(violation(
                    "witness",
                    format!("{this} was answered without a log position"),
                ));
            }
            None => {}
        }
    }
    placed.sort_unstable_by_key(|(moment, this)| (*moment, this.op));
    let mut replay = Replay {
        model: Keyspace::default(),
        scans: Scans::default(),
        is_in_script: false,
        placed: &placed,
        skipped,
        found: Replayed::default(),
        stats,
    };
    replay.reads_of_nothing()?;
    for (index, entry) in (1..).zip(entries) {
        replay.entry(index, entry)?;
    }
    match replay.placed.first() {
        Some((_, this)) => Err(violation(
            "acknowledged is present",
            format!("{this}, and the log ends with entry {}", entries.len()),
        )),
        None => Ok(replay.found),
    }
}

struct Replay<'a, 'b> {
    model: Keyspace,
    scans: Scans,
    /// The calls that are being run belong to one script, and share its version.
    is_in_script: bool,
    /// Operations whose moment is still to come, in order.
    placed: &'b [(Moment, &'b Asked<'a>)],
    /// Returns true if a node may have installed a snapshot instead of applying an entry.
    skipped: &'b dyn Fn(NodeId, u64) -> bool,
    found: Replayed<'a>,
    stats: &'b mut WitnessStats,
}

impl<'a, 'b> Replay<'a, 'b> {
    fn entry(&mut self, index: u64, entry: &Entry<'a>) -> Result<(), Violation> {
        self.model.begin_entry(index, entry.time_ms);
        self.found.waits.begin_entry(index, entry, &mut self.model);
        self.stats.replayed_entries += 1;
        let moment = |order, is_write| Moment {
            index,
            order,
            is_write,
        };
        for (order, record) in (0..).zip(&entry.records) {
            self.stats.replayed_records += 1;
            self.reads(moment(order, false), entry)?;
            self.write(moment(order, true), record, entry)?;
            self.found.waits.serve(&mut self.model);
            if let Some(other) = self.next(moment(order, true)) {
                return Err(violation(
                    "exactly once",
                    format!("another operation has the same place: {other}"),
                ));
            }
        }
        self.reads(moment(entry.records.len() as u32, false), entry)?;
        self.reads(moment(Moment::AFTER_ENTRY, false), entry)?;
        match self.placed.first() {
            Some((moment, this)) if moment.index <= index => Err(violation(
                "acknowledged is present",
                format!("{this}, and the entry has {} records", entry.records.len()),
            )),
            _ => Ok(()),
        }
    }

    /// Replays one record.
    fn write(
        &mut self,
        moment: Moment,
        record: &Record<'a>,
        entry: &Entry<'a>,
    ) -> Result<(), Violation> {
        self.is_in_script = record.script_turns.is_some();
        if self.is_in_script || record.note.is_some() {
            self.model.next_version();
        }
        if let Some(note) = &record.note {
            return self.found.waits.note(note, &mut self.model);
        }
        if record
            .script_turns
            .is_some_and(|turns| self.model.stops_script(turns))
        {
            return self.next(moment).map_or(Ok(()), |this| {
                Err(violation(
                    "script limit",
                    format!("{this} took more steps than it may, and was not stopped"),
                ))
            });
        }
        let holds = self.holds(record);
        if holds {
            self.found.published.note(record);
        }
        if let Some(this) = self.next(moment) {
            is_gateway(this, entry)?;
            if record.blocking().is_some() && this.told() == Told::Replies(&[Reply::Null]) {
                return Err(violation(
                    "no early time-out",
                    format!("{this} did not wait"),
                ));
            }
            return self.record(record, this, holds);
        }
        self.found.unwitnessed.insert(moment, holds);
        for call in record.calls.iter().filter(|_| holds) {
            let Some(expected) = self.run(call, Clock::Log, None) else {
                return Err(unknown_command(call, &format!("in entry {}", moment.index)));
            };
            if let Expected::Exactly(reply) = expected
                && let Some((command, gateway)) = record.blocking().zip(entry.gateway)
            {
                self.found
                    .waits
                    .begin(moment, gateway, call, command, reply, &self.model);
            }
        }
        Ok(())
    }

    fn run(&mut self, call: &Call<'_>, clock: Clock, told: Option<&Reply>) -> Option<Expected> {
        match self.is_in_script {
            true => self.model.run_in_script(call, clock, told),
            false => self.model.run(call, clock, told),
        }
    }

    /// The next operation, if it stands at this moment.
    fn next(&mut self, moment: Moment) -> Option<&'b Asked<'a>> {
        let placed = self.placed;
        let ((first, this), rest) = placed.split_first()?;
        (*first == moment).then(|| {
            self.placed = rest;
            *this
        })
    }

    /// Reads by nodes that had applied nothing yet.
    fn reads_of_nothing(&mut self) -> Result<(), Violation> {
        let start = Moment {
            index: 0,
            order: Moment::AFTER_ENTRY,
            is_write: false,
        };
        while let Some(this) = self.next(start) {
            if let Told::Replies(replies) = this.told() {
                self.compare(this, replies, Clock::Node)?;
            }
        }
        Ok(())
    }

    /// The reads at a moment, and the replies to clients that waited until then.
    fn reads(&mut self, moment: Moment, entry: &Entry<'_>) -> Result<(), Violation> {
        let clock = match moment.order {
            Moment::AFTER_ENTRY => Clock::Node,
            _ => Clock::Log,
        };
        while let Some(this) = self.next(moment) {
            if clock == Clock::Log {
                is_gateway(this, entry)?;
            }
            // The log lacks the watches of a read-only transaction, so an abort cannot be judged.
            match this.told() {
                Told::Replies([reply, ..]) if this.is_write => {
                    let began = self.found.waits.answered(this, reply, self.skipped)?;
                    self.found.unwitnessed.remove(&began);
                    self.stats.compared_replies += 1;
                }
                Told::Replies(replies) => self.compare(this, replies, clock)?,
                Told::Aborted | Told::Nothing => {}
            }
        }
        Ok(())
    }

    /// Checks a record against its operation.
    fn record(
        &mut self,
        record: &Record<'_>,
        this: &Asked<'_>,
        holds: bool,
    ) -> Result<(), Violation> {
        let mut logged = record.calls.iter();
        let is_same = this.writes().all(|call| logged.next() == Some(call));
        if !is_same || logged.next().is_some() {
            let calls: Vec<String> = record.calls.iter().map(Call::to_string).collect();
            return Err(violation(
                "acknowledged is present",
                format!("{this}, and there the log has: {}", calls.join("; ")),
            ));
        }
        self.watched(record, this, holds)?;
        match this.told() {
            Told::Replies(replies) => self.compare(this, replies, Clock::Log),
            Told::Aborted | Told::Nothing => Ok(()),
        }
    }

    /// Checks that a transaction was right to run or abort.
    fn watched(&self, record: &Record<'_>, this: &Asked<'_>, holds: bool) -> Result<(), Violation> {
        let wrong = |what: &str| Err(violation("wrong watch", format!("{this} {what}")));
        let logged = record.watches.as_deref().unwrap_or_default();
        for watch in &this.watches {
            if !logged
                .iter()
                .any(|(db, key, _)| (*db, *key) == (watch.db, watch.key))
            {
                return wrong("watched a key, and the log does not know of it");
            }
            let found = self.model.value_of(watch.db, watch.key);
            if holds && found != watch.value {
                let show = |value: Option<&[u8]>| {
                    value.map_or("nothing".to_owned(), |value| {
                        value.escape_ascii().to_string()
                    })
                };
                return wrong(&format!(
                    "took place although {} held {} when it was read and holds {} now",
                    watch.key.escape_ascii(),
                    show(watch.value),
                    show(found)
                ));
            }
        }
        match (this.told(), holds) {
            (Told::Replies(_), false) => wrong("was answered although a watched key had changed"),
            (Told::Aborted, true) => wrong("was given up although no watched key had changed"),
            _ => Ok(()),
        }
    }

    /// Returns true if the watched keys of a record have the versions that WATCH saw.
    fn holds(&self, record: &Record<'_>) -> bool {
        let mut watches = record.watches.iter().flatten();
        watches.all(|(db, key, version)| self.model.version(*db, key) == *version)
    }

    fn compare(
        &mut self,
        this: &Asked<'_>,
        replies: &[Reply],
        clock: Clock,
    ) -> Result<(), Violation> {
        if this.calls.len() != replies.len() {
            return Err(violation(
                "wrong reply",
                format!(
                    "{this} was answered with {} replies: {replies:?}",
                    replies.len()
                ),
            ));
        }
        for (call, reply) in this.calls.iter().zip(replies) {
            let Some(expected) = self.run(call, clock, Some(reply)) else {
                return Err(unknown_command(call, &format!("of {this}")));
            };
            if !expected.admits(reply) {
                let property = match call.kind {
                    Kind::Read => "wrong read",
                    _ => "wrong reply",
                };
                return Err(violation(
                    property,
                    format!(
                        "{this}: {call} was told {}, by the log it is {expected}",
                        show(reply)
                    ),
                ));
            }
            if let Some(member) = self.scans.missed(call, reply, &self.model) {
                let member = member.escape_ascii();
                return Err(violation(
                    "complete scan",
                    format!("{this} ends a scan that has missed {member}"),
                ));
            }
            self.stats.compared_replies += 1;
        }
        Ok(())
    }
}

impl<'a> Record<'a> {
    /// Returns its command if that may wait. Nothing waits in a transaction or a script.
    fn blocking(&self) -> Option<Blocking<'a>> {
        match (&self.calls[..], &self.watches, self.script_turns) {
            ([call], None, None) => Blocking::new(call.name, &call.args),
            _ => None,
        }
    }
}

/// Only the gateway that made a batch produces its replies.
fn is_gateway(this: &Asked<'_>, entry: &Entry<'_>) -> Result<(), Violation> {
    match entry.gateway {
        Some(gateway) if gateway.0 == this.operation.node => Ok(()),
        Some(gateway) => Err(violation(
            "gateway",
            format!("{this}, but that entry is a batch of {gateway}"),
        )),
        None => Err(violation(
            "acknowledged is present",
            format!("{this}, but that entry is no batch that takes effect"),
        )),
    }
}

fn unknown_command(call: &Call<'_>, place: &str) -> Violation {
    violation(
        "model",
        format!("the model does not know the command {call} {place}"),
    )
}
