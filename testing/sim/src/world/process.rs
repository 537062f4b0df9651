//! The life of a node's process: start, ticks, turns, disk work and death.
//!
//! The reactor and the disk thread of the server are two chains of events here. The disk takes all
//! writes that wait at once (group commit), works for a while, and reports; a crash in between finds
//! them written and not synced.

use group::{Disconnect, DrainTimes, Held, PeerMessage, Write, storage};
use raft::{NodeId, WriteId};
use replica::{Output, Replica};
use vfs::Crash;
use wal::{Preparation, Record, RecordKind, Space, WalError};

use crate::judges::{Fact, View, Violation};
use crate::report::TraceKind;
use crate::tape::{Site, SiteKind};
use crate::world::World;
use crate::world::node::{Down, Found, GROUP, Process, StartFailure, UnderWay};
use crate::world::queue::Event;
use crate::world::repairs::STOP_REASON;

/// The interval at which a replica checks its own invariants. A lost wake-up or a wrong count outlasts it.
const TURNS_PER_CHECK: u64 = 16;

/// The most missed ticks that one turn makes up for, as on the server.
const TICKS_PER_TURN_MAX: u64 = 2;

/// How long a node that was asked to stop may take.
const STOP_TIMEOUT_US: u64 = 2_000_000;

/// Every second process drains before it stops or is removed.
pub(super) const DRAIN_TIMES: DrainTimes = DrainTimes {
    notice_us: STOP_TIMEOUT_US / 4,
    closing_us: STOP_TIMEOUT_US / 4,
    held: Held::Pipelines,
};

/// A seal ends with the first carries in the next page.
const SEAL_BYTES_MAX: u64 = 4096 + 512;

/// How often a full disk is asked whether it has space again.
const SPACE_POLL_US: u64 = 250_000;

impl World {
    /// Returns the node's process if it is still in this life.
    pub(super) fn process(&mut self, node: usize, life: u32) -> Option<&mut Process> {
        let node = &mut self.nodes[node];
        if node.life == life {
            node.process.as_mut()
        } else {
            None
        }
    }

    /// Gives a running process an input and schedules the end of its turn.
    pub(super) fn input(&mut self, node: usize, act: impl FnOnce(&mut Replica, group::Now)) {
        let now = self.nodes[node].clock.at(self.now_us);
        let Some(process) = &mut self.nodes[node].process else {
            return;
        };
        act(&mut process.replica, process.early_now.unwrap_or(now));
        if process.turn_scheduled {
            return;
        }
        let wait_us = process.early_now.map_or(self.swarm.turn_us, |_| 0);
        if self.swarm.turn_us == 0 && process.early_now.is_none() {
            self.turn(node);
        } else {
            process.turn_scheduled = true;
            let life = self.nodes[node].life;
            self.queue
                .push(self.now_us + wait_us, Event::Turn { node, life });
        }
    }

    pub(super) fn end_turn(&mut self, node: usize, life: u32) {
        if let Some(process) = self.process(node, life) {
            process.turn_scheduled = false;
            self.turn(node);
        }
    }

    /// Queues the turn that the replica needs at a time of its own choice.
    fn schedule_deadline(&mut self, node: usize, life: u32) {
        let (clock, now_us) = (self.nodes[node].clock, self.now_us);
        let Some(process) = self.process(node, life) else {
            return;
        };
        if let Some(due_us) = process.replica.group().next_message_us()
            && process.deadline_us.replace(due_us) != Some(due_us)
        {
            let wait_us = clock.true_us(due_us.saturating_sub(clock.at(now_us).mono_us));
            self.queue
                .push(now_us + wait_us + 1, Event::Deadline { node, life });
        }
    }

    /// Makes a turn. A paused process makes it at its next tick instead.
    pub(super) fn deadline_passes(&mut self, node: usize, life: u32) {
        if self.process(node, life).is_some() && self.nodes[node].is_awake(self.now_us) {
            self.input(node, |_, _| {});
        }
    }

