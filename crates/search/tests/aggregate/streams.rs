//! An aggregation needs memory for its result, and not for all matches.

use resp::{Encoder, Protocol};
use search::{Budget, Cursors, Request};

use super::cursors::{ask, id_in};
use super::{Shards, printed, words};
use crate::common::{Fixture, Plain, Value};

const SCHEMA: &str = "SCHEMA n NUMERIC g TAG";

/// Returns documents whose `body` repeats their number. Their versions rise, but several share each.
fn documents(count: usize, body_bytes: usize) -> impl DoubleEndedIterator<Item = Plain> {
    (0..count).map(move |number| {
        let (n, g) = (number.to_string(), format!("g{}", number % 3));
        let body = format!("{number:010}").repeat(body_bytes / 10);
        let fields = [("n", &n[..]), ("g", &g), ("body", &body)];
        Plain::hash(&format!("{number:05}"), &fields).at_version(number as u64 / 7)
    })
}

fn check(shards: &Shards, cases: &str) {
    for line in cases.lines() {
        let (steps, expected) = line.trim().split_once(" -> ").unwrap();
        let reply = shards.reply(
            &words(&format!("FT.AGGREGATE i * {steps}")),
            Protocol::Resp2,
        );
        assert_eq!(reply.replace("0000000", ""), expected, "{steps}");
    }
}

#[test]
fn large_values_are_loaded_late_and_freed_early() {
    for shard_count in [1, 3] {
        let mut shards = Shards::new(SCHEMA, documents(400, 10_000).rev(), shard_count);
        shards.budget = Budget::new(u64::MAX, 400_000);
        let short = "APPLY substr(@body,0,10) AS body";
        check(
            &shards,
            &format!(
                "LOAD 1 body LIMIT 2 2 {short} -> [:400 [body 002] [body 003]]
                SORTBY 2 @n DESC MAX 2 LOAD 1 body {short} -> [:400 [n 399 body 399] [n 398 body 398]]
                LOAD 1 body SORTBY 2 @body DESC LIMIT 1 1 {short} -> [:400 [body 398]]
                LOAD 1 body FILTER 'contains(@body, \"77\")' LIMIT 1 1 {short} -> [:4 [body 177]]
                LOAD * LIMIT 0 0 -> [:400]
                LOAD 1 body GROUPBY 1 @g REDUCE MAX 1 @n AS n LIMIT 0 1 -> [:3 [g g0 n 399]]"
            ),
        );
        let page = shards.reply(&words("FT.AGGREGATE i * LOAD * LIMIT 0 3"), Protocol::Resp2);
        assert!(page.starts_with("[:400 [n 0 g g0 body 0"), "{page:.200}");
        let all = shards.reply(&words("FT.AGGREGATE i * LOAD *"), Protocol::Resp2);
        assert!(all.contains("more than 400000 bytes"), "{all:.200}");
    }
}

#[test]
fn groups_keep_no_rows_and_see_them_in_order() {
    let mut shards = Shards::new(SCHEMA, documents(3_000, 200).rev(), 1);
    shards.budget = Budget::new(u64::MAX, 100_000);
    check(
        &shards,
        "GROUPBY 1 @g REDUCE SUM 1 n AS s REDUCE FIRST_VALUE 1 n AS f -> [:3 [g g0 s 1498500 f 0] [g g1 s 1499500 f 1] [g g2 s 1500500 f 2]]
        FILTER @n%1000==999 -> [:3 [n 999] [n 1999] [n 2999]]
        LOAD 1 n LIMIT 2998 5 -> [:3000 [n 2998] [n 2999]]
        LOAD 1 body FILTER @n<50 GROUPBY 0 REDUCE COUNT_DISTINCT 1 body AS c -> [:1 [c 50]]",
    );
}

