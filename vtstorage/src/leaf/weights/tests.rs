use crate::leaf::aggregate::tests::groups;
use crate::leaf::testing::NOON;
use crate::leaf::tests::{Spread, answer, plan, view};
use common::contract::{QueryContext, QueryError};
use common::ids::{SpanId, TraceId};
use common::query::states::State;
use common::query::{
    AggregateQuery, Column, Filter, Function, FunctionKind, GroupKey, Order, Projection, RowOrder, RowsQuery, Shape,
    SpanField,
};
use common::span::weight::is_in_sample;
use common::span::{Span, StatusCode};
use common::time::{TimeRange, UnixNanos};
use common::value::Attribute;
use std::collections::BTreeMap;
use xxhash_rust::xxh3::xxh3_64_with_seed;

const IN_HEAD: Spread = Spread {
    heads: 1,
    blocks: 0,
    runs: true,
    max_columns: 1_024,
};

fn span(trace: u128, number: u64, name: &str) -> Span {
    Span {
        trace_id: TraceId(trace.to_be_bytes()),
        span_id: SpanId(number.to_be_bytes()),
        name: name.into(),
        start: UnixNanos(NOON + number),
        ..Span::default()
    }
}

fn count_by(fields: &[SpanField]) -> Shape {
    let key = |field: &SpanField| GroupKey {
        column: Column::Field(*field),
        bucket: None,
    };
    let count = Function {
        kind: FunctionKind::Count,
        columns: Vec::new(),
        condition: None,
    };
    Shape::Aggregate(AggregateQuery {
        by: fields.iter().map(key).collect(),
        functions: vec![count],
    })
}

/// The counts by the texts of their keys, and the greatest weight.
fn counts(spans: &[Span], spread: Spread, by: &[SpanField]) -> (BTreeMap<Vec<String>, u64>, u32) {
    let (plan, context) = (
        plan(count_by(by), Filter::All, TimeRange::ALL),
        QueryContext::unlimited(),
    );
    let groups = groups(answer(&plan, &view(spans, spread), context.clone()).unwrap());
    let count = |group| {
        let [State::Count(count)] = groups.states_of(group)[..] else {
            panic!("no count")
        };
        (
            groups.key(group).map(|value| value.text().into_owned()).collect(),
            count.get(),
        )
    };
    ((0..groups.len()).map(count).collect(), context.weight().get())
}

/// One that stands for 20, whose weight comes behind more attributes than have columns; and a later one that does not.
fn two_spans() -> [Span; 2] {
    let mut kept = span(1, 1, "kept");
    kept.attributes = (0..1_100).map(|key| Attribute::new(key.to_string(), 1i64)).collect();
    kept.set_weight(20);
    [kept, span(2, 2, "whole")]
}

#[test]
fn a_weight_counts_where_columns_have_run_out_but_not_within_its_trace() {
    let in_block = Spread {
        heads: 0,
        blocks: 1,
        max_columns: 2,
        ..IN_HEAD
    };
    for spread in [IN_HEAD, in_block] {
        assert_eq!(counts(&two_spans(), spread, &[]), ([(Vec::new(), 21)].into(), 20));
        let (by_trace, weight) = counts(&two_spans(), spread, &[SpanField::TraceId]);
        assert_eq!((Vec::from_iter(by_trace.into_values()), weight), (vec![1, 1], 1));
    }
}

#[test]
fn who_knows_no_weights_gets_traces_and_no_numbers_of_them() {
    let view = view(&two_spans(), IN_HEAD);
    let ask = |shape: &Shape, range| {
        let context = QueryContext::unlimited();
        context.forbid_weights();
        answer(&plan(shape.clone(), Filter::All, range), &view, context)
    };
    let rows = Shape::Rows(RowsQuery {
        projection: Projection::Spans,
        order: RowOrder::Any,
        limit: None,
    });
    let order = Order::Newest;
    let all_traces = Shape::Ranking {
        limit: usize::MAX,
        order,
    };
    for shape in [rows, all_traces, count_by(&[]), Shape::Calls, Shape::Columns] {
        let refused = ask(&shape, TimeRange::ALL);
        assert!(
            matches!(&refused, Err(QueryError::Invalid(why)) if why.contains("upgrade vtselect")),
            "{shape:?}"
        );
        let later = TimeRange::new(UnixNanos(NOON + 2), TimeRange::ALL.end);
        assert!(ask(&shape, later).is_ok(), "{shape:?}");
    }
    assert!(ask(&Shape::Search { limit: 20, order }, TimeRange::ALL).is_ok());
}

