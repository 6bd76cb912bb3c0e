//! `/select/plan`: runs the plans of other deployments. It never reads further members, so loops are impossible.

use super::protocol::{KEEPALIVE_INTERVAL, MemberInfo, PLAN_CONTENT_TYPE, PlanFrame, PlanRequest};
use super::service::FederationService;
use crate::api_error::{PlainTextFormat, QueryApiError};
use axum::Json;
use axum::body::Body;
use axum::extract::{Request, State};
use axum::http::StatusCode;
use axum::http::request::Parts;
use axum::response::{IntoResponse as _, Response};
use bytes::Bytes;
use common_base::error_code::ErrorCode;
use common_cluster::NodeResponsePart;
use common_model::ids::TenantId;
use common_plan::contract::{PlanOptions, QueryContext, QueryError};
use common_plan::query::{QueryPlan, QueryShape};
use common_plan::wire::{WireSchema, result_adapter};
use common_server::access::{AdminAccess, Permission, Principal};
use common_server::reverse_proxy::NO_BUFFERING_HEADER;
use common_server::rpc::proto::{AnswerEnd, AnswerFrame};
use common_server::rpc::{MAX_MESSAGE_BYTES, messages, result_frames};
use common_server::running_queries::QueryCaller;
use common_server::tenancy::{QueryScope, tenant_from_headers};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use prost::Message as _;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until};
use vtselect_runner::http::read_body;
use vtselect_runner::query::federation::{MemberCall, required_traces};
use vtselect_runner::query::{QueryRequest, QuerySession, ResultKind};

type PlanApiError = QueryApiError<PlainTextFormat>;

const MAX_USER_CHARS: usize = 256;

const RESPONSE_HEADERS: [(&str, &str); 3] = [
    ("content-type", PLAN_CONTENT_TYPE),
    // Proxies must pass on each keepalive at once.
    ("cache-control", "no-store, no-transform"),
    NO_BUFFERING_HEADER,
];

/// A plan of another deployment.
struct ForwardedPlan {
    plan: QueryPlan,
    schema: WireSchema,
    options: PlanOptions,
    time_limit: Duration,
    caller: QueryCaller,
    is_lookup: bool,
}

/// `GET /select/plan`.
pub(super) async fn describe(State(service): State<Arc<FederationService>>) -> Json<MemberInfo> {
    Json(member_info(&service))
}

fn member_info(service: &FederationService) -> MemberInfo {
    MemberInfo {
        deployment_id: service.deployment_id(),
        schemas: WireSchema::offered(),
        members: Vec::new(),
    }
}

/// `POST /select/plan`. It responds before admission, so that keepalives also cover the time in the queue.
pub(super) async fn run_plan(
    State(service): State<Arc<FederationService>>,
    request: Request,
) -> Result<Response, PlanApiError> {
    let (head, body) = request.into_parts();
    let body = read_body(body, MAX_MESSAGE_BYTES, "plan").await?;
    let plan = parse_plan(&service, &head, body)?;
    // Such a search also reads deleted data, so it needs the same access as an erasure.
    if plan.options.for_erasure && !may_erase(&head, plan.plan.tenant) {
        let message = "the user has no permission to erase in this tenant";
        let mut response = PlanApiError::new(StatusCode::FORBIDDEN, message).into_response();
        ErrorCode::ErasurePlanDenied.add_to(response.headers_mut());
        return Ok(response);
    }
    let mut info = member_info(&service);
    if let Some(monitor) = service.monitor() {
        info.members = monitor.members_for(&plan.plan, plan.is_lookup).await;
    }
    let (sender, receiver) = mpsc::channel(1);
    tokio::spawn(async move {
        let outcome = tokio::select! {
            outcome = execute(&service, plan, &sender) => outcome,
            () = sender.closed() => return,
        };
        if let Err(error) = outcome {
            // The caller may have disconnected.
            let _ = sender.send(PlanFrame::from_error(&error)).await;
        }
    });
    Ok((RESPONSE_HEADERS, response_body(info, receiver)).into_response())
}

fn may_erase(head: &Parts, tenant: TenantId) -> bool {
    match head.extensions.get::<Principal>() {
        Some(user) => user.has_permission_in(Permission::Erase, tenant),
        None => head.extensions.get::<AdminAccess>().is_some(),
    }
}

