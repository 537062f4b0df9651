//! Many shards, each reduced to one log, one agent and one counter for each slot.
//!
//! The model checks at every step that no slot has two owners, and at every write that no earlier one is lost.

#![allow(unreachable_pub, reason = "nothing of a test is public")]

use std::collections::{BTreeMap, VecDeque};

use shards::common::{Ledger, Records, Stored};
use shards::loans::{self, Pair, Piece};
use shards::{
    Agent, Chunk, Contact, Digest, Effect, Facts, Figures, Host, Limits, Local, Member, Output,
    Record, Request, Route, SLOT_COUNT, ShardId, SlotRange, SlotSize, Space, Standing, State,
    Status, Step,
};

const TICK_US: u64 = 10_000;

/// The counter of each slot that has one. It stands for as many bytes.
pub type Counters = BTreeMap<u16, u64>;

/// The part of a shard that a backup holds.
#[derive(Clone, Default)]
pub struct Disk {
    pub state: State,
    pub keys: Counters,
    transit: Counters,
    records: BTreeMap<&'static str, Vec<u8>>,
}

pub struct Group {
    pub disk: Disk,
    pub is_down: bool,
    /// False while it replays its log.
    pub is_current: bool,
    pub clock_off_ms: u64,
    pub room_bytes: u64,
    /// The size of its other databases.
    pub fixed_bytes: u64,
    pub level: u32,
    pub term: u64,
    pub time_ms: u64,
    address: String,
    /// Steps on their way through the log.
    log: VecDeque<Vec<u8>>,
}

impl Host for Group {
    /// The counters that were sent, and the next slot of the round.
    type Copy = (Counters, u16);

    fn state(&self) -> &State {
        &self.disk.state
    }

    fn common(&self) -> &impl Stored {
        self
    }

    fn local(&self) -> Local {
        let figures = Figures {
            time_ms: self.time_ms,
            key_count: self.disk.keys.len() as u64,
            bytes: self.disk.keys.values().sum::<u64>() + self.fixed_bytes,
            room_bytes: self.room_bytes,
            level: self.level,
            level_max: self.level,
            common_version: 1,
        };
        let leads_in = self.is_current.then_some(self.term);
        Local {
            leads_in,
            is_current: self.is_current,
            figures,
            fixed_bytes: self.fixed_bytes,
        }
    }

    fn address(&self) -> &str {
        &self.address
    }

    fn contact(&self) -> Contact {
        let member = Member {
            id: 1,
            peer_address: self.address.clone(),
            client_address: format!("client {}", self.address),
            direct_address: format!("direct {}", self.address),
            is_down: false,
        };
        Contact {
            members: vec![member],
            ..Contact::default()
        }
    }

    fn log_delay_ms(&self) -> u64 {
        0
    }

    fn has_whole_log(&self) -> bool {
        false
    }

    fn applied(&self) -> u64 {
        0
    }

    fn survives_failover(&self, _index: u64) -> bool {
        true
    }

    fn is_displaced(&self) -> bool {
        false
    }

    fn committed(&self) -> (u64, u64) {
        (0, 0)
    }

    fn lacks_entry(&self, _entry: (u64, u64)) -> bool {
        false
    }

    fn disk_room_bytes(&self) -> u64 {
        0
    }

    fn space(&self) -> Space {
        let figures = self.local().figures;
        Space {
            limit_bytes: None,
            evicts: false,
            key_bytes: figures.bytes,
            evictable_bytes: 0,
            other_bytes: 0,
            memory_room_bytes: figures.room_bytes,
        }
    }

    fn feeds(&self) -> Vec<u8> {
        Vec::new()
    }

    fn has_unsent_changes(&self) -> bool {
        false
    }

    fn has_lent(&self, _range: SlotRange) -> bool {
        false
    }

    fn measure(&self, slot: u16, _: u64) -> SlotSize {
        let bytes = self.disk.keys.get(&slot).copied();
        SlotSize {
            key_count: bytes.is_some().into(),
            bytes: bytes.unwrap_or(0),
            is_pinned: false,
        }
    }

    fn next_chunk(&self, (sent, next): &mut Self::Copy, range: SlotRange, _: usize) -> Chunk {
        let departed = self.disk.state.transfer().and_then(|it| it.departed());
        let keys = departed.map_or(&self.disk.keys, |_| &self.disk.transit);
        let keys = keys.range(range.first().max(*next)..);
        let mut changes = keys.filter(|(slot, value)| sent.get(slot) != Some(value));
        let Some((&slot, &value)) = changes.next().filter(|(slot, _)| range.contains(**slot))
        else {
            *next = 0;
            let (bytes, end) = (Vec::new(), Some(digest(sent)));
            return Chunk { bytes, end };
        };
        sent.insert(slot, value);
        *next = slot + 1;
        let bytes = [&slot.to_le_bytes()[..], &value.to_le_bytes()].concat();
        Chunk { bytes, end: None }
    }
}

