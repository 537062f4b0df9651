//! Enrols the shards that a failover has closed, as `add-shard --replace` would for each.
//!
//! Each has kept another moment of the roster. So those that know too little first get the knowledge of the others.

use std::collections::{BTreeMap, BTreeSet};

use management::config::Address;
use replica::{Enrolment, ShardReport};

use super::view::{FIRST, View};
use super::{Control, ask_view};
use crate::console::{CONNECT_TIMEOUT, Console, Waiting};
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
        let numbered = || leaders.keys().copied().zip(&views);
        if let Some((number, words)) = resumption(&Vec::from_iter(numbered())) {
            let request = Vec::from_iter(words.split(' '));
            let reply = console.call(&leaders[&number].address, &request, CONNECT_TIMEOUT);
            let reply = reply.map_err(Failure::running)?;
            let obstacle = match reply.as_error() {
                Some(error) => format!("shard {number} answers {}", String::from_utf8_lossy(error)),
                None => format!("shard {number} has not learned what the others know"),
            };
            match waiting.pause(&obstacle) {
                true => continue,
                false => return Err(Failure::running(obstacle)),
            }
        }
        let members = ShardReport::of_members(numbered().map(|(number, it)| it.report(number)));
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

/// Returns a shard that must learn from the others before any is enrolled, and the request that tells it.
fn resumption(views: &[(u32, &View)]) -> Option<(u32, String)> {
    let all = known_to(views.iter().map(|it| it.1));
    let has_open = views.iter().any(|(_, it)| it.is_open());
    let (number, _) = views.iter().find(|(number, view)| {
        let is_waiting = view.is_closed() && !view.is_enrolled && view.origin != 0;
        match *number {
            FIRST if !view.is_sharded() => true,
            // An open shard has the whole roster, and enrols the first.
            FIRST => is_waiting && !has_open && known_to([*view]) != all,
            number => is_waiting && all.get(&number).is_some_and(|it| it.1),
        }
    })?;
    let origin = views.iter().map(|it| it.1.origin).find(|it| *it != 0)?;
    let shards = all
        .iter()
        .map(|(number, (life, is_removed))| format!(" {number} {life} {}", u8::from(*is_removed)));
    let words = format!("QUORATE SHARD RESUME {origin}{}", String::from_iter(shards));
    Some((*number, words))
}

/// Returns the latest life of each shard in some views, and true if it was removed.
fn known_to<'a>(views: impl IntoIterator<Item = &'a View>) -> BTreeMap<u32, (u64, bool)> {
    let mut all = BTreeMap::<u32, (u64, bool)>::new();
    for view in views {
        for (shards, is_removed) in [(&view.shards, false), (&view.removed, true)] {
            for shard in shards {
                let known = all.entry(shard.number).or_default();
                *known = (known.0.max(shard.life), known.1 || is_removed);
            }
        }
    }
    all
}
