//! The events of the audit log, on their way to the shell. Flushes and changes of users also go to the node's log.
//!
//! A reply can come from the log, the gateway or the relay. So an audited request runs alone, and the next reply of its
//! connection is its outcome. The client's node then writes the event. Three cases differ:
//!
//! - Only the shard that runs a script sees which commands the script calls. So the relay sends the client's name with
//!   the script, and that shard writes the events.
//! - A file such as `acl-file` changes users without a client. The store notes each affected user as it applies the
//!   change, and the node that has sent the file writes the events.
//! - Without an audit log, a flush stays in its pipeline. Behind other requests, it is logged at once and without an outcome.

mod auditor;

use std::collections::VecDeque;

pub use kv::facts::AuditKind;

use crate::client::ClientId;

pub use self::auditor::Auditor;
pub(crate) use self::auditor::Clients;

/// Anybody can cause refusals, and they must not fill a disk.
const REFUSALS_PER_SECOND_MAX: u32 = 1_000;

/// The most events of one turn, or of one transaction.
pub(crate) const EVENTS_MAX: usize = 10_000;

const DEPARTED_MAX: usize = 1_024;

/// The most words of an event, and of a change of users. The last of many rules may grant all rights.
pub(crate) const ARGUMENTS_MAX: usize = 64;
pub(crate) const RULES_MAX: usize = 10_000;

/// Longer texts of a client are cut.
const TEXT_BYTES_MAX: usize = 256;

/// One line of the audit log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AuditEvent {
    pub wall_ms: u64,
    pub kind: AuditKind,
    /// `None` for a change by this node's files.
    pub actor: Option<Actor>,
    /// The command's name, or the file's.
    pub command: String,
    /// Invariant: none is a password or a value.
    pub args: Vec<String>,
    /// As in ACL LOG: `toplevel`, `multi` or `lua`.
    pub context: &'static str,
    pub outcome: Outcome,
}

/// The client that has caused an event.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Actor {
    /// Empty if it has not logged in.
    pub user: String,
    pub address: String,
    pub name: String,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    Ok,
    /// The client lacks a right, or its login has failed.
    Denied,
    /// Holds only the error's code, because its text can repeat an argument.
    Failed(String),
    /// The command may have taken effect.
    Unknown,
}

/// The events of a request that waits for its reply.
#[derive(Debug)]
pub(crate) struct Unanswered {
    /// Each has its place in the transaction.
    pub(crate) events: Vec<(usize, AuditEvent)>,
    pub(crate) shape: Shape,
}

/// The way in which a reply shows the outcomes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Shape {
    Single,
    /// An array of this length.
    Transaction(usize),
    /// CLIENT REPLY drops it, or a subscription shifts its elements.
    Obscure,
}

/// The events that the shell has not taken.
#[derive(Debug, Default)]
pub struct Audit {
    /// True if the shell takes the events.
    is_on: bool,
    /// True if this process has sent the batch that is being applied.
    is_own_batch: bool,
    /// The session of a lane, and the origin of its record that is being applied.
    origin: (Option<ClientId>, Vec<u8>),
    events: Vec<AuditEvent>,
    /// The events that were dropped since the start, also by the shell.
    pub(crate) lost_count: u64,
    /// A second of the wall clock, and its refusals.
    refusals: (u64, u32),
    /// The last clients that left with requests in flight. Their scripts still run.
    departed: VecDeque<(ClientId, Actor)>,
}

impl Audit {
    /// Keeps the events from now on. The shell must take them in each turn.
    pub fn start(&mut self) {
        self.is_on = true;
    }

    /// Returns the new events, and the count of lost ones, to which the shell adds its own.
    #[inline]
    pub fn events(&mut self) -> (&mut Vec<AuditEvent>, &mut u64) {
        (&mut self.events, &mut self.lost_count)
    }

    /// Notes the sender of the next batch. Its scripts are recorded here, even if their requests have timed out.
    #[inline]
    pub fn begin_batch(&mut self, is_own: bool) {
        self.is_own_batch = is_own;
    }

    /// Notes the client behind the next record of a lane, if the relay has named it.
    #[inline]
    pub(crate) fn begin_record(&mut self, lane: Option<ClientId>, origin: &[u8]) {
        self.origin.0 = lane.filter(|_| !origin.is_empty());
        if self.origin.0.is_some() {
            origin.clone_into(&mut self.origin.1);
        }
    }

