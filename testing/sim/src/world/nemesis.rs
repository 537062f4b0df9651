//! Fault injection. The nemesis periodically visits each enabled fault class. The tape decides
//! whether a fault strikes, where, and for how long.
//!
//! An *atlas* limits damage to durable data, so that a quorum keeps every committed entry. In
//! [`Profile::Ruin`], detectable damage may strike any node; nodes must then stop and never lie.
//! Damage lies before the second-to-last sync, because a loss at the log's end looks like a write
//! that never arrived. The last sync of an idle log is its seal, so damage reaches all its records.

use std::path::{Path, PathBuf};

use group::Disconnect;
use snapshot::format::FINISHED_SUFFIX;
use vfs::{Crash, Fault, MemVfs, OperationKind, SECTOR_BYTES, Vfs};

use crate::judges::Fact;
use crate::profile::Profile;
use crate::report::{FaultClass, TraceKind};
use crate::tape::{Site, SiteKind};
use crate::world::World;
use crate::world::memory::SPARE_BYTES;
use crate::world::node::{DATA_DIR, Down};
use crate::world::operator::Request;
use crate::world::queue::Event;
use crate::world::swarm::NEMESIS_PERIOD_US;

/// The action that ends a lasting fault.
#[derive(Clone, Debug)]
pub(super) enum Undo {
    /// These links get through again.
    Uncut {
        links: Vec<(usize, usize)>,
        since_us: u64,
    },
    /// A link is as fast as the others.
    Speed(usize, usize),
    /// A paused process goes on.
    Resume(usize),
    /// A disk is as fast as ever.
    FastDisk(usize),
    /// A disk has room.
    Room(usize),
    /// A node has free memory.
    FreeMemory(usize),
    /// A clock goes on.
    Thaw(usize),
    /// A clock that has jumped is put right.
    Jump { node: usize, jump_ms: i64 },
    /// A delayed action: a process of a storm is killed.
    Kill(usize),
    /// A delayed action: an operator asks for something.
    Ask(FaultClass, Request),
    /// A node is started on its own data directory again.
    Mount(usize),
    /// A delayed action: the power fails, even if no process is running.
    Power(usize),
}

/// A cut that lasts longer is noticed by the shell, which makes a new connection afterwards.
const CUT_NOTICED_US: u64 = 3_000_000;

impl World {
    /// Looks for something to break.
    pub(super) fn strike(&mut self) {
        if self.is_healing {
            return;
        }
        self.queue
            .push(self.now_us + NEMESIS_PERIOD_US, Event::Nemesis);
        for &class in FaultClass::ALL {
            let rate = self.swarm.rates[class as usize];
            let site = Site::new(SiteKind::FaultGap, class as usize);
            if rate > 0 && self.may_strike(class) && self.tape.chance(site, rate) {
                self.inject(class);
            }
        }
        self.switch_spilling();
        if self.swarm.churns {
            self.start_new_machines(|world| {
                let site = Site::new(SiteKind::Fault, FaultClass::NodeAdded as usize);
                world.tape.chance(site, world.swarm.machine_start_ppm)
            });
        }
    }

    /// Clocks that run fast or slow do so from the beginning.
    pub(super) fn set_initial_clocks(&mut self) {
        if !self.swarm.is_on(FaultClass::ClockDrift) {
            return;
        }
        for node in 0..self.nodes.len() {
            let site = Site::new(SiteKind::Clock, node);
            let most = [0, 1_000, 10_000, 100_000][self.tape.below(site, 4) as usize];
            let drift = self.tape.below(site, 2 * most + 1) as i64;
            let drift = drift / 2 * if drift % 2 == 0 { 1 } else { -1 };
            self.nodes[node].clock.drift_ppm = drift;
            if drift != 0 {
                self.struck(FaultClass::ClockDrift, &[node], || format!("{drift} ppm"));
            }
        }
    }

    pub(super) fn below(&mut self, class: FaultClass, bound: usize) -> usize {
        let site = Site::new(SiteKind::Fault, class as usize);
        self.tape.below(site, bound as u64) as usize
    }

    /// One of the nodes that have a machine.
    pub(super) fn pick_node(&mut self, class: FaultClass) -> usize {
        let present = self.present();
        present[self.below(class, present.len())]
    }

