//! The console on which the tools run. While a tool waits, the whole deployment goes on.

use std::cell::{Cell, RefCell};
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::time::Duration;

use management::config::Address;
use procedures::console::{CallError, ClientError, Console, ProgressLine};
use procedures::outcome::Failure;
use resp::Value;

use super::applications::error_text;
use super::{Deployment, Place};
use crate::world::shards::clients::{Answer, Role, is_plain};

/// The beginning of the error of a tool that the operator has ended.
pub(super) const INTERRUPTED: &str = "interrupted";

/// The time after which the operator ends a tool. It exceeds the tools' own timeouts.
const PATIENCE_US: u64 = 40_000_000;

/// The same while faults strike.
const SHORT_PATIENCE_US: u64 = 12_000_000;

/// The same for an operator who hurries. A tool would otherwise ask a lost shard until the run has ended.
const HURRIED_PATIENCE_US: u64 = 1_500_000;

struct Terminal<'a, 'b> {
    deployment: RefCell<&'a mut Deployment<'b>>,
    /// The requests for a change after which the operator presses Ctrl-C.
    changes_left: Cell<u64>,
    deadline_us: u64,
    last_progress: RefCell<String>,
}

/// Unwinds a tool, as Ctrl-C ends its process.
struct Interruption;

impl Deployment<'_> {
    /// Runs a tool. With `change_count`, it ends as soon as it has sent that many requests for a change.
    pub(super) fn on_terminal<T>(
        &mut self,
        change_count: Option<u64>,
        tool: impl FnOnce(&dyn Console) -> Result<T, Failure>,
    ) -> Result<T, String> {
        let terminal = Terminal {
            changes_left: Cell::new(change_count.unwrap_or(u64::MAX)),
            deadline_us: self.now_us() + self.patience_us(),
            last_progress: RefCell::default(),
            deployment: RefCell::new(self),
        };
        match catch_unwind(AssertUnwindSafe(|| tool(&terminal))) {
            Ok(result) => result.map_err(|it| it.to_string()),
            Err(cause) if cause.is::<Interruption>() => {
                Err(format!("{INTERRUPTED}: {}", terminal.last_progress.take()))
            }
            Err(panic) => resume_unwind(panic),
        }
    }

    /// Sends one command as the operator.
    pub(super) fn command(&mut self, place: Place, command: &str) -> Result<Value, String> {
        let timeout_us = self.patience_us().min(SHORT_PATIENCE_US);
        match self.ask_all(&[place], command, timeout_us).pop() {
            Some(Answer::Replies(mut replies)) => {
                error_text(&replies[0]).map_or(Ok(replies.remove(0)), Err)
            }
            _ => Err("no reply".to_owned()),
        }
    }

    pub(super) fn address(&self, place: Place) -> Address {
        self.node(place).client_addr().parse().expect("an address")
    }

    fn patience_us(&self) -> u64 {
        match (self.cluster.is_healing, self.setup.is_hurried) {
            (true, _) => PATIENCE_US,
            (false, false) => SHORT_PATIENCE_US,
            (false, true) => HURRIED_PATIENCE_US,
        }
    }

    fn ask_all(&mut self, places: &[Place], command: &str, timeout_us: u64) -> Vec<Answer> {
        let is_own = |it: &usize| is_plain(*it) && self.cluster.clients[*it].role == Role::Operator;
        let mut clients = Vec::from_iter((0..self.cluster.clients.len()).filter(is_own));
        clients.resize_with(places.len(), || self.cluster.add_client(Role::Operator));
        for (&client, &place) in clients.iter().zip(places) {
            self.note_request(place, command);
            (self.cluster).begin_pipeline(client, place, &[command.to_owned()], timeout_us);
        }
        self.wait_for(timeout_us, |it| {
            clients.iter().all(|at| it.cluster.clients[*at].is_idle())
        });
        let take = |client| {
            self.cluster.leave(client);
            self.cluster.clients[client].take_answer()
        };
        clients.into_iter().map(take).collect()
    }
}

impl Terminal<'_, '_> {
    fn exchange_all(
        &self,
        addresses: &[Address],
        request: &[&str],
        timeout: Duration,
    ) -> Vec<Result<Value, CallError>> {
        let places = addresses
            .iter()
            .map(|it| Place::of(&it.to_string()).expect("the address of a node"));
        let (places, command) = (Vec::from_iter(places), request.join(" "));
        let is_question = request[0] == "INFO"
            || matches!(request.last(), Some(&("MEMBERS" | "STATE" | "STATUS")));
        if !is_question {
            self.changes_left.set(self.changes_left.get() - 1);
            self.say(&format!("({command} to {})", places[0].lane()));
        }
        let left = Duration::from_micros(self.deadline_us).saturating_sub(self.now());
        let timeout_us = timeout.min(left).as_micros() as u64;
        let answers = (self.deployment.borrow_mut()).ask_all(&places, &command, timeout_us);
        self.end_if_due();
        let result = |(address, answer)| match answer {
            Answer::Replies(mut replies) => Ok(replies.remove(0)),
            Answer::Unsent => Err(CallError::BeforeSent(ClientError::Unreachable {
                address,
                reason: "no connection".to_owned(),
            })),
            Answer::Lost => Err(CallError::AfterSent(ClientError::Lost {
                address,
                reason: "no reply".to_owned(),
            })),
        };
        addresses.iter().cloned().zip(answers).map(result).collect()
    }

    fn end_if_due(&self) {
        let deployment = self.deployment.borrow();
        if self.changes_left.get() == 0
            || deployment.now_us() >= self.deadline_us
            || deployment.has_failed()
        {
            resume_unwind(Box::new(Interruption));
        }
    }
}

impl Console for Terminal<'_, '_> {
    fn exchange(
        &self,
        address: &Address,
        request: &[&str],
        _: Duration,
        timeout: Duration,
    ) -> Result<Value, CallError> {
        self.exchange_all(std::slice::from_ref(address), request, timeout)
            .remove(0)
    }

    fn call_all(
        &self,
        addresses: &[Address],
        request: &[&str],
        timeout: Duration,
    ) -> Vec<Result<Value, ClientError>> {
        let results = self.exchange_all(addresses, request, timeout).into_iter();
        results
            .map(|it| it.map_err(CallError::into_cause))
            .collect()
    }

    fn now(&self) -> Duration {
        Duration::from_micros(self.deployment.borrow().now_us())
    }

    fn sleep(&self, time: Duration) {
        self.deployment.borrow_mut().pass(time.as_micros() as u64);
        self.end_if_due();
    }

    fn say(&self, line: &str) {
        self.deployment
            .borrow_mut()
            .cluster
            .phase(&format!("tool: {line}"));
    }

    fn progress(&self) -> ProgressLine<'_> {
        Box::new(|line| line.clone_into(&mut self.last_progress.borrow_mut()))
    }
}
