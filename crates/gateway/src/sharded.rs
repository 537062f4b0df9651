//! This node's part in a cluster of shards.
//!
//! | module | job |
//! |---|---|
//! | this one | the [`Agent`], which deals with the other shards, and its view of the group |
//! | `links` | passes the messages between shards to their receivers |
//! | `relaying` | the relay for this node's clients, and the endpoint for those of all nodes |
//! | `broadcast` | exchanges published messages |
//! | `all_shards/` | asks all shards for the counts of INFO and for one copy of their keys |
//!
//! `dispatch/sharded/` decides which requests come here, and `turn/sharded/` gives these parts their turn.

pub(crate) mod all_shards;
mod broadcast;
mod links;
mod relaying;

use std::collections::{BTreeMap, VecDeque};

use group::{Config, Group, Now};
use kv::RangeCopy;
use shards::common::{Change, Stored};
use shards::feeds::Stored as _;
use shards::{Agent, Chunk, Contact, Figures, Host, Local, Member, Request, SlotRange, SlotSize};

use crate::client::ClientId;
use crate::connection::Multi;
use crate::connection::account::Account;
use crate::connection::blocked::Sequel;
use crate::recorder::Recorder;

use self::all_shards::{AllShards, MarkRequest};
use self::relaying::Relaying;

/// The state of that part. A node without shards has only an idle agent, by which it can become a shard.
#[derive(Debug)]
pub struct Sharded {
    pub agent: Agent<RangeCopy>,
    /// Messages of other shards. The agent takes them between two entries.
    inbox: VecDeque<Vec<u8>>,
    inbox_bytes: usize,
    /// Messages to other shards, each with a peer address.
    pub(crate) links: Vec<(String, Vec<u8>)>,
    /// The clients that wait for the agent's answer, by token.
    pub(crate) askers: BTreeMap<u64, ClientId>,
    last_token: u64,
    /// The store's activity of feeds at the last poll, and its stamp of loans.
    feed_activity: u64,
    loan_stamp: u64,
    /// The reason why this node must stop, if it must.
    pub fatal: Option<String>,
    pub(crate) all_shards: AllShards,
    pub(crate) relaying: Option<Box<Relaying>>,
    /// The replies and events that this replica keeps for the relays of all shards.
    pub(crate) reports: relay::Reports,
    pub(crate) recorder: Recorder,
    /// The relayed transactions whose session commands have yet to run, each with the reply of its shard.
    pub(crate) relayed_execs: Vec<(ClientId, Box<Multi>, Vec<u8>)>,
    /// The sequels that have yet to begin, each with the reply of the relay.
    pub(crate) sequels: Vec<(ClientId, Sequel, Vec<u8>)>,
    /// True if the node has a direct port, or is meant to be part of a new shard.
    pub(crate) is_expected: bool,
    /// The version of the shard's state at which requests were held, until they are woken.
    pub(crate) held_at_version: Option<u64>,
}

impl Sharded {
    pub(crate) fn inbox_bytes(&self) -> usize {
        self.inbox_bytes
    }

    pub(crate) fn new(config: &Config, applied: u64) -> Self {
        let mut random = raft::Random::new(config.seed ^ config.cluster.0.rotate_left(32));
        let mut limits = config.shard_limits;
        limits.piece_bytes = limits.piece_bytes.min(config.entry_bytes_max / 2);
        let mut agent = Agent::new(random.next_u64(), config.shard_of.clone(), limits);
        let terms = agent.terms_mut();
        terms.entry_bytes_max = config.entry_bytes_max as u64;
        terms.protection = config.protection;
        terms.archive = config.archive.map(|it| shards::ArchiveTerms {
            keep_ms: it.keep_ms.unwrap_or(u64::MAX),
            lag_ms: it.lag_ms,
        });
        Sharded {
            agent,
            inbox: VecDeque::new(),
            inbox_bytes: 0,
            links: Vec::new(),
            askers: BTreeMap::new(),
            // A late answer to an earlier process must not match.
            last_token: random.next_u64() >> 1,
            feed_activity: 0,
            loan_stamp: 0,
            fatal: None,
            all_shards: AllShards::default(),
            relaying: None,
            reports: relay::Reports::new(applied),
            recorder: Recorder::default(),
            relayed_execs: Vec::new(),
            sequels: Vec::new(),
            is_expected: config.shard_of.is_some() || !config.direct_addr.is_empty(),
            held_at_version: None,
        }
    }

