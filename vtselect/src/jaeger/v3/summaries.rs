//! What the UI lists of a search's traces. The traces are judged and counted where they lie, and their spans stay there.

use super::super::JaegerApi;
use super::super::envelope::ApiError;
use super::super::handlers::Call;
use super::super::service::shown;
use super::answer::{Failed, success};
use super::page::Position;
use super::params;
use axum::extract::State;
use axum::response::Response;
use common::query::traces::{Aggregate, Choice, Scalar, SpanCounts, Stage, SummariesQuery, TraceSummary};
use common::query::{Answer, Column, Comparison, Expr, Filter, Order, Plan, Predicate, Shape, SpanField};
use serde::Serialize;
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Summaries<'s> {
    summaries: Vec<Summary<'s>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    next_page_token: Option<String>,
}

/// As protobuf has it in JSON: zeros and empty texts are left out.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Summary<'s> {
    trace_id: String,
    #[serde(skip_serializing_if = "is_default")]
    root_service_name: Cow<'s, str>,
    #[serde(skip_serializing_if = "is_default")]
    root_operation_name: &'s str,
    min_start_time_unix_nano: String,
    max_end_time_unix_nano: String,
    #[serde(flatten)]
    counts: Counts,
    #[serde(skip_serializing_if = "is_default")]
    orphan_span_count: u64,
    services: Vec<Service<'s>>,
}

#[derive(Serialize)]
struct Service<'s> {
    name: Cow<'s, str>,
    #[serde(flatten)]
    counts: Counts,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Counts {
    span_count: u64,
    #[serde(skip_serializing_if = "is_default")]
    error_span_count: u64,
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

/// `GET /api/v3/trace-summaries`: the traces that `GET /api/v3/traces` finds.
pub(super) async fn summaries(State(api): State<Arc<JaegerApi>>, call: Call) -> Result<Response, Failed> {
    let tenant = call.tenant()?;
    let search = params::search(&call.params, api.max_traces)?;
    let (limit, page) = (search.limit, search.page);
    // One more tells whether there is another page.
    let query = SummariesQuery::new(limit + usize::from(page.is_some()), Order::Newest, 0, Vec::new());
    let mut plan = search.plan(tenant, Shape::Summaries(query));
    if let Some(after) = page.and_then(|page| page.after) {
        go_on_after(&mut plan, after);
    }
    let whole = call.ask(&api, plan).await?;
    let found = match &whole.answer {
        Answer::Summaries { found, .. } => found.as_slice(),
        _ => &[],
    };
    if found.is_empty() {
        whole.partial.check_not_found().map_err(ApiError::from)?;
    }
    let last = found.get(limit.saturating_sub(1)).filter(|_| found.len() > limit);
    let answer = Summaries {
        summaries: found.iter().take(limit).map(Summary::of).collect(),
        next_page_token: last.map(|last| Position::of_trace(last.rank, last.trace_id).to_string()),
    };
    success(&answer, whole.partial.is_set())
}

/// Leaves out the traces of earlier pages. An earlier end would not do: they would be found again by their older spans.
fn go_on_after(plan: &mut Plan, after: Position) {
    let starts = |min: i128, max: i128| Filter::Test(Column::Field(SpanField::Start), Predicate::Int { min, max });
    let (start, id) = (i128::from(after.start()), Expr::Value(after.trace.to_string().into()));
    let higher_id = Filter::compare(Column::Field(SpanField::TraceId), Comparison::Greater, id);
    let behind = Filter::any(vec![starts(0, start - 1), starts(start, start).and(higher_id)]);
    let count = || Scalar::Aggregate(Aggregate::Count, "count".into());
    if let Shape::Summaries(query) = &mut plan.shape {
        query.stages.push(Stage::Where {
            left: Scalar::Of(Box::new((vec![Stage::Choose(Choice::Spans(behind))], count()))),
            how: Comparison::Equal,
            right: count(),
        });
    }
    // Spans behind the time range gave no trace its place.
    plan.filter = plan.filter.clone().and(starts(0, plan.range.end.0.into()));
    plan.range.end.0 = plan.range.end.0.min(after.start());
}

impl<'s> Summary<'s> {
    fn of(found: &'s TraceSummary) -> Self {
        // Services without a name and those of the name that these are shown under look alike.
        let mut services: BTreeMap<Cow<'s, str>, SpanCounts> = BTreeMap::new();
        for (name, counts) in &found.services {
            let all = services.entry(shown(&**name)).or_default();
            all.spans += counts.spans;
            all.errors += counts.errors;
        }
        let services = services.into_iter().map(|(name, counts)| Service {
            name,
            counts: counts.into(),
        });
        let root = found.root.as_ref();
        Self {
            trace_id: found.trace_id.to_string(),
            root_service_name: root.map(|root| shown(&*root.service)).unwrap_or_default(),
            root_operation_name: root.map(|root| &*root.name).unwrap_or_default(),
            min_start_time_unix_nano: found.start.0.to_string(),
            max_end_time_unix_nano: found.end.0.to_string(),
            counts: found.counts().into(),
            orphan_span_count: found.orphans,
            services: services.collect(),
        }
    }
}

impl From<SpanCounts> for Counts {
    fn from(counts: SpanCounts) -> Self {
        Self {
            span_count: counts.spans,
            error_span_count: counts.errors,
        }
    }
}