    pub(super) fn start(&mut self, node: usize, life: u32) {
        let place = &self.nodes[node];
        let runs = place.process.is_some() || place.asking.is_some();
        if place.life != life || runs || place.down != Down::Restarts {
            return;
        }
        match self.must_ask(node) {
            true => self.begin_to_ask(node),
            false => self.start_process(node),
        }
    }

    /// Starts a process from its node's disk.
    pub(super) fn start_process(&mut self, node: usize) {
        let now_us = self.now_us;
        let place = &mut self.nodes[node];
        place.life += 1;
        place.crash_at_output = None;
        place.sessions.clear();
        let started = place.start(&self.swarm, now_us, &mut self.tape);
        // A start that heals may cut the seal, even if it then fails. The judges check what it keeps.
        if matches!(
            started,
            Ok(Found {
                is_healed: true,
                ..
            }) | Err(StartFailure::Disk(_))
        ) {
            place.proven_end = None;
        }
        match started {
            Ok(_) if place.is_forgotten() => {
                // The node restarted on an old copy so often, unseen by peers, that it looks like a
                // later run. The guarantee does not cover this.
                place.process = None;
                place.vfs.crash(Crash::Process);
                place.down = Down::Refused;
            }
            Ok(found) => {
                place.down = Down::No;
                let is_full = place.has_full_spill_disk;
                self.keep_spill_disk_full(node, is_full);
                self.started(node, &found);
            }
            Err(StartFailure::Disk(text)) => self.start_failed(node, &text),
            Err(StartFailure::Refused(_)) if place.is_retired => place.down = Down::Removed,
            Err(StartFailure::Refused(text)) => self.cover_or_refuse(node, text),
        }
    }

    /// Handles a disk's failure during a start.
    pub(super) fn start_failed(&mut self, node: usize, text: &str) {
        let place = &self.nodes[node];
        let id = place.id;
        let how = match place.is_damaged && place.vfs.halted_in().is_some() {
            true => self.power_failure(node),
            false => Crash::Process,
        };
        self.nodes[node].crash_disk(how);
        self.show(|| TraceKind::Ended {
            node: id,
            text: format!("did not start: {text}"),
        });
        self.restart_later(node);
    }

    fn started(&mut self, node: usize, found: &Found) {
        let Some(process) = &self.nodes[node].process else {
            return;
        };
        let (id, life) = (self.nodes[node].id, self.nodes[node].life);
        let incarnation = process.run.incarnation;
        let (end, place) = (process.wal.position(), &self.nodes[node]);
        if let Some(proven) = place.proven_end.filter(|it| end < *it)
            && place.wrong_directory.is_none()
        {
            let detail = format!("{id} cut its damaged log at {end:?}, but had synced {proven:?}");
            let property = "wal_recovery";
            return self.fail(Violation { property, detail });
        }
        if self.nodes[node].receipt.is_none() {
            self.excuses.note_start_without_receipt(id, incarnation);
        }
        if let Some(last) = found.snapshot {
            self.excuses.note_snapshot(id, incarnation, last.index.0);
        }
        let view = View::of(&process.replica);
        self.see(&Fact::Started {
            node: id,
            incarnation,
            recovered: &found.records,
            snapshot: found.snapshot,
            view,
        });
        let place = &self.nodes[node];
        // An old or foreign disk has lost more than its damaged bytes.
        if found.is_healed && place.rolled_back.is_none() && place.wrong_directory.is_none() {
            self.report.healed_starts += 1;
            self.see(&Fact::Healed { node: id });
        }
        if let Some((index, hash)) = found.state {
            self.see(&Fact::State {
                node: id,
                index,
                hash,
            });
        }
        self.show(|| TraceKind::Started {
            node: id,
            incarnation,
        });
        self.schedule_tick(node, life);
        for peer in 0..self.nodes.len() {
            if peer != node {
                self.connect_later(node, peer);
            }
        }
    }

