//! The `status` endpoint: storage health for operators. It is read-only; admin operations go through `vtctl`.

use super::UiApi;
use super::counters::{StatusCounters, metric_sum};
use super::ingestion_rate::StoreSizeSample;
use super::quota::full_quota_warnings;
use super::request::UiRequest;
use super::stores::{StoresSnapshot, UiNodeStatus, to_days};
use super::time_bounds::span_time_bounds;
use axum::extract::State;
use axum::{Extension, Json};
use common_cluster::{ReplicationStatus, TrashStats};
use common_model::time::UnixNanos;
use common_server::access::{Permission, Principal};
use serde::Serialize;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use vtselect_runner::query::StoreDownsamplingReport;

/// Minimum and maximum interval over which the ingestion rate is measured.
const MIN_RATE_INTERVAL: Duration = Duration::from_secs(1);
const MAX_RATE_INTERVAL: Duration = Duration::from_secs(60);

#[derive(Serialize)]
pub(super) struct UiStatusResponse {
    version: &'static str,
    commit: &'static str,
    /// Ingestion rate; `null` while no store can distinguish new spans from those it fetches from other nodes
    spans_per_second: Option<f64>,
    #[serde(flatten)]
    counters: StatusCounters,
    /// The retention of the request's tenant; `null` while the cluster state is unknown
    retention_days: Option<f64>,
    times: StoredTimeRange,
    /// The trash; `null` if it is empty on all nodes
    bin: Option<TrashSummary>,
    nodes: Vec<UiNodeStatus>,
    /// Number of slot replicas still to be created because of under-replication, and still to be moved by rebalancing
    copies_to_make: usize,
    copies_to_move: usize,
    warnings: Vec<StatusWarning>,
}

/// The time range of the tenant's spans, in nanoseconds since the Unix epoch. Both are `null` if there are no spans.
#[derive(Serialize, Default)]
struct StoredTimeRange {
    earliest: Option<String>,
    latest: Option<String>,
    /// Why the range is currently unavailable
    error: Option<String>,
}

/// Partitions that are hidden but not yet deleted, summed over all tenants and nodes. Each replica counts.
#[derive(Serialize)]
struct TrashSummary {
    first_day: String,
    last_day: String,
    spans: u64,
    bytes: u64,
    /// When the first of them will be deleted, in nanoseconds since the Unix epoch
    until: String,
}

impl TrashSummary {
    fn from_nodes(nodes: &[UiNodeStatus]) -> Option<Self> {
        let all = nodes
            .iter()
            .filter_map(|node| node.store?.bin)
            .reduce(TrashStats::merge)?;
        Some(Self {
            first_day: all.first_day.to_string(),
            last_day: all.last_day.to_string(),
            spans: all.spans,
            bytes: all.bytes,
            until: UnixNanos::from_secs(all.until).0.to_string(),
        })
    }
}

/// A problem that needs attention, with the heading in `docs/runbooks.md` that explains what to do.
#[derive(Serialize)]
struct StatusWarning {
    text: String,
    runbook: &'static str,
}

/// `GET /select/ui/status`.
pub(super) async fn status(
    State(api): State<Arc<UiApi>>,
    principal: Option<Extension<Principal>>,
    request: UiRequest,
) -> Json<UiStatusResponse> {
    let (times, (stores, spans_per_second), reports) = tokio::join!(
        stored_time_range(&api, &request),
        measure_stores(&api),
        downsampling_reports(&api)
    );
    let is_admin = principal
        .as_ref()
        .is_none_or(|principal| principal.has_permission(Permission::Admin));
    let only_tenant = request.sole_visible_tenant(principal.as_deref());
    let full_quotas = full_quota_warnings(&api.process.tenant_overrides(), |tenant| {
        only_tenant.is_none_or(|only| only == tenant)
    });
    let metrics = api.process.render_metrics();
    Json(UiStatusResponse {
        version: env!("CARGO_PKG_VERSION"),
        commit: common_base::version::commit(),
        spans_per_second,
        counters: StatusCounters::parse(&metrics),
        retention_days: api.process.retention(Some(request.tenant)).map(to_days),
        times,
        bin: TrashSummary::from_nodes(&stores.nodes),
        copies_to_make: stores.replication.to_copy,
        copies_to_move: stores.replication.to_move,
        warnings: replication_warning(&stores.replication)
            .into_iter()
            .chain(stores.nodes.iter().flat_map(node_warnings))
            .chain(full_quotas.into_iter().map(|text| StatusWarning {
                text,
                runbook: "VtTenantOverQuota",
            }))
            .chain(bucket_warnings(&reports, is_admin))
            .chain(notifier_warning(&metrics))
            .chain(users_file_warnings(&api))
            .collect(),
        nodes: stores.nodes,
    })
}

