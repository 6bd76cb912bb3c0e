//! The `senders` endpoint: for each service of the request's tenant, the last span, rejected spans, missing parents and
//! the clock offset. It also lists the addresses whose requests were rejected as a whole.

mod rejections;
mod requests;
mod rows;
#[cfg(test)]
mod tests;

use super::UiApi;
use super::error::UiApiError;
use super::request::UiRequest;
use crate::limit_caveat::report_limit;
use axum::extract::State;
use axum::{Extension, Json};
use common_model::time::UnixNanos;
use common_plan::contract::CaveatReason;
use common_plan::query::{QueryPlan, SpanFilter};
use common_plan::schedule::while_blocked;
use common_server::access::Principal;
use rejections::{RejectionCoverage, TenantRejections};
use requests::RejectedRequestsRow;
use rows::SenderRow;
use serde::Serialize;
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::runtime::Handle;
use vtselect_findings::{AnalysisReader, SenderHealth, inspect_senders};

/// Only this many rows are returned. Those with problems come first.
const MAX_ROWS: usize = 500;

type HealthByService = BTreeMap<Arc<str>, SenderHealth>;

#[derive(Serialize)]
pub(super) struct SendersResponse {
    /// The time of this node, in nanoseconds since the Unix epoch
    now: String,
    senders: Vec<SenderRow>,
    /// Number of further services
    omitted: usize,
    rejected_requests: Vec<RejectedRequestsRow>,
    rejections: RejectionCoverage,
    /// Why the stored spans could not be read. The rows then have only rejections
    error: Option<String>,
}

/// `GET /select/ui/senders`.
pub(super) async fn senders(
    State(api): State<Arc<UiApi>>,
    principal: Option<Extension<Principal>>,
    request: UiRequest,
) -> Json<SendersResponse> {
    let (stored, reports) = tokio::join!(
        inspect_stored_spans(&api, &request),
        rejections::read_reports(&api.process.storage)
    );
    // Rejections are needed most while the storage has problems, so a failed query does not fail the request.
    let (now, health, error) = match stored {
        Ok((now, health)) => (now, health, None),
        Err(error) => (UnixNanos::now(), BTreeMap::new(), Some(error.message)),
    };
    let rejections = TenantRejections::from_reports(reports, request.tenant, now);
    let mut senders = rows::build_rows(health, rejections.by_service, now);
    let omitted = senders.len().saturating_sub(MAX_ROWS);
    if omitted > 0 {
        report_limit(&format!("only {MAX_ROWS} of {} senders are listed", senders.len()));
    }
    senders.truncate(MAX_ROWS);
    let only_tenant = request.sole_visible_tenant(principal.as_deref());
    Json(SendersResponse {
        now: now.0.to_string(),
        senders,
        omitted,
        rejected_requests: requests::build_rows(rejections.requests, only_tenant),
        rejections: rejections.coverage,
        error,
    })
}

/// Returns the findings about each service, and the time that they refer to.
async fn inspect_stored_spans(api: &UiApi, request: &UiRequest) -> Result<(UnixNanos, HealthByService), UiApiError> {
    // In a partial result, services would look quiet and parents would look missing.
    let session = Arc::new(request.begin_strict_session(api).await?);
    if session.has_remote_members() || !session.scope().other_tenants.is_empty() {
        let message = "rejected spans are listed only for the first tenant and this deployment";
        session.caveats().add(CaveatReason::OmittedData, message);
    }
    // The worker thread keeps the session alive after the client disconnects, so cancel it explicitly.
    let _cancel_guard = session.cancel_guard();
    let worker_session = session.clone();
    let runtime = Handle::current();
    let tenant = request.tenant;
    let found = session
        .run_on_pool(move |_| {
            let execute = |plan: QueryPlan| while_blocked(|| runtime.block_on(worker_session.execute(plan)));
            let reader = AnalysisReader {
                executor: &execute,
                context: worker_session.context(),
                tenant,
                filter: SpanFilter::All,
            };
            let now = UnixNanos::now();
            inspect_senders(&reader, now).map(|health| (now, health))
        })
        .await?;
    session.mark_completed();
    Ok(found)
}
