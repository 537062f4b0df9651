//! Passes the bytes of a copy to the reactor, and keeps those that the reader does not take in time.
//!
//! The thread has a *credit* of time for which it may wait, and each byte earns some. So a fast
//! reader costs no disk, and a slow one holds the view no longer than a snapshot would. Without
//! room on the disk, the thread waits for the reader, until the store takes the view back.

use std::ops::ControlFlow::{self, Break, Continue};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender};
use std::time::{Duration, Instant};

use tracing::{info, warn};

use super::spool::{STEP_BYTES, Spool};
use super::{Answer, Message, Signals};
use crate::space::Space;

/// The pieces that may be on their way to the reactor, and the size of one from the file.
const PIECES_MAX: usize = 2;
const PIECE_BYTES: usize = 256 << 10;

/// The longest pause of a fast reader.
const CREDIT_MAX: Duration = Duration::from_secs(1);

/// The least rate of a fast reader, and the most at which the file grows: a snapshot's default.
const BYTES_PER_SECOND: f64 = (64 << 20) as f64;

/// The interval at which a waiting thread looks at the disk's space and at its view.
const LOOK_INTERVAL: Duration = Duration::from_millis(100);

const CLIENT_LEFT: &str = "its client has left";

/// The thread's connection to the reactor.
pub(super) struct Link {
    pub(super) messages: Sender<Message>,
    pub(super) answers: Receiver<Answer>,
    pub(super) signals: Arc<Signals>,
    pub(super) wake: Box<dyn Fn() + Send>,
}

pub(super) struct Outlet {
    link: Link,
    /// The client's address, for the log.
    client: String,
    space: Arc<Space>,
    /// The bytes that follow those on their way. It is never empty.
    spool: Option<Spool>,
    /// The pieces that the reactor has not taken.
    piece_count: usize,
    input: Option<Result<Vec<u8>, String>>,
    credit: Duration,
    /// The bytes that the file may take before the disk is measured again.
    allowed_bytes: u64,
    /// True once the log has said that the copy uses a file, and that it lacks one.
    has_told_use: bool,
    has_told_lack: bool,
}

impl Outlet {
    pub(super) fn new(link: Link, client: &str, space: &Arc<Space>) -> Outlet {
        Outlet {
            link,
            client: client.to_owned(),
            space: Arc::clone(space),
            spool: None,
            piece_count: 0,
            input: None,
            credit: CREDIT_MAX,
            allowed_bytes: 0,
            has_told_use: false,
            has_told_lack: false,
        }
    }

    /// Takes the next piece. Breaks if the client has left, or if the copy cannot go on.
    pub(super) fn put(&mut self, piece: &[u8]) -> ControlFlow<()> {
        self.serve(Duration::ZERO)?;
        if piece.is_empty() {
            return Continue(());
        }
        if !self.link.signals.is_memory_short.load(Ordering::Relaxed) {
            let earned = Duration::from_secs_f64(piece.len() as f64 / BYTES_PER_SECOND);
            self.credit = CREDIT_MAX.min(self.credit + earned);
        }
        let deadline = Instant::now() + self.credit;
        let placed = self.place(piece, deadline);
        self.credit = deadline.saturating_duration_since(Instant::now());
        placed
    }

    /// Waits for the next bytes of all shards, and serves the reader meanwhile.
    pub(super) fn fetch(&mut self) -> Result<Vec<u8>, String> {
        self.link.signals.wants_input.store(true, Ordering::Release);
        (self.link.wake)();
        loop {
            if let Some(input) = self.input.take() {
                return input;
            }
            if self.serve(LOOK_INTERVAL).is_break() {
                return Err(format!("{CLIENT_LEFT}, or its temporary file is lost"));
            }
        }
    }

    /// Sends the rest of the file, after the last piece.
    pub(super) fn flush(&mut self) -> ControlFlow<()> {
        (self.link.signals.has_read_all).store(true, Ordering::Relaxed);
        (self.link.wake)();
        while self.spool.is_some() {
            self.serve(LOOK_INTERVAL)?;
        }
        Continue(())
    }

