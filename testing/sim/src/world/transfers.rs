//! Snapshots on their way to followers that are too far behind, as chains of events.
//!
//! A transfer has a connection of its own. It offers a file, sends it piece by piece from the
//! receiver's offset, and ends when the receiver has loaded, kept and installed it. A cut, the end
//! of a process or a fault breaks it at any step; the next one resumes there. A receiver that has
//! begun to load needs no connection. The `snapshot` crate chooses the file and the receiver's answer,
//! as on a server.

use group::{LoadedSnapshot, SnapshotLoader};
use raft::{EntryId, LogIndex, NodeId, SendSnapshot, Term};
use snapshot::{Answer, FileId, NoTransfer, Received, Receiver, SnapshotError, TransferSource};

use crate::judges::{Fact, Violation};
use crate::report::{FaultClass, TraceKind};
use crate::tape::{Site, SiteKind};
use crate::world::World;
use crate::world::queue::Event;
use crate::world::spill::Spilling;

/// How often a step of a transfer breaks it, in a million, where that fault is on.
const BREAKS_PPM: u64 = 100_000;

/// How long a sender waits in silence before it gives a transfer up.
const LOST_AFTER_US: u64 = 3_000_000;

/// A snapshot on its way.
pub(super) struct Transfer {
    from: usize,
    to: usize,
    /// The member on that machine.
    peer: NodeId,
    /// The runs of both processes: it ends with either.
    lives: (u32, u32),
    source: TransferSource,
    /// The last entry that the receiver had applied when the connection reached it.
    applied: LogIndex,
    stage: Stage,
}

/// The next step of a transfer.
enum Stage {
    /// The receiver answers the offer of a file.
    Offered { is_first: bool },
    /// The receiver takes the next piece.
    Sending(Box<Receiver>),
    /// All pieces have arrived: the receiver frees its keys.
    Whole(Received),
    /// The receiver loads the file.
    Loading(Received),
    /// The receiver replaces its state with the file's.
    Loaded(Box<LoadedSnapshot>),
    /// The sender learns how it ended.
    Ended(Outcome),
}

impl Stage {
    /// Returns true if the receiver's replica waits for the result of a load.
    fn is_installing(&self) -> bool {
        matches!(self, Stage::Loading(_) | Stage::Loaded(_))
    }
}

/// How a transfer ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Outcome {
    /// The receiver has the state, or a newer one.
    Installed,
    /// It is tried again later.
    Failed,
    /// The sender cannot read its file: another one has to be written.
    Unreadable,
}

impl World {
    /// A leader wants a follower to have a snapshot.
    pub(super) fn begin_transfer(&mut self, from: usize, request: SendSnapshot) {
        let Some(to) = self.node_of(request.to) else {
            return self.input(from, |replica, now| {
                replica
                    .at(now)
                    .group_mut()
                    .snapshot_sent(request.to, EntryId::ZERO, false)
            });
        };
        let lives = (self.nodes[from].life, self.nodes[to].life);
        let is_same = |transfer: &Transfer| (transfer.from, transfer.to) == (from, to);
        let mut under_way = self.transfers.iter().flatten();
        if under_way.any(|transfer| is_same(transfer) && transfer.lives == lives) {
            // The running transfer will report its outcome.
            return;
        }
        match self.choose_source(from, request.least) {
            Ok(mut source) => {
                let number = self.transfers.len() as u32;
                let last = last_of(&source.begin());
                self.note(0x300 | to as u64, last.index.0);
                self.transfers.push(Some(Transfer {
                    from,
                    to,
                    peer: request.to,
                    lives,
                    source,
                    applied: LogIndex(0),
                    stage: Stage::Offered { is_first: true },
                }));
                self.report.transfers += 1;
                self.transfer_later(number, 2 * self.swarm.latency_us);
                self.input(from, |replica, now| {
                    replica
                        .at(now)
                        .group_mut()
                        .snapshot_sending(request.to, last);
                });
            }
            Err(reason) => {
                let node = self.nodes[from].id;
                self.show(|| TraceKind::Ended {
                    node,
                    text: format!("no snapshot for {}: {reason}", request.to),
                });
                self.input(from, |replica, now| {
                    replica
                        .at(now)
                        .group_mut()
                        .snapshot_sent(request.to, EntryId::ZERO, false);
                });
            }
        }
    }

