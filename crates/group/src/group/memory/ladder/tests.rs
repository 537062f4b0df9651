use super::*;

/// Returns the sample of a node with 640 MiB.
fn sample(resident_mib: u64) -> MemorySample {
    MemorySample {
        total_bytes: 640 << 20,
        free_bytes: (640 - resident_mib) << 20,
        resident_bytes: resident_mib << 20,
        reserve_bytes: None,
    }
}

fn cache(mib: u64) -> Holdings {
    Holdings {
        data_bytes: mib << 20,
        evictable_bytes: mib << 20,
        fixed_bytes: mib << 20,
        ..Holdings::default()
    }
}

/// Climbs with a sample that has lasted.
fn lasting(ladder: &mut Ladder, sample: MemorySample, holdings: Holdings) -> Rung {
    ladder.leanest = Window::default();
    ladder.climb(sample, holdings, 0)
}

/// Returns the rooms for resident sizes and counts. All are in MiB.
fn rooms<const COUNT: usize>(history: [(u64, u64); COUNT]) -> [u64; COUNT] {
    let mut ladder = Ladder::default();
    history.map(|(resident, data)| {
        lasting(&mut ladder, sample(resident), cache(data)).room_bytes >> 20
    })
}

#[test]
fn the_steps_come_in_their_order() {
    let mut ladder = Ladder::default();
    let mut steps = Vec::from_iter((400..=640).map(|mib| {
        lasting(&mut ladder, sample(mib), cache(400))
            .pressure
            .name()
    }));
    steps.dedup();
    assert_eq!(
        steps.join(" "),
        "none compact drop evict hold refuse unload"
    );
}

#[test]
fn a_node_that_can_spill_waits_for_its_disk_and_evicts_only_when_it_cannot() {
    let climb = |resident_mib, can_spill_more| {
        let holdings = Holdings {
            spills: true,
            can_spill_more,
            ..cache(400)
        };
        let rung = Ladder::default().climb(sample(resident_mib), holdings, 0);
        (
            rung.spare_bytes >> 20,
            rung.pressure.name(),
            rung.pauses_apply,
            rung.demand == Demand::NONE,
        )
    };
    assert_eq!(climb(440, true), (8, "none", false, true));
    assert_eq!(climb(460, true), (-12, "none", false, true));
    assert_eq!(climb(560, true), (-112, "drop", true, true));
    assert_eq!(climb(560, false), (-112, "hold", false, false));
    assert_eq!(climb(570, true), (-122, "drop", true, true));
    assert_eq!(climb(586, true), (-138, "refuse", true, false));
}

#[test]
fn a_follower_pauses_for_compaction() {
    let pauses = |catches_up, is_compacting| {
        let holdings = Holdings {
            catches_up,
            is_compacting,
            ..cache(400)
        };
        Ladder::default()
            .climb(sample(600), holdings, 0)
            .pauses_apply
    };
    assert!(pauses(true, true) && !pauses(true, false) && !pauses(false, true));
}

#[test]
fn the_copies_of_one_node_crowd_its_memory_and_ask_nothing_of_the_cluster() {
    for (before_mib, resident_mib, crowding) in [
        (500, 540, Crowding::None),
        (500, 560, Crowding::Margin),
        (500, 576, Crowding::Full),
        (500, 639, Crowding::Full),
        (570, 577, Crowding::None),
    ] {
        let mut ladder = Ladder::default();
        let plain = ladder.climb(sample(before_mib), cache(400), 0);
        let holdings = Holdings {
            has_views: true,
            ..cache(400)
        };
        let rung = ladder.climb(sample(resident_mib), holdings, 1);
        assert_eq!(rung.crowding, crowding, "{resident_mib}");
        if before_mib == 500 {
            let asked = |it: Rung| (it.room_bytes, it.demand, it.stops_producers);
            assert_eq!(asked(rung), asked(plain), "{resident_mib}");
        }
    }
}

#[test]
fn the_memory_of_a_view_refuses_nothing_while_the_allocator_returns_it() {
    // Snapshots follow each other, and the process does not shrink between them.
    let mut ladder = Ladder::default();
    let plain = ladder.climb(sample(500), cache(400), 0);
    let mut climb = |second: u64, has_views| {
        let holdings = Holdings {
            has_views,
            ..cache(400)
        };
        ladder.climb(sample(590), holdings, second * 1_000_000)
    };
    for second in 1..20 {
        let rung = climb(second, second % 2 == 1);
        assert_eq!(
            (rung.room_bytes, rung.demand),
            (plain.room_bytes, plain.demand)
        );
    }
    assert!((20..26).any(|second| climb(second, false).room_bytes == 0));
}

