//! The commands that can run lazily, with bounds on their effects.
//!
//! Such a command touches only its first argument's key, has a short reply, and takes time in
//! proportion to its arguments.

use crate::command::CommandSpec;
use crate::number::parse_integer;

/// More than a new key with an expiry counts towards `maxmemory`, apart from its name and value.
const KEY_BYTES: u64 = 192;

/// More than an element counts, apart from its bytes.
const ARGUMENT_BYTES: u64 = 32;

/// More than a small collection grows when it changes its encoding.
const CONVERSION_BYTES: u64 = 16 << 10;

/// Bounds on the effects that some commands have beyond their own keys.
#[derive(Debug)]
pub(super) struct Bounds {
    /// The most that they add to the count of `maxmemory`.
    pub(super) growth_bytes: u64,
    /// The shortest time to live that they set.
    ttl_ms: u64,
    /// The earliest absolute expiry that they set.
    expiry_ms: u64,
}

impl Bounds {
    pub(super) const NONE: Bounds = Bounds {
        growth_bytes: 0,
        ttl_ms: u64::MAX,
        expiry_ms: u64::MAX,
    };

    /// Returns the bounds of a request with a valid arity, or `None` if it cannot run lazily.
    pub(super) fn of(spec: &CommandSpec, args: &[&[u8]]) -> Option<Bounds> {
        // Sorted sets and the index of expiries hold a name twice.
        let bytes = |arg: &&[u8]| ARGUMENT_BYTES + 2 * arg.len() as u64;
        let mut bounds = Bounds {
            growth_bytes: KEY_BYTES + args[1..].iter().map(bytes).sum::<u64>(),
            ..Bounds::NONE
        };
        match spec.name {
            _ if !spec.container.is_empty() => return None,
            "del" | "unlink" | "persist" | "hdel" | "srem" | "zrem" => bounds.growth_bytes = 0,
            "mset" | "setnx" | "append" | "incr" | "incrby" | "decr" | "decrby" => {}
            "hset" | "hmset" | "hsetnx" | "hincrby" | "sadd" | "zadd" | "zincrby" | "lpush"
            | "rpush" => bounds.growth_bytes += CONVERSION_BYTES,
            "setex" | "expire" => bounds.add_expiry(b"ex", args[2])?,
            "psetex" | "pexpire" => bounds.add_expiry(b"px", args[2])?,
            "expireat" => bounds.add_expiry(b"exat", args[2])?,
            "pexpireat" => bounds.add_expiry(b"pxat", args[2])?,
            "set" => {
                let mut options = args[3..].iter();
                while let Some(option) = options.next() {
                    let is = |name: &str| option.eq_ignore_ascii_case(name.as_bytes());
                    if !(is("nx") || is("xx") || is("keepttl")) {
                        bounds.add_expiry(option, options.next()?)?;
                    }
                }
            }
            _ => return None,
        }
        Some(bounds)
    }

    pub(super) fn add(&mut self, other: &Bounds) {
        self.growth_bytes += other.growth_bytes;
        self.ttl_ms = self.ttl_ms.min(other.ttl_ms);
        self.expiry_ms = self.expiry_ms.min(other.expiry_ms);
    }

    /// Returns the earliest expiry that the commands set if they run at `time_ms`.
    pub(super) fn first_expiry(&self, time_ms: u64) -> u64 {
        self.expiry_ms.min(time_ms.saturating_add(self.ttl_ms))
    }

    /// Adds an expiry, given as an option of SET.
    fn add_expiry(&mut self, option: &[u8], value: &[u8]) -> Option<()> {
        let is = |name: &str| option.eq_ignore_ascii_case(name.as_bytes());
        let (bound, unit_ms) = match () {
            () if is("ex") => (&mut self.ttl_ms, 1_000),
            () if is("px") => (&mut self.ttl_ms, 1),
            () if is("exat") => (&mut self.expiry_ms, 1_000),
            () if is("pxat") => (&mut self.expiry_ms, 1),
            () => return None,
        };
        let value = u64::try_from(parse_integer(value)?).ok()?;
        *bound = value.saturating_mul(unit_ms).min(*bound);
        Some(())
    }
}
