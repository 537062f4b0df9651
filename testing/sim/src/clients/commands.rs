//! Generates the commands of an operation.

mod limits;
mod queues;
mod types;

use std::io::Write as _;

use kv::CommandFlags;

use crate::clients::connection::{Expect, Requests};
use crate::clients::dice::Dice;
use crate::clients::optimistic::Optimistic;
use crate::clients::script;
use crate::clients::workload::{DatabaseKey, FAMILIES, Family, Workload};

pub(crate) use self::limits::Limits;

/// How long a client thinks between the two halves of a transaction.
const PAUSE_US_MAX: u64 = 400_000;
/// The turns of a script's loop. Each is a step, and some scripts are stopped by the limit of steps, when one is set.
const SCRIPT_TURNS_MAX: u64 = 5_000;
/// A script that gives a key a temporary value, which no client may see. Another key, unused by
/// operations, shows whether all replicas did the same.
const SCRIPT: &[u8] = b"
    local value = redis.call('get', KEYS[1])
    redis.call('set', KEYS[1], 'half')
    for i = 1, tonumber(ARGV[1]) do end
    if value then redis.call('set', KEYS[1], value) else redis.call('del', KEYS[1]) end
    redis.call('set', 'turns', ARGV[1])
    return 1";
/// The maximum size of a large value.
const BIG_BYTES_MAX: u64 = 6000;
/// The size of a string that can become cold.
const COLD_BYTES: usize = 330;

impl Workload {
    /// One operation, or the first half of one.
    pub(crate) fn operate(
        &mut self,
        dice: &mut Dice,
        tokens: &mut u64,
        requests: &mut Requests<'_>,
    ) -> Option<Optimistic> {
        let family = FAMILIES[dice.weighted(&self.weights)];
        let mut author = Author::new(self, dice, tokens, requests);
        match family {
            Family::Register => requests.command(author.register()),
            Family::Counter => requests.command(author.counter()),
            Family::Append => requests.command(author.append()),
            Family::Transaction => {
                author.pair = Some(author.dice.below(author.workload.pairs()));
                if author.dice.percent(10) {
                    requests.command(author.two_registers());
                    return None;
                }
                let mut commands = author.several(Author::register_or_counter);
                if author.dice.percent(10) {
                    commands.push(author.two_registers());
                }
                requests.transaction(commands);
            }
            Family::AppendTransaction => {
                let commands = author.several(Author::append);
                requests.transaction(commands);
            }
            Family::CompareAndSet => return author.compare_and_set(requests),
            Family::Expiry => requests.command(author.expiry()),
            Family::Publish => requests.command(author.publish()),
            Family::Session => author.session(requests),
            Family::Spoiled => author.spoiled(requests),
            Family::ExecutedError => requests.command(author.executed_error()),
            Family::Script => requests.script(&author.script()),
            Family::ScriptedTransaction => {
                author.pair = Some(author.dice.below(author.workload.pairs()));
                let commands = author.several(Author::register_or_counter);
                author.scripted(commands, requests);
            }
            Family::Typed => author.alone_or_together(20, Author::typed, requests),
            Family::ListAppend => author.alone_or_together(70, Author::list_append, requests),
            Family::Produce => author.alone_or_together(20, Author::produce, requests),
            Family::Limit => requests.script(&author.limit()),
            Family::Costly => author.costly(requests),
        }
        None
    }

    /// Makes one operation of a consumer. Some do not block, and stand behind a wait in a pipeline.
    pub(crate) fn consume(
        &mut self,
        dice: &mut Dice,
        tokens: &mut u64,
        requests: &mut Requests<'_>,
    ) {
        let mut author = Author::new(self, dice, tokens, requests);
        match author.dice.below(10) {
            0 => author.session(requests),
            1 => requests.command(author.produce()),
            _ => requests.command(author.consume()),
        }
    }
}

/// Makes up commands.
struct Author<'a> {
    workload: &'a mut Workload,
    dice: &'a mut Dice,
    tokens: &'a mut u64,
    process: u32,
    /// The selected database.
    db: u8,
    /// Only keys of this pair.
    pair: Option<u64>,
}

