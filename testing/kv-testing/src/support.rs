//! A test replica without a log. It applies each command as a separate entry.

use std::sync::Arc;

use kv::row::{command, flag};
use kv::{
    CommandSpec, Effects, Handler, KeyEvent, ReadEnv, ReadOutcome, Spill, Store, WriteOutcome,
};
use resp::{Encoder, Protocol};

/// The data commands, and the session commands that the scripts of these tests call.
static TABLE: kv::CommandTable = kv::DATA_COMMANDS.extended(&[&[
    command(227, "wait", 3),
    command(300, "ping", -1),
    command(301, "echo", 2),
    command(306, "select", 2),
    command(409, "config", -2).flags(&[flag::NOSCRIPT]),
    command(418, "time", 1),
    command(500, "subscribe", -2).flags(&[flag::NOSCRIPT]),
]]);

pub const SECRET: [u8; 16] = *b"0123456789abcdef";

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Published {
    pub sharded: bool,
    pub channel: Vec<u8>,
    pub message: Vec<u8>,
}

/// Records messages and key events. Reports three receivers for each message.
#[derive(Default)]
pub struct Recorder {
    pub published: Vec<Published>,
    /// Event, database and key, without the creation of keys.
    pub events: Vec<(KeyEvent, u8, String)>,
    /// The keys that were created.
    pub created: Vec<String>,
}

impl Effects for Recorder {
    fn publish(&mut self, sharded: bool, channel: &[u8], message: &[u8]) -> i64 {
        let (channel, message) = (channel.to_vec(), message.to_vec());
        self.published.push(Published {
            sharded,
            channel,
            message,
        });
        3
    }

    fn key_event(&mut self, event: KeyEvent, database: u8, key: &[u8]) {
        let key = String::from_utf8_lossy(key).into_owned();
        match event {
            KeyEvent::New => self.created.push(key),
            _ => self.events.push((event, database, key)),
        }
    }
}

/// A data set, the index and time of the entries it applies, and a client's connection.
pub struct Replica {
    pub store: Store,
    pub index: u64,
    pub time_ms: u64,
    pub wall_ms: u64,
    pub database: u8,
    pub protocol: Protocol,
    pub effects: Recorder,
    pub seed: u64,
    /// The steps of a long command in a turn.
    pub steps_per_turn: u64,
    /// The number of scripts that became killable.
    pub verdicts: u64,
    pub pause_count: u64,
    /// The keys of which a search returns a share.
    pub wanted_share: Option<Arc<kv::Extent>>,
    /// The work that the last command has left to its caller, if it was a read.
    pub sequel: Option<kv::Sequel>,
}

impl Default for Replica {
    fn default() -> Self {
        Self::new()
    }
}

impl Replica {
    pub fn new() -> Self {
        Self::with_secret(SECRET)
    }

    pub fn with_secret(secret: [u8; 16]) -> Self {
        Self::of(Store::new(), secret)
    }

    pub fn with_spill(spill: Arc<Spill>) -> Self {
        Self::of(Store::with_spill(spill), SECRET)
    }

    fn of(store: Store, secret: [u8; 16]) -> Self {
        let mut store = store.with_commands(&TABLE);
        store.bootstrap(secret);
        Replica {
            store,
            index: 0,
            time_ms: 1_000_000,
            wall_ms: 0,
            database: 0,
            protocol: Protocol::Resp2,
            effects: Recorder::default(),
            seed: 1,
            steps_per_turn: u64::MAX,
            verdicts: 0,
            pause_count: 0,
            wanted_share: None,
            sequel: None,
        }
    }

    /// Returns a replica that starts from a snapshot of this one, which must have the default secret.
    pub fn reloaded(&self) -> Self {
        self.reloaded_in_jobs(Spill::in_memory(), &[2, 1])
    }

    pub fn reloaded_with(&self, spill: Arc<Spill>) -> Self {
        self.reloaded_in_jobs(spill, &[1])
    }

