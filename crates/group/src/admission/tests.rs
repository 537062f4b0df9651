use super::claims::{Original, Standing, judge_claim};
use super::*;

fn node(id: u64, target: u64) -> Hello {
    Hello {
        protocol_version: PROTOCOL_VERSION,
        protocol_version_min: PROTOCOL_VERSION_MIN,
        cluster: ClusterId(77),
        cluster_name: "quorate".into(),
        node: NodeId(id),
        target: NodeId(target),
        purpose: Purpose::Messages,
        incarnation: 1,
        process: 1000 + id,
        directory: 500 + id,
        client_addr: "127.0.0.1:6379".into(),
        sentinel_port: 0,
        direct_addr: String::new(),
        peer_addr: "127.0.0.1:7379".into(),
        version: "0.1.0".into(),
        levels: FeatureLevels::OF_THIS_RELEASE,
        history: 0,
        remembered: None,
    }
}

fn member_list() -> MemberList {
    MemberList {
        members: BTreeSet::from([NodeId(1), NodeId(2), NodeId(3)]),
        ids_used_below: 6,
        is_leader: true,
        feature_level: 1,
    }
}

#[test]
fn who_knows_too_little_is_told_by_all_and_who_knows_too_much_by_the_leader() {
    let judge = |level, is_leader, (least, newest)| {
        let members = MemberList {
            feature_level: level,
            is_leader,
            ..member_list()
        };
        let mut other = node(2, 1);
        other.levels = FeatureLevels { least, newest };
        let judged = judge_hello(&node(1, 2), &members, None, None, &other);
        judged.err().map(refused).map(|refused| {
            assert_eq!(refused.reason, RefusalReason::FeatureLevel);
            refused.text
        })
    };
    let text = judge(12, false, (1, 11)).expect("refused");
    assert_eq!(
        text,
        "this cluster runs at feature level 12, says node 1; node 2 (0.1.0) knows 11: install a newer \
         Quorate on node 2"
    );
    assert_eq!(judge(12, false, (1, 12)), None);
    assert_eq!(judge(0, false, (1, 10)), None, "nothing is known here yet");
    assert_eq!(judge(1, false, (2, 12)), None, "this node may be behind");
    let text = judge(1, true, (2, 12)).expect("refused");
    assert!(text.contains("needs 2"), "{text}");
}

#[test]
fn a_release_below_the_floor_is_refused_for_a_reason_that_does_not_stop_it() {
    let mut old = node(2, 1);
    old.levels.newest = levels::OLDEST_SERVED - 1;
    let as_member = judge_hello(&node(1, 2), &member_list(), None, None, &old);
    assert_eq!(reason(as_member), Some(RefusalReason::ProtocolTooOld));
    let as_link = judge_protocol(&node(1, 2), &old).expect_err("refused");
    assert!(as_link.text.contains("upgrade to release 0.8.0 first"));
}

#[test]
fn who_was_removed_is_told_and_who_is_new_is_let_in_by_those_who_may_be_behind() {
    let mut members = member_list();
    let judge = |members: &MemberList, id| {
        let judged = judge_hello(&node(1, 2), members, None, None, &node(id, 1));
        reason(judged)
    };
    assert_eq!(judge(&members, 5), Some(RefusalReason::Removed));
    assert_eq!(judge(&members, 6), Some(RefusalReason::UnknownNode));
    members.is_leader = false;
    assert_eq!(judge(&members, 5), Some(RefusalReason::Removed));
    assert_eq!(judge(&members, 6), None);
    assert_eq!(judge(&members, 3), None);
}

/// Returns the refusal sent to the other node.
fn refused(denial: Denial) -> Refused {
    match denial {
        Denial::Refuse(refused) => refused,
        Denial::Stop(refused) => panic!("this node is to stop: {refused}"),
    }
}

fn reason(result: Result<Option<PeerRun>, Denial>) -> Option<RefusalReason> {
    result.err().map(|denial| refused(denial).reason)
}

#[test]
fn a_member_of_the_cluster_is_let_in_and_remembered() {
    let (ours, theirs) = (node(1, 2), node(2, 1));
    let (run, members) = (theirs.run(), member_list());
    for (known, new) in [(None, Some(run)), (Some(run), None)] {
        assert_eq!(judge_hello(&ours, &members, known, None, &theirs), Ok(new));
        assert_eq!(
            judge_welcome(&ours, &members, known, NodeId(2), &theirs),
            Ok(new)
        );
    }
}

