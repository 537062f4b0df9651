//! The options of `quorate cli`. They are those of redis-cli, so that its scripts run unchanged.

use std::{
    ffi::OsString,
    io::{IsTerminal, Read},
    os::unix::ffi::OsStringExt,
    path::PathBuf,
    time::Duration,
};

use clap::{ArgGroup, Args};
use server::config::Address;

use super::{
    line::without_mark,
    output::{Format, Style},
    password,
};
use crate::{
    client::Cluster, failure::Failure, help::HOST, local, login::Login, target::ClusterArguments,
};

/// The arguments of `quorate cli`.
#[derive(Debug, Args)]
#[command(
    mut_arg("config", |config| config.conflicts_with_all(["cluster", HOST, "port", "socket", "uri"])),
    args_override_self = true,
    group = ArgGroup::new("tool").conflicts_with_all(["command", "eval"]),
    after_help = "Without COMMAND, opens a prompt or reads one command per line from a pipe.\n\
                  The exit code is 1 if a command got an error or no reply, and 2 if an option is wrong."
)]
pub(crate) struct CliArguments {
    #[command(flatten)]
    pub(super) target: ClusterArguments,
    /// Read the password from standard input, without showing it.
    #[arg(long)]
    askpass: bool,
    /// Time to wait for a connection; 0 for no limit.
    #[arg(short, long, value_name = "SECONDS", value_parser = seconds)]
    timeout: Option<Duration>,
    /// Try the IPv4 addresses of a name first.
    #[arg(short = '4', conflicts_with = "ipv6")]
    ipv4: bool,
    /// Try the IPv6 addresses of a name first.
    #[arg(short = '6')]
    ipv6: bool,
    /// Database number.
    #[arg(short = 'n', long = "db", value_name = "NUMBER")]
    database: Option<u32>,
    /// Use RESP2, even with --json.
    #[arg(short = '2', long, conflicts_with = "resp3")]
    resp2: bool,
    /// Use RESP3.
    #[arg(short = '3', long)]
    resp3: bool,

