//! Executes writes while the cluster follows other servers: see [`crate::following`].

use resp::{Encoder, Protocol};

use super::Store;
use crate::data::key_slot;
use crate::runtime::{
    Bound, CommandSpec, Effects, Group, LOADING, READ_ONLY, Rejection, WriteOutcome, command_keys,
};
use crate::system::{Source, tables};

/// The bytes of a reply that are enough to tell an error.
const REPLY_BYTES_MAX: usize = 1 << 10;

/// The most bytes of a key that a failure shows.
const KEY_BYTES_SHOWN: usize = 64;

impl Store {
    /// Returns the servers that the cluster follows. A step that is still being applied does not show.
    #[inline]
    pub fn sources(&self) -> &[Source] {
        self.state.following.sources()
    }

    /// Returns one of the [`LOGIN_SETTINGS`](crate::following::LOGIN_SETTINGS), if it is set.
    pub fn source_login(&self, name: &str) -> Option<Vec<u8>> {
        tables::SOURCE_LOGIN.get(self.state.system(), name.as_bytes())
    }

    /// Names the Redis that has written the file which this store replays, such as `7.4.1`.
    /// Redis 8 comes with the RedisJSON of its release, and older ones have RedisJSON 2.
    pub fn set_replayed_release(&mut self, release: &str) {
        let mut numbers = release.split('.').map(|it| it.parse::<u8>().map(u32::from));
        let version = match (numbers.next(), numbers.next()) {
            (Some(Ok(..8)), _) => Some(20_000),
            (Some(Ok(major)), Some(Ok(minor))) => Some(10_000 * major + 100 * minor),
            _ => None,
        };
        self.state.following.set_source_json_version(version);
    }

    #[cold]
    pub(super) fn write_while_following(
        &mut self,
        spec: &CommandSpec,
        database: u8,
        args: &[&[u8]],
        effects: &mut dyn Effects,
        out: &mut Encoder<'_>,
    ) -> WriteOutcome {
        if self.state.following.open_step().is_some() {
            let outcome = self.write_of_source(spec, database, args, effects);
            if let WriteOutcome::Stopped(rejection) = &outcome {
                let failure = format!("{}: {rejection}", describe(spec, args));
                self.state.end_step(Some(failure));
            }
            return outcome;
        }
        match spec.bound {
            _ if self.is_paused() => return self.execute_write(spec, database, args, effects, out),
            _ if self.state.is_read_only_for(spec) => out.error(READ_ONLY),
            Bound::Script if self.state.is_loading() => out.error(LOADING),
            _ => return self.execute_write(spec, database, args, effects, out),
        }
        WriteOutcome::Done
    }

    /// Begins or continues a write of the open step. It has succeeded at the source, so an error
    /// here stops the step.
    fn write_of_source(
        &mut self,
        spec: &CommandSpec,
        database: u8,
        args: &[&[u8]],
        effects: &mut dyn Effects,
    ) -> WriteOutcome {
        let step = (self.state.following)
            .open_step_mut()
            .expect("a step is open");
        let (source, mut reply) = (step.source, std::mem::take(&mut step.reply));
        let slots = &self.state.following.sources()[source].slots;
        let is_master_of_cluster = !slots.is_all();
        if is_master_of_cluster && !self.is_paused() {
            let keys = command_keys(spec, args).unwrap_or_default();
            let mut used = keys.into_iter().map(|place| key_slot(args[place]));
            if let Some(slot) = used.find(|slot| !slots.0.contains(*slot)) {
                let error = format!("slot {slot} has moved to this master");
                return self.stop_with(Rejection::Failed(error));
            }
        }
        let out = &mut Encoder::limited(&mut reply, Protocol::Resp2, REPLY_BYTES_MAX);
        let outcome = self.execute_write(spec, database, args, effects, out);
        // All masters of a cluster delete the same library, and only the first finds it.
        let may_fail =
            is_master_of_cluster && (spec.container, spec.name) == ("function", "delete");
        if matches!(outcome, WriteOutcome::Done | WriteOutcome::Rejected(_)) {
            if let Some(error) = reply.strip_prefix(b"-")
                && !may_fail
            {
                let error = String::from_utf8_lossy(error.trim_ascii_end());
                return self.stop_with(Rejection::Failed(error.into()));
            }
            reply.clear();
        }
        reply.shrink_to(REPLY_BYTES_MAX);
        (self.state.following)
            .open_step_mut()
            .expect("a step is open")
            .reply = reply;
        outcome
    }
}

/// Names a command and its first key, or its search index.
fn describe(spec: &CommandSpec, args: &[&[u8]]) -> String {
    let name = spec.full_name().replace('|', " ").to_ascii_uppercase();
    let places = command_keys(spec, args).unwrap_or_default();
    let index = args.get(1).filter(|_| spec.group == Group::Search);
    match places.first().map(|place| &args[*place]).or(index) {
        Some(key) => format!(
            "{name} {}",
            key[..key.len().min(KEY_BYTES_SHOWN)].escape_ascii()
        ),
        None => name,
    }
}
