//! Turns a command line that clap refuses into one line with advice.

use std::{
    ffi::OsString,
    io::{Write, stdout},
    process::ExitCode,
};

use clap::error::{ContextKind, ContextValue, ErrorKind};
use server::config::Setting;

use crate::{convert_config, dev, failure::Failure};

/// Prints help or version as clap does, and reduces a usage error to one line.
pub(crate) fn refuse(error: &clap::Error, words: &[OsString]) -> ExitCode {
    let is_asked_for = matches!(
        error.kind(),
        ErrorKind::DisplayHelp
            | ErrorKind::DisplayVersion
            | ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand
    );
    if is_asked_for {
        return match error.print().and_then(|()| stdout().flush()) {
            _ if error.use_stderr() => ExitCode::from(2),
            Ok(()) => ExitCode::SUCCESS,
            Err(cause) => Failure::from(cause).report(),
        };
    }
    let text = error.to_string();
    let reason = text.lines().take_while(|line| !line.trim().is_empty());
    let reason = reason.map(str::trim).collect::<Vec<_>>().join(" ");
    let reason = reason.strip_prefix("error: ").unwrap_or(&reason);
    Failure::usage(format!("{reason}; {}", advice(error, words))).report()
}

fn advice(error: &clap::Error, words: &[OsString]) -> String {
    if let Some(advice) = own_advice(error, words) {
        return advice;
    }
    match (redis_advice(error), suggestion(error)) {
        (Some(advice), Some(meant)) => format!("{advice}; did you mean '{meant}'?"),
        (Some(advice), _) => advice,
        (None, Some(meant)) => format!("did you mean '{meant}'?"),
        (None, None) => "see 'quorate help' or add --help after the subcommand".to_owned(),
    }
}

/// Returns advice for a word that Quorate takes elsewhere, or that other programs take. A similar
/// spelling would be a wrong guess for those.
fn own_advice(error: &clap::Error, words: &[OsString]) -> Option<String> {
    let tool = words.get(1)?.to_str()?;
    let flag =
        (error.get(ContextKind::InvalidArg)).filter(|_| error.kind() == ErrorKind::UnknownArgument);
    let advice = match (tool, flag.map(ToString::to_string)) {
        ("version", _) => "did you mean 'quorate --version'?",
        ("start" | "run" | "up", _) => {
            "'quorate serve' runs one node, and 'quorate dev' a cluster on this machine"
        }
        ("stop" | "down", _) => {
            "a node stops at Ctrl-C or SIGTERM, as from 'systemctl stop quorate'"
        }
        ("dev", Some(flag)) => {
            return dev::advice_for_flag(&flag).or_else(|| parameter_advice(&flag));
        }
        (_, Some(flag)) if tool == "serve" || tool.starts_with("--") => {
            return parameter_advice(&flag);
        }
        _ => return None,
    };
    Some(advice.to_owned())
}

/// Returns advice for a flag that names a parameter of the cluster which has no setting.
fn parameter_advice(flag: &str) -> Option<String> {
    let name = flag.strip_prefix("--")?;
    let is_parameter = kv::SETTINGS.iter().any(|it| it.name == name);
    (is_parameter && Setting::by_key(name).is_none()).then(|| {
        format!("only CONFIG SET changes it: once the cluster runs, use 'quorate cli config set {name} VALUE'")
    })
}

/// Returns advice for a command line that was meant for redis-server.
fn redis_advice(error: &clap::Error) -> Option<String> {
    let usage = error.get(ContextKind::Usage)?.to_string();
    let argument = match error.kind() {
        ErrorKind::InvalidSubcommand => error.get(ContextKind::InvalidSubcommand)?,
        ErrorKind::UnknownArgument if usage.contains(" serve") || usage.contains("<COMMAND>") => {
            error.get(ContextKind::InvalidArg)?
        }
        _ => return None,
    };
    convert_config::advice::for_argument(&argument.to_string())
}

/// Returns the subcommand, flag or value that a wrong command line probably meant.
fn suggestion(error: &clap::Error) -> Option<&str> {
    let context = |kind| match error.get(kind)? {
        ContextValue::String(text) => Some(text.as_str()),
        // The best match comes last.
        ContextValue::Strings(texts) => texts.last().map(String::as_str),
        _ => None,
    };
    let usage = error.get(ContextKind::Usage);
    let is_serve = usage.is_some_and(|usage| usage.to_string().contains(" serve"));
    match context(ContextKind::InvalidArg) {
        // Flags of redis-server, whose spelling is nothing like ours.
        Some("--port" | "-p") if is_serve => Some("--bind HOST:PORT"),
        Some("--dir") if is_serve => Some("--data-dir"),
        _ => context(ContextKind::SuggestedSubcommand)
            .or_else(|| context(ContextKind::SuggestedArg))
            .or_else(|| context(ContextKind::SuggestedValue)),
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;
    use crate::Arguments;

    #[test]
    fn a_word_in_the_wrong_place_gets_exact_advice() {
        let config_set = "use 'quorate cli config set search-timeout VALUE'";
        for (line, end) in [
            ("quorate version", "did you mean 'quorate --version'?"),
            ("quorate start", "'quorate dev' a cluster on this machine"),
            (
                "quorate dev --redis-mode cluster",
                "'quorate dev -- --redis-mode cluster'",
            ),
            (
                "quorate dev --read-lease=1s",
                "'quorate dev -- --read-lease DURATION|off'",
            ),
            ("quorate dev --bind x:1", "--port BASE"),
            ("quorate dev --node 5", "did you mean '--nodes'?"),
            ("quorate serve --search-timeout 5", config_set),
            ("quorate dev --search-timeout 5", config_set),
        ] {
            let words = Vec::from_iter(line.split(' ').map(OsString::from));
            let advice = advice(&crate::parse(&words).expect_err(line), &words);
            assert!(advice.ends_with(end), "{line}: {advice}");
        }
    }

    #[test]
    fn near_misses_get_a_suggestion() {
        for (line, meant) in [
            ("quorate sreve", Some("serve")),
            ("quorate serve --port 7000", Some("--bind HOST:PORT")),
            ("quorate status --wacth", Some("--watch")),
            ("quorate status --wait redy", Some("ready")),
            ("quorate status --xyz", None),
        ] {
            let error = Arguments::try_parse_from(line.split(' ')).expect_err(line);
            assert_eq!(suggestion(&error), meant, "{line}");
        }
    }
}
