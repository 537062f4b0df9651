//! Moves and notices under lost, repeated and late messages, and changing leaders.

use shards::{Request, ShardId, Standing};

use crate::model::{Faults, Model, spread};

/// Writes to a counter in each tick, and gives some groups a notice. Returns the notices.
pub(crate) fn work(model: &mut Model, tick_count: u64, has_notices: bool) -> Vec<Vec<u8>> {
    let mut notices = Vec::new();
    for _ in 0..tick_count {
        let (slot, group) = (model.draw(64) as u16 * 256, model.draw(20) as usize);
        model.write(slot);
        let state = model.groups.get(group).map(|group| &group.disk.state);
        let may_keep = state.is_some_and(|it| !it.slots().is_empty() && !it.slots().contains(slot));
        if has_notices && may_keep && model.draw(4) == 0 {
            let notice = model.draw(u64::MAX).to_le_bytes().to_vec();
            model.keep_for_owner(group, slot, notice.clone());
            notices.push(notice);
        }
        model.tick();
    }
    notices
}

#[test]
fn shards_come_and_go_without_losing_a_write_or_a_notice() {
    for seed in 0..12 {
        let mut model = Model::new(seed, spread(64, 100_000));
        model.faults = Faults {
            message: seed % 4 * 50,
            leader: seed % 3 * 5,
        };
        let mut notices = Vec::new();
        for _ in 0..3 {
            model.add();
            let (last, clock_off_ms) = (model.groups.len() - 1, model.draw(200));
            model.groups[last].clock_off_ms = clock_off_ms;
            notices.extend(work(&mut model, 200, true));
        }
        for shard in [2, 4].map(ShardId) {
            assert_eq!(model.request(0, &Request::Remove(shard)), Ok(shard));
            notices.extend(work(&mut model, 200, true));
        }
        model.faults = Faults::default();
        model.rest();
        assert!(model.opened_count >= 6, "seed {seed}");
        assert_eq!(model.groups[1].disk.state.standing(), Standing::Retired);
        notices.sort();
        model.notices.sort();
        assert_eq!(model.notices, notices, "seed {seed}");
    }
}

#[test]
fn a_copy_that_overtakes_earlier_pieces_delays_no_move() {
    let mut model = Model::new(1, spread(64, 100_000));
    model.add();
    model.detour_us = 40_000;
    let (mut last, mut since_ms) = (None, 0);
    model.run_until("four ranges open", |model| {
        let target = &model.groups[1];
        let incoming = target.disk.state.incoming().copied();
        if incoming.is_none() || incoming != last {
            (last, since_ms) = (incoming, target.time_ms);
        }
        // The source would send its pieces again after 300 ms.
        assert!(target.time_ms < since_ms + 250, "{incoming:?} stalls");
        model.opened_count == 4
    });
}

#[test]
fn a_move_ends_while_the_first_shard_is_down() {
    let mut model = Model::new(1, spread(64, 100_000));
    model.add();
    model.add();
    model.rest();
    model
        .request(0, &Request::Remove(ShardId(2)))
        .expect("it leaves");
    let moves_to_third = |model: &mut Model| model.groups[2].disk.state.incoming().is_some();
    model.run_until("a move begins", moves_to_third);
    model.groups[0].is_down = true;
    let opened_count = model.opened_count;
    model.run_until("it ends", |it| it.groups[1].disk.state.transfer().is_none());
    assert_eq!(model.opened_count, opened_count + 1);
}

#[test]
fn a_source_aborts_when_its_target_is_down_and_goes_on_serving() {
    let mut model = Model::new(1, spread(64, 100_000));
    model.add();
    model.run_until("a move begins", |it| {
        it.groups[1].disk.state.incoming().is_some()
    });
    model.groups[1].is_down = true;
    model.run_until("it ends", |it| it.groups[0].disk.state.transfer().is_none());
    assert_eq!(model.groups[0].disk.state.slots().count(), 16_384);
    model.groups[1].is_down = false;
    model.rest();
}

