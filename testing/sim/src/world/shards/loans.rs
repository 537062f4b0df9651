//! Requests on several slots, the acts that follow the steps of their loans, and the end of all loans.

use kv::key_slot;

use crate::clients::dice::Dice;
use crate::history::{History, Outcome};
use crate::judges::Violation;
use crate::judges::shards::{bank, keyspace};
use crate::report::{FaultClass, TraceKind};
use crate::tape::SiteKind;
use crate::world::shards::clients::{BORROWER, Role, is_plain};
use crate::world::shards::requests::{
    CROSSING, CROSSING_UNMODELLED, Form, LONG_PIPELINES, MODELLED, PIPELINES, Request,
};
use crate::world::shards::workload::AIM_SITE;
use crate::world::shards::{Cluster, Event};

/// The chance that a step of a loan makes a client act on its slot. Such acts cause further loans.
const AIM_PERCENT: u64 = 20;

/// The chance that the borrower asks for a key that another client uses. It is higher for a queue that is filled,
/// and for a read of several keys or a watch.
const BORROW_PERCENT: u64 = 10;
const BORROW_OFTEN_PERCENT: u64 = 60;

impl Cluster {
    /// Returns a command, a transaction or a script on several slots.
    pub(super) fn crossing_work(&mut self, tag: usize, dice: &mut Dice) -> Request {
        let mut request = match dice.below(100) {
            0..56 => self.request(dice.pick(CROSSING), tag, dice),
            56..86 => self.request(dice.pick(CROSSING_UNMODELLED), tag, dice),
            _ => self.audit(tag, dice),
        };
        if request.form == Form::Plain && request.commands.len() > 1 && dice.percent(50) {
            let declared_count = dice.pick(&[0, 1, 1, usize::MAX]);
            request.form = Form::Script { declared_count };
        }
        request
    }

    /// Returns a pipeline over several slots. Either its whole order is promised, or only that within each slot.
    pub(super) fn crossing_pipeline(&mut self, tag: usize, dice: &mut Dice) -> Vec<Request> {
        if dice.percent(70) {
            let tags = self.tags_from(tag, dice);
            let templates = match dice.percent(10) {
                true => [dice.pick(LONG_PIPELINES); 6].join(" | "),
                false => dice.pick(PIPELINES).to_owned(),
            };
            let request = |template| Request {
                is_modelled: true,
                ..self.request_on(template, tags, dice)
            };
            return templates.split(" | ").map(request).collect();
        }
        let tags = self.tags_from(tag, dice);
        let request = |_| {
            let tag = dice.pick(&tags);
            Request {
                strand: 1 + tag as u32,
                ..self.request(dice.pick(MODELLED), tag, dice)
            }
        };
        (0..5).map(request).collect()
    }

    /// Returns a request that reads all accounts, and that of a tag first.
    fn audit(&mut self, tag: usize, dice: &mut Dice) -> Request {
        let mut accounts = self.plan.accounts();
        accounts.rotate_left(tag);
        let template = match dice.percent(50) {
            true => format!("MGET {}", accounts.join(" ")),
            false => format!("GET {}", accounts.join("; GET ")),
        };
        Request {
            crosses: true,
            ..self.request(&template, tag, dice)
        }
    }

    /// Follows an entry with which a key has left or reached a group. Perhaps plans a fault, or an act on its slot.
    pub(super) fn follow_loan(&mut self, group: usize, key: &[u8]) {
        if self.options.trace {
            let keys = self.owners.store(group).loaned_keys();
            let keys = Vec::from_iter(keys.map(|it| it.escape_ascii().to_string()));
            let text = format!("group {group} has the loans [{}]", keys.join(" "));
            self.show(|| TraceKind::Phase { text });
        }
        let slot = key_slot(key);
        self.strike_loan(slot);
        let tag = self.plan.tags.iter().position(|it| it.1 == slot);
        let Some((tag, mut dice)) = tag.zip(self.dice(SiteKind::ClientGap, AIM_SITE)) else {
            return;
        };
        if group != self.first && !self.is_healing {
            self.end_watches(group, &mut dice);
        }
        if dice.percent(AIM_PERCENT) {
            let at_us = self.now_us + dice.below(3 * self.plan.latency_us);
            self.queue.push(at_us, Event::Aim { tag });
        }
    }

    /// Follows the start of an errand. Perhaps plans a loan of one of its keys, which then meets it in the log.
    pub(super) fn plan_borrower(&mut self, group: usize, tag: usize, requests: &[Request]) {
        let dice = self.dice(SiteKind::ClientGap, AIM_SITE);
        let Some(mut dice) = dice.filter(|_| self.plan.crossing_percent > 0) else {
            return;
        };
        // A read of all accounts is at risk if its shards answer far apart, and transfers come in between.
        if requests[0].commands.concat().len() > self.plan.tags.len()
            && requests[0].commands[0][0].ends_with(b"GET")
            && self.plan.rate_ppm(FaultClass::ShardsCut) > 0
            && !self.is_healing
        {
            self.clog_briefly(group);
            for rounds in [3, 12] {
                let at_us = self.now_us + rounds * self.plan.latency_us;
                let tag = dice.below(self.plan.tags.len() as u64) as usize;
                self.queue.push(at_us, Event::Borrow { tag, letter: b'b' });
            }
            return;
        }
        let request = &requests[dice.below(requests.len() as u64) as usize];
        let command = &request.commands[0];
        let key = command.iter().find(|it| it.starts_with(b"{"));
        let percent = match &command[0][..] {
            b"RPUSH" | b"MGET" => BORROW_OFTEN_PERCENT,
            _ => BORROW_PERCENT,
        };
        // Only a change after the watch has begun can break it.
        let rounds = if request.form == Form::Watch { 40 } else { 3 };
        if let Some(&letter) = key.and_then(|it| it.last())
            && dice.percent(percent)
        {
            let at_us = self.now_us + dice.below(rounds * self.plan.latency_us);
            self.queue.push(at_us, Event::Borrow { tag, letter });
        }
    }

