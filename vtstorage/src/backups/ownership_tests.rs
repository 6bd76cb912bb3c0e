//! Tests of originals, clones and replacements that share one backup location.

mod advice;
mod refusals;

use super::error::BackupError;
use super::marker::DeploymentMarker;
use super::tasks::TaskProgress;
use super::{BackupConfig, BackupService, ConfiguredBackups};
use crate::lifecycle::{LocalMetadataStore, TieringConfig};
use crate::snapshots::{SnapshotConfig, SnapshotManager};
use common_cluster::{BackupOwner, ClusterState};
use common_server::api::backups::{
    BACKUP_SNAPSHOT_PREFIX, BackupDeleteRequest, BackupDeleteResult, BackupTakeOverRequest,
};
use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tempfile::{TempDir, tempdir};
use vtstorage_engine::store::Engine;
use vtstorage_engine::store::testing::{message, open, spans, write};

/// For a lease that a test waits out.
const SHORT_LEASE: Duration = Duration::from_millis(20);
/// For a lease that must be renewed in time, also on a busy machine. The renewal is seen after a tenth of it.
const LONG_LEASE: Duration = Duration::from_secs(8);

/// A node that counts as stopped, except during [`Self::run_during`].
struct TestNode {
    service: Arc<BackupService>,
    data: TempDir,
}

impl TestNode {
    async fn new(location: &TempDir, lease_period: Duration) -> Self {
        let data = tempdir().unwrap();
        let engine = open(data.path(), &[]);
        write(&engine, message("shop", spans(0, 10, 5))).await.unwrap();
        let service = start_service(location, data.path(), engine, lease_period);
        Self { service, data }
    }

    fn restart(&mut self, location: &TempDir, lease_period: Duration) {
        self.service = start_service(location, self.data.path(), self.service.engine.clone(), lease_period);
    }

    async fn set_owner(&self, owner: BackupOwner) {
        let edit = |state: &mut ClusterState| state.backup_owner = owner;
        self.service.engine.edit_standalone_state(edit).await.unwrap();
    }

    /// Returns a store with this one's state and another name, as after a restore.
    async fn restored(&self, location: &TempDir) -> Self {
        let copy = Self::new(location, SHORT_LEASE).await;
        copy.set_owner(self.service.engine.standalone_state().backup_owner.clone())
            .await;
        copy
    }

    async fn cloned(&self, location: &TempDir) -> Self {
        let mut copy = self.restored(location).await;
        for file in ["bucket-owner", "backup-lease"] {
            if let Ok(content) = fs::read(self.data.path().join(file)) {
                fs::write(copy.data.path().join(file), content).unwrap();
            }
        }
        copy.restart(location, SHORT_LEASE);
        copy
    }

    /// Returns a node that shares this one's state but has its own directory, like another member of a cluster.
    fn other_member(&self, location: &TempDir) -> Self {
        let data = tempdir().unwrap();
        fs::copy(self.data.path().join("bucket-owner"), data.path().join("bucket-owner")).unwrap();
        let service = start_service(location, data.path(), self.service.engine.clone(), LONG_LEASE);
        Self { service, data }
    }

    async fn marker(&self, id: &str) -> DeploymentMarker {
        self.service.location().unwrap().read_marker(id).await.unwrap()
    }

    /// Dates the acquisitions of an id back, as if the claim period had passed.
    async fn end_claim_period(&self, id: &str) {
        let mut marker = self.marker(id).await;
        for acquisition in &mut marker.acquisitions {
            acquisition.acquired_unix_ms = 0;
        }
        assert!(self.service.location().unwrap().write_marker(id, marker).await.unwrap());
    }

    async fn run_during<T>(&self, work: impl Future<Output = T>) -> T {
        tokio::select! {
            () = Box::pin(self.service.clone().run()) => panic!("the service has stopped"),
            output = Box::pin(work) => output,
        }
    }

    async fn id(&self) -> String {
        self.service.owned_deployment().await.unwrap()
    }

