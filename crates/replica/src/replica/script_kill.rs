//! Verdicts on long scripts: SCRIPT KILL and FUNCTION KILL through the log.
//!
//! The leader appends [`Verdict::Kill`] when a client of any node asks for it, and [`Verdict::Proceed`] when its own
//! run of a killable script reaches the first write. The first committed verdict on a script counts.
//!
//! A verdict stands behind the entry that is being applied, so the replica reads ahead for it. A replay after a
//! restart finds the same verdict. Applying the verdict's own entry does nothing.

use bytes::Bytes;
use kv::{Kill, PausedCommand, Verdict};
use raft::{Entry, EntryKind, Term};

use super::Replica;
use crate::commands::reply_kill;
use crate::deferred::Deferred;
use crate::message::PeerMessage;

/// Bounds the search for a verdict that may not exist. A script that waits for one reads on until it comes.
const READ_AHEAD_BYTES_MAX: usize = 16 << 20;

/// A follower repeats its request at this interval, since messages get lost and leaders change.
const ASK_AGAIN_US: u64 = 50_000;

/// Kills and verdicts in progress.
#[derive(Debug, Default)]
pub(super) struct ScriptKills {
    /// Clients that wait for the outcome of their kill, with the script that ran when they asked.
    clients: Vec<(Deferred, PausedCommand)>,
    /// The script on which this node last proposed a verdict, and the term.
    proposed: Option<(u64, Term)>,
    ask_at_us: u64,
}

impl ScriptKills {
    pub(super) fn add(&mut self, client: Deferred, script: PausedCommand) {
        self.clients.push((client, script));
        self.ask_at_us = 0;
    }
}

impl Replica {
    /// Returns true if the paused script can do nothing until its verdict is committed.
    pub(super) fn awaits_verdict(&self) -> bool {
        let script = self.group.machine.store.killable_script();
        script.is_some_and(|script| script.is_waiting)
    }

    /// Reads ahead in the log while a script is killable, and asks for a verdict if one is needed.
    pub(super) fn seek_verdict(&mut self) {
        let Some(script) = self.group.machine.store.killable_script() else {
            // Early reads also need the entries after the paused one.
            let reads_ahead = self.wants_early_reads() && self.may_read_ahead();
            return self.group.raft.set_read_ahead(reads_ahead);
        };
        let reads_ahead = script.is_waiting || self.may_read_ahead();
        self.group.raft.set_read_ahead(reads_ahead);
        let paused = self.group.machine.store.paused_command();
        let mut clients = self.script_kills.clients.iter();
        if clients.any(|(_, script)| Some(*script) == paused) {
            self.ask_for_kill(script.id);
        } else if script.is_waiting {
            self.propose_verdict(script.id, Verdict::Proceed);
        }
    }

    fn may_read_ahead(&self) -> bool {
        self.unapplied.iter().map(Entry::size_bytes).sum::<usize>() < READ_AHEAD_BYTES_MAX
    }

    fn ask_for_kill(&mut self, script: u64) {
        let now_us = self.group.now.mono_us;
        if self.group.raft.is_leader() {
            self.propose_verdict(script, Verdict::Kill);
        } else if let Some(leader) = self.group.raft.leader()
            && self.script_kills.ask_at_us <= now_us
        {
            self.script_kills.ask_at_us = now_us + ASK_AGAIN_US;
            self.group
                .messages
                .push((leader, PeerMessage::KillScript(script)));
        }
    }

    /// Appends a verdict if this node leads, once for each script and term.
    pub(super) fn propose_verdict(&mut self, script: u64, verdict: Verdict) {
        let raft = &mut self.group.raft;
        let proposal = Some((script, raft.term()));
        if !raft.is_leader() || self.script_kills.proposed == proposal {
            return;
        }
        let payload = Bytes::copy_from_slice(&encode(script, verdict));
        let time_ms = raft.last_time_ms();
        if raft
            .propose(EntryKind::ScriptVerdict, payload, time_ms)
            .is_ok()
        {
            self.script_kills.proposed = proposal;
        }
    }

    /// Hands a committed verdict to its script, and answers the clients whose kill is decided.
    pub(super) fn deliver_verdict(&mut self) {
        let store = &self.group.machine.store;
        if let Some(script) = store.killable_script()
            && let Some(verdict) = self
                .unapplied
                .iter()
                .find_map(|entry| verdict_on(script.id, entry))
        {
            store.decide_script(verdict);
        }
        for (client, script) in std::mem::take(&mut self.script_kills.clients) {
            let kill = match store.paused_command() == Some(script) {
                true => store.kill_script(script.is_function),
                false => Kill::NotBusy,
            };
            let waited_ms = client.waited_ms(self.gateway.now.mono_us);
            if kill != Kill::Replicated {
                self.gateway
                    .answer(client, |out| reply_kill(kill, script.is_function, out));
            } else if waited_ms < self.gateway.config.request_timeout_ms {
                self.script_kills.clients.push((client, script));
            } else {
                let text = format!(
                    "UNCERTAIN no majority confirmed the kill within {waited_ms} ms, it may or may not take effect"
                );
                self.gateway.answer(client, |out| out.error(text));
            }
        }
    }
}

/// The payload of a verdict: `u64 script`, little-endian, then 1 to kill or 0 to proceed.
fn encode(script: u64, verdict: Verdict) -> [u8; 9] {
    let mut payload = [u8::from(verdict == Verdict::Kill); 9];
    payload[..8].copy_from_slice(&script.to_le_bytes());
    payload
}

fn verdict_on(script: u64, entry: &Entry) -> Option<Verdict> {
    let is_stated = |verdict: &Verdict| {
        entry.kind == EntryKind::ScriptVerdict && entry.payload[..] == encode(script, *verdict)
    };
    [Verdict::Kill, Verdict::Proceed]
        .into_iter()
        .find(is_stated)
}
