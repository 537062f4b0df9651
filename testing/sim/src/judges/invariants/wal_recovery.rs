//! Recovery drops no synced record, and invents none. It finds all confirmed records, followed by
//! any prefix of the unconfirmed ones. It never refuses a valid log. A log that heals has lost
//! nothing either, although its disk is damaged.

use crate::judges::{Fact, Judge, Shadow, Violation, violation};

#[derive(Debug, Default)]
pub struct WalRecovery {}

impl Judge for WalRecovery {
    fn property(&self) -> &'static str {
        "wal_recovery"
    }

    fn see(&mut self, fact: &Fact<'_>, shadow: &Shadow) -> Result<(), Violation> {
        match *fact {
            Fact::Healed { node } if !shadow.node(node).last_life.damaged => {
                violation(self, || format!("{node} found damage on an intact disk"))
            }
            Fact::Started { node, .. } | Fact::Healed { node } => {
                let is_healed = matches!(fact, Fact::Healed { .. });
                let node_shadow = shadow.node(node);
                let life = &node_shadow.last_life;
                let found = &node_shadow.durable;
                if (life.damaged && !is_healed) || life.may_leave(found, is_healed, shadow.ledger())
                {
                    return Ok(());
                }
                violation(self, || {
                    let confirmed = &life.durable;
                    let parted = confirmed.log.iter().zip(&found.log);
                    let same = parted.take_while(|(ours, theirs)| ours == theirs).count();
                    format!(
                        "{node} found {:?} and a log to {}; confirmed were {:?} and a log to {}, of \
                         which {same} entries are the same, and {} records were under way",
                        found.state,
                        found.last(),
                        confirmed.state,
                        confirmed.last(),
                        life.records_under_way()
                    )
                })
            }
            Fact::Refused { node, reason } if !shadow.node(node).damaged => violation(self, || {
                format!("{node} refused to start on its own disk: {reason}")
            }),
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::judges::made_up::{MadeUp, entry, state, truncate, view};
    use raft::NodeId;

    /// Two entries are durable, and a third is on its way.
    fn made_up() -> MadeUp<WalRecovery> {
        let mut made_up = MadeUp::new(1, WalRecovery::default());
        made_up.hand(
            1,
            1,
            &[state(1, Some(1), 0), entry(1, 1, "a"), entry(1, 2, "b")],
        );
        made_up.persist(1, 1);
        made_up.hand(1, 2, &[entry(1, 3, "c"), entry(1, 4, "d")]);
        made_up
    }

    #[test]
    fn all_that_was_confirmed_and_some_of_the_rest_passes() {
        let all = [
            state(1, Some(1), 0),
            entry(1, 1, "a"),
            entry(1, 2, "b"),
            entry(1, 3, "c"),
            entry(1, 4, "d"),
        ];
        for kept in 3..=5 {
            let mut made_up = made_up();
            made_up.restart(1, &all[..kept], view(1, kept as u64 - 1, 0));
            // The recovered records now count as confirmed.
            made_up.restart(1, &all[..kept], view(1, kept as u64 - 1, 0));
            made_up.assert_passes();
        }
    }

    #[test]
    fn a_truncation_that_was_confirmed_stays() {
        let mut made_up = made_up();
        made_up.hand(1, 3, &[truncate(2), entry(2, 2, "x")]);
        made_up.persist(1, 3);
        let found = [state(1, Some(1), 0), entry(1, 1, "a"), entry(2, 2, "x")];
        made_up.restart(1, &found, view(2, 2, 0));
        made_up.assert_passes();
    }

    #[test]
    fn a_confirmed_record_that_is_lost_is_noticed() {
        let mut made_up = made_up();
        made_up.restart(1, &[state(1, Some(1), 0), entry(1, 1, "a")], view(1, 1, 0));
        made_up.fired("n1 found");
    }

    #[test]
    fn a_confirmed_vote_that_is_lost_is_noticed() {
        let mut made_up = made_up();
        let found = [state(1, None, 0), entry(1, 1, "a"), entry(1, 2, "b")];
        made_up.restart(1, &found, view(1, 2, 0));
        made_up.fired("n1 found");
    }

    #[test]
    fn a_record_that_was_never_written_is_noticed() {
        let mut made_up = made_up();
        let state = state(1, Some(1), 0);
        let found = [state, entry(1, 1, "a"), entry(1, 2, "b"), entry(1, 3, "x")];
        made_up.restart(1, &found, view(1, 3, 0));
        made_up.fired("n1 found");
    }

    #[test]
    fn damage_excuses_no_loss_in_a_log_that_heals() {
        let heal = |is_damaged: bool, vote: Option<u64>| {
            let mut made_up = made_up();
            if is_damaged {
                made_up.damage(1);
            }
            let found = [state(1, vote, 0), entry(1, 1, "a"), entry(1, 2, "b")];
            made_up.restart(1, &found, view(1, 2, 0));
            made_up.assert_passes();
            made_up.show(&Fact::Healed { node: NodeId(1) });
            made_up
        };
        heal(true, Some(1)).assert_passes();
        heal(true, None).fired("n1 found");
        heal(false, Some(1)).fired("n1 found damage on an intact disk");
    }

    #[test]
    fn a_refusal_is_noticed_unless_the_disk_is_damaged() {
        let refused = Fact::Refused {
            node: NodeId(1),
            reason: "a hole",
        };
        let mut made_up = made_up();
        made_up.damage(1);
        made_up.show(&refused);
        made_up.restart(1, &[], view(0, 0, 0));
        made_up.assert_passes();
        let mut made_up = self::made_up();
        made_up.show(&refused);
        made_up.fired("n1 refused to start on its own disk: a hole");
    }
}