#[test]
fn a_share_keeps_the_encoding_of_release_0_4_0() {
    let mut fixture =
        Fixture::new("SCHEMA n NUMERIC v VECTOR FLAT 6 TYPE FLOAT32 DIM 1 DISTANCE_METRIC L2");
    let document = Plain::hash("k", &[("n", "7"), ("x", "y")]).with("v", Value::blob(&[2.0]));
    fixture.put(document.at_version(5));
    let args = words(
        r#"FT.AGGREGATE i '@v:[VECTOR_RANGE 9 $z]=>{$yield_distance_as:r}=>[KNN 1 @v $o]' LOAD 1 x SORTBY 1 @n LIMIT 0 0
        PARAMS 4 z "\x00\x00\x00\x00" o "\x00\x00\x80\x3f" DIALECT 2"#,
    );
    let (args, budget) = (Vec::from_iter(args.iter().map(Vec::as_slice)), &mut {
        fixture.budget
    });
    let request = Request::parse(&fixture.definition, &args, budget).unwrap();
    let part = fixture
        .index
        .run(&request, fixture.scope(), budget)
        .unwrap();
    let (number, text) = (|it: f64| (0_u8, it.to_bits()), |it| (1_u8, it));
    let values = (4_u32, number(4.0), number(1.0), text("y"), number(7.0));
    let row = ((number(1.0), 5_u64, "k"), values, 0_u32);
    assert_eq!(
        borsh::to_vec(&part).unwrap(),
        borsh::to_vec(&(1_u8, 1_u32, row)).unwrap()
    );
}

/// Opens a cursor at time 0, and returns its first page.
fn open(shards: &Shards, cursors: &mut Cursors, steps: &str) -> String {
    let request = words(&format!("FT.AGGREGATE i * {steps}"));
    let cursor = shards.run(&request, &mut Encoder::discard(Protocol::Resp2));
    printed(Protocol::Resp2, |out| {
        cursors.open(cursor.unwrap().unwrap(), b"i", (0, 7), out)
    })
}

#[test]
fn a_cursor_shares_large_documents_and_bounds_its_pages() {
    let mut shards = Shards::new(SCHEMA, documents(150, 100_000), 1);
    for steps in [
        "LOAD *",
        "LOAD 2 body __key FILTER strlen(@body) APPLY @n*2 AS m",
    ] {
        shards.budget = Budget::UNLIMITED;
        let whole = shards.reply(
            &words(&format!("FT.AGGREGATE i * {steps}")),
            Protocol::Resp2,
        );
        shards.budget = Budget::new(u64::MAX, 4 << 20);
        let cursors = &mut Cursors::with_room(3 << 20);
        let mut page = open(&shards, cursors, &format!("{steps} WITHCURSOR"));
        let (mut rows, mut page_count) = (String::new(), 1);
        loop {
            let listed = page.strip_prefix("[[:150").unwrap();
            rows += listed.rsplit_once("] :").unwrap().0;
            if id_in(&page) == "0" {
                break;
            }
            let read = format!("READ i {}", id_in(&page));
            (page, page_count) = (ask(cursors, &read, 0, Protocol::Resp2), page_count + 1);
        }
        assert!(
            format!("[:150{rows}]") == whole && page_count == 2,
            "{steps}"
        );
    }
}

#[test]
fn a_cursor_pays_for_the_documents_that_only_cursors_keep() {
    let mut shards = Shards::new(SCHEMA, documents(80, 100_000), 1);
    let cursors = &mut Cursors::with_room(10 << 20);
    let first = open(&shards, cursors, "LOAD * WITHCURSOR COUNT 20");
    let second = open(&shards, cursors, "LOAD 1 body WITHCURSOR COUNT 20");
    let bytes = cursors.bytes();
    cursors.expire(100);
    assert_eq!(cursors.bytes(), bytes);

    let mut remove = |numbers: std::ops::Range<usize>| {
        numbers.for_each(|it| {
            shards.indexes[0]
                .get_mut()
                .remove(format!("{it:05}").as_bytes())
        });
    };
    remove(0..30);
    cursors.expire(200);
    assert_eq!((cursors.bytes() - bytes) / 100_000, 2 * 10);
    for page in [&first, &second] {
        let read = format!("READ i {} COUNT 10", id_in(page));
        assert!(ask(cursors, &read, 200, Protocol::Resp3).contains("body=0000000029"));
    }
    assert!(cursors.bytes() <= bytes);

    remove(30..80);
    cursors.expire(300);
    assert!(cursors.bytes() <= 10 << 20);
    let pages = [first, second].map(|page| {
        ask(
            cursors,
            &format!("READ i {}", id_in(&page)),
            300,
            Protocol::Resp2,
        )
    });
    let is_dropped = |page: &&String| page.contains("kept too many replaced documents");
    assert_eq!(pages.iter().filter(is_dropped).count(), 1);
}
