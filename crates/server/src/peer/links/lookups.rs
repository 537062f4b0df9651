//! Resolves the host names of links, several at once, so that a slow name delays no other.

use std::io;
use std::sync::Arc;

use mio::Waker;

use crate::peer::resolver::{Answer, Resolver};

const THREADS_MAX: usize = 16;

/// Resolver threads with at most one question each. A thread starts when all others are busy.
#[derive(Debug)]
pub(super) struct Lookups {
    waker: Arc<Waker>,
    busy: Vec<Resolver>,
    free: Vec<Resolver>,
}

impl Lookups {
    pub(super) fn new(waker: Arc<Waker>) -> Lookups {
        Lookups {
            waker,
            busy: Vec::new(),
            free: Vec::new(),
        }
    }

    /// Starts resolving the address of link `index`. Returns false if all threads are busy.
    pub(super) fn ask(&mut self, index: usize, address: &str) -> io::Result<bool> {
        if self.busy.len() == THREADS_MAX {
            return Ok(false);
        }
        let resolver = self.free.pop();
        let mut resolver = resolver.unwrap_or_else(|| Resolver::new(Arc::clone(&self.waker)));
        resolver.ask(index, address)?;
        self.busy.push(resolver);
        Ok(true)
    }

    pub(super) fn answer(&mut self) -> Option<Answer> {
        let mut busy = self.busy.iter_mut().enumerate();
        let (place, answer) = busy.find_map(|(place, it)| Some((place, it.answer()?)))?;
        self.free.push(self.busy.swap_remove(place));
        Some(answer)
    }
}
