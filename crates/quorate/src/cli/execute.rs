//! Carries out a line, whether it was typed, piped or given as arguments.

use std::{
    io::{IsTerminal, Write},
    time::Duration,
};

use super::{
    line::{Line, prefix_pattern},
    scan,
    session::Session,
    subscription, text,
};
use crate::{
    client::Scan,
    failure::Failure,
    progress::{CLEAR_SCREEN, terminal_width},
};

/// Keys in one page of `list`.
const LIST_PAGE_KEYS: u64 = 1000;

pub(super) fn execute(session: &mut Session, line: Line) -> Result<(), Failure> {
    match line {
        Line::Empty | Line::Quit => Ok(()),
        Line::Wrong(reason) => session.print_failure(&reason),
        Line::Command(command) => session.execute_all(vec![command]),
        Line::Subscription(command) => subscription::run(session, &command),
        Line::Repeated(count, command) => session.interruptible(|session, _| {
            repeat(session, &Line::Command(command), count, Duration::ZERO)
        }),
        Line::Connect(address) => session.switch_to(address),
        Line::Clear => {
            let mut output = std::io::stdout();
            if output.is_terminal() {
                output.write_all(CLEAR_SCREEN.as_bytes())?;
            }
            Ok(output.flush()?)
        }
        Line::List(prefix) => {
            let keys = Scan::new(Some(prefix_pattern(&prefix)), LIST_PAGE_KEYS);
            scan::list(session, keys, Duration::ZERO)
        }
        Line::Help(words) => {
            let width = terminal_width(std::io::stdout()).unwrap_or(usize::MAX);
            let help = text::help(&words, session.colours(), width);
            Ok(std::io::stdout().write_all(help.as_bytes())?)
        }
    }
}

/// Executes a line `count` times, or for ever if that is negative. Stops at Ctrl-C, and when no node answers.
pub(super) fn repeat(
    session: &mut Session,
    line: &Line,
    count: i64,
    pause: Duration,
) -> Result<(), Failure> {
    for round in 0..u64::try_from(count).unwrap_or(u64::MAX) {
        if round > 0 {
            if session.has_ended() {
                break;
            }
            std::thread::sleep(pause);
        }
        execute(session, line.clone())?;
    }
    Ok(())
}
