//! Counts the work of a command, and cuts it into turns.
//!
//! - [`meter`] counts steps and bytes, and stops a command that exceeds its budget.
//! - [`Task`] runs the loops of a long command, and pauses between their parts.
//! - A [`Quantum`] lets other work pause, such as a search through a document.
//! - [`Work`] holds the steps that the node's turn has left.

pub(crate) mod meter;
mod quantum;
mod rows;
mod task;
mod turn;

pub(crate) use self::meter::{Meter, Resource, STORED_BYTES_PER_STEP, charge};
pub(crate) use self::quantum::Quantum;
pub(crate) use self::rows::{Row, Rows};
pub(crate) use self::task::{Task, fetch_each, mirror, steps};
pub(crate) use self::turn::{Held, PausedTask, Work};
