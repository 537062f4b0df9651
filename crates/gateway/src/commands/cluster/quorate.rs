//! Parses the QUORATE command and formats its replies. The group carries out membership changes.

use group::entry::features::FeatureLevels;
use group::entry::roster::{ADDRESS_BYTES_MAX, is_address};
use group::{Member, MemberChange};
use kv::facts::ServedEarly;
use raft::NodeId;

use crate::commands::node::status::{MemberReport, RaftReport};
use crate::commands::prelude::*;
use crate::commands::replication::replicas;
use crate::node::GroupRequest;

/// Begins the row of a subcommand of QUORATE that is answered later.
const fn deferred_row(id: u16, name: &'static str, arity: i32, since: &'static str) -> CommandSpec {
    subcommand(id, "quorate", name, arity)
        .in_group(Group::Cluster, since)
        .flags(&[ADMIN, NOSCRIPT, STALE, NO_MULTI, ALLOW_BUSY])
}

pub(crate) static ROWS: &[CommandSpec] = &[data_row("", "quorate").subcommands(&[
    deferred_row(751, "add-node", -3, "7.0.0")
        .like(Equivalent::AddNode)
        .docs(
            "Adds a node, which votes as soon as it has caught up; replies its id.",
            "O(N), N being the number of nodes",
            "peer-address [ID id] [LEARNER]",
        )
        .facts(&audited(AuditKind::Members))
        .session(&deferred(change_members)),
    deferred_row(770, "backup", -3, "7.0.0")
        .like(Equivalent::Sync)
        .docs(
            "Hands out the node's newest snapshot, piece by piece: see \"quorate backup\".",
            "O(N), N being the number of bytes",
            "BEGIN | READ offset count | SHARD | MARK milliseconds | RELEASE mark | WRITE mark",
        )
        .facts(&audited_by(super::backup::audit_kind))
        .session(&deferred(super::backup::begin)),
    deferred_row(752, "demote", -3, "7.0.0")
        .like(Equivalent::ChangeNode)
        .docs(
            "Takes a member's vote; it goes on receiving the log.",
            "O(N), N being the number of nodes",
            "id [FORCE]",
        )
        .facts(&audited(AuditKind::Members))
        .session(&deferred(change_members)),
    replicas::DRAIN,
    data_row("quorate", "feed"),
    data_row("quorate", "follow"),
    subcommand(753, "quorate", "help", 2)
        .in_group(Group::Cluster, "7.0.0")
        .flags(&[LOADING, STALE])
        .docs(
            "Describes the subcommands.",
            "O(N), N being the number of nodes",
            "",
        )
        .session(&GeneratedHelp),
    deferred_row(754, "join", -4, "7.0.0")
        .like(Equivalent::AddNode)
        .docs(
            "Asks for an id as a new node; sent by a node that joins.",
            "O(N), N being the number of nodes",
            "peer-address token [REPLACE id] [LEARNER] [LEVELS least newest]",
        )
        .facts(&audited(AuditKind::Members).served(ServedEarly::WithoutUsers))
        .session(&deferred(change_members)),
    subcommand(755, "quorate", "members", 2)
        .in_group(Group::Cluster, "7.0.0")
        .flags(&[ADMIN, NOSCRIPT, LOADING, STALE])
        .docs(
            "Lists the members with their roles and progress.",
            "O(N), N being the number of nodes",
            "",
        )
        .like(Equivalent::Role)
        .shards(kv::ShardRule::Status)
        .facts(&UNAUDITED)
        .session(&in_place(members)),
    deferred_row(756, "promote", 3, "7.0.0")
        .like(Equivalent::ChangeNode)
        .docs(
            "Gives a learner that has caught up a vote.",
            "O(N), N being the number of nodes",
            "id",
        )
        .facts(&audited(AuditKind::Members))
        .session(&deferred(change_members)),
    super::region::REGION,
    deferred_row(757, "remove-node", -3, "7.0.0")
        .like(Equivalent::ChangeNode)
        .docs(
            "Removes a member for good; its id is never used again.",
            "O(N), N being the number of nodes",
            "id [FORCE]",
        )
        .facts(&audited(AuditKind::Members))
        .session(&deferred(change_members)),
    deferred_row(758, "replace", -4, "7.0.0")
        .like(Equivalent::AddNode)
        .docs(
            "Adds a node in the place of one that does not come back.",
            "O(N), N being the number of nodes",
            "id peer-address",
        )
        .facts(&audited(AuditKind::Members))
        .session(&deferred(change_members)),
    data_row("quorate", "set"),
    super::shard::SHARD,
    data_row("quorate", "sources"),
    deferred_row(759, "transfer", 3, "7.0.0")
        .like(Equivalent::Failover)
        .docs(
            "Hands the leadership to a member.",
            "O(N), N being the number of nodes",
            "id",
        )
        .facts(&audited(AuditKind::Members))
        .session(&deferred(change_members)),
    data_row("quorate", "turn"),
    data_row("quorate", "upload"),
])];

