//! The features that a seed of the profile `all` draws, and the count of those that were at work together.

use std::fmt::Write as _;

use crate::tape::{Site, SiteKind, Tape};

/// Two features are at work together if both have an effect within this time.
const TOGETHER_US: u64 = 1_000_000;

/// The feature level of a cluster that holds it.
pub(crate) const HELD_LEVEL: u32 = levels::NEWEST - 1;

const COUNT: usize = Feature::ALL.len();

/// A feature of the product. Each comment names the effect that shows it at work.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Feature {
    /// A client is served while several shards have slots.
    Shards,
    /// A range of slots is on its way.
    Moves,
    /// A key is lent.
    Loans,
    /// A standby applies an entry.
    Regions,
    /// A fork commits, or the shards that it has closed wait to open.
    Failover,
    /// A spill file is written or read.
    Spilling,
    /// A key is evicted.
    Eviction,
    /// A node that holds a lease answers a read.
    Leases,
    /// A reader gets an entry of a change feed.
    Feeds,
    /// A search finds a document.
    Indexes,
    /// The archive stores a segment.
    Archive,
    /// A client is served under a user with limited rights.
    Users,
    /// A client is served below the newest feature level.
    Held,
    /// A client is served through a sidecar.
    Sidecars,
}

impl Feature {
    #[rustfmt::skip]
    pub const ALL: &[Feature] = &[
        Self::Shards, Self::Moves, Self::Loans, Self::Regions, Self::Failover, Self::Spilling, Self::Eviction,
        Self::Leases, Self::Feeds, Self::Indexes, Self::Archive, Self::Users, Self::Held, Self::Sidecars,
    ];

    pub fn name(self) -> String {
        format!("{self:?}").to_lowercase()
    }

    fn percent(self) -> u64 {
        match self {
            // These have an effect only with shards or regions.
            Self::Moves | Self::Loans | Self::Failover => 75,
            // This one hides the newest behaviour of all others.
            Self::Held => 20,
            _ => 50,
        }
    }
}

/// A set of features.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Features(u16);

impl Features {
    /// Draws each feature at a site of its own, so none depends on another.
    pub fn draw(tape: &mut Tape) -> Features {
        let is_drawn = |it: &&Feature| {
            tape.chance(
                Site::new(SiteKind::Feature, **it as usize),
                it.percent() * 10_000,
            )
        };
        Features(
            Feature::ALL
                .iter()
                .filter(is_drawn)
                .map(|it| 1 << *it as u16)
                .sum(),
        )
    }

    /// Draws the few features of the profile `sidecars`.
    pub fn draw_for_sidecars(tape: &mut Tape) -> Features {
        use Feature::{Held, Leases, Shards, Sidecars, Users};
        let percents = [(Users, 60), (Leases, 40), (Held, 10), (Shards, 50)];
        let is_drawn = |(it, percent): &(Feature, u64)| {
            tape.chance(Site::new(SiteKind::Feature, *it as usize), percent * 10_000)
        };
        let drawn = percents.into_iter().filter(is_drawn).map(|it| it.0);
        Features(drawn.chain([Sidecars]).map(|it| 1 << it as u16).sum())
    }

    pub fn has(self, feature: Feature) -> bool {
        self.0 & (1 << feature as u16) != 0
    }

    pub fn names(self) -> Vec<String> {
        Feature::ALL
            .iter()
            .filter(|it| self.has(**it))
            .map(|it| it.name())
            .collect()
    }
}

/// The effects of the features in one run.
#[derive(Debug, Default)]
pub(crate) struct Work {
    last_us: [Option<u64>; COUNT],
    pub(crate) pairs: Pairs,
}

impl Work {
    pub(crate) fn note(&mut self, feature: Feature, now_us: u64) {
        let one = feature as usize;
        self.last_us[one] = Some(now_us);
        for (other, last_us) in self.last_us.iter().enumerate() {
            if last_us.is_some_and(|at_us| now_us <= at_us + TOGETHER_US) {
                (self.pairs.0[one][other], self.pairs.0[other][one]) = (1, 1);
            }
        }
    }
}

/// For each pair of features, the seeds in which both were at work together.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Pairs([[u32; COUNT]; COUNT]);

impl Pairs {
    /// Adds those of another run.
    pub fn merge(&mut self, other: &Pairs) {
        for (own, theirs) in self
            .0
            .as_flattened_mut()
            .iter_mut()
            .zip(other.0.as_flattened())
        {
            *own += theirs;
        }
    }

    pub fn of(&self, one: Feature, other: Feature) -> u32 {
        self.0[one as usize][other as usize]
    }

    /// Returns true if each pair has met. All can, because no feature needs a level above the held one.
    pub fn is_complete(&self) -> bool {
        self.empty_cells().next().is_none()
    }

    /// Returns a table in Markdown, with a line for each empty cell.
    pub fn table(&self) -> String {
        let line = |head: &str, cell: &dyn Fn(Feature) -> String| {
            let cells = Feature::ALL
                .iter()
                .map(|it| format!(" {:>1$} |", cell(*it), it.name().len()));
            format!("| {head:<8} |{}\n", String::from_iter(cells))
        };
        let mut text = line("", &Feature::name) + &line("---", &|_| "---:".to_owned());
        for &row in Feature::ALL {
            text += &line(&row.name(), &|column| self.of(row, column).to_string());
        }
        for (row, column) in self.empty_cells() {
            let _ = write!(
                text,
                "\n- `{}` and `{}`: they can meet, but did not in these seeds.",
                row.name(),
                column.name()
            );
        }
        text.trim_end().to_owned() + "\n"
    }

    fn empty_cells(&self) -> impl Iterator<Item = (Feature, Feature)> {
        let cells_of = |&row: &Feature| {
            Feature::ALL[..row as usize]
                .iter()
                .map(move |column| (row, *column))
        };
        Feature::ALL
            .iter()
            .flat_map(cells_of)
            .filter(|(row, column)| self.of(*row, *column) == 0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn features_are_drawn_independently() {
        let drawn = Vec::from_iter((0..4_000).map(|seed| Features::draw(&mut Tape::new(seed))));
        for (one, other) in Pairs::default().empty_cells() {
            let count = drawn
                .iter()
                .filter(|it| it.has(one) && it.has(other))
                .count() as u64;
            let expected = drawn.len() as u64 * one.percent() * other.percent() / 10_000;
            assert!(
                count.abs_diff(expected) < expected / 5,
                "{one:?} and {other:?}: {count}"
            );
        }
    }

    #[test]
    fn a_pair_counts_once_in_a_run_and_only_if_its_effects_are_close() {
        let mut work = Work::default();
        work.note(Feature::Feeds, 0);
        work.note(Feature::Loans, 1);
        work.note(Feature::Loans, 2);
        work.note(Feature::Archive, TOGETHER_US + 1);
        let mut pairs = work.pairs.clone();
        pairs.merge(&work.pairs);
        assert_eq!(pairs.of(Feature::Feeds, Feature::Loans), 2);
        assert_eq!(pairs.of(Feature::Feeds, Feature::Archive), 0);
        assert!(!pairs.is_complete());
        assert!(
            pairs
                .table()
                .contains("- `archive` and `feeds`: they can meet")
        );
    }
}
