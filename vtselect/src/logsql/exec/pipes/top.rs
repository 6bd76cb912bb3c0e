//! `top`: the most frequent values of some fields.

use std::cmp::{Ordering, Reverse};
use std::collections::BinaryHeap;

use super::super::super::ast::pipes;
use super::super::groups::{Groups, Values, names_trace};
use super::super::{Account, ExecError, Flow, Out, Pipe, Rows, Text};
use super::Counted;
use common::query::natural_order::{OrderKey, compare_values};

pub(super) struct Top {
    shape: pipes::Top,
    groups: Groups,
    counts: Vec<u64>,
    account: Account,
}

impl Top {
    pub(super) fn new(shape: &pipes::Top, account: Account) -> Self {
        Self {
            groups: Groups::new(shape.by.len()),
            shape: shape.clone(),
            counts: Vec::new(),
            account,
        }
    }

    fn hits(&self, group: usize) -> u64 {
        self.counts.get(group).copied().unwrap_or(0)
    }

    /// Most rows first, then by the values.
    fn compare(&self, a: usize, b: usize) -> Ordering {
        let (a_key, b_key) = (self.groups.key(a), self.groups.key(b));
        let values = || {
            let pairs = a_key.iter().zip(b_key);
            pairs.map(|(a, b)| compare_values(a, b)).find(|order| order.is_ne())
        };
        let by_values = || values().unwrap_or(Ordering::Equal).then_with(|| a_key.cmp(b_key));
        self.hits(b).cmp(&self.hits(a)).then_with(by_values)
    }

    fn largest(&self) -> Vec<usize> {
        let limit = usize::try_from(self.shape.limit).unwrap_or(usize::MAX);
        let mut groups: Vec<usize> = (0..self.groups.len()).collect();
        if limit < groups.len() {
            groups.select_nth_unstable_by(limit, |a, b| self.compare(*a, *b));
            groups.truncate(limit);
        }
        groups.sort_unstable_by(|a, b| self.compare(*a, *b));
        groups
    }
}

/// A tuple that may be among the most frequent ones: these are the least.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Candidate {
    hits: Reverse<u64>,
    order: Vec<OrderKey>,
    values: Vec<Text>,
}

/// Tuples that are looked at together.
const BLOCK: usize = 1_024;

/// The most frequent of tuples that have been counted. Only for those that are frequent enough values are made.
pub(super) fn of_counts(
    shape: &pipes::Top,
    counted: &mut dyn Counted,
    mut account: Account,
    out: &mut Out<'_>,
) -> Result<(), ExecError> {
    let limit = usize::try_from(shape.limit).unwrap_or(usize::MAX);
    let mut best: BinaryHeap<Candidate> = BinaryHeap::new();
    for block in frequent(counted.counts(), limit).chunks(BLOCK) {
        account.check()?;
        let rows = counted.rows(block);
        let columns = Values::of_all(&rows, &shape.by);
        for (row, tuple) in block.iter().enumerate() {
            let values: Vec<Text> = columns.iter().map(|column| column.text(row)).collect();
            let candidate = Candidate {
                hits: Reverse(counted.counts().get(*tuple).copied().unwrap_or_default()),
                order: values.iter().map(OrderKey::new).collect(),
                values,
            };
            if best.len() < limit {
                let texts: usize = candidate.values.iter().map(|value| value.len()).sum();
                account.grow(size_of::<Candidate>() + texts + shape.by.len() * CANDIDATE_VALUE)?;
                best.push(candidate);
            } else if let Some(mut last) = best.peek_mut().filter(|last| candidate < **last) {
                *last = candidate;
            }
        }
    }
    let best = best.into_sorted_vec();
    let mut rows = Rows::new(best.len());
    for (i, name) in shape.by.iter().enumerate() {
        let values = best
            .iter()
            .map(|tuple| tuple.values.get(i).cloned().unwrap_or_default());
        rows.set(name, values.collect());
    }
    set_hits(shape, &mut rows, best.iter().map(|tuple| tuple.hits.0));
    out(rows).map(drop)
}

/// About what a value of a candidate takes beside its text.
const CANDIDATE_VALUE: usize = size_of::<OrderKey>() + size_of::<Text>() + 16;

/// The tuples that are at least as frequent as the last of the `limit` most frequent ones.
fn frequent(counts: &[u64], limit: usize) -> Vec<usize> {
    let least = match limit.checked_sub(1) {
        None => return Vec::new(),
        Some(last) if last < counts.len() => *counts.to_vec().select_nth_unstable_by(last, |a, b| b.cmp(a)).1,
        Some(_) => 0,
    };
    let counts = counts.iter().enumerate();
    counts
        .filter(|(_, count)| **count >= least)
        .map(|(tuple, _)| tuple)
        .collect()
}

/// Sets the number of rows, and the place if it is asked for.
fn set_hits(shape: &pipes::Top, rows: &mut Rows, hits: impl Iterator<Item = u64>) {
    rows.set(&shape.hits, hits.map(|hits| Text::from(hits.to_string())).collect());
    if let Some(rank) = &shape.rank {
        let places = 1..=rows.len();
        rows.set(rank, places.map(|rank| Text::from(rank.to_string())).collect());
    }
}

impl Pipe for Top {
    fn push(&mut self, mut rows: Rows, _: &mut Out<'_>) -> Result<Flow, ExecError> {
        if self.shape.by.iter().any(|field| names_trace(field)) {
            rows.set_weights(Vec::new());
        }
        let columns = Values::of_all(&rows, &self.shape.by);
        for row in 0..rows.len() {
            let (group, bytes) = self.groups.add(&columns, row);
            let weight = u64::from(rows.weight(row));
            if let Some(count) = self.counts.get_mut(group) {
                *count += weight;
            } else {
                self.counts.push(weight);
                self.account.grow(bytes + size_of::<u64>())?;
            }
        }
        Ok(Flow::More)
    }

    fn finish(&mut self, out: &mut Out<'_>) -> Result<(), ExecError> {
        let groups = self.largest();
        let mut rows = self.groups.rows(&self.shape.by, &groups);
        set_hits(&self.shape, &mut rows, groups.iter().map(|group| self.hits(*group)));
        out(rows).map(drop)
    }
}
