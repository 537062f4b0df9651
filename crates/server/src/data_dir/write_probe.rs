//! Tells the reactor whether a store into a mapped file would block.
//!
//! No system call answers that, so a thread tries a write first. Linux freezes a file system in
//! stages: it stops writes, waits for a grace period of RCU, and only then stops page faults. So a
//! store passes for some milliseconds after a write has. The thread must not take the page fault
//! itself, because it would then wait with the lock on the process's memory map.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt as _;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::thread;
use std::time::{Duration, Instant};

/// The time for which a write vouches for stores. The next one begins after half of it, so that a
/// busy reactor does not wait.
const VALID: Duration = Duration::from_millis(2);

/// The longest that the reactor waits for one write.
const PATIENCE: Duration = Duration::from_millis(50);
const WARNING_AFTER: Duration = Duration::from_secs(1);

/// An empty write finds a freeze, and causes no I/O. At this interval a write has a byte, and so
/// also finds a journal that hangs.
const BYTE_INTERVAL: Duration = Duration::from_millis(100);

/// The reactor's end. The thread ends when this is dropped.
#[derive(Debug)]
pub(super) struct WriteProbe {
    asks: Sender<()>,
    ends: Receiver<Instant>,
    /// The time at which the unfinished write was asked for.
    asked: Option<Instant>,
    /// The end of the last write, until it is too old.
    passed: Option<Instant>,
    has_warned: bool,
}

impl WriteProbe {
    /// Starts the thread. It writes zeros to the byte at `offset`.
    pub(super) fn start(file: File, offset: u64) -> io::Result<WriteProbe> {
        let ((asks, asked), (sender, ends)) = (channel(), channel());
        thread::Builder::new()
            .name("receipt".into())
            .spawn(move || {
                let mut byte_due = Instant::now();
                for () in asked {
                    let has_byte = Instant::now() >= byte_due;
                    // The store deals with errors.
                    let _ = file.write_at(&[0][..usize::from(has_byte)], offset);
                    let end = Instant::now();
                    if has_byte {
                        byte_due = end + BYTE_INTERVAL;
                    }
                    let _ = sender.send(end);
                }
            })?;
        Ok(WriteProbe {
            asks,
            ends,
            asked: None,
            passed: None,
            has_warned: false,
        })
    }

    /// Returns true if a store may follow at once. Waits for a write if the last one is too old.
    pub(super) fn passes(&mut self) -> bool {
        self.take_end();
        let now = Instant::now();
        let age = self.passed.map_or(Duration::MAX, |end| now - end);
        if age < VALID / 2 {
            return true;
        }
        let asked = *self.asked.get_or_insert_with(|| {
            // The thread lives as long as `self`.
            let _ = self.asks.send(());
            now
        });
        if age >= VALID {
            self.passed = self
                .ends
                .recv_timeout(PATIENCE.saturating_sub(now - asked))
                .ok();
            self.asked = self.passed.is_none().then_some(asked);
            let is_late = self.asked.is_some() && now - asked >= WARNING_AFTER;
            if !std::mem::replace(&mut self.has_warned, is_late) && is_late {
                tracing::warn!(
                    "cannot store the receipt of a blocking pop, so writes wait: the data directory is frozen, or its disk hangs"
                );
            }
        }
        self.passed.is_some()
    }

    /// Returns true if a write has just passed.
    pub(super) fn has_passed(&mut self) -> bool {
        self.passed = self.passed.filter(|end| end.elapsed() < VALID);
        self.passed.is_some()
    }

    /// Returns true if [`Self::passes`] no longer waits for the last write.
    pub(super) fn is_overdue(&mut self) -> bool {
        self.take_end();
        self.asked.is_some_and(|asked| asked.elapsed() >= PATIENCE)
    }

    fn take_end(&mut self) {
        if let Ok(end) = self.ends.try_recv() {
            (self.asked, self.passed) = (None, Some(end));
        }
    }
}
