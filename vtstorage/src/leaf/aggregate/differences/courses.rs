//! The counts of all values by time. Which values are the most frequent is known only when all sources are counted: so each has its course
//! until then, in tables without keys, and spans are read once.

use super::super::coded::Coded;
use super::super::grouping;
use super::Counter;
use super::counts::{Counts, MAX_GROUPS, weight};
use super::tally::{Pair, Tally};
use common::contract::{QueryContext, QueryError};
use common::query::{Column, DifferencesQuery, KeyList, KeyTable, KeyValue};
use common::schedule::give_way;
use hashbrown::{HashMap, HashSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

/// So many bytes the tables of all threads of a query have together. Beyond that, the largest fields lose their courses.
const MAX_TABLE_BYTES: usize = 64 << 20;

/// At most this many fields keep their courses: those that most spans have. Each course adds groups for every interval to the result.
const MAX_COURSES: usize = 512;

/// Tables have numbers of 32 bits, and a source has far fewer spans than are left to them then.
const MAX_SPANS: usize = 1 << 31;

/// What one thread has counted.
pub(super) struct Courses {
    /// How many spans there are, in all and by time; and the fields that have too many values
    counts: Counts,
    /// The ends of keys. The first two are those without a time: of the rest, and of the selection
    ends: KeyTable,
    fields: HashMap<Column, Course>,
    spans: usize,
    /// Bytes of the tables of all threads, and how many of them are this one's
    shared_bytes: Arc<AtomicUsize>,
    own_bytes: usize,
    reserved: usize,
}

/// The spans of one field.
#[derive(Default)]
struct Course {
    values: KeyTable,
    /// For how many groups the values count at least
    weight: usize,
    /// How many spans have the field
    total_spans: u64,
    /// By the numbers of an end and of a value
    spans: Vec<Vec<u32>>,
    /// All spans are counted under the ends without a time
    is_timeless: bool,
}

/// The number of the same end without its time.
fn side(end: &[u8]) -> usize {
    usize::from(KeyValue::of_key(end).last() == Some(KeyValue::Bool(true)))
}

impl Courses {
    pub(super) fn new(query: &DifferencesQuery, shared_bytes: Arc<AtomicUsize>) -> Self {
        let mut ends = KeyTable::default();
        for is_selected in [false, true] {
            let mut end = Vec::new();
            KeyValue::Nothing.write(&mut end);
            KeyValue::Bool(is_selected).write(&mut end);
            ends.place(&end);
        }
        Self {
            counts: Counts::new(query),
            ends,
            fields: HashMap::new(),
            spans: 0,
            shared_bytes,
            own_bytes: 0,
            reserved: 0,
        }
    }

    /// Tells other threads what the tables take, and gives what those of all take.
    fn share_bytes(&mut self) -> usize {
        let now: usize = self.fields.values().map(Course::table_bytes).sum();
        let before = std::mem::replace(&mut self.own_bytes, now);
        self.shared_bytes.fetch_add(now, Ordering::Relaxed);
        self.shared_bytes.fetch_sub(before, Ordering::Relaxed) - before
    }

    /// Keeps only the totals of fields beyond [`MAX_COURSES`].
    fn drop_rare_courses(&mut self) {
        let mut timed: Vec<_> = self
            .fields
            .iter_mut()
            .filter(|(_, course)| !course.is_timeless)
            .collect();
        if timed.len() <= MAX_COURSES {
            return;
        }
        timed.sort_unstable_by(|a, b| b.1.total_spans.cmp(&a.1.total_spans).then(a.0.cmp(b.0)));
        for (_, course) in timed.into_iter().skip(MAX_COURSES) {
            course.drop_times(self.ends.list());
        }
    }

    /// Keeps only the totals of the largest fields, until the tables of all threads fit into [`MAX_TABLE_BYTES`].
    fn drop_large_courses(&mut self) {
        let mut excess = self.share_bytes().saturating_sub(MAX_TABLE_BYTES);
        if excess == 0 {
            return;
        }
        let mut timed: Vec<_> = self.fields.values_mut().filter(|course| !course.is_timeless).collect();
        timed.sort_by_cached_key(|course| course.table_bytes());
        while excess > 0
            && let Some(largest) = timed.pop()
        {
            let before = largest.table_bytes();
            largest.drop_times(self.ends.list());
            excess = (excess + largest.table_bytes()).saturating_sub(before);
        }
        self.share_bytes();
    }

    /// All values of all threads, and the courses of the `most` frequent ones. Each has spans of one weight.
    pub(super) fn join(
        query: &DifferencesQuery,
        mut threads: Vec<(u32, Self)>,
        most: usize,
    ) -> Result<Counts, QueryError> {
        let (mut all, mut timeless) = (Counts::new(query), HashSet::new());
        for (times, thread) in &mut threads {
            thread.counts.scale(*times);
            all.merge(std::mem::replace(&mut thread.counts, Counts::new(query)))?;
            all.take_over(thread.reserved);
        }
        for (times, Self { fields, ends, .. }) in &threads {
            for (column, course) in fields {
                give_way()?;
                all.add_unless_too_many(column, &course.totals(ends.list()), ends.list(), *times);
                timeless.extend(course.is_timeless.then(|| column.clone()));
            }
        }
        all.leave_out_too_many();
        let mut frequent = DifferencesQuery::most_frequent(all.groups(), most);
        frequent.retain(|field| !timeless.contains(&field.column));
        for field in frequent {
            give_way()?;
            for (times, Self { fields, ends, .. }) in &mut threads {
                if let Some(course) = fields.get_mut(&field.column) {
                    all.add(&field.column, &course.only(&field.values), ends.list(), *times);
                }
            }
        }
        Ok(all)
    }
}

impl Counter for Courses {
    fn add_all(&mut self, ends: &Coded) {
        self.spans += ends.codes.len();
        for (end, spans) in ends.values.iter().zip(grouping::count(&ends.codes, ends.values.len())) {
            self.counts.add_spans(end, spans);
            self.counts.add_spans(self.ends.list().get(side(end)), spans);
        }
    }

    fn has_too_many(&self, column: &Column) -> bool {
        self.counts.has_too_many(column)
    }

    fn add_field(&mut self, column: &Column, tally: &Tally, ends: &KeyList) {
        if self.has_too_many(column) {
            return;
        }
        let course = self.fields.entry(column.clone()).or_default();
        let number = |end| {
            if course.is_timeless {
                side(end)
            } else {
                self.ends.place(end)
            }
        };
        let numbers: Vec<usize> = ends.iter().map(number).collect();
        if !course.add(tally, &numbers) {
            self.fields.remove(column);
            self.counts.give_up(column);
        }
    }

    fn account(&mut self, context: &QueryContext) -> Result<(), QueryError> {
        self.drop_rare_courses();
        self.drop_large_courses();
        let values: usize = self.fields.values().map(|course| course.values.memory_bytes()).sum();
        if let Some(more) = (self.own_bytes + values).checked_sub(self.reserved) {
            self.reserved += more;
            context.reserve(more, "counting the values of all fields over time")?;
        }
        self.counts.account(context)
    }

    fn is_full(&self) -> bool {
        self.spans >= MAX_SPANS
    }
}

impl Course {
    /// Adds the spans of a source, whose ends have these numbers. False where the values become too many.
    fn add(&mut self, tally: &Tally, ends: &[usize]) -> bool {
        let rows = ends.iter().max().map_or(0, |last| last + 1);
        self.spans.resize_with(rows.max(self.spans.len()), Vec::new);
        for pairs in tally.pairs.chunk_by(|a, b| a.value == b.value) {
            let value = pairs
                .first()
                .map_or(&[][..], |pair| tally.values.get(pair.value as usize));
            let known = self.values.list().len();
            let number = self.values.place(value);
            if number == known {
                self.weight += weight(value);
            }
            if self.weight > MAX_GROUPS {
                return false;
            }
            for pair in pairs {
                self.total_spans += u64::from(pair.spans);
                let row = ends.get(pair.end as usize).and_then(|end| self.spans.get_mut(*end));
                let Some(row) = row else { continue };
                if row.len() <= number {
                    row.resize(self.values.list().len(), 0);
                }
                if let Some(spans) = row.get_mut(number) {
                    *spans += pair.spans;
                }
            }
        }
        true
    }

    fn drop_times(&mut self, ends: &KeyList) {
        self.spans = self.sums(ends).into();
        self.is_timeless = true;
    }

    fn table_bytes(&self) -> usize {
        let numbers: usize = self.spans.iter().map(Vec::capacity).sum();
        numbers * size_of::<u32>() + self.spans.capacity() * size_of::<Vec<u32>>()
    }

    /// The spans of each value, of the rest and of the selection.
    fn sums(&self, ends: &KeyList) -> [Vec<u32>; 2] {
        let mut sums = [0, 1].map(|_| vec![0; self.values.list().len()]);
        for (row, end) in self.spans.iter().zip(ends.iter()) {
            let sums = sums.get_mut(side(end)).into_iter().flatten();
            sums.zip(row).for_each(|(sum, spans)| *sum += spans);
        }
        sums
    }

    /// All values, under the ends without a time.
    fn totals(&self, ends: &KeyList) -> Tally {
        let mut pairs = Vec::new();
        for (sums, end) in self.sums(ends).into_iter().zip(0..) {
            pairs.extend(
                sums.into_iter()
                    .zip(0..)
                    .map(|(spans, value)| Pair { value, end, spans }),
            );
        }
        Tally::of(self.values.list().clone(), pairs)
    }

    /// The courses of these values, and that of all others together.
    fn only(&mut self, told_apart: &[Vec<u8>]) -> Tally {
        let (mut values, mut pairs) = (KeyList::default(), Vec::new());
        let mut others: Vec<u32> = self.spans.iter().map(|row| row.iter().sum()).collect();
        for (known, value) in told_apart.iter().zip(0..) {
            values.push(known);
            let number = self.values.place(known);
            for ((row, others), end) in self.spans.iter().zip(&mut others).zip(0..) {
                let spans = row.get(number).copied().unwrap_or_default();
                *others -= spans;
                pairs.push(Pair { value, end, spans });
            }
        }
        let value = values.len() as u32;
        values.push_with(DifferencesQuery::write_other);
        pairs.extend(
            others
                .into_iter()
                .zip(0..)
                .map(|(spans, end)| Pair { value, end, spans }),
        );
        Tally::of(values, pairs)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use common::query::{CountedOf, Filter};

    /// Two spans for each of three values, in the minute and on the side that are given.
    fn add(courses: &mut Courses, column: &Column, minute: i64, is_selected: bool) {
        let (mut values, mut ends) = (KeyList::default(), KeyList::default());
        (0..3).for_each(|value| values.push_with(|bytes| KeyValue::Int(value).write(bytes)));
        ends.push_with(|bytes| {
            KeyValue::Int(minute).write(bytes);
            KeyValue::Bool(is_selected).write(bytes);
        });
        let pairs = (0..3)
            .map(|value| Pair {
                value,
                end: 0,
                spans: 2,
            })
            .collect();
        courses.add_field(column, &Tally::of(values, pairs), &ends);
    }

    #[test]
    fn only_the_most_frequent_fields_keep_their_courses() {
        let query = DifferencesQuery::new(Filter::None);
        let frequent = Column::span("z.frequent");
        let mut courses = Courses::new(&query, Arc::default());
        for number in 0..2 * MAX_COURSES {
            add(&mut courses, &Column::span(format!("rare.{number}")), 0, false);
        }
        add(&mut courses, &frequent, 0, false);
        add(&mut courses, &frequent, 1, false);
        courses.account(&QueryContext::unlimited()).unwrap();
        let all = Courses::join(&query, vec![(1, courses)], 1).unwrap();
        let fields = |has_time: bool| -> HashSet<Column> {
            let counted = DifferencesQuery::counted(all.groups());
            let counted = counted.filter(|counted| counted.time.is_some() == has_time);
            let columns = counted.filter_map(|counted| match counted.of {
                CountedOf::Value(column, _) => Some(column),
                _ => None,
            });
            columns.collect()
        };
        assert_eq!(fields(false).len(), 2 * MAX_COURSES + 1);
        assert_eq!(fields(true).len(), MAX_COURSES);
        assert!(fields(true).contains(&frequent));
    }

    #[test]
    fn a_field_that_one_thread_has_no_room_for_keeps_its_counts_and_has_no_course() {
        let (query, context) = (DifferencesQuery::new(Filter::None), QueryContext::unlimited());
        let (large, small) = (Column::span("large"), Column::span("small"));
        let mut cramped = Courses::new(&query, Arc::new(AtomicUsize::new(MAX_TABLE_BYTES)));
        let mut other = Courses::new(&query, Arc::default());
        for minute in 0..4 {
            add(&mut cramped, &large, minute, minute == 0);
            cramped.account(&context).unwrap();
            add(&mut other, &large, minute, false);
            add(&mut other, &small, minute, false);
        }
        let all = Courses::join(&query, vec![(1, cramped), (1, other)], 1).unwrap();
        let spans = |of: &Column, has_time: bool, is_selected: bool| -> u64 {
            DifferencesQuery::counted(all.groups())
                .filter(|counted| matches!(&counted.of, CountedOf::Value(column, _) | CountedOf::Other(column) if column == of))
                .filter(|counted| counted.time.is_some() == has_time && counted.is_selected == is_selected)
                .map(|counted| counted.spans)
                .sum()
        };
        assert_eq!([spans(&large, false, false), spans(&large, false, true)], [42, 6]);
        assert_eq!([spans(&large, true, false), spans(&large, true, true)], [0, 0]);
        assert_eq!([spans(&small, false, false), spans(&small, true, false)], [24, 24]);
    }
}
