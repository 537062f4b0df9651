//! A leader's exchange of reports with the leaders of the other shards.
//!
//! Leaders report to each other once a second, and sooner after a change. So clients follow a failover or
//! a move without the first shard.
//!
//! A shard below [`levels::OLDEST_SERVED`] counts as silent. Only the overview shows its report, for the operator.

use std::collections::{BTreeMap, BTreeSet};

use crate::map::Claim;
use crate::message::{Addressee, Body, Figures, Message, Report};
use crate::overview::ShardView;
use crate::roster::{Shard, ShardId};
use crate::slots::SlotSet;
use crate::state::{News, Partner, Standing, State, Step, Transfer};

use super::host::Host;
use super::{POLL_US, Turn};

const REPORT_US: u64 = 1_000_000;

/// The least interval between reports to a shard that a change does not concern, and between catalogs.
const NEWS_US: u64 = 250_000;

/// The least interval between two entries that record other shards' news.
const LEARN_US: u64 = 50_000;

/// After this silence, messages for a shard go to all its nodes instead of its last leader.
pub(super) const LEADER_SILENT_US: u64 = 1_500_000;

/// The last report of a shard.
#[derive(Debug)]
pub(super) struct Heard {
    pub(super) report: Report,
    /// The part of its state that concerns this shard.
    pub(super) partner: Partner,
    /// The same, or else the part that concerns an earlier life of this shard.
    pub(super) last_partner: Partner,
    pub(super) at_us: u64,
    /// The time of the first report from this leader.
    pub(super) leads_since_us: u64,
    /// The lead of its log's time over that of this shard.
    pub(super) clock_off_ms: i64,
    /// The term and the index of an entry that it has committed. An older copy of the shard lacks it.
    pub(super) committed: Option<(u64, u64)>,
    life: u64,
    address: String,
}

impl Heard {
    pub(super) fn is_recent(&self, now_us: u64) -> bool {
        now_us.saturating_sub(self.at_us) <= ShardView::SILENT_MS_MAX * 1_000
    }

    pub(super) fn is_outdated(&self) -> bool {
        self.report.figures.level < levels::OLDEST_SERVED
    }
}

/// The last things that this leader has told a shard.
#[derive(Debug, Default)]
struct Told {
    report_us: Option<u64>,
    news: u64,
    partner: Partner,
    /// The move between the two shards.
    transfer: Option<Transfer>,
    /// The hash of the roster, and the time at which it was sent.
    catalog: Option<(u64, u64)>,
    /// The life and id of the shard's last move that has ended here, and an index at which it had.
    ended: ((u64, u64), u64),
    /// The last [`Body::Committed`], and the time at which it was sent.
    committed: Option<((u64, u64), u64)>,
}

impl Told {
    /// Withholds the end of a move until the standbys have it. The source drops its copy at that word, so a failover of
    /// both shards would lose the whole range.
    fn lasting(&mut self, host: &impl Host, mut partner: Partner) -> Partner {
        let ended = (partner.life, partner.ended_move);
        if self.ended.0 != ended {
            self.ended = (ended, host.applied());
        }
        if !host.survives_failover(self.ended.1) {
            partner.ended_move = partner.ended_move.saturating_sub(1);
        }
        partner
    }
}

#[derive(Debug, Default)]
pub(super) struct Peers {
    /// This shard is among them.
    heard: BTreeMap<ShardId, Heard>,
    told: BTreeMap<ShardId, Told>,
    /// Counts the changes of this shard's report that other shards act on.
    news: u64,
    /// The version of the state and the time at which reports were last found to be due or not.
    checked: Option<(u64, u64)>,
    /// The shards whose last reports may have news for the log.
    unlearnt: BTreeSet<ShardId>,
    learnt_us: u64,
}

impl Peers {
    /// Returns the last report of a shard's current life, unless its level is too low.
    pub(super) fn get(&self, state: &State, shard: ShardId) -> Option<&Heard> {
        self.last(state, shard).filter(|it| !it.is_outdated())
    }

    /// Returns that report at any level.
    pub(super) fn last(&self, state: &State, shard: ShardId) -> Option<&Heard> {
        let heard = self.heard.get(&shard);
        heard.filter(|heard| state.roster().is_current(shard, heard.life))
    }

    pub(super) fn report(&self, state: &State, shard: ShardId) -> Option<&Report> {
        self.get(state, shard).map(|heard| &heard.report)
    }

