//! Tests of erasures in standalone stores that share one backup location.

use super::hide_restored_erasures;
use crate::backups::format::header_checksum;
use crate::backups::tasks::TaskProgress;
use crate::backups::{BackupConfig, BackupService, ConfiguredBackups};
use crate::lifecycle::{ErasureService, LocalMetadataStore, TieringConfig};
use crate::snapshots::{RestoreMode, RestoreRecord, SnapshotConfig, SnapshotManager};
use common_cluster::{
    ErasureAdmin as _, ErasureBackupReport, ErasureId, ErasureProgress, ErasureRecord, ErasureRequest, ErasureStage,
    ErasureStep,
};
use common_model::erasure::{ErasureList, ErasureTarget, sha256};
use common_model::ids::TenantId;
use common_model::time::UnixNanos;
use common_server::api::backups::{BACKUP_SNAPSHOT_PREFIX, BackupDeleteRequest, BackupTakeOverRequest};
use std::fs;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tempfile::{TempDir, tempdir};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use vtstorage_engine::store::testing::{TODAY, assert_contains_exactly, message, open, spans, trace_id, write};

/// A store whose traces have one span each. A request has the number of its trace as its id. The store never renews its
/// lease, so it can be taken over.
struct TestStore {
    _jobs: JoinSet<()>,
    backups: Arc<BackupService>,
    erasure: Arc<ErasureService>,
    data: TempDir,
}

impl TestStore {
    async fn start(location: &TempDir, backup: Option<&str>) -> Self {
        let from = backup.map(|name| format!("file://{}/{name}", location.path().display()).into());
        Self::start_from(location, from).await
    }

    async fn start_from(location: &TempDir, storage_restore_from: Option<PathBuf>) -> Self {
        let data = tempdir().unwrap();
        let url = format!("file://{}", location.path().display());
        let restore = SnapshotConfig { storage_restore_from };
        let config = BackupConfig {
            backup_url: Some(url),
            ..BackupConfig::default()
        };
        let mut configured = ConfiguredBackups::open(&config, &restore, &TieringConfig::default()).unwrap();
        configured.lease_period = Duration::from_millis(20);
        Box::pin(configured.restore(data.path(), RestoreMode::Standalone, None))
            .await
            .unwrap();
        let engine = open(data.path(), &[]);
        hide_restored_erasures(data.path(), &engine).await.unwrap();
        let metadata = LocalMetadataStore::new(engine.clone());
        let snapshots = Arc::new(SnapshotManager::new(data.path(), engine.clone(), None));
        let erasure = ErasureService::new(engine.clone(), metadata.clone(), snapshots.clone());
        let backups = BackupService::new(configured, data.path(), engine, metadata, snapshots).unwrap();
        erasure.set_archive(backups.clone());
        let mut jobs = JoinSet::new();
        jobs.spawn(erasure.clone().run());
        let service = backups.clone();
        jobs.spawn(async move { service.submit_restored_erasures().await });
        Self {
            _jobs: jobs,
            backups,
            erasure,
            data,
        }
    }

    /// Starts a store with the traces 0 to 2 and the backup `monday`.
    async fn original(location: &TempDir) -> Self {
        let store = Self::start(location, None).await;
        write(&store.backups.engine, message("shop", spans(0, 3, 1)))
            .await
            .unwrap();
        store.back_up("monday").await;
        store
    }

    async fn back_up(&self, name: &str) {
        Box::pin(self.backups.begin(name)).await.unwrap();
        let snapshot = format!("{BACKUP_SNAPSHOT_PREFIX}{name}");
        self.backups
            .snapshots
            .create(Some(snapshot.parse().unwrap()))
            .await
            .unwrap();
        let uploaded = Box::pin(self.backups.upload(name, &snapshot, &TaskProgress::default()))
            .await
            .unwrap();
        Box::pin(self.backups.commit(name, vec![uploaded.manifest], false))
            .await
            .unwrap();
    }

    /// Returns the directory of the snapshot.
    async fn snapshot(&self, name: &str) -> PathBuf {
        let snapshots = &self.backups.snapshots;
        snapshots.create(Some(name.parse().unwrap())).await.unwrap();
        snapshots.directory(&name.parse().unwrap())
    }

