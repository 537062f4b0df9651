//! The archive in a cluster: the held log, takeovers, restarts and stops. Crate `archive` tests the rules.

use std::collections::BTreeMap;

use archive::{Catalog, Done, Job, Kind, Name, Object, Request, Segment, Span, State, Status};
use group::{Config, PeerMessage};

use crate::common::{Fate, TICK_MS, World};

const LOG_BYTES_MAX: u64 = 20_000;

/// A snapshot every few writes. Only the archive keeps log behind it.
fn archived(config: &mut Config) {
    (config.snapshot_log_bytes_min, config.snapshot_log_bytes_max) = (2_000, 2_000);
    config.log_tail_bytes = 0;
    config.archive = Some(archive::Config {
        lag_ms: 500,
        log_bytes_max: LOG_BYTES_MAX,
        ..archive::Config::default()
    });
}

/// A cluster with a store.
struct Site {
    world: World,
    objects: BTreeMap<String, (Object, Option<Segment>)>,
    is_absent: bool,
}

impl Site {
    fn new(world: World) -> Site {
        let mut site = Site {
            world,
            objects: BTreeMap::new(),
            is_absent: false,
        };
        site.catch_up();
        site
    }

    fn write(&mut self, count: u32) {
        let leader = self.world.leader();
        let client = self.world.client(leader);
        for _ in 0..count {
            self.world.call(client, &["SET", "key", &"x".repeat(100)]);
        }
    }

    /// Waits until the archive has the leader's log, and returns the spans.
    fn catch_up(&mut self) -> Vec<Span> {
        let leader = self.world.leader();
        self.run_until(|site| site.status(leader).lag_ms == 0);
        let spans = self.catalog().spans();
        let last = self.world.replica(leader).raft().last();
        assert_eq!(spans.last().map(|span| span.to.id), Some(last));
        spans
    }

    fn run_until(&mut self, mut is_done: impl FnMut(&mut Site) -> bool) {
        for _ in 0..3_000 {
            for id in 1..=self.world.nodes.len() as u64 {
                for Request { id: request, job } in std::mem::take(&mut self.world.node(id).archive)
                {
                    let (result, now) = (self.carry_out(job), self.world.now);
                    self.world
                        .replica(id)
                        .at(now)
                        .group_mut()
                        .archive_done(request, result);
                }
            }
            self.world.run_ms(TICK_MS);
            if is_done(self) {
                return;
            }
        }
        panic!("half a minute has passed");
    }

    fn carry_out(&mut self, job: Job) -> Result<Done, String> {
        let (name, segment) = match job {
            _ if self.is_absent => return Err("the store is absent".to_owned()),
            Job::List(listing) => return Ok(Done::Listed(listing.survey(&self.catalog()))),
            Job::Delete(names) => panic!("nothing is old enough: {names:?}"),
            Job::PutSegment(segment) => (segment.encode().0, Some(segment)),
            Job::PutSnapshot { timeline, last } => {
                let name = Name {
                    timeline,
                    kind: Kind::Snapshot,
                    last,
                    checksum: 0,
                };
                (name, None)
            }
        };
        let object = Object { name, bytes: 1 };
        self.objects.insert(name.to_string(), (object, segment));
        Ok(Done::Stored(object))
    }

    fn catalog(&self) -> Catalog {
        self.objects.values().map(|(object, _)| *object).collect()
    }

    fn status(&mut self, id: u64) -> Status {
        self.world
            .replica(id)
            .group()
            .archive_status()
            .expect("an archive")
    }

    /// Returns the number of entries in a node's log.
    fn log_length(&mut self, id: u64) -> u64 {
        let raft = self.world.replica(id).raft();
        raft.last_index().0 - raft.base().index.0
    }
}

#[test]
fn every_node_holds_its_log_through_an_outage_and_a_new_leader_uploads_it() {
    let mut site = Site::new(World::ready_with(3, archived));
    site.is_absent = true;
    site.write(60);
    let (leader, follower) = (site.world.leader(), site.world.follower());
    site.run_until(|site| site.status(follower).state == State::Failing);
    assert!(site.world.node(follower).snapshots_taken > 2);
    assert!((10_000..LOG_BYTES_MAX).contains(&site.status(follower).held_bytes));
    site.world.crash(leader);
    site.is_absent = false;
    assert_eq!(site.catch_up().len(), 1);
    // No further snapshot is needed to release the log.
    site.run_until(|site| site.log_length(follower) < 15);
    assert_eq!(site.status(follower).gap, None);
}

#[test]
fn the_log_is_held_only_up_to_the_bound() {
    let mut site = Site::new(World::ready_with(3, archived));
    site.is_absent = true;
    site.write(300);
    for id in 1..=3 {
        assert!(site.status(id).held_bytes < LOG_BYTES_MAX + 3_000);
        assert!(site.log_length(id) < 150);
    }
    site.is_absent = false;
    assert_eq!(site.catch_up().len(), 2);
    assert!((1..=3).all(|id| site.status(id).gap.is_some()));
}

