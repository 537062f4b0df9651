//! Imports from files: an RDB file, an append-only file, or an append-only directory.
//!
//! All three are an optional *base* in the RDB format, followed by commands. The files are read to
//! their end and the commands are replayed before the first key is sent. So a damaged file changes
//! nothing, and the cluster receives only final values, which may safely arrive twice.

mod commands;
mod layout;
mod member_times;
mod replay;

use std::{collections::BTreeSet, io::BufRead, path::Path, time::Instant};

use rdb::{
    Completeness, Element, SearchIndex,
    reader::{Item, KEY_METADATA, Key, MEMBER_EXPIRY, MODULE_DATA, RdbError, Reader},
};

use self::{
    commands::Commands,
    layout::{Layout, Part},
    member_times::MemberTimes,
    replay::{Replay, Touched},
};
pub(super) use self::{layout::has_manifest, member_times::FieldTimes};
use super::{
    definitions, indexes, progress_line, selection::Selection, tally::Tally, target::Target,
    upload::Upload, valkey_bloom,
};
use crate::{
    failure::Failure,
    progress::{Progress, grouped},
};

/// The files of one import, after a first pass has verified them.
pub(super) struct Files {
    layout: Layout,
    /// True if the first part begins in the RDB format.
    has_base: bool,
    /// The release of the Redis that has written the base, or an empty text.
    release: String,
    /// The bytes of whole commands and transactions, for each part.
    commands: Vec<std::ops::Range<u64>>,
    touched: Touched,
    selection: Selection,
    /// The selected keys of the base, and their databases.
    base_key_count: u64,
    base_databases: BTreeSet<u32>,
    base_indexes: Vec<SearchIndex>,
    member_times: MemberTimes,
    /// Descriptions of the base's auxiliary fields that the import does not use.
    ignored: Vec<String>,
    /// True if the base holds a filter of valkey-bloom.
    has_valkey_filters: bool,
    /// A description of the incomplete end of the last part.
    cut_tail: Option<String>,
    /// True if the file belongs to an append-only directory that is not there.
    is_fragment: bool,
}

/// A failure that ends the reading of a base.
pub(super) enum Stopped {
    Read(RdbError),
    Sent(Failure),
}

impl From<RdbError> for Stopped {
    fn from(error: RdbError) -> Self {
        Self::Read(error)
    }
}

impl From<Failure> for Stopped {
    fn from(failure: Failure) -> Self {
        Self::Sent(failure)
    }
}

impl Files {
    /// Finds the files that belong to a path, and verifies them.
    pub(super) fn open(path: &Path, selection: Selection) -> Result<Self, Failure> {
        let layout = Layout::find(path)?;
        let mut files = Files {
            has_base: layout.begins_with_base()?,
            is_fragment: layout.has_name_of_fragment(),
            layout,
            release: String::new(),
            commands: Vec::new(),
            touched: Touched::default(),
            selection,
            base_key_count: 0,
            base_databases: BTreeSet::new(),
            base_indexes: Vec::new(),
            member_times: MemberTimes::default(),
            ignored: Vec::new(),
            has_valkey_filters: false,
            cut_tail: None,
        };
        let mut start = match files.has_base {
            true => files.verify_base()?,
            false => 0,
        };
        for place in 0..files.layout.parts().len() {
            let end = files.verify_commands(place, start)?;
            files.commands.push(start..end);
            start = 0;
        }
        Ok(files)
    }