    /// Sends a message to the leader of a shard.
    pub(super) fn send(&self, turn: &mut Turn<'_, impl Host>, to: ShardId, body: Body) {
        let Some(shard) = turn.state.roster().get(to) else {
            return;
        };
        let heard = self.get(turn.state, to);
        let leader = heard.filter(|it| turn.now_us < it.at_us + LEADER_SILENT_US);
        let members = shard.contact.members.iter().filter(|_| leader.is_none());
        let addresses = members.map(|it| it.peer_address.as_str());
        let addresses = addresses.chain(leader.map(|it| it.address.as_str()));
        // A report names its addressee, and a catalog suits any shard.
        match matches!(body, Body::Report(..) | Body::Catalog(_)) {
            true => turn.send(addresses, body),
            false => (turn.outbox).send_sealed(turn.host, addresses, body, shard.identity),
        }
    }

    /// Takes a [`Body::Report`] of a shard in the roster.
    pub(super) fn hear(&mut self, turn: &Turn<'_, impl Host>, message: Message) {
        let Body::Report(report, addressee) = message.body else {
            return;
        };
        let from = message.sender.number;
        let known = self.last(turn.state, from);
        let is_misdirected = Some(addressee.number) != turn.state.number();
        if is_misdirected || known.is_some_and(|known| known.report.version > report.version) {
            return;
        }
        let same = known.filter(|known| known.address == message.address);
        let leads_since_us = same.map_or(turn.now_us, |it| it.leads_since_us);
        let committed = known.and_then(|it| it.committed);
        if same.is_none() {
            // A new leader knows nothing yet.
            self.repeat_to(from);
            self.told.entry(from).or_default().committed = None;
        }
        let is_about_this_life = addressee.partner.life == turn.state.life();
        let times = [report.figures.time_ms, turn.local.figures.time_ms];
        let heard = Heard {
            partner: if is_about_this_life {
                addressee.partner
            } else {
                Default::default()
            },
            last_partner: addressee.partner,
            leads_since_us,
            at_us: turn.now_us,
            clock_off_ms: times[0].wrapping_sub(times[1]).cast_signed(),
            committed,
            life: message.sender.life,
            address: message.address,
            report: *report,
        };
        self.heard.insert(from, heard);
        self.unlearnt.insert(from);
    }

    /// Takes a [`Body::Committed`] of a shard's current life. It follows a report.
    pub(super) fn hear_committed(&mut self, from: ShardId, entry: (u64, u64)) {
        if let Some(heard) = self.heard.get_mut(&from) {
            heard.committed = heard.committed.max(Some(entry));
        }
    }

    /// Makes the next report to a shard due at once.
    pub(super) fn repeat_to(&mut self, shard: ShardId) {
        self.told.entry(shard).or_default().report_us = None;
        self.checked = None;
    }

    /// Brings this shard's own report up to date, and sends it to the shards for which it is due.
    pub(super) fn tell(&mut self, turn: &mut Turn<'_, impl Host>, declined_weight: u64) {
        // Each message brings a poll, so a pass over all shards at each would cost their square.
        let is_fresh =
            |(version, at_us)| version == turn.state.version() && turn.now_us < at_us + POLL_US;
        if self.checked.is_some_and(is_fresh) {
            return;
        }
        self.checked = Some((turn.state.version(), turn.now_us));
        let (state, report) = (turn.state, own_report(turn, declined_weight));
        let Some(own) = state.number() else { return };
        let known = self.report(state, own);
        self.news += u64::from(known.is_none_or(|known| is_news(known, &report)));
        for (number, shard) in state.roster().shards() {
            if number != own && shard.identity != 0 {
                self.tell_catalog(turn, number);
                self.tell_report(turn, (number, shard), &report);
            }
        }
        let heard = Heard {
            leads_since_us: 0,
            report,
            partner: Partner::default(),
            last_partner: Partner::default(),
            at_us: turn.now_us,
            clock_off_ms: 0,
            committed: None,
            life: state.life(),
            address: turn.host.address().to_owned(),
        };
        self.heard.insert(own, heard);
    }

