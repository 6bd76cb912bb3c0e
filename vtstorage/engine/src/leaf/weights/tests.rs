use crate::leaf::aggregate::tests::{comparable, groups};
use crate::leaf::testing::NOON;
use crate::leaf::tests::{SpanLayout, plan, run_plan, view};
use common_memory_store::sampling_fixture::many_sources;
use common_model::ids::{SpanId, TraceId};
use common_model::span::sampling::{SamplingRules, SamplingSettings};
use common_model::span::{InstrumentationScope, Resource, Span, SpanKind};
use common_model::time::{TimeRange, UnixNanos};
use common_model::value::{AttrValue, Attribute};
use common_plan::contract::{Estimate, PlanOptions, QueryContext};
use common_plan::query::graph::{CallFunction, CallSide, ServiceGraphQuery};
use common_plan::query::states::State;
use common_plan::query::traces::{SpanFunction, SpanGroupsQuery};
use common_plan::query::{
    AggregateFunction, AggregateQuery, Column, DifferencesQuery, FunctionKind, GroupKey, QueryShape, SpanField,
    SpanFilter,
};
use std::collections::BTreeMap;
use std::sync::Arc;

const IN_HEAD: SpanLayout = SpanLayout {
    heads: 1,
    blocks: 0,
    consecutive: true,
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

fn count_by(fields: &[SpanField]) -> QueryShape {
    let key = |field: &SpanField| GroupKey {
        column: Column::Field(*field),
        bucket: None,
    };
    let count = AggregateFunction {
        kind: FunctionKind::Count,
        columns: Vec::new(),
        condition: None,
    };
    QueryShape::Aggregate(AggregateQuery {
        by: fields.iter().map(key).collect(),
        functions: vec![count],
    })
}

/// Returns the counts by key strings, and whether they are flagged as estimates.
fn counts(spans: &[Span], spread: SpanLayout, by: &[SpanField]) -> (BTreeMap<Vec<String>, u64>, bool) {
    let plan = plan(count_by(by), SpanFilter::All, TimeRange::ALL);
    let context = QueryContext::unlimited();
    let groups = groups(run_plan(&plan, &view(spans, spread), context.clone()).unwrap());
    let count = |group| {
        let [State::Count(count)] = groups.group_states(group)[..] else {
            panic!("no count")
        };
        (
            groups.key(group).map(|value| value.text().into_owned()).collect(),
            count.get(),
        )
    };
    (
        (0..groups.len()).map(count).collect(),
        context.caveats().has_estimate(Estimate::Downsampled),
    )
}

/// Returns two spans. The first has weight 20, stored after more attributes than there are columns. The second starts
/// later, and its sender has put a fake weight into a map attribute.
fn two_spans() -> [Span; 2] {
    let mut sampled = span(1, 1, "kept");
    sampled.attributes = (0..1_100).map(|key| Attribute::new(key.to_string(), 1i64)).collect();
    sampled.set_weight(20);
    let mut unweighted = span(2, 2, "whole");
    let map = AttrValue::Map(vec![Attribute::new("stands_for", 9i64)]);
    unweighted.attributes.push(Attribute::new("vt", map));
    [sampled, unweighted]
}

#[test]
fn weights_apply_beyond_the_column_limit_but_not_within_a_trace() {
    let in_block = SpanLayout {
        heads: 0,
        blocks: 1,
        max_columns: 2,
        ..IN_HEAD
    };
    for spread in [IN_HEAD, in_block] {
        assert_eq!(counts(&two_spans(), spread, &[]), ([(Vec::new(), 21)].into(), true));
        let (by_trace, is_estimate) = counts(&two_spans(), spread, &[SpanField::TraceId]);
        assert_eq!(
            (Vec::from_iter(by_trace.into_values()), is_estimate),
            (vec![1, 1], false)
        );
    }
}

/// Returns server spans that record their sampling rates in every supported way. There are more distinct weights than
/// `MAX_DISTINCT_WEIGHTS`, and many are fractional.
fn sampled_spans() -> Vec<Span> {
    let sampled = |number: u64| {
        let mut span = span(
            number.into(),
            number,
            if number.is_multiple_of(3) { "get" } else { "put" },
        );
        span.kind = SpanKind::SERVER;
        span.end = UnixNanos(span.start.0 + number);
        let mut resource = vec![Attribute::new("service.name", "shop")];
        let mut set_sampler = |sampler: &str, param: AttrValue| {
            span.attributes = vec![
                Attribute::new("sampler.type", sampler),
                Attribute::new("sampler.param", param),
            ];
        };
        match number % 10 {
            0 => set_sampler("probabilistic", (3.0 / number as f64).into()),
            1 => set_sampler("probabilistic", "0.3".into()),
            2 => set_sampler("ratelimiting", 0.5.into()),
            3 => span.trace_state = format!("ot=th:{:02x};rv:{number:014x}", number + 100).into(),
            4 => span.trace_state = "ot=th:0".into(),
            5 => span.attributes.push(Attribute::new("SampleRate", number.cast_signed())),
            6 => span.attributes.push(Attribute::new("sampleRate", 2.5)),
            7 => span.attributes.push(Attribute::new("SampleRate", "invalid")),
            8 => {
                span.scope = Arc::new(InstrumentationScope {
                    attributes: vec![Attribute::new("SampleRate", 6i64)],
                    ..InstrumentationScope::default()
                });
            }
            _ if number < 100 => {
                span.trace_state = "ot=th:fe".into();
                // Only these ids are consistent with the threshold.
                if number < 50 {
                    span.trace_id.0[9] = 0xff;
                }
            }
            _ => {}
        }
        if number.is_multiple_of(4) {
            resource.push(Attribute::new("SampleRate", "7"));
        }
        span.resource = Arc::new(Resource {
            attributes: resource,
            ..Resource::default()
        });
        if number.is_multiple_of(7) {
            span.set_weight(3);
        }
        span
    };
    (1..=150).map(sampled).collect()
}

#[test]
fn sampling_weights_match_the_reference() {
    let shapes = [
        count_by(&[]),
        count_by(&[SpanField::Name]),
        count_by(&[SpanField::TraceId]),
        QueryShape::Differences(DifferencesQuery::new(SpanFilter::text_equals(
            Column::Field(SpanField::Name),
            "get",
        ))),
        QueryShape::ServiceGraph(ServiceGraphQuery {
            by: Vec::new(),
            functions: vec![CallFunction::Calls, CallFunction::Time(CallSide::Server)],
        }),
        QueryShape::SpanGroups(SpanGroupsQuery {
            stages: Vec::new(),
            by: Vec::new(),
            functions: vec![SpanFunction {
                kind: FunctionKind::Count,
                input: None,
            }],
            per_field: Vec::new(),
        }),
    ];
    let in_blocks = |blocks, max_columns| SpanLayout {
        heads: 0,
        blocks,
        max_columns,
        ..IN_HEAD
    };
    let downsampled = sampled_spans();
    // Without the weights of downsampling, counts could otherwise be taken from block headers.
    let only_sampled = downsampled.iter().filter(|span| span.weight() == 1).cloned().collect();
    for spans in [downsampled, only_sampled] {
        for layout in [IN_HEAD, in_blocks(1, 1_024), in_blocks(3, 1)] {
            let view = view(&spans, layout);
            // Later runs find the calls of the earlier ones in the cache.
            let default = Some(SamplingSettings::default());
            for settings in [default.clone(), None, Some(many_sources()), default] {
                let new_context = || {
                    QueryContext::unlimited().with_options(PlanOptions {
                        sampling: settings.clone().map(SamplingRules::new),
                        ..PlanOptions::default()
                    })
                };
                for shape in &shapes {
                    let plan = plan(shape.clone(), SpanFilter::All, TimeRange::ALL);
                    let contexts = [new_context(), new_context()];
                    let expected = common_memory_store::evaluate_plan(&plan, &spans, &contexts[0]).unwrap();
                    let found = run_plan(&plan, &view, contexts[1].clone()).unwrap();
                    assert_eq!(
                        comparable(groups(found)),
                        comparable(groups(expected)),
                        "{settings:?} {shape:?}"
                    );
                    let [expected, found] = contexts.map(|context| {
                        (
                            context.caveats().has_estimate(Estimate::Downsampled),
                            context.caveats().has_estimate(Estimate::Sampled),
                            context.caveats().sampling_signs().warning(),
                        )
                    });
                    assert_eq!(found, expected, "{settings:?} {shape:?}");
                }
            }
        }
    }
}
