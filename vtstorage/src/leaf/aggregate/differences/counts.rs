//! The counts of all fields, across sources. Fields with too many values are given up.

use super::super::coded::Coded;
use super::super::grouping;
use super::Counter;
use super::tally::Tally;
use common::contract::{QueryContext, QueryError};
use common::query::states::{State, StateMut};
use common::query::{Column, DifferencesQuery, FieldValues, Groups, KeyList, KeyValue};
use common::schedule::give_way;
use hashbrown::{HashMap, HashSet};
use std::sync::Arc;

/// A field with more groups is not counted: nearly each span has a value of its own.
pub(super) const MAX_GROUPS: usize = 1 << 15;

/// A group counts once more for so many bytes of its key: stack traces would fill the memory before they are too many.
const BYTES_PER_GROUP: usize = 512;

/// For how many groups the one with this key counts.
pub(super) fn weight(key: &[u8]) -> usize {
    1 + key.len() / BYTES_PER_GROUP
}

/// How the keys of a field begin; `None` for columns that are not looked at.
fn field_of(column: &Column) -> Option<Vec<u8>> {
    let mut field = Vec::new();
    DifferencesQuery::write_field(Some(column), &mut field).then_some(field)
}

/// What one thread has counted.
pub(super) struct Counts {
    groups: Groups,
    fresh: [State; 1],
    /// The weight of groups by the first part of their keys
    fields: HashMap<Vec<u8>, usize>,
    too_many: HashSet<Vec<u8>>,
    only: Option<Arc<[FieldValues]>>,
    reserved: usize,
    taken_over: usize,
}

impl Counts {
    pub(super) fn new(query: &DifferencesQuery) -> Self {
        Self {
            groups: query.empty_groups(),
            fresh: [DifferencesQuery::fresh()],
            fields: HashMap::new(),
            too_many: HashSet::new(),
            only: None,
            reserved: 0,
            taken_over: 0,
        }
    }

    /// Counts these fields only.
    pub(super) fn of_only(query: &DifferencesQuery, only: Option<Arc<[FieldValues]>>) -> Self {
        Self {
            only,
            ..Self::new(query)
        }
    }

    pub(super) fn groups(&self) -> &Groups {
        &self.groups
    }

    /// Adds spans, whatever fields they have.
    pub(super) fn add_spans(&mut self, end: &[u8], spans: u64) {
        let mut key = Vec::new();
        DifferencesQuery::write_field(None, &mut key);
        KeyValue::Nothing.write(&mut key);
        key.extend_from_slice(end);
        self.add_count(&key, spans);
    }

    /// Adds the spans of a source that have a field, so many times.
    pub(super) fn add(&mut self, column: &Column, tally: &Tally, ends: &KeyList, times: u32) {
        if let Some(field) = field_of(column) {
            self.add_up_to(usize::MAX, &field, tally, ends, times);
        }
    }

    /// The same for a field that may have any number of values.
    pub(super) fn add_unless_too_many(&mut self, column: &Column, tally: &Tally, ends: &KeyList, times: u32) {
        let Some(field) = field_of(column).filter(|field| !self.too_many.contains(field)) else {
            return;
        };
        let known = self.fields.get(&field).copied().unwrap_or_default();
        let groups = known + self.add_up_to(MAX_GROUPS - known, &field, tally, ends, times);
        match groups > MAX_GROUPS {
            true => _ = self.too_many.insert(field),
            false => _ = self.fields.insert(field, groups),
        }
    }

    /// Gives the weight of the new groups, and stops once that is more than `most`.
    fn add_up_to(&mut self, most: usize, field: &[u8], tally: &Tally, ends: &KeyList, times: u32) -> usize {
        let (mut key, mut added) = (field.to_vec(), 0);
        for pair in &tally.pairs {
            key.truncate(field.len());
            key.extend_from_slice(tally.values.get(pair.value as usize));
            key.extend_from_slice(ends.get(pair.end as usize));
            let before = self.groups.len();
            self.add_count(&key, u64::from(pair.spans) * u64::from(times));
            added += (self.groups.len() - before) * weight(&key);
            if added > most {
                break;
            }
        }
        added
    }

