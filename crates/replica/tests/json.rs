//! JSON through a cluster, and the signs by which clients detect it.

use crate::common::{Client, World};

fn ask(world: &mut World, client: Client, line: &str) -> String {
    world.show(client, &Vec::from_iter(line.split(' ')))
}

#[test]
fn json_is_announced_and_served() {
    let mut world = World::ready(3);
    let [first, second] = [1, 2].map(|node| world.client(node));
    let signs = [
        ("MODULE LIST", "name ReJSON ver 80800"),
        ("HELLO 2", "name ReJSON ver 80800"),
        ("INFO modules", "module:name=ReJSON,ver=80800,"),
        ("ACL CAT", " json"),
    ];
    for (line, sign) in signs {
        let reply = ask(&mut world, first, line);
        assert!(reply.contains(sign), "{line}: {reply}");
    }
    assert_eq!(ask(&mut world, first, r#"JSON.SET k $ {"n":1}"#), "OK");
    assert_eq!(ask(&mut world, second, "JSON.NUMINCRBY k n 2"), "3");
    assert_eq!(ask(&mut world, first, "JSON.GET k $.n"), "[3]");
    assert!(ask(&mut world, first, "JSON.DEBUG HELP").contains("MEMORY"));
}

#[test]
fn the_category_json_covers_its_commands() {
    let mut world = World::ready_with(1, |_| {});
    let client = world.client(1);
    for (line, start) in [
        ("ACL SETUSER ann on nopass ~k +@json -@write", "OK"),
        ("JSON.SET k $ 7", "OK"),
        ("AUTH ann any", "OK"),
        ("JSON.GET k", "7"),
        ("JSON.MGET k $", "[[7]]"),
        ("JSON.MGET k other $", "-NOPERM"),
        ("JSON.DEBUG MEMORY other", "-NOPERM"),
        ("JSON.DEL k", "-NOPERM"),
        ("GET k", "-NOPERM"),
    ] {
        let reply = ask(&mut world, client, line);
        assert!(reply.starts_with(start), "{line}: {reply}");
    }
}
