//! The columns of a [trace table](super::table): the root and the duration of each trace. Each part of a trace
//! contributes to them separately, so no trace is loaded as a whole.

use super::load::numbers_by_row;
use super::locate::{LocatedParts, map_sources, visible_rows};
use super::table::MEMORY_PURPOSE;
use crate::leaf::fragments::TraceFragment;
use crate::leaf::query::LeafQuery;
use common_model::value::AttrValue;
use common_plan::contract::QueryContext;
use common_plan::query::eval::ColumnValue;
use common_plan::query::{Column, ColumnAccess, SpanField, TraceField};
use hashbrown::HashMap;
use std::ops::BitOr;
use std::sync::Arc;
use vtstorage_disk::error::StorageError;
use vtstorage_format::rows::{LoadedColumns, RowSet, RowSource};

/// The root index of a trace that has no root.
const NO_ROOT: u32 = 0;
/// The root index of a trace in which several spans have no parent.
const AMBIGUOUS_ROOT: u32 = u32::MAX;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(in crate::leaf) struct NeededColumns {
    root: bool,
    pub(in crate::leaf) duration: bool,
}

impl NeededColumns {
    pub(in crate::leaf) const NONE: Self = Self {
        root: false,
        duration: false,
    };

    /// Returns `None` if the field is not a column of the table.
    pub(in crate::leaf) fn for_field(field: TraceField) -> Option<Self> {
        let root = field.root_column().is_some();
        let duration = field == TraceField::Duration;
        (root || duration).then_some(Self { root, duration })
    }

    pub(in crate::leaf) fn union(all: impl IntoIterator<Item = Self>) -> Self {
        all.into_iter().fold(Self::NONE, Self::bitor)
    }
}

impl BitOr for NeededColumns {
    type Output = Self;

    fn bitor(self, other: Self) -> Self {
        Self {
            root: self.root || other.root,
            duration: self.duration || other.duration,
        }
    }
}

/// The fields of a root span that queries can use. Both are `None` for a trace without a root.
#[derive(Default)]
struct RootFields {
    name: Option<AttrValue>,
    service: Option<AttrValue>,
}

/// The earliest start and the latest end of some spans.
#[derive(Clone, Copy)]
struct TimeBounds {
    start: u64,
    end: u64,
}

impl TimeBounds {
    const EMPTY: Self = Self {
        start: u64::MAX,
        end: 0,
    };

    fn hull(self, other: Self) -> Self {
        Self {
            start: self.start.min(other.start),
            end: self.end.max(other.end),
        }
    }
}

/// Each list is indexed by trace number, and is empty unless its column is needed.
pub(in crate::leaf) struct TraceColumns {
    /// Indexes into `roots`.
    root_indexes: Vec<u32>,
    /// Traces share an entry if their roots are in one source and have equal fields.
    roots: Vec<RootFields>,
    times: Vec<TimeBounds>,
}

/// What one source contributes to the columns.
#[derive(Default)]
struct SourceColumns {
    roots: Vec<RootFields>,
    /// For each span without a parent, its trace and an index into `roots`.
    rooted_traces: Vec<(u32, u32)>,
    /// The bounds of each part.
    times: Vec<TimeBounds>,
}

impl TraceColumns {
    pub(super) fn load(
        query: &Arc<LeafQuery>,
        sources: &LocatedParts,
        trace_count: u32,
        needed: NeededColumns,
        memory: &QueryContext,
    ) -> Result<Self, StorageError> {
        let length = |is_needed: bool| if is_needed { trace_count as usize } else { 0 };
        let mut columns = Self {
            root_indexes: vec![NO_ROOT; length(needed.root)],
            roots: vec![RootFields::default()],
            times: vec![TimeBounds::EMPTY; length(needed.duration)],
        };
        if needed == NeededColumns::NONE {
            return Ok(columns);
        }
        let memory = memory.clone();
        let by_source = map_sources(query, sources, move |query, found| {
            let read = found.read(query, |source| SourceColumns::read(source, &found.parts, needed))?;
            let values = read.roots.iter().flat_map(|root| root.name.iter().chain(&root.service));
            let bytes = size_of_val(read.roots.as_slice()) + values.map(AttrValue::memory_bytes).sum::<usize>();
            memory.reserve(bytes, MEMORY_PURPOSE)?;
            Ok(read)
        })?;
        for (found, read) in sources.iter().zip(by_source) {
            columns.add(&found.parts, read);
        }
        Ok(columns)
    }

