//! The `JSON.*` commands, with the replies of RedisJSON 8.8.
//!
//! A command is a series of jobs: parse the values, search the [path](crate::runtime::json_path), [`edit`] the matches, and
//! [`reply`]. Each job keeps its position, so the command can pause anywhere: see [`job`].
//!
//! A write changes a [`draft`] of the document, and stores it at the end. So an error has no effect.

mod arrays;
mod draft;
mod edit;
mod effects;
mod get;
mod job;
mod read;
mod reply;
mod rows;
mod scalars;
mod set;

pub(crate) use self::rows::ROWS;