/// Returns the stored time range. A failure is reported inline, so that the rest of the status is still returned.
async fn stored_time_range(api: &UiApi, request: &UiRequest) -> StoredTimeRange {
    match span_time_bounds(api, request).await {
        Ok(bounds) => StoredTimeRange {
            earliest: bounds.map(|bounds| bounds.earliest.to_string()),
            latest: bounds.map(|bounds| bounds.latest.to_string()),
            error: None,
        },
        Err(error) => StoredTimeRange {
            error: Some(error.message),
            ..StoredTimeRange::default()
        },
    }
}

/// Returns the state of the stores, and the number of new spans per second.
async fn measure_stores(api: &UiApi) -> (StoresSnapshot, Option<f64>) {
    let earlier = api
        .previous_sizes
        .lock()
        .clone()
        .filter(|sizes| sizes.age() < MAX_RATE_INTERVAL);
    let earlier = match earlier {
        Some(sizes) => sizes,
        None => StoreSizeSample::from_stores(&StoresSnapshot::collect(&api.process).await),
    };
    tokio::time::sleep(MIN_RATE_INTERVAL.saturating_sub(earlier.age())).await;
    let stores = StoresSnapshot::collect(&api.process).await;
    let now = StoreSizeSample::from_stores(&stores);
    let rate = now.rate_since(&earlier);
    *api.previous_sizes.lock() = Some(now);
    (stores, rate)
}

/// Returns a warning for the most severe replication problem only, because it implies the lesser ones.
fn replication_warning(replication: &ReplicationStatus) -> Option<StatusWarning> {
    let lost = replication.lost.len();
    let unreadable = replication.unreadable.len();
    let short = replication.under_replicated_slots().len();
    let (runbook, slot_count, problem) = match (lost, unreadable, short) {
        (0, 0, 0) => return None,
        (0, 0, slot_count) => ("VtUnderReplicated", slot_count, "are under-replicated"),
        (0, slot_count, _) => ("VtPartialAnswers", slot_count, "cannot be read: no replica is in sync"),
        (slot_count, _, _) => ("VtSpansLost", slot_count, "have lost all their replicas"),
    };
    let text = match slot_count {
        1 => format!("spans in 1 slot {problem}"),
        _ => format!("spans in {slot_count} slots {problem}"),
    };
    Some(StatusWarning { text, runbook })
}

/// Also warns while no alert is firing, so that a wrong URL shows before an incident.
fn notifier_warning(metrics: &str) -> Option<StatusWarning> {
    let receivers = match metric_sum(metrics, "vt_notifier_failing_urls") {
        0 => return None,
        1 => "1 Alertmanager".to_owned(),
        count => format!("{count} Alertmanagers"),
    };
    let firing = metric_sum(metrics, "vt_notifier_alerts");
    Some(StatusWarning {
        text: format!("alerts cannot be delivered to {receivers} ({firing} firing); this node's log has the cause"),
        runbook: "VtNotifierFailing",
    })
}

/// These warnings explain the fix themselves, and have no runbook.
fn users_file_warnings(api: &UiApi) -> impl Iterator<Item = StatusWarning> {
    let texts = api.process.access.config_warnings().into_iter();
    texts.map(|text| StatusWarning { text, runbook: "" })
}

async fn downsampling_reports(api: &UiApi) -> Vec<StoreDownsamplingReport> {
    match api.runner.downsampling_client() {
        Some(stores) => stores.reports_with_timeout(MIN_RATE_INTERVAL).await,
        None => Vec::new(),
    }
}

/// Returns one warning for each distinct message about object storage. Only admins get the original text, which may
/// contain host names and access keys.
fn bucket_warnings(reports: &[StoreDownsamplingReport], is_admin: bool) -> Vec<StatusWarning> {
    let mut nodes_by_message: BTreeMap<String, Vec<&str>> = BTreeMap::new();
    for node in reports {
        let Some(bucket) = node.report.as_ref().ok().and_then(|report| report.tiering.as_ref()) else {
            continue;
        };
        let error = bucket.last_error.as_ref().map(|error| {
            if is_admin {
                format!("bucket {}: {error}", bucket.url)
            } else {
                "object storage has a problem, and queries of older data may fail; an admin can see the cause here"
                    .to_owned()
            }
        });
        let warnings = bucket.warnings.iter().filter(|_| is_admin).cloned();
        for message in error.into_iter().chain(warnings) {
            nodes_by_message.entry(message).or_default().push(&node.name);
        }
    }
    let warning = |(message, nodes): (String, Vec<&str>)| StatusWarning {
        text: match nodes.join(", ").as_str() {
            "" => message,
            nodes => format!("{message} (reported by {nodes})"),
        },
        runbook: "VtBucketFailing",
    };
    nodes_by_message.into_iter().map(warning).collect()
}

