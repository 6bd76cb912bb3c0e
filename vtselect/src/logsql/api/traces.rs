//! The `traces` endpoint: lists, page by page, the traces that have a span matching the query's filter. The storage
//! nodes summarize the traces, so their spans are not transferred.

use axum::extract::{Request, State};
use common_plan::contract::CaveatReason;
use common_plan::contract::PlanHints;
use common_plan::query::traces::{SpanCounts, SummariesQuery, TraceSummary};
use common_plan::query::{
    Column, ColumnRows, QueryShape, ResultRowBatch, RowProjection, RowValues, SpanExpr, TraceOrder,
};
use serde::Serialize;
use std::collections::BTreeMap;
use std::sync::Arc;
use utoipa::ToSchema;

use super::LogsqlApi;
use super::arguments::{LogsqlArgs, LogsqlFilterParams, LogsqlRequest};
use super::error::{LogsqlApiError, LogsqlResponse};
use super::pagination::{MAX_LISTED_TRACES, TraceListCursor};
use crate::logsql::run::LogsqlEngine;
use vtselect_logsql::ast::LogsqlQuery;
use vtselect_logsql::exec::{ExecError, RowBlock};
use vtselect_logsql::plan::{NeededFields, RowLayout};
use vtselect_runner::http::ResponseWriter;
use vtselect_runner::http::openapi::{PartialResponseParam, TenantHeaders};
use vtselect_runner::query::ResultKind;

/// Default number of traces per page.
const DEFAULT_LIMIT: usize = 50;

/// Lists the traces that have a matching span, page by page.
#[utoipa::path(
    method(get, post),
    path = "/select/logsql/traces",
    params(
        TenantHeaders,
        LogsqlFilterParams,
        PartialResponseParam,
        ("order" = Option<String>, Query, description = "The sort order of traces: `newest` (default) or `slowest`."),
        ("limit" = Option<u64>, Query, maximum = 10000, description = "Traces per page. Default: 50."),
        ("before" = Option<String>, Query, description = "The `next` value of the previous page."),
        ("column" = Option<Vec<String>>, Query, description = "Fields of the matching span to return."),
        ("overlap" = Option<bool>, Query, description = "Also match spans still running at `start`. Default: true."),
    ),
    responses((status = 200, description = "One page of traces.", body = TraceListPage))
)]
pub(super) async fn list_traces(State(api): State<Arc<LogsqlApi>>, request: Request) -> LogsqlResponse {
    let mut request = LogsqlArgs::from_request(request).await?.into_filter()?;
    request.result_kind = ResultKind::Traces;
    let params = TraceListParams::from_request(&request)?;
    api.execute_json(&request, move |engine, query, out| {
        params.query_page(engine, query, out)
    })
    .await
}

/// The order, page and columns of a trace list request.
struct TraceListParams {
    order: TraceOrder,
    limit: usize,
    before: TraceListCursor,
    matches_overlap: bool,
    /// The requested fields of the matching span.
    layout: RowLayout,
}

/// One page of matching traces.
#[derive(Serialize, ToSchema)]
struct TraceListPage<'s> {
    traces: Vec<TraceListEntry<'s>>,
    /// True if there is another page.
    more: bool,
    /// The `before` value for the next page, if there is one.
    #[schema(required)]
    next: Option<String>,
}

/// A summary of one trace.
#[derive(Serialize, ToSchema)]
struct TraceListEntry<'s> {
    trace_id: String,
    /// Unix nanoseconds, as a string because they exceed the precision of JavaScript numbers.
    start: String,
    end: String,
    /// The sort key in nanoseconds: the latest start or the longest duration of the matching spans in the time range.
    rank: String,
    /// `null` if no root span is stored.
    #[schema(required)]
    root: Option<RootSpanJson<'s>>,
    spans: u64,
    /// Number of spans whose `derived:outcome` is `failed`.
    failed: u64,
    /// Number of spans whose parent is not stored.
    orphans: u64,
    services: Vec<ServiceCountsJson<'s>>,
    #[serde(rename = "match")]
    #[schema(required)]
    matched: Option<MatchedSpanJson<'s>>,
}