    /// Returns the relay and its endpoint, and starts them if needed.
    pub(crate) fn relaying(&mut self, config: &Config) -> &mut Relaying {
        self.relaying.get_or_insert_with(|| Relaying::new(config))
    }

    /// Keeps the reports of an entry that is fully applied.
    #[inline]
    pub(crate) fn keep_reports(&mut self, store: &kv::Store, account: &mut Account) {
        if self.reports.has_open() {
            (self.reports).end_entry(store.applied(), store.time_ms(), account.kept_bytes_max());
            account.report_bytes = self.reports.counted_bytes();
        }
    }

    /// Forgets the reports, because a snapshot has skipped some.
    pub(crate) fn forget_reports(&mut self, applied: u64) {
        self.reports = relay::Reports::new(applied);
        self.recorder = Recorder::default();
    }

    /// Returns the next change that a question of another shard has left for the group.
    #[inline]
    pub fn next_mark_request(&mut self) -> Option<MarkRequest> {
        self.all_shards.sources.requests.pop_front()
    }

    /// Takes the result of [`MarkRequest::Step`].
    pub fn mark_stepped(&mut self, id: u64, name: Option<raft::LogIndex>) {
        self.all_shards.sources.stepped(id, name);
    }

    /// Takes the result of [`MarkRequest::Take`].
    pub fn mark_taken(&mut self, id: u64, frozen: Option<kv::Frozen>) {
        self.all_shards.sources.taken(id, frozen);
    }

    /// Takes the newest bulletin of each shard that has sent one since the last call.
    pub fn take_bulletins(&mut self) -> BTreeMap<shards::ShardId, String> {
        std::mem::take(&mut self.all_shards.bulletins)
    }

    /// Returns true if a stopping node must stay for a relayed request, of its own clients or of others'.
    pub fn is_relaying(&self) -> bool {
        let relaying = self.relaying.as_ref();
        relaying.is_some_and(|it| it.relay.is_busy() || !it.endpoint.is_drained())
    }

    /// Returns true if the relay or a question can go on without new input.
    #[inline]
    pub(crate) fn has_work(&self) -> bool {
        self.all_shards.has_work() || self.relaying.as_ref().is_some_and(|it| it.relay.has_work())
    }

    pub(crate) fn request(
        &mut self,
        client: ClientId,
        request: Request,
        is_anonymous: bool,
        now_us: u64,
    ) {
        self.last_token += 1;
        self.askers.insert(self.last_token, client);
        match is_anonymous {
            true => self
                .agent
                .request_anonymously(self.last_token, request, now_us),
            false => self.agent.request(self.last_token, request, now_us),
        }
    }

    /// Returns the change's token.
    pub(crate) fn change(
        &mut self,
        client: ClientId,
        change: Change,
        (now_us, timeout_us): (u64, u64),
    ) -> u64 {
        self.last_token += 1;
        self.askers.insert(self.last_token, client);
        self.agent
            .change(self.last_token, change, now_us, timeout_us);
        self.last_token
    }

    #[inline]
    pub(crate) fn is_idle(&self, group: &Group, now_us: u64) -> bool {
        self.inbox.is_empty()
            && self.feed_activity == group.store().state().feeds.activity()
            && self.loan_stamp == group.store().state().loans.stamp()
            && !self.is_shipment_due(group)
            && self.agent.is_idle(group.store().shards(), now_us)
    }

    /// Returns true if lent keys have waited for the log's time, and that has come.
    fn is_shipment_due(&self, group: &Group) -> bool {
        let awaited_ms = self.agent.awaited_time_ms();
        awaited_ms.is_some_and(|it| group.log_clock().time_ms() >= Some(it))
    }

    /// On a leader, returns the last index for which WAIT may count standbys. Other shards' standbys may lack its loans.
    pub(crate) fn lasting_index(&self, group: &Group) -> raft::LogIndex {
        let raft = group.raft();
        if !group.store().shards().is_sharded() || raft.standbys().is_empty() || !raft.is_leader() {
            return raft::LogIndex(u64::MAX);
        }
        let index = self.agent.lasting_index(group.store(), raft.term().0);
        // A later entry may take a loan.
        group.consensus().applied.min(raft::LogIndex(index))
    }

