//! Rules for comparing replies.

use resp::Value;

/// The time by which one server may run a command later. A failover delays it, and the generated times are far apart.
const DELAY_SECONDS: i64 = 10;

/// How the replies to a command are compared.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Mode {
    /// Byte for byte.
    Exact,
    /// Numbers may differ by this much, because time passes. Negative numbers must match.
    Clock(i64),
    /// The same elements in any order.
    Unordered,
    /// The same fields and values, with the fields in any order.
    UnorderedPairs,
    /// Only the types must match.
    Kind,
    /// Like `Exact`, but the caller compares arrays element by element, each in its command's mode.
    Transaction,
}

pub fn mode(command: &[Vec<u8>]) -> Mode {
    let word = |index: usize| {
        let word = command.get(index).map(|word| word.to_ascii_lowercase());
        String::from_utf8(word.unwrap_or_default()).unwrap_or_default()
    };
    match (word(0).as_str(), word(1).as_str()) {
        ("ttl" | "expiretime" | "httl" | "hexpiretime", _) => Mode::Clock(DELAY_SECONDS),
        ("pttl" | "pexpiretime" | "hpttl" | "hpexpiretime", _) => Mode::Clock(1000 * DELAY_SECONDS),
        ("smembers" | "sinter" | "sunion" | "sdiff" | "sscan", _) => Mode::Unordered,
        // Redis orders the fields of a small hash by their expiries.
        ("hkeys" | "hvals" | "hscan", _) => Mode::Unordered,
        ("hgetall", _) => Mode::UnorderedPairs,
        // Redis counts a key that was stored already expired, until it next accesses the key.
        ("dbsize", _) => Mode::Clock(5),
        ("object", "idletime") => Mode::Clock(100),
        // Redis shares small numbers that it parsed, not those that it copied, and a command that
        // waits for EXEC shares its arguments.
        ("object", "refcount") => Mode::Kind,
        ("keys", _) | ("pubsub", "channels" | "shardchannels") => Mode::Unordered,
        ("randomkey" | "time" | "lastsave", _) => Mode::Kind,
        ("client", "id") | ("memory", "usage") | ("acl", "genpass" | "log") => Mode::Kind,
        // Cursors and key order differ between the servers. Whole scans are compared elsewhere.
        ("scan", _) => Mode::Kind,
        // These replies depend on execution time.
        ("slowlog", "get" | "len") | ("latency", "histogram") => Mode::Kind,
        ("exec", _) => Mode::Transaction,
        _ => Mode::Exact,
    }
}

/// A parsed reply and its raw bytes.
pub type Reply = (Value, Vec<u8>);

pub fn are_equal(mode: Mode, left: &Reply, right: &Reply) -> bool {
    match (mode, &left.0, &right.0) {
        (Mode::Clock(tolerance), Value::Integer(left), Value::Integer(right)) => {
            left == right || (*left >= 0 && *right >= 0 && (left - right).abs() <= tolerance)
        }
        (Mode::Clock(_), Value::Array(left), Value::Array(right)) => {
            let alone =
                |value: &Value| (value.clone(), sorted(std::slice::from_ref(value)).concat());
            let mut pairs = left.iter().zip(right);
            left.len() == right.len()
                && pairs.all(|(left, right)| are_equal(mode, &alone(left), &alone(right)))
        }
        (Mode::Unordered, Value::Array(left), Value::Array(right))
        | (Mode::Unordered, Value::Set(left), Value::Set(right)) => match (&left[..], &right[..]) {
            // A cursor and a page.
            ([cursor, Value::Array(left)], [other, Value::Array(right)]) => {
                cursor == other && sorted(left) == sorted(right)
            }
            _ => sorted(left) == sorted(right),
        },
        (Mode::UnorderedPairs, Value::Array(left), Value::Array(right)) => {
            let pairs = |values: &[Value]| {
                Vec::from_iter(values.chunks(2).map(|pair| Value::Array(pair.to_vec())))
            };
            sorted(&pairs(left)) == sorted(&pairs(right))
        }
        (Mode::UnorderedPairs, Value::Map(left), Value::Map(right)) => {
            left.len() == right.len() && left.iter().all(|pair| right.contains(pair))
        }
        (Mode::Kind, Value::Error(left), Value::Error(right)) => left == right,
        (Mode::Kind, left, right) => std::mem::discriminant(left) == std::mem::discriminant(right),
        _ => left.1 == right.1,
    }
}

pub fn sorted(values: &[Value]) -> Vec<Vec<u8>> {
    let encode = |value: &Value| {
        let mut bytes = Vec::new();
        value.encode(&mut bytes, resp::Protocol::Resp3);
        bytes
    };
    let mut sorted: Vec<Vec<u8>> = values.iter().map(encode).collect();
    sorted.sort();
    sorted
}

/// Escapes and truncates bytes for display.
pub fn show(bytes: &[u8]) -> String {
    const SHOWN_MAX: usize = 400;
    let shown = &bytes[..bytes.len().min(SHOWN_MAX)];
    let more = if bytes.len() > SHOWN_MAX { "…" } else { "" };
    format!("\"{}\"{more}", shown.escape_ascii())
}

/// A command as it can be typed into redis-cli.
pub fn show_command(command: &[Vec<u8>]) -> String {
    let is_plain = |word: &Vec<u8>| {
        !word.is_empty()
            && word
                .iter()
                .all(|byte| byte.is_ascii_graphic() && !b"\"'\\".contains(byte))
    };
    let words = command.iter().map(|word| {
        if is_plain(word) {
            String::from_utf8_lossy(word).into_owned()
        } else {
            show(word)
        }
    });
    words.collect::<Vec<_>>().join(" ")
}