/// Gives each step of QUORATE REGION and QUORATE SHARD a line in the audit log, unless it only reports.
pub(super) fn kind_of_step(args: &[&[u8]]) -> Option<AuditKind> {
    let step = args.get(2)?;
    (!is(step, "state") && !is(step, "status")).then_some(AuditKind::Members)
}

/// QUORATE ADD-NODE and the other commands that change the members.
fn change_members(node: &mut Node, deferred: Deferred) {
    match parse_change(&deferred.args()) {
        Ok(request) => node
            .gateway
            .errands
            .requests
            .push(GroupRequest::Members(request, deferred)),
        Err(text) => node.gateway.answer(deferred, |out| out.error(text)),
    }
}

/// Parses a subcommand that changes the cluster. `args[1]` is its name, and the error is the
/// reply's text.
fn parse_change(args: &[&[u8]]) -> Result<MemberChange, String> {
    let options = &args[3..];
    let name = args[1].to_ascii_lowercase();
    match name.as_slice() {
        b"add-node" => add(address(args[2])?, options),
        b"join" => join(args),
        b"replace" => {
            let [peer_addr] = options else {
                return Err(SYNTAX.to_owned());
            };
            Ok(MemberChange::Add {
                peer_addr: address(peer_addr)?,
                id: None,
                token: 0,
                replaces: Some(node_id(args[2])?),
                is_learner: false,
                is_join: false,
                levels: None,
            })
        }
        b"remove-node" => Ok(MemberChange::Remove {
            id: node_id(args[2])?,
            force: force(options)?,
        }),
        b"demote" => Ok(MemberChange::Demote {
            id: node_id(args[2])?,
            force: force(options)?,
        }),
        b"promote" => Ok(MemberChange::Promote(node_id(args[2])?)),
        b"transfer" => Ok(MemberChange::Transfer(node_id(args[2])?)),
        _ => Err(SYNTAX.to_owned()),
    }
}

/// `QUORATE ADD-NODE peer-address [ID id] [LEARNER]`
fn add(peer_addr: String, mut options: &[&[u8]]) -> Result<MemberChange, String> {
    let (mut id, mut is_learner) = (None, false);
    while let [option, rest @ ..] = options {
        options = match rest {
            rest if is(option, "learner") => {
                is_learner = true;
                rest
            }
            [value, rest @ ..] if is(option, "id") => {
                id = Some(node_id(value)?);
                rest
            }
            _ => return Err(SYNTAX.to_owned()),
        };
    }
    Ok(MemberChange::Add {
        peer_addr,
        id,
        token: 0,
        replaces: None,
        is_learner,
        is_join: false,
        levels: None,
    })
}

/// `QUORATE JOIN peer-address token [REPLACE id] [LEARNER] [LEVELS least newest]`.
fn join(args: &[&[u8]]) -> Result<MemberChange, String> {
    let token = std::str::from_utf8(args[3]).ok();
    let token = token.and_then(|digits| u64::from_str_radix(digits, 16).ok());
    let Some(token) = token.filter(|token| *token != 0) else {
        return Err("ERR the token is a hexadecimal number, and not 0".to_owned());
    };
    let (mut replaces, mut is_learner) = (None, false);
    // A node that names no levels knows only the first, so the leader refuses it.
    let mut levels = Some(FeatureLevels {
        least: 1,
        newest: 1,
    });
    let mut options = &args[4..];
    while let [option, rest @ ..] = options {
        options = match rest {
            rest if is(option, "learner") => {
                is_learner = true;
                rest
            }
            [value, rest @ ..] if is(option, "replace") => {
                replaces = Some(node_id(value)?);
                rest
            }
            [least, newest, rest @ ..] if is(option, "levels") => {
                let (least, newest) = (level(least)?, level(newest)?);
                levels = Some(FeatureLevels { least, newest });
                rest
            }
            _ => return Err(SYNTAX.to_owned()),
        };
    }
    if is_learner && replaces.is_some() {
        return Err("ERR a learner cannot take the place of a voter".to_owned());
    }
    Ok(MemberChange::Add {
        peer_addr: address(args[2])?,
        id: None,
        token,
        replaces,
        is_learner,
        is_join: true,
        levels,
    })
}

fn level(arg: &[u8]) -> Result<u32, String> {
    let level = integer(arg).and_then(|level| u32::try_from(level).ok());
    level.ok_or_else(|| "ERR a feature level is a number from 0 on".to_owned())
}

fn force(options: &[&[u8]]) -> Result<bool, String> {
    match options {
        [] => Ok(false),
        [option] if is(option, "force") => Ok(true),
        _ => Err(SYNTAX.to_owned()),
    }
}

/// A node id, as `3` or `n3`.
fn node_id(arg: &[u8]) -> Result<NodeId, String> {
    let digits = arg.strip_prefix(b"n").unwrap_or(arg);
    match integer(digits) {
        Some(id) if id > 0 => Ok(NodeId(id as u64)),
        _ => Err("ERR a node id is a number from 1 on".to_owned()),
    }
}

fn address(arg: &[u8]) -> Result<String, String> {
    let text = std::str::from_utf8(arg)
        .ok()
        .filter(|text| is_address(text));
    text.map(str::to_owned).ok_or_else(|| {
        format!(
            "ERR a peer address is HOST:PORT as the other nodes reach it, at most \
             {ADDRESS_BYTES_MAX} bytes, and not 0.0.0.0"
        )
    })
}

