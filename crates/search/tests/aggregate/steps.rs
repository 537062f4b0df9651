//! The steps, the reducers and the replies.

use resp::Protocol;
use search::Budget;

use super::{Table, words};
use crate::common::{Plain, Value};

#[test]
fn load_names_the_columns() {
    Table::of_hashes().check(
        "* -> [:4 [] [] [] []]
        * LOAD 3 @n x __key -> [:4 [n 1 x 5 __key k1] [n 2.5 x abc __key k2] [n 10 x 10 __key k3] [__key k0]]
        * LOAD 5 s AS u s s LIMIT 0 1 -> [:4 [u Foo s Foo]]
        * LOAD * LIMIT 1 1 -> [:4 [t hello n 2.50 g a s bar x abc]]
        * LOAD * APPLY 1 AS g LOAD 1 __key LIMIT 3 1 -> [:4 [g 1 __key k0 t other]]
        * ADDSCORES LIMIT 0 2 -> [:4 [__score 0.5] [__score 1]]
        * LOAD 2 t AS -> -LOAD path AS name - must be accompanied with NAME
        * LOAD t -> -Bad arguments for LOAD: Expected number of fields or `*`
        * LOAD 5 t -> -Bad arguments for LOAD: Expected an argument, but none provided
        * GROUPBY 0 LOAD 1 t -> -LOAD cannot be applied after projectors or reducers
        * VERBATIM TIMEOUT 5 FORMAT STRING SCORER BM25 DIALECT 2 LIMIT 0 0 -> [:4]
        * VERBATIM FOO -> -Unknown argument `FOO` at position 2 for <main>",
    );
}

#[test]
fn no_row_shows_the_fields_of_language_and_score() {
    let document = Plain::hash("k", &[("t", "a"), ("l", "german"), ("s", "0.5")]);
    Table::new(
        "i LANGUAGE_FIELD l SCORE_FIELD s SCHEMA t TEXT",
        vec![document],
    )
    .check(
        "* LOAD * -> [:1 [t a]]
        * LOAD 2 l s APPLY @s*2 AS twice -> [:1 [twice 1]]
        * LOAD 1 s APPLY @s*2 AS s -> [:1 [s 1]]",
    );
}

#[test]
fn json_values_keep_their_types() {
    let fields = [
        ("$.n", Value::Number(1.0)),
        ("$.g[*]", Value::text("x")),
        ("$.g[*]", Value::text("y")),
        ("$.a", Value::numbers(&[3.0, 4.0])),
        ("$.b", Value::Boolean(true)),
        ("$.z", Value::Null),
    ];
    let schema = "i ON JSON SCHEMA $.n AS n NUMERIC $.g[*] AS g TAG";
    Table::new(schema, vec![Plain::json("k", &fields)]).check(
        r#"* LOAD 7 n g $.a $.b $.z $.no no -> [:1 [n 1 g x $.a [3,4] $.b 1 $.z nil]]
        * LOAD 4 g $.n AS k APPLY @k+1 AS l DIALECT 3 -> [:1 [g ["x","y"] k [1] l 2]]
        * GROUPBY 1 @g REDUCE SUM 1 n AS s DIALECT 3 -> [:1 [g ["x","y"] s 1]]
        * GROUPBY 2 @n @g GROUPBY 1 @g APPLY upper(@g) AS u DIALECT 3 -> [:1 [g ["x","y"] u X]]"#,
    );
}

#[test]
fn apply_and_filter_load_the_fields_of_the_schema() {
    Table::of_hashes().check(
        "* FILTER 'exists(@n) && @n > 1' -> [:2 [n 2.5] [n 10]]
        * LIMIT 0 2 APPLY @n*2 AS n APPLY @n+1 -> [:4 [n 2 @n+1 3] [n 5 @n+1 6]]
        * FILTER @n>1 -> -Could not find the value for a parameter name, consider using EXISTS if applicable for n
        * APPLY @x AS k -> -Property not loaded nor in pipeline: `x`
        * GROUPBY 1 @g APPLY @t -> -Property not loaded nor in pipeline: `t`",
    );
}

