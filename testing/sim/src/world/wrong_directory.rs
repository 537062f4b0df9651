//! Nodes on the wrong data directory: a disk that is lost, not mounted or an old copy, or a directory of another node.
//!
//! Operators start these nodes anyway, with any start command. Such a node is outside the cluster
//! until the members admit it. The judges see only whether it answers clients
//! ([`one_history`](crate::judges::one_history)), and no client receives its replies.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use group::founding::Plan;
use raft::NodeId;
use vfs::{Crash, MemVfs};
use wal::data_dir::DataDir;

use crate::judges::{Fact, Violation};
use crate::report::FaultClass;
use crate::world::World;
use crate::world::founding::Command;
use crate::world::nemesis::Undo;
use crate::world::node::{CLUSTER, DATA_DIR, Down, Process};

/// A node on the wrong data directory.
pub(super) struct WrongDirectory {
    /// The founding plan that the node follows if it has no data.
    pub(super) plan: Plan,
    /// Its own data directory, which its operator will find again.
    pub(super) right: Option<MemVfs>,
    /// The members that it can reach, and since when.
    reach: BTreeMap<usize, u64>,
}

/// A copy of a node's disk, which an operator may bring back.
pub(super) struct OldDisk {
    vfs: MemVfs,
    /// The start of the node in which the copy was made.
    incarnation: u64,
    /// True if the node was the only voter. On the copy it leads again without a vote.
    is_alone: bool,
}

impl World {
    /// A node loses its disk permanently, and is started on an empty one.
    pub(super) fn inject_wiped(&mut self) {
        let class = FaultClass::WipedDisk;
        let node = self.pick_node(class);
        if self.nodes[node].process.is_none() || !self.may_lose(node) {
            return;
        }
        let empty = MemVfs::new(self.below(class, usize::MAX) as u64);
        self.replace_disk(class, node, empty);
        self.nodes[node].join_members = None;
        self.nodes[node].rolled_back = None;
        self.use_wrong_directory(class, node, None);
    }

    /// The first strike copies a node's disk. Another strike, after a restart, restores the copy.
    pub(super) fn inject_old_disk(&mut self) {
        let class = FaultClass::OldDisk;
        let node = self.pick_node(class);
        let may_lose = self.may_lose(node) && self.is_known_to_all(node);
        let place = &mut self.nodes[node];
        let Some(process) = place
            .process
            .as_ref()
            .filter(|_| place.wrong_directory.is_none())
        else {
            return;
        };
        let incarnation = process.run.incarnation;
        if place.old_disk.is_none() {
            let (_, conf) = process.replica.raft().conf_committed();
            place.old_disk = Some(OldDisk {
                vfs: place.vfs.copy(),
                incarnation,
                is_alone: conf.is_only_voter(place.id),
            });
        }
        let is_due = |old: &mut OldDisk| may_lose && old.incarnation < incarnation;
        let Some(old) = place.old_disk.take_if(is_due) else {
            return;
        };
        self.replace_disk(class, node, old.vfs);
        let place = &mut self.nodes[node];
        place.rolled_back = Some(incarnation);
        if old.is_alone {
            place.wrong_directory = Some(WrongDirectory {
                plan: place.plan(Command::Usual, self.swarm.nodes),
                right: None,
                reach: BTreeMap::new(),
            });
        }
    }

    fn replace_disk(&mut self, class: FaultClass, node: usize, disk: MemVfs) {
        self.struck(class, &[node], String::new);
        self.damaged(node);
        self.crash(node, Crash::Process, class.label());
        self.nodes[node].vfs = disk;
        self.nodes[node].crash_disk(Crash::LoseUnsynced);
        self.restart_later(node);
    }

    /// Returns true if every other node that may run again remembers this run of the node. Only those
    /// can tell an old copy of its disk from the newest state.
    fn is_known_to_all(&self, node: usize) -> bool {
        let Some(run) = self.nodes[node].process.as_ref().map(|it| it.run) else {
            return false;
        };
        self.nodes.iter().enumerate().all(|(peer, place)| {
            let knows = |process: &Process| process.known_peers.run(run.node) == Some(run);
            let is_gone = place.down == Down::Refused || !place.is_present();
            // A node that is not mounted comes back, with only the runs that its own disk remembers.
            let is_unmounted = (place.wrong_directory.iter()).any(|it| it.right.is_some());
            peer == node
                || (!is_unmounted && (is_gone || place.process.as_ref().is_some_and(knows)))
        })
    }

    /// Moves a node to another data directory. `right` is its own one, if that is not lost.
    fn use_wrong_directory(&mut self, class: FaultClass, node: usize, right: Option<MemVfs>) {
        let commands = [Command::Usual, Command::Usual, Command::Both, Command::Join];
        let command = commands[self.below(class, commands.len())];
        let plan = self.nodes[node].plan(command, self.swarm.nodes);
        self.nodes[node].wrong_directory = Some(WrongDirectory {
            plan,
            right,
            reach: BTreeMap::new(),
        });
    }

