//! Keeps the counts of subscribers that nodes report in their notes.
//!
//! A node's counts end together with its waits: when it restarts, seems dead or is removed.

use super::Store;
use crate::system::{SubscriberCount, Subscribers, tables};

impl Store {
    /// Stores counts of the node that sent the current batch.
    pub(super) fn set_subscribers(&mut self, replaces: bool, counts: Vec<SubscriberCount>) {
        let gateway = self.state.waits.gateway;
        if replaces {
            self.forget_subscribers(gateway);
        }
        for SubscriberCount { topic, name, count } in counts {
            let key = Subscribers::key(gateway, topic, &name);
            let record = (count > 0).then_some(u64::from(count));
            self.state
                .set_record(&tables::SUBSCRIBERS, &key[..], record.as_ref());
            self.state.subscribers.set(gateway, topic, &name, count);
        }
    }

    pub(super) fn forget_subscribers(&mut self, gateway: u64) {
        for key in self.state.subscribers.remove(gateway) {
            self.state.set_record(&tables::SUBSCRIBERS, &key[..], None);
        }
    }
}