    /// Gives the agent its messages and its turn. Returns its entries about merged feeds.
    pub(crate) fn poll(&mut self, group: &Group, now_us: u64) -> Vec<Vec<u8>> {
        let host = GroupHost(group);
        self.inbox_bytes = 0;
        for bytes in self.inbox.drain(..) {
            self.agent.receive(&host, &bytes, now_us);
        }
        self.agent.poll(&host, now_us);
        self.feed_activity = group.store().state().feeds.activity();
        let (feeds, bytes_max) = (group.store().state(), group.config().entry_bytes_max / 2);
        self.agent.poll_feeds(&host, feeds, bytes_max, now_us)
    }

    /// Follows [`Sharded::poll`]. Returns the agent's entries about loans.
    pub(crate) fn poll_loans(&mut self, group: &Group, now_us: u64) -> Vec<Vec<u8>> {
        self.loan_stamp = group.store().state().loans.stamp();
        self.agent
            .poll_loans(&GroupHost(group), group.store(), now_us)
    }
}

struct GroupHost<'a>(&'a Group);

impl Host for GroupHost<'_> {
    type Copy = RangeCopy;

    fn state(&self) -> &shards::State {
        self.0.store().shards()
    }

    fn log_delay_ms(&self) -> u64 {
        self.0.request_delay_us() / 1_000
    }

    /// A recovery closes a shard with one batch of gateway 0, and adds a second if it undoes writes. A restore
    /// forgets all gateways.
    fn has_whole_log(&self) -> bool {
        let closing = self.0.machine().last_batch(raft::NodeId(0));
        closing.is_some_and(|it| it.sequence == 1) && self.0.last_fork().is_none()
    }

    fn applied(&self) -> u64 {
        self.0.store().applied()
    }

    fn survives_failover(&self, index: u64) -> bool {
        self.0.survives_failover(index)
    }

    fn is_displaced(&self) -> bool {
        is_displaced(self.0)
    }

    fn committed(&self) -> (u64, u64) {
        let entry = self.0.raft().committed();
        (entry.term.0, entry.index.0)
    }

    fn lacks_entry(&self, (term, index): (u64, u64)) -> bool {
        let raft = self.0.raft();
        index > raft.base().index.0 && !raft.contains(raft::EntryId::new(term, index))
    }

    fn local(&self) -> Local {
        let (group, store, raft) = (self.0, self.0.store(), self.0.raft());
        let (key_count, bytes) = store.client_data();
        let time_ms = group.log_clock().time_ms();
        let present = group
            .members()
            .iter()
            .filter(|(id, it)| it.connected || !group.is_standby(**id));
        let levels = present.map(|(_, it)| it.feature_level);
        let own_address = group.config().members.get(&group.config().node);
        let is_listed = own_address.is_none_or(|it| it == self.address());
        Local {
            leads_in: (raft.is_leader() && raft.has_applied_current_term()).then(|| raft.term().0),
            is_current: group.is_current() && raft.has_applied_current_term() && is_listed,
            fixed_bytes: store.fixed_bytes(),
            figures: Figures {
                time_ms: time_ms.map_or(0, |time_ms| time_ms.max(store.time_ms())),
                key_count,
                bytes,
                room_bytes: match group.has_full_disk() {
                    true => 0,
                    false => store.room_for_slots(),
                },
                level: group.machine().feature_level(),
                level_max: levels.min().unwrap_or(0),
                common_version: store.state().common_version(),
            },
        }
    }

    fn common(&self) -> &impl Stored {
        self.0.store()
    }

    fn address(&self) -> &str {
        own_address(self.0)
    }

    fn contact(&self) -> Contact {
        let members = self.0.listed_members().map(|(id, member)| Member {
            id: id.0,
            peer_address: peer_address(member).to_owned(),
            client_address: member.client_addr.clone(),
            direct_address: member.direct_addr.clone(),
            // While the leader cannot serve, no member is a better choice than another.
            is_down: !member.connected
                || member.stopping.is_some()
                || (self.0.is_ready() && !self.0.serves(*id)),
        });
        Contact {
            version: 0,
            name: self.0.config().cluster.0,
            history: self.0.machine().history(),
            leader: self.0.last_leader().map_or(0, |leader| leader.0),
            members: members.collect(),
        }
    }

    fn disk_room_bytes(&self) -> u64 {
        self.0.store().disk_room_for_slots()
    }

    fn space(&self) -> shards::Space {
        self.0.store().space_for_slots()
    }

    fn measure(&self, slot: u16, bytes_max: u64) -> SlotSize {
        self.0.store().measure_slot(slot, bytes_max)
    }

    fn feeds(&self) -> Vec<u8> {
        self.0.store().encode_feeds()
    }

    fn has_unsent_changes(&self) -> bool {
        let (feeds, loans) = (self.0.store().state(), self.0.store().loan_figures());
        (feeds.progress().outboxes.keys()).any(|feed| !feeds.numbers(*feed).is_empty())
            || loans.key_count + loans.unconfirmed_bytes > 0
    }

    fn has_lent(&self, range: SlotRange) -> bool {
        self.0.store().state().loans.lends_any(&range.into())
    }

    fn next_chunk(&self, copy: &mut RangeCopy, range: SlotRange, bytes_max: usize) -> Chunk {
        self.0.store().next_chunk(copy, range, bytes_max)
    }
}

