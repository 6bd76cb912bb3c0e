//! A filter over the rows of one source: each test is asked only about the rows that are left.

use super::test::Test;
use super::value::ValueTest;
use super::{ColumnReuse, Node, select};
use crate::engine::error::StorageError;
use crate::engine::rows::{RowSet, RowSource};
use common::ids::{TenantId, TraceId};
use common::query::{Column, SpanField};

/// One evaluation over one source.
pub(super) struct Eval<'a, 'c> {
    pub(super) source: &'a mut dyn RowSource,
    pub(super) tenant: TenantId,
    pub(super) kept: &'a mut ColumnReuse<'c>,
}

impl Eval<'_, '_> {
    /// Those of `candidates` that `node` holds for.
    pub(super) fn rows(&mut self, node: &Node, candidates: RowSet) -> Result<RowSet, StorageError> {
        if candidates.is_empty() {
            return Ok(candidates);
        }
        match node {
            Node::All => Ok(candidates),
            Node::None => Ok(RowSet::empty(candidates.rows())),
            Node::And(nodes) => nodes.iter().try_fold(candidates, |left, node| self.rows(node, left)),
            Node::Or(nodes) => self.any(nodes, candidates),
            Node::Not(inner) => {
                let mut left = candidates.clone();
                if inner.is_possible(self.source)? {
                    left.subtract(&self.rows(inner, candidates)?);
                }
                Ok(left)
            }
            Node::Test(test) => self.test(test, candidates),
            Node::Computed(computed) => computed.select(self.source, &candidates),
        }
    }

    fn any(&mut self, nodes: &[Node], mut candidates: RowSet) -> Result<RowSet, StorageError> {
        let mut all = RowSet::empty(candidates.rows());
        for node in nodes {
            if node.is_possible(self.source)? {
                let found = self.rows(node, candidates.clone())?;
                candidates.subtract(&found);
                all.union(&found);
            }
        }
        Ok(all)
    }

    /// Those of `candidates` that a test holds for.
    pub(super) fn test(&mut self, test: &Test, mut candidates: RowSet) -> Result<RowSet, StorageError> {
        if candidates.is_empty() || test.is_certain(self.source) {
            return Ok(candidates);
        }
        if let Some(traces) = test.traces.as_ref().filter(|traces| !traces.is_large()) {
            return self.of_traces(traces.list(), candidates);
        }
        if let (Column::Field(SpanField::ParentSpanId), ValueTest::Exists) = (&test.column, &test.value) {
            candidates.subtract(&self.source.without_parent(&candidates)?);
            return Ok(candidates);
        }
        let loaded = self.source.load(&test.column, &candidates)?;
        let loaded_for = self.kept.wants(&test.column).then(|| candidates.clone());
        match &loaded {
            None if test.if_absent => {}
            None => candidates = RowSet::empty(candidates.rows()),
            Some(loaded) => {
                let of_traces = test
                    .traces
                    .as_ref()
                    .and_then(|traces| traces.select(loaded, &candidates));
                let mut found = of_traces.unwrap_or_else(|| select::select(loaded, &test.value, &candidates));
                if test.if_absent {
                    let mut absent = candidates.clone();
                    absent.subtract(&select::present(loaded, candidates.rows()));
                    found.union(&absent);
                }
                candidates.intersect(&found);
            }
        }
        if let Some(rows) = loaded_for {
            self.kept.keep(&test.column, rows, loaded);
        }
        Ok(candidates)
    }

    fn of_traces(&mut self, traces: &[TraceId], mut candidates: RowSet) -> Result<RowSet, StorageError> {
        let mut found = RowSet::empty(candidates.rows());
        for trace in traces {
            self.source
                .trace_rows(self.tenant, *trace)?
                .iter()
                .for_each(|row| found.insert(*row));
        }
        candidates.intersect(&found);
        Ok(candidates)
    }
}
