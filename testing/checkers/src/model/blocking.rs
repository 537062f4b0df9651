//! Blocking commands, taken apart into commands on one key.

use crate::history::Reply;
use crate::model::natural;
use crate::model::typed::Typed;

/// The names of the commands.
pub const NAMES: [&str; 9] = [
    "BLPOP",
    "BRPOP",
    "BLMPOP",
    "BLMOVE",
    "BRPOPLPUSH",
    "BZPOPMIN",
    "BZPOPMAX",
    "BZMPOP",
    "XREADGROUP",
];

/// A command that takes elements from the first of its keys that has some, or waits.
#[derive(Clone, Debug)]
pub struct Blocking<'a> {
    pub keys: Vec<&'a [u8]>,
    /// The command that takes the elements. It replies a list.
    pub take: Typed,
    /// The key to which the element moves, and the command that pushes it there.
    pub destination: Option<(&'a [u8], &'static str)>,
    /// The time that the client waits; 0 for ever.
    pub timeout_ms: u64,
}

impl<'a> Blocking<'a> {
    /// Returns `None` if this is no blocking command in a form that the model knows.
    pub fn new(name: &str, args: &[&'a [u8]]) -> Option<Blocking<'a>> {
        let one: &[u8] = b"1";
        let (keys, pop, most, destination, timeout) = match (name, args) {
            ("BLPOP" | "BRPOP" | "BZPOPMIN" | "BZPOPMAX", [keys @ .., timeout]) => {
                (keys, &name[1..], one, None, timeout)
            }
            ("BLMPOP" | "BZMPOP", [timeout, _, keys @ .., end, b"COUNT", most]) => {
                (keys, at_end(end)?.0, *most, None, timeout)
            }
            ("BLMOVE", [_, key, from, to, timeout]) => (
                &args[..1],
                at_end(from)?.0,
                one,
                Some((*key, at_end(to)?.1)),
                timeout,
            ),
            ("BRPOPLPUSH", [_, key, timeout]) => {
                (&args[..1], "RPOP", one, Some((*key, "LPUSH")), timeout)
            }
            ("XREADGROUP", [b"GROUP", group, consumer, rest @ ..]) => {
                let [b"COUNT", most, b"BLOCK", timeout, b"STREAMS", key, b">"] = rest else {
                    return None;
                };
                return Some(Blocking {
                    keys: vec![*key],
                    take: Typed::new(name, &[*group, *consumer, *most])?,
                    destination: None,
                    timeout_ms: natural(timeout)? as u64,
                });
            }
            _ => return None,
        };
        let seconds: f64 = std::str::from_utf8(timeout).ok()?.parse().ok()?;
        Some(Blocking {
            keys: keys.to_vec(),
            take: Typed::new(pop, &[most])?,
            destination,
            timeout_ms: (seconds * 1000.0).ceil() as u64,
        })
    }

    /// Returns the key and the command that put back the elements of a flat reply. `None` if it is not the reply of a pop.
    pub fn undo(&self, reply: &Reply) -> Option<(Vec<u8>, Typed)> {
        let push = match self.take.name {
            "LPOP" => "LPUSH",
            "RPOP" => "RPUSH",
            "ZPOPMIN" | "ZPOPMAX" => "ZADD",
            _ => return None,
        };
        // In reverse, elements get their old order, and a score stands before its member.
        let mut items: Vec<&[u8]> = reply.texts().collect();
        items.reverse();
        Some((items.pop()?.to_vec(), Typed::new(push, &items)?))
    }
}

/// Returns the commands that pop and push at an end.
fn at_end(end: &[u8]) -> Option<(&'static str, &'static str)> {
    match end {
        b"LEFT" => Some(("LPOP", "LPUSH")),
        b"RIGHT" => Some(("RPOP", "RPUSH")),
        b"MIN" => Some(("ZPOPMIN", "ZADD")),
        b"MAX" => Some(("ZPOPMAX", "ZADD")),
        _ => None,
    }
}
