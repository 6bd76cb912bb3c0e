//! Combines all routes of a server into one service.

use super::PeerAddr;
use super::access_end::respond_until;
use super::cors::CorsPolicy;
use super::known_apis::RequestSummary;
use super::path::{NormalizedUri, PathPrefix, redirect_into_directory};
use super::path_hints::{PathHints, PathMatch};
use super::rejected_exports::RejectedExports;
use super::rejections::{RejectedRequestLog, count_rejection, is_span_export, register_lost_request_counters};
use crate::access::{AllowedOrigin, AuthGate};
use crate::audit::AuditLog;
use crate::original_uri::OriginalRequestUri;
use crate::tenancy::tenant_from_headers;
use axum::Router;
use axum::extract::Request;
use axum::http::header::{CONTENT_ENCODING, CONTENT_LENGTH};
use axum::http::{HeaderMap, Method, StatusCode, Uri};
use axum::response::Response;
use common_base::error_code::ErrorCode;
use common_base::rpc_status::{BodyFormat, RequestRejection};
use common_model::time::UnixNanos;
use std::convert::Infallible;
use std::net::IpAddr;
use std::sync::Arc;
use tonic::Code;
use tower::{Layer as _, Service as _, ServiceExt as _, service_fn};

/// A server's routes and middleware. Paths are normalized before routing. Cheap to clone.
#[derive(Clone)]
pub struct HttpApp {
    router: Router,
    prefix: Arc<PathPrefix>,
    gate: Option<Arc<AuthGate>>,
    audit: Option<AuditLog>,
    cors: Arc<CorsPolicy>,
    rejection_log: Arc<RejectedRequestLog>,
    rejected_exports: RejectedExports,
    hints: PathHints,
    /// The redirect target for the root path.
    home: Option<&'static str>,
}

impl HttpApp {
    /// Serves `routes` under `prefix`. An unknown route gets an error in the client's protocol. For gRPC that is status
    /// 12 (unimplemented), which load balancers treat as healthy.
    pub fn new(routes: Router, prefix: PathPrefix) -> Self {
        register_lost_request_counters();
        let router = routes
            .fallback(async |request: Request| not_found(&request))
            .method_not_allowed_fallback(method_not_allowed);
        Self {
            hints: PathHints::standalone(prefix.clone()),
            prefix: Arc::new(prefix),
            ..Self::bare(router)
        }
    }

    /// Serves `routes` unchanged, with their own fallbacks. For protocols such as gRPC that have their own error
    /// format.
    pub fn bare(routes: Router) -> Self {
        Self {
            router: routes,
            hints: PathHints::standalone(PathPrefix::default()),
            prefix: Arc::default(),
            gate: None,
            audit: None,
            cors: Arc::default(),
            rejection_log: Arc::default(),
            rejected_exports: RejectedExports::default(),
            home: None,
        }
    }

    /// Redirects GET and HEAD requests for the root path to `home`, if given. Clients can still send spans to the root
    /// path.
    pub fn with_home(self, home: Option<&'static str>) -> Self {
        Self { home, ..self }
    }

    /// Explains misdirected requests with `hints`, which know the other listeners of the process.
    pub(crate) fn with_hints(self, hints: PathHints) -> Self {
        Self { hints, ..self }
    }

    /// Counts rejected exports in `rejected_exports`, which all listeners of the process share.
    pub(crate) fn with_rejected_exports(self, rejected_exports: RejectedExports) -> Self {
        Self {
            rejected_exports,
            ..self
        }
    }

    /// Puts `gate` in front of the routes.
    pub fn with_auth(self, gate: AuthGate) -> Self {
        Self {
            gate: Some(Arc::new(gate)),
            ..self
        }
    }

    /// Reports requests to `audit`, if given.
    pub fn with_audit_log(self, audit: Option<AuditLog>) -> Self {
        Self { audit, ..self }
    }

    /// Allows the cross-origin requests that `cors` permits.
    pub fn with_cors(self, cors: CorsPolicy) -> Self {
        Self {
            cors: Arc::new(cors),
            ..self
        }
    }

    /// Handles one request.
    pub async fn handle(self, mut request: Request) -> Result<Response, Infallible> {
        match self.prefix.normalize(request.uri()) {
            NormalizedUri::Unchanged => {}
            NormalizedUri::Rewritten(uri) => {
                let original = std::mem::replace(request.uri_mut(), uri);
                request.extensions_mut().insert(OriginalRequestUri(original));
            }
            // gRPC clients are configured with a host and a port, and cannot add a path prefix.
            NormalizedUri::OutsidePrefix if BodyFormat::from_headers(request.headers()) == BodyFormat::Grpc => {}
            NormalizedUri::OutsidePrefix => {
                let summary = RequestSummary::new(&request);
                return Ok(self.explain(&summary, not_found(&request), RejectedBy::PathPrefix));
            }
        }
        if let Some(home) = self.home
            && request.uri().path() == "/"
            && matches!(*request.method(), Method::GET | Method::HEAD)
        {
            return Ok(redirect_into_directory(&request, home));
        }
        let cors = self.cors.clone();
        let path = request.uri().path();
        let requirement = self.gate.as_ref().map(|gate| gate.permissions().for_path(path));
        match cors.for_route(path, requirement) {
            None => self.handle_audited(request).await,
            Some(rules) => {
                if rules.allows_origin(request.headers()) {
                    request.extensions_mut().insert(AllowedOrigin);
                }
                let inner = service_fn(|request| self.clone().handle_audited(request));
                rules.layer.layer(inner).oneshot(request).await
            }
        }
    }