#[test]
fn sortby_puts_missing_values_last_and_shares_a_step_with_limit() {
    Table::of_hashes().check(
        "* SORTBY 1 @n -> [:4 [n 1] [n 2.5] [n 10] []]
        * SORTBY 2 @n DESC -> [:4 [n 10] [n 2.5] [n 1] []]
        * SORTBY 1 @s -> [:4 [s bar] [s bar] [s foo] []]
        * LOAD 1 x SORTBY 1 @x -> [:4 [x 10] [x 5] [x abc] []]
        * SORTBY 4 @t DESC @g ASC MAX 2 -> [:4 [t other g B] [t other g a]]
        * LOAD 1 __key SORTBY 2 @t DESC MAX 2 -> [:4 [__key k0 t other] [__key k3 t other]]
        * SORTBY 1 @n MAX 2 LIMIT 1 3 -> [:4 [n 2.5] [n 10] []]
        * LIMIT 1 2 SORTBY 2 @n DESC -> [:4 [n 2.5] [n 1]]
        * SORTBY 1 @n MAX 2 SORTBY 2 @n DESC -> [:4 [n 2.5] [n 1]]
        * LIMIT 9 9223372036854775807 -> [:4]
        * LIMIT 0 1 SORTBY 1 @n MAX 0 -> [:4 [n 1] [n 2.5] [n 10] []]
        * LIMIT 0 0 SORTBY 1 @n MAX 1 -> [:4]
        * SORTBY 0 MAX 1 -> [:4 []]
        * APPLY 'split(\"a,b,c,d,e,f,g,h,i,j,k\")' AS l GROUPBY 1 @l SORTBY 0 FILTER '@l>\"j\"' -> [:1 [l k]]
        * LIMIT 1 0 -> -The `offset` of the LIMIT must be 0 when `num` is 0
        * SORTBY 1 n -> -MISSING ASC or DESC after sort field (n)
        * SORTBY 1 @x -> -Property `x` not loaded nor in schema
        * APPLY 'split(\"a,b,c,d,e,f,g,h,i,j,k\")' AS l GROUPBY 1 @l SORTBY 1 @l -> [:11 [l a] [l b] [l c] [l d] [l e] [l f] [l g] [l h] [l i] [l j]]",
    );
}

#[test]
fn groupby_reduces_each_group() {
    Table::of_hashes().check(
        r#"* GROUPBY 1 @g -> [:3 [g a,b] [g a] [g B]]
        * GROUPBY 1 @s REDUCE count 0 -> [:3 [s foo __generated_aliascount 1] [s bar __generated_aliascount 2] [s nil __generated_aliascount 1]]
        * APPLY split(@g) AS l GROUPBY 2 @l @t LIMIT 0 3 -> [:5 [l a t Hello World] [l b t Hello World] [l a t hello]]
        * LIMIT 0 2 GROUPBY 0 REDUCE COUNT 0 AS c -> [:1 [c 2]]
        * FILTER 0 GROUPBY 0 REDUCE COUNT 0 -> [:0]
        * GROUPBY 1 @g REDUCE COUNT 0 AS c GROUPBY 1 @c REDUCE TOLIST 1 @g AS l -> [:2 [c 1 l [a,b B]] [c 2 l [a]]]
        * GROUPBY 0 REDUCE SUM 1 @n AS s REDUCE AVG 1 n AS a REDUCE MIN 1 n AS l REDUCE MAX 1 n AS h -> [:1 [s 13.5 a 4.5 l 1 h 10]]
        * LOAD 1 x GROUPBY 0 REDUCE SUM 1 x AS s REDUCE MIN 1 t AS l REDUCE STDDEV 1 n AS d -> [:1 [s 15 l inf d 4.8218253805]]
        * GROUPBY 0 REDUCE QUANTILE 2 n 0 AS a REDUCE QUANTILE 2 n 0.34 AS b REDUCE QUANTILE 2 n 0.67 AS c -> [:1 [a 1 b 2.5 c 10]]
        * GROUPBY 0 REDUCE COUNT_DISTINCT 1 s AS a REDUCE COUNT_DISTINCTISH 1 t AS b REDUCE TOLIST 1 s AS c -> [:1 [a 2 b 3 c [foo bar]]]
        * GROUPBY 0 REDUCE FIRST_VALUE 1 g AS a REDUCE FIRST_VALUE 4 @g BY @n DESC -> [:1 [a a,b __generated_aliasfirst_valueg,by,n,desc B]]
        * GROUPBY 0 REDUCE RANDOM_SAMPLE 2 n 5 AS a REDUCE RANDOM_SAMPLE 2 n 0 AS b -> [:1 [a [1 2.5 10] b []]]
        * APPLY 7 AS k GROUPBY 0 REDUCE RANDOM_SAMPLE 2 k 2 AS a -> [:1 [a [7 7]]]
        * GROUPBY 1 g -> -Bad arguments for GROUPBY: Unknown property `g`. Did you mean `@g`?
        * GROUPBY 1 @g REDUCE COUNT 0 AS g -> -Property `g` specified more than once
        * GROUPBY 0 REDUCE SUM 1 @x -> -Property `x` not present in document or pipeline
        * GROUPBY 0 REDUCE SUM 0 -> -Missing arguments for SUM
        * GROUPBY 0 REDUCE COUNT 1 n -> -Count accepts 0 values only
        * GROUPBY 0 REDUCE SUM 2 n n -> -Too many arguments for SUM
        * GROUPBY 1 @x -> -No such property `x`
        * GROUPBY 0 REDUCE QUANTILE 2 n 2 -> -Percentage must be between 0.0 and 1.0
        * GROUPBY 0 REDUCE RANDOM_SAMPLE 2 n 2000 -> -Sample size too large
        * GROUPBY 0 REDUCE FOO 0 -> -No such reducer: FOO"#,
    );
}

