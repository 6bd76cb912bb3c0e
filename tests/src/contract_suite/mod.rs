//! A test suite for any `SpanSink` and `SpanSource` backed by the same store. It checks the contracts in
//! `common_plan::contract` and the plan semantics in `common_plan::query`, and depends on no particular implementation.
//!
//! ```text
//! contract_suite::run(|| async {
//!     StoreUnderTest::new(engine.clone(), engine).with_flush(|| flush()).keep_alive(directory)
//! }).await;
//! contract_suite::differential(|| async { … }, seed, rounds).await;
//! ```

mod by_id;
mod calls;
mod catalog;
mod columns;
mod concurrency;
mod dedup;
mod differential;
mod harness;
mod limits;
mod long_work;
mod messages;
mod pagination;
mod random;
mod ranking;
mod round_trip;
mod search;
mod service_map;
mod spans;
mod split_traces;
mod store;
mod summaries;
mod tenants;
mod unreliable_sender;
mod weights;

pub use differential::differential;
pub use harness::{FlushMode, StoreHarness, assert_same_spans, encode};
pub use random::{Random, SpanGenerator, random_plan, with_weights};
pub use store::StoreUnderTest;
pub use unreliable_sender::UnreliableSender;

use futures::FutureExt as _;
use futures::future::BoxFuture;
use std::panic::AssertUnwindSafe;

type ContractCase = (&'static str, for<'a> fn(&'a StoreHarness) -> BoxFuture<'a, ()>);

macro_rules! cases {
    ($($module:ident :: $name:ident),* $(,)?) => {
        [$((concat!(stringify!($module), "::", stringify!($name)), |bench| Box::pin($module::$name(bench)))),*]
    };
}

const CASES: &[ContractCase] = &cases![
    round_trip::every_field,
    round_trip::edge_case_values,
    round_trip::similar_resources_and_scopes,
    round_trip::many_attributes,
    round_trip::long_strings,
    round_trip::a_large_trace,
    by_id::traces_are_returned_in_request_order,
    by_id::unknown_ids_are_omitted,
    by_id::all_bytes_of_an_id_are_compared,
    columns::every_column_and_predicate,
    columns::values_match_their_string_forms,
    columns::absent_is_not_empty,
    search::conditions_must_match_the_same_span,
    search::any_mix_of_conditions,
    search::search_returns_complete_traces,
    search::range_ends_are_included,
    search::an_empty_range_finds_nothing,
    search::invalid_regex_is_a_client_error,
    ranking::newest_first_up_to_the_limit,
    ranking::slowest_first_up_to_the_limit,
    ranking::ranks_count_matching_spans_only,
    ranking::zero_and_maximum_limits_are_accepted,
    summaries::summary_includes_matching_spans,
    summaries::spans_are_related_over_batches_and_days,
    summaries::span_sets_are_grouped_and_filtered_by_aggregates,
    summaries::conditions_can_refer_to_parent_and_trace_fields,
    summaries::top_traces_are_found_among_many,
    long_work::searches_match_spans_that_overlap_the_range,
    long_work::conditions_see_a_workflow_of_several_days,
    tenants::tenants_see_only_their_own_spans,
    dedup::duplicate_request_counts_once,
    dedup::duplicate_span_counts_once,
    dedup::finished_span_supersedes_unfinished_record,
    dedup::original_supersedes_lossy_copy,
    dedup::spans_that_share_an_id_are_kept,
    split_traces::a_trace_over_batches_and_days,
    split_traces::many_batches_of_many_traces,
    catalog::services_and_operations,
    catalog::attribute_names_by_level,
    calls::service_graph_pairs_clients_and_servers,
    service_map::failures_are_counted_per_call,
    service_map::calls_belong_to_the_environment_of_their_caller,
    service_map::databases_do_not_share_nodes,
    service_map::uninstrumented_peers_are_named_by_address,
    service_map::message_wait_time_is_reported,
    calls::edges_over_batches_and_ranges,
    messages::all_apis_derive_message_calls_from_links,
    weights::counts_are_weighted_and_marked_as_estimates,
    weights::sampling_rates_apply_only_on_request,
    weights::message_between_sampled_traces_uses_both_weights,
    pagination::pages_have_each_span_and_trace_once,
    limits::undecodable_request_is_rejected_entirely,
    limits::canceled_or_expired_query_fails,
    limits::empty_request_is_accepted,
    concurrency::acknowledged_spans_are_visible,
];

/// Runs every case on a fresh store, in every flush mode that the store supports. Prints the failed cases and then
/// panics.
pub async fn run<F, Fut>(factory: F)
where
    F: Fn() -> Fut,
    Fut: Future<Output = StoreUnderTest>,
{
    run_in(&FlushMode::ALL, factory).await;
}

/// Like [`run`], but only in the given flush modes.
pub async fn run_in<F, Fut>(modes: &[FlushMode], factory: F)
where
    F: Fn() -> Fut,
    Fut: Future<Output = StoreUnderTest>,
{
    let mut failed = Vec::new();
    for (name, case) in CASES {
        for mode in modes.iter().copied() {
            let store = factory().await;
            if mode != FlushMode::Head && !store.can_flush() {
                continue;
            }
            let harness = StoreHarness::new(store, mode);
            if AssertUnwindSafe(case(&harness)).catch_unwind().await.is_err() {
                eprintln!("contract case {name} failed in mode {mode:?}");
                failed.push(format!("{name} ({mode:?})"));
            }
        }
    }
    assert!(failed.is_empty(), "{} contract cases failed: {failed:#?}", failed.len());
}
