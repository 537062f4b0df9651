//! Generates large requests from the syntax in the command table.

use std::fmt;

use kv::{CommandSpec, Group, Handler};

use crate::execution::{Mode, execute};
use crate::syntax::{self, Part};
use crate::world::{LARGE_COUNT, LIBRARY, SCRIPT, World, keys_of, large};

/// The most requests that are generated to find one that the command accepts.
const ATTEMPTS_MAX: u64 = 300;

/// Returns the commands that work on the data.
pub fn commands() -> impl Iterator<Item = &'static CommandSpec> {
    kv::DATA_COMMANDS
        .all()
        .flat_map(|spec| spec.subcommands.iter().chain([spec]))
        .filter(|spec| !matches!(spec.handler, Handler::Session) && spec.refusal.is_none())
        // These choose the sources of the cluster, and touch no key.
        .filter(|spec| !matches!(spec.name, "replicaof" | "slaveof" | "follow" | "sources"))
        // This one locks restarts, and touches no key.
        .filter(|spec| spec.name != "turn")
        // This one has no budget. The tests of feeds pin what a feed adds to other commands.
        .filter(|spec| spec.name != "feed")
        // A thread answers a query, with a budget that the tests of crate `search` check.
        .filter(|spec| !spec.is_query() || spec.name == "ft._list")
}

/// Returns `count` requests that the command accepts, and one that it refuses if there was one.
pub fn generate(spec: &CommandSpec, world: &mut World, seed: u64, count: usize) -> Vec<Request> {
    let (mut accepted, mut refused) = (Vec::<Request>::new(), None);
    let mut last_error = String::new();
    for attempt in 0..ATTEMPTS_MAX {
        world.reset();
        let request = Request::new(
            spec,
            world,
            seed << 32 | attempt << 16 | u64::from(spec.id.0),
        );
        let is_new = accepted.iter().all(|other| other.words != request.words);
        if !is_new || !spec.accepts_argument_count(request.words.len()) {
            continue;
        }
        let reply = execute(&mut world.replica, &request, Mode::Alone).reply;
        match reply.first() {
            Some(b'-') => {
                last_error = format!("{request}: {}", reply.escape_ascii());
                refused.get_or_insert(request);
            }
            _ => accepted.push(request),
        }
        if accepted.len() == count {
            break;
        }
    }
    assert!(
        !accepted.is_empty(),
        "teach `argument` this command. {last_error}"
    );
    accepted.extend(refused);
    accepted
}

pub struct Request {
    pub words: Vec<Vec<u8>>,
}

impl Request {
    pub fn new(spec: &CommandSpec, world: &mut World, seed: u64) -> Request {
        let mut generator = Generator {
            spec,
            size: world.size,
            world,
            state: seed,
            words: spec.full_name().split('|').map(Vec::from).collect(),
            run: None,
            run_length: 0,
            counted: None,
        };
        generator.sequence(&syntax::parse(spec.arguments));
        let words = generator.words;
        Request { words }
    }

    pub fn args(&self) -> Vec<&[u8]> {
        self.words.iter().map(Vec::as_slice).collect()
    }

    pub fn bytes(&self) -> u64 {
        self.words.iter().map(|word| word.len() as u64 + 16).sum()
    }
}

impl fmt::Display for Request {
    /// Shows both ends of a long request, and the length of long words.
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let count = self.words.len();
        for (at, word) in self.words.iter().enumerate() {
            match word.len() {
                _ if at == 10 && count > 18 => write!(formatter, "({count} words) ")?,
                _ if at >= 10 && at + 8 < count => {}
                ..24 => write!(formatter, "{} ", word.escape_ascii())?,
                length => write!(formatter, "{}({length} bytes) ", word[..8].escape_ascii())?,
            }
        }
        Ok(())
    }
}

/// A long repetition.
#[derive(Clone, Copy)]
struct Run {
    /// The number of the current round.
    round: usize,
    /// If set, every round makes its choices from this state, so all rounds are equal.
    same: Option<u64>,
}

struct Generator<'a> {
    spec: &'a CommandSpec,
    size: usize,
    world: &'a mut World,
    state: u64,
    words: Vec<Vec<u8>>,
    run: Option<Run>,
    /// The rounds of the last repetition. Ids and weights must be as many as the keys.
    run_length: usize,
    /// The place of a word that counts the arguments after it.
    counted: Option<usize>,
}