/// All groups have the same common state from the start.
impl Stored for Group {
    fn records(&self) -> Records {
        Records::default()
    }

    fn ledger(&self) -> Ledger {
        Ledger::default()
    }

    fn copied_bytes(&self, _: u64) -> u64 {
        0
    }
}

/// The loans of a shard that never lends.
struct NoLoans;

impl loans::Stored for NoLoans {
    fn has_begun(&self) -> bool {
        true
    }

    fn peers(&self) -> Vec<ShardId> {
        Vec::new()
    }

    fn pair(&self, _: ShardId) -> Option<&Pair> {
        None
    }

    fn pieces(&self, _: ShardId, _: u64) -> Box<dyn Iterator<Item = Piece> + '_> {
        Box::new(std::iter::empty())
    }

    fn oldest(&self, _: ShardId) -> Option<u64> {
        None
    }

    fn is_reconciling(&self, _: ShardId) -> bool {
        false
    }

    fn is_congested(&self, _: ShardId) -> bool {
        false
    }

    fn idle_keys(&self, _: &[ShardId], _: u64, _: usize) -> Vec<Vec<u8>> {
        Vec::new()
    }

    fn return_count(&self) -> u64 {
        0
    }
}

fn digest(keys: &Counters) -> Digest {
    let hashes = keys
        .iter()
        .map(|(slot, value)| (u64::from(*slot) + 1) * value);
    Digest {
        key_count: keys.len() as u64,
        hash: hashes.sum(),
    }
}

impl Disk {
    /// Returns the disk of a group that is restored from this one.
    pub fn restored(&self) -> Disk {
        let mut disk = self.clone();
        disk.state.close(levels::NEWEST);
        disk.store();
        disk
    }

    fn store(&mut self) {
        let changes = self.state.take_changes().into_iter();
        self.records
            .extend(changes.map(|(record, bytes)| (record.name(), bytes)));
    }

    fn apply(&mut self, step: &[u8], time_ms: u64) -> Effect {
        let facts = Facts {
            time_ms,
            has_keys: !self.keys.is_empty(),
            transit: digest(&self.transit),
        };
        let effect = self
            .state
            .apply(levels::NEWEST, Step::decode(step).expect("a step"), &facts);
        self.store();
        match &effect {
            Effect::None | Effect::Found | Effect::Notice(_) => {}
            Effect::Discard | Effect::Retire => self.transit.clear(),
            Effect::Patch(bytes) => {
                let (slot, value) = bytes.split_first_chunk().expect("a slot");
                let value = u64::from_le_bytes(value.try_into().expect("a counter"));
                self.transit.insert(u16::from_le_bytes(*slot), value);
            }
            Effect::Depart(range) => {
                self.transit = self.keys.clone();
                self.transit.retain(|slot, _| range.contains(*slot));
                self.keys.retain(|slot, _| !range.contains(*slot));
            }
            Effect::Open(_) => self.keys.append(&mut self.transit),
            Effect::Grant { lost, reclaimed } => {
                self.transit.retain(|slot, _| reclaimed.contains(*slot));
                self.keys.retain(|slot, _| !lost.contains(*slot));
                self.keys.append(&mut self.transit);
            }
        }
        assert!(self.state.incoming().is_none_or(|it| !it.is_spoiled));
        effect
    }
}

/// The chances of faults, in a thousand.
#[derive(Clone, Copy, Default)]
pub struct Faults {
    /// Of each message, to be lost, to come twice, and to be late.
    pub message: u64,
    /// Of each group in each tick, to change its leader.
    pub leader: u64,
}

pub struct Model {
    pub groups: Vec<Group>,
    agents: Vec<Agent<(Counters, u16)>>,
    pub faults: Faults,
    /// The time that each message travels. If it is not 0, half of them have a copy that arrives at once.
    pub detour_us: u64,
    /// The value that each counter must have.
    pub truth: Counters,
    /// The notices that have taken effect.
    pub notices: Vec<Vec<u8>>,
    pub opened_count: u64,
    pub message_count: u64,
    /// The messages by the time of their arrival, and their number.
    network: BTreeMap<(u64, u64), (usize, Vec<u8>)>,
    answer: Option<Result<ShardId, String>>,
    now_us: u64,
    random: u64,
}

