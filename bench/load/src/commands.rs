//! Generates the commands of each connection.

use crate::{keys::KeyChooser, options::Plan, random::Random};

/// The bytes of a key: `key:` and twelve digits.
pub(crate) const KEY_BYTES: usize = 16;
/// Stands between the commands of one template.
pub(crate) const SEPARATOR: &str = " ; ";
/// The digits of a member.
const MEMBER_BYTES: usize = 12;
/// Extra bytes in the pool, which is also the number of distinct values.
const POOL_SPARE_BYTES: usize = 64 << 10;
/// Values are printable, 6 bits a byte, so that no server or disk can compress them by much.
const ALPHABET: &[u8; 64] = b"0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz-_";
/// The random stream for values. Each connection uses its own number as its stream.
const POOL_STREAM: u64 = u64::MAX;

/// Random text that values are cut from.
#[derive(Debug)]
pub(crate) struct ValuePool {
    text: Vec<u8>,
    value_bytes: usize,
}

impl ValuePool {
    /// A pool for values of this size.
    pub(crate) fn new(seed: u64, value_bytes: usize) -> ValuePool {
        let mut random = Random::new(seed, POOL_STREAM);
        let mut text = Vec::with_capacity(value_bytes + POOL_SPARE_BYTES + 8);
        while text.len() < value_bytes + POOL_SPARE_BYTES {
            let letters = random.next_u64().to_le_bytes();
            text.extend(letters.map(|letter| ALPHABET[usize::from(letter & 63)]));
        }
        ValuePool { text, value_bytes }
    }

    fn value(&self, random: &mut Random) -> &[u8] {
        let start = random.below(POOL_SPARE_BYTES as u64) as usize;
        &self.text[start..start + self.value_bytes]
    }
}

/// One command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Command<'a> {
    pub(crate) key: [u8; KEY_BYTES],
    /// The value to write, or `None` for a read.
    pub(crate) value: Option<&'a [u8]>,
    /// The number that stands for `{member}`.
    pub(crate) member: u64,
    /// The seed of the keys that stand for `{other}`, and the number of keys.
    pub(crate) others: (u64, u64),
    /// The index of its template in the mix.
    pub(crate) template: usize,
}

/// The commands of one connection. The seed, the plan and the number of the connection decide them,
/// and nothing that happens meanwhile.
#[derive(Debug)]
pub(crate) struct Commands {
    random: Random,
    keys: Keys,
    read_share: f64,
    /// How many members there are; 0 if commands have none.
    members: u64,
    /// The number of keys for `{other}`; 0 if commands have none.
    other_count: u64,
    /// The running sums of the mix's weights.
    weight_sums: Vec<u64>,
}

#[derive(Debug)]
enum Keys {
    Chosen(KeyChooser),
    /// Each `step`-th key from `next` on, up to `end`.
    InOrder {
        next: u64,
        step: u64,
        end: u64,
    },
}

impl Commands {
    /// The commands of the connection of this number.
    pub(crate) fn new(plan: &Plan, connection: usize) -> Commands {
        let has_place = |name| plan.mix.iter().any(|(words, _)| words.contains(name));
        let sums = plan.mix.iter().scan(0, |sum, (_, weight)| {
            *sum += u64::from(*weight);
            Some(*sum)
        });
        Commands {
            random: Random::new(plan.seed, connection as u64),
            keys: if plan.is_fill {
                Keys::InOrder {
                    next: connection as u64,
                    step: plan.connections as u64,
                    end: plan.keys,
                }
            } else {
                Keys::Chosen(KeyChooser::new(plan.keys, plan.distribution))
            },
            read_share: plan.read_share,
            members: plan.members * u64::from(has_place("{member}")),
            other_count: plan.keys * u64::from(has_place("{other}")),
            weight_sums: sums.collect(),
        }
    }

    /// Returns true once a fill has written all keys. Other runs never run out.
    pub(crate) fn is_over(&self) -> bool {
        matches!(self.keys, Keys::InOrder { next, end, .. } if next >= end)
    }

    /// The next command, or `None` once every key of a fill was written.
    pub(crate) fn next<'a>(&mut self, pool: &'a ValuePool) -> Option<Command<'a>> {
        let number = match &mut self.keys {
            Keys::Chosen(chooser) => chooser.choose(&mut self.random),
            Keys::InOrder { next, step, end } => {
                if *next >= *end {
                    return None;
                }
                let number = *next;
                *next += *step;
                number
            }
        };
        let is_read = self.read_share > 0.0 && self.random.unit() < self.read_share;
        Some(Command {
            key: key(number),
            value: (!is_read).then(|| pool.value(&mut self.random)),
            member: match self.members {
                0 => 0,
                members => self.random.below(members),
            },
            others: match self.other_count {
                0 => (0, 0),
                count => (self.random.next_u64(), count),
            },
            template: match self.weight_sums[..] {
                [] | [_] => 0,
                [.., total] => {
                    let point = self.random.below(total);
                    self.weight_sums.partition_point(|sum| *sum <= point)
                }
            },
        })
    }
}

