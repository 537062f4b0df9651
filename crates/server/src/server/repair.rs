//! Waits at the start until a member gives this node a snapshot that covers its damage.
//!
//! Raft does not run meanwhile, so the node neither votes nor acknowledges entries. It changes its
//! log only after the snapshot is durable. A crash or a stop signal may therefore end it at any time.
//!
//! A repair never crosses a failover. The node stops instead, and its log still lists the writes that the failover has lost.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::mpsc::{Receiver, RecvTimeoutError, SyncSender, channel, sync_channel};
use std::thread;
use std::time::{Duration, Instant};

use group::LoadedSnapshot;
use raft::NodeId;
use snapshot::{Directory, Found};
use tracing::{info, warn};
use wal::NeededSnapshot;

use super::{Bound, Run, hello, replica_config};
use crate::config::Config;
use crate::error::ServeError;
use crate::os::supervisor;
use crate::peer::handshake::{Hello, Purpose, RefusalReason};
use crate::peer::question::Connection;
use crate::snapshots::{FetchError, FetchStage, Supplier, fetch};
use crate::status::Published;
use crate::status::progress::LoadProgress;

/// The pause after all members were asked.
const ASK_INTERVAL: Duration = Duration::from_millis(500);

const ACCEPT_INTERVAL: Duration = Duration::from_millis(20);

/// The interval between log lines about the wait.
const LOG_INTERVAL: Duration = Duration::from_secs(10);

/// The most connections taken from a port at once, and the most callers remembered.
const CALLERS_MAX: usize = 64;

const ADVICE: &str = "if most nodes are damaged, stop all and run `quorate wal repair`; if no \
    other node is left, restore a backup";

/// The requests of one start.
struct Repair<'a> {
    run: &'a Run,
    bound: &'a Bound,
    published: &'a Published,
    needed: NeededSnapshot,
    directory: &'a Directory,
    hello: Hello,
}

/// Asks the members in turn until one sends a snapshot. Fails if one refuses this node for good, or if only those
/// of a later branch have one.
pub(super) fn await_snapshot(
    config: &Config,
    run: &Run,
    bound: &Bound,
    published: &Published,
    needed: NeededSnapshot,
    directory: &Directory,
) -> Result<(LoadedSnapshot, Found), ServeError> {
    if needed.ends_at_fork() {
        return Err(forked(run, needed));
    }
    let ours = hello(config, run, &replica_config(config, run, &[]));
    let hints = config
        .cluster
        .iter()
        .map(|(id, at)| (NodeId(*id), at.to_string()));
    let members = run.identity.members.clone().into_iter().chain(hints);
    let members = members.filter(|(id, _)| *id != ours.node).collect();
    if let Some(tls) = &bound.tls.peers {
        tls.known.add(run.identity.members.values());
    }
    let repair = Repair {
        run,
        bound,
        published,
        needed,
        directory,
        hello: ours.clone(),
    };
    thread::scope(|threads| {
        let (_waiting, ended) = channel::<()>();
        let (called, callers) = sync_channel(CALLERS_MAX);
        let accept = move || {
            while ended.recv_timeout(ACCEPT_INTERVAL) == Err(RecvTimeoutError::Timeout) {
                turn_away(bound, &ours, &called);
            }
        };
        let spawned = thread::Builder::new()
            .name("repair".into())
            .spawn_scoped(threads, accept);
        spawned.map_err(ServeError::system("start the thread for the repair"))?;
        repair.ask_all(members, &callers)
    })
}

fn forked(run: &Run, needed: NeededSnapshot) -> ServeError {
    let dir = run.data_dir.path().display();
    let list = match needed.ends_at_fork() {
        true => "--lost`",
        false => "--since ENTRY` and the entry that `quorate failover` has named",
    };
    ServeError::Forked(format!(
        "{dir} is damaged, and a failover has continued the log on another branch, so no snapshot can repair it; \
         the log is unchanged: list its lost writes with `quorate wal dump {dir} {list}, run `quorate remove-node {}` \
         in the new region, and start this node with --join and a new --data-dir",
        run.identity.node
    ))
}

