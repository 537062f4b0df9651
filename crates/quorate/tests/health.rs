//! The status and the log of real nodes name a slow or hung disk or link, for as long as it lasts.

use std::time::Duration;

use harness::{Cluster, Disk, Link, Plan, output, poll, quorate, text, wait_until};

/// Waits until the status has `part`, and returns its exit code.
fn await_status(cluster: &Cluster, part: &str) -> i32 {
    let address = format!("127.0.0.1:{}", cluster.node(1).port);
    poll(part, || {
        let status = output(quorate().args(["status", "--cluster", &address]));
        status.stdout.contains(part).then_some(status.code)
    })
}

fn await_log(cluster: &Cluster, id: usize, part: &str) {
    wait_until(part, || cluster.node(id).log().contains(part));
}

#[test]
fn hung_disks_count_as_failures() {
    if harness::lacks(harness::Need::Bed) {
        return;
    }
    let cluster = Cluster::start(&Plan::of(3).on_bed());
    let leader = cluster.leader();
    let followers = cluster.others(leader);
    for (&id, verdict) in followers
        .iter()
        .zip([("none may fail", 0), ("nothing commits", 1)])
    {
        cluster.node(id).machine().set_disk(Disk::Hung);
        cluster.node(leader).ask(&["INCR", "count"]);
        let problem = format!("the disk of node {id} hangs");
        await_log(&cluster, id, &problem);
        await_status(&cluster, &problem);
        assert_eq!(await_status(&cluster, verdict.0), verdict.1);
    }
    await_log(&cluster, leader, "not ready");
    for id in followers {
        cluster.node(id).machine().set_disk(Disk::Healthy);
        await_log(&cluster, id, "causes no more delay");
    }
    await_status(&cluster, "voters answer, one may fail");
    assert_eq!(text(&cluster.node(leader).ask(&["GET", "count"])), "2");
}

#[test]
fn a_slow_link_and_a_silent_one_are_named() {
    let cluster = Cluster::start(&Plan::of(3).proxied());
    let ends = cluster.others(cluster.leader());
    let slow = Link::CLEAR.delayed(Duration::from_millis(150));
    for (link, finding) in [(slow, "is slow"), (Link::SILENT, "is down")] {
        cluster.network().set_between(&ends[..1], &ends[1..], link);
        let problem = format!(
            "the link between nodes {} and {} {finding}",
            ends[0], ends[1]
        );
        await_log(&cluster, ends[0], &problem);
        await_status(&cluster, &problem);
    }
}

#[test]
fn a_hung_disk_does_not_hold_up_a_stop() {
    if harness::lacks(harness::Need::Bed) {
        return;
    }
    let plan = Plan::of(3).on_bed().set("shutdown-timeout", "1s");
    let mut cluster = Cluster::start(&plan);
    let [first, second] = cluster.others(cluster.leader())[..] else {
        panic!("two followers");
    };
    for (id, is_known) in [(first, false), (second, true)] {
        cluster.node(id).machine().set_disk(Disk::Hung);
        cluster.node(id).ask(&["INCR", "count"]);
        if is_known {
            await_log(&cluster, id, &format!("the disk of node {id} hangs"));
        }
        cluster.node(id).terminate();
        await_log(&cluster, id, "stops without waiting");
        cluster.node(id).machine().set_disk(Disk::Healthy);
        let exit = poll("the exit", || cluster.node_mut(id).exit());
        assert_eq!(exit.code, Some(1));
    }
}
