//! Puts the lines of one node's MONITOR together into commands, transactions and scripts.
//!
//! A transaction appears as a whole, from MULTI to EXEC. The calls of a script follow its own line
//! at once. The verdicts come from [`kv::routing`], which a sharded node also asks. Each operation counts once, at
//! its end and with its worst verdict.

use std::collections::HashMap;

use gateway::COMMANDS;
use kv::routing::{self, Need, Reach, Refusal};
use kv::{CommandSpec, Handler, ShardRule, command_keys};

use super::burst::Burst;
use super::example::{self, Excerpt};
use super::report::{Case, Report, Sender};
use super::verdict::{Crossing, Verdict};
use crate::client::Info;

/// The most connections that a judge remembers. MONITOR does not show when one ends.
const CLIENTS_MAX: usize = 50_000;

/// The state of one node's clients, each by its address.
#[derive(Default)]
pub(super) struct Judge {
    names: HashMap<String, Names>,
    transactions: HashMap<String, Transaction>,
    /// The script of the last line.
    script: Option<Script>,
    /// The setting `split-commands`.
    splitting: Vec<u8>,
    /// `None` with `pipeline-order slots`.
    burst: Option<Burst>,
}

/// The masked names of a connection. Unknown ones are empty.
#[derive(Clone, Default)]
struct Names {
    own: String,
    library: String,
    user: String,
}

/// The watched keys and the commands of a client, up to its EXEC.
#[derive(Default)]
struct Transaction {
    need: Need,
    /// The step that chose the slot or the database.
    anchor: Option<Excerpt>,
    /// The database after the last step. MONITOR shows a SELECT with its new database.
    database: u8,
    has_begun: bool,
    /// True if `split-commands` would not split it.
    is_indivisible: bool,
    has_write: bool,
    /// Its commands with keys.
    command_count: u64,
    /// All its commands, and its requests of WATCH.
    step_count: u64,
    /// True if one of them is a flush or a count. Without other steps, it runs as that command alone.
    has_cover: bool,
    /// The refusal that its subscription gets if it has keys too.
    subscription: Option<Case>,
    worst: Option<Case>,
}

struct Script {
    caller: String,
    database: u8,
    subject: String,
    call: Excerpt,
    need: Need,
    /// True once it counts as a command with keys.
    is_counted: bool,
    worst: Option<Case>,
}

/// A line of MONITOR.
struct Line<'a> {
    /// The bytes before the command.
    head: &'a [u8],
    /// The client's address, or `lua`.
    caller: &'a str,
    database: u8,
    spec: &'static CommandSpec,
    args: &'a [&'a [u8]],
}

impl Judge {
    /// `clients` is the reply to CLIENT LIST. The others are the values of `split-commands` and `pipeline-order`.
    pub(super) fn new(clients: &[u8], splitting: &[u8], order: &[u8]) -> Judge {
        let mut judge = Judge {
            splitting: splitting.to_vec(),
            burst: (order != b"slots").then(Burst::default),
            ..Judge::default()
        };
        for line in String::from_utf8_lossy(clients).lines() {
            let field = |name| line.split(' ').find_map(|it| it.strip_prefix(name));
            let [own, library, user] = ["name=", "lib-name=", "user="]
                .map(|name| example::masked(field(name).unwrap_or_default().as_bytes()));
            if let Some(address) = field("addr=") {
                *judge.names_of(address) = Names { own, library, user };
            }
        }
        judge
    }

    /// Takes a line such as `1.000000 [0 127.0.0.1:5000] "get" "key"`. Other lines are ignored.
    pub(super) fn take(&mut self, line: &[u8], report: &mut Report) {
        let Some((head, database, caller, words)) = parse(line) else {
            return;
        };
        let args: Vec<&[u8]> = words.iter().map(Vec::as_slice).collect();
        let spec = COMMANDS.lookup_request(&args);
        let Some(spec) = spec.filter(|spec| spec.accepts_argument_count(args.len())) else {
            return;
        };
        let line = Line {
            head,
            caller,
            database,
            spec,
            args: &args,
        };
        if caller == "lua" {
            return self.take_call(&line, report);
        }
        self.end_script(report);
        self.take_name(&line);
        if self.transactions.len() >= CLIENTS_MAX {
            self.finish(report);
        }
        let has_begun = self.transactions.get(caller).is_some_and(|it| it.has_begun);
        match (spec.container, spec.name) {
            ("", "multi") => {
                let transaction = self.transactions.entry(caller.to_owned()).or_default();
                (transaction.has_begun, transaction.database) = (true, database);
            }
            ("", "exec" | "discard" | "reset") => self.end_transaction(caller, report),
            ("", "unwatch") if !has_begun => self.end_transaction(caller, report),
            ("", "watch") => self.take_step(&line, report),
            _ if has_begun => self.take_step(&line, report),
            _ => self.take_command(&line, report),
        }
    }