/// `QUORATE MEMBERS`: this node's view. The leader's is the most complete.
fn members(node: &mut Node, _client: ClientId, _args: &[&[u8]], out: &mut Encoder<'_>) {
    let raft = RaftReport::of(node.gateway, node.group);
    let is_changing = node.group.consensus().is_changing;
    out.map(7);
    integer_field(out, "node", raft.id);
    integer_field(out, "leader", raft.leader);
    integer_field(out, "term", raft.term);
    integer_field(out, "commit", raft.commit);
    text_field(out, "change", if is_changing { "under way" } else { "" });
    key(out, "members");
    out.array(node.group.members().len());
    for (id, member) in node.group.members() {
        write_member(node, *id, member, out);
    }
    integer_field(out, "feature-level", raft.level);
}

fn write_member(node: &Node, id: NodeId, member: &Member, out: &mut Encoder<'_>) {
    let is_self = id == node.gateway.config.node;
    let report = MemberReport::of(node, id, member);
    let is_alive = is_self || (member.connected && member.is_alive);
    out.map(8);
    integer_field(out, "id", id.0);
    text_field(out, "peer-address", report.peer_addr);
    text_field(out, "client-address", report.client_addr);
    text_field(out, "role", if member.votes { "voter" } else { "learner" });
    text_field(out, "alive", if is_alive { "yes" } else { "no" });
    integer_field(out, "matched", report.matched);
    integer_field(out, "feature-level", member.feature_level);
    text_field(out, "intent", report.intent);
}

#[cfg(test)]
mod tests {
    use group::entry::roster::Intent;

    use super::*;
    use crate::commands::testing::TestNode;

    fn parse(line: &str) -> Result<MemberChange, String> {
        let words: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
        parse_change(&words)
    }

    #[test]
    fn changes_are_read_and_what_makes_no_sense_is_refused() {
        let add = |id, is_learner| MemberChange::Add {
            peer_addr: "h:1".into(),
            id,
            token: 0,
            replaces: None,
            is_learner,
            is_join: false,
            levels: None,
        };
        assert_eq!(parse("QUORATE ADD-NODE h:1"), Ok(add(None, false)));
        assert_eq!(
            parse("QUORATE add-node h:1 LEARNER ID 7"),
            Ok(add(Some(NodeId(7)), true))
        );
        assert_eq!(
            parse("QUORATE REMOVE-NODE n3 force"),
            Ok(MemberChange::Remove {
                id: NodeId(3),
                force: true
            })
        );
        assert_eq!(
            parse("QUORATE JOIN h:1 ff REPLACE 2"),
            Ok(MemberChange::Add {
                peer_addr: "h:1".into(),
                id: None,
                token: 255,
                replaces: Some(NodeId(2)),
                is_learner: false,
                is_join: true,
                levels: Some(FeatureLevels {
                    least: 1,
                    newest: 1
                }),
            })
        );
        let levels = |line| match parse(line) {
            Ok(MemberChange::Add { levels, .. }) => levels,
            other => panic!("{other:?}"),
        };
        assert_eq!(
            levels("QUORATE JOIN h:1 ff LEVELS 2 5 LEARNER"),
            Some(FeatureLevels {
                least: 2,
                newest: 5
            })
        );
        for bad in [
            "QUORATE ADD-NODE h",
            "QUORATE ADD-NODE h:1 ID",
            "QUORATE ADD-NODE h:1 ID 0",
            "QUORATE ADD-NODE h:1 NOW",
            "QUORATE JOIN h:1 0",
            "QUORATE JOIN h:1 xyz",
            "QUORATE JOIN h:1 1 LEVELS 2",
            "QUORATE JOIN h:1 1 LEVELS 1 -2",
            "QUORATE JOIN h:1 1 LEARNER REPLACE 3",
            "QUORATE REMOVE-NODE x",
            "QUORATE REMOVE-NODE -1",
            "QUORATE REMOVE-NODE 3 PLEASE",
            "QUORATE REPLACE 3 h:1 FORCE",
        ] {
            assert!(parse(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn members_tells_what_is_known_of_each() {
        let mut node = TestNode::of(2);
        let client = node.connect();
        node.edit_member(2, |second| {
            (second.votes, second.intent) = (false, Intent::Replace(NodeId(9)))
        });
        let reply = node.reply(client, "QUORATE MEMBERS");
        for part in [
            "10.0.0.2:8000",
            "learner",
            "replaces node 9 when it has caught up",
        ] {
            assert!(reply.contains(part), "{reply}");
        }
    }

    #[test]
    fn who_leads_is_told_as_far_as_it_is_known() {
        let mut node = TestNode::of(3);
        node.follow(Some(2));
        assert_eq!(
            node.group.not_leader_error(),
            "NOTLEADER the leader is n2 at 10.0.0.2:7000"
        );
        node.follow(None);
        assert!(node.group.not_leader_error().contains("no leader is known"));
    }
}
