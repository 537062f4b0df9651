//! MONITOR.

use super::{cluster, received, run};

#[test]
fn a_monitor_sees_the_commands_of_its_own_node_without_secrets() {
    let (mut world, elsewhere, client) = cluster();
    let monitor = world.client(client.node);
    assert_eq!(run(&mut world, monitor, "MONITOR"), "OK");
    run(&mut world, elsewhere, "SET unseen 1");
    let requests = r#"SET k "a\n\xff"; multi; GET k; exec; AUTH secret; CONFIG GET x; EVAL "redis.call('ping')" 0"#;
    run(&mut world, client, requests);
    let lines = world.replies(monitor);
    let commands = lines
        .iter()
        .map(|line| line.split_once("] ").expect("a source").1);
    assert_eq!(
        commands.collect::<Vec<_>>(),
        [
            r#""SET" "k" "a\n\xff""#,
            r#""multi""#,
            r#""GET" "k""#,
            r#""exec""#,
            r#""AUTH" "(redacted)""#,
            r#""EVAL" "redis.call('ping')" "0""#,
            r#""ping""#
        ]
    );
    assert!(lines[6].contains(" [0 lua] "));
    assert_eq!(run(&mut world, monitor, "RESET"), "RESET");
    run(&mut world, client, "PING");
    assert_eq!(received(&mut world, monitor), "");
}
