//! Finds shards that have returned at new addresses.
//!
//! A shard that moves alone still reaches the others. Once it has [shown](super::relocation) that it is no copy, its
//! reports carry its new contact. Two shards that move together dial only old addresses. So a leader that misses
//! a shard asks the node of its setting `shard-of`, and a shard that it hears. Any node answers with its catalog if
//! that has news.

use crate::message::{Body, Search};
use crate::slots::SlotSet;
use crate::state::{Catalog, News, State, Step};

use super::Turn;
use super::host::Host;
use super::peers::Peers;

/// The interval between two searches.
pub(super) const SEARCH_US: u64 = 1_000_000;

/// Asks for the contacts of the silent shards, if there are any.
pub(super) fn ask(turn: &mut Turn<'_, impl Host>, peers: &Peers, shard_of: Option<&str>) {
    let state = turn.state;
    let others = state.roster().shards();
    let others = others.filter(|(number, it)| Some(*number) != state.number() && it.identity != 0);
    let (heard, silent): (Vec<_>, Vec<_>) = others.partition(|(number, _)| {
        let heard = peers.get(state, *number);
        heard.is_some_and(|it| it.is_recent(turn.now_us))
    });
    if silent.is_empty() {
        return;
    }
    let versions = silent.iter().map(|(id, it)| (*id, it.contact.version));
    let search = Body::Search(Search {
        roster_hash: state.roster_hash(),
        versions: versions.collect(),
    });
    if let Some((number, _)) = heard.first() {
        peers.send(turn, *number, search.clone());
    }
    turn.send(shard_of, search);
}

/// Returns a search for the news of all shards.
pub(super) fn for_all(state: &State) -> Body {
    let shards = state.roster().shards();
    Body::Search(Search {
        roster_hash: state.roster_hash(),
        versions: shards.map(|(id, it)| (id, it.contact.version)).collect(),
    })
}

/// Returns true if this shard's catalog may help the shard that searches.
pub(super) fn has_news(state: &State, search: &Search) -> bool {
    search.roster_hash != state.roster_hash()
        || search.versions.iter().any(|(number, version)| {
            let shard = state.roster().get(*number);
            shard.is_some_and(|it| it.contact.version > *version)
        })
}

/// Writes the newer contacts of a catalog to the log. [`Step::Merge`] takes them only with a new roster.
pub(super) fn learn(turn: &mut Turn<'_, impl Host>, catalog: &Catalog) {
    let news = turn.state.roster().shards().filter_map(|(number, known)| {
        let told = catalog.roster.get(number)?;
        let is_same = (told.life, told.identity) == (known.life, known.identity);
        (is_same && told.contact.version > known.contact.version).then(|| News {
            shard: number,
            life: known.life,
            epoch: 0,
            slots: SlotSet::default(),
            contact: Some(told.contact.clone()),
        })
    });
    let news: Vec<News> = news.collect();
    if !news.is_empty() {
        turn.propose(&Step::Learn(news));
    }
}
