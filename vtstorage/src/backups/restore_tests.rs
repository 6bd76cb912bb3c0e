//! Tests of restores from damaged backups, and of restore flags on a node that already has a store.

use super::tasks::TaskProgress;
use super::{BackupConfig, BackupService, ConfiguredBackups, RestoreReport};
use crate::lifecycle::{LocalMetadataStore, TieringConfig};
use crate::snapshots::{RestoreMode, RestoreRecord, SnapshotConfig, SnapshotManager};
use common_model::date::Date;
use common_model::time::{NANOS_PER_DAY, TimeRange};
use common_server::api::backups::BACKUP_SNAPSHOT_PREFIX;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tempfile::TempDir;
use vtstorage_engine::store::testing::faults::{NO_SCRUB, family_file, query_all_spans};
use vtstorage_engine::store::testing::{flip_bit, message, noon, open, spans, write};
use vtstorage_engine::store::{Engine, UnusedStore};

const SPANS_PER_DAY: u64 = 2_000;

/// A store with spans of two days, and its backup `monday`.
struct BackedUpStore {
    service: Arc<BackupService>,
    location: TempDir,
    _data: TempDir,
}

impl BackedUpStore {
    async fn new() -> Self {
        let location = tempfile::tempdir().unwrap();
        let data = tempfile::tempdir().unwrap();
        let engine = open(data.path(), &[]);
        let yesterday = spans(SPANS_PER_DAY, SPANS_PER_DAY, 5).map(|mut span| {
            span.start.0 -= NANOS_PER_DAY;
            span
        });
        write(&engine, message("shop", spans(0, SPANS_PER_DAY, 5).chain(yesterday)))
            .await
            .unwrap();
        engine.force_flush().await.unwrap();
        let config = BackupConfig {
            backup_url: Some(format!("file://{}", location.path().display())),
            ..BackupConfig::default()
        };
        let configured = ConfiguredBackups::open(&config, &SnapshotConfig::default(), &TieringConfig::default());
        let metadata = LocalMetadataStore::new(engine.clone());
        let snapshots = Arc::new(SnapshotManager::new(data.path(), engine.clone(), None));
        let service = BackupService::new(configured.unwrap(), data.path(), engine, metadata, snapshots).unwrap();
        let snapshot = format!("{BACKUP_SNAPSHOT_PREFIX}monday");
        service.begin("monday").await.unwrap();
        service.snapshots.create(Some(snapshot.parse().unwrap())).await.unwrap();
        let uploaded = service.upload("monday", &snapshot, &TaskProgress::default()).await;
        service
            .commit("monday", vec![uploaded.unwrap().manifest], false)
            .await
            .unwrap();
        Self {
            service,
            location,
            _data: data,
        }
    }

    fn flags(&self, name: &str) -> NodeFlags {
        NodeFlags {
            from: Some(format!("file://{}/{name}", self.location.path().display()).into()),
            ..NodeFlags::default()
        }
    }

    /// Returns the objects of the files whose paths contain `name`.
    async fn objects_of(&self, name: &str) -> Vec<PathBuf> {
        let location = self.service.location().unwrap();
        let backup = location.find_committed("monday").await.unwrap();
        let manifest = location.read_manifest(&backup.record.nodes[0].manifest).await.unwrap();
        let files = manifest.files.iter().filter(|file| file.path.as_str().contains(name));
        let chunks = files.flat_map(|file| &file.chunks);
        chunks
            .map(|chunk| self.location.path().join(chunk.object.as_str()))
            .collect()
    }
}

#[derive(Default)]
struct NodeFlags {
    from: Option<PathBuf>,
    node: Option<&'static str>,
    skip_damaged: bool,
}

impl NodeFlags {
    fn with_node(mut self, node: &'static str) -> Self {
        self.node = Some(node);
        self
    }

    fn skipping_damage(mut self) -> Self {
        self.skip_damaged = true;
        self
    }

    async fn start(&self, path: &Path) -> io::Result<(Arc<Engine>, RestoreReport)> {
        let config = BackupConfig {
            storage_restore_skip_damaged: self.skip_damaged,
            ..BackupConfig::default()
        };
        let snapshots = SnapshotConfig {
            storage_restore_from: self.from.clone(),
        };
        let configured = ConfiguredBackups::open(&config, &snapshots, &TieringConfig::default())?;
        let node = self.node.map(|node| node.parse().unwrap());
        configured.restore(path, RestoreMode::ClusterMember, node).await?;
        let engine = open(path, &[NO_SCRUB]);
        let report = configured.report_restore(path, engine.clone(), node).await?;
        Ok((engine, report))
    }

