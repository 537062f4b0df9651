//! The I/O threads of a process, as its operator sees them.

use std::collections::BTreeMap;
use std::fs;

use harness::{Cluster, Plan, poll, text};

/// Returns the state of each I/O thread by its name, with the number of times that it has slept.
fn threads(process: u32) -> BTreeMap<String, (String, u64)> {
    let tasks = fs::read_dir(format!("/proc/{process}/task")).expect("the threads");
    let read = |task: fs::DirEntry| {
        let status = fs::read_to_string(task.path().join("status")).ok()?;
        let field = |name| Some(status.lines().find_map(|it| it.strip_prefix(name))?.trim());
        let sleeps = field("voluntary_ctxt_switches:")?.parse().ok()?;
        let name = field("Name:").filter(|it| it.starts_with("io-"))?;
        Some((name.to_owned(), (field("State:")?.to_owned(), sleeps)))
    };
    tasks.flatten().filter_map(read).collect()
}

#[test]
fn the_setting_counts_the_main_thread_and_idle_threads_sleep() {
    for (count, names, is_active) in [("1", &[][..], "0"), ("3", &["io-1", "io-2"], "1")] {
        let cluster = Cluster::start(&Plan::of(1).set("io-threads", count));
        let node = cluster.node(1);
        let mut client = node.connect();
        let reply = client.call(&["CONFIG", "GET", "io-threads"]);
        assert_eq!(text(&reply.as_slice().expect("a pair")[1]), count);
        let change = client.ask(&["CONFIG", "SET", "io-threads", "2"]);
        assert!(change.expect("a reply").as_error().is_some());
        let info = node.info().expect("INFO");
        assert_eq!(info.fields["io_threads_active"], is_active);

        let reactor_sleeps = || {
            let status = fs::read_to_string(format!("/proc/{}/status", node.process_id()));
            let status = status.expect("the process runs");
            let mut lines = status.lines();
            let count = lines.find_map(|it| it.strip_prefix("voluntary_ctxt_switches:"));
            count?.trim().parse::<u64>().ok()
        };
        poll("the threads sleep through ten ticks", || {
            let (before, start) = (threads(node.process_id()), reactor_sleeps()?);
            poll("ten ticks", || {
                (reactor_sleeps()? > start + 10).then_some(())
            });
            let is_asleep = before.values().all(|(state, _)| state.starts_with('S'));
            let is_still = before == threads(node.process_id());
            (is_asleep && is_still && before.keys().eq(names)).then_some(())
        });
    }
}
