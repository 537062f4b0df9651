//! The CLIENT command. LIST, KILL and PAUSE have their own modules.

use kv::UnblockReply;

use crate::commands::prelude::*;
use crate::connection::Label;
use crate::connection::blocked::{Blocked, WaitEnd};

use super::{client_kill, client_list, client_pause, tracking};

/// Begins the row of a subcommand of CLIENT.
const fn client_row(id: u16, name: &'static str, arity: i32, since: &'static str) -> CommandSpec {
    subcommand(id, "client", name, arity)
        .in_group(Group::Connection, since)
        .categories(&[category::CONNECTION])
        .flags(&[NOSCRIPT, LOADING, STALE])
}

/// The syntax of the filters of LIST and KILL.
macro_rules! filters {
    () => {
        "[ID client-id [client-id ...]] [TYPE <NORMAL | MASTER | PRIMARY | REPLICA | SLAVE | PUBSUB>] \
         [USER username] [ADDR ip:port] [LADDR ip:port] [SKIPME <YES | NO>] [MAXAGE seconds] \
         [IDLE seconds] [NAME name] [FLAGS flags] [LIB-NAME libname] [LIB-VER libver] [DB db] \
         [CAPA capa] [IP ip] [NOT-ID client-id [client-id ...]] [NOT-TYPE type] [NOT-USER username] \
         [NOT-ADDR ip:port] [NOT-LADDR ip:port] [NOT-NAME name] [NOT-FLAGS flags] \
         [NOT-LIB-NAME libname] [NOT-LIB-VER libver] [NOT-DB db] [NOT-CAPA capa] [NOT-IP ip]"
    };
}