    fn present(&self) -> Vec<usize> {
        let all = 0..self.nodes.len();
        all.filter(|&node| self.nodes[node].is_present()).collect()
    }

    pub(super) fn lasts_us(&mut self, class: FaultClass, least_us: u64, mean_us: u64) -> u64 {
        let site = Site::new(SiteKind::Fault, class as usize);
        least_us + self.tape.exponential_us(site, mean_us)
    }

    /// Notes that a fault was injected.
    pub(super) fn struck(
        &mut self,
        class: FaultClass,
        nodes: &[usize],
        text: impl FnOnce() -> String,
    ) {
        self.report.faults.add(class);
        self.note(class as u64 | 0x100, nodes.len() as u64);
        let nodes = nodes.iter().map(|it| self.nodes[*it].id).collect();
        self.show(|| TraceKind::Fault {
            class,
            nodes,
            text: text(),
        });
    }

    pub(super) fn undo_later(&mut self, after_us: u64, undo: Undo) {
        let fault = self.faults.len() as u32;
        self.faults.push(Some(undo));
        self.queue
            .push(self.now_us + after_us, Event::Undo { fault });
    }

    fn inject(&mut self, class: FaultClass) {
        use FaultClass as F;
        match class {
            // Decided packet by packet, client by client, or point by point.
            F::Loss | F::Duplicate | F::LongDelay | F::CorruptFrame => {}
            F::ClockDrift | F::Buggify | F::FailedTransfer => {}
            F::CrashInSnapshot => {
                let node = self.pick_node(class);
                self.nodes[node].crash_in_snapshot = Some(1 + self.below(class, 6) as u64);
            }
            F::DamagedSnapshot => self.inject_in_snapshot(),
            F::ClientDisconnect | F::ClientTimeout | F::Burst => {}
            F::Replay
            | F::Reset
            | F::Clog
            | F::Swizzle
            | F::SlowLink
            | F::CutOneWay
            | F::CutBothWays => self.inject_on_link(class),
            F::Isolate | F::Halves | F::MajorityRing | F::Bridge | F::Chain => {
                self.inject_partition(class);
            }
            F::Crash
            | F::CrashInDisk
            | F::CrashStorm
            | F::CrashAll
            | F::PowerLoss
            | F::TornWrite
            | F::Pause
            | F::GracefulStop => self.inject_in_process(class),
            F::WipedDisk => self.inject_wiped(),
            F::OldDisk => self.inject_old_disk(),
            F::BitFlip | F::ZeroedSector | F::MisdirectedWrite | F::LostWrite => {
                self.inject_damage(class);
            }
            F::SlowDisk
            | F::HungDisk
            | F::WriteError
            | F::SyncError
            | F::ReadError
            | F::ShortWrite
            | F::DiskFull => self.inject_in_disk(class),
            F::ClockJump | F::ClockFrozen => self.inject_in_clock(class),
            F::Unmounted => self.inject_unmounted(),
            F::DirectoriesSwapped => self.inject_swapped(),
            F::MemoryShort => self.inject_short_memory(),
            F::SpillSlow
            | F::SpillHung
            | F::SpillFull
            | F::SpillFailing
            | F::SpillLostWrite
            | F::SpillBitFlip => self.inject_in_spill(class),
            F::StoreSlow
            | F::StoreAbsent
            | F::StoreFull
            | F::StoreAnswerLost
            | F::StoreLate
            | F::StoreShared => self.inject_in_store(class),
            F::ShardMessageLost
            | F::ShardMessageDoubled
            | F::ShardMessageLate
            | F::ShardsCut
            | F::ShardSkewed
            | F::StruckInMove
            | F::ShardDown
            | F::ShardAdded
            | F::ShardRemoved
            | F::ShardKept
            | F::ShardLost
            | F::ShardRestored
            | F::MachineOff
            | F::DiskLost
            | F::SpillStaysFull
            | F::Firewall
            | F::RegionsApart
            | F::RegionOff
            | F::CopyStarted
            | F::ToolInterrupted
            | F::StepRepeated
            | F::StepMisplaced
            | F::ProcedureAbandoned => unreachable!("the cluster of shards injects {class:?}"),
            F::SlowReader => self.inject_slow_reader(),
            F::NodeAdded
            | F::LearnerAdded
            | F::LearnerPromoted
            | F::VoterDemoted
            | F::MemberRemoved
            | F::LeaderRemoved
            | F::MemberReplaced
            | F::LeadershipMoved
            | F::TwoAdmins
            | F::IslandAsked
            | F::KilledInJoint
            | F::RemovedReturns
            | F::DeadPromoted => self.operate(class),
        }
    }

