//! A replay of the archived log reaches the state that the cluster had, or says why it cannot.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::path::Path;
use std::rc::Rc;
use std::sync::Arc;

use archive::{Check, Point, Position, Segment, TimelineId};
use group::entry::batch::{BatchHeader, HEADER_LENGTH};
use group::entry::features::FeatureLevels;
use group::{
    CheckCounts, LoadedSnapshot, PeerMessage, Replay, ReplayError, ReplayStep, SnapshotLoader,
    storage,
};
use raft::{Entry, EntryId, EntryKind, LogIndex, NodeId};
use vfs::{MemVfs, StdVfs, Vfs};
use wal::Wal;

use crate::common::{Fate, Stored, World};

/// Loops for its first argument, and writes only then.
const LATE_WRITER: &str = "for i = 1, tonumber(ARGV[1]) do end return redis.call('incr', 'n')";

/// A cluster with a snapshot of its start, whose nodes hash their state after every entry.
struct Recording {
    world: World,
    first: Stored,
    checks: Rc<RefCell<BTreeMap<LogIndex, Check>>>,
}

/// The snapshot of a recording, and the log after it.
struct Archive {
    first: Stored,
    entries: Vec<Entry>,
    checks: BTreeMap<LogIndex, Check>,
}

impl Recording {
    fn new(levels: FeatureLevels) -> Recording {
        let mut world = World::of_release(levels, 3, |config| config.state_check_entries = 1);
        let checks: Rc<RefCell<BTreeMap<LogIndex, Check>>> = Rc::default();
        let noted = Rc::clone(&checks);
        world.fate = Box::new(move |_, _, message| {
            if let PeerMessage::StateHash(told) = message {
                let (index, scheme, hash) = (told.index, told.scheme, told.hash);
                let check = Check {
                    index,
                    scheme,
                    hash,
                };
                noted.borrow_mut().insert(index, check);
            }
            Fate::Arrives
        });
        world.await_ready();
        let first = snapshot(&mut world);
        Recording {
            world,
            first,
            checks,
        }
    }

    fn ask(&mut self, request: &[&str]) -> String {
        let leader = self.world.leader();
        let client = self.world.client(leader);
        self.world.show(client, request)
    }

    fn archive(&mut self) -> Archive {
        self.world.run_ms(100);
        let last = self.world.replica(1).raft().applied_index();
        let entries = read(self.world.node(1).wal(), self.first.meta.last.index, last);
        Archive {
            first: self.first.clone(),
            entries,
            checks: self.checks.borrow().clone(),
        }
    }
}

impl Archive {
    /// Cuts the log into segments of `length` entries, which begin every `stride` entries.
    fn segments(&self, length: usize, stride: usize) -> Vec<Segment> {
        let starts = (0..self.entries.len()).step_by(stride);
        let segment = |start: usize| {
            let entries = &self.entries[start..self.entries.len().min(start + length)];
            let checks = entries
                .iter()
                .filter_map(|it| self.checks.get(&it.id.index));
            Segment {
                timeline: TimelineId::default(),
                previous: match start {
                    0 => position(&self.first.load()),
                    _ => Position::of(&self.entries[start - 1]),
                },
                entries: entries.to_vec(),
                checks: checks.copied().collect(),
            }
        };
        starts.map(segment).collect()
    }

    fn replay(&self, point: Point, segments: Vec<Segment>) -> Result<Replay, ReplayError> {
        let mut replay = replica::replay(self.first.load(), point)?;
        replay.run(segments).map(|()| replay)
    }

    fn index_of(&self, kind: EntryKind) -> LogIndex {
        let found = self.entries.iter().find(|entry| entry.kind == kind);
        found.expect("an entry of this kind").id.index
    }
}

fn snapshot(world: &mut World) -> Stored {
    world.run_ms(100);
    let now = world.now;
    world.replica(1).at(now).group_mut().request_snapshot();
    world.settle();
    world.node(1).stored.clone().expect("a snapshot")
}

fn read(log: &mut Wal, after: LogIndex, last: LogIndex) -> Vec<Entry> {
    let records = log
        .read(1, after.0 + 1, last.0, usize::MAX)
        .expect("intact");
    let entries = records.into_iter().map(storage::entry);
    entries.collect::<Result<_, _>>().expect("entries")
}