pub(crate) static ROWS: &[CommandSpec] = &[
    command(307, "client", -2)
        .in_group(Group::Connection, "2.4.0")
        .docs(
            "Inspects and manages connections.",
            "Depends on the subcommand",
            "",
        )
        .subcommands(&[
            client_row(323, "caching", 3, "6.0.0")
                .docs("Sets whether to track the keys of the next command.", "O(1)", "<YES | NO>")
                .session(&in_place(tracking::caching)),
            client_row(308, "capa", -3, "8.0.0")
                .flags(&[ALLOW_BUSY])
                .docs(
                    "Tells the server what the client can do beyond the protocol (Valkey \
                     8.0).",
                    "O(1)",
                    "capability [capability ...]",
                )
                .session(&in_place(capa)),
            client_row(309, "getname", 2, "2.6.9")
                .docs("Returns the name of this connection.", "O(1)", "")
                .session(&reporting(getname)),
            client_row(324, "getredir", 2, "6.0.0")
                .docs("Returns where invalidation messages go.", "O(1)", "")
                .session(&reporting(tracking::getredir)),
            help_row(310, "client", Group::Connection, "5.0.0")
                .categories(&[category::CONNECTION]),
            client_row(311, "id", 2, "5.0.0")
                .docs("Returns the number of this connection.", "O(1)", "")
                .session(&in_place(id)),
            client_row(312, "info", 2, "6.2.0")
                .tips(&["nondeterministic_output"])
                .docs("Describes this connection.", "O(1)", "")
                .session(&reporting(client_list::info)),
            client_row(313, "kill", -3, "2.4.0").flags(&[ADMIN])
                .docs(
                    "Closes connections of all nodes, or of this one.",
                    "O(N), N being the number of connections",
                    concat!("ip:port | [LOCAL] ", filters!()),
                )
                .shards(kv::ShardRule::Clients)
                .facts(&audited(AuditKind::Clients).showing(AuditedWords::First(usize::MAX)))
                .session(&alone(client_kill::kill).deferring(client_kill::begin)),
            client_row(314, "list", -2, "2.4.0").flags(&[ADMIN])
                .tips(&["nondeterministic_output"])
                .docs(
                    "Describes the connections of all nodes, or of this one.",
                    "O(N), N being the number of connections",
                    concat!("[LOCAL] ", filters!()),
                )
                .shards(kv::ShardRule::Clients)
                .facts(&UNAUDITED)
                .session(&reporting(client_list::list).deferring(client_list::begin)),
            client_row(327, "maint_notifications", -3, "8.8.0")
                .level(levels::DRAIN)
                .docs(
                    "Asks for a push message before this node stops.",
                    "O(1)",
                    "<ON | OFF> [MOVING-ENDPOINT-TYPE type]",
                )
                .shards(kv::ShardRule::Local)
                .session(&in_place(maintenance_notifications)),
            client_row(315, "no-evict", 3, "7.0.0").flags(&[ADMIN])
                .docs(
                    "Exempts this connection from being closed when memory is short.",
                    "O(1)",
                    "<ON | OFF>",
                )
                .facts(&UNAUDITED)
                .session(&in_place(no_evict)),
            client_row(316, "no-touch", 3, "7.2.0")
                .docs(
                    "Keeps this connection's reads from counting as use of the keys.",
                    "O(1)",
                    "<ON | OFF>",
                )
                .session(&in_place(no_touch)),
            client_row(317, "pause", -3, "2.9.50").flags(&[ADMIN])
                .docs(
                    "Holds back the commands of all connections for a while, at all nodes or at this one.",
                    "O(1)",
                    "timeout [WRITE | ALL] [LOCAL]",
                )
                .shards(kv::ShardRule::Clients)
                .facts(&audited(AuditKind::Clients))
                .session(&alone(client_pause::in_transaction).deferring(client_pause::begin)),
            client_row(318, "reply", 3, "3.2.0")
                .docs("Turns replies off and on.", "O(1)", "<ON | OFF | SKIP>")
                .session(&alone(reply)),
            client_row(319, "setinfo", 4, "7.2.0")
                .tips(&["request_policy:all_nodes", "response_policy:all_succeeded"])
                .docs(
                    "Tells the server the name or version of the client library.",
                    "O(1)",
                    "<LIB-NAME libname | LIB-VER libver>",
                )
                .session(&in_place(setinfo)),
            client_row(320, "setname", 3, "2.6.9")
                .tips(&["request_policy:all_nodes", "response_policy:all_succeeded"])
                .docs("Names this connection.", "O(1)", "connection-name")
                .session(&in_place(setname)),
            client_row(325, "tracking", -3, "6.0.0")
                .docs("Turns invalidation messages on or off.", "O(1)", "<ON | OFF> [REDIRECT client-id] [PREFIX prefix [PREFIX prefix ...]] [BCAST] [OPTIN] [OPTOUT] [NOLOOP]")
                .shards(kv::ShardRule::Tracking)
                .session(&in_place(tracking::tracking)),
            client_row(326, "trackinginfo", 2, "6.2.0")
                .docs("Describes the tracking options of this connection.", "O(1)", "")
                .session(&reporting(tracking::info)),
            client_row(321, "unblock", -3, "5.0.0").flags(&[ADMIN])
                .docs(
                    "Ends the wait of a blocked connection.",
                    "O(1)",
                    "client-id [TIMEOUT | ERROR]",
                )
                .facts(&audited(AuditKind::Clients))
                .session(&in_place(unblock)),
            client_row(322, "unpause", -2, "6.2.0").flags(&[ADMIN])
                .docs(
                    "Ends CLIENT PAUSE.",
                    "O(N), N being the number of held connections",
                    "[LOCAL]",
                )
                .shards(kv::ShardRule::Clients)
                .facts(&audited(AuditKind::Clients))
                .session(&alone(client_pause::in_transaction).deferring(client_pause::begin)),
        ]),
];

/// The error for a name that would break the lines of CLIENT LIST.
pub(super) const BAD_NAME: &str =
    "ERR Client names cannot contain spaces, newlines or special characters.";

/// `CLIENT ID`
fn id(node: &mut Node, client: ClientId, _args: &[&[u8]], out: &mut Encoder<'_>) {
    out.integer(node.connection(client).id as i64);
}

/// `CLIENT SETNAME connection-name`; an empty name is none.
fn setname(node: &mut Node, client: ClientId, args: &[&[u8]], out: &mut Encoder<'_>) {
    let Some(name) = Label::parse(args[2]) else {
        return out.error(BAD_NAME);
    };
    let connection = node.connection(client);
    connection.name = name;
    connection.holdings.outdate();
    out.ok();
}