    pub(super) fn end(self, is_whole: bool) {
        // The client may have left.
        let _ = self.link.messages.send(Message::End { is_whole });
        (self.link.signals.has_failed).store(!is_whole, Ordering::Release);
        (self.link.wake)();
        if let Some(spool) = self.spool {
            spool.dispose();
        }
    }

    /// Sends a piece if the reader makes room for it by the deadline, and else puts it into the file.
    fn place(&mut self, piece: &[u8], deadline: Instant) -> ControlFlow<()> {
        while self.spool.is_some() || self.piece_count >= PIECES_MAX {
            let left = deadline.saturating_duration_since(Instant::now());
            if !left.is_zero() {
                self.serve(left.min(LOOK_INTERVAL))?;
                continue;
            }
            match self.spool_with_room(piece.len() as u64) {
                Ok(spool) => {
                    return match spool.push(piece) {
                        Ok(()) => Continue(()),
                        Err(error) => self.cut_off(&format!("cannot be written ({error})")),
                    };
                }
                Err(reason) => self.tell_lack(&reason),
            }
            self.serve(LOOK_INTERVAL)?;
        }
        self.send(piece.to_vec())
    }

    /// Returns the file, if it may grow by that much. The error is the reason why not.
    fn spool_with_room(&mut self, bytes: u64) -> Result<&mut Spool, String> {
        let unusable = |error| format!("cannot be created ({error})");
        if self.allowed_bytes < bytes {
            if self.space.room_for_readers().map_err(unusable)? < bytes + STEP_BYTES {
                return Err("would take space that the log and the next snapshot need".to_owned());
            }
            self.allowed_bytes = bytes + STEP_BYTES;
        }
        let spool = match self.spool.take() {
            Some(spool) => spool,
            None => Spool::create(&self.space).map_err(unusable)?,
        };
        self.allowed_bytes -= bytes;
        if !std::mem::replace(&mut self.has_told_use, true) {
            info!(
                client = self.client,
                "an RDB file is read slowly, so its rest goes to a temporary file"
            );
        }
        Ok(self.spool.insert(spool))
    }

    /// Waits for an answer of the reactor for at most `patience`, and passes on bytes of the file.
    fn serve(&mut self, mut patience: Duration) -> ControlFlow<()> {
        loop {
            match (self.link.answers).recv_timeout(std::mem::take(&mut patience)) {
                Ok(Answer::Taken) => self.piece_count -= 1,
                Ok(Answer::Input(input)) => self.input = Some(input),
                Err(RecvTimeoutError::Timeout) => break,
                Err(RecvTimeoutError::Disconnected) => return Break(()),
            }
        }
        if self.space.is_short() {
            self.allowed_bytes = 0;
            if self.spool.is_some() {
                return self.cut_off("takes space that the log and the next snapshot need");
            }
        }
        while self.piece_count < PIECES_MAX
            && let Some(spool) = &mut self.spool
        {
            match spool.pop(PIECE_BYTES) {
                Ok(piece) => self.send(piece)?,
                Err(error) => return self.cut_off(&format!("cannot be read ({error})")),
            }
            // A reader that has caught up costs no disk.
            self.spool.take_if(|spool| spool.is_empty());
        }
        Continue(())
    }

    fn send(&mut self, piece: Vec<u8>) -> ControlFlow<()> {
        if self.link.messages.send(Message::Piece(piece)).is_err() {
            return Break(());
        }
        self.piece_count += 1;
        (self.link.wake)();
        Continue(())
    }

    fn tell_lack(&mut self, reason: &str) {
        if !std::mem::replace(&mut self.has_told_lack, true) {
            warn!(
                client = self.client,
                path = %self.space.directory().display(),
                "an RDB file waits for its slow reader, because a temporary file {reason}; it is \
                 cut off if the memory runs short, so free some disk space"
            );
        }
    }

