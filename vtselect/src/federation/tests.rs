use super::credentials::RemoteCredentials;
use super::endpoint::RemoteEndpoint;
use super::failure::MemberFailure;
use super::health::EndpointHealth;
use super::protocol::{
    MalformedFrame, MemberInfo, PLAN_CONTENT_TYPE, PLAN_PATH, PlanFrame, PlanRequest, SILENCE_TIMEOUT,
};
use super::response::{FrameReader, ResultReader};
use super::server::response_body;
use super::settings::new_client;
use super::{MemberCredentialsConfig, file, storage_nodes};
use crate::{SelectConfig, http_router};
use axum::body::Body;
use axum::http::{Method, StatusCode};
use axum::routing::get;
use axum::{Json, Router};
use bytes::{Bytes, BytesMut};
use common_base::tls::CallerTlsConfig;
use common_cluster::NodeResponsePart;
use common_memory_store::MemoryStore;
use common_model::ids::TenantId;
use common_model::time::TimeRange;
use common_plan::contract::{QueryContext, QueryError};
use common_plan::query::{CatalogQuery, QueryPlan, QueryResult, QueryShape, SpanFilter};
use common_plan::schedule::QueryThreadPool;
use common_plan::wire::WireSchema;
use common_server::rpc::StorageNodesConfig;
use common_server::rpc::result_frames::{self, ResultAssembler};
use futures::{TryStreamExt as _, stream};
use prost::Message as _;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpListener;
use tokio::sync::mpsc;
use tokio::time::Instant;
use vtselect_runner::query::federation::{MemberCall, MemberEndpoint as _};

const MEMBER: &str = "[[member]]\nname = 'eu'\nurls = ['http://eu.example/']\n";

#[tokio::test]
async fn windows_with_the_same_boundary_have_no_gap_and_no_overlap() {
    let text =
        format!("{MEMBER}until = '2027-01-10T00:00:00Z'\n[[member]]\nname = 'local'\nfrom = 2027-01-10T00:00:00Z");
    let settings = file::parse(&text).unwrap();
    let old = &settings.members[0].coverage;
    let new = settings.local.as_ref().unwrap();
    assert_eq!(old.window.end.0 + 1, new.window.start.0);
    assert!(old.overlaps(old) && !old.overlaps(new));
}

#[tokio::test]
async fn invalid_files_are_rejected_without_quoting_secrets() {
    for (addition, expected) in [
        (MEMBER, "the name eu is listed twice"),
        (
            "[[member]]\nname = 'us'\nurls = ['http://EU.example:80']",
            "http://eu.example is listed twice",
        ),
        ("[[member]]\nname = 'us'", "urls is required"),
        ("[[member]]\nname = 'a,b'", "a name consists of"),
        ("[[member]]\nname = 'local'\nusername = 'a'", "means this deployment"),
        ("token = 'hunter2'", "unknown field `token`"),
        (
            "[archive]\nurl = 'http://a.example'\nowner = 'a'",
            "unknown field `owner`",
        ),
        ("[archive]\nurl = 'http://a:hunter2@a.example'", "no credentials"),
        ("username = 'a'", "both a username and a password"),
        ("tls_server_name = 'a'", "https://"),
        ("tenants = { '1' = '2', '1:0' = '3' }", "tenant 1:0 is listed twice"),
        ("from = 'yesterday'", "must be times"),
        ("until = '1970-01-01T00:00:00Z'", "later than from"),
    ] {
        let error = file::parse(&format!("{MEMBER}{addition}")).err().unwrap().to_string();
        assert!(error.contains(expected) && !error.contains("hunter2"), "{error}");
    }
}

#[tokio::test]
async fn each_address_gets_its_own_token() {
    let nodes = StorageNodesConfig {
        storage_node: vec!["eu.example:1".to_owned(), "us.example:1".to_owned()],
        ..StorageNodesConfig::default()
    };
    let second_header = |tokens: &str| {
        let credentials = MemberCredentialsConfig {
            storage_node_bearer_token: tokens.split(',').map(str::to_owned).collect(),
            ..MemberCredentialsConfig::default()
        };
        let settings = storage_nodes::to_settings(&nodes, &credentials).ok()?;
        let request = settings.members[1].mirrors[0].request_without_tenant(Method::GET, "/");
        Some(request.headers_ref().unwrap()["authorization"].clone())
    };
    assert_eq!(second_header("a").unwrap(), "Bearer a");
    assert_eq!(second_header("a,b").unwrap(), "Bearer b");
    assert!(second_header("a,b,c").is_none());
}

fn services_plan() -> QueryPlan {
    QueryPlan {
        tenant: TenantId::default(),
        range: TimeRange::ALL,
        filter: SpanFilter::All,
        shape: QueryShape::Catalog(CatalogQuery::Services),
    }
}

