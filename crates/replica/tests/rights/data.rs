//! No row of the command table reaches a key or a database that its user is refused.
//!
//! The check puts the refused name in the place of each argument of a row's requests. It runs them on twins, of
//! which only one has the refused data. The user must see no difference, and the data must not change.

use gateway::COMMANDS;
use kv::row::{command, data_row, flag};
use kv::{CommandFlags, CommandSpec, CommandTable, Group, Handler, ShardRule as Rule};
use resp::Value;

use super::requests::{NEW, OWN, create, generate, reset};
use super::subjects::{Bare, Node, Subject, Who};
use super::{Words, parse, rows_of};
use crate::common::show;

/// An element that only the refused data has.
const CANARY: &str = "7355608";

const CALLER: &str = "#!lua name=caller\n\
    redis.register_function('call',function(keys,args)return(redis.pcall(unpack(args)))end)";

/// The data that a user may not use.
#[derive(Clone, Copy)]
struct Refusal {
    rules: &'static str,
    database: u8,
    key: &'static str,
    /// The word that names the data in a request.
    word: &'static str,
    may_read: bool,
    may_write: bool,
}

/// The key's name is also a pattern, which SORT turns into the name of its neighbour.
const KEY: Refusal = Refusal {
    rules: "+@all &* ~[^{]* ~{t}own* ~{t}new",
    database: 0,
    key: "{t}secret*",
    word: "{t}secret*",
    may_read: false,
    may_write: false,
};

const DATABASE: Refusal = Refusal {
    rules: "+@all &* ~* -select +select|0",
    database: 1,
    key: OWN,
    word: "1",
    ..KEY
};

const UNLISTED_DATABASE: Refusal = Refusal {
    rules: "+@all &* ~* db=0,2",
    ..DATABASE
};

impl Refusal {
    /// Returns true if the right to a command includes the data, as in Redis. The manual lists these commands.
    fn is_passed_by(&self, spec: &CommandSpec) -> bool {
        let is_whole_database =
            matches!(
                spec.shard_rule,
                Rule::KeyList | Rule::KeyScan | Rule::RandomKey | Rule::OwnSlots
            ) || matches!(spec.shard_rule, Rule::FlushDatabase | Rule::SwapDatabases);
        spec.flags.contains(CommandFlags::ADMIN)
            || (spec.shard_rule == Rule::FlushAll && !self.rules.contains("db="))
            || (self.database == 0 && is_whole_database)
            || (self.may_read && spec.name == "xreadgroup")
    }
}

/// The unit in which a request runs.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Way {
    Alone,
    Transaction,
    Script,
    Function,
}

impl Way {
    fn wrap(self, request: Words) -> Vec<Words> {
        let call = |head: &str| {
            vec![[parse(&format!("{head} 1 {OWN}")).remove(0), request.clone()].concat()]
        };
        match self {
            Way::Alone => vec![request],
            Way::Transaction => [parse("MULTI"), vec![request], parse("EXEC")].concat(),
            Way::Script => call("EVAL return(redis.pcall(unpack(ARGV)))"),
            Way::Function => call("FCALL call"),
        }
    }
}

/// The rows that the store executes. A session command cannot change a key, and its keys are checked below.
pub(super) fn data_rows(
    table: &CommandTable,
) -> impl Iterator<Item = &'static CommandSpec> + use<> {
    rows_of(table).filter(|it| !matches!(it.handler, Handler::Session) && it.refusal.is_none())
}

