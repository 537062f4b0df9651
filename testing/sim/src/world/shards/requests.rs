//! The requests of cluster clients, and the reading of their replies.
//!
//! A key is a hash tag and a letter, and the letter says what clients do with it.
//!
//! | letter | contents | judged by |
//! |---|---|---|
//! | `r`, `n` | a register and a counter, also in transactions and scripts | linearizability |
//! | `w`, `t` | a watched register, and one that expires | the same |
//! | `L`, `H`, `S`, `Z`, `J` | a list, a hash, a set, a sorted set, a JSON document | the same |
//! | `F`, `G` | a hash whose fields expire, and a stream with a consumer group | hand-over alone |
//! | `q`, `p`, `j`, `k` | queues | queues |

use resp::Value;

use crate::clients::dice::Dice;
use crate::history::replies::{command_outcome, exec_outcome};
use crate::history::{Outcome, Reply};

pub(super) type Command = Vec<Vec<u8>>;

/// Commands that the judges' model knows. `@` is the tag, `%` a new token, `#` a digit, and `~` a time in
/// milliseconds. `;` joins the commands of a transaction.
#[rustfmt::skip]
pub(super) const MODELLED: &[&str] = &[
    "GET @r", "GET @n", "MGET @r @n", "GET @w", "GET @t", "PTTL @t", "LRANGE @L 0 -1", "HGETALL @H",
    "SMEMBERS @S", "ZRANGE @Z 0 -1 WITHSCORES", "JSON.GET @J $.o.k#",
    "SET @r %", "SET @r % GET", "GETDEL @r", "INCR @n", "INCR @n", "INCR @n; SET @r % GET", "GET @n; GET @r",
    "SET @w %", "DEL @w", "SET @t % PX ~", "SET @t %", "PEXPIRE @t ~", "PERSIST @t", "DEL @t",
    "RPUSH @L % %", "LPOP @L", "DEL @L", "HSET @H f# % f# %", "HDEL @H f#", "SADD @S m# #", "SREM @S m# #",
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

/// The commands among these that give a tag its first keys.
#[rustfmt::skip]
pub(super) const FIRST_WRITES: &[&str] = &[
    "SET @r %", "SET @t %", "RPUSH @L % %", "HSET @H f# % f# %", "SADD @S m# #", "ZADD @Z # m# # m#",
    r#"JSON.SET @J $ {"n":1,"a":[],"o":{}} NX"#, "HSET @F f# % f# %", "RPUSH @q e%",
    "XGROUP CREATE @G g 0 MKSTREAM; XADD @G MAXLEN 6 1-* f %; XADD @G 1-* f %",
];

/// The commands that [`SCRIPT`] runs.
pub(super) const SCRIPTED: &str = "INCR @n; SET @r % GET";
const SCRIPT: &str =
    "return {redis.call('INCR', KEYS[1]), redis.call('SET', KEYS[2], ARGV[1], 'GET')}";

/// One operation of a client.
#[derive(Clone, Debug)]
pub(super) struct Request {
    /// The commands, as the history shows them.
    pub(super) commands: Vec<Command>,
    pub(super) form: Form,
    pub(super) is_modelled: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Form {
    /// One command, or a transaction of several.
    Plain,
    Script,
    /// A `GET` behind a `WATCH` of its key.
    Watch,
    /// A transaction whose first command names the value that [`Form::Watch`] has read at this time.
    Watched {
        at_us: u64,
    },
}

impl Request {
    /// Fills a template in. `tokens` counts the tokens of the run.
    pub(super) fn new(template: &str, tag: &str, dice: &mut Dice, tokens: &mut u64) -> Request {
        let mut text = String::new();
        for sign in template.chars() {
            match sign {
                '@' => text += tag,
                '#' => text += &dice.below(6).to_string(),
                '~' => text += &dice.pick(&[5, 20, 100, 2_000]).to_string(),
                '%' => {
                    *tokens += 1;
                    text += &format!("v{tokens}");
                }
                _ => text.push(sign),
            }
        }
        let command = |line: &str| line.split(' ').map(Vec::from).collect();
        Request {
            commands: text.split("; ").map(command).collect(),
            form: Form::Plain,
            is_modelled: MODELLED.contains(&template),
        }
    }

    /// Returns the commands that the client sends. Each gets one reply.
    pub(super) fn wire(&self) -> Vec<Command> {
        let transaction = |commands: &[Command]| {
            let [multi, exec] = ["MULTI", "EXEC"].map(|name| vec![vec![Vec::from(name)]]);
            [&multi[..], commands, &exec[..]].concat()
        };
        match (self.form, &self.commands[..]) {
            (Form::Script, [increment, set]) => {
                let words = [
                    b"EVAL",
                    SCRIPT.as_bytes(),
                    b"2",
                    &increment[1],
                    &set[1],
                    &set[2],
                ];
                vec![words.map(Vec::from).to_vec()]
            }
            (Form::Watch, [get]) => vec![vec![b"WATCH".to_vec(), get[1].clone()], get.clone()],
            (Form::Watched { .. }, [_, commands @ ..]) => transaction(commands),
            (_, [command]) => vec![command.clone()],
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
        if self.form == Form::Watch && !replies[0].is_ok() {
            replies.truncate(1);
        }
        let last = replies.pop().expect("each command has a reply");
        let outcome = match (self.form, self.commands.len()) {
            (Form::Watched { .. }, count) => exec_outcome(last, count - 1, 1),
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
}
