//! The state of a client's connection.

mod buffers;

use std::collections::BTreeSet;

use bytes::Bytes;
use kv::{CommandSpec, WaitId};
use raft::LogIndex;
use resp::Protocol;

use crate::config::{ClientId, ClientInfo};
use crate::copies::Wait;
use crate::plan::Plan;
use crate::tracking::Tracker;
use crate::users::login::Login;

use self::buffers::{InputBuffer, OutputBuffer};

/// The state of one client's connection on its gateway. None of it is replicated.
#[derive(Debug)]
pub(crate) struct Session {
    /// The id shown by CLIENT ID. It is never reused within a process.
    pub(crate) id: u64,
    pub(crate) info: ClientInfo,
    /// The time at which the client connected.
    pub(crate) connected_us: u64,
    /// The time of the client's last command.
    pub(crate) active_us: u64,
    /// The last command, for CLIENT LIST.
    pub(crate) last_command: Option<&'static CommandSpec>,
    /// RESP version, by HELLO.
    pub(crate) protocol: Protocol,
    /// The selected database.
    pub(crate) db: u8,
    /// Set by CLIENT SETNAME or HELLO SETNAME.
    pub(crate) name: Bytes,
    /// Set by CLIENT SETINFO.
    pub(crate) client_library_name: Bytes,
    /// Set by CLIENT SETINFO.
    pub(crate) client_library_version: Bytes,
    /// True if the client has authenticated, or needs no password.
    pub(crate) authenticated: bool,
    pub(crate) login: Login,
    /// CLIENT NO-EVICT.
    pub(crate) no_evict: bool,
    /// CLIENT NO-TOUCH.
    pub(crate) no_touch: bool,
    /// CLIENT REPLY.
    pub(crate) reply_mode: ReplyMode,
    /// Open between MULTI and EXEC or DISCARD.
    pub(crate) multi: Option<Multi>,
    /// The watched keys. EXEC, DISCARD and UNWATCH clear them.
    pub(crate) watches: Vec<Watch>,
    /// Channels of SUBSCRIBE.
    pub(crate) channels: BTreeSet<Bytes>,
    /// Patterns of PSUBSCRIBE.
    pub(crate) patterns: BTreeSet<Bytes>,
    /// Channels of SSUBSCRIBE.
    pub(crate) shard_channels: BTreeSet<Bytes>,
    /// The options of CLIENT TRACKING, while it is on.
    pub(crate) tracker: Option<Box<Tracker>>,
    /// The client has sent MONITOR.
    pub(crate) is_monitor: bool,
    /// The client has sent READONLY while this node was a follower.
    pub(crate) is_replica_connection: bool,
    /// The next request waits for a read index before it is refused for lack of memory.
    pub(crate) is_catching_up: bool,
    /// The node's own names and values of a CONFIG SET that is on its way through the log.
    pub(crate) local_config: Vec<Vec<u8>>,
    /// True if the client is disconnected once its output is written. Its input is ignored.
    pub(crate) closing: bool,
    /// The end of a DEBUG SLEEP that ran in a transaction. No request starts before it.
    pub(crate) asleep_until_us: u64,
    /// CLIENT PAUSE holds back the command that comes first in the input.
    pub(crate) is_paused: bool,
    /// The WAIT or WAITAOF that comes first in the input.
    pub(crate) wait: Option<Wait>,
    /// The wait of the last command that was started. Invariant: its run is in flight.
    pub(crate) waits: Option<SessionWait>,
    /// The entry of the last write of this client that was applied.
    pub(crate) last_logged: LogIndex,
    /// The next request needs a higher feature level, and a read index was requested in case this
    /// node is lagging.
    pub(crate) level_asked: bool,

    pub(crate) input: InputBuffer,
    pub(crate) output: OutputBuffer,
    /// The rest of a run of reads, which goes on when the output is written. Invariant: the run is in
    /// flight, and there is output.
    pub(crate) put_aside: Option<Plan>,
    /// Runs started and not yet answered.
    pub(crate) runs_in_flight: u32,
    /// True if the runs in flight are in the log, so writes may follow them.
    pub(crate) writes_in_flight: bool,
    /// The run in flight must be answered before another may start. Invariant: a run is in flight
    /// or being cut.
    pub(crate) solo: bool,
    /// True if the session is in the gateway's list of runnable sessions.
    pub(crate) queued: bool,
}

/// The kind of a wait for keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SessionWait {
    /// A wait that is part of the replicated state.
    Logged(WaitId),
    /// A wait that removes nothing, and is local to this node.
    Read,
}

/// CLIENT REPLY ON | OFF | SKIP.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ReplyMode {
    /// Every command is answered.
    On,
    /// No command is answered.
    Off,
    /// The command after CLIENT REPLY SKIP is not answered; this is the state that command sets.
    SkipNext,
    /// The command being run is the one to skip.
    Skipping,
}

impl ReplyMode {
    /// A command begins: a transaction counts as one.
    pub(crate) fn begin(&mut self) {
        if *self == ReplyMode::SkipNext {
            *self = ReplyMode::Skipping;
        }
    }

    /// Returns true if replies are dropped now. CLIENT REPLY takes effect at once, for its own
    /// reply and the rest of its transaction.
    pub(crate) fn is_silent(self) -> bool {
        matches!(self, ReplyMode::Off | ReplyMode::Skipping)
    }

    /// The command has run.
    pub(crate) fn end(&mut self) {
        if *self == ReplyMode::Skipping {
            *self = ReplyMode::On;
        }
    }
}

