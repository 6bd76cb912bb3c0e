//! Rollups of errors.

use super::*;
use common_plan::query::derived::{DerivedField, ErrorColumn, Outcome, exception_type_column, failed_filter};

fn error_plan(filter: SpanFilter, step: u64) -> QueryPlan {
    let columns = [
        Column::service(),
        Column::Field(SpanField::Name),
        exception_type_column(),
        ErrorColumn::Pattern.column(),
    ];
    let mut by = Vec::from(columns.map(|column| key(column, None, 0.0)));
    by.push(time_key(step, 0));
    let mut functions = vec![function(FunctionKind::Count, None)];
    for column in [Column::Field(SpanField::Start), ErrorColumn::Hash.column()] {
        functions.extend([FunctionKind::Min, FunctionKind::Max].map(|kind| AggregateFunction {
            columns: vec![column.clone()],
            ..function(kind, None)
        }));
    }
    aggregation(filter.and(failed_filter()), by, functions)
}

fn spans_with_messages() -> Vec<Span> {
    let with_messages = |number: u64| {
        let messages = [
            format!("order {number} timed out"),
            format!("HTTP 50{}", number % 2),
            String::new(),
        ];
        let spans = trace(number).into_iter().zip(messages);
        spans.map(|(span, message)| Span {
            status_message: message.into(),
            ..span
        })
    };
    (0..3_000).flat_map(with_messages).collect()
}

#[tokio::test]
async fn errors_from_rollups_equal_a_scan() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path(), &FLAGS);
    let spans = spans_with_messages();
    write_spans(&engine, &spans).await;
    engine.force_flush().await.unwrap();
    let extent = Extent::all(SLOTS);
    build_rollups(&engine, &extent).await;

    let failed = spans.iter().filter(|span| span.status_code == StatusCode::ERROR);
    let all = error_plan(SpanFilter::All, 2 * MINUTE);
    assert_eq!(compare(&engine, &all, &extent).await, failed.count() as u64);
    let of_service = QueryPlan {
        range: TimeRange::new(UnixNanos(first_start() + MINUTE / 3), noon()),
        ..error_plan(SpanFilter::text_equals(Column::service(), "web"), 5 * MINUTE / 2)
    };
    assert!(compare(&engine, &of_service, &extent).await > 0);
    let slow = error_plan(durations(1, i128::MAX), 2 * MINUTE);
    assert_eq!(compare(&engine, &slow, &extent).await, 0);
}

#[tokio::test]
async fn outcomes_from_rollups_equal_a_scan() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path(), &FLAGS);
    let mut spans = spans_with_messages();
    let codes = [
        Attribute::new("http.status_code", "503"),
        Attribute::new("http.response.status_code", 200i64),
        Attribute::new("http.response.status_code", 401i64),
        Attribute::new("rpc.grpc.status_code", 14i64),
        Attribute::new("retried", true),
    ];
    for (span, code) in spans.iter_mut().zip(codes.iter().cycle()) {
        span.attributes.push(code.clone());
    }
    write_spans(&engine, &spans).await;
    engine.force_flush().await.unwrap();
    let extent = Extent::all(SLOTS);
    build_rollups(&engine, &extent).await;

    let count = |outcome: Outcome| spans.iter().filter(|span| Outcome::of(*span) == outcome).count() as u64;
    for outcome in Outcome::ALL {
        let by = vec![key(DerivedField::Outcome.column(), None, 0.0)];
        let plan = aggregation(outcome.filter(), by, vec![function(FunctionKind::Count, None)]);
        assert!(count(outcome) > 0);
        assert_eq!(compare(&engine, &plan, &extent).await, spans.len() as u64);
    }
    let errors = error_plan(SpanFilter::All, 2 * MINUTE);
    assert_eq!(compare(&engine, &errors, &extent).await, count(Outcome::Failed));
}

#[tokio::test]
async fn a_rollup_that_queries_have_used_is_dropped_when_a_span_is_superseded() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path(), &FLAGS);
    let spans = spans_with_messages();
    write_spans(&engine, &spans).await;
    engine.force_flush().await.unwrap();
    let extent = Extent::all(SLOTS);
    build_rollups(&engine, &extent).await;
    let plans = [count_plan(), error_plan(SpanFilter::All, 2 * MINUTE)];
    for plan in &plans {
        assert!(compare(&engine, plan, &extent).await > 0);
    }

    // A record with a status is final.
    let mut longer = spans
        .into_iter()
        .find(|span| span.status_code == StatusCode::UNSET)
        .unwrap();
    longer.status_code = StatusCode::ERROR;
    longer.end.0 += 1_000_000_000;
    longer.attributes.push(Attribute::new("retried", true));
    write_spans(&engine, &[longer]).await;
    for plan in &plans {
        assert_eq!(compare(&engine, plan, &extent).await, 0);
    }
}
