//! Compares scores with those that RediSearch gives.

use crate::common::{Fixture, Plain};

#[test]
fn scores_are_those_of_redisearch() {
    let mut fixture =
        Fixture::new("SCORE_FIELD sc SCHEMA a TEXT WEIGHT 2 b TEXT c TEXT NOSTEM g TAG n NUMERIC");
    let documents: [&[(&str, &str)]; 4] = [
        &[
            ("a", "hello the world hello"),
            ("b", "running far away world"),
            ("g", "x,y"),
            ("n", "1"),
        ],
        &[
            ("a", "world"),
            ("b", "run hello"),
            ("c", "runs"),
            ("g", "x"),
            ("n", "2"),
            ("sc", "0.5"),
        ],
        &[("b", "other words here runs"), ("g", "z"), ("n", "3")],
        &[("c", "running"), ("g", "z"), ("n", "4")],
    ];
    for (key, fields) in ["1", "2", "3", "4"].into_iter().zip(documents) {
        fixture.put(Plain::hash(key, fields));
    }
    let mut differences = Vec::new();
    for line in include_str!("scores.txt").lines().skip(1) {
        let [scorer, query, expected] = Vec::from_iter(line.split(" ; "))[..] else {
            panic!("malformed: {line}")
        };
        let hits = fixture
            .hits(query, &format!("SCORER {scorer} DIALECT 2"))
            .unwrap();
        let rows = hits
            .rows
            .iter()
            .map(|it| format!("{}={:.6}", it.key.escape_ascii(), it.score));
        let mut rows = Vec::from_iter(rows);
        rows.sort();
        if rows.join(" ") != expected {
            differences.push(format!("{line}, not {}", rows.join(" ")));
        }
    }
    assert!(differences.is_empty(), "{differences:#?}");
}

#[test]
fn huge_weights_give_no_nan() {
    let mut fixture = Fixture::new("SCORE 0 SCHEMA t TEXT WEIGHT 1e300");
    fixture.put(Plain::hash("k", &[("t", "word word")]));
    let query = "((word) => {$weight: 1e300} | other) => {$weight: 1e300}";
    assert_eq!(fixture.hits(query, "DIALECT 2").unwrap().rows[0].score, 0.0);
}