    /// Sends the contents to the cluster, and returns the time of the first key. Unless
    /// `allows_skipped`, it sends nothing if some values would be outdated.
    pub(super) fn import(
        &self,
        target: &mut Target,
        allows_skipped: bool,
    ) -> Result<Instant, Failure> {
        if self.is_fragment {
            let what = format!(
                "{} is only one file of an append-only directory, and lacks the writes in the others",
                self.base().shown()
            );
            if !allows_skipped {
                return Err(Failure::usage(format!(
                    "{what}; nothing was imported: name the directory, or add --allow-skipped"
                )));
            }
            target.tally.omit(what);
        }
        if let Some(tail) = &self.cut_tail {
            target.tally.omit(tail.clone());
        }
        self.member_times.report(&mut target.tally);
        for what in &self.ignored {
            target.tally.leave_out(what.clone());
        }
        if self.has_valkey_filters {
            valkey_bloom::warn();
        }
        let mut replay = self.replay(&mut target.tally, allows_skipped)?;
        let mut databases = self.base_databases.clone();
        let replayed = replay.key_counts()?;
        databases.extend(replayed.keys());
        target.prepare(&databases)?;

        let started = Instant::now();
        let key_count =
            self.base_key_count - replay.base_key_count() + replayed.values().sum::<u64>();
        let mut progress = Progress::new();
        let mut show =
            |target: &Target| progress.show(|| progress_line(target, Some(key_count), started));
        let mut libraries = replay.libraries()?;
        let mut has_metadata = false;
        self.read_base("the imported keys remain", |reader, item| {
            if let Item::Key(key) = &item
                && std::mem::take(&mut has_metadata)
                && self.selection.includes(key.database, &key.name)
            {
                target.tally.skip_type(KEY_METADATA);
                target.tally.note_example(KEY_METADATA, &key.name);
            }
            match item {
                Item::Key(key) if self.touched.includes(&key) => skip_value(reader, &key)?,
                Item::Key(key) if !self.selection.includes(key.database, &key.name) => {
                    skip_value(reader, &key)?
                }
                Item::Key(key) => import_key(reader, &key, self.member_times.of(&key), target)?,
                Item::Library(_) if self.touched.includes_libraries() => {}
                Item::Library(source) => libraries.push(source),
                Item::Skipped(MEMBER_EXPIRY) => {}
                Item::Skipped(KEY_METADATA) => has_metadata = true,
                Item::Skipped(MODULE_DATA) if !self.selection.takes_whole_databases() => {}
                Item::Skipped(MODULE_DATA) if reader.search_indexes().is_some() => {}
                Item::Skipped(MODULE_DATA) => target.tally.omit_module_data(reader.module_data()),
                Item::Skipped(kind) => target.tally.skip_type(kind),
            }
            show(target);
            Ok(())
        })?;
        replay.send_keys(target, &mut show)?;
        target.flush()?;
        if self.selection.is_everything() {
            definitions::send_libraries(target, &libraries)?;
        }
        if self.selection.takes_whole_databases() {
            indexes::send(target, &replay.search_indexes())?;
        }
        if let Some(part) = self.layout.parts().iter().find(|part| part.has_grown()) {
            let what = format!("{} grew during the import", part.shown());
            target.tally.note_writes(what);
        }
        Ok(started)
    }

    /// Reads the base to its end, and returns that offset.
    fn verify_base(&mut self) -> Result<u64, Failure> {
        let part = &self.layout.parts()[0];
        let damaged = |error: RdbError| part.damaged(error);
        let mut progress = Progress::new();
        let mut reader = part.reader().map_err(damaged)?;
        let version = reader.version();
        if rdb::newer::is_newer(version) {
            eprintln!(
                "note: RDB version {version} is newer than this program, which reads the file if it knows all its types"
            );
        }
        let mut last_key = None;
        while let Some(item) = reader.next_item().map_err(damaged)? {
            if let Item::Key(key) = item {
                if self.selection.includes(key.database, &key.name) {
                    self.base_key_count += 1;
                    self.base_databases.insert(key.database);
                }
                let read = reader.value(&key, &mut |element| {
                    self.has_valkey_filters |=
                        matches!(element, Element::Module(valkey_bloom::TYPE));
                    Ok(())
                });
                read.map(drop).map_err(damaged)?;
                last_key = Some(key);
            } else if let (Item::Skipped(MEMBER_EXPIRY), Some(key)) = (&item, &last_key) {
                let is_selected = self.selection.includes(key.database, &key.name);
                (self.member_times).note(key, reader.member_expiry(), is_selected);
            } else if item == Item::Skipped(MODULE_DATA) {
                self.base_indexes
                    .extend_from_slice(reader.search_indexes().unwrap_or_default());
            }
            progress.show(|| part.progress("checking", reader.position()));
        }
        progress.clear();
        self.ignored = reader.ignored().map(str::to_owned).collect();
        let release = reader.property("redis-ver").unwrap_or_default();
        self.release = String::from_utf8_lossy(release).into_owned();
        if !reader.has_checksum() {
            eprintln!(
                "note: the file (RDB version {version}) has no checksum, so damage may go unnoticed"
            );
        }
        if part.has_command_at(reader.position())? {
            return Ok(reader.position());
        }
        reader.expect_no_more().map_err(damaged)?;
        let is_of_directory = reader.property("aof-base") == Some(b"1");
        self.is_fragment |= is_of_directory && !self.layout.has_manifest();
        Ok(part.length())
    }

    /// Reads the commands of a part. Returns the end of the last whole command or transaction.
    fn verify_commands(&mut self, place: usize, start: u64) -> Result<u64, Failure> {
        let part = &self.layout.parts()[place];
        let mut progress = Progress::new();
        let mut commands = Commands::new(part.bytes(start..part.length()), start..part.length());
        while let Some(args) = commands.next().map_err(|error| part.damaged(error))? {
            self.touched.note(&args);
            progress.show(|| part.progress("checking", commands.position()));
        }
        let end = commands.whole_end();
        if end < part.length() {
            let what = "the file ends within a command or a transaction";
            // Only a crash while Redis appends explains a cut, and Redis appends to the last part.
            if place + 1 < self.layout.parts().len() {
                return Err(part.damaged(format!("at byte {end}: damaged: {what}")));
            }
            let (count, shown) = (grouped(part.length() - end), part.shown());
            self.cut_tail = Some(format!("the last {count} bytes of {shown}: {what}"));
        }
        Ok(end)
    }

