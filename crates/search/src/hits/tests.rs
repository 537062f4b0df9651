use proptest::prelude::*;
use resp::{Encoder, Protocol};

use super::*;
use crate::schema::tests::{define, seeded, words};
use crate::{Budget, Error};

const VECTOR: &str = "PARAMS 2 v 1234";

/// In the query, `_` stands for a blank.
fn parse(line: &str) -> Result<Search, Error> {
    let definition = define(
        "i SCHEMA t TEXT m AS n NUMERIC v VECTOR FLAT 6 TYPE FLOAT32 DIM 1 DISTANCE_METRIC L2",
    );
    let mut args = words(line);
    let text = Vec::from_iter(args[0].iter().map(|&it| if it == b'_' { b' ' } else { it }));
    args[0] = &text;
    Search::parse(&definition.unwrap(), &args, &mut { Budget::UNLIMITED }).map(|it| it.0)
}

fn reply(search: &Search, parts: Vec<Hits>, protocol: Protocol) -> String {
    let (mut reply, mut budget) = (Vec::new(), Budget::UNLIMITED);
    search
        .finish(parts, &mut budget, &mut Encoder::new(&mut reply, protocol))
        .unwrap();
    String::from_utf8(reply)
        .unwrap()
        .replace("\r\n", " ")
        .trim_end()
        .to_owned()
}

fn row(key: &str, version: u64, score: f64, sort_value: SortValue) -> Row {
    Row {
        key: key.into(),
        version,
        score,
        sort_value,
        ..Row::default()
    }
}

fn part(rows: &[Row]) -> Hits {
    Hits {
        total: rows.len() as u64,
        rows: rows.to_vec(),
    }
}

#[test]
fn options_are_read() {
    let plain = parse("*").unwrap();
    assert_eq!(
        (plain.offset, plain.count, plain.sort, plain.content),
        (0, 10, None, Content::Everything)
    );
    let search =
        parse("* limit 5 7 sortby n desc WITHCOUNT WITHSCORES FORMAT STRING TIMEOUT 0").unwrap();
    let sort = Sort {
        key: SortKey::Field(1),
        is_descending: true,
    };
    assert_eq!(
        (search.rows_max(), search.sort, search.with_scores),
        (12, Some(sort), true)
    );
    for line in ["* NOCONTENT RETURN 1 t", "* RETURN 1 t RETURN 0"] {
        assert_eq!(parse(line).unwrap().content, Content::Nothing);
    }
    let search = parse(&format!(
        "*=>[KNN_3_@v_$v_AS_d] {VECTOR} SORTBY d RETURN 9 __key n d m $.x AS t t n"
    ))
    .unwrap();
    assert_eq!(
        (search.rows_max(), search.sort.unwrap().key),
        (3, SortKey::Distance(0))
    );
    let expected = [
        ("d", Origin::Distance(0)),
        ("__key", Origin::Key),
        ("n", Origin::Field(1)),
        ("m", Origin::Path(Path::new(b"m"))),
        ("t", Origin::Path(Path::new(b"$.x"))),
    ];
    let expected = expected.map(|(name, origin)| Returned {
        name: name.into(),
        origin,
    });
    assert_eq!(search.content, Content::Chosen(expected.into()));
}

#[test]
fn malformed_options_are_refused() {
    let table = "
        NOCONTENT FOO                → Unknown argument `FOO` at position 2 for <main>
        LIMIT 0                      → LIMIT requires two arguments
        LIMIT 0 -1                   → LIMIT needs two numeric arguments
        SORTBY                       → Bad SORTBY arguments
        SORTBY m                     → Property `m` not loaded nor in schema
        SORTBY n SORTBY t            → Multiple SORTBY steps are not allowed
        RETURN 2 n                   → Bad arguments for RETURN: Expected an argument
        RETURN 2 n AS                → RETURN path AS name - must be accompanied with NAME
        DIALECT 5                    → DIALECT requires a non negative integer >=1 and <= 4
        PARAMS 1 a                   → Parameters must be specified in PARAM VALUE pairs
        PARAMS 6 a 1 b 2 a 3         → Duplicate parameter `a`
        PARAMS 2 a 1 PARAMS 2 b 1    → Multiple PARAMS are not allowed
        TIMEOUT x                    → TIMEOUT requires a non negative integer
        LANGUAGE x                   → No such language
        SCORER x                     → No such scorer x
        SLOP x                       → Bad arguments for SLOP
        FILTER n 1                   → FILTER requires 3 arguments
        FILTER n 1 x                 → Bad upper range: x
        GEOFILTER p 1 x 3 m          → Bad arguments for <lat>
        highlight                    → does not support HIGHLIGHT
        SUMMARIZE FIELDS 1 t         → does not support SUMMARIZE
        WITHPAYLOADS                 → does not support WITHPAYLOADS
        WITHSCORES EXPLAINSCORE      → does not support EXPLAINSCORE
        EXPANDER SYNONYM             → does not support EXPANDER
        SCORER HAMMING               → does not support HAMMING
        FORMAT EXPAND                → does not support a FORMAT other than STRING";
    for (options, expected) in table.lines().filter_map(|it| it.split_once(" → ")) {
        let error = parse(&format!("* {options}"))
            .expect_err(options)
            .to_string();
        assert!(error.contains(expected), "{options}: {error}");
    }
}

