//! The plans that look for spans that may be duplicates, and the decoding of their results.

use super::MAX_LISTED_SPANS;
use super::inherited_models::inherits_model;
use crate::conventions::{INVOKE_AGENT, across_conventions};
use crate::expr::{
    add, arithmetic, constant, first_string, has_attribute, is_plausible, matches, or_zero, unless_empty,
};
use crate::role::{self, MODEL_ROLES, SpanRole};
use crate::usage_keys::{UsageColumn, UsageKeys};
use crate::{formulas, genai_span_filter, tokens};
use common_model::ids::{SpanId, TenantId, TraceId};
use common_model::time::{TimeRange, UnixNanos};
use common_plan::query::states::State;
use common_plan::query::traces::{
    RelationMode, SpanFunction, SpanGroupKey, SpanGroupsQuery, SpanRelation, SpanSelector, SpanSetAggregate,
    SpanSetScalar, SpanSetStage,
};
use common_plan::query::{
    AggregateFunction, AggregateGroups, AggregateQuery, ArithmeticOp, Column, CompareOp, ComputedColumn, FunctionKind,
    GroupKey, GroupKeyValue, Predicate, QueryPlan, QueryShape, SpanExpr, SpanField, SpanFilter, TextMatch,
};
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::time::Duration;

/// The spans of one call are found if they start at most this far apart.
const MAX_START_DISTANCE: Duration = Duration::from_secs(600);

const CALL_ROLES: &[SpanRole] = &[
    SpanRole::Model,
    SpanRole::InferredModel,
    SpanRole::Incomplete,
    SpanRole::Tool,
];

pub(super) fn is_call() -> SpanFilter {
    role::is_one_of(CALL_ROLES)
}

/// The spans that one instrumentation of a service creates for one model or tool.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct CallReporter {
    service: String,
    scope: String,
    span_name: String,
    subject: String,
}

impl CallReporter {
    fn columns() -> [Column; 4] {
        [
            Column::service(),
            Column::Field(SpanField::ScopeName),
            Column::Field(SpanField::Name),
            subject_column(),
        ]
    }

    pub(super) fn filter(&self) -> SpanFilter {
        Self::has_values([&self.service, &self.scope, &self.span_name, &self.subject])
    }

    /// Matches all spans of the reporter's service and instrumentation.
    pub(super) fn origin_filter(&self) -> SpanFilter {
        Self::has_values([&self.service, &self.scope])
    }

    /// Matches spans with these values in the first of [`Self::columns`].
    fn has_values<const N: usize>(values: [&String; N]) -> SpanFilter {
        let equals = |(column, value): (Column, &String)| {
            let has_value = SpanFilter::text_equals(column.clone(), value);
            if value.is_empty() {
                SpanFilter::any(vec![has_value, !SpanFilter::Test(column, Predicate::Exists)])
            } else {
                has_value
            }
        };
        let conditions = Self::columns().into_iter().zip(values).map(equals);
        conditions.fold(SpanFilter::All, SpanFilter::and)
    }
}

/// The name of the model or tool that a span calls.
fn subject_column() -> Column {
    let keys = across_conventions(|convention| convention.request_model)
        .chain(across_conventions(|convention| convention.response_model));
    let names = keys
        .map(|key| Column::span(key).into())
        .chain([formulas::tool_name(), UsageColumn::Model.column().into()]);
    computed("GenAI subject", SpanExpr::First(names.collect()))
}

/// The model of the nearest ancestor that names one.
pub(super) fn enclosing_model() -> SpanExpr {
    let ancestor = (role::has_model(), subject_column().into());
    SpanExpr::Related(SpanRelation::Descendant, Box::new(ancestor))
}

/// The id of a tool call or of a model's response.
pub(super) fn call_id_column() -> Column {
    let tool_call_ids = across_conventions(|convention| convention.tool_call_id).map(unless_empty);
    let ids = vec![
        role::select(vec![(SpanRole::Tool, SpanExpr::First(tool_call_ids.collect()))]),
        role::if_model_call(first_string(|convention| convention.response_id)),
    ];
    computed("GenAI call id", SpanExpr::First(ids))
}

/// A number that is equal for spans that report the same token counts.
fn token_fingerprint_column() -> Column {
    let input = || SpanExpr::from(tokens::reported_input());
    let shifted = arithmetic(input(), ArithmeticOp::Multiply, constant(1_000_000i64));
    let fingerprint = add(shifted, or_zero(tokens::reported_output()));
    computed(
        "GenAI token fingerprint",
        SpanExpr::when(is_plausible(input(), 1.0), fingerprint),
    )
}

