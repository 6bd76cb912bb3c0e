//! What a selector of PromQL asks of the stored spans, as a plan.

use super::label::{self, Attributes, Origin, own_labels};
use super::metric::{BUCKET, CALL_BUCKETS, Family, Metric, NAME, Number, Unit};
use super::narrow::narrowed;
use crate::query::windows::Windows;
use common::contract::QueryError;
use common::ids::TenantId;
use common::query::graph::{CallFunction, CallKey, GraphQuery, Side};
use common::query::{
    AggregateQuery, Column, Filter, Function, FunctionKind, GroupKey, Plan, Predicate, Shape, SpanField,
};
use promql_parser::label::Matcher;
use std::collections::BTreeSet;

/// Numbers of a metric over windows of time.
#[derive(Clone, PartialEq, Debug)]
pub(super) struct Selection {
    pub(super) metric: &'static Metric,
    /// Lists of conditions, of which one has to hold as a whole for a series
    pub(super) matchers: Vec<Vec<Matcher>>,
    pub(super) keep: Keep,
    pub(super) windows: Windows,
    pub(super) scale: Scale,
    /// Whether a window without spans has no value even where other windows of the series have one. At a single point in time it never
    /// has: so `absent()` says the same in a chart as in an alert.
    pub(super) has_gaps: bool,
}

/// Which labels the series have.
#[derive(Clone, PartialEq, Debug)]
pub(super) enum Keep {
    /// All that the metric has by itself, those that matchers name, and these
    Own(BTreeSet<String>),
    These(BTreeSet<String>),
    /// Own ones and those that matchers name, without these
    AllBut(BTreeSet<String>),
}

impl Keep {
    pub(super) fn own() -> Self {
        Self::Own(BTreeSet::new())
    }

    /// The same labels, and all that tell series apart.
    pub(super) fn with_own(&self) -> Self {
        match self {
            Self::Own(labels) | Self::These(labels) => Self::Own(labels.clone()),
            Self::AllBut(_) => Self::own(),
        }
    }

    /// With more labels.
    pub(super) fn and(mut self, more: &[String]) -> Self {
        match &mut self {
            Self::Own(labels) | Self::These(labels) => labels.extend(more.iter().cloned()),
            Self::AllBut(labels) => labels.retain(|label| !more.contains(label)),
        }
        self
    }

    /// Without labels that were to be kept beyond own ones.
    pub(super) fn but(mut self, fewer: &[String]) -> Self {
        match &mut self {
            Self::Own(labels) | Self::These(labels) => labels.retain(|label| !fewer.contains(label)),
            Self::AllBut(labels) => labels.extend(fewer.iter().cloned()),
        }
        self
    }
}

/// What becomes of the number of a window.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(super) enum Scale {
    /// Nothing, as for a selector without a range
    Latest,
    Whole,
    PerSecond,
    /// The value of a histogram that this share of the values does not exceed
    Quantile(f64),
}

/// A selection with its plan.
#[derive(Clone, PartialEq, Debug)]
pub(super) struct Prepared {
    pub(super) selection: Selection,
    pub(super) plan: Plan,
    /// Labels and where their values are among those of a key
    pub(super) labels: Vec<(String, Origin, usize)>,
    /// How many values at the end of a key say which part of a window it is of
    pub(super) part_keys: usize,
    /// Which of the plan's functions are wanted, by their places
    pub(super) functions: Vec<usize>,
}

impl Selection {
    /// The labels that are needed to tell series apart and to match them.
    fn needed(&self, attributes: &Attributes) -> BTreeSet<String> {
        let mut needed = match &self.keep {
            Keep::Own(kept) | Keep::These(kept) => kept.clone(),
            Keep::AllBut(_) => BTreeSet::new(),
        };
        // Of resources, it takes all labels to know whether there is a series.
        let is_of_resources = self.metric.of == Family::Resources;
        if is_of_resources || !matches!(self.keep, Keep::These(_)) {
            needed.extend(own_labels(self.metric.of).iter().map(|label| (*label).to_owned()));
        }
        if is_of_resources {
            needed.extend(attributes.labels(self.metric.of));
        }
        needed.extend(self.matchers.iter().flatten().map(|matcher| matcher.name.clone()));
        needed.retain(|label| label != NAME && label != BUCKET);
        needed
    }

    /// Whether attributes have to be known to make a plan of it.
    pub(super) fn needs_attributes(&self) -> bool {
        let mut needed = self.needed(&Attributes::default()).into_iter();
        self.metric.of == Family::Resources || needed.any(|label| label::is_attribute(self.metric.of, &label))
    }

    /// # Errors
    /// Where windows have too many parts.
    pub(super) fn prepare(self, tenant: TenantId, attributes: &Attributes) -> Result<Prepared, QueryError> {
        let (mut labels, mut by) = (Vec::new(), Vec::new());
        for name in self.needed(attributes) {
            let Some(origin) = label::origin(self.metric.of, &name, attributes) else {
                continue;
            };
            let first = by.len();
            if let Origin::Columns { of, columns, .. } = &origin {
                by.extend(columns.iter().map(|column| CallKey {
                    of: *of,
                    key: GroupKey {
                        column: column.clone(),
                        bucket: None,
                    },
                }));
            }
            labels.push((name, origin, first));
        }
        let time = self.windows.keys()?;
        let part_keys = time.len();
        by.extend(time.into_iter().map(|key| CallKey { of: Side::Call, key }));
        let (shape, functions) = self.shape(by);
        let plan = Plan {
            tenant,
            range: self.windows.range(),
            filter: self.filter(&labels).and(self.spans()),
            shape,
        };
        Ok(Prepared {
            functions,
            selection: self,
            plan,
            labels,
            part_keys,
        })
    }

