//! Uploaders that share a made-up log, and a map as their store.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;

use archive::{
    Catalog, Check, Config, Done, Job, Kind, Name, Object, Origin, Position, Request, Role,
    SEGMENTS_IN_FLIGHT_MAX, Segment, Span, State, Status, Uploader, View,
};
use bytes::Bytes;
use raft::{Entry, EntryId, EntryKind, LogIndex, NodeId};

pub(super) const TICK_MS: u64 = 10;
pub(super) const ENTRY_BYTES: usize = 100;
const PAGE_OBJECTS: usize = 20;
const START_MS: u64 = 1_700_000_000_000;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Mode {
    #[default]
    Works,
    Absent,
    /// Requests take effect, and report a failure.
    LosesAnswers,
    /// Only listings work.
    ReadOnly,
    NeverDeletes,
}

#[derive(Default)]
pub(super) struct Store {
    pub(super) objects: BTreeMap<String, (Name, Bytes)>,
    pub(super) mode: Mode,
    pub(super) latency_ms: u64,
    pub(super) snapshot_latency_ms: u64,
    /// The further time that a whole listing takes.
    pub(super) listing_latency_ms: u64,
    pub(super) requests: u64,
    /// Counts the pages of all searches for the tail.
    pub(super) tail_pages: u64,
}

pub(super) struct Node {
    pub(super) uploader: Uploader,
    pub(super) role: Role,
    /// The end of the log of a node that is cut off.
    pub(super) cut_off_at: Option<LogIndex>,
    pub(super) base: LogIndex,
    pub(super) snapshot: Option<Position>,
    /// Counts the snapshots that the uploader has asked for.
    pub(super) snapshots_asked: u64,
    pub(super) snapshots_fail: bool,
    /// Requests with the time of their answers.
    pub(super) open: Vec<(u64, Request)>,
}

/// Three nodes, of which the first leads.
pub(super) struct Cluster {
    pub(super) store: Rc<RefCell<Store>>,
    pub(super) nodes: Vec<Node>,
    pub(super) log: Vec<Entry>,
    pub(super) term: u64,
    pub(super) now_ms: u64,
    config: Config,
}

impl Store {
    pub(super) fn catalog(&self) -> Catalog {
        let objects = self.objects.values();
        objects.map(|(name, bytes)| object(*name, bytes)).collect()
    }

    fn carry_out(&mut self, job: Job) -> Result<Done, String> {
        self.requests += 1;
        let done = match (job, self.mode) {
            (_, Mode::Absent) => return Err("the store is absent".to_owned()),
            (Job::List(listing), _) if listing.is_of_tail() => {
                Done::Listed(listing.survey(&listing.tail(|after| self.page(after))?))
            }
            (Job::List(listing), _) => Done::Listed(listing.survey(&self.catalog())),
            (_, Mode::ReadOnly) | (Job::Delete(_), Mode::NeverDeletes) => {
                return Err("access\ndenied".to_owned());
            }
            (Job::PutSegment(segment), _) => self.put(segment.encode()),
            (Job::PutSnapshot { timeline, last }, _) => {
                let name = Name {
                    timeline,
                    kind: Kind::Snapshot,
                    last,
                    checksum: 7,
                };
                self.put((name, Bytes::from(vec![0; 1000])))
            }
            (Job::Delete(names), _) => {
                for name in names {
                    self.objects.remove(&name.to_string());
                }
                Done::Deleted
            }
        };
        match self.mode {
            Mode::LosesAnswers => Err("the answer is lost".to_owned()),
            _ => Ok(done),
        }
    }

    fn page(&mut self, after: &str) -> Result<(Vec<String>, bool), String> {
        self.tail_pages += 1;
        let mut paths = self.objects.keys().filter(|path| path.as_str() > after);
        let page = paths.by_ref().take(PAGE_OBJECTS).cloned().collect();
        Ok((page, paths.next().is_some()))
    }

    fn put(&mut self, (name, bytes): (Name, Bytes)) -> Done {
        let stored = object(name, &bytes);
        self.objects.insert(name.to_string(), (name, bytes));
        Done::Stored(stored)
    }
}

