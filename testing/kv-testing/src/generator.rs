//! Generates small writes of every kind from the syntax in the command table.
//!
//! There are few keys and elements, so that the writes interact.

use kv::{CommandFlags, CommandSpec, Group};

use crate::syntax::{self, Part};

pub type Command = Vec<Vec<u8>>;

/// The databases that the writes use.
pub const DATABASES: [&str; 2] = ["0", "1"];

/// A script that calls commands. Each is a count of words, followed by these words.
const CALLER: &str = "local at = 1 \
    while at <= #ARGV do \
        local count = tonumber(ARGV[at]) \
        redis.pcall(unpack(ARGV, at + 1, at + count)) \
        at = at + count + 1 \
    end";

/// The writes of one group follow each other for so many commands.
const PHASE_LENGTH: usize = 60;

/// Returns the writes on keys, and the others that replicas get. Scripts only call these.
pub fn writes() -> impl Iterator<Item = &'static CommandSpec> {
    const WITHOUT_KEYS: [&str; 5] = ["flushdb", "flushall", "swapdb", "publish", "function"];
    let all = kv::DATA_COMMANDS.all();
    let all = all.flat_map(|spec| spec.subcommands.iter().chain([spec]));
    // A feed makes other writes fail, and has tests of its own.
    all.filter(|spec| spec.is_write() && spec.name != "feed")
        // Redis has JSON and Bloom filters only with modules.
        .filter(|spec| !matches!(spec.group, Group::Json | Group::Bloom))
        .filter(|spec| {
            let has_keys = !spec.key_specs.is_empty() && spec.group != Group::Scripting;
            has_keys || WITHOUT_KEYS.contains(&spec.name) || WITHOUT_KEYS.contains(&spec.container)
        })
}

pub fn words(line: &str) -> Command {
    line.split(' ').map(Vec::from).collect()
}

/// Writes that take effect together.
#[derive(Debug)]
pub struct Unit {
    pub database: &'static str,
    /// Several commands are a transaction.
    pub commands: Vec<Command>,
}

pub struct Generator {
    state: u64,
    writes: Vec<&'static CommandSpec>,
    /// The group of most commands in this phase.
    group: Group,
    command_count: usize,
    /// Payloads for RESTORE.
    payloads: Vec<Vec<u8>>,
    /// The rounds of the last repetition. Ids and weights must be as many as the keys.
    rounds: usize,
    /// The place of a word that counts the arguments after it.
    counted: Option<usize>,
}

impl Generator {
    pub fn new(seed: u64) -> Generator {
        Generator {
            state: seed,
            writes: writes().collect(),
            group: Group::String,
            command_count: 0,
            payloads: vec![b"no payload".to_vec()],
            rounds: 0,
            counted: None,
        }
    }

    /// Returns a number below `end`, by SplitMix64.
    pub fn below(&mut self, end: usize) -> usize {
        self.state = self.state.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let bits = (self.state ^ self.state >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let bits = (bits ^ bits >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
        ((bits ^ bits >> 31) % end as u64) as usize
    }

    pub fn unit(&mut self) -> Unit {
        let count = *self.pick(&[1, 1, 1, 1, 1, 1, 1, 4]);
        let command = |_| match self.below(12) {
            0 => self.script(),
            _ => self.command(),
        };
        Unit {
            commands: (0..count).map(command).collect(),
            database: DATABASES[usize::from(self.below(8) == 0)],
        }
    }

    /// Returns a request of one command.
    pub fn write(&mut self, spec: &CommandSpec) -> Command {
        loop {
            let mut command = spec.full_name().split('|').map(Vec::from).collect();
            self.sequence(spec, &syntax::parse(spec.arguments), &mut command);
            if spec.accepts_argument_count(command.len()) {
                return command;
            }
        }
    }

    /// Returns a DUMP, whose payload the caller gives to [`Generator::learn`].
    pub fn dump(&mut self) -> Command {
        vec![b"DUMP".to_vec(), self.key(self.group).into()]
    }

    pub fn learn(&mut self, payload: &[u8]) {
        self.payloads.insert(0, payload.to_vec());
        self.payloads.truncate(8);
    }

    fn pick<'a, T>(&mut self, items: &'a [T]) -> &'a T {
        &items[self.below(items.len())]
    }

    fn script(&mut self) -> Command {
        let mut script = vec![b"EVAL".to_vec(), CALLER.into(), b"0".to_vec()];
        for _ in 0..1 + self.below(5) {
            let command = match self.below(8) {
                0 => words(&format!("SELECT {}", self.pick(&DATABASES))),
                _ => self.command(),
            };
            script.push(command.len().to_string().into());
            script.extend(command);
        }
        script
    }