    /// Starts and stops a node. It must have `span_count` spans, and one warning for each of `warnings`.
    async fn assert_starts(&self, path: &Path, span_count: u64, warnings: &[&str]) -> RestoreReport {
        let (engine, report) = self.start(path).await.unwrap();
        assert_eq!(engine.view().spans_by_day().values().sum::<u64>(), span_count);
        assert_eq!(report.warnings.len(), warnings.len(), "{report:?}");
        for (warning, expected) in report.warnings.iter().zip(warnings) {
            assert!(warning.contains(expected), "{warning}");
        }
        engine.shutdown().await.unwrap();
        report
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_unused_store_is_replaced_and_only_changed_flags_are_reported() {
    let original = BackedUpStore::new().await;
    let target = tempfile::tempdir().unwrap();
    let path = target.path();
    NodeFlags::default().assert_starts(path, 0, &[]).await;
    let checkpoint = path.join(common_server::checkpoint_file::CheckpointFile::NAME);
    fs::write(&checkpoint, "counted no spans").unwrap();
    original.flags("misspelled").start(path).await.unwrap_err();
    assert!(path.join("data/CURRENT").exists(), "a failed restore deletes nothing");
    let first = original.flags("latest").assert_starts(path, 4_000, &[]).await;
    assert!(!checkpoint.exists(), "the restored spans would count as late ones");
    let summary = first.summary.as_ref().unwrap();
    assert!(
        summary.starts_with("restored 4000 of 4000 spans from node 0 of backup monday"),
        "{summary}"
    );
    fs::remove_dir_all(original.location.path()).unwrap();
    for leftover in [original.flags("latest"), original.flags("monday/").with_node("0")] {
        assert_eq!(leftover.assert_starts(path, 4_000, &[]).await, first);
    }
    for (changed, warning) in [
        (original.flags("tuesday"), "restoreFrom had no effect"),
        (original.flags("other/monday"), "restoreFrom had no effect"),
        (original.flags("monday").with_node("1"), "restoreNode had no effect"),
        (NodeFlags::default().with_node("0"), "restoreNode requires the URL"),
    ] {
        changed.assert_starts(path, 4_000, &[warning]).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_store_that_is_open_or_has_one_span_is_never_replaced() {
    let original = BackedUpStore::new().await;
    let target = tempfile::tempdir().unwrap();
    let engine = open(target.path(), &[]);
    assert!(UnusedStore::find(target.path()).is_err());
    write(&engine, message("shop", spans(0, 1, 1))).await.unwrap();
    engine.shutdown().await.unwrap();
    drop(engine);
    let flags = original.flags("monday");
    // So far, the directory is like one that release 0.4.0 has restored.
    let upgraded = flags.assert_starts(target.path(), 1, &[]).await;
    assert!(upgraded.summary.unwrap().contains("is ignored"));
    NodeFlags::default().assert_starts(target.path(), 1, &[]).await;
    flags.assert_starts(target.path(), 1, &["no record of a restore"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_added_pod_keeps_starting_but_a_node_that_missed_its_restore_exits() {
    let original = BackedUpStore::new().await;
    let target = tempfile::tempdir().unwrap();
    let path = target.path();
    let expired = original.flags("expired").with_node("vtstorage-3");
    expired.assert_starts(path, 0, &[]).await;
    let pod = original.flags("latest").with_node("vtstorage-3");
    pod.assert_starts(path, 0, &[]).await;
    drop(vtstorage_raft::disk::RocksDisk::open(&path.join("meta")).unwrap());
    pod.assert_starts(path, 0, &[]).await;
    // Release 0.4.0 wrote no record.
    fs::remove_file(path.join("data/restored.json")).unwrap();
    pod.assert_starts(path, 0, &[]).await;
    NodeFlags::default().assert_starts(path, 0, &[]).await;
    let error = original.flags("latest").start(path).await.unwrap_err();
    assert!(error.to_string().contains("cannot take effect"), "{error}");
    assert!(path.join("data/CURRENT").exists());
}

#[tokio::test(flavor = "multi_thread")]
async fn another_snapshot_is_reported_but_a_deleted_one_is_not() {
    let original = BackedUpStore::new().await;
    let snapshots = &original.service.snapshots;
    let flags = |name: &str| NodeFlags {
        from: Some(snapshots.directory(&name.parse().unwrap())),
        ..NodeFlags::default()
    };
    for name in ["a", "b"] {
        snapshots.create(Some(name.parse().unwrap())).await.unwrap();
    }
    let target = tempfile::tempdir().unwrap();
    let path = target.path();
    flags("a").assert_starts(path, 4_000, &[]).await;
    flags("b").assert_starts(path, 4_000, &["from snapshot a"]).await;
    fs::remove_dir_all(flags("a").from.unwrap()).unwrap();
    flags("a").assert_starts(path, 4_000, &[]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_damaged_file_costs_only_its_own_spans_and_queries_say_so() {
    let original = BackedUpStore::new().await;
    let today = noon().day();
    let yesterday = today.saturating_sub(1);
    for family in ["day", "index"] {
        let file = family_file(&original.service.engine, &format!("{family}@{yesterday}"));
        let objects = original.objects_of(file.file_name().unwrap().to_str().unwrap()).await;
        flip_bit(&objects[0], 100, 0);
        let target = tempfile::tempdir().unwrap();
        let error = original.flags("monday").start(target.path()).await.unwrap_err();
        assert!(error.to_string().contains("--storage.restoreSkipDamaged"), "{error}");

        let flags = original.flags("monday").skipping_damage();
        let (engine, report) = flags.start(target.path()).await.unwrap();
        assert!(report.warnings[0].contains("skipped damaged files"), "{report:?}");
        assert!(engine.has_corruption_in(TimeRange::new(yesterday.start(), yesterday.end()), None));
        assert!(engine.corrupt_parts().iter().all(|part| part.day == yesterday));
        assert!(query_all_spans(&engine, false).await.is_err());
        assert_eq!(engine.view().spans_by_day()[&today], SPANS_PER_DAY);
        assert!(
            report.warnings[1].ends_with(&format!("2000 of {yesterday}")),
            "{report:?}"
        );
        flip_bit(&objects[0], 100, 0);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn files_without_data_are_rebuilt_but_the_settings_are_required() {
    let original = BackedUpStore::new().await;
    let flags = original.flags("monday").skipping_damage();
    for name in ["CURRENT", "OPTIONS", "format", "incarnation"] {
        fs::remove_file(&original.objects_of(name).await[0]).unwrap();
    }
    let target = tempfile::tempdir().unwrap();
    flags
        .assert_starts(target.path(), 4_000, &["skipped damaged files"])
        .await;

    for object in original.objects_of(".sst").await {
        fs::write(object, "").unwrap();
    }
    let target = tempfile::tempdir().unwrap();
    let error = flags.start(target.path()).await.unwrap_err();
    assert!(error.to_string().contains("settings and erasure requests"), "{error}");
    assert!(!target.path().join("data").exists());
}

#[tokio::test(flavor = "multi_thread")]
async fn losses_are_warnings_until_the_flag_is_removed() {
    let target = tempfile::tempdir().unwrap();
    let path = target.path();
    fs::create_dir(path.join("data")).unwrap();
    let record = RestoreRecord {
        from: "file:///backups".to_owned(),
        name: "monday".to_owned(),
        expected_spans: Some([(Date(1), 7)].into()),
        backup_loss: Some("3 lost slots".to_owned()),
        cold_days: [Date(0)].into(),
        ..RestoreRecord::default()
    };
    record.write(path).unwrap();
    let flags = NodeFlags {
        from: Some("file:///backups/monday".into()),
        ..NodeFlags::default()
    };
    let losses = ["7 of 1970-01-02", "3 lost slots", "--bucket.* flags: 1970-01-01"];
    flags.assert_starts(path, 0, &losses).await;
    let summary = NodeFlags::default().assert_starts(path, 0, &[]).await.summary.unwrap();
    assert!(losses.iter().all(|loss| summary.contains(loss)), "{summary}");
}

#[tokio::test(flavor = "multi_thread")]
async fn restored_settings_need_confirmation() {
    let original = BackedUpStore::new().await;
    let target = tempfile::tempdir().unwrap();
    let (engine, _) = original.flags("monday").start(target.path()).await.unwrap();
    assert!(engine.standalone_state().restore_hold);
}
