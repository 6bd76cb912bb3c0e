//! Runs generated queries in every language, on stores of 1 and 200 blocks. Each result must follow the documented
//! definitions, and have a caveat where these may surprise its reader.

mod definitions;
mod mistakes;
mod queries;
mod selection;
mod store;
mod traces;

use common_model::span::Span;
use queries::ApiResult;
use selection::{IS_ROOT, SpanSelection};
use std::collections::BTreeSet;
use store::QueriedStore;
use tests::contract_suite::Random;
use tests::short_or_long;
use traces::{SECOND, Workload};

const SELECTIONS_PER_ROUND: usize = 60;

#[tokio::test(flavor = "multi_thread")]
async fn tidy_traces_give_equal_results_without_caveats() {
    assert_eq!(compare_languages(Workload::Tidy).await, BTreeSet::new());
}

#[tokio::test(flavor = "multi_thread")]
async fn untidy_traces_give_defined_results_with_caveats() {
    let reasons = ["incomplete_trace", "long_spans", "sampled", "sampling_weights"];
    assert_eq!(compare_languages(Workload::Untidy).await, reasons.into());
}

/// Returns the caveats that some query required.
async fn compare_languages(workload: Workload) -> BTreeSet<&'static str> {
    let mut covered = BTreeSet::new();
    let mut failures = Vec::new();
    for seed in 1..=short_or_long(1, 12) {
        let mut random = Random::new(seed);
        let spans = traces::generate(&mut random, workload);
        let stores = [QueriedStore::new(&spans, 1).await, QueriedStore::new(&spans, 200).await];
        for _ in 0..SELECTIONS_PER_ROUND {
            let selection = SpanSelection::random(&mut random);
            let expected = ExpectedResults::new(&selection, &spans);
            for store in &stores {
                let mut results = queries::search(store, &selection).await;
                results.extend(queries::count(store, &selection).await);
                for (result, response) in results {
                    let (correct, required) = expected.counterpart(&result);
                    let has_right_caveats = match workload {
                        Workload::Tidy => response.caveats.is_empty(),
                        Workload::Untidy => required.iter().all(|reason| response.caveats.contains(*reason)),
                    };
                    if result != correct || !has_right_caveats {
                        failures.push(format!(
                            "seed {seed}, {}: got {result:?} {:?}, expected {correct:?} {required:?}",
                            response.request, response.caveats
                        ));
                    }
                    covered.extend(required);
                }
            }
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
    covered
}

/// The spans of a selection, computed without a store.
struct ExpectedResults<'s> {
    overlapping: Vec<&'s Span>,
    starting: Vec<&'s Span>,
    misses_long_span: bool,
    /// True if the selection is empty only because traces have no root.
    lacks_roots: bool,
}

impl<'s> ExpectedResults<'s> {
    fn new(selection: &SpanSelection, spans: &'s [Span]) -> Self {
        let start = selection.start * SECOND;
        let end = selection.end * SECOND;
        let overlapping = selection.overlapping(spans);
        let (starting, earlier): (Vec<&Span>, Vec<&Span>) =
            overlapping.iter().copied().partition(|span| span.start.0 > start);
        let is_long = |span: &&Span| span.end.0 < end && span.duration_nanos() > (end - start) / 2;
        let mut relaxed = selection.clone();
        relaxed.conditions.retain(|condition| condition.traceql != IS_ROOT);
        let is_orphan = |span: &&Span| &*span.name == "request" && span.parent_span_id.is_some();
        Self {
            misses_long_span: earlier.iter().any(is_long),
            lacks_roots: overlapping.is_empty() && relaxed.overlapping(spans).iter().any(is_orphan),
            overlapping,
            starting,
        }
    }

    /// Returns the correct result of the same kind, and the caveats that it needs.
    fn counterpart(&self, result: &ApiResult) -> (ApiResult, Vec<&'static str>) {
        let ids = |spans: &[&Span]| spans.iter().map(|span| span.trace_id).collect();
        let stored = self.starting.len() as u32;
        let weighted: u32 = self.starting.iter().copied().map(traces::weight).sum();
        let (correct, sampling_reason) = match result {
            ApiResult::OverlappingTraces(_) => (ApiResult::OverlappingTraces(ids(&self.overlapping)), None),
            ApiResult::StartingTraces(_) => (ApiResult::StartingTraces(ids(&self.starting)), None),
            ApiResult::StoredCount(_) => (ApiResult::StoredCount(stored), Some("sampling_weights")),
            ApiResult::WeightedCount(_) => (ApiResult::WeightedCount(weighted), Some("sampled")),
        };
        let is_count = sampling_reason.is_some();
        let reasons = [
            sampling_reason.filter(|_| stored != weighted),
            (is_count && self.misses_long_span).then_some("long_spans"),
            self.lacks_roots.then_some("incomplete_trace"),
        ];
        (correct, reasons.into_iter().flatten().collect())
    }
}
