//! Finds the root spans of many traces across sources. Nearly every trace has at most one span without a parent, so its
//! other spans do not have to be read.

use crate::leaf::aggregate::coded::CodedColumn;
use crate::leaf::aggregate::matched_rows::MatchedRows;
use crate::leaf::filter::{FieldBound, RowFilter};
use crate::leaf::query::LeafQuery;
use crate::leaf::rows::ScanSource;
use crate::leaf::scan;
use crate::leaf::summaries::{TraceWindow, distant};
use common_model::ids::{TenantId, TraceId};
use common_model::invariant::DebugUnwrap;
use common_model::time::TimeRange;
use common_model::value::AttrValue;
use common_plan::contract::QueryContext;
use common_plan::query::eval::ColumnValue;
use common_plan::query::{Column, ColumnAccess, GroupKeyValue, SpanField, SpanFilter, TraceField};
use common_plan::schedule::maybe_yield;
use hashbrown::hash_map::Entry;
use hashbrown::{HashMap, HashSet};
use parking_lot::RwLock;
use std::ops::{ControlFlow, Range, RangeInclusive};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, AtomicUsize, Ordering};
use vtstorage_disk::error::StorageError;
use vtstorage_format::rows::{LoadedColumns, RowSet, RowSource};

/// The root index of a trace that has no root.
const NO_ROOT: u32 = 0;
/// The root index of a trace in which several spans have no parent. Only the span order of the whole trace determines
/// which one is the root.
const AMBIGUOUS_ROOT: u32 = u32::MAX;

/// Memory per trace in a hash table that may be half empty.
const BYTES_PER_TRACE: usize = 2 * size_of::<(TraceId, u32)>();

/// Number of traces inserted into the table between two yields to other queries.
const TRACES_PER_YIELD: usize = 1 << 12;

/// The fields of a root span that queries can use. Both are `None` for a trace without a root.
#[derive(Clone, Default)]
pub(super) struct RootFields {
    name: Option<AttrValue>,
    service: Option<AttrValue>,
}

impl ColumnAccess for RootFields {
    fn any_value(&self, _: &Column, _: &mut dyn FnMut(&ColumnValue<'_>) -> bool) -> bool {
        false
    }

    fn trace_field(&self, field: TraceField) -> Option<AttrValue> {
        match field {
            TraceField::RootName => self.name.clone(),
            TraceField::RootService => self.service.clone(),
            _ => None,
        }
    }
}

/// The roots of a set of traces. Their memory stays reserved until this is dropped.
pub(super) struct TraceRoots {
    /// For each trace, the index of its root in `entries`.
    root_indexes: HashMap<TraceId, AtomicU32>,
    /// The roots. Traces in one source share an entry if their roots have equal fields.
    entries: RwLock<Vec<RootFields>>,
    context: QueryContext,
    reserved_bytes: AtomicUsize,
}

impl Drop for TraceRoots {
    fn drop(&mut self) {
        self.context.release(*self.reserved_bytes.get_mut());
    }
}

impl TraceRoots {
    /// Finds the roots of `traces`, most of which are in `window`. `traces` may contain duplicates.
    pub(super) fn find(
        query: &Arc<LeafQuery>,
        traces: &[TraceId],
        window: TraceWindow,
    ) -> Result<Arc<Self>, StorageError> {
        let mut roots = Self {
            root_indexes: HashMap::new(),
            entries: RwLock::new(vec![RootFields::default()]),
            context: query.context.clone(),
            reserved_bytes: AtomicUsize::new(0),
        };
        roots.reserve(traces.len() * BYTES_PER_TRACE)?;
        roots.root_indexes.reserve(traces.len());
        for chunk in traces.chunks(TRACES_PER_YIELD) {
            maybe_yield()?;
            roots
                .root_indexes
                .extend(chunk.iter().map(|trace| (*trace, NO_ROOT.into())));
        }
        let roots = Arc::new(roots);
        let horizon = distant::horizon(query).time.0;
        let nearby = distant::blocks_since_horizon(query, window, traces)?.into_iter();
        let sources = scan::heads_and_blocks(query, nearby.map(|found| found.block).collect());
        roots.scan(query, sources, horizon..=window.starts().end.0, None)?;

        // A later span without a parent matters only if the trace has no earlier one.
        if let Some(later) = TimeRange::ALL.after(window.starts().end) {
            let rootless = roots.traces_with_root_index(NO_ROOT);
            let blocks = distant::blocks_after(query, window, &rootless)?.into_iter();
            let sources = scan::heads_and_blocks(query, blocks.map(|found| found.block).collect());
            roots.scan(query, sources, later.start.0..=u64::MAX, Some(rootless))?;
        }
        if horizon > 0 && distant::has_earlier_spans(query) {
            let mut traces = roots.traces_with_root_index(NO_ROOT);
            traces.extend(distant::bridging_traces(query)?);
            let blocks = distant::blocks_before_horizon(query, &traces)?.into_iter();
            let sources = scan::heads_and_blocks(query, blocks.map(|found| found.block).collect());
            roots.scan(query, sources, 0..=horizon - 1, Some(traces))?;
        }
        Ok(roots)
    }