impl Model {
    /// Makes an unsharded cluster, which is group 0.
    pub fn new(seed: u64, keys: Counters) -> Model {
        let mut model = Model {
            groups: Vec::new(),
            agents: Vec::new(),
            faults: Faults::default(),
            detour_us: 0,
            truth: keys.clone(),
            notices: Vec::new(),
            opened_count: 0,
            message_count: 0,
            network: BTreeMap::new(),
            answer: None,
            now_us: TICK_US,
            random: seed,
        };
        let disk = Disk::default();
        model.start(Disk { keys, ..disk });
        model
    }

    /// Returns a random number below `count` (SplitMix64).
    pub fn draw(&mut self, count: u64) -> u64 {
        self.random = self.random.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.random ^ self.random >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ mixed >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
        (mixed ^ mixed >> 31) % count
    }

    /// Starts a group, and returns its index. That is also its address.
    pub fn start(&mut self, disk: Disk) -> usize {
        let index = self.groups.len();
        self.groups.push(Group {
            disk,
            is_down: false,
            is_current: true,
            clock_off_ms: 0,
            room_bytes: u64::MAX,
            fixed_bytes: 0,
            address: index.to_string(),
            level: levels::OLDEST_SERVED,
            term: 1,
            time_ms: 0,
            log: VecDeque::new(),
        });
        let limits = Limits {
            range_keys: 6,
            last_round_bytes: 20,
            ..Limits::default()
        };
        let shard_of = (index > 0).then(|| "0".to_owned());
        let agent = Agent::new(self.draw(u64::MAX), shard_of, limits);
        self.agents.push(agent);
        index
    }

    /// Sends a request to a group, and repeats it while its outcome is uncertain.
    pub fn request(&mut self, group: usize, request: &Request) -> Result<ShardId, String> {
        loop {
            let token = self.draw(u64::MAX) + 1;
            self.agents[group].request(token, request.clone(), self.now_us);
            self.run_until("an answer", |model| model.answer.is_some());
            match self.answer.take().expect("an answer") {
                Err(text) if text.starts_with("UNCERTAIN") => {}
                answer => return answer,
            }
        }
    }

    /// Starts a group, and enrols it at group 0.
    pub fn add(&mut self) -> ShardId {
        let address = self.start(Disk::default()).to_string();
        let request = Request::Add {
            address,
            replaces: None,
            accepts_loss: false,
        };
        self.request(0, &request).expect("it is enrolled")
    }

    pub fn overview(&self, group: usize) -> Option<&shards::Overview> {
        self.agents[group].overview(self.now_us)
    }

    pub fn open_groups(&self) -> impl Iterator<Item = &Group> {
        let groups = self.groups.iter();
        groups.filter(|it| !it.is_down && it.disk.state.standing() == Standing::Open)
    }

    /// Runs until nothing moves, and checks that every slot has one owner, whom all shards know.
    pub fn rest(&mut self) {
        self.run_until("the shards rest", |model| {
            let mut open = model.open_groups().map(|group| &group.disk.state);
            let Some(first) = open.find(|state| state.is_first()) else {
                return false;
            };
            let (roster, ranges) = (first.roster(), first.map().ranges());
            model.now_us % (25 * TICK_US) == 0
                && roster.shards().all(|(_, it)| it.status == Status::Active)
                && model.open_groups().count() == roster.shards().count()
                && model.open_groups().all(|group| {
                    let state = &group.disk.state;
                    let overview = model.overview(group.address.parse().expect("an index"));
                    overview.is_some_and(|it| {
                        it.is_resting && it.shards.len() == roster.shards().count()
                    }) && (state.transfer(), state.notice_count()) == (None, 0)
                        && state.map().ranges() == ranges
                })
        });
        let (mut slot_count, mut keys) = (0, Counters::new());
        for Group { disk, .. } in self.open_groups() {
            let number = disk.state.number().expect("it has one");
            assert_eq!(disk.state.map().slots_of(number), *disk.state.slots());
            assert!(disk.keys.keys().all(|it| disk.state.slots().contains(*it)));
            assert_eq!(disk.transit, Counters::new());
            let read = |record: Record| disk.records.get(record.name()).cloned();
            assert_eq!(State::load(read), disk.state);
            slot_count += disk.state.slots().count();
            keys.extend(&disk.keys);
        }
        assert_eq!((slot_count, &keys), (SLOT_COUNT, &self.truth));
    }