#[test]
fn a_node_asks_for_evictions_and_delays_only_where_they_help() {
    let changed = |change: fn(&mut Holdings)| {
        let mut holdings = cache(400);
        change(&mut holdings);
        holdings
    };
    for (resident_mib, holdings, growth_mib, holds) in [
        (508, cache(400), 10, false),
        (538, cache(400), -10, false),
        (558, cache(400), -30, true),
        (558, cache(4), 4, false),
        (600, cache(4), 0, false),
        (538, changed(|it| it.is_compacting = true), 0, false),
        (558, changed(|it| it.is_compacting = true), -30, true),
        (
            538,
            changed(|it| (it.loose_bytes, it.has_views) = (30 << 20, true)),
            10,
            false,
        ),
        (
            308,
            changed(|it| it.smallest_bytes = Some(440 << 20)),
            10,
            false,
        ),
        (538, changed(|it| it.queued_bytes = 20 << 20), -10, true),
        (558, changed(|it| it.evictable_bytes = 0), 0, false),
        (508, changed(|it| it.wanted_bytes = 90 << 20), -70, false),
        (238, changed(|it| it.promised_bytes = 300 << 20), -10, false),
    ] {
        let rung = Ladder::default().climb(sample(resident_mib), holdings, 0);
        assert_eq!(
            rung.demand,
            Demand::new(growth_mib << 20, holds),
            "{resident_mib} {holdings:?}"
        );
    }
}

/// Returns the step, the growth in MiB and the delay for each sample: its second, its size, its data and its view.
fn conduct<const COUNT: usize>(
    history: [(u64, u64, u64, bool); COUNT],
) -> [(&'static str, i64, &'static str); COUNT] {
    let mut ladder = Ladder::default();
    history.map(|(seconds, resident_mib, data_mib, has_views)| {
        let holdings = Holdings {
            has_views,
            may_slow_for_views: true,
            ..cache(data_mib)
        };
        let rung = ladder.climb(sample(resident_mib), holdings, seconds * 1_000_000);
        assert_eq!(rung.room_bytes == 0, rung.pressure >= Pressure::Refuse);
        let delay = match (rung.stops_producers, rung.demand.holds_producers) {
            (true, _) => "stop",
            (false, true) => "hold",
            (false, false) => "",
        };
        (rung.pressure.name(), rung.demand.growth_bytes >> 20, delay)
    })
}

#[test]
fn the_copies_of_a_majority_delay_producers_and_evict_nothing() {
    let history = [
        (0, 500, false),
        (9, 540, true),
        (19, 555, true),
        (29, 580, true),
        (39, 590, true),
        (49, 570, false),
        (52, 500, false),
    ];
    assert_eq!(
        conduct(history.map(|(seconds, mib, has_views)| (seconds, mib, 400, has_views))),
        [
            ("compact", 14, ""),
            ("drop", 14, ""),
            ("hold", 14, "hold"),
            ("hold", 14, "stop"),
            ("hold", 14, "stop"),
            ("hold", 14, "stop"),
            ("compact", 14, ""),
        ]
    );
}

#[test]
fn a_cache_that_outgrows_its_memory_during_a_snapshot_evicts_only_that_growth() {
    let history = [
        (0, 500, 400, false),
        (9, 560, 432, true),
        (19, 560, 422, true),
    ];
    assert_eq!(conduct(history).map(|it| it.1), [14, -12, 0]);
}

#[test]
fn rewritten_values_that_will_spill_evict_nothing() {
    let mut ladder = Ladder::default();
    for (seconds, resident_mib, loose_mib) in [(0, 520, 0), (9, 550, 10), (19, 570, 30)] {
        let holdings = Holdings {
            spills: true,
            has_views: seconds > 0,
            may_slow_for_views: true,
            loose_bytes: loose_mib << 20,
            fixed_bytes: 200 << 20,
            ..cache(900)
        };
        let rung = ladder.climb(sample(resident_mib), holdings, seconds * 1_000_000);
        assert_eq!(rung.demand, Demand::new(i128::MAX, seconds > 0));
    }
}

#[test]
fn spilled_keys_go_only_for_memory_that_they_hold() {
    let holdings = Holdings {
        spills: true,
        fixed_bytes: 10 << 20,
        ..cache(4_000)
    };
    let demands =
        [560, 565, 600].map(|mib| Ladder::default().climb(sample(mib), holdings, 0).demand);
    assert_eq!(
        demands,
        [
            Demand::NONE,
            Demand::new(-2 << 20, false),
            Demand::new(0, false)
        ]
    );
}

#[test]
fn memory_of_any_holder_evicts_only_when_it_has_lasted() {
    let history = [(0, 500), (1, 540), (2, 540), (4, 540)];
    let growths = conduct(history.map(|(seconds, mib)| (seconds, mib, 400, false))).map(|it| it.1);
    assert_eq!(growths, [14, 14, 14, -12]);
}

#[test]
fn a_full_node_needs_more_memory_to_resume_than_to_go_on() {
    let history = [(76, 0), (564, 0), (570, 0), (564, 0), (556, 0), (564, 0)];
    assert_eq!(rooms(history), [250, 6, 0, 0, 10, 6]);
}

#[test]
fn deletions_make_room_although_the_process_keeps_its_size() {
    let history = [(570, 500), (570, 300), (570, 450), (570, 500)];
    assert_eq!(rooms(history), [0, 19, 19, 0]);
}

#[test]
fn deleted_bytes_never_stand_for_the_last_half_of_the_reserve() {
    let history = [(570, 9_000), (570, 400), (604, 430), (570, 430)];
    assert_eq!(rooms(history), [0, 19, 0, 19]);
}

#[test]
fn memory_that_was_returned_counts_once() {
    assert_eq!(rooms([(570, 500), (376, 310)]), [0, 100]);
}
