//! `quorate cli`: a prompt, commands from a pipe, one command, or a tool such as `--scan`.
//!
//! All of them talk to the cluster through a [`session`]. Every Redis command is sent as it was typed. A few
//! plain words are there for people who do not know Redis: see [mod@line].

mod arguments;
mod bulk;
mod execute;
mod figures;
mod hints;
mod line;
mod output;
mod password;
mod prompt;
mod scan;
mod scope;
mod session;
mod subscription;
mod text;

use std::{
    io::{BufRead, BufReader, IsTerminal, Write},
    process::ExitCode,
    time::Duration,
};

pub(crate) use self::arguments::CliArguments;
use self::{
    execute::{execute, repeat},
    line::Line,
    scan::Measure,
    session::{PIPELINE_BYTES_MAX, Session},
};
use crate::{client::Scan, failure::Failure};

/// The maximum number of piped commands to send before reading replies.
const PIPELINE_COMMANDS_MAX: usize = 512;

/// Runs a tool, or the commands that are typed, piped or given.
pub(crate) fn run(arguments: &CliArguments) -> Result<ExitCode, Failure> {
    if arguments.version {
        writeln!(std::io::stdout(), "quorate {}", crate::VERSION)?;
        return Ok(ExitCode::SUCCESS);
    }
    arguments.check()?;
    if let Some(option) = arguments.late_option() {
        eprintln!(
            "quorate: warning: {option} follows the command, so it is sent as an argument and is no \
             option: put options before the command, or -- to send such words without this warning"
        );
    }
    let reply_timeout = Some(arguments.pipe_timeout).filter(|timeout| !timeout.is_zero());
    let session = &mut Session::new(
        arguments.cluster()?,
        arguments.target.names_one_node(),
        arguments.style(),
        reply_timeout,
    );
    let command = arguments.command()?;
    let keys = Scan::new(Some(arguments.pattern()?), arguments.page_keys().into());
    let interval = |seconds| arguments.interval.unwrap_or(Duration::from_secs(seconds));
    if !command.is_empty() {
        repeat(
            session,
            &Line::of_args(command),
            arguments.repeat,
            interval(0),
        )?;
    } else if arguments.scan {
        scan::list(session, keys, interval(0))?;
    } else if arguments.bigkeys {
        scan::biggest(session, keys, Measure::Elements, interval(0))?;
    } else if arguments.memkeys || arguments.memkeys_samples.is_some() {
        let measure = Measure::Memory(arguments.memkeys_samples);
        scan::biggest(session, keys, measure, interval(0))?;
    } else if arguments.stat {
        figures::stat(session, interval(1))?;
    } else if arguments.latency {
        figures::latency(session, interval(1), false)?;
    } else if arguments.latency_history {
        figures::latency(session, interval(15), true)?;
    } else if arguments.pipe {
        bulk::run(session, interval(0))?;
    } else if std::io::stdin().is_terminal() {
        prompt::run(session)?;
        return Ok(ExitCode::SUCCESS);
    } else {
        run_pipe(session)?;
        // With an empty variable, `-h $HOST ping` names the host `ping` and no command.
        if arguments.target.names_host() {
            session.check_reached()?;
        }
    }
    Ok(if session.has_failed() {
        ExitCode::FAILURE
    } else {
        ExitCode::SUCCESS
    })
}

/// Executes lines from standard input until it ends. Pipelines commands while more input is
/// buffered.
fn run_pipe(session: &mut Session) -> Result<(), Failure> {
    let mut input = BufReader::with_capacity(PIPELINE_BYTES_MAX, std::io::stdin().lock());
    let mut commands = Vec::new();
    let mut bytes_pending = 0;
    let mut bytes = Vec::new();
    let unreadable =
        |error| Failure::running(format!("cannot read commands from standard input: {error}"));
    loop {
        bytes.clear();
        if input.read_until(b'\n', &mut bytes).map_err(unreadable)? == 0 {
            break;
        }
        while bytes
            .last()
            .is_some_and(|byte| matches!(byte, b'\n' | b'\r'))
        {
            bytes.pop();
        }
        let count = bytes.len() + 1;
        let is_full =
            bytes_pending + count > PIPELINE_BYTES_MAX || commands.len() >= PIPELINE_COMMANDS_MAX;
        if is_full {
            session.execute_all(std::mem::take(&mut commands))?;
            bytes_pending = 0;
        }
        // Files that were joined by `cat` have a byte order mark each.
        let line = match line::check_command(&bytes) {
            Ok(line) => line,
            Err(error) => {
                session.execute_all(commands)?;
                return Err(unreadable(error));
            }
        };
        match Line::parse(line) {
            Line::Empty => {}
            Line::Command(command) => {
                commands.push(command);
                bytes_pending += count;
            }
            Line::Quit => break,
            other => {
                session.execute_all(std::mem::take(&mut commands))?;
                execute(session, other)?;
            }
        }
        // The writer may wait for replies before it sends more lines.
        if input.buffer().is_empty() {
            session.execute_all(std::mem::take(&mut commands))?;
            bytes_pending = 0;
        }
    }
    session.execute_all(commands)?;
    std::io::stdout().flush()?;
    Ok(())
}
