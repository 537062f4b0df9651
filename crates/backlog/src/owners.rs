//! The items of many owners, under one count of bytes.

use std::collections::BTreeMap;

/// The items of one owner.
pub trait Holding {
    fn bytes(&self) -> usize;
}

/// The holdings of sessions or of relays, by their numbers. Each change passes through here, so the count is exact.
#[derive(Debug, Default)]
pub struct Owners<H> {
    holdings: BTreeMap<u64, H>,
    bytes: usize,
}

impl<H: Holding> Owners<H> {
    /// Changes an owner's holding. `new` makes it if there is none.
    #[inline]
    pub fn change<R>(
        &mut self,
        owner: u64,
        new: impl FnOnce() -> H,
        change: impl FnOnce(&mut H) -> R,
    ) -> R {
        let holding = self.holdings.entry(owner).or_insert_with(|| {
            let holding = new();
            self.bytes += holding.bytes();
            holding
        });
        self.bytes -= holding.bytes();
        let result = change(holding);
        self.bytes += holding.bytes();
        result
    }

    pub fn change_all(&mut self, mut change: impl FnMut(&mut H)) {
        self.retain(|_, holding| {
            change(holding);
            true
        });
    }

    pub fn retain(&mut self, mut stays: impl FnMut(u64, &mut H) -> bool) {
        self.holdings.retain(|owner, it| stays(*owner, it));
        self.bytes = self.holdings.values().map(H::bytes).sum();
    }

    #[inline]
    pub fn holdings(&self) -> &BTreeMap<u64, H> {
        &self.holdings
    }

    #[inline]
    pub fn bytes(&self) -> usize {
        self.bytes
    }
}
