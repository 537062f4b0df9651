//! Bloom filters through a cluster, and the signs by which clients detect them and search.

use crate::common::{Client, World};

fn ask(world: &mut World, client: Client, line: &str) -> String {
    world.show(client, &Vec::from_iter(line.split(' ')))
}

#[test]
fn bloom_filters_and_search_are_announced_from_feature_level_6() {
    let mut world = World::ready_with(3, |config| config.feature_level_max = 5);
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
        assert!(!ask(&mut world, first, line).contains(sign), "{line}");
    }
    for line in ["BF.ADD k a", "BF.EXISTS k a"] {
        let reply = ask(&mut world, first, line);
        assert!(reply.contains("needs feature level 6"), "{line}: {reply}");
    }

    for node in 1..=3 {
        let client = world.client(node);
        let reply = ask(&mut world, client, "CONFIG SET feature-level-max 0");
        assert_eq!(reply, "OK");
    }
    world.run_ms(3_000);
    for (line, sign) in signs {
        let reply = ask(&mut world, first, line);
        assert!(reply.contains(sign), "{line}: {reply}");
    }
    assert_eq!(ask(&mut world, first, "BF.ADD k a"), "1");
    assert_eq!(ask(&mut world, second, "BF.MADD k a b"), "[0 1]");
    assert_eq!(ask(&mut world, first, "BF.CARD k"), "2");
}
