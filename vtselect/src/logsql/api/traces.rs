//! `traces`: the traces with a span that a query's filter holds for, page by page. Traces are counted where they lie, and their
//! spans stay there.

use axum::extract::{Request, State};
use axum::response::Response;
use common::query::traces::{SpanCounts, SummariesQuery, TraceSummary};
use common::query::{Answer, Column, ColumnRows, Expr, Order, Projection, RowPart, RowValues, Shape};
use serde::Serialize;
use std::collections::BTreeMap;
use std::sync::Arc;

use super::super::ast::Query;
use super::super::exec::{ExecError, Rows};
use super::super::plan::{Layout, Needed};
use super::super::run::Engine;
use super::LogsqlApi;
use super::arguments::Call;
use super::error::{ApiError, ErrorForm};
use super::page::{Cursor, MOST};

/// Traces on a page where the call does not say.
const DEFAULT_LIMIT: usize = 50;

/// `GET /select/logsql/traces?query=…&order=newest|slowest&limit=…&before=…&column=…`, with `start` and `end` as everywhere.
/// `column` may repeat: what is wanted of the span that matched. `before` is what the page before says as `next`.
pub(super) async fn traces(State(api): State<Arc<LogsqlApi>>, request: Request) -> Response {
    respond(&api, request)
        .await
        .unwrap_or_else(|error| error.respond(ErrorForm::Text))
}

async fn respond(api: &LogsqlApi, request: Request) -> Result<Response, ApiError> {
    let call = Call::read(request).await?.into_filter()?;
    let wanted = Wanted::of(&call.call)?;
    api.answer(&call, None, move |engine, query| wanted.list(engine, query))
        .await
}

/// Which page of which list.
struct Wanted {
    order: Order,
    limit: usize,
    before: Cursor,
    /// What is made of the span that matched
    layout: Layout,
}

#[derive(Serialize)]
struct Page<'s> {
    traces: Vec<Listed<'s>>,
    more: bool,
    /// For `before`, if there is more
    next: Option<String>,
}

#[derive(Serialize)]
struct Listed<'s> {
    trace_id: String,
    /// Nanoseconds since 1970, which are too many for numbers in JavaScript
    start: String,
    end: String,
    /// `null` if no span without a parent is stored
    root: Option<Root<'s>>,
    spans: u64,
    failed: u64,
    /// Spans whose parent is not stored
    orphans: u64,
    services: Vec<Service<'s>>,
    #[serde(rename = "match")]
    matched: Option<Match<'s>>,
}

#[derive(Serialize)]
struct Root<'s> {
    service: &'s str,
    name: &'s str,
}

#[derive(Serialize)]
struct Service<'s> {
    name: &'s str,
    spans: u64,
    failed: u64,
}

/// The span that gives the trace its place in the list.
#[derive(Serialize)]
struct Match<'s> {
    span_id: String,
    service: String,
    name: &'s str,
    start: String,
    duration: u64,
    /// How many spans matched
    spans: u64,
    columns: BTreeMap<String, String>,
}

/// The argument `order`.
pub(super) fn order(call: &Call) -> Result<Order, ApiError> {
    match call.get("order") {
        None | Some("newest") => Ok(Order::Newest),
        Some("slowest") => Ok(Order::Slowest),
        Some(other) => Err(ApiError::bad_request(format!(
            "order must be newest or slowest; got {other:?}"
        ))),
    }
}

impl Wanted {
    fn of(call: &Call) -> Result<Self, ApiError> {
        let order = order(call)?;
        let limit = match usize::try_from(call.count("limit")?) {
            Ok(0) => DEFAULT_LIMIT,
            Ok(limit) if limit <= MOST => limit,
            _ => {
                return Err(ApiError::bad_request(format!("limit must be at most {MOST}")));
            }
        };
        let columns = Needed::Fields(call.all("column").into_iter().filter(|name| !name.is_empty()).collect());
        Ok(Self {
            order,
            limit,
            before: call
                .get("before")
                .map(str::parse)
                .transpose()
                .map_err(ApiError::bad_request)?
                .unwrap_or_default(),
            layout: Layout::new(&columns).map_err(|error| ApiError::bad_request(error.to_string()))?,
        })
    }

