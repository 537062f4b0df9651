//! The choices of the clients. Most of their load is aimed at the slots that move, and the keys that travel, just then.

use shards::Transfer;

use crate::clients::dice::Dice;

use crate::judges::shards::keyspace;
use crate::tape::{Site, SiteKind};
use crate::world::shards::clients::{Role, is_plain};
use crate::world::shards::group::Place;
use crate::world::shards::requests::{
    CACHE, ENLARGE, FIRST_WRITES, Form, MODELLED, Request, SCRIPTED, UNMODELLED,
};
use crate::world::shards::{Cluster, Event};

/// The site of the choices that belong to no client.
pub(super) const AIM_SITE: usize = 255;

/// The blocking commands within one slot, and those on several.
#[rustfmt::skip]
const WAITS: [[&str; 4]; 2] = [
    ["BLPOP @q 0", "BLPOP @q 0", "BLPOP @q 0.3", "BLMOVE @j @k LEFT RIGHT 1"],
    ["BLPOP @q &q 0", "BLPOP @q &q 0", "BLPOP @q &q ^q 0.3", "BLMOVE @j &k LEFT RIGHT 1"],
];

impl Cluster {
    /// Lets a client act if it is idle, and plans its next act.
    pub(super) fn act(&mut self, client: usize) {
        let role = self.clients[client].role;
        let mean_us = match role {
            Role::Worker | Role::Borrower | Role::Searcher => self.plan.client_gap_us,
            Role::Administrator if self.plan.policy.is_none() => 8 * self.plan.client_gap_us,
            _ => 3 * self.plan.client_gap_us,
        };
        let gap_us = mean_us / 2
            + self
                .tape
                .below(Site::new(SiteKind::ClientGap, client), mean_us);
        if self.is_healing {
            return;
        }
        self.queue.push(self.now_us + gap_us, Event::Act { client });
        let dice = self.dice(SiteKind::ClientChoice, client);
        if let Some(mut dice) = dice.filter(|_| self.clients[client].is_idle()) {
            let tag = dice.below(self.plan.tags.len() as u64) as usize;
            self.choose(client, tag, &mut dice);
        }
    }

    /// Follows a step of a move. Perhaps plans an act on one of its slots.
    pub(super) fn aim_at(&mut self, step: Transfer) {
        let (range, is_decisive) = match step {
            Transfer::Outgoing(it) => (it.range, it.departed_ms.is_some()),
            Transfer::Incoming(it) => (it.range, it.is_due),
        };
        let tags = 0..self.plan.tags.len();
        let tags: Vec<usize> = tags
            .filter(|tag| range.contains(self.plan.tags[*tag].1))
            .collect();
        let dice = self.dice(SiteKind::ClientGap, AIM_SITE);
        let Some(mut dice) = dice.filter(|_| !tags.is_empty()) else {
            return;
        };
        for _ in 0..1 + usize::from(is_decisive) {
            if dice.percent(self.plan.aim_percent) {
                let (at_us, tag) = (
                    self.now_us + dice.below(3 * self.plan.latency_us),
                    dice.pick(&tags),
                );
                self.queue.push(at_us, Event::Aim { tag });
            }
        }
    }

    pub(super) fn aim(&mut self, tag: usize) {
        let is_fit = |client: &usize| {
            let client = &self.clients[*client];
            matches!(client.role, Role::Worker | Role::Leaver | Role::Consumer) && client.is_idle()
        };
        let clients: Vec<usize> = (0..self.clients.len()).filter(is_fit).collect();
        let dice = self.dice(SiteKind::ClientChoice, AIM_SITE);
        let Some(mut dice) = dice.filter(|_| !clients.is_empty() && !self.is_healing) else {
            return;
        };
        self.aim_query(&mut dice);
        // A client that first had to follow MOVED would miss the moment.
        let slot = self.plan.tags[tag].1;
        let is_involved = |group: &usize| {
            let incoming = self.owners.state(*group).incoming();
            self.owners.served(*group).contains(slot)
                || incoming.is_some_and(|it| it.is_due && it.range.contains(slot))
        };
        let involved: Vec<usize> = self.listed().into_iter().filter(is_involved).collect();
        let client = dice.pick(&clients);
        if !involved.is_empty() {
            let group = dice.pick(&involved);
            self.clients[client].owners[tag] = self.node_of(group, &mut dice);
        }
        self.clients[client].has_failed = false;
        let is_worker = self.clients[client].role == Role::Worker;
        if is_worker && self.plan.has_catcher && dice.percent(70) {
            return self.throw_or_catch(client, tag, &mut dice);
        }
        self.choose(client, tag, &mut dice);
    }