/// Commands queued since MULTI.
#[derive(Debug, Default)]
pub(crate) struct Multi {
    /// The queued commands, encoded one after the other (see [`crate::encoding`]).
    pub(crate) commands: Vec<u8>,
    pub(crate) count: u32,
    /// A command was refused while queueing: EXEC answers EXECABORT.
    pub(crate) aborted: bool,
    pub(crate) write_count: u32,
    /// At least one reads the keyspace.
    pub(crate) has_read: bool,
    /// At least one concerns the connection, the node or the cluster.
    pub(crate) has_session: bool,
    /// A queued command changes the session, so later requests must wait for EXEC.
    pub(crate) solo: bool,
    /// The database SELECT inside the transaction has chosen, `None` before one.
    pub(crate) db: Option<u8>,
}

/// A key being watched, and its version when WATCH saw it (0: it did not exist).
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Watch {
    pub(crate) db: u8,
    pub(crate) key: Bytes,
    pub(crate) version: u64,
}

impl Session {
    pub(crate) fn new(id: u64, info: ClientInfo, now_us: u64, authenticated: bool) -> Self {
        Session {
            id,
            info,
            connected_us: now_us,
            active_us: now_us,
            last_command: None,
            protocol: Protocol::Resp2,
            db: 0,
            name: Bytes::new(),
            client_library_name: Bytes::new(),
            client_library_version: Bytes::new(),
            authenticated,
            login: Login::default(),
            no_evict: false,
            no_touch: false,
            reply_mode: ReplyMode::On,
            multi: None,
            watches: Vec::new(),
            channels: BTreeSet::new(),
            patterns: BTreeSet::new(),
            shard_channels: BTreeSet::new(),
            tracker: None,
            is_monitor: false,
            is_replica_connection: false,
            is_catching_up: false,
            local_config: Vec::new(),
            closing: false,
            asleep_until_us: 0,
            is_paused: false,
            wait: None,
            waits: None,
            last_logged: LogIndex(0),
            level_asked: false,
            input: InputBuffer::default(),
            output: OutputBuffer::default(),
            put_aside: None,
            runs_in_flight: 0,
            writes_in_flight: false,
            solo: false,
            queued: false,
        }
    }

    /// Counts the subscribed channels and patterns, without shard channels, as SUBSCRIBE reports
    /// them.
    pub(crate) fn subscription_count(&self) -> usize {
        self.channels.len() + self.patterns.len()
    }

    /// Returns true if the client waits for messages that it has not asked for one by one.
    pub(crate) fn is_listener(&self) -> bool {
        self.is_monitor || self.subscription_count() + self.shard_channels.len() > 0
    }

    /// Returns true if only subscription commands are allowed, because RESP2 cannot tell a message
    /// from a reply.
    pub(crate) fn in_subscriber_mode(&self) -> bool {
        self.protocol == Protocol::Resp2
            && self.subscription_count() + self.shard_channels.len() > 0
    }

    /// Returns true if Redis would count this client as blocked.
    pub(crate) fn is_blocked(&self) -> bool {
        self.is_paused || self.wait.is_some() || self.waits.is_some()
    }

    /// Returns true if nothing is in flight, stalled or unsent. A client that waits for a key counts
    /// as idle: if it half-closes its connection, it has left.
    pub(crate) fn is_idle(&self) -> bool {
        let has_ended =
            self.runs_in_flight == 0 && !self.input.has_stalled_request() && !self.queued;
        (has_ended || self.waits.is_some()) && self.output.pending().is_empty()
    }
}

/// The sessions of this node, found by slot.
#[derive(Debug, Default)]
pub(crate) struct Sessions {
    slots: Vec<Slot>,
    free: Vec<u32>,
    count: usize,
    next_id: u64,
}

#[derive(Debug, Default)]
struct Slot {
    generation: u32,
    session: Option<Box<Session>>,
}

impl Sessions {
    /// Adds a session and returns its id.
    pub(crate) fn insert(
        &mut self,
        info: ClientInfo,
        now_us: u64,
        authenticated: bool,
    ) -> ClientId {
        self.next_id += 1;
        let session = Box::new(Session::new(self.next_id, info, now_us, authenticated));
        let slot = self.free.pop().unwrap_or_else(|| {
            self.slots.push(Slot::default());
            (self.slots.len() - 1) as u32
        });
        let entry = &mut self.slots[slot as usize];
        entry.generation = entry.generation.wrapping_add(1);
        entry.session = Some(session);
        self.count += 1;
        ClientId {
            slot,
            generation: entry.generation,
        }
    }

    /// Removes a session; `None` if it is gone already.
    pub(crate) fn remove(&mut self, client: ClientId) -> Option<Box<Session>> {
        let entry = self.slots.get_mut(client.slot())?;
        if entry.generation != client.generation {
            return None;
        }
        let session = entry.session.take()?;
        self.free.push(client.slot);
        self.count -= 1;
        Some(session)
    }

    /// The session, or `None` if its client is gone.
    pub(crate) fn find(&self, client: ClientId) -> Option<&Session> {
        let entry = self.slots.get(client.slot())?;
        if entry.generation != client.generation {
            return None;
        }
        entry.session.as_deref()
    }

    /// The session, or `None` if its client is gone.
    pub(crate) fn find_mut(&mut self, client: ClientId) -> Option<&mut Session> {
        let entry = self.slots.get_mut(client.slot())?;
        if entry.generation != client.generation {
            return None;
        }
        entry.session.as_deref_mut()
    }

    /// All sessions, by slot.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (ClientId, &Session)> {
        self.slots.iter().enumerate().filter_map(|(slot, entry)| {
            let session = entry.session.as_deref()?;
            Some((
                ClientId {
                    slot: slot as u32,
                    generation: entry.generation,
                },
                session,
            ))
        })
    }

    pub(crate) fn count(&self) -> usize {
        self.count
    }

    /// Returns the number of sessions since the start.
    pub(crate) fn total(&self) -> u64 {
        self.next_id
    }
}
