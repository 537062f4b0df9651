//! Derives a group's initial state from the configuration.

use std::collections::BTreeMap;

use bytes::Bytes;
use raft::{ConfState, NodeId};

use crate::config::{Config, PeerInfo};
use crate::entry::bootstrap::Bootstrap;
use crate::entry::features::FeatureLevelError;
use crate::group::Member;

/// Bytes of entries under way to one follower.
const INFLIGHT_BYTES_MAX: usize = 8 << 20;

/// Returns Raft's configuration.
pub(super) fn raft_config(config: &Config) -> raft::Config {
    let ticks = |ms: u64| {
        u32::try_from(ms / config.tick_ms)
            .unwrap_or(u32::MAX / 4)
            .max(1)
    };
    let bootstrap = Bootstrap {
        feature_level: match config.shard_of {
            // A shard rises to the level of the cluster that adds it.
            Some(_) => config.feature_levels.floor(),
            None => config.feature_levels.first_level(config.feature_level_max),
        },
        secret: config.cluster_secret,
        members: config
            .members
            .iter()
            .map(|(&node, peer)| (node, peer.clone()))
            .collect(),
    };
    let election_ticks = ticks(config.election_timeout_ms);
    raft::Config {
        cluster: config.cluster,
        group: config.group,
        conf: first_conf(config),
        election_timeout_ticks_min: election_ticks,
        election_timeout_ticks_max: election_ticks * 2,
        heartbeat_ticks: ticks(config.heartbeat_ms),
        append_bytes_max: config.batch_bytes_max,
        // Entries in flight delay a follower's heartbeats.
        inflight_bytes_max: INFLIGHT_BYTES_MAX,
        uncommitted_bytes_max: config.unapplied_bytes_max * 2,
        log_cache_bytes_max: config.unapplied_bytes_max,
        seed: config.seed,
        bootstrap: Bytes::from(bootstrap.encode()),
        ..raft::Config::new(config.node, config.members.keys().copied())
    }
}

/// Returns the configuration before the first entry. It is empty on a joining node, which follows
/// any leader until its log names the members.
fn first_conf(config: &Config) -> ConfState {
    match config.is_joined {
        true => ConfState::default(),
        false => ConfState::of_voters(config.members.keys().copied()),
    }
}

/// Returns the members as configured, before any has connected.
pub(super) fn members(config: &Config) -> BTreeMap<NodeId, Member> {
    let member = |(&node, peer_addr): (&NodeId, &String)| {
        let info = (node == config.node).then(|| own_info(config));
        let member = Member {
            peer_addr: peer_addr.clone(),
            votes: !config.is_joined,
            ..Member::new(info)
        };
        (node, member)
    };
    config.members.iter().map(member).collect()
}

/// Describes this node as its handshake does.
pub(super) fn own_info(config: &Config) -> PeerInfo {
    PeerInfo {
        client_addr: config.client_addr.clone(),
        direct_addr: config.direct_addr.clone(),
        sentinel_port: config.sentinel.port,
        version: config.info.version.clone(),
        incarnation: config.incarnation,
        peer_addr: String::new(),
        feature_level: config.feature_levels.newest,
    }
}

/// The reason why a replica cannot start.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum StartError {
    /// Raft refuses the configuration or the recovered state.
    #[error(transparent)]
    Raft(#[from] raft::ConfigError),
    /// The tick is too long for the heartbeat interval.
    #[error(
        "the tick ({tick_ms} ms) must be shorter than the heartbeat interval ({heartbeat_ms} ms)"
    )]
    Tick { tick_ms: u64, heartbeat_ms: u64 },
    /// The log or snapshot has an unsupported feature level.
    #[error(transparent)]
    FeatureLevel(#[from] FeatureLevelError),
}