fn position(state: &LoadedSnapshot) -> Position {
    Position {
        id: state.meta.last,
        time_ms: state.meta.time_ms,
    }
}

/// Asserts that a replay would write the same file as the node did.
#[track_caller]
fn assert_gives(replay: Replay, stored: &Stored) {
    let written = replay.finish().freeze();
    assert_eq!((&written.meta, &written.head), (&stored.meta, &stored.head));
    assert_eq!(
        Vec::from_iter(written.frozen.blocks().map(Result::unwrap)),
        stored.blocks
    );
}

/// Records writes of many kinds, with expiries, a waiting client, a user and a change of leader.
fn mixed() -> Recording {
    let mut recording = Recording::new(FeatureLevels::OF_THIS_RELEASE);
    let waiter = recording.world.client(2);
    recording.world.send(waiter, &[&["BLPOP", "queue", "0"]]);
    for request in [
        &["SET", "brief", "1", "PX", "30"][..],
        &["HSET", "hash", "a", "1"],
        &["ACL", "SETUSER", "anna", "on", "nopass", "+@all", "~*"],
        &["RPUSH", "queue", "a", "b"],
        &["EVAL", "return redis.call('incr', 'n')", "0"],
        &["XADD", "stream", "*", "a", "1"],
        &["PUBLISH", "channel", "message"],
        &["FLUSHALL"],
        &["SADD", "set", "a", "b", "c"],
        &["SPOP", "set"],
    ] {
        assert!(!recording.ask(request).starts_with('-'), "{request:?}");
        recording.world.run_ms(20);
    }
    let leader = recording.world.leader();
    recording.world.crash(leader);
    recording.world.start(leader);
    recording.world.await_ready();
    assert_eq!(recording.ask(&["INCR", "n"]), "1");
    recording
}

#[test]
fn every_position_and_time_gives_the_state_that_the_cluster_had() {
    let archive = mixed().archive();
    assert!(archive.entries.len() > 12, "{}", archive.entries.len());
    for (place, entry) in (1..).zip(&archive.entries) {
        let point = Point::Before(entry.id.index.next());
        let replay = archive.replay(point, archive.segments(3, 3)).expect("good");
        assert!(replay.is_at_point());
        assert_eq!(replay.position(), Position::of(entry));
        assert_eq!(replay.checks().compared, place);
        let hash = archive.checks[&entry.id.index].hash;
        assert_eq!(replay.finish().rolling_hash(), hash);

        let point = Point::TimeMs(entry.time_ms + 1);
        let replay = archive.replay(point, archive.segments(3, 3)).expect("good");
        let mut older = archive.entries.iter();
        let last = older.rfind(|it| it.time_ms <= entry.time_ms);
        assert_eq!(Some(replay.position()), last.map(Position::of));
        assert_eq!(replay.is_at_point(), last != archive.entries.last());
    }
}

#[test]
fn overlapping_segments_and_a_later_snapshot_give_the_same_file() {
    let mut recording = mixed();
    let middle = snapshot(&mut recording.world);
    recording.ask(&["APPEND", "n", "0"]);
    let last = snapshot(&mut recording.world);
    let archive = recording.archive();
    for (length, stride) in [(1, 1), (5, 2), (100, 1)] {
        for start in [&archive.first, &middle] {
            let mut replay = replica::replay(start.load(), Point::Latest).expect("good");
            replay.run(archive.segments(length, stride)).expect("good");
            assert_gives(replay, &last);
        }
    }
    let index = middle.meta.last.index;
    let refused = replica::replay(middle.load(), Point::Before(index)).err();
    assert_eq!(refused, Some(ReplayError::BeyondPoint { index }));
}

#[test]
fn a_segment_is_taken_only_when_the_previous_one_is_applied() {
    let archive = mixed().archive();
    let mut replay = replica::replay(archive.first.load(), Point::Latest).expect("good");
    for segment in archive.segments(2, 2) {
        let mut steps = std::iter::repeat_with(|| replay.advance().expect("good"));
        let step = steps.find(|step| *step != ReplayStep::Working);
        assert_eq!(step, Some(ReplayStep::NeedsSegment));
        assert_eq!(replay.position(), segment.previous);
        replay.push(segment).expect("good");
    }
}

