//! Explains an empty result that a mistake has probably caused: an attribute that no span has, or a condition on the
//! roots of traces that have none.

use super::long_spans::{MAX_SPAN_DURATION, long_spans_ending_in};
use crate::query::QuerySession;
use common_model::time::{TimeRange, UnixNanos};
use common_plan::contract::{CaveatReason, QueryError};
use common_plan::query::text_filter::TextFilter;
use common_plan::query::traces::{SpanSelector, SpanSetStage, SummariesQuery};
use common_plan::query::{
    AggregateGroups, AggregateQuery, AttrLevel, Column, EventField, GroupKeyValue, LinkField, Predicate, QueryPlan,
    QueryResult, QueryShape, SpanField, SpanFilter, TraceOrder,
};
use futures::TryStreamExt as _;
use std::collections::BTreeSet;
use std::time::Duration;

/// Proving that no span has an attribute opens every block, so only the end of a long time range is searched.
const MAX_SEARCHED_RANGE: Duration = Duration::from_secs(86_400);
/// The result is correct without an explanation, so the client does not wait longer for one.
const MAX_EXPLANATION_TIME: Duration = Duration::from_secs(5);
const MAX_CHECKED_CONDITIONS: usize = 8;
const MAX_QUOTED_KEY_CHARS: usize = 100;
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

/// How much a result contains. That of a merged result is the maximum of its parts.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum ResultContents {
    Empty,
    /// The plan groups only by attributes and time, and no span has any of these attributes.
    UnlabeledGroups,
    Values,
}

impl ResultContents {
    pub fn from_result(plan: &QueryPlan, result: &QueryResult) -> Self {
        let is_empty = match (result, &plan.shape) {
            (QueryResult::Groups { groups, .. }, QueryShape::Aggregate(query)) => {
                return Self::from_groups(query, groups);
            }
            (QueryResult::Groups { groups, .. }, QueryShape::SpanGroups(query)) => *groups == query.empty_groups(),
            (QueryResult::Traces { found, .. }, _) => found.is_empty(),
            (QueryResult::Summaries { found, .. }, _) => found.is_empty(),
            (QueryResult::Rows { parts, .. }, _) => parts.iter().all(|part| part.is_empty()),
            _ => false,
        };
        if is_empty { Self::Empty } else { Self::Values }
    }

    fn from_groups(query: &AggregateQuery, groups: &AggregateGroups) -> Self {
        if groups.len() <= 1 && *groups == query.empty_groups() {
            return Self::Empty;
        }
        let is_unlabeled = |group: usize| {
            let mut values = query.by.iter().zip(groups.key(group));
            values.all(|(key, value)| key.is_time() || matches!(value, GroupKeyValue::Missing))
        };
        if are_attributes(&label_columns(query)) && (0..groups.len()).all(is_unlabeled) {
            Self::UnlabeledGroups
        } else {
            Self::Values
        }
    }
}

impl QuerySession {
    /// States that a proxy may have added filters to hide spans from the caller. No explanation then reads other spans.
    pub fn mark_restricted(&mut self) {
        self.is_restricted = true;
    }

    /// Adds a caveat if the result of a plan lacks values, and a part of the plan could not have produced any.
    pub async fn explain_result(&self, plan: &QueryPlan, contents: ResultContents) {
        match (contents, &plan.shape) {
            _ if self.is_partial() || !self.runs_checks() => {}
            (ResultContents::Empty, _) if !self.is_restricted => {
                _ = tokio::time::timeout(MAX_EXPLANATION_TIME, Box::pin(self.explain_empty(plan))).await;
            }
            (ResultContents::UnlabeledGroups, QueryShape::Aggregate(query)) => {
                let attributes = describe(&label_columns(query));
                let message = format!("the grouping has no effect, because no matching span has {attributes}");
                self.caveats().add(CaveatReason::NoEffect, &message);
            }
            _ => {}
        }
    }

