//! `uniq`: the distinct values of some fields, in the order of their first row.

use super::super::super::ast::pipes;
use super::super::groups::{Groups, Values, names_trace};
use super::super::{Account, ExecError, Flow, Out, Pipe, Rows, Text};
use super::Counted;

/// Rows in one block that is passed on.
const BLOCK: usize = 1_024;

/// The distinct tuples, with their number of rows if it is asked for. Without it tuples are passed on at once.
pub(super) struct Uniq {
    by: Vec<String>,
    hits: Option<String>,
    limit: usize,
    groups: Groups,
    counts: Vec<u64>,
    over_limit: bool,
    account: Account,
}

impl Uniq {
    pub(super) fn new(shape: &pipes::Uniq, account: Account) -> Self {
        Self::of(shape.by.clone(), shape.hits.clone(), shape.limit, account)
    }

    /// A limit of 0 is none. With more tuples than the limit, an arbitrary part of them has 0 hits each.
    pub(super) fn of(by: Vec<String>, hits: Option<String>, limit: u64, account: Account) -> Self {
        Self {
            limit: most(limit),
            groups: Groups::new(by.len()),
            counts: Vec::new(),
            over_limit: false,
            by,
            hits,
            account,
        }
    }

    /// Counts a row; the tuple if it is a new one within the limit.
    fn count(&mut self, columns: &[Values<'_>], row: usize, weight: u64) -> Result<Option<usize>, ExecError> {
        let known = match self.groups.len() == self.limit {
            true => self.groups.find(columns, row).map(|group| (group, 0)),
            false => Some(self.groups.add(columns, row)),
        };
        let Some((group, bytes)) = known else {
            self.over_limit = true;
            return Ok(None);
        };
        if let Some(count) = self.counts.get_mut(group) {
            *count += weight;
            return Ok(None);
        }
        self.counts.push(weight);
        self.account.grow(bytes + size_of::<u64>())?;
        Ok(Some(group))
    }

    /// Adds rows; the new tuples.
    fn add(&mut self, rows: &Rows) -> Result<Vec<usize>, ExecError> {
        let columns = Values::of_all(rows, &self.by);
        let mut new = Vec::new();
        for row in 0..rows.len() {
            new.extend(self.count(&columns, row, rows.weight(row).into())?);
            if self.over_limit {
                break;
            }
        }
        Ok(new)
    }

    fn rows(&self, groups: &[usize]) -> Rows {
        let mut rows = self.groups.rows(&self.by, groups);
        if let Some(name) = &self.hits {
            let hits = |group: &usize| match self.over_limit {
                true => 0,
                false => self.counts.get(*group).copied().unwrap_or(0),
            };
            rows.set(
                name,
                groups.iter().map(|group| Text::from(hits(group).to_string())).collect(),
            );
        }
        rows
    }
}

/// A limit of 0 is none.
fn most(limit: u64) -> usize {
    match limit {
        0 => usize::MAX,
        limit => usize::try_from(limit).unwrap_or(usize::MAX),
    }
}

/// The tuples that have been counted, as [`Uniq`] gives them.
pub(super) fn of_counts(
    hits: Option<&str>,
    limit: u64,
    counted: &mut dyn Counted,
    out: &mut Out<'_>,
) -> Result<(), ExecError> {
    let (len, limit) = (counted.counts().len(), most(limit));
    let tuples: Vec<usize> = (0..len.min(limit)).collect();
    for block in tuples.chunks(BLOCK) {
        let mut rows = counted.rows(block);
        if let Some(name) = hits {
            let count = |tuple: &usize| match len > limit {
                true => 0,
                false => counted.counts().get(*tuple).copied().unwrap_or_default(),
            };
            rows.set(
                name,
                block.iter().map(|tuple| Text::from(count(tuple).to_string())).collect(),
            );
        }
        if out(rows)? == Flow::Enough {
            break;
        }
    }
    Ok(())
}

impl Pipe for Uniq {
    fn push(&mut self, mut rows: Rows, out: &mut Out<'_>) -> Result<Flow, ExecError> {
        if self.by.iter().any(|field| names_trace(field)) {
            rows.set_weights(Vec::new());
        }
        let new = self.add(&rows)?;
        let full = self.over_limit || self.hits.is_none() && self.groups.len() == self.limit;
        let flow = if self.hits.is_none() && !new.is_empty() {
            out(self.rows(&new))?
        } else {
            Flow::More
        };
        Ok(if full { Flow::Enough } else { flow })
    }

    fn finish(&mut self, out: &mut Out<'_>) -> Result<(), ExecError> {
        if self.hits.is_some() {
            let groups: Vec<usize> = (0..self.groups.len()).collect();
            for block in groups.chunks(BLOCK) {
                if out(self.rows(block))? == Flow::Enough {
                    break;
                }
            }
        }
        Ok(())
    }
}
