//! The requests of clients, and the reading of their replies.
//!
//! A key is a hash tag and a letter, and the letter says what clients do with it.
//!
//! | letter | contents | judged by |
//! |---|---|---|
//! | `r`, `n` | a register and a counter, also in transactions and scripts | linearizability |
//! | `w`, `t` | a watched register, and one that expires | the same |
//! | `L`, `H`, `S`, `Z`, `J` | a list, a hash, a set, a sorted set, a JSON document | the same |
//! | `F`, `G`, `B`, `C` | a hash whose fields expire, a stream with a consumer group, a long string, one to evict | hand-over alone |
//! | `b`, `z` | an account, and a key that is absent between operations | bank |
//! | `q`, `p`, `j`, `k` | queues | queues |
//! | `D`, `E` | hashes in a search index | searches |
//!
//! The counter `d` is in database 1. The members of a set begin with its tag, so a union shows each of its sets.
//! A token that ends in `+` stands for a *large* value, which repeats it. Histories have only the token.

use resp::Value;

use crate::clients::dice::Dice;
use crate::history::replies::{command_outcome, exec_outcome};
use crate::history::{Outcome, Reply};

pub(super) type Command = Vec<Vec<u8>>;

/// The least size of a large value.
const LARGE_BYTES: usize = 66 << 10;

/// The size of the tokens for these keys, in a run that spills. Strings, hashes and documents can then become
/// cold, and two elements need two leaves.
#[rustfmt::skip]
const SPILLED_TOKEN_BYTES: [(&str, usize); 8] = [
    ("@r", 330), ("@t", 330), ("@H f", 330), ("@J", 330), ("@L", 1_100), ("@G", 1_100), ("@q", 1_100), ("@j", 1_100),
];

/// Commands that the judges' model knows. `@` is the tag, `%` a new token, `#` a digit, and `~` a time in
/// milliseconds. `;` joins the commands of a transaction.
#[rustfmt::skip]
pub(super) const MODELLED: &[&str] = &[
    "GET @r", "GET @n", "MGET @r @n", "GET @w", "GET @t", "PTTL @t", "LRANGE @L 0 -1", "HGETALL @H",
    "SMEMBERS @S", "ZRANGE @Z 0 -1 WITHSCORES", "JSON.GET @J $.o.k#",
    "SET @r %", "SET @r % GET", "GETDEL @r", "INCR @n", "INCR @n", "INCR @n; SET @r % GET", "GET @n; GET @r",
    "SET @w %", "DEL @w", "SET @t % PX ~", "SET @t %", "PEXPIRE @t ~", "PERSIST @t", "DEL @t",
    "RPUSH @L % %", "LPOP @L", "DEL @L", "HSET @H f# % f# %", "HDEL @H f#", "SADD @S @m# @#", "SREM @S @m# @#",
    "ZADD @Z # m# # m#", "ZPOPMIN @Z", r#"JSON.SET @J $ {"n":1,"a":[],"o":{}} NX"#, r#"JSON.SET @J $.o.k# "%""#,
];

/// Other commands. Some change a key without changing its version.
#[rustfmt::skip]
pub(super) const UNMODELLED: &[&str] = &[
    "HSET @F f# % f# %", "HPEXPIRE @F ~ FIELDS 3 f# f# f#", "HPERSIST @F FIELDS 3 f# f# f#", "PEXPIRE @F 9~",
    "XGROUP CREATE @G g 0 MKSTREAM; XADD @G MAXLEN 6 1-* f %; XADD @G 1-* f %",
    "XREADGROUP GROUP g c# COUNT 1 STREAMS @G >", "XREADGROUP GROUP g c# COUNT 1 STREAMS @G >",
    "XACK @G g 1-# 1-# 1-#", "XAUTOCLAIM @G g c# 0 0 COUNT 1", "XGROUP CREATECONSUMER @G g d#",
    "RPUSH @q e%", "RPUSH @q e%", "RPUSH @q e%", "RPUSH @j %",
];

/// The write that makes a hash large. Only a deletion of the key undoes it.
pub(super) const ENLARGE: &str = "HSET @H large %+";

/// The write of a key that only eviction removes.
pub(super) const CACHE: &str = "SETRANGE @C 1#00 %; PEXPIRE @C 600000";