fn object(name: Name, bytes: &[u8]) -> Object {
    let bytes = bytes.len() as u64;
    Object { name, bytes }
}

impl Cluster {
    pub(super) fn new(config: Config, store: Rc<RefCell<Store>>) -> Cluster {
        let node = |id| Node {
            uploader: Uploader::new(config, NodeId(id), id, 0),
            role: Role::Follower,
            cut_off_at: None,
            base: LogIndex(0),
            snapshot: None,
            snapshots_asked: 0,
            snapshots_fail: false,
            open: Vec::new(),
        };
        let mut cluster = Cluster {
            store,
            nodes: (0..3).map(node).collect(),
            log: Vec::new(),
            term: 0,
            now_ms: 0,
            config,
        };
        cluster.elect(0);
        cluster
    }

    /// Returns a cluster whose archive has a snapshot and a segment.
    pub(super) fn running(config: Config) -> Cluster {
        let mut cluster = Cluster::new(config, Rc::default());
        cluster.catch_up();
        cluster.write(3);
        cluster.catch_up();
        cluster
    }

    pub(super) fn set_mode(&mut self, mode: Mode) {
        self.store.borrow_mut().mode = mode;
    }

    /// Elects a node. Those that are cut off do not notice.
    pub(super) fn elect(&mut self, leader: usize) {
        for node in self.nodes.iter_mut().filter(|it| it.cut_off_at.is_none()) {
            node.role = Role::Follower;
        }
        self.nodes[leader].role = Role::Leader;
        self.term += 1;
        self.write(1);
    }

    /// Restarts all nodes, and elects the first.
    pub(super) fn restart(&mut self) {
        for (id, node) in (0..).zip(&mut self.nodes) {
            node.uploader = Uploader::new(self.config, NodeId(id), self.now_ms + id, self.now_ms);
            node.open.clear();
        }
        self.elect(0);
    }

    pub(super) fn write(&mut self, count: usize) {
        for _ in 0..count {
            self.log.push(Entry {
                id: EntryId::new(self.term, self.log.len() as u64 + 1),
                kind: EntryKind::Batch,
                time_ms: self.time_ms(),
                payload: Bytes::from(vec![self.now_ms as u8; ENTRY_BYTES]),
            });
        }
    }

    /// Takes a snapshot on a node, and drops its whole log.
    pub(super) fn compact(&mut self, at: usize) {
        let last = self.last();
        (self.nodes[at].snapshot, self.nodes[at].base) = (Some(last), last.index());
    }

    pub(super) fn run_ms(&mut self, ms: u64) {
        self.write_for_ms(ms, 0);
    }

    pub(super) fn write_for_ms(&mut self, ms: u64, entries_per_tick: usize) {
        for _ in 0..ms / TICK_MS {
            self.now_ms += TICK_MS;
            self.write(entries_per_tick);
            for at in 0..self.nodes.len() {
                self.turn(at);
            }
        }
    }

    /// Runs until the leader reports no lag, and checks that it is right.
    pub(super) fn catch_up(&mut self) {
        let deadline_ms = self.now_ms + 120_000;
        let leads = |node: &Node| node.role == Role::Leader && node.cut_off_at.is_none();
        let leader = self.nodes.iter().position(leads).expect("a leader");
        loop {
            self.run_ms(TICK_MS);
            let status = self.status(leader);
            if status.state == State::Running && status.lag_ms == 0 {
                let span = *status.spans.last().expect("a span");
                assert_eq!(span.to, self.last());
                return self.assert_restorable(span);
            }
            assert!(self.now_ms < deadline_ms, "{status:?}");
        }
    }

    pub(super) fn status(&self, at: usize) -> Status {
        self.nodes[at].uploader.status(&self.view(at), 0)
    }

    pub(super) fn spans(&self) -> Vec<Span> {
        self.store.borrow().catalog().spans()
    }

    pub(super) fn requests(&self) -> u64 {
        self.store.borrow().requests
    }

    pub(super) fn last(&self) -> Position {
        Position::of(self.log.last().expect("an entry"))
    }

    pub(super) fn time_ms(&self) -> u64 {
        START_MS + self.now_ms
    }