fn key(number: u64) -> [u8; KEY_BYTES] {
    let mut key = *b"key:000000000000";
    write_digits(&mut key[4..], number);
    key
}

fn write_digits(digits: &mut [u8], number: u64) {
    let mut rest = number;
    for digit in digits.iter_mut().rev() {
        *digit = b'0' + (rest % 10) as u8;
        rest /= 10;
    }
}

/// Writes commands as RESP. What is the same in all of them is encoded once.
#[derive(Debug)]
pub(crate) struct RespEncoder {
    read: Template,
    writes: Vec<Template>,
}

impl RespEncoder {
    /// An encoder for values of this size: of GET and SET, or of the mix that was asked for.
    pub(crate) fn new(value_bytes: usize, mix: &[(String, u16)]) -> RespEncoder {
        let templates = mix.iter().map(|(words, _)| words.as_str());
        let templates = templates.chain(mix.is_empty().then_some("SET {key} {value}"));
        RespEncoder {
            read: Template::new("GET {key}", value_bytes),
            writes: Vec::from_iter(templates.map(|it| Template::new(it, value_bytes))),
        }
    }

    /// Appends a command. Returns the number of its replies.
    pub(crate) fn write(&self, out: &mut Vec<u8>, command: &Command<'_>) -> usize {
        let template = match command.value {
            None => &self.read,
            Some(_) => &self.writes[command.template],
        };
        template.write(out, command);
        template.reply_count
    }
}

/// A command as bytes, with places to fill in. All that is filled in has a constant length.
#[derive(Debug, Default)]
struct Template {
    bytes: Vec<u8>,
    places: Vec<(usize, Place)>,
    reply_count: usize,
}

#[derive(Clone, Copy, Debug)]
enum Place {
    Key,
    Value,
    Member,
    Other,
}

impl Template {
    fn new(commands: &str, value_bytes: usize) -> Template {
        let mut template = Template::default();
        for words in commands.split(SEPARATOR) {
            template.push(words, value_bytes);
        }
        template
    }

    /// Adds a command, whose words are separated by spaces. `{key}`, `{other}`, `{value}` and `{member}` are
    /// places; a word may have text around one.
    fn push(&mut self, words: &str, value_bytes: usize) {
        let words: Vec<&str> = words.split_ascii_whitespace().collect();
        let Template { bytes, places, .. } = self;
        bytes.extend(format!("*{}\r\n", words.len()).bytes());
        for word in words {
            let known = [
                ("{key}", Place::Key, KEY_BYTES),
                ("{other}", Place::Other, KEY_BYTES),
                ("{value}", Place::Value, value_bytes),
                ("{member}", Place::Member, MEMBER_BYTES),
            ];
            let found = known
                .iter()
                .find_map(|(name, place, length)| Some((word.split_once(name)?, place, length)));
            let ((before, after), length) = match found {
                Some((around, _, length)) => (around, *length),
                None => ((word, ""), 0),
            };
            let total = before.len() + length + after.len();
            bytes.extend(format!("${total}\r\n{before}").bytes());
            if let Some((_, place, _)) = found {
                places.push((bytes.len(), *place));
            }
            bytes.resize(bytes.len() + length, b'0');
            bytes.extend(format!("{after}\r\n").bytes());
        }
        self.reply_count += 1;
    }