/// The commands among these that give a tag its first keys.
#[rustfmt::skip]
pub(super) const FIRST_WRITES: &[&str] = &[
    "SET @r %", "SET @t %", "RPUSH @L % %", "HSET @H f# % f# %", "SADD @S @m# @#", "ZADD @Z # m# # m#",
    r#"JSON.SET @J $ {"n":1,"a":[],"o":{}} NX"#, "HSET @F f# % f# %", "RPUSH @q e%",
    "XGROUP CREATE @G g 0 MKSTREAM; XADD @G MAXLEN 6 1-* f %; XADD @G 1-* f %",
];

/// Commands on several slots that the model knows. `&` and `^` are two other tags.
#[rustfmt::skip]
pub(super) const CROSSING: &[&str] = &[
    "MGET @r &r ^r", "MGET @n &n", "MGET @w &w", "EXISTS @r &w ^w", "GET @r; GET &r", "GET @n; GET &n; GET ^n",
    "MSET @r % &r %", "MSET @r % &r % ^r %", "MSET @w % &w %", "MSET @w % &w %", "DEL @r &w",
    "INCR @n; INCR &n", "INCR @n; INCR &n; INCR ^n", "INCR @n; SET &r % GET", "SET @r % GET; GET &r",
    "GET @n; SET &w % GET", "INCR @n; SELECT 1; INCR d; SELECT 0", "RPUSH @L % %; LPOP &L",
    "UNLINK @r &r ^r", "DEL @r; SET &r %", "GET @r; DEL &r; GET &r", "DEL @S &S", "UNLINK @H &H", "SUNION @S &S ^S",
    "HSET @H f# %; HSET &H f# %", "HGET @H f#; HDEL &H f#; HLEN ^H", "LLEN @L; LLEN &L",
];

/// Pipelines over several slots whose order every feature level promises. `|` parts their requests.
#[rustfmt::skip]
pub(super) const PIPELINES: &[&str] = &[
    "SUNION @S &S | SADD &S &m# | SREM @S @m# | SUNION &S @S", "SUNION @S &S ^S | DEL ^S &S | SMEMBERS &S",
    "SINTERCARD 2 @S &S | SADD &S &# | SMEMBERS &S", "LCS @r &r | SET &r % GET | MGET @r &r",
    "SET &r % | DEL @r &r | GET &r", "MSET @r % &r % | MSET &r % ^r % | GETDEL &r | EXISTS @r &r ^r",
    "MSET @t % &t % | PTTL &t", "HLEN @H; HLEN &H | HSET &H f# % | HGET &H f#",
    "LPOP @L | RPUSH &L % | RPUSH ^L %", "RPUSH @L % | RPUSH &L % | LLEN @L; LLEN &L",
];

/// Such pipelines that are repeated, so that the relay borrows their keys or lets their reads share rounds.
#[rustfmt::skip]
pub(super) const LONG_PIPELINES: &[&str] = &[
    "RPUSH @L % | RPUSH &L % | LPOP @L; LLEN @L | LPOP &L; LLEN &L",
    "INCR @n; GET @r | INCR &n; SET &r % | INCR ^n; GET ^n | SET &r % GET; GET &n",
    "MGET @r &r ^r | MGET @n &n",
    "GET @n | GET &n | GET ^r | GET &r",
];

/// Others. Those on accounts keep the bank's total.
#[rustfmt::skip]
pub(super) const CROSSING_UNMODELLED: &[&str] = &[
    "DECRBY @b 7; INCRBY &b 7", "INCRBY @b 100; DECRBY &b 100", "DECRBY @b 31; INCRBY &b 2; INCRBY ^b 29",
    "RENAMENX @b &b", "INCRBY @b 0; RENAME @b &z; RENAME &z @b",
    "EVAL return(redis.call('INCRBY',ARGV[1],redis.call('GETDEL',KEYS[1])or(0))) 1 @b &b",
    "RPUSH @q e%; COPY &z @z", "LMOVE @j &k LEFT RIGHT", "SETRANGE @B 4#00 %; DEL &B ^B",
    "HLEN ^H; DECRBY @b 5; INCRBY &b 5", "RPUSH @q e%; HLEN &H", "EXISTS @C; STRLEN &C; COPY &z @z",
    "XREAD COUNT 1 STREAMS @G &G 0 0", "ZUNION 2 @Z &Z",
];