    /// Handles a node's refusal to run on its data. That is right if the disk was damaged, and a
    /// bug if not.
    pub(super) fn refused(&mut self, node: usize, text: String) {
        let place = &mut self.nodes[node];
        place.down = Down::Refused;
        let (id, is_damaged) = (
            place.id,
            place.is_damaged || place.wrong_directory.is_some(),
        );
        self.see(&Fact::Refused {
            node: id,
            reason: &text,
        });
        if !is_damaged {
            self.fail(Violation {
                property: "recovery",
                detail: format!("{id} refuses to start on a disk that was never damaged: {text}"),
            });
        }
        self.show(|| TraceKind::Ended {
            node: id,
            text: format!("refused: {text}"),
        });
    }

    /// Starts a node that has marked its data directory as one of a removed node: it must refuse.
    pub(super) fn start_removed(&mut self, node: usize) {
        let now_us = self.now_us;
        let place = &mut self.nodes[node];
        match place.start(&self.swarm, now_us, &mut self.tape) {
            Err(_) => place.vfs.crash(Crash::Process),
            Ok(_) => {
                place.process = None;
                let detail = format!("n{} was removed, and starts again", node + 1);
                let property = "removal_committed";
                self.fail(Violation { property, detail });
            }
        }
    }

    pub(super) fn schedule_tick(&mut self, node: usize, life: u32) {
        let clock = self.nodes[node].clock;
        let local_us = clock.at(self.now_us).mono_us;
        let Some(process) = &mut self.nodes[node].process else {
            return;
        };
        let wait_us = clock.true_us(process.next_tick_us.saturating_sub(local_us));
        process.tick_due_us = self.now_us + wait_us.max(1);
        self.queue
            .push(process.tick_due_us, Event::Tick { node, life });
    }

    pub(super) fn tick(&mut self, node: usize, life: u32) {
        let paused_until_us = self.nodes[node].paused_until_us;
        let local_us = self.nodes[node].clock.at(self.now_us).mono_us;
        let (tick_us, now_us) = (self.swarm.tick_ms * 1000, self.now_us);
        let Some(process) = self.process(node, life) else {
            return;
        };
        if process.tick_due_us != now_us {
            return;
        }
        if paused_until_us > now_us {
            process.tick_due_us = paused_until_us;
            self.queue.push(paused_until_us, Event::Tick { node, life });
            return;
        }
        let Some(late_us) = local_us.checked_sub(process.next_tick_us) else {
            self.schedule_tick(node, life);
            return;
        };
        let late = late_us / tick_us;
        process.next_tick_us = match late < TICKS_PER_TURN_MAX {
            true => process.next_tick_us + (late + 1) * tick_us,
            false => local_us + tick_us,
        };
        let stops_at_us = process.stops_at_us;
        self.note_reach(node);
        let ticks = (late + 1).min(TICKS_PER_TURN_MAX);
        let memory = self.memory_sample(node);
        self.input(node, |replica, now| {
            if let Some(memory) = memory {
                replica.sample_memory(now, || memory);
            }
            for _ in 0..ticks {
                replica.tick(now);
            }
        });
        self.count_paused_apply(node);
        let done = self.tick_repair(node, life);
        if let Err(error) = done.and_then(|()| self.seal_if_idle(node, life, local_us)) {
            return self.disk_failed(node, &error);
        }
        if let Some(stops_at_us) = stops_at_us {
            self.stop_if_finished(node, stops_at_us);
        }
        self.schedule_tick(node, life);
    }