    /// Reports the operations whose end MONITOR has not shown.
    pub(super) fn finish(&mut self, report: &mut Report) {
        self.end_script(report);
        for caller in Vec::from_iter(self.transactions.keys().cloned()) {
            self.end_transaction(&caller, report);
        }
    }

    /// Judges a command outside of a transaction.
    fn take_command(&mut self, line: &Line<'_>, report: &mut Report) {
        let need = routing::need(line.spec, line.database, line.args);
        if need != Ok(Need::Nothing) {
            report.count_command(line.database);
        }
        self.script = Script::of(line, need);
        let refusal = match need {
            Ok(need) => return self.take_pipelined(line, need, report),
            Err(refusal) => refusal,
        };
        let is_divisible = match line.spec.shard_rule {
            ShardRule::SplitSum | ShardRule::SplitValues => true,
            ShardRule::StreamRead => !line.args.iter().any(|it| it.eq_ignore_ascii_case(b"block")),
            _ => false,
        };
        let verdict = match refusal {
            Refusal::CrossSlot if is_divisible => self.judge_divisible(line.spec.is_write(), false),
            _ => line.verdict(line.database, refusal),
        };
        let case = Case::of(
            verdict,
            line.database,
            &[&Excerpt::new(line.spec, line.args)],
        );
        match &mut self.script {
            Some(script) => script.note(case),
            None => report.add(self.sender(line.caller), case, 1),
        }
    }

    /// Reports a command that makes its pipeline long enough to borrow.
    fn take_pipelined(&mut self, line: &Line<'_>, need: Need, report: &mut Report) {
        if (self.burst.as_mut()).is_some_and(|it| it.take(line.head, line.spec, need)) {
            let excerpt = Excerpt::new(line.spec, line.args);
            let mut case = Case::of(Verdict::Ordered, line.database, &[&excerpt]);
            case.subject.insert_str(0, "pipeline with ");
            report.add(self.sender(line.caller), case, 0);
        }
    }

    /// Judges a WATCH, or a command between MULTI and EXEC.
    fn take_step(&mut self, line: &Line<'_>, report: &mut Report) {
        let (spec, args, rule) = (line.spec, line.args, line.spec.shard_rule);
        let transaction = self.transactions.entry(line.caller.to_owned()).or_default();
        let before = std::mem::replace(&mut transaction.database, line.database);
        let database = if rule == ShardRule::Select {
            before
        } else {
            line.database
        };
        transaction.step_count += 1;
        transaction.has_cover |= matches!(
            rule,
            ShardRule::FlushDatabase
                | ShardRule::FlushAll
                | ShardRule::FlushScripts
                | ShardRule::KeyCount
                | ShardRule::RandomKey
        );
        if matches!(spec.name, "subscribe" | "psubscribe" | "ssubscribe") {
            let mut case = Case::of(Verdict::Subscribes, database, &[&Excerpt::new(spec, args)]);
            case.subject.insert_str(0, "transaction with ");
            transaction.subscription = Some(case);
            return;
        }
        let own = routing::need(spec, database, args);
        if own != Ok(Need::Nothing) {
            report.count_command(database);
            transaction.command_count += 1;
        }
        self.script = Script::of(line, own);
        transaction.is_indivisible |= self.script.is_some() || !line.is_item();
        transaction.has_write |= spec.is_write();
        let mut keys = args.iter().skip(1);
        let need = match rule {
            ShardRule::Watch => {
                keys.try_fold(transaction.need, |it, key| it.with_key(database, key))
            }
            _ => transaction.need.with(spec, database, args),
        };
        let verdict = match need {
            _ if rule.needs_all_shards() => Verdict::AllShards,
            Err(refusal) => line.verdict(database, refusal),
            Ok(need) if need == transaction.need => return,
            Ok(need) => {
                (transaction.need, transaction.anchor) = (need, Some(Excerpt::new(spec, args)));
                return;
            }
        };
        transaction.is_indivisible |= verdict != Verdict::Crossing(Crossing::Slots);
        let is_alone =
            own.is_err() || rule.needs_all_shards() || need == Err(Refusal::WholeKeyspace);
        let (anchor, step) = (transaction.anchor.as_ref(), Excerpt::new(spec, args));
        let steps = Vec::from_iter(anchor.filter(|_| !is_alone).into_iter().chain([&step]));
        let mut case = Case::of(verdict, database, &steps);
        case.subject.insert_str(0, "transaction with ");
        keep_worse(&mut transaction.worst, case);
    }

