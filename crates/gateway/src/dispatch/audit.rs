//! Finds the requests that the [audit log](crate::audit) records, and their harmless arguments.

use std::ops::ControlFlow::{self, Break, Continue};

use group::entry::command::Reader;
use kv::facts::AuditedWords;
use kv::users::{Context, hide_passwords};
use kv::{CommandFlags, CommandSpec};

use super::multi::leaves_queue;
use super::{Run, Taken, Target};
use crate::audit::{
    ARGUMENTS_MAX, AuditEvent, AuditKind, EVENTS_MAX, Outcome, RULES_MAX, Shape, Unanswered,
    shortened, text,
};
use crate::client::{ClientId, ClientPort};
use crate::commands::kinds::{Kind, kind};
use crate::commands::{COMMANDS, parameter_name};
use crate::node::Node;
use crate::stats::slowlog::secret_arguments;

const REDACTED: &str = "(redacted)";

/// Returns false for most commands that are never recorded.
#[inline]
pub(super) fn may_be_audited(spec: &CommandSpec) -> bool {
    spec.acl.contains(kv::AclCategories::DANGEROUS) || spec.flags.contains(CommandFlags::NOSCRIPT)
}

/// The way in which a request gets its events.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Audited {
    No,
    /// Its reply has the outcome, and later requests wait for it.
    Alone,
    /// The same for a flush that later requests may follow.
    First,
    /// A flush behind other requests has no known outcome.
    Behind,
}

impl Node<'_> {
    /// Prepares the events of a request. Breaks if it must wait until it is alone.
    pub(super) fn begin_audit(
        &mut self,
        client: ClientId,
        run: &Run,
        spec: &CommandSpec,
        args: &[&[u8]],
    ) -> ControlFlow<Taken, Audited> {
        let is_on = self.gateway.audit.is_on();
        let is_wanted = |it: &AuditKind| is_on || it.is_always_logged();
        let own_kind = spec.audit_kind(args).filter(is_wanted);
        let connection = self.connection(client);
        let is_exec = matches!(kind(spec.id), Kind::Exec)
            && connection.multi().is_some_and(|it| it.has_audited);
        if (own_kind.is_none() && !is_exec) || connection.info.port == ClientPort::Relayed {
            return Continue(Audited::No);
        }
        if connection.multi().is_some() && !leaves_queue(spec, kind(spec.id)) {
            connection.note_audited_command();
            return Continue(Audited::No);
        }
        let is_pipelined = !is_on && own_kind == Some(AuditKind::Flush);
        if !self.is_alone(client, run) {
            return match is_pipelined && self.seems_allowed(client, spec, args) {
                true => Continue(Audited::Behind),
                false => Break(Taken::No),
            };
        }
        self.gateway.auditor().record_reply(client, None);
        let unknown =
            self.gateway
                .auditor()
                .event(AuditKind::Flush, Some(client), "", Outcome::Unknown);
        let connection = &*self.gateway.connections.connected(client);
        let event =
            |kind, spec: &CommandSpec, database, args: &[&[u8]], context: Context| AuditEvent {
                args: shown_arguments(spec, database, args),
                context: context.name(),
                kind,
                command: spec.full_name().to_ascii_lowercase(),
                ..unknown.clone()
            };
        let mut events = Vec::from_iter(
            own_kind.map(|it| (0, event(it, spec, connection.db(), args, Context::Request))),
        );
        let mut reader = Reader::new(connection.multi().map_or(&[], |it| &it.commands));
        let mut queued = std::iter::from_fn(|| reader.command().ok())
            .enumerate()
            .filter_map(|(place, it)| {
                let spec = COMMANDS.lookup_request(&it.args)?;
                Some((
                    place,
                    spec.audit_kind(&it.args).filter(is_wanted)?,
                    spec,
                    it,
                ))
            });
        events.extend(
            queued
                .by_ref()
                .take(EVENTS_MAX)
                .map(|(place, kind, spec, it)| {
                    (
                        place,
                        event(kind, spec, it.db, &it.args, Context::Transaction),
                    )
                }),
        );
        let lost_count = queued.count() as u64;
        let shape = match connection.multi() {
            _ if connection.reply_mode.silences_next() => Shape::Obscure,
            Some(multi) if multi.changes_connection => Shape::Obscure,
            Some(multi) => Shape::Transaction(multi.count as usize),
            None => Shape::Single,
        };
        self.gateway.audit.lost_count += lost_count;
        self.connection(client).audited = Some(Box::new(Unanswered { events, shape }));
        Continue(if is_pipelined {
            Audited::First
        } else {
            Audited::Alone
        })
    }

    /// Holds back the requests behind an audited one, or drops its events if it has not started.
    #[cold]
    pub(super) fn end_audit(
        &mut self,
        client: ClientId,
        run: &Run,
        (audited, taken): (Audited, Taken),
        spec: &CommandSpec,
        args: &[&[u8]],
    ) {
        let Some(connection) = self.gateway.connections.find_mut(client) else {
            return;
        };
        match audited {
            Audited::Behind if taken != Taken::No => {
                let args = shown_arguments(spec, connection.db(), args);
                let event = self.gateway.auditor().event(
                    AuditKind::Flush,
                    Some(client),
                    &spec.full_name(),
                    Outcome::Unknown,
                );
                self.gateway.audit.record(AuditEvent { args, ..event });
            }
            Audited::Alone | Audited::First if taken == Taken::No => connection.audited = None,
            Audited::Alone if run.target != Target::Undecided || connection.has_run_in_flight() => {
                connection.run_alone()
            }
            _ => {}
        }
    }

    /// Returns true if the users that this node has applied allow a request.
    fn seems_allowed(&self, client: ClientId, spec: &CommandSpec, args: &[&[u8]]) -> bool {
        let connection = self
            .gateway
            .connections
            .find(client)
            .filter(|it| it.is_authenticated());
        connection.is_some_and(|connection| {
            self.user(connection.login.name())
                .is_some_and(|user| user.check_in(spec, connection.db(), args).is_ok())
        })
    }
}

