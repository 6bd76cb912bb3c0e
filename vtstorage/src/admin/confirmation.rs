//! `--settings.confirm`: confirms pending changes without an admin request, for deployments that are managed only
//! through their configuration. The flag repeats the new value, so it never confirms a later, different change.

use super::pending_changes::{describe_change, standalone_changes};
use super::settings::SettingsApi;
use crate::job::{BackgroundJob, JobRunner};
use crate::lifecycle::{MetadataError, MetadataStore};
use clap::Args;
use common_base::backoff::Backoff;
use common_base::config::{ByteSize, Period};
use common_cluster::{ClusterCommand, ClusterSettings, ClusterState, DiskLimit, ExplicitFlags, PendingChange};
use common_model::date::Date;
use std::sync::Arc;
use std::time::Duration;

/// The flag that confirms pending changes.
#[derive(Args, Clone, Debug)]
pub struct ConfirmationConfig {
    /// Confirm a change of this node's flags that deletes data, as `vtctl settings NAME=VALUE --yes` would. NAME is
    /// retention, replication_factor, max_disk_usage_percent or max_disk_space_usage_bytes. It has an effect only while
    /// a change to exactly this value is pending. Separate several by commas
    #[arg(long = "settings.confirm", value_name = "NAME=VALUE", value_delimiter = ',', value_parser = parse_change)]
    settings_confirm: Vec<ConfirmedChange>,
}

/// A new value that the operator has agreed to.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum ConfirmedChange {
    ReplicationFactor(u8),
    Retention { seconds: u64 },
    DiskLimit(DiskLimit),
}

#[derive(Debug, thiserror::Error)]
#[error(
    "expected retention=PERIOD, replication_factor=NUMBER, max_disk_usage_percent=PERCENT or \
     max_disk_space_usage_bytes=SIZE"
)]
struct InvalidConfirmation;

fn parse_change(text: &str) -> Result<ConfirmedChange, InvalidConfirmation> {
    let change = match text.split_once('=') {
        Some(("replication_factor", value)) => value.parse().ok().map(ConfirmedChange::ReplicationFactor),
        Some(("retention", value)) => Period::parse_months(value).ok().map(|period| {
            let seconds = period.as_duration().as_secs();
            ConfirmedChange::Retention { seconds }
        }),
        Some(("max_disk_usage_percent", value)) => {
            let percent = value.parse().ok();
            percent.map(DiskLimit::Percent).map(ConfirmedChange::DiskLimit)
        }
        Some(("max_disk_space_usage_bytes", value)) => {
            let bytes = value.parse().ok().map(ByteSize::bytes);
            bytes.map(DiskLimit::Bytes).map(ConfirmedChange::DiskLimit)
        }
        _ => None,
    };
    change.ok_or(InvalidConfirmation)
}

impl ConfirmationConfig {
    /// Confirms the pending changes of a standalone node, until the future is dropped.
    pub async fn confirm_standalone(self, api: SettingsApi) {
        self.run(ConfirmingNode::Standalone(api)).await;
    }

    /// Confirms the pending changes of a cluster member that was started with `flags`, until the future is dropped.
    pub(crate) async fn confirm_in_cluster(self, metadata: Arc<dyn MetadataStore>, flags: ExplicitFlags) {
        self.run(ConfirmingNode::Member { metadata, flags }).await;
    }

    async fn run(self, node: ConfirmingNode) {
        if !self.settings_confirm.is_empty() {
            JobRunner::default().run(ConfirmationJob { config: self, node }).await;
        }
    }

    /// Returns the confirmed changes as [`describe_change`] names them.
    pub(super) fn confirmed_flags(&self) -> Vec<String> {
        let changes = self.settings_confirm.iter().map(|confirmed| match *confirmed {
            ConfirmedChange::ReplicationFactor(replicas) => PendingChange::ReplicationFactor(replicas),
            ConfirmedChange::Retention { seconds } => PendingChange::Retention { seconds },
            ConfirmedChange::DiskLimit(limit) => PendingChange::DiskLimit {
                limit,
                first_day_kept: Date::MIN,
            },
        });
        changes.map(|change| describe_change(change).flag).collect()
    }

    fn confirms(&self, pending: PendingChange) -> bool {
        self.settings_confirm.contains(&match pending {
            PendingChange::ReplicationFactor(replicas) => ConfirmedChange::ReplicationFactor(replicas),
            PendingChange::Retention { seconds } => ConfirmedChange::Retention { seconds },
            PendingChange::DiskLimit { limit, .. } => ConfirmedChange::DiskLimit(limit),
        })
    }
}

/// Returns the command that applies a pending change to `current`.
pub(super) fn confirming_command(change: PendingChange, current: &ClusterState) -> ClusterCommand {
    match change {
        PendingChange::ReplicationFactor(replication_factor) => ClusterCommand::SetSettings(ClusterSettings {
            replication_factor,
            ..current.settings.clone()
        }),
        PendingChange::Retention { seconds } => ClusterCommand::SetRetention { seconds },
        PendingChange::DiskLimit { limit, .. } => ClusterCommand::ConfirmDiskLimit(limit),
    }
}