    async fn upload(&self, name: &str) -> Vec<String> {
        self.service.begin(name).await.unwrap();
        let snapshot = format!("{BACKUP_SNAPSHOT_PREFIX}{name}");
        self.service
            .snapshots
            .create(Some(snapshot.parse().unwrap()))
            .await
            .unwrap();
        let uploaded = self.service.upload(name, &snapshot, &TaskProgress::default()).await;
        vec![uploaded.unwrap().manifest]
    }

    /// Creates a backup with `--keep-last=1`, and returns the names of the expired ones.
    async fn back_up(&self, name: &str) -> String {
        let manifests = Box::pin(self.upload(name)).await;
        Box::pin(self.service.commit(name, manifests, false)).await.unwrap();
        let request = BackupDeleteRequest {
            keep_last: Some(1),
            ..BackupDeleteRequest::default()
        };
        Box::pin(self.service.delete(&request)).await.unwrap().deleted.join(" ")
    }

    async fn delete(&self, name: &str) -> Result<(), BackupError> {
        let request = BackupDeleteRequest {
            name: Some(name.to_owned()),
            ..BackupDeleteRequest::default()
        };
        self.service.delete(&request).await.map(drop)
    }

    async fn take_over(&self, deployment: Option<String>, dry_run: bool) -> Result<(), BackupError> {
        let request = BackupTakeOverRequest { deployment, dry_run };
        self.service.take_over(&request).await.map(drop)
    }
}

fn start_service(location: &TempDir, path: &Path, engine: Arc<Engine>, lease_period: Duration) -> Arc<BackupService> {
    let config = BackupConfig {
        backup_url: Some(format!("file://{}", location.path().display())),
        ..BackupConfig::default()
    };
    start_configured(&config, path, engine, lease_period)
}

