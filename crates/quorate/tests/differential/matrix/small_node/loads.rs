//! The requests that the clients repeat. They come from each row's syntax, unless a list here names the row.

use harness::encode;
use kv::{CommandSpec, Group};
use kv_testing::fixture::TIME_MS;
use kv_testing::requests::{below, commands, generate};
use kv_testing::support::Replica;
use kv_testing::syntax::{self, Part};
use kv_testing::world::{LIBRARY, SCRIPT, TEMPLATES, World, keys_of};

use super::MEMORY_BYTES;

type Words = Vec<Vec<u8>>;

/// The length of a name that a session or a definition keeps.
const NAME_BYTES: usize = 60_000;

const STEPS_DEFAULT: &str = "300000000";

const LEFT_OUT: [&str; 3] = [
    // These stop the node, or lock the other clients out.
    "shutdown client|pause debug|sleep quorate|drain",
    // These dial another server, or change the members.
    "migrate replicaof slaveof failover cluster|failover sentinel|failover quorate|follow quorate|sources \
     quorate|shard quorate|add-node quorate|join quorate|replace quorate|remove-node quorate|promote \
     quorate|demote quorate|transfer quorate|region",
    // The replies to these are not RESP.
    "sync psync",
];

/// Requests for rows whose syntax does not say enough. `#` is a fresh number, and `NAME` a long fresh name.
const EXAMPLES: &[(&str, &str)] = &[
    ("acl|setuser", "ACL SETUSER user# ~NAME"),
    ("client|reply", "CLIENT REPLY ON"),
    ("client|tracking", "CLIENT TRACKING ON BCAST PREFIX NAME"),
    ("client|tracking", "CLIENT TRACKING ON;GET NAME"),
    ("eval", "EVAL return'NAME' 0"),
    (
        "ft.aggregate",
        "FT.AGGREGATE documents * LOAD * WITHCURSOR COUNT 1",
    ),
    (
        "ft.aggregate",
        "FT.AGGREGATE documents * LOAD 1 body GROUPBY 0 REDUCE TOLIST 1 @body",
    ),
    (
        "ft.cursor",
        "FT.AGGREGATE narrow * WITHCURSOR COUNT 1;FT.CURSOR READ narrow #",
    ),
    (
        "ft.hybrid",
        "FT.HYBRID documents SEARCH * VSIM @point $v COMBINE RRF 2 WINDOW 10000 LOAD * PARAMS 2 v abcd",
    ),
    ("ft.info", "FT.INFO wide"),
    ("ft.search", "FT.SEARCH documents * LIMIT 0 10000"),
    ("function|load", "FUNCTION LOAD LIBRARY"),
    ("multi", "MULTI;ECHO NAME;DISCARD"),
    ("quorate|backup", "SAVE;QUORATE BACKUP BEGIN"),
    (
        "quorate|feed",
        "QUORATE FEED CREATE feed# VALUES 1mb;SET key NAME",
    ),
    ("script|load", "SCRIPT LOAD return'NAME'"),
];

/// Returns all rows that a node serves, or those that `QUORATE_TEST_COMMANDS` selects.
pub(super) fn rows() -> Vec<&'static CommandSpec> {
    let rows = gateway::COMMANDS
        .all()
        .flat_map(|it| it.subcommands.iter().chain([it]));
    let mut rows = Vec::from_iter(rows);
    let left_out = Vec::from_iter(LEFT_OUT.iter().flat_map(|names| names.split(' ')));
    let selected = std::env::var("QUORATE_TEST_COMMANDS").ok();
    let selected = Vec::from_iter(selected.iter().flat_map(|names| names.split(',')));
    let examples = EXAMPLES.iter().map(|(name, _)| name);
    for name in examples.chain(&left_out).chain(&selected) {
        assert!(
            rows.iter().any(|it| it.full_name() == *name),
            "no row {name}"
        );
    }
    rows.retain(|spec| {
        let name = spec.full_name();
        (spec.refusal.is_none() && spec.accepts_argument_count(1) | spec.subcommands.is_empty())
            && !left_out.contains(&&*name)
            && (selected.is_empty() || selected.contains(&&*name))
    });
    rows
}

