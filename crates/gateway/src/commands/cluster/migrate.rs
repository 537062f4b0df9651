//! MIGRATE: moves or copies keys to another server.
//!
//! 1. A run of reads takes the value and the version of each key.
//! 2. The shell sends RESTORE to the target.
//! 3. A run of writes deletes the keys that the target has confirmed, if they have not changed.
//!
//! Other clients go on meanwhile. A key that one of them changes stays here, so no write is lost.

mod arguments;

use std::ops::ControlFlow::{self, Break, Continue};

use bytes::Bytes;
use group::Group;
use group::entry::command::{encoded_length, push_command};
use kv::export::Payload;
use kv::row::{access, keys, keys_after};
use kv::{MIGRATE_DELETE, MIGRATE_READ};
use relay::{MIGRATED_KEY_CHANGED, TARGET_REFUSED_KEY};

use crate::commands::prelude::*;
use crate::connection::blocked::{Awaited, Blocked, MigratedKey, Migration, MigrationStep};
use crate::errors;
use crate::migration::{MigrateAnswer, MigrateError, MigrateRequest};
use crate::node::Gateway;

use self::arguments::Arguments;

/// The most bytes of a key that an error shows.
const KEY_BYTES_SHOWN: usize = 64;

/// The time for which a transfer goes on although its client has closed its side of the connection.
/// Such a client may have left, or may wait for the reply as `nc -N` does.
const HALF_CLOSED_MS: u64 = 1_000;

pub(crate) static ROWS: &[CommandSpec] = &[command(229, "migrate", -6)
    .in_group(kv::Group::Generic, "2.6.0")
    .flags(&[WRITE, MOVABLEKEYS])
    .categories(&[category::DANGEROUS, category::KEYSPACE])
    .keys(&[
        keys(3, 0, 1, access::TAKE),
        keys_after("KEYS", -2, -1, 1, access::TAKE_SOME),
    ])
    .tips(&["nondeterministic_output"])
    .docs(
        "Moves or copies keys to another server.",
        "O(N), N being the size of the values",
        "host port key destination-db timeout [COPY] [REPLACE] [AUTH password] \
         [AUTH2 username password] [KEYS key [key ...]]",
    )
    .newer_arguments(level_of)
    .shards(kv::ShardRule::Migrate)
    .facts(&audited(AuditKind::Copy).showing(AuditedWords::Target))
    .session(&deferred(begin))];

/// The result of a step: the next one, or the reply. A simple string is `Ok`.
type Outcome = ControlFlow<Result<&'static str, String>, MigrationStep>;

/// Only the deletion is in the log, so COPY works at every feature level.
fn level_of(args: &[&[u8]]) -> u32 {
    match Arguments::parse(args) {
        Ok(arguments) if !arguments.is_copy => MIGRATE_DELETE.feature_level,
        _ => 1,
    }
}

fn begin(node: &mut Node, request: Deferred) {
    let mut migration = Migration::default();
    let outcome = match Arguments::parse(&request.args()) {
        Err(error) => Break(Err(error.to_owned())),
        Ok(arguments) => match deletion_refusal(node).filter(|_| !arguments.is_copy) {
            Some(error) => Break(Err(error.to_owned())),
            None => {
                migration.keys = arguments.distinct_keys();
                read_keys(node.gateway, request.client, &migration.keys)
            }
        },
    };
    proceed(node.gateway, request, migration, outcome);
}

/// Returns the reason why the keys could not be deleted after their transfer.
fn deletion_refusal(node: &Node) -> Option<&'static str> {
    if !node.group.store().sources().is_empty() {
        return Some(kv::following::READ_ONLY);
    }
    let is_full = node.group.has_full_disk() || node.gateway.outbox.target_disk_full();
    is_full.then(errors::disk_full)
}

/// Continues a client's MIGRATE if its current step has ended.
pub(crate) fn poll(node: &mut Node, client: ClientId) {
    let (gateway, group) = (&mut *node.gateway, node.group);
    let holds_writes = gateway.pause_in_force().is_some() || gateway.holds_requests();
    let replies = gateway.connection(client).take_captured();
    let Some(Awaited::Migration(migration)) = gateway.awaited(client) else {
        return;
    };
    let has_ended = match migration.step {
        MigrationStep::Reading | MigrationStep::Deleting => replies.is_some(),
        MigrationStep::Sending => false,
        MigrationStep::Sent => !holds_writes,
    };
    if has_ended
        && let Some(Blocked::Deferred(request, Awaited::Migration(mut migration))) =
            gateway.blocked.release(&mut gateway.connections, client)
    {
        let (replies, payloads) = replies.unwrap_or_default();
        let outcome = {
            let args = request.args();
            let arguments = Arguments::parse(&args).expect("it was parsed before");
            match migration.step {
                MigrationStep::Reading => {
                    let read = replies.into_iter().zip(payloads);
                    send_keys(gateway, group, client, &arguments, &mut migration, read)
                }
                MigrationStep::Sent if !arguments.is_copy && !migration.keys.is_empty() => {
                    delete_keys(gateway, client, &migration.keys)
                }
                _ => Break(final_reply(&migration, &replies)),
            }
        };
        proceed(gateway, *request, migration, outcome);
    }
    let captured = gateway.connection(client).capture.as_ref();
    let bytes =
        captured.map_or(0, |it| it.byte_count()) + gateway.errands.migrations.bytes_of(client);
    gateway.connections.set_bytes_elsewhere(client, bytes);
}

