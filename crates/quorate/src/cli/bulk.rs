//! `--pipe`: sends the requests on standard input, and counts the replies.

use std::{
    fmt::Display,
    io::{Read, Write},
    thread,
    time::{Duration, Instant},
};

use resp::{Limits, RequestParser};
use server::config::text_file::MARK;

use super::{
    arguments::unreadable_input,
    line::{Command, check_command},
    session::{Answer, PIPELINE_BYTES_MAX, Session},
};
use crate::{
    failure::Failure,
    progress::{Progress, bytes_text, grouped, per_second},
};

/// The bytes of a command's name that an error repeats.
const NAME_BYTES_MAX: usize = 32;

/// Sends all of standard input. Stops at the first request without a reply, so that the count tells where to go on.
pub(super) fn run(session: &mut Session, pause: Duration) -> Result<(), Failure> {
    let (mut error_count, mut reply_count) = (0_u64, 0_u64);
    let stopped = |replies: u64, line: u64, reason: &str| {
        Failure::running(format!(
            "--pipe stopped at line {line}, after {replies} replies: {reason}"
        ))
    };
    let (mut input, mut progress, started) = (Input::new(), Progress::new(), Instant::now());
    while !input.has_ended {
        let batch = input.next_batch()?;
        let answers = session.answers(&batch.commands);
        for ((answer, command), line) in answers.into_iter().zip(&batch.commands).zip(batch.lines) {
            match answer {
                Answer::Failed(reason) => return Err(stopped(reply_count, line, &reason)),
                Answer::Reply(resp::Value::Error(text)) => {
                    let name = command[0][..command[0].len().min(NAME_BYTES_MAX)].escape_ascii();
                    progress.clear();
                    eprintln!("line {line}, {name}: {}", String::from_utf8_lossy(&text));
                    error_count += 1;
                    session.note_failure();
                }
                Answer::Reply(_) => {}
            }
            reply_count += 1;
        }
        if let Some(fault) = batch.fault {
            let reason = format!("{fault}; nothing was sent from that line on");
            return Err(stopped(reply_count, input.line, &reason));
        }
        progress.show(|| {
            let rate = per_second(reply_count, started.elapsed());
            let [replies, rate, errors] = [reply_count, rate, error_count].map(grouped);
            format!(
                "{}, {replies} replies, {rate}/s, {errors} errors",
                input.position()
            )
        });
        thread::sleep(pause);
    }
    progress.clear();
    Ok(writeln!(
        std::io::stdout(),
        "errors: {error_count}, replies: {reply_count}"
    )?)
}

/// Standard input, cut into requests.
struct Input {
    parser: RequestParser,
    /// The beginning of the next request.
    pending: Vec<u8>,
    /// The line on which the next request begins, from 1.
    line: u64,
    bytes_read: u64,
    has_ended: bool,
}

/// The requests that one read has completed.
#[derive(Default)]
struct Batch {
    commands: Vec<Command>,
    /// The first line of each command.
    lines: Vec<u64>,
    /// The reason why the request after them cannot be sent.
    fault: Option<String>,
}

impl Input {
    fn new() -> Input {
        Input {
            parser: RequestParser::new(),
            pending: Vec::new(),
            line: 1,
            bytes_read: 0,
            has_ended: false,
        }
    }

    fn next_batch(&mut self) -> Result<Batch, Failure> {
        let kept = self.pending.len();
        self.pending.resize(kept + PIPELINE_BYTES_MAX, 0);
        let count = std::io::stdin().read(&mut self.pending[kept..]);
        let count = count.map_err(unreadable_input)?;
        self.pending.truncate(kept + count);
        self.bytes_read += count as u64;
        self.has_ended = count == 0;
        // The last line of plain commands may lack its end.
        if self.has_ended && self.pending.first().is_some_and(|first| *first != b'*') {
            self.pending.push(b'\n');
        }
        let mut batch = Batch::default();
        batch.fault = self.take_requests(&mut batch).err();
        if self.has_ended && !self.pending.is_empty() {
            let fault = describe("the request is cut off", &self.pending);
            batch.fault.get_or_insert(fault);
        }
        Ok(batch)
    }

    /// Moves the complete requests into `batch`, up to a malformed one.
    fn take_requests(&mut self, batch: &mut Batch) -> Result<(), String> {
        let mut rest = &self.pending[..];
        loop {
            // Files that were joined by `cat` have a byte order mark each.
            rest = check_command(rest).map_err(|error| error.to_string())?;
            // The rest of a mark may be yet to come.
            if MARK.as_bytes().starts_with(rest) {
                break;
            }
            let is_array = rest.starts_with(b"*");
            let parsed = self.parser.parse(rest, &Limits::AUTHENTICATED);
            let Some(length) = parsed.map_err(|error| describe(error, rest))? else {
                break;
            };
            let (source, ranges) = (self.parser.source(rest), self.parser.args());
            // Like Redis, the parser skips two bytes after an argument without a look at them.
            if is_array
                && ranges
                    .iter()
                    .any(|it| !source[it.end..].starts_with(b"\r\n"))
            {
                return Err("an argument does not end with CRLF at its announced length".into());
            }
            if !ranges.is_empty() {
                let words = ranges.iter().map(|range| source[range.clone()].to_vec());
                batch.commands.push(words.collect());
                batch.lines.push(self.line);
            }
            self.line += rest[..length].iter().filter(|byte| **byte == b'\n').count() as u64;
            rest = &rest[length..];
        }
        self.pending.drain(..self.pending.len() - rest.len());
        Ok(())
    }

    /// Returns the bytes read, and the size of the input if it is a file.
    fn position(&self) -> String {
        let done = bytes_text(self.bytes_read);
        match rustix::fs::fstat(std::io::stdin()).map(|input| input.st_size as u64) {
            Ok(total) if total >= self.bytes_read.max(1) => {
                format!("{done} of {}", bytes_text(total))
            }
            _ => done,
        }
    }
}

/// Describes the fault of a request, and its cause if an editor has changed the ends of its lines.
fn describe(error: impl Display, request: &[u8]) -> String {
    let end = request.iter().position(|byte| b"\r\n".contains(byte));
    match end {
        Some(end) if request[0] == b'*' && !request[end..].starts_with(b"\r\n") => {
            format!("{error}; in Redis's protocol, every line must end with CRLF")
        }
        _ => error.to_string(),
    }
}
