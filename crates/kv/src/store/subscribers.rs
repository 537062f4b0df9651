//! Keeps the counts of subscribers that nodes report in their notes.
//!
//! A node's counts end together with its waits: when it restarts, seems dead or is removed.

use crate::runtime::State;
use crate::system::{SubscriberCount, Subscribers, tables};

/// Stores counts of the node that sent the current batch.
pub(super) fn set_subscribers(state: &mut State, replaces: bool, counts: Vec<SubscriberCount>) {
    let gateway = state.waits.gateway;
    if replaces {
        forget_subscribers(state, gateway);
    }
    for SubscriberCount { topic, name, count } in counts {
        let key = Subscribers::key(gateway, topic, &name);
        let record = (count > 0).then_some(u64::from(count));
        state.set_record(&tables::SUBSCRIBERS, &key[..], record.as_ref());
        state.subscribers.set(gateway, topic, &name, count);
    }
}

pub(super) fn forget_subscribers(state: &mut State, gateway: u64) {
    for key in state.subscribers.remove(gateway) {
        state.set_record(&tables::SUBSCRIBERS, &key[..], None);
    }
}
