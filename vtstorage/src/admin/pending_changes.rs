//! Flag changes that need an operator's confirmation, as `/cluster/settings`, `/cluster/status`, the log and the
//! metrics show them: the requested value, what it would delete, and the command that confirms it.

use super::confirmation::{ConfirmationConfig, confirming_command};
use super::effect::{self, RetentionOverview};
use crate::lifecycle::ClusterSpanTotals;
use common_base::config::{ByteSize, Period};
use common_cluster::{ClusterState, DiskLimit, NodeId, PendingChange, apply};
use common_server::api::settings::PendingChangeInfo;
use metrics::{describe_gauge, gauge};
use vtstorage_engine::store::{Engine, UNLIMITED_RETENTION};

/// Describes `change`, leaving its effect and the requesting nodes empty.
pub(super) fn describe_change(change: PendingChange) -> PendingChangeInfo {
    let (flag, setting) = match change {
        PendingChange::ReplicationFactor(copies) => (
            format!("--replicationFactor={copies}"),
            format!("replication_factor={copies}"),
        ),
        PendingChange::Retention { seconds } => {
            let period = Period::from_secs(seconds);
            (format!("--retentionPeriod={period}"), format!("retention={period}"))
        }
        PendingChange::DiskLimit { limit, .. } => match limit {
            DiskLimit::Percent(percent) => (
                format!("--retention.maxDiskUsagePercent={percent}"),
                format!("max_disk_usage_percent={percent}"),
            ),
            DiskLimit::Bytes(bytes) => {
                let bytes = ByteSize::new(bytes);
                (
                    format!("--retention.maxDiskSpaceUsageBytes={bytes}"),
                    format!("max_disk_space_usage_bytes={bytes}"),
                )
            }
        },
    };
    PendingChangeInfo {
        flag,
        addrs: Vec::new(),
        effect: String::new(),
        accept: format!("vtctl settings {setting} --yes"),
    }
}

/// Lists the changes that need confirmation, with their effect. Without `totals`, it counts this node's spans.
pub(super) fn list(
    state: &ClusterState,
    engine: &Engine,
    totals: Option<&ClusterSpanTotals>,
) -> Vec<PendingChangeInfo> {
    let item = |change: PendingChange, nodes: &[NodeId]| {
        let members = nodes.iter().filter_map(|node| state.member(*node));
        PendingChangeInfo {
            addrs: members.map(|member| member.addr.clone()).collect(),
            effect: describe_effect(change, state, engine, totals),
            ..describe_change(change)
        }
    };
    let mut items = Vec::new();
    if state.settings.retention_seconds == UNLIMITED_RETENTION {
        items.push(unset_retention_entry());
    }
    if state.is_standalone() {
        items.extend(standalone_changes(engine).map(|change| item(change, &[])));
    } else {
        let changes = state.pending_changes().into_iter();
        items.extend(changes.map(|(change, nodes)| item(change, &nodes)));
    }
    items
}

/// Returns the flag changes of a standalone node that need confirmation.
pub(super) fn standalone_changes(engine: &Engine) -> impl Iterator<Item = PendingChange> + use<> {
    let retention = engine.standalone_state().standalone_retention().pending;
    let retention = retention.map(|seconds| PendingChange::Retention { seconds });
    let limit = engine.pending_limit_report().filter(|pending| !pending.is_accepted);
    let limit = limit.map(|pending| PendingChange::DiskLimit {
        limit: pending.limit,
        first_day_kept: pending.first_day_kept,
    });
    retention.into_iter().chain(limit)
}

/// Returns the entry for a store that has recorded no retention, and was started without `--retentionPeriod`.
fn unset_retention_entry() -> PendingChangeInfo {
    PendingChangeInfo {
        flag: "--retentionPeriod (not given)".into(),
        addrs: Vec::new(),
        effect: "No spans expire. This store has not recorded its retention, and the default retention would \
             delete some spans. Set the retention explicitly, for example with this command."
            .into(),
        accept: "vtctl settings retention=30d --yes".into(),
    }
}

fn describe_effect(
    change: PendingChange,
    current: &ClusterState,
    engine: &Engine,
    totals: Option<&ClusterSpanTotals>,
) -> String {
    let overview = RetentionOverview::new(engine, current, totals);
    match change {
        PendingChange::DiskLimit { first_day_kept, .. } => return overview.describe_disk_limit(first_day_kept),
        PendingChange::Retention { seconds } if current.is_standalone() => {
            return effect::describe_standalone_retention(engine, current, seconds);
        }
        _ => {}
    }
    let command = confirming_command(change, current);
    let mut next = Some(current.clone());
    match apply(&mut next, &command) {
        Ok(_) => next.map_or_else(String::new, |next| {
            effect::describe_state_change(current, &next, &overview)
        }),
        Err(rejection) => rejection.to_string(),
    }
}

/// Reports pending changes in the log and metrics.
pub(super) struct PendingChangeReporter {
    /// The flags that `--settings.confirm` is about to confirm, so that the operator has nothing to do.
    confirmed_flags: Vec<String>,
    /// The flags that were already logged, with their nodes. Effects are left out, because they change from day to day.
    logged: Vec<(String, Vec<String>)>,
    is_described: bool,
}

impl PendingChangeReporter {
    pub(super) fn new(confirmation: &ConfirmationConfig) -> Self {
        Self {
            confirmed_flags: confirmation.confirmed_flags(),
            logged: Vec::new(),
            is_described: false,
        }
    }

    pub(super) fn report(&mut self, items: &[PendingChangeInfo]) {
        if !std::mem::replace(&mut self.is_described, true) {
            describe_gauge!(
                "vt_settings_waiting",
                "Flag changes that would delete spans or replicas and need confirmation"
            );
        }
        gauge!("vt_settings_waiting").set(items.len() as f64);
        let current: Vec<_> = items
            .iter()
            .map(|item| (item.flag.clone(), item.addrs.clone()))
            .collect();
        for item in items {
            let is_logged = self.logged.iter().any(|(flag, _)| *flag == item.flag);
            if !is_logged && !self.confirmed_flags.contains(&item.flag) {
                let PendingChangeInfo {
                    flag, effect, accept, ..
                } = item;
                let on_nodes = match item.addrs.as_slice() {
                    [] => String::new(),
                    addrs => format!(" on {}", addrs.join(", ")),
                };
                tracing::warn!(
                    "{flag}{on_nodes} needs confirmation and deletes nothing yet: run `{accept}` to confirm it. {effect}"
                );
            }
        }
        self.logged = current;
    }
}