fn parse_plan(service: &FederationService, head: &Parts, body: Bytes) -> Result<ForwardedPlan, PlanApiError> {
    let tenant = tenant_from_headers(&head.headers).map_err(|error| PlanApiError::bad_request(error.to_string()))?;
    let request = PlanRequest::decode(body).unwrap_or_default();
    let Some(encoded) = &request.query else {
        return Err(PlanApiError::bad_request("the body is not a plan"));
    };
    // Only the options and the timeout of this context are used. The session has this node's own limits.
    let (query, schema, requested) = messages::query_from_proto(encoded, service.runner.body_memory())
        .map_err(|error| PlanApiError::new(StatusCode::UNPROCESSABLE_ENTITY, error.to_string()))?;
    // The auth middleware has checked the tenant of the headers, not that of the plan.
    let plan = QueryPlan { tenant, ..query.plan };
    if matches!(plan.shape, QueryShape::Usage(_)) {
        return Err(PlanApiError::bad_request("storage usage is not federated"));
    }
    let mut caller = QueryCaller::from_extensions(&head.extensions);
    caller.scope = QueryScope::default();
    if let Some(user) = &request.user {
        caller.user = Some(forwarded_user(user, caller.user.as_deref()).into());
    }
    Ok(ForwardedPlan {
        is_lookup: request.is_lookup && required_traces(&plan).is_some(),
        plan,
        schema,
        options: requested.options(),
        time_limit: requested.timeout(),
        caller,
    })
}

/// The forwarded name is unverified, so it never appears alone.
fn forwarded_user(user: &str, authenticated: Option<&str>) -> String {
    let printable = user.chars().filter(|character| !character.is_control());
    let user: String = printable.take(MAX_USER_CHARS).collect();
    format!("{user} via {}", authenticated.unwrap_or("federation"))
}

async fn execute(
    service: &FederationService,
    plan: ForwardedPlan,
    sender: &mpsc::Sender<PlanFrame>,
) -> Result<(), QueryError> {
    plan.plan.check()?;
    let request = QueryRequest {
        caller: plan.caller.clone(),
        // The filter may hold personal data that the original request had asked to redact.
        text: "federated plan".to_owned(),
        kind: ResultKind::Numbers,
        allow_partial: None,
    };
    let tenant = plan.plan.tenant;
    let session = service.runner.begin_forwarded(tenant, plan.time_limit, request).await?;
    tokio::select! {
        outcome = send_result(service, &session, plan, sender) => outcome,
        error = session.context().ended() => Err(error),
    }
}

async fn send_result(
    service: &FederationService,
    session: &QuerySession,
    plan: ForwardedPlan,
    sender: &mpsc::Sender<PlanFrame>,
) -> Result<(), QueryError> {
    let send = |result: AnswerFrame| {
        sender.send(PlanFrame {
            result: Some(result),
            partial_cause: session.caveats().partial_cause(),
            ..PlanFrame::default()
        })
    };
    let call = MemberCall {
        user: plan.caller.user,
        is_lookup: plan.is_lookup,
    };
    let schema = plan.schema;
    let adapt = result_adapter(&plan.plan, schema);
    let local = service.local_endpoint();
    let mut parts = session
        .stream_forwarded(local.as_ref(), plan.plan, plan.options, call)
        .await?;
    while let Some(part) = parts.try_next().await? {
        // Encoding a large part on the runtime would delay keepalives.
        let frames =
            tokio::task::spawn_blocking(move || result_frames::frames(NodeResponsePart::Part(adapt(part)), schema));
        let frames = frames.await.map_err(|error| QueryError::Storage(error.to_string()))??;
        for frame in frames {
            send(frame).await.map_err(|_| QueryError::Cancelled)?;
        }
    }
    session.mark_completed();
    send(end_frame(session.context()))
        .await
        .map_err(|_| QueryError::Cancelled)
}

fn end_frame(context: &QueryContext) -> AnswerFrame {
    let cost = context.cost().read();
    let mut end = AnswerEnd {
        bucket_requests: cost.requests,
        bucket_price: cost.price,
        rollup_rows: context.rollup_rows().read(),
        ..AnswerEnd::default()
    };
    result_frames::write_caveats(context.caveats(), &mut end);
    // The enclosing frame has the cause, to which the caller adds the member's name.
    end.partial_cause.clear();
    AnswerFrame {
        end: Some(end),
        ..AnswerFrame::default()
    }
}

/// Sends `info` and then the received frames, with keepalives at fixed intervals. Small frames do not replace a
/// keepalive, because a proxy may hold them back.
pub(super) fn response_body(info: MemberInfo, receiver: mpsc::Receiver<PlanFrame>) -> Body {
    let first = PlanFrame {
        info: Some(info),
        ..PlanFrame::default()
    };
    let next_keepalive = || Instant::now() + KEEPALIVE_INTERVAL;
    let rest = stream::unfold((receiver, next_keepalive()), move |(mut receiver, due)| async move {
        let (frame, due) = tokio::select! {
            biased;
            frame = receiver.recv() => (frame?, due),
            () = sleep_until(due) => (PlanFrame::keepalive(), next_keepalive()),
        };
        Some((frame, (receiver, due)))
    });
    let frames = stream::iter([first]).chain(rest.fuse());
    Body::from_stream(frames.map(|frame| Ok::<_, Infallible>(frame.to_bytes())))
}
