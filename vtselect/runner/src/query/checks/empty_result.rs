//! Explains an empty result that a mistake has probably caused: a [near miss](super::near_miss), an attribute that no
//! span has, a trace id that was cut off, or a condition on the roots of traces that have none.

use super::attribute_names::{attribute_name, describe_attribute, quote};
use super::cut_off_ids::cut_off_id;
use super::long_spans::{MAX_SPAN_DURATION, long_spans_ending_in};
use super::near_miss::ConditionSyntax;
use super::result_contents::ResultContents;
use crate::query::QuerySession;
use common_base::similar_names::typo_match;
use common_model::time::{TimeRange, UnixNanos};
use common_plan::contract::{CaveatReason, QueryError};
use common_plan::query::text_filter::TextFilter;
use common_plan::query::traces::{SpanGroupsQuery, SpanSetAggregate, SpanSetScalar, SpanSetStage, SummariesQuery};
use common_plan::query::{
    CatalogQuery, Column, Predicate, QueryPlan, QueryResult, QueryShape, SpanField, SpanFilter, TraceOrder,
};
use futures::TryStreamExt as _;
use std::collections::BTreeSet;
use std::time::Duration;

/// Proving that no span has an attribute opens every block, so only the end of a long time range is searched.
const MAX_SEARCHED_RANGE: Duration = Duration::from_secs(86_400);
/// The result is correct without an explanation, so the client does not wait longer for one.
const MAX_EXPLANATION_TIME: Duration = Duration::from_secs(5);
const MAX_CHECKED_CONDITIONS: usize = 8;
/// The roots of the newest traces may still be running, so one trace without a root proves nothing.
const SAMPLED_TRACES: usize = 20;

/// The names of TraceQL's intrinsics that are often written as attributes.
const SPAN_FIELDS: [&str; 5] = ["duration", "name", "status", "statusMessage", "kind"];

const FAILURE_ATTRIBUTES: [&str; 5] = [
    "error",
    "error.type",
    "exception.type",
    "exception.message",
    "exception.stacktrace",
];

/// Without any spans in a period, the query is not the cause of its empty result.
#[derive(PartialEq, Eq)]
enum SearchedPeriod {
    Empty,
    HasSpans,
}

impl QuerySession {
    /// States that a proxy may have added filters to hide spans from the caller. No explanation then reads other spans.
    pub fn mark_restricted(&mut self) {
        self.is_restricted = true;
    }

    /// Adds a caveat if the result of a plan lacks values, and a part of the plan could not have produced any.
    pub async fn explain_result(&self, plan: &QueryPlan, contents: ResultContents, syntax: ConditionSyntax) {
        if self.is_partial() || !self.runs_checks() {
            return;
        }
        let explain = async {
            if contents == ResultContents::Empty && !self.is_restricted {
                self.explain_empty(plan, syntax).await?;
            }
            for missing in contents.unused_labels(plan) {
                // The advice is optional.
                let advice = self.suggest_attribute(last_day(plan.range), &missing, syntax).await;
                let message = format!(
                    "the grouping has no effect, because no matching span has {}{}",
                    describe(&missing),
                    advice.unwrap_or_default()
                );
                self.caveats().add(CaveatReason::NoEffect, &message);
            }
            Ok::<_, QueryError>(())
        };
        _ = tokio::time::timeout(MAX_EXPLANATION_TIME, Box::pin(explain)).await;
    }

    async fn explain_empty(&self, plan: &QueryPlan, syntax: ConditionSyntax) -> Result<(), QueryError> {
        let filter = plan.candidate_filter();
        let suspect = conjuncts(&filter)
            .into_iter()
            .find_map(|condition| Some((condition, cut_off_id(condition)?)));
        if let Some((condition, id)) = suspect
            && !self.has_span(plan.range, condition.clone()).await?
        {
            let message = format!(
                "no span in the time range has the trace id {id}: if you entered fewer digits, it may be cut off"
            );
            self.caveats().add(CaveatReason::NoEffect, &message);
            return Ok(());
        }
        let range = last_day(plan.range);
        if self.explain_in(range, plan, syntax).await? == SearchedPeriod::HasSpans || range == plan.range {
            return Ok(());
        }
        // The senders may have stopped days ago.
        if let Some(newest) = self.newest_start(plan.range, SpanFilter::All).await? {
            let range = last_day(TimeRange::new(plan.range.start, newest));
            self.explain_in(range, plan, syntax).await?;
        }
        Ok(())
    }