fn proceed(gateway: &mut Gateway, request: Deferred, migration: Migration, outcome: Outcome) {
    match outcome {
        Continue(step) => {
            let awaited = Awaited::Migration(Migration { step, ..migration });
            gateway.wait_for(request, awaited, None);
        }
        Break(Ok(text)) => gateway.answer(request, |out| out.simple(text)),
        Break(Err(error)) => gateway.answer(request, |out| out.error(error)),
    }
}

/// Starts a run of reads, whose replies the connection keeps.
fn read_keys(gateway: &mut Gateway, client: ClientId, keys: &[MigratedKey]) -> Outcome {
    if keys.is_empty() {
        return Break(Ok("NOKEY"));
    }
    let bytes_max = gateway.reply_bytes_max();
    let connection = gateway.connection(client);
    connection.begin_capture(keys.len(), bytes_max);
    connection.begin_run(false);
    let db = connection.db();
    let plan = gateway.reads.gathering();
    for key in keys {
        let args: [&[u8]; 3] = [b"MIGRATE", b"READ", &key.name[..]];
        plan.read(client, MIGRATE_READ.id, db, &args);
    }
    plan.end_run(client);
    plan.arrived_us.get_or_insert(gateway.now.mono_us);
    Continue(MigrationStep::Reading)
}

/// Asks the shell to restore the keys that exist at the target, and forgets the others.
fn send_keys(
    gateway: &mut Gateway,
    group: &Group,
    client: ClientId,
    arguments: &Arguments<'_>,
    migration: &mut Migration,
    read: impl Iterator<Item = (Vec<u8>, Option<Payload>)>,
) -> Outcome {
    let now_ms = group.due_ms().max(group.store().time_ms());
    let (mut restores, mut payloads) = (Vec::new(), Vec::new());
    for (mut key, (reply, large)) in std::mem::take(&mut migration.keys).into_iter().zip(read) {
        if let Some(error) = error_of(&reply) {
            return Break(Err(error));
        }
        let Some(payload) = parse_read(reply.into(), &mut key) else {
            continue;
        };
        let ttl_ms = match key.expiry_ms {
            0 => 0,
            expiry_ms => expiry_ms.cast_unsigned().saturating_sub(now_ms).max(1),
        };
        payloads.push(large.filter(|_| payload.is_empty()));
        restores.push(arguments.restore(key.name.clone(), ttl_ms, payload));
        migration.keys.push(key);
    }
    if restores.is_empty() {
        return Break(Ok("NOKEY"));
    }
    let Some(port) = arguments.port else {
        return Break(Err(error_text(MigrateError::Connect(
            "invalid port".into(),
        ))));
    };
    let started = gateway.errands.migrations.start(MigrateRequest {
        client,
        host: String::from_utf8_lossy(arguments.host).into_owned(),
        port,
        timeout_ms: arguments.timeout_ms,
        preparations: arguments.preparations(),
        restores,
        payloads,
    });
    match started {
        Ok(()) => Continue(MigrationStep::Sending),
        Err(error) => Break(Err(error)),
    }
}

/// Stores the numbers of a reply to [`MIGRATE_READ`], and returns its payload without a copy. Returns
/// `None` for an absent key.
fn parse_read(reply: Bytes, key: &mut MigratedKey) -> Option<Bytes> {
    let mut lines = reply.splitn(6, |byte| *byte == b'\n').skip(1);
    let mut number = || integer(lines.next()?.get(1..)?.trim_ascii_end());
    (key.version, key.hash, key.expiry_ms) = (number()?, number()?, number()?);
    let length = usize::try_from(number()?).ok()?;
    Some(reply.slice_ref(lines.next()?.get(..length)?))
}

impl Gateway {
    /// Completes a [`MigrateRequest`], also if its client has left.
    pub fn answer_migration(&mut self, client: ClientId, answer: MigrateAnswer) {
        self.errands.migrations.end(client);
        if let Some(Awaited::Migration(migration)) = self.awaited(client) {
            let mut restored = answer.restored.into_iter();
            migration.keys.retain(|_| restored.next() == Some(true));
            migration.error = answer.error.map(error_text);
            migration.step = MigrationStep::Sent;
        }
    }