    #[inline]
    pub(crate) fn is_on(&self) -> bool {
        self.is_on
    }

    #[inline]
    pub(crate) fn is_own_batch(&self) -> bool {
        self.is_own_batch
    }

    pub(crate) fn record(&mut self, mut event: AuditEvent) {
        if event.is_routine() {
            event.args = shortened(event.args, ARGUMENTS_MAX);
        }
        if let Some(Actor {
            user,
            address,
            name,
        }) = &event.actor
            && event.kind.is_always_logged()
            && matches!(event.outcome, Outcome::Ok | Outcome::Unknown)
        {
            let (args, outcome) = (
                shortened(event.args.iter().cloned(), ARGUMENTS_MAX),
                event.outcome.name(),
            );
            tracing::info!(
                ?args,
                user,
                address,
                name,
                outcome,
                "a client has sent {}",
                event.command
            );
        }
        if !self.is_on {
            return;
        }
        let has_room = self.events.len()
            < if event.is_routine() {
                EVENTS_MAX / 2
            } else {
                EVENTS_MAX
            };
        match has_room && (event.outcome != Outcome::Denied || self.admits_refusal(event.wall_ms)) {
            true => self.events.push(event),
            false => self.lost_count += 1,
        }
    }

    fn note_departure(&mut self, client: ClientId, actor: Actor) {
        self.departed.truncate(DEPARTED_MAX - 1);
        self.departed.push_front((client, actor));
    }

    fn departed(&self, client: ClientId) -> Option<Actor> {
        self.departed
            .iter()
            .find(|it| it.0 == client)
            .map(|it| it.1.clone())
    }

    fn admits_refusal(&mut self, wall_ms: u64) -> bool {
        if self.refusals.0 != wall_ms / 1_000 {
            self.refusals = (wall_ms / 1_000, 0);
        }
        self.refusals.1 = self.refusals.1.saturating_add(1);
        self.refusals.1 <= REFUSALS_PER_SECOND_MAX
    }
}

impl AuditEvent {
    /// Returns true for logins and refusals. They get only half of any queue, so their flood hides no change.
    pub fn is_routine(&self) -> bool {
        self.kind == AuditKind::Login || self.outcome == Outcome::Denied
    }
}

impl Actor {
    /// Reads the text of [`Actor::origin`].
    fn of_origin(origin: &[u8]) -> Option<Actor> {
        let (name, address) = str::from_utf8(origin).ok()?.split_once(' ')?;
        Some(Actor {
            address: address.into(),
            name: name.into(),
            user: String::new(),
        })
    }

    /// Names the client for another shard. Its name has no space.
    pub(crate) fn origin(&self) -> String {
        format!("{} {}", self.name, self.address)
    }
}

impl Outcome {
    /// Reads the text of an error reply.
    pub(crate) fn of_error(text: &[u8]) -> Outcome {
        let code = &text[..text.iter().take_while(|it| it.is_ascii_uppercase()).count()];
        match code {
            b"NOPERM" | b"NOAUTH" => Outcome::Denied,
            b"UNCERTAIN" | b"IOERR" => Outcome::Unknown,
            code => Outcome::Failed(self::text(code)),
        }
    }

    pub fn name(&self) -> &'static str {
        match self {
            Self::Ok => "ok",
            Self::Denied => "denied",
            Self::Failed(_) => "failed",
            Self::Unknown => "unknown",
        }
    }
}

/// Marks the end of a list that has too many words.
pub(crate) fn shortened(words: impl IntoIterator<Item = String>, most: usize) -> Vec<String> {
    let mut shown = Vec::from_iter(words.into_iter().take(most + 1));
    if let Some(last) = shown.get_mut(most) {
        "...".clone_into(last);
    }
    shown
}

/// Returns the beginning of a client's bytes as text.
pub(crate) fn text(bytes: &[u8]) -> String {
    let rest = if bytes.len() > TEXT_BYTES_MAX {
        "..."
    } else {
        ""
    };
    String::from_utf8_lossy(&bytes[..bytes.len().min(TEXT_BYTES_MAX)]).into_owned() + rest
}