/// A command: its name and arguments.
pub(crate) type Command = Vec<Vec<u8>>;

impl<'a> Author<'a> {
    fn new(
        workload: &'a mut Workload,
        dice: &'a mut Dice,
        tokens: &'a mut u64,
        requests: &Requests<'_>,
    ) -> Author<'a> {
        Author {
            workload,
            dice,
            tokens,
            process: requests.process,
            db: requests.connection.db,
            pair: None,
        }
    }

    /// Sends one command, or several as a transaction or a script.
    fn alone_or_together(
        &mut self,
        together_percent: u64,
        one: fn(&mut Self) -> Command,
        requests: &mut Requests<'_>,
    ) {
        if !self.dice.percent(together_percent) {
            return requests.command(one(self));
        }
        let commands = self.several(one);
        match self.dice.percent(30) {
            true => self.scripted(commands, requests),
            false => requests.transaction(commands),
        }
    }

    /// Sends commands as a script. Some scripts loop for longer than any limit that clients set.
    fn scripted(&mut self, mut commands: Vec<Command>, requests: &mut Requests<'_>) {
        let first_with = |flag| {
            commands.iter().position(|command| {
                let spec = gateway::COMMANDS.lookup(&command[0]);
                spec.is_some_and(|spec| spec.flags.contains(flag))
            })
        };
        // Judges expect an operation in the log only if it has a write.
        let Some(write) = first_with(CommandFlags::WRITE) else {
            return requests.transaction(commands);
        };
        // A full store then refuses all of the script or nothing.
        if let Some(growing) = first_with(CommandFlags::DENYOOM) {
            commands.swap(write, growing);
        }
        let turns = match self.dice.below(10) {
            0..2 => script::LIMIT_MAX + script::FEW_TURNS_MAX,
            2 => self.dice.below(script::LIMIT_MAX),
            _ => self.dice.below(script::FEW_TURNS_MAX),
        };
        requests.scripted(commands, turns);
    }

    fn register(&mut self) -> Command {
        let key = self.key(b'r');
        if self.reads() {
            return command(&[b"GET", &key]);
        }
        match self.dice.below(16) {
            0..8 => command(&[b"SET", &key, &self.value()]),
            8..10 => command(&[b"DEL", &key]),
            10..12 => command(&[b"SETNX", &key, &self.value()]),
            12 => command(&[b"GETSET", &key, &self.value()]),
            13 => command(&[b"SET", &key, &self.value(), b"GET"]),
            _ => command(&[b"SET", &key, &self.value(), b"XX"]),
        }
    }

    /// Changes two keys with one command, which may go through the log in parts.
    fn two_registers(&mut self) -> Command {
        let (one, other) = (self.key(b'r'), self.key(b'r'));
        match self.dice.percent(70) {
            true => command(&[b"MSET", &one, &self.value(), &other, &self.value()]),
            false => command(&[b"DEL", &one, &other]),
        }
    }

    /// Each counter goes one way only. So it has no value twice, and a lost or repeated step shows.
    fn counter(&mut self) -> Command {
        let key = self.database_key(b'n');
        let name = key.name();
        if self.reads() {
            return command(&[b"GET", &name]);
        }
        let number = self.dice.between(1, 9).to_string();
        let (by_one, by_some): (&[u8], &[u8]) = match key.counts_down() {
            true => (b"DECR", b"DECRBY"),
            false => (b"INCR", b"INCRBY"),
        };
        match self.dice.below(4) {
            0..2 => command(&[by_one, &name]),
            _ => command(&[by_some, &name, number.as_bytes()]),
        }
    }

    fn register_or_counter(&mut self) -> Command {
        match self.dice.below(32) {
            0..16 => self.register(),
            16..31 => self.counter(),
            _ => self.executed_error(),
        }
    }

    fn append(&mut self) -> Command {
        let key = self.key(b'a');
        if self.reads() {
            return command(&[b"GET", &key]);
        }
        let mut token = self.token();
        token.push(b',');
        command(&[b"APPEND", &key, &token])
    }

    fn expiry(&mut self) -> Command {
        let key = self.key(b't');
        if self.reads() {
            let name: &[u8] = if self.dice.percent(50) {
                b"GET"
            } else {
                b"PTTL"
            };
            return command(&[name, &key]);
        }
        let ms_max = if self.dice.percent(70) { 2_000 } else { 30_000 };
        let ms = self.dice.between(1, ms_max).to_string();
        match self.dice.below(8) {
            0..4 => command(&[
                b"SET",
                &key,
                &self.padded_token(COLD_BYTES),
                b"PX",
                ms.as_bytes(),
            ]),
            4 => command(&[b"SET", &key, &self.token()]),
            5..7 => command(&[b"PEXPIRE", &key, ms.as_bytes()]),
            _ => command(&[b"PERSIST", &key]),
        }
    }

    fn publish(&mut self) -> Command {
        let channel = channel(self.dice.below(self.workload.channels));
        command(&[b"PUBLISH", &channel, &self.token()])
    }

    /// A command that is executed and fails, whatever the key holds.
    fn executed_error(&mut self) -> Command {
        command(&[b"INCRBY", &self.key(b'n'), b"many"])
    }

    /// A script, or another limit for them.
    fn script(&mut self) -> Command {
        if self.dice.percent(20) {
            let steps = self
                .dice
                .between(script::LIMIT_MIN, script::LIMIT_MAX)
                .to_string();
            return command(&[b"CONFIG", b"SET", b"script-steps-max", steps.as_bytes()]);
        }
        let turns = self.dice.below(SCRIPT_TURNS_MAX).to_string();
        let key = self.key(b'r');
        command(&[b"EVAL", SCRIPT, b"1", &key, turns.as_bytes()])
    }

    /// A transaction over several keys.
    fn several(&mut self, mut one: impl FnMut(&mut Self) -> Command) -> Vec<Command> {
        let count = self.dice.between(2, 4);
        (0..count).map(|_| one(self)).collect()
    }

    /// Watches keys and reads them, or does something simple with one.
    fn compare_and_set(&mut self, requests: &mut Requests<'_>) -> Option<Optimistic> {
        let key = self.key(b'w');
        match self.dice.below(16) {
            0..2 => {
                requests.command(command(&[b"GET", &key]));
                return None;
            }
            2..4 => {
                requests.command(command(&[b"SET", &key, &self.token()]));
                return None;
            }
            // A watch of the absent key must notice this.
            4..7 => {
                requests.command(command(&[b"SET", &key, &self.token()]));
                requests.command(command(&[b"DEL", &key]));
                return None;
            }
            _ => {}
        }
        let mut keys = vec![key];
        if self.dice.percent(30) {
            let other = self.key(b'w');
            if !keys.contains(&other) {
                keys.push(other);
            }
        }
        let mut watch = command(&[b"WATCH"]);
        watch.extend(keys.iter().cloned());
        requests.watch(&watch);
        for key in &keys {
            requests.operation(command(&[b"GET", key]), Expect::WatchedGet);
        }
        Some(Optimistic {
            reads: self.dice.percent(30),
            // The pause lets other clients interfere.
            pause_us: match self.dice.percent(50) {
                true => self.dice.below(PAUSE_US_MAX),
                false => 0,
            },
            keys,
            values: Vec::new(),
            failed: false,
        })
    }

    /// Sends a transaction that is discarded or refused.
    fn spoiled(&mut self, requests: &mut Requests<'_>) {
        let commands = self.several(Author::register_or_counter);
        requests.session(&[b"MULTI"], Expect::Ok);
        for command in &commands {
            requests.queue(command);
        }
        if self.dice.percent(50) {
            requests.end(b"DISCARD", Expect::Discard, commands);
        } else {
            requests.session(&[b"NOSUCH", b"command"], Expect::NoSuchCommand);
            requests.end(b"EXEC", Expect::ExecRefused, commands);
        }
    }

    fn session(&mut self, requests: &mut Requests<'_>) {
        *self.tokens += 1;
        let number = *self.tokens;
        match self.dice.below(8) {
            0..2 => requests.session(&[b"PING"], Expect::Pong),
            2..4 => {
                let name = number.to_string();
                requests.session(&[b"CLIENT", b"SETNAME", name.as_bytes()], Expect::Ok);
            }
            4 => requests.session(&[b"HELLO"], Expect::Hello),
            5 if self.workload.databases.len() > 1 => {
                let databases = self.workload.databases;
                let db = databases[self.dice.below(databases.len() as u64) as usize];
                requests.session(&[b"SELECT", db.to_string().as_bytes()], Expect::Ok);
                requests.connection.db = db;
            }
            _ => {
                let text = number.to_string();
                requests.session(&[b"ECHO", text.as_bytes()], Expect::Echo(number));
            }
        }
    }

    fn reads(&mut self) -> bool {
        self.dice.percent(self.workload.reads_percent)
    }

    fn key(&mut self, prefix: u8) -> Vec<u8> {
        self.database_key(prefix).name()
    }

    fn database_key(&mut self, prefix: u8) -> DatabaseKey {
        match self.pair {
            Some(pair) => self.workload.key_of_pair(prefix, self.db, pair, self.dice),
            None => self.workload.key(prefix, self.db, self.dice),
        }
    }

    fn value(&mut self) -> Vec<u8> {
        let mut value = self.padded_token(COLD_BYTES);
        if self.dice.percent(self.workload.big_percent) {
            let length = self.dice.below(BIG_BYTES_MAX) as usize;
            value.push(b'.');
            value.resize(value.len() + length, b'x');
        }
        value
    }

    /// Returns a token. In a run that spills, most have this size.
    fn padded_token(&mut self, bytes: usize) -> Vec<u8> {
        let mut token = self.token();
        if self.workload.spills && self.dice.percent(70) {
            token.resize(bytes, b'x');
        }
        token
    }

    fn token_text(&mut self) -> String {
        self.token().escape_ascii().to_string()
    }

    fn token(&mut self) -> Vec<u8> {
        token(self.process, self.tokens)
    }
}

