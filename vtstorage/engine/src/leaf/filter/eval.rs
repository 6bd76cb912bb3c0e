//! Evaluates a filter over one source. Each predicate is applied only to the rows that are still candidates.

use super::predicate::ColumnPredicate;
use super::value::ValuePredicate;
use super::{ColumnReuse, RowFilterNode, select};
use common_model::ids::TenantId;
use common_plan::query::{Column, SpanField, trace_sample};
use common_plan::schedule::with_memory_scope;
use vtstorage_disk::error::StorageError;
use vtstorage_format::rows::{LoadedColumn, RowSet, RowSource};

/// State of one filter evaluation over one source.
pub(super) struct RowFilterEvaluator<'a, 'c> {
    pub(super) source: &'a mut dyn RowSource,
    pub(super) tenant: TenantId,
    pub(super) reuse: &'a mut ColumnReuse<'c>,
}

impl RowFilterEvaluator<'_, '_> {
    /// Returns the `candidates` that match `node`.
    pub(super) fn eval_node(&mut self, node: &RowFilterNode, candidates: RowSet) -> Result<RowSet, StorageError> {
        if candidates.is_empty() {
            return Ok(candidates);
        }
        match node {
            RowFilterNode::All => Ok(candidates),
            RowFilterNode::None => Ok(RowSet::empty(candidates.row_count())),
            RowFilterNode::And(nodes) => nodes
                .iter()
                .try_fold(candidates, |remaining, node| self.eval_node(node, remaining)),
            RowFilterNode::Or(nodes) => self.eval_or(nodes, candidates),
            RowFilterNode::Not(inner) => {
                let mut remaining = candidates.clone();
                if inner.may_match(self.source)? {
                    remaining.subtract(&self.eval_node(inner, candidates)?);
                }
                Ok(remaining)
            }
            RowFilterNode::Predicate(predicate) => self.eval_predicate(predicate, candidates),
            RowFilterNode::Computed(computed) => computed.select(self.source, &candidates),
            RowFilterNode::AnyField(search) => search.select(self.source, candidates),
            RowFilterNode::TraceSample(ranges) => self.eval_trace_sample(*ranges, candidates),
        }
    }

    fn eval_trace_sample(&mut self, ranges: u32, mut candidates: RowSet) -> Result<RowSet, StorageError> {
        let mut sampled = RowSet::empty(candidates.row_count());
        if let Some(rows) = self.source.rows_in_hash_ranges(self.tenant, ranges) {
            sampled.insert_range(rows);
        } else {
            for (trace, rows) in self.source.trace_runs(self.tenant, &candidates)? {
                if trace_sample::hash_range(trace) < ranges {
                    sampled.insert_range(rows);
                }
            }
        }
        candidates.intersect(&sampled);
        Ok(candidates)
    }

    fn eval_or(&mut self, nodes: &[RowFilterNode], mut candidates: RowSet) -> Result<RowSet, StorageError> {
        let mut matched = RowSet::empty(candidates.row_count());
        for node in nodes {
            if node.may_match(self.source)? {
                let found = self.eval_node(node, candidates.clone())?;
                candidates.subtract(&found);
                matched.union(&found);
            }
        }
        Ok(matched)
    }

    /// Returns the `candidates` that match `predicate`.
    pub(super) fn eval_predicate(
        &mut self,
        predicate: &ColumnPredicate,
        mut candidates: RowSet,
    ) -> Result<RowSet, StorageError> {
        if candidates.is_empty() || predicate.matches_all_rows(self.source) {
            return Ok(candidates);
        }
        if let Some(traces) = &predicate.traces {
            return traces.select(self.source, self.tenant, candidates);
        }
        if let (Column::Field(SpanField::ParentSpanId), ValuePredicate::Exists) = (&predicate.column, &predicate.value)
        {
            candidates.subtract(&self.source.root_rows(&candidates)?);
            return Ok(candidates);
        }
        if let Some(loaded) = self.reuse.get(&predicate.column, &candidates) {
            return Ok(select_loaded(predicate, loaded, candidates));
        }
        if !self.reuse.is_requested(&predicate.column) {
            // The column is freed at once, so a later condition on it is not charged in addition.
            return with_memory_scope(|| {
                let loaded = self.source.load(&predicate.column, &candidates)?;
                Ok(select_loaded(predicate, loaded.as_ref(), candidates))
            });
        }
        let loaded = self.source.load(&predicate.column, &candidates)?;
        let matching = select_loaded(predicate, loaded.as_ref(), candidates.clone());
        self.reuse.save(&predicate.column, candidates, loaded);
        Ok(matching)
    }
}

/// Returns the `candidates` that match `predicate`, given its column.
fn select_loaded(predicate: &ColumnPredicate, loaded: Option<&LoadedColumn>, mut candidates: RowSet) -> RowSet {
    match loaded {
        None if predicate.if_absent => {}
        None => candidates = RowSet::empty(candidates.row_count()),
        Some(loaded) => {
            let mut found = select::select(loaded, &predicate.value, &candidates);
            if predicate.if_absent {
                let mut absent = candidates.clone();
                absent.subtract(&select::rows_with_value(loaded, candidates.row_count()));
                found.union(&absent);
            }
            candidates.intersect(&found);
        }
    }
    candidates
}
