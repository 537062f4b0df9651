//! Generates small, valid requests from the syntax of a row. It does not read the row's key specifications.

use std::collections::BTreeSet;

use kv::{CommandSpec, CommandTable, Group, Handler};
use kv_testing::syntax::{self, Part};

use super::subjects::{Bare, Subject, Who};
use super::{Words, parse};
use crate::common::show;

/// The key that holds a value of the row's group, and one that does not exist.
pub(super) const OWN: &str = "{t}own";
pub(super) const NEW: &str = "{t}new";

/// Both read a key that they need not declare.
const SCRIPT: &str = "return(redis.call('DUMP',ARGV[1]or(KEYS[1])or'{t}own'))";
const LIBRARY: &str = "#!lua name=lib\nredis.register_function{function_name='f',flags={'no-writes'},\
    callback=function(keys,args)return(redis.call('DUMP',args[1]or(keys[1])or'{t}own'))end}";

/// The second index has the name of the refused key, and covers it.
const INDEXES: &str = "FT.DROPINDEX 1;FT.DROPINDEX 2;FT.DROPINDEX {t}secret*;\
    FT.CREATE 1 PREFIX 1 {t}own SCHEMA 2 TEXT;FT.ALIASADD 0 1;\
    FT.CREATE {t}secret* PREFIX 1 {t}secret SCHEMA 2 TEXT";

/// The attempts for a row, and those for a row that has accepted nothing yet.
const ATTEMPTS: u64 = 24;
const ATTEMPTS_MAX: u64 = 1_000;

#[derive(Clone, Default)]
pub(super) struct Request {
    pub(super) words: Words,
    /// The places of the words that are no keywords.
    pub(super) variables: Vec<usize>,
}

/// Returns the requests that give a key a value of a group, with the element `last`.
pub(super) fn create(group: Group, key: &str, last: &str) -> Vec<Words> {
    parse(&match group {
        Group::String | Group::Bitmap => format!("SET {key} {last}"),
        Group::HyperLogLog => format!("PFADD {key} 1 {last}"),
        Group::Set => format!("SADD {key} 1 2 {last}"),
        Group::Hash | Group::Search => format!("HSET {key} 1 1 2 {last}"),
        Group::SortedSet | Group::Geo => format!("GEOADD {key} 1 1 1 1 1 2 1 1 {last}"),
        Group::Bloom => format!("BF.MADD {key} 1 2 {last}"),
        Group::Json => format!("JSON.SET {key} $ [1,true,[1],{{}},\"{last}\"]"),
        Group::Stream => format!(
            "XADD {key} 1 f {last};XADD {key} 2 f {last};XGROUP CREATE {key} 1 0;\
             XREADGROUP GROUP 1 1 COUNT 1 STREAMS {key} >"
        ),
        _ => format!("RPUSH {key} 1 2 {last}"),
    })
}

/// Returns the requests that restore the data of a row.
pub(super) fn reset(spec: &CommandSpec) -> Vec<Words> {
    let mut requests = Vec::new();
    if spec.name == "feed" {
        requests = parse(&format!("QUORATE FEED DELETE {NEW}"));
    }
    requests.extend(parse(&format!("DEL {OWN} {NEW}")));
    requests.extend(create(spec.group, OWN, "3"));
    if spec.group == Group::Search {
        requests.extend(parse(INDEXES));
    }
    if spec.group == Group::Scripting {
        requests.extend(parse(&format!("SCRIPT LOAD {SCRIPT}")));
        requests.push(
            ["FUNCTION", "LOAD", "REPLACE", LIBRARY]
                .map(Vec::from)
                .into(),
        );
    }
    requests
}

