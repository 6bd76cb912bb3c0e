//! `calls`: which service calls which, for any filter: it holds for the span that the called service recorded, or for the
//! caller's where that is all there is.

use axum::extract::{Request, State};
use axum::response::Response;
use common::contract::QueryError;
use common::query::graph::{Connection, GraphQuery, ServiceEdge};
use common::query::{Answer, Shape};
use serde::Serialize;
use std::sync::Arc;

use super::super::ast::Query;
use super::super::exec::ExecError;
use super::super::run::Engine;
use super::LogsqlApi;
use super::arguments::Call;
use super::error::{ApiError, ErrorForm};
use crate::findings::calls_near;

/// How many steps from a service are followed if the call does not say, and at most.
const DEPTH: u64 = 1;
const MAX_DEPTH: u64 = 10;

#[derive(Serialize)]
struct Calls<'e> {
    calls: Vec<Called<'e>>,
}

#[derive(Serialize)]
struct Called<'e> {
    client: &'e str,
    server: &'e str,
    /// `direct`, `messaging`, `database`, `from_outside` or `to_outside`
    connection: &'static str,
    calls: u64,
    failed: u64,
    /// Nanoseconds, as the called service took them
    p50: f64,
    p95: f64,
    /// Nanoseconds that messages waited
    #[serde(skip_serializing_if = "Option::is_none")]
    wait_p50: Option<f64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    wait_p95: Option<f64>,
    /// Calls of a service that it did not record
    #[serde(skip_serializing_if = "Option::is_none")]
    unanswered: Option<Unanswered<'e>>,
}

#[derive(Serialize)]
struct Unanswered<'e> {
    calls: u64,
    /// Where most of them went
    address: &'e str,
}

/// `GET /select/logsql/calls?query=…&service=…&depth=…`, with `start` and `end` as everywhere. Without a service: all calls; with one, those that lead
/// to it or from it in `depth` steps.
pub(super) async fn calls(State(api): State<Arc<LogsqlApi>>, request: Request) -> Response {
    respond(&api, request)
        .await
        .unwrap_or_else(|error| error.respond(ErrorForm::Text))
}

async fn respond(api: &LogsqlApi, request: Request) -> Result<Response, ApiError> {
    let call = Call::read(request).await?.into_filter()?;
    let service = call.call.get("service").map(str::to_owned);
    let depth = match call.call.count("depth")? {
        0 => DEPTH,
        depth if depth <= MAX_DEPTH => depth,
        _ => {
            return Err(ApiError::bad_request(format!("depth must be at most {MAX_DEPTH}")));
        }
    };
    api.answer(&call, None, move |engine, query| {
        let mut edges = match edges(engine, query, GraphQuery::details()) {
            // Storage nodes of an earlier release know neither waits nor addresses. What else is invalid is refused once more.
            Err(ExecError::Source(QueryError::Invalid(_))) => edges(engine, query, GraphQuery::summary()),
            found => found,
        }?;
        if let Some(service) = &service {
            edges = calls_near(edges, service, depth);
        }
        let calls = edges.iter().map(Called::of).collect();
        serde_json::to_string(&Calls { calls }).map_err(|error| ExecError::Invalid(error.to_string()))
    })
    .await
}

fn edges(engine: &Engine, query: &Query, what: GraphQuery) -> Result<Vec<ServiceEdge>, ExecError> {
    let (answer, _account) = engine.answer(query, Shape::ServiceGraph(what))?;
    Ok(match &answer {
        Answer::Groups { groups, .. } => ServiceEdge::all(groups),
        _ => Vec::new(),
    })
}

impl<'e> Called<'e> {
    fn of(edge: &'e ServiceEdge) -> Self {
        Self {
            client: &edge.client,
            server: &edge.server,
            connection: match edge.connection {
                Connection::Direct => "direct",
                Connection::Messaging | Connection::Linked => "messaging",
                Connection::Database => "database",
                Connection::FromOutside => "from_outside",
                Connection::ToOutside => "to_outside",
            },
            calls: edge.calls,
            failed: edge.failed,
            p50: edge.time_at(0.5),
            p95: edge.time_at(0.95),
            wait_p50: edge.wait_at(0.5),
            wait_p95: edge.wait_at(0.95),
            unanswered: edge.address.as_deref().map(|address| Unanswered {
                calls: edge.unanswered,
                address,
            }),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::SelectConfig;
    use crate::query::QueryRunner;
    use async_trait::async_trait;
    use axum::body::{Body, to_bytes};
    use common::contract::{AnswerStream, BatchWrite, QueryContext, SpanSink as _, SpanSource};
    use common::ids::{RequestId, SpanId, TenantId, TraceId};
    use common::memory::MemoryStore;
    use common::otlp::encode::protobuf;
    use common::query::Plan;
    use common::schedule::WorkPool;
    use common::span::{Span, SpanKind};
    use common::time::UnixNanos;
    use common::wire::Schema;

    /// Refuses what a storage node of release 0.2.0 cannot be asked.
    struct OfSchema2(MemoryStore);

    #[async_trait]
    impl SpanSource for OfSchema2 {
        async fn query(&self, plan: Plan, context: QueryContext) -> Result<AnswerStream, QueryError> {
            match Schema::for_plan(&plan, &[1, 2]) {
                Some(_) => self.0.query(plan, context).await,
                None => Err(QueryError::Invalid("it does not know such queries".to_owned())),
            }
        }
    }

    #[tokio::test]
    async fn storage_of_an_earlier_release_tells_what_it_knows() {
        let request = Span {
            trace_id: TraceId([1; 16]),
            span_id: SpanId([1; 8]),
            kind: SpanKind::SERVER,
            start: UnixNanos(1_000),
            end: UnixNanos(2_000),
            ..Span::default()
        };
        let (store, tenant, otlp) = (MemoryStore::new(), TenantId::default(), protobuf(&[request]));
        let write = BatchWrite {
            tenant,
            request_id: RequestId::of(tenant, &otlp),
            otlp: otlp.into(),
        };
        store.write(write).await.unwrap();
        let pool = Arc::new(WorkPool::new("test", 1).unwrap());
        let runner = QueryRunner::new(&SelectConfig::default(), Arc::new(OfSchema2(store)), pool);
        let api = Arc::new(LogsqlApi::new(Arc::new(runner)));
        let response = calls(State(api), Request::get("/?query=*").body(Body::empty()).unwrap()).await;
        let body = to_bytes(response.into_body(), usize::MAX).await.unwrap();
        let body = String::from_utf8_lossy(&body);
        assert!(body.contains(r#""connection":"from_outside","calls":1,"#), "{body}");
    }
}