#[test]
fn each_broken_rule_has_its_own_refusal() {
    let ours = node(1, 2);
    let judge = |change: fn(&mut Hello)| {
        let mut theirs = node(2, 1);
        change(&mut theirs);
        reason(judge_hello(&ours, &member_list(), None, None, &theirs))
    };
    use RefusalReason as Reason;
    assert_eq!(
        judge(|hello| hello.cluster.0 += 1),
        Some(Reason::WrongCluster)
    );
    assert_eq!(
        judge(|hello| hello.node = NodeId(9)),
        Some(Reason::UnknownNode)
    );
    assert_eq!(
        judge(|hello| hello.node = NodeId(1)),
        Some(Reason::DuplicateNode)
    );
    assert_eq!(
        judge(|hello| hello.process = 1001),
        Some(Reason::SelfConnection)
    );
    assert_eq!(
        judge(|hello| hello.target = NodeId(3)),
        Some(Reason::WrongTarget)
    );
    assert_eq!(
        judge(|hello| hello.protocol_version = 0),
        Some(Reason::ProtocolTooOld)
    );
    let newer = |hello: &mut Hello| {
        hello.protocol_version = 9;
        hello.protocol_version_min = 9;
    };
    assert_eq!(judge(newer), Some(Reason::ProtocolTooNew));
}

#[test]
fn a_newer_node_that_still_speaks_our_protocol_is_let_in() {
    let mut theirs = node(2, 1);
    theirs.protocol_version = 9;
    let judged = judge_hello(&node(1, 2), &member_list(), None, None, &theirs);
    assert_eq!(reason(judged), None);
}

#[test]
fn an_id_in_use_by_another_live_process_is_refused_and_a_reconnect_is_not() {
    let live = |process| Some(LivePeer { process });
    let judge = |live| {
        reason(judge_hello(
            &node(1, 2),
            &member_list(),
            None,
            live,
            &node(2, 1),
        ))
    };
    assert_eq!(judge(live(5)), Some(RefusalReason::DuplicateNode));
    assert_eq!(judge(live(1002)), None);
}

#[test]
fn the_wrong_node_behind_an_address_is_refused_by_the_dialler() {
    let refused = judge_welcome(&node(1, 2), &member_list(), None, NodeId(2), &node(3, 1));
    assert_eq!(reason(refused), Some(RefusalReason::WrongTarget));
}

#[test]
fn a_member_comes_back_in_the_same_run_or_a_later_one_of_the_same_directory() {
    let run = |incarnation, process, directory| PeerRun {
        node: 2,
        incarnation,
        process,
        directory,
    };
    let judge = |known, met: PeerRun| {
        let mut theirs = node(2, 1);
        theirs.incarnation = met.incarnation;
        theirs.process = met.process;
        theirs.directory = met.directory;
        let judged = judge_hello(&node(1, 2), &member_list(), known, None, &theirs);
        judged.map_err(refused).map_err(|refused| {
            assert_eq!(refused.reason, RefusalReason::DataLost);
            assert_eq!(refused.text.lines().count(), 1);
            assert!(refused.text.starts_with("node 2 has a"), "{refused}");
        })
    };
    let known = Some(run(7, 70, 1));
    for (known, met, verdict) in [
        (None, run(1, 10, 1), Ok(Some(run(1, 10, 1)))),
        (known, run(7, 70, 1), Ok(None)),
        (known, run(8, 80, 1), Ok(Some(run(8, 80, 1)))),
        // The first release that reports its directory id.
        (Some(run(7, 70, 0)), run(8, 80, 1), Ok(Some(run(8, 80, 1)))),
        // Old copies, and a copy of the directory that ran at the same time.
        (known, run(6, 60, 1), Err(())),
        (known, run(7, 71, 1), Err(())),
        // A recreated directory, with any number of starts.
        (known, run(1, 10, 2), Err(())),
        (known, run(7, 71, 2), Err(())),
        (known, run(99, 990, 2), Err(())),
        (known, run(99, 990, 0), Err(())),
    ] {
        assert_eq!(judge(known, met), verdict, "{known:?} {met:?}");
    }
}