/// Returns valid requests that use as many words of a row's syntax as possible.
pub(super) fn generate(table: &'static CommandTable, spec: &CommandSpec) -> Vec<Request> {
    let (mut store, syntax) = (Bare::new(table), syntax::parse(spec.arguments));
    store.run(Who::Admin, &reset(spec));
    let dump = match spec.container {
        "function" => parse("FUNCTION DUMP"),
        _ => parse(&format!("DUMP {OWN}")),
    };
    let dump = store.run(Who::Admin, &dump).remove(0);
    let (mut accepted, mut used, mut error) = (Vec::new(), BTreeSet::new(), String::new());
    for attempt in 0..ATTEMPTS_MAX {
        let mut generator = Generator {
            state: attempt,
            dump: dump.as_bytes().unwrap_or_default(),
            request: Request::default(),
            used: BTreeSet::from([0]),
        };
        generator.request.words = spec.full_name().split('|').map(Vec::from).collect();
        generator.sequence(&syntax);
        if !generator.used.is_subset(&used) {
            let words = std::slice::from_ref(&generator.request.words);
            let reply = store.run(Who::Admin, words).remove(0);
            // A bare store answers no query, so it has no cursor.
            match reply.as_error().filter(|it| !it.starts_with(b"Cursor ")) {
                Some(_) => error = show(&reply),
                None => {
                    used.append(&mut generator.used);
                    accepted.push(generator.request);
                    if matches!(spec.handler, Handler::Write(_)) {
                        store.run(Who::Admin, &reset(spec));
                    }
                }
            }
        }
        if attempt >= ATTEMPTS && !accepted.is_empty() {
            return accepted;
        }
    }
    panic!(
        "teach `candidates` the arguments of {}: {error}",
        spec.full_name()
    );
}

struct Generator<'a> {
    state: u64,
    dump: &'a [u8],
    request: Request,
    /// The addresses of the syntax's words that the request uses.
    used: BTreeSet<usize>,
}

impl Generator<'_> {
    fn below(&mut self, end: usize) -> usize {
        self.state = (self.state ^ self.state >> 29).wrapping_add(0x9e37_79b9_7f4a_7c15);
        self.state = self.state.wrapping_mul(0xbf58_476d_1ce4_e5b9);
        (self.state >> 33) as usize % end
    }

    fn sequence(&mut self, parts: &[Part]) {
        for part in parts {
            match part {
                Part::Word(name) => self.word(name),
                Part::Optional(_) | Part::Repeated(_) if self.below(2) == 0 => {}
                Part::Choice(all) | Part::Optional(all) | Part::Repeated(all) => {
                    let chosen = self.below(all.len());
                    self.sequence(&all[chosen]);
                }
            }
        }
    }

    fn word(&mut self, name: &str) {
        self.used.insert(name.as_ptr().addr());
        if !name.contains(char::is_lowercase) {
            return self.request.words.push(name.into());
        }
        let word = match name {
            "serialized-value" => self.dump.into(),
            "sha1" => kv::digest_of_source(SCRIPT.as_bytes()).into(),
            _ => candidates(name)[self.below(candidates(name).len())].into(),
        };
        self.request.variables.push(self.request.words.len());
        self.request.words.push(word);
    }
}

/// Returns the values for an argument. Small numbers suit most, because the elements have such names.
fn candidates(name: &str) -> &'static [&'static str] {
    match name {
        "newkey" | "destination" | "destkey" | "dst" => &[NEW],
        "key" => &[OWN, OWN, OWN, NEW],
        "key1" | "key2" | "source" | "src" | "sourcekey" => &[OWN],
        "timeout" => &["0.01"],
        "milliseconds" | "db" | "destination-db" | "index2" | "group" | "consumer" => &["1"],
        "index1" => &["0"],
        "id" => &["1", ">", "9"],
        "min" => &["-", "0"],
        "max" => &["+", "9"],
        "last-id" | "entries-added" => &["9"],
        "pattern" => &["{t}own*"],
        "prefix" => &[OWN],
        "query" => &["*"],
        "field-type" => &["TAG"],
        "language" => &["german"],
        "property" | "expression" => &["@2"],
        "numprefixes" | "numwords" => &["1"],
        "dialect" | "numargs" => &["2"],
        "error_rate" => &["0.01"],
        "letters" => &["A"],
        "path" => &["$", "$..*"],
        "json-string" => &["\"a\""],
        "encoding" => &["u8"],
        "type" => &["list"],
        "digest" => &["0123456789abcdef"],
        "script" => &[SCRIPT],
        "function" => &["f"],
        "function-code" => &[LIBRARY],
        "library-name" => &["lib"],
        _ => &["1", "1", "2", "0"],
    }
}