    /// Returns false if the client of a [`MigrateRequest`] has left. The shell then
    /// ends the transfer, and still answers the request.
    pub fn wants_migration(&self, client: ClientId) -> bool {
        self.connections
            .find(client)
            .is_some_and(|it| !it.is_closing())
    }

    /// Returns true if a client has waited so long for its target that it counts as idle.
    pub(crate) fn has_slow_migration(&self, client: ClientId) -> bool {
        match self
            .connections
            .find(client)
            .and_then(|it| it.wait.blocked.as_ref())
        {
            Some(Blocked::Deferred(request, Awaited::Migration(migration))) => {
                matches!(migration.step, MigrationStep::Sending)
                    && request.waited_ms(self.now.mono_us) >= HALF_CLOSED_MS
            }
            _ => false,
        }
    }
}

/// Starts a run of writes, whose replies the connection keeps.
fn delete_keys(gateway: &mut Gateway, client: ClientId, keys: &[MigratedKey]) -> Outcome {
    let connection = gateway.connection(client);
    connection.begin_capture(keys.len(), usize::MAX);
    connection.begin_run(true);
    let (db, now_us, timeout_us) = (connection.db(), gateway.now.mono_us, gateway.timeout_us());
    for key in keys {
        let numbers = [key.version, key.hash, key.expiry_ms].map(|number| number.to_string());
        let [version, hash, expiry] = numbers.each_ref().map(String::as_bytes);
        let args: [&[u8]; 6] = [b"MIGRATE", b"DELETE", &key.name[..], version, hash, expiry];
        let bytes = gateway.outbox.gathering().bytes() + encoded_length(args.into_iter());
        if bytes > gateway.config.batch_bytes_max {
            gateway.outbox.close_batch(now_us, timeout_us);
        }
        gateway.name_caller(client);
        let gathering = gateway.outbox.gathering();
        gathering.plan.write(client);
        push_command(gathering.records(), MIGRATE_DELETE.id, db, args.into_iter());
    }
    let plan = &mut gateway.outbox.gathering().plan;
    plan.end_run(client);
    plan.arrived_us.get_or_insert(now_us);
    Continue(MigrationStep::Deleting)
}

/// Makes the reply from the transfer's error and the replies to the deletions.
fn final_reply(migration: &Migration, replies: &[Vec<u8>]) -> Result<&'static str, String> {
    let results = || migration.keys.iter().zip(replies);
    let mut problems = Vec::new();
    let failed = results().filter(|(_, reply)| reply.starts_with(b"-"));
    if let Some(keys) = name_keys(failed.map(|(key, _)| key)) {
        let cause = replies.iter().find_map(|it| error_of(it));
        let cause = cause.unwrap_or_default();
        let is_uncertain = replies.iter().any(|it| it.starts_with(b"-UNCERTAIN"));
        problems.push(match is_uncertain {
            true => format!(
                "UNCERTAIN the target has {keys}, but the deletion here is in doubt ({cause})"
            ),
            false => format!("ERR the target has {keys}, but the deletion here failed ({cause})"),
        });
    }
    let changed = results().filter(|(_, reply)| reply.starts_with(b":0"));
    if let Some(keys) = name_keys(changed.map(|(key, _)| key)) {
        problems.push(format!(
            "{MIGRATED_KEY_CHANGED} {keys} meanwhile: the current data stays here, and the target has an \
             older copy; repeat MIGRATE with REPLACE, or delete that copy"
        ));
    }
    problems.extend(migration.error.clone());
    match problems.is_empty() {
        true => Ok("OK"),
        false => Err(problems.join("; ")),
    }
}

/// Names the first of some keys, and counts the others.
fn name_keys<'a>(mut keys: impl Iterator<Item = &'a MigratedKey>) -> Option<String> {
    let first = &keys.next()?.name;
    let first = first[..first.len().min(KEY_BYTES_SHOWN)].escape_ascii();
    Some(match keys.count() {
        0 => format!("the key '{first}'"),
        more => format!("the key '{first}' and {more} more"),
    })
}

fn error_of(reply: &[u8]) -> Option<String> {
    let text = reply.strip_prefix(b"-")?.trim_ascii_end();
    Some(String::from_utf8_lossy(text).into_owned())
}

/// Returns Redis's reply to a failure, followed by the place of the keys.
fn error_text(error: MigrateError) -> String {
    const IN_DOUBT: &str = "keys that it has not confirmed stay here, and may also be there";
    match error {
        MigrateError::Connect(reason) => {
            format!("IOERR error or timeout connecting to the client ({reason}), nothing was moved")
        }
        MigrateError::Write(reason) => {
            format!("IOERR error or timeout writing to target instance ({reason}); {IN_DOUBT}")
        }
        MigrateError::Read(reason) => {
            format!("IOERR error or timeout reading to target instance ({reason}); {IN_DOUBT}")
        }
        MigrateError::Refused(error) => format!("{TARGET_REFUSED_KEY}: {error}"),
    }
}
