//! Shards that are lost, and return from an older state or without data.

use shards::{Request, ShardId, Standing};

use crate::faults::work;
use crate::model::{Counters, Disk, Faults, Model, spread};

pub(crate) fn replace(model: &mut Model, at: usize, group: usize, shard: u32, accepts_loss: bool) {
    let request = Request::Add {
        address: group.to_string(),
        replaces: Some(ShardId(shard)),
        accepts_loss,
    };
    assert_eq!(model.request(at, &request), Ok(ShardId(shard)));
}

/// Stops a group for good, and waits until the others miss it.
pub(crate) fn lose(model: &mut Model, group: usize) {
    model.groups[group].is_down = true;
    model.run_ms(7_000);
}

/// Runs until all shards are open again. Their counters are the truth from then on.
fn reopen(model: &mut Model, shard_count: usize) -> Counters {
    model.run_until("all shards open", |model| {
        let is_still = model
            .open_groups()
            .all(|it| it.disk.state.transfer().is_none());
        model.open_groups().count() == shard_count && is_still
    });
    let keys = model.open_groups().flat_map(|it| it.disk.keys.clone());
    let keys = keys.collect();
    std::mem::replace(&mut model.truth, keys)
}

/// Makes three shards whose slots are moving. Returns a backup of one, and the model some ticks later.
fn busy(seed: u64, saved: usize) -> (Model, Disk) {
    let mut model = Model::new(seed, spread(64, 100_000));
    model.add();
    model.add();
    let [before, after] = [(); 2].map(|()| model.draw(80));
    work(&mut model, 10 + before, false);
    let backup = model.groups[saved].disk.restored();
    work(&mut model, after, false);
    (model, backup)
}

#[test]
fn any_shard_returns_from_a_backup_of_any_moment() {
    for seed in 0..45 {
        let lost = seed as usize % 3;
        let (mut model, backup) = busy(seed, lost);
        model.faults.message = seed % 2 * 50;
        lose(&mut model, lost);
        let served = model.open_groups().flat_map(|it| it.disk.keys.clone());
        let (served, saved): (Counters, _) = (served.collect(), backup.keys.clone());
        let restored = model.start(backup);
        replace(
            &mut model,
            usize::from(lost == 0),
            restored,
            lost as u32 + 1,
            true,
        );
        let before = reopen(&mut model, 3);
        for (slot, value) in &served {
            assert_eq!(
                (model.truth[slot], before[slot]),
                (*value, *value),
                "seed {seed}"
            );
        }
        for (slot, value) in &saved {
            assert!(model.truth[slot] >= *value, "seed {seed}");
        }
        model.faults = Faults::default();
        model.rest();
    }
}

#[test]
fn a_recovered_shard_with_its_whole_log_loses_nothing() {
    for seed in 0..45 {
        let lost = seed as usize % 3;
        let (mut model, _) = busy(seed, lost);
        lose(&mut model, lost);
        let recovered = model.start(model.groups[lost].disk.restored());
        replace(
            &mut model,
            usize::from(lost == 0),
            recovered,
            lost as u32 + 1,
            false,
        );
        model.rest();
    }
}

#[test]
fn an_empty_replacement_opens_only_when_the_loss_is_accepted() {
    let mut model = Model::new(1, spread(64, 100_000));
    model.add();
    model.rest();
    lose(&mut model, 1);
    let empty = model.start(Disk::default());
    replace(&mut model, 0, empty, 2, false);
    model.run_ms(3_000);
    let lacking = &model.overview(0).expect("it leads").lacking;
    assert_eq!(lacking, model.groups[1].disk.state.slots());
    assert_eq!(model.groups[empty].disk.state.standing(), Standing::Closed);
    replace(&mut model, 0, empty, 2, true);
    reopen(&mut model, 2);
    model.rest();
    // The old group learns that it was replaced.
    model.groups[1].is_down = false;
    model.run_until("it retires", |it| {
        it.groups[1].disk.state.standing() == Standing::Retired
    });
}

#[test]
fn a_restored_cluster_ends_the_moves_of_its_backup_and_leaves_the_original_alone() {
    for seed in 0..30 {
        let (mut model, _) = busy(seed, 0);
        let backups = [0, 1, 2].map(|group| model.groups[group].disk.restored());
        let restored = backups.map(|disk| model.start(disk));
        for (shard, group) in (2..).zip(&restored[1..]) {
            assert_eq!(
                model.groups[restored[0]].disk.state.standing(),
                Standing::Closed
            );
            replace(&mut model, restored[0], *group, shard, false);
        }
        model.run_until("all shards open", |it| it.open_groups().count() == 6);
        for group in &mut model.groups[..3] {
            let mut shards = group.disk.state.roster().shards();
            assert!(shards.all(|(_, shard)| shard.life == 1), "seed {seed}");
            group.is_down = true;
        }
        model.rest();
    }
}

#[test]
fn a_restored_shard_is_refused_under_another_number() {
    let (mut model, backup) = busy(1, 1);
    lose(&mut model, 2);
    let address = model.start(backup).to_string();
    for replaces in [None, Some(ShardId(3))] {
        let request = Request::Add {
            address: address.clone(),
            replaces,
            accepts_loss: true,
        };
        let refusal = model.request(0, &request).expect_err("it is refused");
        assert!(refusal.contains("enrol it with --replace 2"), "{refusal}");
    }
}

#[test]
fn a_recovered_shard_is_judged_only_after_it_has_replayed_its_log() {
    let (mut model, _) = busy(1, 1);
    lose(&mut model, 1);
    let lost = model.groups[1].disk.clone();
    // The entry that closes the shard is the last of its log.
    let group = model.start(lost.clone());
    model.groups[group].is_current = false;
    let request = Request::Add {
        address: group.to_string(),
        replaces: Some(ShardId(2)),
        accepts_loss: false,
    };
    let refusal = model.request(0, &request).expect_err("it is refused");
    assert!(refusal.contains("has no leader"), "{refusal}");
    model.groups[group].disk = lost.restored();
    model.groups[group].is_current = true;
    assert_eq!(model.request(0, &request), Ok(ShardId(2)));
}

#[test]
fn a_shard_that_may_be_removed_does_not_replace_the_first() {
    let mut model = Model::new(1, spread(64, 100_000));
    let second = model.add();
    model.rest();
    assert_eq!(model.request(0, &Request::Remove(second)), Ok(second));
    model.run_until("the shard is drained", |model| {
        model.groups[1].disk.state.is_drained()
    });
    lose(&mut model, 0);
    let request = Request::Add {
        address: model.start(Disk::default()).to_string(),
        replaces: Some(ShardId::FIRST),
        accepts_loss: true,
    };
    let refusal = model
        .request(1, &request)
        .expect_err("its roster may be old");
    assert!(refusal.contains("is being removed"), "{refusal}");
}

#[test]
fn a_shard_below_the_oldest_served_level_counts_as_down_until_it_rises() {
    let mut model = Model::new(1, spread(64, 100_000));
    model.add();
    model.rest();
    model.groups[1].level = levels::OLDEST_SERVED - 1;
    model.run_ms(2_000);
    let view = model.overview(0).expect("it leads").shards[1];
    assert!(
        view.level < levels::OLDEST_SERVED && !view.is_heard(),
        "{view:?}"
    );
    model.add();
    model.run_ms(5_000);
    assert!(model.groups[2].disk.state.slots().is_empty());

    model.groups[1].level = levels::OLDEST_SERVED;
    model.rest();
    assert!(!model.groups[2].disk.state.slots().is_empty());
}
