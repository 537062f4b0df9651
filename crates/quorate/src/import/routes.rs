//! The connections to the shards of the target, and the shard of each slot.
//!
//! An unsharded cluster is a first shard with all slots.

use std::{collections::BTreeMap, time::Duration};

use shards::{SLOT_COUNT, ShardId, State};

use crate::{
    backup::shard_state,
    client::{CONNECT_TIMEOUT, ClientError, Cluster, Connection},
    login::Login,
};

pub(super) struct Routes {
    /// The first shard takes databases 1 to 15, libraries and users.
    pub(super) first: Cluster,
    others: BTreeMap<ShardId, Cluster>,
    /// The last known owner of each slot. Empty while the cluster is not known to be sharded.
    owners: Vec<ShardId>,
}

impl Routes {
    pub(super) fn new(first: Cluster) -> Self {
        Routes {
            first,
            others: BTreeMap::new(),
            owners: Vec::new(),
        }
    }

    /// Asks a shard about the slots that were taken to be its own. If it does not answer, asks the first.
    pub(super) fn refresh(&mut self, shard: ShardId) {
        let mut ask = |asked| {
            let connection = self.cluster(asked).connect(CONNECT_TIMEOUT).ok()?;
            let state = shard_state(connection);
            // The reply to a request that has timed out may still come.
            state.inspect_err(|_| self.cluster(asked).close()).ok()?
        };
        let state =
            ask(shard).or_else(|| (shard != ShardId::FIRST).then(|| ask(ShardId::FIRST))?);
        if let Some(state) = state.filter(|it| it.cluster() != 0) {
            self.learn(shard, &state);
        }
    }

    /// Returns the connection to a shard. A shard that stays away may have passed its slots on, so only an
    /// unsharded cluster gets all of `patience`.
    pub(super) fn connect(
        &mut self,
        shard: ShardId,
        patience: Duration,
    ) -> Result<&mut Connection, ClientError> {
        let patience = match self.is_sharded() {
            true => patience.min(CONNECT_TIMEOUT),
            false => patience,
        };
        self.cluster(shard).connect(patience)
    }

    pub(super) fn connection(&mut self, shard: ShardId) -> Option<&mut Connection> {
        self.cluster(shard).connection()
    }

    /// Drops a connection that has failed.
    pub(super) fn abandon(&mut self, shard: ShardId) {
        self.cluster(shard).abandon();
        if self.is_sharded() {
            self.refresh(shard);
        }
    }

    pub(super) fn close(&mut self) {
        self.first.close();
        self.others.values_mut().for_each(Cluster::close);
    }

    pub(super) fn is_sharded(&self) -> bool {
        !self.owners.is_empty()
    }

    /// Returns the shards beside the first.
    pub(super) fn others(&self) -> Vec<ShardId> {
        self.others.keys().copied().collect()
    }

    /// Returns the shard of a key in the selected database.
    pub(super) fn shard_of(&self, key: &[u8]) -> ShardId {
        match self.is_sharded() && self.first.login().database == 0 {
            true => self.owners[usize::from(kv::key_slot(key))],
            false => ShardId::FIRST,
        }
    }

    fn cluster(&mut self, shard: ShardId) -> &mut Cluster {
        self.others.get_mut(&shard).unwrap_or(&mut self.first)
    }

    fn learn(&mut self, shard: ShardId, state: &State) {
        // The user may have named a node of any shard.
        let is_first_elsewhere = !self.is_sharded() && !state.is_first();
        self.owners.resize(SLOT_COUNT.into(), ShardId::FIRST);
        for (slot, owner) in (0..).zip(&mut self.owners) {
            if *owner == shard {
                *owner = state.map().owner(slot);
            }
        }
        for (number, listed) in state.roster().shards() {
            let members = listed.contact.members.iter();
            let addresses = members.filter_map(|member| match number {
                ShardId::FIRST => member.client_address.parse().ok(),
                _ => member.direct_address.parse().ok(),
            });
            let addresses = Vec::from_iter(addresses);
            let login = self.first.login().clone();
            match number {
                _ if addresses.is_empty() => {}
                ShardId::FIRST if is_first_elsewhere => self.first = Cluster::new(addresses, login),
                ShardId::FIRST => self.first.add_addresses(addresses),
                _ => {
                    let login = Login {
                        database: 0,
                        ..login
                    };
                    let new = || Cluster::new(addresses.clone(), login);
                    let cluster = self.others.entry(number).or_insert_with(new);
                    cluster.add_addresses(addresses);
                }
            }
        }
    }
}
