//! Runs MONITOR on every node of a cluster, each in a thread.

use std::{
    sync::{
        Mutex, MutexGuard, PoisonError,
        atomic::{AtomicBool, Ordering},
    },
    thread,
    time::{Duration, Instant},
};

use server::{
    config::Address,
    status::{DatabaseSizes, Status},
};

use super::{
    judge::{Judge, take_replicas},
    report::Report,
};
use crate::{
    client::{ClientError, Connection, Info},
    failure::Failure,
    login::Login,
    progress::Progress,
    status::survey,
};

const NODE_TIMEOUT: Duration = Duration::from_secs(5);
/// The interval of reconnections, and of looks at the time.
const PAUSE: Duration = Duration::from_millis(100);
/// A line holds all values of its command. A longer one ends the connection, and counts as a gap.
const LINE_BYTES_MAX: usize = 128 << 20;

/// The members of an unsharded cluster.
pub(super) struct Nodes<'a> {
    /// The name of each for people, and its address if that is known.
    members: Vec<(String, Option<Address>)>,
    login: &'a Login,
    feature_level: u64,
    sizes: DatabaseSizes,
}

/// A connection that streams a node's commands.
struct Monitor {
    connection: Connection,
    judge: Judge,
    /// The node's `INFO replication` at the start.
    replication: Info,
}

impl<'a> Nodes<'a> {
    /// Returns `None` if the cluster is sharded.
    pub(super) fn find(seeds: &[Address], login: &'a Login) -> Result<Option<Self>, Failure> {
        let rows = survey(seeds, login);
        let mut nodes = rows.iter().flat_map(|row| &row.node).peekable();
        if nodes.peek().is_none() {
            return Err(Failure::running(Status::new(rows.clone()).sentence()));
        }
        if nodes.clone().any(|node| node.is_sharded()) {
            return Ok(None);
        }
        let feature_level = nodes.map(|node| node.feature_level()).fold(0, u64::max);
        let members = rows.iter().filter_map(|row| {
            // A seed may be a load balancer, which leads to another node the next time.
            let node = row.node.as_ref().ok().filter(|it| it.members.len() > 1);
            let own = node.and_then(|node| node.members.get(&node.id)?.address.clone());
            Some((format!("node {}", row.id?), own.or(row.address.clone())))
        });
        let members = members.collect();
        Ok(Some(Nodes {
            members,
            login,
            feature_level,
            sizes: Status::new(rows).database_sizes(),
        }))
    }

    /// Watches until the time is over or `stop` is set. Fails if no node can be watched.
    pub(super) fn watch(&self, duration: Duration, stop: &AtomicBool) -> Result<Report, Failure> {
        let monitors = self.open_all()?;
        let count = monitors.iter().flatten().count();
        let (all, seconds) = (monitors.len(), duration.as_secs());
        eprintln!("quorate: watching the commands of {count} of {all} nodes for {duration:?}");
        let (report, started) = (
            Mutex::new(Report::new(self.feature_level).with_sizes(&self.sizes)),
            Instant::now(),
        );
        thread::scope(|scope| {
            for ((name, address), monitor) in self.members.iter().zip(monitors) {
                let report = &report;
                scope.spawn(move || {
                    if let Some(reason) = self.follow(address.as_ref(), monitor, report, stop) {
                        lock(report).add_gap(name, reason);
                    }
                });
            }
            let mut progress = Progress::new();
            while started.elapsed() < duration && !stop.load(Ordering::Relaxed) {
                let spent = started.elapsed().as_secs();
                progress.show(|| format!("{spent} of {seconds} s: {}", lock(&report).counts()));
                thread::sleep(PAUSE);
            }
            stop.store(true, Ordering::Relaxed);
        });
        let mut report = report.into_inner().unwrap_or_else(PoisonError::into_inner);
        report.finish(all, started.elapsed());
        Ok(report)
    }

