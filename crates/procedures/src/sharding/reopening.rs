//! Enrols the shards that a failover has closed, as `add-shard --replace` would for each.

use std::collections::{BTreeMap, BTreeSet};

use management::config::Address;
use replica::internal::{Enrolment, ShardReport};

use super::view::{FIRST, View};
use super::{Control, ask_view};
use crate::console::{Console, Waiting};
use crate::outcome::Failure;

/// The leader of a shard. It has applied the shard's failover, if there was one.
pub(crate) struct Leader {
    pub(crate) address: Address,
    pub(crate) peer_address: String,
}

/// Takes the leaders of all shards, and returns when all are open. It accepts losses, and names them. A repetition goes on.
pub(crate) fn reopen(
    leaders: &BTreeMap<u32, Leader>,
    console: &dyn Console,
    waiting: &mut Waiting,
) -> Result<(), Failure> {
    let addresses = Vec::from_iter(leaders.values().map(|it| it.address.clone()));
    let mut accepted = BTreeSet::new();
    loop {
        let views = addresses.iter().map(|it| ask_view(it, console));
        let views = views.collect::<Result<Vec<View>, _>>()?;
        let members = ShardReport::of_members(views.iter().map(View::report));
        let Some(closed) = members.iter().rfind(|it| it.is_closed) else {
            return Ok(());
        };
        let mut obstacle = format!("shard {} waits for its slots", closed.number);
        if let Some(next) = Enrolment::next(&members, &accepted)
            && let Some(leader) = leaders.get(&next.number.0)
        {
            let words = next.words(&leader.peer_address);
            let control = Control::find(&addresses, console, next.number.0 == FIRST)?;
            let lacking = views
                .iter()
                .map(|it| &it.lacking)
                .find(|it| next.accepts_loss && !it.is_empty());
            match (control.change(&Vec::from_iter(words.split(' '))), lacking) {
                // The other shards need a few seconds to take the old life for lost.
                (Err(refusal), _) => {
                    obstacle = refusal.to_string().replace(". Nothing was changed", "")
                }
                (Ok(_), Some(slots)) => {
                    accepted.insert(next.number);
                    console.say(&format!(
                        "quorate: warning: slots {slots} lack their data or the last changes of lent keys, and serve what is left"));
                }
                (Ok(_), None) => {}
            }
        }
        if !waiting.pause(&obstacle) {
            return Err(Failure::running(obstacle));
        }
    }
}
