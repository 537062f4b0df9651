//! The tests of the archive's rules, in one program.

mod format;
mod listing;
mod uploader;
