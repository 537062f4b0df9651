//! The applications behind the sidecars. Each has one connection at a time, and opens another after an error.

use resp::Value;

use super::super::Deployment;
use super::super::applications::error_text;
use super::connection::Connection;
use super::process::Process;
use super::workload::{Pen, Role};
use crate::clients::dice::Dice;
use crate::features::Feature;
use crate::history::replies::is_out_of_memory;
use crate::judges::Violation;
use crate::report::TraceKind;
use crate::tape::{Site, SiteKind};

/// The applications, each with the mean time between its acts.
const ROLES: [(Role, u64); 10] = [
    (Role::Records, 60_000),
    (Role::Records, 120_000),
    (Role::Watcher, 120_000),
    (Role::Producer, 100_000),
    (Role::Worker, 40_000),
    (Role::Worker, 100_000),
    (Role::Publisher, 80_000),
    (Role::Subscriber, 100_000),
    (Role::Subscriber, 100_000),
    (Role::Cache, 60_000),
];

/// The first site of the applications' choices.
const FIRST_SITE: usize = 8;

pub(super) struct Client {
    pub(super) role: Role,
    /// The number of its machine.
    pub(super) owner: usize,
    pub(super) connection: Option<Connection>,
    pub(super) last_error: String,
    gap_us: u64,
    next_us: u64,
    /// True if its connection has sent the last requests of the run.
    has_asked_last: bool,
}

impl Client {
    /// Spreads the applications over the machines. `slowness` multiplies the time between their acts.
    pub(super) fn all(machine_count: usize, slowness: u64, dice: &mut Dice) -> Vec<Client> {
        let client = |(role, gap_us)| Client {
            role,
            owner: dice.below(machine_count as u64) as usize,
            connection: None,
            last_error: String::new(),
            gap_us: gap_us * slowness,
            next_us: 0,
            has_asked_last: false,
        };
        ROLES.map(client).into()
    }

    pub(super) fn is_done(&self) -> bool {
        let is_idle = |it: &Connection| it.open.is_empty() && !it.has_failed;
        self.has_asked_last && self.connection.as_ref().is_some_and(is_idle)
    }
}

