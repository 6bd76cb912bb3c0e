//! `compare()`: how many spans of a selection, and of all others, have each value of each attribute.

use super::super::plan::PlanError;
use super::super::traceql::ast::{Field, Stage};
use super::super::traceql::attribute::Attribute;
use super::Intervals;
use super::attributes::{attribute_of, label_value};
use super::function::{sampling_key, weight};
use super::groups::{Hold, Numbers};
use super::request::Request;
use super::series::{Label, LabelValue, Series};
use super::spans::Spans;
use super::value_counts::{Fields, ValueCounts, Values};
use common::contract::QueryError;
use common::ids::TenantId;
use common::query::scalar::Bucket;
use common::query::states::{StateList, StateMut};
use common::query::traces::{SpanFunction, SpanGroupsQuery, SpanKey, candidates};
use common::query::{
    Column, CountedOf, DifferencesQuery, Expr, FieldValues, Filter, FunctionKind, Groups, KeyValue, Plan, Predicate,
    Shape, SpanField, TraceField,
};
use common::schedule::give_way;
use common::value::AttrValue;
use std::collections::BTreeSet;
use std::sync::Arc;

/// What the spans of a series are.
const KIND: &str = "__meta_type";
const ERROR: &str = "__meta_error";
const TOO_MANY: &str = "__too_many_values__";
const TOO_MANY_ATTRIBUTES: &str = "__too_many_attributes__";

/// What is compared of the root of each span's trace, with its name.
const ROOT_FIELDS: [(TraceField, &str); 2] = [
    (TraceField::RootName, "rootName"),
    (TraceField::RootService, "rootServiceName"),
];

/// How many values are given of each attribute if the query does not say.
const VALUES: usize = 10;

/// A `compare()`.
#[derive(Clone, PartialEq, Debug)]
pub(super) struct Differences {
    spans: Spans,
    selection: Filter,
    values: usize,
    max_attributes: usize,
    intervals: Intervals,
    /// Whether spans count for those, too, that sampling left out
    extrapolates: bool,
}

impl Differences {
    /// `numbers` are those that follow the selection: how many values are wanted, and between which times the selection lies.
    pub(super) fn new(
        stages: &[Stage],
        selection: &Field,
        numbers: &[i64],
        request: &Request,
    ) -> Result<Self, PlanError> {
        let expected = "compare() takes a selection, a number of values above 0, and the start and end time of the \
             selection in nanoseconds: \
             compare({ status = error }, 10, 1700000000000000000, 1700000060000000000)";
        let (values, between) = match *numbers {
            [] => (VALUES as i64, None),
            [values] | [values, 0, 0] => (values, None),
            [values, start, end] if 0 < start && start < end => (values, Some((start, end))),
            _ => return Err(PlanError::Invalid(expected.to_owned())),
        };
        let values = usize::try_from(values).ok().filter(|values| *values > 0);
        let is_between = between.map(|(start, end)| {
            let (min, max) = (start.into(), i128::from(end) - 1);
            Filter::Test(Column::Field(SpanField::Start), Predicate::Int { min, max })
        });
        Ok(Self {
            spans: Spans::of(stages)?,
            selection: Spans::condition(selection)?.and(is_between.unwrap_or(Filter::All)),
            values: values.ok_or_else(|| PlanError::Invalid(expected.to_owned()))?,
            max_attributes: request.max_attributes,
            intervals: request.intervals,
            extrapolates: request.extrapolates,
        })
    }

    /// Whether only whole traces tell which spans are compared, or how many there were.
    pub(super) fn needs_traces(&self) -> bool {
        self.extrapolates || matches!(self.spans, Spans::OfTraces(..)) || self.selection.needs_trace()
    }

    /// Whether there are several intervals.
    pub(super) fn is_over_time(&self) -> bool {
        self.intervals.bucket().is_some()
    }

    /// Of which fields the spans may have values that can be counted, as far as single spans tell.
    pub(super) fn plan_of_fields(&self, tenant: TenantId) -> Plan {
        let (filter, stages) = self.spans.stages();
        // So that an attribute which only selected spans have ranks high among too many.
        let selection = candidates(&self.selection, &[]);
        Plan {
            filter: candidates(&filter, &stages),
            ..self.plan_of(tenant, Shape::Differences(DifferencesQuery::new(selection)))
        }
    }

    /// The attributes that are left out, by groups that count the values of all fields.
    pub(super) fn rare_attributes(&self, groups: &Groups) -> BTreeSet<Column> {
        DifferencesQuery::rare_attributes(groups, self.max_attributes)
    }

    /// These fields but for the `rare` ones, with all of their values, and those that have too many.
    pub(super) fn fields_of(groups: &Groups, rare: &BTreeSet<Column>) -> (Vec<FieldValues>, BTreeSet<Column>) {
        let (mut fields, mut too_many) = (BTreeSet::new(), BTreeSet::new());
        for counted in DifferencesQuery::counted(groups) {
            let (of, column) = match counted.of {
                CountedOf::Value(column, _) => (&mut fields, column),
                CountedOf::TooMany(column) => (&mut too_many, column),
                CountedOf::All | CountedOf::Other(_) => continue,
            };
            of.insert(column);
        }
        fields.retain(|column| !rare.contains(column));
        let all = |column| FieldValues {
            column,
            values: Vec::new(),
        };
        (fields.difference(&too_many).cloned().map(all).collect(), too_many)
    }

