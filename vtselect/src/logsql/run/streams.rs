//! Resolves `_stream_id` filters. Ids are hashes, so they are resolved by listing the stored streams and comparing
//! their ids.

use common_plan::query::{QueryPlan, QueryShape};
use std::collections::HashSet;

use super::LogsqlEngine;
use super::engine::PlanAnnotations;
use vtselect_logsql::ast::{LogsqlFilter, StreamIdFilter, StreamMatch, StreamSelector, StreamTest};
use vtselect_logsql::exec::ExecError;
use vtselect_logsql::fields::{StreamLabels, StreamNameCache};
use vtselect_logsql::plan::{AggregatePushdown, split_filter};

impl LogsqlEngine {
    /// Replaces the stream ids in `filter` with the labels of those streams, so that storage can evaluate it.
    pub(super) fn resolve_stream_ids(&self, filter: LogsqlFilter) -> Result<LogsqlFilter, ExecError> {
        let mut requested_ids = HashSet::new();
        collect_stream_ids(&filter, &mut requested_ids);
        if requested_ids.is_empty() {
            return Ok(filter);
        }
        let labels = StreamLabels::names().map(str::to_owned);
        let Some(grouping) = AggregatePushdown::count_by(&labels) else {
            return Ok(filter);
        };
        let plan = QueryPlan {
            tenant: self.tenant(),
            range: split_filter(&filter).range,
            filter: common_plan::query::SpanFilter::All,
            shape: QueryShape::Aggregate(grouping.query.clone()),
        };
        let (groups, _account) = self.fetch_groups(plan, PlanAnnotations::default())?;
        let rows = grouping
            .with_counts(groups, &mut StreamNameCache::new(self.tenant()))
            .all_rows();
        let mut resolved = Vec::new();
        for row in 0..rows.len() {
            let [name, service] = StreamLabels::names().map(|label| rows.get(label, row));
            let id = StreamLabels { service, name }.id(self.tenant()).to_string();
            if requested_ids.contains(&id) {
                resolved.push((id, label_tests([name, service])));
            }
        }
        Ok(replace_stream_ids(filter, &resolved))
    }
}

/// Adds the stream ids in `filter` to `ids`.
fn collect_stream_ids(filter: &LogsqlFilter, ids: &mut HashSet<String>) {
    match filter {
        LogsqlFilter::And(filters) | LogsqlFilter::Or(filters) => {
            filters.iter().for_each(|filter| collect_stream_ids(filter, ids))
        }
        LogsqlFilter::Not(filter) => collect_stream_ids(filter, ids),
        LogsqlFilter::StreamId(StreamIdFilter::List(list)) => ids.extend(list.iter().map(ToString::to_string)),
        _ => {}
    }
}

fn label_tests(labels: [&str; 2]) -> Vec<StreamTest> {
    let test = |(label, value): (&str, &str)| StreamTest {
        label: label.to_owned(),
        test: StreamMatch::Equal(value.to_owned()),
    };
    StreamLabels::names().into_iter().zip(labels).map(test).collect()
}

/// Replaces the stream ids in `filter` with the selectors in `resolved`. An unresolved id matches nothing.
fn replace_stream_ids(filter: LogsqlFilter, resolved: &[(String, Vec<StreamTest>)]) -> LogsqlFilter {
    let replace_all = |filters: Vec<LogsqlFilter>| {
        filters
            .into_iter()
            .map(|filter| replace_stream_ids(filter, resolved))
            .collect()
    };
    match filter {
        LogsqlFilter::And(filters) => LogsqlFilter::And(replace_all(filters)),
        LogsqlFilter::Or(filters) => LogsqlFilter::Or(replace_all(filters)),
        LogsqlFilter::Not(filter) => LogsqlFilter::Not(Box::new(replace_stream_ids(*filter, resolved))),
        LogsqlFilter::StreamId(StreamIdFilter::List(ids)) => {
            let ids: HashSet<String> = ids.iter().map(ToString::to_string).collect();
            let streams = resolved.iter().filter(|(id, _)| ids.contains(id));
            let any_of: Vec<_> = streams.map(|(_, tests)| tests.clone()).collect();
            if any_of.is_empty() {
                LogsqlFilter::Not(Box::new(LogsqlFilter::Any))
            } else {
                LogsqlFilter::Stream(StreamSelector { any_of })
            }
        }
        other => other,
    }
}