    // The network.

    fn pick_link(&mut self, class: FaultClass) -> Option<(usize, usize)> {
        let present = self.present();
        let count = present.len();
        if count < 2 {
            return None;
        }
        let from = self.below(class, count);
        let to = (from + 1 + self.below(class, count - 1)) % count;
        Some((present[from], present[to]))
    }

    fn inject_on_link(&mut self, class: FaultClass) {
        use FaultClass as F;
        let Some((from, to)) = self.pick_link(class) else {
            return;
        };
        let ends = [from, to];
        match class {
            F::Replay => {
                let count = self.replay(from, to);
                if count > 0 {
                    self.struck(class, &ends, || format!("{count} packets"));
                }
            }
            F::Reset => {
                self.struck(class, &ends, String::new);
                self.break_connection(from, to, Disconnect::Reset);
            }
            F::Clog => {
                let until_us = self.now_us + self.lasts_us(class, 50_000, 1_000_000);
                self.network.link(from, to).clogged_until_us = until_us;
                self.struck(class, &ends, || format!("until {until_us} us"));
            }
            F::Swizzle => self.inject_swizzle(),
            F::SlowLink => {
                let slow_us = 20_000 + self.below(class, 200_000) as u64;
                self.network.link(from, to).slow_us = slow_us;
                let byte_ns = [0, 0, 2_000, 20_000][slow_us as usize % 4];
                self.network.link(from, to).wire.byte_ns = byte_ns;
                self.network.slowest_us = self.network.slowest_us.max(slow_us);
                let lasts_us = self.lasts_us(class, 500_000, 5_000_000);
                self.struck(class, &ends, || {
                    format!("{slow_us} us more and {byte_ns} ns a byte, for {lasts_us} us")
                });
                self.undo_later(lasts_us, Undo::Speed(from, to));
            }
            F::CutOneWay => self.cut(class, vec![(from, to)]),
            _ => self.cut(class, vec![(from, to), (to, from)]),
        }
    }

    fn inject_swizzle(&mut self) {
        let class = FaultClass::Swizzle;
        let mut struck = Vec::new();
        for node in 0..self.nodes.len() {
            if self.below(class, 2) == 0 {
                continue;
            }
            struck.push(node);
            for peer in 0..self.nodes.len() {
                if peer == node {
                    continue;
                }
                for (from, to) in [(node, peer), (peer, node)] {
                    let until_us = self.now_us + self.lasts_us(class, 0, 1_000_000);
                    self.network.link(from, to).clogged_until_us = until_us;
                }
            }
        }
        self.struck(class, &struck, String::new);
    }

    fn inject_partition(&mut self, class: FaultClass) {
        use FaultClass as F;
        let order = self.shuffled(class);
        let count = order.len();
        if count < 2 {
            return;
        }
        // Which pairs, by their places in the random order, see each other.
        let sees: &dyn Fn(usize, usize) -> bool = match class {
            F::Isolate => &|a, _| a != 0,
            F::Halves => &|a, b| (a < count / 2) == (b < count / 2),
            F::MajorityRing => &|a, b| (b - a).min(count - (b - a)) <= count / 4,
            F::Bridge => &|a, b| a == 0 || (a <= count / 2) == (b <= count / 2),
            _ => &|a, b| b - a == 1,
        };
        let mut links = Vec::new();
        for a in 0..count {
            for b in a + 1..count {
                if !sees(a, b) {
                    links.extend([(order[a], order[b]), (order[b], order[a])]);
                }
            }
        }
        if !links.is_empty() {
            self.cut(class, links);
        }
    }

    fn shuffled(&mut self, class: FaultClass) -> Vec<usize> {
        let mut order = self.present();
        for place in (1..order.len()).rev() {
            let other = place - self.below(class, place + 1);
            order.swap(place, other);
        }
        order
    }

