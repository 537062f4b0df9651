//! Judges the history of clients: their requests, replies and times.
//!
//! The simulator and the tests of real processes both record such histories. This crate takes only the
//! protocol from the product, so a mistake in a command cannot hide itself.
//!
//! | module | job |
//! |---|---|
//! | [`check`] | runs all checkers on a file, and prints the verdict |
//! | [`linearizable`] | searches for one order that explains all replies |
//! | [`list_append`] | finds cycles among transactions |
//! | [`queues`], [`deliveries`] | check popped elements and published messages |
//! | [`evidence`] | describes the operations behind a violation |
//! | [`model`] | gives each command its meaning |
//! | [`history`] | the record, and its file format |
//! | [`samples`] | makes up histories for the tests of checkers and judges |

pub mod check;
pub mod deliveries;
pub mod evidence;
pub mod history;
pub mod linearizable;
pub mod list_append;
pub mod model;
pub mod queues;
pub mod samples;

use std::fmt;

/// A property is broken.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    /// The property: the name of the judge that saw it.
    pub property: &'static str,
    /// A line or two that describe the violation, with its values.
    pub detail: String,
}

impl fmt::Display for Violation {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}: {}", self.property, self.detail)
    }
}
