//! Runs the reactor, and keeps it running while its thread is stuck in an inline write.
//!
//! Any sync can take seconds, or hang. The node must still send heartbeats, serve reads and time
//! requests out. The main thread therefore unlocks the reactor for each inline write. If the write
//! takes long, a standby thread runs the turns until the main thread is back.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread::{self, Thread};
use std::time::Duration;

use mio::Events;

use super::{EVENTS_MAX, Reactor, Turn};
use crate::error::ServeError;

/// The standby takes over after once to twice this time.
const PATIENCE: Duration = Duration::from_millis(2);

/// The usual stack of a main thread, because both threads run the same code.
const STACK_BYTES: usize = 8 << 20;

/// The state that both threads share.
struct Shared<'a> {
    event_loop: Mutex<EventLoop<'a>>,
    /// Counts the starts and the ends of inline writes, so it is odd during one.
    epoch: AtomicU64,
    has_ended: AtomicBool,
}

struct EventLoop<'a> {
    reactor: &'a mut Reactor,
    events: Events,
    /// The result of the last turn.
    last_turn: Result<Turn, ServeError>,
}

/// Runs turns until the node must stop or fails.
pub(super) fn run(reactor: &mut Reactor) -> Result<(), ServeError> {
    let shared = Shared {
        event_loop: Mutex::new(EventLoop {
            reactor,
            events: Events::with_capacity(EVENTS_MAX),
            last_turn: Ok(Turn::Again),
        }),
        epoch: AtomicU64::new(0),
        has_ended: AtomicBool::new(false),
    };
    thread::scope(|scope| {
        let standby = thread::Builder::new()
            .name("standby".into())
            .stack_size(STACK_BYTES)
            .spawn_scoped(scope, || shared.stand_by())
            .map_err(ServeError::system("start the standby thread"))?;
        let _guard = EndStandby(&shared.has_ended, standby.thread());
        shared.run_main(standby.thread())
    })
}

impl Shared<'_> {
    fn run_main(&self, standby: &Thread) -> Result<(), ServeError> {
        let lock = || {
            self.event_loop
                .lock()
                .unwrap_or_else(PoisonError::into_inner)
        };
        let mut event_loop = lock();
        let waker = Arc::clone(&event_loop.reactor.parts.stopper.waker);
        while event_loop.is_running() {
            event_loop.turn();
            let Some(write) = event_loop.reactor.inline_write.take() else {
                continue;
            };
            drop(event_loop);
            self.epoch.fetch_add(1, Ordering::SeqCst);
            // This makes no system call while the standby sleeps after an earlier write.
            standby.unpark();
            write.run();
            self.epoch.fetch_add(1, Ordering::SeqCst);
            event_loop = self.event_loop.try_lock().unwrap_or_else(|failure| {
                drop(failure);
                // If this fails, the standby's poll ends at the next tick.
                let _ = waker.wake();
                lock()
            });
            event_loop.reactor.inline_policy.write_ended();
        }
        std::mem::replace(&mut event_loop.last_turn, Ok(Turn::Stop)).map(drop)
    }

    fn stand_by(&self) {
        while !self.has_ended.load(Ordering::SeqCst) {
            let epoch = self.epoch.load(Ordering::SeqCst);
            let is_stuck = || epoch % 2 == 1 && self.epoch.load(Ordering::SeqCst) == epoch;
            thread::sleep(PATIENCE);
            if is_stuck()
                && let Ok(mut event_loop) = self.event_loop.try_lock()
            {
                while is_stuck() && event_loop.is_running() {
                    event_loop.turn();
                }
            }
            // Check before parking: a turn may have consumed the token of `unpark`.
            if self.epoch.load(Ordering::SeqCst) == epoch && !self.has_ended.load(Ordering::SeqCst)
            {
                thread::park();
            }
        }
    }
}

impl EventLoop<'_> {
    fn turn(&mut self) {
        let slept = self.reactor.sleep(&mut self.events);
        self.last_turn = slept.and_then(|()| self.reactor.turn(&self.events));
    }

    fn is_running(&self) -> bool {
        matches!(self.last_turn, Ok(Turn::Again))
    }
}

/// Ends the standby when dropped, also after a panic.
struct EndStandby<'a>(&'a AtomicBool, &'a Thread);

impl Drop for EndStandby<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::SeqCst);
        self.1.unpark();
    }
}