    /// Notes that a field has too many values.
    pub(super) fn give_up(&mut self, column: &Column) {
        self.too_many.extend(field_of(column));
    }

    fn add_count(&mut self, key: &[u8], spans: u64) {
        let place = self.groups.place(key, &self.fresh);
        let state = self.groups.states_mut(0).and_then(|states| states.get_mut(place));
        if let Some(StateMut::Count(count)) = state {
            count.add(spans);
        }
    }

    /// Lets each span so far count so many times.
    pub(super) fn scale(&mut self, times: u32) {
        self.groups.scale(times);
    }

    /// Answers for memory that another one has reserved.
    pub(super) fn take_over(&mut self, reserved: usize) {
        self.taken_over += reserved;
    }

    pub(super) fn merge(&mut self, other: Self) -> Result<(), QueryError> {
        self.reserved += other.reserved;
        self.too_many.extend(other.too_many);
        for (field, groups) in other.fields {
            *self.fields.entry(field).or_default() += groups;
        }
        self.groups.merge_by_turns(other.groups, &mut give_way)
    }

    /// Finds the fields that have too many groups only together with those of other threads.
    fn count_joined(&mut self) {
        let many = self.fields.drain().filter(|(_, groups)| *groups > MAX_GROUPS);
        let mut counts: HashMap<Vec<u8>, usize> = many.map(|(field, _)| (field, 0)).collect();
        if counts.is_empty() {
            return;
        }
        let mut field = Vec::new();
        for group in 0..self.groups.len() {
            field.clear();
            let mut key = self.groups.key(group);
            key.next().unwrap_or(KeyValue::Nothing).write(&mut field);
            if let Some(count) = counts.get_mut(&field) {
                key.for_each(|value| value.write(&mut field));
                *count += weight(&field);
            }
        }
        let many = counts.into_iter().filter(|(_, count)| *count > MAX_GROUPS);
        self.too_many.extend(many.map(|(field, _)| field));
    }

    /// Drops the groups of fields that have too many, and says only this of them. To be called once, when all sources are counted.
    pub(super) fn leave_out_too_many(&mut self) {
        self.count_joined();
        if self.too_many.is_empty() {
            return;
        }
        let mut field = Vec::new();
        let is_kept = |group: &usize| {
            field.clear();
            let first = self.groups.key(*group).next();
            first.unwrap_or(KeyValue::Nothing).write(&mut field);
            !self.too_many.contains(&field)
        };
        let kept: Vec<usize> = (0..self.groups.len()).filter(is_kept).collect();
        self.groups = self.groups.pick(&kept);
        for mut key in std::mem::take(&mut self.too_many) {
            DifferencesQuery::write_too_many(&mut key);
            self.add_count(&key, 0);
        }
    }

    /// The groups, and how much memory is reserved.
    pub(super) fn into_groups(self) -> (Groups, usize) {
        (self.groups, self.reserved + self.taken_over)
    }
}

impl Counter for Counts {
    fn add_all(&mut self, ends: &Coded) {
        let spans = grouping::count(&ends.codes, ends.values.len());
        for (end, spans) in ends.values.iter().zip(spans) {
            self.add_spans(end, spans);
        }
    }

    fn has_too_many(&self, column: &Column) -> bool {
        field_of(column).is_some_and(|field| self.too_many.contains(&field))
    }

    fn add_field(&mut self, column: &Column, tally: &Tally, ends: &KeyList) {
        match FieldValues::told_apart(self.only.clone().as_deref(), column) {
            None => {}
            Some(None) => self.add_unless_too_many(column, tally, ends, 1),
            Some(Some(told_apart)) => self.add(column, &tally.only(told_apart, ends.len()), ends, 1),
        }
    }

    fn account(&mut self, context: &QueryContext) -> Result<(), QueryError> {
        let bytes = self.groups.own_bytes();
        if let Some(more) = bytes.checked_sub(self.reserved) {
            self.reserved = bytes;
            context.reserve(more, "counting the values of all fields")?;
        }
        Ok(())
    }
}
