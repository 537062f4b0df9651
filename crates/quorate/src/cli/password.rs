//! `--askpass`: reads a password without showing it.

use std::io::{self, BufRead};

use rustix::termios::{LocalModes, OptionalActions, tcgetattr, tcsetattr};

/// Reads one line of standard input. A terminal gets a prompt, and does not echo the line.
pub(super) fn ask() -> io::Result<Vec<u8>> {
    let input = io::stdin();
    let terminal = tcgetattr(&input).ok();
    if let Some(mut silent) = terminal.clone() {
        silent.local_modes.remove(LocalModes::ECHO);
        silent.local_modes.insert(LocalModes::ECHONL);
        tcsetattr(&input, OptionalActions::Now, &silent)?;
        eprint!("Please input password: ");
    }
    let line = input.lock().split(b'\n').next();
    if let Some(before) = &terminal {
        tcsetattr(&input, OptionalActions::Now, before)?;
    }
    let line = line.unwrap_or_else(|| Err(io::Error::other("no password was entered")))?;
    // This refuses UTF-16. The login takes a mark off by itself.
    super::line::without_mark(&line)?;
    Ok(line.strip_suffix(b"\r").unwrap_or(&line).to_vec())
}
