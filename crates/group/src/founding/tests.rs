use super::*;

const START: u64 = 50;

fn addresses(ids: &[u64]) -> BTreeMap<NodeId, String> {
    let ids = ids.iter();
    ids.map(|id| (NodeId(*id), format!("h{id}:1"))).collect()
}

fn plan(node: u64, founders: &[u64]) -> Plan {
    Plan {
        node: NodeId(node),
        cluster: ClusterId(9),
        cluster_name: "orders".into(),
        founders: addresses(founders),
        peer_addr: format!("h{node}:1"),
        may_join: false,
        is_forced: false,
    }
}

/// The answer of a node without data.
fn empty(node: u64) -> Answer {
    Answer {
        node: NodeId(node),
        cluster_name: "orders".into(),
        cluster: None,
    }
}

/// Returns a member's answer, given the members and those that it has met.
fn member(node: u64, members: &[u64], met: &[u64]) -> Answer {
    let known = addresses(members).into_iter().map(|(id, peer_addr)| {
        let was_met = met.contains(&id.0) || id.0 == node;
        (id, KnownMember { peer_addr, was_met })
    });
    Answer {
        cluster: Some(KnownCluster {
            id: ClusterId(9),
            members: known.collect(),
            ids_used_below: members.iter().max().map_or(1, |id| id + 1),
            client_addr: format!("c{node}:6379"),
        }),
        ..empty(node)
    }
}

/// Returns a node's decision on these answers, long after it began to listen, or else the line that it prints.
fn decide(plan: Plan, answers: &[Answer]) -> Result<Decision, String> {
    let now_us = START + 10 * LISTEN_US;
    let mut founding = Founding::new(plan, START);
    for answer in answers {
        let address = format!("h{}:1", answer.node.0);
        founding.answered(now_us, &address, answer.clone());
    }
    let todo = founding.poll(now_us);
    todo.decision.ok_or(todo.waits.unwrap_or_default())
}

fn place(node: u64, members: &[u64]) -> Decision {
    Decision::Enter(Place {
        cluster: ClusterId(9),
        node: NodeId(node),
        members: addresses(members),
    })
}

#[test]
fn founders_found_when_all_have_said_that_they_hold_no_data() {
    let founders = || plan(1, &[1, 2, 3]);
    assert_eq!(
        decide(founders(), &[empty(2), empty(3)]),
        Ok(Decision::Found)
    );
    let waits = decide(founders(), &[empty(2)]).expect_err("node 3 is silent");
    assert!(waits.starts_with("waiting for node 3 at h3:1: "), "{waits}");
    assert!(waits.contains("--new-cluster"), "{waits}");
    let forced = Plan {
        is_forced: true,
        ..founders()
    };
    assert_eq!(decide(forced.clone(), &[]), Ok(Decision::Found));
    let stops = decide(forced, &[member(3, &[1, 2, 3], &[1])]);
    assert!(
        matches!(stops, Ok(Decision::Stop(_))),
        "a member lives: {stops:?}"
    );
}

#[test]
fn an_answer_counts_only_for_a_moment() {
    let mut founding = Founding::new(plan(1, &[1, 2]), START);
    founding.answered(START, "h2:1", empty(2));
    let todo = founding.poll(START + ANSWER_AGE_MAX_US + 1);
    assert_eq!(todo.decision, None);
    assert_eq!(todo.ask, ["h2:1"]);
    assert!(todo.waits.is_some());
    assert!(
        founding.poll(START + 2 * LISTEN_US).ask.is_empty(),
        "it is asked"
    );
}

#[test]
fn a_node_alone_listens_before_it_founds() {
    let mut founding = Founding::new(plan(1, &[1]), START);
    assert_eq!(founding.poll(START + LISTEN_US - 1), Todo::default());
    let todo = founding.poll(START + LISTEN_US);
    assert_eq!(todo.decision, Some(Decision::Found));
}

#[test]
fn a_member_that_looks_for_this_node_is_asked() {
    let hello = Hello {
        protocol_version: crate::admission::PROTOCOL_VERSION,
        protocol_version_min: crate::admission::PROTOCOL_VERSION_MIN,
        cluster: ClusterId(9),
        cluster_name: "orders".into(),
        node: NodeId(2),
        target: NodeId(1),
        purpose: crate::admission::Purpose::Messages,
        incarnation: 1,
        process: 1,
        directory: 1,
        client_addr: String::new(),
        sentinel_port: 0,
        direct_addr: String::new(),
        peer_addr: "h2:1".into(),
        version: "0.1.0".into(),
        levels: crate::entry::features::FeatureLevels::OF_THIS_RELEASE,
        history: 0,
        remembered: None,
    };
    let late = START + 10 * LISTEN_US;
    let mut founding = Founding::new(plan(1, &[1]), START);
    founding.heard(&hello);
    let todo = founding.poll(late);
    assert_eq!((todo.decision, todo.ask), (None, vec!["h2:1".to_owned()]));
    founding.answered(late, "h2:1", member(2, &[1, 2, 3], &[1, 3]));
    let Some(Decision::Stop(line)) = founding.poll(late).decision else {
        panic!("it has lost its data");
    };
    assert!(
        line.starts_with("node 1 has run before, says node 2, "),
        "{line}"
    );
    assert!(
        line.contains("`quorate replace-node 1 --no-wait`") && line.contains("--cluster c2:6379"),
        "{line}"
    );

    let mut founding = Founding::new(plan(1, &[1]), START);
    founding.heard(&Hello {
        cluster_name: "other".into(),
        ..hello
    });
    assert_eq!(founding.poll(late).decision, Some(Decision::Found));
}

