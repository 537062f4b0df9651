use std::path::Path;

use bytes::Bytes;
use mio::{Poll, Token};
use vfs::MemVfs;
use wal::{Identity, Options, Record};

use super::*;

const SEGMENT_BYTES: u64 = 128 << 10;
const ENTRY_BYTES: usize = 60 << 10;

fn open(vfs: &MemVfs) -> Log {
    let identity = Identity {
        cluster: 1,
        node: 1,
    };
    let options = Options {
        segment_bytes: SEGMENT_BYTES,
        ..Options::default()
    };
    let opened = Wal::open(Arc::new(vfs.clone()), Path::new("/wal"), identity, options);
    Log {
        wal: opened.expect("a log").0,
        // These disks are smaller than the ballast.
        vfs: GuardedVfs::new(Arc::new(MemVfs::new(1)), Path::new("/"), |_| ()),
        dir: "/wal".into(),
        group: GroupId(1),
        scrub_bytes_per_second: 0,
    }
}

fn start(vfs: &MemVfs) -> (Poll, Disk) {
    let poll = Poll::new().expect("an event queue");
    let waker = Waker::new(poll.registry(), Token(0)).expect("a waker");
    let metrics = DiskMetrics::new();
    let disk = Disk::start(open(vfs), Arc::new(waker), OnFailure::Report, metrics);
    (poll, disk.expect("a thread"))
}

fn entry(index: u64) -> Record {
    Record::entry(1, 1, index, 0, 0, Bytes::from(vec![7; ENTRY_BYTES]))
}

fn write(id: u64, record: Record) -> Write {
    Write {
        id: WriteId(id),
        records: vec![record],
        sync: true,
    }
}

/// Waits for a matching completion.
fn wait_for(disk: &mut Disk, is_it: impl Fn(&Completion) -> bool) {
    let mut done = Vec::new();
    while !done.iter().any(&is_it) {
        done.clear();
        disk.completions(&mut done);
        thread::yield_now();
    }
}

#[test]
fn a_write_wakes_only_a_reactor_that_awaits_it() {
    let wakes = |awaits_writes, completion| {
        let (mut poll, mut disk) = start(&MemVfs::new(1));
        assert!(disk.before_sleep(awaits_writes));
        disk.shared.complete(completion);
        let mut events = mio::Events::with_capacity(1);
        poll.poll(&mut events, Some(Duration::ZERO))
            .expect("a poll");
        assert!(!disk.before_sleep(true), "the completion is kept");
        !events.is_empty()
    };
    assert!(wakes(true, Completion::Persisted(WriteId(1))));
    assert!(!wakes(false, Completion::Persisted(WriteId(1))));
    assert!(wakes(false, Completion::Space { is_low: true }));
}

#[test]
fn a_start_on_a_full_disk_says_so_before_anything_else() {
    let vfs = MemVfs::new(1);
    drop(open(&vfs));
    vfs.set_capacity(Some(0));
    let (_poll, mut disk) = start(&vfs);
    let mut done = Vec::new();
    disk.completions(&mut done);
    assert!(matches!(
        done[..],
        [Completion::Room(_), Completion::Space { is_low: true }, ..]
    ));
}

#[test]
fn votes_and_bases_are_written_on_a_full_disk_and_the_base_frees_it() {
    let vfs = MemVfs::new(1);
    vfs.set_capacity(Some(3 * SEGMENT_BYTES));
    // Append as many entries as fit, as if they had been in flight when the disk filled.
    let mut log = open(&vfs);
    let mut last = 0;
    while log.wal.append(&[entry(last + 1)]).is_ok() {
        last += 1;
    }
    log.wal.sync().expect("a good disk");
    drop(log);
    vfs.set_capacity(Some(vfs.used_bytes() + (24 << 10)));

    let (_poll, mut disk) = start(&vfs);
    wait_for(&mut disk, |done| {
        matches!(done, Completion::Space { is_low: true })
    });
    let vote = Record::state(1, Bytes::from(vec![1; 100]));
    let base = Record::base(1, 1, last, 0);
    for (id, record) in [(1, vote.clone()), (2, vote), (3, base)] {
        disk.submit(&mut vec![write(id, record)], &mut Vec::new());
        wait_for(
            &mut disk,
            |done| matches!(done, Completion::Persisted(write) if write.0 == id),
        );
    }
    wait_for(&mut disk, |done| {
        matches!(done, Completion::Space { is_low: false })
    });
    disk.submit(&mut vec![write(4, entry(last + 1))], &mut Vec::new());
    wait_for(&mut disk, |done| {
        matches!(done, Completion::Persisted(WriteId(4)))
    });
}

#[test]
fn a_read_for_the_archive_is_always_answered() {
    let vfs = MemVfs::new(1);
    let (_poll, mut disk) = start(&vfs);
    let writes = (1..=5).map(|index| write(index, entry(index)));
    let base = write(6, Record::base(1, 1, 1, 0));
    disk.submit(&mut writes.chain([base]).collect(), &mut Vec::new());
    wait_for(&mut disk, |done| {
        matches!(done, Completion::Persisted(WriteId(6)))
    });
    let mut read = |first| {
        let read = ReadEntries {
            request: ReadRequestId(u64::MAX),
            first: raft::LogIndex(first),
            last: raft::LogIndex(5),
            bytes_max: 3 * ENTRY_BYTES,
        };
        disk.submit(&mut Vec::new(), &mut vec![read]);
        harness::poll("an answer", || {
            let mut done = Vec::new();
            disk.completions(&mut done);
            done.into_iter().find_map(|done| match done {
                Completion::EntriesRead(_, entries) => {
                    Some(Vec::from_iter(entries.iter().map(|it| it.id.index.0)))
                }
                Completion::Failed(failure) => panic!("{failure}"),
                _ => None,
            })
        })
    };
    assert_eq!(read(2), [2, 3, 4]);
    assert_eq!(read(1), [0; 0], "the log has dropped it");
    let second = Path::new("/wal").join(wal::format::segment_name(2));
    vfs.flip_bit(&second, 1000, 0).expect("flipped");
    assert_eq!(read(2), [2]);
    assert_eq!(read(3), [0; 0], "it is damaged");
}
