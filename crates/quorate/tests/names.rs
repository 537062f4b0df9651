//! A command, setting or metric of the last release may only go if the changelog names it.
//!
//! The names come from the manual's generated lists, which other tests compare with the code.
//! `fixtures/released-names.txt` has the version of the last release, and then its names.
//! At a release's commit, `QUORATE_WRITE_FIXTURES=1` writes that file again.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

fn path(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join(name)
}

fn read(name: &str) -> String {
    fs::read_to_string(path(name)).expect(name)
}

/// Returns one column of the first table behind `mark` on a page of the reference.
fn column(page: &str, mark: &str, index: usize) -> Vec<String> {
    let text = read(&format!("../../docs/reference/{page}"));
    let lines = text.split_once(mark).expect(mark).1.lines();
    let table = lines.skip_while(|it| !it.starts_with("|---")).skip(1);
    let rows = table.take_while(|it| it.starts_with('|'));
    let cell = |row: &str| row.split('|').nth(index + 1).expect("a cell").to_owned();
    rows.map(cell).collect()
}

/// Returns lines such as `setting maxmemory`.
fn present_names() -> BTreeSet<String> {
    let mut names = BTreeSet::new();
    for (kind, cells) in [
        ("command", column("commands.md", "## Supported", 1)),
        ("setting", column("settings.md", "<!-- generated", 0)),
        ("metric", column("metrics.md", "<!-- generated", 0)),
    ] {
        let words = cells.iter().flat_map(|it| it.split_whitespace());
        names.extend(words.map(|it| format!("{kind} {}", it.trim_matches('`'))));
    }
    names
}

/// Returns true if the changelog has the name as code, in a section that is newer than the release.
fn announces(changelog: &str, release: &str, name: &str) -> bool {
    let heading = format!("\n## {release} ");
    let (newer, _) = changelog.split_once(&heading).expect("the release");
    newer.contains(&format!("`{name}`"))
}

#[test]
fn the_changelog_has_each_name_of_the_last_release_that_is_gone() {
    const RELEASED: &str = "tests/fixtures/released-names.txt";
    let present = present_names();
    if std::env::var_os("QUORATE_WRITE_FIXTURES").is_some() {
        let lines = Vec::from_iter(present.iter().map(String::as_str)).join("\n");
        let text = format!("{}\n{lines}\n", env!("CARGO_PKG_VERSION"));
        fs::write(path(RELEASED), text).expect("written");
    }
    let (released, changelog) = (read(RELEASED), read("../../CHANGELOG.md"));
    let (release, lines) = released.split_once('\n').expect("a version");
    let is_unannounced = |line: &&str| {
        let (_, name) = line.split_once(' ').expect("a kind and a name");
        !present.contains(*line) && !announces(&changelog, release, name)
    };
    let unannounced = Vec::from_iter(lines.lines().filter(is_unannounced));
    assert!(
        unannounced.is_empty(),
        "name these in CHANGELOG.md, with their successors: {unannounced:?}"
    );
}

#[test]
fn only_a_whole_name_in_a_newer_section_is_announced() {
    let changelog = "# Changelog\n\n## 0.2.0 (unreleased)\n`a-b`\n\n## 0.1.0 (then)\n`c`\n";
    let found = ["a-b", "a", "c"].map(|name| announces(changelog, "0.1.0", name));
    assert_eq!(found, [true, false, false]);
}