    pub(super) fn cut(&mut self, class: FaultClass, links: Vec<(usize, usize)>) {
        // Stacked cuts soon stop all progress, leaving nothing to test.
        if self.network.is_any_cut() && self.below(class, 4) < 3 {
            return;
        }
        for &(from, to) in &links {
            self.network.link(from, to).cuts += 1;
        }
        let lasts_us = self.lasts_us(class, 100_000, 3_000_000);
        let text = || {
            let list: Vec<String> = links
                .iter()
                .map(|(from, to)| format!("n{}-/->n{}", from + 1, to + 1))
                .collect();
            format!("{} for {lasts_us} us", list.join(" "))
        };
        self.struck(class, &[], text);
        let since_us = self.now_us;
        self.undo_later(lasts_us, Undo::Uncut { links, since_us });
    }

    // Processes.

    fn inject_in_process(&mut self, class: FaultClass) {
        use FaultClass as F;
        let node = self.pick_node(class);
        if self.nodes[node].process.is_none() && class != F::CrashAll {
            return;
        }
        self.struck(class, &[node], String::new);
        match class {
            F::Crash => match self.below(class, 3) {
                0 => {
                    self.kill(node, Crash::Process);
                    if self.below(class, 2) == 0 {
                        // The power fails before the next process syncs this one's unsynced writes.
                        let after_us = self.lasts_us(class, 1_000, 500_000);
                        self.undo_later(after_us, Undo::Power(node));
                    }
                }
                _ => {
                    let outputs = self.below(class, 12) as u32;
                    self.nodes[node].crash_at_output = Some(outputs);
                }
            },
            F::CrashInDisk => {
                let after = 1 + self.below(class, 12) as u64;
                let vfs = &self.nodes[node].vfs;
                vfs.halt_at_operation(vfs.operations() + after);
            }
            F::CrashStorm => {
                let mut after_us = 0;
                for _ in 0..2 + self.below(class, 8) {
                    let victim = self.pick_node(class);
                    after_us += self.lasts_us(class, 1_000, 100_000);
                    self.undo_later(after_us, Undo::Kill(victim));
                }
            }
            F::CrashAll => {
                for victim in 0..self.nodes.len() {
                    let how = self.power_failure(victim);
                    self.kill(victim, how);
                }
            }
            F::PowerLoss => self.kill(node, Crash::LoseUnsynced),
            F::TornWrite => self.kill(node, Crash::Torn),
            F::Pause => {
                let lasts_us = self.lasts_us(class, 1_000, 2_000_000);
                // A longer pause goes on, because the next tick already waits for its end.
                let until_us = &mut self.nodes[node].paused_until_us;
                *until_us = (*until_us).max(self.now_us + lasts_us);
                self.undo_later(lasts_us, Undo::Resume(node));
                if self.swarm.lease_ms > 0 && self.below(class, 2) == 1 {
                    self.pause_inside_turn(node);
                }
            }
            _ => match self.below(class, 4) {
                0 => (0..self.nodes.len()).for_each(|node| self.begin_stop(node)),
                _ => self.begin_stop(node),
            },
        }
    }

    pub(super) fn kill(&mut self, node: usize, how: Crash) {
        self.crash(node, how, "killed");
        self.restart_later(node);
    }

    /// Chooses which unsynced data survives a power failure.
    pub(super) fn power_failure(&mut self, node: usize) -> Crash {
        let site = Site::new(SiteKind::DiskFault, node);
        [Crash::LoseUnsynced, Crash::Torn][self.tape.below(site, 2) as usize]
    }

    // Disks.