impl Generator<'_> {
    fn below(&mut self, end: usize) -> usize {
        below(&mut self.state, end)
    }

    fn pick<'a, T>(&mut self, items: &'a [T]) -> &'a T {
        &items[self.below(items.len())]
    }

    fn sequence(&mut self, parts: &[Part]) {
        for part in parts {
            match part {
                Part::Word(name) => {
                    let word = self.word(name);
                    self.words.push(word);
                }
                Part::Optional(_) if self.below(2) == 0 => {}
                Part::Choice(sequences) | Part::Optional(sequences) => {
                    let sequence = self.pick(sequences);
                    self.sequence(sequence);
                }
                Part::Repeated(sequences) => self.repeat(sequences),
            }
        }
    }

    fn repeat(&mut self, sequences: &[Vec<Part>]) {
        let follows_keys = matches!(sequences[0][..], [Part::Word("weight")])
            || (self.spec.arguments.contains("STREAMS") && sequences[0] == [Part::Word("id")]);
        if !follows_keys {
            self.run_length = *self.pick(&[0, 2, self.size / 8, self.size]);
        }
        let same = (self.below(3) == 0).then(|| self.below(usize::MAX) as u64);
        for round in 0..self.run_length {
            self.run = (self.run_length > 2).then_some(Run { round, same });
            self.state = same.unwrap_or(self.state);
            let sequence = self.pick(sequences);
            self.sequence(sequence);
        }
        self.run = None;
        if let Some(at) = self.counted.take() {
            let count = (self.words.len() - at - 1) / sequences[0].len();
            self.words[at] = count.to_string().into();
        }
    }

    fn word(&mut self, name: &str) -> Vec<u8> {
        match name {
            _ if !name.contains(char::is_lowercase) => name.into(),
            "numkeys" | "numfields" | "numids" | "num-vertices" | "numprefixes" | "numwords" => {
                self.counted = Some(self.words.len());
                b"0".into()
            }
            "serialized-value" => self.dump(),
            _ => {
                let candidates: Vec<&str> = argument(self.spec, name).split(' ').collect();
                let candidate = *self.pick(&candidates);
                self.expand(candidate).into()
            }
        }
    }

    /// Replaces the marks that [`argument`] describes.
    fn expand(&mut self, candidate: &str) -> String {
        let size = self.size;
        let index = match self.run {
            Some(Run { round, same: None }) => round,
            _ => self.below(size),
        };
        match candidate {
            "KEY" => self.pick(keys_of(self.spec.group)).to_string(),
            "LARGE" | "STARS" if self.run.is_some() => format!("new{index}"),
            "LARGE" => large(size, self.below(LARGE_COUNT + 1)),
            "QUOTED" => format!("\"{}\"", self.expand("LARGE")),
            "[LARGE" => format!("[{}", large(size, 3)),
            "STARS" => format!("{}b", "*a".repeat(size / 20)),
            "CLASS" => format!("*[{}]", "xy".repeat(size / 20)),
            "DIGITS" => format!("0.{}", "3".repeat(4_000)),
            "SCRIPT" => format!("local n = 0 {} return #ARGV", "n = n + 1 ".repeat(size)),
            "DIGEST" => SCRIPT.1.into(),
            "LIBRARY" => format!("{LIBRARY} local n = 0 {}", "n = n + 1 ".repeat(size / 8)),
            _ => candidate
                .replace('#', &index.to_string())
                .replace('N', &size.to_string())
                .replace('_', " "),
        }
    }

    fn dump(&mut self) -> Vec<u8> {
        let words = match self.spec.container {
            "function" => ["FUNCTION", "DUMP"],
            _ => ["DUMP", *self.pick(keys_of(self.spec.group))],
        };
        let request = Request {
            words: words.map(Vec::from).into(),
        };
        let reply = execute(&mut self.world.replica, &request, Mode::Alone).reply;
        let start = reply
            .iter()
            .position(|&byte| byte == b'\n')
            .expect("a header");
        reply[start + 1..reply.len() - 2].into()
    }
}