/// The root span of a trace.
#[derive(Serialize, ToSchema)]
struct RootSpanJson<'s> {
    service: &'s str,
    name: &'s str,
}

/// The span counts of one service in a trace.
#[derive(Serialize, ToSchema)]
struct ServiceCountsJson<'s> {
    name: &'s str,
    spans: u64,
    failed: u64,
}

/// The span that determines the trace's position in the list.
#[derive(Serialize, ToSchema)]
struct MatchedSpanJson<'s> {
    span_id: String,
    service: String,
    name: &'s str,
    start: String,
    /// Nanoseconds.
    duration: u64,
    /// Number of matching spans.
    spans: u64,
    /// The requested fields that the span has.
    columns: BTreeMap<String, String>,
}

/// Parses the `order` argument.
pub(super) fn parse_order(args: &LogsqlArgs) -> Result<TraceOrder, LogsqlApiError> {
    match args.get("order") {
        None | Some("newest") => Ok(TraceOrder::Newest),
        Some("slowest") => Ok(TraceOrder::Slowest),
        Some(other) => Err(LogsqlApiError::bad_request(format!(
            "order must be newest or slowest; got {other:?}"
        ))),
    }
}

impl TraceListParams {
    fn from_request(request: &LogsqlRequest) -> Result<Self, LogsqlApiError> {
        let args = &request.args;
        let allows_overlap = args.get("overlap").is_none() || args.is_enabled("overlap");
        let order = parse_order(args)?;
        let limit = match usize::try_from(args.get_u64("limit")?) {
            Ok(0) => DEFAULT_LIMIT,
            Ok(limit) if limit <= MAX_LISTED_TRACES => limit,
            _ => {
                return Err(LogsqlApiError::bad_request(format!(
                    "limit must be at most {MAX_LISTED_TRACES}"
                )));
            }
        };
        let columns = NeededFields::Fields(
            args.get_all("column")
                .into_iter()
                .filter(|name| !name.is_empty())
                .collect(),
        );
        Ok(Self {
            order,
            limit,
            // `_time` always refers to the start of a span.
            matches_overlap: allows_overlap && request.window.start > 0 && !request.has_own_start,
            before: args
                .get("before")
                .map(str::parse::<TraceListCursor>)
                .transpose()?
                .unwrap_or_default(),
            layout: RowLayout::new(&columns).map_err(|error| LogsqlApiError::bad_request(error.to_string()))?,
        })
    }

    fn query_page(
        &self,
        engine: &LogsqlEngine,
        query: &LogsqlQuery,
        out: &mut ResponseWriter,
    ) -> Result<(), ExecError> {
        let mut columns = vec![Column::service()];
        if let RowProjection::Columns(requested) = self.layout.projection() {
            columns.extend(requested);
        }
        let columns = columns.into_iter().map(SpanExpr::Column).collect();
        let search_limit = self.before.search_limit(self.limit);
        let shape =
            QueryShape::Summaries(SummariesQuery::new(search_limit, self.order, 1, columns).counting_failures());
        let (result, _account) =
            engine.execute_shape_with_hints(query, shape, PlanHints::for_search(self.matches_overlap))?;
        let found = result.into_summaries()?;
        if found.is_empty() {
            engine.limits().caveats().check_empty_result()?;
        }
        let (page, next) = self.before.page(&found, self.limit, search_limit);
        if next.is_none() && found.len() >= MAX_LISTED_TRACES {
            let message =
                format!("the list ends after {MAX_LISTED_TRACES} traces: narrow the filter or the time range");
            engine.limits().caveats().add(CaveatReason::LimitReached, &message);
        }
        let columns = self.requested_columns(page, engine);
        let listed = page
            .iter()
            .enumerate()
            .map(|(row, found)| TraceListEntry::from_summary(found, row, &columns));
        let page = TraceListPage {
            traces: listed.collect(),
            more: next.is_some(),
            next: next.map(|next| next.to_string()),
        };
        Ok(out.json(&page)?)
    }

