//! Figures of a node over time: `--stat`, `--latency` and `--latency-history`.

use std::{
    io::Write,
    thread,
    time::{Duration, Instant},
};

use super::{output::Format, session::Session};
use crate::{client::Info, failure::Failure};

const STAT_HEADING: &str = "keys       mem      clients blocked requests            connections";
const LINES_PER_HEADING: u64 = 20;
/// The pause between two PINGs.
const SAMPLE_PAUSE: Duration = Duration::from_millis(10);

/// Writes a line of INFO's figures at each interval, until the process is ended.
pub(super) fn stat(session: &mut Session, interval: Duration) -> Result<(), Failure> {
    let mut requests_before = None;
    for line_count in 0..u64::MAX {
        let info = Info::of(&session.ask(&[b"INFO"]).map_err(Failure::running)?);
        let field = |name: &str| info.field(name).unwrap_or("-");
        let key_counts = info.keyspace("keys").into_values();
        let keys = match info.field("keyspace_error").is_some() {
            true => "-".to_owned(),
            false => key_counts.fold(0, u64::saturating_add).to_string(),
        };
        let requests: u64 = field("total_commands_processed").parse().unwrap_or(0);
        let rise = requests.saturating_sub(requests_before.replace(requests).unwrap_or(requests));
        if line_count % LINES_PER_HEADING == 0 {
            writeln!(std::io::stdout(), "{STAT_HEADING}")?;
        }
        writeln!(
            std::io::stdout(),
            "{:<10} {:<8} {:<7} {:<7} {:<19} {}",
            keys,
            field("used_memory_human"),
            field("connected_clients"),
            field("blocked_clients"),
            format!("{requests} (+{rise})"),
            field("total_connections_received"),
        )?;
        thread::sleep(interval);
    }
    Ok(())
}

/// Measures PING. A terminal sees running figures; a pipe gets one line after `period`. With `is_history` each
/// period gets a line, until the process is ended.
pub(super) fn latency(
    session: &mut Session,
    period: Duration,
    is_history: bool,
) -> Result<(), Failure> {
    let format = session.style().format;
    let is_running = format == Format::Terminal && !is_history;
    // The first request also connects.
    session.ask(&[b"PING"]).map_err(Failure::running)?;
    let (mut samples, mut since) = (Samples::default(), Instant::now());
    loop {
        let sent = Instant::now();
        session.ask(&[b"PING"]).map_err(Failure::running)?;
        samples.add(sent.elapsed());
        if is_running {
            write!(std::io::stdout(), "\r\x1b[2K{}", samples.text(format))?;
            std::io::stdout().flush()?;
        } else if since.elapsed() >= period {
            writeln!(std::io::stdout(), "{}", samples.text(format))?;
            if !is_history {
                return Ok(());
            }
            (samples, since) = (Samples::default(), Instant::now());
        }
        thread::sleep(SAMPLE_PAUSE);
    }
}

#[derive(Default)]
struct Samples {
    min: Duration,
    max: Duration,
    total: Duration,
    count: u64,
}

impl Samples {
    fn add(&mut self, time: Duration) {
        self.min = if self.count == 0 {
            time
        } else {
            self.min.min(time)
        };
        self.max = self.max.max(time);
        self.total += time;
        self.count += 1;
    }

    /// The figures in milliseconds. The extremes are whole numbers, as in redis-cli, rounded outwards.
    fn text(&self, format: Format) -> String {
        let (min, max, count) = (
            self.min.as_millis(),
            self.max.as_micros().div_ceil(1000),
            self.count,
        );
        let average = self.total.as_secs_f64() * 1000.0 / count as f64;
        match format {
            Format::Terminal => {
                format!("min: {min}, max: {max}, avg: {average:.2} ({count} samples)")
            }
            Format::Raw => format!("{min} {max} {average:.2} {count}"),
            Format::Csv => format!("{min},{max},{average:.2},{count}"),
            Format::Json | Format::QuotedJson => {
                format!(r#"{{"min": {min}, "max": {max}, "avg": {average:.2}, "count": {count}}}"#)
            }
        }
    }
}
