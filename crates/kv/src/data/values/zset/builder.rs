//! Builds a sorted set in the loops of a task.

use std::sync::Arc;

use super::value::{Repr, SMALL_MEMBERS_MAX, Trees, ZSetValue};
use crate::data::tree::{Builder, MemberScores, Scores};
use crate::data::values::member::member_hash;
use crate::work::{Row, Rows, Task, steps};

/// The members of a new sorted set.
#[derive(Default)]
pub(crate) struct ZSetBuilder {
    /// Each row is tagged with the number of its source and the hash of its member.
    pub(crate) rows: Rows,
    by_score: Builder<Scores>,
    by_member: Builder<MemberScores>,
}

impl ZSetBuilder {
    pub(crate) fn push(&mut self, member: &[u8], score: f64) {
        self.push_of_source(member, score, 0);
    }

    /// Adds a member that comes from one of several sets.
    pub(crate) fn push_of_source(&mut self, member: &[u8], score: f64, source: u32) {
        let tag = u64::from(source) << 32 | u64::from(member_hash(member));
        self.rows.push(&[member], score, tag);
    }

    pub(crate) fn source_of(row: Row<'_>) -> u32 {
        (row.tag >> 32) as u32
    }

    /// Builds the trees of a large set. The members must be distinct.
    pub(crate) fn build(&mut self, task: &mut Task) {
        let count = self.rows.len();
        if count <= SMALL_MEMBERS_MAX {
            return;
        }
        self.rows.sort(task, Row::by_tag);
        task.repeat(0..count, steps::REPLY, |part| {
            for row in self.rows.range(part) {
                // Adding 0 turns -0 into 0.
                let pushed = self
                    .by_member
                    .push(((row.tag as u32, row.bytes), row.score + 0.0));
                pushed.expect("the members are distinct and sorted");
            }
        });
        self.rows.sort(task, Row::by_score);
        task.repeat(0..count, steps::REPLY, |part| {
            for row in self.rows.range(part) {
                let pushed = self.by_score.push((row.score + 0.0, row.bytes));
                pushed.expect("the members are distinct and sorted");
            }
        });
    }

    /// Returns the set, once the loops of [`ZSetBuilder::build`] are done.
    pub(crate) fn finish(self) -> ZSetValue {
        if self.rows.len() <= SMALL_MEMBERS_MAX {
            let rows = self.rows.range(0..self.rows.len());
            return ZSetValue::of_members(rows.map(|row| (row.bytes, row.score)));
        }
        ZSetValue(Repr::Large(Arc::new(Trees {
            by_score: self.by_score.finish(),
            by_member: self.by_member.finish(),
        })))
    }
}
