//! What waits for an operator, as `/cluster/settings`, `/cluster/status`, the log and the metrics show it: what flags ask for, what it
//! would delete, and the command that accepts it.

use super::effect::{self, Stock};
use crate::engine::store::KEEPS_ALL;
use common::cluster::{ClusterState, Command, DiskLimit, Settings, Waiting, apply};
use common::config::{ByteSize, Period};
use metrics::{describe_gauge, gauge};
use serde::Serialize;

/// One thing that waits.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub(super) struct Item {
    /// As it was given
    pub(super) flag: String,
    /// The nodes that were started with it
    pub(super) addrs: Vec<String>,
    /// What it would do
    pub(super) effect: String,
    /// The command by which an operator accepts it
    pub(super) accept: String,
}

impl Item {
    /// What `waiting` is, but for its effect and who asks.
    pub(super) fn of(waiting: Waiting) -> Self {
        let (flag, setting) = match waiting {
            Waiting::Copies(copies) => (
                format!("--replicationFactor={copies}"),
                format!("replication_factor={copies}"),
            ),
            Waiting::Retention { seconds } => {
                let period = Period::from_secs(seconds);
                (format!("--retentionPeriod={period}"), format!("retention={period}"))
            }
            Waiting::DiskLimit { limit, .. } => match limit {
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
        Self {
            flag,
            addrs: Vec::new(),
            effect: String::new(),
            accept: format!("vtctl settings {setting} --yes"),
        }
    }
}

/// All that waits in a cluster.
pub(super) fn of_cluster(state: &ClusterState, stock: &Stock<'_>) -> Vec<Item> {
    let item = |(waiting, nodes): (Waiting, Vec<_>)| {
        let members = nodes.iter().filter_map(|node| state.member(*node));
        Item {
            addrs: members.map(|member| member.addr.clone()).collect(),
            effect: effect_of(waiting, state, stock),
            ..Item::of(waiting)
        }
    };
    let all = (state.settings.retention_seconds == KEEPS_ALL).then(keeps_all);
    all.into_iter().chain(state.waiting().into_iter().map(item)).collect()
}

/// A store of an earlier release was started without its flag.
pub(super) fn keeps_all() -> Item {
    Item {
        flag: "--retentionPeriod (not given)".into(),
        addrs: Vec::new(),
        effect: "No spans expire. The previous release did not record its retention, and the default retention would \
             delete some spans. Set the retention explicitly, for example with this command."
            .into(),
        accept: "vtctl settings retention=30d --yes".into(),
    }
}

fn effect_of(waiting: Waiting, now: &ClusterState, stock: &Stock<'_>) -> String {
    let command = match waiting {
        Waiting::Copies(replication_factor) => Command::SetSettings(Settings {
            replication_factor,
            ..now.settings.clone()
        }),
        Waiting::Retention { seconds } => Command::SetRetention { seconds },
        Waiting::DiskLimit { first_day_kept, .. } => return stock.of_limit(first_day_kept),
    };
    let mut next = Some(now.clone());
    match apply(&mut next, &command) {
        Ok(_) => next.map_or_else(String::new, |next| effect::of_change(now, &next, stock)),
        Err(refused) => refused.to_string(),
    }
}

/// Tells the log and the metrics.
#[derive(Default)]
pub(super) struct ToldWaiting {
    /// Flags and who asks; their effects change from day to day
    known: Vec<(String, Vec<String>)>,
    is_described: bool,
}

impl ToldWaiting {
    pub(super) fn tell(&mut self, items: &[Item]) {
        if !std::mem::replace(&mut self.is_described, true) {
            describe_gauge!(
                "vt_settings_waiting",
                "Flag changes that would delete spans or replicas and need confirmation"
            );
        }
        gauge!("vt_settings_waiting").set(items.len() as f64);
        let now: Vec<_> = items
            .iter()
            .map(|item| (item.flag.clone(), item.addrs.clone()))
            .collect();
        for item in items {
            if !self.known.iter().any(|(flag, _)| *flag == item.flag) {
                let Item {
                    flag, effect, accept, ..
                } = item;
                let of = match item.addrs.as_slice() {
                    [] => String::new(),
                    addrs => format!(" on {}", addrs.join(", ")),
                };
                tracing::warn!(
                    "{flag}{of} needs confirmation and deletes nothing yet: run `{accept}` to confirm it. {effect}"
                );
            }
        }
        self.known = now;
    }
}