/// Two nodes have met before, and each may have lost its directory since. The node that remembers
/// wins, regardless of leadership and membership.
#[test]
fn a_remembered_run_overrides_leadership() {
    #[derive(Debug, PartialEq)]
    enum Verdict {
        LetIn,
        /// The other node stops.
        They(RefusalReason),
        /// This node stops.
        We(RefusalReason),
    }
    use RefusalReason::{DataLost, OtherHistory, SecondCluster};
    use Verdict::{LetIn, They, We};
    // Columns: the other's directory has changed, ours has changed, the histories, the verdict.
    for (they_lost, we_lost, histories, verdict) in [
        (false, false, [5, 5], LetIn),
        (true, false, [5, 5], They(DataLost)),
        (false, true, [5, 5], We(DataLost)),
        (true, true, [5, 5], They(DataLost)),
        // A new directory, whose cluster is not founded yet.
        (true, false, [5, 0], They(DataLost)),
        (false, true, [0, 5], We(DataLost)),
        // A second cluster was founded on the new directory.
        (true, false, [5, 6], They(SecondCluster)),
        (false, true, [6, 5], We(SecondCluster)),
        // Two clusters of one name.
        (true, true, [5, 6], They(OtherHistory)),
        (false, false, [5, 6], They(OtherHistory)),
    ] {
        let (mut ours, mut theirs) = (node(1, 2), node(2, 1));
        (ours.history, theirs.history) = (histories[0], histories[1]);
        let before = |hello: &Hello, is_lost| PeerRun {
            directory: hello.directory + u64::from(is_lost),
            ..hello.run()
        };
        let known = Some(before(&theirs, they_lost));
        theirs.remembered = Some(before(&ours, we_lost));
        for members in [member_list(), MemberList::default()] {
            let judged = [
                judge_hello(&ours, &members, known, None, &theirs),
                judge_welcome(&ours, &members, known, NodeId(2), &theirs),
            ];
            for judged in judged {
                let judged = match judged {
                    Ok(_) => LetIn,
                    Err(Denial::Refuse(refused)) => They(refused.reason),
                    Err(Denial::Stop(refused)) => We(refused.reason),
                };
                let case = (they_lost, we_lost, histories);
                assert_eq!(judged, verdict, "{case:?} {members:?}");
            }
        }
    }
}

#[test]
fn memories_of_another_node_at_this_address_prove_nothing() {
    let (ours, mut theirs) = (node(1, 2), node(2, 3));
    theirs.remembered = Some(node(3, 2).run());
    let judged = judge_hello(&ours, &member_list(), None, None, &theirs);
    assert_eq!(reason(judged), Some(RefusalReason::WrongTarget));
}

/// Node 4 joined, lost its directory, and was started without `--join`: it founded a cluster of one as node 1.
#[test]
fn a_cluster_of_one_at_the_address_of_a_lost_member_stops() {
    let (mut ours, mut theirs) = (node(1, 2), node(2, 4));
    (ours.history, theirs.history) = (6, 5);
    let judge = |theirs: &Hello, members: &[u64]| {
        let members = MemberList {
            members: members.iter().copied().map(NodeId).collect(),
            ..member_list()
        };
        match judge_hello(&ours, &members, None, None, theirs) {
            Err(Denial::Stop(refused)) => Some(refused),
            _ => None,
        }
    };
    assert_eq!(judge(&theirs, &[1]), None, "node 2 never met node 4");
    theirs.remembered = Some(node(4, 2).run());
    let refused = judge(&theirs, &[1]).expect("node 2 has met node 4 here");
    assert_eq!(refused.reason, RefusalReason::SecondCluster);
    assert!(refused.text.starts_with("node 4 belongs"), "{refused}");
    assert_eq!(judge(&theirs, &[1, 3]), None, "others have joined it");
    theirs.node = NodeId(1);
    assert!(judge(&theirs, &[1]).is_some(), "the first node 1 calls");
}

/// An old copy looks like a later run if it is started often enough. But it does not know the id
/// that it assigned to the other member.
#[test]
fn a_leader_that_forgot_a_member_stops() {
    let (ours, mut theirs) = (node(1, 7), node(7, 1));
    let judge = |members: &MemberList, theirs: &Hello| {
        judge_hello(&ours, members, None, None, theirs).map_err(|denial| match denial {
            Denial::Refuse(refused) => (false, refused.reason),
            Denial::Stop(refused) => (true, refused.reason),
        })
    };
    let mut members = member_list();
    let refused = judge(&members, &theirs);
    assert_eq!(refused, Err((false, RefusalReason::UnknownNode)));
    theirs.remembered = Some(ours.run());
    let refused = judge(&members, &theirs);
    assert_eq!(refused, Err((true, RefusalReason::DataLost)));
    members.is_leader = false;
    assert!(judge(&members, &theirs).is_ok(), "this node may be behind");
}