    /// Borrows a key. It changes an account or a watched register, and copies an absent key to any other.
    pub(super) fn borrow(&mut self, tag: usize, letter: u8) {
        let is_free = self.clients[BORROWER].is_idle() && !self.is_healing;
        let dice = self.dice(SiteKind::ClientChoice, AIM_SITE);
        if let Some(mut dice) = dice.filter(|_| is_free) {
            let template = match letter {
                b'b' => "DECRBY @b 7; INCRBY &b 7".to_owned(),
                b'w' => "MSET @w % &w %".to_owned(),
                _ => format!("COPY &z @{}", char::from(letter)),
            };
            let request = self.request(&template, tag, &mut dice);
            self.ask_owner(BORROWER, tag, vec![request], &mut dice);
        }
    }

    /// Demands that all shards lend keys after the healing, and get them back.
    pub(super) fn demand_loans(&mut self) {
        if self.plan.crossing_percent > 0 {
            self.borrow_accounts();
        }
        self.demand(Cluster::missing_returns);
    }

    /// Demands that a wait follows its key to the first shard, and outlasts a count.
    pub(super) fn demand_travelling_waits(&mut self) {
        let own = self.owners.served(self.first);
        let tag = self.plan.tags.iter().position(|it| !own.contains(it.1));
        let Some(tag) = tag.filter(|_| self.plan.crossing_percent > 0) else {
            return;
        };
        self.demand(Cluster::missing_returns);
        self.begin_wait(tag, "BLPOP @p 0");
        self.insist(BORROWER, tag, &["RPUSH @p e%; COPY &z @z"]);
        self.demand(Cluster::missing_answers);
        self.begin_wait(tag, "BLPOP @p &p 0");
        // This follows the keys of the wait, or recalls them below level 7.
        self.insist(BORROWER, tag, &["DBSIZE"]);
        self.insist(BORROWER, tag, &["RPUSH @p e%"]);
        self.demand(Cluster::missing_answers);
    }

    fn begin_wait(&mut self, tag: usize, template: &str) {
        let is_fit = |it: &usize| self.clients[*it].role == Role::Consumer && is_plain(*it);
        let consumer = (0..self.clients.len()).find(is_fit).expect("there is one");
        if self.report.failure.is_none() {
            let mut dice = Dice::new(self.now_us);
            let request = self.request(template, tag, &mut dice);
            self.ask_owner(consumer, tag, vec![request], &mut dice);
            self.run_until(self.now_us + 100_000);
        }
    }

    /// Flushes the cluster while keys are lent or on their way home. No key may come back.
    pub(super) fn demand_flush(&mut self) {
        self.phase("the cluster is flushed");
        self.borrow_accounts();
        let mut dice = Dice::new(self.now_us);
        let pause_us = dice.pick(&[0, 50_000, 1_100_000]);
        self.run_until(self.now_us + dice.between(pause_us * 9 / 10, pause_us));
        self.insist(BORROWER, 0, &["FLUSHALL"]);
        self.demand(Cluster::missing_returns);
        let stores = self.listed().into_iter().map(|it| self.owners.store(it));
        if let Err(violation) = keyspace::check_flushed(stores) {
            self.fail(violation);
        }
    }

    fn borrow_accounts(&mut self) {
        let template = format!("INCRBY {} 0", self.plan.accounts().join(" 0; INCRBY "));
        self.insist(BORROWER, 0, &[&template]);
    }

    /// Describes a shard that has a loan, or a piece that another has not confirmed.
    pub(super) fn missing_returns(&self) -> Option<String> {
        self.listed().into_iter().find_map(|group| {
            let store = self.owners.store(group);
            let figures = store.loan_figures();
            (store.state().loans.is_in_use() || figures.unconfirmed_bytes > 0)
                .then(|| format!("group {group} has {figures:?}"))
        })
    }

    /// Judges the bank. The logs have common cuts only if no shard was lost.
    pub(super) fn judge_bank(&mut self) -> Result<(), Violation> {
        bank::check_audits(&self.records.others, self.lost_us)?;
        if self.plan.crossing_percent > 0 && !self.has_lost_shard() {
            let ledgers = Vec::from_iter(self.groups.iter().map(|it| it.world.shadow.ledger()));
            self.report.shards.cuts += bank::check_cuts(&ledgers, &self.plan.accounts())?;
        }
        Ok(())
    }

    /// Returns the history for the judge of linearizability. That leaves out the keys of a blocking command, so
    /// one of them names those that a lost shard has taken with it.
    pub(super) fn kept_history(&self) -> History {
        let mut history = self.records.modelled.clone();
        let words = history
            .operations
            .iter()
            .flat_map(|it| it.commands.concat());
        let mut lost =
            Vec::from_iter(words.filter(|it| it.starts_with(b"{") && self.owners.may_be_lost(it)));
        lost.sort_unstable();
        lost.dedup();
        let wait = |keys: &[Vec<u8>]| [&[b"BLPOP".to_vec()], keys, &[b"0".to_vec()]].concat();
        let mut commands = Vec::from_iter((!lost.is_empty()).then(|| wait(&lost)));
        if self.first != 0 {
            commands.extend([
                vec![b"SELECT".to_vec(), b"1".to_vec()],
                wait(&[b"d".to_vec()]),
            ]);
        }
        let op = history.invoke(self.now_us, 0, 1, commands);
        history.complete(self.now_us, op, Outcome::Unknown(String::new()), None);
        history
    }
}
