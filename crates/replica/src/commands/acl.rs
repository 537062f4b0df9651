//! The subcommands of ACL that a gateway answers itself. Dispatch turns those that change users into writes.

use std::sync::Arc;

use kv::users::{DEFAULT_NAME, User};
use kv::{AclCategories, CommandSpec};
use resp::Encoder;

use crate::config::ClientId;
use crate::node::Node;

use super::password::hex_digest;
use super::reply::{NOT_AN_INTEGER, error_about, integer, is, key, wrong_arguments};
use super::{SessionCommand, command, in_place};

/// The most bits of ACL GENPASS, as in Redis.
const PASSWORD_BITS_MAX: i64 = 4_096;

/// The entries that ACL LOG shows without a count, as in Redis.
const LOG_ENTRIES_SHOWN: usize = 10;

pub(super) fn find(name: &str) -> Option<SessionCommand> {
    Some(match name {
        "cat" => in_place(cat),
        "deluser" => in_place(deluser),
        "dryrun" => in_place(dryrun),
        "genpass" => in_place(genpass),
        "getuser" => in_place(getuser),
        "help" => in_place(command::help),
        "list" => in_place(list),
        "load" => in_place(load),
        "log" => in_place(log),
        "save" => in_place(save),
        "users" => in_place(users),
        "whoami" => in_place(whoami),
        _ => return None,
    })
}

/// `ACL WHOAMI`
fn whoami(node: &mut Node, client: ClientId, _args: &[&[u8]], out: &mut Encoder<'_>) {
    out.bulk(node.session(client).login.name());
}

/// `ACL USERS`
fn users(node: &mut Node, _client: ClientId, _args: &[&[u8]], out: &mut Encoder<'_>) {
    each_user(node, out, |user| user.name().into());
}

/// `ACL LIST`
fn list(node: &mut Node, _client: ClientId, _args: &[&[u8]], out: &mut Encoder<'_>) {
    each_user(node, out, User::describe);
}

fn each_user(node: &Node, out: &mut Encoder<'_>, text: fn(&User) -> Vec<u8>) {
    let mut users: Vec<Arc<User>> = node.group.machine.store.users().iter().cloned().collect();
    if let Err(place) = users.binary_search_by(|user| user.name().cmp(DEFAULT_NAME)) {
        users.insert(place, node.default_user());
    }
    out.array(users.len());
    for user in users {
        out.bulk(&text(&user));
    }
}

/// `ACL GETUSER username`
fn getuser(node: &mut Node, _client: ClientId, args: &[&[u8]], out: &mut Encoder<'_>) {
    match node.user(args[2]) {
        Some(user) => user.reply(out),
        None => out.null(),
    }
}

/// `ACL DELUSER username [username ...]` at feature level 1, where there is only the default user.
fn deluser(_node: &mut Node, _client: ClientId, args: &[&[u8]], out: &mut Encoder<'_>) {
    match args[2..].contains(&DEFAULT_NAME) {
        true => out.error("ERR The 'default' user cannot be removed"),
        false => out.integer(0),
    }
}

/// `ACL LOAD` at a node without a file.
fn load(_node: &mut Node, _client: ClientId, _args: &[&[u8]], out: &mut Encoder<'_>) {
    out.error("ERR This Redis instance is not configured to use an ACL file. Set acl-file, or use ACL SETUSER.");
}

/// `ACL SAVE`: the users are durable already.
fn save(_node: &mut Node, _client: ClientId, _args: &[&[u8]], out: &mut Encoder<'_>) {
    out.ok();
}