/// Returns the arguments without passwords and values. A malformed request may have a password in any place.
fn shown_arguments(spec: &CommandSpec, database: u8, args: &[&[u8]]) -> Vec<String> {
    let own = &args[1 + usize::from(!spec.container.is_empty())..];
    let unless = |is_secret: bool, word: &[u8]| {
        if is_secret {
            REDACTED.to_owned()
        } else {
            text(word)
        }
    };
    let rule = |word: &&[u8]| match word {
        [sign @ (b'>' | b'<' | b'#' | b'!'), ..] => format!("{}{REDACTED}", char::from(*sign)),
        // A rule without its space would be part of the user's name.
        _ => unless(word.contains(&b'>'), word),
    };
    let first = |count| {
        own.iter()
            .take(count)
            .map(|it| unless(it.contains(&b'@'), it))
            .collect()
    };
    let shown: Vec<String> = match spec.facts.audited_words {
        AuditedWords::First(count) => first(count.min(ARGUMENTS_MAX + 1)),
        AuditedWords::Database => vec![database.to_string()],
        AuditedWords::Rules if hide_passwords(&COMMANDS, args).is_err() => Vec::new(),
        AuditedWords::Rules | AuditedWords::Users => {
            return shortened(own.iter().map(rule), RULES_MAX);
        }
        AuditedWords::Parameters => own
            .iter()
            .step_by(2)
            .take(ARGUMENTS_MAX + 1)
            .map(|it| parameter_name(it).unwrap_or(REDACTED).into())
            .collect(),
        AuditedWords::Target if secret_arguments(args).contains(&1) => Vec::new(),
        AuditedWords::Target => first(2),
        AuditedWords::Library => {
            let code = own.last().filter(|it| it.starts_with(b"#!"));
            let heading = code.and_then(|it| it.split(|byte| *byte == b'\n').next());
            Vec::from_iter(heading.map(text))
        }
    };
    shortened(shown, ARGUMENTS_MAX)
}

#[cfg(test)]
mod tests {
    use kv::facts::Audit;
    use kv::{AclCategories, Handler, ShardRule};

    use super::*;

    /// Returns the rows that a client can send, without the containers that only hold others.
    fn rows() -> impl Iterator<Item = &'static CommandSpec> {
        let all = (COMMANDS.all()).flat_map(|it| it.subcommands.iter().chain([it]));
        all.filter(|it| it.subcommands.is_empty() || it.session.is_some())
    }

    fn has_lines(spec: &CommandSpec) -> bool {
        !matches!(spec.facts.audit, None | Some(Audit::Never))
    }

    #[test]
    fn each_administrative_command_and_each_write_without_keys_states_its_audit_kind() {
        let must_state = |it: &CommandSpec| {
            let writes = it.is_write() || it.flags.contains(CommandFlags::WRITE);
            it.acl.contains(AclCategories::ADMIN) || (writes && it.key_specs.is_empty())
        };
        let silent = rows()
            .filter(|it| it.refusal.is_none() && must_state(it))
            .filter(|it| it.facts.audit.is_none());
        let names = Vec::from_iter(silent.map(CommandSpec::full_name));
        assert!(
            names.is_empty(),
            "{names:?} need .facts(&audited(AuditKind::...)) or .facts(&UNAUDITED)"
        );
    }

    #[test]
    fn the_quick_check_passes_every_audited_row() {
        for spec in rows().filter(|it| has_lines(it) || matches!(kind(it.id), Kind::Exec)) {
            assert!(may_be_audited(spec), "{}", spec.full_name());
        }
    }

    /// The store notes only the flushes of a script.
    #[test]
    fn a_script_can_call_no_other_audited_row() {
        for spec in rows().filter(|it| has_lines(it) && !matches!(it.handler, Handler::Session)) {
            let is_noted = matches!(
                spec.shard_rule,
                ShardRule::FlushDatabase | ShardRule::FlushAll | ShardRule::SwapDatabases
            );
            let is_refused = spec.flags.contains(CommandFlags::NOSCRIPT);
            assert!(is_noted || is_refused, "{}", spec.full_name());
        }
    }
}
