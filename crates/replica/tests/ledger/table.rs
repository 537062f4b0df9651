//! The ledger's file, and the rules by which a cell may change.

const FIGURES: [&str; 4] = ["errors", "entries", "bytes", "microseconds"];
const ERRORS: usize = 0;
/// The least change of each figure that counts. One more heartbeat or probe can fall into any
/// measurement, and that is a fifth of the smallest cells' bytes.
const CHANGES_MIN: [u64; 4] = [1, 1, 256, 1];

const HEAD: &str = "\
# The costs of everyday workloads. Only the test writes this file: see \"The ledger of costs\" in CONTRIBUTING.md.
# workload                                | setting         | errors | entries |   bytes | microseconds | reason
";

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Cell {
    pub row: String,
    pub setting: String,
    /// The values of [`FIGURES`].
    pub figures: [u64; 4],
    /// The version that last made this cell worse, with its reason.
    pub reason: Option<String>,
}

pub fn name(row: &str, setting: &str) -> String {
    format!("{row}, {setting}")
}

pub fn parse(text: &str) -> Vec<Cell> {
    let lines = text
        .lines()
        .filter(|it| !it.is_empty() && !it.starts_with('#'));
    let cells = lines.map(|line| parse_line(line).unwrap_or_else(|| panic!("not a cell: {line}")));
    cells.collect()
}

fn parse_line(line: &str) -> Option<Cell> {
    let mut fields = line.splitn(7, '|').map(str::trim);
    let (row, setting) = (fields.next()?.to_owned(), fields.next()?.to_owned());
    let mut figures = [0; 4];
    for figure in &mut figures {
        *figure = fields.next()?.parse().ok()?;
    }
    let reason = fields.next().map(str::to_owned);
    Some(Cell {
        row,
        setting,
        figures,
        reason,
    })
}

pub fn format(cells: &[Cell]) -> String {
    let mut text = HEAD.to_owned();
    for cells_of_row in cells.chunk_by(|a, b| a.row == b.row) {
        text.push('\n');
        for cell in cells_of_row {
            let (row, setting) = (&cell.row, &cell.setting);
            let [errors, entries, bytes, us] = cell.figures;
            text += &format!(
                "{row:41} | {setting:15} | {errors:6} | {entries:7} | {bytes:7} | {us:12}"
            );
            if let Some(reason) = &cell.reason {
                text += &format!(" | {reason}");
            }
            text.push('\n');
        }
    }
    text
}

impl Cell {
    pub fn name(&self) -> String {
        name(&self.row, &self.setting)
    }

    pub fn error_count(&self) -> u64 {
        self.figures[ERRORS]
    }

    /// Describes each figure of `new` that is clearly worse than this cell's.
    pub fn losses(&self, new: &Cell) -> Vec<String> {
        self.describe(new, |index| self.is_worse(new, index))
    }

    /// Describes each figure of `new` that is clearly better than this cell's.
    pub fn gains(&self, new: &Cell) -> Vec<String> {
        self.describe(new, |index| new.is_worse(self, index))
    }

    /// Returns this cell after a rewrite. A figure rises only with a reason, so small losses cannot
    /// add up unseen.
    pub fn rewritten(&self, new: &Cell, reason: Option<&str>) -> Cell {
        let mut cell = self.clone();
        let is_worse = !self.losses(new).is_empty();
        if is_worse && reason.is_none() {
            return cell;
        }
        if is_worse {
            cell.reason = reason.map(str::to_owned);
        }
        let is_other_work = new.error_count() != self.error_count();
        for (index, figure) in cell.figures.iter_mut().enumerate() {
            if is_other_work || self.is_worse(new, index) || new.figures[index] < *figure {
                *figure = new.figures[index];
            }
        }
        cell
    }

    /// Costs count only beside equal errors, because a refused request is cheap.
    fn is_worse(&self, new: &Cell, index: usize) -> bool {
        let (old_value, new_value) = (self.figures[index], new.figures[index]);
        let is_comparable = new.error_count() == self.error_count();
        new_value >= old_value + CHANGES_MIN[index]
            && (index == ERRORS || (is_comparable && new_value * 5 >= old_value * 6))
    }

    fn describe(&self, new: &Cell, is_wanted: impl Fn(usize) -> bool) -> Vec<String> {
        let line = |index: usize| {
            let (old_value, new_value) = (self.figures[index], new.figures[index]);
            format!(
                "{}: {} went from {old_value} to {new_value}",
                self.name(),
                FIGURES[index]
            )
        };
        (0..FIGURES.len())
            .filter(|it| is_wanted(*it))
            .map(line)
            .collect()
    }
}

fn cell(figures: [u64; 4]) -> Cell {
    Cell {
        row: "locks".into(),
        setting: "one group".into(),
        figures,
        reason: None,
    }
}

#[test]
fn an_error_or_a_fifth_is_a_change() {
    let old = cell([1, 0, 2_000, 100]);
    for (figures, losses, gains) in [
        ([1, 0, 2_399, 84], &[][..], &[][..]),
        (
            [1, 0, 2_400, 83],
            &["bytes went from 2000 to 2400"],
            &["microseconds went from 100 to 83"],
        ),
        ([1, 1, 2_000, 100], &["entries went from 0 to 1"], &[]),
        ([2, 0, 10, 10], &["errors went from 1 to 2"], &[]),
        ([0, 9, 9_000, 900], &[], &["errors went from 1 to 0"]),
    ] {
        let named = |lines: &[&str]| {
            Vec::from_iter(lines.iter().map(|it| format!("locks, one group: {it}")))
        };
        assert_eq!(old.losses(&cell(figures)), named(losses));
        assert_eq!(old.gains(&cell(figures)), named(gains));
    }
    let losses = |bytes| cell([0, 0, 100, 0]).losses(&cell([0, 0, bytes, 0])).len();
    assert_eq!([355, 356].map(losses), [0, 1]);
}

#[test]
fn a_rewrite_raises_a_cost_only_with_a_reason_or_fewer_errors() {
    let (old, why) = (cell([1, 100, 100, 100]), "0.2.0: a | b: c");
    let rewritten = |figures, reason| old.rewritten(&cell(figures), reason);
    assert_eq!(rewritten([1, 119, 99, 50], None), cell([1, 100, 99, 50]));
    assert_eq!(
        rewritten([1, 119, 99, 50], Some(why)),
        cell([1, 100, 99, 50])
    );
    assert_eq!(rewritten([1, 120, 100, 100], None), old);
    assert_eq!(rewritten([2, 0, 0, 0], None), old);
    assert_eq!(
        rewritten([0, 200, 100, 100], None),
        cell([0, 200, 100, 100])
    );
    let accepted = rewritten([1, 120, 119, 100], Some(why));
    assert_eq!(accepted.figures, [1, 120, 100, 100]);
    assert_eq!(accepted.reason.as_deref(), Some(why));
    let cells = [old, accepted];
    assert_eq!(parse(&format(&cells)), cells);
}
