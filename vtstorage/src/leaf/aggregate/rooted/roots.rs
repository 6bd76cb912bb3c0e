//! The roots of many traces, wherever they lie. Nearly each trace has one span that names no parent, or none: then no other span of it
//! need be looked at.

use super::super::coded::Coded;
use super::super::members::Members;
use crate::engine::block::StoredBlock;
use crate::engine::error::StorageError;
use crate::engine::rows::{LoadedColumns, RowSet, RowSource};
use crate::leaf::filter::RowFilter;
use crate::leaf::query::Query;
use crate::leaf::sources;
use common::contract::QueryContext;
use common::ids::{TenantId, TraceId};
use common::query::eval::ColumnValue;
use common::query::{Cells, Column, Filter, KeyValue, SpanField, TraceField};
use common::schedule::give_way;
use common::value::AttrValue;
use hashbrown::HashMap;
use hashbrown::hash_map::Entry;
use parking_lot::RwLock;
use std::ops::{ControlFlow, Range};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, AtomicUsize, Ordering};

/// The number of the root of a trace that has none.
const NO_ROOT: u32 = 0;
/// What stands for that number where several spans name no parent: only the order of the whole trace tells which is the root.
const UNCERTAIN: u32 = u32::MAX;

/// What a trace takes in a table that may be half empty.
const BYTES_PER_TRACE: usize = 2 * size_of::<(TraceId, u32)>();

/// Traces that are put into the table between pauses.
const TRACES_PER_TURN: usize = 1 << 12;

/// What is asked of a root. A trace without one has neither.
#[derive(Clone, Default)]
pub(super) struct Root {
    name: Option<AttrValue>,
    service: Option<AttrValue>,
}

impl Cells for Root {
    fn any_cell(&self, _: &Column, _: &mut dyn FnMut(&ColumnValue<'_>) -> bool) -> bool {
        false
    }

    fn of_trace(&self, field: TraceField) -> Option<AttrValue> {
        match field {
            TraceField::RootName => self.name.clone(),
            TraceField::RootService => self.service.clone(),
            _ => None,
        }
    }
}

/// The roots of some traces. Their memory is reserved until this is dropped.
pub(super) struct Roots {
    /// The number of each trace's root
    numbers: HashMap<TraceId, AtomicU32>,
    /// By number. The traces of one source share those that are alike
    all: RwLock<Vec<Root>>,
    context: QueryContext,
    reserved: AtomicUsize,
}

impl Drop for Roots {
    fn drop(&mut self) {
        self.context.release(*self.reserved.get_mut());
    }
}

impl Roots {
    /// Finds those of `traces`, which may repeat, in heads and in `blocks`.
    pub(super) fn find(
        query: &Arc<Query>,
        traces: &[TraceId],
        blocks: Vec<Arc<StoredBlock>>,
    ) -> Result<Arc<Self>, StorageError> {
        let mut roots = Self {
            numbers: HashMap::new(),
            all: RwLock::new(vec![Root::default()]),
            context: query.context.clone(),
            reserved: AtomicUsize::new(0),
        };
        roots.reserve(traces.len() * BYTES_PER_TRACE)?;
        roots.numbers.reserve(traces.len());
        for some in traces.chunks(TRACES_PER_TURN) {
            give_way()?;
            roots.numbers.extend(some.iter().map(|trace| (*trace, NO_ROOT.into())));
        }
        let (roots, without_parent) = (Arc::new(roots), RowFilter::compile(&Filter::without_parent())?);
        let shared = roots.clone();
        sources::for_each(query, sources::heads_and(query, blocks), move |query, reader| {
            if let Some(rows) = without_parent.select(reader.source(), query.tenant(), &[])? {
                shared.add(reader.source(), query.tenant(), &rows)?;
            }
            Ok(ControlFlow::Continue(()))
        })?;
        Ok(roots)
    }

    fn reserve(&self, bytes: usize) -> Result<(), StorageError> {
        self.reserved.fetch_add(bytes, Ordering::Relaxed);
        Ok(self.context.reserve(bytes, "looking for the roots of traces")?)
    }