/// Returns a number below `end`, by SplitMix64. The pinned charges depend on this sequence.
pub fn below(state: &mut u64, end: usize) -> usize {
    *state = state.wrapping_add(0x9e37_79b9_7f4a_7c15);
    let bits = (*state ^ *state >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let bits = (bits ^ bits >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
    ((bits ^ bits >> 31) % end as u64) as usize
}

/// Returns the candidates for an argument, with spaces between them.
///
/// `#` is the number of an element, `N` the number of elements, `_` a space, and `KEY` a key of the
/// command's group. Other words in capitals are long texts: see [`Generator::expand`].
fn argument(spec: &CommandSpec, name: &str) -> &'static str {
    match (spec.group, spec.name, name) {
        (_, "mset" | "msetnx" | "msetex", "key") => "k# new# LARGE",
        (_, "restore" | "restore-asking" | "upload", "key") => "new KEY",
        (_, "upload", "count") => "0",
        (_, "set", "parameter") => "command-steps-max",
        (Group::Cluster, "set", "value") => "300000000",
        (_, "sort" | "sort_ro", "pattern") => "k* k0 hash-expiring->m1 *->f none",
        (_, "xreadgroup", "id") => "> > 0",
        (_, "xread", "id") => "0 # $",
        (_, "xadd", "id") => "N0 N0-*",
        (_, _, "pid" | "iid") => "a b LARGE",
        (_, _, "idmp-duration" | "idmp-maxsize") => "1 100",
        (_, _, "stream-id") => "1 #",
        (Group::Generic | Group::String, _, "key") => "KEY KEY KEY KEY k# LARGE",
        (Group::Bloom, "bf.reserve" | "bf.insert", "key") => "new KEY",
        (Group::Bloom, _, "item") => "m# new# new# LARGE",
        (Group::Bloom, _, "error_rate") => "0.5 0.01 0.000001",
        (Group::Bloom, _, "capacity") => "1 N N00",
        (Group::Bloom, _, "expansion") => "0 1 2 N",
        (Group::Bloom, _, "iterator") => "0 1 9 N00",
        (Group::Bloom, _, "data") => "v# LARGE",
        (Group::Json, _, "path") => "$ . $.* $..* $.m# $[#:] $[?(@>#)] $[?(@=~'a+[12]')]",
        (Group::Json, _, "value") => "# [#,{\"a\":0.#}] {\"m#\":null,\"new\":{}} QUOTED",
        (Group::Json, _, "json-string") => "\"#\" QUOTED",
        (Group::Json, _, "number") => "1 2 0.5",
        (Group::Json, _, "indent" | "newline" | "space") => "_ LARGE",
        (Group::Search, "ft.create", "index") => "new LARGE",
        (Group::Search, _, "index") => "narrow narrow wide documents alias",
        (Group::Search, _, "alias") => "alias new LARGE",
        (Group::Search, _, "prefix" | "word") => "hash m# LARGE",
        (Group::Search, _, "field" | "attribute") => "$.a# $.b# $.c# LARGE",
        (Group::Search, _, "field-type") => "TAG TEXT numeric GEO",
        (Group::Search, _, "language") => "german",
        (Group::Stream, _, "start") => "- - #",
        (Group::Stream, _, "end") => "+ + #",
        (Group::Stream, _, "milliseconds") => "0 100",
        (Group::Bitmap, "setbit", "value") | (_, _, "bit") => "0 1",
        (Group::Bitmap, _, "value") => "1 #",
        (Group::Bitmap | Group::String, _, "offset") => "0 # #00 N0000",
        (Group::String | Group::Bitmap, _, "end" | "stop") => "-1 -1 N0",
        (Group::List, _, "element" | "pivot") => "0 # LARGE",
        (_, _, "key" | "key1" | "key2" | "source" | "src" | "sourcekey") => "KEY",
        (_, _, "newkey" | "destination" | "destkey" | "dst") => "KEY new LARGE",
        (_, _, "member" | "member1" | "member2" | "field" | "element") => "m# m# m# new# LARGE",
        (_, _, "value" | "comparison-value" | "message" | "arg") => "v# 7 LARGE",
        (_, _, "channel" | "shardchannel") => "c LARGE",
        (_, _, "pattern" | "library-name-pattern") => "* *1 *aab STARS CLASS",
        (_, _, "count" | "num-matches" | "limit") => "0 1 # N N0 -N",
        (_, _, "start" | "offset") => "0 0 # -#",
        (_, _, "stop" | "end" | "index") => "-1 -1 #",
        (_, _, "min") => "-inf - 0 # [LARGE",
        (_, _, "max") => "+inf + -1 # [LARGE",
        (_, _, "rank") => "1 -1 # -#",
        (_, _, "len" | "threshold" | "entries-read" | "frequency") => "0 1 #",
        (_, _, "score" | "weight") => "# -# 0.#",
        (_, _, "increment" | "decrement") => "1 # 0.5 1e300 1e-300 DIGITS",
        (_, _, "lowerbound") => "-N",
        (_, _, "upperbound" | "entries-added" | "last-id" | "lastid") => "N00",
        (_, _, "id" | "max-deleted-id") => "#",
        (_, _, "group") => "g g g new LARGE",
        (_, _, "consumer") => "c c new LARGE",
        (_, _, "seconds" | "milliseconds") => "0 1000 1000",
        (_, _, "unix-time-seconds" | "unix-time-milliseconds") => "1 2000000000",
        (_, _, "ttl" | "timeout" | "min-idle-time" | "ms" | "cursor" | "index1" | "slot") => "0",
        (_, _, "db" | "destination-db" | "index2" | "node") => "1",
        (_, _, "type") => "string list",
        (_, _, "digest") => "0123456789abcdef",
        (_, _, "encoding") => "u8 i64",
        (_, _, "longitude" | "latitude") => "1 1.#",
        (_, _, "radius" | "width" | "height") => "1 9000000",
        (_, _, "script") => "return_ARGV SCRIPT",
        (_, _, "sha1") => "DIGEST",
        (_, _, "function") => "f r",
        (_, _, "function-code") => "LIBRARY",
        (_, _, "library-name") => "lib",
        _ => panic!("teach `argument` the {name:?} of {}", spec.full_name()),
    }
}