    /// See [`load_in_jobs`].
    pub fn reloaded_in_jobs(&self, spill: Arc<Spill>, job_sizes: &[usize]) -> Self {
        let frozen = self.store.freeze();
        let loader = kv::SnapshotLoader::new(SECRET, frozen.applied(), frozen.time_ms(), spill);
        let store = load_in_jobs(loader, frozen.blocks().map(Result::unwrap), job_sizes)
            .expect("our own blocks");
        Replica {
            store: store.with_commands(&TABLE),
            index: self.index,
            time_ms: self.time_ms,
            ..Replica::new()
        }
    }

    /// Logs the free memory of the members.
    pub fn set_room(&mut self, bytes: u64) {
        let data_bytes = self.store.data_bytes();
        let args = self.store.room_args(kv::MemoryRoom { bytes, data_bytes });
        let spec = spec_of(&[b"QUORATE", b"SET"]);
        let reply = self.write_as(spec, &args.each_ref().map(Vec::as_slice));
        assert_eq!(reply, "+OK|");
    }

    /// Begins an entry at the current time.
    pub fn begin_entry(&mut self) {
        self.index += 1;
        self.store.begin_entry(self.index, self.time_ms);
    }

    /// Advances log time with an empty entry.
    pub fn advance(&mut self, time_ms: u64) {
        self.time_ms += time_ms;
        self.begin_entry();
    }

    /// Executes a command of space-separated words, with `""` for an empty word. A write gets its
    /// own entry. Returns the encoded reply, with `|` for each line break.
    pub fn run(&mut self, line: &str) -> String {
        let words: Vec<&[u8]> = line
            .split(' ')
            .map(|word| {
                if word == "\"\"" {
                    &b""[..]
                } else {
                    word.as_bytes()
                }
            })
            .collect();
        self.run_args(&words)
    }

    pub fn run_args(&mut self, args: &[&[u8]]) -> String {
        let spec = spec_of(args);
        if spec.is_write() {
            self.begin_entry();
        }
        self.run_in_entry(args)
    }

    /// Executes a command within the current entry.
    pub fn run_in_entry(&mut self, args: &[&[u8]]) -> String {
        let (reply, outcome) = self.execute(args);
        assert_eq!(outcome, ReadOutcome::Done, "{args:?}");
        reply
    }

    /// Applies a write that no client can send by its name, in an entry of its own.
    pub fn write_as(&mut self, spec: &CommandSpec, args: &[&[u8]]) -> String {
        let mut reply = Vec::new();
        let mut out = Encoder::new(&mut reply, self.protocol);
        self.begin_entry();
        self.store.write(spec, 0, args, &mut self.effects, &mut out);
        String::from_utf8_lossy(&reply).replace("\r\n", "|")
    }

    /// Executes a read and returns its outcome.
    pub fn outcome(&mut self, line: &str) -> ReadOutcome {
        let words: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
        self.execute(&words).1
    }

    /// Executes a command, in as many turns as it takes.
    fn execute(&mut self, args: &[&[u8]]) -> (String, ReadOutcome) {
        let mut reply = String::new();
        loop {
            self.store.begin_turn(self.steps_per_turn);
            let (part, outcome) = self.execute_for_a_turn(args);
            reply += &part;
            if outcome == ReadOutcome::Stopped {
                let Some(kv::Sequel::Error(error)) = self.sequel.take() else {
                    panic!("{args:?} was stopped without a reason");
                };
                return (format!("-{error}|"), ReadOutcome::Done);
            }
            if outcome != ReadOutcome::Paused {
                return (reply, outcome);
            }
            self.pause_count += 1;
            while self.store.spill().read_next() {}
            if self.store.paused_command().is_some() {
                assert_eq!(part, "", "the script {args:?} pauses without a reply");
                if self.store.state().paused_script.killable().is_some() {
                    self.store
                        .state()
                        .paused_script
                        .decide(kv::Verdict::Proceed);
                    self.verdicts += 1;
                }
            }
        }
    }