    fn write(&self, out: &mut Vec<u8>, command: &Command<'_>) {
        let start = out.len();
        out.extend_from_slice(&self.bytes);
        let ((seed, key_count), mut random) = (command.others, None);
        for (at, place) in &self.places {
            let rest = &mut out[start + at..];
            match place {
                Place::Key => rest[..KEY_BYTES].copy_from_slice(&command.key),
                Place::Value => {
                    let value = command.value.unwrap_or_default();
                    rest[..value.len()].copy_from_slice(value);
                }
                Place::Member => write_digits(&mut rest[..MEMBER_BYTES], command.member),
                Place::Other => {
                    let random = random.get_or_insert_with(|| Random::new(seed, 0));
                    rest[..KEY_BYTES].copy_from_slice(&key(random.below(key_count)));
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::plan;

    #[test]
    fn commands_are_written_as_the_resp_crate_writes_them() {
        for value_bytes in [0, 1, 16, 128, 5000] {
            let encoder = RespEncoder::new(value_bytes, &[]);
            let pool = ValuePool::new(1, value_bytes);
            let value = pool.value(&mut Random::new(1, 1));
            let (mut written, mut expected) = (Vec::new(), Vec::new());
            for value in [Some(value), None] {
                let key = key(123_456_789_012);
                let (member, others) = (0, (0, 0));
                encoder.write(
                    &mut written,
                    &Command {
                        key,
                        value,
                        member,
                        others,
                        template: 0,
                    },
                );
                match value {
                    Some(value) => resp::encode_request(&mut expected, &[b"SET", &key[..], value]),
                    None => resp::encode_request(&mut expected, &[b"GET", &key[..]]),
                }
            }
            assert_eq!(written, expected);
        }
    }

    #[test]
    fn places_of_a_command_are_filled_in() {
        let encoder = RespEncoder::new(3, &[("HSET {key} field:{member} {value} n 1".into(), 1)]);
        let mut written = Vec::new();
        let command = Command {
            key: key(7),
            value: Some(b"abc"),
            member: 42,
            others: (0, 0),
            template: 0,
        };
        encoder.write(&mut written, &command);
        let mut expected = Vec::new();
        let words = [
            "HSET",
            "key:000000000007",
            "field:000000000042",
            "abc",
            "n",
            "1",
        ];
        resp::encode_request(&mut expected, &words);
        assert_eq!(written, expected);
    }

    #[test]
    fn each_other_key_is_drawn_anew() {
        let (words, pool) = ("MGET {other} {other} {other}", ValuePool::new(5, 8));
        let mut commands = Commands::new(&plan(&["--keys", "1000000", "--command", words]), 0);
        let (encoder, mut written) = (RespEncoder::new(8, &[(words.into(), 1)]), Vec::new());
        for _ in 0..10 {
            encoder.write(&mut written, &commands.next(&pool).unwrap());
        }
        let lines = str::from_utf8(&written).unwrap().lines();
        let keys =
            std::collections::BTreeSet::from_iter(lines.filter(|it| it.starts_with("key:000000")));
        assert_eq!(keys.len(), 30);
    }

    #[test]
    fn a_seed_decides_the_commands_of_a_connection() {
        let pool = ValuePool::new(5, 8);
        let stream = |seed: &str, connection| {
            let plan = plan(&["--seed", seed, "--read-share=0.5", "--distribution=zipf"]);
            let mut commands = Commands::new(&plan, connection);
            (0..50)
                .map(|_| commands.next(&pool).unwrap())
                .collect::<Vec<_>>()
        };
        assert_eq!(stream("1", 0), stream("1", 0));
        assert_ne!(stream("1", 0), stream("1", 1));
        assert_ne!(stream("1", 0), stream("2", 0));
    }

    #[test]
    fn the_share_of_reads_is_as_asked() {
        let pool = ValuePool::new(5, 8);
        let mut commands = Commands::new(&plan(&["--read-share", "0.25"]), 0);
        let reads = (0..10_000).filter(|_| commands.next(&pool).unwrap().value.is_none());
        assert!((2_300..2_700).contains(&reads.count()));
    }

    #[test]
    fn a_mix_follows_its_weights() {
        let mix = ["--command=PING", "--command=MULTI ; GET {key} ; EXEC"];
        let plan = plan(&[mix[0], mix[1], "--weights=3,1"]);
        let (pool, encoder) = (ValuePool::new(5, 8), RespEncoder::new(8, &plan.mix));
        let (mut commands, mut written) = (Commands::new(&plan, 0), Vec::new());
        let counts =
            (0..10_000).map(|_| encoder.write(&mut written, &commands.next(&pool).unwrap()));
        let transaction_count = counts.filter(|count| *count == 3).count();
        assert!((2_300..2_700).contains(&transaction_count));
        let execs = str::from_utf8(&written)
            .unwrap()
            .matches("*1\r\n$4\r\nEXEC\r\n");
        assert_eq!(execs.count(), transaction_count);
    }

    #[test]
    fn a_fill_writes_every_key_once() {
        let pool = ValuePool::new(5, 8);
        let plan = plan(&["--fill", "--keys", "10", "--connections", "3"]);
        let mut keys = Vec::new();
        for connection in 0..3 {
            let mut commands = Commands::new(&plan, connection);
            while let Some(command) = commands.next(&pool) {
                keys.push(command.key);
            }
        }
        keys.sort();
        assert_eq!(keys, (0..10).map(key).collect::<Vec<_>>());
    }
}