#[test]
fn a_founder_that_nobody_has_met_starts_when_all_others_have_said_so() {
    let all = [1, 2, 3];
    let late = || plan(3, &all);
    let (first, second) = (member(1, &all, &[2]), member(2, &all, &[1]));
    for answers in [[first.clone(), second], [member(1, &all, &[]), empty(2)]] {
        assert_eq!(decide(late(), &answers), Ok(Decision::Found));
    }
    // Node 2 is silent, or it has lost its data.
    for answers in [&[first.clone()][..], &[first, empty(2)]] {
        let waits = decide(late(), answers).expect_err("node 2 may have met it");
        assert!(waits.starts_with("waiting for node 2 at h2:1: "), "{waits}");
    }
    // The members have changed, so it starts without a configuration.
    let grown = [1, 2, 3, 4];
    let answers = [1, 2, 4].map(|node| member(node, &grown, &[]));
    assert_eq!(decide(late(), &answers), Ok(place(3, &grown)));
}

#[test]
fn whoever_was_met_stops_whatever_others_say() {
    let all = [1, 2, 3];
    let answers = [member(1, &all, &[2]), member(2, &all, &[1, 3])];
    for answers in [&answers[..], &answers[1..]] {
        let Ok(Decision::Stop(line)) = decide(plan(3, &all), answers) else {
            panic!("node 2 has met it");
        };
        assert!(line.contains("mount or restore the data"), "{line}");
    }
}

#[test]
fn an_allowed_replacement_takes_the_place_of_the_lost_node() {
    // `quorate replace-node 2` has given id 4 to the next node at the address of node 2.
    let mut answers = [
        member(1, &[1, 2, 3, 4], &[2, 3]),
        member(3, &[1, 2, 3, 4], &[1, 2]),
    ];
    for answer in &mut answers {
        let cluster = answer.cluster.as_mut().expect("a member");
        let new = cluster.members.get_mut(&NodeId(4)).expect("a member");
        new.peer_addr = "h2:1".into();
    }
    let decided = decide(plan(2, &[1, 2, 3]), &answers);
    let Ok(Decision::Enter(place)) = decided else {
        panic!("{decided:?}");
    };
    assert_eq!(place.node, NodeId(4));
    let mut joins = plan(2, &[1, 2, 3]);
    joins.may_join = true;
    assert_eq!(decide(joins, &answers[..1]), Ok(Decision::Join));
}

#[test]
fn a_node_that_is_no_member_joins_if_it_may() {
    let answers = [member(1, &[1, 2, 3], &[2, 3])];
    let Ok(Decision::Stop(line)) = decide(plan(4, &[1, 2, 3, 4]), &answers) else {
        panic!("it was not told to join");
    };
    assert!(line.contains("--join c1:6379"), "{line}");
    let later = [member(1, &[1, 3, 4], &[3, 4])];
    let removed = decide(plan(2, &[1, 2, 3]), &later);
    assert!(matches!(removed, Ok(Decision::Removed(_))), "{removed:?}");
    for founders in [&[1, 2, 3][..], &[1, 2, 3, 4]] {
        let mut joins = plan(4, founders);
        joins.may_join = true;
        assert_eq!(decide(joins, &answers), Ok(Decision::Join));
    }
}

#[test]
fn two_clusters_of_one_name_are_named() {
    let mut other = member(2, &[1, 2, 3], &[]);
    if let Some(cluster) = &mut other.cluster {
        cluster.id = ClusterId(10);
    }
    let decided = decide(plan(3, &[1, 2, 3]), &[member(1, &[1, 2, 3], &[]), other]);
    assert!(matches!(decided, Ok(Decision::Stop(line)) if line.starts_with("two clusters")));
}

#[test]
fn only_a_voter_that_was_alone_and_has_a_peer_port_listens_first() {
    let alone = ConfState::of_voters([NodeId(1)]);
    let pair = ConfState::of_voters([NodeId(1), NodeId(2)]);
    assert!(must_listen(&alone, NodeId(1), true));
    assert!(!must_listen(&alone, NodeId(1), false));
    assert!(!must_listen(&pair, NodeId(1), true));
}

#[test]
fn a_node_joins_although_another_member_has_its_configured_id() {
    let answers = [member(1, &[1, 3, 4], &[3, 4])];
    let new = Plan {
        peer_addr: "elsewhere:1".into(),
        may_join: true,
        ..plan(4, &[1, 2, 3])
    };
    assert_eq!(decide(new, &answers), Ok(Decision::Join));
}