    fn inject_in_disk(&mut self, class: FaultClass) {
        use FaultClass as F;
        let node = self.pick_node(class);
        let nth = 1 + self.below(class, 8) as u64;
        let lasts_us = self.lasts_us(class, 100_000, 3_000_000);
        self.struck(class, &[node], || format!("for {lasts_us} us"));
        let place = &mut self.nodes[node];
        match class {
            F::SlowDisk => {
                place.slow_disk_us = 20_000 + nth * 20_000;
                self.undo_later(lasts_us, Undo::FastDisk(node));
            }
            F::HungDisk => place.hung_until_us = self.now_us + 2 * lasts_us,
            F::WriteError => place.vfs.inject(OperationKind::Write, nth, Fault::Io),
            F::SyncError => place.vfs.inject(OperationKind::Sync, nth, Fault::Io),
            F::ReadError => place.vfs.inject(OperationKind::Read, nth, Fault::Io),
            F::ShortWrite => place.vfs.inject(OperationKind::Write, nth, Fault::Short),
            _ => {
                let room = self.swarm.segment_bytes / 16 * (nth - 1);
                place.vfs.set_capacity(Some(place.vfs.used_bytes() + room));
                self.undo_later(lasts_us, Undo::Room(node));
            }
        }
    }

    /// Returns true if this node may lose what its disk holds durably.
    pub(super) fn may_lose(&self, node: usize) -> bool {
        if self.swarm.is_deployed() {
            return self.can_spare(node);
        }
        if self.swarm.churns {
            return self.is_survivable(Some(node), None);
        }
        if self.missing_founder().is_some() {
            return false;
        }
        let lost = self.nodes.iter().filter(|node| node.is_damaged).count();
        self.nodes[node].is_damaged || lost < self.swarm.losable()
    }

    pub(super) fn damaged(&mut self, node: usize) {
        (self.nodes[node].is_damaged, self.nodes[node].proven_end) = (true, None);
        let id = self.nodes[node].id;
        self.see(&Fact::Damaged { node: id });
    }

    /// Damages a part of the log whose sync is proven. In a sealed log, that is often the last record.
    fn inject_damage(&mut self, class: FaultClass) {
        let node = self.pick_node(class);
        if !self.may_lose(node) && self.options.profile != Profile::Ruin {
            if class == FaultClass::BitFlip {
                self.flip_bits_everywhere();
            }
            return;
        }
        let Some(process) = &self.nodes[node].process else {
            return;
        };
        let Some((segment, end)) = process
            .synced
            .first()
            .copied()
            .filter(|_| process.synced.len() == 2)
        else {
            return;
        };
        let strikes_end = process.is_sealed && self.below(class, 2) == 0;
        let vfs = self.nodes[node].vfs.clone();
        let segments = segment_files(&vfs);
        let older = segments
            .iter()
            .filter(|(number, _)| *number < segment)
            .count();
        let chosen = older - self.below(class, if strikes_end { 1 } else { older + 1 });
        // A repair may have deleted that segment.
        let Some((number, path)) = segments.get(chosen).filter(|it| it.0 <= segment) else {
            return;
        };
        let used = match *number == segment {
            true => end,
            false => vfs.contents(path).map_or(0, |bytes| bytes.len() as u64),
        };
        let sectors = used as usize / SECTOR_BYTES;
        if sectors < 2 {
            return;
        }
        let sector = match strikes_end {
            true => sectors - 1,
            false => self.below(class, sectors),
        };
        let offset = (sector * SECTOR_BYTES) as u64;
        let bit = self.below(class, SECTOR_BYTES * 8);
        let other = (self.below(class, sectors) * SECTOR_BYTES) as u64;
        let result = match class {
            FaultClass::BitFlip => vfs.flip_bit(path, offset + bit as u64 / 8, (bit % 8) as u8),
            FaultClass::ZeroedSector => vfs.overwrite(path, offset, &[0; SECTOR_BYTES]),
            FaultClass::LostWrite => {
                let bytes = (used - offset).min(4096) as usize;
                vfs.overwrite(path, offset, &vec![0; bytes])
            }
            _ => vfs.contents(path).and_then(|bytes| {
                let from = other as usize;
                vfs.overwrite(path, offset, &bytes[from..from + SECTOR_BYTES])
            }),
        };
        if result.is_err() {
            return;
        }
        self.struck(class, &[node], || format!("{} at {offset}", path.display()));
        self.damaged(node);
        let place = &mut self.nodes[node];
        place.proven_end = place.wrong_directory.is_none().then_some((segment, end));
        if self.below(class, 2) == 1 {
            self.kill(node, Crash::LoseUnsynced);
        }
        self.scrub_later(node);
    }

