//! Tests of the analyses on simulated traffic, with queries evaluated by the in-memory reference store.

mod call_graph;
mod downsampled;
mod events;
mod fan_out;
mod incidents;
mod instrumented;
mod rounds;
mod sampled;
mod silence;

use super::operation_scan::scan_operations;
use super::operation_sketches::read_operation_sketches;
use super::reader::longer_than;
use super::testing::simulation::{
    CallTreeNode, END, MINUTE, OperationRole, SimulatedSystem, SimulationRng, SpanFault, SpanPlacement, last_hour,
    timestamp_at,
};
use super::time_series::OperationSeries;
use super::time_steps::TimeSteps;
use super::{
    AnalysisReader, AnomalySymptom, DetectionDepth, ErrorSummaryQuery, detect_anomalies, new_versions,
    summarize_errors, trace_differences,
};
use common_memory_store::evaluate_plan;
use common_model::ids::TenantId;
use common_model::span::Span;
use common_model::time::TimeRange;
use common_plan::contract::{PlanOptions, QueryContext, QueryError};
use common_plan::query::{QueryPlan, QueryShape, SpanFilter};
use std::time::Duration;

pub(crate) fn with_reader<T>(spans: &[Span], find: impl FnOnce(&AnalysisReader<'_>) -> Result<T, QueryError>) -> T {
    let context = QueryContext::new(Duration::from_secs(3600), 1 << 30).with_options(PlanOptions {
        sampling: Some(Default::default()),
        ..PlanOptions::default()
    });
    let reader = AnalysisReader {
        executor: &|plan: QueryPlan| evaluate_plan(&plan, spans, &context),
        context: &context,
        tenant: TenantId::default(),
        filter: SpanFilter::All,
    };
    find(&reader).unwrap()
}

/// Simulates traffic in which the spans of `role` get a fault from `from` until `to` minutes before the end.
fn simulate_fault(
    world: &SimulatedSystem,
    role: OperationRole,
    (from, to): (f64, f64),
    fault: impl Fn(SpanPlacement, &mut SimulationRng) -> SpanFault,
) -> Vec<Span> {
    let time = END - from * MINUTE..END - to * MINUTE;
    world.simulate(&|node: &CallTreeNode, placement, random| {
        if node.role == role && time.contains(&placement.time) {
            fault(placement, random)
        } else {
            SpanFault::default()
        }
    })
}

fn delay(extra_millis: f64) -> SpanFault {
    SpanFault {
        extra_millis,
        ..SpanFault::default()
    }
}

fn minutes_before_end(time: common_model::time::UnixNanos) -> f64 {
    (timestamp_at(END).0 - time.0) as f64 / 1e6 / MINUTE
}

#[test]
fn three_minute_incident_is_reported_with_values_and_impacted_callers() {
    let world = SimulatedSystem::new(1);
    let spans = simulate_fault(&world, OperationRole::Pool, (3.0, 0.0), |_, _| delay(700.0));
    let found = with_reader(&spans, |reader| {
        detect_anomalies(reader, last_hour(), DetectionDepth::Quick)
    });
    let confirmed: Vec<_> = found.findings.iter().filter(|found| found.is_confirmed).collect();
    let [found] = confirmed.as_slice() else {
        panic!("{found:?}")
    };
    assert_eq!(found.operation, *world.operations(OperationRole::Pool)[0]);
    assert!(
        (700e6..702e6).contains(&found.current) && found.baseline < 1e6,
        "{found:?}"
    );
    assert!((2.0..4.0).contains(&minutes_before_end(found.since)), "{found:?}");
    assert!(
        found
            .impacted_callers
            .contains(world.operations(OperationRole::Backend)[0]),
        "{found:?}"
    );
}

#[test]
fn ended_anomaly_has_an_end_and_is_not_reported_for_a_later_range() {
    let spans = simulate_fault(
        &SimulatedSystem::new(2),
        OperationRole::Partner,
        (40.0, 20.0),
        |_, _| delay(900.0),
    );
    let found = with_reader(&spans, |reader| {
        detect_anomalies(reader, last_hour(), DetectionDepth::Quick)
    });
    let until = found.findings[0].until.map(minutes_before_end);
    assert!(until.is_some_and(|until| (19.0..21.0).contains(&until)), "{found:?}");
    let later = TimeRange::new(timestamp_at(END - 15.0 * MINUTE), timestamp_at(END));
    let found = with_reader(&spans, |reader| detect_anomalies(reader, later, DetectionDepth::Quick));
    assert_eq!(found.findings, []);
}

#[test]
fn slow_customer_hidden_in_the_latency_tail_is_identified() {
    let mut world = SimulatedSystem::new(3);
    world.requests_per_minute = 30.0;
    // One request in six has always been slow, regardless of the customer.
    let spans = simulate_fault(&world, OperationRole::Backend, (90.0, 0.0), |placement, random| {
        let is_slow = random.chance(0.16) || placement.customer == 4 && placement.time > END - 25.0 * MINUTE;
        delay(if is_slow { random.between(300.0, 900.0) } else { 0.0 })
    });
    let [quick, full] = [DetectionDepth::Quick, DetectionDepth::Full]
        .map(|depth| with_reader(&spans, |reader| detect_anomalies(reader, last_hour(), depth)).findings);
    assert_eq!(quick, []);
    let subgroup = full.first().and_then(|found| found.subgroup.as_ref());
    assert_eq!(
        subgroup.map(|pair| pair.value.to_text()).as_deref(),
        Some(&*world.customers.1[4]),
        "{full:?}"
    );
    assert_eq!(full[0].operation, *world.operations(OperationRole::Backend)[0]);
}

#[test]
fn a_new_version_is_not_blamed_for_the_region_that_was_always_slow() {
    let spans = simulate_fault(
        &SimulatedSystem::new(8),
        OperationRole::Backend,
        (90.0, 0.0),
        |placement, _| SpanFault {
            is_new_version: placement.region == 1 && placement.time > END - 25.0 * MINUTE,
            ..delay(if placement.region == 1 { 600.0 } else { 0.0 })
        },
    );
    let found = with_reader(&spans, |reader| {
        detect_anomalies(reader, last_hour(), DetectionDepth::Full)
    });
    assert_eq!(found.findings, []);
}

#[test]
fn single_extreme_outlier_is_reported_only_with_a_confirmed_anomaly() {
    let world = SimulatedSystem::new(9);
    let pool = world.operations(OperationRole::Pool)[0];
    let find = |queue_wait: f64| {
        let fault = SpanFault {
            queue_wait,
            ..SpanFault::default()
        };
        let mut spans = simulate_fault(&world, OperationRole::Consume, (3.0, 0.0), |_, _| fault);
        let last = spans.iter_mut().rfind(|span| pool.matches(span)).unwrap();
        last.end = last.start.saturating_add(Duration::from_secs(60));
        let found = with_reader(&spans, |reader| {
            detect_anomalies(reader, last_hour(), DetectionDepth::Full)
        })
        .findings;
        found.into_iter().find(|found| found.operation == *pool)
    };
    assert_eq!(find(0.0), None);
    assert_eq!(
        find(5_000.0).map(|found| (found.is_confirmed, found.current)),
        Some((false, 60e9))
    );
}

#[test]
fn sketches_give_the_same_series_as_a_scan() {
    let spans = SimulatedSystem::new(8).simulate(&|_, _, _| SpanFault::default());
    let steps = TimeSteps::recent(last_hour());
    let scanned = with_reader(&spans, |reader| scan_operations(reader, steps, &SpanFilter::All));
    let sketched = with_reader(&spans, |reader| read_operation_sketches(reader, steps)).unwrap();
    let summary = |series: &OperationSeries| {
        let above = Vec::from_iter(series.threshold_powers().map(|power| series.proportions_above(power)));
        let median = series.estimate_quantile(|_| true, 0.5).round();
        (
            series.operation.clone(),
            above,
            series.proportions(|cell| cell.failed),
            median,
        )
    };
    assert!(scanned.len() > 10);
    assert_eq!(
        Vec::from_iter(sketched.iter().map(summary)),
        Vec::from_iter(scanned.iter().map(summary))
    );
}

#[test]
fn retries_are_folded_into_the_failing_call_finding() {
    let world = SimulatedSystem::new(4);
    let spans = simulate_fault(&world, OperationRole::Partner, (20.0, 0.0), |_, random| SpanFault {
        retries: if random.chance(0.5) { 2 } else { 0 },
        ..SpanFault::default()
    });
    let found = with_reader(&spans, |reader| {
        detect_anomalies(reader, last_hour(), DetectionDepth::Full)
    })
    .findings;
    let repeats = found[0]
        .repeated_calls
        .as_ref()
        .map(|repeats| (repeats.current, repeats.baseline));
    assert_eq!(
        (found[0].symptom, repeats),
        (AnomalySymptom::Failing, Some((3.0, 1.0))),
        "{found:?}"
    );
    assert!(found[0].peer.is_some() && found[0].message.is_some(), "{found:?}");
}

#[test]
fn skipped_operations_and_unavailable_waits_are_reported() {
    let mut spans = SimulatedSystem::new(5).simulate(&|_, _, _| SpanFault::default());
    spans.retain(|span| span.start > timestamp_at(END - 3.0 * MINUTE));
    let context = QueryContext::new(Duration::from_secs(3600), 1 << 30);
    let execute_without_graph = |plan: QueryPlan| match plan.shape {
        QueryShape::ServiceGraph(_) => Err(QueryError::OverBucketLimit("too many requests".into())),
        _ => evaluate_plan(&plan, &spans, &context),
    };
    let reader = AnalysisReader {
        executor: &execute_without_graph,
        context: &context,
        tenant: TenantId::default(),
        filter: SpanFilter::All,
    };
    let found = detect_anomalies(&reader, last_hour(), DetectionDepth::Full).unwrap();
    assert!(
        found.evaluated_operations == 0 && found.skipped_operations >= 11 && found.waits_unavailable,
        "{found:?}"
    );
}

#[test]
fn new_version_is_detected_and_correlates_with_slow_root_spans() {
    let world = SimulatedSystem::new(6);
    let spans = simulate_fault(&world, OperationRole::Backend, (20.0, 0.0), |_, random| {
        if random.chance(0.3) {
            SpanFault {
                is_new_version: true,
                ..delay(2000.0)
            }
        } else {
            SpanFault::default()
        }
    });
    let backend = &*world.operations(OperationRole::Backend)[0].service;
    let new = with_reader(&spans, |reader| new_versions(reader, last_hour()));
    let new = new.iter().find(|new| new.version == *world.versions[2]).unwrap();
    assert!(
        new.service == backend && (17.0..20.0).contains(&minutes_before_end(new.first_seen)),
        "{new:?}"
    );
    let slow = SpanFilter::without_parent().and(longer_than(2_000_000_000));
    let found = with_reader(&spans, |reader| trace_differences(reader, last_hour(), &slow));
    let first = &found.values[0];
    assert_eq!(
        (&*first.service, &*first.value.value.to_text()),
        (backend, &*world.versions[2])
    );
}

#[test]
fn errors_without_a_status_message_have_their_exception_or_status_code() {
    use common_model::ids::SpanId;
    use common_model::span::{SpanEvent, StatusCode};
    use common_model::value::Attribute;
    let failed = |number: u8| Span {
        span_id: SpanId([number; 8]),
        start: timestamp_at(END - MINUTE),
        end: timestamp_at(END - MINUTE),
        status_code: StatusCode::ERROR,
        attributes: vec![Attribute::new("http.status_code", 500i64)],
        ..Span::default()
    };
    let mut spans = vec![failed(1), failed(2), failed(3), failed(4)];
    spans[3].attributes = vec![Attribute::new("http.status_code", 404i64)];
    spans[2].events.push(SpanEvent {
        attributes: vec![
            Attribute::new("exception.type", "KeyError"),
            Attribute::new("exception.message", "'GBP'"),
        ],
        ..SpanEvent::default()
    });
    let query = ErrorSummaryQuery {
        range: last_hour(),
        step: 120_000_000_000,
    };
    let found = with_reader(&spans, |reader| summarize_errors(reader, &query));
    let groups: Vec<_> = found
        .groups
        .iter()
        .map(|group| (group.exception.as_str(), group.message.as_str(), group.spans))
        .collect();
    assert_eq!(
        groups,
        [("KeyError", "'GBP'", 1), ("", "HTTP 500", 2), ("", "HTTP 404", 1)]
    );
    assert_eq!(found.groups[0].example.unwrap().span, spans[2].span_id);
}

#[test]
fn errors_differing_only_in_numbers_form_one_new_group_with_an_example() {
    let world = SimulatedSystem::new(7);
    let mut spans = simulate_fault(&world, OperationRole::Partner, (10.0, 0.0), |_, _| SpanFault {
        retries: 1,
        ..SpanFault::default()
    });
    let partner = world.operations(OperationRole::Partner)[0];
    let is_injected = |span: &&mut Span| partner.matches(span) && span.start > timestamp_at(END - 10.0 * MINUTE);
    for span in spans.iter_mut().filter(is_injected) {
        span.status_message = span.status_message.replace("gave up", "refused").into();
    }
    let query = ErrorSummaryQuery {
        range: last_hour(),
        step: 120_000_000_000,
    };
    let found = with_reader(&spans, |reader| summarize_errors(reader, &query));
    let (first, others) = found.groups.split_first().unwrap();
    assert!(
        first.operation == *partner && first.is_new && first.message_varies,
        "{first:?}"
    );
    assert_eq!(first.steps.iter().sum::<u64>(), first.spans);
    let example = spans.iter().find(|span| span.span_id == first.example.unwrap().span);
    assert_eq!(*example.unwrap().status_message, first.message);
    assert!(
        !others.is_empty() && others.iter().all(|group| !group.is_new),
        "{others:?}"
    );
    assert!(
        found.succeeded.fraction() > 0.5 && found.succeeded.fraction() < 1.0,
        "{:?}",
        found.succeeded
    );
}

#[test]
fn errors_with_ids_are_grouped_more_coarsely_if_memory_is_short() {
    let word = |number: u64| {
        number
            .to_string()
            .bytes()
            .map(|digit| char::from(digit - b'0' + b'n'))
            .collect::<String>()
    };
    for (has_id_in_name, has_id_in_message) in [(true, false), (false, true), (true, true)] {
        let span = |number: u64| Span {
            trace_id: common_model::ids::TraceId(u128::from(number).to_be_bytes()),
            span_id: common_model::ids::SpanId([1; 8]),
            name: format!("GET /{}", number * u64::from(has_id_in_name)).into(),
            start: timestamp_at(END - MINUTE),
            status_code: common_model::span::StatusCode::ERROR,
            status_message: format!("no user {}", word(number * u64::from(has_id_in_message))).into(),
            ..Span::default()
        };
        let spans: Vec<Span> = (1..=2_000).map(span).collect();
        let reader = AnalysisReader {
            executor: &|plan: QueryPlan| evaluate_plan(&plan, &spans, &QueryContext::unlimited()),
            context: &QueryContext::new(Duration::from_secs(3600), 100 << 10),
            tenant: TenantId::default(),
            filter: SpanFilter::All,
        };
        let query = ErrorSummaryQuery {
            range: last_hour(),
            step: 120_000_000_000,
        };
        let found = summarize_errors(&reader, &query).unwrap();
        assert_eq!((found.total_groups, found.spans), (1, 2_000));
        let group = &found.groups[0];
        assert_eq!(group.operation.name.is_none(), has_id_in_name);
        assert_eq!(group.message_varies, has_id_in_message);
        assert!(group.example.is_some() && group.message.starts_with("no user"));
    }
}
