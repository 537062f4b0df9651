//! Session commands that are answered later: SAVE, INFO of all shards, DEBUG SLEEP, SCRIPT KILL, PUBSUB, CLIENT LIST, MIGRATE, backups and changes of members.
//!
//! Such a command gets a [`Deferred`]. It answers at once, or it waits for an [`Awaited`] event.

use kv::CommandSpec;
use resp::Encoder;

use crate::client::ClientId;
use crate::connection::blocked::{Awaited, Blocked, Deadline, Deferred};
use crate::node::{Gateway, Node};

use super::cluster::{backup, member_changes, migrate};
use super::connection::answers;
use super::node::{info, persistence, scripting};
use super::replication::replicas;

impl Gateway {
    /// Makes an idle connection wait for the answer to a command.
    pub(crate) fn defer(
        &mut self,
        client: ClientId,
        spec: &'static CommandSpec,
        args: &[&[u8]],
    ) -> Deferred {
        let connection = self.connection(client);
        connection.reply_mode.begin();
        connection.begin_run(false);
        connection.run_alone();
        Deferred {
            client,
            spec,
            args: args.iter().map(|arg| arg.to_vec()).collect(),
            since_us: self.now.mono_us,
        }
    }

    /// Lets a deferred command wait for an event, for at most `timeout_us` after its arrival.
    pub(crate) fn wait_for(
        &mut self,
        deferred: Deferred,
        awaited: Awaited,
        timeout_us: Option<u64>,
    ) {
        let deadline = timeout_us.map(|timeout_us| Deadline::Local(deferred.since_us + timeout_us));
        let (client, blocked) = (
            deferred.client,
            Blocked::Deferred(Box::new(deferred), awaited),
        );
        self.blocked
            .block(&mut self.connections, client, blocked, deadline);
    }

    /// Returns the event that a client's deferred command waits for.
    pub(crate) fn awaited(&mut self, client: ClientId) -> Option<&mut Awaited> {
        match &mut self.connections.find_mut(client)?.wait.blocked {
            Some(Blocked::Deferred(_, awaited)) => Some(awaited),
            _ => None,
        }
    }

    /// Returns true if a deferred command waits for an event that `selects` accepts.
    pub(crate) fn awaits_any(&self, selects: impl Fn(&Awaited) -> bool) -> bool {
        let mut connections = self
            .blocked
            .polled()
            .iter()
            .filter_map(|client| self.connections.find(*client));
        connections.any(
            |connection| matches!(&connection.wait.blocked, Some(Blocked::Deferred(_, it)) if selects(it)),
        )
    }

    /// Answers a deferred command that has waited.
    pub(crate) fn answer_blocked(
        &mut self,
        client: ClientId,
        write: impl FnOnce(&mut Encoder<'_>),
    ) {
        if let Some(Blocked::Deferred(deferred, _)) =
            self.blocked.release(&mut self.connections, client)
        {
            self.answer(*deferred, write);
        }
    }

    /// Answers a deferred command, if its client is still connected.
    pub(crate) fn answer(&mut self, deferred: Deferred, write: impl FnOnce(&mut Encoder<'_>)) {
        self.answer_with_args(deferred, |_, out| write(out));
    }

    /// Like [`Gateway::answer`], for a reply that depends on the command's arguments.
    pub(crate) fn answer_with_args(
        &mut self,
        deferred: Deferred,
        write: impl FnOnce(&[&[u8]], &mut Encoder<'_>),
    ) {
        let client = deferred.client;
        let Some(connection) = self.connections.find_mut(client) else {
            return;
        };
        connection.end_run();
        let mut reply = Vec::new();
        let mut out = Encoder::new(&mut reply, connection.protocol);
        let args = deferred.args();
        write(&args, &mut out);
        let duration_us = self.now.mono_us - deferred.since_us;
        // These waits are the execution in Redis. The others are waits for nodes.
        let is_execution = matches!(deferred.spec.name, "sleep" | "debug" | "save" | "migrate");
        let times = (duration_us, if is_execution { duration_us } else { 0 });
        self.note_call(client, deferred.spec.id, &args, &reply, times);
        self.auditor().record_reply(client, Some(&reply));
        if let Some(connection) = self.connections.find_mut(client) {
            connection.end_reply(&reply);
            self.connections.flush(client);
        }
        self.connections.wake(client);
    }
}

impl Node<'_> {
    /// Answers the deferred commands whose event has happened.
    #[inline]
    pub fn poll_deferred(&mut self) {
        if !self.gateway.blocked.polled().is_empty() {
            for client in self.gateway.blocked.polled().clone() {
                self.poll(client, false);
            }
        }
    }

    /// Answers a client's deferred command if its event has happened, or if it is overdue.
    pub(crate) fn poll(&mut self, client: ClientId, is_overdue: bool) {
        let Some(connection) = self.gateway.connections.find(client) else {
            return;
        };
        let Some(Blocked::Deferred(deferred, awaited)) = &connection.wait.blocked else {
            return;
        };
        let overdue_ms = is_overdue.then(|| deferred.waited_ms(self.gateway.now.mono_us));
        let mut reply = Vec::new();
        let out = &mut Encoder::new(&mut reply, connection.protocol);
        match *awaited {
            Awaited::Deadline => out.ok(),
            Awaited::Backup | Awaited::Agent | Awaited::Shards => {}
            Awaited::Mark(name) => backup::poll_mark(self, name, out),
            Awaited::Snapshot(name) => persistence::poll_save(self, name, out),
            Awaited::Change(goal, answer) => {
                member_changes::poll(self, goal, answer, overdue_ms, out)
            }
            Awaited::Failover(goal, old) => match self.group.raft().leader() {
                new @ Some(_) if new != old => out.ok(),
                _ => member_changes::poll(self, goal, group::Answer::Done, overdue_ms, out),
            },
            Awaited::Kill(script) => scripting::poll_kill(self, script, overdue_ms, out),
            Awaited::Drain(drain) => replicas::poll_drain(self, client, drain, is_overdue, out),
            Awaited::Counts => info::poll_counts(self, client, out),
            Awaited::Migration(_) => return migrate::poll(self, client),
            Awaited::Nodes(_) => return answers::poll(self, client, is_overdue),
        }
        if !reply.is_empty() {
            self.gateway.answer_blocked(client, |out| out.raw(&reply));
        }
    }
}