    /// Run the command COUNT times; -1 repeats until interrupted.
    #[arg(
        short,
        long,
        value_name = "COUNT",
        default_value_t = 1,
        allow_negative_numbers = true
    )]
    pub(super) repeat: i64,
    /// Pause between repetitions, pages of --scan, 100 pages of --bigkeys, batches of --pipe and lines of --stat.
    #[arg(short, long, value_name = "SECONDS", value_parser = seconds)]
    pub(super) interval: Option<Duration>,
    /// Read the command's last argument from standard input.
    #[arg(short = 'x', conflicts_with = "input_tag")]
    input_last: bool,
    /// Replace the argument TAG by standard input.
    #[arg(short = 'X', value_name = "TAG", allow_hyphen_values = true)]
    input_tag: Option<String>,
    /// Read each argument as a quoted string.
    #[arg(long)]
    quoted_input: bool,
    /// Run a Lua script; a comma separates its keys from its other arguments.
    #[arg(long, value_name = "FILE")]
    eval: Option<PathBuf>,

    /// Write replies as plain bytes, even on a terminal.
    #[arg(long, overrides_with_all = ["no_raw", "csv", "json", "quoted_json"])]
    raw: bool,
    /// Write replies as for a terminal, even in a pipe.
    #[arg(long, overrides_with_all = ["csv", "json", "quoted_json"])]
    no_raw: bool,
    /// Write replies as comma-separated values.
    #[arg(long, overrides_with_all = ["json", "quoted_json"])]
    csv: bool,
    /// Write replies as JSON.
    #[arg(long, overrides_with = "quoted_json")]
    json: bool,
    /// Write replies as JSON, with escapes for bytes that are not ASCII.
    #[arg(long)]
    quoted_json: bool,
    /// Text between the elements of a raw reply [default: a line feed].
    #[arg(short = 'd', value_name = "TEXT", allow_hyphen_values = true)]
    element_delimiter: Option<String>,
    /// Text after a raw reply [default: a line feed].
    #[arg(short = 'D', value_name = "TEXT", allow_hyphen_values = true)]
    reply_delimiter: Option<String>,
    /// Write the messages that RESP3 pushes between replies [default: yes].
    #[arg(long, value_name = "yes|no", value_parser = clap::builder::BoolishValueParser::new(), hide_possible_values = true)]
    show_pushes: Option<bool>,

    /// List keys with SCAN.
    #[arg(long, group = "tool")]
    pub(super) scan: bool,
    /// Find the key of each type with the most elements.
    #[arg(long, group = "tool")]
    pub(super) bigkeys: bool,
    /// Find the key of each type that takes the most memory.
    #[arg(long, group = "tool")]
    pub(super) memkeys: bool,
    /// Like --memkeys, but sample COUNT elements of each key.
    #[arg(long, value_name = "COUNT", conflicts_with = "command")]
    pub(super) memkeys_samples: Option<u32>,
    /// Keys that --scan, --bigkeys and --memkeys look at.
    #[arg(
        long,
        value_name = "GLOB",
        default_value = "*",
        allow_hyphen_values = true
    )]
    pattern: OsString,
    /// Like --pattern, but read as a quoted string.
    #[arg(long, value_name = "GLOB", allow_hyphen_values = true)]
    quoted_pattern: Option<String>,
    /// Keys in one page of SCAN [default: 1000, or 10 with -i].
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u32).range(1..))]
    count: Option<u32>,
    /// Print the node's statistics every second.
    #[arg(long, group = "tool")]
    pub(super) stat: bool,
    /// Measure PING latency. In a pipe, stop after one second, or after -i.
    #[arg(long, group = "tool")]
    pub(super) latency: bool,
    /// Like --latency, but print a line every 15 seconds, or every -i.
    #[arg(long, group = "tool")]
    pub(super) latency_history: bool,
    /// Send the requests on standard input, in Redis's protocol, and count the replies.
    #[arg(long, group = "tool")]
    pub(super) pipe: bool,
    /// Time to wait for a reply; 0 for no limit.
    #[arg(long, value_name = "SECONDS", default_value = "30", value_parser = seconds)]
    pub(super) pipe_timeout: Duration,

    #[command(flatten)]
    foreign: ForeignArguments,
    /// Print the version.
    #[arg(short, long)]
    pub(super) version: bool,
    /// One command with its arguments. Options come before it.
    #[arg(trailing_var_arg = true, value_name = "COMMAND ARG")]
    command: Vec<OsString>,
}

/// Options of redis-cli that have nothing to do here, or are answered with advice.
#[derive(Debug, Args)]
struct ForeignArguments {
    /// Every node serves every key, an error always sets the exit code, and there are no such warnings.
    #[arg(
        short = 'c',
        short_alias = 'e',
        long = "no-auth-warning",
        alias = "verbose",
        hide = true
    )]
    _ignored: bool,
    #[arg(long, alias = "functions-rdb", hide = true)]
    rdb: Option<OsString>,
    #[arg(long, alias = "slave", hide = true)]
    replica: bool,
    #[arg(long, hide = true)]
    hotkeys: bool,
    #[arg(long, alias = "ldb-sync-mode", hide = true)]
    ldb: bool,
    #[arg(long, hide = true)]
    insecure: bool,
    #[arg(long, hide = true)]
    lru_test: Option<OsString>,
    #[arg(long, hide = true)]
    latency_dist: bool,
    #[arg(long, hide = true)]
    intrinsic_latency: Option<OsString>,
}

impl CliArguments {
    /// Refuses the tools of redis-cli that Quorate does not have.
    pub(super) fn check(&self) -> Result<(), Failure> {
        let ForeignArguments {
            rdb,
            replica,
            hotkeys,
            ldb,
            insecure,
            lru_test,
            latency_dist,
            intrinsic_latency,
            ..
        } = &self.foreign;
        let advice = [
            (rdb.is_some(), "--rdb: use `quorate export`"),
            (
                *replica,
                "--replica: use `redis-cli --replica`, or `quorate serve --join` for a new member",
            ),
            (
                *hotkeys,
                "--hotkeys: use redis-cli, with an LFU policy, or try --bigkeys",
            ),
            (
                *insecure,
                "--insecure: certificates are always checked; trust one with --cacert and --sni",
            ),
            (
                *ldb,
                "--ldb: scripts cannot be debugged here; nothing was run",
            ),
            (
                lru_test.is_some(),
                "--lru-test: use redis-cli, with an LRU policy; nothing was written",
            ),
            (
                *latency_dist,
                "--latency-dist: there is no such chart; try --latency-history",
            ),
            (
                intrinsic_latency.is_some(),
                "--intrinsic-latency: use redis-cli, which measures it without a server, or try --latency",
            ),
        ];
        if let Some(advice) = self
            .target
            .listed()
            .iter()
            .find_map(|it| advice_for_task(it))
        {
            return Err(Failure::usage(format!("--cluster: {advice}")));
        }
        let refused = advice.into_iter().find(|(is_given, _)| *is_given);
        refused.map_or(Ok(()), |(_, advice)| Err(Failure::usage(advice)))
    }