    /// How many spans have these values, counted in whole traces, whenever they start.
    pub(super) fn plan_of_traces(&self, tenant: TenantId, of_each: Vec<FieldValues>) -> Plan {
        self.plan_of_traces_by(tenant, of_each, None, &[])
    }

    /// The same by interval.
    pub(super) fn plan_of_traces_over_time(&self, tenant: TenantId, of_each: Vec<FieldValues>) -> Plan {
        self.plan_of_traces_by(tenant, of_each, self.intervals.bucket(), &[])
    }

    /// How many spans have each root, by interval.
    pub(super) fn plan_of_roots(&self, tenant: TenantId) -> Plan {
        let roots = ROOT_FIELDS.map(|(field, _)| field);
        self.plan_of_traces_by(tenant, Vec::new(), self.intervals.bucket(), &roots)
    }

    fn plan_of_traces_by(
        &self,
        tenant: TenantId,
        of_each: Vec<FieldValues>,
        bucket: Option<Bucket>,
        roots: &[TraceField],
    ) -> Plan {
        let (filter, stages) = self.spans.stages();
        let start = match bucket {
            Some(_) => Column::Field(SpanField::Start).into(),
            None => Expr::Value(AttrValue::Empty),
        };
        let is_selected = Expr::Holds(self.selection.clone().into());
        let mut by = vec![
            SpanKey { of: start, bucket },
            SpanKey {
                of: is_selected,
                bucket: None,
            },
        ];
        by.extend(roots.iter().map(|field| SpanKey {
            of: Expr::Trace(*field),
            bucket: None,
        }));
        by.extend(self.extrapolates.then(sampling_key));
        let functions = vec![SpanFunction {
            kind: FunctionKind::Count,
            of: None,
        }];
        let query = SpanGroupsQuery {
            stages,
            by,
            functions,
            of_each,
        };
        Plan {
            filter,
            ..self.plan_of(tenant, Shape::SpanGroups(query))
        }
    }

    /// The answer to that question as single spans give it: with as many spans as there were.
    ///
    /// # Errors
    /// Once the query is cancelled or late.
    pub(super) fn of_traces(&self, groups: Groups) -> Result<Groups, QueryError> {
        if !self.extrapolates {
            return Ok(groups);
        }
        let fresh = [DifferencesQuery::fresh()];
        let mut all = DifferencesQuery::new(Filter::None).empty_groups();
        let Some(StateList::Count(counts)) = groups.states(0) else {
            return Ok(all);
        };
        for (group, count) in counts.iter().enumerate() {
            give_way()?;
            let mut key: Vec<KeyValue<'_>> = groups.key(group).collect();
            let spans = count.get() as f64 * key.pop().map_or(1.0, weight);
            let mut bytes = Vec::new();
            key.into_iter().for_each(|value| value.write(&mut bytes));
            let place = all.place(&bytes, &fresh);
            if let Some(StateMut::Count(count)) = all.states_mut(0).and_then(|states| states.get_mut(place)) {
                count.add(spans.round() as u64);
            }
        }
        Ok(all)
    }

    /// How many spans have each value of each field.
    pub(super) fn plan(&self, tenant: TenantId) -> Plan {
        self.plan_of(
            tenant,
            Shape::Differences(DifferencesQuery::new(self.selection.clone())),
        )
    }

    /// The same, and when the spans start that have the most frequent of them.
    pub(super) fn plan_over_time(&self, tenant: TenantId) -> Plan {
        self.plan_of(tenant, Shape::DifferencesOverTime(self.by_interval(), self.values))
    }

    /// When the spans start that have these values.
    pub(super) fn plan_of_courses(&self, tenant: TenantId, only: Vec<FieldValues>) -> Plan {
        self.plan_of(tenant, Shape::DifferencesOf(self.by_interval(), only))
    }

    fn by_interval(&self) -> DifferencesQuery {
        let (selection, time) = (self.selection.clone(), self.intervals.bucket());
        DifferencesQuery { selection, time }
    }

    /// What the groups of all values say, and the values whose courses are still to be asked for. `rare` are attributes that were not
    /// asked for.
    pub(super) fn counts(&self, groups: &Groups, mut rare: BTreeSet<Column>) -> (ValueCounts, Vec<FieldValues>) {
        rare.extend(self.rare_attributes(groups));
        if self.is_over_time() {
            ValueCounts::over_time(self.intervals, groups, self.values, rare)
        } else {
            (ValueCounts::together(self.intervals, groups, rare), Vec::new())
        }
    }