    /// Judges a command that a script has called.
    fn take_call(&mut self, line: &Line<'_>, report: &mut Report) {
        let Some(script) = &mut self.script else {
            return;
        };
        let Err(refusal) = script.need.check_call(line.spec, line.database, line.args) else {
            return;
        };
        if !std::mem::replace(&mut script.is_counted, true) {
            report.count_command(script.database);
            let transaction = self.transactions.get_mut(&script.caller);
            transaction
                .filter(|it| it.has_begun)
                .into_iter()
                .for_each(|it| it.command_count += 1);
        }
        let verdict = line.verdict(line.database, refusal);
        // A script may make many calls, and one example is enough.
        if script.worst.as_ref().is_none_or(|it| verdict < it.verdict) {
            let inner = Excerpt::new(line.spec, line.args);
            script.note(Case {
                example: format!("{}, which calls {inner}", script.call),
                ..Case::of(verdict, script.database, &[&script.call, &inner])
            });
        }
    }

    fn end_script(&mut self, report: &mut Report) {
        let script = self.script.take();
        let Some((caller, case)) = script.and_then(|it| Some((it.caller, it.worst?))) else {
            return;
        };
        match self.transactions.get_mut(&caller).filter(|it| it.has_begun) {
            Some(transaction) => keep_worse(&mut transaction.worst, case),
            None => report.add(self.sender(&caller), case, 1),
        }
    }

    fn end_transaction(&mut self, caller: &str, report: &mut Report) {
        let transaction = self.transactions.remove(caller);
        let Some(mut transaction) = transaction.filter(|it| !(it.has_cover && it.step_count == 1))
        else {
            return;
        };
        if let Some(case) = transaction
            .subscription
            .filter(|_| transaction.command_count > 0)
        {
            keep_worse(&mut transaction.worst, case);
        }
        if let Some(mut case) = transaction.worst {
            if case.verdict == Verdict::Crossing(Crossing::Slots) && !transaction.is_indivisible {
                case.verdict = self.judge_divisible(transaction.has_write, true);
            }
            report.add(self.sender(caller), case, transaction.command_count);
        }
    }

    /// Notes the names that a client gives itself and its library. MONITOR hides the user of a login.
    fn take_name(&mut self, line: &Line<'_>) {
        let is = |word: &[u8], name: &str| word.eq_ignore_ascii_case(name.as_bytes());
        match (line.spec.container, line.spec.name, line.args) {
            ("client", "setname", [_, _, name]) => {
                self.names_of(line.caller).own = example::masked(name)
            }
            ("client", "setinfo", [_, _, word, name]) if is(word, "lib-name") => {
                self.names_of(line.caller).library = example::masked(name);
            }
            ("", "auth" | "reset", _) => self.names_of(line.caller).user.clear(),
            ("", "hello", args) => {
                let names = self.names_of(line.caller);
                if args.iter().any(|word| is(word, "auth")) {
                    names.user.clear();
                }
                if let [.., word, name] = args
                    && is(word, "setname")
                {
                    names.own = example::masked(name);
                }
            }
            _ => {}
        }
    }

    fn names_of(&mut self, address: &str) -> &mut Names {
        if self.names.len() >= CLIENTS_MAX {
            self.names.clear();
        }
        self.names.entry(address.to_owned()).or_default()
    }

    /// Judges an operation over several slots that treats each key separately.
    fn judge_divisible(&self, is_write: bool, in_multi: bool) -> Verdict {
        let splits = self.splitting == b"yes" || (self.splitting == b"outside-multi" && !in_multi);
        match is_write {
            _ if splits => Verdict::Split,
            true => Verdict::Crossing(Crossing::Divisible),
            false => Verdict::Gathered,
        }
    }

