//! A table has a query and its tree on each line.

use proptest::prelude::*;
use proptest::sample::select;

use super::*;
use crate::arguments::Arguments;
use crate::schema::tests::{define, seeded, words};
use crate::{Budget, Definition, Error};

const PARAMETERS: &str =
    r"PARAMS 16 huge 1e999 w Word n 3 open (3 km km v 12345678 empty '' dash a\-b";

fn schema() -> Definition {
    let vector = "6 TYPE FLOAT32 DIM 2 DISTANCE_METRIC L2";
    let line = format!(
        "i SCHEMA t TEXT u TEXT e TEXT INDEXEMPTY INDEXMISSING x TEXT NOINDEX g TAG h TAG INDEXEMPTY a.b TAG \
         n NUMERIC p GEO v VECTOR FLAT {vector} w VECTOR HNSW {vector}"
    );
    define(&line).unwrap()
}

fn parse(text: &[u8], options: &str, mut budget: Budget) -> Result<Query, Error> {
    let line = format!("{PARAMETERS} {options}");
    let words = words(&line);
    let (mut args, mut options) = (Arguments::new(&words), QueryOptions::default());
    while options.accept(&mut args)? || options.accept_filter(&mut args)? {}
    assert_eq!(args.peek(), None);
    options.parse(&schema(), text, &mut budget)
}

fn outcome(text: &str, options: &str) -> String {
    let query = match parse(text.as_bytes(), options, Budget::UNLIMITED) {
        Ok(query) => query,
        Err(error) => return format!("! {error}"),
    };
    let mut printed = print(&query.root, &query);
    if let Some(it) = &query.nearest {
        let name = show(&query.distance_names[it.distance]);
        printed += &format!(
            " knn({} #{} {} {:?} {name})",
            it.count,
            it.field,
            show(&it.vector),
            it.ef_runtime
        );
    }
    printed
}

fn show(text: &[u8]) -> String {
    String::from_utf8_lossy(text).into_owned()
}

fn print(node: &Node, query: &Query) -> String {
    let list = |nodes: &[Node]| Vec::from_iter(nodes.iter().map(|it| print(it, query))).join(" ");
    let name = |field: &usize| show(&schema().fields[*field].name);
    let clause = match &node.clause {
        Clause::All => "all".into(),
        Clause::Nothing => "nothing".into(),
        Clause::Text {
            pattern,
            fields,
            is_stemmed,
        } => print_text(pattern, *fields, *is_stemmed),
        Clause::Tag { field, patterns } => format!(
            "{}{{{}}}",
            name(field),
            Vec::from_iter(patterns.iter().map(print_pattern)).join("¦")
        ),
        Clause::Numeric { field, range } => {
            format!("{}[{:?} {:?}]", name(field), range.min, range.max)
        }
        Clause::Geo { field, circle } => format!(
            "{}[{} {} {}]",
            name(field),
            circle.longitude,
            circle.latitude,
            circle.radius_meters
        ),
        Clause::Missing { field } => format!("missing({})", name(field)),
        Clause::VectorRange(it) => {
            let distance = it.distance.map(|it| show(&query.distance_names[it]));
            format!(
                "{}[{} {} {:?} {distance:?}]",
                name(&it.field),
                it.radius,
                show(&it.vector),
                it.epsilon
            )
        }
        Clause::And {
            nodes,
            proximity: None,
        } => format!("and({})", list(nodes)),
        Clause::And {
            nodes,
            proximity: Some(it),
        } => {
            format!(
                "{}{}({})",
                if it.is_ordered { "ordered" } else { "near" },
                it.slop as i32,
                list(nodes)
            )
        }
        Clause::Or(nodes) => format!("or({})", list(nodes)),
        Clause::Not(node) => format!("not({})", print(node, query)),
        Clause::Optional(node) => format!("maybe({})", print(node, query)),
    };
    if node.weight == 1.0 {
        clause
    } else {
        format!("{clause}^{}", node.weight)
    }
}

fn print_text(pattern: &Pattern, fields: TextFields, is_stemmed: bool) -> String {
    let names = String::from_iter(
        (0..)
            .zip("tuex".chars())
            .filter(|it| fields.contains(it.0))
            .map(|it| it.1),
    );
    let names = if fields == TextFields::ALL {
        String::new()
    } else {
        names + ":"
    };
    let is_verbatim = !is_stemmed && matches!(pattern, Pattern::Exact(_));
    format!(
        "{names}{}{}",
        if is_verbatim { "=" } else { "" },
        print_pattern(pattern)
    )
}

