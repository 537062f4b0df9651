//! CONFIG.

use kv::users::UserId;
use kv::{Setting, glob};

use crate::commands::prelude::*;
use crate::node::Gateway;
use crate::settings::Settings;
use crate::stats::Base;

use super::parameters;

pub(crate) static ROWS: &[CommandSpec] = &[command(409, "config", -2)
    .in_group(Group::Server, "2.0.0")
    .docs(
        "Reads and changes settings.",
        "Depends on the subcommand",
        "",
    )
    .subcommands(&[
        subcommand(410, "config", "get", -3)
            .in_group(Group::Server, "2.0.0")
            .flags(&[ADMIN, NOSCRIPT, LOADING, STALE])
            .docs(
                "Returns the settings whose names match.",
                "O(N), N being the number of settings",
                "parameter [parameter ...]",
            )
            .facts(&UNAUDITED)
            .session(&reporting(get)),
        help_row(411, "config", Group::Server, "5.0.0"),
        subcommand(412, "config", "resetstat", 2)
            .tips(&["request_policy:all_nodes", "response_policy:all_succeeded"])
            .in_group(Group::Server, "2.0.0")
            .flags(&[ADMIN, NOSCRIPT, LOADING, STALE])
            .docs("Sets the counters of INFO back to zero.", "O(1)", "")
            .facts(&audited(AuditKind::Settings))
            .session(&in_place(resetstat)),
        subcommand(413, "config", "rewrite", 2)
            .tips(&["request_policy:all_nodes", "response_policy:all_succeeded"])
            .in_group(Group::Server, "2.8.0")
            .flags(&[ADMIN, NOSCRIPT, LOADING, STALE])
            .docs(
                "Writes the settings in force to the configuration file.",
                "O(1)",
                "",
            )
            .facts(&UNAUDITED)
            .session(&in_place(rewrite)),
        subcommand(414, "config", "set", -4)
            .in_group(Group::Server, "2.0.0")
            .flags(&[ADMIN, NOSCRIPT, LOADING, STALE])
            .tips(&["request_policy:all_nodes", "response_policy:all_succeeded"])
            .docs(
                "Changes settings while the node runs.",
                "O(N), N being the number of settings given",
                "parameter value [parameter value ...]",
            )
            .facts(&audited_by(kind_of_set).showing(AuditedWords::Parameters))
            .session(&in_place(set)),
    ])];

/// `CONFIG GET pattern [pattern ...]`. A literal name is echoed as typed, and unknown names are
/// ignored. A secret is empty for a client that may not read it.
fn get(node: &mut Node, client: ClientId, args: &[&[u8]], out: &mut Encoder<'_>) {
    let patterns = &args[2..];
    let shown: Vec<(&[u8], Vec<u8>)> = parameters::named()
        .filter_map(|(name, parameter)| {
            let name = name.as_bytes();
            let matched = patterns
                .iter()
                .find(|pattern| glob::matches_ignoring_case(pattern, name))?;
            let shown = if glob::is_literal(matched) {
                *matched
            } else {
                name
            };
            match parameter.is_secret() && !may_read_secrets(node, client) {
                true => Some((shown, Vec::new())),
                false => Some((shown, parameter.value(node))),
            }
        })
        .collect();
    out.map(shown.len());
    for (name, value) in shown {
        out.bulk(name);
        out.bulk(&value);
    }
}

/// Returns true if the default user's password gives a client no new right. That holds for the
/// default user, and for a user who may replace that password.
fn may_read_secrets(node: &Node, client: ClientId) -> bool {
    // A connection that has lost its login has the default user's id.
    let connection = node.gateway.connections.find(client);
    let Some(connection) = connection.filter(|it| it.is_authenticated()) else {
        return false;
    };
    let (id, store) = (connection.login.user(), node.group.store());
    let may_run = |name: &[u8]| {
        let found = store.users().by_id(id).zip(COMMANDS.lookup_full_name(name));
        found.is_some_and(|(user, spec)| user.check(spec, &[]).is_ok())
    };
    id == UserId::DEFAULT || may_run(b"config|set") || may_run(b"acl|setuser")
}

/// A CONFIG SET of `requirepass` changes the default user.
fn kind_of_set(args: &[&[u8]]) -> Option<AuditKind> {
    match args.iter().step_by(2).any(|it| is(it, "requirepass")) {
        true => Some(AuditKind::Users),
        false => Some(AuditKind::Settings),
    }
}

