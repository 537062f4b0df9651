//! A shard's side of DBSIZE, KEYS, SCAN, RANDOMKEY and the commands on the keys of one slot, when a relay sends them.
//!
//! The shard first runs the command for its slots, and names the lent keys that the reply lacks. The relay then sends
//! the same command to all shards, with those names. So it recalls no loan, and needs no right to another command.

use borsh::{BorshDeserialize, BorshSerialize};
use resp::Encoder;
use shards::SlotSet;

use super::Store;
use crate::commands::scan::Selection;
use crate::runtime::indexes::Extent;
use crate::runtime::{Budget, CommandSpec, ReadContext, ReadEnv, ReadOutcome};
use crate::work::{Meter, meter};

/// The note behind the reply to such a command. That of a flush has only the first two fields.
#[derive(Debug, Default, BorshSerialize, BorshDeserialize)]
#[non_exhaustive]
pub struct CoverNote {
    /// The wanted slots that the reply covers.
    pub slots: SlotSet,
    /// The number of keys that the shard has in them.
    pub key_count: u64,
    /// The lent keys that the reply lacks. If the relay has wanted keys, those that the reply covers.
    pub names: Vec<Vec<u8>>,
}

impl Store {
    /// Runs in place of a command. Lists those of some keys that this shard has, and that the command selects.
    pub fn list_held_keys(
        &self,
        keys: &[Vec<u8>],
        (spec, args): (&CommandSpec, &[&[u8]]),
        env: &ReadEnv,
        out: &mut Encoder<'_>,
    ) -> ReadOutcome {
        let context = ReadContext::new(&self.state, 0, *env, None, false);
        let selection = Selection::of(&context, spec, args);
        let found = Vec::from_iter(keys.iter().filter(|key| {
            let entry = context.database().raw(key);
            entry.is_some_and(|it| {
                self.state.loans.has_place_for(self.state.shards(), key)
                    && selection.takes_type(it)
                    && context.shows(it)
            })
        }));
        out.array(found.len());
        found.into_iter().for_each(|key| out.bulk(key));
        match context.is_due() {
            true => ReadOutcome::DueByClock,
            false => ReadOutcome::Done,
        }
    }

    /// Describes the reply that a command has just made. It needs only the head of that reply.
    ///
    /// # Errors
    /// Returns the reply to the client if matching the lent keys exceeds the budget.
    pub fn cover_note(
        &self,
        wanted: &Extent,
        (spec, args): (&CommandSpec, &[&[u8]]),
        env: &ReadEnv,
        reply: &[u8],
    ) -> Result<CoverNote, String> {
        let mut note = CoverNote::default();
        match self.state.covered(wanted) {
            Extent::Slots(slots) => note.slots = slots,
            Extent::Keys(names) => return Ok(CoverNote { names, ..note }),
        }
        note.key_count = self.count_keys_in(&note.slots);
        let context = ReadContext::new(&self.state, 0, *env, None, false);
        let selection = Selection::of(&context, spec, args);
        let budget = Budget::of_read(&self.state, false);
        let start = budget.as_ref().map_or(Meter::UNLIMITED, |budget| {
            budget.begin_command();
            budget.command_start()
        });
        let name = || note.names = selection.lent_keys(&context, &note.slots, reply);
        match (meter::run(start, name), budget) {
            (Err(resource), Some(budget)) => Err(budget.limit(resource).error("the command")),
            _ => Ok(note),
        }
    }
}
