//! The means for [`Canary::SharedLeafChanged`].
//!
//! Safe Rust cannot write to bytes that are shared. So the writer changes its copy as usual, and this module shows the
//! changed bytes to the other owners. Without the canary, all functions do nothing.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::sync::Arc;

use crate::{Canary, canary};

/// The old bytes, which are kept so that their address is not used again, and the new ones.
type Overwritten = (Arc<[u8]>, &'static [u8]);

thread_local! {
    static BY_ADDRESS: RefCell<BTreeMap<usize, Overwritten>> = const { RefCell::new(BTreeMap::new()) };
}

/// Returns the bytes that are about to change, if they have other owners.
#[inline(always)]
pub fn shared(bytes: &Arc<[u8]>) -> Option<Arc<[u8]>> {
    let is_shared =
        canary(Canary::SharedLeafChanged) && !bytes.is_empty() && Arc::strong_count(bytes) > 1;
    is_shared.then(|| Arc::clone(bytes))
}

/// Shows `new` to the other owners from now on. The memory is never freed.
#[inline(always)]
pub fn overwrite(shared: Option<Arc<[u8]>>, new: &[u8]) {
    if let Some(old) = shared {
        let new: &[u8] = new.to_vec().leak();
        BY_ADDRESS.with_borrow_mut(|all| all.insert(old.as_ptr().addr(), (old, new)));
    }
}

/// Returns the bytes as their owner sees them.
#[inline(always)]
pub fn read(bytes: &[u8]) -> &[u8] {
    if !canary(Canary::SharedLeafChanged) {
        return bytes;
    }
    BY_ADDRESS.with_borrow(|all| {
        all.get(&bytes.as_ptr().addr())
            .map_or(bytes, |(_, new)| *new)
    })
}
