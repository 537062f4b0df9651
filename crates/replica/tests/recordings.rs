//! Logs of old feature levels must replay to the states that their clusters had.
//!
//! Each file in `fixtures/recordings` is named after the test whose cluster wrote it, and outlives that test.
//! Its first line has the hash of the final state, and the name of an archive's segment. That segment follows.
//! `common/recorder.rs` writes such files. Never rewrite one.

use std::fs;
use std::path::Path;

use archive::{Name, Segment};
use gateway::COMMANDS;
use group::Replay;

/// Returns true if a recording replays to its hash.
fn replays_to_its_hash(path: &Path) -> bool {
    let bytes = fs::read(path).expect("a recording");
    let end = bytes.iter().position(|it| *it == b'\n').expect("a line");
    let line = str::from_utf8(&bytes[..end]).expect("text");
    let (hash, name) = line.split_once(' ').expect("a hash and a name");
    let name = Name::parse(name).expect("a segment's name");
    let segment = Segment::decode(&name, &bytes[end + 1..]).expect("a segment");
    let mut replay = Replay::from_start(&COMMANDS);
    replay.run([segment]).is_ok() && format!("{:016x}", replay.store().state_hash()) == hash
}

#[test]
fn the_logs_of_old_levels_replay_to_their_states() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fixtures/recordings");
    let files = fs::read_dir(folder).expect("a folder");
    let mut paths = Vec::from_iter(files.map(|it| it.expect("a file").path()));
    assert!(!paths.is_empty());
    paths.retain(|path| !replays_to_its_hash(path));
    assert!(
        paths.is_empty(),
        "a rule of an old level has changed, so give the change a new level: {paths:#?}"
    );
}
