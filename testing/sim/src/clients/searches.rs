//! Searchers: clients that define indexes, change documents and query them.
//!
//! They have two databases and a history of their own, which only the witness judges. A few keys hold hashes, JSON
//! documents or strings in turn. Their fields are the tags `t` and `u`, the number `n`, the words `w` and the vector `v`.

use resp::Value;

use crate::clients::commands::{Command, words};
use crate::clients::connection::{Expect, Requests};
use crate::clients::dice::Dice;
use crate::clients::script;
use crate::history::replies::{ErrorKind, error_kind};
use crate::history::{Outcome, Reply};

/// The databases that only searchers use.
pub(crate) const DATABASES: [u8; 2] = [7, 8];

/// The name of an index begins with the first letter of its type.
const INDEXES: [&str; 3] = ["h0", "h1", "j0"];

const TAGS: [&str; 3] = ["red", "blue", "green"];

/// No stemmer changes these.
const WORDS: [&str; 4] = ["fox", "owl", "elk", "yak"];

/// The turns of a loop that exceeds every `script-steps-max` of the clients.
const STOPPED_TURNS: u64 = script::LIMIT_MAX + script::FEW_TURNS_MAX;

/// Returns the database of a client. Most share the first.
pub(crate) fn database_of(process: u32) -> u8 {
    DATABASES[usize::from(process % 4 == 3)]
}

/// The searchers of a run.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Searchers {
    pub(crate) count: usize,
    /// The number of keys under each prefix.
    keys: u64,
    /// The percentage of writes that make indexes start again. Rebuilds heal a lost change, so some runs have few.
    rebuilds_percent: u64,
}

impl Searchers {
    pub(super) fn draw(dice: &mut Dice) -> Searchers {
        Searchers {
            count: dice.between(2, 4) as usize,
            keys: dice.pick(&[2, 4, 8]),
            rebuilds_percent: dice.pick(&[1, 5, 20]),
        }
    }

    /// Begins a connection. It creates the indexes, and sets the limit that stops some scripts.
    pub(super) fn greet(self, dice: &mut Dice, requests: &mut Requests<'_>) {
        select(requests);
        let limit = format!("CONFIG SET script-steps-max {}", script::LIMIT_MAX);
        requests.script(&words(&limit));
        for index in INDEXES {
            send(vec![create(index, dice)], requests);
        }
    }

    /// Sends one command, transaction or script.
    pub(super) fn act(self, dice: &mut Dice, requests: &mut Requests<'_>) {
        let commands = match dice.below(100) {
            0..35 => vec![query(dice)],
            35..70 => vec![self.write(dice)],
            70..75 => vec![create(dice.pick(&INDEXES), dice)],
            75..80 => vec![self.script(dice)],
            kind => {
                let step = |dice: &mut Dice| match dice.percent(40) {
                    true => query(dice),
                    false => self.write(dice),
                };
                let count = dice.between(2, 5);
                let mut commands = Vec::from_iter((0..count).map(|_| step(dice)));
                // The index has seen the changes before a query when this script undoes them.
                if kind >= 93 {
                    commands.insert(0, self.store(dice));
                    commands.extend([query(dice), script::encode(&[], STOPPED_TURNS)]);
                }
                commands
            }
        };
        send(commands, requests);
    }

    /// Returns a script, which may be undone. Its first command can add data, so a full store refuses all of it.
    fn script(self, dice: &mut Dice) -> Command {
        let mut commands = vec![self.store(dice), self.write(dice), self.write(dice)];
        commands.retain(|it| !it[0].starts_with(b"FT."));
        script::encode(&commands, dice.pick(&[0, STOPPED_TURNS]))
    }