    /// Handles a request with a normalized path, and tracks it for the audit log.
    async fn handle_audited(self, mut request: Request) -> Result<Response, Infallible> {
        let peer = PeerAddr::from_extensions(request.extensions()).map(|peer| peer.ip());
        let tracked = self
            .audit
            .as_ref()
            .map(|audit| Box::new(audit.track(&mut request, peer)));
        let response = self.authorize_and_route(request, peer).await?;
        Ok(match tracked {
            Some(tracked) => Box::pin(tracked.finish(response)).await,
            None => response,
        })
    }

    /// Routes the request if it passes access control. `peer` is the remote address of the connection.
    async fn authorize_and_route(mut self, mut request: Request, peer: Option<IpAddr>) -> Result<Response, Infallible> {
        let mut summary = RequestSummary::new(&request);
        if let Some(gate) = &self.gate
            && let Err(rejection) = Box::pin(gate.admit(&mut request, peer)).await
        {
            return Ok(self.explain(&summary, *rejection, RejectedBy::AccessControl));
        }
        summary.tenant = tenant_from_headers(request.headers()).ok();
        let watch = self.gate.as_ref().and_then(|gate| gate.watch(&request, peer));
        let end = watch.map(|watch| Box::pin(watch.wait_until_ended()));
        let handler = self.router.call(request);
        let response = match end {
            Some(end) => respond_until(end, summary.format, handler).await,
            None => handler.await?,
        };
        let rejected_by = match ErrorCode::from_headers(response.headers()) {
            Some(ErrorCode::UnknownPath) => RejectedBy::Router,
            _ => RejectedBy::Handler,
        };
        Ok(self.explain(&summary, response, rejected_by))
    }

    /// If `response` rejects a request that was sent to the wrong place, adds a hint to it. Logs and counts the
    /// rejections that no handler has seen.
    fn explain(&self, request: &RequestSummary, response: Response, rejected_by: RejectedBy) -> Response {
        let mut rejection = match (response.extensions().get::<RequestRejection>(), response.status()) {
            (Some(rejection), _) => rejection.clone(),
            (None, StatusCode::NOT_FOUND) => unknown_path(request.path()),
            (None, StatusCode::METHOD_NOT_ALLOWED) => wrong_method(&request.method, request.path()),
            (None, _) => return response,
        };
        let permissions = self.gate.as_deref().map(AuthGate::permissions);
        if is_span_export(request, permissions) {
            let sender = request.sender.map(|sender| sender.ip());
            self.rejected_exports
                .record(request.tenant, sender, rejection.http, UnixNanos::now());
        }
        let permissions = permissions.filter(|_| rejected_by == RejectedBy::AccessControl);
        let is_unlisted = permissions.is_some_and(|permissions| permissions.longest_match(request.path()).is_none());
        let path = match rejected_by {
            RejectedBy::PathPrefix => PathMatch::OutsidePrefix,
            RejectedBy::Router => PathMatch::Unknown,
            // An unknown path requires the admin permission, so most users never get its 404.
            RejectedBy::AccessControl if is_unlisted => PathMatch::Unknown,
            RejectedBy::AccessControl | RejectedBy::Handler => PathMatch::Known,
        };
        if rejected_by != RejectedBy::Handler {
            count_rejection(request, permissions, rejection.http);
        }
        let Some(hint) = self.hints.explain(request, rejection.http, path) else {
            if rejected_by != RejectedBy::Handler {
                self.rejection_log.log_unexplained(request, &rejection);
            }
            return response;
        };
        // The OTLP receiver gives its own advice about other signals.
        if !rejection.message.contains(&hint.text) {
            rejection.message = format!("{}. {}", rejection.message, hint.text);
        }
        self.rejection_log.log_misdirected(request, &rejection, &hint);
        replace_error(response, rejection.to_response(request.format))
    }
}

/// The step that produced a response.
#[derive(Clone, Copy, PartialEq, Eq)]
enum RejectedBy {
    PathPrefix,
    AccessControl,
    Router,
    Handler,
}

/// Returns `replacement`, with the headers and extensions that only `original` has, such as an authentication
/// challenge.
fn replace_error(original: Response, replacement: Response) -> Response {
    let (mut head, _) = original.into_parts();
    let (new_head, body) = replacement.into_parts();
    head.status = new_head.status;
    head.headers.remove(CONTENT_LENGTH);
    head.headers.remove(CONTENT_ENCODING);
    head.headers.extend(new_head.headers);
    head.extensions.extend(new_head.extensions);
    Response::from_parts(head, body)
}

fn unknown_path(path: &str) -> RequestRejection {
    let message = format!("unsupported path: {path}");
    RequestRejection::new(StatusCode::NOT_FOUND, Code::Unimplemented, message)
}

fn wrong_method(method: &Method, path: &str) -> RequestRejection {
    let message = format!("method {method} is not allowed for {path}");
    RequestRejection::new(StatusCode::METHOD_NOT_ALLOWED, Code::Unimplemented, message)
}

fn not_found(request: &Request) -> Response {
    let mut response = unknown_path(request.uri().path()).to_response(BodyFormat::from_headers(request.headers()));
    ErrorCode::UnknownPath.add_to(response.headers_mut());
    response
}

async fn method_not_allowed(method: Method, uri: Uri, headers: HeaderMap) -> Response {
    wrong_method(&method, uri.path()).to_response(BodyFormat::from_headers(&headers))
}