/// `ACL CAT [category]`
fn cat(_node: &mut Node, _client: ClientId, args: &[&[u8]], out: &mut Encoder<'_>) {
    if args.len() > 3 {
        return wrong_arguments(out, args);
    }
    let Some(name) = args.get(2) else {
        out.array(AclCategories::NAMES.len());
        for name in AclCategories::NAMES {
            out.bulk(name.as_bytes());
        }
        return;
    };
    let Some(category) = AclCategories::by_redis_name(name) else {
        return error_about(out, "ERR Unknown category '", name, "'");
    };
    let commands: Vec<&CommandSpec> = kv::all()
        .flat_map(|spec| std::iter::once(spec).chain(spec.subcommands))
        .filter(|spec| spec.subcommands.is_empty() && spec.acl.contains(category))
        .collect();
    out.array(commands.len());
    for spec in commands {
        out.bulk(spec.full_name().as_bytes());
    }
}

/// `ACL GENPASS [bits]`: digits nobody can guess. They are digests of the random secret that the
/// shell drew for this process, which no client is ever shown, and of a counter.
fn genpass(node: &mut Node, _client: ClientId, args: &[&[u8]], out: &mut Encoder<'_>) {
    if args.len() > 3 {
        return wrong_arguments(out, args);
    }
    let bits = match args.get(2).map(|bits| integer(bits)) {
        None => 256,
        Some(None) => return out.error(NOT_AN_INTEGER),
        Some(Some(bits)) => bits,
    };
    if !(1..=PASSWORD_BITS_MAX).contains(&bits) {
        return out.error(
            "ERR ACL GENPASS argument must be the number of bits for the output password, a \
             positive number up to 4096",
        );
    }
    let digit_count = (bits as usize).div_ceil(4);
    let mut digits = String::with_capacity(digit_count + 64);
    while digits.len() < digit_count {
        let draw = node.gateway.random.next_u64().to_le_bytes();
        let start = node.gateway.config.incarnation.to_le_bytes();
        digits.push_str(&hex_digest(&[
            &node.gateway.config.cluster_secret,
            b"genpass",
            &start,
            &draw,
        ]));
    }
    digits.truncate(digit_count);
    out.bulk(digits.as_bytes());
}

/// `ACL DRYRUN username command [arg ...]`
fn dryrun(node: &mut Node, _client: ClientId, args: &[&[u8]], out: &mut Encoder<'_>) {
    let Some(user) = node.user(args[2]) else {
        return error_about(out, "ERR User '", args[2], "' not found");
    };
    match kv::lookup_request(&args[3..]) {
        None => error_about(out, "ERR Command '", args[3], "' not found"),
        Some(spec) if !spec.accepts_argument_count(args.len() - 3) => {
            out.error(kv::error_text::wrong_number_of_arguments(spec));
        }
        Some(spec) => match user.check(spec, &args[3..]) {
            Ok(()) => out.ok(),
            Err(denial) => out.bulk(&denial.explanation()),
        },
    }
}

/// `ACL LOG [count | RESET]`: the refusals of this node's clients.
fn log(node: &mut Node, _client: ClientId, args: &[&[u8]], out: &mut Encoder<'_>) {
    if args.len() > 3 {
        return wrong_arguments(out, args);
    }
    let count = match args.get(2) {
        None => LOG_ENTRIES_SHOWN,
        Some(reset) if is(reset, "reset") => {
            node.gateway.stats.acl_log.clear();
            return out.ok();
        }
        Some(count) => match integer(count) {
            Some(count) => usize::try_from(count).unwrap_or(0),
            None => return out.error(NOT_AN_INTEGER),
        },
    };
    let entries = node.gateway.stats.acl_log.entries();
    out.array(entries.len().min(count));
    for entry in entries.take(count) {
        out.map(7);
        key(out, "count");
        out.integer(entry.count as i64);
        key(out, "reason");
        out.bulk(entry.reason.as_bytes());
        key(out, "context");
        out.bulk(entry.context.as_bytes());
        key(out, "object");
        out.bulk(&entry.object);
        key(out, "username");
        out.bulk(&entry.username);
        key(out, "age-seconds");
        out.double(node.gateway.now.wall_ms.saturating_sub(entry.wall_ms) as f64 / 1_000.0);
        key(out, "client-info");
        out.bulk(entry.client.as_bytes());
    }
}