enum ConfirmingNode {
    Standalone(SettingsApi),
    Member {
        metadata: Arc<dyn MetadataStore>,
        flags: ExplicitFlags,
    },
}

struct ConfirmationJob {
    config: ConfirmationConfig,
    node: ConfirmingNode,
}

impl BackgroundJob for ConfirmationJob {
    const NAME: &'static str = "confirmation";
    const INTERVAL: Duration = Duration::from_secs(1);
    const BACKOFF: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(30));

    type Error = MetadataError;

    async fn step(&mut self) -> Result<(), MetadataError> {
        let is_confirmed = |change: &PendingChange| self.config.confirms(*change);
        let change = match &self.node {
            ConfirmingNode::Standalone(api) => {
                let Some(change) = standalone_changes(&api.engine).find(is_confirmed) else {
                    return Ok(());
                };
                let command = confirming_command(change, &api.engine.standalone_state());
                api.execute(command).await?;
                change
            }
            ConfirmingNode::Member { metadata, flags } => {
                let find_change = |state: &ClusterState| {
                    // Until the cluster knows this node's flags, it lists the changes of the previous start.
                    let member = state.member(metadata.node_id())?;
                    let is_current = member.explicit_flags == Some(*flags);
                    member.pending.unconfirmed().find(is_confirmed).filter(|_| is_current)
                };
                if metadata.state().and_then(|state| find_change(&state)).is_none() {
                    return Ok(());
                }
                // A command may carry all settings, so it must not be built from a stale state.
                let state = metadata.newest_state().await?;
                let Some(change) = find_change(&state) else {
                    return Ok(());
                };
                let command = confirming_command(change, &state);
                metadata.commit_for_admin(command).await?;
                change
            }
        };
        tracing::warn!("--settings.confirm has confirmed {}", describe_change(change).flag);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::lifecycle::LocalMetadataStore;
    use common_model::time::{NANOS_PER_DAY, UnixNanos};
    use vtstorage_engine::store::Engine;
    use vtstorage_engine::store::testing::{config, environment, message, spans, write};

    const DAY: u64 = 86_400;

    fn confirming(setting: &str) -> ConfirmationConfig {
        ConfirmationConfig {
            settings_confirm: vec![parse_change(setting).unwrap()],
        }
    }

    #[test]
    fn only_the_same_setting_with_the_same_value_is_confirmed() {
        let limit = |limit| PendingChange::DiskLimit {
            limit,
            first_day_kept: Date::default(),
        };
        let cases = [
            ("retention=72h", PendingChange::Retention { seconds: 3 * DAY }),
            ("retention=1", PendingChange::Retention { seconds: 31 * DAY }),
            ("replication_factor=1", PendingChange::ReplicationFactor(1)),
            ("max_disk_usage_percent=1", limit(DiskLimit::Percent(1))),
            ("max_disk_space_usage_bytes=1", limit(DiskLimit::Bytes(1))),
            ("max_disk_space_usage_bytes=2GiB", limit(DiskLimit::Bytes(2 << 30))),
        ];
        for (setting, expected) in cases {
            assert_eq!(confirming(setting).confirmed_flags(), [describe_change(expected).flag]);
            for (_, pending) in cases {
                assert_eq!(confirming(setting).confirms(pending), pending == expected, "{setting}");
            }
        }
    }

    #[test]
    fn invalid_confirmations_are_rejected() {
        for text in [
            "",
            "yes",
            "retention",
            "retention=",
            "today=2026-01-01",
            "replication_factor=-1",
        ] {
            assert!(parse_change(text).is_err(), "{text}");
        }
    }

    #[tokio::test]
    async fn standalone_node_confirms_only_a_pending_retention() {
        let dir = tempfile::tempdir().unwrap();
        let open = |flag: &str| Engine::open_with_environment(config(dir.path(), &[flag]), environment()).unwrap();
        let retention_after = async |engine: &Arc<Engine>, setting: &str| {
            let api = SettingsApi::new(engine.clone(), LocalMetadataStore::new(engine.clone()), None);
            let mut job = ConfirmationJob {
                config: confirming(setting),
                node: ConfirmingNode::Standalone(api),
            };
            job.step().await.unwrap();
            engine.retention().current
        };
        let engine = open("--retentionPeriod=30d");
        let old = spans(0, 10, 2).map(|mut span| {
            span.start = UnixNanos(span.start.0 - 20 * NANOS_PER_DAY);
            span
        });
        write(&engine, message("shop", old)).await.unwrap();
        engine.force_flush().await.unwrap();
        assert_eq!(retention_after(&engine, "retention=3d").await, 30 * DAY);
        drop(engine);

        let engine = open("--retentionPeriod=3d");
        assert_eq!(retention_after(&engine, "retention=4d").await, 30 * DAY);
        assert_eq!(retention_after(&engine, "retention=3d").await, 3 * DAY);
    }
}