/// Warn if the disk will be full within this many days.
const DISK_FULL_WARNING_DAYS: f64 = 3.0;

fn node_warnings(node: &UiNodeStatus) -> Vec<StatusWarning> {
    let with_node_name = |problem: String| match node.name.as_str() {
        "" => problem,
        name => format!("{name}: {problem}"),
    };
    let mut found = Vec::new();
    let mut warn = |runbook, problem: String| {
        found.push(StatusWarning {
            text: with_node_name(problem),
            runbook,
        })
    };
    if !node.is_live {
        warn("VtStorageNodeAway", "the node is not responding".to_owned());
    } else if !node.is_in_sync {
        warn(
            "VtOutOfSync",
            "the node has stale replicas and is catching up".to_owned(),
        );
    }
    let Some(store) = node.store else { return found };
    if store.is_read_only {
        warn(
            "VtReadOnly",
            "the disk is nearly full: new spans are rejected".to_owned(),
        );
    } else if let Some(days) = node.days_until_full.filter(|days| *days < DISK_FULL_WARNING_DAYS) {
        warn("VtDiskFullSoon", format!("the disk will be full in {days:.1} days"));
    }
    if store.damaged > 0 {
        warn(
            "VtDataDamaged",
            format!("{} parts of the store cannot be read", store.damaged),
        );
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;
    use common_cluster::{Slot, SlotSet, StoreStats};

    fn assert_runbooks(warnings: &[StatusWarning]) {
        let runbooks = include_str!("../../../docs/runbooks.md");
        for StatusWarning { runbook, .. } in warnings {
            assert!(runbooks.contains(&format!("\n## {runbook}\n")), "{runbook}");
        }
    }

    #[test]
    fn each_warning_refers_to_an_existing_runbook() {
        let store = StoreStats {
            damaged: 1,
            ..StoreStats::default()
        };
        let down = UiNodeStatus {
            name: "a:1".to_owned(),
            store: Some(StoreStats {
                is_read_only: true,
                ..store
            }),
            ..UiNodeStatus::default()
        };
        let stale = UiNodeStatus {
            is_live: true,
            store: Some(store),
            days_until_full: Some(1.0),
            ..down.clone()
        };
        let healthy = UiNodeStatus {
            is_live: true,
            is_in_sync: true,
            ..UiNodeStatus::default()
        };
        let found: Vec<StatusWarning> = [down, stale, healthy].iter().flat_map(node_warnings).collect();
        assert_eq!(found.len(), 6);
        assert!(found.iter().all(|warning| warning.text.starts_with("a:1: ")));
        assert_runbooks(&found);
    }

    #[test]
    fn undelivered_alerts_are_reported_until_a_request_succeeds() {
        let warning = notifier_warning("vt_notifier_alerts 3\nvt_notifier_failing_urls 1").unwrap();
        assert!(warning.text.contains("1 Alertmanager (3 firing)"));
        assert_runbooks(&[warning]);
        assert!(notifier_warning("vt_notifier_alerts 3\nvt_notifier_failing_urls 0").is_none());
    }

    #[test]
    fn only_the_worst_replication_problem_is_reported() {
        let mut replication = ReplicationStatus::default();
        assert!(replication_warning(&replication).is_none());
        let mut slots = SlotSet::new();
        slots.insert(Slot(3));
        replication.under_replicated.insert(Default::default(), slots.clone());
        let short = replication_warning(&replication).unwrap();
        replication.unreadable = slots.clone();
        let unreadable = replication_warning(&replication).unwrap();
        replication.lost = slots;
        let found = [short, unreadable, replication_warning(&replication).unwrap()];
        let texts = found.each_ref().map(|warning| warning.text.as_str());
        assert_eq!(texts[0], "spans in 1 slot are under-replicated");
        assert!(texts[1].contains("cannot be read") && texts[2].contains("lost all their replicas"));
        assert_runbooks(&found);
    }
}
