//! What storage has counted for a `compare()`: the spans of each value of each field, by interval.

use super::Intervals;
use super::attributes::{attribute_of, label_value};
use super::groups::Numbers;
use super::series::LabelValue;
use common::query::{Column, Counted, CountedOf, DifferencesQuery, FieldValues, Groups, KeyValue, SpanField};
use std::collections::{BTreeMap, BTreeSet};

/// Fields that each span has. Storage does not count those where they are unset.
const ALWAYS_THERE: [Column; 2] = [Column::Field(SpanField::Kind), Column::Field(SpanField::StatusCode)];

/// The values of fields, of the selection (`true`) and of all others.
pub(super) type Fields<F = Column> = BTreeMap<(F, bool), Values>;

/// Spans of each value by interval; of all other values under `None`.
pub(super) type Values = BTreeMap<Option<LabelValue>, Numbers>;

/// How many spans have the values of fields.
pub(super) struct ValueCounts {
    intervals: Intervals,
    fields: Fields,
    /// All spans by side and interval. Whole traces do not say that
    all: BTreeMap<(bool, usize), f64>,
    /// The fields of which not all values are here
    too_many: BTreeSet<Column>,
    /// Attributes that are left out, because there are too many more frequent ones
    rare: BTreeSet<Column>,
}

/// Groups that follow each other and have the same field and value, as most do.
struct Run<'g> {
    of: CountedOf<'g>,
    /// Of the rest and of the selection
    sides: [Numbers; 2],
}

impl Run<'_> {
    /// Makes it one of all other values, unless it is among these.
    fn tell_apart_only(&mut self, fields: &[FieldValues]) {
        if let CountedOf::Value(column, value) = &self.of {
            let told_apart = FieldValues::told_apart(Some(fields), column).flatten();
            if !told_apart.unwrap_or_default().contains(&value.to_bytes()) {
                self.of = CountedOf::Other(column.clone());
            }
        }
    }

    fn spans(&self) -> [u64; 2] {
        let sum = |numbers: &Numbers| numbers.iter().map(|(_, spans)| *spans as u64).sum();
        self.sides.each_ref().map(sum)
    }
}

/// Spans of the rest and of the selection: of all of a field's values under `None`, and of each value.
type Sums = BTreeMap<Column, BTreeMap<Option<Vec<u8>>, [u64; 2]>>;

impl ValueCounts {
    fn new(intervals: Intervals, rare: BTreeSet<Column>) -> Self {
        Self {
            intervals,
            fields: Fields::new(),
            all: BTreeMap::new(),
            too_many: BTreeSet::new(),
            rare,
        }
    }

    /// Of all values, where there is one interval only. The `rare` attributes are left out.
    pub(super) fn together(intervals: Intervals, groups: &Groups, rare: BTreeSet<Column>) -> Self {
        let mut counts = Self::new(intervals, rare);
        let (runs, _) = counts.runs(groups);
        counts.too_many = uncounted(&runs);
        // Another node may have counted it.
        let left_out = counts.too_many.clone();
        counts.add(runs, &left_out);
        counts
    }

    /// Of the `most` frequent values, where there are several intervals. The groups count all values whenever their spans start, and may
    /// have courses. Gives the values whose courses are not whole and have to be [added](Self::add_courses): each store knows only which
    /// values are frequent in it. The `rare` attributes are left out.
    pub(super) fn over_time(
        intervals: Intervals,
        groups: &Groups,
        most: usize,
        rare: BTreeSet<Column>,
    ) -> (Self, Vec<FieldValues>) {
        let mut counts = Self::new(intervals, rare);
        let (totals, mut courses) = counts.runs(groups);
        let mut missing = DifferencesQuery::most_frequent(groups, most);
        missing.retain(|field| !counts.rare.contains(&field.column));
        courses.iter_mut().for_each(|run| run.tell_apart_only(&missing));
        let (uncounted, in_all, by_time) = (uncounted(&totals), sums(&totals), sums(&courses));
        let has_more = |values: &BTreeMap<Option<Vec<u8>>, [u64; 2]>| {
            let values = || values.iter().filter(|(value, _)| value.is_some());
            values().filter(|(_, [rest, _])| *rest > 0).count() > most
                || values().filter(|(_, [_, selection])| *selection > 0).count() > most
        };
        let with_more = in_all.iter().filter(|(_, values)| has_more(values));
        counts.too_many = with_more.map(|(column, _)| column).chain(&uncounted).cloned().collect();
        missing.retain(|field| {
            let values = field.values.iter().cloned().map(Some).chain([None]);
            let of = |sums: &Sums, value: &Option<Vec<u8>>| sums.get(&field.column)?.get(value).copied();
            let is_whole = |value| of(&in_all, &value) == of(&by_time, &value);
            uncounted.contains(&field.column) || !values.into_iter().all(is_whole)
        });
        counts.add(courses, &missing.iter().map(|field| field.column.clone()).collect());
        (counts, missing)
    }