    fn tell_report(
        &mut self,
        turn: &mut Turn<'_, impl Host>,
        (number, shard): (ShardId, &Shard),
        report: &Report,
    ) {
        let transfer = report.transfer.filter(|it| it.partner() == number);
        let told = self.told.entry(number).or_default();
        let partner = told.lasting(turn.host, turn.state.last_partner(number, shard.life));
        let interval_us = match told.news == self.news {
            _ if (told.partner, told.transfer) != (partner, transfer) => 0,
            false if number == ShardId::FIRST => 0,
            false => NEWS_US,
            true => REPORT_US,
        };
        if told
            .report_us
            .is_some_and(|at| turn.now_us < at + interval_us)
        {
            return;
        }
        (told.report_us, told.news) = (Some(turn.now_us), self.news);
        (told.partner, told.transfer) = (partner, transfer);
        let entry = turn.host.committed();
        let has_grown = (told.committed)
            .is_none_or(|(known, at_us)| known != entry && turn.now_us >= at_us + REPORT_US);
        if has_grown {
            told.committed = Some((entry, turn.now_us));
        }
        let addressee = Addressee {
            number,
            group: (shard.contact.name, shard.contact.history),
            partner,
        };
        let body = Body::Report(Box::new(report.clone()), addressee);
        self.send(turn, number, body);
        if has_grown {
            self.send(turn, number, Body::Committed(entry));
        }
    }

    /// Sends the roster to a shard that has another one, or that may not know this shard.
    ///
    /// The first shard sends a new roster at once. The others only mend a lasting difference, because
    /// each change would otherwise cost a roster for each pair of shards.
    fn tell_catalog(&mut self, turn: &mut Turn<'_, impl Host>, number: ShardId) {
        let (hash, is_first) = (turn.state.roster_hash(), turn.state.is_first());
        let theirs = self.report(turn.state, number).map(|it| it.roster_hash);
        let told = self.told.entry(number).or_default();
        if !is_first {
            told.catalog
                .take_if(|it| it.0 != hash || theirs == Some(hash));
        }
        // A new leader first waits for the reports, which usually show equal rosters.
        let (sent_hash, at_us) = *told.catalog.get_or_insert((hash, turn.now_us));
        let interval_us = match is_first && theirs.is_some() {
            true => NEWS_US,
            false => 2 * NEWS_US,
        };
        if theirs != Some(hash) && (sent_hash != hash || turn.now_us >= at_us + interval_us) {
            told.catalog = Some((hash, turn.now_us));
            self.send(turn, number, Body::Catalog(turn.state.catalog()));
        }
    }

    /// Writes the slots and nodes of other shards to the log, so that followers and later leaders know them.
    pub(super) fn learn(&mut self, turn: &mut Turn<'_, impl Host>) {
        if self.unlearnt.is_empty() || turn.now_us < self.learnt_us + LEARN_US {
            return;
        }
        let state = turn.state;
        let news = self.unlearnt.iter().filter_map(|&owner| {
            let (shard, report) = (state.roster().get(owner)?, self.report(state, owner)?);
            let (epoch, slots) = (report.epoch, &report.slots);
            let has_moved = report.standing == Standing::Open
                && !state.map().knows(slots, Claim { epoch, owner });
            let has_changed = report.contact.version > shard.contact.version;
            (has_moved || has_changed).then(|| News {
                shard: owner,
                life: shard.life,
                epoch,
                slots: match has_moved {
                    true => slots.clone(),
                    false => SlotSet::default(),
                },
                contact: has_changed.then(|| report.contact.clone()),
            })
        });
        let news: Vec<News> = news.collect();
        self.unlearnt = news.iter().map(|it| it.shard).collect();
        if !news.is_empty() {
            self.learnt_us = turn.now_us;
            turn.propose(&Step::Learn(news));
        }
    }
}

fn own_report(turn: &Turn<'_, impl Host>, declined_weight: u64) -> Report {
    let state = turn.state;
    Report {
        version: state.version(),
        standing: state.standing(),
        roster_hash: state.roster_hash(),
        epoch: state.epoch(),
        map_epoch: state.map().epoch_max(),
        slots: state.slots().clone(),
        contact: state.contact().clone(),
        last_move: state.last_move(),
        transfer: state.transfer().copied(),
        has_notices: state.notice_count() > 0
            || (state.slots().is_empty() && turn.host.has_unsent_changes()),
        posted_to: state.posted_to(),
        declined_weight,
        figures: turn.local.figures,
    }
}

/// Returns true if two reports differ in more than sizes, times and the progress of a copy.
fn is_news(old: &Report, new: &Report) -> bool {
    let facts = |it: &Report| {
        let Figures {
            level,
            common_version,
            room_bytes,
            ..
        } = it.figures;
        (
            (it.standing, it.roster_hash, it.epoch, it.contact.version),
            (it.last_move, it.transfer.map(|it| it.departed())),
            (it.has_notices, it.posted_to, it.declined_weight),
            (level, common_version, room_bytes == 0),
        )
    };
    facts(old) != facts(new)
}