    fn command(&mut self) -> Command {
        if self.command_count.is_multiple_of(PHASE_LENGTH) {
            let place = self.below(self.writes.len());
            self.group = self.writes[place].group;
        }
        self.command_count += 1;
        if self.below(4) == 0 {
            let (group, line) = (self.group, *self.pick(fillers(self.group)));
            return line.split(' ').map(|it| self.expand(group, it)).collect();
        }
        let is_of_phase = self.below(4) > 0;
        loop {
            let place = self.below(self.writes.len());
            let spec = self.writes[place];
            let is_flush = spec.container.is_empty() && spec.name.starts_with("flush");
            if (spec.group == self.group || !is_of_phase) && (!is_flush || self.below(8) == 0) {
                return self.write(spec);
            }
        }
    }

    fn sequence(&mut self, spec: &CommandSpec, parts: &[Part], command: &mut Command) {
        for part in parts {
            match part {
                Part::Word("numkeys" | "numfields" | "numids" | "num-vertices") => {
                    self.counted = Some(command.len());
                    command.push(Vec::new());
                }
                Part::Word(name) => command.push(self.word(spec, name)),
                Part::Optional(_) if self.below(5) < 3 => {}
                Part::Choice(sequences) | Part::Optional(sequences) => {
                    let sequence = self.pick(sequences);
                    self.sequence(spec, sequence, command);
                }
                Part::Repeated(sequences) => self.repeat(spec, sequences, command),
            }
        }
    }

    fn repeat(&mut self, spec: &CommandSpec, sequences: &[Vec<Part>], command: &mut Command) {
        let follows_keys = sequences[0] == [Part::Word("weight")]
            || (spec.arguments.contains("STREAMS") && sequences[0] == [Part::Word("id")]);
        if !follows_keys {
            // A command on forty elements can pause.
            self.rounds = *self.pick(&[0, 0, 0, 0, 1, 1, 2, 40]);
        }
        for _ in 0..self.rounds {
            let sequence = self.pick(sequences);
            self.sequence(spec, sequence, command);
        }
        if let Some(at) = self.counted.take() {
            let count = (command.len() - at - 1) / sequences[0].len();
            command[at] = count.to_string().into();
        }
    }

    fn word(&mut self, spec: &CommandSpec, name: &str) -> Vec<u8> {
        match name {
            // After an id by the clock, no other command would hit an entry.
            "*" => Vec::from(*self.pick(&["0-*", "0-*", "0-*", "0-*", "0-*", "*"])),
            _ if !name.contains(char::is_lowercase) => name.into(),
            "serialized-value" if spec.container == "function" => {
                rdb::functions::dump([self.library().as_bytes()])
            }
            "serialized-value" => {
                let place = self.below(self.payloads.len());
                self.payloads[place].clone()
            }
            "function-code" => self.library().into(),
            _ => {
                let candidates: Vec<&str> = argument(spec, name).split(' ').collect();
                let candidate = *self.pick(&candidates);
                self.expand(spec.group, candidate)
            }
        }
    }

    /// Replaces the marks that [`argument`] describes.
    fn expand(&mut self, group: Group, candidate: &str) -> Vec<u8> {
        let end = *self.pick(&[4, 4, 12, 60]);
        match candidate {
            "KEY" => self.key(group).into(),
            "LONG" => format!("{:070}", self.below(end)).into(),
            _ => candidate.replace('#', &self.below(end).to_string()).into(),
        }
    }

    /// Returns a key that mostly has the type of a group.
    fn key(&mut self, group: Group) -> String {
        const NAMES: [&str; 7] = ["string", "list", "set", "hash", "zset", "geo", "stream"];
        let name = match group {
            // A HyperLogLog that other commands change is damaged.
            Group::HyperLogLog => "log",
            _ if self.below(20) == 0 => self.pick(&NAMES),
            Group::String | Group::Bitmap => "string",
            Group::SortedSet => "zset",
            Group::List | Group::Set | Group::Hash | Group::Geo | Group::Stream => {
                group.redis_name()
            }
            _ => self.pick(&NAMES),
        };
        format!("{name}{}", self.pick(&[0, 0, 0, 1, 1, 2]))
    }

    fn library(&mut self) -> String {
        let (name, function) = (self.below(3), self.below(4));
        format!("#!lua name=lib{name}\nredis.register_function('f{function}', function() end)")
    }
}

