//! The state of a cluster that follows other servers, and its rules for clients.

use std::collections::BTreeMap;

use super::command::{CommandFlags, CommandSpec};
use super::feeds::FEED_COMMAND;
use super::state::State;
use crate::system::{Phase, Source, System, tables};

/// The reply to a client's write. Client libraries recognize its first sentence.
pub const READ_ONLY: &str = "READONLY You can't write against a read only replica.";

/// The reply to a read during a full copy.
pub(crate) const LOADING: &str =
    "LOADING the cluster is copying the data of its source, nothing was read; try again later";

/// A copy of the sources in the system database, and the step that is being applied.
#[derive(Debug, Default)]
pub struct Following {
    /// The sources after the last complete step.
    sources: Vec<Source>,
    /// True if the keys are a part of a copy.
    is_loading: bool,
    step: Option<OpenStep>,
    /// The token and the error of each source's last failed step. Snapshots do not keep them.
    failures: BTreeMap<usize, (u64, String)>,
    /// True if all writes come from a file of Redis. No store of a cluster has this.
    is_replaying: bool,
    /// The version of the JSON module that has run the writes of the open step, or of the file.
    json_version: Option<u32>,
}

/// A step whose transaction has not ended.
#[derive(Debug)]
pub(crate) struct OpenStep {
    /// The index of its source.
    pub(crate) source: usize,
    /// The token that it gives to that source.
    token: u64,
    /// The beginning of the reply to its current command.
    pub(crate) reply: Vec<u8>,
}

impl Following {
    pub(crate) fn of(system: System<'_>) -> Self {
        let sources = (0..).map_while(|index| tables::SOURCES.get(system, &index));
        let sources: Vec<Source> = sources.collect();
        let phases = || sources.iter().map(|source| source.progress.phase);
        Following {
            is_loading: phases().any(|phase| phase != Phase::Waiting)
                && phases().any(|phase| phase.position().is_none()),
            sources,
            ..Following::default()
        }
    }

    pub(crate) fn begin_replay(&mut self) {
        self.is_replaying = true;
    }

    pub(crate) fn set_source_json_version(&mut self, version: Option<u32>) {
        self.json_version = version;
    }

    pub(super) fn source_json_version(&self) -> Option<u32> {
        self.json_version
    }

    /// Returns true if a Redis has run the current write already, and has rewritten it for replicas.
    pub(crate) fn repeats_redis(&self) -> bool {
        self.step.is_some() || self.is_replaying
    }

    pub(crate) fn open_step_mut(&mut self) -> Option<&mut OpenStep> {
        self.step.as_mut()
    }

    pub(crate) fn open_step(&self) -> Option<&OpenStep> {
        self.step.as_ref()
    }

    pub(crate) fn sources(&self) -> &[Source] {
        &self.sources
    }

    /// Returns true if a source has replaced keys of the cluster.
    pub(crate) fn has_copied(&self) -> bool {
        let mut sources = self.sources().iter();
        sources.any(|source| source.progress.phase != Phase::Waiting)
    }

    /// Returns the reason why the step that would have given `token` to a source was undone.
    pub fn step_failure(&self, source: usize, token: u64) -> Option<&str> {
        let (failed, reason) = self.failures.get(&source)?;
        (*failed == token).then_some(reason)
    }
}

impl State {
    /// Reads the sources from the system database again.
    pub(crate) fn reload_sources(&mut self) {
        let loaded = Following::of(self.system());
        self.following.sources = loaded.sources;
        self.following.is_loading = loaded.is_loading;
    }

    /// Treats the rest of the transaction as writes of a source. For them, no key has expired.
    pub(crate) fn begin_step(&mut self, source: usize, token: u64) {
        self.following.step = Some(OpenStep {
            source,
            token,
            reply: Vec::new(),
        });
        self.following.json_version = None;
        self.expired_by_ms = 0;
    }

    /// Ends the open step, if there is one. `failure` is the reason why it was undone.
    #[inline]
    pub(crate) fn end_step(&mut self, failure: Option<String>) {
        let Some(step) = self.following.step.take() else {
            return;
        };
        self.expired_by_ms = self.time_ms();
        self.reload_sources();
        if let Some(failure) = failure {
            let failures = &mut self.following.failures;
            failures.insert(step.source, (step.token, failure));
        }
    }

    #[inline]
    pub(crate) fn follows(&self) -> bool {
        !self.following.sources.is_empty()
    }

    /// Returns true while a full copy is incomplete.
    #[inline]
    pub fn is_loading(&self) -> bool {
        self.following.is_loading
    }

    /// Returns true if the cluster follows, and this command of a client would change its data.
    #[inline]
    pub(crate) fn is_read_only_for(&self, spec: &CommandSpec) -> bool {
        self.follows()
            && self.following.step.is_none()
            && spec.flags.contains(CommandFlags::WRITE)
            && spec.is_data_write()
            && spec.id != FEED_COMMAND
    }
}
