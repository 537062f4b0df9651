//! Determines a node's identity and checks the configuration against it.
//!
//! The data directory is authoritative. The configuration must not name another node or cluster,
//! but its member list may change.
//!
//! Founders from earlier releases have no CHARTER. Their cluster id is a hash of the name and the
//! founders in the log, so [`Identity::prove`] can still check the name.

use std::collections::BTreeMap;
use std::path::Path;

use raft::NodeId;
use vfs::Vfs;
use wal::{Charter, DataDirError};

use crate::config::{Config, Origin, cluster_id};
use crate::error::ServeError;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Identity {
    pub(crate) cluster: u64,
    /// The id that the settings yield, if the cluster was restored or recovered.
    pub(crate) former_cluster: Option<u64>,
    pub(crate) cluster_name: String,
    pub(crate) node: u64,
    /// The peer addresses of the founders, or of the members when this node joined. They include
    /// this node.
    pub(crate) members: BTreeMap<NodeId, String>,
    /// True if it joined an existing cluster.
    pub(crate) is_joined: bool,
    /// True if its data directory has no CHARTER yet.
    pub(crate) is_unwritten: bool,
}

impl Identity {
    /// Reads the identity and checks the configuration against it.
    pub(crate) fn of(config: &Config, vfs: &dyn Vfs) -> Result<Identity, ServeError> {
        match Charter::read(vfs, &config.data_dir)? {
            None => Identity::without_charter(config, vfs),
            Some(charter) if !charter.is_complete() => Err(ServeError::NotJoined {
                path: config.data_dir.clone(),
            }),
            Some(charter) => {
                check(config, &charter)?;
                Ok(Identity::from_charter(config, charter))
            }
        }
    }

    /// A new founder, or one that only earlier releases have run.
    fn without_charter(config: &Config, vfs: &dyn Vfs) -> Result<Identity, ServeError> {
        let configured = Identity::configured(config);
        let Some(found) = wal::data_dir::read_identity(vfs, &config.data_dir)? else {
            return Ok(configured);
        };
        let is_said = !matches!(config.origin("node-id"), Origin::Default);
        if found.cluster == configured.cluster || (is_said && found.node != config.node_id) {
            return Ok(configured);
        }
        Ok(Identity {
            cluster: found.cluster,
            node: found.node,
            ..configured
        })
    }

    /// Checks the configured cluster name against the cluster id, using the founders from the log.
    /// This is needed only without a CHARTER, after the member list has changed.
    pub(crate) fn prove(
        &self,
        config: &Config,
        founders: Option<Vec<(NodeId, String)>>,
    ) -> Result<(), ServeError> {
        if !self.is_unwritten || self.cluster == config.cluster_id() {
            return Ok(());
        }
        let founders = founders.unwrap_or_default();
        let founders = founders.iter().map(|(id, at)| (id.0, at.as_str()));
        let name = &self.cluster_name;
        let ids = [cluster_id(name, founders), cluster_id(name, [("", ""); 0])];
        match ids.contains(&self.cluster) {
            true => Ok(()),
            false => Err(DataDirError::OtherCluster {
                path: config.data_dir.clone(),
                found: self.cluster,
                expected: config.cluster_id(),
            }
            .into()),
        }
    }

    /// Returns the CHARTER for this identity.
    pub(crate) fn charter(&self) -> Charter {
        let members = self.members.iter();
        Charter {
            cluster: self.cluster,
            node: self.node,
            cluster_name: self.cluster_name.clone(),
            members: members.map(|(id, at)| (id.0, at.clone())).collect(),
            ..Charter::default()
        }
    }

    fn configured(config: &Config) -> Identity {
        let members = config.members().into_iter();
        Identity {
            cluster: config.cluster_id(),
            former_cluster: None,
            cluster_name: config.cluster_name.clone(),
            node: config.node_id,
            members: members
                .map(|(id, address)| (NodeId(id), address.to_string()))
                .collect(),
            is_joined: false,
            is_unwritten: true,
        }
    }

