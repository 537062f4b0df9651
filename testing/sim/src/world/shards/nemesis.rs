//! Faults of whole shards, and faults that are aimed at the steps of a move or a loan.

use shards::Transfer;
use vfs::{Crash, Fault, OperationKind};

use crate::clients::dice::Dice;
use crate::report::FaultClass;
use crate::tape::SiteKind;
use crate::world::World;
use crate::world::nemesis::Undo;
use crate::world::shards::group::Stage;
use crate::world::shards::{Cluster, Event};
use crate::world::swarm::NEMESIS_PERIOD_US;

const STRUCK: FaultClass = FaultClass::StruckInMove;

/// The steps of loans that count as an occasion for that fault. They are more frequent than those of moves.
const LOAN_STEPS_PERCENT: u64 = 25;

impl Cluster {
    /// Looks for something to break.
    pub(super) fn strike(&mut self) {
        if self.is_healing {
            return;
        }
        self.queue
            .push(self.now_us + NEMESIS_PERIOD_US, Event::Nemesis);
        let listed = self.listed();
        if listed.len() < 2 {
            return;
        }
        if let Some(mut dice) = self.strikes(FaultClass::ShardsCut) {
            let (one, other) = (dice.pick(&listed), dice.pick(&listed));
            self.cut_apart(one, other, &mut dice);
        }
        if let Some(mut dice) = self.strikes(FaultClass::ShardDown) {
            let other = dice.pick(&listed);
            let (group, lasts_us) = (
                dice.pick(&[self.first, other]),
                dice.between(200_000, 5_000_000),
            );
            self.struck(FaultClass::ShardDown, || {
                format!("group {group} for {lasts_us} us")
            });
            self.with_world(group, |world| world.stop_all("its shard is down"));
            self.queue
                .push(self.now_us + lasts_us, Event::Revive { group });
        }
        for class in [FaultClass::ShardLost, FaultClass::ShardRestored] {
            if let Some(mut dice) = self.strikes(class) {
                let group = dice.pick(&listed);
                self.lose(group, class, &mut dice);
            }
        }
    }

    pub(super) fn revive(&mut self, group: usize) {
        if self.groups[group].stage != Stage::Gone && !self.is_healing {
            self.with_world(group, World::start_all);
        }
    }

    /// Follows a step of a move in a group's log. Perhaps plans a fault for one of its two shards.
    pub(super) fn strike_move(&mut self, group: usize, step: Transfer) {
        let Some(mut dice) = self.strikes(STRUCK) else {
            return;
        };
        let partner = match step {
            Transfer::Outgoing(it) => it.to,
            Transfer::Incoming(it) => it.attempt.from,
        };
        let partner = self
            .groups
            .iter()
            .position(|it| it.stage == Stage::Listed(partner));
        let partner = partner.unwrap_or(group);
        if matches!(step, Transfer::Incoming(_)) && dice.percent(30) {
            return self.provoke_abort(partner, group, dice.between(500_000, 2_000_000));
        }
        let group = dice.pick(&[group, partner]);
        let at_us = self.now_us + dice.below(6 * self.plan.latency_us);
        self.queue.push(at_us, Event::Strike { group });
    }

    /// Follows a step of a loan from a slot. Perhaps plans a fault for its home or the first shard.
    pub(super) fn strike_loan(&mut self, slot: u16) {
        let Some(mut dice) = self.strikes(STRUCK) else {
            return;
        };
        let mut listed = self.listed().into_iter();
        let home = listed.find(|it| self.owners.served(*it).contains(slot));
        if dice.percent(LOAN_STEPS_PERCENT) {
            let group = dice.pick(&[self.first, home.unwrap_or(self.first)]);
            let at_us = self.now_us + dice.below(6 * self.plan.latency_us);
            self.queue.push(at_us, Event::Strike { group });
        }
    }

    /// Takes the target's free memory away while the source's disks hang. The source then wants to abort
    /// before it knows the fate of its last step.
    fn provoke_abort(&mut self, source: usize, target: usize, lasts_us: u64) {
        self.struck(STRUCK, || {
            format!("group {source} hangs, and group {target} is full")
        });
        for node in &mut self.groups[source].world.nodes {
            node.hung_until_us = self.now_us + lasts_us;
        }
        let world = &mut self.groups[target].world;
        world.now_us = self.now_us;
        for node in 0..world.nodes.len() {
            world.nodes[node].spare_bytes = 0;
            world.undo_later(lasts_us, Undo::FreeMemory(node));
        }
    }

    pub(super) fn strike_leader(&mut self, group: usize) {
        let dice = self.dice(SiteKind::Process, group);
        let Some(mut dice) = dice.filter(|_| !self.is_healing) else {
            return;
        };
        // A lost shard is rare, so it would hardly ever meet a move by itself.
        for class in [FaultClass::ShardLost, FaultClass::ShardRestored] {
            if self.plan.rate_ppm(class) > 0 && dice.percent(40) {
                return self.lose(group, class, &mut dice);
            }
        }
        self.with_world(group, |world| world.strike_leader(&mut dice));
    }
}

impl World {
    fn strike_leader(&mut self, dice: &mut Dice) {
        let leads = |node: &usize| {
            let process = self.nodes[*node].process.as_ref();
            process.is_some_and(|it| it.replica.raft().is_leader())
        };
        let Some(node) = (0..self.nodes.len()).find(leads) else {
            return;
        };
        let (how, lasts_us) = (dice.below(9), dice.between(200_000, 1_200_000));
        self.struck(STRUCK, &[node], String::new);
        let until_us = self.now_us + lasts_us;
        let place = &mut self.nodes[node];
        match how {
            0 => self.kill(node, Crash::Process),
            1 => self.kill(node, Crash::LoseUnsynced),
            2 => place.crash_at_output = Some(dice.below(4) as u32),
            3 => place.vfs.inject(OperationKind::Sync, 1, Fault::Io),
            4 => place.hung_until_us = until_us,
            5 => {
                place.vfs.set_capacity(Some(place.vfs.used_bytes()));
                self.undo_later(lasts_us, Undo::Room(node));
            }
            6 => {
                place.paused_until_us = until_us;
                self.undo_later(lasts_us, Undo::Resume(node));
            }
            7 if self.nodes.len() > 1 => {
                let others = (0..self.nodes.len()).filter(|other| *other != node);
                self.cut(
                    STRUCK,
                    others.flat_map(|it| [(node, it), (it, node)]).collect(),
                );
            }
            _ => self.begin_stop(node),
        }
    }
}