    async fn explain_in(
        &self,
        range: TimeRange,
        plan: &QueryPlan,
        syntax: ConditionSyntax,
    ) -> Result<SearchedPeriod, QueryError> {
        let near_misses = self.find_near_misses(range, &plan.candidate_filter(), syntax).await?;
        for variant in &near_misses {
            let message = format!("some spans would match, but they have {}", variant.describe(syntax));
            self.caveats().add(CaveatReason::NoEffect, &message);
        }
        if !near_misses.is_empty() {
            return Ok(SearchedPeriod::HasSpans);
        }
        if let Some(missing) = self.find_missing_attribute(range, plan).await? {
            if !self.has_span(range, SpanFilter::All).await? {
                return Ok(SearchedPeriod::Empty);
            }
            let period = if range == plan.range {
                "the time range"
            } else {
                "the last day of the time range's data"
            };
            let advice = self.suggest_attribute(range, &missing, syntax).await?;
            let message = format!("no span in {period} has {}{advice}", describe(&missing));
            self.caveats().add(CaveatReason::NoEffect, &message);
        } else {
            self.check_roots(range, &plan.candidate_filter()).await?;
        }
        Ok(SearchedPeriod::HasSpans)
    }

    /// Returns the first of the [`required_attributes`] that no span has.
    async fn find_missing_attribute(
        &self,
        range: TimeRange,
        plan: &QueryPlan,
    ) -> Result<Option<BTreeSet<Column>>, QueryError> {
        // Searches also match spans that started before their range.
        let earlier = TimeRange::new(range.start.saturating_sub(MAX_SPAN_DURATION), range.start);
        let overlaps = long_spans_ending_in(Duration::ZERO, range.start.0, u64::MAX);
        let mut required = Vec::from_iter(required_attributes(plan).into_iter().take(MAX_CHECKED_CONDITIONS));
        required.retain(|columns| {
            !self
                .seen_attributes
                .contains((self.tenant, &self.scope, columns), range)
        });
        let mut probes = Vec::new();
        for columns in &required {
            let searches = vec![
                (range, has_any(columns)),
                (earlier, overlaps.clone().and(has_any(columns))),
            ];
            probes.push(self.first_with_span(searches));
        }
        let mut outcomes = self.concurrency().in_order(probes);
        for columns in &required {
            let Some((_, start)) = outcomes.try_next().await?.flatten() else {
                return Ok(Some(columns.clone()));
            };
            self.seen_attributes.insert((self.tenant, &self.scope, columns), start);
        }
        Ok(None)
    }

    /// Returns the end of a message that says at which other level or under which other name or spelling spans have a
    /// missing attribute, if they do.
    async fn suggest_attribute(
        &self,
        range: TimeRange,
        missing: &BTreeSet<Column>,
        syntax: ConditionSyntax,
    ) -> Result<String, QueryError> {
        if self.is_restricted {
            return Ok(String::new());
        }
        let found = self.find_near_misses(range, &has_any(missing), syntax).await?;
        if let Some(variant) = found.first() {
            return Ok(format!(", but some have {}", variant.describe(syntax)));
        }
        let (_, key) = missing.first().and_then(attribute_name).unwrap_or_default();
        // The message is useful without this advice.
        let intended = self.intended_key(range, key).await;
        Ok(intended.map_or_else(String::new, |intended| format!(": did you mean {}?", quote(&intended))))
    }

    /// Returns the stored attribute key of which `key` is a typo.
    async fn intended_key(&self, range: TimeRange, key: &str) -> Option<String> {
        let shape = QueryShape::Catalog(CatalogQuery::AttributeNames);
        let (QueryResult::AttributeNames(stored), _) = self.probe(range, SpanFilter::All, shape).await.ok()? else {
            return None;
        };
        let keys = stored.iter().map(|(_, stored_key)| &**stored_key);
        let intended = typo_match(key, keys)?;
        (intended != key).then(|| intended.to_owned())
    }

    async fn check_roots(&self, range: TimeRange, filter: &SpanFilter) -> Result<(), QueryError> {
        let conditions = conjuncts(filter);
        if !conditions.iter().copied().any(selects_roots) {
            return Ok(());
        }
        let others = conditions.into_iter().filter(|condition| !selects_roots(condition));
        let others = others.cloned().fold(SpanFilter::All, SpanFilter::and);
        let newest = SummariesQuery::new(SAMPLED_TRACES, TraceOrder::Newest, 0, Vec::new());
        if let (QueryResult::Summaries { found, .. }, _) =
            self.probe(range, others, QueryShape::Summaries(newest)).await?
            && !found.is_empty()
            && found.iter().all(|trace| trace.root.is_none())
        {
            self.caveats().add(
                CaveatReason::IncompleteTrace,
                "the query selects root spans, but the newest traces that match its other conditions have none. If a \
                 gateway starts them without sending a span, select server spans instead (kind = server)",
            );
        }
        Ok(())
    }
}