    /// Returns the first argument of the command that is also one of these options, without its value.
    /// A `--` before the command declares that all arguments are data.
    pub(super) fn late_option(&self) -> Option<&str> {
        let words = self.command.iter().filter_map(|word| word.to_str());
        let mut words = words.filter(|word| word.starts_with('-')).peekable();
        words.peek()?;
        let before_command = std::env::args_os().rev().nth(self.command.len());
        if before_command.is_some_and(|word| word == "--") {
            return None;
        }
        let mut names = vec!["-h".to_owned(), "--help".to_owned()];
        for option in Self::augment_args(clap::Command::new("cli")).get_arguments() {
            let aliases = option.get_all_aliases().unwrap_or_default();
            let longs = option.get_long().into_iter().chain(aliases);
            names.extend(longs.map(|name| format!("--{name}")));
            // After a command, -2 is a number.
            let short = option.get_short().filter(char::is_ascii_alphabetic);
            names.extend(short.map(|letter| format!("-{letter}")));
        }
        let mut words = words.map(|word| word.split_once('=').map_or(word, |(name, _)| name));
        words.find(|word| names.iter().any(|name| name == word))
    }

    /// Returns the cluster with its login.
    pub(super) fn cluster(&self) -> Result<Cluster, Failure> {
        let (mut addresses, login) = self.target.named(self.target.config().is_none())?;
        let mut login = Login {
            prefers_ipv6: (self.ipv4 || self.ipv6).then_some(self.ipv6),
            is_password_optional: true,
            is_resp3: self.resp3 || ((self.json || self.quoted_json) && !self.resp2),
            database: self.database.unwrap_or(login.database),
            ..login
        };
        if self.askpass {
            login.set_password_line(&password::ask().map_err(unreadable_input)?);
        }
        if addresses.is_empty() {
            addresses.push(self.local_node(&mut login)?);
        }
        let mut cluster = Cluster::new(addresses, login);
        cluster.keep_port();
        if let Some(timeout) = self.timeout {
            cluster.set_connect_timeout(if timeout.is_zero() {
                SECONDS_MAX
            } else {
                timeout
            });
        }
        Ok(cluster)
    }

    /// Returns true if every member would answer alike. Commands from the input may concern the node itself.
    fn suits_any_member(&self) -> bool {
        let walks_keys = self.scan || self.bigkeys || self.memkeys;
        self.command().is_ok_and(|words| match words.is_empty() {
            true => walks_keys,
            false => super::scope::is_of_cluster(&Vec::from_iter(words.iter().map(Vec::as_slice))),
        })
    }

    fn local_node(&self, login: &mut Login) -> Result<Address, Failure> {
        let found = match self.suits_any_member() {
            true => local::any_member(self.target.config(), login),
            false => local::node(self.target.config(), login),
        };
        match found {
            // Scripts for redis-cli must also run for a user who cannot read the node's files.
            Err(Failure::Usage(line)) if self.target.config().is_none() => {
                eprintln!("quorate: ignoring the local settings: {line}");
                Ok(Address::new("127.0.0.1", 6379))
            }
            address => address,
        }
    }