#[test]
fn no_refusal_advises_to_remove_data() {
    let (ours, members) = (node(1, 2), member_list());
    let mut refusals = vec![
        Refused::data_lost(2, LostHistory::OtherDirectory, 1),
        Refused::second_cluster(2, 1),
    ];
    for id in [5, 6] {
        let judged = judge_hello(&ours, &members, None, None, &node(id, 1));
        refusals.push(refused(judged.expect_err("no member")));
    }
    for refused in refusals {
        assert!(!refused.text.contains("empty --data-dir"), "{refused}");
        assert!(!refused.text.contains("remove the"), "{refused}");
    }
}

#[test]
fn reasons_survive_the_wire_and_unknown_ones_are_tolerated() {
    for code in 1..=16 {
        assert_eq!(RefusalReason::from_code(code) as u32, code);
    }
    assert_eq!(RefusalReason::from_code(77), RefusalReason::Malformed);
}

#[test]
fn a_cluster_of_one_is_found_out_by_a_member_that_never_met_it() {
    use RefusalReason::{DataLost, SecondCluster, UnknownNode};
    for (histories, is_leader, stops, reason) in [
        // One of the two has not read its log yet. The member must not remember this directory.
        ([0, 5], false, false, UnknownNode),
        ([6, 0], true, false, UnknownNode),
        ([6, 5], true, true, SecondCluster),
        // The directory is a copy from the time before the cluster grew.
        ([5, 5], true, true, DataLost),
    ] {
        let (mut ours, mut theirs) = (node(1, 3), node(3, 1));
        [ours.history, theirs.history] = histories;
        let members = MemberList {
            members: BTreeSet::from([NodeId(1)]),
            ids_used_below: 2,
            is_leader,
            feature_level: 1,
        };
        let judged = match judge_hello(&ours, &members, None, None, &theirs) {
            Ok(_) => panic!("{histories:?}: let in"),
            Err(Denial::Refuse(refused)) => (false, refused.reason),
            Err(Denial::Stop(refused)) => (true, refused.reason),
        };
        assert_eq!(judged, (stops, reason), "{histories:?}");
    }
}

/// Returns the greeting of node 2 after another start, on its directory or on a copy.
fn next_start() -> Hello {
    Hello {
        incarnation: 2,
        process: 9,
        ..node(2, 1)
    }
}

/// Judges a greeting at node 1, which has met the first run of node 2.
fn claim(original: Option<Original<'_>>, hello: &Hello) -> Result<Standing, Denial> {
    let known = Some(node(2, 1).run());
    judge_claim(&node(1, 2), &member_list(), known, None, original, hello)
}

#[test]
fn a_new_run_is_a_copy_only_if_the_original_answers_after_its_greeting() {
    let at = |peer_addr, has_answered| {
        Some(Original {
            peer_addr,
            has_answered,
        })
    };
    let (same, next) = ("127.0.0.1:7379", next_start());
    assert_eq!(claim(at(same, true), &node(2, 1)), Ok(Standing::Member));
    assert_eq!(claim(None, &next), Ok(Standing::Claimant));
    assert_eq!(claim(at(same, false), &next), Ok(Standing::Contested));
    for (address, reason) in [
        (same, RefusalReason::Copy),
        ("db2:7379", RefusalReason::CopyElsewhere),
    ] {
        let denial = claim(at(address, true), &next).expect_err("a copy");
        assert_eq!(refused(denial).reason, reason);
    }
}

#[test]
fn a_claimant_stops_only_a_node_that_cannot_dial_it() {
    let remembered = Some(PeerRun {
        incarnation: 2,
        ..node(1, 2).run()
    });
    let accuse = |hello| {
        claim(
            None,
            &Hello {
                remembered,
                ..hello
            },
        )
        .expect_err("a conflict")
    };
    assert!(!refused(accuse(next_start())).reason.rejects_directory());
    assert!(matches!(accuse(node(2, 1)), Denial::Stop(_)));
    let forgotten = Hello {
        remembered,
        ..node(7, 1)
    };
    // The log is unread, lacks node 7, or has removed it.
    for (ids_used_below, stops) in [(0, false), (7, true), (8, false)] {
        let members = MemberList {
            ids_used_below,
            ..member_list()
        };
        let judged = judge_claim(&node(1, 7), &members, None, None, None, &forgotten);
        assert_eq!(matches!(judged, Err(Denial::Stop(_))), stops, "{judged:?}");
    }
}