    fn add(&mut self, parts: &[TraceFragment], read: SourceColumns) {
        let first_root = self.roots.len() as u32;
        self.roots.extend(read.roots);
        for (trace, root) in read.rooted_traces {
            let index = &mut self.root_indexes[trace as usize];
            *index = if *index == NO_ROOT {
                first_root + root
            } else {
                AMBIGUOUS_ROOT
            };
        }
        for (part, times) in parts.iter().zip(read.times) {
            let total = &mut self.times[part.trace as usize];
            *total = total.hull(times);
        }
    }

    pub(super) fn ambiguous_traces(&self) -> impl Iterator<Item = u32> {
        let ambiguous = (0..)
            .zip(&self.root_indexes)
            .filter(|(_, root)| **root == AMBIGUOUS_ROOT);
        ambiguous.map(|(trace, _)| trace)
    }

    /// Returns a function that applies `compute` to a trace. If `field` belongs to the root, each root is computed only
    /// once.
    pub(in crate::leaf) fn memoized<T: Copy>(
        &self,
        field: TraceField,
        mut compute: impl FnMut(&dyn ColumnAccess) -> T,
    ) -> impl FnMut(u32) -> T {
        let mut by_root: HashMap<u32, T> = HashMap::new();
        move |trace| {
            let row = TraceRow { columns: self, trace };
            match self.root_indexes.get(trace as usize) {
                Some(root) if field != TraceField::Duration => *by_root.entry(*root).or_insert_with(|| compute(&row)),
                _ => compute(&row),
            }
        }
    }
}

/// The columns of one trace.
struct TraceRow<'c> {
    columns: &'c TraceColumns,
    trace: u32,
}

impl ColumnAccess for TraceRow<'_> {
    fn any_value(&self, _: &Column, _: &mut dyn FnMut(&ColumnValue<'_>) -> bool) -> bool {
        false
    }

    fn trace_field(&self, field: TraceField) -> Option<AttrValue> {
        let trace = self.trace as usize;
        let root = || self.columns.roots.get(*self.columns.root_indexes.get(trace)? as usize);
        match field {
            TraceField::RootName => root()?.name.clone(),
            TraceField::RootService => root()?.service.clone(),
            TraceField::Duration => {
                let TimeBounds { start, end } = self.columns.times.get(trace)?;
                Some(ColumnValue::Duration(end.saturating_sub(*start)).to_value())
            }
            _ => None,
        }
    }
}

impl SourceColumns {
    fn read(source: &mut dyn RowSource, parts: &[TraceFragment], needed: NeededColumns) -> Result<Self, StorageError> {
        let rows = visible_rows(source, parts);
        let mut read = Self::default();
        if needed.root {
            read.read_roots(source, parts, &rows)?;
        }
        if needed.duration {
            let starts = numbers_by_row(source, SpanField::Start, &rows)?;
            let durations = numbers_by_row(source, SpanField::Duration, &rows)?;
            let row_bounds = |row: u32| TimeBounds {
                start: starts[row as usize],
                end: starts[row as usize].saturating_add(durations[row as usize]),
            };
            let part_bounds = |part: &TraceFragment| {
                let visible = part.rows.clone().filter(|row| rows.contains(*row));
                visible.map(row_bounds).fold(TimeBounds::EMPTY, TimeBounds::hull)
            };
            read.times = parts.iter().map(part_bounds).collect();
        }
        Ok(read)
    }

    fn read_roots(
        &mut self,
        source: &mut dyn RowSource,
        parts: &[TraceFragment],
        rows: &RowSet,
    ) -> Result<(), StorageError> {
        let root_rows = source.root_rows(rows)?;
        if root_rows.is_empty() {
            return Ok(());
        }
        let columns = [Column::Field(SpanField::Name), Column::service()];
        let loaded = LoadedColumns::load(source, &columns, &root_rows)?;
        let mut indexes_by_codes: HashMap<[Option<u64>; 2], u32> = HashMap::new();
        let mut parts = parts.iter().peekable();
        for row in root_rows.iter() {
            while parts.next_if(|part| part.rows.end <= row).is_some() {}
            let row = loaded.row(row);
            let index = indexes_by_codes.entry([row.code(0), row.code(1)]).or_insert_with(|| {
                let [name, service] = columns.each_ref().map(|column| row.first(column));
                self.roots.push(RootFields { name, service });
                self.roots.len() as u32 - 1
            });
            self.rooted_traces.extend(parts.peek().map(|part| (part.trace, *index)));
        }
        Ok(())
    }
}