    /// Damages a snapshot.
    fn inject_in_snapshot(&mut self) {
        let class = FaultClass::DamagedSnapshot;
        let node = self.pick_node(class);
        if !self.may_lose(node) && self.options.profile != Profile::Ruin {
            return;
        }
        let vfs = self.nodes[node].vfs.clone();
        let dir = Path::new(DATA_DIR).join("snapshots");
        let mut names = vfs.list(&dir).unwrap_or_default();
        names.retain(|name| name.to_string_lossy().ends_with(FINISHED_SUFFIX));
        names.sort();
        let Some(path) = names.last().map(|name| dir.join(name)) else {
            return;
        };
        let bytes = vfs.contents(&path).map_or(0, |bytes| bytes.len());
        let offset = self.below(class, bytes.max(1)) as u64;
        let result = match self.below(class, 2) {
            0 => vfs.flip_bit(&path, offset, (offset % 8) as u8),
            _ => {
                let offset = offset / SECTOR_BYTES as u64 * SECTOR_BYTES as u64;
                let count = SECTOR_BYTES.min(bytes - offset as usize);
                vfs.overwrite(&path, offset, &vec![0; count])
            }
        };
        if result.is_err() {
            return;
        }
        self.struck(class, &[node], || format!("{} at {offset}", path.display()));
        self.damaged(node);
        if self.below(class, 2) == 1 {
            self.kill(node, Crash::LoseUnsynced);
        }
    }

    // Clocks and clients.

    fn inject_in_clock(&mut self, class: FaultClass) {
        let node = self.pick_node(class);
        let now_us = self.now_us;
        if class == FaultClass::ClockFrozen {
            let clock = &mut self.nodes[node].clock;
            let wall_ms = clock.at(now_us).wall_ms;
            clock.frozen_ms = Some(wall_ms.saturating_add_signed(-clock.offset_ms));
            let lasts_us = self.lasts_us(class, 100_000, 3_000_000);
            self.struck(class, &[node], || format!("for {lasts_us} us"));
            self.undo_later(lasts_us, Undo::Thaw(node));
            return;
        }
        let jump_ms = [500, -500, 30_000, -30_000, 3_600_000, -3_600_000][self.below(class, 6)];
        if self.below(class, 3) == 2 {
            return self.set_all_clocks(jump_ms);
        }
        self.nodes[node].clock.offset_ms += jump_ms;
        // The clock is corrected eventually.
        let mean_us = [1_000_000, 10_000_000, 60_000_000][self.below(class, 3)];
        let lasts_us = self.lasts_us(class, 100_000, mean_us);
        self.struck(class, &[node], || {
            format!("by {jump_ms} ms for {lasts_us} us")
        });
        self.undo_later(lasts_us, Undo::Jump { node, jump_ms });
        self.show_clocks();
    }

    /// A time service sets all clocks. Mostly, all nodes then restart before it sets them back.
    fn set_all_clocks(&mut self, jump_ms: i64) {
        let class = FaultClass::ClockJump;
        let restart_us = self.lasts_us(class, 1_000_000, 1_500_000);
        let lasts_us = self.lasts_us(class, 100_000, 20_000_000);
        let restarts = self.below(class, 4) > 0;
        self.show_clocks();
        let nodes = Vec::from_iter(0..self.nodes.len());
        for &node in &nodes {
            self.nodes[node].clock.offset_ms += jump_ms;
            self.undo_later(lasts_us, Undo::Jump { node, jump_ms });
            if restarts {
                self.undo_later(restart_us, Undo::Kill(node));
            }
        }
        self.struck(class, &nodes, || {
            format!("by {jump_ms} ms for {lasts_us} us")
        });
        self.show_clocks();
    }

    fn inject_slow_reader(&mut self) {
        let class = FaultClass::SlowReader;
        let client = self.below(class, self.connections.len());
        let lasts_us = self.lasts_us(class, 10_000, 1_000_000);
        self.connections[client].reads_from_us = self.now_us + lasts_us;
        self.struck(class, &[], || format!("client {client} for {lasts_us} us"));
    }