fn last_day(range: TimeRange) -> TimeRange {
    let start = range.end.min(UnixNanos::now()).saturating_sub(MAX_SEARCHED_RANGE);
    TimeRange::new(range.start.max(start), range.end)
}

fn selects_roots(condition: &SpanFilter) -> bool {
    match condition {
        SpanFilter::Test(
            Column::Field(SpanField::ParentSpanId),
            Predicate::Field(TextFilter::Phrase(id) | TextFilter::Exact(id)),
        ) => id.is_empty(),
        _ => *condition == SpanFilter::without_parent(),
    }
}

/// Returns the attributes of each condition or function that reads nothing else, and that needs at least one of them.
fn required_attributes(plan: &QueryPlan) -> BTreeSet<BTreeSet<Column>> {
    let mut conditions = conjuncts(&plan.filter);
    let mut found = BTreeSet::new();
    match &plan.shape {
        QueryShape::Summaries(SummariesQuery { stages, .. })
        | QueryShape::SpanGroups(SpanGroupsQuery { stages, .. }) => {
            conditions.extend(stages.iter().flat_map(SpanSetStage::span_filters).flat_map(conjuncts));
            found.extend(stages.iter().filter_map(aggregated_columns));
        }
        QueryShape::Aggregate(query) => {
            let inputs = query.functions.iter().flat_map(|function| &function.columns);
            found.insert(inputs.filter(|column| **column != Column::weight()).cloned().collect());
        }
        _ => {}
    }
    for condition in conditions
        .into_iter()
        .filter(|condition| !matches!(condition, SpanFilter::Not(_)))
    {
        let mut columns = BTreeSet::new();
        condition.for_each_column(&mut |column| _ = columns.insert(column.clone()));
        found.insert(columns);
    }
    found.retain(are_attributes);
    found.retain(|columns| !columns.iter().any(describes_failure));
    // Nearly every query and every span has it.
    found.remove(&BTreeSet::from([Column::service()]));
    found
}

/// A healthy system has no such attributes, so an empty result is the expected one.
fn describes_failure(column: &Column) -> bool {
    attribute_name(column).is_some_and(|(_, key)| FAILURE_ATTRIBUTES.contains(&key))
}

/// Returns the input of a stage such as `avg(span.rows) > 1`.
fn aggregated_columns(stage: &SpanSetStage) -> Option<BTreeSet<Column>> {
    use SpanSetAggregate::{Average, Greatest, Least, Sum};
    let SpanSetStage::Where {
        left: SpanSetScalar::Aggregate(Sum(input) | Average(input) | Least(input) | Greatest(input), _),
        ..
    } = stage
    else {
        return None;
    };
    let mut columns = BTreeSet::new();
    input.for_each_column(&mut |column| _ = columns.insert(column.clone()));
    Some(columns)
}

fn conjuncts(filter: &SpanFilter) -> Vec<&SpanFilter> {
    match filter {
        SpanFilter::And(parts) => parts.iter().flat_map(conjuncts).collect(),
        _ => vec![filter],
    }
}

fn are_attributes(columns: &BTreeSet<Column>) -> bool {
    !columns.is_empty() && columns.iter().all(|column| attribute_name(column).is_some())
}

fn has_any(columns: &BTreeSet<Column>) -> SpanFilter {
    let exists = |column: &Column| SpanFilter::Test(column.clone(), Predicate::Exists);
    SpanFilter::any(columns.iter().map(exists).collect())
}

/// Names the first of some attributes. A key without a level has one column per level.
fn describe(columns: &BTreeSet<Column>) -> String {
    let (_, key) = columns.first().and_then(attribute_name).unwrap_or_default();
    let name = match columns.first() {
        Some(column) if columns.len() == 1 => describe_attribute(column),
        _ => format!("the attribute {}", quote(key)),
    };
    if SPAN_FIELDS.contains(&key) {
        format!("{name} (the span's own {key} is a field, such as span:{key} in TraceQL)")
    } else if key == "outcome" {
        format!("{name} (the outcome that vt derives is the field derived:outcome)")
    } else {
        name
    }
}
