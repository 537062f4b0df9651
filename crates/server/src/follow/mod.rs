//! The links to the Redis or Valkey servers that the cluster follows.
//!
//! The rules and the positions are replicated state: see [`kv::following`]. This module only
//! speaks the replication protocol. The leader runs one thread for each source. A thread makes one
//! connection, and hands its steps to the reactor one at a time. When it ends, the reactor starts
//! the next from the replicated position.
//!
//! | module | job |
//! |---|---|
//! | `link` | the handshake, and the life of one thread |
//! | `copy` | turns an RDB file into steps |
//! | `stream`, `commands` | turn the stream of commands into steps |
//! | `indexes` | decides which search indexes come along |
//! | `steps` | sends steps, and waits until they are committed |
//! | `connection` | the socket |

mod commands;
mod connection;
mod copy;
mod indexes;
mod link;
mod steps;
mod stream;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, TryRecvError, channel};

use gateway::{SentStep, Step, StepOutcome};
use group::Now;
use kv::following::{Link, Source};
use mio::Waker;
use replica::Replica;

use self::indexes::ModuleRules;
use self::link::{Login, TlsFiles};
use self::steps::{Channel, Steps};
use crate::config::Config;

/// The pause before a link that has failed connects again.
const RETRY_PAUSE_US: u64 = 500_000;

/// The reactor's side of all links.
#[derive(Debug)]
pub(crate) struct Links {
    /// The links by the index of their source.
    running: BTreeMap<usize, Running>,
    waker: Arc<Waker>,
    tls: TlsFiles,
    /// The first token of the last link. It starts at random, so that tokens differ between processes.
    last_token: u64,
}

/// The reactor's side of one thread. Dropping it ends the thread.
#[derive(Debug)]
struct Running {
    steps: Receiver<Arc<Step>>,
    outcomes: Sender<StepOutcome>,
    /// The token of the source, as the thread knows it.
    token: u64,
    sent: Option<SentStep>,
    /// The time of the next attempt, once the thread has ended.
    retry_at_us: Option<u64>,
}

impl Links {
    pub(crate) fn new(config: &Config, waker: Arc<Waker>, seed: u64) -> Links {
        Links {
            running: BTreeMap::new(),
            waker,
            tls: TlsFiles {
                ca: config.tls_ca.clone(),
                identity: config.tls_cert.clone().zip(config.tls_key.clone()),
            },
            last_token: seed,
        }
    }

    /// Passes the threads' steps to the replica.
    pub(crate) fn send_steps(&mut self, now: Now, replica: &mut Replica) {
        for link in self.running.values_mut() {
            match link
                .steps
                .try_recv()
                .map(|step| replica.at(now).node().send_step(&step))
            {
                Ok(Ok(sent)) => link.sent = Some(sent),
                Ok(Err(reason)) => link.answer(StepOutcome::Failed(reason)),
                Err(TryRecvError::Empty) => {}
                Err(TryRecvError::Disconnected) => {
                    link.retry_at_us.get_or_insert(now.mono_us + RETRY_PAUSE_US);
                }
            }
        }
    }

    /// Answers the steps that have ended, and starts and ends threads as the sources require.
    pub(crate) fn supervise(&mut self, now: Now, replica: &mut Replica) {
        if replica.store().sources().is_empty() || !replica.runs_links() {
            return self.running.clear();
        }
        self.running.retain(|index, link| {
            if let Some(outcome) = link.sent.and_then(|sent| replica.step_outcome(&sent)) {
                link.answer(outcome);
            }
            let token = replica
                .store()
                .sources()
                .get(*index)
                .map(|it| it.progress.token);
            token == Some(link.token) && link.retry_at_us.is_none_or(|at| now.mono_us < at)
        });
        for (index, source) in replica.store().sources().iter().enumerate() {
            let is_stopped = matches!(source.progress.link, Link::Stopped(_));
            if !is_stopped && !self.running.contains_key(&index) {
                let link = self.start(index, source, replica);
                self.running.insert(index, link);
            }
        }
    }

    fn start(&mut self, index: usize, source: &Source, replica: &Replica) -> Running {
        let (step_sender, steps) = channel();
        let (outcomes, outcome_receiver) = channel();
        let channel = Channel {
            steps: step_sender,
            outcomes: outcome_receiver,
            waker: Arc::clone(&self.waker),
        };
        // An odd multiple of the golden ratio keeps the ranges of all links far apart.
        self.last_token = self.last_token.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let sender = Steps::new(channel, index, source, replica, self.last_token);
        let login = Login {
            user: replica.source_login("masteruser"),
            password: replica.source_login("masterauth"),
            tls: replica
                .source_login("tls-replication")
                .map(|_| self.tls.clone()),
            modules: ModuleRules::of(replica),
        };
        let (token, source) = (source.progress.token, source.clone());
        let thread = std::thread::Builder::new().name("link".to_owned());
        if let Err(error) = thread.spawn(move || link::run(&source, &login, &sender)) {
            tracing::error!(%error, "cannot start the thread for the link to a source");
        }
        Running {
            steps,
            outcomes,
            token,
            sent: None,
            retry_at_us: None,
        }
    }
}

impl Running {
    fn answer(&mut self, outcome: StepOutcome) {
        self.sent = None;
        if let StepOutcome::Applied(progress) = &outcome {
            self.token = progress.token;
        }
        // A thread that is gone needs no answer.
        let _ = self.outcomes.send(outcome);
    }
}
