//! Fuses the two rankings of FT.HYBRID into one score.

use super::steps::Numbered;
use super::value::{Value, search_depth};
use crate::vector::Metric;
use crate::{Budget, Error};

/// The first step of FT.HYBRID. It takes the top rows of both sides from all shards.
#[derive(Clone, Copy, Debug)]
pub(super) struct Fusion {
    pub(super) method: Method,
    pub(super) metric: Metric,
    /// The rows that count on the side of the text, and on that of the vector.
    pub(super) windows: [usize; 2],
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Method {
    /// Adds `1 / (constant + rank)` of each side. Ranks begin at 1.
    Ranks { constant: f64 },
    /// Adds the score of each side, times its weight.
    Linear { weights: [f64; 2] },
}

impl Fusion {
    /// The cell of the text's score.
    pub(super) const TEXT: usize = 0;
    /// The cell of the vector's distance. The fusion turns that into a score.
    pub(super) const VECTOR: usize = 1;
    pub(super) const FUSED: usize = 2;

    /// Fills the cells of the scores. A row outside of both windows gets none.
    pub(super) fn score(
        &self,
        rows: &mut [Numbered<'_>],
        budget: &mut Budget,
    ) -> Result<(), Error> {
        budget.charge(2 * rows.len() * search_depth(rows.len()))?;
        budget.charge_bytes(rows.len() * size_of::<(f64, usize)>())?;
        let mut ranking = Vec::with_capacity(rows.len());
        for side in [Fusion::TEXT, Fusion::VECTOR] {
            for (position, (_, row)) in rows.iter_mut().enumerate() {
                if let Value::Number(number) = std::mem::take(&mut row.cells[side]) {
                    ranking.push((number + 0.0, position));
                }
            }
            // The rows come in the order of their age, and that decides a tie.
            ranking.sort_unstable_by(|left, right| {
                let by_number = match side {
                    Fusion::TEXT => right.0.total_cmp(&left.0),
                    _ => left.0.total_cmp(&right.0),
                };
                by_number.then(left.1.cmp(&right.1))
            });
            ranking.truncate(self.windows[side]);
            for (rank, (number, position)) in (1_u64..).zip(ranking.drain(..)) {
                let score = match side {
                    Fusion::TEXT => number,
                    _ => self.similarity(number),
                };
                let share = match self.method {
                    Method::Ranks { constant } => 1.0 / (constant + rank as f64),
                    Method::Linear { weights } => weights[side] * score,
                };
                let cells = &mut rows[position].1.cells;
                let sum = cells[Fusion::FUSED].to_number().unwrap_or(0.0) + share;
                (cells[side], cells[Fusion::FUSED]) = (Value::Number(score), Value::Number(sum));
            }
        }
        Ok(())
    }

    /// Returns a score that is 1 for an equal vector of length 1, and falls with the distance.
    fn similarity(&self, distance: f64) -> f64 {
        match self.metric {
            Metric::L2 => 1.0 / (1.0 + distance),
            Metric::Ip | Metric::Cosine => 1.0 - distance / 2.0,
        }
    }
}
