//! Damage that a running node finds in its log, and the judge of its repair.
//!
//! The atlas limits lasting damage to a minority. Beyond that, bits flip on all running nodes, and flip
//! back when their process ends. Such a node counts as intact, so the judges excuse nothing that an
//! interrupted repair loses.

use std::path::PathBuf;

use vfs::{Crash, MemVfs};
use wal::{Wal, WalError};

use crate::judges::Violation;
use crate::report::FaultClass;
use crate::world::World;
use crate::world::nemesis::segment_files;
use crate::world::node::{GROUP, Process};

/// The beginning of the reasons for which a repairing node stops.
pub(super) const STOP_REASON: &str = "the log is damaged";

/// The class whose site makes this module's choices.
const CLASS: FaultClass = FaultClass::BitFlip;

/// The most repairs after which a process may go on. No run lasts an hour.
const REPAIRS_MAX: u64 = 3;

/// The longest time for which a repair may wait for others, beside the archive's lag.
const PATIENCE_US: u64 = 5_000_000;

/// The ticks that a node gets for a step that is due.
const LATE_TICKS_MAX: u32 = 3;

/// The time for a repair on a healed node. A failed snapshot is retried within a minute.
const REPAIR_US_MAX: u64 = 90_000_000;

/// Steps of deletion at each tick of a repair. They free about one segment.
const REMOVALS_PER_TICK: usize = 8;

/// The damage and the repairs of one process.
#[derive(Default)]
pub(super) struct Repairs {
    flips: Vec<Flip>,
    /// The time of the next pass of the scrub. Only damage schedules one.
    scrub_at_us: Option<u64>,
    /// The node's time when it last found damage.
    found_us: u64,
    /// The segment that was being written then.
    found_segment: u64,
    /// The ticks since a step became due.
    late_ticks: u32,
}

/// A flipped bit. Dropping it restores the bit.
struct Flip {
    vfs: MemVfs,
    path: PathBuf,
    offset: u64,
}

impl Drop for Flip {
    fn drop(&mut self) {
        // A repair may have deleted the file.
        let _ = self.vfs.flip_bit(&self.path, self.offset, 0);
    }
}

impl World {
    /// Returns true if a running process has had bits flipped. They end with it, but would stay in a copy of its disk.
    pub(super) fn has_passing_flips(&self) -> bool {
        let mut processes = self.nodes.iter().filter_map(|it| it.process.as_ref());
        processes.any(|it| !it.repairs.flips.is_empty())
    }

    /// Flips a synced bit in the log of each running node that counts as intact.
    pub(super) fn flip_bits_everywhere(&mut self) {
        for node in 0..self.nodes.len() {
            let place = &self.nodes[node];
            let is_intact = !place.is_damaged && place.wrong_directory.is_none();
            let process = place.process.as_ref().filter(|_| is_intact);
            let Some(&(segment, end)) = process.and_then(|it| it.synced.last()) else {
                continue;
            };
            let vfs = place.vfs.clone();
            let mut files = segment_files(&vfs);
            files.retain(|(number, _)| *number <= segment);
            if files.is_empty() {
                continue;
            }
            let (_, path) = files.swap_remove(self.below(CLASS, files.len()));
            let offset = self.below(CLASS, end as usize) as u64;
            if vfs.flip_bit(&path, offset, 0).is_err() {
                continue;
            }
            self.struck(CLASS, &[node], || {
                format!("{} at {offset}, while the process lives", path.display())
            });
            if let Some(process) = &mut self.nodes[node].process {
                process.repairs.flips.push(Flip { vfs, path, offset });
            }
            self.scrub_later(node);
        }
    }

    /// Schedules the scrub that finds new damage, unless a read finds it first.
    pub(super) fn scrub_later(&mut self, node: usize) {
        let at_us = self.now_us + self.lasts_us(CLASS, 0, 2_000_000);
        if let Some(process) = &mut self.nodes[node].process {
            process.repairs.scrub_at_us.get_or_insert(at_us);
        }
    }

