//! Imports the lifecycle state of a formerly standalone store into its cluster. The retention is not part of this,
//! because the cluster is created with it.
//!
//! A part is removed from the local record only after the cluster has it, and importing it twice has no effect. So
//! the import can be interrupted at any point.

use super::metadata_store::{MetadataError, MetadataStore};
use crate::job::BackgroundJob;
use common_base::backoff::Backoff;
use common_cluster::{
    BackupOwner, BackupOwnerChange, ClusterCommand, ClusterState, DownsamplingChange, DownsamplingState, ErasureChange,
    FeatureLevel, TenantChange, TieringChange, TieringState,
};
use std::sync::Arc;
use std::time::Duration;
use vtstorage_engine::store::Engine;

pub(super) struct StandaloneImportJob {
    pub(super) engine: Arc<Engine>,
    pub(super) metadata: Arc<dyn MetadataStore>,
    /// The name under which this data directory owned a folder in the bucket.
    pub(super) store_name: String,
}

impl BackgroundJob for StandaloneImportJob {
    const NAME: &'static str = "standalone_import";
    const INTERVAL: Duration = Duration::from_secs(5);
    const BACKOFF: Backoff = Backoff::new(Duration::from_millis(400), Duration::from_secs(5));
    const STARTS_IMMEDIATELY: bool = true;
    type Error = MetadataError;

    async fn step(&mut self) -> Result<(), MetadataError> {
        let (Some(local), Some(state)) = (self.metadata.pending_import(), self.metadata.state()) else {
            return Ok(());
        };
        self.import(&local, &state).await
    }
}

impl StandaloneImportJob {
    async fn import(&self, local: &ClusterState, state: &ClusterState) -> Result<(), MetadataError> {
        let tenants_result = self.import_tenants(local, state).await;
        self.import_tenant_names(local, state).await?;
        self.import_losses(local, state).await?;
        self.import_backup_owner(local, state).await?;
        self.import_revoked_sessions(local, state).await?;
        // Downsampling precedes tiering, because a cold variant without its record would be dropped. Erasures come
        // last, because they would count as done without the cold partitions.
        self.import_downsampling(local, state).await?;
        self.import_tiering(local, state).await?;
        self.import_erasures(local).await?;
        tenants_result
    }

    /// Until this is done, spans older than the default retention are in the trash.
    async fn import_tenants(&self, local: &ClusterState, state: &ClusterState) -> Result<(), MetadataError> {
        if local.tenants.is_empty() {
            return Ok(());
        }
        for (tenant, retention) in local.tenants.iter() {
            if state.tenants.get(tenant).is_none() {
                let policy = retention.policy;
                let change = TenantChange::Set { tenant, policy };
                self.metadata.commit(ClusterCommand::Tenant(change)).await?;
            }
        }
        let remove = |local: &mut ClusterState| local.tenants = Arc::default();
        Ok(self.engine.edit_standalone_state(remove).await?)
    }

    async fn import_tenant_names(&self, local: &ClusterState, state: &ClusterState) -> Result<(), MetadataError> {
        if local.tenant_names.is_empty() || state.level < FeatureLevel::ACCESS {
            return Ok(());
        }
        for (tenant, name) in local.tenant_names.0.clone() {
            let command = ClusterCommand::BindTenantName { tenant, name };
            self.metadata.commit(command).await?;
        }
        let remove = |local: &mut ClusterState| local.tenant_names.0.clear();
        Ok(self.engine.edit_standalone_state(remove).await?)
    }

    /// Also passes on what the node loses as a member, so that the record outlives the node. The local record stays,
    /// because a backup may combine it with a cluster state from before the import.
    async fn import_losses(&self, local: &ClusterState, state: &ClusterState) -> Result<(), MetadataError> {
        if state.level < FeatureLevel::DURABILITY || !state.losses.clone().merge(&local.losses) {
            return Ok(());
        }
        let command = ClusterCommand::RecordLosses(local.losses.clone());
        self.metadata.commit(command).await
    }

    /// The cluster continues the store's backups, unless it has already written to the location under its own id.
    async fn import_backup_owner(&self, local: &ClusterState, state: &ClusterState) -> Result<(), MetadataError> {
        if local.backup_owner.is_empty() {
            return Ok(());
        }
        let mut owner = local.backup_owner.clone();
        // In a restored store, the record is the predecessor's.
        if owner.store == self.store_name {
            owner.store = state.cluster.to_string();
        }
        let change = BackupOwnerChange::Inherit(owner);
        self.metadata.commit(ClusterCommand::BackupOwner(change)).await?;
        let remove = |local: &mut ClusterState| local.backup_owner = BackupOwner::default();
        Ok(self.engine.edit_standalone_state(remove).await?)
    }

