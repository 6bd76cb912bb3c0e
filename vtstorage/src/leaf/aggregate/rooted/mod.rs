//! Groups of spans where nothing is asked of their traces but the name and the service of the root. No trace is judged for that:
//! `roots` finds the root of each trace first, and then spans are filtered (`condition`) and grouped column by column, as those of any
//! aggregation are.

mod condition;
mod roots;

use self::condition::Condition;
use self::roots::{Roots, SourceRoots};
use super::accumulator::Accumulator;
use super::coded::Coded;
use super::columns::{ColumnData, Columns};
use super::grouping::Grouping;
use super::members::Members;
use super::prepared::Aggregation;
use super::update::update;
use crate::engine::block::StoredBlock;
use crate::engine::error::StorageError;
use crate::engine::rows::{RowSet, RowSource};
use crate::leaf::filter::ColumnReuse;
use crate::leaf::query::Query;
use crate::leaf::rows::Source;
use crate::leaf::{sources, weights};
use common::contract::QueryError;
use common::ids::TraceId;
use common::query::traces::{Choice, SpanFunction, SpanGroupsQuery, SpanKey, Stage};
use common::query::{
    AggregateQuery, Column, Expr, Filter, Function, FunctionKind, GroupKey, Groups, SpanField, TraceField,
};
use common::value::AttrValue;
use parking_lot::Mutex;
use std::ops::ControlFlow;
use std::sync::Arc;

/// Such a question made ready.
pub(in crate::leaf) struct Rooted {
    condition: Condition,
    keys: Vec<Key>,
    /// The functions alone
    functions: Aggregation,
    empty: Groups,
}

/// A part of the groups' keys.
enum Key {
    Nothing,
    Column(GroupKey),
    Root(TraceField),
    Holds(Condition),
}

impl Rooted {
    /// `None` for questions that do not ask for the root, or for more of the trace. Fails on a bad regular expression.
    pub(in crate::leaf) fn new(filter: &Filter, query: &SpanGroupsQuery) -> Result<Option<Self>, QueryError> {
        let functions: Option<Vec<Function>> = query.functions.iter().map(function).collect();
        let (Some(filter), Some(functions)) = (filter_of(filter, &query.stages), functions) else {
            return Ok(None);
        };
        if !query.of_each.is_empty() || !(filter.needs_trace() || query.by.iter().any(|key| key.of.needs_trace())) {
            return Ok(None);
        }
        let keys = query.by.iter().map(Key::new).collect::<Result<_, _>>()?;
        let (Some(condition), Some(keys)) = (Condition::new(&filter)?, keys) else {
            return Ok(None);
        };
        let by = Vec::new();
        Ok(Some(Self {
            condition,
            keys,
            functions: Aggregation::new(&AggregateQuery { by, functions })?,
            empty: query.empty_groups(),
        }))
    }

    fn accumulator(&self) -> Accumulator {
        Accumulator::of(self.empty.clone(), self.functions.query.new_states())
    }

    /// Adds the matching rows of a source.
    fn add(
        &self,
        query: &Query,
        source: &mut dyn RowSource,
        roots: &Roots,
        all: &mut Accumulator,
    ) -> Result<(), StorageError> {
        let Some(candidates) = query.filter.select(source, query.tenant(), &[query.range()])? else {
            return Ok(());
        };
        let roots = roots.in_source(source, query.tenant(), &candidates)?;
        let matching = self
            .condition
            .narrow(source, &roots, roots.rows_where(candidates, |_| true))?;
        for (weight, rows) in weights::divide_for_groups(query, source, matching)? {
            all.add_scaled(weight, |all| self.add_rows(source, &roots, &rows, all))?;
        }
        Ok(all.account(&query.context)?)
    }

    /// Adds each of the rows once.
    fn add_rows(
        &self,
        source: &mut dyn RowSource,
        roots: &SourceRoots,
        rows: &RowSet,
        all: &mut Accumulator,
    ) -> Result<(), StorageError> {
        let members = Members::new(rows);
        let keys = self.keys.iter().map(|key| key.coded(source, roots, &members));
        let grouping = Grouping::of_keys(keys.collect::<Result<_, _>>()?, members.len);
        let places = all.places(&grouping);
        let what = &self.functions;
        let mut columns = Columns::new(&what.columns, ColumnReuse::new(&what.columns), &members);
        for (number, function) in what.functions.iter().enumerate() {
            function
                .columns
                .iter()
                .try_for_each(|column| columns.load(source, *column))?;
            update(function, &columns, &grouping, None, &mut all.states(number, &places));
        }
        all.added(members.len);
        Ok(())
    }
}