#[test]
fn no_range_moves_between_clocks_that_differ_too_much() {
    let mut model = Model::new(1, spread(64, 100_000));
    model.groups[0].clock_off_ms = 400;
    model.add();
    model.run_ms(5_000);
    let overview = model.overview(0).expect("it leads");
    assert!(!overview.is_resting && overview.shards[1].clock_off_ms < -400);
    assert!(model.groups[1].disk.state.slots().is_empty());
    model.groups[1].clock_off_ms = 300;
    model.rest();
}

#[test]
fn no_range_departs_from_a_source_that_restarts_an_hour_ahead() {
    let mut model = Model::new(1, spread(64, 100_000));
    model.add();
    model.run_until("a move begins", |it| {
        it.groups[0].disk.state.outgoing().is_some()
    });
    model.groups[0].clock_off_ms = 3_600_000;
    model.groups[0].term += 1;
    model.run_ms(5_000);
    let source = &model.groups[0].disk.state;
    assert_eq!((source.outgoing(), source.slots().count()), (None, 16_384));
    model.groups[1].clock_off_ms = 3_600_000;
    model.rest();
}

#[test]
fn a_move_ends_at_once_when_its_target_begins_to_leave() {
    let mut model = Model::new(1, spread(64, 100_000));
    let second = model.add();
    model.run_until("a move begins", |model| {
        let outgoing = model.groups[0].disk.state.outgoing();
        outgoing.is_some_and(|it| it.departed_ms.is_none())
    });
    model.groups[1].is_down = true;
    assert_eq!(model.request(0, &Request::Remove(second)), Ok(second));
    model.run_ms(100);
    assert_eq!(model.groups[0].disk.state.outgoing(), None);
}

#[test]
fn a_removal_is_taken_back_at_any_moment_and_can_begin_again() {
    let (second, mut stay_count) = (ShardId(2), 0);
    let stay = Request::Add {
        address: "1".to_owned(),
        replaces: None,
        accepts_loss: false,
    };
    for seed in 0..12 {
        let mut model = Model::new(seed, spread(64, 100_000));
        model.add();
        model.add();
        model.rest();
        for _ in 0..2 {
            model.faults = Faults {
                message: seed % 4 * 50,
                leader: seed % 3 * 5,
            };
            assert_eq!(model.request(0, &Request::Remove(second)), Ok(second));
            let tick_count = model.draw(80);
            work(&mut model, tick_count, false);
            let stays = model.request(0, &stay).is_ok();
            model.faults = Faults::default();
            model.rest();
            assert_eq!(model.open_groups().count(), 2 + usize::from(stays));
            if !stays {
                break;
            }
            assert!(model.groups[1].disk.keys.len() > 15, "seed {seed}");
            stay_count += 1;
        }
    }
    assert!(stay_count >= 12, "{stay_count}");
}

#[test]
fn a_shard_is_removed_at_no_log_time_at_which_it_holds_slots() {
    let mut model = Model::new(1, spread(64, 100_000));
    model.add();
    model.rest();
    let removal = Request::Remove(ShardId(2));
    assert_eq!(model.request(0, &removal), Ok(ShardId(2)));
    model.run_until("the last range departs", |it| {
        it.groups[1].disk.state.slots().is_empty()
    });
    model.groups[1].clock_off_ms = 5_000;
    model.run_until("the move ends", |it| {
        it.groups[1].disk.state.transfer().is_none()
    });
    let empty_ms = model.groups[1].time_ms;
    assert!(model.groups[0].time_ms < empty_ms);
    await_removal(&mut model);
    assert!(model.groups[0].time_ms >= empty_ms);
}

#[test]
fn the_removal_of_a_shard_that_never_had_slots_ignores_its_clock() {
    let mut model = Model::new(1, spread(64, 100_000));
    model.add();
    model.groups[1].clock_off_ms = 3_600_000;
    model.run_ms(3_000);
    let removal = Request::Remove(ShardId(2));
    assert_eq!(model.request(0, &removal), Ok(ShardId(2)));
    await_removal(&mut model);
    assert!(model.groups[0].time_ms < 3_600_000);
}

fn await_removal(model: &mut Model) {
    model.run_until("shard 2 is removed", |it| {
        it.groups[0].disk.state.roster().status(ShardId(2)) == Some(shards::Status::Removed)
    });
}