/// Rates how much a span tells about the bill. Of the spans of one call, the one with the highest rating counts.
fn rating_column() -> Column {
    let points = |condition, points: i64| or_zero(SpanExpr::when(condition, constant(points)));
    let parts = [
        points(is_plausible(tokens::reported_input(), 1.0), 4),
        points(tokens::has_reported_cost(), 2),
        points(is_plausible(tokens::reported_cache(), 1.0), 1),
    ];
    computed("GenAI rating", parts.into_iter().fold(constant(0i64), add))
}

/// Stores compute such a column for many spans at once, and keep only its values in memory.
fn computed(name: &str, expr: SpanExpr) -> Column {
    Column::Computed(ComputedColumn::new(name, expr))
}

/// Returns a plan for the starts of each service's first and last span that matches, ignoring conditions on computed
/// columns. [`range_of_calls`] decodes its result.
pub fn range_plan(tenant: TenantId, range: TimeRange, filter: &SpanFilter) -> QueryPlan {
    let start = |kind| AggregateFunction {
        kind,
        columns: vec![Column::Field(SpanField::Start)],
        condition: None,
    };
    QueryPlan {
        tenant,
        range,
        filter: without_computed_columns(filter),
        shape: QueryShape::Aggregate(AggregateQuery {
            by: vec![GroupKey::from(Column::service())],
            functions: vec![start(FunctionKind::Min), start(FunctionKind::Max)],
        }),
    }
}

/// Like [`range_plan`], for the traces that `traces` selects by their id. It groups by trace, because any other
/// aggregate over a downsampled partition marks the response as an estimate.
pub fn trace_range_plan(tenant: TenantId, traces: &SpanFilter) -> QueryPlan {
    let mut plan = range_plan(tenant, TimeRange::ALL, traces);
    if let QueryShape::Aggregate(query) = &mut plan.shape {
        query.by = vec![GroupKey::from(Column::Field(SpanField::TraceId))];
    }
    plan
}

/// Returns a weaker condition, which does not depend on duplicates and can be evaluated span by span.
pub(crate) fn without_computed_columns(filter: &SpanFilter) -> SpanFilter {
    if let SpanFilter::And(parts) = filter {
        let parts = parts.iter().map(without_computed_columns);
        return parts.fold(SpanFilter::All, SpanFilter::and);
    }
    let mut is_usable = !filter.needs_trace();
    filter.for_each_column(&mut |column| is_usable &= !matches!(column, Column::Computed(_)));
    if is_usable { filter.clone() } else { SpanFilter::All }
}

/// Returns the range in which to look for duplicates, or `None` if there are no calls.
pub fn range_of_calls(groups: &AggregateGroups) -> Option<TimeRange> {
    let time = |group: usize, function: usize| match groups.group_states(group).get(function)? {
        State::Extreme(extreme) => extreme.text().parse().ok().map(UnixNanos),
        _ => None,
    };
    let first = (0..groups.len()).filter_map(|group| time(group, 0)).min()?;
    let last = (0..groups.len()).filter_map(|group| time(group, 1)).max()?;
    Some(with_margin(TimeRange::new(first, last)))
}

/// Extends a range to the other spans of the calls that start in it.
pub fn with_margin(range: TimeRange) -> TimeRange {
    range.widened(MAX_START_DISTANCE)
}

/// Returns a plan for the traces in which [`candidates_plan`] may find something. It looks only at the keys that spans
/// have, which is far cheaper than computing their roles. [`suspect_traces`] decodes its result.
pub fn suspects_plan(tenant: TenantId, range: TimeRange, keys: &UsageKeys) -> QueryPlan {
    let signs_of_call = role::model_keys()
        .map(has_attribute)
        .chain(keys.call_keys().map(has_attribute));
    let is_agent = SpanFilter::text_equals(Column::span("gen_ai.operation.name"), INVOKE_AGENT);
    let models = SpanFilter::any(signs_of_call.collect()).and(!is_agent);
    let tool_keys =
        across_conventions(|convention| convention.tool).chain(across_conventions(|convention| convention.entity));
    let tools = SpanFilter::any(tool_keys.map(has_attribute).collect());
    let id_keys = across_conventions(|convention| convention.tool_call_id)
        .chain(across_conventions(|convention| convention.response_id));
    let ids = computed("GenAI id", SpanExpr::First(id_keys.map(unless_empty).collect()));
    let is_unusual = depends_on_other_spans(models, tools, ids);
    let by = vec![Column::Field(SpanField::TraceId).into()];
    span_groups_plan(tenant, range, genai_span_filter(keys), is_unusual, by)
}

