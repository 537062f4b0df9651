//! Commands that are answered later, and are neither writes nor reads: SAVE, DEBUG SLEEP, backups and
//! membership changes. No later request of the connection starts before the answer.

use kv::CommandSpec;
use resp::Encoder;

use crate::config::ClientId;
use crate::gateway::Gateway;

/// A command that waits for its answer.
#[derive(Debug)]
pub(crate) struct Deferred {
    pub(crate) client: ClientId,
    pub(crate) spec: &'static CommandSpec,
    args: Vec<Vec<u8>>,
    since_us: u64,
}

impl Deferred {
    pub(crate) fn args(&self) -> Vec<&[u8]> {
        self.args.iter().map(Vec::as_slice).collect()
    }

    /// Returns the time since the command arrived.
    pub(crate) fn waited_ms(&self, now_us: u64) -> u64 {
        now_us.saturating_sub(self.since_us) / 1000
    }
}

impl Gateway {
    /// Makes an idle connection wait for the answer to a command.
    pub(crate) fn defer(
        &mut self,
        client: ClientId,
        spec: &'static CommandSpec,
        args: &[&[u8]],
    ) -> Deferred {
        let session = self.session(client);
        session.reply_mode.begin();
        session.runs_in_flight += 1;
        session.writes_in_flight = false;
        session.solo = true;
        Deferred {
            client,
            spec,
            args: args.iter().map(|arg| arg.to_vec()).collect(),
            since_us: self.now.mono_us,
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
        let Some(session) = self.sessions.find_mut(client) else {
            return;
        };
        session.runs_in_flight -= 1;
        session.solo = false;
        let mut reply = Vec::new();
        let mut out = Encoder::new(&mut reply, session.protocol);
        let args = deferred.args();
        write(&args, &mut out);
        let duration_us = self.now.mono_us - deferred.since_us;
        self.note_call(client, deferred.spec.id, &args, &reply, duration_us);
        if let Some(session) = self.sessions.find_mut(client) {
            if !session.reply_mode.is_silent() {
                session.output.push(&reply);
            }
            session.reply_mode.end();
            self.flush(client);
        }
        self.wake(client);
    }
}