/// A script within one slot.
pub(super) const SCRIPTED: &str = "INCR @n; SET @r % GET";

/// Runs the commands in its arguments. Each has its length before it.
const SCRIPT: &str = "local r, i = {}, 1 while ARGV[i] do local n = i + ARGV[i] \
    r[#r + 1], i = redis.call(unpack(ARGV, i + 1, n)), n + 1 end return r";

/// One operation of a client.
#[derive(Clone, Debug)]
pub(super) struct Request {
    /// The commands, as the history shows them.
    pub(super) commands: Vec<Command>,
    pub(super) form: Form,
    pub(super) is_modelled: bool,
    /// True if it uses more than its tag.
    pub(super) crosses: bool,
    /// The requests of a connection keep their order only if they have the same strand.
    pub(super) strand: u32,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Form {
    /// One command, or a transaction of several.
    Plain,
    /// Separate commands, whose replies the sender reads itself.
    Pipeline,
    /// A script that runs the commands, and declares the keys of some of the first.
    Script { declared_count: usize },
    /// A `SUNION`, which the history shows as an `SMEMBERS` of each key.
    Union,
    /// An `MGET` behind a `WATCH` of its keys.
    Watch,
    /// A transaction whose first commands name the values that [`Form::Watch`] has read at this time.
    Watched { at_us: u64 },
}

impl Request {
    /// Fills a template in. `tokens` counts the tokens of the run.
    pub(super) fn new(
        template: &str,
        tags: [&str; 3],
        spills: bool,
        dice: &mut Dice,
        tokens: &mut u64,
    ) -> Request {
        let long = SPILLED_TOKEN_BYTES
            .iter()
            .find(|it| spills && template.contains(it.0));
        let width = long.map_or(0, |it| it.1);
        let mut text = String::new();
        for sign in template.chars() {
            match sign {
                '@' => text += tags[0],
                '&' => text += tags[1],
                '^' => text += tags[2],
                '#' => text += &dice.below(6).to_string(),
                '~' => text += &dice.pick(&[5, 20, 100, 2_000]).to_string(),
                '%' => {
                    *tokens += 1;
                    text += &format!("v{tokens:x<width$}");
                }
                _ => text.push(sign),
            }
        }
        let members = |key| command(&format!("SMEMBERS {key}"));
        let (form, commands) = match text.strip_prefix("SUNION ") {
            Some(keys) => (Form::Union, keys.split(' ').map(members).collect()),
            None => (Form::Plain, text.split("; ").map(command).collect()),
        };
        Request {
            commands,
            form,
            is_modelled: [MODELLED, CROSSING, &[ENLARGE]]
                .iter()
                .any(|it| it.contains(&template)),
            crosses: template.contains('&') || template.contains("SELECT"),
            strand: 0,
        }
    }

    pub(super) fn pipeline(commands: &[String]) -> Request {
        Request {
            commands: commands.iter().map(|it| command(it)).collect(),
            form: Form::Pipeline,
            is_modelled: false,
            crosses: false,
            strand: 0,
        }
    }

    /// Returns the commands that the client sends. Each gets one reply.
    pub(super) fn wire(&self) -> Vec<Command> {
        let transaction = |commands: &[Command]| {
            let [multi, exec] = ["MULTI", "EXEC"].map(|name| vec![vec![Vec::from(name)]]);
            [&multi[..], commands, &exec[..]].concat()
        };
        match (self.form, &self.commands[..]) {
            (Form::Script { declared_count }, commands) => vec![script(commands, declared_count)],
            (Form::Pipeline, commands) => commands.to_vec(),
            (Form::Union, reads) => {
                let keys = reads.iter().map(|it| it[1].clone());
                vec![[b"SUNION".to_vec()].into_iter().chain(keys).collect()]
            }
            (Form::Watch, [get]) => vec![[&[b"WATCH".to_vec()], &get[1..]].concat(), get.clone()],
            (Form::Watched { .. }, commands) => transaction(&commands[self.watch_count()..]),
            (_, [command]) => vec![command.iter().map(|it| enlarged(it)).collect()],
            (_, commands) => transaction(commands),
        }
    }

