//! Walks the keys with SCAN: `--scan`, `--bigkeys`, `--memkeys` and `list`.

use std::{io::Write, thread, time::Duration};

use resp::Value;

use super::{
    line::{Command, command},
    output::{Format, quoted},
    session::Session,
};
use crate::{client::Scan, failure::Failure};

/// Pages between two pauses of `--bigkeys`, as in redis-cli.
const PAGES_PER_PAUSE: u64 = 100;

/// Each type with the command that measures it and the unit, in the order of the summary.
const TYPES: [(&str, &str, &str); 8] = [
    ("list", "LLEN", "items"),
    ("hash", "HLEN", "fields"),
    ("string", "STRLEN", "bytes"),
    ("stream", "XLEN", "entries"),
    ("set", "SCARD", "members"),
    ("zset", "ZCARD", "members"),
    (MODULE_TYPES[0], "MEMORY USAGE", "bytes"),
    (MODULE_TYPES[1], "MEMORY USAGE", "bytes"),
];

/// As in redis-cli, the summary has a line for such a type only if a key has it.
const MODULE_TYPES: [&str; 2] = ["ReJSON-RL", "MBbloom--"];

fn next_page(scan: &mut Scan, session: &mut Session) -> Result<Option<Vec<Vec<u8>>>, String> {
    let Some(request) = scan.request() else {
        return Ok(None);
    };
    let keys = scan.advance(session.ask(&request)?);
    Ok(Some(keys.or(Err("SCAN returned an unexpected reply"))?))
}

/// Writes the keys, one a line.
pub(super) fn list(session: &mut Session, mut scan: Scan, pause: Duration) -> Result<(), Failure> {
    let mut is_empty = true;
    while let Some(page) = next_page(&mut scan, session).transpose() {
        let keys = match page {
            Ok(keys) => keys,
            Err(reason) => return session.print_failure(&reason),
        };
        is_empty &= keys.is_empty();
        let lines = keys
            .into_iter()
            .flat_map(|key| session.style().render(&Value::Bulk(key)));
        std::io::stdout().write_all(&Vec::from_iter(lines))?;
        thread::sleep(pause);
    }
    if is_empty && session.style().format == Format::Terminal {
        writeln!(std::io::stdout(), "(no keys)")?;
    }
    Ok(())
}

/// The meaning of a key's size.
#[derive(Clone, Copy)]
pub(super) enum Measure {
    Elements,
    /// MEMORY USAGE, with its number of samples.
    Memory(Option<u32>),
}

impl Measure {
    fn request(self, kind: usize, key: &[u8]) -> Command {
        match self {
            Measure::Elements => {
                let words = TYPES[kind].1.split(' ').map(str::as_bytes);
                command(&Vec::from_iter(words.chain([key])))
            }
            Measure::Memory(None) => command(&[b"MEMORY", b"USAGE", key]),
            Measure::Memory(Some(count)) => command(&[
                b"MEMORY",
                b"USAGE",
                key,
                b"SAMPLES",
                count.to_string().as_bytes(),
            ]),
        }
    }

    /// The name of a type and the unit of its sizes.
    fn words(self, kind: usize) -> (&'static str, &'static str) {
        let (name, _, unit) = TYPES[kind];
        match self {
            Measure::Elements => (name, unit),
            Measure::Memory(_) => (name, "bytes"),
        }
    }

    /// Asks for the types and sizes of keys. Keys that were deleted or replaced meanwhile are left out.
    fn sizes(self, session: &mut Session, keys: Vec<Vec<u8>>) -> Result<Vec<Measured>, String> {
        let requests = Vec::from_iter(keys.iter().map(|key| command(&[b"TYPE", key])));
        let mut typed = Vec::new();
        for (key, name) in keys.into_iter().zip(session.ask_all(&requests)) {
            let name = name?;
            let kind = TYPES
                .iter()
                .position(|known| name.as_bytes() == Some(known.0.as_bytes()));
            typed.extend(kind.map(|kind| (kind, key)));
        }
        let requests = Vec::from_iter(typed.iter().map(|(kind, key)| self.request(*kind, key)));
        let mut measured = Vec::new();
        for ((kind, key), size) in typed.into_iter().zip(session.ask_all(&requests)) {
            match size {
                Ok(Value::Integer(size)) => measured.push(Measured { key, kind, size }),
                Err(error) if !error.starts_with("WRONGTYPE") => return Err(error),
                _ => {}
            }
        }
        Ok(measured)
    }
}

