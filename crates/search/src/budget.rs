//! Counts the work and the memory of one query, or of indexing one document.

use std::cell::RefCell;

use crate::Error;

/// A budget asks the watch of its thread after this many steps.
const WATCH_STEPS: u64 = 1 << 13;

type Watch = Box<dyn Fn() -> Result<(), Error>>;

thread_local! {
    /// A budget is `Copy`, so it cannot hold this itself.
    static WATCH: RefCell<Option<Watch>> = const { RefCell::new(None) };
}

/// Runs `work`. Meanwhile the budgets of this thread call `check` now and then, and fail with its error.
pub fn watch<R>(check: impl Fn() -> Result<(), Error> + 'static, work: impl FnOnce() -> R) -> R {
    /// Puts the earlier watch back, also after a panic.
    struct Earlier(Option<Watch>);
    impl Drop for Earlier {
        fn drop(&mut self) {
            WATCH.set(self.0.take());
        }
    }
    let _earlier = Earlier(WATCH.replace(Some(Box::new(check))));
    work()
}

/// The limits of one piece of work. A *step* is about 30 ns, as in the budget of a command.
#[derive(Clone, Copy, Debug)]
pub struct Budget {
    steps: u64,
    steps_max: u64,
    /// The steps up to which nothing needs a check.
    steps_unchecked: u64,
    bytes: u64,
    bytes_max: u64,
}

impl Budget {
    pub const UNLIMITED: Budget = Budget::new(u64::MAX, u64::MAX);

    pub const fn new(steps_max: u64, bytes_max: u64) -> Budget {
        Budget {
            steps: 0,
            steps_max,
            steps_unchecked: 0,
            bytes: 0,
            bytes_max,
        }
    }

    /// # Errors
    /// Fails once the steps exceed their limit, or the thread's [`watch`] fails.
    #[inline]
    pub fn charge(&mut self, steps: usize) -> Result<(), Error> {
        self.steps = self.steps.saturating_add(steps as u64);
        match self.steps <= self.steps_unchecked {
            true => Ok(()),
            false => self.check(),
        }
    }

    #[cold]
    fn check(&mut self) -> Result<(), Error> {
        if self.steps > self.steps_max {
            return Err(Error::Steps(self.steps_max));
        }
        WATCH.with_borrow(|it| it.as_ref().map_or(Ok(()), |check| check()))?;
        self.steps_unchecked = self.steps_max.min(self.steps.saturating_add(WATCH_STEPS));
        Ok(())
    }

    /// Charges memory before it is allocated.
    ///
    /// # Errors
    /// Fails once the bytes exceed their limit.
    #[inline]
    pub fn charge_bytes(&mut self, bytes: usize) -> Result<(), Error> {
        self.bytes = self.bytes.saturating_add(bytes as u64);
        match self.bytes <= self.bytes_max {
            true => Ok(()),
            false => Err(Error::Bytes(self.bytes_max)),
        }
    }

    /// Takes back the charge for memory that was freed.
    #[inline]
    pub fn release_bytes(&mut self, bytes: usize) {
        self.bytes = self.bytes.saturating_sub(bytes as u64);
    }

    pub fn steps_taken(&self) -> u64 {
        self.steps
    }

    pub fn steps_left(&self) -> u64 {
        self.steps_max.saturating_sub(self.steps)
    }

    pub fn bytes_left(&self) -> u64 {
        self.bytes_max.saturating_sub(self.bytes)
    }
}

/// Returns the memory of an allocation. The allocator rounds it up to a size class.
pub(crate) fn heap_bytes(size: usize) -> usize {
    (size + size / 16).next_multiple_of(8)
}

/// Returns the memory of a row's names and values.
pub(crate) fn fields_bytes(fields: &[(Vec<u8>, Vec<u8>)]) -> usize {
    let texts = fields.iter().map(|it| it.0.capacity() + it.1.capacity());
    size_of_val(fields) + texts.sum::<usize>()
}