impl Requests<'_> {
    /// Sends commands as a transaction, which is one operation.
    fn transaction(&mut self, commands: Vec<Command>) {
        self.session(&[b"MULTI"], Expect::Ok);
        for command in &commands {
            self.queue(command);
        }
        let expect = Expect::Exec {
            commands: commands.len(),
            watches: 0,
        };
        self.end(b"EXEC", expect, commands);
    }

    /// Writes a key, then reads keys once, each by an operation. They are sorted by database.
    pub(crate) fn read_all(&mut self, keys: Vec<DatabaseKey>) {
        if keys.is_empty() {
            return;
        }
        self.command(command(&[b"SET", b"r0", &token(self.process, &mut 0)]));
        for key in keys {
            if key.db() != self.connection.db {
                self.session(&[b"SELECT", key.db().to_string().as_bytes()], Expect::Ok);
                self.connection.db = key.db();
            }
            self.command(key.read_whole());
        }
    }
}

/// A value that no other write carries.
pub(super) fn token(process: u32, tokens: &mut u64) -> Vec<u8> {
    *tokens += 1;
    let mut token = Vec::with_capacity(12);
    // Writing into a Vec cannot fail.
    let _ = write!(token, "{process}.{tokens}");
    token
}

/// The name of a channel.
pub(super) fn channel(number: u64) -> Vec<u8> {
    format!("p{number}").into_bytes()
}

/// A command of these words.
pub(super) fn command(args: &[&[u8]]) -> Command {
    args.iter().map(|arg| arg.to_vec()).collect()
}

/// Splits a line into a command.
pub(super) fn words(line: &str) -> Command {
    line.split(' ').map(Vec::from).collect()
}