/// The values on which the rows of one group run.
pub(super) struct Data {
    group: Group,
    world: World,
    /// The requests that create the world's templates.
    pub(super) templates: Vec<u8>,
}

impl Data {
    pub(super) fn new(group: Group, size: usize) -> Data {
        let mut replica = Replica::new();
        replica.time_ms = TIME_MS;
        replica.store.state_mut().changes.set_recording(true);
        replica.store.state_mut().changes.set_field_times(true);
        let mut world = World::in_replica(replica, group, size);
        world.reset();
        let templates = world.replica.store.take_changes().expect("the changes fit");
        world.replica.store.state_mut().changes.set_recording(false);
        Data {
            group,
            world,
            templates,
        }
    }

    /// Returns the loads of a row. The variants that make no promises share one, unless `is_thorough`.
    pub(super) fn loads(&mut self, spec: &'static CommandSpec, is_thorough: bool) -> Vec<Load> {
        let name = spec.full_name();
        let load = |variants: &[Variant], source, is_valid| Load {
            spec,
            variants: variants.into(),
            source,
            is_valid,
        };
        let examples = EXAMPLES.iter().filter(|(row, _)| *row == name);
        let mut loads =
            Vec::from_iter(examples.map(|(_, it)| load(&[], Source::Example(it), true)));
        if commands().any(|it| it.id == spec.id) {
            let requests = generate(spec, &mut self.world, 0, 3);
            let requests = Vec::from_iter(requests.into_iter().take(3).map(|it| it.words));
            let all = Vec::from_iter(Variant::all_of(spec, &requests));
            let promises = [Variant::LargeNumber, Variant::OnPromise];
            for variants in all.chunk_by(|_, next| !is_thorough && !promises.contains(next)) {
                let is_valid = variants.contains(&Variant::Same);
                loads.push(load(
                    variants,
                    Source::Generated(requests.clone()),
                    is_valid,
                ));
            }
        } else if loads.is_empty() {
            let dials = ["host", "address", "port"]
                .iter()
                .any(|it| spec.arguments.contains(it));
            let is_safe = spec.container == "client" || !dials;
            assert!(
                is_safe && !spec.is_query(),
                "add {name} to EXAMPLES or LEFT_OUT"
            );
            // Some rows have alternatives without brackets.
            let parts = syntax::parse(format!("<{}>", spec.arguments).leak());
            loads.push(load(&[], Source::Syntax(parts), false));
        }
        loads
    }

    pub(super) fn deletions(&self) -> Vec<u8> {
        let mut text =
            String::from("CLIENT KILL TYPE normal;DEL vast;SELECT 1;FLUSHDB;SELECT 0;FLUSHDB");
        if self.group == Group::Scripting {
            text += ";SCRIPT FLUSH;FUNCTION FLUSH";
        }
        requests_in(&text, 0)
    }

    /// Returns the requests that give an empty database 0 the values of the world.
    pub(super) fn values(&self) -> Vec<u8> {
        let copies = keys_of(self.group)
            .iter()
            .map(|key| format!("COPY {key} {key} DB 0;"));
        let text = format!("SELECT {TEMPLATES};{}SELECT 0", String::from_iter(copies));
        let mut requests = requests_in(&text, 0);
        let numbers = 0..self.world.size;
        match self.group {
            Group::String | Group::Generic => {
                let pairs = String::from_iter(numbers.map(|it| format!(" k{it} {it}")));
                requests.extend(requests_in(&format!("MSET{pairs}"), 0));
            }
            Group::Scripting => {
                requests.extend(encode(&["FUNCTION", "LOAD", LIBRARY]));
                requests.extend(encode(&["SCRIPT", "LOAD", SCRIPT.0]));
            }
            Group::Search => {
                let indexes = "FT.CREATE narrow PREFIX 2 doc hash SCHEMA m1 TAG;FT.ALIASADD alias narrow;\
                    FT.CREATE documents SCHEMA m1 AS first TEXT point VECTOR FLAT 6 TYPE FLOAT32 DIM 1 DISTANCE_METRIC L2;\
                    FT.CREATE wide PREFIX 1 doc SCHEMA m1 NUMERIC";
                requests.extend(requests_in(indexes, 0));
                for number in numbers.step_by(8) {
                    requests.extend(requests_in("HSET doc# m1 # body NAME", number));
                }
            }
            _ => {}
        }
        requests
    }
}