    async fn progress(&self, trace: u64) -> ErasureProgress {
        self.erasure.report().await.unwrap().progress[&ErasureId(trace)].clone()
    }

    /// Deletes a backup, or only collects garbage.
    async fn delete(&self, name: Option<&str>) {
        let request = BackupDeleteRequest {
            name: name.map(str::to_owned),
            ..BackupDeleteRequest::default()
        };
        Box::pin(self.backups.delete(&request)).await.unwrap();
    }

    async fn take_over(&self, deployment: Option<String>, dry_run: bool) -> String {
        let request = BackupTakeOverRequest { deployment, dry_run };
        Box::pin(self.backups.take_over(&request)).await.unwrap().effect
    }

    async fn submit(&self, trace: u64) {
        let list = ErasureList::from_traces(TenantId(0), [trace_id(trace)]).to_text();
        let request = ErasureRequest {
            id: ErasureId(trace),
            tenant: TenantId(0),
            target: ErasureTarget::Traces,
            user: None,
            requested_at: UnixNanos::now().0 / 1_000_000_000,
            reason: String::new(),
            filter_sha256: String::new(),
            list_sha256: sha256(list.as_bytes()),
            entries: 1,
            traces: 1,
            spans: 1,
            days: [TODAY].into(),
            unsearched: [].into(),
        };
        self.erasure.store_list(request.id, list.into()).await.unwrap();
        self.erasure.submit(request).await.unwrap();
    }

    async fn export(&self) {
        let state = self.backups.metadata.require_state().unwrap();
        assert!(Box::pin(self.backups.export_erasures(&state.erasures)).await.unwrap());
    }

    async fn erase(&self, trace: u64) {
        self.submit(trace).await;
        self.export().await;
    }

    fn record(&self, trace: u64) -> Option<ErasureRecord> {
        self.backups.metadata.state()?.erasures.get(ErasureId(trace)).cloned()
    }

    async fn wait_for(&self, trace: u64, stage: ErasureStage) {
        wait_until(|| self.record(trace).is_some_and(|record| record.stage == stage)).await;
    }

    async fn report(&self, trace: u64) -> ErasureBackupReport {
        self.erasure.report_backups(self.record(trace)).await.unwrap()
    }

    fn assert_has(&self, traces: &[u64]) {
        let expected = traces.iter().flat_map(|trace| spans(*trace, 1, 1));
        assert_contains_exactly(&self.backups.engine.view(), expected);
    }
}

async fn wait_until(condition: impl Fn() -> bool) {
    let poll = async {
        while !condition() {
            sleep(Duration::from_millis(10)).await;
        }
    };
    timeout(Duration::from_secs(60), poll).await.unwrap();
}

async fn restore(location: &TempDir, backup: &str) -> TestStore {
    TestStore::start(location, Some(backup)).await
}