    /// Drops the file at once. The reader would miss its bytes, so the copy ends.
    fn cut_off(&mut self, reason: &str) -> ControlFlow<()> {
        self.spool = None;
        warn!(
            client = self.client,
            path = %self.space.directory().display(),
            "an RDB file is cut off, because the temporary file for its slow reader {reason}; \
             check the disk and its free space, or use \"quorate export\""
        );
        Break(())
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc::channel;
    use std::thread;

    use super::*;
    use crate::space::Needs;

    /// The other side of an outlet whose credit is used up.
    struct Reactor {
        messages: Receiver<Message>,
        answers: Sender<Answer>,
        signals: Arc<Signals>,
        space: Arc<Space>,
        _directory: tempfile::TempDir,
    }

    impl Reactor {
        fn with_outlet() -> (Reactor, Outlet) {
            let directory = tempfile::tempdir().expect("a directory");
            let ((to_reactor, messages), (answers, from_reactor)) = (channel(), channel());
            let reactor = Reactor {
                messages,
                answers,
                signals: Arc::default(),
                space: Space::of(directory.path()),
                _directory: directory,
            };
            let link = Link {
                messages: to_reactor,
                answers: from_reactor,
                signals: Arc::clone(&reactor.signals),
                wake: Box::new(|| ()),
            };
            let mut outlet = Outlet::new(link, "client", &reactor.space);
            outlet.credit = Duration::ZERO;
            reactor.needs(0, 0);
            (reactor, outlet)
        }

        fn needs(&self, planned_bytes: u64, urgent_bytes: u64) {
            let needs = Needs {
                planned_bytes,
                urgent_bytes,
            };
            let free_bytes = self.space.free_bytes().expect("a directory");
            self.space.set_needs(needs, free_bytes, false);
        }

        /// Takes pieces until the end. Returns their bytes, and the most space that the file took.
        fn read(&self) -> (Vec<u8>, u64) {
            let (mut bytes, mut file_bytes) = (Vec::new(), 0);
            while let Ok(Message::Piece(piece)) = self.messages.recv() {
                bytes.extend(piece);
                file_bytes = file_bytes.max(self.space.reader_bytes());
                let _ = self.answers.send(Answer::Taken);
            }
            (bytes, file_bytes)
        }
    }

    fn copy() -> Vec<u8> {
        Vec::from_iter(0..251).repeat(20_000)
    }

    fn put_copy(outlet: &mut Outlet) -> ControlFlow<()> {
        copy().chunks(100_000).try_for_each(|it| outlet.put(it))
    }

    fn finish(mut outlet: Outlet) {
        assert!(outlet.flush().is_continue());
        outlet.end(true);
    }

    #[test]
    fn a_copy_is_written_before_its_reader_takes_a_byte() {
        let (reactor, mut outlet) = Reactor::with_outlet();
        assert!(put_copy(&mut outlet).is_continue());
        let thread = thread::spawn(|| finish(outlet));
        let (bytes, file_bytes) = reactor.read();
        thread.join().expect("no panic");
        assert!(bytes == copy() && file_bytes > 4_000_000);
        assert!(reactor.signals.has_read_all.load(Ordering::Relaxed));
        assert_eq!(reactor.space.reader_bytes(), 0);
    }

    #[test]
    fn without_room_a_copy_goes_at_the_pace_of_its_reader() {
        let (reactor, mut outlet) = Reactor::with_outlet();
        reactor.needs(u64::MAX, 0);
        let thread = thread::spawn(|| {
            assert!(put_copy(&mut outlet).is_continue());
            assert!(!outlet.has_told_use);
            finish(outlet);
        });
        assert!(reactor.read() == (copy(), 0));
        thread.join().expect("no panic");
    }

    #[test]
    fn the_file_gives_way_to_the_log_and_the_next_snapshot() {
        let (reactor, mut outlet) = Reactor::with_outlet();
        assert!(put_copy(&mut outlet).is_continue());
        reactor.needs(u64::MAX, u64::MAX);
        assert!(outlet.flush().is_break());
        assert_eq!(reactor.space.reader_bytes(), 0);
    }

    #[test]
    fn the_file_goes_when_its_reader_leaves() {
        let (reactor, mut outlet) = Reactor::with_outlet();
        assert!(put_copy(&mut outlet).is_continue());
        drop(reactor.answers);
        assert!(outlet.flush().is_break());
        outlet.end(false);
        assert_eq!(reactor.space.reader_bytes(), 0);
    }
}