    /// Lets a worker push an element for the catcher, or first makes that wait at the worker's node.
    fn throw_or_catch(&mut self, worker: usize, tag: usize, dice: &mut Dice) {
        let mut roles = self.clients.iter().map(|it| it.role);
        let catcher = roles
            .position(|it| it == Role::Catcher)
            .expect("there is one");
        let (of, place) = (&self.clients[catcher], self.clients[worker].owners[tag]);
        if of.tag == Some(tag) && !of.is_idle() {
            let request = self.request("RPUSH @p e%", tag, dice);
            return self.begin_errand(worker, place, Some(tag), vec![request]);
        }
        self.leave(catcher);
        let request = self.request("BLPOP @p 1", tag, dice);
        self.begin_errand(catcher, place, Some(tag), vec![request]);
    }

    /// Plans the moment at which a client leaves: about a log round after its request.
    pub(super) fn leave_soon(&mut self, client: usize) {
        let (site, latency_us) = (
            Site::new(SiteKind::ClientDelay, client),
            self.plan.latency_us,
        );
        let after_us = self.tape.between(site, latency_us, 6 * latency_us);
        self.set_timeout(client, after_us);
    }

    fn choose(&mut self, client: usize, tag: usize, dice: &mut Dice) {
        let is_connected = self.clients[client].connection.is_some();
        match self.clients[client].role {
            Role::Worker if self.is_empty(tag) => {
                let requests = (FIRST_WRITES.iter())
                    .chain(self.plan.is_large(tag).then_some(&ENLARGE))
                    .map(|it| self.request(it, tag, dice))
                    .collect();
                self.ask_owner(client, tag, requests, dice);
            }
            Role::Worker if dice.percent(20) => {
                let template = dice.pick(&[
                    "PUBLISH p %",
                    "PUBLISH p %",
                    "PUBLISH p %",
                    "DBSIZE",
                    "KEYS *",
                    "SCAN 0 COUNT 999",
                ]);
                let template = match template == "KEYS *" && self.crosses(client, dice) {
                    true => keyspace::LISTING,
                    false => template,
                };
                let group = dice.pick(&self.listed());
                self.ask_group(client, group, template, dice);
            }
            Role::Borrower if self.plan.crossing_percent == 0 => {}
            Role::Worker | Role::Borrower if dice.percent(30) && self.crosses(client, dice) => {
                let requests = self.crossing_pipeline(tag, dice);
                self.ask_owner(client, tag, requests, dice);
            }
            Role::Worker | Role::Borrower => {
                let count = dice.pick(&[1, 1, 2, 3, 5]);
                let requests = (0..count).map(|_| self.work(client, tag, dice)).collect();
                self.ask_owner(client, tag, requests, dice);
            }
            Role::Watcher => self.watch(client, tag, dice, false),
            Role::Consumer | Role::Leaver => {
                let waits = &WAITS[usize::from(self.crosses(client, dice))];
                let request = self.request(dice.pick(waits), tag, dice);
                self.ask_owner(client, tag, vec![request], dice);
            }
            Role::Subscriber if is_connected && dice.percent(90) => {}
            Role::Subscriber => {
                let group = dice.pick(&self.listed());
                self.close(client);
                self.ask_group(client, group, "SUBSCRIBE p", dice);
            }
            Role::Administrator => {
                let group = dice.pick(&self.listed());
                let limit = self.next_limit(dice);
                let command = limit.as_deref().unwrap_or("ACL SETUSER u on resetpass >%");
                self.ask_group(client, group, command, dice);
            }
            Role::Searcher => self.search(client, tag, dice),
            Role::Catcher | Role::Operator | Role::Application => {}
        }
    }

