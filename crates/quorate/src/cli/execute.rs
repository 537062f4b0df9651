//! Carries out a line, whether it was typed, piped or given as arguments.

use std::{io::Write, time::Duration};

use super::{
    line::{Line, prefix_pattern},
    scan::{self, Scan},
    session::Session,
    subscription, text,
};
use crate::failure::Failure;

/// Keys in one page of `list`.
const LIST_PAGE_KEYS: u32 = 1000;

pub(super) fn execute(session: &mut Session, line: Line) -> Result<(), Failure> {
    match line {
        Line::Empty | Line::Quit => Ok(()),
        Line::Wrong(reason) => session.print_failure(&reason),
        Line::Command(command) => session.execute_all(vec![command]),
        Line::Subscription(command) => subscription::run(session, &command),
        Line::List(prefix) => {
            let keys = Scan::new(prefix_pattern(&prefix), LIST_PAGE_KEYS);
            scan::list(session, keys, Duration::ZERO)
        }
        Line::Help(words) => {
            let help = text::help(&words, session.colours());
            Ok(std::io::stdout().write_all(help.as_bytes())?)
        }
    }
}
