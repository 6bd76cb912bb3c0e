//! All routes of one server as one service.

use super::Peer;
use super::cross_origin::CrossOrigin;
use super::path::{AskedPath, PathPrefix, Routed, into_folder};
use super::refusals::Refusals;
use crate::access::{Gate, Hosts, Needs, refuse_cross_site};
use crate::audit::{Audit, Trail};
use crate::rpc_status::{Refused, Spoken};
use axum::Router;
use axum::extract::Request;
use axum::http::{HeaderMap, Method, StatusCode, Uri};
use axum::response::{IntoResponse as _, Response};
use std::convert::Infallible;
use std::net::IpAddr;
use std::sync::Arc;
use tonic::Code;
use tower::{Layer as _, Service as _, ServiceExt as _, service_fn};

/// A server's routes, with paths brought to their normal form before they are looked up. Cheap to clone.
#[derive(Clone)]
pub struct App {
    router: Router,
    prefix: Arc<PathPrefix>,
    gate: Option<Arc<Gate>>,
    audit: Option<Audit>,
    /// Where they are known, operators' paths are closed to web pages of other sites
    needs: Option<Arc<Needs>>,
    /// The names by which browsers may come, where that matters
    hosts: Option<Arc<Hosts>>,
    cross_origin: Arc<CrossOrigin>,
    refusals: Arc<Refusals>,
    /// Where people are sent who name no path
    home: Option<&'static str>,
}

impl App {
    /// Serves `routes` under `prefix`. What is no route is answered as the client reads it, a call of gRPC by status 12:
    /// load balancers take that for a sign of health.
    pub fn new(routes: Router, prefix: PathPrefix) -> Self {
        let refusals = Arc::<Refusals>::default();
        let unknown = {
            let refusals = refusals.clone();
            async move |request: Request| not_found(&refusals, &request)
        };
        let router = routes.fallback(unknown).method_not_allowed_fallback(method_not_allowed);
        Self {
            router,
            prefix: Arc::new(prefix),
            gate: None,
            audit: None,
            needs: None,
            hosts: None,
            cross_origin: Arc::default(),
            refusals,
            home: None,
        }
    }

    /// Serves `routes` as they are, with their own fallbacks: for protocols such as gRPC that answer errors in their
    /// own way.
    pub fn bare(routes: Router) -> Self {
        Self {
            router: routes,
            prefix: Arc::default(),
            gate: None,
            audit: None,
            needs: None,
            hosts: None,
            cross_origin: Arc::default(),
            refusals: Arc::default(),
            home: None,
        }
    }

    /// The same, which sends people who name no path to `home`, if there is one. Programs may send spans there.
    pub fn leading_to(self, home: Option<&'static str>) -> Self {
        Self { home, ..self }
    }

    /// The same behind `gate`, if there is one.
    pub fn behind(self, gate: Option<Gate>) -> Self {
        Self {
            gate: gate.map(Arc::new),
            ..self
        }
    }

    /// The same, which tells `audit` of its requests, if there is such a log.
    pub fn audited(self, audit: Option<Audit>) -> Self {
        Self { audit, ..self }
    }

    /// The same, taking no orders from web pages of other sites where `needs` say that a path is for operators.
    pub fn closed_to_other_sites(self, needs: Needs) -> Self {
        Self {
            needs: Some(Arc::new(needs)),
            ..self
        }
    }

    /// The same, showing nothing to browsers that come by other names, if `hosts` are given.
    pub fn known_as(self, hosts: Option<Arc<Hosts>>) -> Self {
        Self { hosts, ..self }
    }

    /// The same for pages of other sites, where `cross_origin` allows it.
    pub fn sharing(self, cross_origin: CrossOrigin) -> Self {
        Self {
            cross_origin: Arc::new(cross_origin),
            ..self
        }
    }

    /// Answers one request.
    pub async fn answer(self, mut request: Request) -> Result<Response, Infallible> {
        match self.prefix.route(request.uri()) {
            Routed::AsIs => {}
            Routed::To(uri) => {
                let asked = std::mem::replace(request.uri_mut(), uri);
                request.extensions_mut().insert(AskedPath(asked));
            }
            // Clients of gRPC are given a host and a port, and no path.
            Routed::Outside if Spoken::of(request.headers()) == Spoken::Grpc => {}
            Routed::Outside => return Ok(not_found(&self.refusals, &request)),
        }
        if let Some(home) = self.home
            && request.uri().path() == "/"
            && matches!(*request.method(), Method::GET | Method::HEAD)
        {
            return Ok(into_folder(&request, home));
        }
        let cross_origin = self.cross_origin.clone();
        match cross_origin.at(request.uri().path()) {
            None => self.watch(request).await,
            Some(rules) => {
                let inner = service_fn(|request| self.clone().watch(request));
                rules.layer(inner).oneshot(request).await
            }
        }
    }

    /// Answers a request whose path has its normal form, before the eyes of the audit log.
    async fn watch(self, mut request: Request) -> Result<Response, Infallible> {
        let peer = Peer::of(request.extensions()).map(|peer| peer.ip());
        let watched = self
            .audit
            .as_ref()
            .map(|audit| Box::new(audit.watch(&mut request, peer)));
        let answer = self.admit(request, peer).await?;
        Ok(match watched {
            Some(watched) => Box::pin(watched.answered(answer)).await,
            None => answer,
        })
    }

    /// Answers it if the client may ask. `peer` is the other end of its connection.
    async fn admit(self, mut request: Request, peer: Option<IpAddr>) -> Result<Response, Infallible> {
        if let Some(needs) = &self.needs
            && let Err(refused) = refuse_cross_site(needs, &request)
        {
            Trail::of(request.extensions()).refused("cross-site admin request from a browser");
            return Ok(refused.into_response());
        }
        if let (Some(needs), Some(hosts)) = (&self.needs, &self.hosts)
            && let Err(refused) = hosts.check(needs, &request)
        {
            Trail::of(request.extensions()).refused("browser request for a host name that is not in --http.hostNames");
            return Ok(refused.into_response());
        }
        if let Some(gate) = &self.gate
            && let Err(refused) = Box::pin(gate.admit(&mut request, peer)).await
        {
            self.refusals.refused(&request, self.needs.as_deref(), &refused);
            return Ok(*refused);
        }
        let mut router = self.router;
        router.call(request).await
    }
}

fn not_found(refusals: &Refusals, request: &Request) -> Response {
    let message = format!("unsupported path: {}", request.uri().path());
    let refused = Refused::new(StatusCode::NOT_FOUND, Code::Unimplemented, message);
    let answer = refused.answer(Spoken::of(request.headers()));
    refusals.refused(request, None, &answer);
    answer
}

async fn method_not_allowed(method: Method, uri: Uri, headers: HeaderMap) -> Response {
    let message = format!("method {method} is not allowed for {}", uri.path());
    Refused::new(StatusCode::METHOD_NOT_ALLOWED, Code::Unimplemented, message).answer(Spoken::of(&headers))
}
