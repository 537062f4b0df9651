//! Adapts an encoded request for another attempt.

use kv::ShardRule;
use resp::encode_request;

use crate::replies::{contents, elements};

/// Turns EVALSHA into EVAL, or EVALSHA_RO into EVAL_RO. It keeps the rights that it needs.
pub(crate) fn with_source(request: &[u8], source: &[u8], is_write: bool) -> Vec<u8> {
    let mut args: Vec<&[u8]> = elements(request).map(contents).collect();
    if let [name, script, ..] = &mut args[..] {
        *name = kv::users::supplied::marked_name(is_write);
        *script = source;
    }
    encoded(&args)
}

/// Takes the time that a blocking command has waited off its timeout. Returns `None` if it has no timeout.
pub(crate) fn with_less_time(request: &[u8], rule: ShardRule, waited_ms: u64) -> Option<Vec<u8>> {
    let mut args: Vec<&[u8]> = elements(request).map(contents).collect();
    let (at, ms_each) = match rule {
        ShardRule::StreamRead => (place_of_block(&args, 1)?, 1.0),
        ShardRule::GroupRead => (place_of_block(&args, 4)?, 1.0),
        ShardRule::TimeoutFirst => (1, 1_000.0),
        _ => (args.len().checked_sub(1)?, 1_000.0),
    };
    let timeout: f64 = str::from_utf8(args.get(at)?).ok()?.parse().ok()?;
    // A timeout of 0 never ends.
    let left_ms =
        (timeout > 0.0).then(|| (timeout * ms_each - waited_ms as f64).ceil().max(1.0))?;
    let text = (left_ms / ms_each).to_string();
    args[at] = text.as_bytes();
    Some(encoded(&args))
}

/// Gives an XREAD the stream ids of `resolved`, which is the same command with an id for each `$`.
pub(crate) fn with_ids(request: &[u8], resolved: &[Vec<u8>]) -> Option<Vec<u8>> {
    let mut args: Vec<&[u8]> = elements(request).map(contents).collect();
    let streams = args
        .iter()
        .position(|it| it.eq_ignore_ascii_case(b"streams"))?;
    let first = args.len() - (args.len() - streams - 1) / 2;
    let ids = resolved
        .get(first..)
        .filter(|_| resolved.len() == args.len())?;
    args.splice(first.., ids.iter().map(Vec::as_slice));
    Some(encoded(&args))
}

/// Returns the place of the value of BLOCK among the options from `first` on.
fn place_of_block(args: &[&[u8]], first: usize) -> Option<usize> {
    let is = |at: &usize, name: &[u8]| args[*at].eq_ignore_ascii_case(name);
    let mut options = (first..args.len()).take_while(|at| !is(at, b"streams"));
    options.find(|at| is(at, b"block")).map(|at| at + 1)
}

fn encoded(args: &[&[u8]]) -> Vec<u8> {
    let mut request = Vec::new();
    encode_request(&mut request, args);
    request
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_blocking_command_keeps_the_rest_of_its_timeout() {
        let request = |line: &str| encoded(&Vec::from_iter(line.split(' ').map(str::as_bytes)));
        let cases = [
            ("BLPOP a 2", Some("BLPOP a 0.5")),
            ("blmove a b LEFT LEFT 1", Some("blmove a b LEFT LEFT 0.001")),
            ("BZMPOP 10 1 a MIN", Some("BZMPOP 8.5 1 a MIN")),
            (
                "XREAD BLOCK 2000 STREAMS a 0",
                Some("XREAD BLOCK 500 STREAMS a 0"),
            ),
            (
                "XREADGROUP GROUP block c block 1600 STREAMS a >",
                Some("XREADGROUP GROUP block c block 100 STREAMS a >"),
            ),
            ("XREAD STREAMS block 9", None),
            ("BLPOP a 0", None),
            ("BLPOP a soon", None),
        ];
        for (line, rest) in cases {
            let spec = line
                .split(' ')
                .next()
                .and_then(|it| kv::lookup(it.as_bytes()));
            let rule = spec.expect("a command").shard_rule;
            let shortened = with_less_time(&request(line), rule, 1_500);
            assert_eq!(shortened, rest.map(request), "{line}");
        }
    }
}