    /// Notes the rows of a source that name no parent.
    fn add(&self, source: &mut dyn RowSource, tenant: TenantId, without_parent: &RowSet) -> Result<(), StorageError> {
        let mut wanted = Vec::new();
        for (trace, rows) in source.traces_of(tenant, without_parent)? {
            if let Some(number) = self.numbers.get(&trace) {
                wanted.extend(
                    rows.filter(|row| without_parent.contains(*row))
                        .map(|row| (row, number)),
                );
            }
        }
        if wanted.is_empty() {
            return Ok(());
        }
        let columns = [Column::Field(SpanField::Name), Column::service()];
        let loaded = LoadedColumns::load(source, &columns, without_parent)?;
        let mut known: HashMap<[Option<u64>; 2], u32> = HashMap::new();
        for (row, of_trace) in wanted {
            let row = loaded.row(row);
            let number = match known.entry([row.code(0), row.code(1)]) {
                Entry::Occupied(known) => *known.get(),
                Entry::Vacant(new) => {
                    let [name, service] = columns.each_ref().map(|column| row.first(column));
                    *new.insert(self.push(Root { name, service })?)
                }
            };
            if of_trace.swap(number, Ordering::Relaxed) != NO_ROOT {
                of_trace.store(UNCERTAIN, Ordering::Relaxed);
            }
        }
        Ok(())
    }

    /// Gives a root its number.
    fn push(&self, root: Root) -> Result<u32, StorageError> {
        let values = root.name.iter().chain(&root.service);
        self.reserve(size_of::<Root>() + values.map(AttrValue::memory_bytes).sum::<usize>())?;
        let mut all = self.all.write();
        all.push(root);
        Ok(all.len() as u32 - 1)
    }

    /// The traces in which several spans name no parent.
    pub(super) fn uncertain(&self) -> Vec<TraceId> {
        let numbers = self.numbers.iter();
        let uncertain = numbers.filter(|(_, number)| number.load(Ordering::Relaxed) == UNCERTAIN);
        uncertain.map(|(trace, _)| *trace).collect()
    }

    /// The roots of the traces that some rows belong to.
    pub(super) fn in_source(
        &self,
        source: &mut dyn RowSource,
        tenant: TenantId,
        rows: &RowSet,
    ) -> Result<SourceRoots, StorageError> {
        let traces = source.traces_of(tenant, rows)?;
        let (mut roots, mut places, all) = (Vec::new(), HashMap::new(), self.all.read());
        let mut runs = Vec::with_capacity(traces.len());
        for (trace, rows) in traces {
            let number = self.numbers.get(&trace).map(|number| number.load(Ordering::Relaxed));
            if let Some(number) = number.filter(|number| *number != UNCERTAIN) {
                let place = places.entry(number).or_insert_with(|| {
                    roots.push(all.get(number as usize).cloned().unwrap_or_default());
                    roots.len() - 1
                });
                runs.push((rows, *place));
            }
        }
        Ok(SourceRoots { tenant, runs, roots })
    }
}

/// The roots of the rows of one source. Rows of traces that were not asked for, or whose root is uncertain, are not among them.
pub(super) struct SourceRoots {
    pub(super) tenant: TenantId,
    /// Rows, ascending, with the place of their root
    runs: Vec<(Range<u32>, usize)>,
    roots: Vec<Root>,
}

impl SourceRoots {
    /// Those of `rows` for whose root something holds.
    pub(super) fn rows_where(&self, mut rows: RowSet, holds: impl Fn(&Root) -> bool) -> RowSet {
        let holds: Vec<bool> = self.roots.iter().map(holds).collect();
        let mut found = RowSet::empty(rows.rows());
        let runs = self.runs.iter().filter(|(_, root)| holds.get(*root) == Some(&true));
        runs.for_each(|(rows, _)| found.insert_range(rows.clone()));
        rows.intersect(&found);
        rows
    }

    /// What the roots of members have.
    pub(super) fn coded(&self, field: TraceField, members: &Members<'_>) -> Coded {
        let (mut coded, mut text) = (Coded::nothing(members.len), String::new());
        // As of all that is computed, empty texts are values.
        let column = Column::span("");
        let mut known: HashMap<Vec<u8>, u32> = HashMap::new();
        let code = |root: &Root| {
            let mut bytes = Vec::new();
            KeyValue::of(&column, &root.of_trace(field).unwrap_or_default(), &mut text).write(&mut bytes);
            *known.entry(bytes).or_insert_with_key(|bytes| {
                coded.values.push(bytes);
                coded.values.len() as u32 - 1
            })
        };
        let codes: Vec<u32> = self.roots.iter().map(code).collect();
        for (rows, root) in &self.runs {
            let places = coded.codes.get_mut(members.places(rows)).unwrap_or_default();
            places.fill(codes.get(*root).copied().unwrap_or_default());
        }
        coded
    }
}