    /// Lets an idle disk seal its log. Damage may then strike the sector of the last record too.
    fn seal_if_idle(&mut self, node: usize, life: u32, local_us: u64) -> Result<(), WalError> {
        let is_hung = self.nodes[node].hung_until_us > self.now_us;
        let is_idle = |it: &&mut Process| it.writes.is_empty() && it.under_way.is_none();
        let Some(process) = self.process(node, life).filter(is_idle) else {
            return Ok(());
        };
        let (segment, end) = process.wal.position();
        if !is_hung {
            (process.wal).seal_if_idle(std::time::Duration::from_micros(local_us))?;
        }
        if process.wal.position() != (segment, end) {
            let sector_end = end.next_multiple_of(vfs::SECTOR_BYTES as u64);
            // A further seal may end too early to prove the whole sector in which the first one ends.
            if !process.is_sealed {
                process.synced = vec![(segment, sector_end), process.wal.position()];
            }
            (process.is_sealed, process.is_to_prepare) = (true, true);
            let (last_segment, last_end) = process.wal.position();
            self.nodes[node].seal_bytes += match last_segment == segment {
                true => last_end - end,
                false => SEAL_BYTES_MAX,
            };
        }
        Ok(())
    }

    /// Asks a node to stop.
    pub(super) fn begin_stop(&mut self, node: usize) {
        if let Some(process) = &mut self.nodes[node].process {
            process.stops_at_us = Some(self.now_us + STOP_TIMEOUT_US);
            self.input(node, |replica, now| replica.begin_shutdown(now));
        }
    }

    fn stop_if_finished(&mut self, node: usize, stops_at_us: u64) {
        let is_finished = self.nodes[node]
            .process
            .as_ref()
            .is_some_and(|process| process.replica.shutdown_finished());
        if is_finished || self.now_us >= stops_at_us {
            let place = &mut self.nodes[node];
            place.seal_bytes += SEAL_BYTES_MAX;
            if place.hung_until_us <= self.now_us
                && let Some(Err(error)) = place.process.as_mut().map(|it| it.wal.seal())
            {
                return self.disk_failed(node, &error);
            }
            self.crash(node, Crash::Process, "stopped");
            self.restart_later(node);
        }
    }

    /// Ends a node's turn and carries out its outputs.
    fn turn(&mut self, node: usize) {
        let now = self.nodes[node].clock.at(self.now_us);
        let Some(process) = &mut self.nodes[node].process else {
            return;
        };
        process.early_now = None;
        let mut output = std::mem::take(&mut process.output);
        self.with_spill_files(node, |it| it.replica.drain(now, &mut output));
        let Some(process) = &mut self.nodes[node].process else {
            return;
        };
        process.turn_count += 1;
        if process.turn_count.is_multiple_of(TURNS_PER_CHECK) && output.fatal.is_none() {
            process.replica.check_invariants();
        }
        let has_work = process.replica.has_work();
        if self.nodes[node].wrong_directory.is_none() {
            self.outcomes.see(self.nodes[node].id, &output.applied);
        }
        output.applied.clear();
        if let Some(refused) = output.outdated.take() {
            return self.turned_away(node, &refused.text);
        }
        if let Some(reason) = output.fatal.take() {
            self.gave_up(node, &reason);
            return;
        }
        let life = self.nodes[node].life;
        self.watch_uploader(node);
        self.carry_out(node, &mut output);
        if self.nodes[node].life != life {
            return;
        }
        let Some(process) = &mut self.nodes[node].process else {
            return;
        };
        let requests = std::mem::take(&mut output.archive);
        let links = std::mem::take(&mut output.links);
        process.output = output;
        if has_work && !process.turn_scheduled {
            process.turn_scheduled = true;
            self.queue.push(self.now_us + 1, Event::Turn { node, life });
        }
        self.schedule_deadline(node, life);
        self.stepped(node);
        self.send_to_shards(node, links);
        for request in requests {
            self.send_to_store(node, request);
        }
        self.end_or_go_on(node);
    }

    /// Ends the process of a node that has rejoined or was removed. Otherwise gives its disk the turn's work.
    fn end_or_go_on(&mut self, node: usize) {
        let process = self.nodes[node].process.as_ref();
        if let Some(rejoin) = process.and_then(|it| it.replica.rejoin().cloned()) {
            self.start_member(node, NodeId(rejoin.node), rejoin.members);
        } else if process.is_some_and(|it| it.membership.is_removed) {
            self.retire(node, "removed, by its own log");
        } else {
            self.wake_disk(node);
        }
    }

