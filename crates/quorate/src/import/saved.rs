//! Imports from a backup of Quorate, or from a point in its archive.
//!
//! A first pass checks all data and counts the selected keys, so damage changes nothing. A thread then
//! exports those keys in the RDB format into a pipe, and they take the path of an RDB file's keys.

use std::{
    io::{BufReader, PipeReader, PipeWriter, Write},
    ops::ControlFlow,
    thread,
    time::Instant,
};

use kv::{
    Frozen,
    export::{Contents, Export, Survey},
};
use rdb::reader::{Item, Reader};

use super::{
    definitions,
    files::{Stopped, import_key},
    progress_line,
    selection::Selection,
    target::Target,
};
use crate::{
    archived::{PointArguments, position_text},
    failure::Failure,
    progress::{Progress, reading},
    saved::{Saved, Snapshots, mention_lone_shard},
};

/// The keys of a source. Those of a backup are read block by block, so they need little memory.
enum Keys {
    Unread(Snapshots),
    InMemory(Frozen),
}

/// Sends the selected keys to the cluster, and returns the time of the first key.
pub(super) fn import(
    saved: Saved,
    point: &PointArguments,
    selection: &Selection,
    target: &mut Target,
) -> Result<Instant, Failure> {
    target.disconnect();
    target.tally.expects_feeds = true;
    let (keys, survey) = survey(saved, point, selection).map_err(nothing_imported)?;
    mention_lone_shard(&survey);
    let counts = survey.key_counts();
    target.prepare(&counts.keys().copied().map(u32::from).collect())?;
    let pipe = std::io::pipe();
    let (output, input) =
        pipe.map_err(|error| Failure::running(format!("cannot create a pipe: {error}")))?;
    let started = Instant::now();
    let (sent, exported) = thread::scope(|scope| {
        let exporter = scope.spawn(|| export(keys, &survey, input));
        let sent = send_keys(output, counts.values().sum(), target, started);
        (sent, exporter.join().expect("a panic ends the process"))
    });
    match (sent, exported) {
        (Err(Stopped::Sent(failure)), _) => return Err(failure),
        (_, Err(Failure::Running(line) | Failure::Usage(line))) => return Err(partly(line)),
        (_, Err(failure)) => return Err(failure),
        (Err(Stopped::Read(error)), Ok(())) => return Err(partly(error)),
        (Ok(()), Ok(())) => target.flush()?,
    }
    let libraries: Vec<Vec<u8>> = survey.libraries().map(Vec::from).collect();
    definitions::send_libraries(target, &libraries)?;
    Ok(started)
}

/// Reads the whole source once.
fn survey(
    saved: Saved,
    point: &PointArguments,
    selection: &Selection,
) -> Result<(Keys, Survey), Failure> {
    let contents = Contents {
        has_libraries: selection.is_everything(),
        ..Contents::ALL
    };
    let begin = |time_ms| Survey::new(contents, time_ms).matching(selection.patterns().to_vec());
    let snapshots = match saved {
        Saved::Archive(archive) => {
            let (_, replayed) = archive.state_at(point)?;
            eprintln!("note: the state is of {}", position_text(replayed.position));
            let frozen = replayed.state.freeze().frozen;
            let mut survey = begin(replayed.position.time_ms);
            survey.begin_part(None);
            survey.add_frozen(&frozen);
            return Ok((Keys::InMemory(frozen), survey));
        }
        Saved::Backup(backup) => Snapshots::of_backup(backup),
        Saved::Set(set) => Snapshots::of_set(&set, point.shard())?,
    };
    let mut survey = begin(snapshots.meta()?.time_ms);
    snapshots.survey(&mut survey, &mut reading("checking"))?;
    if let Some(state) = survey.lone_shard() {
        point.check_shard(state.number())?;
    }
    Ok((Keys::Unread(snapshots), survey))
}

/// Writes the keys into the pipe, until its reader has gone.
fn export(keys: Keys, survey: &Survey, mut pipe: PipeWriter) -> Result<(), Failure> {
    let mut sink = |piece: &[u8]| match pipe.write_all(piece) {
        Ok(()) => ControlFlow::Continue(()),
        Err(_) => ControlFlow::Break(()),
    };
    let mut export = Export::for_import(survey, &mut sink);
    // After a break, the reader has its own failure to report.
    match keys {
        Keys::Unread(snapshots) => snapshots.export(&mut export, &mut |_, _| true)?,
        Keys::InMemory(frozen) => {
            export.begin_part();
            let _ = export.add_frozen(frozen);
        }
    }
    let _ = export.finish();
    Ok(())
}

/// Sends the keys that come out of the pipe.
fn send_keys(
    pipe: PipeReader,
    key_count: u64,
    target: &mut Target,
    started: Instant,
) -> Result<(), Stopped> {
    let mut reader = Reader::new(BufReader::new(pipe), None)?;
    let mut progress = Progress::new();
    while let Some(item) = reader.next_item()? {
        if let Item::Key(key) = item {
            import_key(&mut reader, &key, target)?;
            progress.show(|| progress_line(target, Some(key_count), started));
        }
    }
    Ok(())
}

/// Adds to a failure that it has changed nothing.
pub(super) fn nothing_imported(failure: Failure) -> Failure {
    match failure {
        Failure::Usage(line) | Failure::Running(line) => {
            Failure::usage(format!("{line}; nothing was imported"))
        }
        other => other,
    }
}

fn partly(reason: impl std::fmt::Display) -> Failure {
    Failure::running(format!(
        "cannot read the source again: {reason}; the imported keys remain, so repeat the import with \
         --replace or --keep"
    ))
}