    /// Ends a fault.
    pub(super) fn undo(&mut self, fault: u32) {
        let Some(undo) = self.faults[fault as usize].take() else {
            return;
        };
        match undo {
            Undo::Uncut { links, since_us } => self.uncut(&links, since_us),
            Undo::Speed(from, to) => {
                let link = self.network.link(from, to);
                (link.slow_us, link.wire.byte_ns) = (0, 0);
            }
            Undo::Resume(node) => self.resume(node),
            Undo::FastDisk(node) => self.nodes[node].slow_disk_us = 0,
            Undo::Room(node) => self.nodes[node].vfs.set_capacity(None),
            Undo::FreeMemory(node) => self.nodes[node].spare_bytes = SPARE_BYTES,
            Undo::Ask(class, request) => self.ask_now(class, request),
            // The judges must see for how long a clock was wrong, so they read it before it is set.
            Undo::Thaw(node) => {
                self.show_clocks();
                self.nodes[node].clock.frozen_ms = None;
            }
            Undo::Jump { node, jump_ms } => {
                self.show_clocks();
                self.nodes[node].clock.offset_ms -= jump_ms;
                self.show_clocks();
            }
            Undo::Kill(node) => {
                if !self.is_healing && self.nodes[node].process.is_some() {
                    let how = self.power_failure(node);
                    self.kill(node, how);
                }
            }
            Undo::Mount(node) => self.mount(node),
            Undo::Power(node) => self.power_fails(node),
        }
    }

    /// Cuts a machine's power. If no process runs, the machine loses the last process's unsynced
    /// writes.
    fn power_fails(&mut self, node: usize) {
        if self.is_healing {
            return;
        }
        let how = self.power_failure(node);
        let place = &mut self.nodes[node];
        if place.process.is_some() {
            self.kill(node, how);
        } else if place.down == Down::Restarts {
            place.crash_disk(how);
            let id = place.id;
            self.show(|| TraceKind::Ended {
                node: id,
                text: format!("the power fails while no process runs ({how:?})"),
            });
        }
    }

    fn uncut(&mut self, links: &[(usize, usize)], since_us: u64) {
        for &(from, to) in links {
            let link = self.network.link(from, to);
            link.cuts = link.cuts.saturating_sub(1);
        }
        if self.now_us - since_us >= CUT_NOTICED_US {
            for &(from, to) in links {
                self.break_connection(from, to, Disconnect::Lost);
            }
        }
    }

    /// A paused process goes on.
    fn resume(&mut self, node: usize) {
        if self.nodes[node].paused_until_us <= self.now_us {
            self.feed_all(node);
        }
    }

    /// Ends all faults. Lost disk data stays lost.
    pub(super) fn heal(&mut self) {
        self.is_healing = true;
        self.heal_flips();
        if self.swarm.churns {
            self.start_last_machines();
        }
        for fault in 0..self.faults.len() {
            self.undo(fault as u32);
        }
        self.network.heal();
        self.drop_held_packets();
        for node in 0..self.nodes.len() {
            self.heal_spill(node);
            let place = &mut self.nodes[node];
            place.crash_at_output = None;
            place.crash_in_snapshot = None;
            place.paused_until_us = place.paused_until_us.min(self.now_us);
            place.hung_until_us = place.hung_until_us.min(self.now_us);
            place.slow_disk_us = 0;
            place.vfs.set_capacity(None);
            place.vfs.clear_faults();
            let life = place.life;
            if place.process.is_some() {
                // Resume the work that waited for a pause or a hung disk.
                self.queue
                    .push(self.now_us, Event::DiskStart { node, life });
                self.queue.push(self.now_us, Event::DiskEnd { node, life });
                self.schedule_tick(node, life);
            }
            self.feed_all(node);
        }
        for connection in &mut self.connections {
            connection.reads_from_us = connection.reads_from_us.min(self.now_us);
        }
    }
}

/// The files of a node's log, by number.
pub(super) fn segment_files(vfs: &MemVfs) -> Vec<(u64, PathBuf)> {
    let dir = Path::new(DATA_DIR).join("wal");
    let names = vfs.list(&dir).unwrap_or_default();
    let mut files: Vec<(u64, PathBuf)> = names
        .iter()
        .filter_map(|name| {
            let digits = name.to_str()?.split('.').next()?;
            let number = digits.parse().ok()?;
            Some((number, dir.join(name)))
        })
        .collect();
    files.sort();
    files
}
