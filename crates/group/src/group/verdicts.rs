//! Verdicts on long scripts: SCRIPT KILL and FUNCTION KILL through the log.
//!
//! A kill races with the script's first write, and all replicas must see the same winner. So a script that
//! has run long without a write needs a *verdict* entry before it may write or end.
//!
//! The leader appends [`Verdict::Kill`] when a client of any node asks for it, and [`Verdict::Proceed`] when its own
//! run of a killable script reaches the first write. The first committed verdict on a script counts.
//!
//! A verdict stands behind the entry that is being applied, so the replica reads ahead for it. A replay after a
//! restart finds the same verdict. Applying the verdict's own entry does nothing.

use bytes::Bytes;
use kv::Verdict;
use raft::{Entry, EntryKind, Term};

use crate::entry::verdict::{encode, verdict_on};
use crate::message::PeerMessage;

use super::Group;

/// A follower repeats its request at this interval, since messages get lost and leaders change.
const ASK_AGAIN_US: u64 = 50_000;

/// The verdicts that this node has asked for.
#[derive(Debug, Default)]
pub(super) struct Verdicts {
    /// The script on which this node last proposed a verdict, and the term.
    proposed: Option<(u64, Term)>,
    /// The script whose kill this node last asked for, and the time at which it asks again.
    asked: Option<(u64, u64)>,
}

impl Group {
    /// Returns true if the paused script can do nothing until its verdict is committed.
    pub fn awaits_verdict(&self) -> bool {
        let script = self.machine.store.state().paused_script.killable();
        script.is_some_and(|script| script.is_waiting)
    }

    /// Asks the leader to kill a script. Call it in every turn in which a client waits for that.
    pub fn ask_for_kill(&mut self, script: u64) {
        let now_us = self.now.mono_us;
        let is_asked = self
            .verdicts
            .asked
            .is_some_and(|(id, again_us)| id == script && now_us < again_us);
        if self.raft.is_leader() {
            self.propose_verdict(script, Verdict::Kill);
        } else if let Some(leader) = self.raft.leader()
            && !is_asked
        {
            self.verdicts.asked = Some((script, now_us + ASK_AGAIN_US));
            self.send(leader, PeerMessage::KillScript(script));
        }
    }

    /// Appends a verdict if this node leads, once for each script and term.
    pub fn propose_verdict(&mut self, script: u64, verdict: Verdict) {
        let raft = &mut self.raft;
        let proposal = Some((script, raft.term()));
        if !raft.is_leader() || self.verdicts.proposed == proposal {
            return;
        }
        let payload = Bytes::copy_from_slice(&encode(script, verdict));
        let time_ms = raft.last_time_ms();
        if raft
            .propose(EntryKind::ScriptVerdict, payload, time_ms)
            .is_ok()
        {
            self.verdicts.proposed = proposal;
        }
    }

    /// Gives the paused script its verdict, if one of these committed entries states it.
    pub fn deliver_verdict<'a>(&self, mut unapplied: impl Iterator<Item = &'a Entry>) {
        let store = &self.machine.store;
        if let Some(script) = store.state().paused_script.killable()
            && let Some(verdict) = unapplied.find_map(|entry| verdict_on(script.id, entry))
        {
            store.state().paused_script.decide(verdict);
        }
    }
}
