//! FT.HYBRID.

use resp::Protocol;
use search::Budget;

use super::{Shards, words};
use crate::common::{Plain, Value};

/// Returns twelve documents. Number `n` has the vector `[n]`, and its text scores `n % 4` for `red`.
fn shards(metric: &str, count: usize) -> Shards {
    let document = |number: u64| {
        let (n, text) = (number.to_string(), "red ".repeat(number as usize % 4));
        let fields = [
            ("n", &n[..]),
            ("t", &text),
            ("g", ["even", "odd"][number as usize % 2]),
        ];
        let vector = Value::blob(&[number as f32]);
        (Plain::hash(&format!("k{n}"), &fields).with("v", vector)).at_version(number)
    };
    let vector = format!("VECTOR FLAT 6 TYPE FLOAT32 DIM 1 DISTANCE_METRIC {metric}");
    let schema = format!("SCHEMA t TEXT NOSTEM n NUMERIC g TAG v {vector}");
    Shards::new(&schema, (0..12).rev().map(document), count)
}

/// Returns the reply without its time. `$z` is the vector `[0]`, and `$o` is `[1]`.
fn reply(shards: &Shards, request: &str, protocol: Protocol) -> String {
    let parameters = r#"PARAMS 4 z "\x00\x00\x00\x00" o "\x00\x00\x80\x3f""#;
    let reply = shards.reply(
        &words(&format!("FT.HYBRID i {request} {parameters}")),
        protocol,
    );
    let Some((rows, time)) = reply.split_once(" execution_time") else {
        return reply;
    };
    assert!(time[1..time.len() - 1].parse::<f64>().unwrap() > 0.0);
    rows.into()
}

/// Checks lines of the form `arguments -> total rows` or `arguments -> error`, with and without shards.
///
/// `RED` is a search whose scores do not depend on the shards.
fn check(metric: &str, cases: &str) {
    for shards in [1, 3].map(|it| shards(metric, it)) {
        for line in cases.lines() {
            let (request, expected) = line.trim().split_once(" -> ").unwrap();
            let request = request.replace("RED ", "SEARCH red SCORER DISMAX ");
            let reply = reply(&shards, &request, Protocol::Resp2);
            let short = reply.replace("[total_results ", "").replace(" results", "");
            assert_eq!(
                short.trim_end_matches(" warnings []"),
                expected,
                "{request}"
            );
        }
    }
}

#[test]
fn ranks_are_fused_within_the_windows_of_all_shards() {
    check(
        "L2",
        "RED VSIM @v $z LIMIT 0 2 -> :12 [[__key k3 __score 0.032018442623] [__key k2 __score 0.031498015873]]
        RED VSIM @v $z COMBINE RRF 4 CONSTANT 0 WINDOW 2 -> :4 [[__key k0 __score 1] [__key k3 __score 1] [__key k1 __score 0.5] [__key k7 __score 0.5]]
        RED VSIM @v $z LOAD 1 @n -> :12 [[n 3] [n 2] [n 1] [n 7] [n 6] [n 5] [n 9] [n 0] [n 11] [n 4]]
        RED VSIM @v $z LOAD 1 @n NOSORT FILTER @n>6 -> :5 [[n 7] [n 8] [n 9] [n 10] [n 11]]
        2 SEARCH none VSIM @v $z KNN 2 K 2 FILTER @g:{odd} LOAD 1 @n -> :2 [[n 1] [n 3]]
        SEARCH none VSIM @v $z KNN 2 K 1 FILTER 3 @g:{odd} POLICY ADHOC LOAD 1 @n -> :1 [[n 1]]
        SEARCH none VSIM @v $o RANGE 2 RADIUS 9 FILTER @g:{even} LOAD 1 @n -> :3 [[n 0] [n 2] [n 4]]
        SEARCH none VSIM @v $o RANGE 2 RADIUS 99 COMBINE RRF 2 WINDOW 2 LOAD 1 @n -> :2 [[n 1] [n 0]]",
    );
}

#[test]
fn scores_are_weighted_and_named() {
    check(
        "L2",
        "RED VSIM @v $z COMBINE LINEAR 2 WINDOW 1 -> :2 [[__key k3 __score 0.9] [__key k0 __score 0.7]]
        RED YIELD_SCORE_AS a VSIM @v $o KNN 2 K 4 YIELD_SCORE_AS b COMBINE LINEAR 6 ALPHA 1 BETA 10 YIELD_SCORE_AS c LIMIT 1 4 -> :10 [[a 2 __key k2 b 0.5 c 7] [__key k0 b 0.5 c 5] [a 3 __key k3 b 0.2 c 5] [a 3 __key k7 c 3]]
        SEARCH @g:{odd} YIELD_SCORE_AS a VSIM @v $o LOAD 1 @n LIMIT 0 1 -> :11 [[a 0 n 1]]
        SEARCH none VSIM @v $z YIELD_SCORE_AS b LOAD 2 @b @n LIMIT 1 1 -> :10 [[b 0.5 n 1]]",
    );
    // A greater product is nearer, and scores higher.
    check(
        "IP",
        "SEARCH none VSIM @v $o COMBINE LINEAR 4 ALPHA 0 BETA 1 LIMIT 0 1 -> :10 [[__key k11 __score 6]]",
    );
}