struct Measured {
    key: Vec<u8>,
    /// The place of its type in [`TYPES`].
    kind: usize,
    size: i64,
}

/// The keys of one type that were seen.
#[derive(Default)]
struct Tally {
    key_count: i64,
    name_bytes: i64,
    total_size: i64,
    /// The size and the quoted name of the biggest.
    biggest: Option<(i64, String)>,
}

/// Finds the biggest key of each type. Scripts parse these lines, so they have redis-cli's form.
pub(super) fn biggest(
    session: &mut Session,
    mut scan: Scan,
    measure: Measure,
    pause: Duration,
) -> Result<(), Failure> {
    let total = session.ask(&[b"DBSIZE"]).map_err(Failure::running)?;
    let mut tallies: [Tally; TYPES.len()] = Default::default();
    let (mut page_count, mut key_count) = (0, 0);
    while let Some(keys) = next_page(&mut scan, session).map_err(Failure::running)? {
        let percent = 100.0 * ratio(key_count, total.as_integer().unwrap_or(0));
        for Measured { key, kind, size } in
            measure.sizes(session, keys).map_err(Failure::running)?
        {
            let tally = &mut tallies[kind];
            key_count += 1;
            tally.key_count += 1;
            tally.name_bytes += key.len() as i64;
            tally.total_size = tally.total_size.saturating_add(size);
            if size > tally.biggest.as_ref().map_or(0, |biggest| biggest.0) {
                let ((name, unit), key) = (measure.words(kind), quoted(&key));
                writeln!(
                    std::io::stdout(),
                    "[{percent:05.2}%] Biggest {name:<6} found so far '{key}' with {size} {unit}"
                )?;
                tally.biggest = Some((size, key));
            }
        }
        page_count += 1;
        if page_count % PAGES_PER_PAUSE == 0 {
            thread::sleep(pause);
        }
    }
    Ok(write_summary(&tallies, key_count, measure)?)
}

fn write_summary(tallies: &[Tally], key_count: i64, measure: Measure) -> std::io::Result<()> {
    let mut out = std::io::stdout().lock();
    let name_bytes = tallies.iter().map(|tally| tally.name_bytes).sum();
    let average = ratio(name_bytes, key_count);
    writeln!(out, "\n-------- summary -------\n")?;
    writeln!(out, "Sampled {key_count} keys in the keyspace!")?;
    writeln!(
        out,
        "Total key length in bytes is {name_bytes} (avg len {average:.2})\n"
    )?;
    for (kind, tally) in tallies.iter().enumerate() {
        let (name, unit) = measure.words(kind);
        if let Some((size, key)) = &tally.biggest {
            writeln!(out, "Biggest {name:>6} found '{key}' has {size} {unit}")?;
        }
    }
    writeln!(out)?;
    for (kind, tally) in tallies.iter().enumerate() {
        let ((name, unit), count, size) = (measure.words(kind), tally.key_count, tally.total_size);
        if MODULE_TYPES.contains(&name) && count == 0 {
            continue;
        }
        let (percent, average) = (100.0 * ratio(count, key_count), ratio(size, count));
        writeln!(
            out,
            "{count} {name}s with {size} {unit} ({percent:05.2}% of keys, avg size {average:.2})"
        )?;
    }
    Ok(())
}

fn ratio(part: i64, whole: i64) -> f64 {
    part as f64 / whole.max(1) as f64
}