/// Describes this node to its relay.
pub(crate) fn place(group: &Group, now: Now) -> relay::Place<'_> {
    relay::Place {
        state: group.store().shards(),
        address: own_address(group),
        now_us: now.mono_us,
        timeout_us: group.config().request_timeout_ms * 1_000,
    }
}

/// See [`Host::is_displaced`].
fn is_displaced(group: &Group) -> bool {
    let (state, config, mut has_left) = (group.store().shards(), group.config(), false);
    for recorded in state.contact().members.iter().filter(|_| state.is_member()) {
        let id = raft::NodeId(recorded.id);
        let Some(member) = group.members().get(&id) else {
            continue;
        };
        // The log gets this node's own new address only after an election.
        let own = config.members.get(&id).filter(|_| id == config.node);
        match own.map_or(peer_address(member), String::as_str) == recorded.peer_address {
            true if member.connected => return false,
            true => {}
            false => has_left = true,
        }
    }
    has_left
}

/// A new node takes clients before its log lists it, and other shards must be able to answer it.
fn own_address(group: &Group) -> &str {
    let config = group.config();
    let listed = group.members().get(&config.node).map(peer_address);
    let initial = || config.members.get(&config.node).map(String::as_str);
    listed.or_else(initial).unwrap_or_default()
}

/// A member that has moved announces its address before the log has it.
fn peer_address(member: &group::Member) -> &str {
    match member.announced_addr.is_empty() {
        true => &member.peer_addr,
        false => &member.announced_addr,
    }
}

#[cfg(test)]
mod tests {
    use kv::{CommandId, ShardRule};

    use crate::commands::COMMANDS;

    /// The command numbers of release 295166c. A row among them that has neither keys nor a rule runs
    /// in the client's own shard. Never add a number here.
    const RELEASED: &str = "100-124 200-233 300-326 400-480 499-514 600-604 700-731 750-760 770-771 \
        780-787 790-791 794-794 800-822 900-921 1000-1027 1100-1116 1200-1231 1240-1242 1300-1324 \
        1400-1406 1500-1504 1600-1609 1700-1714 1800-1826 1850-1854 1870-1876";

    #[test]
    fn a_new_row_without_keys_says_how_shards_treat_it() {
        let number = |text: &str| text.parse::<u16>().expect("a number");
        let ranges = RELEASED.split(' ').filter_map(|it| it.split_once('-'));
        let released = Vec::from_iter(ranges.flat_map(|it| number(it.0)..=number(it.1)));
        for id in 0..CommandId::LIMIT {
            let Some(spec) = COMMANDS.by_id(CommandId(id)) else {
                assert!(!released.contains(&id), "a new row could take number {id}");
                continue;
            };
            let is_container = !spec.subcommands.is_empty() && spec.session.is_none();
            let has_rule = !spec.key_specs.is_empty() || spec.shard_rule != ShardRule::Keys;
            assert!(
                has_rule || is_container || released.contains(&id),
                "{} has no keys, so its row needs .shards(ShardRule::...)",
                spec.full_name()
            );
        }
    }
}
