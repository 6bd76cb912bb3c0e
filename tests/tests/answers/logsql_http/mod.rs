//! Tests each endpoint of the LogsQL HTTP API as clients call it: on the reference store, on the storage engine and on
//! a cluster.

mod clients;
mod data;
mod differential;
mod endpoints;
mod explain;
mod limits;
mod long_queries;
mod sampled_differences;
mod tail;
mod target;
mod user_input;
mod windows;

/// Runs the cases on each kind of store.
macro_rules! on_each_store {
    ($($case:path),+ $(,)?) => {
        #[test]
        fn on_the_reference_store() {
            let target = target::LogsqlTarget::memory();
            data::write(&target);
            $($case(&target);)+
        }

        #[test]
        fn on_the_heads_of_the_engine() {
            let target = target::LogsqlTarget::engine();
            data::write(&target);
            $($case(&target);)+
        }

        #[test]
        fn on_the_blocks_of_the_engine() {
            let target = target::LogsqlTarget::engine();
            data::write(&target);
            target.flush();
            $($case(&target);)+
        }

        #[test]
        fn on_a_cluster() {
            let _turn = tests::cluster::acquire_cluster_permit();
            let target = target::LogsqlTarget::cluster(1);
            data::write(&target);
            $($case(&target);)+
        }

        #[test]
        fn on_the_blocks_of_a_cluster_with_replicas() {
            let _turn = tests::cluster::acquire_cluster_permit();
            let target = target::LogsqlTarget::cluster(2);
            data::write(&target);
            target.flush();
            $($case(&target);)+
        }
    };
}

on_each_store! {
    endpoints::query_prints_whole_spans,
    endpoints::query_prints_the_requested_fields,
    endpoints::limit_returns_the_newest_rows,
    endpoints::csv_has_the_named_columns_or_all,
    endpoints::ignore_pipes_applies_to_rows_and_facets,
    endpoints::headers_name_the_tenant_and_the_duration,
    endpoints::hits_by_time_and_fields,
    endpoints::hits_include_empty_steps,
    endpoints::lists_order_equal_hits_as_victoriatraces_does,
    endpoints::facets_of_all_fields,
    endpoints::names_and_values_of_fields,
    endpoints::streams_and_their_labels,
    endpoints::stats_query_returns_vectors,
    endpoints::stats_query_range_returns_matrices,
    endpoints::query_time_range_reports_the_bounds,
    endpoints::tail_sends_new_spans,
    endpoints::pipes_run_over_rows,
    endpoints::subqueries_supply_filter_and_join_values,
    user_input::mistakes_are_errors,
    user_input::unknown_fields_are_rejected_with_a_suggestion,
    user_input::other_spellings_are_understood,
    user_input::empty_extra_filter_is_ignored,
    user_input::a_missing_value_is_the_smallest,
    user_input::an_unset_status_is_zero,
    user_input::lists_and_ranges_can_cover_everything,
    user_input::mistyped_queries_that_can_match_are_answered,
    windows::adjacent_ranges_share_no_span,
    windows::steps_are_complete_and_respect_the_time_zone_offset,
    windows::instant_query_labels_time_groups,
    windows::range_query_requires_the_time_field,
    windows::pipes_run_before_rows_are_counted,
    windows::histograms_are_series_of_buckets,
    clients::queries_from_a_user_article,
    clients::vmalert_instant_queries,
    clients::vmalert_range_queries,
    clients::forms_and_extra_filters,
    limits::errors_are_plain_text,
    limits::errors_of_statistics_are_json,
    limits::tenants_see_only_their_own_spans,
    limits::query_over_its_budget_fails_without_affecting_others,
    explain::explain_returns_a_report_instead_of_results,
}