    /// Records the roots in `sources` that start at these times, for all traces or `only` some.
    fn scan(
        self: &Arc<Self>,
        query: &Arc<LeafQuery>,
        mut sources: Vec<ScanSource>,
        starts: RangeInclusive<u64>,
        only: Option<Vec<TraceId>>,
    ) -> Result<(), StorageError> {
        let (min, max) = starts.into_inner();
        sources
            .retain(|source| !matches!(source, ScanSource::Head(head) if head.max_start < min || head.min_start > max));
        if sources.is_empty() {
            return Ok(());
        }
        let only: Option<HashSet<TraceId>> = only.map(HashSet::from_iter);
        let field = SpanField::Start;
        let without_parent = RowFilter::compile(&SpanFilter::without_parent())?;
        let roots = self.clone();
        scan::for_each(query, sources, move |query, reader| {
            if let Some(rows) =
                without_parent.select(reader.source(), query.tenant(), &[FieldBound { field, min, max }])?
            {
                roots.add_source(reader.source(), query.tenant(), &rows, only.as_ref())?;
            }
            Ok(ControlFlow::Continue(()))
        })
    }

    fn reserve(&self, bytes: usize) -> Result<(), StorageError> {
        self.reserved_bytes.fetch_add(bytes, Ordering::Relaxed);
        Ok(self.context.reserve(bytes, "looking for the roots of traces")?)
    }

    /// Records the rows of a source that have no parent.
    fn add_source(
        &self,
        source: &mut dyn RowSource,
        tenant: TenantId,
        without_parent: &RowSet,
        only: Option<&HashSet<TraceId>>,
    ) -> Result<(), StorageError> {
        let mut root_rows = Vec::new();
        for (trace, rows) in source.trace_runs(tenant, without_parent)? {
            if let Some(trace_root) = self.root_indexes.get(&trace)
                && only.is_none_or(|only| only.contains(&trace))
            {
                root_rows.extend(
                    rows.filter(|row| without_parent.contains(*row))
                        .map(|row| (row, trace_root)),
                );
            }
        }
        if root_rows.is_empty() {
            return Ok(());
        }
        let columns = [Column::Field(SpanField::Name), Column::service()];
        let loaded = LoadedColumns::load(source, &columns, without_parent)?;
        let mut indexes_by_codes: HashMap<[Option<u64>; 2], u32> = HashMap::new();
        for (row, trace_root) in root_rows {
            let row = loaded.row(row);
            let root_index = match indexes_by_codes.entry([row.code(0), row.code(1)]) {
                Entry::Occupied(entry) => *entry.get(),
                Entry::Vacant(entry) => {
                    let [name, service] = columns.each_ref().map(|column| row.first(column));
                    *entry.insert(self.push(RootFields { name, service })?)
                }
            };
            if trace_root.swap(root_index, Ordering::Relaxed) != NO_ROOT {
                trace_root.store(AMBIGUOUS_ROOT, Ordering::Relaxed);
            }
        }
        Ok(())
    }

