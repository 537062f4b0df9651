//! Arranges the help of all subcommands: `-h` fits one screen, and `--help` has everything.

use std::ffi::OsString;

use clap::{Arg, ArgAction, Command};

/// The id of the flag that shares the letter `h` with the help.
pub(crate) const HOST: &str = "node-host";

/// The flags that the short help of a subcommand shows, if it has too many for one screen.
const SHORT_LISTS: &[(&str, &str)] = &[
    (
        "serve",
        "config check join replace node-id cluster bind admin-bind zone data-dir requirepass-file certs-dir maxmemory",
    ),
    (
        "restore",
        "from time before shard config check node-id cluster data-dir",
    ),
    (
        "cli",
        "cluster host port uri certs-dir user pass-file db eval json scan bigkeys stat pipe",
    ),
    (
        "import",
        "from time match db dry-run replace keep follow cutover users cluster host port certs-dir user pass-file",
    ),
];

/// The flags that connect to a cluster. The short help of the other subcommands omits the rare ones.
const USUAL: &str = "cluster host port certs-dir user pass-file";
const RARE: &str = "socket uri config pass tls cacert sni cert key";

/// Returns true if the command line has only the names of a tool, and then `-h`.
///
/// redis-cli names a host with `-h`, so a script can leave the letter bare through a variable that is not set.
/// Help exits with 0, which would tell such a script that its command has run.
pub(crate) fn is_lone_letter(words: &[OsString], program: fn() -> Command) -> bool {
    let [_, names @ .., last] = words else {
        return false;
    };
    last == "-h"
        && (names.iter())
            .try_fold(&program(), |tool, name| tool.find_subcommand(name))
            .is_some()
}

/// Returns true if a command line that gives help does so through `-h`, and not through `--help` or `help`.
pub(crate) fn has_only_letter(words: &[OsString]) -> bool {
    let is_flag = |word: &OsString| word.as_encoded_bytes().starts_with(b"-");
    words.iter().any(is_flag) && !words.iter().any(|it| it == "--help")
}

/// Returns the program with its help arranged.
pub(crate) fn arranged(program: Command, asks_for_help: bool) -> Command {
    program.mut_subcommands(|tool| shortened(with_letter(tool, asks_for_help)))
}

fn with_letter(tool: Command, asks_for_help: bool) -> Command {
    if !tool.get_arguments().any(|it| it.get_id() == HOST) {
        return tool;
    }
    let help = Arg::new("help")
        .long("help")
        .action(ArgAction::Help)
        .help("Print help");
    // The setting reaches the tool's own subcommands, where the letter stays the help.
    let tool = (tool.disable_help_flag(true)).mut_subcommands(|it| it.arg(help.clone().short('h')));
    match asks_for_help {
        true => tool
            .arg(help.short('h'))
            .mut_arg(HOST, |host| host.help("Host of one node, also as -h HOST")),
        false => tool.arg(help).mut_arg(HOST, |host| host.short('h')),
    }
}

/// Leaves the usual flags in the short help, each with its first sentence.
fn shortened(tool: Command) -> Command {
    let listed = SHORT_LISTS.iter().find(|it| it.0 == tool.get_name());
    let connects = tool.get_arguments().any(|it| it.get_id() == HOST);
    let has = |list: &str, flag: &str| list.split(' ').any(|it| it == flag);
    let is_omitted = |flag: &str| match listed {
        Some((_, shown)) => !has(shown, flag),
        None => connects && has(RARE, flag),
    };
    let tool = tool.mut_args(|arg| {
        let is_hidden = arg.get_long().map_or(!arg.is_positional(), is_omitted);
        let names_cluster =
            (arg.get_long()).is_some_and(|it| connects && (has(USUAL, it) || has(RARE, it)));
        let arg = with_first_sentence(arg).hide_short_help(is_hidden);
        match names_cluster {
            true => arg.help_heading("Connecting"),
            false => arg,
        }
    });
    let pointer = format!(
        "See `quorate {} --help` for all options and details.",
        tool.get_name()
    );
    match tool.get_after_help().cloned() {
        Some(details) => tool.after_long_help(details),
        None => tool.after_long_help(""),
    }
    .after_help(pointer)
}

fn with_first_sentence(arg: Arg) -> Arg {
    let Some(text) = arg.get_help().map(ToString::to_string) else {
        return arg;
    };
    let ends = [". ", " [default"]
        .into_iter()
        .filter_map(|it| text.find(it));
    let first = text[..ends.min().unwrap_or(text.len())]
        .trim_end_matches('.')
        .to_owned();
    let whole = arg.get_long_help().cloned().unwrap_or(text.into());
    arg.help(first).long_help(whole)
}
