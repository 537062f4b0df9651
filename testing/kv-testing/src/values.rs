//! Large, shared and odd values and arguments, beside those that pin the charges.

use kv::Group;

use crate::world::large;

/// The length of an element that is stored in a tree's leaf, and that no snapshot shares.
const WIDE_BYTES: usize = 400;

/// Texts that a protocol, an encoding or a number's parser may change.
pub const TEXTS: &[&[u8]] = &[
    b"",
    b"\0",
    b"\r\n+OK",
    b"\xff\xfe\0a",
    b"{a}*[\\",
    b"-0",
    b"007",
    b" 1",
    b"1e3",
    b"nan",
    b"9223372036854775807",
    b"-9223372036854775808",
    b"9223372036854775808",
    &[b'x'; 65],
    &[b'y'; 512],
    &[0; 9_000],
];

/// Numbers at the ends of their types. None names a database with templates.
pub const NUMBERS: &str = "0 -1 -0 300000 4294967295 4294967296 -2147483649 \
    9223372036854775807 -9223372036854775807 -9223372036854775808 18446744073709551615 \
    1.7976931348623157e308 5e-324 inf -inf";

/// Returns JSON paths with many matches, with repeated matches, and with costly filters.
pub fn paths() -> Vec<String> {
    let class = String::from_iter(('\u{80}'..'\u{7fe}').step_by(4));
    let mut paths = Vec::from_iter(
        "$.* $.* $..* $..* $[*][*] $..a $..*..* $[0,0,-1,0] $[::2] $[?(@==$[0])] $[\"\"]"
            .split(' ')
            .map(String::from),
    );
    paths.push(format!("$[?(@=~\"[{class}]{{40}}x\")]"));
    paths
}

/// Returns JSON values that are wide, deep, or hard to print.
pub fn documents() -> Vec<String> {
    vec![
        format!("\"{}\"", "w".repeat(WIDE_BYTES)),
        format!("{}{}", "[".repeat(20), "]".repeat(20)),
        format!("{{\"a\":[{}0]}}", "0.1,".repeat(50)),
        ODD_JSON.into(),
        r#""\u0000\"\\\ud83d\ude00""#.into(),
    ]
}

const ODD_JSON: &str = r#"{"":[-0.0,1e308,5e-324,9223372036854775807,18446744073709551615],"a":{"a":{"a":true}},"\"'\\.$[*]":"\u0000\n","é\ud83d\ude00":[null,[]]}"#;

/// A key, and the commands that create its value.
pub struct Value {
    pub key: Vec<u8>,
    pub commands: Vec<Vec<Vec<u8>>>,
}

/// Returns the values for the commands of a group. `size` is the number of elements in a long one.
pub fn values_of(group: Group, size: usize) -> Vec<Value> {
    let mut values = match group {
        Group::String | Group::Bitmap | Group::Scripting => strings(size),
        Group::HyperLogLog => vec![Value::odd("log").with_each("PFADD @", texts(&[]))],
        Group::List => collections("list", "RPUSH @", &[], size),
        Group::Set => collections("set", "SADD @", &[], size),
        Group::Hash | Group::Search => hashes(size),
        Group::SortedSet => sorted_sets(size),
        Group::Geo => {
            vec![Value::odd("geo").with("GEOADD @ 180 85.05 m0 -180 -85.05 m1 0 0 m2 0 0 m3")]
        }
        Group::Stream => streams(size),
        Group::Json => json(size),
        Group::Bloom => bloom_filters(size),
        _ => {
            let types = [Group::String, Group::Hash, Group::SortedSet, Group::Stream];
            let values = types
                .into_iter()
                .chain([Group::List, Group::Json, Group::Bloom]);
            let values = values.flat_map(|group| values_of(group, size).into_iter().take(2));
            // The first two of each type are an odd one and a large one.
            values.collect()
        }
    };
    // A key that does not exist.
    values.push(Value::new(""));
    values
}

fn strings(size: usize) -> Vec<Value> {
    let text = Vec::from_iter((0..size * 300).map(|place| (place % 251) as u8));
    vec![
        Value::odd("text").with_each("SET @", [TEXTS[..5].concat()]),
        Value::new("text-holes")
            .with(&format!("SETRANGE @ {} end", size * 3_000))
            .with(&format!("SETRANGE @ {} island", size * 1_000)),
        Value::new("text-wide").with_each("SET @", [text]),
        Value::new("text-number").with("SET @ 9223372036854775806"),
    ]
}

/// Returns a collection of odd elements, and one of wide elements. `before` precedes each element.
fn collections(name: &str, head: &str, before: &[&str], size: usize) -> Vec<Value> {
    // The requests name the short elements, so each of their changes is in another leaf.
    let short = |n: usize| match name {
        "list" => n.to_string(),
        _ => format!("m{n}"),
    };
    let elements = (0..size).flat_map(|n| [short(n), format!("{:-<WIDE_BYTES$}", short(n))]);
    let wide = elements.flat_map(|it| words(before).chain([it.into_bytes()]));
    vec![
        Value::odd(name).with_each(head, texts(before)),
        Value::new(&format!("{name}-wide")).with_each(head, wide),
    ]
}