    pub fn execute_for_a_turn(&mut self, args: &[&[u8]]) -> (String, ReadOutcome) {
        let spec = spec_of(args);
        let full_name = spec.full_name();
        assert!(
            spec.accepts_argument_count(args.len()),
            "arity of {full_name}: {args:?}"
        );
        let mut reply = Vec::new();
        let mut out = Encoder::new(&mut reply, self.protocol);
        self.sequel = None;
        let outcome = match spec.handler {
            Handler::Read(_) => {
                let env = ReadEnv {
                    wall_ms: self.wall_ms,
                    seed: self.seed,
                };
                let mut read = kv::Read::new(spec, self.database, args, env);
                read.wanted_share = self.wanted_share.as_ref();
                let result = self.store.answer(&read, &mut 0, &mut out);
                self.sequel = result.sequel.map(|it| *it);
                result.outcome
            }
            Handler::Write(_) => {
                let effects = &mut self.effects;
                let outcome = self
                    .store
                    .write(spec, self.database, args, effects, &mut out);
                match outcome {
                    WriteOutcome::Done | WriteOutcome::Rejected(_) => ReadOutcome::Done,
                    WriteOutcome::Paused => ReadOutcome::Paused,
                    WriteOutcome::Stopped(rejection) => {
                        self.sequel = Some(kv::Sequel::Error(rejection));
                        ReadOutcome::Stopped
                    }
                }
            }
            Handler::Session => panic!("{full_name} is executed by the session"),
        };
        (
            String::from_utf8_lossy(&reply).replace("\r\n", "|"),
            outcome,
        )
    }

    /// Returns the query that the last command has queued.
    pub fn take_query(&mut self) -> Option<kv::QueryTicket> {
        match self.sequel.take()? {
            kv::Sequel::Query(ticket) => Some(ticket),
            _ => None,
        }
    }

    /// Runs commands and compares each reply.
    pub fn expect(&mut self, script: &[(&str, &str)]) {
        for (line, reply) in script {
            assert_eq!(self.run(line), *reply, "reply of {line:?}");
        }
    }

    /// All keys of the database, by a SCAN from start to end.
    pub fn scan_all(&mut self, count: usize) -> Vec<String> {
        let mut keys = Vec::new();
        let mut cursor = "0".to_owned();
        loop {
            let (next, page) = self.scan_page(&cursor, count);
            keys.extend(page);
            if next == "0" {
                return keys;
            }
            cursor = next;
        }
    }

    /// One page of a SCAN: the next cursor and the keys.
    pub fn scan_page(&mut self, cursor: &str, count: usize) -> (String, Vec<String>) {
        let reply = self.run(&format!("SCAN {cursor} COUNT {count}"));
        let mut lines = reply.split('|').skip(1).map(str::to_owned);
        let next = lines.nth(1).expect("a cursor");
        let keys = lines
            .skip(1)
            .filter(|line| !line.starts_with('$') && !line.is_empty());
        (next, keys.collect())
    }
}

/// Parses commands in RESP.
pub fn commands_in(mut bytes: &[u8]) -> Vec<Vec<Vec<u8>>> {
    let mut commands = Vec::new();
    while let Some((command, length)) = resp::ReplyParser::new().parse(bytes).expect("RESP") {
        let words = command.as_slice().expect("an array").iter();
        let words = words.map(|word| word.as_bytes().expect("a word").to_vec());
        commands.push(words.collect());
        bytes = &bytes[length..];
    }
    assert!(bytes.is_empty(), "the last command has no end");
    commands
}

pub fn spec_of(args: &[&[u8]]) -> &'static CommandSpec {
    kv::lookup_request(args).unwrap_or_else(|| panic!("{args:?} is no command"))
}

/// Loads blocks as a node's workers do. The numbers of blocks in the jobs repeat.
pub fn load_in_jobs(
    mut loader: kv::SnapshotLoader,
    blocks: impl Iterator<Item = Vec<u8>>,
    job_sizes: &[usize],
) -> Result<Store, kv::LoadError> {
    let (mut blocks, mut sizes) = (blocks.peekable(), job_sizes.iter().cycle());
    while let Some((_, size)) = blocks.peek().zip(sizes.next()) {
        for section in (loader.section_builder()).build(blocks.by_ref().take(*size))? {
            loader.section(section)?;
        }
    }
    Ok(loader.finish())
}
