//! Sends the steps of one link, and waits until each is committed.

use std::cell::{Cell, RefCell};
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, TryRecvError};
use std::time::Duration;

use gateway::{SourceWrites, Step, StepOutcome};
use kv::following::{Link, Phase, Progress, Source};
use mio::Waker;

/// The size at which a step is full. A larger one would hold up reads for long.
const STEP_BYTES_MAX: usize = 256 << 10;

/// The most units in a step.
const STEP_UNITS_MAX: usize = 2_000;

/// The pause before a step that has not reached the log is sent again.
const LOST_PAUSE: Duration = Duration::from_millis(50);

/// The reason why a link ends.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum End {
    /// The connection has failed. A new one may succeed.
    Down(String),
    /// The cluster cannot apply what the source has sent.
    Stopped(String),
    /// The source has changed in the log, or this node no longer leads.
    Replaced,
}

/// A thread's connection to the reactor.
pub(super) struct Channel {
    pub(super) steps: Sender<Arc<Step>>,
    pub(super) outcomes: Receiver<StepOutcome>,
    pub(super) waker: Arc<Waker>,
}

/// The sender of a link's steps.
pub(super) struct Steps {
    channel: Channel,
    source: usize,
    /// The id of this cluster.
    cluster: u64,
    entry_bytes_max: usize,
    /// The source's progress after the last step.
    progress: RefCell<Progress>,
    last_token: Cell<u64>,
    /// The version of the source's JSON module, if it has named one.
    pub(super) json_version: Cell<Option<u32>>,
}

/// The *units* of the next step. A unit is a command, a transaction or a piece of a key: it takes
/// effect whole. Each comes with the phase after it.
#[derive(Debug, Default)]
pub(super) struct Chunk {
    units: Vec<(SourceWrites, Phase)>,
    bytes: usize,
}

impl Steps {
    pub(super) fn new(
        channel: Channel,
        index: usize,
        source: &Source,
        replica: &replica::Replica,
        first_token: u64,
    ) -> Steps {
        Steps {
            channel,
            source: index,
            cluster: replica.config().cluster.0,
            entry_bytes_max: replica.group().affordable_write_bytes(),
            progress: RefCell::new(source.progress.clone()),
            last_token: Cell::new(first_token),
            json_version: Cell::new(None),
        }
    }

    /// Commits and empties a chunk.
    pub(super) fn commit(&self, chunk: &mut Chunk) -> Result<(), End> {
        self.commit_units(&std::mem::take(chunk).units)
    }

    /// Commits the units as one step. After a failure it tries their halves, because they may only
    /// be too much for one budget. So the link stops right before the unit that fails.
    fn commit_units(&self, units: &[(SourceWrites, Phase)]) -> Result<(), End> {
        let Some((_, phase)) = units.last() else {
            return Ok(());
        };
        let mut writes = SourceWrites::default();
        units.iter().for_each(|(unit, _)| writes.append(unit));
        match self.send(writes, *phase, Link::Up) {
            Err(End::Stopped(_)) if units.len() > 1 => {
                let (first, second) = units.split_at(units.len() / 2);
                self.commit_units(first)?;
                self.commit_units(second)
            }
            outcome => outcome,
        }
    }

    /// Commits a phase and a state of the link, unless the log has them already.
    pub(super) fn report(&self, phase: Phase, link: Link) -> Result<(), End> {
        match self.phase() == phase && self.progress.borrow().link == link {
            true => Ok(()),
            false => self.send(SourceWrites::default(), phase, link),
        }
    }

    /// Sends one step, and returns when it is committed and applied.
    pub(super) fn send(
        &self,
        mut writes: SourceWrites,
        phase: Phase,
        link: Link,
    ) -> Result<(), End> {
        writes.set_json_version(self.json_version.get());
        self.last_token.update(|token| token.wrapping_add(1));
        let step = Arc::new(Step {
            source: self.source,
            expected: self.progress.borrow().token,
            next: Progress {
                token: self.last_token.get(),
                cluster: self.cluster,
                phase,
                link,
            },
            writes,
        });
        loop {
            let sent = self.channel.steps.send(Arc::clone(&step));
            sent.map_err(|_| End::Replaced)?;
            // A reactor that cannot be woken finds the step at its next tick.
            let _ = self.channel.waker.wake();
            match self.channel.outcomes.recv() {
                Ok(StepOutcome::Applied(progress)) => {
                    self.progress.replace(progress);
                    return Ok(());
                }
                Ok(StepOutcome::Failed(reason)) => return Err(End::Stopped(reason)),
                Ok(StepOutcome::Lost) => std::thread::sleep(LOST_PAUSE),
                Ok(StepOutcome::Outdated) | Err(_) => return Err(End::Replaced),
            }
        }
    }

    /// Returns the phase after the last committed step.
    pub(super) fn phase(&self) -> Phase {
        self.progress.borrow().phase
    }

    /// Returns true if another cluster has made the last step: this one was restored from its data.
    pub(super) fn is_restored(&self) -> bool {
        ![0, self.cluster].contains(&self.progress.borrow().cluster)
    }

    /// Returns true if the reactor has ended the link.
    pub(super) fn is_replaced(&self) -> bool {
        self.channel.outcomes.try_recv() == Err(TryRecvError::Disconnected)
    }

    pub(super) fn is_full(&self, chunk: &Chunk) -> bool {
        chunk.bytes >= self.step_bytes() || chunk.units.len() >= STEP_UNITS_MAX
    }

    /// Returns the size at which a step, or a piece of a value, is full.
    pub(super) fn step_bytes(&self) -> usize {
        STEP_BYTES_MAX.min(self.entry_bytes_max / 4)
    }

    pub(super) fn entry_bytes_max(&self) -> usize {
        self.entry_bytes_max
    }
}

impl Chunk {
    pub(super) fn push(&mut self, writes: SourceWrites, phase: Phase) {
        self.bytes += writes.byte_count();
        self.units.push((writes, phase));
    }
}
