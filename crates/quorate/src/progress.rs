//! Progress on standard error: one updating line on a terminal, otherwise an occasional new line.

use std::{
    io::{IsTerminal, Write},
    os::fd::AsFd,
    sync::{Mutex, MutexGuard},
    time::{Duration, Instant},
};

pub(crate) use server::status::grouped;

/// The update interval on a terminal.
const TERMINAL_INTERVAL: Duration = Duration::from_millis(200);
/// The update interval for files and pipes.
const LOG_INTERVAL: Duration = Duration::from_secs(5);

/// Erases a terminal, and moves the cursor to its top.
pub(crate) const CLEAR_SCREEN: &str = "\x1b[H\x1b[2J";

/// Takes the lines in the place of standard error, while a node restores itself.
static REPORTER: Mutex<Option<Reporter>> = Mutex::new(None);

type Reporter = Box<dyn Fn(&str) + Send>;

/// A progress line. It does not appear for short tasks.
pub(crate) struct Progress {
    is_terminal: bool,
    is_shown: bool,
    last: Instant,
}

impl Progress {
    pub(crate) fn new() -> Self {
        Self {
            is_terminal: std::io::stderr().is_terminal() && reporter().is_none(),
            is_shown: false,
            last: Instant::now(),
        }
    }

    /// Shows a line if it is time for one.
    pub(crate) fn show(&mut self, line: impl FnOnce() -> String) {
        let interval = match self.is_terminal {
            true => TERMINAL_INTERVAL,
            false => LOG_INTERVAL,
        };
        if self.last.elapsed() < interval {
            return;
        }
        self.last = Instant::now();
        self.is_shown = true;
        let line = line();
        if let Some(report) = &*reporter() {
            return report(&line);
        }
        // Progress that cannot be shown is no reason to stop.
        let _ = match self.is_terminal {
            true => {
                // A line that wraps cannot be erased.
                let room = terminal_width(std::io::stderr()).map_or(line.len(), |width| width - 1);
                write!(
                    std::io::stderr(),
                    "\r\x1b[K{}",
                    String::from_iter(line.chars().take(room))
                )
            }
            false => writeln!(std::io::stderr(), "{line}"),
        };
    }

    /// Erases the line before other output.
    pub(crate) fn clear(&mut self) {
        if self.is_terminal && self.is_shown {
            let _ = write!(std::io::stderr(), "\r\x1b[K");
            self.is_shown = false;
        }
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        self.clear();
    }
}

/// Runs work whose progress goes to `report`.
pub(crate) fn reported<T>(report: impl Fn(&str) + Send + 'static, work: impl FnOnce() -> T) -> T {
    *reporter() = Some(Box::new(report));
    let result = work();
    *reporter() = None;
    result
}

fn reporter() -> MutexGuard<'static, Option<Reporter>> {
    REPORTER.lock().expect("a panic ends the process")
}

/// Returns a [`snapshot::Watch`] that shows how much of a snapshot is read.
pub(crate) fn reading(activity: &'static str) -> impl FnMut(u64, u64) -> bool {
    let mut progress = Progress::new();
    move |done, total| {
        progress.show(|| {
            let (done, total) = (bytes_text(done), bytes_text(total));
            format!("{activity} the snapshot: {done} of {total}")
        });
        true
    }
}

/// Returns the number of columns, at least 1, if `stream` is a terminal that knows its size.
pub(crate) fn terminal_width(stream: impl AsFd) -> Option<usize> {
    let size = rustix::termios::tcgetwinsize(stream).ok()?;
    (size.ws_col > 0).then_some(size.ws_col.into())
}

/// Bytes in the largest unit of which there is at least one: 12.3 MiB.
pub(crate) fn bytes_text(bytes: u64) -> String {
    server::config::ByteSize(bytes)
        .rounded(" ")
        .unwrap_or_else(|| format!("{bytes} bytes"))
}

pub(crate) fn per_second(count: u64, time: Duration) -> u64 {
    (count as f64 / time.as_secs_f64().max(0.001)) as u64
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_easy_to_read() {
        assert_eq!(
            [0, 999, 1000, 1_234_567].map(grouped),
            ["0", "999", "1,000", "1,234,567"]
        );
        assert_eq!(
            [0, 1023, 1536, 3 << 30].map(bytes_text),
            ["0 bytes", "1023 bytes", "1.5 KiB", "3.0 GiB"]
        );
        assert_eq!(per_second(500, Duration::from_millis(250)), 2000);
    }
}
