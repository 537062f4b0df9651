//! Puts the lines of one node's MONITOR together into commands, transactions and scripts.
//!
//! A transaction appears as a whole, from MULTI to EXEC. The calls of a script follow its own line
//! at once. The verdicts come from [`kv::routing`], which a sharded node also asks.

use std::collections::HashMap;

use kv::routing::{self, Need, Refusal};
use kv::{CommandSpec, ShardRule};
use replica::COMMANDS;

use super::example::{self, Excerpt};
use super::report::{Finding, Report, Verdict};

/// The most connections that a judge remembers. MONITOR does not show when one ends.
const CLIENTS_MAX: usize = 50_000;

/// The state of one node's clients, each by its address.
#[derive(Default)]
pub(super) struct Judge {
    names: HashMap<String, String>,
    transactions: HashMap<String, Transaction>,
    /// The script of the last line, unless it was refused already.
    script: Option<Script>,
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
    is_refused: bool,
}

struct Script {
    client: String,
    database: u8,
    subject: String,
    call: Excerpt,
    need: Need,
}

/// A line of MONITOR.
struct Line<'a> {
    /// The client's address, or `lua`.
    caller: &'a str,
    database: u8,
    spec: &'static CommandSpec,
    args: &'a [&'a [u8]],
}

impl Judge {
    /// `clients` is the reply to CLIENT LIST.
    pub(super) fn new(clients: &[u8]) -> Judge {
        let mut judge = Judge::default();
        for line in String::from_utf8_lossy(clients).lines() {
            let field = |name| line.split(' ').find_map(|it| it.strip_prefix(name));
            let mut names = [field("name="), field("lib-name=")].into_iter().flatten();
            let name = names.find(|name| !name.is_empty());
            if let Some((address, name)) = field("addr=").zip(name) {
                judge.name(address, name.as_bytes());
            }
        }
        judge
    }

    /// Takes a line such as `1.000000 [0 127.0.0.1:5000] "get" "key"`. Other lines are ignored.
    pub(super) fn take(&mut self, line: &[u8], report: &mut Report) {
        let Some((database, caller, words)) = parse(line) else {
            return;
        };
        let args: Vec<&[u8]> = words.iter().map(Vec::as_slice).collect();
        let spec = COMMANDS.lookup_request(&args);
        let Some(spec) = spec.filter(|spec| spec.accepts_argument_count(args.len())) else {
            return;
        };
        let line = Line {
            caller,
            database,
            spec,
            args: &args,
        };
        if caller == "lua" {
            return self.take_call(&line, report);
        }
        self.script = None;
        self.take_name(&line);
        let has_begun = self.transactions.get(caller).is_some_and(|it| it.has_begun);
        match (spec.container, spec.name) {
            ("", "multi") => {
                let transaction = self.transaction(caller);
                (transaction.has_begun, transaction.database) = (true, database);
            }
            ("", "exec" | "discard" | "reset") => drop(self.transactions.remove(caller)),
            ("", "unwatch") if !has_begun => drop(self.transactions.remove(caller)),
            ("", "watch") => self.take_step(&line, report),
            _ if has_begun => self.take_step(&line, report),
            _ => self.take_command(&line, report),
        }
    }

    /// Judges a command outside of a transaction.
    fn take_command(&mut self, line: &Line<'_>, report: &mut Report) {
        let need = routing::need(line.spec, line.database, line.args);
        if need != Ok(Need::Nothing) {
            report.count_command(line.database);
        }
        let rule = line.spec.shard_rule();
        let is_split = matches!(rule, ShardRule::SplitSum | ShardRule::SplitValues);
        let verdict = match need {
            Ok(Need::Keyspace | Need::Flush) => return,
            Ok(need) => return self.begin_script(line, need),
            Err(Refusal::CrossSlot) if is_split => Verdict::Split,
            Err(refusal) => Verdict::Refused(refusal),
        };
        let step = Excerpt::new(line.spec, line.args);
        let subject = example::script_name(line.spec, line.args);
        let finding = Finding {
            verdict,
            client: self.label(line.caller),
            database: line.database,
            subject: subject.unwrap_or_else(|| step.name().to_owned()),
        };
        report.add(finding, || step.to_string());
    }