/// `CONFIG SET parameter value [parameter value ...]`: all of them or none. Dispatch has already
/// sent valid requests for the cluster's settings to the log, except mixed ones in a transaction.
fn set(node: &mut Node, _client: ClientId, args: &[&[u8]], out: &mut Encoder<'_>) {
    match check_config(node, &args[2..]) {
        Err(error) => out.error(error),
        Ok(ConfigChange {
            of_cluster: Some(name),
            ..
        }) => {
            out.error(refusal(
                name,
                "it belongs to the whole cluster, set it in a command of its own",
            ));
        }
        Ok(change) => {
            activate_settings(node.gateway, change.settings);
            out.ok();
        }
    }
}

/// The outcome of a valid CONFIG SET.
pub(crate) struct ConfigChange {
    /// The node's new settings.
    settings: Settings,
    /// The name of a setting of the cluster that gets a new value, if there is one.
    pub(crate) of_cluster: Option<&'static str>,
}

/// Checks the names and values of a CONFIG SET without changing anything. The error is the reply.
pub(crate) fn check_config(node: &Node, pairs: &[&[u8]]) -> Result<ConfigChange, Vec<u8>> {
    if !pairs.len().is_multiple_of(2) {
        return Err(SYNTAX.into());
    }
    // Names come before values: Redis looks at all of them first.
    let mut changes = Vec::new();
    for pair in pairs.as_chunks::<2>().0 {
        let (name, value) = (pair[0], pair[1]);
        let Some((known, parameter)) = parameters::find(name) else {
            let before = &b"ERR Unknown option or number of arguments for CONFIG SET - '"[..];
            return Err([before, name, b"'"].concat());
        };
        if changes.iter().any(|(other, _, _)| *other == known) {
            return Err(refusal(known, "duplicate parameter"));
        }
        if !parameter.is_settable() && parameter.value(node) != value {
            return Err(refusal(known, "can't set immutable config"));
        }
        changes.push((known, parameter, value));
    }
    let (mut settings, mut of_cluster) = (node.gateway.settings.clone(), None);
    for (name, parameter, value) in changes {
        parameter
            .set(node, &mut settings, value)
            .map_err(|reason| refusal(name, &reason))?;
        if let Some(setting) = Setting::named(name.as_bytes())
            && setting.parse(value) != Ok(node.group.store().setting(setting))
        {
            of_cluster = Some(name);
        }
    }
    Ok(ConfigChange {
        settings,
        of_cluster,
    })
}

/// Applies the node's own part of a CONFIG SET, after the cluster's part has been applied.
pub(crate) fn apply_local_config(node: &mut Node, client: ClientId) {
    let words = std::mem::take(&mut node.connection(client).local_config);
    let pairs: Vec<&[u8]> = words.iter().map(Vec::as_slice).collect();
    if let Ok(change) = check_config(node, &pairs) {
        activate_settings(node.gateway, change.settings);
    }
}

fn activate_settings(gateway: &mut Gateway, settings: Settings) {
    for parameter in settings.hints.keys() {
        if !gateway.settings.hints.contains_key(parameter) {
            tracing::warn!(
                parameter,
                "CONFIG SET accepted a parameter that has no effect here"
            );
        }
    }
    gateway.command_logs.truncate(&settings);
    gateway.stats.acl_log.truncate(settings.acl_log_entries_max);
    gateway.watchers.keys_max = settings.tracked_keys_max;
    gateway.settings = settings;
}

fn refusal(name: &str, reason: &str) -> Vec<u8> {
    format!("ERR CONFIG SET failed (possibly related to argument '{name}') - {reason}").into()
}

/// `CONFIG RESETSTAT`
fn resetstat(node: &mut Node, _client: ClientId, _args: &[&[u8]], out: &mut Encoder<'_>) {
    node.gateway.stats.reset(Base {
        connections: node.gateway.connections.total(),
        evicted_clients: node.gateway.connections.account.evicted_count,
        input_bytes: node.gateway.stats.host.net_input_bytes,
        output_bytes: node.gateway.stats.host.net_output_bytes,
        threaded_reads: node.gateway.stats.host.threaded_reads,
        threaded_writes: node.gateway.stats.host.threaded_writes,
    });
    node.gateway.duties.defrag.reset_stats();
    node.group.store().reset_stats();
    out.ok();
}

/// `CONFIG REWRITE`. Quorate never modifies its configuration file.
fn rewrite(node: &mut Node, _client: ClientId, _args: &[&[u8]], out: &mut Encoder<'_>) {
    match node.gateway.config.info.config_file.as_str() {
        "" => out.error("ERR The server is running without a config file"),
        path => out.error(format!(
            "ERR CONFIG REWRITE is not supported: change {path} by hand"
        )),
    }
}
