//! Tells a shard that has moved from a copy of its volumes.
//!
//! A copy knows all that its original knew, so **a shard is the group that answers at its recorded addresses**. A group
//! that runs elsewhere is [*displaced*](Host::is_displaced): it acts as if it were cut off from the other shards. Its
//! leader asks the old addresses, and the other shards as *witnesses*.
//!
//! | answer | result |
//! |---|---|
//! | The shard has a leader at an old address. | The group is a copy. |
//! | A witness knows a newer contact, or a committed entry that this log lacks. | The group is a copy. |
//! | A node of the shard runs at an old address, or a witness hears the shard. | The group waits. |
//! | No witness answers. | The group waits, because a firewall may hide the original too. |
//! | None of these, for [`QUIET_US`] | The group has moved, and records its new contact. |
//!
//! A copy closes itself, as if it had been restored. So it cannot take over later, when its original is down.
//!
//! A check of the sender's address by each receiver would not do, because standbys and new members also send from
//! unlisted addresses.

use crate::message::{Body, Message, Sender, Sighting};
use crate::state::Step;

use super::Turn;
use super::host::Host;
use super::outbox::Output;
use super::peers::Peers;

/// The token of a displaced leader's questions.
pub(super) const TOKEN: u64 = (1 << 62) + 1;

/// The time for which the original must give no sign of life. It covers two of its reports.
const QUIET_US: u64 = 2_000_000;

/// The inquiry of a displaced leader.
#[derive(Debug, Default)]
pub(super) struct Relocation {
    term: Option<u64>,
    has_witness: bool,
    /// The last time at which the original may have run.
    seen_us: u64,
    is_copy: bool,
}

impl Relocation {
    /// Asks again, or decides.
    pub(super) fn poll(&mut self, turn: &mut Turn<'_, impl Host>, shard_of: Option<&str>) {
        let (state, now_us) = (turn.state, turn.now_us);
        if self.term != turn.local.leads_in {
            // The answers would go to this node's old address.
            if !turn.local.is_current {
                return;
            }
            tracing::info!(
                "this shard runs at new addresses; it serves other shards once one answers, and the old addresses do not"
            );
            *self = Relocation {
                term: turn.local.leads_in,
                seen_us: now_us,
                ..Relocation::default()
            };
        }
        if self.is_copy {
            return turn.propose(&Step::Close);
        }
        let others = state.roster().shards().map(|(_, it)| it);
        let others =
            Vec::from_iter(others.filter(|it| ![0, state.identity()].contains(&it.identity)));
        if !others.is_empty() && !self.has_witness {
            self.seen_us = now_us;
        }
        if now_us >= self.seen_us + QUIET_US {
            return turn.propose(&Step::Contact(turn.contact()));
        }
        let witnesses = others.iter().flat_map(|it| &it.contact.members);
        let witnesses = witnesses.map(|it| it.peer_address.as_str()).chain(shard_of);
        let addresses = vacated(turn).into_iter().chain(witnesses);
        turn.send(addresses, Body::Ask { token: TOKEN });
    }

    /// Takes any message that reaches a displaced node. `bytes` are its encoding.
    pub(super) fn hear(&mut self, turn: &mut Turn<'_, impl Host>, message: &Message, bytes: &[u8]) {
        let (state, identity) = (turn.state, message.sender.identity);
        let is_own = identity == state.identity();
        let is_witness = !is_own && state.roster().number_of(identity).is_some();
        if turn.local.leads_in.is_none() {
            // If all shards have moved, the others know only the node of their `shard-of`.
            if is_witness && turn.local.is_current {
                pass_to_leader(turn, bytes);
            }
            return;
        }
        self.has_witness |= is_witness;
        let proof = match &message.body {
            Body::Introduction { about, .. }
                if is_own && vacated(turn).contains(&message.address.as_str()) =>
            {
                self.seen_us = turn.now_us;
                (about.is_current).then(|| format!("the original runs at {}", message.address))
            }
            Body::Sighting(it) if is_witness => {
                let heard_us = it.silent_us.map(|it| turn.now_us.saturating_sub(it));
                self.seen_us = self.seen_us.max(heard_us.unwrap_or(0));
                let is_old = it.contact_version > state.contact().version
                    || it
                        .committed
                        .is_some_and(|entry| turn.host.lacks_entry(entry));
                is_old.then(|| format!("shard {} knows a later state", message.sender.number))
            }
            _ => None,
        };
        if let Some(proof) = proof
            && self.term == turn.local.leads_in
            && !std::mem::replace(&mut self.is_copy, true)
        {
            tracing::error!(
                "this shard runs on a copy of its volumes, because {proof}, so it closes: stop its nodes"
            );
        }
    }
}

/// Answers a displaced group with this node's knowledge of its shard.
pub(super) fn testify(
    turn: &mut Turn<'_, impl Host>,
    peers: Option<&Peers>,
    sender: Sender,
    address: &str,
) {
    let state = turn.state;
    let listed = state.roster().get(sender.number);
    let is_other = state.is_member() && sender.identity != state.identity();
    let Some(listed) = listed.filter(|it| is_other && it.identity == sender.identity) else {
        return;
    };
    let heard = peers.and_then(|it| it.get(state, sender.number));
    let sighting = Sighting {
        contact_version: listed.contact.version,
        silent_us: heard.map(|it| turn.now_us.saturating_sub(it.at_us)),
        committed: heard.and_then(|it| it.committed),
    };
    (turn.outbox).send_sealed(
        turn.host,
        [address],
        Body::Sighting(sighting),
        sender.identity,
    );
}

/// Returns the recorded addresses that members have left, and at which none of them is now.
fn vacated<'a>(turn: &Turn<'a, impl Host>) -> Vec<&'a str> {
    let present = turn.host.contact().members;
    let left = turn.state.contact().members.iter().filter(|old| {
        present.iter().any(|it| it.id == old.id)
            && present.iter().all(|it| it.peer_address != old.peer_address)
    });
    left.map(|it| it.peer_address.as_str()).collect()
}

fn pass_to_leader(turn: &mut Turn<'_, impl Host>, bytes: &[u8]) {
    let contact = turn.host.contact();
    let leader = contact.members.iter().find(|it| it.id == contact.leader);
    if let Some(leader) = leader.filter(|it| it.peer_address != turn.host.address()) {
        let (address, bytes) = (leader.peer_address.clone(), bytes.to_vec());
        turn.outbox.outputs.push(Output::Send { address, bytes });
    }
}
