//! Spilling: its options in a run, the threads that read and write the spill files, and their faults.
//!
//! Each process draws whether it spills nothing, some or all of its data. So the judges that compare replicas also
//! compare cold data with resident data. A stall and a snapshot's read meet damage, but take no time.

mod demands;
mod disk;

use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::Arc;

use group::ClusterSetting;
use kv::{Spill, SpillDisk, SpillState};
use vfs::Crash;

use self::disk::Disk;
use crate::judges::Violation;
use crate::profile::Profile;
use crate::report::FaultClass;
use crate::tape::{Site, SiteKind, Tape};
use crate::world::World;
use crate::world::node::Process;
use crate::world::queue::Event;
use crate::world::swarm::Swarm;

/// The first site of the options. Those below belong to the nodes.
const OPTIONS_SITE: usize = 64;

/// The site of the changes of the setting.
const SWITCH_SITE: usize = 63;

/// The time of one call after which the server ends itself.
const PATIENCE_US: u64 = 15_000_000;

/// The time after which a thread looks again at a disk that hangs or has refused a write.
const POLL_US: u64 = 100_000;

/// More reads than the data of any run can need at a time.
const READS_MAX: usize = 20_000;

/// The mean time of a call on a slow disk.
const SLOW_US: u64 = 100_000;

/// The options of a run that spills.
#[derive(Clone, Copy, Debug)]
pub(super) struct SpillOptions {
    /// The value of `spill` in the nodes' configuration.
    pub(super) is_on: bool,
    /// The chance that it becomes `no`, in a million for each round of the nemesis.
    off_ppm: u64,
    /// The mean time of a read or write.
    call_us: u64,
}

/// The bales and the files of one process.
pub(super) struct Spilling {
    spill: Arc<Spill>,
    disk: Arc<Disk>,
    /// The data that fits into its memory. At `None` all does, and at 0 it also has no cache.
    pub(super) resident_bytes_max: Option<u64>,
}

/// Returns true if a run spills.
pub(super) fn is_drawn(profile: Profile, tape: &mut Tape) -> bool {
    match profile {
        Profile::Default | Profile::Shards => {
            tape.chance(Site::new(SiteKind::Spill, OPTIONS_SITE), 150_000)
        }
        _ => false,
    }
}

impl Swarm {
    /// Draws the options and the faults of a run that spills.
    pub(super) fn draw_spilling(&mut self, tape: &mut Tape) {
        let mut index = OPTIONS_SITE;
        let mut pick = |choices: &[u64]| {
            index += 1;
            choices[tape.below(Site::new(SiteKind::Spill, index), choices.len() as u64) as usize]
        };
        self.spill = Some(SpillOptions {
            is_on: true,
            off_ppm: pick(&[0, 0, 50_000]),
            call_us: pick(&[50, 1_000, 5_000]),
        });
        let classes = FaultClass::ALL.iter().filter(|it| it.is_of_spill());
        for &class in classes.chain(&[FaultClass::MemoryShort]) {
            let rate = &mut self.rates[class as usize];
            *rate = pick(&[0, 0, 10_000, 40_000]).max(*rate);
        }
    }
}

impl Spilling {
    /// Draws the memory of a new process, if the run spills.
    pub(super) fn draw(node: usize, swarm: &Swarm, tape: &mut Tape) -> Option<Spilling> {
        swarm.spill?;
        let (end_bytes, resident_bytes_max) = match tape.below(Site::new(SiteKind::Spill, node), 8)
        {
            _ if swarm.is_deployed() => (256, swarm.memory_bytes),
            0..4 => (0, Some(0)),
            4 => (64, Some(4 << 10)),
            5 => (256, Some(12 << 10)),
            6 => (0, None),
            _ => (256 << 10, None),
        };
        let disk = Arc::new(Disk::default());
        disk.state().is_memory_short = resident_bytes_max.is_some();
        Some(Spilling {
            spill: Spill::with_ends(Some(disk.clone()), end_bytes),
            disk,
            resident_bytes_max,
        })
    }

