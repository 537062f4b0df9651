//! Bloom filters through a cluster, and the signs by which clients detect them and search.

use crate::common::{Client, World};

fn ask(world: &mut World, client: Client, line: &str) -> String {
    world.show(client, &Vec::from_iter(line.split(' ')))
}

#[test]
fn bloom_filters_and_search_are_announced() {
    let mut world = World::ready(3);
    let [first, second] = [1, 2].map(|node| world.client(node));
    let signs = [
        ("MODULE LIST", "name bf ver 80800"),
        ("MODULE LIST", "name search ver 21005"),
        ("HELLO 2", "name bf ver 80800"),
        ("INFO modules", "module:name=bf,ver=80800,"),
        ("INFO modules", "module:name=search,ver=21005,"),
        ("ACL CAT", " bloom"),
        ("ACL CAT", " search"),
    ];
    for (line, sign) in signs {
        let reply = ask(&mut world, first, line);
        assert!(reply.contains(sign), "{line}: {reply}");
    }
    assert_eq!(ask(&mut world, first, "BF.ADD k a"), "1");
    assert_eq!(ask(&mut world, second, "BF.MADD k a b"), "[0 1]");
    assert_eq!(ask(&mut world, first, "BF.CARD k"), "2");
}