    /// Increments a counter, if a running group serves its slot.
    pub fn write(&mut self, slot: u16) {
        let mut groups = self.groups.iter_mut().filter(|it| !it.is_down);
        // A new group is unsharded for a moment, and its node refuses requests.
        let serves = |it: &&mut Group| {
            let state = &it.disk.state;
            state.route(slot) == Route::Here && (state.is_sharded() || it.address == "0")
        };
        if let Some(group) = groups.find(serves) {
            let (value, truth) = (group.disk.keys.entry(slot), self.truth.entry(slot));
            let (value, truth) = (value.or_default(), truth.or_default());
            assert_eq!(value, truth, "slot {slot}");
            (*value, *truth) = (*value + 1, *truth + 1);
        }
    }

    pub fn keep_for_owner(&mut self, group: usize, slot: u16, bytes: Vec<u8>) {
        let disk = &mut self.groups[group].disk;
        disk.state.keep_for_owner(slot, bytes);
        disk.store();
    }

    pub fn run_until(&mut self, what: &str, mut done: impl FnMut(&mut Model) -> bool) {
        for _ in 0..30_000 {
            if done(self) {
                return;
            }
            self.tick();
        }
        let states = self
            .groups
            .iter()
            .map(|it| format!("{:?}\n", it.disk.state));
        panic!(
            "five minutes passed, and not: {what}\n{}",
            states.collect::<String>()
        );
    }

    pub fn run_ms(&mut self, ms: u64) {
        (0..ms * 1_000 / TICK_US).for_each(|_| self.tick());
    }

    pub fn tick(&mut self) {
        self.now_us += TICK_US;
        for group in &mut self.groups {
            group.time_ms = self.now_us / 1_000 + group.clock_off_ms;
        }
        while let Some(first) = self.network.first_entry()
            && first.key().0 <= self.now_us
        {
            let (to, bytes) = first.remove();
            if !self.groups[to].is_down {
                self.agents[to].receive(&self.groups[to], &bytes, self.now_us);
            }
        }
        for index in 0..self.groups.len() {
            if !self.groups[index].is_down {
                self.turn(index);
            }
        }
    }

    fn turn(&mut self, index: usize) {
        if self.draw(1_000) < self.faults.leader {
            // The old leader's steps are lost, or reach the log under the new one.
            let kept_count = self.draw(4) as usize;
            self.groups[index].term += 1;
            self.groups[index].log.truncate(kept_count);
        } else {
            while let Some(step) = self.groups[index].log.pop_front() {
                self.apply(index, &step);
            }
        }
        self.agents[index].poll(&self.groups[index], self.now_us);
        // A replacement opens only after each home has said which of its loans are lost.
        if !self.groups[index].disk.state.roster().is_settled() {
            self.agents[index].poll_loans(&self.groups[index], &NoLoans, self.now_us);
        }
        for output in self.agents[index].take_outputs() {
            match output {
                Output::Send { address, bytes } => {
                    self.send(address.parse().expect("an index"), bytes)
                }
                Output::Step(step) => self.groups[index].log.push_back(step),
                Output::Answer { result, .. } => self.answer = Some(result),
                other => panic!("{other:?}"),
            }
        }
    }

    fn apply(&mut self, index: usize, step: &[u8]) {
        let group = &mut self.groups[index];
        match group.disk.apply(step, group.time_ms) {
            Effect::Notice(bytes) => self.notices.push(bytes),
            Effect::Open(_) | Effect::Grant { .. } => {
                self.opened_count += 1;
                let own = &self.groups[index].disk.state;
                for other in self.open_groups().map(|group| &group.disk.state) {
                    let is_rival = other.cluster() == own.cluster() && !std::ptr::eq(own, other);
                    let shared = own.slots().within(other.slots());
                    assert!(!is_rival || shared.is_empty(), "two shards serve {shared}");
                }
            }
            _ => {}
        }
    }

    fn send(&mut self, to: usize, bytes: Vec<u8>) {
        let [is_lost, is_doubled] = [(); 2].map(|()| self.draw(1_000) < self.faults.message);
        if self.detour_us > 0 && self.draw(2) == 0 {
            self.message_count += 1;
            self.network
                .insert((self.now_us, self.message_count), (to, bytes.clone()));
        }
        for _ in u8::from(is_lost)..1 + u8::from(is_doubled) {
            let is_late = self.draw(1_000) < self.faults.message;
            let due_us = self.now_us + self.detour_us + self.draw(3_000_000) * u64::from(is_late);
            self.message_count += 1;
            self.network
                .insert((due_us, self.message_count), (to, bytes.clone()));
        }
    }
}

/// Returns counters of this size in evenly spread slots.
pub fn spread(count: u16, bytes: u64) -> Counters {
    (0..count)
        .map(|at| (at * (SLOT_COUNT / count), bytes))
        .collect()
}
