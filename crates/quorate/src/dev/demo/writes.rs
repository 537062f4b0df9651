//! The clients of the demo, and their record of each write.
//!
//! Each write has its own key and is sent once, so no retry can hide its loss.

use std::{
    collections::BTreeSet,
    sync::{
        Mutex, MutexGuard,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::{Duration, Instant},
};

use resp::Value;

use crate::{
    client::{CONNECT_TIMEOUT, ClientError, Connection, has_code},
    dev::plan::{NodePlan, Plan},
    failure::Failure,
};

pub(super) const CLIENT_COUNT: usize = 4;
/// The delay between two writes of a client, which leaves the processor to the nodes.
pub(super) const WRITE_DELAY: Duration = Duration::from_millis(2);
/// The delay before a client tries the next node.
const SWITCH_DELAY: Duration = Duration::from_millis(10);
/// Longer than the default of `request-timeout`, so that a live node answers first.
pub(super) const REPLY_TIMEOUT: Duration = Duration::from_secs(10);
/// Keys in one read.
const READ_KEYS_MAX: usize = 500;

/// The writes of all clients. A write is known by its number.
pub(super) struct Writes<'a> {
    plan: &'a Plan,
    next_number: AtomicU64,
    record: Mutex<Record>,
}

#[derive(Default)]
struct Record {
    acknowledged: Vec<u64>,
    /// Writes that got `UNCERTAIN` or no reply. Any other error means that a write had no effect.
    uncertain: Vec<u64>,
    last_acknowledged: Option<Instant>,
    /// The longest time in which no client got an acknowledgement.
    pause_max: Duration,
    last_error: String,
}

/// The result of reading all keys back.
pub(super) struct Count {
    pub(super) acknowledged: usize,
    /// Acknowledged writes whose key is missing or has another value.
    pub(super) lost: BTreeSet<u64>,
    pub(super) uncertain: usize,
    /// Uncertain writes that took effect.
    pub(super) uncertain_found: usize,
}

impl<'a> Writes<'a> {
    pub(super) fn new(plan: &'a Plan) -> Self {
        Self {
            plan,
            next_number: AtomicU64::new(1),
            record: Mutex::default(),
        }
    }

    /// Lets the clients write while `work` runs, and waits for their last replies.
    pub(super) fn during<T>(&self, work: impl FnOnce() -> T) -> T {
        let is_over = &AtomicBool::new(false);
        std::thread::scope(|scope| {
            for client in 0..CLIENT_COUNT {
                scope.spawn(move || self.run_client(client, is_over));
            }
            let result = work();
            is_over.store(true, Ordering::Relaxed);
            result
        })
    }

    /// Reads every key through each of `nodes`. `proceed` runs after each read with the time spent on
    /// these keys, and with the error if the read must be repeated.
    pub(super) fn count(
        &self,
        nodes: &[NodePlan],
        proceed: impl Fn(Duration, Option<&str>) -> Result<(), Failure>,
    ) -> Result<Count, Failure> {
        let record = self.record();
        let absent = |numbers: &[u64]| -> Result<BTreeSet<u64>, Failure> {
            let mut absent = BTreeSet::new();
            for node in nodes {
                for numbers in numbers.chunks(READ_KEYS_MAX) {
                    let started = Instant::now();
                    absent.extend(loop {
                        match self.find_absent(node, numbers) {
                            Ok(numbers) => break numbers,
                            Err(error) => proceed(started.elapsed(), Some(&error))?,
                        }
                    });
                    proceed(started.elapsed(), None)?;
                }
            }
            Ok(absent)
        };
        Ok(Count {
            acknowledged: record.acknowledged.len(),
            lost: absent(&record.acknowledged)?,
            uncertain: record.uncertain.len(),
            uncertain_found: record.uncertain.len() - absent(&record.uncertain)?.len(),
        })
    }

    pub(super) fn acknowledged_count(&self) -> usize {
        self.record().acknowledged.len()
    }

    /// Returns the longest pause that has ended since [`Self::take_pause_max`].
    pub(super) fn pause_max(&self) -> Duration {
        self.record().pause_max
    }

    pub(super) fn take_pause_max(&self) -> Duration {
        std::mem::take(&mut self.record().pause_max)
    }

    pub(super) fn last_error(&self) -> String {
        self.record().last_error.clone()
    }

    /// Writes to one node until that fails, and then to the next.
    fn run_client(&self, client: usize, is_over: &AtomicBool) {
        let goes_on = || !is_over.load(Ordering::Relaxed);
        let nodes = self.plan.nodes.iter().cycle().skip(client);
        for node in nodes.take_while(|_| goes_on()) {
            if let Ok(mut connection) = self.connect(node) {
                while goes_on() && !connection.is_closed() && self.write(&mut connection) {
                    std::thread::sleep(WRITE_DELAY);
                }
            }
            std::thread::sleep(SWITCH_DELAY);
        }
    }

    /// Sends one write, and records its outcome. Returns true if it was acknowledged.
    fn write(&self, connection: &mut Connection) -> bool {
        let number = self.next_number.fetch_add(1, Ordering::Relaxed);
        let reply = connection.call(&["SET", &key(number), &value(number)], REPLY_TIMEOUT);
        let mut record = self.record();
        if reply.as_ref().is_ok_and(|it| it.as_bytes() == Some(b"OK")) {
            let now = Instant::now();
            let last = record.last_acknowledged.replace(now).unwrap_or(now);
            record.pause_max = record.pause_max.max(now - last);
            record.acknowledged.push(number);
            return true;
        }
        if reply
            .as_ref()
            .ok()
            .is_none_or(|it| has_code(it, "UNCERTAIN"))
        {
            record.uncertain.push(number);
        }
        record.last_error = reply.map_or_else(|error| error.to_string(), |it| error_text(&it));
        false
    }

    /// Returns those of the writes whose values a node does not have.
    fn find_absent(&self, node: &NodePlan, numbers: &[u64]) -> Result<Vec<u64>, String> {
        let mut request = vec!["MGET".to_owned()];
        request.extend(numbers.iter().copied().map(key));
        let reply = (self.connect(node)).and_then(|mut it| it.call(&request, REPLY_TIMEOUT));
        let reply = reply.map_err(|error| error.to_string())?;
        let values = reply.as_slice().filter(|it| it.len() == numbers.len());
        let pairs = numbers
            .iter()
            .zip(values.ok_or_else(|| error_text(&reply))?);
        let absent = pairs.filter(|(number, it)| it.as_bytes() != Some(value(**number).as_bytes()));
        Ok(absent.map(|(number, _)| *number).collect())
    }

    fn connect(&self, node: &NodePlan) -> Result<Connection, ClientError> {
        Connection::open(&node.client, &self.plan.login, CONNECT_TIMEOUT)
    }

    fn record(&self) -> MutexGuard<'_, Record> {
        self.record.lock().expect("a panic ends the process")
    }
}

pub(super) fn key(number: u64) -> String {
    format!("demo:{number}")
}

fn value(number: u64) -> String {
    format!("value {number}")
}

fn error_text(reply: &Value) -> String {
    String::from_utf8_lossy(reply.as_error().unwrap_or(b"an unexpected reply")).into_owned()
}