    /// Stores a root and returns its index.
    fn push(&self, root: RootFields) -> Result<u32, StorageError> {
        let values = root.name.iter().chain(&root.service);
        self.reserve(size_of::<RootFields>() + values.map(AttrValue::memory_bytes).sum::<usize>())?;
        let mut entries = self.entries.write();
        entries.push(root);
        Ok(entries.len() as u32 - 1)
    }

    /// Returns the traces in which several spans have no parent.
    pub(super) fn ambiguous_traces(&self) -> Vec<TraceId> {
        self.traces_with_root_index(AMBIGUOUS_ROOT)
    }

    fn traces_with_root_index(&self, index: u32) -> Vec<TraceId> {
        let root_indexes = self.root_indexes.iter();
        let found = root_indexes.filter(|(_, root_index)| root_index.load(Ordering::Relaxed) == index);
        found.map(|(trace, _)| *trace).collect()
    }

    /// Returns the roots of the traces that `rows` belong to.
    pub(super) fn for_source(
        &self,
        source: &mut dyn RowSource,
        tenant: TenantId,
        rows: &RowSet,
    ) -> Result<SourceRoots, StorageError> {
        let traces = source.trace_runs(tenant, rows)?;
        let (mut roots, mut local_indexes, entries) = (Vec::new(), HashMap::new(), self.entries.read());
        let mut runs = Vec::with_capacity(traces.len());
        for (trace, rows) in traces {
            let root_index = self
                .root_indexes
                .get(&trace)
                .map(|root_index| root_index.load(Ordering::Relaxed));
            if let Some(root_index) = root_index.filter(|root_index| *root_index != AMBIGUOUS_ROOT) {
                let local_index = local_indexes.entry(root_index).or_insert_with(|| {
                    roots.push(entries.get(root_index as usize).cloned().debug_unwrap_or_default());
                    roots.len() - 1
                });
                runs.push((rows, *local_index));
            }
        }
        Ok(SourceRoots { tenant, runs, roots })
    }
}

/// The roots for the rows of one source. Rows are omitted if their trace was not requested or its root is ambiguous.
pub(super) struct SourceRoots {
    pub(super) tenant: TenantId,
    /// Row ranges in ascending order, each with the index of its root in `roots`.
    runs: Vec<(Range<u32>, usize)>,
    roots: Vec<RootFields>,
}

impl SourceRoots {
    /// Returns the subset of `rows` whose root satisfies `predicate`.
    pub(super) fn rows_where(&self, mut rows: RowSet, predicate: impl Fn(&RootFields) -> bool) -> RowSet {
        let root_matches: Vec<bool> = self.roots.iter().map(predicate).collect();
        let mut found = RowSet::empty(rows.row_count());
        let runs = self
            .runs
            .iter()
            .filter(|(_, root)| root_matches.get(*root) == Some(&true));
        runs.for_each(|(rows, _)| found.insert_range(rows.clone()));
        rows.intersect(&found);
        rows
    }

    /// Encodes a root field for each matched row.
    pub(super) fn encode_field(&self, field: TraceField, matched: &MatchedRows<'_>) -> CodedColumn {
        let mut coded = CodedColumn::without_values(matched.len);
        let mut text = String::new();
        // Use any attribute column: as for all computed values, empty strings count as values.
        let column = Column::span("");
        let mut codes_by_value: HashMap<Vec<u8>, u32> = HashMap::new();
        let code = |root: &RootFields| {
            let mut bytes = Vec::new();
            GroupKeyValue::from_value(&column, &root.trace_field(field).unwrap_or_default(), &mut text)
                .write(&mut bytes);
            *codes_by_value.entry(bytes).or_insert_with_key(|bytes| {
                coded.values.push(bytes);
                coded.values.len() as u32 - 1
            })
        };
        let codes: Vec<u32> = self.roots.iter().map(code).collect();
        for (rows, root) in &self.runs {
            let row_codes = coded.codes.get_mut(matched.positions(rows)).unwrap_or_default();
            row_codes.fill(codes.get(*root).copied().debug_unwrap_or_default());
        }
        coded
    }
}
