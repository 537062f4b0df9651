//! The outcomes of a session's requests, which a resumption collects from the session and its branches.

use std::collections::BTreeMap;

use borsh::{BorshDeserialize, BorshSerialize};
use resp::{Encoder, Protocol};

use crate::replies;

/// Nothing can be added to those of a fenced branch. So a request that no branch knows has never run.
#[derive(Debug, Default, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct Outcomes {
    /// The highest number of any record, which may only have missed its keys.
    pub last: u64,
    /// Any request up to this number may have run.
    pub unknown_through: u64,
    /// The requests that have run, by their numbers.
    pub requests: BTreeMap<u64, Outcome>,
}

#[derive(Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct Outcome {
    /// Present if the request did not have to follow those of other slots.
    pub slot: Option<u16>,
    /// `None` if it was not kept.
    pub reply: Option<Vec<u8>>,
}

/// The fate of a request that an earlier link has had.
#[derive(Debug, PartialEq, Eq)]
pub enum Fate<'a> {
    Answered(&'a [u8]),
    /// It has not run, although one that had to follow it has.
    Refused,
    Unknown,
}

/// The facts by which another node can continue a sidecar's client.
#[derive(Debug)]
pub enum News {
    /// The versions of the keys of its WATCH.
    Versions(Vec<u64>),
    /// The ids after which its waiting XREAD reads.
    Ids(Vec<Vec<u8>>),
    /// The answer of one branch to its fence.
    Outcomes(Outcomes),
    /// A write has missed its deadline, so the connection must close at once.
    Overdue,
}

impl Outcomes {
    /// Adds those of another branch.
    pub fn merge(&mut self, other: Outcomes) {
        self.last = self.last.max(other.last);
        self.unknown_through = self.unknown_through.max(other.unknown_through);
        for (number, outcome) in other.requests {
            // Only a read can have run twice, and its relay has dropped one of the replies.
            let known = self.requests.entry(number);
            known.and_modify(|it| it.reply = None).or_insert(outcome);
        }
    }

    /// Frees the outcomes before a request.
    pub fn forget_before(&mut self, number: u64) {
        while let Some(oldest) = self.requests.first_entry().filter(|it| *it.key() < number) {
            oldest.remove();
        }
    }

    /// Returns `None` if the request may run now. It has a `slot` if requests of other slots may overtake it.
    pub fn fate(&self, number: u64, slot: Option<u16>) -> Option<Fate<'_>> {
        let follows = |it: &Outcome| it.slot.is_none() || slot.is_none() || it.slot == slot;
        match self.requests.get(&number) {
            Some(it) => Some(it.reply.as_deref().map_or(Fate::Unknown, Fate::Answered)),
            None if number <= self.unknown_through => Some(Fate::Unknown),
            None => {
                (self.requests.range(number..).any(|it| follows(it.1))).then_some(Fate::Refused)
            }
        }
    }

    /// Returns the reply to a fence.
    pub fn to_reply(&self) -> Vec<u8> {
        let mut reply = Vec::new();
        let bytes = borsh::to_vec(self).expect("a vector takes all bytes");
        Encoder::new(&mut reply, Protocol::Resp2).bulk(&bytes);
        reply
    }

    /// Returns `None` if the fence has failed.
    pub(crate) fn of_reply(reply: &[u8]) -> Option<Outcomes> {
        let bytes = reply.starts_with(b"$").then(|| replies::contents(reply))?;
        borsh::from_slice(bytes).ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn branch(unknown_through: u64, requests: &[(u64, Option<u16>)]) -> Outcomes {
        let outcome = |&(number, slot): &(u64, _)| {
            let reply = Some(number.to_string().into_bytes());
            (number, Outcome { slot, reply })
        };
        let outcomes = Outcomes {
            last: requests.last().map_or(unknown_through, |it| it.0),
            unknown_through,
            requests: requests.iter().map(outcome).collect(),
        };
        Outcomes::of_reply(&outcomes.to_reply()).unwrap()
    }

    #[test]
    fn a_request_runs_unless_one_that_follows_it_has() {
        let mut outcomes = branch(0, &[(2, None)]);
        outcomes.merge(branch(0, &[(4, Some(7))]));
        assert_eq!(outcomes.fate(1, Some(9)), Some(Fate::Refused));
        assert_eq!(outcomes.fate(2, None), Some(Fate::Answered(b"2")));
        assert_eq!(outcomes.fate(3, Some(9)), None);
        assert_eq!(outcomes.fate(3, Some(7)), Some(Fate::Refused));
        assert_eq!(outcomes.fate(3, None), Some(Fate::Refused));
        assert_eq!(outcomes.fate(5, None), None);
    }

    #[test]
    fn a_branch_without_its_replies_leaves_only_the_others_known() {
        let mut outcomes = branch(3, &[]);
        outcomes.merge(branch(0, &[(2, None)]));
        assert_eq!(outcomes.fate(1, None), Some(Fate::Unknown));
        assert_eq!(outcomes.fate(2, None), Some(Fate::Answered(b"2")));
        assert_eq!(outcomes.fate(3, None), Some(Fate::Unknown));
        assert_eq!(outcomes.fate(4, None), None);
    }
}