    /// Names a client by its host and its names. Its port changes with each connection.
    fn sender(&self, address: &str) -> Sender {
        let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
        let Names { own, library, user } = self.names.get(address).cloned().unwrap_or_default();
        let [own, library, user] =
            [own, library, user].map(|it| Some(it).filter(|it| !it.is_empty()));
        let client = match own.as_ref().or(library.as_ref()) {
            Some(name) => format!("{host} ({name})"),
            None => host.to_owned(),
        };
        Sender {
            client,
            library,
            user,
        }
    }
}

impl Script {
    /// Returns `None` unless the line runs a script. `need` is that of its request.
    fn of(line: &Line<'_>, need: Result<Need, Refusal>) -> Option<Script> {
        Some(Script {
            subject: example::script_name(line.spec, line.args)?,
            caller: line.caller.to_owned(),
            database: line.database,
            call: Excerpt::new(line.spec, line.args),
            need: need.unwrap_or_default(),
            is_counted: need != Ok(Need::Nothing),
            worst: None,
        })
    }

    fn note(&mut self, case: Case) {
        let subject = self.subject.clone();
        keep_worse(&mut self.worst, Case { subject, ..case });
    }
}

impl Line<'_> {
    /// Returns true if a transaction of such commands can run in parts, each with some of its keys.
    fn is_item(&self) -> bool {
        let key_count = || command_keys(self.spec, self.args).map_or(0, |it| it.len());
        match self.spec.shard_rule {
            ShardRule::Watch | ShardRule::Sort => false,
            _ => matches!(self.spec.handler, Handler::Session) || key_count() == 1,
        }
    }

    /// Judges a command that leaves the slot of its operation. Loans serve most of them.
    fn verdict(&self, database: u8, refusal: Refusal) -> Verdict {
        if self.spec.shard_rule == ShardRule::Migrate {
            return Verdict::Split;
        }
        match (
            Reach::default().add(self.spec, database, self.args),
            refusal,
        ) {
            (Err(Refusal::TwoDatabases), _) => Verdict::SwapsDatabaseZero,
            (Err(refusal), _) => Verdict::Refused(refusal),
            (_, Refusal::CrossSlot) => Verdict::Crossing(Crossing::Slots),
            (_, Refusal::UndeclaredKey) => Verdict::Crossing(Crossing::UndeclaredKey),
            (_, Refusal::SortPattern) => Verdict::Crossing(Crossing::SortPattern),
            (_, Refusal::TwoDatabases) => Verdict::Crossing(Crossing::TwoDatabases),
            (_, Refusal::WholeKeyspace) => Verdict::Crossing(Crossing::KeyPattern),
            (_, Refusal::Following) => Verdict::Refused(refusal),
        }
    }
}

fn keep_worse(worst: &mut Option<Case>, case: Case) {
    if worst.as_ref().is_none_or(|it| case.verdict < it.verdict) {
        *worst = Some(case);
    }
}

/// Reports the Redis replicas in a node's `INFO replication`, because MONITOR does not show them.
pub(super) fn take_replicas(info: &Info, report: &mut Report) {
    // The lines of the cluster's own members lack this field.
    let replicas = info.fields().filter(|(_, it)| it.contains(",pending="));
    for (host, _) in replicas.filter_map(|(_, it)| it.strip_prefix("ip=")?.split_once(',')) {
        let sender = Sender {
            client: host.to_owned(),
            library: None,
            user: None,
        };
        let case = Case {
            verdict: Verdict::Replica,
            database: 0,
            subject: "PSYNC".to_owned(),
            example: "PSYNC".to_owned(),
            prefixes: Vec::new(),
        };
        report.add(sender, case, 0);
    }
}

/// The head, the database, the caller and the words of a line.
type Parsed<'a> = (&'a [u8], u8, &'a str, Vec<Vec<u8>>);

fn parse(line: &[u8]) -> Option<Parsed<'_>> {
    let end = line.windows(3).position(|it| it == b"] \"")?;
    let (_, source) = str::from_utf8(&line[..end]).ok()?.split_once(" [")?;
    let (database, caller) = source.split_once(' ')?;
    let words = resp::split_args(&line[end + 2..]).ok()?;
    Some((&line[..end], database.parse().ok()?, caller, words))
}
