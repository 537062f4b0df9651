//! Keeps the behaviour of a cluster that skips feature level 6.
//!
//! That level refuses more commands to some users, and stops splitting MSET and DEL. A rise past it writes the old
//! behaviour into the users and settings, where an operator can see and change it. A rise to level 6 changes no
//! record, because old logs have such entries.
//!
//! With shards, these records are [common](shards::common), and no shard copies them from a higher level. So the
//! first shard writes them when all shards have risen. Until then, each shard keeps the old rules for users.

use super::state::State;
use crate::system::{Decimal, SPLIT_COMMANDS, tables};

/// The log time for which a later shard waits for those records. None come if the first shard has had level 6.
const COPY_WAIT_MS: u64 = 60_000;

impl State {
    /// Applies an entry that raises the feature level. Unlike [`Store::set_feature_level`](crate::Store::set_feature_level), it may change users
    /// and settings, so that they keep their meaning.
    pub fn raise_feature_level(&mut self, level: u32) {
        let skips = self.feature_level() < levels::EFFECTS && level > levels::EFFECTS;
        self.set_feature_level(level);
        if skips && self.shards().is_sharded() {
            self.set_record(&tables::OLD_RULES_END, &(), Some(&u64::MAX));
        } else if skips {
            self.grant_old_rights();
        }
    }

    /// Follows the news that no shard is below level 6.
    pub(super) fn finish_upgrade(&mut self) {
        if tables::OLD_RULES_END.get(self.system(), &()) != Some(u64::MAX) {
            return;
        }
        if !self.shards().orders_changes() {
            let end_ms = self.time_ms().saturating_add(COPY_WAIT_MS);
            return self.set_record(&tables::OLD_RULES_END, &(), Some(&end_ms));
        }
        self.set_record(&tables::OLD_RULES_END, &(), None);
        self.grant_old_rights();
        if !self.has_chosen_splitting() {
            let value = SPLIT_COMMANDS.parse(b"outside-multi").expect("a choice");
            self.set_record(
                &tables::SETTINGS,
                SPLIT_COMMANDS.name.as_bytes(),
                Some(&Decimal(value)),
            );
            self.reload_settings();
        }
        self.raise_common_version(0);
    }

    /// Follows a copy of the common state. A first shard copies only after a restore, and its newer users
    /// must gain nothing.
    pub(super) fn end_old_rules(&mut self) {
        let end_ms = tables::OLD_RULES_END.get(self.system(), &());
        if end_ms.is_some_and(|it| it != u64::MAX || self.shards().is_first()) {
            self.set_record(&tables::OLD_RULES_END, &(), None);
        }
    }

    /// Returns true while this shard also allows the requests that level 5 allows.
    pub(super) fn has_old_rules(&self) -> bool {
        let end_ms = tables::OLD_RULES_END.get(self.system(), &());
        end_ms.is_some_and(|end_ms| self.time_ms() < end_ms)
    }

    fn has_chosen_splitting(&self) -> bool {
        let name = SPLIT_COMMANDS.name.as_bytes();
        tables::SETTINGS.get(self.system(), name).is_some()
    }
}
