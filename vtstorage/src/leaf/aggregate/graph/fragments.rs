//! Loads the spans that a source has of split traces, with the ids by which they are joined.

use super::shared_ids;
use super::spans::{Spans, each_int, plain};
use crate::engine::block::BlockRows;
use crate::engine::error::StorageError;
use crate::engine::rows::{RowSet, RowSource};
use crate::leaf::aggregate::members::Members;
use crate::leaf::query::Query;
use common::ids::{Epoch, SpanId};
use common::query::graph::{GraphQuery, Parent};
use common::query::{Column, SpanField};
use std::ops::Range;

/// Consecutive spans of one trace in a source.
#[derive(Clone)]
pub(super) struct Fragment {
    /// The number of the trace in its batch
    pub(super) trace: u32,
    /// Rows of a block, or positions among loaded spans
    pub(super) spans: Range<u32>,
}

impl Fragment {
    /// Those of these traces. `fragments` are ascending by trace.
    pub(super) fn within<'f>(fragments: &'f [Self], traces: &Range<u32>) -> &'f [Self] {
        let start = fragments.partition_point(|fragment| fragment.trace < traces.start);
        let end = fragments.partition_point(|fragment| fragment.trace < traces.end);
        fragments.get(start..end).unwrap_or_default()
    }
}

#[derive(Clone, Copy)]
pub(super) struct SpanIds {
    pub(super) span: SpanId,
    /// Zeros for a root
    pub(super) parent: SpanId,
}

/// With the span's id and kind, this tells whether two rows are records of the same span, and which one stands for it.
#[derive(Clone, Copy)]
pub(super) struct SpanVersion {
    pub(super) start: u64,
    /// The code of its name
    pub(super) name: u32,
    pub(super) epoch: Epoch,
}

/// The visible spans of some fragments of one source. Their parents are not resolved yet.
pub(super) struct LoadedFragments {
    pub(super) spans: Spans,
    /// By span
    pub(super) ids: Vec<SpanIds>,
    /// By span; `None` if no span can have several records
    pub(super) versions: Option<Vec<SpanVersion>>,
    /// Ascending by trace
    pub(super) fragments: Vec<Fragment>,
}

impl LoadedFragments {
    /// About what a span takes while it is joined, including its share of fragments.
    pub(super) fn bytes_per_span(what: &GraphQuery) -> usize {
        Spans::bytes_per_span(what) + size_of::<SpanIds>() + size_of::<Fragment>()
    }

    pub(super) fn new(what: &GraphQuery, with_versions: bool) -> Self {
        Self {
            spans: Spans::new(what),
            ids: Vec::new(),
            versions: with_versions.then(Vec::new),
            fragments: Vec::new(),
        }
    }

    /// Loads fragments of a block. Only the calls of the `counting` rows count.
    pub(super) fn add_block(
        &mut self,
        rows: &mut BlockRows<'_>,
        epoch: Epoch,
        fragments: &[Fragment],
        counting: Option<&RowSet>,
    ) -> Result<(), StorageError> {
        let mut want = RowSet::empty(rows.rows());
        for fragment in fragments {
            want.insert_range(fragment.spans.clone());
        }
        // The ids of superseded rows are needed too: a visible row may name one as its parent.
        let span_ids = shared_ids::ids(rows, &want)?;
        rows.keep_within(&mut want);
        let parent_places = rows.parent_places()?.places;
        let outer_rows = rows.with_outer_parents()?;
        let outer_ids = rows.outer_parent_ids()?;

        self.ids.reserve_exact(want.count() as usize);
        self.fragments.reserve_exact(fragments.len());
        let mut offset = 0;
        for fragment in fragments {
            let fragment_ids = span_ids.get(offset..offset + fragment.spans.len()).unwrap_or_default();
            offset += fragment.spans.len();
            let first = self.ids.len() as u32;
            let spans = fragment.spans.clone().zip(fragment_ids);
            for (row, span) in spans.filter(|(row, _)| want.contains(*row)) {
                let parent = match parent_places.get(row as usize) {
                    Some(place @ 1..) => fragment_ids.get(place as usize - 1),
                    _ => outer_rows.as_ref().and_then(|outer| outer_ids.get(outer.place(row)?)),
                };
                self.ids.push(SpanIds {
                    span: *span,
                    parent: parent.copied().unwrap_or_default(),
                });
            }
            self.fragments.push(Fragment {
                trace: fragment.trace,
                spans: first..self.ids.len() as u32,
            });
        }
        let linking = rows.links_to_others()?;
        self.add_columns(rows, &want, &linking, epoch, counting)
    }