fn services() -> QueryResult {
    QueryResult::Services([Arc::<str>::from("cart")].into())
}

fn encode_response(result: QueryResult, partial_cause: Option<&str>) -> Vec<u8> {
    let mut bytes = Vec::new();
    for part in [NodeResponsePart::Part(result), NodeResponsePart::End { in_sync: true }] {
        for result in result_frames::frames(part, WireSchema::V5).unwrap() {
            let frame = PlanFrame {
                result: Some(result),
                partial_cause: partial_cause.map(str::to_owned),
                ..PlanFrame::default()
            };
            bytes.extend(PlanFrame::default().to_bytes());
            bytes.extend(frame.to_bytes());
        }
    }
    bytes
}

fn byte_by_byte(bytes: Vec<u8>) -> Body {
    let chunks = bytes.into_iter().map(|byte| Ok::<_, Infallible>(vec![byte]));
    Body::from_stream(stream::iter(chunks))
}

async fn read(body: Body, health: Arc<EndpointHealth>, context: QueryContext) -> Result<Vec<QueryResult>, QueryError> {
    let reader = ResultReader {
        member: "eu".to_owned(),
        frames: FrameReader::new(body, health, Instant::now() + 10 * SILENCE_TIMEOUT),
        assembler: ResultAssembler::new(context.clone(), Arc::default(), WireSchema::V5),
        plan: services_plan(),
        context,
    };
    reader.into_stream().try_collect().await
}

async fn unavailable_reason(body: Body, health: Arc<EndpointHealth>) -> String {
    match read(body, health, QueryContext::unlimited()).await {
        Err(QueryError::Unavailable(reason)) => reason,
        other => panic!("{other:?}"),
    }
}

#[tokio::test]
async fn a_partial_result_arrives_in_any_chunks_and_names_its_member() {
    let body = byte_by_byte(encode_response(services(), Some("a node is down")));
    let context = QueryContext::unlimited();
    let parts = read(body, Arc::default(), context.clone()).await.unwrap();
    assert!(matches!(parts.as_slice(), [QueryResult::Services(names)] if names.contains("cart")));
    assert_eq!(context.caveats().partial_cause().unwrap(), "member eu: a node is down");
}

#[tokio::test]
async fn every_truncation_is_a_failure() {
    let bytes = encode_response(services(), None);
    for length in 0..bytes.len() {
        let reason = unavailable_reason(byte_by_byte(bytes[..length].to_vec()), Arc::default()).await;
        assert!(reason.contains("before the response was complete"), "{reason}");
    }
}

#[test]
fn an_oversized_frame_is_not_buffered() {
    let mut buffer = BytesMut::from("<html>");
    assert_eq!(PlanFrame::take_from(&mut buffer), Err(MalformedFrame));
}

#[tokio::test]
async fn a_result_of_another_shape_is_a_failure() {
    let body = Body::from(encode_response(QueryResult::TraceIds(Vec::new()), None));
    assert_eq!(
        unavailable_reason(body, Arc::default()).await,
        MemberFailure::Malformed.to_string()
    );
}

#[tokio::test]
async fn an_overloaded_member_is_unavailable() {
    let frame = PlanFrame::from_error(&QueryError::Overloaded("the queue is full".to_owned()));
    let reason = unavailable_reason(Body::from(frame.to_bytes()), Arc::default()).await;
    assert!(reason.contains("the queue is full"), "{reason}");
}

#[tokio::test(start_paused = true)]
async fn silence_marks_an_endpoint_down_until_a_probe_succeeds() {
    let health = Arc::<EndpointHealth>::default();
    let body = Body::from_stream(stream::pending::<Result<Bytes, Infallible>>());
    assert_eq!(
        unavailable_reason(body, health.clone()).await,
        MemberFailure::Silent.to_string()
    );
    assert_eq!(health.check(), Err(MemberFailure::Silent));
    health.record_outcome(None, Duration::ZERO);
    assert_eq!(health.check(), Ok(()));
}

#[tokio::test(start_paused = true)]
async fn keepalives_hold_a_response_open_until_its_deadline() {
    let health = Arc::<EndpointHealth>::default();
    let (_sender, receiver) = mpsc::channel(1);
    let body = response_body(MemberInfo::default(), receiver);
    assert_eq!(
        unavailable_reason(body, health.clone()).await,
        MemberFailure::Late.to_string()
    );
    assert_eq!(health.check(), Ok(()));
}

