//! Notices take effect once, although their sender or their receiver is restored or removed.

use shards::{Request, ShardId, Standing, Status};

use crate::lost::{lose, replace};
use crate::model::{Faults, Model, spread};

fn three_shards(seed: u64) -> Model {
    let mut model = Model::new(seed, spread(64, 100_000));
    model.add();
    model.add();
    model.rest();
    model
}

/// Gives a group some notices for a slot of another. They continue the sequence 0, 1, 2 in `kept`.
fn keep(model: &mut Model, (from, to): (usize, usize), count: usize, kept: &mut Vec<Vec<u8>>) {
    let slot = model.groups[to].disk.state.home().expect("it has slots");
    for _ in 0..count {
        kept.push(vec![kept.len() as u8]);
        model.keep_for_owner(from, slot, kept[kept.len() - 1].clone());
    }
}

#[track_caller]
fn assert_delivered(model: &mut Model, kept: &[Vec<u8>], seed: u64) {
    model.faults = Faults::default();
    model.run_until("all notices arrive", |model| {
        let mut running = model.groups.iter().filter(|it| !it.is_down);
        running.all(|it| it.disk.state.notice_count() == 0)
    });
    model.rest();
    model.notices.sort();
    assert_eq!(model.notices, kept, "seed {seed}");
}

#[test]
fn a_restored_sender_repeats_no_notice_and_its_new_ones_arrive() {
    for seed in 0..40 {
        let (mut model, mut kept) = (three_shards(seed), Vec::new());
        keep(&mut model, (1, 0), 2, &mut kept);
        keep(&mut model, (1, 2), 2, &mut kept);
        let [before, after] = [(); 2].map(|()| model.draw(60));
        model.run_ms(10 * before);
        let backup = model.groups[1].disk.restored();
        model.run_ms(10 * after);
        lose(&mut model, 1);
        model.faults.message = seed % 2 * 50;
        let restored = model.start(backup);
        keep(&mut model, (restored, 2), 2, &mut kept);
        replace(&mut model, 0, restored, 2, false);
        assert_delivered(&mut model, &kept, seed);
    }
}

#[test]
fn a_recovered_receiver_remembers_its_answer() {
    for seed in 0..12 {
        let (mut model, mut kept) = (three_shards(seed), Vec::new());
        keep(&mut model, (1, 2), 2, &mut kept);
        (0..seed).for_each(|_| model.tick());
        // The sender misses the last answer.
        model.groups[1].is_down = true;
        model.run_ms(100);
        lose(&mut model, 2);
        model.groups[1].is_down = false;
        let recovered = model.start(model.groups[2].disk.restored());
        replace(&mut model, 0, recovered, 3, false);
        assert_delivered(&mut model, &kept, seed);
    }
}

#[test]
fn a_restored_cluster_delivers_the_notices_of_its_backup_once() {
    for seed in 0..12 {
        let (mut model, mut kept) = (three_shards(seed), Vec::new());
        keep(&mut model, (0, 1), 2, &mut kept);
        keep(&mut model, (1, 2), 2, &mut kept);
        (0..seed).for_each(|_| model.tick());
        model.groups.iter_mut().for_each(|it| it.is_down = true);
        let backups = [0, 1, 2].map(|group| model.groups[group].disk.restored());
        let restored = backups.map(|disk| model.start(disk));
        for (shard, group) in (2..).zip(&restored[1..]) {
            replace(&mut model, restored[0], *group, shard, false);
        }
        assert_delivered(&mut model, &kept, seed);
    }
}

#[test]
fn a_shard_passes_notices_on_at_each_stage_of_its_removal() {
    for seed in 0..24 {
        let (mut model, mut kept) = (three_shards(seed), Vec::new());
        model.faults = Faults {
            message: seed % 4 * 50,
            leader: seed % 3 * 5,
        };
        assert_eq!(
            model.request(0, &Request::Remove(ShardId(2))),
            Ok(ShardId(2))
        );
        for status in [Status::Leaving, Status::Drained, Status::Removed] {
            model.run_until("the next stage", |model| {
                model.groups[0].disk.state.roster().status(ShardId(2)) >= Some(status)
            });
            keep(&mut model, (1, 2), 1, &mut kept);
        }
        model.run_until("it retires", |it| {
            it.groups[1].disk.state.standing() == Standing::Retired
        });
        keep(&mut model, (1, 0), 2, &mut kept);
        keep(&mut model, (1, 2), 2, &mut kept);
        assert_delivered(&mut model, &kept, seed);
    }
}

#[test]
fn the_last_notices_of_a_leaving_shard_need_only_the_first_shard() {
    let (mut model, mut kept) = (three_shards(1), Vec::new());
    assert_eq!(
        model.request(0, &Request::Remove(ShardId(2))),
        Ok(ShardId(2))
    );
    model.run_until("it is removed", |model| {
        model.groups[0].disk.state.roster().status(ShardId(2)) == Some(Status::Removed)
    });
    assert_eq!(model.groups[1].disk.state.standing(), Standing::Open);
    model.groups[2].is_down = true;
    keep(&mut model, (1, 2), 2, &mut kept);
    model.run_until("the first shard has them", |it| {
        it.groups[1].disk.state.notice_count() == 0
    });
    model.groups[2].is_down = false;
    assert_delivered(&mut model, &kept, 1);
}