    async fn explain_empty(&self, plan: &QueryPlan) -> Result<(), QueryError> {
        let first_searched = plan.range.end.min(UnixNanos::now()).saturating_sub(MAX_SEARCHED_RANGE);
        let range = TimeRange::new(plan.range.start.max(first_searched), plan.range.end);
        let period = if range == plan.range {
            "the time range"
        } else {
            "the last day of the time range"
        };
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
            if let Some((_, start)) = outcomes.try_next().await?.flatten() {
                self.seen_attributes.insert((self.tenant, &self.scope, columns), start);
                continue;
            }
            drop(outcomes);
            // Without any spans, the query is not the cause.
            if self.has_span(range, SpanFilter::All).await? {
                let advice = self.suggest_level(range, columns).await?;
                let message = format!("no span in {period} has {}{advice}", describe(columns));
                self.caveats().add(CaveatReason::NoEffect, &message);
            }
            return Ok(());
        }
        self.check_roots(range, &plan.candidate_filter()).await
    }

    /// Returns the end of a message that says where else spans have the key of a missing attribute, if anywhere.
    async fn suggest_level(&self, range: TimeRange, missing: &BTreeSet<Column>) -> Result<String, QueryError> {
        let Some((_, key)) = missing.first().and_then(attribute_name) else {
            return Ok(String::new());
        };
        let levels = [Column::span(key), Column::resource(key), Column::event(key)];
        let mut others = Vec::from(levels.map(|column| BTreeSet::from([column])));
        others.retain(|other| other.is_disjoint(missing));
        let searches = others.iter().map(|other| (range, has_any(other))).collect();
        let found = self
            .first_with_span(searches)
            .await?
            .and_then(|(index, _)| others.get(index));
        Ok(found.map_or_else(String::new, |other| format!(", but some have {}", describe(other))))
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
        QueryShape::Summaries(query) => add_stage_conditions(&query.stages, &mut conditions),
        QueryShape::SpanGroups(query) => add_stage_conditions(&query.stages, &mut conditions),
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

fn add_stage_conditions<'p>(stages: &'p [SpanSetStage], conditions: &mut Vec<&'p SpanFilter>) {
    for stage in stages {
        if let SpanSetStage::Select(selector) = stage {
            add_selector_conditions(selector, conditions);
        }
    }
}

fn add_selector_conditions<'p>(selector: &'p SpanSelector, conditions: &mut Vec<&'p SpanFilter>) {
    match selector {
        SpanSelector::Spans(filter) => conditions.extend(conjuncts(filter)),
        SpanSelector::Stages(stages) => add_stage_conditions(stages, conditions),
        SpanSelector::Both(sides) | SpanSelector::Either(sides) | SpanSelector::Related { sides, .. } => {
            add_selector_conditions(&sides.0, conditions);
            add_selector_conditions(&sides.1, conditions);
        }
    }
}

fn conjuncts(filter: &SpanFilter) -> Vec<&SpanFilter> {
    match filter {
        SpanFilter::And(parts) => parts.iter().flat_map(conjuncts).collect(),
        _ => vec![filter],
    }
}

fn label_columns(query: &AggregateQuery) -> BTreeSet<Column> {
    let labels = query.by.iter().filter(|key| !key.is_time());
    labels.map(|key| key.column.clone()).collect()
}

fn are_attributes(columns: &BTreeSet<Column>) -> bool {
    !columns.is_empty() && columns.iter().all(|column| attribute_name(column).is_some())
}

fn has_any(columns: &BTreeSet<Column>) -> SpanFilter {
    let exists = |column: &Column| SpanFilter::Test(column.clone(), Predicate::Exists);
    SpanFilter::any(columns.iter().map(exists).collect())
}

/// Returns the level and the key of an attribute.
fn attribute_name(column: &Column) -> Option<(&'static str, &str)> {
    Some(match column {
        Column::Attr { level, key } => match level {
            AttrLevel::Span => ("span", key),
            AttrLevel::Scope => ("scope", key),
            AttrLevel::Resource => ("resource", key),
        },
        Column::Event {
            field: EventField::Attr(key),
            ..
        } => ("event", key),
        Column::Link {
            field: LinkField::Attr(key),
            ..
        } => ("link", key),
        _ => return None,
    })
}

/// Names the first of some attributes. A key without a level has one column per level.
fn describe(columns: &BTreeSet<Column>) -> String {
    let (level, key) = columns.first().and_then(attribute_name).unwrap_or_default();
    let key: String = key.chars().take(MAX_QUOTED_KEY_CHARS).collect();
    let name = match columns.len() {
        1 => format!("the {level} attribute {key:?}"),
        _ => format!("the attribute {key:?}"),
    };
    if SPAN_FIELDS.contains(&key.as_str()) {
        format!("{name} (the span's own {key} is a field, such as span:{key} in TraceQL)")
    } else {
        name
    }
}