    fn write(self, dice: &mut Dice) -> Command {
        if dice.percent(self.rebuilds_percent) {
            return rebuild(dice);
        }
        let (key, is_json) = self.key(dice);
        let (field, time_ms) = (dice.pick(&["t", "n", "w", "v"]), dice.between(1, 1_500));
        words(&match (dice.below(20), is_json) {
            (0..8, _) => return self.store(dice),
            (8..11, false) => format!("HSET {key} n {}", dice.below(10)),
            (8..11, true) => format!("JSON.SET {key} $.t \"{}\"", dice.pick(&TAGS)),
            (11, false) => format!("HDEL {key} {field}"),
            (11, true) => format!("JSON.DEL {key} $.{field}"),
            (12, false) => format!("HPEXPIRE {key} {time_ms} FIELDS 1 {field}"),
            (12..15, _) => format!("PEXPIRE {key} {time_ms}"),
            (15, _) => format!("PERSIST {key}"),
            (16, _) => format!("RENAME {key} {}", self.key(dice).0),
            (17, false) if dice.percent(50) => format!("HSET {key} n many"),
            (17, _) => format!("SET {key} text PX {time_ms}"),
            _ => format!("DEL {key}"),
        })
    }

    /// Returns a command that sets all fields of a document.
    fn store(self, dice: &mut Dice) -> Command {
        let (key, is_json) = self.key(dice);
        let (t, u, n) = (dice.pick(&TAGS), dice.pick(&TAGS), dice.below(10));
        let w = format!("{} {}", dice.pick(&WORDS), dice.pick(&WORDS));
        let v = [dice.below(6), dice.below(6)];
        let (line, values) = match is_json {
            true => {
                let [x, y] = v;
                let text = format!(r#"{{"t":"{t}","u":"{u}","n":{n},"w":"{w}","v":[{x},{y}]}}"#);
                (format!("JSON.SET {key} $"), vec![text.into()])
            }
            false => (
                format!("HSET {key} t {t} u {u} n {n} w"),
                vec![w.into(), b"v".into(), vector(v)],
            ),
        };
        [words(&line), values].concat()
    }

    /// Returns a key, and true if it usually holds JSON.
    fn key(self, dice: &mut Dice) -> (String, bool) {
        let (prefix, number) = (dice.pick(&["d", "d", "e"]), dice.below(self.keys));
        (format!("{prefix}:{number}"), number % 3 == 1)
    }
}

/// Reads all documents of each index, at the end of a run.
pub(super) fn read_all(requests: &mut Requests<'_>) {
    select(requests);
    for index in INDEXES {
        let line = format!("FT.SEARCH {index} * LIMIT 0 100");
        send(vec![words(&line)], requests);
    }
}

fn select(requests: &mut Requests<'_>) {
    let db = database_of(requests.process).to_string();
    requests.session(&[b"SELECT", db.as_bytes()], Expect::Ok);
}

/// Sends one command alone, and several as a transaction.
fn send(commands: Vec<Command>, requests: &mut Requests<'_>) {
    if let [command] = &commands[..] {
        return requests.operation(command.clone(), Expect::Search);
    }
    requests.session(&[b"MULTI"], Expect::Ok);
    for command in &commands {
        requests.queue(command);
    }
    requests.end(b"EXEC", Expect::Search, commands);
}

/// Returns a command after which some index must be built again.
fn rebuild(dice: &mut Dice) -> Command {
    let (index, [first, second]) = (dice.pick(&INDEXES), DATABASES);
    words(&match dice.below(12) {
        0 => "FLUSHDB".to_owned(),
        1 => format!("FT.DROPINDEX {index} DD"),
        2..5 => format!("SWAPDB {first} {second}"),
        5..7 => format!("FT.DROPINDEX {index}"),
        7..9 => return create(index, dice),
        _ => format!("FT.ALTER {index} SCHEMA ADD {} TAG", field(index, "u")),
    })
}

fn create(index: &str, dice: &mut Dice) -> Command {
    let source = if is_json(index) { "JSON" } else { "HASH" };
    let prefixes = dice.pick(&["", " PREFIX 1 d:", " PREFIX 2 d: e:", " PREFIX 2 e: d:1"]);
    let sortable = dice.pick(&["", " SORTABLE"]);
    let [t, n, w, v] = ["t", "n", "w", "v"].map(|name| field(index, name));
    words(&format!(
        "FT.CREATE {index} ON {source}{prefixes} SCHEMA {t} TAG {n} NUMERIC{sortable} {w} TEXT \
         {v} VECTOR FLAT 6 TYPE FLOAT32 DIM 2 DISTANCE_METRIC L2"
    ))
}

fn is_json(index: &str) -> bool {
    index.starts_with('j')
}

fn field(index: &str, name: &str) -> String {
    match is_json(index) {
        true => format!("$.{name} AS {name}"),
        false => name.to_owned(),
    }
}

fn query(dice: &mut Dice) -> Command {
    let (index, mut filter) = (dice.pick(&INDEXES), filter(dice));
    let page = dice.pick(&[
        "",
        " LIMIT 0 100",
        " LIMIT 0 100",
        " LIMIT 1 2",
        " LIMIT 0 0",
    ]);
    let content = dice.pick(&["", "", " NOCONTENT", " RETURN 2 n t"]);
    let mut parameters = Vec::new();
    let (name, options) = match dice.below(10) {
        0 => return words(&format!("FT.INFO {index}")),
        1 => (
            "FT.AGGREGATE",
            " GROUPBY 1 @t REDUCE COUNT 0 AS count REDUCE SUM 1 @n AS sum".to_owned(),
        ),
        2..4 => {
            if filter != "*" {
                filter = format!("({filter})");
            }
            filter += &format!("=>[KNN {} @v $near AS d]", dice.between(1, 4));
            parameters = words("PARAMS 2 near");
            parameters.push(vector([dice.below(6), dice.below(6)]));
            ("FT.SEARCH", " RETURN 2 d n SORTBY d ASC".to_owned())
        }
        _ => {
            let order = dice.pick(&["", "", " SORTBY n ASC", " SORTBY n DESC"]);
            ("FT.SEARCH", format!("{content}{order}{page}"))
        }
    };
    let mut command = words(&format!("{name} {index} _{options} DIALECT 2"));
    command[2] = filter.into();
    [command, parameters].concat()
}

fn filter(dice: &mut Dice) -> String {
    let term = |dice: &mut Dice| {
        let (tag, word, least) = (dice.pick(&TAGS), dice.pick(&WORDS), dice.below(8));
        let sign = dice.pick(&["", "", "", "-"]);
        match dice.below(5) {
            0 => format!("{sign}@t:{{{tag}}}"),
            1 => format!("{sign}@t:{{{tag}|{}}}", dice.pick(&TAGS)),
            2 => format!("{sign}@n:[{least} {}]", least + dice.below(8)),
            3 => format!("{sign}@w:({word})"),
            _ => format!("{sign}{word}"),
        }
    };
    match dice.below(10) {
        0..4 => "*".to_owned(),
        4 => format!("@u:{{{}}}", dice.pick(&TAGS)),
        5..8 => term(dice),
        _ => format!("{} {}", term(dice), term(dice)),
    }
}

fn vector(numbers: [u64; 2]) -> Vec<u8> {
    numbers.map(|it| (it as f32).to_le_bytes()).concat()
}

/// Returns the outcome of a request. Its one reply is that of the command, the script or EXEC.
pub(super) fn outcome(value: Value) -> Outcome {
    match (value.as_error().map(error_kind), reply(value)) {
        (Some(ErrorKind::Uncertain), Reply::Error(text)) => Outcome::Unknown(text),
        // A broken index also says that nothing was read. The judge must see that.
        (Some(ErrorKind::Refused), Reply::Error(text)) if !is_of_engine(&text) => {
            Outcome::Failed(text)
        }
        (_, reply) => Outcome::Done(vec![reply]),
    }
}

/// Returns true if an error reports a fault of the search engine.
pub(crate) fn is_of_engine(error: &str) -> bool {
    error.starts_with("ERR ") && error.contains("search")
}

/// Converts any value. A map becomes the list of its names and values.
fn reply(value: Value) -> Reply {
    match value {
        Value::Simple(text) | Value::Bulk(text) => Reply::Text(text),
        Value::Error(text) => Reply::Error(text.escape_ascii().to_string()),
        Value::Integer(number) => Reply::Integer(number),
        Value::Double(number) => Reply::Text(number.to_string().into()),
        Value::Array(values) | Value::Set(values) => {
            Reply::List(values.into_iter().map(reply).collect())
        }
        Value::Map(pairs) => {
            let values = pairs.into_iter().flat_map(<[Value; 2]>::from);
            Reply::List(values.map(reply).collect())
        }
        _ => Reply::Null,
    }
}