    /// With a `session_key`, the store's cookies are valid in the cluster too.
    async fn import_revoked_sessions(&self, local: &ClusterState, state: &ClusterState) -> Result<(), MetadataError> {
        if local.revoked_sessions.is_empty() || state.level < FeatureLevel::ACCESS {
            return Ok(());
        }
        let revocations = local.revoked_sessions.as_ref().clone();
        self.metadata
            .commit(ClusterCommand::RevokeSessions(revocations))
            .await?;
        let remove = |local: &mut ClusterState| local.revoked_sessions = Arc::default();
        Ok(self.engine.edit_standalone_state(remove).await?)
    }

    /// Until this is done, the store uses its own records of downsampled partitions, and no transfer from it completes.
    async fn import_downsampling(&self, local: &ClusterState, state: &ClusterState) -> Result<(), MetadataError> {
        if *local.downsampling == DownsamplingState::default() {
            return Ok(());
        }
        if state.downsampling.attempts == 0 {
            let change = DownsamplingChange::Adopt(DownsamplingState::clone(&local.downsampling).into());
            self.metadata.commit(ClusterCommand::Downsampling(change)).await?;
        }
        // The engine must have the cluster's records before it loses its own.
        self.metadata.newest_state().await?;
        let remove = |local: &mut ClusterState| local.downsampling = Arc::default();
        Ok(self.engine.edit_standalone_state(remove).await?)
    }

    /// Until this is done, the node serves no queries and takes part in no move.
    async fn import_tiering(&self, local: &ClusterState, state: &ClusterState) -> Result<(), MetadataError> {
        let Some(folder) = &local.tiering.folder else {
            return Ok(());
        };
        // A store that was restored from a snapshot does not own the folder, and neither does its cluster.
        let store = if folder.store == self.store_name {
            state.cluster.to_string()
        } else {
            folder.store.clone()
        };
        let days = TieringState::clone(&local.tiering).into();
        let change = TieringChange::Inherit { days, store };
        self.metadata.commit(ClusterCommand::Tiering(change)).await?;
        // Queries resume next, and must find the cold partitions in this node's state.
        self.metadata.newest_state().await?;
        let remove = |local: &mut ClusterState| local.tiering = Arc::default();
        Ok(self.engine.edit_standalone_state(remove).await?)
    }

