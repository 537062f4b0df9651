//! `--pipe`: sends the requests on standard input, and counts the replies.

use std::{
    io::{Read, Write},
    thread,
    time::Duration,
};

use resp::{Limits, RequestParser};

use super::{
    arguments::unreadable_input,
    line::Command,
    session::{Answer, PIPELINE_BYTES_MAX, Session},
};
use crate::failure::Failure;

/// Sends all of standard input. Stops at the first request without a reply, so that the count tells where to go on.
pub(super) fn run(session: &mut Session, pause: Duration) -> Result<(), Failure> {
    let (mut error_count, mut reply_count) = (0_u64, 0_u64);
    let stopped = |replies: u64, reason: &str| {
        Failure::running(format!("--pipe stopped after {replies} replies: {reason}"))
    };
    let (mut parser, mut input) = (RequestParser::new(), Vec::new());
    let mut chunk = vec![0; PIPELINE_BYTES_MAX];
    let mut has_ended = false;
    while !has_ended {
        let count = std::io::stdin()
            .read(&mut chunk)
            .map_err(unreadable_input)?;
        input.extend_from_slice(&chunk[..count]);
        has_ended = count == 0;
        // The last line of plain commands may lack its end.
        if has_ended && input.first().is_some_and(|first| *first != b'*') {
            input.push(b'\n');
        }
        let (commands, is_sound) = take_requests(&mut parser, &mut input);
        for answer in session.answers(&commands) {
            match answer {
                Answer::Failed(reason) => return Err(stopped(reply_count, &reason)),
                Answer::Reply(resp::Value::Error(text)) => {
                    eprintln!("{}", String::from_utf8_lossy(&text));
                    error_count += 1;
                    session.note_failure();
                }
                Answer::Reply(_) => {}
            }
            reply_count += 1;
        }
        if !is_sound || (has_ended && !input.is_empty()) {
            return Err(stopped(
                reply_count,
                "the next request is malformed or cut off, and was not sent",
            ));
        }
        thread::sleep(pause);
    }
    Ok(writeln!(
        std::io::stdout(),
        "errors: {error_count}, replies: {reply_count}"
    )?)
}

/// Takes the complete requests out of `input`. Also returns false if the next one is malformed.
fn take_requests(parser: &mut RequestParser, input: &mut Vec<u8>) -> (Vec<Command>, bool) {
    let (mut commands, mut taken) = (Vec::new(), 0);
    let is_sound = loop {
        let rest = &input[taken..];
        match parser.parse(rest, &Limits::AUTHENTICATED) {
            Ok(Some(length)) => taken += length,
            outcome => break outcome.is_ok(),
        }
        let (source, ranges) = (parser.source(rest), parser.args());
        if !ranges.is_empty() {
            commands.push(
                ranges
                    .iter()
                    .map(|range| source[range.clone()].to_vec())
                    .collect(),
            );
        }
    };
    input.drain(..taken);
    (commands, is_sound)
}