fn print_pattern(pattern: &Pattern) -> String {
    match pattern {
        Pattern::Exact(text) => show(text),
        Pattern::Prefix(text) => format!("{}…", show(text)),
        Pattern::Suffix(text) => format!("…{}", show(text)),
        Pattern::Infix(text) => format!("…{}…", show(text)),
        Pattern::Wildcard(text) => format!("like({})", show(text)),
        Pattern::Fuzzy { word, distance } => format!("fuzzy{distance}({})", show(word)),
    }
}

/// An expected error, which begins with `!`, may leave out its end.
fn check(options: &[&str], table: &str) {
    let mut wrong = Vec::new();
    for line in table.lines().skip(1) {
        let (text, expected) = line.split_once(" → ").expect("a line has an arrow");
        for options in options {
            let found = outcome(text.trim(), options);
            if found != expected && !(expected.starts_with('!') && found.starts_with(expected)) {
                wrong.push(format!(
                    "{} with {options}: {found}, not {expected}",
                    text.trim()
                ));
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

const FIRST: &[&str] = &["", "DIALECT 1"];
const LATER: &[&str] = &["DIALECT 2", "DIALECT 3", "DIALECT 4"];
const BOTH: &[&str] = &["DIALECT 1", "DIALECT 2"];

#[test]
fn operators_that_agree_in_all_dialects() {
    check(
        BOTH,
        r"
                                  → nothing
        *                         → all
        (( * ))                   → all
        aa bb | cc dd             → or(and(aa bb) and(cc dd))
        aa|bb|cc dd|ee            → or(aa bb and(cc dd) ee)
        ((aa | bb) | cc) (dd ee)  → and(or(aa bb cc) dd ee)
        aa-bb                     → and(aa not(bb))
        --aa                      → aa
        -(--aa)                   → not(aa)
        -aa -bb ~cc ~dd           → and(not(aa) not(bb) maybe(cc) maybe(dd))
        @t:aa @u:bb               → and(t:aa u:bb)
        @t : aa -bb               → and(t:aa not(bb))
        @t:(aa|bb) cc             → and(or(t:aa t:bb) cc)
        @t|u|x:aa                 → tu:aa
        the                       → nothing
        -the                      → nothing
        THE | aa (a) ~an          → aa
        (aa                       → ! Syntax error at offset 3 near the end
        aa) bb                    → ! Syntax error at offset 2 near )
        aa || bb                  → ! Syntax error at offset 4 near |
        aa |                      → ! Syntax error
        ()                        → ! Syntax error
        * aa                      → ! Syntax error
        aa *                      → ! Syntax error
        -*                        → ! Syntax error
        aa:bb                     → ! Syntax error
        aa@bb                     → ! Syntax error
        @$.t:aa                   → ! Syntax error",
    );
}

#[test]
fn operators_reach_far_in_dialect_1() {
    check(
        FIRST,
        r#"
        -aa bb                    → not(and(aa bb))
        -aa | bb                  → not(or(aa bb))
        -@g:{x} @g:{y}            → not(and(g{x} g{y}))
        -aa "bb"                  → and(not(aa) =bb)
        ~aa -bb                   → maybe(and(aa not(bb)))
        @g:{x} (aa) | @g:{y}      → and(g{x} or(aa g{y}))
        aa | @g:{x} bb            → and(or(aa g{x}) bb)
        @t:aa bb | cc             → or(and(t:aa t:bb) t:cc)
        @t:aa bb*                 → and(t:aa bb…)
        @t|u:(aa @u:bb @g:{x})    → and(tu:aa u:bb g{x})
        aa bb=>{$weight:2}        → and(aa bb)^2
        'aa bb' w'cc'             → and(aa bb w cc)"#,
    );
}

#[test]
fn operators_bind_tightly_in_later_dialects() {
    check(
        LATER,
        r#"
        -aa bb                    → and(not(aa) bb)
        -aa | bb                  → or(not(aa) bb)
        -@g:{x} @g:{y}            → and(not(g{x}) g{y})
        ~@t:(aa | bb) @g:{x}      → and(maybe(or(t:aa t:bb)) g{x})
        @g:{x} (aa) | @g:{y}      → or(and(g{x} aa) g{y})
        aa | @g:{x} bb            → or(aa and(g{x} bb))
        @t:aa bb | cc             → or(and(t:aa bb) cc)
        @t:aa bb* cc              → and(t:aa t:bb… cc)
        -aa 12                    → not(and(aa 12))
        aa bb=>{$weight:2}        → and(aa bb^2)
        @t:(aa @u:bb)             → ! Syntax error at offset 7
        @t:(@n:[1 2])             → ! Syntax error
        'aa bb' he's              → and(ordered0(=aa =bb) he s)
        w'a?\*b*' w'$w'           → and(like(a?\*b*) like(Word))
        @g:{w'a*' | 'b-c'}        → g{like(a*)¦b-c}
        -@e:''                    → not(e:=)"#,
    );
}

#[test]
fn words_and_phrases() {
    check(
        BOTH,
        r#"
        aa.bb,cc/dd>ee=ff         → and(aa bb cc dd ee ff)
        aa_bb Aa\-bb a\ b c\d\    → and(aa_bb Aa-bb a b c d)
        Äö é*                     → and(Äö é…)
        12ab 1.5 -12 1e-3 -info   → and(12ab 1.5 -12 1e-3 not(info))
        aa* *bb *cc* the*         → and(aa… …bb …cc… the…)
        %aa% %%bb%% %%%$w%%%      → and(fuzzy1(aa) fuzzy2(bb) fuzzy3(Word))
        $w $w* $dash              → and(Word Word… a-b)
        "aa"                      → =aa
        @t:"aa-bb, (c\"c)"        → ordered0(t:=aa t:=bb t:=c"c)
        "aa of the bb"            → ordered0(=aa =bb)
        aa "the"                  → and(aa nothing)
        "aa bb"*                  → aa bb…
        @e:("") @e:$empty         → and(e:= e:=)
        ismissing                 → ismissing
        aa IsMissing ( @e )       → and(aa missing(e))
        @t:""                     → ! Use `INDEXEMPTY` in field creation
        ismissing(@t)             → ! 'ismissing' requires field 't' to be defined with 'INDEXMISSING'
        $zz                       → ! No such parameter `zz`
        %%aa%                     → ! Syntax error
        %%%%aa%%%%                → ! Syntax error
        aa "bb                    → ! Syntax error at offset 3"#,
    );
}

#[test]
fn tags() {
    check(
        BOTH,
        r#"
        @g:{ Aa  bb | the }       → g{Aa bb¦the}
        @g:{aa.bb}                → g{aa bb}
        @g:{a\ \-\|\}\\b}         → g{a -|}\b}
        @g:{"a-b  @|}" | "\"$w"}  → g{a-b  @|}¦"$w}
        @g:{aa*|*bb|*"c-c"*}      → g{aa…¦…bb¦…c-c…}
        @g:{$w|$dash|$w*}         → g{Word¦a-b¦Word…}
        @g:{1.50|007|-1}          → g{1.50¦007¦-1}
        @a\.b:{x}                 → a.b{x}
        @h:{""|$empty}            → h{¦}
        @g:{$empty}               → ! Use `INDEXEMPTY` in field creation
        @g:{aa-bb}                → ! Syntax error at offset 6
        @g:{aa bb*}               → ! Syntax error
        @g:{}                     → ! Syntax error
        @g:{aa|}                  → ! Syntax error
        @g:{aa                    → ! Syntax error
        @t|u:{aa}                 → ! Syntax error"#,
    );
}

#[test]
fn numbers_and_places() {
    check(
        BOTH,
        r"
        @n:[1 2]                  → n[1.0 2.0]
        @n:[.5,1E+2]              → n[0.5 100.0]
        @n:[(1 (2]                → n[1.0000000000000002 1.9999999999999998]
        @n:[-INF +inf]            → n[-inf inf]
        @n:[(inf inf]             → n[inf -inf]
        @n:[-inf (-inf]           → n[inf -inf]
        @n:[0..inf]               → n[0.0 inf]
        @n:[- .5 #$^ + 1.e1]      → n[-0.5 10.0]
        @n:[(1 (1]                → n[1.0000000000000002 0.9999999999999999]
        @n:[2 1]                  → n[2.0 1.0]
        @n:[1e 2]                 → ! Syntax error
        @n<=$huge                 → n[-inf inf]
        @n:[4]                    → n[4.0 4.0]
        @n:[-$n +$n]              → n[-3.0 3.0]
        @n:[$open ($n]            → n[3.0000000000000004 2.9999999999999996]
        @n==1 | @n!=$n            → or(n[1.0 1.0] not(n[3.0 3.0]))
        @n >= -1 @n<=-$n          → and(n[-1.0 inf] n[-inf -3.0])
        @n>0 @n<0                 → and(n[5e-324 inf] n[-inf -5e-324])
        @p:[-1.5 2 3 KM]          → p[-1.5 2 3000]
        @p:[$n $n $n $km]         → p[3 3 3000]
        @n:[$w 1]                 → ! Bad lower range: Word
        @n>$w                     → ! Invalid numeric value (Word)
        @n:[nan 1]                → ! Syntax error at offset 4 near nan
        @n:[(1]                   → ! Syntax error
        @n:[1 2 3]                → ! Syntax error
        @n=1                      → ! Syntax error
        @p:[1 2 3 xx]             → ! Invalid GeoFilter unit
        @p:[200 2 3 m]            → ! Invalid GeoFilter lat/lon
        @p:[1 2 0 m]              → ! Invalid GeoFilter radius
        @p:[within $w]            → ! ERR Quorate's search does not support GEOSHAPE",
    );
}

#[test]
fn a_field_that_does_not_fit_is_an_error_from_dialect_2_on() {
    check(
        LATER,
        r"
        aa -@zz:{bb}              → ! Unknown field at offset 4 near zz
        aa -@t:{bb}               → ! Expected a TAG field at offset 4 near t
        @g:aa                     → ! Expected a TEXT field
        @g|t:aa                   → ! Expected a TEXT field
        @t|zz:aa                  → ! Unknown field at offset 3 near zz
        @t:[1 2]                  → ! Expected a NUMERIC field
        @t!=1                     → ! Expected a NUMERIC field
        @n:[1 2 3 m]              → ! Expected a GEO field
        ismissing(@zz)            → ! Unknown field
        @x:aa                     → nothing",
    );
    check(&["DIALECT 2 FILTER zz 1 2"], "\n* → ! Unknown field 'zz'");
    check(
        &["DIALECT 2 GEOFILTER n 1 2 3 m"],
        "\n* → ! Expected a GEO field 'n'",
    );
}

#[test]
fn the_distance_of_knn_comes_first() {
    let text = b"(aa | -@v:[VECTOR_RANGE 1 $v]=>{$yield_distance_as:r})=>[KNN 2 @v $v AS k]";
    let query = parse(text, "DIALECT 2", Budget::UNLIMITED).unwrap();
    assert_eq!(query.distance_names, [b"k", b"r"]);
    assert!(print(&query.root, &query).contains(r#"Some("r")"#));
    assert_eq!(query.nearest.unwrap().distance, 0);
}

#[test]
fn a_field_that_does_not_fit_matches_nothing_in_dialect_1() {
    check(
        FIRST,
        r"
        @zz:aa @g:aa @x:aa        → and(nothing nothing nothing)
        @t|u|zz|g:aa              → tu:aa
        @zz:{aa} @t:{aa}          → and(nothing nothing)
        @t:[1 2] @n:[1 2 3 m]     → and(nothing nothing)
        ismissing(@zz)            → nothing",
    );
}

#[test]
fn attributes() {
    check(
        BOTH,
        r#"
        aa=>{}                                     → aa
        aa|bb => { $WEIGHT: .5; }                  → or(aa bb^0.5)
        -aa=>{$weight:$n}                          → not(aa^3)
        @t:(aa bb)=>{$weight:2} cc                 → and(and(t:aa t:bb)^2 cc)
        (aa bb)=>{$slop:1; $inorder:true} cc       → and(ordered1(aa bb) cc)
        (aa bb)=>{$inorder:true}                   → ordered-1(aa bb)
        (aa bb)=>{$slop:-1; $phonetic:false}       → and(aa bb)
        "aa bb"=>{$slop:2}                         → ordered0(=aa =bb)
        the=>{$weight:2} | aa                      → aa
        aa=>{$weight:-1}                           → ! Invalid value (-1) for `weight`
        aa=>{$slop:x}                              → ! Invalid value (x) for `slop`
        aa=>{$yield_distance_as:d}                 → ! Invalid attribute yield_distance_as
        aa=>{$phonetic:true}                       → ! ERR Quorate's search does not support $phonetic
        aa=>{$weight:2 $slop:1}                    → ! Syntax error
        aa=>bb                                     → ! Syntax error"#,
    );
}

#[test]
fn vectors() {
    check(
        BOTH,
        r#"
        *=>[KNN 2 @v $v]                                         → all knn(2 #9 12345678 None __v_score)
        (*) => [knn $n @w $v EF_RUNTIME $n as d]                 → all knn(3 #10 12345678 Some(3) d)
        the=>[KNN 0 @w $v]=>{$yield_distance_as:d;$ef_runtime:5} → all knn(0 #10 12345678 Some(5) d)
        (aa|bb)=>[KNN 2 @v $v HYBRID_POLICY BATCHES BATCH_SIZE 9 AS $w] → or(aa bb) knn(2 #9 12345678 None Word)
        -@g:{x}=>[KNN 2 @w $v HYBRID_POLICY ADHOC_BF AS d]       → not(g{x}) knn(2 #10 12345678 Some(4294967295) d)
        @v:[VECTOR_RANGE 0.5 $v]                                 → v[0.5 12345678 None None]
        @w:[vector_range $n $v]=>{$YIELD_DISTANCE_AS: d; $EPSILON: 0.1} aa → and(w[3 12345678 Some(0.1) Some("d")] aa)
        *=>[KNN 2 @v $w]                     → ! Error parsing vector similarity query: query vector blob size (4) does not match index's expected size (8).
        @v:[VECTOR_RANGE -1 $v]              → ! Error parsing vector similarity query: negative radius (-1)
        *=>[KNN 2 @v $v EF_RUNTIME 3]        → ! Error parsing vector similarity parameters: Invalid option
        *=>[KNN 2 @w $v EF_RUNTIME 0]        → ! Error parsing vector similarity parameters: Invalid value
        *=>[KNN 2 @w $v EF_RUNTIME 5 AS d]=>{$ef_runtime:3}             → all knn(2 #10 12345678 Some(5) d)
        *=>[KNN 2 @w $v BATCH_SIZE 3 AS d]=>{$shard_k_ratio:2}          → all knn(2 #10 12345678 None d)
        *=>[KNN 2 @w $v HYBRID_POLICY ADHOC_BF EF_RUNTIME 3 AS d]       → all knn(2 #10 12345678 Some(4294967295) d)
        *=>[KNN 288230376151711745 @w $v]=>{$yield_distance_as:.d}      → all knn(288230376151711745 #10 12345678 None .d)
        *=>[KNN 2 @v $v AS n]                → ! Property `n` already exists in schema
        *=>[KNN 2 @v $v AS b]=>{$yield_distance_as:d}                      → ! Distance field was specified twice
        @v:[VECTOR_RANGE 1 $v]=>{$yield_distance_as:d}=>[KNN 2 @v $v AS d] → ! Property `d` specified more than once
        *=>[KNN 2 @t $v]                     → ! Expected a VECTOR field at offset 10
        *=>[KNN 2 @zz $v]                    → ! Unknown field at offset 10
        *=>[KNN -1 @v $v]                    → ! Syntax error
        *=>[KNN 2 @v 12345678]               → ! Syntax error
        *=>[KNN 2 @v $v] aa                  → ! Syntax error
        (aa=>[KNN 2 @v $v])                  → ! Syntax error"#,
    );
}

#[test]
fn options_change_the_tree() {
    let table = [
        ("aa the", "VERBATIM NOSTOPWORDS", "and(=aa =the)"),
        (
            "aa @t:bb @e:cc",
            "INFIELDS 3 t u zz",
            "and(tu:aa t:bb nothing)",
        ),
        ("aa", "INFIELDS 0 TIMEOUT 1", "aa"),
        (
            "(aa bb) | \"cc dd\"",
            "SLOP 2",
            "or(near2(aa bb) ordered0(=cc =dd))",
        ),
        ("(aa bb)=>{$slop:1}", "SLOP 2 INORDER", "ordered1(aa bb)"),
        ("aa bb", "SLOP -1", "and(aa bb)"),
        (
            "aa bb",
            "SLOP 0 FILTER n 1 inf",
            "and(near0(aa bb) n[1.0 inf])",
        ),
        (
            "*",
            "GEOFILTER p 1 2 3 m FILTER zz (1 2",
            "and(all p[1 2 3] nothing)",
        ),
    ];
    for (text, options, expected) in table {
        assert_eq!(outcome(text, options), expected, "{options}");
    }
    let query = parse(
        b"*",
        "INKEYS 3 b a b LANGUAGE French SCORER TFIDF",
        Budget::UNLIMITED,
    )
    .unwrap();
    assert_eq!(query.keys, Some(vec![b"a".to_vec(), b"b".to_vec()]));
    assert_eq!(
        (query.language.name(), query.scorer, query.dialect),
        ("french", Scorer::TfIdf, 1)
    );
}

fn height(node: &Node) -> usize {
    1 + match &node.clause {
        Clause::And { nodes, .. } | Clause::Or(nodes) => {
            assert!(nodes.len() >= 2);
            nodes.iter().map(height).max().unwrap()
        }
        Clause::Not(node) | Clause::Optional(node) => height(node),
        _ => 0,
    }
}

#[test]
fn depth_is_bounded_and_length_is_not() {
    for dialect in BOTH {
        let parse = |text: String| {
            parse(text.as_bytes(), dialect, Budget::UNLIMITED).map(|it| height(&it.root))
        };
        for opening in ["(", "-", "~", "(aa ", "(aa|", "-(aa bb|"] {
            assert_eq!(
                parse(opening.repeat(20_000) + "aa"),
                Err(parser::too_deep()),
                "{opening}"
            );
        }
        assert!(parse("@t:".repeat(20_000) + "aa").is_err());
        assert_eq!(parse("~".repeat(DEPTH_MAX - 2) + "aa"), Ok(DEPTH_MAX - 1));
        assert_eq!(parse("~".repeat(DEPTH_MAX) + "aa"), Err(parser::too_deep()));
        assert_eq!(parse("(".repeat(250) + "aa" + &" | bb)".repeat(250)), Ok(2));
        for part in ["aa ", "aa* ", "12 ", "@g:{x} ", "aa | "] {
            assert_eq!(parse(part.repeat(2_000) + "aa"), Ok(2), "{part}");
        }
    }
}

#[test]
fn the_budget_covers_the_text_and_each_copy_of_a_parameter() {
    let blanks = [b' '; 2_000];
    assert_eq!(
        parse(&blanks, "", Budget::new(1_000, u64::MAX)),
        Err(Error::Steps(1_000))
    );
    let (large, budget) = (vec![b'x'; 10_000], Budget::new(u64::MAX, 100_000));
    let args: [&[u8]; 4] = [b"PARAMS", b"2", b"p", &large];
    let mut options = QueryOptions::default();
    options.accept(&mut Arguments::new(&args)).unwrap();
    let copy = |count| {
        options
            .parse(&schema(), "$p ".repeat(count).as_bytes(), &mut { budget })
            .err()
    };
    assert_eq!((copy(9), copy(10)), (None, Some(Error::Bytes(100_000))));
}

const PIECES: &str = r#"aa the é 1 -1.5e .5 inf @t: @e: @g:{ @n:[ @p:[ @n @ @w:[VECTOR_RANGE =>[KNN @w $v $n $empty $ =>{ $weight: $slop:
    => ismissing( w' ' " \ ( ( ) ) [ ] { } | - ~ % * : ; , >= != km"#;

proptest! {
    #![proptest_config(seeded(3_000))]

    #[test]
    fn no_text_causes_a_panic(
        pieces in prop::collection::vec((select(words(PIECES)), prop::option::weighted(0.1, any::<u8>()), any::<bool>()), 0..10),
        dialect in select(BOTH),
    ) {
        let mut text = Vec::new();
        for (piece, byte, has_blank) in pieces {
            text.extend(piece.iter().copied().chain(byte).chain(has_blank.then_some(b' ')));
        }
        if let Ok(query) = parse(&text, dialect, Budget::UNLIMITED) {
            prop_assert!(height(&query.root) <= DEPTH_MAX);
        }
    }
}

proptest! {
    #![proptest_config(seeded(300))]

    #[test]
    fn any_escaped_text_is_one_tag_and_one_word(text in "[ -~é\t]{1,12}", dialect in select(BOTH)) {
        let escape = |it: char| if it.is_alphanumeric() { it.to_string() } else { format!("\\{it}") };
        let escaped = String::from_iter(text.chars().map(escape));
        prop_assert_eq!(outcome(&format!("@g:{{{escaped}}}"), dialect), format!("g{{{text}}}"));
        prop_assert_eq!(outcome(&format!("@g:{{\"{escaped}\"}}"), dialect), format!("g{{{text}}}"));
        prop_assert_eq!(outcome(&format!("{escaped}*"), dialect), format!("{text}…"));
    }
}