    /// Handles a replica's fatal error. This is legitimate only if its disk lost durable data, or if it
    /// freed its keys for a load that failed.
    fn gave_up(&mut self, node: usize, reason: &str) {
        self.crash(node, Crash::Process, reason);
        match reason == group::KEYS_LOST || reason.starts_with(STOP_REASON) {
            true => self.restart_later(node),
            false => self.refused(node, reason.to_owned()),
        }
    }

    fn carry_out(&mut self, node: usize, output: &mut Output) {
        let id = self.nodes[node].id;
        self.nodes[node].store_receipt(None);
        let membership = output.membership.take();
        if let Some(membership) = &membership {
            self.on_membership(node, membership);
        }
        for write in output.writes.drain(..) {
            if self.crashes_here(node) {
                return;
            }
            if write.records.iter().any(|it| it.kind == RecordKind::Entry) {
                self.show_clocks();
            }
            self.see(&Fact::Handed {
                node: id,
                write: &write,
            });
            self.archive_handed(node, &write);
            self.note(write.id.0, write.records.len() as u64);
            self.note_conf(node, &write);
            if let Some(process) = &mut self.nodes[node].process {
                process.snapshots.note_write(&write);
                process.writes.push_back(write);
            }
        }
        if let Some(process) = &mut self.nodes[node].process {
            process.reads.append(&mut output.entry_reads);
        }
        for (to, message) in output.messages.drain(..) {
            if self.crashes_here(node) {
                return;
            }
            self.send(node, to, message);
        }
        if let Some(snapshot) = output.snapshot.take() {
            self.begin_snapshot(node, snapshot);
        }
        let life = self.nodes[node].life;
        for job in output.searches.drain(..) {
            self.begin_search_job(node, life, job);
        }
        self.carry_out_for_clients(node, output);
        let life = self.nodes[node].life;
        for request in output.send_snapshots.drain(..) {
            if self.nodes[node].life == life {
                self.queue.push(
                    self.now_us,
                    Event::SendSnapshot {
                        node,
                        life,
                        request,
                    },
                );
            }
        }
    }

    /// Counts down to a crash that was planned for a boundary between two outputs.
    fn crashes_here(&mut self, node: usize) -> bool {
        match &mut self.nodes[node].crash_at_output {
            None => false,
            Some(0) => {
                // Losing the unsynced log but not the receipt tests both at once.
                let receipt = self.nodes[node].receipt.take();
                self.crash(node, Crash::LoseUnsynced, "killed between two outputs");
                self.nodes[node].receipt = receipt;
                self.restart_later(node);
                true
            }
            Some(left) => {
                *left -= 1;
                false
            }
        }
    }

    fn send(&mut self, from: usize, to: NodeId, message: PeerMessage) {
        let id = self.nodes[from].id;
        self.see(&Fact::Sent {
            from: id,
            to,
            message: &message,
        });
        if let Some(to) = self.node_of(to) {
            self.post(from, to, message);
        }
    }

    /// Tells the disk that there is something to do.
    pub(super) fn wake_disk(&mut self, node: usize) {
        let life = self.nodes[node].life;
        let hung_until_us = self.nodes[node].hung_until_us;
        let Some(process) = &mut self.nodes[node].process else {
            return;
        };
        let has_work = !process.writes.is_empty() || !process.reads.is_empty();
        let is_wanted = has_work || process.disk_is_low;
        if !is_wanted || process.disk_scheduled || process.under_way.is_some() {
            return;
        }
        process.disk_scheduled = true;
        let wait_us = match process.disk_is_low || process.is_held {
            true => SPACE_POLL_US,
            false => 0,
        };
        let at_us = (self.now_us + wait_us).max(hung_until_us);
        self.queue.push(at_us, Event::DiskStart { node, life });
    }