    /// Submits the requests that are in force again. The other nodes fetch the lists from this one, whose own
    /// tombstones stay in place meanwhile.
    async fn import_erasures(&self, local: &ClusterState) -> Result<(), MetadataError> {
        if local.erasures.is_empty() {
            return Ok(());
        }
        for erasure in local.erasures.active() {
            // A converted store may have requests without their lists. No node could apply them.
            if self.engine.erasure_step(erasure.request.id).is_some() {
                let change = ErasureChange::Submit(erasure.request.clone().into());
                self.metadata.commit(ClusterCommand::Erase(change)).await?;
            }
        }
        // A list that neither state refers to would be deleted.
        self.metadata.newest_state().await?;
        let remove = |local: &mut ClusterState| local.erasures = Arc::default();
        Ok(self.engine.edit_standalone_state(remove).await?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::lifecycle::metadata_store::LocalMetadataStore;
    use common_cluster::{
        ClusterId, ClusterSettings, ErasureId, ErasureRequest, NodeId, STANDALONE_NODE, TenantPolicy, TieringFolder,
        apply,
    };
    use common_model::date::Date;
    use common_model::erasure::{ErasureList, ErasureTarget};
    use common_model::ids::TenantId;
    use common_server::rpc::{state_frame, state_from_frame};
    use vtstorage_engine::store::StorageConfig;
    use vtstorage_engine::store::testing::{TODAY, config, environment, open};
    use vtstorage_raft::testing::new_member;

    fn submit(id: u64) -> ClusterCommand {
        let request = ErasureRequest {
            id: ErasureId(id),
            tenant: TenantId(0),
            target: ErasureTarget::Traces,
            user: None,
            requested_at: 0,
            reason: String::new(),
            filter_sha256: String::new(),
            list_sha256: String::new(),
            entries: 0,
            traces: 0,
            spans: 0,
            days: [TODAY].into(),
            unsearched: [].into(),
        };
        ClusterCommand::Erase(ErasureChange::Submit(request.into()))
    }

    #[test]
    fn insert_nodes_reject_read_only_days_before_and_after_the_import() {
        let before = TODAY - 3;
        let imported = DownsamplingState::with_closed_before(before);
        let adopt = ClusterCommand::Downsampling(DownsamplingChange::Adopt(imported.into()));
        let create = |closed_before| {
            let init = ClusterCommand::Init {
                cluster: ClusterId(1),
                settings: ClusterSettings {
                    replication_factor: 1,
                    slots: 1,
                    retention_seconds: 30 * 86_400,
                },
                members: vec![new_member(1)],
                owners: vec![vec![NodeId(1)]],
                standalone: Some(NodeId(1)),
                last_day: TODAY,
                closed_before,
            };
            let upgrade = ClusterCommand::RaiseLevel {
                level: FeatureLevel::NEWEST,
                members: [NodeId(1)].into(),
            };
            let mut state = None;
            for command in [init, upgrade] {
                apply(&mut state, &command).unwrap();
            }
            state.unwrap()
        };
        let seen_by_insert_nodes = |state: &ClusterState| {
            let received = state_from_frame(state_frame(Some(state), 0)).unwrap();
            received.unwrap().downsampling.closed_before()
        };
        let mut state = create(Some(before));
        assert_eq!(seen_by_insert_nodes(&state), before);
        state.apply(&adopt).unwrap();
        assert_eq!(seen_by_insert_nodes(&state), before);

        let mut earlier_release = create(None);
        earlier_release.apply(&adopt).unwrap();
        assert_eq!(state, earlier_release);
    }

    #[tokio::test]
    async fn all_parts_are_imported_once_even_if_the_import_is_repeated() {
        let [source_dir, target_dir] = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let standalone = open(source_dir.path(), &[]);
        let tenant = TenantId(7);
        let policy = TenantPolicy {
            retention_days: Some(90),
            ..TenantPolicy::default()
        };
        let folder = TieringFolder {
            url: "file:///bucket".to_owned(),
            name: "folder".to_owned(),
            store: "single".to_owned(),
        };
        // The first erasure is in force, the second is withdrawn, and the list of the third is gone.
        let withdrawn = ErasureId(2);
        for id in [ErasureId(1), withdrawn] {
            let list = ErasureList::new(TenantId(0), ErasureTarget::Traces).to_text();
            standalone.store_erasure_list(id, list.into()).await.unwrap();
        }
        for command in [
            ClusterCommand::Tenant(TenantChange::Set { tenant, policy }),
            ClusterCommand::BindTenantName {
                tenant,
                name: "shop".to_owned(),
            },
            ClusterCommand::Downsampling(DownsamplingChange::Close { before: TODAY - 3 }),
            ClusterCommand::Tiering(TieringChange::SetFolder(folder)),
            submit(1),
            submit(2),
            submit(3),
            ClusterCommand::Erase(ErasureChange::DoneBy {
                node: STANDALONE_NODE,
                ids: vec![withdrawn],
            }),
            ClusterCommand::Erase(ErasureChange::Withdraw(withdrawn)),
        ] {
            standalone.apply_standalone(command).await.unwrap().unwrap();
        }
        drop(standalone);

        let member_config = StorageConfig {
            is_cluster_member: true,
            ..config(source_dir.path(), &[])
        };
        // The same commands apply to any metadata store, so a second standalone one stands in for the cluster.
        let cluster = open(target_dir.path(), &[]);
        let job = StandaloneImportJob {
            engine: Engine::open_with_environment(member_config, environment()).unwrap(),
            metadata: LocalMetadataStore::new(cluster.clone()),
            store_name: "single".to_owned(),
        };
        let local = job.engine.standalone_state();
        for _ in 0..2 {
            job.import(&local, &cluster.standalone_state()).await.unwrap();
            let state = cluster.standalone_state();
            assert_eq!(state.tenants.retention_days(tenant), Some(90));
            assert_eq!(state.tenant_names.get(tenant).as_deref(), Some("shop"));
            assert_eq!(state.downsampling.closed_before(), TODAY - 3);
            assert_eq!(state.tiering.folder.as_ref().unwrap().store, state.cluster.to_string());
            let erasures = state.erasures.0.iter().map(|erasure| erasure.request.id);
            assert_eq!(erasures.collect::<Vec<_>>(), [ErasureId(1)]);
        }
        let remaining = job.engine.standalone_state();
        assert!(remaining.tenants.is_empty() && remaining.erasures.is_empty() && remaining.tiering.folder.is_none());
        assert_eq!(remaining.downsampling.closed_before(), Date::MIN);
    }
}
