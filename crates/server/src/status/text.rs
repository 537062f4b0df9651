//! The status for a terminal, and the table cells that the page shares with it.

use super::events::Event;
use super::fit;
use super::problems::TROUBLESHOOTING_URL;
use super::{NodeInfo, Row, Status};
use crate::config::ByteSize;

pub(super) const COLUMNS: [&str; 13] = [
    "Node",
    "Address",
    "Role",
    "Term",
    "Commit",
    "Applied",
    "Lag",
    "Uptime",
    "Level",
    "Version",
    "Memory",
    "Disk free",
    "State",
];

/// The number of columns that nodes of every release fill.
const BASIC_COLUMNS: usize = 9;

/// The number of events that a terminal shows.
const EVENTS_SHOWN: usize = 5;

impl Status {
    /// Returns the output of `quorate status` for a pipe, with all columns.
    pub fn to_text(&self) -> String {
        self.to_text_within(usize::MAX)
    }

    /// Returns the output for a terminal of `width` characters.
    pub fn to_text_within(&self, width: usize) -> String {
        let mut table = vec![COLUMNS.map(str::to_uppercase).to_vec()];
        table.extend(self.rows.iter().map(|row| self.cells(row)));
        if self.nodes().all(|node| node.state().is_none()) {
            table
                .iter_mut()
                .for_each(|cells| cells.truncate(BASIC_COLUMNS));
        }
        let mut text = self.shards_text(width) + &fit::table(table, width);
        for line in self.lines(width) {
            text.push_str(&line);
            text.push('\n');
        }
        text
    }

    /// Returns the lines below the table.
    fn lines(&self, width: usize) -> Vec<String> {
        let wrap = |line: String| fit::wrapped(&line, width, 2);
        let mut lines = vec![wrap(self.sentence())];
        lines.extend(self.notes().into_iter().map(wrap));
        let problems = self.problems();
        for problem in &problems {
            lines.push(wrap(problem.headline()));
            let advice = wrap(format!("  {}:", problem.advice));
            lines.push(fit::with_whole(advice, &problem.command, width));
        }
        if !problems.is_empty() {
            let label = "Troubleshooting:".to_owned();
            lines.push(fit::with_whole(label, TROUBLESHOOTING_URL, width));
        }
        let load = self.load();
        let load = load.series().map(|series| (series.name, series.newest()));
        for figures in [self.totals(), load.collect()] {
            let figures = figures
                .iter()
                .map(|(name, value)| format!("{name} {value}"));
            let line = figures.collect::<Vec<_>>().join(", ");
            lines.extend((!line.is_empty()).then(|| wrap(line)));
        }
        if !self.events().is_empty() {
            lines.push("\nRecent events:".to_owned());
        }
        let events = self.events().into_iter().take(EVENTS_SHOWN);
        lines.extend(events.map(|it| wrap(format!("  {}  {}", self.time_of(it), it.text))));
        lines
    }

    /// Returns the keys and the data of the most current node, and the clients of all nodes.
    pub(super) fn totals(&self) -> Vec<(&'static str, String)> {
        let Some(newest) = self.nodes().max_by_key(|node| node.raft.applied) else {
            return Vec::new();
        };
        let data = newest
            .shell
            .data_bytes
            .map(|bytes| match newest.shell.memory_limit() {
                Some(limit) => format!("{} of {}", size_text(bytes), size_text(limit)),
                None => size_text(bytes),
            });
        let clients = self.nodes().filter_map(|node| node.shell.client_count);
        [
            ("keys", newest.shell.key_count.map(grouped)),
            ("data", data),
            ("clients", clients.reduce(u64::saturating_add).map(grouped)),
        ]
        .into_iter()
        .filter_map(|(name, value)| Some((name, value?)))
        .collect()
    }

    /// Returns a cell for each of [`COLUMNS`], or three cells for a node without a description.
    pub(super) fn cells(&self, row: &Row) -> Vec<String> {
        let id = row.id.map_or("?".to_owned(), |id| id.to_string());
        let address = row
            .address
            .as_ref()
            .map_or("?".to_owned(), ToString::to_string);
        let or_dash = |text: Option<String>| text.unwrap_or_else(|| "-".to_owned());
        match &row.node {
            Ok(node) => vec![
                id,
                address,
                node.role.clone(),
                node.term.to_string(),
                node.raft.commit.to_string(),
                node.raft.applied.to_string(),
                self.lag(node).to_string(),
                duration_text(node.server.uptime_seconds),
                level_text(node),
                node.server.version.clone(),
                or_dash(node.shell.memory_bytes.map(size_text)),
                or_dash(node.shell.disk_free_bytes.map(size_text)),
                or_dash(node.state().map(str::to_owned)),
            ],
            Err(absence) => vec![id, address, absence.to_string()],
        }
    }

    pub(super) fn time_of(&self, event: &Event) -> String {
        let age = duration_text(self.now_ms.saturating_sub(event.wall_ms) / 1_000);
        format!("{} {age:>6} ago", clock_text(event.wall_ms))
    }
}

/// Lays out a table with two spaces between columns. The last cell of a short line spans the rest.
pub fn aligned(lines: &[Vec<String>]) -> String {
    let mut widths = vec![0; lines.iter().map(Vec::len).max().unwrap_or(0)];
    for (_, leading) in lines.iter().filter_map(|line| line.split_last()) {
        for (width, cell) in widths.iter_mut().zip(leading) {
            *width = cell.len().max(*width);
        }
    }
    let mut text = String::new();
    for line in lines {
        let padded = |(cell, width): (&String, &usize)| {
            format!("{cell}{}", " ".repeat(width.saturating_sub(cell.len())))
        };
        let cells: Vec<String> = line.iter().zip(&widths).map(padded).collect();
        text.push_str(cells.join("  ").trim_end());
        text.push('\n');
    }
    text
}

/// Formats a number with its digits in groups of three: 1,234,567.
pub fn grouped(number: u64) -> String {
    let digits = number.to_string();
    let mut text = String::new();
    for (at, digit) in digits.chars().enumerate() {
        if at > 0 && (digits.len() - at).is_multiple_of(3) {
            text.push(',');
        }
        text.push(digit);
    }
    text
}

fn level_text(node: &NodeInfo) -> String {
    match node.raft.level_known {
        0 => "-".to_owned(),
        known if known > node.raft.level => format!("{} (knows {known})", node.raft.level),
        _ => node.raft.level.to_string(),
    }
}

pub(super) fn duration_text(seconds: u64) -> String {
    match seconds {
        0..60 => format!("{seconds}s"),
        60..3600 => format!("{}m{:02}s", seconds / 60, seconds % 60),
        3600..86_400 => format!("{}h{:02}m", seconds / 3600, seconds / 60 % 60),
        _ => format!("{}d{:02}h", seconds / 86_400, seconds / 3600 % 24),
    }
}

/// Returns the time of day.
pub(super) fn clock_text(wall_ms: u64) -> String {
    let seconds = wall_ms / 1_000;
    format!(
        "{:02}:{:02}:{:02} UTC",
        seconds / 3600 % 24,
        seconds / 60 % 60,
        seconds % 60
    )
}

pub(super) fn size_text(bytes: u64) -> String {
    ByteSize(bytes)
        .rounded("")
        .unwrap_or_else(|| format!("{bytes}B"))
}