    /// Starts all pending writes.
    pub(super) fn disk_starts(&mut self, node: usize, life: u32) {
        let resumes_us = self.nodes[node]
            .hung_until_us
            .max(self.nodes[node].paused_until_us);
        if resumes_us > self.now_us {
            self.queue.push(resumes_us, Event::DiskStart { node, life });
            return;
        }
        let slow_us = self.nodes[node].slow_disk_us;
        let Some(process) = self.process(node, life) else {
            return;
        };
        if !process.disk_scheduled {
            return;
        }
        process.disk_scheduled = false;
        let (mut last, mut sync) = (None, false);
        let is_full = match append_all(process, &mut last, &mut sync) {
            Ok(is_full) => is_full,
            Err(error) => return self.disk_failed(node, &error),
        };
        process.is_held = is_full;
        process.is_to_prepare |= process.disk_is_low;
        process.under_way = Some(UnderWay { last, sync });
        let site = Site::new(SiteKind::DiskDelay, node);
        let jitter_us = match self.swarm.disk_jitter_us {
            0 => 0,
            mean => self.tape.exponential_us(site, mean),
        };
        let sync_us = u64::from(sync) * self.nodes[node].slow_sync_us;
        let takes_us = self.swarm.disk_us + jitter_us + slow_us + sync_us;
        self.queue
            .push(self.now_us + takes_us, Event::DiskEnd { node, life });
    }

    /// Completes the disk's current work.
    pub(super) fn disk_ends(&mut self, node: usize, life: u32) {
        let resumes_us = self.nodes[node]
            .hung_until_us
            .max(self.nodes[node].paused_until_us);
        if resumes_us > self.now_us {
            self.queue.push(resumes_us, Event::DiskEnd { node, life });
            return;
        }
        let Some(process) = self.process(node, life) else {
            return;
        };
        let Some(under_way) = process.under_way.take() else {
            return;
        };
        if under_way.sync
            && let Err(error) = process.wal.sync()
        {
            return self.disk_failed(node, &error);
        }
        let end = process.wal.position();
        if under_way.sync && process.synced.last() != Some(&end) {
            if process.synced.len() == 2 {
                process.synced.remove(0);
            }
            process.synced.push(end);
        }
        if let Some(write) = under_way.last {
            self.persisted(node, write);
        }
        if let Err(error) = self.read_back(node, life) {
            return self.disk_failed(node, &error);
        }
        if let Err(error) = self.prepare(node, life) {
            return self.disk_failed(node, &error);
        }
        self.wake_disk(node);
    }

    fn persisted(&mut self, node: usize, write: WriteId) {
        let id = self.nodes[node].id;
        self.see(&Fact::Persisted { node: id, write });
        self.show(|| TraceKind::Persisted {
            node: id,
            text: format!("write {}", write.0),
        });
        self.input(node, |replica, now| replica.persisted(now, write));
    }

    fn read_back(&mut self, node: usize, life: u32) -> Result<(), WalError> {
        let Some(process) = self.process(node, life) else {
            return Ok(());
        };
        for read in std::mem::take(&mut process.reads) {
            let Some(process) = self.process(node, life) else {
                return Ok(());
            };
            let (first, last) = (read.first.0, read.last.0);
            let records = (process.wal).read_or_repair(GROUP, first, last, read.bytes_max)?;
            let entries: Result<Vec<_>, _> = records.into_iter().map(storage::entry).collect();
            match entries {
                Ok(entries) => self.input(node, |replica, now| {
                    replica
                        .at(now)
                        .group_mut()
                        .entries_read(read.request, entries);
                }),
                Err(error) => self.gave_up(node, &error.to_string()),
            }
        }
        self.poll_repair(node, life)
    }