    /// Returns a monitor for each member, or the reason why it has none.
    fn open_all(&self) -> Result<Vec<Result<Monitor, String>>, Failure> {
        let mut monitors = Vec::new();
        for (_, address) in &self.members {
            let opened = address.as_ref().map(|it| Monitor::open(it, self.login));
            monitors.push(match opened {
                Some(Err(
                    error @ ClientError::Refused {
                        what: "MONITOR", ..
                    },
                )) => {
                    let advice = "the check needs a user with +monitor";
                    return Err(Failure::usage(format!("{error}; {advice}")));
                }
                Some(opened) => opened.map_err(|error| error.to_string()),
                None => Err("its address is unknown".to_owned()),
            });
        }
        match monitors.first() {
            Some(Err(reason)) if monitors.iter().all(Result::is_err) => {
                Err(Failure::running(reason))
            }
            _ => Ok(monitors),
        }
    }

    /// Judges a node's commands until `stop` is set. Returns the reason for the first gap, if any.
    fn follow(
        &self,
        address: Option<&Address>,
        monitor: Result<Monitor, String>,
        report: &Mutex<Report>,
        stop: &AtomicBool,
    ) -> Option<String> {
        let gap = monitor.map_or_else(Some, |monitor| monitor.read(report, stop));
        while let Some(address) = address.filter(|_| !stop.load(Ordering::Relaxed)) {
            thread::sleep(PAUSE);
            if let Ok(monitor) = Monitor::open(address, self.login) {
                monitor.read(report, stop);
            }
        }
        gap
    }
}

impl Monitor {
    fn open(address: &Address, login: &Login) -> Result<Monitor, ClientError> {
        let mut connection = Connection::open(address, login, NODE_TIMEOUT)?;
        // Without the right to this command, older connections merely lack their names.
        let clients = connection.call(&["CLIENT", "LIST"], NODE_TIMEOUT)?;
        // Without the right to CONFIG GET, a setting counts as its default.
        let mut setting = |name| {
            let reply = connection.call(&["CONFIG", "GET", name], NODE_TIMEOUT)?;
            let value = reply.as_slice().and_then(|it| it.last()?.as_bytes());
            Ok::<_, ClientError>(value.unwrap_or_default().to_vec())
        };
        let (splitting, order) = (setting("split-commands")?, setting("pipeline-order")?);
        let judge = Judge::new(clients.as_bytes().unwrap_or_default(), &splitting, &order);
        let replication = Info::of(&connection.call(&["INFO", "replication"], NODE_TIMEOUT)?);
        connection.set_line_bytes_max(LINE_BYTES_MAX);
        match connection.call(&["MONITOR"], NODE_TIMEOUT)?.as_error() {
            None => Ok(Monitor {
                connection,
                judge,
                replication,
            }),
            Some(error) => Err(ClientError::Refused {
                address: address.clone(),
                what: "MONITOR",
                reason: String::from_utf8_lossy(error).into_owned(),
            }),
        }
    }

    /// Returns the reason if the connection ends before `stop` is set.
    fn read(mut self, report: &Mutex<Report>, stop: &AtomicBool) -> Option<String> {
        take_replicas(&self.replication, &mut lock(report));
        let gap = self.read_lines(report, stop);
        self.judge.finish(&mut lock(report));
        gap
    }

    fn read_lines(&mut self, report: &Mutex<Report>, stop: &AtomicBool) -> Option<String> {
        let mut take = |line: &resp::Value| {
            let line = line.as_bytes().unwrap_or_default();
            self.judge.take(line, &mut lock(report));
        };
        loop {
            match self.connection.receive(None, Some(stop)) {
                Ok(line) => take(&line),
                Err(ClientError::Interrupted) => break,
                Err(error) => return Some(error.to_string()),
            }
        }
        // The reply to a PING follows the lines of all earlier commands.
        let asked = Instant::now();
        let mut outcome = self.connection.send(b"PING\r\n");
        while outcome.is_ok() {
            let left = NODE_TIMEOUT.saturating_sub(asked.elapsed());
            match self.connection.receive(Some(left), None) {
                Ok(line) if line.as_bytes().is_none_or(|it| it == b"PONG") => return None,
                Ok(line) => take(&line),
                Err(error) => outcome = Err(error),
            }
        }
        outcome.err().map(|error| error.to_string())
    }
}

fn lock(report: &Mutex<Report>) -> MutexGuard<'_, Report> {
    report.lock().unwrap_or_else(PoisonError::into_inner)
}