    pub(super) fn view(&self, at: usize) -> View {
        let node = &self.nodes[at];
        let applied = node.cut_off_at.unwrap_or(self.last().index());
        View {
            now_ms: self.now_ms,
            log_time_ms: Some(self.time_ms()),
            origin: Origin::default(),
            role: node.role,
            base: node.base,
            applied,
            applied_time_ms: self.entry(applied).time_ms,
            check: Some(Check {
                index: applied,
                scheme: 1,
                hash: !applied.0,
            }),
            durable: applied,
            last: applied,
            written_bytes: applied.0 * ENTRY_BYTES as u64,
            snapshot: node.snapshot,
            can_take_snapshot: true,
        }
    }

    fn entry(&self, index: LogIndex) -> &Entry {
        &self.log[index.0 as usize - 1]
    }

    /// Checks that the store has the span's snapshot, and exactly this cluster's entries after it.
    fn assert_restorable(&self, span: Span) {
        let store = self.store.borrow();
        let catalog = store.catalog();
        let timeline = catalog.timeline(span.timeline).expect("the timeline");
        let mut snapshots = timeline.snapshots().iter();
        assert!(snapshots.any(|it| it.name.last == span.from));
        let mut reached = span.from;
        for Object { name, .. } in timeline.log_after(span.from) {
            let bytes = &store.objects[&name.to_string()].1;
            let segment = Segment::decode(name, bytes).expect("a segment");
            let previous = segment.previous;
            assert_eq!(previous, Position::of(self.entry(previous.index())));
            assert!(
                segment
                    .entries
                    .iter()
                    .all(|it| it == self.entry(it.id.index))
            );
            assert!(segment.checks.iter().all(|it| it.hash == !it.index.0));
            reached = segment.last();
        }
        assert_eq!(reached, span.to);
    }

    fn turn(&mut self, at: usize) {
        let (now_ms, view) = (self.now_ms, self.view(at));
        let node = &mut self.nodes[at];
        let due = node.open.extract_if(.., |(due_ms, _)| *due_ms <= now_ms);
        // The newest request is answered first.
        for (_, Request { id, job }) in due.collect::<Vec<_>>().into_iter().rev() {
            let result = self.store.borrow_mut().carry_out(job);
            node.uploader.done(&view, id, result);
        }
        while self.poll(at) {}
    }

    /// Returns true if the node has read entries, and so needs another poll.
    fn poll(&mut self, at: usize) -> bool {
        let view = self.view(at);
        let needs = self.nodes[at].uploader.poll(&view);
        let is_connected = self.nodes[at].cut_off_at.is_none();
        if needs.entry && is_connected {
            self.write(1);
        }
        if needs.snapshot {
            let last = Position::of(self.entry(view.applied));
            let node = &mut self.nodes[at];
            node.snapshots_asked += 1;
            node.snapshot = (!node.snapshots_fail).then_some(last);
        }
        if let Some(report) = needs.report
            && is_connected
        {
            for node in self.nodes.iter_mut().filter(|it| it.role == Role::Follower) {
                (node.uploader).on_report(self.now_ms, NodeId(at as u64), &report);
            }
        }
        let (mut requests, mut reads) = (Vec::new(), Vec::new());
        let (node, store) = (&mut self.nodes[at], self.store.borrow());
        node.uploader.take_requests(&mut requests, &mut reads);
        for request in requests {
            let latency_ms = match request.job {
                Job::PutSnapshot { .. } => store.snapshot_latency_ms,
                Job::List(listing) if !listing.is_of_tail() => {
                    store.latency_ms + store.listing_latency_ms
                }
                _ => store.latency_ms,
            };
            node.open.push((self.now_ms + latency_ms, request));
        }
        assert!(node.open.len() <= SEGMENTS_IN_FLIGHT_MAX + 4);
        for read in &reads {
            assert!(node.base < read.first && read.last <= view.durable);
            let entries = self.log[read.first.0 as usize - 1..read.last.0 as usize].iter();
            let entries = entries.take((read.bytes_max / ENTRY_BYTES).max(1));
            (node.uploader).entries_read(read.request, entries.cloned().collect());
        }
        !reads.is_empty()
    }
}
