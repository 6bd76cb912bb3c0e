//! Sends plans and probes to one URL of a member.

use super::client::{RemoteClient, TransportError};
use super::failure::{MAX_TEXT_BYTES, MemberFailure};
use super::health::EndpointHealth;
use super::protocol::{MemberInfo, PLAN_CONTENT_TYPE, PLAN_PATH, PlanRequest, SILENCE_TIMEOUT};
use super::response::{FrameReader, ResultReader};
use super::status::FederationMonitor;
use axum::body::to_bytes;
use axum::http::header::{ACCEPT_ENCODING, CONTENT_TYPE};
use axum::http::{HeaderValue, Method, StatusCode};
use axum::response::Response;
use bytes::Bytes;
use common_cluster::{Extent, NodeQuery};
use common_macros::boxed_async;
use common_model::ids::TenantId;
use common_model::otlp::ResourceCache;
use common_plan::contract::{QueryContext, QueryError, QueryResultStream};
use common_plan::query::QueryPlan;
use common_plan::wire::WireSchema;
use common_server::rpc::messages::query_to_proto;
use common_server::rpc::result_frames::ResultAssembler;
use prost::Message as _;
use std::sync::{Arc, OnceLock, Weak};
use tokio::time::{Instant, timeout};
use vtselect_runner::query::federation::{MemberCall, MemberEndpoint};

/// A member's share of the remaining time. The rest is left for a partial response.
const DEADLINE_SHARE: f64 = 0.8;

pub(super) struct RemoteEndpoint {
    pub member: String,
    pub client: RemoteClient,
    pub health: Arc<EndpointHealth>,
    /// Knows the other members of this node.
    pub monitor: OnceLock<Weak<FederationMonitor>>,
    resources: Arc<ResourceCache>,
}

impl RemoteEndpoint {
    pub(super) fn new(member: &str, client: RemoteClient) -> Self {
        Self {
            member: member.to_owned(),
            client,
            health: Arc::default(),
            monitor: OnceLock::new(),
            resources: Arc::default(),
        }
    }

    /// True if the last probe has failed at once, so that another one is cheap and may find a new deployment id.
    pub(super) fn may_have_restarted(&self) -> bool {
        self.health.failure().is_some() && self.health.check().is_ok()
    }

    pub(super) async fn probe(&self) {
        let started = Instant::now();
        let outcome = timeout(SILENCE_TIMEOUT, self.fetch_info()).await;
        let failure = outcome.unwrap_or(Err(MemberFailure::Silent)).err();
        self.health.record_outcome(failure, started.elapsed());
    }

    async fn fetch_info(&self) -> Result<(), MemberFailure> {
        // Without a tenant, the member chooses one that the credentials permit.
        let response = self.send(Method::GET, None, Bytes::new()).await?;
        let body = to_bytes(response.into_body(), MAX_TEXT_BYTES).await.unwrap_or_default();
        let info: MemberInfo = serde_json::from_slice(&body).map_err(|_| MemberFailure::WrongContent)?;
        self.health.record_info(info)
    }

    /// Returns a response with status 200.
    async fn send(&self, method: Method, tenant: Option<TenantId>, body: Bytes) -> Result<Response, MemberFailure> {
        let request = || {
            let request = match tenant {
                Some(tenant) => self.client.request(method.clone(), PLAN_PATH, tenant),
                None => self.client.request_without_tenant(method.clone(), PLAN_PATH),
            };
            // A compressing proxy would hold back keepalives.
            request
                .header(ACCEPT_ENCODING, "identity")
                .header(CONTENT_TYPE, PLAN_CONTENT_TYPE)
        };
        let response = match self.client.send(request(), body.clone()).await {
            // The member may just have closed the pooled connection. Plans change nothing, so a retry is safe.
            Err(TransportError::Interrupted(_)) => self.client.send(request(), body).await?,
            response => response?,
        };
        if response.status() != StatusCode::OK {
            return Err(MemberFailure::from_response(response, &self.client).await);
        }
        Ok(response)
    }

    /// Sends a plan, and reads the first frame of the response.
    async fn begin(
        &self,
        tenant: TenantId,
        body: Bytes,
        deadline: Instant,
        context: &QueryContext,
    ) -> Result<FrameReader, MemberFailure> {
        let response = self.send(Method::POST, Some(tenant), body);
        let response = self.health.wait_for(response, deadline).await??;
        if response.headers().get(CONTENT_TYPE) != Some(&HeaderValue::from_static(PLAN_CONTENT_TYPE)) {
            return Err(MemberFailure::WrongContent);
        }
        let mut frames = FrameReader::new(response.into_body(), self.health.clone(), deadline);
        let info = frames.next_frame().await?.info.ok_or(MemberFailure::Malformed)?;
        if let Some(monitor) = self.monitor.get().and_then(Weak::upgrade) {
            monitor.report_omitted_members(&self.member, &info.members, context.caveats());
        }
        self.health.record_info(info)?;
        Ok(frames)
    }
}

#[boxed_async]
impl MemberEndpoint for RemoteEndpoint {
    async fn query(
        &self,
        plan: QueryPlan,
        context: QueryContext,
        call: MemberCall,
    ) -> Result<QueryResultStream, QueryError> {
        context.check()?;
        self.health.check()?;
        // The member chooses its own replicas.
        let query = NodeQuery {
            plan,
            version: 0,
            extent: Extent::default(),
            last_resort: false,
        };
        let mut schemas = self.health.schemas();
        let (frames, schema) = loop {
            let schema = WireSchema::negotiate(&schemas).ok_or(MemberFailure::UnsupportedPlan)?;
            let time_limit = context.remaining().mul_f64(DEADLINE_SHARE);
            let mut encoded = query_to_proto(&query, schema, &context)?;
            encoded.timeout_micros = u64::try_from(time_limit.as_micros()).unwrap_or(u64::MAX);
            let request = PlanRequest {
                query: Some(encoded),
                user: call.user.as_deref().map(str::to_owned),
                is_lookup: call.is_lookup,
            };
            let body = Bytes::from(request.encode_to_vec());
            let deadline = Instant::now() + time_limit;
            match self.begin(query.plan.tenant, body, deadline, &context).await {
                // During an upgrade, one URL may lead to nodes of two releases, whichever of them was probed.
                Err(MemberFailure::UnsupportedPlan) => schemas.retain(|number| *number < schema.number()),
                frames => break (frames?, schema),
            }
        };
        let reader = ResultReader {
            member: self.member.clone(),
            frames,
            assembler: ResultAssembler::new(context.clone(), self.resources.clone(), schema),
            plan: query.plan,
            context,
        };
        Ok(reader.into_stream())
    }

    fn deployment_id(&self) -> Option<String> {
        self.health.deployment_id()
    }

    fn url(&self) -> Option<&str> {
        Some(self.client.url())
    }
}