#[test]
fn reducers_take_lists_and_no_values_as_in_redis_8() {
    Table::of_hashes().check(
        r#"* LOAD 1 z GROUPBY 0 REDUCE SUM 1 z AS s REDUCE AVG 1 z AS a REDUCE QUANTILE 2 z 0.5 AS q -> [:1 [s nan a nan q nan]]
        * LOAD 1 z GROUPBY 0 REDUCE MIN 1 z AS l REDUCE MAX 1 z AS h REDUCE STDDEV 1 z AS d -> [:1 [l inf h -inf d 0]]
        * LOAD 1 z GROUPBY 0 REDUCE TOLIST 1 z AS l REDUCE RANDOM_SAMPLE 2 z 1 AS r REDUCE FIRST_VALUE 3 z BY z AS f -> [:1 [l [] r [] f nil]]
        * APPLY split(@g) AS l GROUPBY 0 REDUCE TOLIST 1 l AS l REDUCE COUNT_DISTINCT 1 l AS c -> [:1 [l [a b B] c 3]]
        * GROUPBY 1 @s GROUPBY 0 REDUCE TOLIST 1 s AS l -> [:1 [l [foo bar nil]]]
        * LIMIT 0 1 APPLY 'split("1,3,8")' AS l GROUPBY 0 REDUCE QUANTILE 2 l 0.5 AS q REDUCE STDDEV 1 l AS d -> [:1 [q 3 d 3.60555127546]]"#,
    );
}

#[test]
fn only_the_nearest_of_all_shards_enter_the_steps() {
    let table = Table {
        shard_count: 3,
        ..Table::of_hashes()
    };
    table.check(
        "'*=>[KNN 2 @v $q AS d]' LOAD 1 __key PARAMS 2 q abcd DIALECT 2 -> [:2 [d 5 __key k0] [d 6 __key k3]]
        '*=>[KNN 3 @v $q AS d]' GROUPBY 0 REDUCE SUM 1 d AS s PARAMS 2 q abcd DIALECT 2 -> [:1 [s 18]]",
    );
}

#[test]
fn resp3_replies_with_maps() {
    let request = words("* APPLY split(@g) AS l APPLY NULL AS z LIMIT 0 1");
    assert_eq!(
        Table::of_hashes().reply(&request, Protocol::Resp3),
        "{attributes=[] total_results=:4 format=STRING results=[{extra_attributes={g=a,b l=[a b] z=nil} values=[]}] warning=[]}"
    );
}

#[test]
fn short_requests_that_multiply_their_rows_meet_the_budget() {
    let table = Table {
        budget: Budget::new(1 << 22, 1 << 20),
        ..Table::of_hashes()
    };
    let doubled = r#" APPLY 'format("%s%s", @t, @t)' AS t"#.repeat(60);
    let copied = String::from_iter((0..70).map(|it| format!(" APPLY split(@g) AS k{it}")));
    let keys = String::from_iter((0..70).map(|it| format!(" @k{it}")));
    let name = "n".repeat(100_000);
    for request in [
        format!("*{doubled}"),
        format!("*{copied} GROUPBY 70{keys}"),
        format!(
            r#"* APPLY 'split("a,b,c,d,e,f,g,h,i,j,k,l")' AS l GROUPBY 1 @l APPLY 1 AS {name}"#
        ),
    ] {
        let reply = table.reply(&words(&request), Protocol::Resp2);
        assert!(reply.contains("more than 1048576 bytes"), "{reply:.200}");
    }
    let nested = format!("*{}", " GROUPBY 0 REDUCE TOLIST 1 t AS t".repeat(33));
    assert!(
        table
            .reply(&words(&nested), Protocol::Resp2)
            .contains("more than 32 GROUPBY")
    );
}