/// Returns a filter for the spans of the traces that [`suspects_plan`] found, or `None` if it found none.
pub fn suspect_traces(groups: &AggregateGroups) -> Option<SpanFilter> {
    if groups.len() > MAX_LISTED_SPANS {
        return Some(SpanFilter::All);
    }
    let ids = (0..groups.len()).filter_map(|group| Some(groups.key(group).next()?.text().as_ref().into()));
    let is_listed = Predicate::Text(TextMatch::In(ids.collect()));
    (!groups.is_empty()).then_some(SpanFilter::Test(Column::Field(SpanField::TraceId), is_listed))
}

/// Returns a plan for the calls in `range` and `traces` that are nested, or have the id or the token counts of another
/// call of their trace. [`find_duplicates`](super::find_duplicates) evaluates its result.
pub fn candidates_plan(tenant: TenantId, range: TimeRange, traces: SpanFilter) -> QueryPlan {
    let models = role::is_one_of(MODEL_ROLES);
    let tools = role::is_one_of(&[SpanRole::Tool]);
    let candidates = depends_on_other_spans(models, tools, call_id_column());
    span_groups_plan(
        tenant,
        range,
        traces.and(is_call()),
        candidates,
        CallSpan::keys().collect(),
    )
}

fn depends_on_other_spans(models: SpanFilter, tools: SpanFilter, ids: Column) -> SpanSelector {
    let nested = |calls: SpanFilter| SpanSelector::Related {
        relation: SpanRelation::Descendant,
        mode: RelationMode::Both,
        sides: Box::new((SpanSelector::Spans(calls.clone()), SpanSelector::Spans(calls))),
    };
    let selectors = [
        nested(tools),
        SpanSelector::Spans(inherits_model()),
        with_repeated_value(SpanFilter::All, ids),
        with_repeated_value(models.clone(), token_fingerprint_column()),
    ];
    let either = |left, right| SpanSelector::Either(Box::new((left, right)));
    selectors.into_iter().fold(nested(models), either)
}

fn span_groups_plan(
    tenant: TenantId,
    range: TimeRange,
    filter: SpanFilter,
    candidates: SpanSelector,
    by: Vec<SpanExpr>,
) -> QueryPlan {
    let by = by.into_iter().map(|expr| SpanGroupKey { expr, bucket: None });
    QueryPlan {
        tenant,
        range,
        filter,
        shape: QueryShape::SpanGroups(SpanGroupsQuery {
            stages: vec![SpanSetStage::Select(candidates)],
            by: by.collect(),
            functions: vec![SpanFunction {
                kind: FunctionKind::Count,
                input: None,
            }],
            per_field: Vec::new(),
        }),
    }
}

/// Selects the spans that share their value in the column with another span.
fn with_repeated_value(spans: SpanFilter, column: Column) -> SpanSelector {
    SpanSelector::Stages(vec![
        SpanSetStage::Select(SpanSelector::Spans(
            spans.and(matches(column.clone(), Predicate::Exists)),
        )),
        SpanSetStage::GroupBy {
            by: column.into(),
            name: "value".into(),
        },
        SpanSetStage::Where {
            left: SpanSetScalar::Aggregate(SpanSetAggregate::Count, "count".into()),
            op: CompareOp::Greater,
            right: SpanSetScalar::Value(1i64.into()),
        },
    ])
}

/// Returns a plan for the number of calls of each reporter. [`call_counts_by_reporter`] decodes its result.
pub fn reporters_plan(tenant: TenantId, range: TimeRange) -> QueryPlan {
    let by = CallReporter::columns().map(GroupKey::from);
    QueryPlan {
        tenant,
        range,
        filter: is_call(),
        shape: QueryShape::Aggregate(AggregateQuery {
            by: by.into(),
            functions: vec![AggregateFunction::count(None)],
        }),
    }
}

pub fn call_counts_by_reporter(groups: &AggregateGroups) -> BTreeMap<CallReporter, u64> {
    let mut counts = BTreeMap::new();
    for group in 0..groups.len() {
        let mut key = groups.key(group);
        let mut text = || key.next().map(|value| value.text().into_owned()).unwrap_or_default();
        let reporter = CallReporter {
            service: text(),
            scope: text(),
            span_name: text(),
            subject: text(),
        };
        if let [State::Count(count)] = groups.group_states(group).as_slice() {
            *counts.entry(reporter).or_default() += count.get();
        }
    }
    counts
}