#[test]
fn a_full_disk_holds_nothing() {
    let mut site = Site::new(World::ready_with(3, archived));
    site.is_absent = true;
    site.write(60);
    let (follower, now) = (site.world.follower(), site.world.now);
    assert!(site.log_length(follower) >= 60);
    site.world
        .replica(follower)
        .at(now)
        .group_mut()
        .set_disk_full(true);
    site.world.run_ms(TICK_MS);
    assert!(site.log_length(follower) < 15);
}

#[test]
fn a_restarted_cluster_holds_its_log_until_it_has_found_its_timeline() {
    let mut site = Site::new(World::ready_with(3, archived));
    site.write(20);
    site.catch_up();
    site.is_absent = true;
    site.write(20);
    (1..=3).for_each(|id| site.world.crash(id));
    (1..=3).for_each(|id| site.world.start(id));
    site.write(30);
    site.is_absent = false;
    assert_eq!(site.catch_up().len(), 1);
}

#[test]
fn the_log_that_was_held_before_a_restart_is_released_without_further_writes() {
    let mut site = Site::new(World::ready_with(1, archived));
    site.is_absent = true;
    site.write(60);
    site.world.crash(1);
    site.world.start(1);
    site.is_absent = false;
    assert_eq!(site.catch_up().len(), 1);
    site.run_until(|site| site.log_length(1) < 15);
}

#[test]
fn a_follower_that_has_installed_a_snapshot_can_take_over_once_the_archive_has_passed_it() {
    let mut site = Site::new(World::ready_with(3, archived));
    let (leader, follower) = (site.world.leader(), site.world.follower());
    site.world.crash(follower);
    site.world.run_ms(1_000);
    site.write(40);
    site.catch_up();
    site.world.start(follower);
    site.run_until(|site| {
        site.status(follower).lag_ms == 0 && site.world.replica(follower).is_ready()
    });
    assert_eq!(site.world.node(follower).snapshots_installed, 1);
    // Only this follower gets the next entries, so it wins the election.
    site.world.cut.insert((leader, 6 - leader - follower));
    site.write(30);
    site.world.crash(leader);
    assert_eq!(site.world.leader(), follower);
    assert_eq!(site.catch_up().len(), 1);
}

#[test]
fn nodes_that_stop_together_leave_nothing_unarchived() {
    for count in [1, 3] {
        let mut site = Site::new(World::ready_with(count, archived));
        site.write(3);
        let (leader, now) = (site.world.leader(), site.world.now);
        (1..=count).for_each(|id| site.world.replica(id).begin_shutdown(now));
        let last = site.world.replica(leader).raft().last();
        site.run_until(|site| (1..=count).all(|id| site.world.replica(id).shutdown_finished()));
        assert!(site.catalog().spans()[0].to.index() >= last.index);
        assert!(site.world.now.since_us(now.mono_us) < 200_000);
    }
}

#[test]
fn a_segment_carries_the_hash_that_the_replicas_compare() {
    let mut site = Site::new(World::ready_with(3, |config| {
        archived(config);
        config.state_check_entries = 1;
    }));
    let (sender, receiver) = std::sync::mpsc::channel();
    site.world.fate = Box::new(move |_, _, message| {
        if let PeerMessage::StateHash(told) = message {
            sender.send(*told).expect("the test runs");
        }
        Fate::Arrives
    });
    site.write(3);
    site.catch_up();
    let told = receiver.try_iter().last().expect("a hash");
    let segments = site.objects.values().flat_map(|(_, segment)| segment);
    let check = segments.flat_map(|it| &it.checks).last().expect("a check");
    assert_eq!(
        (check.index, check.scheme, check.hash),
        (told.index, told.scheme, told.hash)
    );
}

#[test]
fn followers_say_that_a_leader_without_the_setting_uploads_nothing() {
    let mut site = Site::new(World::ready_with(3, archived));
    let (leader, follower) = (site.world.leader(), site.world.follower());
    site.world.crash(follower);
    site.world.config = |_| {};
    site.world.start(follower);
    let other = 6 - leader - follower;
    site.world.cut.insert((leader, other));
    site.write(1);
    site.world.crash(leader);
    assert_eq!(site.world.leader(), follower);
    assert_eq!(site.world.replica(follower).group().archive_status(), None);
    site.run_until(|site| site.status(other).state == State::NoUploader);
    let status = site.status(other);
    assert!(
        status.uploader.is_none() && status.lag_ms > 2_000,
        "{status:?}"
    );
}

#[test]
fn an_idle_cluster_archives_its_time_once_a_minute() {
    let mut site = Site::new(World::ready_with(3, archived));
    let before = site.catch_up()[0].to;
    site.world.run_ms(61_000);
    let after = site.catch_up()[0].to;
    assert_eq!(after.index(), before.index().next());
    assert!(after.time_ms >= before.time_ms + 60_000, "{after:?}");
}