    /// Returns the requested columns as strings, with one row per trace.
    fn requested_columns(&self, page: &[TraceSummary], engine: &LogsqlEngine) -> RowBlock {
        let value = |found: &TraceSummary, index: usize| found.sets.first()?.spans.first()?.values.get(index)?.clone();
        let count = match self.layout.projection() {
            RowProjection::Columns(columns) => columns.len(),
            RowProjection::Spans => 0,
        };
        // Column 0 is the service.
        let columns =
            (1..=count).map(|index| RowValues::Values(page.iter().map(|found| value(found, index)).collect()));
        let part = ColumnRows {
            len: page.len(),
            columns: columns.collect(),
        };
        self.layout
            .to_rows(ResultRowBatch::Columns(part), &mut engine.new_stream_cache())
    }
}

impl<'s> TraceListEntry<'s> {
    fn from_summary(found: &'s TraceSummary, row: usize, columns: &RowBlock) -> Self {
        let SpanCounts { spans, errors } = found.counts();
        let services = found.services.iter().map(|(name, counts)| ServiceCountsJson {
            name,
            spans: counts.spans,
            failed: counts.errors,
        });
        Self {
            trace_id: found.trace_id.to_string(),
            start: found.start.0.to_string(),
            end: found.end.0.to_string(),
            rank: found.rank.to_string(),
            root: found.root.as_ref().map(|root| RootSpanJson {
                service: &root.service,
                name: &root.name,
            }),
            spans,
            failed: errors,
            orphans: found.orphans,
            services: services.collect(),
            matched: MatchedSpanJson::from_summary(found, row, columns),
        }
    }
}