    /// Judges a WATCH, or a command between MULTI and EXEC. A transaction counts once.
    fn take_step(&mut self, line: &Line<'_>, report: &mut Report) {
        let (spec, args, transaction) = (line.spec, line.args, self.transaction(line.caller));
        let before = std::mem::replace(&mut transaction.database, line.database);
        let database = match spec.shard_rule() {
            ShardRule::Select => before,
            _ => line.database,
        };
        let own = routing::need(spec, database, args);
        if own != Ok(Need::Nothing) {
            report.count_command(database);
        }
        if transaction.is_refused {
            return;
        }
        let mut keys = args.iter().skip(1);
        let need = match spec.shard_rule() {
            ShardRule::Watch => {
                keys.try_fold(transaction.need, |it, key| it.with_key(database, key))
            }
            _ => transaction.need.with(spec, database, args),
        };
        let needs_all_shards = spec.shard_rule().needs_all_shards();
        let verdict = match need {
            _ if needs_all_shards => Verdict::AllShards,
            Err(refusal) => Verdict::Refused(refusal),
            Ok(need) => {
                if need != transaction.need {
                    (transaction.need, transaction.anchor) = (need, Some(Excerpt::new(spec, args)));
                }
                return self.begin_script(line, own.unwrap_or_default());
            }
        };
        transaction.is_refused = true;
        let anchor = transaction.anchor.take();
        let anchor = anchor.filter(|_| own.is_ok() && !needs_all_shards);
        let steps = Vec::from_iter(anchor.into_iter().chain([Excerpt::new(spec, args)]));
        let names = Vec::from_iter(steps.iter().map(Excerpt::name));
        let finding = Finding {
            verdict,
            client: self.label(line.caller),
            database,
            subject: format!("transaction with {}", names.join(" and ")),
        };
        let texts = steps.iter().map(Excerpt::to_string);
        report.add(finding, || Vec::from_iter(texts).join("; "));
    }

    fn begin_script(&mut self, line: &Line<'_>, need: Need) {
        self.script = example::script_name(line.spec, line.args).map(|subject| Script {
            client: self.label(line.caller),
            database: line.database,
            subject,
            call: Excerpt::new(line.spec, line.args),
            need,
        });
    }

    /// Judges a command that a script has called. A run of a script counts once.
    fn take_call(&mut self, line: &Line<'_>, report: &mut Report) {
        let check = |script: &Script| script.need.check_call(line.spec, line.database, line.args);
        if let Some(Err(refusal)) = self.script.as_ref().map(check)
            && let Some(script) = self.script.take()
        {
            if script.need == Need::Nothing {
                report.count_command(script.database);
            }
            let finding = Finding {
                verdict: Verdict::Refused(refusal),
                client: script.client,
                database: script.database,
                subject: script.subject,
            };
            let inner = Excerpt::new(line.spec, line.args);
            report.add(finding, || format!("{}, which calls {inner}", script.call));
        }
    }

    /// Notes the name that a client gives itself, or else that of its library.
    fn take_name(&mut self, line: &Line<'_>) {
        let is = |word: &[u8], name: &str| word.eq_ignore_ascii_case(name.as_bytes());
        match (line.spec.container, line.spec.name, line.args) {
            ("client", "setname", [_, _, name]) => self.name(line.caller, name),
            ("", "hello", [.., word, name]) if is(word, "setname") => self.name(line.caller, name),
            ("client", "setinfo", [_, _, word, name])
                if is(word, "lib-name") && !self.names.contains_key(line.caller) =>
            {
                self.name(line.caller, name);
            }
            _ => {}
        }
    }

    fn name(&mut self, address: &str, name: &[u8]) {
        if self.names.len() >= CLIENTS_MAX {
            self.names.clear();
        }
        self.names.insert(address.to_owned(), example::masked(name));
    }

    fn transaction(&mut self, address: &str) -> &mut Transaction {
        if self.transactions.len() >= CLIENTS_MAX && !self.transactions.contains_key(address) {
            self.transactions.clear();
        }
        self.transactions.entry(address.to_owned()).or_default()
    }

    /// Names a client by its host and its name. Its port changes with each connection.
    fn label(&self, address: &str) -> String {
        let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
        match self.names.get(address).filter(|name| !name.is_empty()) {
            Some(name) => format!("{host} ({name})"),
            None => host.to_owned(),
        }
    }
}

/// Reports the Redis replicas in a node's `INFO replication`, because MONITOR does not show them.
pub(super) fn take_replicas(info: &[u8], report: &mut Report) {
    let info = String::from_utf8_lossy(info);
    // The lines of the cluster's own members lack this field.
    let replicas = info.lines().filter(|line| line.contains(",pending="));
    for (host, _) in replicas.filter_map(|line| line.split_once(":ip=")?.1.split_once(',')) {
        let finding = Finding {
            verdict: Verdict::Replica,
            client: host.to_owned(),
            database: 0,
            subject: "PSYNC".to_owned(),
        };
        report.add(finding, || "PSYNC".to_owned());
    }
}

/// Returns the database, the caller and the words of a line.
fn parse(line: &[u8]) -> Option<(u8, &str, Vec<Vec<u8>>)> {
    let end = line.windows(3).position(|it| it == b"] \"")?;
    let (_, source) = str::from_utf8(&line[..end]).ok()?.split_once(" [")?;
    let (database, caller) = source.split_once(' ')?;
    let words = resp::split_args(&line[end + 2..]).ok()?;
    Some((database.parse().ok()?, caller, words))
}