    /// Chooses the file that a node sends. If it has lost its snapshot, it writes another one.
    pub(super) fn choose_source(
        &mut self,
        node: usize,
        least: LogIndex,
    ) -> Result<TransferSource, String> {
        let place = &self.nodes[node];
        let is_damaged = place.is_damaged;
        let Some(process) = &place.process else {
            return Err("it does not run".to_owned());
        };
        let snapshots = &process.snapshots;
        let (directory, checked) = (&snapshots.directory, &snapshots.checked);
        let reason = match TransferSource::choose(directory, checked, least.0, &mut |_, _| true) {
            Ok(source) => return Ok(source),
            Err(NoTransfer::Failed(error)) => {
                self.crashed_in_file(node);
                return Err(error.to_string());
            }
            Err(NoTransfer::Lost(reason)) => reason,
        };
        if self.crashed_in_file(node) {
            return Err("the power failed".to_owned());
        }
        let is_unreadable = matches!(reason, Some(SnapshotError::Io { .. }));
        let reason = reason.map_or_else(
            || format!("none reaches {least}"),
            |error| error.to_string(),
        );
        if !is_unreadable && !is_damaged {
            self.fail(Violation {
                property: "snapshots",
                detail: format!("n{} cannot send a snapshot: {reason}", node + 1),
            });
        }
        self.take_another_snapshot(node);
        Err(reason)
    }

    /// Requests a new snapshot, because the node's newest file is unusable.
    fn take_another_snapshot(&mut self, node: usize) {
        let id = self.nodes[node].id;
        self.see(&Fact::SnapshotLost { node: id });
        self.input(node, |replica, now| {
            replica.at(now).group_mut().snapshot_lost();
            replica.at(now).group_mut().request_snapshot();
        });
    }

    fn transfer_later(&mut self, transfer: u32, after_us: u64) {
        self.queue
            .push(self.now_us + after_us, Event::Transfer { transfer });
    }

    /// A transfer takes its next step.
    pub(super) fn transfer_step(&mut self, number: u32) {
        let Some(mut transfer) = self.transfers[number as usize].take() else {
            return;
        };
        let (from, to) = (transfer.from, transfer.to);
        let is_installing = transfer.stage.is_installing();
        if self.process(from, transfer.lives.0).is_none() && !is_installing {
            return;
        }
        let paused_until_us = self.nodes[to].paused_until_us;
        if paused_until_us > self.now_us {
            self.queue
                .push(paused_until_us, Event::Transfer { transfer: number });
            self.transfers[number as usize] = Some(transfer);
            return;
        }
        if let Stage::Ended(outcome) = transfer.stage {
            return self.transfer_ended(&transfer, outcome);
        }
        let is_cut = self.network.is_cut(from, to) || self.network.is_cut(to, from);
        let is_cut = is_cut && !is_installing;
        let is_broken =
            is_cut || self.process(to, transfer.lives.1).is_none() || self.breaks_transfer(to);
        let wait_us = if is_broken {
            transfer.stage = Stage::Ended(Outcome::Failed);
            match is_cut {
                true => LOST_AFTER_US,
                false => self.swarm.latency_us,
            }
        } else {
            self.receiver_step(&mut transfer);
            let site = Site::new(SiteKind::Snapshot, 32 + to);
            let link_us = self.network.link(from, to).slow_us + 2 * self.swarm.latency_us;
            let jitter_us = self.tape.exponential_us(site, self.swarm.jitter_us.max(1));
            self.file_step_us(to) + link_us + jitter_us
        };
        if is_installing && matches!(transfer.stage, Stage::Ended(Outcome::Failed)) {
            self.install_failed(to, transfer.lives.1);
        }
        self.transfers[number as usize] = Some(transfer);
        self.transfer_later(number, wait_us);
    }

    fn install_failed(&mut self, node: usize, life: u32) {
        if self.process(node, life).is_some() {
            self.input(node, |replica, now| {
                replica.at(now).group_mut().install_failed()
            });
        }
    }

