//! Probes all URLs of the federation, and reports their health in the API, in a metric and in the log.

use super::endpoint::RemoteEndpoint;
use super::service::FederationService;
use super::settings::{ARCHIVE_NAME, MemberCoverage};
use axum::Json;
use axum::extract::State;
use common_model::time::TimeRange;
use common_server::api::federation::{FederationMemberRole, FederationMemberStatus, FederationStatusResponse};
use metrics::{describe_gauge, gauge};
use std::sync::{Arc, Weak};
use std::time::Duration;
use utoipa::OpenApi;
use vtselect_runner::query::federation::{LOCAL_MEMBER, MemberEndpoint};

const PROBE_INTERVAL: Duration = Duration::from_secs(1);

#[derive(OpenApi)]
#[openapi(
    paths(get_federation_status),
    tags((
        name = "federation",
        description = "The other deployments that this node queries. Requires the `admin` permission."
    ))
)]
pub(crate) struct FederationOpenApi;

/// One URL of a member or of the archive.
pub(super) struct MonitoredUrl {
    pub endpoint: Arc<RemoteEndpoint>,
    /// The position among the member's URLs, from 1.
    pub mirror: usize,
    pub coverage: MemberCoverage,
}

pub(super) struct FederationMonitor {
    pub local: Arc<dyn MemberEndpoint>,
    pub local_coverage: MemberCoverage,
    pub urls: Vec<MonitoredUrl>,
}

/// Lists the members and the archive, with their health as this node sees it.
#[utoipa::path(
    get,
    path = "/select/federation",
    responses((status = 200, description = "One entry for each URL.", body = FederationStatusResponse))
)]
pub(super) async fn get_federation_status(
    State(service): State<Arc<FederationService>>,
) -> Json<FederationStatusResponse> {
    let members = match service.monitor() {
        Some(monitor) => monitor.urls.iter().map(|url| monitor.status(url)).collect(),
        None => Vec::new(),
    };
    Json(FederationStatusResponse { members })
}

impl MonitoredUrl {
    fn role(&self) -> FederationMemberRole {
        if self.endpoint.member == ARCHIVE_NAME {
            FederationMemberRole::Archive
        } else {
            FederationMemberRole::Member
        }
    }
}

impl FederationMonitor {
    /// Probes until the monitor is dropped. Each URL has its own task, so that a silent one delays no other.
    pub(super) fn start(self: &Arc<Self>) {
        describe_gauge!(
            "vt_federation_member_up",
            "1 if this URL of a federation member or of the archive can be queried"
        );
        for (index, url) in self.urls.iter().enumerate() {
            url.endpoint.monitor.get_or_init(|| Arc::downgrade(self));
            tokio::spawn(probe_repeatedly(Arc::downgrade(self), index));
        }
    }

    fn status(&self, url: &MonitoredUrl) -> FederationMemberStatus {
        let error = self.error(url);
        let TimeRange { start, end } = url.coverage.window;
        let format_time = |nanos: i128| {
            jiff::Timestamp::from_nanosecond(nanos)
                .ok()
                .map(|time| time.to_string())
        };
        FederationMemberStatus {
            name: url.endpoint.member.clone(),
            url: url.endpoint.client.url().to_owned(),
            role: url.role(),
            is_up: error.is_none(),
            deployment_id: url.endpoint.deployment_id(),
            from: format_time(i128::from(start.0)).filter(|_| start != TimeRange::ALL.start),
            until: format_time(i128::from(end.0) + 1).filter(|_| end != TimeRange::ALL.end),
            error,
        }
    }

    fn error(&self, url: &MonitoredUrl) -> Option<String> {
        if let Some(failure) = url.endpoint.health.failure() {
            return Some(failure.describe_for_operator());
        }
        let other = self.find_duplicate(url)?;
        Some(format!(
            "it is the same deployment as member {other}; remove one of them from the configuration"
        ))
    }

    /// Returns an earlier member that reads the same spans. Mirrors may be select nodes of the same cluster.
    fn find_duplicate(&self, url: &MonitoredUrl) -> Option<&str> {
        let id = url.endpoint.deployment_id()?;
        let is_same = |other: Option<String>, coverage: &MemberCoverage| {
            other.as_ref() == Some(&id) && coverage.overlaps(&url.coverage)
        };
        if is_same(self.local.deployment_id(), &self.local_coverage) {
            return Some(LOCAL_MEMBER);
        }
        self.urls
            .iter()
            .take_while(|other| other.endpoint.member != url.endpoint.member)
            .find(|other| is_same(other.endpoint.deployment_id(), &other.coverage))
            .map(|other| other.endpoint.member.as_str())
    }
}

async fn probe_repeatedly(monitor: Weak<FederationMonitor>, index: usize) {
    let mut logged = None;
    loop {
        let Some(monitor) = monitor.upgrade() else { return };
        let Some(url) = monitor.urls.get(index) else { return };
        url.endpoint.probe().await;
        let error = monitor.error(url);
        let member = &url.endpoint.member;
        gauge!("vt_federation_member_up", "member" => member.clone(), "mirror" => url.mirror.to_string())
            .set(if error.is_none() { 1.0 } else { 0.0 });
        if error != logged {
            let url = url.endpoint.client.url();
            match &error {
                Some(error) => tracing::warn!(%member, url, %error, "a federation member cannot be read"),
                None => tracing::info!(%member, url, "a federation member has recovered"),
            }
            logged = error;
        }
        // Otherwise the tasks would keep the monitor alive for each other.
        drop(monitor);
        tokio::time::sleep(PROBE_INTERVAL).await;
    }
}