    /// Returns true if a shard serves a tag that has no keys yet.
    fn is_empty(&self, tag: usize) -> bool {
        let slot = self.plan.tags[tag].1;
        self.listed().into_iter().any(|group| {
            self.owners.served(group).contains(slot)
                && self
                    .owners
                    .store(group)
                    .state()
                    .count_keys_in_slot(slot, Default::default())
                    == 0
        })
    }

    /// Returns true if a client's next request shall use several slots.
    fn crosses(&self, client: usize, dice: &mut Dice) -> bool {
        is_plain(client) && dice.percent(self.plan.crossing_percent)
    }

    fn work(&mut self, client: usize, tag: usize, dice: &mut Dice) -> Request {
        if self.crosses(client, dice) {
            return self.crossing_work(tag, dice);
        }
        let (template, form) = match dice.below(100) {
            0..3 => (SCRIPTED, Form::Script { declared_count: 2 }),
            3..35 => (dice.pick(UNMODELLED), Form::Plain),
            35..50 if self.plan.policy.is_some() => (CACHE, Form::Plain),
            50..56 if self.plan.is_large(tag) => (ENLARGE, Form::Plain),
            _ => (dice.pick(MODELLED), Form::Plain),
        };
        Request {
            form,
            ..self.request(template, tag, dice)
        }
    }

    /// Lets each watcher send its transaction whose key this home has lent and got back.
    pub(super) fn end_watches(&mut self, home: usize, dice: &mut Dice) {
        let now_us = self.now_us;
        for client in 0..self.clients.len() {
            let connection = self.clients[client].connection.as_ref();
            let Some((watches, at_us)) = connection.and_then(|it| it.watched.as_ref()) else {
                continue;
            };
            let was_lent = |from_us| {
                self.owners
                    .has_loaned_between(home, &watches[0][1], (from_us, now_us + 1))
            };
            if was_lent(*at_us) && !was_lent(now_us + 1) && self.clients[client].is_idle() {
                self.watch(client, 0, dice, true);
            }
        }
    }

    /// Watches keys, or sends the transaction. Unless it `is_due`, that waits for the slot to leave and return,
    /// or for chance.
    fn watch(&mut self, client: usize, tag: usize, dice: &mut Dice, is_due: bool) {
        let (crosses, percent) = match self.crosses(client, dice) {
            true => (true, 50),
            false => (false, 15),
        };
        let of = &mut self.clients[client];
        let connection = of.connection.as_mut().filter(|it| it.watched.is_some());
        let Some((connection, tag)) = connection.zip(of.tag) else {
            let template = if crosses { "MGET @w &w" } else { "MGET @w" };
            let request = Request {
                form: Form::Watch,
                is_modelled: true,
                ..self.request(template, tag, dice)
            };
            return self.ask_owner(client, tag, vec![request], dice);
        };
        let (place, slot) = (connection.place, self.plan.tags[tag].1);
        let since_us = connection.watched.as_ref().map_or(0, |(_, at_us)| *at_us);
        let served = self
            .owners
            .served_between(place.group, (since_us, self.now_us));
        let was_away = served.iter().any(|it| !it.contains(slot));
        let has_returned = was_away && self.owners.served(place.group).contains(slot);
        let Some((watches, at_us)) = connection
            .watched
            .take_if(|_| is_due || has_returned || dice.percent(percent))
        else {
            return;
        };
        let template = match crosses {
            true => dice.pick(&["MSET @w % &w %", "INCR @n; SET &r % GET"]),
            false => "SET @w %",
        };
        let mut request = self.request(template, tag, dice);
        request.crosses |= watches.len() > 1;
        request.commands.splice(..0, watches);
        request.form = Form::Watched { at_us };
        self.begin_errand(client, place, Some(tag), vec![request]);
    }

