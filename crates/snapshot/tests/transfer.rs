//! Tests the choice of file for a follower, and the follower's answer.

use crate::common::{CLUSTER, GROUP, blocks_of, directory, write};
use snapshot::{
    Answer, CheckedFiles, Directory, Found, NoTransfer, Receiver, SnapshotError, Source,
    TransferSource,
};
use vfs::{Fault, MemVfs, OperationKind};

fn choose(
    directory: &Directory,
    checked: &CheckedFiles,
    least: u64,
) -> Result<TransferSource, NoTransfer> {
    TransferSource::choose(directory, checked, least, &mut |_, _| true)
}

/// Leaves a partly received file in a directory.
fn begin(disk: &MemVfs, to: &Directory, file: &Found) {
    let source = Source::open(disk, file).unwrap();
    let (mut receiver, _) = Receiver::begin(to, file.id()).unwrap();
    receiver.chunk(0, &source.read(0, 100).unwrap()).unwrap();
}

#[test]
fn the_newest_file_is_sent_if_the_log_goes_on_behind_it() {
    let disk = MemVfs::new(1);
    let from = directory(&disk, "/from");
    let checked = CheckedFiles::default();
    let nothing = choose(&from, &checked, 0);
    assert!(matches!(nothing, Err(NoTransfer::Lost(None))));
    write(&from, 5, &blocks_of(5));
    let newest = write(&from, 9, &blocks_of(9));
    let mut source = choose(&from, &checked, 9).unwrap();
    assert_eq!(source.begin(), newest.id());
    let too_old = choose(&from, &checked, 10);
    assert!(matches!(too_old, Err(NoTransfer::Lost(None))));
}

#[test]
fn a_file_is_checked_before_it_is_sent_for_the_first_time_and_after_a_failure() {
    let disk = MemVfs::new(1);
    let from = directory(&disk, "/from");
    let file = write(&from, 9, &blocks_of(9));
    let checked = CheckedFiles::default();
    let source = choose(&from, &checked, 0).unwrap();
    disk.flip_bit(&file.path, file.bytes / 2, 3).unwrap();
    assert!(choose(&from, &checked, 0).is_ok(), "it is known to be good");
    source.failed();
    let lost = choose(&from, &checked, 0);
    let Err(NoTransfer::Lost(Some(SnapshotError::Damaged { .. }))) = lost else {
        panic!("{:?}", lost.err());
    };
    assert!(from.list().unwrap().is_empty(), "it is set aside");
}

#[test]
fn a_file_that_cannot_be_read_keeps_its_name_and_is_not_sent() {
    let disk = MemVfs::new(1);
    let from = directory(&disk, "/from");
    write(&from, 9, &blocks_of(9));
    disk.inject(OperationKind::Read, 1, Fault::Io);
    let lost = choose(&from, &CheckedFiles::default(), 0);
    assert!(matches!(
        lost,
        Err(NoTransfer::Lost(Some(SnapshotError::Io { .. })))
    ));
    assert_eq!(from.list().unwrap().len(), 1);
}

#[test]
fn a_transfer_goes_on_with_the_file_that_was_begun() {
    let disk = MemVfs::new(1);
    let (from, to) = (directory(&disk, "/from"), directory(&disk, "/to"));
    let begun = write(&from, 9, &blocks_of(9));
    begin(&disk, &to, &begun);
    let newest = write(&from, 12, &blocks_of(12));

    let checked = CheckedFiles::default();
    let mut source = choose(&from, &checked, 9).unwrap();
    let offered = source.begin();
    assert_eq!(offered, newest.id());
    let answer = to.answer_offer(offered, 0, true).unwrap();
    assert_eq!(answer, Answer::HasPart(begun.id()));
    assert!(source.resume_with(begun.id(), &mut |_, _| true).unwrap());
    assert_eq!(source.file().id(), begun.id());
    let answer = to.answer_offer(begun.id(), 0, false).unwrap();
    assert_eq!(answer, Answer::Take);
    // The next connection begins with the newest file again.
    assert_eq!(source.begin(), newest.id());
}

#[test]
fn a_file_that_is_of_no_use_to_the_sender_is_not_gone_on_with() {
    let disk = MemVfs::new(1);
    let from = directory(&disk, "/from");
    let begun = write(&from, 9, &blocks_of(9));
    let newest = write(&from, 12, &blocks_of(12));
    let checked = CheckedFiles::default();
    let go_on = |least, part| {
        let mut source = choose(&from, &checked, least).unwrap();
        source.begin();
        let goes_on = source.resume_with(part, &mut |_, _| true);
        (goes_on.unwrap(), source.file().id().index)
    };
    assert_eq!(go_on(9, begun.id()), (true, 9));
    // Its log begins later, or it is another file with the same name, or the file is gone.
    assert_eq!(go_on(10, begun.id()), (false, 12));
    let mut other = begun.id();
    other.checksum ^= 1;
    assert_eq!(go_on(9, other), (false, 12));
    crate::common::remove_older_than(&from, newest.meta.index).unwrap();
    assert_eq!(go_on(9, begun.id()), (false, 12));
}

#[test]
fn an_offer_is_answered_by_what_the_node_has() {
    let disk = MemVfs::new(1);
    let (from, to) = (directory(&disk, "/from"), directory(&disk, "/to"));
    let begun = write(&from, 9, &blocks_of(9));
    let newest = write(&from, 12, &blocks_of(12)).id();
    let answer = |applied, may_name_part| to.answer_offer(newest, applied, may_name_part).unwrap();
    assert_eq!(answer(11, true), Answer::Take);
    assert_eq!(answer(12, true), Answer::Unwanted);
    begin(&disk, &to, &begun);
    assert_eq!(to.partial(CLUSTER, GROUP).unwrap(), Some(begun.id()));
    assert_eq!(answer(8, true), Answer::HasPart(begun.id()));
    assert_eq!(answer(8, false), Answer::Take);
    assert_eq!(answer(9, true), Answer::Take, "the part is of no use");
}