const DAYS: u64 = 1_000;
const TRACES: u64 = 3_000;
const ONE_IN: u32 = 20;
const SERVICES: [&str; 3] = ["front", "cart", "db"];

/// A day, of which failed traces and a sample of the others are kept. Lists are by service.
#[derive(Default)]
struct Day {
    kept: Vec<Span>,
    spans: [u64; 3],
    failed: [u64; 3],
    /// Of the estimate, as those can tell who see only what is kept
    variance: [f64; 3],
}

impl Day {
    fn new(day: u64) -> Self {
        let mut this = Self::default();
        for number in 1..=TRACES {
            let chance = |what: u64, of: u64| xxh3_64_with_seed(&number.to_le_bytes(), day << 8 | what) % of;
            // Ids are counted up, random, or those that an SDK has sampled by their last bits.
            let random = u128::from(chance(0, u64::MAX));
            let trace = [u128::from(day << 32 | number), random << 64 | random, random << 56][day as usize % 3];
            let spans = [1, u64::from(chance(1, 10) < 6), chance(2, 3)];
            this.add(trace, spans, chance(3, 200) == 0);
        }
        this
    }

    fn add(&mut self, trace: u128, spans: [u64; 3], has_failed: bool) {
        let is_sampled = is_in_sample(&TraceId(trace.to_be_bytes()), ONE_IN);
        for (service, spans) in spans.into_iter().enumerate() {
            self.spans[service] += spans;
            let ids = (1..=spans).map(|number| 10 * service as u64 + number);
            let made = ids.map(|id| span(trace, id, SERVICES[service]));
            if has_failed {
                self.failed[service] += spans;
                let status_code = StatusCode::ERROR;
                self.kept.extend(made.map(|span| Span { status_code, ..span }));
            } else if is_sampled {
                self.variance[service] += f64::from(ONE_IN * (ONE_IN - 1)) * (spans * spans) as f64;
                self.kept.extend(made.map(|mut span| {
                    span.set_weight(ONE_IN);
                    span
                }));
            }
        }
    }
}

#[test]
fn over_a_thousand_days_counts_are_unbiased_and_errors_exact() {
    let (mut off, mut variance, mut within) = ([0.0; 3], [0.0; 3], [0u64; 3]);
    for day in (0..DAYS).map(Day::new) {
        let (found, _) = counts(&day.kept, IN_HEAD, &[SpanField::Name, SpanField::StatusCode]);
        for (service, name) in SERVICES.into_iter().enumerate() {
            let of_service = found.iter().filter(|(key, _)| key[0] == name);
            let failed = of_service.clone().filter(|(key, _)| key[1] == "2");
            assert_eq!(failed.map(|(_, spans)| spans).sum::<u64>(), day.failed[service]);
            let error = of_service.map(|(_, spans)| spans).sum::<u64>() as f64 - day.spans[service] as f64;
            off[service] += error;
            variance[service] += day.variance[service];
            within[service] += u64::from(error.abs() <= 1.96 * day.variance[service].sqrt());
        }
    }
    let deviations = [0, 1, 2].map(|service| off[service] / variance[service].sqrt());
    eprintln!("days within the 95 % interval: {within:?}; all days together, in standard deviations: {deviations:.2?}");
    assert!(deviations.iter().all(|off| off.abs() < 3.0), "{deviations:?}");
    assert!(within.iter().all(|days| (930..=970).contains(days)), "{within:?}");
}