    /// Adds fields that were counted by interval.
    pub(super) fn add_courses(&mut self, groups: &Groups) {
        // Each answer says that anew.
        self.all.clear();
        let (_, courses) = self.runs(groups);
        self.add(courses, &BTreeSet::new());
    }

    /// The attributes that were left out as too rare.
    pub(super) fn rare(&self) -> &BTreeSet<Column> {
        &self.rare
    }

    /// The values of each field, and the fields that are known to have more.
    pub(super) fn into_fields(mut self) -> (Fields, BTreeSet<Column>) {
        for column in ALWAYS_THERE {
            for is_selected in [false, true] {
                self.add_unset(&column, is_selected);
            }
        }
        (self.fields, self.too_many)
    }

    /// The groups without a time, which count for the first interval, and those with one.
    fn runs<'g>(&self, groups: &'g Groups) -> (Vec<Run<'g>>, Vec<Run<'g>>) {
        let (mut timeless, mut timed) = (Vec::<Run<'g>>::new(), Vec::new());
        for Counted {
            of,
            time,
            is_selected,
            spans,
        } in DifferencesQuery::counted(groups)
        {
            if let CountedOf::Value(column, _) | CountedOf::Other(column) = &of
                && self.rare.contains(column)
            {
                continue;
            }
            let (runs, interval) = match time {
                None => (&mut timeless, Some(0)),
                Some(time) => (&mut timed, self.intervals.place(time.cast_unsigned())),
            };
            if runs.last().is_none_or(|last| last.of != of) {
                let sides = Default::default();
                runs.push(Run { of, sides });
            }
            if let Some(numbers) = runs
                .last_mut()
                .and_then(|run| run.sides.get_mut(usize::from(is_selected)))
            {
                numbers.extend(interval.map(|interval| (interval, spans as f64)));
            }
        }
        (timeless, timed)
    }

    fn add(&mut self, runs: Vec<Run<'_>>, left_out: &BTreeSet<Column>) {
        for Run { of, sides } in runs {
            let sides = [false, true]
                .into_iter()
                .zip(sides)
                .filter(|(_, numbers)| !numbers.is_empty());
            let (column, value) = match of {
                CountedOf::Value(column, value) => {
                    let value = label_value(&attribute_of(&column), value);
                    (column, Some(value))
                }
                CountedOf::Other(column) => (column, None),
                CountedOf::TooMany(_) => continue,
                CountedOf::All => {
                    sides.for_each(|(is_selected, numbers)| self.add_all(is_selected, numbers));
                    continue;
                }
            };
            for (is_selected, numbers) in sides.filter(|_| !left_out.contains(&column)) {
                let values = self.fields.entry((column.clone(), is_selected)).or_default();
                values.entry(value.clone()).or_default().extend(numbers);
            }
        }
    }

    fn add_all(&mut self, is_selected: bool, numbers: Numbers) {
        for (interval, spans) in numbers {
            *self.all.entry((is_selected, interval)).or_default() += spans;
        }
    }

    /// Adds those of all spans that have no value yet of a field which each span has.
    fn add_unset(&mut self, column: &Column, is_selected: bool) {
        let all = self.all.iter().filter(|((side, _), _)| *side == is_selected);
        let mut rest: BTreeMap<usize, f64> = all.map(|((_, interval), spans)| (*interval, *spans)).collect();
        if rest.is_empty() {
            return;
        }
        let values = self.fields.entry((column.clone(), is_selected)).or_default();
        for (interval, spans) in values.values().flatten() {
            rest.entry(*interval).and_modify(|rest| *rest -= spans);
        }
        rest.retain(|_, spans| *spans > 0.0);
        if !rest.is_empty() {
            let unset = label_value(&attribute_of(column), KeyValue::Nothing);
            values.entry(Some(unset)).or_default().extend(rest);
        }
    }
}