    /// Loads the spans in heads whose trace hash has a number. Their calls count only if the heads are a target.
    pub(super) fn add_heads(
        &mut self,
        query: &Query,
        trace_number: impl Fn(u64) -> Option<u32>,
        is_target: bool,
    ) -> Result<(), StorageError> {
        for head in query.heads() {
            let mut rows = query.head_rows(head)?;
            let mut want = RowSet::empty(rows.rows());
            for (number, row) in (0..).zip(&head.batch.rows) {
                let is_visible = rows.within().is_none_or(|within| within.contains(number));
                let Some(trace) = trace_number(row.hash).filter(|_| is_visible) else {
                    continue;
                };
                want.insert(number);
                let position = self.ids.len() as u32;
                self.ids.push(SpanIds {
                    span: row.span_id,
                    parent: row.parent,
                });
                match self.fragments.last_mut() {
                    Some(last) if last.trace == trace => last.spans.end += 1,
                    _ => self.fragments.push(Fragment {
                        trace,
                        spans: position..position + 1,
                    }),
                }
            }
            if want.is_empty() {
                continue;
            }
            let counting = if is_target {
                query.filter.select(&mut rows, query.tenant(), &[query.range()])?
            } else {
                None
            };
            let linking = rows.links_to_others();
            self.add_columns(&mut rows, &want, &linking, head.batch.epoch, counting.as_ref())?;
        }
        self.fragments.sort_by_key(|fragment| fragment.trace);
        Ok(())
    }

    /// Reads the other columns of the rows whose ids were added last.
    fn add_columns(
        &mut self,
        source: &mut dyn RowSource,
        want: &RowSet,
        linking: &[u32],
        epoch: Epoch,
        counting: Option<&RowSet>,
    ) -> Result<(), StorageError> {
        if want.is_empty() {
            return Ok(());
        }
        let first = self.spans.nodes.len();
        let parent = |ids: &SpanIds| {
            if ids.parent.is_zero() {
                Parent::None
            } else {
                Parent::Missing
            }
        };
        let parents: Vec<Parent> = self.ids.iter().skip(first).map(parent).collect();
        self.spans.add(source, want, &parents, linking)?;
        if let Some(counting) = counting {
            self.spans.mark_counting(first, want, counting);
        }
        let Some(versions) = &mut self.versions else {
            return Ok(());
        };
        let members = Members::new(want);
        let mut names = self
            .spans
            .codes(source, &members, &plain(Column::Field(SpanField::Name)))?
            .unwrap_or_default();
        names.resize(members.len, 0);
        versions.extend(names.into_iter().map(|name| SpanVersion { start: 0, name, epoch }));
        let starts = source.load(&Column::Field(SpanField::Start), want)?;
        each_int(starts.as_ref(), &members, |place, start| {
            if let Some(version) = versions.get_mut(first + place) {
                version.start = start.cast_unsigned();
            }
        });
        Ok(())
    }

    /// See [`Spans::recode`].
    pub(super) fn recode(&mut self, codes: &[u32]) {
        self.spans.recode(codes);
        for version in self.versions.iter_mut().flatten() {
            version.name = codes.get(version.name as usize).copied().unwrap_or_default();
        }
    }
}