    /// Returns the spill of a process. It has no disk unless the run spills.
    pub(super) fn spill_of(spilling: Option<&Spilling>) -> Arc<Spill> {
        spilling.map_or_else(Spill::in_memory, |it| Arc::clone(&it.spill))
    }
}

/// Returns the settings of the cluster in the configuration of a process.
pub(super) fn cluster_settings(
    swarm: &Swarm,
    lease: Option<&ClusterSetting>,
) -> Vec<ClusterSetting> {
    let word = swarm.spill.map(|it| if it.is_on { "yes" } else { "no" });
    let spill = word.map(|it| ClusterSetting::parse("spill", it).expect("a choice"));
    lease.cloned().into_iter().chain(spill).collect()
}

impl Process {
    /// Gives the replica its configured settings of the cluster.
    pub(super) fn configure_cluster(&mut self, swarm: &Swarm) {
        (self.replica).gateway.duties.configured.values =
            cluster_settings(swarm, self.lease.as_ref());
    }
}

impl World {
    pub(super) fn spilling(&self, node: usize) -> Option<&Spilling> {
        self.nodes[node].process.as_ref()?.spilling.as_ref()
    }

    /// Perhaps turns `spill` off, or on again.
    pub(super) fn switch_spilling(&mut self) {
        let Some(options) = self.swarm.spill.filter(|_| !self.swarm.is_deployed()) else {
            return;
        };
        let ppm = options.off_ppm * if options.is_on { 1 } else { 4 };
        if self
            .tape
            .chance(Site::new(SiteKind::Spill, SWITCH_SITE), ppm)
        {
            self.configure_spilling(!options.is_on);
        }
    }

    fn configure_spilling(&mut self, is_on: bool) {
        self.phase(if is_on { "spill yes" } else { "spill no" });
        self.swarm.spill.iter_mut().for_each(|it| it.is_on = is_on);
        for process in self.nodes.iter_mut().flat_map(|it| &mut it.process) {
            process.configure_cluster(&self.swarm);
        }
    }

    pub(super) fn inject_in_spill(&mut self, class: FaultClass) {
        let (node, choice) = (self.pick_node(class), self.below(class, 1 << 30));
        let is_final = class == FaultClass::SpillHung && choice % 8 == 7;
        let lasts_us =
            self.lasts_us(class, 200_000, 1_500_000) + u64::from(is_final) * 2 * PATIENCE_US;
        let Some(Spilling { disk, .. }) = self.spilling(node) else {
            return;
        };
        match class {
            FaultClass::SpillBitFlip => disk.state().flip(choice),
            _ => disk.state().fault = Some((class, self.now_us + lasts_us)),
        }
        self.struck(class, &[node], || match class {
            FaultClass::SpillBitFlip => String::new(),
            _ => format!("for {lasts_us} us"),
        });
    }

    /// Fills a machine's spill disk in a way that no healing and no restart ends, or frees it.
    pub(super) fn keep_spill_disk_full(&mut self, node: usize, is_full: bool) {
        self.nodes[node].has_full_spill_disk = is_full;
        self.spilling(node)
            .inspect(|it| it.disk.state().stays_full = is_full);
    }

    /// Returns true if a node's spill disk takes no writes now.
    pub(super) fn has_bad_spill_disk(&self, node: usize) -> bool {
        let faults = [
            FaultClass::SpillFull,
            FaultClass::SpillFailing,
            FaultClass::SpillHung,
        ];
        self.spilling(node)
            .is_some_and(|it| faults.iter().any(|fault| it.disk.state().suffers(*fault)))
    }

    pub(super) fn heal_spill(&self, node: usize) {
        self.spilling(node).inspect(|it| it.disk.state().heal());
    }