/// A way to change a generated request at each repetition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Variant {
    Same,
    /// One key is new, such as the destination.
    FreshKey,
    /// Elements, consumers and other names are new.
    FreshNames,
    /// One offset, count or capacity is large. Half of the writes also get a new key.
    LargeNumber,
    /// The request changes a new copy of its key.
    OnCopy,
    /// The request names scattered parts of a value whose memory is only promised.
    OnPromise,
}

impl Variant {
    fn all_of(spec: &CommandSpec, requests: &[Words]) -> impl Iterator<Item = Variant> + use<> {
        let has_keys = !spec.key_specs.is_empty();
        let places = Vec::from_iter(requests.iter().map(|words| Places::of(spec, words)));
        let has_names = places.iter().any(|it| !it.names.is_empty());
        let has_numbers = places.iter().any(|it| !it.numbers.is_empty());
        [
            (Variant::Same, true),
            (Variant::FreshKey, spec.is_write() && has_keys),
            (Variant::FreshNames, spec.is_write() && has_names),
            (Variant::OnCopy, spec.is_write() && has_keys),
            (
                Variant::LargeNumber,
                has_numbers && spec.group != Group::Cluster,
            ),
            (
                Variant::OnPromise,
                has_keys && promise(spec.group, 0).is_some(),
            ),
        ]
        .into_iter()
        .filter_map(|(variant, applies)| applies.then_some(variant))
    }
}

/// Returns a small request that creates the key `vast`, with about this many bytes.
fn promise(group: Group, bytes: u64) -> Option<String> {
    match group {
        Group::Bloom => Some(format!("BF.RESERVE vast 0.000001 {}", bytes / 4)),
        Group::String | Group::Bitmap | Group::Generic => Some(format!("SETRANGE vast {bytes} x")),
        _ => None,
    }
}

pub(super) struct Load {
    pub(super) spec: &'static CommandSpec,
    pub(super) variants: Vec<Variant>,
    /// A node with room must accept one of the requests.
    pub(super) is_valid: bool,
    source: Source,
}

enum Source {
    Generated(Vec<Words>),
    Example(&'static str),
    Syntax(Vec<Part>),
}

impl Load {
    /// Returns the requests that precede the load. They leave the largest promise that the node gives.
    pub(super) fn preparation(&self, steps_max: &str) -> Vec<u8> {
        let has_counts = matches!(self.source, Source::Generated(_)) && self.spec.arity != 1;
        let steps_max = if has_counts { steps_max } else { STEPS_DEFAULT };
        let limit = |steps| encode(&["CONFIG", "SET", "command-steps-max", steps]);
        let mut requests = Vec::new();
        if self.variants == [Variant::OnPromise] {
            requests = limit(STEPS_DEFAULT);
            for bytes in [2 * MEMORY_BYTES, MEMORY_BYTES / 64] {
                let text = promise(self.spec.group, bytes).expect("the group has one");
                requests.extend(requests_in(&text, 0));
            }
        }
        [requests, limit(steps_max)].concat()
    }

    /// Returns the deletions for the requests below a number, if they have created something other than keys.
    pub(super) fn undo(&self, end: usize) -> Option<Vec<u8>> {
        let text = match &*self.spec.full_name() {
            "acl|setuser" => "ACL DELUSER user#",
            "quorate|feed" => "QUORATE FEED DELETE feed#",
            _ => return None,
        };
        Some((0..end).flat_map(|it| requests_in(text, it)).collect())
    }

    pub(super) fn request(&self, number: usize) -> Vec<u8> {
        match &self.source {
            Source::Generated(all) => self.vary(all[number % all.len()].clone(), number),
            Source::Example(text) => requests_in(text, number),
            Source::Syntax(parts) => {
                let mut text = self.spec.full_name().replace('|', " ");
                spell(parts, &mut (number as u64), &mut text);
                requests_in(&text, number)
            }
        }
    }