#[test]
fn a_flipped_hash_stops_the_replay_unless_its_scheme_is_unknown() {
    let mut archive = mixed().archive();
    let index = archive.entries[5].id.index;
    let replayed = archive.checks[&index].hash;
    archive.checks.get_mut(&index).expect("a check").hash ^= 1;
    let expected = ReplayError::Differs {
        index,
        archived: replayed ^ 1,
        replayed,
    };
    let refused = archive.replay(Point::Latest, archive.segments(4, 4)).err();
    assert_eq!(refused, Some(expected));

    archive.checks.get_mut(&index).expect("a check").scheme += 1;
    let replay = archive.replay(Point::Latest, archive.segments(4, 4));
    let (compared, skipped) = (archive.entries.len() as u64 - 1, 1);
    let counts = CheckCounts { compared, skipped };
    assert_eq!(replay.expect("good").checks(), counts);
}

#[test]
fn a_hole_and_a_segment_of_another_log_are_refused() {
    let archive = mixed().archive();
    let (last, first) = (archive.entries[2].id.index, archive.entries[6].id.index);
    let mut holed = archive.segments(3, 3);
    holed.remove(1);
    let refused = archive.replay(Point::Latest, holed).err();
    assert_eq!(refused, Some(ReplayError::Hole { last, first }));

    let mut adjoining = archive.segments(3, 3);
    adjoining[1].previous.time_ms += 1;
    let mut overlapping = archive.segments(3, 2);
    overlapping[1].entries[0].id.term.0 += 1;
    for segments in [adjoining, overlapping] {
        let refused = archive.replay(Point::Latest, segments).err();
        assert_eq!(refused, Some(ReplayError::OtherLog { index: last }));
    }
}

#[test]
fn the_replay_follows_the_feature_level_and_the_members() {
    let mut recording = Recording::new(crate::floor::up_to(1));
    recording.ask(&["SET", "k", "at level 1"]);
    crate::floor::upgrade_together(&mut recording.world, &[1, 2, 3]);
    recording.world.await_ready();
    recording.world.run_ms(500);
    assert_eq!(recording.ask(&["RPUSH", "list", "a"]), "1");
    let add = ["QUORATE", "ADD-NODE", "h:8004", "LEARNER"];
    assert_eq!(recording.ask(&add), "4");
    let last = snapshot(&mut recording.world);
    assert!(last.meta.conf.learners.contains(&NodeId(4)));
    let mut archive = recording.archive();
    let replay = archive.replay(Point::Latest, archive.segments(2, 2));
    let replay = replay.expect("good");
    assert_eq!(replay.checks().compared, archive.entries.len() as u64);
    assert_gives(replay, &last);

    let index = archive.index_of(EntryKind::FeatureLevel);
    let raise = archive.entries.iter_mut().find(|it| it.id.index == index);
    raise.expect("found above").payload = vec![1, 99, 0, 0, 0].into();
    let refused = archive.replay(Point::Latest, archive.segments(2, 2));
    let refused = refused.expect_err("an unknown level").to_string();
    let expected = format!("at entry {index}, this cluster runs at feature level 99");
    assert!(refused.starts_with(&expected), "{refused}");
    let before = archive.replay(Point::Before(index), archive.segments(2, 2));
    assert_eq!(before.expect("good").finish().machine().feature_level(), 1);
}

/// Records a script that needs a verdict, and another write between the two entries.
fn with_long_script(steps: &str, is_killed: bool) -> (Archive, LogIndex) {
    let mut recording = Recording::new(FeatureLevels::OF_THIS_RELEASE);
    let world = &mut recording.world;
    let leader = world.leader();
    let [caller, writer, killer] = [(); 3].map(|()| world.client(leader));
    world.send(caller, &[&["EVAL", LATE_WRITER, "0", steps]]);
    while !world.replica(leader).is_busy() {
        world.settle_once();
    }
    let script = world.replica(leader).raft().applied_index().next();
    world.send(writer, &[&["INCRBY", "n", "10"]]);
    if is_killed {
        assert_eq!(world.show(killer, &["SCRIPT", "KILL"]), "OK");
    }
    let count = world.pipeline_rest(writer, 1)[0].as_integer();
    assert_eq!(count, Some(if is_killed { 10 } else { 11 }));
    (recording.archive(), script)
}

