//! The steps and bytes of queries and changes. Cheap ones stay cheap in a large index, and costly ones end with an error.

use std::cell::Cell;
use std::rc::Rc;

use search::query::DEPTH_MAX;
use search::{Budget, Error, Request, Scope, Visible};

use crate::common::{Fixture, Plain, Value, hits_of};

const COUNT: u64 = 5000;

fn large() -> Fixture {
    let mut fixture = Fixture::new("SCHEMA t TEXT NOSTEM g TAG n NUMERIC m NUMERIC p GEO");
    for number in 0..COUNT {
        let (text, tags) = (
            format!("common w{number} filler"),
            format!("all,id{number}"),
        );
        let (n, place) = (
            number.to_string(),
            format!("{},{}", number % 100, number / 100),
        );
        let fields = [
            ("t", &text),
            ("g", &tags),
            ("n", &n),
            ("m", &n),
            ("p", &place),
        ];
        fixture.put(Plain::hash(&n, &fields.map(|it| (it.0, &it.1[..]))));
    }
    fixture.view();
    while fixture.index.tend(u64::MAX) {}
    fixture
}

#[test]
fn the_budget_lets_narrow_queries_pass_and_stops_wide_ones() {
    let mut fixture = large();
    fixture.budget = Budget::new(COUNT / 2, u64::MAX);
    for query in [
        "@g:{id7}",
        "@n:[7 7]",
        "@g:{all} @n:[7 7]",
        "@n:[-inf inf] @g:{id7}",
        "@n:[-inf inf] @m:[7 7]",
        "(@n:[0 3000] | @m:[2000 inf]) -@g:{id8} @m:[7 8]",
        "@p:[7 0 50 km]",
        "@p:[7 0 9000 km] @g:{id7}",
        "\"w7 filler\" common",
        "%%fillers%% @g:{id7}",
        "@n:[7 inf] @m:[-inf 7]",
    ] {
        let hits = fixture.hits(query, "DIALECT 2");
        assert_eq!(hits.map(|it| it.total), Ok(1), "{query}");
    }
    for (query, options) in [
        ("*", ""),
        ("*", "SORTBY g"),
        ("w*", "LIMIT 0 0"),
        ("*nothing*", ""),
        ("@g:{w'*x'}", ""),
        ("@p:[7 0 9000 km]", "LIMIT 0 0"),
        ("\"common filler\"", ""),
    ] {
        let hits = fixture.hits(query, &format!("{options} DIALECT 2"));
        assert_eq!(hits, Err(Error::Steps(COUNT / 2)), "{query}");
    }

    fixture.budget = Budget::new(u64::MAX, 300_000);
    assert_eq!(fixture.hits("*", "SORTBY g").map(|it| it.total), Ok(COUNT));
    for (query, options) in [("*", "LIMIT 0 1000"), ("w*", "LIMIT 0 0")] {
        assert_eq!(
            fixture.hits(query, options),
            Err(Error::Bytes(300_000)),
            "{query}"
        );
    }
}

#[test]
fn a_watch_ends_a_long_query() {
    let fixture = large();
    let calls = Rc::new(Cell::new(0));
    let check = move || match calls.replace(calls.get() + 1) {
        0 | 1 => Ok(()),
        _ => Err(Error::Timeout(7)),
    };
    let stopped = search::watch(check, || fixture.hits("w*", "DIALECT 2"));
    assert_eq!(stopped, Err(Error::Timeout(7)));
    assert_eq!(
        fixture.hits("w*", "DIALECT 2").map(|it| it.total),
        Ok(COUNT)
    );
}

#[test]
fn a_removal_costs_the_same_for_any_size() {
    let mut fixture = Fixture::new("SCHEMA t TEXT");
    let steps = [1, 10_000].map(|count| {
        let text = String::from_iter((0..count).map(|it| format!("w{it} ")));
        fixture.put(Plain::hash("k", &[("t", &text)]));
        fixture.view();
        let mut budget = Budget::UNLIMITED;
        fixture.index.put(b"k", None, 0, &mut budget);
        assert_eq!(fixture.hits("w0", "").map(|it| it.total), Ok(0));
        budget.steps_taken()
    });
    assert_eq!(steps[0], steps[1]);
}

