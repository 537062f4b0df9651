//! Records the runs of peers on disk.
//!
//! A new run must be durable before any message flows, or this node could admit an older run after
//! a power loss. A thread writes it while the greeting waits, and the greeting is then judged again.
//! Only one run is written at a time, so an older one cannot overtake a newer one.

use std::collections::BTreeMap;
use std::sync::mpsc::{Receiver, channel};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread::{self, JoinHandle};

use mio::Waker;
use wal::{KnownPeers, PeerRun};

use super::handshake::{Denial, Hello, RefusalReason, Refused};

/// The reactor's view of the file `PEERS`.
#[derive(Debug)]
pub(super) struct History {
    /// The durable runs, by node.
    runs: BTreeMap<u64, PeerRun>,
    /// The reactor never locks this.
    file: Arc<Mutex<KnownPeers>>,
    writing: Option<Writing>,
    /// The run whose write has failed in this turn, and the reason.
    failed: Option<(PeerRun, String)>,
    waker: Arc<Waker>,
}

#[derive(Debug)]
struct Writing {
    run: PeerRun,
    result: Receiver<Result<(), String>>,
    thread: JoinHandle<()>,
}

impl History {
    pub(super) fn new(known: KnownPeers, waker: Arc<Waker>) -> History {
        History {
            runs: known.runs().map(|run| (run.node, run)).collect(),
            file: Arc::new(Mutex::new(known)),
            writing: None,
            failed: None,
            waker,
        }
    }

    /// Completes the verdict on a greeting, which may name a new run. Returns `None` while that run
    /// is not durable. On a full disk the peer is refused, with that reason.
    pub(super) fn remember(
        &mut self,
        ours: &Hello,
        verdict: Result<Option<PeerRun>, Denial>,
    ) -> Option<Result<(), Denial>> {
        let Ok(Some(run)) = verdict else {
            return Some(verdict.map(|_| ()));
        };
        let error = match &self.failed {
            _ if self.run(run.node) == Some(run) => return Some(Ok(())),
            Some((failed, error)) if *failed == run => error.clone(),
            _ if self.writing.is_some() => return None,
            _ => self.write(run).err()?.to_string(),
        };
        Some(Err(Denial::Refuse(Refused {
            reason: RefusalReason::NotRecorded,
            text: format!(
                "node {} cannot record that it has met node {}, so it refuses the connection: {error}",
                ours.node.0, run.node
            ),
        })))
    }

    /// Begins a turn, and takes the result of a write that has ended.
    pub(super) fn complete(&mut self) {
        self.failed = None;
        let ended = self
            .writing
            .as_ref()
            .map(|it| (it.run, it.result.try_recv()));
        match ended {
            Some((run, Ok(Ok(())))) => _ = self.runs.insert(run.node, run),
            Some((run, Ok(Err(error)))) => self.failed = Some((run, error)),
            _ => return,
        }
        self.writing = None;
    }

    /// Returns the newest durable run of a member.
    pub(super) fn run(&self, node: u64) -> Option<PeerRun> {
        self.runs.get(&node).copied()
    }

    fn write(&mut self, run: PeerRun) -> std::io::Result<()> {
        let (file, waker) = (Arc::clone(&self.file), Arc::clone(&self.waker));
        let (sender, result) = channel();
        let thread = thread::Builder::new().name("peers".into()).spawn(move || {
            let written = file
                .lock()
                .unwrap_or_else(PoisonError::into_inner)
                .record(run);
            // Without the wake-up, the next tick finds the result.
            let _ = (
                sender.send(written.map_err(|it| it.to_string())),
                waker.wake(),
            );
        })?;
        self.writing = Some(Writing {
            run,
            result,
            thread,
        });
        Ok(())
    }
}

impl Drop for History {
    /// Waits for the write, which must not outlast the lock on the data directory.
    fn drop(&mut self) {
        if let Some(writing) = self.writing.take() {
            let _ = writing.thread.join();
        }
    }
}