impl Deployment<'_> {
    pub(super) fn run_client(&mut self, number: usize) -> Result<(), Violation> {
        self.hear(number)?;
        let client = &self.sidecars.clients[number];
        if let Some(connection) = &client.connection {
            let all = self.circumstances(client.owner);
            if let Some(asked) = connection.open.front() {
                // The rest of a pipeline has waited as long as the write that has just failed.
                let writes = connection.victim().writes || connection.has_failed;
                all.check_wait(asked.sent.us, writes, &asked.text)?;
            }
            if let Some((value, since_us)) = connection.cached {
                self.sidecars.ledger.counter.check(value, since_us, &all)?;
            }
        }
        let is_closing = self.sidecars.closing_us.is_some();
        if self.now_us() >= client.next_us && (is_closing || self.are_clients_working()) {
            self.act(number);
        }
        Ok(())
    }

    fn hear(&mut self, number: usize) -> Result<(), Violation> {
        let (now_us, all) = (self.now_us(), &mut self.sidecars);
        let owner = all.clients[number].owner;
        let Some(mut connection) = all.clients[number].connection.take() else {
            return Ok(());
        };
        let pipe = self.process_of(owner).pipe(connection.socket);
        let is_closed = pipe.is_closed;
        connection.buffer.feed(&std::mem::take(&mut pipe.replies));
        while let Some(frame) = connection.buffer.next_value().expect("a well-formed reply") {
            self.show_frame(number, &connection, &frame);
            if connection.take_message(&frame, &self.sidecars.ledger)? {
                continue;
            }
            match error_text(&frame) {
                Some(error) => self.judge_failure(number, &mut connection, &error)?,
                None => self.note_answer(),
            }
            connection.take_reply(frame, &mut self.sidecars.ledger, now_us)?;
        }
        if is_closed && self.process_of(owner).stops_us.is_none() {
            self.judge_failure(number, &mut connection, "a closed connection")?;
        }
        if is_closed || (connection.has_failed && connection.open.is_empty()) {
            self.process_of(owner).leave(connection.socket);
            connection.end(&mut self.sidecars.ledger);
        } else {
            self.sidecars.clients[number].connection = Some(connection);
        }
        Ok(())
    }

    /// Judges the first failure of a connection. The later ones follow from it.
    fn judge_failure(
        &mut self,
        number: usize,
        connection: &mut Connection,
        error: &str,
    ) -> Result<(), Violation> {
        if std::mem::replace(&mut connection.has_failed, true) {
            return Ok(());
        }
        let (now_us, client) = (self.now_us(), &mut self.sidecars.clients[number]);
        error.clone_into(&mut client.last_error);
        let (role, owner) = (client.role, client.owner);
        self.cluster.report.sidecars.failures += 1;
        // A cluster that lacks memory or disk space refuses writes. No server has died.
        if is_out_of_memory(error) || error.starts_with("DISKFULL") {
            return Ok(());
        }
        let mut all = self.circumstances(owner);
        let chosen = self.process_of(owner).chosen(now_us);
        let loaded_index = chosen.map_or(0, |it| self.node(it).loaded_index.0);
        all.snapshot_index = all.snapshot_index.max(loaded_index);
        let request = connection.open.front().map_or("nothing", |it| &it.text);
        let event =
            format!("the {role:?} behind sidecar {owner} asks `{request}`, and gets: {error}");
        all.check_failure(&connection.victim(), &event)
    }

    fn act(&mut self, number: usize) {
        let (now, logs_in) = (self.moment(), self.has(Feature::Users));
        let site = Site::new(SiteKind::Sidecar, FIRST_SITE + number);
        let choice = self.cluster.tape.below(site, u64::MAX);
        let (dice, all) = (&mut Dice::new(choice ^ now.us), &mut self.sidecars);
        // A job that is pushed late must not come after the last pop.
        let is_pushing = |it: &Client| it.role == Role::Producer && !it.is_done();
        let may_drain = !all.clients.iter().any(is_pushing);
        let client = &mut all.clients[number];
        client.next_us =
            now.us + dice.below(2 * client.gap_us) * u64::from(all.closing_us.is_none());
        let process = all.machines[client.owner].process.as_mut();
        let Some(process) = process.filter(|it| it.stops_us.is_none()) else {
            return;
        };
        if choice == 0 && all.closing_us.is_none() {
            return;
        }
        // An application that connects anew reuses the session of its last connection.
        let leaves = all.closing_us.is_none() && dice.percent(2);
        if let Some(connection) = client.connection.take_if(|it| leaves && it.open.is_empty()) {
            process.leave(connection.socket);
            connection.end(&mut all.ledger);
        }
        let is_new = client.connection.is_none();
        let connection = client.connection.get_or_insert_with(|| {
            all.connection_count += 1;
            Connection::new(all.connection_count, process.accept())
        });
        let (is_idle, has_failed) = (connection.open.is_empty(), connection.has_failed);
        let mut pen = Pen {
            output: &mut process.pipe(connection.socket).requests,
            connection,
            ledger: &mut all.ledger,
            now,
        };
        match (&mut all.closing_us, client.role) {
            _ if has_failed => {}
            _ if is_new => {
                client.has_asked_last = false;
                client.next_us = now.us + client.gap_us;
                pen.greet(client.role, logs_in, dice);
            }
            (None, role) => pen.work(role, dice),
            _ if client.has_asked_last || !is_idle => {}
            (Some(since_us), Role::Worker) if !may_drain => *since_us = now.us,
            (Some(since_us), Role::Worker) if pen.ledger.drained_us <= *since_us => pen.drain(),
            (Some(_), role) => {
                client.has_asked_last = true;
                if role == Role::Records {
                    pen.read_all();
                }
            }
        }
    }

    fn note_answer(&mut self) {
        self.cluster.report.answered += 1;
        self.cluster.report.sidecars.answered += 1;
        self.work.note(Feature::Sidecars, self.cluster.now_us);
    }

    fn show_frame(&mut self, number: usize, connection: &Connection, frame: &Value) {
        if !self.cluster.options.trace {
            return;
        }
        let (now_us, owner) = (self.now_us(), self.sidecars.clients[number].owner);
        let chosen = self.process_of(owner).chosen(now_us);
        let mut bytes = Vec::new();
        frame.encode(&mut bytes, resp::Protocol::Resp3);
        let reply = String::from_utf8_lossy(&bytes).replace("\r\n", " ");
        let request = connection.open.front().map_or("", |it| &it.text);
        let node = chosen.unwrap_or(self.contact(0)).lane();
        self.cluster.show(|| TraceKind::Client {
            client: FIRST_SITE + number,
            node,
            text: format!("through sidecar {owner}: {request} = {reply:.200}"),
        });
    }

    fn process_of(&mut self, owner: usize) -> &mut Process {
        let process = self.sidecars.machines[owner].process.as_mut();
        process.expect("a connection ends with its sidecar")
    }
}
