//! What sets a selection of spans apart from the rest. Each field is counted on its own, by the codes that groups are made of, so that
//! no span is read whole: `tally` counts a field in one source, and `counts` keeps what all sources have; `courses` does that
//! by time.

mod counts;
mod courses;
mod tally;

use self::counts::Counts;
use self::courses::Courses;
use self::tally::Tally;
use super::coded::Coded;
use super::columns::ColumnData;
use super::grouping::Combined;
use super::members::Members;
use crate::engine::error::StorageError;
use crate::engine::rows::{RowSet, RowSource};
use crate::leaf::filter::RowFilter;
use crate::leaf::query::Query;
use crate::leaf::rows::Reader;
use crate::leaf::{sources, weights};
use common::contract::{QueryContext, QueryError};
use common::query::{AttrLevel, Column, DifferencesQuery, FieldValues, GroupKey, Groups, KeyList};
use common::schedule::give_way;
use parking_lot::Mutex;
use std::ops::ControlFlow;
use std::sync::Arc;

/// Levels whose attributes many spans share: spans are counted once for all of these.
const SHARED: [AttrLevel; 2] = [AttrLevel::Resource, AttrLevel::Scope];

/// A [`DifferencesQuery`] made ready.
#[derive(Debug)]
pub(in crate::leaf) struct Differing {
    query: DifferencesQuery,
    only: Option<Arc<[FieldValues]>>,
    /// Of so many values of each field the courses are given, and all are counted without times
    courses: Option<usize>,
    selection: RowFilter,
    time: Option<GroupKey>,
}

impl Differing {
    /// Fails on a filter that cannot be compiled.
    pub(in crate::leaf) fn new(query: &DifferencesQuery, only: Option<&[FieldValues]>) -> Result<Self, QueryError> {
        Ok(Self {
            only: only.map(Arc::from),
            courses: None,
            selection: RowFilter::compile(&query.selection)?,
            time: query.time_key(),
            query: query.clone(),
        })
    }

    /// As [`Self::new`], for the courses of the `most` frequent values.
    pub(in crate::leaf) fn over_time(query: &DifferencesQuery, most: usize) -> Result<Self, QueryError> {
        Ok(Self {
            courses: Some(most),
            ..Self::new(query, None)?
        })
    }
}

/// What keeps the counts of one thread. The *end* of a key says when spans start, and whether they are selected.
trait Counter: Send + 'static {
    /// Adds all members of a source, by the ends of their keys.
    fn add_all(&mut self, ends: &Coded);

    /// Whether a field need not be looked at any more.
    fn has_too_many(&self, column: &Column) -> bool;

    /// Adds the spans of a source that have a field.
    fn add_field(&mut self, column: &Column, tally: &Tally, ends: &KeyList);

    /// Reserves the memory that is used now.
    fn account(&mut self, context: &QueryContext) -> Result<(), QueryError>;

    /// Whether further sources need another one.
    fn is_full(&self) -> bool {
        false
    }
}

/// The counts of all fields, and how much memory was reserved for them.
pub(in crate::leaf) fn count(query: &Arc<Query>, what: Arc<Differing>) -> Result<(Groups, usize), StorageError> {
    let mut all = Counts::new(&what.query);
    if let Some(most) = what.courses {
        let shared_bytes = Arc::default();
        let new = move |what: &Differing| Courses::new(&what.query, Arc::clone(&shared_bytes));
        all = Courses::join(&what.query, count_sources(query, &what, new)?, most)?;
    } else {
        let new = |what: &Differing| Counts::of_only(&what.query, what.only.clone());
        for (weight, mut counts) in count_sources(query, &what, new)? {
            counts.scale(weight);
            all.merge(counts)?;
        }
        all.leave_out_too_many();
    }
    all.account(&query.context)?;
    Ok(all.into_groups())
}

/// What each thread has counted, of each weight apart: tables have small numbers, which count rows.
fn count_sources<C: Counter>(
    query: &Arc<Query>,
    what: &Arc<Differing>,
    new: impl Fn(&Differing) -> C + Send + Sync + 'static,
) -> Result<Vec<(u32, C)>, StorageError> {
    let idle: Arc<Mutex<Vec<(u32, C)>>> = Arc::default();
    let (what, done) = (what.clone(), idle.clone());
    sources::for_each(query, sources::within(query)?, move |query, reader| {
        let Some(matching) = query.filter.select(reader.source(), query.tenant(), &[query.range()])? else {
            return Ok(ControlFlow::Continue(()));
        };
        reader.count(query);
        for (weight, rows) in weights::divide(query, reader.source(), matching)? {
            let fits = |(of, counts): &mut (u32, C)| *of == weight && !counts.is_full();
            let known = idle.lock().extract_if(.., fits).next();
            let mut counts = known.map_or_else(|| new(&what), |(_, counts)| counts);
            let added = what.add(query, reader, &rows, &mut counts);
            counts.account(&query.context)?;
            // Also where the block is damaged: the query may go on without it.
            idle.lock().push((weight, counts));
            added?;
        }
        Ok(ControlFlow::Continue(()))
    })?;
    Ok(std::mem::take(&mut *done.lock()))
}

impl Differing {
    /// Adds rows of a source.
    fn add(
        &self,
        query: &Query,
        reader: &mut Reader<'_, '_>,
        matching: &RowSet,
        counts: &mut impl Counter,
    ) -> Result<(), StorageError> {
        let members = Members::new(matching);
        let ends = self.ends(query, reader.source(), &members)?;
        counts.add_all(&ends);
        for level in SHARED {
            give_way()?;
            let origins = reader.source().origins(level, matching)?;
            for (key, tally) in Tally::of_origins(&origins, &members, &ends) {
                counts.add_field(&Column::Attr { level, key }, &tally, &ends.values);
            }
        }
        for column in self.own_fields(reader, matching)? {
            give_way()?;
            if !counts.has_too_many(&column)
                && let Some(loaded) = reader.source().load(&column, matching)?
            {
                let tally = Tally::of_column(&column, loaded, &members, &ends);
                counts.add_field(&column, &tally, &ends.values);
            }
        }
        Ok(())
    }

    /// What is counted of these rows, beside the attributes that they share.
    fn own_fields(&self, reader: &mut Reader<'_, '_>, matching: &RowSet) -> Result<Vec<Column>, StorageError> {
        if let Some(only) = &self.only {
            let is_shared = |column: &Column| matches!(column, Column::Attr { level, .. } if SHARED.contains(level));
            let named = only.iter().map(|field| field.column.clone());
            return Ok(named.filter(|column| !is_shared(column)).collect());
        }
        let attributes = match reader {
            Reader::Block(rows) => rows.attributes(matching)?,
            Reader::Head(_, rows) => rows.attributes(matching)?,
        };
        Ok(DifferencesQuery::fields().chain(attributes).collect())
    }

    /// The ends of keys: when spans start, and whether they are selected.
    fn ends(&self, query: &Query, source: &mut dyn RowSource, members: &Members<'_>) -> Result<Coded, StorageError> {
        let selected = self.selection.narrow(source, query.tenant(), members.rows.clone())?;
        let times = match &self.time {
            None => Coded::nothing(members.len),
            Some(key) => {
                let loaded = source.load(&key.column, members.rows)?;
                let (column, loaded) = (&key.column, loaded.as_ref());
                Coded::of_key(key, ColumnData { column, loaded }, members)
            }
        };
        let both = [times, Coded::of_set(&selected, members)];
        let combined = Combined::new(&both, members.len);
        Ok(Coded {
            values: combined.keys(&both),
            codes: combined.by_place,
        })
    }
}