    fn from_charter(config: &Config, charter: Charter) -> Identity {
        let is_joined = charter.is_joined();
        let members = charter.members.into_iter();
        let mut members: BTreeMap<NodeId, String> =
            members.map(|(id, address)| (NodeId(id), address)).collect();
        members.insert(NodeId(charter.node), config.reached_at().to_string());
        // A node that got a restored cluster's data from its peers must mark the archive as they do.
        let restores = config.restore_from.is_some() && !config.cluster.is_empty();
        let configured = restores.then(|| config.cluster_id());
        Identity {
            cluster: charter.cluster,
            former_cluster: Some(charter.former_cluster)
                .filter(|id| *id != 0)
                .or(configured.filter(|id| *id != charter.cluster)),
            cluster_name: charter.cluster_name,
            node: charter.node,
            members,
            is_joined,
            is_unwritten: false,
        }
    }

    /// Returns this node's peer address.
    pub(crate) fn peer_addr(&self) -> String {
        let address = self.members.get(&NodeId(self.node));
        address.cloned().unwrap_or_default()
    }
}

/// Refuses a configuration that names another node or cluster than the CHARTER.
fn check(config: &Config, charter: &Charter) -> Result<(), ServeError> {
    let path = || config.data_dir.clone();
    let is_said = |key| !matches!(config.origin(key), Origin::Default);
    let is_own = [charter.node, charter.configured_node].contains(&config.node_id);
    if is_said("node-id") && !is_own {
        return Err(DataDirError::OtherNode {
            path: path(),
            found: charter.node,
            expected: config.node_id,
        }
        .into());
    }
    let is_former = charter.former_cluster != 0 && config.cluster_id() == charter.former_cluster;
    let other_name = is_said("cluster-name") && config.cluster_name != charter.cluster_name;
    if other_name && !is_former {
        return Err(DataDirError::OtherCluster {
            path: path(),
            found: charter.cluster,
            expected: config.cluster_id(),
        }
        .into());
    }
    Ok(())
}

/// Reads a data directory's CHARTER, for the command-line tools.
pub fn read_charter(data_dir: &Path) -> Result<Option<Charter>, DataDirError> {
    Charter::read(&vfs::StdVfs::new(), data_dir)
}

/// Returns true if a node has used this data directory.
pub fn is_in_use(data_dir: &Path) -> Result<bool, DataDirError> {
    Ok(wal::data_dir::read_identity(&vfs::StdVfs::new(), data_dir)?.is_some())
}

/// Draws a join token and durably writes it into a new CHARTER, together with `peer_bind`.
pub fn begin_charter(data_dir: &Path, peer_bind: &str) -> Result<Charter, ServeError> {
    let charter = Charter {
        token: draw_token()?,
        peer_bind: peer_bind.to_owned(),
        ..Charter::default()
    };
    write_charter(data_dir, &charter)?;
    Ok(charter)
}

/// Draws a random number that is not 0.
pub(crate) fn draw_token() -> Result<u64, ServeError> {
    let mut drawn = [0; 8];
    getrandom::fill(&mut drawn).map_err(|error| ServeError::System {
        what: "draw random numbers",
        source: std::io::Error::other(error.to_string()),
    })?;
    Ok(u64::from_le_bytes(drawn).max(1))
}