    /// The disk of a node is not mounted: for a while, it is started on an empty directory.
    pub(super) fn inject_unmounted(&mut self) {
        let class = FaultClass::Unmounted;
        let node = self.pick_node(class);
        let place = &self.nodes[node];
        if place.process.is_none() || place.wrong_directory.is_some() {
            return;
        }
        let seed = self.below(class, usize::MAX) as u64;
        let lasts_us = self.lasts_us(class, 1_000_000, 8_000_000);
        self.struck(class, &[node], || format!("for {lasts_us} us"));
        self.crash(node, Crash::Process, class.label());
        let right = std::mem::replace(&mut self.nodes[node].vfs, MemVfs::new(seed));
        self.use_wrong_directory(class, node, Some(right));
        self.nodes[node].unmounted_join_members = self.nodes[node].join_members.take();
        self.restart_later(node);
        self.undo_later(lasts_us, Undo::Mount(node));
    }

    /// The operator of a node finds its own data directory again.
    pub(super) fn mount(&mut self, node: usize) {
        let wrong_directory = self.nodes[node].wrong_directory.as_mut();
        let Some(right) = wrong_directory.and_then(|wrong_directory| wrong_directory.right.take())
        else {
            return;
        };
        self.crash(node, Crash::Process, "stopped by its operator");
        let place = &mut self.nodes[node];
        place.wrong_directory = None;
        place.join_members = place.unmounted_join_members.take();
        place.vfs = right;
        place.down = Down::Restarts;
        self.restart_later(node);
    }

    /// Two first members are started on each other's data directories: both must refuse.
    pub(super) fn inject_swapped(&mut self) {
        let class = FaultClass::DirectoriesSwapped;
        let (one, other) = (self.pick_node(class), self.pick_node(class));
        let is_first = |node: usize| {
            let place = &self.nodes[node];
            place.process.is_some()
                && place.join_members.is_none()
                && place.wrong_directory.is_none()
        };
        if one == other || !is_first(one) || !is_first(other) {
            return;
        }
        self.struck(class, &[one, other], String::new);
        for node in [one, other] {
            self.crash(node, Crash::Process, class.label());
        }
        for (node, owner) in [(one, other), (other, one)] {
            let vfs = Arc::new(self.nodes[owner].vfs.clone());
            let id = self.nodes[node].id;
            if DataDir::open(vfs, Path::new(DATA_DIR), CLUSTER, id.0).is_ok() {
                self.fail(Violation {
                    property: "one_history",
                    detail: format!("{id} starts on the data directory of n{}", owner + 1),
                });
            }
        }
        for node in [one, other] {
            self.restart_later(node);
        }
    }

    /// Records the members that know this node and that it can reach from the wrong directory.
    pub(super) fn note_reach(&mut self, node: usize) {
        let now_us = self.now_us;
        let Some(mut wrong_directory) = self.nodes[node].wrong_directory.take() else {
            return;
        };
        let (_, conf) = self.shadow.conf_committed();
        let id = self.nodes[node].id;
        let can_reach = |peer: usize| {
            let place = &self.nodes[peer];
            let process = place.process.as_ref();
            // A member that has just started has to read its log to know which cluster it belongs to.
            process.is_some_and(|process| {
                process.known_peers.run(id.0).is_some() && process.membership.history != 0
            }) && peer != node
                && place.is_awake(now_us)
                && place.wrong_directory.is_none()
                && conf.contains(place.id)
                && self.dials(peer, node)
                && !self.network.is_cut(node, peer)
                && !self.network.is_cut(peer, node)
        };
        let is_paused = self.nodes[node].paused_until_us > now_us;
        for peer in 0..self.nodes.len() {
            if can_reach(peer) && !is_paused {
                wrong_directory.reach.entry(peer).or_insert(now_us);
            } else {
                wrong_directory.reach.remove(&peer);
            }
        }
        self.nodes[node].wrong_directory = Some(wrong_directory);
    }

    /// A node on the wrong directory has an answer for a client.
    pub(super) fn served_from_wrong_directory(&mut self, node: usize, reply: &[u8]) {
        let place = &self.nodes[node];
        let leads = |process: &Process| process.replica.raft().is_leader();
        if reply.starts_with(b"-") || !place.process.as_ref().is_some_and(leads) {
            return;
        }
        let reach = place
            .wrong_directory
            .iter()
            .flat_map(|wrong_directory| &wrong_directory.reach);
        if let Some((&peer, &since_us)) = reach.min_by_key(|(_, since_us)| **since_us) {
            let fact = Fact::ServedFromWrongDirectory {
                node: place.id,
                member: NodeId(peer as u64 + 1),
                reachable_us: self.now_us - since_us,
            };
            self.see(&fact);
        }
    }
}