    /// Prepares space for future writes, and reports a full disk.
    fn prepare(&mut self, node: usize, life: u32) -> Result<(), WalError> {
        let Some(process) = self.process(node, life) else {
            return Ok(());
        };
        let mut is_low = process.is_held;
        while process.is_to_prepare {
            match process.wal.prepare_next()? {
                Preparation::More => {}
                Preparation::Done => process.is_to_prepare = false,
                Preparation::NoSpace => {
                    process.is_to_prepare = false;
                    is_low = true;
                }
            }
        }
        // A step in spare time. On a full disk there is nothing else to do.
        while process.wal.remove_obsolete()? && is_low {}
        is_low |= process.wal.space() == Space::Low;
        let room = if process.is_held {
            0
        } else {
            process.wal.room_for_entries()
        };
        process.replica.group_mut().set_disk_room(room);
        if is_low != process.disk_is_low {
            process.disk_is_low = is_low;
            self.archive_disk_changed(node);
            self.input(node, |replica, now| {
                replica.at(now).group_mut().set_disk_full(is_low)
            });
        }
        Ok(())
    }

    /// A failed write or sync is final: the process ends without another word.
    fn disk_failed(&mut self, node: usize, error: &WalError) {
        if let WalError::OutOfOrder { .. } = error {
            self.fail(Violation {
                property: "log_order",
                detail: format!("n{}: {error}", node + 1),
            });
        }
        let place = &self.nodes[node];
        let is_planned_halt = place.vfs.halted_in().is_some();
        let how = match is_planned_halt {
            true => self.power_failure(node),
            false => Crash::Process,
        };
        self.crash(node, how, &error.to_string());
        self.restart_later(node);
    }

    /// Ends a process.
    pub(super) fn crash(&mut self, node: usize, how: Crash, why: &str) {
        let place = &mut self.nodes[node];
        if place.asking.take().is_some() {
            place.life += 1;
            place.crash_disk(how);
            return;
        }
        if place.process.take().is_none() {
            return;
        }
        place.life += 1;
        place.crash_disk(how);
        place.down = Down::Restarts;
        place.paused_until_us = 0;
        let id = place.id;
        self.see(&Fact::Ended { node: id });
        self.show(|| TraceKind::Ended {
            node: id,
            text: format!("{why} ({how:?})"),
        });
        self.note(node as u64, how as u64);
        self.drop_clients_of(node);
        self.forget_asked(node);
        for peer in 0..self.nodes.len() {
            if peer != node {
                self.break_connection(node, peer, Disconnect::Reset);
            }
        }
    }

    /// Starts a node again after a while.
    pub(super) fn restart_later(&mut self, node: usize) {
        let site = Site::new(SiteKind::Process, node);
        let wait_us = match self.is_healing {
            true => 0,
            false => self.tape.exponential_us(site, self.swarm.restart_us),
        };
        let place = &self.nodes[node];
        if place.down == Down::Restarts {
            let life = place.life;
            self.queue
                .push(self.now_us + 10_000 + wait_us, Event::Start { node, life });
        }
    }
}

/// Appends pending writes while there is space. Returns true if any are held back for lack of
/// space.
fn append_all(
    process: &mut Process,
    last: &mut Option<WriteId>,
    sync: &mut bool,
) -> Result<bool, WalError> {
    let all: Vec<Record> = process
        .writes
        .iter()
        .flat_map(|write: &Write| write.records.iter().cloned())
        .collect();
    process.is_to_prepare |= !all.is_empty();
    process.is_sealed &= all.is_empty();
    match process.wal.append(&all) {
        Ok(()) => {
            *sync = process.writes.iter().any(|write| write.sync);
            *last = process.writes.back().map(|write| write.id);
            process.writes.clear();
            return Ok(false);
        }
        Err(WalError::Full) => {}
        Err(error) => return Err(error),
    }
    while let Some(write) = process.writes.front() {
        match process.wal.append(&write.records) {
            Ok(()) => {
                *last = Some(write.id);
                *sync |= write.sync;
                process.writes.pop_front();
            }
            Err(WalError::Full) => return Ok(true),
            Err(error) => return Err(error),
        }
    }
    Ok(false)
}
