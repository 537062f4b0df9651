//! Copies of a shard's volumes, which run at other addresses.

use shards::{ShardId, Standing};
use vfs::{Crash, MemVfs};

use super::Shards;
use super::joining::at;
use crate::common::show;

const ORIGINAL: usize = 2;
const COPY: usize = 3;

/// Returns two shards, and a copy of the second one's volume in which `a` is `old`.
fn with_volume() -> (Shards, MemVfs) {
    let mut shards = Shards::resting(2, 1);
    assert_eq!(shards.start_group(), COPY);
    shards.group(COPY).crash(1);
    assert_eq!(shards.owner("a"), ORIGINAL);
    assert_eq!(shards.relayed(1, "SET a old"), "OK");
    // Its relay has a lane to the first shard, which a later start of the node would take over.
    assert_eq!(shards.relayed(ORIGINAL, "INCR b"), "1");
    let volume = shards.group(ORIGINAL).node(1).vfs.copy();
    volume.crash(Crash::LoseUnsynced);
    (shards, volume)
}

impl Shards {
    fn relayed(&mut self, group: usize, line: &str) -> String {
        let client = self.group(group).client(1);
        show(&self.call(group, client, &Vec::from_iter(line.split(' '))))
    }

    fn start_copy(&mut self, volume: MemVfs) {
        let world = self.group(COPY);
        (world.host, world.config) = (ORIGINAL as u8, at::<3, 1>);
        world.node(1).vfs = volume;
        world.start(1);
    }

    fn await_closed_copy(&mut self) {
        self.run_until("the copy closes", |it| {
            it.state(COPY).standing() == Standing::Closed && it.state(COPY).number().is_some()
        });
    }

    #[track_caller]
    fn assert_original_serves(&mut self, value: &str) {
        let listed = self.state(1).roster().get(ShardId(2)).expect("a shard");
        assert_eq!(listed.contact.members[0].peer_address, "127.0.0.2:8001");
        assert_eq!(self.relayed(1, "GET a"), value);
        assert_eq!(self.relayed(ORIGINAL, "INCR b"), "2");
    }
}

#[test]
fn a_copy_that_meets_its_original_closes_for_good() {
    let (mut shards, volume) = with_volume();
    shards.cut.extend([(COPY, 1), (1, COPY)]);
    shards.start_copy(volume);
    shards.await_closed_copy();

    shards.cut.clear();
    shards.group(ORIGINAL).crash(1);
    shards.reconfigure(COPY, at::<3, 1>);
    shards.run_ms(5_000);
    shards.group(ORIGINAL).start(1);
    shards.assert_original_serves("old");
}

#[test]
fn an_isolated_copy_waits_until_another_shard_betrays_it() {
    let (mut shards, volume) = with_volume();
    shards.cut.extend([(COPY, 1), (COPY, ORIGINAL)]);
    shards.start_copy(volume);
    shards.run_ms(5_000);
    shards.cut.remove(&(COPY, 1));
    let client = shards.group(COPY).client(1);
    shards.group(COPY).send(client, &[&["INCR", "b"]]);
    shards.run_ms(5_000);
    assert_eq!(shards.relayed(1, "SET a new"), "OK");
    shards.await_closed_copy();
    shards.assert_original_serves("new");
}

#[test]
fn an_answer_draws_no_further_question() {
    let (mut shards, volume) = with_volume();
    shards.cut.insert((COPY, ORIGINAL));
    shards.start_copy(volume);
    let before = shards.delivered_count;
    shards.run_ms(2_000);
    let count = shards.delivered_count - before;
    assert!(count < 100, "{count}");
}

#[test]
fn an_old_copy_does_not_replace_an_original_that_is_down() {
    let (mut shards, volume) = with_volume();
    assert_eq!(shards.relayed(1, "SET a new"), "OK");
    shards.run_ms(2_500);
    shards.group(ORIGINAL).crash(1);
    shards.run_ms(4_000);
    shards.start_copy(volume);
    shards.await_closed_copy();
    shards.group(ORIGINAL).start(1);
    shards.assert_original_serves("new");
}

#[test]
fn the_last_state_of_a_stopped_shard_is_a_move() {
    let (mut shards, _) = with_volume();
    assert_eq!(shards.relayed(1, "SET a new"), "OK");
    shards.run_ms(2_500);
    shards.relocate(ORIGINAL, COPY, at::<3, 1>);
    shards.await_hosts(&[1, COPY]);
    assert_eq!(shards.relayed(1, "GET a"), "new");
}