    /// Runs the commands on the keys of the base that they touch.
    fn replay(&self, tally: &mut Tally, allows_skipped: bool) -> Result<Replay, Failure> {
        let mut replay = Replay::new(self.selection.clone());
        replay.set_release(&self.release);
        replay.has_valkey_filters = self.has_valkey_filters;
        // A bare file of commands may come from a program that writes RediSearch's FT.CREATE.
        let is_of_server = self.has_base || self.layout.has_manifest();
        for index in &self.base_indexes {
            replay.load_index(index, tally);
        }
        let mut progress = Progress::new();
        if !self.touched.is_empty() {
            self.read_base("nothing was imported", |reader, item| {
                match item {
                    Item::Key(key) if self.touched.includes(&key) => {
                        replay.load_key(reader, &key, self.member_times.of(&key), tally)?;
                    }
                    Item::Key(key) => skip_value(reader, &key)?,
                    Item::Library(source) if self.touched.includes_libraries() => {
                        replay.load_library(&source, tally);
                    }
                    Item::Library(_) | Item::Skipped(_) => {}
                }
                progress.show(|| self.base().progress("loading", reader.position()));
                Ok(())
            })?;
        }
        for (part, range) in self.layout.parts().iter().zip(&self.commands) {
            let mut commands = Commands::new(part.bytes(range.clone()), range.clone());
            replay.begin_file();
            let mut at = range.start;
            while let Some(args) = commands.next().map_err(|error| part.damaged(error))? {
                let translated = SearchIndex::translate_valkey(&args).filter(|_| is_of_server);
                match replay.apply(translated.as_deref().unwrap_or(&args)) {
                    Ok(()) => {}
                    Err(reason) if allows_skipped => tally.omit(reason),
                    Err(reason) => {
                        return Err(Failure::usage(format!(
                            "{}, at byte {at}: cannot replay {reason}; nothing was imported: run \
                             BGREWRITEAOF at the source, or add --allow-skipped",
                            part.shown()
                        )));
                    }
                }
                at = commands.position();
                progress.show(|| part.progress("replaying", at));
            }
        }
        Ok(replay)
    }

    /// Reads the verified base again. `effect` ends the error for a file that has changed.
    fn read_base(
        &self,
        effect: &str,
        mut each: impl FnMut(&mut layout::BaseReader<'_>, Item) -> Result<(), Stopped>,
    ) -> Result<(), Failure> {
        if !self.has_base {
            return Ok(());
        }
        let mut read = || {
            let mut reader = self.base().reader()?;
            while let Some(item) = reader.next_item()? {
                each(&mut reader, item)?;
            }
            Ok(())
        };
        read().map_err(|stopped| match stopped {
            Stopped::Sent(failure) => failure,
            Stopped::Read(error) => Failure::running(format!(
                "{} changed while it was read, {error}; {effect}",
                self.base().shown()
            )),
        })
    }

    fn base(&self) -> &Part {
        &self.layout.parts()[0]
    }
}

/// Verifies a key's value and discards it.
pub(super) fn skip_value(reader: &mut Reader<impl BufRead>, key: &Key) -> Result<(), RdbError> {
    reader.value(key, &mut |_| Ok(())).map(drop)
}

/// Reads a key's value and sends it to the cluster.
pub(super) fn import_key(
    reader: &mut Reader<impl BufRead>,
    key: &Key,
    times: FieldTimes<'_>,
    target: &mut Target,
) -> Result<(), Stopped> {
    let mut module = None;
    let name = key.name.clone();
    let mut upload = Upload::new(target, key.kind, key.database, name, key.expires_at_ms);
    let completeness = reader.value::<Stopped>(key, &mut |element| {
        match element {
            Element::Module(name) => module = Some(name.to_owned()),
            element => upload.push(times.apply(element))?,
        }
        Ok(())
    })?;
    match completeness {
        Completeness::Whole => upload.finish()?,
        Completeness::WithoutTimes => {
            upload.finish()?;
            target.tally.omit(replay::MEMBER_TIMES.to_owned());
        }
        Completeness::TooLong => upload.give_up(replay::TOO_LONG)?,
        Completeness::Nothing => {
            let kind = module.as_deref().unwrap_or(key.kind.name());
            upload.drop_temporary()?;
            target.tally.skip_type(kind);
            target.tally.note_example(kind, &key.name);
        }
    }
    Ok(())
}
