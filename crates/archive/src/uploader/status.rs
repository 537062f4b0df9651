//! The state of the archive, as one node shows it.

use raft::NodeId;

use crate::catalog::Span;
use crate::name::TimelineId;

/// The longest text of a [`Failure`], in characters.
const TEXT_LENGTH_MAX: usize = 500;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Status {
    pub state: State,
    pub uploader: Option<NodeId>,
    /// The timeline that is being written.
    pub timeline: Option<TimelineId>,
    /// The newest ranges of this cluster that can be restored, oldest first. While there is no lag, the
    /// last one reaches to the present.
    pub spans: Vec<Span>,
    /// The age of the oldest applied entry that cannot be restored, or 0 if there is none. It counts
    /// from the node's start until the node knows a restorable state.
    pub lag_ms: u64,
    /// The approximate size of this node's log after the archive's end.
    pub held_bytes: u64,
    /// The newest hole between the spans.
    pub gap: Option<Gap>,
    /// The uploader's last error. It stays after a recovery.
    pub error: Option<Failure>,
    pub counters: Counters,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum State {
    /// The uploader looks for its timeline, or the first snapshot is on its way.
    #[default]
    Starting,
    Running,
    /// The last request of some kind has failed, or the store does not answer.
    Failing,
    /// No node leads, or the leader lacks the setting or runs an older release.
    NoUploader,
}

impl State {
    pub fn as_str(self) -> &'static str {
        match self {
            State::Starting => "starting",
            State::Running => "running",
            State::Failing => "failing",
            State::NoUploader => "no-uploader",
        }
    }
}

/// The states between these two times of the log cannot be restored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Gap {
    pub from_ms: u64,
    pub to_ms: u64,
}

impl Gap {
    pub(super) fn newest(spans: &[Span]) -> Option<Gap> {
        let mut ends = spans.windows(2).map(|pair| (pair[0].to, pair[1].from));
        let (from, to) =
            ends.rfind(|(from, to)| (from.time_ms, from.index()) < (to.time_ms, to.index()))?;
        Some(Gap {
            from_ms: from.time_ms,
            to_ms: to.time_ms,
        })
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    /// The log's time.
    pub time_ms: u64,
    /// One line.
    pub text: String,
}

impl Failure {
    pub(super) fn new(time_ms: u64, text: &str) -> Failure {
        let printable = |it: char| if it.is_control() { ' ' } else { it };
        let text = text.chars().take(TEXT_LENGTH_MAX).map(printable).collect();
        Failure { time_ms, text }
    }
}

/// The work of this process.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counters {
    pub segments: u64,
    pub snapshots: u64,
    /// The size of those segments and snapshots.
    pub bytes: u64,
    pub listings: u64,
    /// The number of deleted objects.
    pub deleted: u64,
    /// The number of failed requests.
    pub failures: u64,
    /// The number of timelines that it has begun.
    pub timelines: u64,
}
