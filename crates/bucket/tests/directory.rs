//! Partial files, empty folders and errors of a directory.

use std::{
    fs::{self, File},
    io::Write,
    path::{Path, PathBuf},
    time::{Duration, SystemTime},
};

use bucket::{Bucket, ErrorKind, Retries};

use crate::{assert_error, paths};

fn open(directory: &Path) -> Bucket {
    Bucket::open_with(&directory.to_owned().into(), Retries::Few, []).unwrap()
}

fn entries(directory: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(directory).unwrap();
    entries.map(|entry| entry.unwrap().path()).collect()
}

#[test]
fn a_write_removes_the_partial_files_of_dead_writers_only() {
    let directory = tempfile::tempdir().unwrap();
    let (bucket, partials) = (open(directory.path()), directory.path().join(".partial"));
    let mut slow = bucket.writer("slow", 0).unwrap();
    slow.write_all(b"slow").unwrap();
    let (dead, recent) = (partials.join("1.partial"), partials.join("2.partial"));
    fs::write(&dead, "dead").unwrap();
    for path in entries(&partials) {
        let long_ago = SystemTime::now() - Duration::from_secs(600);
        File::open(path).unwrap().set_modified(long_ago).unwrap();
    }
    fs::write(&recent, "of another machine").unwrap();

    drop(bucket.writer("dropped", 0).unwrap());
    slow.finish().unwrap();
    assert_eq!(entries(&partials), [recent]);
    assert_eq!(paths(&bucket, ""), ["slow"]);
}

#[test]
fn deleting_removes_empty_folders_but_not_the_directory() {
    let directory = tempfile::tempdir().unwrap();
    let bucket = open(directory.path());
    bucket.put("a/b/c", "x").unwrap();
    bucket.delete(&["a/b/c"]).unwrap();
    let partials = directory.path().join(".partial");
    assert_eq!(entries(directory.path()), [partials]);
}

#[test]
fn reading_creates_no_directory() {
    let directory = tempfile::tempdir().unwrap();
    let bucket = open(&directory.path().join("absent"));
    assert_eq!(paths(&bucket, ""), [""; 0]);
    assert_error(bucket.get("a", 1), ErrorKind::NotFound, &["absent/a"]);
    assert!(entries(directory.path()).is_empty());
}

#[test]
fn a_file_is_no_address() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let (bucket, advice) = (open(file.path()), ["name a directory"]);
    assert_error(bucket.put("a", "x"), ErrorKind::Settings, &advice);
    let mut listing = bucket.list("");
    assert_error(listing.next().unwrap(), ErrorKind::Settings, &advice);
    assert!(listing.next().is_none());
}

#[test]
fn a_listing_passes_a_looping_link_and_unwanted_folders() {
    let directory = tempfile::tempdir().unwrap();
    let bucket = open(directory.path());
    for path in ["a-1/x", "a-2/x", "b/x"] {
        bucket.put(path, "x").unwrap();
    }
    std::os::unix::fs::symlink("a-loop", directory.path().join("a-loop")).unwrap();
    let listing = bucket.list_matching("a-", |folder| folder != "a-2");
    assert_eq!(
        Vec::from_iter(listing.map(|it| it.unwrap().path)),
        ["a-1/x"]
    );
    let page = |after| bucket.page_after("b", after).unwrap();
    assert_eq!(
        (page("b/w"), page("b/x")),
        ((vec!["b/x".to_owned()], false), (vec![], false))
    );
}
