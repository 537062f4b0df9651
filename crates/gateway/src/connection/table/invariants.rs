//! Checks the connections against their lists, and against the account.

use std::collections::BTreeSet;

use crate::client::{ClientId, ClientPort};
use crate::connection::Connection;
use crate::connection::holdings::name_bytes;
use crate::connection::runs::Runs;

use super::Connections;

impl Connections {
    /// `is_awaited` returns true if another part of the gateway will wake a client.
    pub(crate) fn check_invariants(&self, is_awaited: impl Fn(ClientId, &Connection) -> bool) {
        let runnable = BTreeSet::from_iter(&self.runnable);
        let flushing = BTreeSet::from_iter(self.orders.flush.iter().chain(&self.inner_orders));
        let audited = BTreeSet::from_iter(self.audits.iter().map(|it| &it.1));
        for (client, connection) in self.iter() {
            connection.check_invariants(client);
            assert_eq!(
                [
                    connection.is_runnable,
                    connection.is_flushing,
                    connection.holdings.awaits_audit
                ],
                [&runnable, &flushing, &audited].map(|list| list.contains(&client)),
                "the flags of {client:?} differ from the lists to run, flush and audit"
            );
            if connection.input.has_stalled_request() && !connection.is_closing() {
                // The end of a run wakes its client, and so does the end of the output.
                let is_woken = connection.is_runnable
                    || connection.has_run_in_flight()
                    || !connection.output.is_empty()
                    || self.stalled.contains(&client)
                    || is_awaited(client, connection);
                assert!(
                    is_woken,
                    "a request of {client:?} waits, and nothing will wake it: {:?}",
                    connection.wait
                );
            }
        }
        self.check_sums();
    }

    fn check_sums(&self) {
        let connections = Vec::from_iter(self.iter().map(|it| it.1));
        let check = |name: &str, kept: usize, share: fn(&Connection) -> usize| {
            let sum: usize = connections.iter().copied().map(share).sum();
            assert_eq!(
                kept, sum,
                "the count of {name} differs from the sessions' sum"
            );
        };
        let account = &self.account;
        check("sessions", self.count, |_| 1);
        check("inner sessions", self.inner_count, |it| {
            usize::from(it.info.port == ClientPort::Relayed)
        });
        check("output", account.own_bytes, |it| it.output.charged_bytes);
        check(
            "promises",
            account.relayed_promised_bytes,
            Connection::promised_bytes,
        );
        check("input", account.read_ahead_bytes, |it| {
            it.input.read_ahead_bytes
        });
        check("memory", account.session_bytes, |it| {
            it.holdings.allocated_bytes
        });
        check("holdings", account.holding_bytes, |it| {
            it.holdings.charged_bytes
        });
        check("uploads", account.upload_bytes, |it| {
            it.holdings.upload_bytes
        });
    }
}

impl Connection {
    fn check_invariants(&self, client: ClientId) {
        assert!(
            self.db < kv::DATABASE_COUNT,
            "{client:?} has database {}",
            self.db
        );
        assert!(
            !(self.is_sentinel_client() && self.is_authenticated()),
            "the Sentinel client {client:?} has a user's rights"
        );
        assert!(
            self.runs == Runs::Idle || self.has_run_in_flight(),
            "{client:?} waits for a run that has not begun"
        );
        assert!(
            self.has_run_in_flight() || (self.put_aside.is_none() && !self.waits_for_data()),
            "{client:?} has reads or a wait without a run"
        );
        assert!(
            self.put_aside.is_none() || !self.output.is_empty() || self.is_closing(),
            "no output of {client:?} will resume its reads"
        );
        self.output.check_invariants();
        if !self.holdings.awaits_audit && !self.is_runnable && !self.is_closing() {
            self.check_holdings(client);
        }
    }

    /// Measures a connection at rest again. No later audit would mend its counts.
    fn check_holdings(&self, client: ClientId) {
        let names = [&self.channels, &self.patterns, &self.shard_channels]
            .into_iter()
            .flatten();
        let subscription_bytes: usize = names.map(|it| name_bytes(it)).sum();
        let watch_bytes: usize = self.watches.iter().map(|it| it.key.len()).sum();
        assert_eq!(
            (self.holdings.subscription_bytes, self.holdings.watch_bytes),
            (subscription_bytes, watch_bytes),
            "the subscriptions or watches of {client:?} are miscounted"
        );
        let (charged, held) = (self.holdings.charged_bytes, self.holding_bytes());
        assert!(
            held <= charged,
            "{client:?} holds {held} bytes, but the account has {charged}"
        );
    }
}
