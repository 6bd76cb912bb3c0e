//! Spans as far as calls and their statistics are concerned.

use super::values::Values;
use super::{links, peers};
use crate::engine::error::StorageError;
use crate::engine::numbers::{Offset as _, with_offsets};
use crate::engine::rows::{Loaded, RowSet, RowSource, Values as Loads};
use crate::leaf::aggregate::coded::Coded;
use crate::leaf::aggregate::columns::ColumnData;
use crate::leaf::aggregate::members::Members;
use crate::leaf::weights;
use common::query::graph::{GraphQuery, Node, Parent};
use common::query::{Column, GroupKey, SpanField};
use common::span::{SpanKind, StatusCode};
use common::time::UnixNanos;
use common::value::AttrValue;
use std::num::NonZeroU32;

/// What is known of a span beyond its place among others.
#[derive(Clone, Copy, Default)]
pub(super) struct Fact {
    /// In nanoseconds
    pub(super) duration: i64,
    /// Known only where waits are asked for
    pub(super) start: UnixNanos,
    /// Where it stands for others, too
    pub(super) weight: Option<NonZeroU32>,
    pub(super) failed: bool,
    /// Its call counts: it matches the filter and lies in the time range
    pub(super) counts: bool,
}

/// Spans of one source or several, in the order in which they were added.
pub(super) struct Spans {
    pub(super) nodes: Vec<Node>,
    pub(super) facts: Vec<Fact>,
    pub(super) values: Values,
    pub(super) names_by_address: bool,
    has_waits: bool,
    by: Vec<GroupKey>,
    /// By key, then by span, the number of its value
    keys: Vec<Vec<u32>>,
}

impl Spans {
    /// About what a span takes, including its share of calls.
    pub(super) fn bytes_per_span(what: &GraphQuery) -> usize {
        size_of::<Node>() + size_of::<Fact>() + size_of::<Parent>() + 16 + what.by.len() * size_of::<u32>()
    }

    pub(super) fn new(what: &GraphQuery) -> Self {
        let by: Vec<GroupKey> = what.by.iter().map(|by| by.key.clone()).collect();
        Self {
            nodes: Vec::new(),
            facts: Vec::new(),
            values: Values::new(),
            names_by_address: what.names_by_address(),
            has_waits: what.has_waits(),
            keys: vec![Vec::new(); by.len()],
            by,
        }
    }

    /// The value of a span for a key of the query.
    pub(super) fn key(&self, number: usize, span: usize) -> u32 {
        let codes = self.keys.get(number);
        codes.and_then(|codes| codes.get(span)).copied().unwrap_or_default()
    }

    /// Adds the wanted rows; `parents` are theirs, one after the other. `linking` has a row for each link to another span than the parent.
    pub(super) fn add(
        &mut self,
        source: &mut dyn RowSource,
        want: &RowSet,
        parents: &[Parent],
        linking: &[u32],
    ) -> Result<(), StorageError> {
        let members = Members::new(want);
        let first = self.nodes.len();
        self.nodes.extend(parents.iter().map(|parent| Node {
            parent: *parent,
            ..Node::default()
        }));
        self.facts.resize(self.nodes.len(), Fact::default());
        let services = self.codes(source, &members, &service())?.unwrap_or_default();
        let nodes = self.nodes.get_mut(first..).unwrap_or_default();
        nodes
            .iter_mut()
            .zip(services)
            .for_each(|(node, code)| node.service = code);
        let kinds = source.load(&Column::Field(SpanField::Kind), want)?;
        each_int(kinds.as_ref(), &members, |place, kind| {
            if let Some(node) = nodes.get_mut(place) {
                node.kind = SpanKind(kind as i32);
            }
        });
        let facts = self.facts.get_mut(first..).unwrap_or_default();
        set_facts(facts, source, &members, SpanField::StatusCode, |fact, status| {
            fact.failed = status == i64::from(StatusCode::ERROR.0);
        })?;
        set_facts(facts, source, &members, SpanField::Duration, |fact, duration| {
            fact.duration = duration;
        })?;
        if self.has_waits {
            set_facts(facts, source, &members, SpanField::Start, |fact, start| {
                fact.start = UnixNanos(start.cast_unsigned());
            })?;
        }
        for (row, weight) in weights::above_one(source, want)? {
            if let Some(fact) = members.place(row).and_then(|place| facts.get_mut(place)) {
                fact.weight = NonZeroU32::new(weight);
            }
        }
        for number in 0..self.by.len() {
            let Some(key) = self.by.get(number).cloned() else {
                continue;
            };
            let codes = self.codes(source, &members, &key)?;
            if let Some(all) = self.keys.get_mut(number) {
                all.extend(codes.unwrap_or_default());
                all.resize(self.nodes.len(), 0);
            }
        }
        links::set(self, first, source, &members, linking)?;
        peers::set(self, first, source, &members)
    }

