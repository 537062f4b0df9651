//! The file `MEMBERS`, from which the tools on a node's machine learn the other members while that node is down.
//!
//! The first line has the cluster's history and the node's id. Each further line has the id and the client address of
//! another member. The file is never synced, because no decision of a node depends on it.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::thread::{self, JoinHandle};
use std::{fmt, fs, io};

use super::NodeInfo;
use crate::config::Address;

const NAME: &str = "MEMBERS";

/// The members of a node's cluster, as that node has last known them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KnownMembers {
    /// The digits that tell this cluster from another one at the same addresses.
    pub history: String,
    /// The id of the node itself.
    pub node: u64,
    /// The client addresses of the other members.
    pub others: BTreeMap<u64, Address>,
}

impl KnownMembers {
    /// Reads the file of a data directory. Returns `None` if it is absent, unreadable or damaged.
    pub fn read(data_dir: &Path) -> Option<KnownMembers> {
        KnownMembers::parse(&fs::read_to_string(data_dir.join(NAME)).ok()?)
    }

    fn parse(text: &str) -> Option<KnownMembers> {
        let mut lines = text
            .strip_suffix('\n')?
            .lines()
            .map(|it| it.split_once(' '));
        let (history, node) = lines.next()??;
        let member =
            |line: Option<(&str, &str)>| Some((line?.0.parse().ok()?, line?.1.parse().ok()?));
        Some(KnownMembers {
            history: history.to_owned(),
            node: node.parse().ok()?,
            others: lines.map(member).collect::<Option<_>>()?,
        })
    }

    /// Returns a node's present members. One that it has not heard since its start keeps its old address.
    fn updated(&self, own: &NodeInfo) -> KnownMembers {
        let members = own.members.iter().filter(|(id, _)| **id != own.id);
        let others = members.filter_map(|(id, member)| {
            let address = member.address.as_ref().or(self.others.get(id))?;
            Some((*id, address.clone()))
        });
        KnownMembers {
            history: own.raft.history.clone(),
            node: own.id,
            others: others.collect(),
        }
    }
}

impl fmt::Display for KnownMembers {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(formatter, "{} {}", self.history, self.node)?;
        (self.others.iter()).try_for_each(|(id, address)| writeln!(formatter, "{id} {address}"))
    }
}

/// Keeps the file current.
#[derive(Debug)]
pub(crate) struct MembersFile {
    path: PathBuf,
    /// The contents that were last read or written.
    known: KnownMembers,
    writer: Option<JoinHandle<io::Result<()>>>,
    has_failed: bool,
}

impl MembersFile {
    pub(crate) fn open(data_dir: &Path) -> MembersFile {
        MembersFile {
            path: data_dir.join(NAME),
            known: KnownMembers::read(data_dir).unwrap_or_default(),
            writer: None,
            has_failed: false,
        }
    }

    /// Writes a change on a thread, because the disk may hang. Call it only for a ready node, whose members are current.
    pub(crate) fn record(&mut self, own: &NodeInfo) {
        if let Some(writer) = self.writer.take_if(|it| it.is_finished()) {
            // A full disk may get room later. A node with its data in memory never has a directory.
            let error = writer.join().ok().and_then(Result::err);
            self.has_failed = error.is_some_and(|it| it.kind() == io::ErrorKind::StorageFull);
        }
        let known = self.known.updated(own);
        let is_alone = known.others.is_empty() && self.known.others.is_empty();
        if self.writer.is_some() || (!self.has_failed && (is_alone || known == self.known)) {
            return;
        }
        let (path, text) = (self.path.clone(), known.to_string());
        let write = move || {
            let new = path.with_extension("new");
            fs::write(&new, text).and_then(|()| fs::rename(&new, path))
        };
        if let Ok(writer) = thread::Builder::new().name("members".into()).spawn(write) {
            (self.known, self.writer) = (known, Some(writer));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_silent_member_keeps_its_address_until_it_is_removed() {
        let old = KnownMembers::parse("ab 1\n2 b:1\n3 c:1\n4 d:1\n").expect("a good file");
        let info = "raft_node_id:1\nraft_role:leader\ncluster_history:ab\nmember_1:client=a:1\n\
                    member_2:peer=b:2\nmember_3:client=[::1]:7\nmember_5:peer=e:2\n";
        let new = old.updated(&NodeInfo::parse(info).expect("a node"));
        assert_eq!(new.to_string(), "ab 1\n2 b:1\n3 [::1]:7\n");
        assert_eq!(KnownMembers::parse(&new.to_string()), Some(new));
        for damaged in ["", "\n", "ab\n", "ab 1\n2 b:1", "ab 1\n\0\0\0\n"] {
            assert_eq!(KnownMembers::parse(damaged), None, "{damaged:?}");
        }
    }
}