#[test]
fn replies_have_the_shape_of_redisearch() {
    let mut first = row("a", 2, 0.5, SortValue::Number(1.5));
    first.fields.push((b"n".to_vec(), b"1.5".to_vec()));
    let rows = [row("b", 1, 1.0, SortValue::Missing), first];
    let table = [
        (
            "",
            "*5 :2 $1 b *0 $1 a *2 $1 n $3 1.5",
            "*2 %3 +id $1 b +extra_attributes %0 +values *0 %3 +id $1 a +extra_attributes %1 $1 n $3 1.5 +values *0",
        ),
        (
            "NOCONTENT WITHSCORES WITHSORTKEYS SORTBY n DESC",
            "*7 :2 $1 a $3 0.5 $4 #1.5 $1 b $1 1 $-1",
            "*2 %4 +id $1 a +score ,0.5 +sortkey $4 #1.5 +values *0 %4 +id $1 b +score ,1 +sortkey _ +values *0",
        ),
        (
            "NOCONTENT LIMIT 1 5",
            "*2 :2 $1 a",
            "*1 %2 +id $1 a +values *0",
        ),
        ("LIMIT 0 0", "*1 :2", "*0"),
        (
            "LIMIT 9223372036854775807 9223372036854775807",
            "*1 :2",
            "*0",
        ),
    ];
    for (options, resp2, results) in table {
        let search = parse(&format!("* {options}")).unwrap();
        assert_eq!(reply(&search, vec![part(&rows)], Protocol::Resp2), resp2);
        let resp3 = format!(
            "%5 +attributes *0 +total_results :2 +format +STRING +results {results} +warning *0"
        );
        assert_eq!(reply(&search, vec![part(&rows)], Protocol::Resp3), resp3);
    }
}

#[test]
fn ties_follow_the_version_and_then_the_key() {
    let text = || SortValue::Text(b"x".to_vec());
    let parts = || {
        vec![
            part(&[row("a", 2, 1.0, text())]),
            part(&[row("c", 1, 1.0, text()), row("b", 1, 1.0, text())]),
        ]
    };
    let keys = |options| {
        reply(
            &parse(&format!("* NOCONTENT {options}")).unwrap(),
            parts(),
            Protocol::Resp2,
        )
    };
    assert_eq!(keys(""), "*4 :3 $1 b $1 c $1 a");
    assert_eq!(keys("SORTBY t"), "*4 :3 $1 b $1 c $1 a");
    assert_eq!(
        keys("SORTBY t DESC WITHSORTKEYS LIMIT 0 2"),
        "*5 :3 $1 a $2 $x $1 c $2 $x"
    );
}

#[test]
fn knn_keeps_the_nearest_of_all_shards_before_it_sorts() {
    let near = |key, distance, n| Row {
        distance,
        ..row(key, 0, 0.0, SortValue::Number(n))
    };
    let parts = vec![
        part(&[near("a", 1.0, 9.0), near("c", 3.0, 1.0)]),
        part(&[near("b", 2.0, 8.0), near("d", 4.0, 0.0)]),
    ];
    let search = parse(&format!("*=>[KNN_2_@v_$v] {VECTOR} SORTBY n NOCONTENT")).unwrap();
    assert_eq!(reply(&search, parts, Protocol::Resp2), "*3 :2 $1 b $1 a");
}

#[test]
fn a_reply_beyond_the_budget_is_not_begun() {
    let large = Row {
        fields: vec![(Vec::new(), vec![0; 5_000])],
        ..Row::default()
    };
    let (mut reply, mut budget) = (Vec::new(), Budget::new(u64::MAX, 5_000));
    let finished = parse("*").unwrap().finish(
        vec![part(&[large])],
        &mut budget,
        &mut Encoder::new(&mut reply, Protocol::Resp2),
    );
    assert_eq!((finished, reply.len()), (Err(Error::Bytes(5_000)), 0));
}

proptest! {
    #![proptest_config(seeded(200))]

    #[test]
    fn shards_give_the_reply_of_one(
        documents in prop::collection::vec((0..3_usize, 0..3_u64, 0..3_u8, prop::option::of(0..3_u8)), 0..20),
        sort in prop::sample::select(&["", "SORTBY n", "SORTBY n DESC"][..]),
        (offset, count) in (0..5, 0..5),
    ) {
        let search = parse(&format!("* {sort} LIMIT {offset} {count}")).unwrap();
        let mut shards = vec![Vec::new(); 3];
        for (key, (shard, version, score, value)) in documents.into_iter().enumerate() {
            let value = value.map_or(SortValue::Missing, |it| SortValue::Number(it.into()));
            shards[shard].push(row(&key.to_string(), version, score.into(), value));
        }
        let mut parts = Vec::from_iter(shards.iter().map(|it| part(it)));
        for part in &mut parts {
            part.rows.sort_by(|left, right| search.order(left, right));
            part.rows.truncate(search.rows_max());
        }
        let whole = vec![part(&shards.concat())];
        prop_assert_eq!(reply(&search, parts, Protocol::Resp2), reply(&search, whole, Protocol::Resp2));
    }
}