    fn list(&self, engine: &Engine, query: &Query) -> Result<String, ExecError> {
        let mut columns = vec![Column::service()];
        if let Projection::Columns(wanted) = self.layout.projection() {
            columns.extend(wanted);
        }
        let columns = columns.into_iter().map(Expr::Column).collect();
        let most = self.before.most(self.limit);
        let shape = Shape::Summaries(SummariesQuery::new(most, self.order, 1, columns));
        let (answer, _account) = engine.answer(query, shape)?;
        let found = match &answer {
            Answer::Summaries { found, .. } => found.as_slice(),
            _ => &[],
        };
        if found.is_empty() {
            engine.limits().partial().check_empty_result()?;
        }
        let (page, next) = self.before.page(found, self.limit, most);
        let columns = self.columns(page, engine);
        let listed = page
            .iter()
            .enumerate()
            .map(|(row, found)| Listed::of(found, row, &columns));
        let page = Page {
            traces: listed.collect(),
            more: next.is_some(),
            next: next.map(|next| next.to_string()),
        };
        serde_json::to_string(&page).map_err(|error| ExecError::Invalid(error.to_string()))
    }

    /// The wanted columns as texts: a row for each trace.
    fn columns(&self, page: &[TraceSummary], engine: &Engine) -> Rows {
        let value = |found: &TraceSummary, at: usize| found.sets.first()?.spans.first()?.values.get(at)?.clone();
        let count = match self.layout.projection() {
            Projection::Columns(columns) => columns.len(),
            Projection::Spans => 0,
        };
        // The first one is the service.
        let columns = (1..=count).map(|at| RowValues::Values(page.iter().map(|found| value(found, at)).collect()));
        let part = ColumnRows {
            len: page.len(),
            columns: columns.collect(),
        };
        self.layout.rows(RowPart::Columns(part), &mut engine.streams())
    }
}

impl<'s> Listed<'s> {
    fn of(found: &'s TraceSummary, row: usize, columns: &Rows) -> Self {
        let SpanCounts { spans, errors } = found.counts();
        let services = found.services.iter().map(|(name, counts)| Service {
            name,
            spans: counts.spans,
            failed: counts.errors,
        });
        Self {
            trace_id: found.trace_id.to_string(),
            start: found.start.0.to_string(),
            end: found.end.0.to_string(),
            root: found.root.as_ref().map(|root| Root {
                service: &root.service,
                name: &root.name,
            }),
            spans,
            failed: errors,
            orphans: found.orphans,
            services: services.collect(),
            matched: Match::of(found, row, columns),
        }
    }
}

impl<'s> Match<'s> {
    fn of(found: &'s TraceSummary, row: usize, columns: &Rows) -> Option<Self> {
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
    use crate::query::QueryRunner;
    use axum::body::{Body, to_bytes};
    use common::contract::{BatchWrite, SpanSink as _};
    use common::ids::{RequestId, SpanId, TenantId, TraceId};
    use common::memory::MemoryStore;
    use common::otlp::encode::{by_origin, protobuf};
    use common::schedule::WorkPool;
    use common::span::{Resource, Span, StatusCode};
    use common::time::UnixNanos;
    use common::value::Attribute;
    use serde_json::{Value, json};
    use tower::ServiceExt as _;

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

    /// Traces of a shop that asks its cart; the later, the faster.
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

    async fn ask(arguments: &str) -> (u16, Value) {
        let store = MemoryStore::new();
        let otlp = protobuf(by_origin(&traces()));
        let batch = BatchWrite {
            tenant: TenantId::default(),
            request_id: RequestId::of(TenantId::default(), &otlp),
            otlp: otlp.into(),
        };
        store.write(batch).await.unwrap();
        let pool = Arc::new(WorkPool::new("test", 1).unwrap());
        let runner = QueryRunner::new(&SelectConfig::default(), Arc::new(store), pool);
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
        let (status, page) = ask(filter).await;
        assert_eq!(status, 200, "{page}");
        let expected = json!({
            "trace_id": "03".repeat(16),
            "start": "3000",
            "end": "3100",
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
            let (_, page) = ask(&first).await;
            assert_eq!(ids(&page), expected[..2]);
            let (_, rest) = ask(&format!("{first}&before={}", page["next"].as_str().unwrap())).await;
            assert_eq!(ids(&rest), expected[2..]);
            assert_eq!((&rest["more"], &rest["next"]), (&json!(false), &Value::Null));
        }
    }

    #[tokio::test]
    async fn what_cannot_be_listed_is_said() {
        for (arguments, says) in [
            ("query=*&order=oldest", "newest or slowest"),
            ("query=*&limit=10001", "at most 10000"),
            ("query=*&before=x", "before must be"),
            ("query=*|limit+5", "a filter without pipes"),
            ("query=*&column=event:event_attr:a", "index"),
        ] {
            let (status, answer) = ask(arguments).await;
            assert_eq!(status, 400, "{arguments}: {answer}");
            assert!(answer.as_str().unwrap().contains(says), "{arguments}: {answer}");
        }
        assert_eq!(ask("query=*|limit+5&ignore_pipes=1").await.0, 200);
    }
}