#[test]
fn a_long_script_gets_its_verdict_from_beyond_the_point() {
    for (steps, is_killed) in [("1e9", true), ("500000", false)] {
        let (archive, script) = with_long_script(steps, is_killed);
        let verdict = archive.index_of(EntryKind::ScriptVerdict);
        assert!(verdict > script.next(), "{script} and {verdict}");
        for last in [script, verdict] {
            let replay = archive.replay(Point::Before(last.next()), archive.segments(1, 1));
            let state = replay.expect("good").finish();
            assert_eq!(state.meta.last.index, last);
            assert_eq!(state.rolling_hash(), archive.checks[&last].hash);
            let has_counter = state.store().version(0, b"n") != 0;
            assert_eq!(has_counter, !is_killed || last > script);
        }
    }
}

#[test]
fn without_its_verdict_the_state_before_a_long_script_is_the_latest() {
    let (mut archive, index) = with_long_script("500000", false);
    let verdict = archive.index_of(EntryKind::ScriptVerdict);
    archive.entries.retain(|entry| entry.id.index < verdict);
    let refused = archive.replay(Point::Latest, archive.segments(1, 1)).err();
    assert_eq!(refused, Some(ReplayError::NoVerdict { index }));
    let before = archive.replay(Point::Before(index), archive.segments(1, 1));
    assert_eq!(before.expect("good").position().index(), index.previous());
}

/// Loads a snapshot that an earlier release wrote. Returns it with its cluster id.
fn fixture(path: &Path) -> (LoadedSnapshot, u64) {
    let vfs = StdVfs::new();
    let cluster = snapshot::identify(&vfs, path).expect("a file").cluster;
    let loaded = snapshot::load::<SnapshotLoader>(&vfs, path, (cluster, 1), &mut |_, _| true);
    (loaded.expect("a state").0, cluster)
}

/// Returns the first batch of a restarted node 1, which ends the waits of its former clients.
fn first_batch_after(last: &Entry) -> Entry {
    let mut payload = vec![0; HEADER_LENGTH];
    let header = BatchHeader {
        gateway: NodeId(1),
        incarnation: 99,
        sequence: 1,
    };
    header.write(&mut payload);
    Entry {
        id: EntryId::new(last.id.term.0, last.id.index.0 + 1),
        kind: EntryKind::Batch,
        time_ms: last.time_ms,
        payload: payload.into(),
    }
}

#[test]
fn the_snapshot_and_log_of_an_earlier_release_replay_by_their_own_level() {
    let data = Path::new(env!("CARGO_MANIFEST_DIR")).join("../quorate/tests/fixtures/data-4");
    let name = snapshot::format::finished_name(3, 1);
    let (state, cluster) = fixture(&data.join("snapshots").join(name));
    // Opening a log writes to it.
    let (vfs, folder) = (MemVfs::new(1), Path::new("/wal"));
    vfs.create_dir_all(folder).expect("a directory");
    for file in std::fs::read_dir(data.join("wal"))
        .expect("a log")
        .flatten()
    {
        let bytes = std::fs::read(file.path()).expect("a file");
        let mut copy = vfs.create(&folder.join(file.file_name())).expect("a file");
        copy.write_all_at(0, &bytes).expect("room");
    }
    let owner = wal::Identity { cluster, node: 1 };
    let options = wal::Options {
        segment_bytes: 1 << 20,
        ..wal::Options::default()
    };
    let (mut log, found) = Wal::open(Arc::new(vfs), folder, owner, options).expect("a log");
    let last = LogIndex(found.groups[&1].last.1);
    let mut entries = read(&mut log, state.meta.last.index, last);
    entries.push(first_batch_after(entries.last().expect("a log")));
    let segment = Segment {
        timeline: TimelineId::default(),
        previous: position(&state),
        entries,
        checks: Vec::new(),
    };
    let mut replay = replica::replay(state, Point::Latest).expect("good");
    replay.run([segment]).expect("good");
    let state = replay.finish();
    assert_eq!(state.meta.last.index, last.next());
    assert_eq!(state.machine().feature_level(), 4);
    // Release 0.2.0 reported these after a start on the same files.
    assert_eq!(state.store().key_count(0), 4222);
    assert_eq!(state.store().data_bytes(), 25_741_755);
}
