//! Reads a server's data with plain commands, in a form that is equal for all implementations.

use std::collections::BTreeMap;

use resp::Value;

use crate::generator::DATABASES;

/// The fields of XINFO STREAM FULL that a replica must have.
const STREAM_FIELDS: [&str; 10] = [
    "length",
    "last-generated-id",
    "max-deleted-entry-id",
    "entries-added",
    "entries",
    "groups",
    "name",
    "last-delivered-id",
    "pending",
    "consumers",
];

/// A picture holds only the checksum of a longer string.
const SHOWN_BYTES_MAX: usize = 200;

/// The text of every key and of the function libraries.
pub type Picture = BTreeMap<String, String>;

/// The details that a picture includes. Not every replica can keep them.
#[derive(Clone, Copy)]
pub struct Details {
    pub has_field_times: bool,
    pub has_delivery_times: bool,
    pub has_entries_read: bool,
}

/// Takes a picture. `ask` executes a command in a database, and returns its reply in RESP2.
pub fn picture(details: Details, mut ask: impl FnMut(&str, &[&[u8]]) -> Value) -> Picture {
    let mut picture = Picture::new();
    for database in DATABASES {
        let mut ask = |words: &[&[u8]]| ask(database, words);
        for name in items(&ask(&[b"KEYS", b"*"])) {
            let key = name.as_bytes().expect("a key");
            let expiry = text(&ask(&[b"PEXPIRETIME", key]));
            let value = value(key, details, &mut ask);
            let name = format!("{database} {}", text(name));
            picture.insert(name, format!("{expiry} {value}"));
        }
    }
    let libraries = ask(DATABASES[0], &[b"FUNCTION", b"LIST", b"WITHCODE"]);
    let sources = items(&libraries).iter().filter_map(|it| items(it).last());
    picture.insert("libraries".into(), sorted(sources.map(text)));
    picture
}

/// Returns a line for each key in which a replica differs from its source.
pub fn differences(source: &Picture, replica: &Picture) -> Vec<String> {
    let only_there = replica.keys().filter(|key| !source.contains_key(*key));
    let keys = source.keys().chain(only_there);
    keys.map(|key| {
        (
            key,
            [source, replica].map(|it| it.get(key).map_or("", String::as_str)),
        )
    })
    .filter(|(_, [expected, found])| expected != found)
    .map(|(key, texts @ [expected, found])| {
        let pairs = expected.bytes().zip(found.bytes());
        let start = pairs
            .take_while(|(a, b)| a == b)
            .count()
            .saturating_sub(100);
        let [expected, found] = texts.map(|it| &it[start..it.len().min(start + 300)]);
        format!("{key}, from byte {start}:\n  source  {expected}\n  replica {found}")
    })
    .collect()
}

fn value(key: &[u8], details: Details, ask: &mut impl FnMut(&[&[u8]]) -> Value) -> String {
    let kind = text(&ask(&[b"TYPE", key]));
    let value = match kind.as_str() {
        "string" => text(&ask(&[b"GET", key])),
        "list" => text(&ask(&[b"LRANGE", key, b"0", b"-1"])),
        "set" => sorted(texts(&ask(&[b"SMEMBERS", key]))),
        "zset" => {
            let pairs = texts(&ask(&[b"ZRANGE", key, b"0", b"-1", b"WITHSCORES"]));
            // Versions of Redis print scores differently, and some drop the sign of zero.
            let score = |text: &str| text.parse::<f64>().map(|score| score + 0.0);
            let pairs = pairs
                .as_chunks::<2>()
                .0
                .iter()
                .map(|it| (&it[0], score(&it[1])));
            format!("{:?}", Vec::from_iter(pairs))
        }
        "hash" => {
            let all = ask(&[b"HGETALL", key]);
            let (pairs, mut times) = (items(&all).as_chunks::<2>().0.iter(), Vec::new());
            if details.has_field_times {
                let count = pairs.len().to_string();
                let mut question = vec![&b"HPEXPIRETIME"[..], key, b"FIELDS", count.as_bytes()];
                question.extend(pairs.clone().filter_map(|pair| pair[0].as_bytes()));
                times = texts(&ask(&question));
            }
            times.resize(pairs.len(), String::new());
            let pairs = pairs.zip(times);
            sorted(pairs.map(|(it, time)| format!("{}={} {time}", text(&it[0]), text(&it[1]))))
        }
        "stream" => stream(
            &ask(&[b"XINFO", b"STREAM", key, b"FULL", b"COUNT", b"0"]),
            details,
        ),
        "MBbloom--" => text(&ask(&[b"DUMP", key])),
        "ReJSON-RL" => text(&ask(&[b"JSON.GET", key])),
        // A key may expire while the picture is taken.
        "none" => String::new(),
        _ => panic!("teach `picture` the type {kind}"),
    };
    format!("{kind} {value}")
}

/// Shows a stream, a group or a consumer.
fn stream(info: &Value, details: Details) -> String {
    let field = |pair: &[Value; 2]| {
        let (name, parts) = (text(&pair[0]), items(&pair[1]).iter());
        let value = match name.as_str() {
            "groups" | "consumers" => {
                // A replica gives the entries that XNACK has released to a consumer without a name.
                let named = parts.filter(|it| !text(&items(it)[1]).is_empty());
                named.map(|it| stream(it, details)).collect()
            }
            "pending" => parts.map(|it| delivery(it, details)).collect(),
            _ => text(&pair[1]),
        };
        let is_compared = STREAM_FIELDS.contains(&name.as_str())
            || (details.has_entries_read && name == "entries-read");
        is_compared.then(|| format!("{name}=({value}) "))
    };
    items(info)
        .as_chunks::<2>()
        .0
        .iter()
        .filter_map(field)
        .collect()
}

/// Shows a pending entry. Its time and its count come last.
fn delivery(delivery: &Value, details: Details) -> String {
    let mut parts = texts(delivery);
    // Redis 8.8 has added a fifth part.
    parts.truncate(4);
    if !details.has_delivery_times {
        parts.remove(parts.len() - 2);
    }
    format!("{parts:?}")
}

fn sorted(texts: impl IntoIterator<Item = String>) -> String {
    let mut texts = Vec::from_iter(texts);
    texts.sort();
    texts.join(", ")
}

fn items(value: &Value) -> &[Value] {
    value.as_slice().unwrap_or_default()
}

fn texts(value: &Value) -> Vec<String> {
    items(value).iter().map(text).collect()
}

fn text(value: &Value) -> String {
    match (value, value.as_bytes()) {
        (Value::Array(_), _) => format!("[{}]", texts(value).join(" ")),
        (Value::Integer(number), _) => number.to_string(),
        (_, Some(bytes)) if bytes.len() > SHOWN_BYTES_MAX => {
            let (start, sum) = (bytes[..16].escape_ascii(), rdb::crc64(0, bytes));
            format!("{start}({} bytes, {sum:x})", bytes.len())
        }
        (_, Some(bytes)) => bytes.escape_ascii().to_string(),
        _ => format!("{value:?}"),
    }
}
