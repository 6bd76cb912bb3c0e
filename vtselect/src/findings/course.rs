//! The course of an operation: step by step, how its spans are spread over powers of two of some number, such as their duration.

use super::Operation;
use super::change::Share;
use super::finding::Value;
use super::steps::Steps;
use std::ops::Range;

/// Spans of one step whose numbers are alike.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(super) struct Cell {
    pub(super) step: usize,
    /// The numbers are at most 2 to this power, and more than half of that
    pub(super) power: u32,
    pub(super) count: f64,
    pub(super) sum: f64,
    pub(super) failed: f64,
}

impl Cell {
    /// So many times the same number.
    pub(super) fn of(step: usize, number: f64, count: f64) -> Self {
        Self {
            step,
            power: power(number),
            count,
            sum: number * count,
            failed: 0.0,
        }
    }
}

/// See [`Cell::power`].
pub(super) fn power(number: f64) -> u32 {
    number.max(1.0).log2().ceil().min(f64::from(POWERS - 1)) as u32
}

const POWERS: u32 = 64;

#[derive(Clone, Debug)]
pub(super) struct Course {
    pub(super) operation: Operation,
    /// Only its spans with this value are in it
    pub(super) within: Option<Value>,
    /// The course of the whole operation, where the value is new and its past is that of all
    pub(super) whole: Option<Box<Course>>,
    pub(super) steps: Steps,
    pub(super) cells: Vec<Cell>,
    /// For how many spans each stands, where they are a sample
    pub(super) weight: f64,
}

impl Course {
    pub(super) fn new(operation: Operation, steps: Steps, cells: Vec<Cell>) -> Self {
        Self {
            operation,
            within: None,
            whole: None,
            steps,
            cells,
            weight: 1.0,
        }
    }

    pub(super) fn series(&self, hits: impl Fn(&Cell) -> f64) -> Vec<Share> {
        let mut series = vec![Share::default(); self.steps.count()];
        for cell in &self.cells {
            if let Some(step) = series.get_mut(cell.step) {
                step.hits += hits(cell);
                step.all += cell.count;
            }
        }
        series
    }

    /// The spans whose number is more than 2 to this power.
    pub(super) fn above(&self, power: u32) -> Vec<Share> {
        self.series(|cell| if cell.power > power { cell.count } else { 0.0 })
    }

    /// The powers that some spans are above, and others not.
    pub(super) fn borders(&self) -> Range<u32> {
        let powers = self.cells.iter().map(|cell| cell.power);
        powers.clone().min().unwrap_or_default()..powers.max().unwrap_or_default()
    }

    pub(super) fn count(&self) -> f64 {
        self.cells.iter().map(|cell| cell.count).sum()
    }

    /// About the number that the part `rank` of the spans in some steps does not exceed. Between two powers, spans are taken to lie
    /// evenly around their mean: so a small shift across a power stays small.
    pub(super) fn estimate(&self, counts: impl Fn(usize) -> bool, rank: f64) -> f64 {
        let mut powers = [(0.0, 0.0); POWERS as usize];
        for cell in self.cells.iter().filter(|cell| counts(cell.step)) {
            if let Some((count, sum)) = powers.get_mut(cell.power as usize) {
                *count += cell.count;
                *sum += cell.sum;
            }
        }
        let mut left = rank * powers.iter().map(|(count, _)| count).sum::<f64>();
        for (power, (count, sum)) in (0..POWERS).zip(powers).filter(|(_, (count, _))| *count > 0.0) {
            if left <= count {
                let (mean, most) = (sum / count, f64::from(power).exp2());
                let reach = (most - mean).min(mean - most / 2.0).max(0.0);
                return mean + reach * (2.0 * left / count - 1.0);
            }
            left -= count;
        }
        0.0
    }

    /// The same where each cell has one number, or nearly so.
    pub(super) fn quantile(&self, counts: impl Fn(usize) -> bool, rank: f64) -> f64 {
        let cells = self.cells.iter().filter(|cell| counts(cell.step));
        let mut numbers: Vec<(f64, f64)> = cells.map(|cell| (cell.sum / cell.count, cell.count)).collect();
        numbers.sort_by(|a, b| a.0.total_cmp(&b.0));
        let mut left = rank * numbers.iter().map(|(_, count)| count).sum::<f64>();
        let reached = numbers.into_iter().find(|(_, count)| {
            left -= count;
            left <= 0.0
        });
        reached.map_or(0.0, |(number, _)| number)
    }
}