    fn vary(&self, mut words: Words, number: usize) -> Vec<u8> {
        let Places {
            keys,
            names,
            numbers,
        } = Places::of(self.spec, &words);
        let (mut state, mut before) = (number as u64, Vec::new());
        let mut pick =
            |places: &[usize]| places.get(below(&mut state, places.len().max(1))).copied();
        // A destination is the first key or the last.
        let ends = Vec::from_iter(keys.first().into_iter().chain(keys.last()).copied());
        let (key, amount, kept) = (pick(&ends), pick(&numbers), pick(&[0, 1]));
        let fresh = Vec::from(format!("fresh{number}"));
        // Of two neighbouring clients, one uses a transaction.
        let variant = self.variants[number / 2 % self.variants.len()];
        match (variant, key) {
            (Variant::FreshKey, Some(at)) => words[at] = fresh,
            (Variant::LargeNumber, Some(at)) if self.spec.is_write() && kept == Some(0) => {
                words[at] = fresh
            }
            (Variant::OnCopy, Some(at)) => {
                before = encode(&[b"COPY".as_slice(), &words[at], &fresh]);
                words[at] = fresh;
            }
            (Variant::OnPromise, Some(at)) => words[at] = b"vast".into(),
            _ => {}
        }
        if matches!(variant, Variant::FreshNames | Variant::OnPromise) {
            // The first of several names may have to exist, as a group does.
            let skipped = kept.filter(|_| names.len() > 1).unwrap_or(0);
            for &at in &names[skipped..] {
                words[at].extend(format!("x{number}").bytes());
            }
        }
        if let (Variant::LargeNumber | Variant::OnPromise, Some(at)) = (variant, amount) {
            let sign = if words[at].starts_with(b"-") { "-" } else { "" };
            let end = 1 << [16, 24, 28, 32][below(&mut state, 4)];
            words[at] = format!("{sign}{}", below(&mut state, end)).into();
        }
        [before, encode(&words)].concat()
    }
}

/// The places of a request's arguments, by their form.
struct Places {
    keys: Vec<usize>,
    names: Vec<usize>,
    numbers: Vec<usize>,
}

impl Places {
    fn of(spec: &CommandSpec, words: &Words) -> Places {
        let args = Vec::from_iter(words.iter().map(Vec::as_slice));
        let keys = Vec::from_iter(kv::command_keys(spec, &args).unwrap_or_default());
        let first = 1 + usize::from(!spec.container.is_empty());
        let others = (first..words.len()).filter(|at| keys.binary_search(at).is_err());
        let is_name =
            |at: &usize| matches!(args[*at], [b'a'..=b'z', ..] | [b'$', b'.', b'a'..=b'z', ..]);
        let is_number =
            |at: &usize| str::from_utf8(args[*at]).is_ok_and(|it| it.parse::<i64>().is_ok());
        Places {
            names: others.clone().filter(is_name).collect(),
            numbers: others.filter(is_number).collect(),
            keys,
        }
    }
}

/// Appends arguments for a row that touches no data. Most are names, and the others are numbers.
fn spell(parts: &[Part], state: &mut u64, text: &mut String) {
    for part in parts {
        match part {
            Part::Word(word) if !word.contains(char::is_lowercase) => *text += &format!(" {word}"),
            Part::Word(_) => *text += [" NAME", " NAME", " NAME", " #"][below(state, 4)],
            Part::Optional(_) if below(state, 2) == 0 => {}
            Part::Choice(all) | Part::Optional(all) | Part::Repeated(all) => {
                spell(&all[below(state, all.len())], state, text);
            }
        }
    }
}

/// Encodes requests that have semicolons between them, and replaces the marks of [`EXAMPLES`].
fn requests_in(text: &str, number: usize) -> Vec<u8> {
    let name = || format!("{number}{}", "n".repeat(NAME_BYTES));
    let expand = |word: &str| match word.split_once("NAME") {
        Some((before, after)) if !before.contains(char::is_uppercase) => {
            [before, &name(), after].concat()
        }
        _ if word == "LIBRARY" => format!(
            "#!lua name=l{number}\nredis.register_function('f{number}', function() return '{}' end)",
            name()
        ),
        _ => word.replace('#', &number.to_string()),
    };
    let request = |line: &str| encode(&Vec::from_iter(line.split(' ').map(expand)));
    Vec::from_iter(text.split(';').map(request)).concat()
}
