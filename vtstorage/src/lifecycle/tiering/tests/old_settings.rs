//! Tests in which the settings or the partitions of a backup are outdated when it is restored.

use super::restores::{back_up, open, set_up_predecessor};
use super::*;
use crate::job::BackgroundJob as _;
use crate::lifecycle::restore_hold::{RestoreHoldJob, restore_hold_warnings};
use crate::lifecycle::tiering::repair::DiscardScope;
use common_cluster::{ClusterCommand, CountdownTick, QuotaAction, TenantChange, TenantPolicy};
use vtstorage_engine::store::mark_restored;

async fn apply(store: &TieringFixture, command: ClusterCommand) {
    store.engine.apply_standalone(command).await.unwrap().unwrap();
}

async fn set_retention(store: &TieringFixture, days: u64) {
    let seconds = days * 86_400;
    apply(store, ClusterCommand::SetRetention { seconds }).await;
}

async fn set_tenant_policy(store: &TieringFixture, policy: TenantPolicy) {
    let tenant = TENANTS[1];
    apply(store, ClusterCommand::Tenant(TenantChange::Set { tenant, policy })).await;
}

async fn discard_trash(store: &TieringFixture) {
    apply(store, ClusterCommand::EmptyTrash { before: Date::MAX }).await;
}

/// Returns a store that was restored from the backup of one with cold partitions.
async fn restored_with_cold_partitions(root: &Path) -> TieringFixture {
    TieringFixture::with_cold_partitions(root).await.close().await;
    back_up(root, "store", "restored");
    open(root, "restored").await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restored_store_reads_later_partitions_without_writing_to_the_bucket() {
    let root = tempfile::tempdir().unwrap();
    set_up_predecessor(root.path(), |_, _| false).await.close().await;
    let contents = || -> Vec<(Vec<u8>, PathBuf)> {
        let files = files_below(&root.path().join("bucket")).into_iter();
        files.map(|path| (std::fs::read(&path).unwrap(), path)).collect()
    };
    let before = contents();
    let mut store = open(root.path(), "restored").await;
    store.run_until_adopted().await;
    store.run_until_moved().await;

    store.service.repair(DiscardScope::All, false).await.unwrap();
    set_retention(&store, 1).await;
    discard_trash(&store).await;
    store
        .recover_until(async |store| store.engine.cold_partitions().days.is_empty())
        .await;
    assert!(contents() == before);
    assert_eq!(store.service.current_error(), None);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_takeover_lists_what_a_tenant_loses_and_moves_it_to_the_trash() {
    let root = tempfile::tempdir().unwrap();
    let mut store = restored_with_cold_partitions(root.path()).await;
    let objects = store.all_objects(FIRST_DAY);
    let quota = TenantPolicy {
        retention_days: None,
        max_bytes: Some(1),
        at_limit: QuotaAction::DropOldestDay,
    };
    let retention = TenantPolicy {
        retention_days: Some(3),
        ..TenantPolicy::default()
    };
    for policy in [quota, retention] {
        set_tenant_policy(&store, policy).await;
        discard_trash(&store).await;
        store.run_until_adopted().await;
        let effect = store.service.take_over(true).await.unwrap();
        let is_listed = TENANTS.map(|tenant| effect.contains(&format!("Tenant {tenant}:")));
        assert_eq!(is_listed, [false, true], "{effect}");
    }
    store.take_over().await;
    assert_eq!(store.all_objects(FIRST_DAY), objects);
    set_tenant_policy(&store, TenantPolicy::default()).await;
    store.assert_visible_spans().await;

    set_tenant_policy(&store, retention).await;
    discard_trash(&store).await;
    store
        .recover_until(async |store| store.all_objects(FIRST_DAY).is_disjoint(&objects))
        .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_takeover_moves_partitions_that_have_left_the_trash_back_into_it() {
    let root = tempfile::tempdir().unwrap();
    let mut store = restored_with_cold_partitions(root.path()).await;
    store.run_until_adopted().await;
    set_retention(&store, 3).await;
    discard_trash(&store).await;
    store.run_round().await.unwrap();
    assert!(!store.engine.cold_partitions().days.contains_key(&FIRST_DAY));
    store.take_over().await;
    set_retention(&store, 30).await;
    store.assert_visible_spans().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_partition_that_expired_after_the_backup_is_forgotten_but_a_lost_one_is_not() {
    let root = tempfile::tempdir().unwrap();
    TieringFixture::with_cold_partitions(root.path()).await.close().await;
    back_up(root.path(), "store", "restored");
    let mut store = open(root.path(), "store").await;
    // The marker still has the longer retention afterwards, because this test does not renew the lease.
    store.run_round().await.unwrap();
    set_retention(&store, 4).await;
    discard_trash(&store).await;
    store
        .recover_until(async |store| store.all_objects(FIRST_DAY).is_empty())
        .await;
    let remaining = store.visible_spans().await.unwrap();
    let lost = NEWEST_MOVED - 1;
    let folder = store.bucket.join(store.folder()).join(lost.to_string());
    store.close().await;
    let elsewhere = root.path().join("elsewhere");
    std::fs::rename(&folder, &elsewhere).unwrap();

    let mut store = open(root.path(), "restored").await;
    let deadline = Instant::now() + TIMEOUT;
    while store.engine.cold_partitions().days.contains_key(&FIRST_DAY) {
        let outcome = store.run_round().await;
        assert!(Instant::now() < deadline, "{outcome:?}");
    }
    assert!(store.engine.cold_partitions().days.contains_key(&lost));
    std::fs::rename(elsewhere, folder).unwrap();
    store.take_over().await;
    assert!(store.visible_spans().await.unwrap() == remaining);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_trash_of_a_backup_is_kept_until_an_operator_decides() {
    let root = tempfile::tempdir().unwrap();
    let store = TieringFixture::with_spans(root.path(), "0s").await;
    set_retention(&store, 3).await;
    store.close().await;
    mark_restored(&root.path().join("store")).unwrap();
    // The hold survives a restart.
    open(root.path(), "store").await.close().await;

    let store = open(root.path(), "store").await;
    let mut job = RestoreHoldJob {
        engine: store.engine.clone(),
        metadata: LocalMetadataStore::new(store.engine.clone()),
    };
    job.step().await.unwrap();
    let much_later = CountdownTick::new(u64::MAX, Duration::ZERO, UnixNanos(0));
    apply(&store, ClusterCommand::AgeTrash(much_later)).await;
    store.engine.maintain().await.unwrap();
    let warnings = restore_hold_warnings(&store.engine.standalone_state(), &store.engine);
    assert!(warnings.concat().contains(&FIRST_DAY.to_string()), "{warnings:?}");

    set_retention(&store, 30).await;
    job.step().await.unwrap();
    assert!(!store.engine.standalone_state().restore_hold);
    store.assert_visible_spans().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_store_with_only_cold_spans_does_not_count_as_empty() {
    let root = tempfile::tempdir().unwrap();
    let store = TieringFixture::with_cold_partitions(root.path()).await;
    let adopting = TieringConfig {
        bucket_adopt: Some(store.folder()),
        ..flags(root.path(), "0s")
    };
    store.close().await;
    let mut store = TieringFixture::open_with_flags(root.path(), "new", &adopting, FailpointConfig::default()).await;
    assert!(!store.engine.has_spans_in_any_tier());
    store.run_until_adopted().await;
    assert!(store.engine.stats().rows == 0 && store.engine.has_spans_in_any_tier());
}