/// Returns a line for each row that reaches the refused data.
fn breaches<S: Subject>(
    new_subject: impl Fn() -> S,
    (table, rows): (
        &'static CommandTable,
        impl Iterator<Item = &'static CommandSpec>,
    ),
    refusal: Refusal,
    way: Way,
) -> Vec<String> {
    // A user who may read or write the key learns that it exists.
    let twin_count = if refusal.may_read || refusal.may_write {
        1
    } else {
        2
    };
    let mut twins = Vec::from_iter((0..twin_count).map(|_| new_subject()));
    for twin in &mut twins {
        twin.grant(refusal.rules);
        twin.run(
            Who::Admin,
            &[["FUNCTION", "LOAD", CALLER].map(Vec::from).into()],
        );
    }
    let is_script = matches!(way, Way::Script | Way::Function);
    let rows = rows.filter(|it| !(is_script && it.flags.contains(CommandFlags::NOSCRIPT)));
    let mut rows = Vec::from_iter(rows.filter(|it| !refusal.is_passed_by(it)));
    // A relayed script with DBSIZE borrows each twin's own keys, so their clocks and logs differ afterwards.
    rows.sort_by_key(|it| it.shard_rule == Rule::KeyCount);
    let mut found = Vec::new();
    for spec in rows {
        let probes = probes(table, spec, refusal.word);
        let probes = Vec::from_iter(probes.into_iter().flat_map(|it| way.wrap(it)));
        let outcomes = twins.iter_mut().zip([refusal.key, "{t}decoy*"]);
        let outcomes = outcomes.map(|(twin, key)| try_row(twin, spec, &refusal, key, &probes));
        let (seen, changes): (Vec<_>, Vec<_>) = outcomes.unzip();
        if !refusal.may_write && changes.contains(&true) {
            found.push(format!("{} changes it", spec.full_name()));
        }
        let shows_canary = seen[0].iter().any(|it| it.contains(CANARY));
        if !refusal.may_read && (shows_canary || seen.first() != seen.last()) {
            found.push(format!("{} shows it", spec.full_name()));
        }
    }
    found
}

/// Returns a row's requests with `word` in each place. The places of keys come first, and the unchanged requests
/// last, because they may use up the row's data.
fn probes(table: &'static CommandTable, spec: &CommandSpec, word: &str) -> Vec<Words> {
    let mut probes = Vec::new();
    for request in generate(table, spec) {
        for place in request.variables {
            let mut words = request.words.clone();
            let replaced = std::mem::replace(&mut words[place], word.into());
            probes.push((u8::from(!replaced.starts_with(b"{t}")), words));
        }
        probes.push((2, request.words));
    }
    probes.sort();
    probes.dedup();
    probes.into_iter().map(|(_, words)| words).collect()
}

/// Stores the refused data under `key`, and runs the probes. Returns all that the user can see afterwards, and
/// true if the refused key has changed.
fn try_row(
    twin: &mut impl Subject,
    spec: &CommandSpec,
    refusal: &Refusal,
    key: &str,
    probes: &[Words],
) -> (Vec<String>, bool) {
    let inspect = |key: &str| parse(&format!("DUMP {key};PEXPIRETIME {key}"));
    let in_database = |requests: Vec<Words>| match refusal.database {
        0 => requests,
        other => [
            parse(&format!("SELECT {other}")),
            requests,
            parse("SELECT 0"),
        ]
        .concat(),
    };
    let mut fill = create(spec.group, key, CANARY);
    if spec.group == Group::Generic {
        fill.extend(parse(&format!(
            "SET {}1 {CANARY}",
            key.trim_end_matches('*')
        )));
    }
    // The last of these changes reaches a feed that the user has created.
    let (clear, look) = (
        parse(&format!("DEL {key}")),
        in_database(inspect(refusal.key)),
    );
    let before = twin.run(
        Who::Admin,
        &[reset(spec), in_database(fill), look.clone()].concat(),
    );
    let replies = twin.run(Who::App, probes);
    let own = [inspect(OWN), inspect(NEW)].concat();
    let after = twin.run(
        Who::Admin,
        &[look.clone(), in_database(clear), own.clone()].concat(),
    );
    let seen = replies.iter().chain(&after[after.len() - own.len()..]);
    let has_changed = before[before.len() - look.len()..] != after[..look.len()];
    (seen.map(show).collect(), has_changed)
}

#[track_caller]
fn assert_holds(node: fn() -> Node, refusal: Refusal, way: Way) {
    let found = breaches(node, (&COMMANDS, data_rows(&COMMANDS)), refusal, way);
    assert!(found.is_empty(), "{found:#?}");
}

/// Declares tests as `name: node, refusal, way`.
macro_rules! checks {
    ($($name:ident: $node:ident, $refusal:expr, $way:ident;)*) => {$(
        #[test]
        fn $name() {
            assert_holds(Node::$node, $refusal, Way::$way);
        }
    )*};
}

