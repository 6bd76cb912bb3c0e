//! Loads one source's spans of split traces, together with the ids by which they are joined.

use super::spans::{GraphSpanList, for_each_int, unbucketed_key};
use super::{RunningGraphQuery, shared_ids};
use crate::leaf::aggregate::matched_rows::MatchedRows;
use crate::leaf::fragments::TraceFragment;
use crate::leaf::query::LeafQuery;
use common_model::ids::{Epoch, SpanId, TraceId};
use common_model::invariant::DebugUnwrap;
use common_model::span::dedup::SpanEnding;
use common_model::span::parents::ParentRef;
use common_plan::query::graph::ServiceGraphQuery;
use common_plan::query::{Column, SpanField};
use vtstorage_disk::error::StorageError;
use vtstorage_format::block::BlockRows;
use vtstorage_format::rows::{RowSet, RowSource};

#[derive(Clone, Copy)]
pub(super) struct SpanAndParentIds {
    pub(super) span: SpanId,
    /// All zeros for a root span.
    pub(super) parent: SpanId,
}

/// Together with the span's id and kind, determines whether two rows are records of the same span, and which of them is
/// used.
#[derive(Clone, Copy)]
pub(super) struct SpanVersion {
    pub(super) start: u64,
    /// The code of the span name.
    pub(super) name: u32,
    pub(super) ending: SpanEnding,
    pub(super) epoch: Epoch,
}

/// The visible spans of some fragments of one source. Their parents are not resolved yet.
pub(super) struct LoadedFragments {
    pub(super) spans: GraphSpanList,
    /// One entry per span.
    pub(super) ids: Vec<SpanAndParentIds>,
    /// One entry per span, or `None` if no span can have several records.
    pub(super) versions: Option<Vec<SpanVersion>>,
    /// Ordered by trace.
    pub(super) fragments: Vec<TraceFragment>,
}

impl LoadedFragments {
    /// Returns the approximate memory per span during a join, including its share of the fragments.
    pub(super) fn bytes_per_span(graph_query: &ServiceGraphQuery) -> usize {
        GraphSpanList::bytes_per_span(graph_query) + size_of::<SpanAndParentIds>() + size_of::<TraceFragment>()
    }

    pub(super) fn new(graph: &RunningGraphQuery, with_versions: bool) -> Self {
        Self {
            spans: GraphSpanList::new(graph),
            ids: Vec::new(),
            versions: with_versions.then(Vec::new),
            fragments: Vec::new(),
        }
    }

    /// Loads fragments of a block. Only the calls of the `matching` rows are counted.
    pub(super) fn add_block(
        &mut self,
        query: &LeafQuery,
        rows: &mut BlockRows<'_>,
        epoch: Epoch,
        fragments: &[TraceFragment],
        matching: Option<&RowSet>,
    ) -> Result<(), StorageError> {
        let mut rows_to_load = RowSet::empty(rows.row_count());
        for fragment in fragments {
            rows_to_load.insert_range(fragment.rows.clone());
        }
        // The ids of superseded rows are needed too, because a visible row may refer to one as its parent.
        let span_ids = shared_ids::load_span_ids(rows, &rows_to_load)?;
        rows.retain_visible(&mut rows_to_load);
        let parent_offsets = rows.parent_index()?.parent_offsets;
        let outer_rows = rows.rows_with_external_parent()?;
        let outer_ids = rows.external_parent_ids()?;

        self.ids.reserve_exact(rows_to_load.count() as usize);
        self.fragments.reserve_exact(fragments.len());
        let mut offset = 0;
        for fragment in fragments {
            let fragment_ids = span_ids.get(offset..offset + fragment.rows.len()).unwrap_or_default();
            offset += fragment.rows.len();
            let first = self.ids.len() as u32;
            let spans = fragment.rows.clone().zip(fragment_ids);
            for (row, span) in spans.filter(|(row, _)| rows_to_load.contains(*row)) {
                let parent = match parent_offsets.get(row as usize) {
                    Some(parent_offset @ 1..) => fragment_ids.get(parent_offset as usize - 1),
                    _ => outer_rows.as_ref().and_then(|outer| outer_ids.get(outer.rank(row)?)),
                };
                self.ids.push(SpanAndParentIds {
                    span: *span,
                    parent: parent.copied().unwrap_or_default(),
                });
            }
            self.fragments.push(TraceFragment {
                trace: fragment.trace,
                rows: first..self.ids.len() as u32,
            });
        }
        let link_rows = rows.non_parent_link_rows()?;
        self.add_columns(query, rows, &rows_to_load, &link_rows, epoch, matching)
    }

