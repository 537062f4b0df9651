//! Checks that a new shard has named this cluster, and that it has this cluster's [`Terms`].

use crate::message::{Body, Introduction, Sender};
use crate::terms::Terms;

use super::Turn;
use super::host::Host;

/// The facts that one request has gathered about its group.
#[derive(Debug)]
pub(super) struct Vetting {
    token: u64,
    own: Terms,
    /// The terms of the group's node, and its setting `shard-of`.
    theirs: Option<(Terms, Option<String>)>,
    /// The node that has answered at that address, with the peer address that its own group lists.
    named: Option<(Sender, String)>,
}

impl Vetting {
    pub(super) fn new(token: u64, own: Terms) -> Vetting {
        Vetting {
            token,
            own,
            theirs: None,
            named: None,
        }
    }

    /// Asks the group's node for its terms, and the node that it names for its cluster.
    pub(super) fn ask(&self, turn: &mut Turn<'_, impl Host>, address: &str) {
        let token = self.token;
        turn.send([address], Body::AskTerms { token });
        if let Some((_, Some(named))) = &self.theirs
            && !is_listed(turn, named)
        {
            turn.send([named.as_str()], Body::Ask { token: !token });
        }
    }

    pub(super) fn hear_terms(&mut self, token: u64, terms: Terms, shard_of: Option<&str>) {
        if token == self.token {
            self.theirs = Some((terms, shard_of.map(str::to_owned)));
        }
    }

    pub(super) fn hear_introduction(&mut self, token: u64, sender: Sender, address: &str) {
        if token == !self.token {
            self.named = Some((sender, address.to_owned()));
        }
    }

    /// Returns true if the group may join, and false while an answer is missing. The error continues a
    /// sentence about the group.
    ///
    /// A replacement may have other terms, because its slots are down until it joins.
    pub(super) fn check(
        &self,
        turn: &Turn<'_, impl Host>,
        about: &Introduction,
        is_replacement: bool,
        is_late: bool,
    ) -> Result<bool, String> {
        // The data of a recovered or restored shard names its cluster.
        if about.number.is_some() {
            return Ok(true);
        }
        let Some((terms, shard_of)) = &self.theirs else {
            return Ok(false);
        };
        if !self.names_this_cluster(turn, shard_of.as_deref(), is_late)? {
            return Ok(false);
        }
        // The elements of a shard with larger entries could not move to the others.
        let is_larger = terms.entry_bytes_max > self.own.entry_bytes_max;
        let setting = terms.weaker_setting(&self.own);
        match setting.or(is_larger.then_some("max-entry-size")) {
            Some(setting) if !is_replacement => Err(format!(
                "does not have this cluster's setting {setting}; restart its nodes with the same --{setting}"
            )),
            _ => Ok(true),
        }
    }

    fn names_this_cluster(
        &self,
        turn: &Turn<'_, impl Host>,
        shard_of: Option<&str>,
        is_late: bool,
    ) -> Result<bool, String> {
        let named = shard_of.ok_or("names no cluster; start its nodes with --shard-of")?;
        let is_own = |(sender, address): &(Sender, String)| {
            (sender.cluster != 0 && sender.cluster == turn.state.cluster())
                || is_listed(turn, address)
        };
        match &self.named {
            _ if is_listed(turn, named) => Ok(true),
            Some(node) if is_own(node) => Ok(true),
            Some(_) => Err(format!(
                "names {named} in --shard-of, which belongs to another cluster; send the command there, or \
                 correct the setting"
            )),
            None if is_late => Err(format!(
                "names {named} in --shard-of, where no node answers; restart its nodes with a peer address \
                 of this cluster"
            )),
            None => Ok(false),
        }
    }
}

/// Returns true if this cluster lists a node at this peer address. The node may be down.
fn is_listed(turn: &Turn<'_, impl Host>, address: &str) -> bool {
    let own = turn.host.contact();
    // A restored shard still lists the cluster of its backup.
    let shards = turn.state.roster().shards();
    let shards = shards.filter(|_| turn.state.is_member());
    let contacts = shards.map(|(_, shard)| &shard.contact).chain([&own]);
    let mut members = contacts.flat_map(|contact| &contact.members);
    members.any(|member| member.peer_address == address)
}