/// Returns commands that give the keys of a group something to change.
fn fillers(group: Group) -> &'static [&'static str] {
    match group {
        Group::String | Group::Bitmap => &["SET KEY #", "SET KEY # PX 900000", "SET KEY v#"],
        Group::List => &["RPUSH KEY # # #", "LPUSH KEY #"],
        Group::Set => &["SADD KEY # # # m# m#", "SADD KEY # # #"],
        Group::Hash => &["HSET KEY m# # m# # m# #", "PEXPIRE KEY 900000"],
        Group::SortedSet => &["ZADD KEY # m# 0.# m# 0 m#"],
        Group::Geo => &["GEOADD KEY 1.# 1.# m# 1.# 1.# m#"],
        Group::HyperLogLog => &["PFADD KEY # m#", "UNLINK KEY"],
        Group::Stream => &[
            "XADD KEY 0-* f #",
            "XADD KEY 0-* f #",
            "XADD KEY 0-* f # g #",
            "XGROUP CREATE KEY g 0 MKSTREAM",
            "XREADGROUP GROUP g c# COUNT 2 STREAMS KEY >",
            "XREADGROUP GROUP g c0 STREAMS KEY >",
        ],
        _ => &[
            "SET string# #",
            "RPUSH list0 # # #",
            "SADD set0 # # #",
            "HSETEX hash0 PX 900000 FIELDS 1 m# #",
            "ZADD zset0 # # # #",
        ],
    }
}

/// Returns the candidates for an argument, with spaces between them.
///
/// `#` is a small number, `KEY` a key for the command's group, and `LONG` a text that no compact
/// encoding holds. A time is over at once, soon, or long after the test.
fn argument(spec: &CommandSpec, name: &str) -> &'static str {
    let is_blocking = spec.flags.contains(CommandFlags::BLOCKING);
    match (spec.group, spec.name, name) {
        (_, _, "milliseconds") if is_blocking => "1 20",
        (_, _, "timeout") => "0.001 0.02",
        (_, "upload", "key") => "KEY upload",
        (_, "upload", "count") => "0",
        (_, "sort", "pattern") => "string* hash*->m1 none",
        (_, "xreadgroup", "id") => "> > 0 0-#",
        (_, "zremrangebylex" | "zrangestore", "min") => "- [m# 0",
        (_, "zremrangebylex" | "zrangestore", "max") => "+ (m# -1",
        (_, "setbit", "value") => "0 1",
        (Group::Bitmap, _, "value" | "increment") => "# -#",
        (Group::Stream, _, "start") => "- 0-#",
        (Group::List, _, "element" | "pivot") => "# # # LONG",
        (_, _, "key" | "source" | "src" | "sourcekey") => "KEY",
        (_, _, "newkey" | "destination" | "destkey" | "dst") => "KEY",
        (_, _, "member" | "field" | "element") => "m# m# m# m# # LONG",
        (_, _, "value" | "comparison-value" | "message") => "# # 0.# v# LONG",
        (_, _, "channel" | "shardchannel") => "channel",
        (_, _, "count") => "0 1 2 # -1",
        (_, _, "start" | "offset" | "index") => "0 1 #",
        (_, _, "stop") => "-1 -2 #",
        (_, _, "min") => "-inf # (#",
        (_, _, "max") => "+inf # 0.#",
        (_, _, "threshold") => "# # 0-#",
        (_, _, "entries-read" | "entries-added" | "frequency") => "#",
        (_, _, "score" | "weight") => "# -# 0.# 1e300 inf",
        (_, _, "increment" | "decrement") => "1 # -# 0.# 1e-9",
        (_, _, "lowerbound") => "-#",
        (_, _, "upperbound") => "#0",
        (_, _, "id" | "last-id" | "lastid" | "max-deleted-id") => "0-#",
        (_, _, "stream-id") => "0-#",
        (_, _, "pid" | "iid") => "a b#",
        (_, _, "idmp-duration" | "idmp-maxsize") => "1 2 100",
        (_, _, "group") => "g g g g other",
        (_, _, "consumer") => "c0 c#",
        (_, _, "seconds") => "0 1000 2000",
        (_, _, "milliseconds") => "0 5 30 900000",
        (_, _, "ttl") => "0 0 5 4000000000000",
        (_, _, "unix-time-seconds") => "1 4000000000",
        (_, _, "unix-time-milliseconds") => "1 4000000000000",
        (_, _, "min-idle-time" | "ms") => "0 0 #",
        (_, _, "db" | "destination-db" | "index1" | "index2") => "0 1",
        (_, _, "digest") => "0123456789abcdef",
        (_, _, "encoding") => "u8 i5 i64",
        (_, _, "longitude" | "latitude") => "1.#",
        (_, _, "radius" | "width" | "height") => "30 90000",
        (_, _, "library-name") => "lib#",
        _ => panic!("teach `argument` the {name:?} of {}", spec.full_name()),
    }
}