/// A token count as the span reports it, and with the cache or reasoning that it left out.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct TokenReport {
    pub(super) reported: u64,
    pub(super) normalized: u64,
}

/// A span in the result of [`candidates_plan`]. Strings are empty if they were not sent.
#[derive(Debug)]
pub(super) struct CallSpan<'g> {
    pub(super) trace: TraceId,
    pub(super) id: SpanId,
    /// The nearest ancestor that is a model, tool or agent span
    pub(super) enclosing: Option<SpanId>,
    /// The nearest ancestor that looks like a model call, even beyond agents and tools
    pub(super) enclosing_call: Option<SpanId>,
    /// The model of the nearest ancestor that names one
    pub(super) enclosing_model: Cow<'g, str>,
    pub(super) start: u64,
    pub(super) duration: u64,
    pub(super) role: SpanRole,
    pub(super) call_id: Cow<'g, str>,
    pub(super) input: Option<TokenReport>,
    pub(super) output: Option<TokenReport>,
    pub(super) rating: u64,
    pub(super) service: Cow<'g, str>,
    pub(super) scope: Cow<'g, str>,
    pub(super) span_name: Cow<'g, str>,
    pub(super) subject: Cow<'g, str>,
}

impl<'g> CallSpan<'g> {
    /// The group key, in the order of the fields.
    fn keys() -> impl Iterator<Item = SpanExpr> {
        let field = |field| SpanExpr::from(Column::Field(field));
        let is_actor = role::is_one_of(&[CALL_ROLES, &[SpanRole::Agent]].concat());
        let of_ancestor = |filter, value| SpanExpr::Related(SpanRelation::Descendant, Box::new((filter, value)));
        let keys = [
            field(SpanField::TraceId),
            field(SpanField::SpanId),
            of_ancestor(is_actor, field(SpanField::SpanId)),
            of_ancestor(role::is_one_of(MODEL_ROLES), field(SpanField::SpanId)),
            enclosing_model(),
            field(SpanField::Start),
            field(SpanField::Duration),
            role::column().into(),
            call_id_column().into(),
            tokens::reported_input().into(),
            computed("GenAI input", tokens::input()).into(),
            tokens::reported_output().into(),
            computed("GenAI output", tokens::output()).into(),
            rating_column().into(),
        ];
        keys.into_iter().chain(CallReporter::columns().map(SpanExpr::from))
    }

    pub(super) fn from_key(mut key: impl Iterator<Item = GroupKeyValue<'g>>) -> Option<Self> {
        let mut next = || key.next().unwrap_or(GroupKeyValue::Missing);
        Some(Self {
            trace: next().text().parse().ok()?,
            id: next().text().parse().ok()?,
            enclosing: span_id(next()),
            enclosing_call: span_id(next()),
            enclosing_model: next().text(),
            start: number(next()).unwrap_or_default(),
            duration: number(next()).unwrap_or_default(),
            role: call_role(&next().text())?,
            call_id: next().text(),
            input: token_report(next(), next()),
            output: token_report(next(), next()),
            rating: number(next()).unwrap_or_default(),
            service: next().text(),
            scope: next().text(),
            span_name: next().text(),
            subject: next().text(),
        })
    }

    /// True for a call that names neither its operation nor its model.
    pub(super) fn has_only_usage(&self) -> bool {
        self.role == SpanRole::InferredModel && self.subject.is_empty()
    }

    pub(super) fn end(&self) -> u64 {
        self.start.saturating_add(self.duration)
    }

    pub(super) fn reporter(&self) -> CallReporter {
        CallReporter {
            service: self.service.to_string(),
            scope: self.scope.to_string(),
            span_name: self.span_name.to_string(),
            subject: self.subject.to_string(),
        }
    }
}

fn call_role(name: &str) -> Option<SpanRole> {
    CALL_ROLES.iter().copied().find(|role| role.name() == name)
}

fn span_id(value: GroupKeyValue<'_>) -> Option<SpanId> {
    Some(value.text()).filter(|id| !id.is_empty())?.parse().ok()
}

fn number(value: GroupKeyValue<'_>) -> Option<u64> {
    match value {
        GroupKeyValue::Double(number) => Some(number as u64),
        other => other.text().parse().ok(),
    }
}

/// A count of 0 is treated as missing: some senders report it when they did not see the usage.
fn token_report(reported: GroupKeyValue<'_>, normalized: GroupKeyValue<'_>) -> Option<TokenReport> {
    Some(TokenReport {
        reported: number(reported).unwrap_or_default(),
        normalized: number(normalized).filter(|count| *count > 0)?,
    })
}