/// The fields of which a store has counted no value.
fn uncounted(runs: &[Run<'_>]) -> BTreeSet<Column> {
    let column = |run: &Run<'_>| match &run.of {
        CountedOf::TooMany(column) => Some(column.clone()),
        _ => None,
    };
    runs.iter().filter_map(column).collect()
}

fn sums(runs: &[Run<'_>]) -> Sums {
    let mut sums = Sums::new();
    for run in runs {
        let (column, value) = match &run.of {
            CountedOf::Value(column, value) => (column, Some(Some(value.to_bytes()))),
            CountedOf::Other(column) => (column, None),
            CountedOf::All | CountedOf::TooMany(_) => continue,
        };
        let (of_field, [rest, selection]) = (sums.entry(column.clone()).or_default(), run.spans());
        for value in value.into_iter().chain([None]) {
            let [all_rest, all_selection] = of_field.entry(value).or_default();
            *all_rest += rest;
            *all_selection += selection;
        }
    }
    sums
}

#[cfg(test)]
mod tests {
    use super::*;
    use common::contract::QueryContext;
    use common::ids::TenantId;
    use common::memory;
    use common::query::{Answer, Filter, Plan, Shape};
    use common::span::Span;
    use common::time::UnixNanos;
    use common::value::Attribute;

    const SECOND: u64 = 1_000_000_000;

    fn intervals() -> Intervals {
        Intervals::of(100 * SECOND, 160 * SECOND, 10 * SECOND)
    }

    fn query() -> DifferencesQuery {
        let (selection, time) = (Filter::None, intervals().bucket());
        DifferencesQuery { selection, time }
    }

    /// What stores with these users answer together. Each span starts later than the one before.
    fn ask(stores: &[&str], shape: Shape) -> Groups {
        let plan = Plan {
            tenant: TenantId::default(),
            range: intervals().range(),
            filter: Filter::All,
            shape,
        };
        let (mut all, mut seconds) = (query().empty_groups(), (101..).step_by(4));
        for users in stores {
            let span = |(user, second): (char, u64)| Span {
                name: "GET".into(),
                start: UnixNanos(second * SECOND),
                attributes: vec![Attribute::new("user", &*user.to_string())],
                ..Span::default()
            };
            let spans: Vec<Span> = users.chars().zip(&mut seconds).map(span).collect();
            let Ok(Answer::Groups { groups, .. }) = memory::answer(&plan, &spans, &QueryContext::unlimited()) else {
                panic!("no groups")
            };
            all.merge(groups).unwrap();
        }
        all
    }

    /// The spans of each user that is told apart, and which fields had to be asked for again.
    fn most_frequent_user(stores: &[&str]) -> (Vec<(Option<LabelValue>, f64)>, Vec<Column>) {
        let groups = ask(stores, Shape::DifferencesOverTime(query(), 1));
        let (mut counts, missing) = ValueCounts::over_time(intervals(), &groups, 1, BTreeSet::new());
        let again = missing.iter().map(|field| field.column.clone()).collect();
        if !missing.is_empty() {
            counts.add_courses(&ask(stores, Shape::DifferencesOf(query(), missing)));
        }
        let users = counts.into_fields().0.remove(&(Column::span("user"), false)).unwrap();
        let sum = |(user, numbers): (_, Numbers)| (user, numbers.iter().map(|(_, spans)| spans).sum());
        (users.into_iter().map(sum).collect(), again)
    }

    #[test]
    fn a_field_is_asked_for_again_only_where_stores_disagree_on_what_is_frequent() {
        let users = vec![(None, 6.0), (Some(LabelValue::Text("c".into())), 4.0)];
        assert_eq!(most_frequent_user(&["aaaccbbbcc"]), (users.clone(), vec![]));
        assert_eq!(most_frequent_user(&["aaabbb", "cccc"]), (users.clone(), vec![]));
        assert_eq!(
            most_frequent_user(&["aaacc", "bbbcc"]),
            (users, vec![Column::span("user")])
        );
    }
}
