//! Finds a listed timeline that ends in this node's log, or else begins a new one.
//!
//! An end must match in index, term and time. Data directories that were rolled back or copied reach
//! the same index and term with other entries.
//!
//! A deposed leader may see an end beyond its log, too. So a new timeline waits for a new entry to
//! commit, which proves that this node still led after the listing.

use raft::{Entry, LogIndex, ReadRequestId};

use crate::name::Position;

use super::input::View;
use super::request::Outbox;
use super::survey::Tip;

#[derive(Debug, Default)]
pub(super) enum Search {
    /// Waits for a listing.
    #[default]
    Listing,
    /// Compares the last of these tips with the log.
    Comparing {
        tips: Vec<Tip>,
        read: Option<ReadRequestId>,
    },
    /// Waits for a snapshot beyond this index.
    Beginning { after: LogIndex },
}

/// The result of a poll.
#[derive(Debug)]
pub(super) enum Step {
    Wait,
    NeedEntry,
    NeedSnapshot,
    Continue(Tip),
    /// Begin a timeline with the node's snapshot.
    Begin(Position),
}

impl Search {
    /// Takes the tips of a listing, oldest first.
    pub(super) fn listed(&mut self, tips: Vec<Tip>) {
        *self = Search::Comparing { tips, read: None };
    }

    pub(super) fn poll(&mut self, view: &View, outbox: &mut Outbox) -> Step {
        if let Search::Comparing { tips, read } = self
            && read.is_none()
        {
            let is_in_log = |tip: &Tip| view.base < tip.end() && tip.end() <= view.applied;
            tips.retain(|tip| is_in_log(tip) || view.snapshot == Some(tip.span.to));
            match tips.last().copied() {
                None => *self = Search::Beginning { after: view.last },
                Some(tip) if !is_in_log(&tip) => return Step::Continue(tip),
                Some(tip) if tip.end() > view.durable => {}
                Some(tip) => *read = Some(outbox.read(tip.end(), tip.end(), 1)),
            }
        }
        let Search::Beginning { after } = *self else {
            return Step::Wait;
        };
        match view.snapshot {
            Some(snapshot) if snapshot.index() > after => Step::Begin(snapshot),
            _ if view.applied > after => Step::NeedSnapshot,
            _ if view.last > after => Step::Wait,
            _ => Step::NeedEntry,
        }
    }

    /// Returns the tip that these entries confirm, if any.
    pub(super) fn entries_read(
        &mut self,
        request: ReadRequestId,
        entries: &[Entry],
    ) -> Option<Tip> {
        let Search::Comparing { tips, read } = self else {
            return None;
        };
        read.take_if(|open| *open == request)?;
        let own = Position::of(entries.first()?);
        tips.pop().filter(|tip| tip.span.to == own)
    }

    pub(super) fn needs_listing(&self) -> bool {
        matches!(self, Search::Listing)
    }

    pub(super) fn is_beginning(&self) -> bool {
        matches!(self, Search::Beginning { .. })
    }
}