/// Durably writes a data directory's CHARTER.
pub fn write_charter(data_dir: &Path, charter: &Charter) -> Result<(), DataDirError> {
    charter.write(&vfs::StdVfs::new(), data_dir)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn config(flags: &[(&str, &str)]) -> Config {
        let flags: Vec<(&str, String)> = flags
            .iter()
            .map(|(key, value)| (*key, (*value).to_owned()))
            .collect();
        Config::load(None, |_| None, &flags).expect("a configuration")
    }

    fn charter() -> Charter {
        Charter {
            token: 9,
            cluster: 77,
            node: 4,
            cluster_name: "orders".into(),
            members: vec![(1, "a:8001".into()), (4, "old:1".into())],
            ..Charter::default()
        }
    }

    fn identity(config: &Config, charter: Option<&Charter>) -> Result<Identity, ServeError> {
        let vfs = vfs::MemVfs::new(1);
        if let Some(charter) = charter {
            charter.write(&vfs, &config.data_dir).expect("room");
        }
        Identity::of(config, &vfs)
    }

    #[test]
    fn a_first_member_is_who_its_configuration_says() {
        let config = config(&[("cluster-name", "orders")]);
        let identity = identity(&config, None).expect("it says all");
        assert_eq!(identity.cluster, config.cluster_id());
        assert_eq!((identity.node, identity.is_joined), (1, false));
    }

    #[test]
    fn a_node_that_joined_is_who_it_was_told_and_listens_where_it_is_told_now() {
        let config = config(&[("peer-bind", "127.0.0.1:8004")]);
        let identity = identity(&config, Some(&charter())).expect("no contradiction");
        assert_eq!((identity.cluster, identity.node), (77, 4));
        assert_eq!(identity.cluster_name, "orders");
        assert_eq!(identity.peer_addr(), "127.0.0.1:8004");
        assert_eq!(identity.members[&NodeId(1)], "a:8001");
        assert!(identity.is_joined);
    }

    #[test]
    fn a_configuration_of_another_node_or_cluster_is_refused() {
        for flags in [&[("node-id", "5")][..], &[("cluster-name", "other")]] {
            let refused = identity(&config(flags), Some(&charter()));
            assert!(matches!(refused, Err(ServeError::DataDir(_))), "{flags:?}");
        }
        for flags in [
            &[("node-id", "4"), ("cluster-name", "orders")][..],
            // The list of founders was rewritten.
            &[("node-id", "4"), ("cluster", "4=127.0.0.1:1,5=127.0.0.1:2")],
            // It took the place of node 2, and kept its command line.
            &[("node-id", "2"), ("cluster", "1=127.0.0.1:1,2=127.0.0.1:2")],
        ] {
            let charter = Charter {
                configured_node: 2,
                ..charter()
            };
            let identity = identity(&config(flags), Some(&charter)).expect("it is the same node");
            assert_eq!((identity.cluster, identity.node), (77, 4));
        }
    }

    #[test]
    fn a_founder_of_an_earlier_release_is_known_by_its_log_when_its_list_was_written_anew() {
        let born = config(&[
            ("node-id", "2"),
            ("cluster", "1=127.0.0.1:11,2=127.0.0.1:12"),
        ]);
        let vfs = vfs::MemVfs::new(1);
        vfs::create_dir_durable(&vfs, &born.data_dir).expect("room");
        let file = wal::data_dir::IdentityFile {
            cluster: born.cluster_id(),
            node: 2,
            incarnation: 1,
            log_exists: true,
            is_outdated: false,
            is_removed: false,
            directory: 7,
        };
        wal::data_dir::write_new_identity(&vfs, &born.data_dir, &file).expect("room");
        let founders = || {
            let founders = [
                (NodeId(1), "127.0.0.1:11".to_owned()),
                (NodeId(2), "127.0.0.1:12".to_owned()),
            ];
            Some(founders.to_vec())
        };
        let moved = [
            ("node-id", "2"),
            ("cluster", "1=127.0.0.1:21,2=127.0.0.1:22,3=127.0.0.1:23"),
        ];
        let identity = Identity::of(&config(&moved), &vfs).expect("the id is compared later");
        assert_eq!(identity.cluster, born.cluster_id());
        identity
            .prove(&config(&moved), founders())
            .expect("it is the same cluster");
        let other = config(&[moved[0], moved[1], ("cluster-name", "other")]);
        let identity = Identity::of(&other, &vfs).expect("the name is compared later");
        assert!(identity.prove(&other, founders()).is_err());
    }

    #[test]
    fn a_new_cluster_made_out_of_an_old_one_goes_by_the_old_configuration() {
        let config = config(&[("node-id", "4"), ("cluster", "4=127.0.0.1:1,5=127.0.0.1:2")]);
        let charter = Charter {
            token: 0,
            former_cluster: config.cluster_id(),
            ..charter()
        };
        let identity = identity(&config, Some(&charter)).expect("it is the former one's");
        assert_eq!(identity.cluster, 77);
    }

    #[test]
    fn a_node_that_was_not_answered_does_not_start() {
        let asked = Charter {
            token: 9,
            ..Charter::default()
        };
        let refused = identity(&config(&[]), Some(&asked));
        assert!(matches!(refused, Err(ServeError::NotJoined { .. })));
    }
}