    /// Returns the outcome, by the replies to [`Request::wire`]. The error is a reply that does not fit.
    pub(super) fn outcome(&self, mut replies: Vec<Value>) -> Result<Outcome, Value> {
        let texts = || {
            replies
                .iter()
                .filter_map(Value::as_error)
                .map(String::from_utf8_lossy)
        };
        let is_elsewhere = |text: &str| {
            [
                "MOVED ",
                "CLUSTERDOWN ",
                "TRYAGAIN ",
                "EXECABORT Transaction discarded because of: ",
            ]
            .iter()
            .any(|code| text.starts_with(code))
        };
        let is_refused = replies.last().is_some_and(|it| it.as_error().is_some());
        let has_failed = is_refused || self.form == Form::Watch;
        if let Some(text) = texts().find(|text| has_failed && is_elsewhere(text)) {
            return Ok(Outcome::Failed(text.into_owned()));
        }
        // The error of a queued command tells why its transaction was discarded.
        if texts().any(|it| it.starts_with("EXECABORT "))
            && let Some(text) = texts().next()
        {
            return Ok(Outcome::Failed(text.into_owned()));
        }
        if self.form == Form::Watch && !replies[0].is_ok() {
            replies.truncate(1);
        }
        let mut last = replies.pop().expect("each command has a reply");
        shorten(&mut last);
        let outcome = match (self.form, self.commands.len()) {
            (Form::Union, count) => exec_outcome(self.split_union(last)?, count, 0),
            (Form::Watched { .. }, count) => {
                exec_outcome(last, count - self.watch_count(), self.watch_count())
            }
            (_, 1) => command_outcome(last),
            (_, count) => exec_outcome(last, count, 0),
        };
        match outcome {
            Err(Value::Error(text)) if !self.is_modelled => {
                let error = Reply::Error(String::from_utf8_lossy(&text).into_owned());
                Ok(Outcome::Done(vec![error]))
            }
            outcome => outcome,
        }
    }

    /// Returns the members of each set. The error is a union with a member of none.
    fn split_union(&self, union: Value) -> Result<Value, Value> {
        let Some(members) = union.as_slice() else {
            return Ok(union);
        };
        let sets = Vec::from_iter(self.commands.iter().map(|read| {
            let tag = &read[1][..read[1].len() - 1];
            let is_own = |it: &&Value| it.as_bytes().is_some_and(|it| it.starts_with(tag));
            Vec::from_iter(members.iter().filter(is_own).cloned())
        }));
        match sets.iter().map(Vec::len).sum::<usize>() == members.len() {
            true => Ok(Value::Array(sets.into_iter().map(Value::Array).collect())),
            false => Err(union),
        }
    }

    fn watch_count(&self) -> usize {
        self.commands.iter().filter(|it| it[0] == b"WATCH").count()
    }
}

fn command(line: &str) -> Command {
    line.split(' ').map(Vec::from).collect()
}

fn enlarged(word: &[u8]) -> Vec<u8> {
    match word.ends_with(b"+") {
        true => word.repeat(LARGE_BYTES.div_ceil(word.len())),
        false => word.to_vec(),
    }
}

/// Replaces each intact large value by its token. The judges reject a damaged one, because nobody has written it.
fn shorten(value: &mut Value) {
    match value {
        Value::Array(values) => values.iter_mut().for_each(shorten),
        Value::Bulk(bytes) if bytes.len() >= LARGE_BYTES => {
            let token = bytes.split_inclusive(|it| *it == b'+').next();
            if let Some(token) = token.filter(|it| enlarged(it) == *bytes) {
                *bytes = token.to_vec();
            }
        }
        _ => {}
    }
}

fn script(commands: &[Command], declared_count: usize) -> Command {
    let number = |count: usize| count.to_string().into_bytes();
    let keys = commands.iter().take(declared_count).map(|it| it[1].clone());
    let keys = Vec::from_iter(keys.filter(|it| it.starts_with(b"{")));
    let name = match commands.iter().all(|it| it[0] == b"GET") {
        true => "EVAL_RO",
        false => "EVAL",
    };
    let mut words = vec![name.into(), SCRIPT.into(), number(keys.len())];
    words.extend(keys);
    for command in commands {
        words.push(number(command.len()));
        words.extend(command.iter().cloned());
    }
    words
}