    /// Does the disk thread's part of a repair at a tick, and judges the replica's part.
    pub(super) fn tick_repair(&mut self, node: usize, life: u32) -> Result<(), WalError> {
        let (now_us, place) = (self.now_us, &self.nodes[node]);
        let (local_us, is_hung) = (place.clock.at(now_us).mono_us, place.hung_until_us > now_us);
        let Some(process) = self.process(node, life) else {
            return Ok(());
        };
        match overdue_step(process, local_us) {
            None => process.repairs.late_ticks = 0,
            Some(_) if process.repairs.late_ticks < LATE_TICKS_MAX => {
                process.repairs.late_ticks += 1;
            }
            Some(step) => {
                self.fail_repair(node, &step);
                return Ok(());
            }
        }
        if is_hung {
            return Ok(());
        }
        let due = (process.repairs.scrub_at_us).take_if(|at_us| *at_us <= now_us);
        if due.is_some() {
            scrub(&mut process.wal).or_else(|error| process.wal.begin_repair(error))?;
        }
        if process.replica.group().log_repair().cause.is_some() {
            for _ in 0..REMOVALS_PER_TICK {
                process.wal.remove_obsolete()?;
            }
        }
        let segment = process.wal.position().0;
        let polled = self.poll_repair(node, life);
        let has_left = (self.process(node, life)).is_some_and(|it| it.wal.position().0 > segment);
        self.nodes[node].left_segment_count += u64::from(has_left || polled.is_err());
        polled
    }

    /// Tells the replica how its log's repair stands.
    pub(super) fn poll_repair(&mut self, node: usize, life: u32) -> Result<(), WalError> {
        let local_us = self.nodes[node].clock.at(self.now_us).mono_us;
        let Some(process) = self.process(node, life) else {
            return Ok(());
        };
        let (segment, _) = process.wal.position();
        let Some(state) = process.wal.poll_repair(GROUP)? else {
            return Ok(());
        };
        process.is_to_prepare = true;
        let is_new = state.damage_count > process.replica.group().log_repair().damage_count;
        if is_new {
            (process.repairs.found_us, process.repairs.found_segment) = (local_us, segment);
        }
        let given_up = process.repairs.found_segment;
        let vfs = self.nodes[node].vfs.clone();
        if state.cause.is_none() {
            self.report.log_repairs += 1;
            if let Some((kept, _)) = segment_files(&vfs).first().filter(|it| it.0 <= given_up) {
                self.fail_repair(node, &format!("keeps segment {kept} after its repair"));
            }
        }
        let may_crash = !self.is_healing && self.swarm.is_on(FaultClass::CrashInDisk);
        if is_new && may_crash && self.below(CLASS, 2) == 1 {
            vfs.halt_at_operation(vfs.operations() + 1 + self.below(CLASS, 40) as u64);
            self.struck(FaultClass::CrashInDisk, &[node], || "in a repair".into());
        }
        self.input(node, |replica, now| {
            replica.at(now).group_mut().log_repair_changed(state)
        });
        Ok(())
    }

    /// Restores the flipped bits. A process that would stop after its repair restarts now.
    pub(super) fn heal_flips(&mut self) {
        for node in 0..self.nodes.len() {
            if let Some(process) = &mut self.nodes[node].process {
                process.repairs.flips.clear();
                if process.replica.group().log_repair().damage_count > REPAIRS_MAX {
                    self.kill(node, Crash::Process);
                }
            }
        }
    }

    /// Demands that these nodes complete their repairs.
    pub(super) fn demand_repairs(&mut self, core: &[usize]) {
        self.demand(REPAIR_US_MAX, |world| {
            core.iter().find_map(|&node| {
                let state = world.nodes[node]
                    .process
                    .as_ref()?
                    .replica
                    .group()
                    .log_repair();
                (state.cause.is_some()).then(|| format!("n{} still repairs: {state:?}", node + 1))
            })
        });
    }

    fn fail_repair(&mut self, node: usize, what: &str) {
        self.fail(Violation {
            property: "log_repair",
            detail: format!("n{} {what}", node + 1),
        });
    }
}

fn scrub(wal: &mut Wal) -> Result<(), WalError> {
    while !wal.scrub_next(u64::MAX)?.is_pass_complete {}
    Ok(())
}

/// Describes a step of a repair that nothing keeps the node from.
fn overdue_step(process: &Process, local_us: u64) -> Option<String> {
    let replica = &process.replica;
    let (state, raft) = (replica.group().log_repair(), replica.raft());
    if state.cause.is_none() {
        let count = state.damage_count;
        return (count > REPAIRS_MAX).then(|| format!("goes on after {count} repairs"));
    }
    if state.unreadable > raft.applied_index().0 {
        let index = state.unreadable;
        return Some(format!("goes on, but can never apply entry {index}"));
    }
    let lag_us = replica.config().archive.map_or(0, |it| it.lag_ms * 1000);
    let due = match local_us >= process.repairs.found_us + PATIENCE_US + lag_us {
        true => state.last,
        false => state.unreadable.min(state.last),
    };
    let (due, base) = (due.min(raft.durable().0), raft.base().index.0);
    (base < due && base < replica.metrics().snapshot_index)
        .then(|| format!("keeps damaged segments from entry {base} on, which a snapshot covers"))
}