    /// Loads the spans in the heads for which `trace_number` returns a number. Their calls are counted only if the
    /// heads are a target.
    pub(super) fn add_heads(
        &mut self,
        query: &LeafQuery,
        trace_number: impl Fn(&TraceId, u64) -> Option<u32>,
        is_target: bool,
    ) -> Result<(), StorageError> {
        for head in query.heads() {
            let mut rows = query.head_rows(head)?;
            let mut rows_to_load = RowSet::empty(rows.row_count());
            for (row_index, row) in (0..).zip(&head.batch.rows) {
                let is_visible = rows.visible_rows().is_none_or(|within| within.contains(row_index));
                let Some(trace) = trace_number(&row.trace_id, row.hash).filter(|_| is_visible) else {
                    continue;
                };
                rows_to_load.insert(row_index);
                TraceFragment::append_row(&mut self.fragments, trace, self.ids.len() as u32);
                self.ids.push(SpanAndParentIds {
                    span: row.span_id,
                    parent: row.parent,
                });
            }
            if rows_to_load.is_empty() {
                continue;
            }
            let mut matching = if is_target {
                query.matching_rows(&mut rows)?
            } else {
                None
            };
            if let Some(matching) = &mut matching {
                query.hidden.remove_from(&mut rows, query.tenant(), matching)?;
            }
            let link_rows = rows.non_parent_link_rows();
            self.add_columns(
                query,
                &mut rows,
                &rows_to_load,
                &link_rows,
                head.batch.epoch,
                matching.as_ref(),
            )?;
        }
        self.fragments.sort_by_key(|fragment| fragment.trace);
        Ok(())
    }

    /// Reads the remaining columns of the rows whose ids were just added.
    fn add_columns(
        &mut self,
        query: &LeafQuery,
        source: &mut dyn RowSource,
        rows_to_load: &RowSet,
        link_rows: &[u32],
        epoch: Epoch,
        matching: Option<&RowSet>,
    ) -> Result<(), StorageError> {
        if rows_to_load.is_empty() {
            return Ok(());
        }
        let first = self.spans.nodes.len();
        let parent = |ids: &SpanAndParentIds| {
            if ids.parent.is_zero() {
                ParentRef::None
            } else {
                ParentRef::Missing
            }
        };
        let parents: Vec<ParentRef> = self.ids.iter().skip(first).map(parent).collect();
        self.spans.add(query, source, rows_to_load, &parents, link_rows)?;
        if let Some(matching) = matching {
            self.spans.mark_matching(first, rows_to_load, matching);
        }
        let Some(versions) = &mut self.versions else {
            return Ok(());
        };
        let matched = MatchedRows::new(rows_to_load);
        let mut names = self
            .spans
            .load_codes(source, &matched, &unbucketed_key(Column::Field(SpanField::Name)))?
            .unwrap_or_default();
        names.resize(matched.len, 0);
        versions.extend(names.into_iter().map(|name| SpanVersion {
            start: 0,
            name,
            ending: SpanEnding::default(),
            epoch,
        }));
        let mut load = |field, set: fn(&mut SpanVersion, i64)| {
            let values = source.load(&Column::Field(field), rows_to_load)?;
            for_each_int(values.as_ref(), &matched, |position, value| {
                if let Some(version) = versions.get_mut(first + position) {
                    set(version, value);
                }
            });
            Ok::<(), StorageError>(())
        };
        load(SpanField::Start, |version, start| version.start = start.cast_unsigned())?;
        load(SpanField::Duration, |version, nanos| {
            version.ending.duration = nanos.cast_unsigned()
        })?;
        load(SpanField::StatusCode, |version, code| {
            version.ending.status.0 = code as i32
        })
    }

    /// Replaces all codes, including those of span names, as [`GraphSpanList::recode`] does.
    pub(super) fn recode(&mut self, codes: &[u32]) {
        self.spans.recode(codes);
        for version in self.versions.iter_mut().flatten() {
            version.name = codes.get(version.name as usize).copied().debug_unwrap_or_default();
        }
    }
}