    fn breaks_transfer(&mut self, to: usize) -> bool {
        if self.is_healing || !self.swarm.is_on(FaultClass::FailedTransfer) {
            return false;
        }
        let site = Site::new(SiteKind::Snapshot, 64 + to);
        let breaks = self.tape.chance(site, BREAKS_PPM);
        if breaks {
            self.report.faults.add(FaultClass::FailedTransfer);
        }
        breaks
    }

    /// The receiver does what comes next.
    fn receiver_step(&mut self, transfer: &mut Transfer) {
        let stage = std::mem::replace(&mut transfer.stage, Stage::Ended(Outcome::Failed));
        let outcome = match stage {
            Stage::Offered { is_first } => self.answer_offer(transfer, is_first),
            Stage::Sending(receiver) => self.receive(transfer, receiver),
            Stage::Whole(received) => self.free_keys(transfer, received),
            Stage::Loading(received) => self.load_received(transfer, received),
            Stage::Loaded(loaded) => self.install(transfer.to, *loaded),
            Stage::Ended(_) => Ok(stage),
        };
        match outcome {
            Ok(stage) => transfer.stage = stage,
            Err(reason) => {
                self.crashed_in_file(transfer.to);
                let node = self.nodes[transfer.to].id;
                self.show(|| TraceKind::Ended {
                    node,
                    text: format!("did not take a snapshot: {reason}"),
                });
            }
        }
    }

    /// A file is offered: the receiver says whether it takes it. If it has a part of another one, the sender
    /// offers that, or the same again.
    fn answer_offer(&mut self, transfer: &mut Transfer, is_first: bool) -> Result<Stage, String> {
        let (from, to) = (transfer.from, transfer.to);
        if is_first {
            self.end_other_receptions(to);
        }
        let process = self.nodes[to].process.as_ref().ok_or("it does not run")?;
        if is_first {
            transfer.applied = process.replica.raft().applied_index();
        }
        let directory = &process.snapshots.directory;
        let offered = transfer.source.file().id();
        let answer = directory.answer_offer(offered, transfer.applied.0, is_first);
        match answer.map_err(|error| error.to_string())? {
            Answer::Unwanted => Ok(Stage::Ended(Outcome::Installed)),
            Answer::Take => match Receiver::begin(directory, offered) {
                Ok((receiver, _)) => Ok(Stage::Sending(Box::new(receiver))),
                Err(error) => Err(error.to_string()),
            },
            Answer::HasPart(part) => {
                // If it cannot be read, the newest file is offered again.
                if let Ok(true) = transfer.source.resume_with(part, &mut |_, _| true) {
                    let peer = transfer.peer;
                    self.input(from, |replica, now| {
                        replica
                            .at(now)
                            .group_mut()
                            .snapshot_sending(peer, last_of(&part));
                    });
                }
                Ok(Stage::Offered { is_first: false })
            }
        }
    }

    /// A node receives one snapshot at a time: the newest connection wins.
    fn end_other_receptions(&mut self, to: usize) {
        let mut installing_life = None;
        let others = self.transfers.iter_mut().flatten();
        for other in others.filter(|other| other.to == to) {
            let is_over = matches!(
                other.stage,
                Stage::Offered { is_first: true } | Stage::Ended(_)
            );
            if other.stage.is_installing() {
                installing_life = Some(other.lives.1);
            }
            if !is_over {
                other.stage = Stage::Ended(Outcome::Failed);
            }
        }
        if let Some(life) = installing_life {
            self.install_failed(to, life);
        }
    }

    /// The next piece arrives.
    fn receive(
        &mut self,
        transfer: &Transfer,
        mut receiver: Box<Receiver>,
    ) -> Result<Stage, String> {
        let offset = receiver.received_bytes();
        let chunk = transfer.source.file().read(offset, self.swarm.chunk_bytes);
        let Ok(chunk) = chunk else {
            return Ok(Stage::Ended(Outcome::Unreadable));
        };
        if chunk.is_empty() {
            let received = receiver.complete().map_err(|error| error.to_string())?;
            return Ok(Stage::Whole(received));
        }
        let taken = receiver.chunk(offset, &chunk);
        taken.map_err(|error| error.to_string())?;
        Ok(Stage::Sending(receiver))
    }

