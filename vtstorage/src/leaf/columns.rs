//! Counts by column of the spans that show something in it.

use super::query::Query;
use super::weights;
use super::{attribute_keys, fanout};
use crate::engine::batch::SpanReader;
use crate::engine::block::StoredBlock;
use crate::engine::error::StorageError;
use crate::engine::store::HeadBatch;
use common::query::{Column, present_columns};
use common::schedule::give_way;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::sync::Arc;

/// Spans by column.
type Counts = BTreeMap<Column, u64>;

/// The columns of the spans that match the plan.
pub(super) fn count(query: &Arc<Query>) -> Result<Counts, StorageError> {
    if query.context.is_names_only() {
        return attribute_keys::shown_columns(query);
    }
    let work = Arc::new(RunningCount {
        query: query.clone(),
        blocks: query.blocks_within()?,
        heads: query.heads_within().cloned().collect(),
        all: Mutex::default(),
    });
    let shared = work.clone();
    let parts = work.blocks.len() + work.heads.len();
    fanout::for_each(&query.pool, query.pool.threads(), parts, move |part| shared.part(part))?;
    Ok(std::mem::take(&mut *work.all.lock()))
}

/// A count at work.
struct RunningCount {
    query: Arc<Query>,
    blocks: Vec<Arc<StoredBlock>>,
    heads: Vec<HeadBatch>,
    all: Mutex<Counts>,
}

impl RunningCount {
    fn part(&self, part: usize) -> Result<ControlFlow<()>, StorageError> {
        let mut counts = Counts::new();
        match self.blocks.get(part) {
            Some(block) => self.of_block(block, &mut counts)?,
            None => {
                let head = part
                    .checked_sub(self.blocks.len())
                    .and_then(|head| self.heads.get(head));
                head.map_or(Ok(()), |head| self.of_head(head, &mut counts))?;
            }
        }
        let mut all = self.all.lock();
        for (column, count) in counts {
            *all.entry(column).or_default() += count;
        }
        Ok(ControlFlow::Continue(()))
    }

    fn of_block(&self, block: &StoredBlock, counts: &mut Counts) -> Result<(), StorageError> {
        let query = &self.query;
        query.read_block(block, |rows| {
            let Some(matching) = query.filter.select(rows, query.tenant(), &[query.range()])? else {
                return Ok(());
            };
            query.count_block();
            query.count_rows(rows);
            for (weight, matching) in weights::divide(query, rows, matching)? {
                rows.count_present(&matching, &mut || Ok(give_way()?), &mut |column, spans| {
                    *counts.entry(column).or_default() += spans * u64::from(weight);
                })?;
            }
            Ok(())
        })
    }

    /// Heads are small: their spans are looked at one by one.
    fn of_head(&self, head: &HeadBatch, counts: &mut Counts) -> Result<(), StorageError> {
        let query = &self.query;
        let mut rows = query.head_rows(head)?;
        let Some(matching) = query.filter.select(&mut rows, query.tenant(), &[query.range()])? else {
            return Ok(());
        };
        query.count_rows(&rows);
        let mut reader = SpanReader::new(&head.batch);
        for (i, row) in matching.iter().enumerate() {
            if i % SPANS_PER_CHECK == 0 {
                give_way()?;
            }
            let span = reader.span(row as usize)?;
            let weight = span.weight();
            query.context.thinned().set_if(weight > 1);
            present_columns(&span, &mut |column| {
                *counts.entry(column).or_default() += u64::from(weight);
            });
        }
        Ok(())
    }
}

/// Spans between looks at the limits of the query.
const SPANS_PER_CHECK: usize = 1_024;
