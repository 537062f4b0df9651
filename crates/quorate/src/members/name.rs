//! The ways in which an operator names a member.

use std::str::FromStr;

use procedures::admin::{Admin, Member, Members};
use server::config::Address;

use crate::{failure::Failure, init::plan};

#[derive(Debug, Clone)]
pub(crate) enum NodeName {
    Id(u64),
    Host(String),
    /// A peer address or a client address, for machines with several nodes.
    Address(Address),
}

impl NodeName {
    /// Returns the id. An id is not looked up, so the leader says if it is unknown.
    pub(crate) fn id(&self, admin: &mut Admin) -> Result<u64, Failure> {
        match self {
            NodeName::Id(id) => Ok(*id),
            _ => Ok(self.find(&admin.members()?)?.id),
        }
    }

    pub(crate) fn find<'a>(&self, members: &'a Members) -> Result<&'a Member, Failure> {
        let named = Vec::from_iter(members.members.iter().filter(|it| self.names(it)));
        let list = |members: &[&Member]| {
            let lines = (members.iter()).map(|it| format!("node {} at {}", it.id, it.peer_addr));
            Vec::from_iter(lines).join(", ")
        };
        match named[..] {
            [one] => Ok(one),
            [] => Err(Failure::running(format!(
                "{self} is not a member, nothing was changed: the members are {}",
                list(&Vec::from_iter(&members.members))
            ))),
            _ => Err(Failure::usage(format!(
                "{self} has several members, nothing was changed: give the id of one of {}",
                list(&named)
            ))),
        }
    }

    fn names(&self, member: &Member) -> bool {
        let addresses = [member.peer_addr.parse().ok(), member.client_addr.clone()];
        let mut addresses = addresses.into_iter().flatten();
        match self {
            NodeName::Id(id) => member.id == *id,
            NodeName::Host(host) => addresses.any(|it| it.host.eq_ignore_ascii_case(host)),
            NodeName::Address(address) => addresses.any(|it| it == *address),
        }
    }
}

impl FromStr for NodeName {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<NodeName, &'static str> {
        (text.parse().ok().map(NodeName::Id))
            .or_else(|| text.parse().ok().map(NodeName::Address))
            .or_else(|| plan::host(text).ok().map(NodeName::Host))
            .ok_or("write a member's host name, or its id")
    }
}

impl std::fmt::Display for NodeName {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            NodeName::Id(id) => write!(formatter, "node {id}"),
            NodeName::Host(host) => formatter.write_str(host),
            NodeName::Address(address) => address.fmt(formatter),
        }
    }
}
