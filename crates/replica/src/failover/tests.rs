//! The check, on made-up reports. The integration tests run the steps on replicas.

use std::collections::BTreeMap;

use raft::EntryId;

use super::*;

/// The standbys 4, 5 and 6 of the voters 1, 2 and 3.
struct West {
    reports: BTreeMap<u64, RegionReport>,
    /// The requests other than STATE.
    changes: Vec<String>,
}

fn west(change: impl Fn(&mut RegionReport)) -> West {
    let report = |id| {
        let mut report = RegionReport::default();
        (report.node, report.nodes, report.voters) = (id, [4, 5, 6].into(), [1, 2, 3].into());
        (report.role, report.links) = (RegionRole::Standby, Some([4, 5, 6].into()));
        (report.last, report.next_era) = (EntryId::new(2, 9), 3);
        change(&mut report);
        (id, report)
    };
    West {
        reports: [4, 5, 6].map(report).into(),
        changes: Vec::new(),
    }
}

impl Region for West {
    fn ids(&self) -> Vec<u64> {
        vec![4, 5, 6]
    }

    fn ask(&mut self, id: u64, words: &str) -> Result<RegionReport, String> {
        self.changes
            .extend((words != "STATE").then(|| format!("{id} {words}")));
        self.reports
            .get(&id)
            .cloned()
            .ok_or("it is down".to_owned())
    }

    fn pause(&mut self) -> bool {
        true
    }
}

fn refusal(result: Result<Failover, FailoverError>) -> String {
    match result {
        Err(FailoverError::Refused(reason)) => reason,
        other => panic!("{other:?}"),
    }
}

type Fault = fn(&mut RegionReport);

const FAULTS: [(Fault, &str); 4] = [
    (|it| it.links = Some([1].into()), "no link to node"),
    (|it| it.is_overfull = true, "lacks memory"),
    (|it| it.has_hung_disk = true, "its disk hangs"),
    (|it| it.obstacle = Some("it loads".into()), "it loads"),
];

#[test]
fn all_three_procedures_refuse_an_unfit_majority() {
    let lacks_port: (Fault, &str) = (|it| it.lacks_port = true, "--direct-bind");
    for (fault, reason) in FAULTS.into_iter().chain([lacks_port]) {
        let west = &mut west(|_| {});
        west.reports.values_mut().skip(1).for_each(fault);
        let said = refusal(rehearse_failover(west));
        assert!(said.contains(reason), "{said}");
        assert_eq!(refusal(fail_over(west)), said);
        assert_eq!(check_switchover(west), Err(said));
        assert_eq!(west.changes, [""; 0]);
    }
}

#[test]
fn an_unfit_minority_costs_tolerance_and_stops_only_a_switchover() {
    let tolerated = |west: &mut West| rehearse_failover(west).map(|it| it.failures_tolerated);
    let sound = &mut west(|it| it.leader = Some(1));
    assert_eq!(tolerated(sound), Ok(1));
    assert!(check_switchover(sound).is_ok());
    for (fault, reason) in FAULTS {
        let west = &mut west(|it| it.leader = Some(1));
        west.reports.get_mut(&6).into_iter().for_each(fault);
        assert_eq!(tolerated(west), Ok(0), "{reason}");
        assert!(check_switchover(west).is_err_and(|it| it.contains(reason)));
    }
}

#[test]
fn a_leader_that_any_node_hears_stops_a_failover() {
    let witnesses: [Fault; 3] = [
        |it| it.old_leader = Some((2, 0)),
        |it| (it.role, it.era, it.leader) = (RegionRole::Standby, 0, Some(2)),
        |it| (it.old_leader, it.links) = (Some((2, 0)), Some([2].into())),
    ];
    for witness in witnesses {
        let west = &mut west(|it| (it.role, it.era) = (RegionRole::Sealed, 1));
        west.reports.get_mut(&6).into_iter().for_each(witness);
        assert_eq!(rehearse_failover(west).map(|it| it.old_leader), Ok(Some(2)));
        assert!(refusal(fail_over(west)).contains("rejoin"));
        assert_eq!(west.changes, [""; 0]);
    }
}

#[test]
fn a_failover_is_taken_back_only_if_it_has_acknowledged_nothing() {
    let sealed: Fault = |it| (it.role, it.era) = (RegionRole::Sealed, 1);
    let forked: Fault = |it| {
        (it.role, it.era, it.kept) = (RegionRole::Active, 1, Some((9, 0)));
        it.last = EntryId::new(1 << 32, 10);
    };
    let led: Fault = |it| {
        (it.role, it.era, it.kept) = (RegionRole::Active, 1, Some((9, 0)));
        it.last = EntryId::new((1 << 32) + 1, 11);
    };
    let committed: Fault = |it| (it.era, it.committed) = (1, EntryId::new((1 << 32) + 1, 11));
    let down: Fault = |it| it.node = 0;
    let all = &[1, 4, 5, 6][..];
    for (case, states, members, expected) in [
        ("seals", [sealed, sealed, sealed], all, Some("")),
        ("a fork", [forked, sealed, sealed], all, Some("4 SEAL 3")),
        (
            "another's fork",
            [sealed, forked, down],
            all,
            Some("5 SEAL 3"),
        ),
        (
            "a lone leader",
            [led, sealed, sealed],
            all,
            Some("4 SEAL 3"),
        ),
        (
            "the last of its region",
            [led, down, down],
            &[1, 4],
            Some("4 SEAL 3"),
        ),
        (
            "beside a possible commit",
            [forked, led, led],
            all,
            Some("4 SEAL 3"),
        ),
        ("a possible commit", [led, led, sealed], all, None),
        ("a silent witness", [led, down, sealed], all, None),
        ("a known commit", [sealed, committed, down], all, None),
    ] {
        let west = &mut west(|it| states[it.node as usize - 4](it));
        let result = take_back(west, 4, 0, &members.iter().copied().collect());
        assert_eq!(result.is_ok(), expected.is_some(), "{case}: {result:?}");
        assert_eq!(west.changes.join(","), expected.unwrap_or(""), "{case}");
    }
}