/// `CLIENT GETNAME`
fn getname(node: &mut Node, client: ClientId, _args: &[&[u8]], out: &mut Encoder<'_>) {
    match &node.connection(client).name.bytes()[..] {
        b"" => out.null(),
        name => out.bulk(name),
    }
}

/// `CLIENT SETINFO <LIB-NAME libname | LIB-VER libver>`
fn setinfo(node: &mut Node, client: ClientId, args: &[&[u8]], out: &mut Encoder<'_>) {
    let connection = node.connection(client);
    let field = match args[2] {
        attribute if is(attribute, "lib-name") => &mut connection.client_library_name,
        attribute if is(attribute, "lib-ver") => &mut connection.client_library_version,
        unknown => return error_about(out, "ERR Unrecognized option '", unknown, "'"),
    };
    let Some(label) = Label::parse(args[3]) else {
        let after = " cannot contain spaces, newlines or special characters.";
        return error_about(out, "ERR ", args[2], after);
    };
    *field = label;
    connection.holdings.outdate();
    out.ok();
}

/// `CLIENT CAPA capability [capability ...]`. Unknown capabilities are ignored, as in Valkey.
fn capa(node: &mut Node, client: ClientId, args: &[&[u8]], out: &mut Encoder<'_>) {
    node.connection(client).can_redirect |= args[2..].iter().any(|name| is(name, "redirect"));
    out.ok();
}

/// `CLIENT MAINT_NOTIFICATIONS <ON | OFF> [MOVING-ENDPOINT-TYPE type]`, of Redis Software.
///
/// The notice of a [drain](crate::drain) names no endpoint, because a client would keep that in place of its balancer.
/// Some clients crash if they have asked for one and get none.
fn maintenance_notifications(
    node: &mut Node,
    client: ClientId,
    args: &[&[u8]],
    out: &mut Encoder<'_>,
) {
    let wants_endpoint = match args[3..] {
        [] => false,
        [option, kind] if is(option, "moving-endpoint-type") => !is(kind, "none"),
        _ => return out.error(SYNTAX),
    };
    let Some(on) = switch(args[2], "on", "off") else {
        return out.error(SYNTAX);
    };
    if on && (wants_endpoint || out.protocol() != resp::Protocol::Resp3) {
        return out.error(
            "ERR maintenance notifications need RESP3 and moving-endpoint-type none, nothing was changed",
        );
    }
    node.connection(client).awaits_moving = on;
    out.ok();
}

/// `CLIENT NO-EVICT <ON | OFF>`. `maxmemory-clients` disconnects such a client last.
fn no_evict(node: &mut Node, client: ClientId, args: &[&[u8]], out: &mut Encoder<'_>) {
    let Some(on) = switch(args[2], "on", "off") else {
        return out.error(SYNTAX);
    };
    node.connection(client).no_evict = on;
    out.ok();
}

/// `CLIENT NO-TOUCH <ON | OFF>`. It covers only reads, because other replicas know nothing of a
/// write's connection.
fn no_touch(node: &mut Node, client: ClientId, args: &[&[u8]], out: &mut Encoder<'_>) {
    let Some(on) = switch(args[2], "on", "off") else {
        return out.error(SYNTAX);
    };
    node.connection(client).no_touch = on;
    out.ok();
}

/// `CLIENT REPLY <ON | OFF | SKIP>`. Only ON is answered; SKIP while replies are off changes nothing.
fn reply(node: &mut Node, client: ClientId, args: &[&[u8]], out: &mut Encoder<'_>) {
    let connection = node.connection(client);
    match args[2] {
        mode if is(mode, "on") => {
            connection.reply_mode.switch(true);
            out.ok();
        }
        mode if is(mode, "off") => connection.reply_mode.switch(false),
        mode if is(mode, "skip") => connection.reply_mode.skip_next(),
        _ => out.error(SYNTAX),
    }
}