#[tokio::test(start_paused = true)]
async fn keepalives_pass_a_proxy_that_forwards_only_full_buffers() {
    let (_sender, receiver) = mpsc::channel(1);
    let mut buffered = Vec::new();
    let chunks = response_body(MemberInfo::default(), receiver).into_data_stream();
    let full_buffers = chunks.try_filter_map(move |chunk| {
        buffered.extend_from_slice(&chunk);
        let rest = buffered.split_off(buffered.len() - buffered.len() % (8 << 10));
        let forwarded = std::mem::replace(&mut buffered, rest);
        std::future::ready(Ok(Some(forwarded).filter(|bytes| !bytes.is_empty())))
    });
    assert_eq!(
        unavailable_reason(Body::from_stream(full_buffers), Arc::default()).await,
        MemberFailure::Late.to_string()
    );
}

async fn serve(routes: Router) -> RemoteEndpoint {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    tokio::spawn(async move { axum::serve(listener, routes).await });
    let client = new_client(&url, &RemoteCredentials::Anonymous, &CallerTlsConfig::default());
    RemoteEndpoint::new("eu", client.unwrap())
}

async fn query(endpoint: &RemoteEndpoint) -> Result<Vec<QueryResult>, QueryError> {
    let parts = endpoint.query(services_plan(), QueryContext::unlimited(), MemberCall::default());
    parts.await?.try_collect().await
}

#[tokio::test]
async fn a_query_needs_no_earlier_probe() {
    let pool = Arc::new(QueryThreadPool::new("test", 1).unwrap());
    let endpoint = serve(http_router(
        &SelectConfig::default(),
        Arc::new(MemoryStore::new()),
        pool,
        None,
    ))
    .await;
    query(&endpoint).await.unwrap();
    assert!(endpoint.deployment_id().is_some());
    endpoint.probe().await;
    assert_eq!(endpoint.health.failure(), None);
}

#[tokio::test]
async fn a_probe_may_reach_an_upgraded_node_of_a_member_and_a_query_an_older_one() {
    fn offering(schemas: Vec<u32>) -> MemberInfo {
        MemberInfo {
            deployment_id: Some("eu".to_owned()),
            schemas,
            members: Vec::new(),
        }
    }
    let upgraded_node = || async { Json(offering(WireSchema::offered())) };
    let older_node = |body: Bytes| async move {
        let schema = WireSchema::OLDEST.number();
        if PlanRequest::decode(body).unwrap().query.unwrap().schema != schema {
            return Err(StatusCode::UNPROCESSABLE_ENTITY);
        }
        let first = PlanFrame {
            info: Some(offering(vec![schema])),
            ..PlanFrame::default()
        };
        let frames = [first.to_bytes().to_vec(), encode_response(services(), None)].concat();
        Ok(([("content-type", PLAN_CONTENT_TYPE)], frames))
    };
    let endpoint = serve(Router::new().route(PLAN_PATH, get(upgraded_node).post(older_node))).await;
    endpoint.probe().await;
    assert_eq!(endpoint.health.failure(), None);
    let parts = query(&endpoint).await.unwrap();
    assert!(matches!(parts.as_slice(), [QueryResult::Services(names)] if names.contains("cart")));
}

#[tokio::test]
async fn a_rejected_query_is_explained_and_does_not_affect_later_ones() {
    let respond = |status: u16, text: &'static str| -> Router {
        Router::new().fallback(move || async move { (StatusCode::from_u16(status).unwrap(), text) })
    };
    let deny = |code: &'static str| -> Router {
        Router::new().fallback(move || async move { (StatusCode::FORBIDDEN, [("x-error-code", code)], "denied") })
    };
    for (routes, expected) in [
        (respond(200, "<html>"), MemberFailure::WrongContent),
        (respond(302, ""), MemberFailure::Redirect(302)),
        (respond(401, ""), MemberFailure::Unauthenticated),
        (deny("federate_permission_required"), MemberFailure::FederationDenied),
        (deny("erasure_plan_denied"), MemberFailure::ErasureDenied),
        (deny("admin_permission_required"), MemberFailure::WrongComponent(403)),
        (deny("permission_denied"), MemberFailure::NoFederation),
        (respond(403, "denied by a proxy"), MemberFailure::Status(403)),
        (respond(413, "<html>"), MemberFailure::PlanTooLarge),
        (respond(422, ""), MemberFailure::UnsupportedPlan),
        (respond(404, ""), MemberFailure::WrongComponent(404)),
        (
            respond(404, "").route("/select/ui/session", get("{}")),
            MemberFailure::NoFederation,
        ),
    ] {
        let endpoint = serve(routes).await;
        let error = query(&endpoint).await.unwrap_err();
        assert_eq!(error.to_string(), QueryError::from(expected).to_string());
        assert_eq!(endpoint.health.check(), Ok(()));
    }
}