/// Closes new connections, so that clients and peers go elsewhere. Reports the members that dial,
/// because the present list of members may be among the lost entries.
fn turn_away(bound: &Bound, ours: &Hello, called: &SyncSender<(NodeId, String)>) {
    for listener in bound
        .clients
        .iter()
        .chain(&bound.direct)
        .chain(&bound.sentinel)
    {
        listener
            .incoming()
            .map_while(Result::ok)
            .take(CALLERS_MAX)
            .for_each(drop);
    }
    let tls = bound.tls.peers.as_ref().map(|tls| &tls.server);
    for (socket, _) in bound.peers.iter().filter_map(|it| it.accept().ok()) {
        if let Ok(theirs) = Connection::accept(socket, tls).and_then(|mut it| it.hear())
            && theirs.purpose == Purpose::Messages
            && (theirs.cluster, theirs.target) == (ours.cluster, ours.node)
        {
            // A member that finds the queue full dials again.
            let _ = called.try_send((theirs.node, theirs.peer_addr));
        }
    }
}

impl Repair<'_> {
    fn ask_all(
        &self,
        mut members: BTreeSet<(NodeId, String)>,
        callers: &Receiver<(NodeId, String)>,
    ) -> Result<(LoadedSnapshot, Found), ServeError> {
        let index = self.needed.index;
        let waits =
            format!("repairing damage: waiting for a member's snapshot that reaches entry {index}");
        // The wait has no limit, so it must not block `systemctl start` or a package upgrade.
        supervisor::ready(&waits);
        self.published.start_phase().clone_from(&waits);
        let (mut answers, mut line) = (BTreeMap::new(), waits.clone());
        let mut logged: Option<Instant> = None;
        loop {
            members.extend(
                callers
                    .try_iter()
                    .take(CALLERS_MAX.saturating_sub(members.len())),
            );
            let mut is_forked = false;
            for (node, address) in &members {
                let answer = match self.ask(*node, address) {
                    Ok(fetched) => return Ok(fetched),
                    Err(error) => {
                        is_forked |= matches!(error, FetchError::Forked);
                        passing_reason(error)?
                    }
                };
                answers.insert(format!("node {} at {address}", node.0), answer);
                let all = Vec::from_iter(answers.iter().map(|(by, it)| format!("{by}: {it}")));
                line = format!("{waits} ({}); {ADVICE}", all.join("; "));
                self.published.start_phase().clone_from(&line);
            }
            if is_forked {
                return Err(forked(self.run, self.needed));
            }
            if logged.is_none_or(|at| at.elapsed() >= LOG_INTERVAL) {
                logged = Some(Instant::now());
                supervisor::progress(&waits);
                warn!("{line}");
            }
            thread::sleep(ASK_INTERVAL);
        }
    }

    fn ask(&self, node: NodeId, address: &str) -> Result<(LoadedSnapshot, Found), FetchError> {
        let supplier = Supplier {
            address,
            hello: Hello {
                target: node,
                purpose: Purpose::Question,
                remembered: self.run.known_peers.as_ref().and_then(|it| it.run(node.0)),
                ..self.hello.clone()
            },
            tls: self
                .bound
                .tls
                .peers
                .as_ref()
                .and_then(|tls| tls.client.as_ref()),
        };
        let mut progress = LoadProgress::new(self.published);
        let report = |stage, done, total| match stage {
            FetchStage::Receiving => progress.receiving_snapshot(node.0, done, total),
            FetchStage::Loading => progress.loading_snapshot(done, total),
        };
        let spill = self.run.spill.spill();
        let (state, found) = fetch(&supplier, self.needed, self.directory, spill, report)?;
        info!(
            peer = node.0,
            index = found.meta.index,
            bytes = found.bytes,
            "received a snapshot that covers the damage"
        );
        progress.reading_log();
        Ok((state, found))
    }
}

/// Returns the reason for a failed request, unless it stops this node as it would a running one.
fn passing_reason(error: FetchError) -> Result<String, ServeError> {
    match error {
        FetchError::Failed(reason) => Ok(reason),
        FetchError::Forked => Ok("it has gone on after a failover".to_owned()),
        FetchError::Refused(refused) => match refused.reason {
            reason if reason.rejects_directory() => Err(ServeError::Outdated(refused)),
            RefusalReason::Removed => Err(ServeError::Removed(refused.text)),
            RefusalReason::FeatureLevel => Err(ServeError::FeatureLevel(refused.text)),
            _ => Ok(refused.text),
        },
    }
}