    /// The receiver frees its keys, unless it no longer needs the file.
    fn free_keys(&mut self, transfer: &Transfer, received: Received) -> Result<Stage, String> {
        let received = received.check_head::<SnapshotLoader>();
        let received = received.map_err(|error| error.to_string())?;
        let (last, mut is_needed) = (last_of(&transfer.source.file().id()), false);
        self.input(transfer.to, |replica, now| {
            is_needed = replica.begin_install(now, last).is_some();
        });
        if is_needed {
            return Ok(Stage::Loading(received));
        }
        received.discard();
        self.crashed_in_file(transfer.to);
        Ok(Stage::Ended(Outcome::Installed))
    }

    /// The file is loaded, and gets its name.
    fn load_received(&mut self, transfer: &Transfer, received: Received) -> Result<Stage, String> {
        self.arm_crash_in_snapshot(transfer.to);
        let spill = Spilling::spill_of(self.spilling(transfer.to));
        let begin = |meta: &_| SnapshotLoader::begin_with(meta, &spill);
        let loaded = received.load_with(begin, &mut |_, _| true);
        let (loaded, found) = loaded.map_err(|error| error.to_string())?;
        self.snapshot_is_durable(transfer.to, last_of(&found.id()), true);
        Ok(Stage::Loaded(Box::new(loaded)))
    }

    /// Replaces the receiver's state with the file's.
    fn install(&mut self, to: usize, loaded: LoadedSnapshot) -> Result<Stage, String> {
        let last = loaded.meta.last;
        if let Some(process) = &self.nodes[to].process {
            let (id, run) = (self.nodes[to].id, process.run.incarnation);
            self.excuses.note_snapshot(id, run, last.index.0);
        }
        let mut hash = None;
        self.input(to, |replica, now| {
            let before = replica.raft().applied_index();
            replica.install(now, loaded);
            let after = replica.raft().applied_index();
            hash = (after > before).then(|| replica.group().machine().state_hash());
        });
        self.remove_replaced_snapshots(to, last);
        let id = self.nodes[to].id;
        if let Some(hash) = hash {
            self.report.installs += 1;
            self.nodes[to].loaded_index = self.shadow.ledger().last();
            self.see(&Fact::State {
                node: id,
                index: last.index,
                hash,
            });
        }
        Ok(Stage::Ended(Outcome::Installed))
    }

    fn transfer_ended(&mut self, transfer: &Transfer, outcome: Outcome) {
        let last = last_of(&transfer.source.file().id());
        let (from, to) = (transfer.from, transfer.peer);
        let node = self.nodes[from].id;
        self.show(|| TraceKind::Persisted {
            node,
            text: format!("sending a snapshot to {last} to {to} ended: {outcome:?}"),
        });
        let is_installed = outcome == Outcome::Installed;
        if !is_installed {
            transfer.source.failed();
        }
        if outcome == Outcome::Unreadable {
            if self.crashed_in_file(from) {
                return;
            }
            self.take_another_snapshot(from);
        }
        self.input(from, |replica, now| {
            replica
                .at(now)
                .group_mut()
                .snapshot_sent(to, last, is_installed);
        });
    }

    /// Returns the bytes received by running transfers, as a measure of progress.
    pub(super) fn snapshot_bytes_arrived(&self) -> u64 {
        let under_way = self.transfers.iter().flatten();
        let bytes = under_way.map(|transfer| match &transfer.stage {
            Stage::Sending(receiver) => receiver.received_bytes(),
            Stage::Whole(_) | Stage::Loading(_) | Stage::Loaded(_) => {
                transfer.source.file().id().bytes
            }
            Stage::Offered { .. } | Stage::Ended(_) => 0,
        });
        bytes.sum()
    }
}

fn last_of(id: &FileId) -> EntryId {
    EntryId {
        term: Term(id.term),
        index: LogIndex(id.index),
    }
}