    /// Follows the administrator's answered command: a change leads to a read at any shard, and that to a
    /// login with the old password.
    pub(super) fn administer(&mut self, client: usize, place: Place, answered: &[u8]) {
        let Some(mut dice) = self.dice(SiteKind::ClientChoice, client) else {
            return;
        };
        let operations = self.records.others.operations.iter().rev();
        let changes = operations.filter(|it| it.commands[0][0] == b"ACL");
        let old = changes.filter_map(|it| it.commands[0].last()).nth(1);
        let old = old.map(|word| String::from_utf8_lossy(&word[1..]).into_owned());
        match (answered, old) {
            (b"ACL", Some(_)) => {
                let group = dice.pick(&self.listed());
                self.close(client);
                // A removed shard has no keys and gets no changes, but needs a moment to learn that.
                let roster = self.owners.state(self.first).roster();
                let number = self.owners.state(group).number();
                if roster.shards().any(|(listed, _)| Some(listed) == number) {
                    self.ask_group(client, group, "DBSIZE", &mut dice);
                }
            }
            (b"DBSIZE", Some(old)) => {
                let request = self.request(&format!("AUTH u {old}"), 0, &mut dice);
                self.begin_errand(client, place, None, vec![request]);
            }
            _ => self.close(client),
        }
    }

    pub(super) fn request(&mut self, template: &str, tag: usize, dice: &mut Dice) -> Request {
        let tags = self.tags_from(tag, dice);
        self.request_on(template, tags, dice)
    }

    pub(super) fn request_on(
        &mut self,
        template: &str,
        tags: [usize; 3],
        dice: &mut Dice,
    ) -> Request {
        let tags = tags.map(|it| &self.plan.tags[it].0[..]);
        Request::new(
            template,
            tags,
            self.plan.spills,
            dice,
            &mut self.records.token_count,
        )
    }

    /// Returns a tag and two others.
    pub(super) fn tags_from(&self, tag: usize, dice: &mut Dice) -> [usize; 3] {
        let count = self.plan.tags.len();
        let distance = dice.between(1, (count as u64 - 1) / 2) as usize;
        let distance = dice.pick(&[distance, count - distance]);
        [0, 1, 2].map(|it| (tag + it * distance) % count)
    }

    /// Sends requests to the supposed owner of a tag. After a failure, the client asks any shard.
    pub(super) fn ask_owner(
        &mut self,
        client: usize,
        tag: usize,
        requests: Vec<Request>,
        dice: &mut Dice,
    ) {
        let places = Vec::from_iter(self.listed().into_iter().flat_map(|it| self.places_of(it)));
        let owner = self.route(
            client,
            Some(self.clients[client].owners[tag]),
            &places,
            dice,
        );
        self.clients[client].owners[tag] = owner;
        self.begin_errand(client, owner, Some(tag), requests);
    }

    pub(super) fn ask_group(
        &mut self,
        client: usize,
        group: usize,
        template: &str,
        dice: &mut Dice,
    ) {
        let (place, request) = (self.node_of(group, dice), self.request(template, 0, dice));
        self.begin_errand(client, place, None, vec![request]);
    }

    pub(super) fn node_of(&self, group: usize, dice: &mut Dice) -> Place {
        dice.pick(&self.places_of(group))
    }

    /// Returns the living nodes of a group, or its first node if all are down.
    fn places_of(&self, group: usize) -> Vec<Place> {
        let mut nodes = self.groups[group].world.living();
        nodes.extend(nodes.is_empty().then_some(0));
        nodes
            .into_iter()
            .map(|node| Place { group, node })
            .collect()
    }
}
