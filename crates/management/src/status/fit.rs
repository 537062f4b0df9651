//! Fits the status into the width of a terminal, which would otherwise break its lines anywhere.

use super::text::aligned;

/// The columns that a narrow terminal loses first, in this order.
const DETAILS: [&str; 6] = ["TERM", "COMMIT", "APPLIED", "LEVEL", "SCRIPTS", "OTHER"];
/// The columns that it loses if shorter addresses are not enough.
const FIGURES: [&str; 5] = ["UPTIME", "VERSION", "DISK FREE", "MEMORY", "LAG"];

/// The position of the address in a row.
const ADDRESS: usize = 1;
/// An IPv4 address with its port is never shortened.
const ADDRESS_WIDTH_MIN: usize = 21;
/// The spaces between two columns.
const GAP: usize = 2;

/// Lays out the table of the nodes, whose first row is its head. A row that is shorter than the
/// head ends in a remark.
pub(super) fn table(mut rows: Vec<Vec<String>>, width: usize) -> String {
    let remarks: Vec<Option<String>> = {
        let count = rows[0].len();
        let take = |row: &mut Vec<String>| (row.len() < count).then(|| row.pop()).flatten();
        rows.iter_mut().map(take).collect()
    };
    drop_columns(&mut rows, &DETAILS, width);
    shorten_addresses(&mut rows, width);
    drop_columns(&mut rows, &FIGURES, width);
    let indent = column_width(&rows, 0) + GAP;
    for (row, remark) in rows.iter_mut().zip(remarks) {
        row.extend(remark);
    }
    let text = aligned(&rows);
    let lines = text.lines().map(|line| wrapped(line, width, indent) + "\n");
    lines.collect()
}

fn drop_columns(rows: &mut [Vec<String>], names: &[&str], width: usize) {
    for name in names {
        if table_width(rows) > width
            && let Some(at) = rows[0].iter().position(|head| head == name)
        {
            for row in rows.iter_mut().filter(|row| at < row.len()) {
                row.remove(at);
            }
        }
    }
}

/// Cuts the ends off long addresses. The hosts of one cluster usually differ in their beginnings.
fn shorten_addresses(rows: &mut [Vec<String>], width: usize) {
    let excess = table_width(rows).saturating_sub(width);
    let room = column_width(rows, ADDRESS).saturating_sub(excess);
    let room = room.max(ADDRESS_WIDTH_MIN);
    for address in rows.iter_mut().map(|row| &mut row[ADDRESS]) {
        if address.len() > room {
            *address = address.chars().take(room - 3).chain(['.'; 3]).collect();
        }
    }
}

fn table_width(rows: &[Vec<String>]) -> usize {
    let columns = 0..rows[0].len();
    columns
        .map(|at| column_width(rows, at) + GAP)
        .sum::<usize>()
        - GAP
}

fn column_width(rows: &[Vec<String>], at: usize) -> usize {
    let cells = rows.iter().filter_map(|row| row.get(at));
    cells.map(String::len).max().unwrap_or(0)
}

/// Breaks a line at spaces, and indents its continuations.
pub(super) fn wrapped(line: &str, width: usize, indent: usize) -> String {
    let (mut text, mut used) = (String::new(), 0);
    for word in line.split_inclusive(' ') {
        let length = word.trim_end().len();
        if length > 0 && used > indent && used + length > width {
            text = format!("{}\n{:indent$}", text.trim_end(), "");
            used = indent;
        }
        text.push_str(word);
        used += word.len();
    }
    text
}

/// Appends a command or a link. It is never broken, so that it can be copied.
pub(super) fn with_whole(text: String, whole: &str, width: usize) -> String {
    let used = text.lines().last().map_or(0, str::len);
    match used + 1 + whole.len() <= width {
        true => format!("{text} {whole}"),
        false => format!("{text}\n  {whole}"),
    }
}