checks! {
    no_command_reaches_a_refused_key: unsharded, KEY, Alone;
    no_transaction_reaches_a_refused_key: unsharded, KEY, Transaction;
    no_script_reaches_a_refused_key: unsharded, KEY, Script;
    no_function_reaches_a_refused_key: unsharded, KEY, Function;
    no_relayed_command_reaches_a_refused_key: relaying, KEY, Alone;
    no_relayed_script_reaches_a_refused_key: relaying, KEY, Script;
    no_command_reaches_a_refused_database: unsharded, DATABASE, Alone;
    no_script_reaches_a_refused_database: unsharded, DATABASE, Script;
    no_command_reaches_an_unlisted_database: unsharded, UNLISTED_DATABASE, Alone;
    no_script_reaches_an_unlisted_database: unsharded, UNLISTED_DATABASE, Script;
    no_command_changes_a_key_that_may_only_be_read: unsharded, Refusal {
        rules: "+@all &* ~[^{]* ~{t}own* ~{t}new %R~{t}secret*",
        may_read: true,
        ..KEY
    }, Alone;
    no_command_shows_a_key_that_may_only_be_written: unsharded, Refusal {
        rules: "+@all &* ~[^{]* ~{t}own* ~{t}new %W~{t}secret*",
        may_write: true,
        ..KEY
    }, Alone;
}

#[test]
fn the_check_finds_rows_that_touch_an_undeclared_key_or_database() {
    /// Copies a row, but declares only the key in its first argument.
    const fn careless(id: u16, name: &'static str, original: &str) -> CommandSpec {
        let original = data_row("", original);
        CommandSpec {
            handler: original.handler,
            group: original.group,
            arguments: original.arguments,
            key_specs: data_row("", "getdel").key_specs,
            ..command(id, name, original.arity)
        }
    }
    static PLANTED: [CommandSpec; 3] = [
        careless(1_897, "overlap", "lcs").flags(&[flag::READONLY]),
        careless(1_898, "push", "rpoplpush").flags(&[flag::WRITE]),
        careless(1_899, "shift", "move").flags(&[flag::WRITE]),
    ];
    static TABLE: CommandTable = COMMANDS.extended(&[&PLANTED]);
    let find = |refusal, way, rows: &'static [CommandSpec]| {
        breaches(|| Bare::new(&TABLE), (&TABLE, rows.iter()), refusal, way)
    };
    for way in [Way::Alone, Way::Script] {
        let found = find(KEY, way, &PLANTED[..2]);
        assert_eq!(found, ["overlap shows it", "push changes it"]);
    }
    let found = find(DATABASE, Way::Alone, &PLANTED[2..]);
    assert_eq!(found, ["shift changes it", "shift shows it"]);
}

#[test]
fn session_commands_are_refused_the_keys_of_their_syntax() {
    let mut node = Node::unsharded();
    node.grant(KEY.rules);
    let rows = rows_of(&COMMANDS).filter(|it| matches!(it.handler, Handler::Session));
    let rows = rows.filter(|it| it.refusal.is_none() && !it.flags.contains(CommandFlags::ADMIN));
    let mut checked = Vec::new();
    // CLUSTER KEYSLOT only hashes the name.
    for spec in rows.filter(|it| it.arguments.contains("key") && it.name != "keyslot") {
        for mut request in generate(&COMMANDS, spec) {
            let Some(key) = request.words.iter_mut().rfind(|it| it.starts_with(b"{t}")) else {
                continue;
            };
            *key = KEY.word.into();
            let reply = show(&node.run(Who::App, &[request.words])[0]);
            assert!(reply.starts_with("-NOPERM"), "{}: {reply}", spec.name);
            checked.push(spec.name);
        }
    }
    assert!(checked.contains(&"migrate") && checked.contains(&"watch"));
}

#[test]
fn the_relay_needs_only_the_right_to_the_clients_command() {
    let mut node = Node::relaying();
    let rows = data_rows(&COMMANDS).filter(|it| !it.flags.contains(CommandFlags::ADMIN));
    // The relay passes the other rows on as they are.
    for spec in rows.filter(|it| it.shard_rule != Rule::Keys && it.name != "feed") {
        // The scripts call DUMP.
        node.grant(&format!("~* &* +dump +{}", spec.full_name()));
        node.run(Who::Admin, &reset(spec));
        let requests = Vec::from_iter(generate(&COMMANDS, spec).into_iter().map(|it| it.words));
        let replies = node.run(Who::App, &requests);
        let mut errors = replies.iter().filter_map(Value::as_error);
        let refusal = errors.find(|it| String::from_utf8_lossy(it).contains("permissions"));
        assert_eq!(refusal.map(String::from_utf8_lossy), None, "{}", spec.name);
    }
}