/// Groups the spans that `traces`, which may repeat, have in `counted`. Their roots are looked for in heads and in `root_blocks`.
/// Gives the traces that are left to be judged, as several of their spans name no parent; and the groups of the others with the memory
/// that is reserved for them.
pub(in crate::leaf) fn group(
    query: &Arc<Query>,
    what: &Arc<Rooted>,
    traces: &[TraceId],
    counted: Vec<Source>,
    root_blocks: Vec<Arc<StoredBlock>>,
) -> Result<(Vec<TraceId>, (Groups, usize)), StorageError> {
    let mut all = what.accumulator();
    let roots = Roots::find(query, traces, root_blocks)?;
    let idle: Arc<Mutex<Vec<Accumulator>>> = Arc::default();
    let (what, known, done) = (what.clone(), roots.clone(), idle.clone());
    sources::for_each(query, counted, move |query, reader| {
        let so_far = idle.lock().pop();
        let mut so_far = so_far.unwrap_or_else(|| what.accumulator());
        let added = what.add(query, reader.source(), &known, &mut so_far);
        // Also where the block is damaged: the query may go on without it.
        idle.lock().push(so_far);
        added.map(ControlFlow::Continue)
    })?;
    let done = std::mem::take(&mut *done.lock());
    done.into_iter().try_for_each(|other| all.merge(other))?;
    all.account(&query.context)?;
    Ok((roots.uncertain(), all.into_groups()))
}

/// What the spans meet that are left in the end; `None` where that depends on other spans of their set.
fn filter_of(first: &Filter, stages: &[Stage]) -> Option<Filter> {
    stages.iter().try_fold(first.clone(), |so_far, stage| match stage {
        Stage::Choose(Choice::Spans(filter)) => Some(so_far.and(filter.clone())),
        Stage::GroupBy { .. } | Stage::Merge => Some(so_far),
        Stage::Choose(_) | Stage::Where { .. } => None,
    })
}

/// The same function of columns. These read numbers out of texts, too: only counts and durations mean the same.
fn function(SpanFunction { kind, of }: &SpanFunction) -> Option<Function> {
    let columns = match (kind, of) {
        (FunctionKind::Count, None) => Vec::new(),
        (_, Some(Expr::Column(duration @ Column::Field(SpanField::Duration)))) => vec![duration.clone()],
        _ => return None,
    };
    Some(Function {
        kind: kind.clone(),
        columns,
        condition: None,
    })
}

impl Key {
    fn new(SpanKey { of, bucket }: &SpanKey) -> Result<Option<Self>, QueryError> {
        Ok(match (of, *bucket) {
            (Expr::Column(column @ (Column::Field(_) | Column::Attr { .. })), bucket) => {
                let column = column.clone();
                Some(Self::Column(GroupKey { column, bucket }))
            }
            (Expr::Value(AttrValue::Empty), None) => Some(Self::Nothing),
            (Expr::Trace(field), None) => field.column_of_root().map(|_| Self::Root(*field)),
            (Expr::Holds(filter), None) => Condition::new(filter)?.map(Self::Holds),
            _ => None,
        })
    }

    fn coded(
        &self,
        source: &mut dyn RowSource,
        roots: &SourceRoots,
        members: &Members<'_>,
    ) -> Result<Coded, StorageError> {
        Ok(match self {
            Self::Nothing => Coded::nothing(members.len),
            Self::Column(key) => {
                let loaded = source.load(&key.column, members.rows)?;
                let (column, loaded) = (&key.column, loaded.as_ref());
                Coded::of_key(key, ColumnData { column, loaded }, members)
            }
            Self::Root(field) => roots.coded(*field, members),
            Self::Holds(condition) => Coded::of_set(&condition.narrow(source, roots, members.rows.clone())?, members),
        })
    }
}