fn hashes(size: usize) -> Vec<Value> {
    let pairs = TEXTS.iter().zip(TEXTS.iter().rev());
    let odd = pairs.flat_map(|(field, value)| [field.to_vec(), value.to_vec()]);
    let wide = (0..size).flat_map(|n| [format!("m{n}"), format!("{n:-<WIDE_BYTES$}")]);
    vec![
        Value::odd("hash")
            .with_each("HSET @", odd)
            .with("HSET @ m0 9223372036854775807 m1 1e308")
            .with("HPEXPIRE @ 900000 FIELDS 2 m0 007"),
        Value::new("hash-wide").with_each("HSET @", wide.map(String::into_bytes)),
    ]
}

fn sorted_sets(size: usize) -> Vec<Value> {
    let mut values = collections("zset", "ZADD @", &["0"], size);
    let scores = "inf m0 -inf m1 -0 m2 5e-324 m3 1.7976931348623157e308 m4 9007199254740993 m5";
    values.push(Value::new("zset-ends").with(&format!("ZADD @ {scores}")));
    values
}

fn streams(size: usize) -> Vec<Value> {
    let read = "XREADGROUP GROUP g c STREAMS @ >";
    let odd = Value::odd("stream")
        .with_each("XADD @ 0-1", texts(&[]))
        .with("XADD @ 1-18446744073709551615 f v f v")
        .with("XADD @ 18446744073709551615-18446744073709551614 f v")
        .with("XGROUP CREATE @ g 0")
        .with(read)
        .with_each("XGROUP CREATECONSUMER @ g", [TEXTS[3].to_vec()]);
    let add = |value: Value, n| value.with(&format!("XADD @ {n} f {n:-<WIDE_BYTES$}"));
    let wide = (1..=size / 2).fold(Value::new("stream-wide"), add);
    vec![odd, wide.with("XGROUP CREATE @ g 0").with(read)]
}

fn json(size: usize) -> Vec<Value> {
    // One write gives all its matches the same value.
    let shared = |key: &str, count: usize, value: &str| {
        Value::new(key)
            .with(&format!("JSON.SET @ $ [{}0]", "0,".repeat(count)))
            .with(&format!("JSON.SET @ $.* {value}"))
    };
    // The rows differ, so only their strings can be shared.
    let rows = Vec::from_iter((0..size / 4).map(|n| format!("[{n}{}]", ",0".repeat(15))));
    let deep = format!("{}[{}0]{}", "[".repeat(60), "0,".repeat(60), "]".repeat(60));
    vec![
        Value::odd("json").with(&format!("JSON.SET @ $ {ODD_JSON}")),
        shared("json-shared", size / 8, &format!("\"{}\"", large(size, 1))),
        Value::new("json-wide")
            .with(&format!("JSON.SET @ $ [{}]", rows.join(",")))
            .with(&format!("JSON.SET @ $[*][1:] {}", documents()[0])),
        shared(
            "json-nested",
            size / 8,
            &format!("[{}true]", "1,".repeat(60)),
        ),
        Value::new("json-deep").with(&format!("JSON.SET @ $ {deep}")),
    ]
}

fn bloom_filters(size: usize) -> Vec<Value> {
    let items = || (0..size / 4).map(|n| format!("m{n}").into_bytes());
    vec![
        Value::odd("bloom").with_each("BF.INSERT @ CAPACITY 1 EXPANSION 1 ITEMS", texts(&[])),
        Value::new("bloom-wide")
            .with(&format!("BF.RESERVE @ 0.01 {}", size * 1_000))
            .with_each("BF.MADD @", items()),
        Value::new("bloom-full").with("BF.INSERT @ CAPACITY 1 NONSCALING ITEMS m0"),
        // Its next item adds a large layer.
        Value::new("bloom-brim")
            .with("BF.INSERT @ CAPACITY 1 ERROR 1e-30 EXPANSION 30000 ITEMS m0"),
    ]
}

/// Returns all odd texts, each after the words `before`.
fn texts<'a>(before: &'a [&str]) -> impl Iterator<Item = Vec<u8>> + 'a {
    let with_before = |text: &&[u8]| words(before).chain([text.to_vec()]);
    TEXTS.iter().flat_map(with_before)
}

fn words<'a>(words: &'a [&str]) -> impl Iterator<Item = Vec<u8>> + 'a {
    words.iter().map(|word| word.as_bytes().to_vec())
}

impl Value {
    fn new(key: &str) -> Value {
        Value {
            key: key.into(),
            commands: Vec::new(),
        }
    }

    /// Begins a value whose key is no text.
    fn odd(name: &str) -> Value {
        let mut value = Value::new(name);
        value.key.extend(b"\0\xff\r\n {*");
        value
    }

    /// Adds a command, in which `@` is the key.
    fn with(self, line: &str) -> Value {
        self.with_each(line, [])
    }

    fn with_each(mut self, head: &str, rest: impl IntoIterator<Item = Vec<u8>>) -> Value {
        let word = |word: &str| match word {
            "@" => self.key.clone(),
            _ => word.into(),
        };
        let command = head.split(' ').map(word).chain(rest).collect();
        self.commands.push(command);
        self
    }
}