    /// Runs work of a process that may use its spill files. Returns `None` if the process has ended.
    ///
    /// A node must stop if and only if its disk has failed a read.
    pub(super) fn with_spill_files<T>(
        &mut self,
        node: usize,
        work: impl FnOnce(&mut Process) -> T,
    ) -> Option<T> {
        let process = self.nodes[node].process.as_mut()?;
        let Some(disk) = process.spilling.as_ref().map(|it| Arc::clone(&it.disk)) else {
            return Some(work(process));
        };
        disk.state().now_us = self.now_us;
        disk.state().shows_damage = true;
        let outcome = catch_unwind(AssertUnwindSafe(|| work(process)));
        let mut state = disk.state();
        state.shows_damage = false;
        let ending = (state.has_failed_read, state.stop_reason.take());
        drop(state);
        match &ending {
            (false, None) => {
                self.begin_spill_calls(node, &disk);
                return Some(outcome.unwrap_or_else(|panic| resume_unwind(panic)));
            }
            (true, Some(_)) => {}
            (true, None) => self.fail(Violation {
                property: "spill damage",
                detail: format!("n{} has used a damaged block", node + 1),
            }),
            (false, Some(reason)) => self.fail(Violation {
                property: "spill pages",
                detail: format!("n{} has a sound disk, but {reason}", node + 1),
            }),
        }
        self.stop_for_spill(node, &ending.1.unwrap_or_default());
        None
    }

    fn stop_for_spill(&mut self, node: usize, reason: &str) {
        self.report.spill.stops += 1;
        self.crash(node, Crash::Process, reason);
        self.restart_later(node);
    }

    /// Queues the ends of the calls that a node has asked for.
    fn begin_spill_calls(&mut self, node: usize, disk: &Disk) {
        let (mut state, life) = (disk.state(), self.nodes[node].life);
        let mean_us = match state.suffers(FaultClass::SpillSlow) {
            true => SLOW_US,
            false => self.swarm.spill.map_or(0, |it| it.call_us),
        };
        let mut queue = |is_write, least_us| {
            let takes_us = self
                .tape
                .exponential_us(Site::new(SiteKind::Spill, node), mean_us);
            let event = Event::Spill {
                node,
                life,
                is_write,
            };
            self.queue.push(self.now_us + least_us + takes_us, event);
        };
        for _ in 0..std::mem::take(&mut state.new_read_count) {
            state.reads_us.push_back(self.now_us);
            queue(false, 1);
        }
        if state.write_us.is_none() && std::mem::take(&mut state.wants_writer) {
            state.write_us = Some(self.now_us);
            queue(
                true,
                if state.write_state.takes_writes() {
                    1
                } else {
                    POLL_US
                },
            );
        }
        if state.reads_us.len() > READS_MAX {
            self.fail(Violation {
                property: "spill reads",
                detail: format!("n{} asks for reads without end", node + 1),
            });
        }
    }

    /// Ends a read or a write, unless the disk hangs or the process is paused.
    pub(super) fn end_spill_call(&mut self, node: usize, life: u32, is_write: bool) {
        let Some(spilling) = self
            .spilling(node)
            .filter(|_| self.nodes[node].life == life)
        else {
            return;
        };
        let (spill, disk) = (Arc::clone(&spilling.spill), Arc::clone(&spilling.disk));
        disk.state().now_us = self.now_us;
        let (health, is_awake) = (disk.health(), self.nodes[node].is_awake(self.now_us));
        let is_hung = disk.state().suffers(FaultClass::SpillHung);
        if is_awake && is_hung && health.read_wait_us.max(health.write_wait_us) >= PATIENCE_US {
            self.stop_for_spill(node, "its spill disk hangs");
        } else if is_hung || !is_awake {
            self.queue.push(
                self.now_us + POLL_US,
                Event::Spill {
                    node,
                    life,
                    is_write,
                },
            );
        } else if is_write {
            self.report.spill.writes += u64::from(spill.write_next());
            let mut state = disk.state();
            state.write_us = None;
            match spill.has_excess() {
                true => state.wants_writer = true,
                false => state.write_state = SpillState::Ok,
            }
            drop(state);
            self.begin_spill_calls(node, &disk);
        } else {
            self.report.spill.reads += 1;
            disk.state().reads_us.pop_front();
            self.with_spill_files(node, |_| spill.read_next());
            if std::mem::take(&mut disk.state().wants_turn) {
                self.input(node, |_, _| {});
            }
        }
    }
}
