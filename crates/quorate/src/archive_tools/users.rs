//! Finds the names of the users in an archived log, which holds only their ids.
//!
//! A snapshot is large, and the log after it is long. So neither is read until a write that the search
//! has found needs a name.

use std::collections::BTreeMap;

use archive::{Object, Position, Timeline};
use raft::LogIndex;
use replica::inspect::{DecoderLoader, LogDecoder};
use snapshot::Load;

use crate::archived::{Archive, Unreadable};
use crate::progress::Progress;

/// The users of one timeline. Ask for them in the order of the log.
pub(super) struct Users<'a> {
    archive: &'a Archive,
    timeline: &'a Timeline,
    /// A decoder that has begun at a snapshot, and the last entry that it has seen.
    decoder: Option<(LogDecoder, Position)>,
    /// The result of each earlier lookup. An id is never used again.
    names: BTreeMap<u64, Option<String>>,
}

impl<'a> Users<'a> {
    pub(super) fn new(archive: &'a Archive, timeline: &'a Timeline) -> Self {
        Users {
            archive,
            timeline,
            decoder: None,
            names: BTreeMap::new(),
        }
    }

    /// Returns the name of a user who has written in the entry `index`. After an error, that user has
    /// no name.
    pub(super) fn name(&mut self, id: u64, index: LogIndex) -> Result<Option<String>, Unreadable> {
        if let Some(name) = self.names.get(&id) {
            return Ok(name.clone());
        }
        let read = self.read_until_named(id, index);
        self.names.insert(id, self.known_name(id));
        read.map(|()| self.known_name(id))
    }

    fn read_until_named(&mut self, id: u64, index: LogIndex) -> Result<(), Unreadable> {
        let snapshots = self.timeline.snapshots();
        let before = snapshots.iter().rfind(|it| it.name.last.index() < index);
        let Some(snapshot) = before.or(snapshots.first()) else {
            return Ok(());
        };
        let start = snapshot.name.last;
        let is_behind = |(_, reached): &(LogDecoder, Position)| reached.index() < start.index();
        if self.known_name(id).is_none() && self.decoder.as_ref().is_none_or(is_behind) {
            let decoder = self.archive.load_with(DecoderLoader::begin, snapshot)?;
            self.decoder = Some((decoder, start));
        }
        let Some((decoder, reached)) = &mut self.decoder else {
            return Ok(());
        };
        if decoder.user_name(id).is_some() {
            return Ok(());
        }
        // The user is younger than the snapshot.
        let log = self.timeline.log_after(*reached).copied();
        let log: Vec<Object> = log.take_while(|it| it.name.first() <= index).collect();
        let mut progress = Progress::new();
        for segment in self.archive.segments(&log) {
            for entry in &segment?.entries {
                if entry.id.index > reached.index() {
                    decoder.decode(entry);
                    *reached = Position::of(entry);
                }
            }
            if decoder.user_name(id).is_some() {
                break;
            }
            progress.show(|| format!("looking for user #{id} at entry {}", reached.index()));
        }
        Ok(())
    }

    fn known_name(&self, id: u64) -> Option<String> {
        let (decoder, _) = self.decoder.as_ref()?;
        decoder.user_name(id).map(str::to_owned)
    }
}
