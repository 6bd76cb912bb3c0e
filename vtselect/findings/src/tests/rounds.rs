//! Counts the sequential batches of plans during an incident. Each costs at least one round trip to a remote member.

use super::silence::{ago, change, shop, stop};
use super::with_reader;
use crate::testing::simulation::last_hour;
use crate::{DetectionDepth, PlanExecutor, detect_anomalies};
use common_model::span::{Span, StatusCode};
use common_plan::contract::QueryError;
use common_plan::query::{QueryPlan, QueryResult};
use std::cell::Cell;
use std::time::Duration;

struct BatchCounter<'a> {
    executor: &'a dyn PlanExecutor,
    batches: Cell<usize>,
}

impl PlanExecutor for BatchCounter<'_> {
    fn execute(&self, plan: QueryPlan) -> Result<QueryResult, QueryError> {
        self.batches.set(self.batches.get() + 1);
        self.executor.execute(plan)
    }

    fn is_concurrent(&self) -> bool {
        true
    }

    fn execute_batch(&self, plans: &[QueryPlan]) -> Result<Vec<QueryResult>, QueryError> {
        self.batches.set(self.batches.get() + 1);
        self.executor.execute_batch(plans)
    }
}

/// Also checks that the report equals the one from running a single plan at a time.
#[track_caller]
fn assert_max_batches(spans: &[Span], depth: DetectionDepth, max_batches: usize) {
    let expected = with_reader(spans, |reader| detect_anomalies(reader, last_hour(), depth));
    let (report, batches) = with_reader(spans, |reader| {
        let counter = BatchCounter {
            executor: reader.executor,
            batches: Cell::new(0),
        };
        let report = detect_anomalies(&reader.with_executor(&counter), last_hour(), depth)?;
        Ok((report, counter.batches.get()))
    });
    assert!(!report.findings.is_empty());
    assert_eq!(report, expected);
    assert!(batches <= max_batches, "{batches} batches");
}

#[test]
fn silent_receivers_are_examined_together_with_the_other_checks() {
    let mut spans = shop();
    stop(&mut spans, "mailer", ago(3.0));
    stop(&mut spans, "audit", ago(3.0));
    // One for the operations, three to learn the senders, one for their failures, and two for their deliveries.
    assert_max_batches(&spans, DetectionDepth::Quick, 7);
}

#[test]
fn services_that_are_down_add_no_batches_to_the_failure() {
    let mut spans = shop();
    for service in ["orders", "mailer", "audit"] {
        stop(&mut spans, service, ago(5.0));
    }
    change(&mut spans, "web", ago(5.0), |span| span.status_code = StatusCode::ERROR);
    // One for the operations, three for the call graph, one for the examples, two for the callee, and one to measure.
    assert_max_batches(&spans, DetectionDepth::Quick, 8);
}

#[test]
fn the_detailed_checks_of_a_slowdown_share_their_batches() {
    let mut spans = shop();
    change(&mut spans, "mailer", ago(5.0), |span| {
        span.end = span.end.saturating_add(Duration::from_secs(1));
    });
    // Four for all checks, one for the examples, one to compare their fields, and up to four to compare their traces.
    assert_max_batches(&spans, DetectionDepth::Full, 10);
}