#[test]
fn steps_follow_the_fusion() {
    check(
        "L2",
        "RED VSIM @v $z GROUPBY 1 @g REDUCE COUNT 0 AS c SORTBY 2 @g DESC LOAD 1 @n -> :2 [[g odd c 6] [g even c 6]]
        RED VSIM @v $z SORTBY 2 @n DESC LIMIT 0 1 APPLY upper(@__key) AS __score TIMEOUT 5 -> :12 [[__key k11 __score K11 n 11]]
        RED VSIM @v $z LIMIT 0 0 -> :12 []",
    );
    assert_eq!(
        reply(
            &shards("L2", 1),
            "SEARCH none VSIM @v $z LOAD * LIMIT 0 1",
            Protocol::Resp3
        ),
        "{total_results=:10 results=[{n=0 t= g=even v=\0\0\0\0}] warnings=[]"
    );
}

#[test]
fn a_malformed_request_is_an_error() {
    check(
        "L2",
        "VSIM @v $z -> -SEARCH keyword is required
        SEARCH a VERBATIM VSIM @v $z -> -Unknown argument `VERBATIM` in SEARCH
        SEARCH a VSIM v $z -> -Missing @ prefix for vector field name
        SEARCH a VSIM @t $z -> -Expected a VECTOR field `t`
        SEARCH a VSIM @v $y -> -No such parameter `y`
        SEARCH a VSIM @v $z KNN 2 K 0 -> -Invalid K value
        SEARCH a VSIM @v $z KNN 4 K 1 K 2 -> -Duplicate K argument
        SEARCH a VSIM @v $z RANGE 2 EPSILON 1 -> -Missing required argument RADIUS
        SEARCH a VSIM @v $z COMBINE LINEAR 2 ALPHA 1 -> -Missing value for BETA
        SEARCH '*=>[KNN 1 @v $z]' VSIM @v $z -> -Vector expressions are not allowed in FT.HYBRID SEARCH
        SEARCH a VSIM @v $z FILTER 'red=>{$weight:2}' -> -Weight attributes are not allowed in FT.HYBRID VSIM FILTER
        SEARCH a VSIM @v $z YIELD_SCORE_AS n -> -Could not create score alias, name already exists in query: n
        SEARCH a VSIM @v $z NOSORT SORTBY 1 @n -> -NOSORT is not allowed with SORTBY
        SEARCH a VSIM @v $z LOAD 1 n -> -Missing prefix: name requires '@' prefix, JSON path require '$' prefix, got: n in LOAD
        SEARCH a VSIM @v $z WITHCURSOR -> -ERR Quorate's search does not support WITHCURSOR, nothing was read or changed",
    );
}

#[test]
fn any_damaged_request_gets_one_reply_whatever_the_shards_and_the_budget() {
    let request = "SEARCH red SCORER DISMAX YIELD_SCORE_AS a VSIM @v $o KNN 4 K 3 EF_RUNTIME 2 FILTER 3 * POLICY BATCHES \
        YIELD_SCORE_AS b COMBINE RRF 4 CONSTANT 1 WINDOW 5 LOAD 2 @a @__score LIMIT 1 9 GROUPBY 1 @g REDUCE SUM 1 @n";
    let (whole, sharded, mut poor) = (shards("L2", 1), shards("L2", 3), shards("L2", 1));
    let all = Vec::from_iter(request.split(' '));
    for position in 0..all.len() {
        for word in [
            "",
            "''",
            "0",
            "-1",
            "2",
            "9223372036854775807",
            "inf",
            "@a",
            "PARAMS",
        ] {
            let request = [&all[..position], &[word], &all[position + 1..]]
                .concat()
                .join(" ");
            let expected = reply(&whole, &request, Protocol::Resp3);
            assert_eq!(
                reply(&sharded, &request, Protocol::Resp3),
                expected,
                "{request}"
            );
            poor.budget = Budget::new(100 * position as u64, 1_000 * position as u64);
            let limited = reply(&poor, &request, Protocol::Resp3);
            assert!(
                limited == expected || limited.contains("the search needed more"),
                "{request}"
            );
        }
    }
}
