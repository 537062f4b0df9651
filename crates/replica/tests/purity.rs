//! Scans the source for I/O, clocks, threads and unordered maps, which `replica`, `gateway`, `group`,
//! `archive`, `relay`, `shards`, `search`, `sidecar` and `backlog` must not use.

use std::path::{Path, PathBuf};

const FORBIDDEN: [&str; 10] = [
    "std::fs",
    "std::net",
    "std::thread",
    "std::time",
    "Instant",
    "SystemTime",
    "tokio",
    "HashMap",
    "HashSet",
    "unsafe ",
];

#[test]
fn source_names_nothing_outside_the_replica() {
    let crates = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let folders = [
        "replica/src",
        "gateway/src",
        "group/src",
        "archive/src",
        "relay/src",
        "shards/src",
        "search/src",
        "sidecar/src",
        "backlog/src",
    ];
    let files = folders.map(|folder| sources(&crates.join(folder))).concat();
    assert!(files.len() > 30, "{files:?}");
    for path in files {
        let source = std::fs::read_to_string(&path).expect("readable source");
        for (number, line) in (1..).zip(source.lines()) {
            for word in FORBIDDEN {
                assert!(
                    !line.contains(word),
                    "{}:{number} names {word}",
                    path.display()
                );
            }
        }
    }
}

fn sources(folder: &Path) -> Vec<PathBuf> {
    let mut files = Vec::new();
    for entry in std::fs::read_dir(folder).expect("the source is there") {
        let path = entry.expect("a readable folder").path();
        match path.is_dir() {
            true => files.extend(sources(&path)),
            false => files.push(path),
        }
    }
    files
}