fn start_configured(
    config: &BackupConfig,
    path: &Path,
    engine: Arc<Engine>,
    lease_period: Duration,
) -> Arc<BackupService> {
    let no_restore = SnapshotConfig {
        storage_restore_from: None,
    };
    let mut configured = ConfiguredBackups::open(config, &no_restore, &TieringConfig::default()).unwrap();
    configured.lease_period = lease_period;
    let metadata = LocalMetadataStore::new(engine.clone());
    let snapshots = Arc::new(SnapshotManager::new(path, engine.clone(), None));
    BackupService::new(configured, path, engine, metadata, snapshots).unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn backups_after_a_fork_are_never_the_other_sides() {
    let location = tempdir().unwrap();
    let original = TestNode::new(&location, SHORT_LEASE).await;
    let before_first = original.cloned(&location).await;
    let manifests = original.upload("a").await;
    let during_first = original.cloned(&location).await;
    original.service.commit("a", manifests, false).await.unwrap();
    assert_eq!(before_first.back_up("b").await, "");
    assert_eq!(during_first.back_up("c").await, "");
    assert_eq!(before_first.back_up("d").await, "b");
    assert_eq!(original.back_up("e").await, "a");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_clone_leaves_the_backups_of_a_running_original_alone() {
    let location = tempdir().unwrap();
    let original = TestNode::new(&location, LONG_LEASE).await;
    original.back_up("a").await;
    let manifests = original.upload("b").await;
    let clone = original.cloned(&location).await;
    let committed = original
        .run_during(clone.service.commit("b", manifests.clone(), false))
        .await;
    assert!(matches!(committed, Err(BackupError::NotInProgress { .. })));
    assert_eq!(clone.back_up("c").await, "");
    let attempts = async { [clone.delete("a").await, clone.take_over(None, false).await] };
    for result in original.run_during(attempts).await {
        assert!(matches!(result, Err(BackupError::LiveOwner { .. })), "{result:?}");
    }
    original.service.commit("b", manifests, false).await.unwrap();
    assert_eq!(original.back_up("d").await, "a b");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_moved_volume_keeps_its_id_and_never_replaces_a_marker_object() {
    let location = tempdir().unwrap();
    let original = TestNode::new(&location, SHORT_LEASE).await;
    original.back_up("a").await;
    let id = original.id().await;
    let versions = fs::read_dir(location.path().join("owners").join(&id)).unwrap();
    let paths = versions.map(|entry| entry.unwrap().path());
    let versions: Vec<_> = paths.map(|path| (fs::read(&path).unwrap(), path)).collect();
    let moved = original.cloned(&location).await;
    assert_eq!(moved.id().await, id);
    for (content, path) in versions {
        assert_eq!(fs::read(path).unwrap(), content);
    }
    // It could also be a clone whose original is stopped.
    assert_eq!(moved.back_up("b").await, "");
    assert_eq!(moved.back_up("c").await, "b");
    moved.end_claim_period(&id).await;
    let moved_again = moved.cloned(&location).await;
    assert_eq!(moved_again.back_up("d").await, "a");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_original_takes_its_id_back_from_a_clone_that_started_first() {
    let location = tempdir().unwrap();
    let mut original = TestNode::new(&location, SHORT_LEASE).await;
    original.back_up("a").await;
    let clone = original.cloned(&location).await;
    let id = clone.service.deployment_for_request(true).await.unwrap();
    original.restart(&location, SHORT_LEASE);
    assert_eq!(original.id().await, id);
    assert_eq!(clone.back_up("b").await, "");
    assert_eq!(original.back_up("c").await, "a");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_displaced_original_keeps_the_shared_backups() {
    for is_rebooted in [false, true] {
        let location = tempdir().unwrap();
        let mut original = TestNode::new(&location, SHORT_LEASE).await;
        original.back_up("a").await;
        let clone = original.cloned(&location).await;
        let id = clone.id().await;
        clone.end_claim_period(&id).await;
        if is_rebooted {
            original = original.cloned(&location).await;
        }
        original.restart(&location, LONG_LEASE);
        assert_ne!(original.id().await, id);
        assert_eq!(original.run_during(clone.back_up("b")).await, "");
        assert_eq!(clone.id().await == id, is_rebooted);
        let marker = clone.marker(&id).await;
        assert_eq!(marker.claims.contains_key(&clone.id().await), !is_rebooted);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_takeover_extends_the_policy_to_all_predecessors() {
    let location = tempdir().unwrap();
    let original = TestNode::new(&location, SHORT_LEASE).await;
    original.back_up("a").await;
    let id = original.id().await;
    let restored = original.restored(&location).await;
    restored.take_over(None, true).await.unwrap();
    // A restore test may have read-only credentials.
    assert_eq!(fs::read_dir(location.path().join("owners")).unwrap().count(), 1);
    assert_eq!(restored.back_up("b").await, "");
    for _ in 0..2 {
        restored.take_over(None, false).await.unwrap();
    }
    assert_ne!(original.id().await, id);

    let replacement = TestNode::new(&location, SHORT_LEASE).await;
    let unnamed = replacement.take_over(None, false).await;
    assert!(matches!(unnamed, Err(BackupError::UnknownPredecessor(ids)) if ids.contains(&id)));
    replacement.take_over(Some(id.clone()), false).await.unwrap();
    let successors = replacement.service.location().unwrap().successors(&id).await.unwrap();
    assert_eq!(
        successors,
        [restored.service.deployment().unwrap(), replacement.id().await]
    );
    assert_eq!(replacement.back_up("c").await, "a b");
}

#[tokio::test(flavor = "multi_thread")]
async fn backups_without_a_marker_expire_and_those_of_a_lost_owner_can_be_deleted() {
    let location = tempdir().unwrap();
    let original = TestNode::new(&location, SHORT_LEASE).await;
    original.back_up("a").await;
    fs::remove_dir_all(location.path().join("owners")).unwrap();
    original.set_owner(BackupOwner::default()).await;
    assert_eq!(original.back_up("b").await, "a");
    original.restored(&location).await.delete("b").await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_clone_of_a_long_running_original_claims_nothing() {
    let location = tempdir().unwrap();
    let mut original = TestNode::new(&location, SHORT_LEASE).await;
    // This backup precedes the marker, as after an upgrade.
    original.back_up("a").await;
    fs::remove_dir_all(location.path().join("owners")).unwrap();
    original.set_owner(BackupOwner::default()).await;
    let id = original.id().await;
    for _ in 0..3 {
        // To the marker, a reboot is the same as a move.
        original = original.cloned(&location).await;
        for _ in 0..7 {
            assert_eq!(original.service.start_job().await.unwrap(), id);
        }
    }
    let clone = original.cloned(&location).await;
    original.service.start_job().await.unwrap();
    let marker = original.marker(&id).await;
    assert_ne!(clone.id().await, id);
    assert_eq!(original.marker(&id).await, marker);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_raised_lease_period_is_published() {
    let location = tempdir().unwrap();
    let mut node = TestNode::new(&location, SHORT_LEASE).await;
    let id = node.id().await;
    node.restart(&location, LONG_LEASE);
    node.service.deployment_for_request(true).await.unwrap();
    assert_eq!(node.marker(&id).await.lease.unwrap().period(), LONG_LEASE);
}

#[tokio::test(flavor = "multi_thread")]
async fn members_share_the_id_and_a_new_leader_keeps_it_from_a_clone() {
    let location = tempdir().unwrap();
    let first = TestNode::new(&location, LONG_LEASE).await;
    let id = first.id().await;
    let second = first.other_member(&location);
    assert_eq!(first.run_during(second.id()).await, id);
    let clone = first.cloned(&location).await;
    assert_ne!(second.run_during(clone.id()).await, id);
    assert_eq!(first.id().await, id);
    assert_eq!(first.marker(&id).await.acquisitions.len(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn garbage_collection_by_a_copy_spares_a_running_backup() {
    let location = tempdir().unwrap();
    let original = TestNode::new(&location, SHORT_LEASE).await;
    let copy = original.restored(&location).await;
    copy.back_up("a").await;
    // As the first backup of its deployment, this one also reuses objects of the copy's.
    let manifests = original.upload("b").await;
    copy.delete("a").await.unwrap();
    assert_eq!(copy.back_up("c").await, "");
    original.service.commit("b", manifests, false).await.unwrap();
    copy.delete("c").await.unwrap();
    let verified = original.service.verify("b", &TaskProgress::default()).await.unwrap();
    assert_eq!(verified.problems, [""; 0]);
}

#[tokio::test(flavor = "multi_thread")]
async fn one_corrupt_marker_version_loses_neither_the_id_nor_a_takeover() {
    let location = tempdir().unwrap();
    let original = TestNode::new(&location, SHORT_LEASE).await;
    original.back_up("a").await;
    let id = original.id().await;
    let corrupt = |version: u64| fs::write(location.path().join(format!("owners/{id}/{version}")), "").unwrap();
    corrupt(original.marker(&id).await.version);
    assert_eq!(original.back_up("b").await, "a");
    let restored = original.restored(&location).await;
    restored.take_over(None, false).await.unwrap();
    corrupt(restored.marker(&id).await.version);
    assert_eq!(restored.marker(&id).await.successor, Some(restored.id().await));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_claim_period_also_covers_damaged_backups() {
    let directory = tempdir().unwrap();
    let original = TestNode::new(&directory, SHORT_LEASE).await;
    original.back_up("a").await;
    let id = original.cloned(&directory).await.id().await;
    let location = original.service.location().unwrap();
    let mut catalog = location.catalog().await.unwrap();
    let record = &mut catalog.backups[0].record;
    record.damaged_objects.insert(record.nodes[0].manifest.clone());
    let mut plan = BackupDeleteResult {
        deleted: vec!["a".to_owned()],
        ..BackupDeleteResult::default()
    };
    location
        .spare_claimable_backups(&catalog, &id, &mut plan)
        .await
        .unwrap();
    assert!(plan.deleted.is_empty());
}
