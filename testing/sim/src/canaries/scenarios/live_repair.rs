//! Mistakes in the repair of a running node that need a rare state. A lone replica gets made-up reports
//! from its log.

use group::{Config, Now};
use raft::{ClusterId, NodeId, Recovered};
use replica::{Output, Replica, Startup};
use wal::RepairState;

pub(super) fn unreadable_entry_is_awaited_for_ever() {
    assert_eq!(Lone::cannot_read(1).stop, None);
}

pub(super) fn stalled_node_takes_no_snapshot() {
    assert!(!Lone::needs(1).has_snapshot_begun);
}

pub(super) fn node_stops_before_its_snapshot() {
    assert!(Lone::needs(0).may_stop());
}

pub(super) fn fourth_repair_is_ignored() {
    assert_eq!(Lone::repairs_every(1).stop, None);
}

/// A cluster of one. Its writes are durable at once, and its snapshots never end.
struct Lone {
    replica: Replica,
    now: Now,
    has_snapshot_begun: bool,
    stop: Option<String>,
}

impl Lone {
    fn new() -> Lone {
        let now = Now {
            wall_ms: 1_700_000_000_000,
            mono_us: 1_000_000,
        };
        let members = [(NodeId(1), "127.0.0.1:8001".to_owned())].into();
        let config = Config::new(ClusterId(1), NodeId(1), members, [1; 16]);
        let mut lone = Lone {
            replica: Replica::open(Startup::plain(config, Recovered::default(), None, now))
                .expect("a new node"),
            now,
            has_snapshot_begun: false,
            stop: None,
        };
        lone.run_a_second();
        assert!(lone.replica.raft().applied_index().0 > 0);
        lone
    }

    /// Reports damage that reaches this many entries beyond the applied one.
    fn needs(beyond: u64) -> Lone {
        let mut lone = Lone::new();
        lone.report(lone.damage(beyond));
        lone
    }

    /// Like [`Lone::needs`], but the last of these entries is unreadable.
    fn cannot_read(beyond: u64) -> Lone {
        let mut lone = Lone::new();
        let mut state = lone.damage(beyond);
        state.unreadable = state.last;
        lone.report(state);
        lone
    }

    /// Reports four complete repairs.
    fn repairs_every(minutes: u64) -> Lone {
        let mut lone = Lone::new();
        for _ in 0..4 {
            lone.pass_ms(minutes * 60_000);
            let mut state = lone.damage(0);
            lone.report(state.clone());
            assert_eq!(lone.stop, None);
            (state.cause, state.last) = (None, 0);
            lone.report(state);
        }
        lone
    }

    fn may_stop(&mut self) -> bool {
        self.replica.begin_shutdown(self.now);
        self.run_a_second();
        self.replica.shutdown_finished()
    }

    fn report(&mut self, state: RepairState) {
        self.replica
            .at(self.now)
            .group_mut()
            .log_repair_changed(state);
        self.run_a_second();
    }

    fn run_a_second(&mut self) {
        let mut output = Output::default();
        for _ in 0..100 {
            self.pass_ms(10);
            self.replica.tick(self.now);
            self.replica.drain(self.now, &mut output);
            self.has_snapshot_begun |= output.snapshot.is_some();
            self.stop = output.fatal.take();
            if let Some(write) = output.writes.last() {
                self.replica.persisted(self.now, write.id);
            }
        }
    }

    fn pass_ms(&mut self, ms: u64) {
        self.now.wall_ms += ms;
        self.now.mono_us += ms * 1000;
    }

    fn damage(&self, beyond: u64) -> RepairState {
        let mut state = self.replica.group().log_repair().clone();
        state.damage_count += 1;
        state.cause = Some("a flipped bit".to_owned());
        state.last = self.replica.raft().applied_index().0 + beyond;
        state
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unreadable_entry_stops_the_node_only_if_it_is_unapplied() {
        assert_eq!(Lone::cannot_read(0).stop, None);
        let reason = Lone::cannot_read(1).stop.expect("a stop");
        assert!(reason.contains("has not applied"), "{reason}");
    }

    #[test]
    fn a_stalled_node_covers_what_it_has_applied() {
        assert!(!Lone::new().has_snapshot_begun);
        assert!(Lone::needs(1).has_snapshot_begun);
    }

    #[test]
    fn a_stop_waits_for_the_snapshot() {
        assert!(Lone::new().may_stop());
        assert!(!Lone::needs(0).may_stop());
    }

    #[test]
    fn only_the_repairs_of_the_last_hour_count() {
        assert!(Lone::repairs_every(19).stop.is_some());
        assert_eq!(Lone::repairs_every(21).stop, None);
    }
}
