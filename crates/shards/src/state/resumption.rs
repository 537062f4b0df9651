//! The first steps of shards that a failover has closed, whose logs may know different rosters.
//!
//! Each roster only grows, so together they know every shard that can hold data, and every life that one has had.

use crate::roster::{Contact, Roster, Shard, ShardId, Status};

use super::{Catalog, Standing, State, Step};

/// A shard as the best informed roster lists it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Known {
    pub number: ShardId,
    pub life: u64,
    pub is_removed: bool,
}

impl State {
    /// Returns the steps by which a shard that has failed over takes the knowledge of all. Repeat it until it has no more.
    ///
    /// The first shard begins a cluster that waits for all known shards. A removed shard retires. A group whose log
    /// has missed the first `add-shard` becomes a closed first shard, of the cluster with this `origin`.
    pub fn steps_to_resume(&self, origin: u64, known: &[Known]) -> Vec<Step> {
        if !self.is_sharded() {
            let (identity, contact) = (origin, Contact::default());
            return vec![Step::Found { identity, contact }, Step::Close];
        }
        let own = &self.own;
        let is_waiting = own.standing == Standing::Closed && own.cluster == 0 && own.identity != 0;
        let is_removed = (known.iter()).any(|it| Some(it.number) == own.number && it.is_removed);
        if !is_waiting || own.origin != origin || !(self.is_first() || is_removed) {
            return Vec::new();
        }
        let mut roster = Roster::default();
        let listed = self.roster.shards().chain(self.roster.removed());
        let listed = listed.map(|(number, it)| Known {
            number,
            life: it.life,
            is_removed: it.status == Status::Removed,
        });
        for it in listed.chain(known.iter().copied()) {
            let earlier = roster.get(it.number);
            let life = earlier
                .map_or(0, |it| it.life)
                .max(it.life.saturating_add(1));
            let was_removed = earlier.is_some_and(|it| it.status == Status::Removed);
            let status = match (it.is_removed || was_removed) && it.number != ShardId::FIRST {
                true => Status::Removed,
                false => Status::Pending,
            };
            let identity = own.identity * u64::from(Some(it.number) == own.number);
            roster.insert(
                it.number,
                Shard::new(life, identity, status, Contact::default()),
            );
        }
        vec![Step::Merge(Catalog {
            origin,
            cluster: own.identity,
            roster,
            map: self.map.clone(),
        })]
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state::Facts;

    const ORIGIN: u64 = 7;

    fn known(number: u32, life: u64, is_removed: bool) -> Known {
        Known {
            number: ShardId(number),
            life,
            is_removed,
        }
    }

    fn apply(state: &mut State, steps: impl IntoIterator<Item = Step>) {
        for step in steps {
            let _ = state.apply(levels::NEWEST, step, &Facts::default());
        }
    }

    fn identify(state: &mut State, identity: u64) {
        let contact = Contact::default();
        apply(state, [Step::Identify { identity, contact }]);
    }

    fn resume(state: &mut State, known: &[Known]) {
        let steps = state.steps_to_resume(ORIGIN, known);
        apply(state, steps);
    }

    #[test]
    fn a_first_shard_that_knows_nothing_waits_for_later_lives_of_all_others() {
        let all = [known(1, 3, false), known(2, 1, true), known(3, 5, false)];
        let mut first = State::default();
        resume(&mut first, &all);
        assert_eq!(
            (first.standing(), first.origin()),
            (Standing::Closed, ORIGIN)
        );
        identify(&mut first, 8);
        resume(&mut first, &all);
        let shards = first.roster().shards();
        let shards = shards.map(|(number, it)| (number.0, it.life, it.status));
        assert!(shards.eq([(1, 4, Status::Pending), (3, 6, Status::Pending)]));
        assert_eq!((first.cluster(), first.life()), (8, 4));
        assert_eq!(first.steps_to_resume(ORIGIN, &all), []);
    }

    #[test]
    fn another_shard_resumes_only_to_retire() {
        let (mut first, mut second) = (State::default(), State::default());
        identify(&mut second, 9);
        let found = Step::Found {
            identity: ORIGIN,
            contact: Contact::default(),
        };
        let enrol = Step::Enrol {
            identity: 9,
            contact: Contact::default(),
            replaces: None,
            accepts_loss: false,
        };
        apply(&mut first, [found, enrol]);
        apply(&mut second, [Step::Merge(first.catalog())]);
        assert_eq!(second.steps_to_resume(ORIGIN, &[known(2, 1, true)]), []);
        second.close(levels::NEWEST);
        identify(&mut second, 10);
        assert_eq!(second.steps_to_resume(ORIGIN, &[known(2, 1, false)]), []);
        assert_eq!(second.steps_to_resume(ORIGIN + 1, &[known(2, 1, true)]), []);
        resume(&mut second, &[known(2, 1, true)]);
        assert!(second.is_removed() && second.standing() == Standing::Retired);
    }
}