#[test]
fn scores_and_orders_span_batches_within_little_memory() {
    let (mut fixture, count) = (Fixture::new("SCHEMA t TEXT NOSTEM g TAG SORTABLE"), 70_000);
    for number in 0..count {
        let text = if number % 33_333 == 9 {
            "b a b"
        } else {
            "b c a b c"
        };
        let (key, tag) = (
            number.to_string(),
            format!("{}{}", "x".repeat(63), number % 1_000),
        );
        let fields = [("t", &text.replace('a', "word")[..]), ("g", &tag)];
        fixture.put(Plain::hash(&key, &fields).at_version(number));
    }
    fixture.view();
    fixture.budget = Budget::new(u64::MAX, 2 << 20);
    for (query, options, total, keys) in [
        ("word b", "", count, ["9", "33342", "66675"]),
        ("\"word b\"", "", count, ["9", "33342", "66675"]),
        ("\"b word\"", "SORTBY g", 3, ["33342", "66675", "9"]),
        ("*", "SORTBY g DESC", count, ["69999", "68999", "67999"]),
    ] {
        let hits = fixture
            .hits(query, &format!("{options} NOCONTENT LIMIT 0 3"))
            .unwrap();
        let found = Vec::from_iter(hits.rows.iter().map(|it| it.key.escape_ascii().to_string()));
        assert_eq!(
            (hits.total, found),
            (total, keys.map(String::from).to_vec()),
            "{query}"
        );
    }
}

#[test]
fn the_key_decides_among_many_documents_of_one_version() {
    let mut fixture = Fixture::new("SCHEMA g TAG SORTABLE");
    for key in ["c", "d", "e", "f", "a", "z"] {
        fixture.put(Plain::hash(key, &[("g", "same")]).at_version(7));
    }
    for (order, key) in [("ASC", b"a"), ("DESC", b"z")] {
        let hits = fixture.hits("*", &format!("SORTBY g {order} LIMIT 0 1"));
        assert_eq!(hits.unwrap().rows[0].key, key);
    }
}

#[test]
fn neighbours_in_a_wide_range_need_no_set_of_its_documents() {
    let mut fixture = Fixture::new(
        "ON JSON SCHEMA $.n AS n NUMERIC $.v AS v VECTOR HNSW 6 TYPE INT8 DIM 2 DISTANCE_METRIC L2",
    );
    let put = |fixture: &mut Fixture, at: u32, numbers: &[f64]| {
        let vector = Value::numbers(&[at % 100, at / 100].map(f64::from));
        fixture.put(Plain::json(
            &at.to_string(),
            &[("$.n", Value::numbers(numbers)), ("$.v", vector)],
        ));
    };
    (0..10_000).for_each(|at| put(&mut fixture, at, &[(at % 7).into()]));
    // The query's vector "22" is that of document 5050.
    put(&mut fixture, 5051, &[]);
    while fixture.index.tend(u64::MAX) {}
    // Returns true if a range is cheaper than a set. INKEYS and hidden keys always make one.
    let is_tested = |fixture: &mut Fixture, range: &str, options: &str, hidden: &[Vec<u8>]| {
        let query = format!("@n:[{range}]=>[KNN 10 @v $v EF_RUNTIME 1]");
        let options = format!("{options} PARAMS 2 v 22 DIALECT 2");
        let args = ["FT.SEARCH", "i", &query]
            .into_iter()
            .chain(options.split_whitespace());
        let args = Vec::from_iter(args.map(str::as_bytes));
        let request = Request::parse(&fixture.definition, &args, &mut { Budget::UNLIMITED });
        let (request, view) = (request.unwrap(), fixture.view());
        let [own, of_set] = [hidden, &[hidden, &[b"absent".to_vec()]].concat()].map(|hidden| {
            let (keys, mut budget) = (Visible::Except(hidden), Budget::UNLIMITED);
            let part = view.run(&request, Scope { time_ms: 0, keys }, &mut budget);
            (hits_of(part.unwrap()), budget.steps_taken())
        });
        assert_eq!(own.0, of_set.0, "{query} {options}");
        own.1 + 200 < of_set.1
    };
    for range in ["2 4", "(3 inf", "3 3"] {
        assert!(is_tested(&mut fixture, range, "", &[]), "{range}");
    }
    assert!(!is_tested(&mut fixture, "2 4", "INKEYS 1 3", &[]));
    assert!(!is_tested(&mut fixture, "2 4", "", &[b"5050".to_vec()]));
    // Removed documents stay in the lists, but do not make a range wide.
    (3..5_000)
        .step_by(7)
        .for_each(|at| fixture.remove(at.to_string().as_bytes()));
    assert!(!is_tested(&mut fixture, "3 3", "", &[]));
    put(&mut fixture, 5050, &[9.0, 3.0]);
    assert!(!is_tested(&mut fixture, "2 4", "", &[]));
}

