//! Starts copies of the nodes' disks beside the cluster, as a drill does.
//!
//! The copies reach each other and the members. A member's dial still leads to the original, so a copy may neither
//! be admitted nor stop anyone.

use group::admission::claims::{Original, Standing, judge_claim};
use group::admission::{Denial, LivePeer};
use vfs::Crash;

use crate::judges::Violation;
use crate::world::World;
use crate::world::node::Node;

/// No original has this many lives, so the processes of copies have ids of their own.
const FIRST_LIFE: u32 = 1 << 30;

impl World {
    /// Lets each copy greet each member. Sometimes makes new copies first, so most are older than their originals.
    pub(super) fn drill(&mut self, copies: &mut Vec<Node>) {
        if copies.is_empty() || self.choose(4) == 3 {
            *copies =
                Vec::from_iter((0..self.nodes.len()).filter_map(|node| self.start_copy(node)));
            let runs = Vec::from_iter(copies.iter().flat_map(|it| &it.process).map(|it| it.run));
            for process in copies.iter_mut().flat_map(|it| &mut it.process) {
                for run in runs.iter().filter(|it| it.node != process.run.node) {
                    process
                        .known_peers
                        .record(*run)
                        .expect("the disk of a copy has no faults");
                }
            }
        }
        for copy in copies {
            for node in 0..self.nodes.len() {
                let harm = match self.hear_copy(node, copy) {
                    Some(Ok(Standing::Member)) => "admits",
                    Some(Err(Denial::Stop(_))) => "is stopped by",
                    _ => continue,
                };
                let detail = format!("n{} {harm} a copy of {}", node + 1, copy.id);
                self.fail(Violation {
                    property: "copies",
                    detail,
                });
            }
        }
    }

    /// Starts a copy up to three times, so that it can count more starts than its original.
    fn start_copy(&mut self, node: usize) -> Option<Node> {
        let original = &self.nodes[node];
        let mut copy = Node {
            vfs: original.vfs.copy(),
            join_members: original.join_members.clone(),
            peer_addr: original.peer_addr.clone(),
            ..Node::new(node, &self.swarm, &mut self.tape)
        };
        copy.vfs.clear_faults();
        for start in 0..=self.choose(3) {
            (copy.process, copy.life) = (None, FIRST_LIFE + start as u32);
            copy.crash_disk(Crash::LoseUnsynced);
            copy.start(&self.swarm, self.now_us, &mut self.tape).ok()?;
        }
        Some(copy)
    }

    /// Returns a member's verdict on the greeting of a copy, or `None` if the member does not run.
    fn hear_copy(&mut self, node: usize, copy: &Node) -> Option<Result<Standing, Denial>> {
        let of = copy.id.0 as usize - 1;
        let is_connected = node != of && self.network.pair(node, of).is_connected;
        let (member, original) = (&self.nodes[node], &self.nodes[of]);
        let (hello, welcome) = (copy.hello(member.id)?, member.hello(copy.id)?);
        let live = original
            .process
            .as_ref()
            .filter(|_| is_connected)
            .map(|it| LivePeer {
                process: it.run.process,
            });
        let original = live.map(|_| Original {
            peer_addr: &original.peer_addr,
            has_answered: original.is_awake(self.now_us),
        });
        Some(judge_claim(
            &welcome,
            &member.member_list(),
            member.known_run(&hello),
            live,
            original,
            &hello,
        ))
    }
}
