//! Errors for commands in flight. Each says either that the command had no effect, or that its
//! effect is unknown.

/// The reason why a command in flight failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Failure {
    /// The command was never handed to a leader.
    NeverHanded { waited_ms: u64 },
    /// The command was sent to a leader, and its outcome is unknown.
    Uncertain { waited_ms: u64 },
    /// The leader refused the batch because its disk is full.
    DiskFull,
    /// A script runs for longer than busy-reply-threshold, or the node refuses all reads. It has
    /// the error's text.
    Busy(&'static str),
    /// This node installed a snapshot that includes the command, so it never saw the result.
    ContainedInSnapshot,
    /// The batch ends before the command, by a fault of this program.
    Malformed,
}

impl Failure {
    /// The reply to a write. `cause` is that of the node's condition, if it has one.
    pub(crate) fn of_write(self, cause: Option<&str>) -> String {
        match (self, cause) {
            (Failure::NeverHanded { waited_ms }, Some(cause)) => {
                gave_up("NOQUORUM", waited_ms, cause, "nothing was written")
            }
            (Failure::Uncertain { waited_ms }, Some(cause)) => gave_up(
                "UNCERTAIN",
                waited_ms,
                cause,
                "the command may or may not take effect",
            ),
            _ => self.of_write_at_sound_node(),
        }
    }

    fn of_write_at_sound_node(self) -> String {
        match self {
            Failure::NeverHanded { waited_ms } => {
                format!("NOQUORUM no leader was reached within {waited_ms} ms, nothing was written")
            }
            Failure::Uncertain { waited_ms } => format!(
                "UNCERTAIN the leader did not confirm within {waited_ms} ms, the command may or \
                 may not take effect"
            ),
            Failure::DiskFull => disk_full().to_owned(),
            Failure::Busy(text) => text.to_owned(),
            Failure::Malformed => "ERR this batch is malformed, the command had no effect".to_owned(),
            Failure::ContainedInSnapshot => "UNCERTAIN this node caught up by a snapshot that includes the command, its reply is \
             lost"
                .to_owned(),
        }
    }

    /// The reply to a request that has waited for a failed read index. `None` if another may succeed at once.
    pub(crate) fn of_unsent(self, cause: Option<&str>) -> Option<String> {
        match self {
            Failure::NeverHanded { waited_ms } | Failure::Uncertain { waited_ms } => {
                Some(Failure::NeverHanded { waited_ms }.of_write(cause))
            }
            Failure::Busy(text) => Some(text.to_owned()),
            _ => None,
        }
    }

    /// The reply to a read: it never takes effect.
    pub(crate) fn of_read(self, cause: Option<&str>) -> String {
        match self {
            Failure::NeverHanded { waited_ms } | Failure::Uncertain { waited_ms } => match cause {
                Some(cause) => gave_up("NOQUORUM", waited_ms, cause, "nothing was read"),
                None => format!(
                    "NOQUORUM no majority confirmed the read within {waited_ms} ms, nothing was read"
                ),
            },
            Failure::Busy(text) => text.to_owned(),
            Failure::Malformed => {
                "ERR this batch is malformed, the command had no effect".to_owned()
            }
            Failure::ContainedInSnapshot => {
                "NOQUORUM the read was batched with writes that this node received in a snapshot, \
             nothing was read"
                    .to_owned()
            }
            Failure::DiskFull => {
                "DISKFULL the read was batched with writes that the leader has no room for, \
                 nothing was read"
                    .to_owned()
            }
        }
    }
}

/// Returns the error for a request that has waited in vain at a node with a known condition.
fn gave_up(code: &str, waited_ms: u64, cause: &str, effect: &str) -> String {
    format!("{code} this node gave up after {waited_ms} ms ({cause}), {effect}; use another node")
}

/// Returns the error that replaces a reply if this node lacks memory for it.
pub(crate) fn reply_too_large(has_written: bool) -> &'static str {
    match has_written {
        false => kv::REPLY_TOO_LARGE,
        true => {
            "ERR the command took effect, but its reply is too large for this node's memory; ask for less at a time"
        }
    }
}

pub(crate) fn is_reply_too_large(error: &[u8]) -> bool {
    [false, true]
        .iter()
        .any(|it| error.starts_with(reply_too_large(*it).as_bytes()))
}

/// The reply of a new shard to a command that it needs users for. Tools recognize such a shard by it.
pub const SHARD_LACKS_USERS: &str = "LOADING this shard does not have the cluster's users yet, nothing was done; it gets \
    them from the first shard after \"quorate add-shard\"";

/// The reply while a script runs for longer than busy-reply-threshold.
pub(crate) const BUSY_SCRIPT: &str =
    "BUSY Redis is busy running a script. You can only call SCRIPT KILL or SHUTDOWN NOSAVE.";

/// The reply while a function does.
pub(crate) const BUSY_FUNCTION: &str =
    "BUSY Redis is busy running a script. You can only call FUNCTION KILL or SHUTDOWN NOSAVE.";

/// The reply to a write that has found no room behind earlier ones, although a leader is known.
pub(crate) fn backlog(waited_ms: u64) -> String {
    format!(
        "NOQUORUM this node's earlier writes left no room within {waited_ms} ms, nothing was written; \
         send less at a time, and see `quorate status`"
    )
}

/// The reply to a write that is refused for lack of space.
pub(crate) fn disk_full() -> &'static str {
    "DISKFULL the disk of the leader, of this node or of a majority is full, nothing was written; free \
     space in the data directory, writes resume by themselves"
}

/// The reply to a command that does not fit into an entry of the log.
pub(crate) fn too_large(bytes: usize, limit: usize) -> String {
    format!(
        "ERR the command takes {bytes} bytes in the log, more than max-entry-size ({limit}), \
         nothing was written; send less at a time, or raise that setting"
    )
}

/// The reply to a large request for which some member lacks memory.
pub(crate) fn no_memory_for(bytes: u64, left_bytes: u64) -> String {
    format!(
        "OOM the request needs {bytes} bytes, and the nodes' free memory allows {left_bytes} now, \
         nothing was written; send less at a time, or add memory"
    )
}

/// The reply to a large request for which the clients of this node have no room.
pub(crate) fn beyond_client_memory(bytes: u64) -> String {
    format!(
        "OOM the request needs {bytes} bytes, more than maxmemory-clients has left, nothing was \
         written; send less at a time, or raise that setting"
    )
}

/// The reply to a large request for which some member lacks disk space.
pub(crate) fn no_disk_for(bytes: usize) -> String {
    format!(
        "DISKFULL a node's disk is too full for a request of {bytes} bytes, nothing was written; \
         send less at a time, or free space in the data directories"
    )
}

/// The reply to a wait that CLIENT UNBLOCK … ERROR has ended.
pub(crate) const UNBLOCKED: &str = "UNBLOCKED client unblocked via CLIENT UNBLOCK";

/// The reply to an EXEC that is itself refused: the transaction is gone, and the reply says so.
pub(crate) fn refused_exec(refusal: &[u8]) -> Vec<u8> {
    let reason = refusal.strip_prefix(b"ERR ").unwrap_or(refusal);
    [b"EXECABORT Transaction discarded because of: ", reason].concat()
}