    /// The spans that the metric is of.
    fn spans(&self) -> Filter {
        match self.metric.of {
            Family::GenAi(spans) => spans.filter(),
            _ => Filter::All,
        }
    }

    /// The column whose numbers are added up, or put into buckets.
    fn measured(&self) -> Column {
        match self.metric.of {
            Family::GenAi(spans) => spans.measured(),
            _ => Column::Field(SpanField::Duration),
        }
    }

    /// What surely holds for the spans: then fewer are read.
    fn filter(&self, labels: &[(String, Origin, usize)]) -> Filter {
        let [matchers] = self.matchers.as_slice() else {
            return Filter::All;
        };
        if self.metric.of == Family::Calls {
            return Filter::All;
        }
        let conditions = matchers.iter().filter_map(|matcher| {
            match labels.iter().find(|(name, ..)| *name == matcher.name) {
                Some((_, origin, _)) => Some(narrowed(matcher, origin)),
                None if [NAME, BUCKET].contains(&matcher.name.as_str()) => None,
                // No span has it.
                None => (!matcher.is_match("")).then_some(Filter::None),
            }
        });
        conditions.fold(Filter::All, Filter::and)
    }

    /// The shape of the plan, and the places of the functions that are wanted.
    fn shape(&self, by: Vec<CallKey>) -> (Shape, Vec<usize>) {
        if self.metric.of == Family::Calls {
            let wanted = self.call_functions();
            let all = all_of_edges();
            let places = wanted
                .iter()
                .map(|function| all.iter().position(|known| known == function));
            // One window costs little more with all numbers, and those who want others ask the same.
            return match places
                .collect::<Option<Vec<usize>>>()
                .filter(|_| self.windows.count == 1)
            {
                Some(places) => (Shape::ServiceGraph(GraphQuery { by, functions: all }), places),
                None => {
                    let places = (0..wanted.len()).collect();
                    (Shape::ServiceGraph(GraphQuery { by, functions: wanted }), places)
                }
            };
        }
        let by = by.into_iter().map(|by| by.key).collect();
        let functions = self.span_functions();
        let places = (0..functions.len()).collect();
        (Shape::Aggregate(AggregateQuery { by, functions }), places)
    }

    fn call_functions(&self) -> Vec<CallFunction> {
        match (self.metric.number, self.scale) {
            (Number::Buckets(unit), Scale::Quantile(_)) => vec![CallFunction::Times(unit.side)],
            (Number::Buckets(unit), _) => {
                let within = |(_, nanos): &(&str, u64)| CallFunction::Within {
                    side: unit.side,
                    nanos: *nanos,
                };
                let buckets = unit.buckets.iter().map(within);
                buckets.chain([CallFunction::Calls]).collect()
            }
            (Number::Sum(unit), _) => vec![CallFunction::Time(unit.side)],
            (Number::Failures, _) => vec![CallFunction::Failed],
            (Number::Count | Number::One | Number::Total { .. }, _) => vec![CallFunction::Calls],
        }
    }

    /// What is computed of spans. The last function counts them, but where quantiles are wanted.
    fn span_functions(&self) -> Vec<Function> {
        let measured = self.measured();
        let function = |kind, columns| Function {
            kind,
            columns,
            condition: None,
        };
        let count = || function(FunctionKind::Count, Vec::new());
        match (self.metric.number, self.scale) {
            (Number::Buckets(_), Scale::Quantile(share)) => {
                vec![function(FunctionKind::Quantile { at: vec![share] }, vec![measured])]
            }
            (Number::Buckets(unit), _) => {
                let within = |(_, nanos): &(&str, u64)| Function {
                    condition: Some(at_most(measured.clone(), *nanos)),
                    ..count()
                };
                let buckets = unit.buckets.iter().map(within);
                buckets.chain([count()]).collect()
            }
            (Number::Sum(_) | Number::Total { .. }, _) => vec![function(FunctionKind::Sum, vec![measured]), count()],
            (Number::Count | Number::Failures | Number::One, _) => vec![count()],
        }
    }

    /// The unit of a histogram's numbers.
    pub(super) fn unit(&self) -> Option<Unit> {
        match self.metric.number {
            Number::Sum(unit) | Number::Buckets(unit) => Some(unit),
            _ => None,
        }
    }
}

/// The spans whose time is so many nanoseconds at most. Computed times need not be whole numbers.
fn at_most(time: Column, nanos: u64) -> Filter {
    let within = match time {
        Column::Computed(_) => Predicate::Number {
            min: 0.0,
            max: nanos as f64,
        },
        _ => Predicate::Int {
            min: 0,
            max: nanos.into(),
        },
    };
    Filter::Test(time, within)
}

/// What Grafana's service graph asks of each edge, in several queries at a time.
fn all_of_edges() -> Vec<CallFunction> {
    let side = Side::Server;
    let within = |(_, nanos): &(&str, u64)| CallFunction::Within { side, nanos: *nanos };
    let numbers = [CallFunction::Calls, CallFunction::Failed, CallFunction::Time(side)];
    numbers.into_iter().chain(CALL_BUCKETS.iter().map(within)).collect()
}