#[test]
fn one_huge_value_ends_a_query_with_the_budgets_error() {
    let mut fixture = Fixture::new("SCHEMA t TEXT g TAG");
    let huge = "a".repeat(100_000);
    fixture.put(Plain::hash("k", &[("t", &huge), ("g", &huge)]));
    fixture.budget = Budget::new(100_000, u64::MAX);
    let backtracking = format!("w'*{}b'", "a".repeat(1000));
    assert_eq!(
        fixture.hits(&backtracking, "DIALECT 2"),
        Err(Error::Steps(100_000))
    );
    fixture.budget = Budget::new(u64::MAX, 50_000);
    assert!(fixture.hits("*", "NOCONTENT").is_ok());
    for options in ["", "RETURN 1 t", "NOCONTENT SORTBY g"] {
        assert_eq!(
            fixture.hits("*", options),
            Err(Error::Bytes(50_000)),
            "{options}"
        );
    }
}

#[test]
fn a_costly_document_fails_and_leaves_nothing() {
    let many = Vec::from_iter((0..5000).map(|it| format!("w{it}"))).join(",");
    let limits = [
        (Budget::new(100_000, u64::MAX), Error::Steps(100_000)),
        (Budget::new(u64::MAX, 200_000), Error::Bytes(200_000)),
    ];
    for (budget, error) in limits {
        for field in ["t", "g"] {
            let mut fixture = Fixture::new("SCHEMA t TEXT g TAG");
            fixture.put(Plain::hash("k", &[(field, &many)]));
            fixture.budget = budget;
            // The removal of a costly document does not fail its successor.
            fixture.put(Plain::hash("k", &[(field, "cheap")]));
            assert_eq!(fixture.index.figures().document_count, 1);
            fixture.put(Plain::hash("k", &[(field, &many)]));
            let figures = fixture.index.figures();
            assert_eq!(figures.last_failure.unwrap().error, error.to_string());
            assert!(figures.fields.iter().all(|it| it.term_count == 0));
        }
    }
}

#[test]
fn a_change_indexes_only_the_fields_that_differ() {
    let vector = "VECTOR FLAT 6 TYPE FLOAT32 DIM 768 DISTANCE_METRIC L2";
    for (name, value) in [
        ("t", Value::text(&"some words ".repeat(100))),
        ("v", Value::blob(&[1.0; 768])),
    ] {
        let mut fixture = Fixture::new(&format!("SCHEMA n NUMERIC t TEXT v {vector}"));
        let with = |number| Plain::hash("k", &[("n", number)]).with(name, value.clone());
        let first = fixture.put(with("1"));
        let expiring = fixture.put(Plain {
            expiry_ms: Some(5),
            ..with("1")
        });
        let counted = fixture.put(with("2"));
        assert!(
            expiring < counted && counted < first / 2,
            "{name}: {first} {expiring} {counted}"
        );
    }
}

#[test]
fn the_deepest_query_fits_a_threads_stack() {
    let mut fixture = Fixture::new("SCHEMA t TEXT");
    fixture.put(Plain::hash("k", &[("t", "one two")]));
    let (mut query, options) = (String::from("one"), "DIALECT 2 SCORER DISMAX SLOP 5");
    let mut depth = 0;
    while let Ok(hits) = fixture.hits(&query, options) {
        assert_eq!(hits.total, 1);
        for _ in 0..5 {
            query = format!("two (none | {query})");
        }
        depth += 10;
    }
    assert!(depth >= DEPTH_MAX / 2, "{depth}");
}