    /// The command on the command line; empty if there is none.
    pub(super) fn command(&self) -> Result<Vec<Vec<u8>>, Failure> {
        let mut args: Vec<Vec<u8>> = self
            .command
            .iter()
            .cloned()
            .map(OsString::into_vec)
            .collect();
        if self.quoted_input {
            args = args
                .iter()
                .map(|arg| unquote(arg))
                .collect::<Result<_, _>>()?;
        }
        if let Some(path) = &self.eval {
            let unreadable = |error| Failure::usage(format!("--eval: {}: {error}", path.display()));
            let script = std::fs::read(path).and_then(|it| Ok(without_mark(&it)?.to_vec()));
            let script = script.map_err(unreadable)?;
            let comma = args.iter().position(|arg| arg == b",");
            let key_count = comma.unwrap_or(args.len());
            if let Some(comma) = comma {
                args.remove(comma);
            }
            args.splice(..0, [b"EVAL".into(), script, key_count.to_string().into()]);
        }
        if let Some(tag) = &self.input_tag {
            let missing = || Failure::usage(format!("-X: no argument of the command is {tag}"));
            let arg = args
                .iter_mut()
                .find(|arg| *arg == tag.as_bytes())
                .ok_or_else(missing)?;
            *arg = whole_input()?;
        } else if self.input_last && !args.is_empty() {
            args.push(whole_input()?);
        }
        Ok(args)
    }

    /// The pattern of keys to scan.
    pub(super) fn pattern(&self) -> Result<Vec<u8>, Failure> {
        match &self.quoted_pattern {
            Some(quoted) => unquote(quoted.as_bytes()),
            None => Ok(self.pattern.clone().into_vec()),
        }
    }

    /// Returns the size of a page of SCAN. With pauses it is redis-cli's, so that `-i` sets the same pace.
    pub(super) fn page_keys(&self) -> u32 {
        let has_pauses = self.interval.is_some_and(|pause| !pause.is_zero());
        self.count.unwrap_or(if has_pauses { 10 } else { 1000 })
    }

    pub(super) fn style(&self) -> Style {
        let is_terminal = std::io::stdout().is_terminal();
        let format = match () {
            () if self.csv => Format::Csv,
            () if self.json => Format::Json,
            () if self.quoted_json => Format::QuotedJson,
            () if self.no_raw || (is_terminal && !self.raw) => Format::Terminal,
            () => Format::Raw,
        };
        let delimiter = |given: &Option<String>| given.as_deref().unwrap_or("\n").into();
        Style {
            format,
            element_delimiter: delimiter(&self.element_delimiter),
            reply_delimiter: delimiter(&self.reply_delimiter),
            shows_pushes: self.show_pushes.unwrap_or(true),
            has_colours: is_terminal
                && format == Format::Terminal
                && std::env::var_os("NO_COLOR").is_none(),
            has_failures_apart: !self.command.is_empty() || self.eval.is_some() || self.scan,
        }
    }
}

/// The longest time that an option may give: a year.
const SECONDS_MAX: Duration = Duration::from_secs(365 * 86_400);

fn seconds(text: &str) -> Result<Duration, &'static str> {
    let time = text
        .parse()
        .ok()
        .and_then(|seconds| Duration::try_from_secs_f64(seconds).ok());
    time.filter(|time| *time <= SECONDS_MAX)
        .ok_or("write seconds, such as 2 or 0.1")
}

/// In redis-cli, `--cluster` is followed by a task, which another command does here.
fn advice_for_task(text: &str) -> Option<String> {
    let command = match text {
        "create" => "serve --cluster",
        "check" | "info" => "status",
        "del-node" => "remove-node",
        "call" => "cli -h HOST -p PORT COMMAND",
        "set-timeout" => "serve --election-timeout",
        "add-node" | "import" | "backup" | "help" => text,
        "reshard" | "rebalance" | "fix" => {
            return Some("shards balance themselves, so there are no slots to move".into());
        }
        _ => return None,
    };
    Some(format!("use `quorate {command}` for that"))
}

fn unquote(text: &[u8]) -> Result<Vec<u8>, Failure> {
    match resp::split_args(text).as_deref() {
        Ok([word]) => Ok(word.clone()),
        _ => Err(Failure::usage(format!(
            "{} is not one quoted string",
            text.escape_ascii()
        ))),
    }
}

fn whole_input() -> Result<Vec<u8>, Failure> {
    let mut bytes = Vec::new();
    std::io::stdin()
        .read_to_end(&mut bytes)
        .map_err(unreadable_input)?;
    Ok(bytes)
}

pub(super) fn unreadable_input(error: impl std::fmt::Display) -> Failure {
    Failure::running(format!("cannot read standard input: {error}"))
}