fn stored_objects(location: &TempDir) -> Vec<PathBuf> {
    let entries = fs::read_dir(location.path().join("erasures")).into_iter().flatten();
    entries.map(|entry| entry.unwrap().path()).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_copy_neither_adds_nor_revokes_requests_of_its_original() {
    let location = tempdir().unwrap();
    let original = TestStore::original(&location).await;
    original.erase(0).await;
    let copy = restore(&location, "monday").await;
    copy.erase(1).await;
    copy.wait_for(0, ErasureStage::Done).await;
    assert!(copy.report(0).await.warnings.concat().contains("run its filter again"));
    let report = copy.report(1).await;
    assert!(
        !report.backups["monday"] && report.warnings.concat().contains("take-over"),
        "{report:?}"
    );
    copy.erasure.revoke(ErasureId(0)).await.unwrap();
    copy.back_up("test").await;
    copy.delete(None).await;

    let restored = restore(&location, "monday").await;
    restored.assert_has(&[1, 2]);
    let record = RestoreRecord::read(restored.data.path()).unwrap().unwrap();
    assert_eq!(Vec::from_iter(record.erasures.unapplied.into_keys()), [ErasureId(1)]);
    // Taking over a test's backups, to let them expire, does not apply its requests.
    restored
        .take_over(Some(copy.backups.deployment().unwrap()), false)
        .await;
    assert_eq!(restored.record(1), None);
}

#[tokio::test(flavor = "multi_thread")]
async fn after_a_takeover_the_requests_of_both_deployments_apply_to_the_backups_of_both() {
    let location = tempdir().unwrap();
    let original = TestStore::original(&location).await;
    let successor = restore(&location, "monday").await;
    original.erase(0).await;
    successor.back_up("tuesday").await;
    successor.erase(1).await;
    assert!(successor.take_over(None, true).await.contains("permanently erases"));
    assert_eq!(successor.record(0), None);
    successor.take_over(None, false).await;
    successor.export().await;
    assert!(!successor.take_over(None, false).await.contains("permanently erases"));
    for backup in ["monday", "tuesday"] {
        restore(&location, backup).await.assert_has(&[2]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_withdrawn_request_applies_only_to_older_backups_until_it_is_revoked() {
    let location = tempdir().unwrap();
    let original = TestStore::original(&location).await;
    let engine = &original.backups.engine;
    // The withdrawal itself must copy the request.
    original.submit(0).await;
    original.wait_for(0, ErasureStage::Done).await;
    original.erasure.withdraw(ErasureId(0)).await.unwrap();
    engine.forget_erasures(vec![ErasureId(0)]).await.unwrap();
    write(engine, message("shop", spans(0, 1, 1))).await.unwrap();
    original.back_up("tuesday").await;
    original.delete(None).await;

    let restored = restore(&location, "monday").await;
    restore(&location, "tuesday").await.assert_has(&[0, 1, 2]);
    restored.wait_for(0, ErasureStage::Withdrawn).await;
    restored.assert_has(&[1, 2]);
    original.erasure.revoke(ErasureId(0)).await.unwrap();
    restore(&location, "monday").await.assert_has(&[0, 1, 2]);

    original.delete(Some("monday")).await;
    original.export().await;
    assert_eq!(stored_objects(&location), Vec::<PathBuf>::new());
}

#[tokio::test(flavor = "multi_thread")]
async fn the_report_names_older_backups_and_a_missing_copy() {
    let location = tempdir().unwrap();
    let original = TestStore::original(&location).await;
    let covered = ErasureBackupReport {
        backups: [("monday".to_owned(), true)].into(),
        warnings: Vec::new(),
    };
    assert_eq!(original.erasure.report_backups(None).await.unwrap(), covered);
    original.submit(0).await;
    let report = original.report(0).await;
    assert!(
        !report.backups["monday"] && report.warnings.concat().contains("not been copied"),
        "{report:?}"
    );
    original.wait_for(0, ErasureStage::Done).await;
    original.back_up("tuesday").await;
    assert_eq!(original.report(0).await, covered);

    // A record of a newer format makes reading the location fail at once, whereas I/O errors are retried.
    let header = format!("999 {}\n", header_checksum("999", b""));
    fs::write(location.path().join("backups/newer"), header).unwrap();
    let warnings = original.report(0).await.warnings.concat();
    assert!(warnings.contains("cannot read the backup location"), "{warnings}");
    for detail in [location.path().to_str().unwrap(), "backups/newer"] {
        assert!(!warnings.contains(detail), "{warnings}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_request_of_release_0_4_0_is_applied() {
    let location = tempdir().unwrap();
    let original = TestStore::original(&location).await;
    original.erase(0).await;
    let object = stored_objects(&location).remove(0);
    let (without_deployment, _) = object.to_str().unwrap().rsplit_once('-').unwrap();
    fs::rename(&object, without_deployment).unwrap();
    restore(&location, "monday").await.assert_has(&[1, 2]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_takeover_only_names_the_requests_of_a_test_that_took_over_by_mistake() {
    let location = tempdir().unwrap();
    let original = TestStore::original(&location).await;
    let replacement = restore(&location, "monday").await;
    let test = restore(&location, "monday").await;
    test.take_over(None, false).await;
    test.erase(1).await;
    for store in [&original, &replacement] {
        for named in [Some(test.backups.deployment().unwrap()), None] {
            let effect = store.take_over(named, false).await;
            assert!(effect.contains("does not apply request"), "{effect}");
            assert_eq!(store.record(1), None);
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_takeover_only_names_damaged_requests_and_those_without_an_author() {
    let location = tempdir().unwrap();
    let original = TestStore::original(&location).await;
    let successor = restore(&location, "monday").await;
    original.erase(0).await;
    original.erase(1).await;
    original.erase(2).await;
    let mut objects = stored_objects(&location);
    objects.sort();
    fs::write(&objects[0], "damaged").unwrap();
    let (without_deployment, _) = objects[1].to_str().unwrap().rsplit_once('-').unwrap();
    fs::rename(&objects[1], without_deployment).unwrap();
    // An upgraded original has copied its request under both names.
    let (without_deployment, _) = objects[2].to_str().unwrap().rsplit_once('-').unwrap();
    fs::copy(&objects[2], without_deployment).unwrap();

    let effect = successor.take_over(None, false).await;
    assert!(
        effect.contains("is corrupt") && effect.contains("does not apply request"),
        "{effect}"
    );
    assert_eq!(
        [0, 1, 2].map(|trace| successor.record(trace).is_some()),
        [false, false, true]
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_copied_request_is_withdrawn_while_the_location_is_unusable() {
    let location = tempdir().unwrap();
    let original = TestStore::original(&location).await;
    original.erase(0).await;
    original.wait_for(0, ErasureStage::Done).await;
    let folder = location.path().join("erasures");
    fs::remove_dir_all(&folder).unwrap();
    fs::write(&folder, "not a directory").unwrap();
    original.erasure.withdraw(ErasureId(0)).await.unwrap();
    original.wait_for(0, ErasureStage::Withdrawn).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_erasure_is_not_done_until_every_restore_would_apply_it() {
    let location = tempdir().unwrap();
    let store = TestStore::original(&location).await;
    store.snapshot("sunday").await;
    store.submit(0).await;
    store.wait_for(0, ErasureStage::Done).await;
    let assert_waits_for = async |place: &str| {
        let progress = store.progress(0).await;
        assert_eq!(progress.step, ErasureStep::Hidden);
        assert!(progress.last_error.unwrap().contains(place));
    };
    assert_waits_for("the backup location").await;
    store.export().await;
    assert_waits_for("snapshot").await;
    let done = async {
        while store.progress(0).await.step != ErasureStep::Clean {
            sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::select! {
        () = store.backups.maintain_snapshots() => unreachable!(),
        done = timeout(Duration::from_secs(60), done) => done.unwrap(),
    }
    store.snapshot("later").await;
    assert_eq!(store.progress(0).await.step, ErasureStep::Clean);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_applies_the_requests_in_the_configured_location() {
    let [old_location, location] = [(); 2].map(|()| tempdir().unwrap());
    let original = TestStore::original(&old_location).await;
    // This trace is sent again after its erasure, and must stay.
    original.erase(1).await;
    original.wait_for(1, ErasureStage::Done).await;
    original.erasure.withdraw(ErasureId(1)).await.unwrap();
    original.export().await;
    wait_until(|| original.backups.engine.erasure_step(ErasureId(1)).is_none()).await;
    let again = message("shop", spans(1, 1, 1).chain(spans(3, 1, 1)));
    write(&original.backups.engine, again).await.unwrap();
    // No job writes into this snapshot, as if it were a copy.
    let snapshot = original.snapshot("sunday").await;
    original.erase(0).await;
    // As if --backup.url had changed after the backup.
    fs::rename(old_location.path().join("erasures"), location.path().join("erasures")).unwrap();

    let from_snapshot = TestStore::start_from(&location, Some(snapshot)).await;
    from_snapshot.assert_has(&[1, 2, 3]);
    let backup = format!("file://{}/monday", old_location.path().display());
    let from_backup = TestStore::start_from(&location, Some(backup.into())).await;
    from_backup.assert_has(&[2]);
}
