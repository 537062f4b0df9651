//! Searchers: they write the documents `D` and `E` of each tag, have them lent, and query all shards.

use crate::clients::dice::Dice;
use crate::history::Outcome;
use crate::judges::shards::searches::{CREATE, QUERY};
use crate::world::shards::Cluster;
use crate::world::shards::clients::{Role, is_plain};

/// Writes within one slot.
const WRITES: [&str; 5] = [
    "HSET @D c k# v %",
    "HSET @D c k# v %",
    "HSET @E c k# v %",
    "HSET @E c k# v %",
    "DEL @E",
];

/// Requests that borrow documents. A copy of an absent key leaves them unchanged.
const LOANS: [&str; 3] = [
    "COPY &z @D",
    "COPY &z @D; COPY ^z &E",
    "HSET @D c k# v %; HSET &E c k# v %",
];

impl Cluster {
    /// Makes one act of a searcher.
    pub(super) fn search(&mut self, client: usize, tag: usize, dice: &mut Dice) {
        let mut operations = self.records.others.operations.iter();
        let is_created = operations
            .any(|it| it.commands[0][0] == b"FT.CREATE" && matches!(it.outcome, Outcome::Done(_)));
        if dice.percent(40) {
            let group = dice.pick(&self.listed());
            let template = if is_created { QUERY } else { CREATE };
            return self.ask_group(client, group, template, dice);
        }
        let lends = is_plain(client) && dice.percent(self.plan.crossing_percent);
        let template = dice.pick(if lends { &LOANS[..] } else { &WRITES });
        let mut requests = vec![self.request(template, tag, dice)];
        // This query meets the keys while they are lent.
        if lends && is_created {
            requests.push(self.request(QUERY, tag, dice));
        }
        self.ask_owner(client, tag, requests, dice);
    }

    /// Follows a step of a move or a loan. Perhaps an idle searcher queries just then.
    pub(super) fn aim_query(&mut self, dice: &mut Dice) {
        let mut clients = self.clients.iter();
        let client = clients.position(|it| it.role == Role::Searcher && it.is_idle());
        if let Some(client) = client.filter(|_| dice.percent(30)) {
            let group = dice.pick(&self.listed());
            self.ask_group(client, group, QUERY, dice);
        }
    }
}
