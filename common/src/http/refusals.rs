//! Tells operators of requests that are refused before their route sees them: for who sent them, or for a path that there is not.
//! Exporters of spans rarely show what they are answered, and drop their spans.

use super::peer::{Peer, ShownPeer};
use crate::access::{Need, Needs, Right};
use crate::rpc_status::{Refused, Spoken};
use crate::telemetry::Seldom;
use axum::extract::Request;
use axum::http::{Method, Response, StatusCode};

/// Where paths are counted that are no route.
const UNKNOWN: &str = "*";

/// The log of such requests. It names each sender once a minute for each reason.
#[derive(Default)]
pub(super) struct Refusals(Seldom);

impl Refusals {
    /// Logs and counts a request that got this answer. What people only look at is not lost, and not told.
    pub(super) fn refused<B>(&self, request: &Request, needs: Option<&Needs>, answer: &Response<B>) {
        let Some(refused) = answer.extensions().get::<Refused>() else {
            return;
        };
        let path = request.uri().path();
        let counted = needs.and_then(|needs| needs.listed(path));
        let counted = counted.filter(|(listed, need)| *need == Need::Right(Right::Insert) && listed.len() > 1);
        let counted = counted.map_or(UNKNOWN, |(listed, _)| listed);
        metrics::counter!("vt_http_requests_total", "path" => counted).increment(1);
        metrics::counter!("vt_http_errors_total", "path" => counted).increment(1);
        let sender = Peer::of(request.extensions());
        // By calls that are unknown everywhere, load balancers ask whether there is a server.
        let is_question = refused.http == StatusCode::NOT_FOUND && Spoken::of(request.headers()) == Spoken::Grpc;
        if request.method() == Method::POST
            && !is_question
            && self.0.is_due((sender.map(|sender| sender.ip()), refused.http))
        {
            let status = refused.http.as_u16();
            tracing::warn!(sender = %ShownPeer(sender), path, status, reason = refused.message, "request rejected");
        }
    }
}