/// Disconnects clients that have sent and read nothing for longer than CONFIG's `timeout`. Subscribers are
/// spared, as in Redis: they have nothing to send.
pub(crate) fn close_idle(node: &mut Node) {
    let idle_us_max = node.gateway.settings.idle_seconds_max * 1_000_000;
    if idle_us_max == 0 {
        return;
    }
    let now_us = node.gateway.now.mono_us;
    node.gateway.connections.close_where(|connection| {
        let is_subscriber = connection.is_listener() || connection.is_attached;
        let is_waiting = connection.has_run_in_flight()
            || connection.is_blocked()
            || connection.input.has_stalled_request();
        !is_subscriber && !is_waiting && now_us.saturating_sub(connection.active_us) > idle_us_max
    });
}

/// `CLIENT UNBLOCK client-id [TIMEOUT | ERROR]`: ends a client's wait, but not a CLIENT PAUSE.
/// Outside transactions, dispatch sends requests about logged waits, such as BLPOP, to the log
/// instead.
fn unblock(node: &mut Node, _client: ClientId, args: &[&[u8]], out: &mut Encoder<'_>) {
    if args.len() > 4 {
        return wrong_arguments(out, args);
    }
    let Some(end) = unblock_end(args) else {
        return out.error("ERR CLIENT UNBLOCK reason should be TIMEOUT or ERROR");
    };
    let Some(id) = integer(args[2]) else {
        return out.error(NOT_AN_INTEGER);
    };
    let is_freed = match find_by_id(node, id) {
        None => false,
        Some((client, None))
            if node
                .gateway
                .connections
                .find(client)
                .is_some_and(|it| it.waits_at_relay()) =>
        {
            unblock_relayed(node, client, end)
        }
        Some((client, None | Some(Blocked::Copies(_) | Blocked::Deferred(..)))) => {
            node.blocking().end_copy_wait(client, end)
        }
        Some((_, Some(Blocked::Queries(_)))) => false,
        Some((_, Some(&Blocked::Keys(wait)))) => {
            node.gateway.blocked.keys.unblock(wait, unblock_reply(end));
            true
        }
        Some((client, Some(Blocked::Streams { .. }))) => {
            node.blocking().end_read_wait(client, end);
            true
        }
    };
    out.integer(i64::from(is_freed));
}

/// Ends a blocking command at the relay. Returns false if it does not wait.
fn unblock_relayed(node: &mut Node, client: ClientId, end: WaitEnd) -> bool {
    let mut reply = Vec::new();
    let out = &mut Encoder::new(&mut reply, node.connection(client).protocol);
    match end {
        WaitEnd::Timeout => out.null_array(),
        WaitEnd::Error => out.error(crate::errors::UNBLOCKED),
    }
    (node.gateway.relay()).unblock(client, unblock_reply(end), reply)
}

/// Returns the client that a request of CLIENT UNBLOCK names, and the reply to that client.
pub(crate) fn unblocked_client(node: &Node, args: &[&[u8]]) -> Option<(ClientId, UnblockReply)> {
    let end = unblock_end(args).filter(|_| args.len() <= 4)?;
    let (client, _) = find_by_id(node, integer(args[2])?)?;
    Some((client, unblock_reply(end)))
}

/// Parses the TIMEOUT or ERROR option.
fn unblock_end(args: &[&[u8]]) -> Option<WaitEnd> {
    let Some(reason) = args.get(3) else {
        return Some(WaitEnd::Timeout);
    };
    let is_timeout = switch(reason, "timeout", "error")?;
    Some(match is_timeout {
        true => WaitEnd::Timeout,
        false => WaitEnd::Error,
    })
}

fn unblock_reply(end: WaitEnd) -> UnblockReply {
    match end {
        WaitEnd::Timeout => UnblockReply::Timeout,
        WaitEnd::Error => UnblockReply::Error,
    }
}

/// Finds a client by its CLIENT ID, and returns its wait too.
fn find_by_id<'a>(node: &'a Node, id: i64) -> Option<(ClientId, Option<&'a Blocked>)> {
    let found = node.gateway.connections.find_by_id(id.cast_unsigned())?;
    Some((found.0, found.1.wait.blocked.as_ref()))
}