    /// Marks the spans that count, from number `first` on. These are the `rows` of one source.
    pub(super) fn mark_counting(&mut self, first: usize, rows: &RowSet, counting: &RowSet) {
        for (row, fact) in rows.iter().zip(self.facts.iter_mut().skip(first)) {
            fact.counts = counting.contains(row);
        }
    }

    /// Switches to the numbers that [`Values::merge`] returned for [`Self::values`], so that spans of several sources can be compared.
    pub(super) fn recode(&mut self, codes: &[u32]) {
        let recode = |code: &mut u32| *code = codes.get(*code as usize).copied().unwrap_or_default();
        for node in &mut self.nodes {
            recode(&mut node.service);
            recode(&mut node.peer);
        }
        self.keys.iter_mut().flatten().for_each(recode);
        self.values = Values::new();
    }

    /// The number of each row's value; `None` where the source has none.
    pub(super) fn codes(
        &mut self,
        source: &mut dyn RowSource,
        members: &Members<'_>,
        key: &GroupKey,
    ) -> Result<Option<Vec<u32>>, StorageError> {
        let Some(loaded) = source.load(&key.column, members.rows)? else {
            return Ok(None);
        };
        let data = ColumnData {
            column: &key.column,
            loaded: Some(&loaded),
        };
        let Coded { mut codes, values } = Coded::of_key(key, data, members);
        let known: Vec<u32> = values.iter().map(|value| self.values.code(value)).collect();
        for code in &mut codes {
            *code = known.get(*code as usize).copied().unwrap_or_default();
        }
        Ok(Some(codes))
    }
}

/// Calls `set` with the fact of each row and its number in a field.
fn set_facts(
    facts: &mut [Fact],
    source: &mut dyn RowSource,
    members: &Members<'_>,
    field: SpanField,
    set: impl Fn(&mut Fact, i64),
) -> Result<(), StorageError> {
    let numbers = source.load(&Column::Field(field), members.rows)?;
    each_int(numbers.as_ref(), members, |place, number| {
        if let Some(fact) = facts.get_mut(place) {
            set(fact, number);
        }
    });
    Ok(())
}

fn service() -> GroupKey {
    plain(Column::service())
}

/// A column as it is.
pub(super) fn plain(column: Column) -> GroupKey {
    GroupKey { column, bucket: None }
}

/// Calls `set` with each whole number of a column and the place of its row.
pub(super) fn each_int(loaded: Option<&Loaded>, members: &Members<'_>, mut set: impl FnMut(usize, i64)) {
    let Some(Loaded { rows, values }) = loaded else { return };
    match values {
        Loads::Int(numbers) | Loads::UInt(numbers) => {
            let base = numbers.base();
            with_offsets!(numbers, offsets => members.each(rows, offsets, |place, offset| {
                set(place, base.wrapping_add(offset.wide()).cast_signed());
            }));
        }
        Loads::Const {
            value: AttrValue::Int(number),
            count,
        } => members.each_index(rows, *count, |place, _| set(place, *number)),
        _ => {}
    }
}
