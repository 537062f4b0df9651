//! Gives the events of the [audit log](crate::audit) their clients and outcomes.

use kv::users::{Context, DEFAULT_NAME, Denial, Reason, UserChange};
use kv::{Bound, CommandId, CommandTable, Store};
use resp::{ReplyParser, Value};

use super::{
    Actor, Audit, AuditEvent, AuditKind, Outcome, RULES_MAX, Shape, Unanswered, shortened, text,
};
use crate::client::ClientId;

/// A longer reply to EXEC is not parsed for its outcomes.
const PARSED_BYTES_MAX: usize = 1 << 20;

/// The connections, as the audit log sees them.
pub(crate) trait Clients {
    fn actor(&self, client: ClientId) -> Option<Actor>;

    /// Returns the place for the events of a connected client's request in flight.
    fn unanswered(&mut self, client: ClientId) -> Option<&mut Option<Box<Unanswered>>>;
}

/// Writes the events of one moment.
pub struct Auditor<'a> {
    pub(crate) audit: &'a mut Audit,
    pub(crate) clients: &'a mut dyn Clients,
    pub(crate) commands: &'static CommandTable,
    pub(crate) wall_ms: u64,
}

impl Auditor<'_> {
    /// Records a connection that the peer port has refused.
    pub fn record_peer(&mut self, address: String, reason: &str) {
        self.audit.record(AuditEvent {
            actor: Some(Actor {
                address,
                ..Actor::default()
            }),
            args: vec![text(reason.as_bytes())],
            ..self.event(AuditKind::Login, None, "peer", Outcome::Denied)
        });
    }

    /// Records a client's failed TLS handshake.
    pub fn record_handshake(&mut self, client: ClientId, reason: String) {
        let mut event = self.event(AuditKind::Login, Some(client), "tls", Outcome::Denied);
        event.actor.iter_mut().for_each(|it| it.user.clear());
        event.args.push(reason);
        self.audit.record(event);
    }

    pub(crate) fn event(
        &self,
        kind: AuditKind,
        client: Option<ClientId>,
        command: &str,
        outcome: Outcome,
    ) -> AuditEvent {
        AuditEvent {
            wall_ms: self.wall_ms,
            kind,
            actor: client.map(|it| self.actor(it)),
            command: command.to_ascii_lowercase(),
            args: Vec::new(),
            context: Context::Request.name(),
            outcome,
        }
    }

    /// Describes a client. The session of a lane stands for the client of its current record.
    pub(crate) fn actor(&self, client: ClientId) -> Actor {
        let (lane, origin) = &self.audit.origin;
        let of_record = (*lane == Some(client)).then(|| Actor::of_origin(origin));
        (of_record.flatten())
            .or_else(|| self.clients.actor(client))
            .or_else(|| self.audit.departed(client))
            .unwrap_or_default()
    }

    /// Records the login of a certificate. It can come late, while a request waits, which then runs as its user.
    pub(crate) fn record_certificate(&mut self, client: ClientId) {
        self.record_login(client, "certificate");
        let actor = self.actor(client);
        if let Some(Some(unanswered)) = self.clients.unanswered(client) {
            for (_, event) in &mut unanswered.events {
                event.actor = Some(actor.clone());
            }
        }
    }

    /// Records a login that has succeeded.
    pub(crate) fn record_login(&mut self, client: ClientId, command: &str) {
        if self.audit.is_on {
            self.audit
                .record(self.event(AuditKind::Login, Some(client), command, Outcome::Ok));
        }
    }

    /// Records a refused login or command.
    pub(crate) fn record_denial(
        &mut self,
        client: ClientId,
        denial: &Denial,
        context: Context,
        user: Option<&[u8]>,
    ) {
        let unanswered = self.clients.unanswered(client).and_then(|it| it.as_ref());
        // The line of an audited request has its refusal, but not the failed login of a certificate before it.
        let is_login = denial.reason == Reason::Login && user.is_some();
        let has_line = !is_login && unanswered.is_some_and(|it| it.shape == Shape::Single);
        if !self.audit.is_on || has_line {
            return;
        }
        let (reason, object) = (denial.reason_name().to_owned(), text(&denial.object));
        let (kind, command, args) = match (denial.reason, user) {
            (Reason::Login, Some(_)) => (AuditKind::Login, object, Vec::new()),
            (Reason::Login | Reason::Command, _) => (AuditKind::Refusal, object, vec![reason]),
            _ => {
                let spec = denial.command().and_then(|it| self.commands.by_id(it));
                (
                    AuditKind::Refusal,
                    spec.map(|it| String::from(&*it.full_name()))
                        .unwrap_or_default(),
                    vec![reason, object],
                )
            }
        };
        let mut event = self.event(kind, Some(client), &command, Outcome::Denied);
        if let Some((actor, user)) = event.actor.as_mut().zip(user) {
            actor.user = text(user);
        }
        self.audit.record(AuditEvent {
            args,
            context: context.name(),
            ..event
        });
    }

    /// Records that this node sends a change of its own files to the log.
    pub(crate) fn record_file(&mut self, kind: AuditKind, file: &str, args: Vec<String>) {
        self.audit.record(AuditEvent {
            args,
            ..self.event(kind, None, file, Outcome::Unknown)
        });
    }

    /// Records the effect of a file on one user, as the log has applied it.
    pub(crate) fn record_user(&mut self, change: &UserChange) {
        let before = change.before.as_deref();
        let (effect, user, rules) = match (before, change.after.as_deref()) {
            (None, Some(user)) => ("user-created", user, user.audited_rules(None)),
            (Some(_), Some(user)) => ("user-changed", user, user.audited_rules(before)),
            (Some(user), None) => ("user-deleted", user, Vec::new()),
            (None, None) => return,
        };
        let name = text(user.name());
        tracing::info!(effect, user = name, "a file has changed a user");
        let words = std::iter::once(name).chain(rules.iter().map(|it| text(it)));
        self.audit.record(AuditEvent {
            args: shortened(words, RULES_MAX),
            ..self.event(AuditKind::Users, None, effect, Outcome::Ok)
        });
    }

    /// Records the flushes of a write that has just ended without being undone, if it is a script.
    #[cold]
    pub(crate) fn record_script(
        &mut self,
        client: Option<ClientId>,
        command: CommandId,
        store: &Store,
    ) {
        if !self
            .commands
            .by_id(command)
            .is_some_and(|it| matches!(it.bound, Bound::Script))
        {
            return;
        }
        let (user, flushes) = store.state().script_flushes();
        let user = text(
            store
                .users()
                .by_id(user)
                .map_or(DEFAULT_NAME, |it| it.name()),
        );
        for (name, database) in flushes.calls() {
            self.audit.record(AuditEvent {
                actor: Some(Actor {
                    user: user.clone(),
                    ..client.map(|it| self.actor(it)).unwrap_or_default()
                }),
                args: Vec::from_iter(database.map(|it| it.to_string())),
                context: Context::Script.name(),
                ..self.event(AuditKind::Flush, None, name, Outcome::Ok)
            });
        }
    }

    /// Remembers a client that leaves with requests in flight.
    pub(crate) fn record_departure(&mut self, client: ClientId) {
        self.record_reply(client, None);
        self.audit.note_departure(client, self.actor(client));
    }

    /// Records the events that have waited for a reply. `None` means that it will never come.
    #[cold]
    pub(crate) fn record_reply(&mut self, client: ClientId, reply: Option<&[u8]>) {
        let Some(unanswered) = self.clients.unanswered(client).and_then(Option::take) else {
            return;
        };
        let outcomes = reply
            .map(|it| outcomes(unanswered.shape, it))
            .unwrap_or_default();
        for (place, event) in unanswered.events {
            let outcome = outcomes
                .get(place)
                .or(outcomes.first())
                .cloned()
                .unwrap_or(Outcome::Unknown);
            self.audit.record(AuditEvent { outcome, ..event });
        }
    }
}

/// Returns an outcome for each command, or one for all, or none if the reply does not tell.
fn outcomes(shape: Shape, reply: &[u8]) -> Vec<Outcome> {
    let of_element = |it: &Value| it.as_error().map_or(Outcome::Ok, Outcome::of_error);
    match (shape, reply) {
        (Shape::Obscure, _) => Vec::new(),
        // This also replaces a reply that is too large.
        (Shape::Transaction(_), _) if reply.starts_with(b"-ERR") => Vec::new(),
        (_, [b'-', error @ ..]) => vec![Outcome::of_error(error)],
        // The relay runs the sole command of a transaction alone.
        (Shape::Single, _) | (Shape::Transaction(1), [b'+', ..]) => vec![Outcome::Ok],
        (Shape::Transaction(_), b"*-1\r\n" | b"_\r\n") => vec![Outcome::Failed("WATCH".into())],
        (Shape::Transaction(count), _) => {
            match ReplyParser::new().parse(&reply[..reply.len().min(PARSED_BYTES_MAX)]) {
                Ok(Some((Value::Array(elements), _))) if elements.len() == count => {
                    elements.iter().map(of_element).collect()
                }
                _ => Vec::new(),
            }
        }
    }
}