    fn plan_of(&self, tenant: TenantId, shape: Shape) -> Plan {
        Plan {
            tenant,
            range: self.intervals.range(),
            filter: self.spans.stages().0,
            shape,
        }
    }

    /// The series of each attribute: those of the values that most spans have, and how many spans have any. Fields in `left_out` were
    /// not counted; nor were those of roots, unless `roots` is the answer to [`Self::plan_of_roots`].
    ///
    /// # Errors
    /// Those of `hold`.
    pub(super) fn series(
        &self,
        counts: ValueCounts,
        roots: Option<&Groups>,
        left_out: &BTreeSet<Column>,
        hold: Hold<'_>,
    ) -> Result<Vec<Series>, QueryError> {
        let name = |column: &Column| Arc::from(attribute_of(column).to_string());
        let rare: Vec<Arc<str>> = counts.rare().iter().map(name).collect();
        let (fields, too_many) = counts.into_fields();
        let mut too_many: BTreeSet<Arc<str>> = too_many.union(left_out).map(name).collect();
        let named = |((column, is_selected), values)| ((name(&column), is_selected), values);
        let mut fields: Fields<Arc<str>> = fields.into_iter().map(named).collect();
        match roots {
            Some(roots) => self.add_roots(roots, &mut fields)?,
            None => too_many.extend(ROOT_FIELDS.map(|(_, name)| Arc::from(name))),
        }
        let mut series = Vec::new();
        for ((name, is_selected), values) in fields {
            give_way()?;
            hold((self.values.min(values.len()) + 1) * self.intervals.len() * size_of::<f64>())?;
            if values.keys().flatten().count() > self.values {
                too_many.insert(name.clone());
            }
            self.add_field(&name, is_selected, values, &mut series);
        }
        for name in too_many {
            let labels = labels(ERROR, TOO_MANY, &name, LabelValue::nil());
            series.push(Series::new(labels, Vec::new()));
        }
        for name in rare {
            let labels = labels(ERROR, TOO_MANY_ATTRIBUTES, &name, LabelValue::nil());
            series.push(Series::new(labels, Vec::new()));
        }
        series.sort_by(|a, b| a.labels.cmp(&b.labels));
        Ok(series)
    }

    /// Adds the answer to [`Self::plan_of_roots`]. Spans of traces without a root have no value.
    fn add_roots(&self, groups: &Groups, fields: &mut Fields<Arc<str>>) -> Result<(), QueryError> {
        let Some(StateList::Count(counts)) = groups.states(0) else {
            return Ok(());
        };
        let names = ROOT_FIELDS.map(|(_, name)| (Arc::<str>::from(name), Attribute::unscoped(name)));
        for (group, spans) in counts.iter().enumerate() {
            give_way()?;
            let mut key = groups.key(group);
            let interval = self.interval(match key.next() {
                Some(KeyValue::Int(time)) => Some(time),
                _ => None,
            });
            let is_selected = key.next() == Some(KeyValue::Bool(true));
            for ((name, attribute), value) in names.iter().zip(key).filter(|(_, value)| *value != KeyValue::Nothing) {
                let values = fields.entry((name.clone(), is_selected)).or_default();
                let numbers = values.entry(Some(label_value(attribute, value))).or_default();
                numbers.extend(interval.map(|interval| (interval, spans.get() as f64)));
            }
        }
        Ok(())
    }

    /// Where spans are counted; `None` outside of the time range.
    fn interval(&self, time: Option<i64>) -> Option<usize> {
        time.map_or(Some(0), |time| self.intervals.place(time.cast_unsigned()))
    }

    /// Adds the series of one field.
    fn add_field(&self, name: &Arc<str>, is_selected: bool, mut values: Values, series: &mut Vec<Series>) {
        let (kind, total) = match is_selected {
            true => ("selection", "selection_total"),
            false => ("baseline", "baseline_total"),
        };
        let all: Vec<(usize, f64)> = values.values().flatten().copied().collect();
        series.push(self.dense(labels(KIND, total, name, LabelValue::nil()), all));
        values.remove(&None);
        let mut values: Vec<(Option<LabelValue>, Numbers)> = values.into_iter().collect();
        let spans = |numbers: &[(usize, f64)]| numbers.iter().map(|(_, spans)| spans).sum::<f64>();
        values.sort_by(|(_, a), (_, b)| spans(b).total_cmp(&spans(a)));
        let values = values.into_iter().take(self.values);
        series
            .extend(values.filter_map(|(value, numbers)| Some(self.dense(labels(KIND, kind, name, value?), numbers))));
    }

    fn dense(&self, labels: Vec<Label>, numbers: Vec<(usize, f64)>) -> Series {
        let mut values = vec![0.0; self.intervals.len()];
        for (interval, number) in numbers {
            if let Some(value) = values.get_mut(interval) {
                *value += number;
            }
        }
        Series::new(labels, values)
    }
}

fn labels(kind: &str, of: &str, name: &Arc<str>, value: LabelValue) -> Vec<Label> {
    vec![(kind.into(), LabelValue::Text(of.into())), (name.clone(), value)]
}
