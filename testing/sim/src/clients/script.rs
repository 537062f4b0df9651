//! A script that runs the commands in its arguments. The history records it as a transaction of these commands.

use crate::clients::commands::{Command, command};

/// The least value that clients give `script-steps-max`.
pub(super) const LIMIT_MIN: u64 = 4_000;

/// The greatest such value.
pub(super) const LIMIT_MAX: u64 = 4_500;

/// The turns of a script that stays far below that limit.
pub(super) const FEW_TURNS_MAX: u64 = 200;

/// The script first checks that a setting of the run before is gone. It loops last, so a stop must undo every command.
/// It gives up if a full store refuses its first write.
const SOURCE: &[u8] = b"
    assert(cjson.encode_max_depth() ~= 7, 'a setting has survived its run')
    cjson.encode_max_depth(7)
    local replies, at = {}, 2
    while ARGV[at] do
        local last = at + ARGV[at]
        local reply = redis.pcall(unpack(ARGV, at + 1, last))
        if type(reply) == 'table' and reply.err and reply.err:sub(1, 3) == 'OOM' then return reply end
        replies[#replies + 1] = reply
        at = last + 1
    end
    for i = 1, tonumber(ARGV[1]) do end
    return replies";

/// The arguments of the script.
pub(crate) struct Script<'a, 'b> {
    /// The turns of its loop. Each is a step.
    pub(crate) turns: u64,
    pub(crate) commands: Vec<&'b [&'a [u8]]>,
}

/// Returns the request that runs these commands.
pub(crate) fn encode(commands: &[Command], turns: u64) -> Command {
    let mut request = command(&[b"EVAL", SOURCE, b"0", turns.to_string().as_bytes()]);
    for command in commands {
        request.push(command.len().to_string().into_bytes());
        request.extend_from_slice(command);
    }
    request
}

/// Returns `None` if the request is not one of [`encode`].
pub(crate) fn decode<'a, 'b>(request: &'b [&'a [u8]]) -> Option<Script<'a, 'b>> {
    let number = |text: &[u8]| std::str::from_utf8(text).ok()?.parse::<usize>().ok();
    let [b"EVAL", SOURCE, _, turns, rest @ ..] = request else {
        return None;
    };
    let (mut commands, mut rest) = (Vec::new(), rest);
    while let [length, words @ ..] = rest {
        let (command, behind) = words.split_at_checked(number(length)?)?;
        commands.push(command);
        rest = behind;
    }
    Some(Script {
        turns: number(turns)? as u64,
        commands,
    })
}