impl<'s> MatchedSpanJson<'s> {
    fn from_summary(found: &'s TraceSummary, row: usize, columns: &RowBlock) -> Option<Self> {
        let set = found.sets.first()?;
        let span = set.spans.first()?;
        let service = span.values.first().and_then(Option::as_ref);
        let columns = columns.columns.iter().filter_map(|column| {
            let text = column.values.get(row).filter(|text| !text.is_empty())?;
            Some((column.name.to_string(), text.to_string()))
        });
        Some(Self {
            span_id: span.span_id.to_string(),
            service: service.map(|service| service.to_text()).unwrap_or_default(),
            name: &span.name,
            start: span.start.0.to_string(),
            duration: span.duration,
            spans: set.matched,
            columns: columns.collect(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::SelectConfig;
    use axum::body::{Body, to_bytes};
    use common_memory_store::MemoryStore;
    use common_model::ids::{RequestId, SpanId, TenantId, TraceId};
    use common_model::otlp::encode::{group_by_origin, protobuf};
    use common_model::span::{Resource, Span, StatusCode};
    use common_model::time::UnixNanos;
    use common_model::value::Attribute;
    use common_plan::contract::{BatchWrite, SpanSink as _};
    use common_plan::schedule::QueryThreadPool;
    use serde_json::{Value, json};
    use tower::ServiceExt as _;
    use vtselect_runner::query::QueryRunner;

    fn span(trace: u8, id: u8, (start, duration): (u64, u64), service: &str) -> Span {
        let resource = Resource {
            attributes: vec![Attribute::new("service.name", service)],
            ..Resource::default()
        };
        Span {
            trace_id: TraceId([trace; 16]),
            span_id: SpanId([id; 8]),
            parent_span_id: (id > 1).then_some(SpanId([id - 1; 8])),
            name: format!("of {service}").into(),
            start: UnixNanos(start),
            end: UnixNanos(start + duration),
            attributes: vec![Attribute::new("n", i64::from(trace))],
            resource: Arc::new(resource),
            ..Span::default()
        }
    }

    /// Traces in which a shop service calls a cart service. Later traces are faster.
    fn traces() -> Vec<Span> {
        (1..=3)
            .flat_map(|trace| {
                let start = u64::from(trace) * 1_000;
                let cart = Span {
                    status_code: StatusCode::ERROR,
                    ..span(trace, 2, (start + 1, 40 - u64::from(trace)), "cart")
                };
                [span(trace, 1, (start, 100), "shop"), cart]
            })
            .collect()
    }

    async fn get_traces(arguments: &str) -> (u16, Value) {
        let store = MemoryStore::new();
        let otlp = protobuf(group_by_origin(&traces()));
        let batch = BatchWrite {
            tenant: TenantId::default(),
            request_id: RequestId::from_body(TenantId::default(), &otlp),
            otlp: otlp.into(),
        };
        store.write(batch).await.unwrap();
        let pool = Arc::new(QueryThreadPool::new("test", 1).unwrap());
        let runner = QueryRunner::new(SelectConfig::default().runner_options(), Arc::new(store), pool);
        let request = Request::get(format!("/traces?{arguments}"))
            .body(Body::empty())
            .unwrap();
        let response = LogsqlApi::new(Arc::new(runner))
            .router()
            .oneshot(request)
            .await
            .unwrap();
        let status = response.status().as_u16();
        let body = to_bytes(response.into_body(), usize::MAX).await.unwrap();
        let text = String::from_utf8(body.to_vec()).unwrap();
        (status, serde_json::from_str(&text).unwrap_or(Value::String(text)))
    }

    fn ids(page: &Value) -> Vec<u64> {
        let traces = page["traces"].as_array().unwrap().iter();
        traces
            .map(|trace| u64::from_str_radix(&trace["trace_id"].as_str().unwrap()[..2], 16).unwrap())
            .collect()
    }

    #[tokio::test]
    async fn a_trace_is_listed_with_the_span_that_matched() {
        let filter = "query=%22resource_attr:service.name%22:=cart&column=span_attr:n&column=kind&limit=1";
        let (status, page) = get_traces(filter).await;
        assert_eq!(status, 200, "{page}");
        let expected = json!({
            "trace_id": "03".repeat(16),
            "start": "3000",
            "end": "3100",
            "rank": "3001",
            "root": {"service": "shop", "name": "of shop"},
            "spans": 2,
            "failed": 1,
            "orphans": 0,
            "services": [
                {"name": "cart", "spans": 1, "failed": 1},
                {"name": "shop", "spans": 1, "failed": 0},
            ],
            "match": {
                "span_id": "0202020202020202",
                "service": "cart",
                "name": "of cart",
                "start": "3001",
                "duration": 37,
                "spans": 1,
                "columns": {"span_attr:n": "3"},
            },
        });
        assert_eq!(page["traces"], json!([expected]));
        assert_eq!(page["more"], true);
    }

    #[tokio::test]
    async fn pages_follow_each_other_in_either_order() {
        for (order, expected) in [("newest", [3, 2, 1]), ("slowest", [1, 2, 3])] {
            let first = format!("query=name:%22of%20cart%22&order={order}&limit=2");
            let (_, page) = get_traces(&first).await;
            assert_eq!(ids(&page), expected[..2]);
            let (_, rest) = get_traces(&format!("{first}&before={}", page["next"].as_str().unwrap())).await;
            assert_eq!(ids(&rest), expected[2..]);
            assert_eq!((&rest["more"], &rest["next"]), (&json!(false), &Value::Null));
        }
    }

    #[tokio::test]
    async fn invalid_arguments_are_rejected_with_a_reason() {
        for (arguments, expected) in [
            ("query=*&order=oldest", "newest or slowest"),
            ("query=*&limit=10001", "at most 10000"),
            ("query=*&before=x", "before must be"),
            ("query=*|limit+5", "a filter without pipes"),
            ("query=*&column=event:event_attr:a", "index"),
        ] {
            let (status, body) = get_traces(arguments).await;
            assert_eq!(status, 400, "{arguments}: {body}");
            assert!(body.as_str().unwrap().contains(expected), "{arguments}: {body}");
        }
        assert_eq!(get_traces("query=*|limit+5&ignore_pipes=1").await.0, 200);
    }
}
