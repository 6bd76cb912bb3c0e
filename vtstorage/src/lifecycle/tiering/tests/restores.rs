//! Tests in which a store is restored from a backup, or started on a clone of its volume, while its predecessor's
//! folder is in the bucket.

use super::unreadable::search;
use super::*;
use common_cluster::FolderOwnership;
use common_model::value::Attribute;

/// Copies the data directory of a closed store.
fn clone_volume(root: &Path, from: &str, to: &str) {
    for file in files_below(&root.join(from)) {
        let target = root.join(to).join(file.strip_prefix(root.join(from)).unwrap());
        std::fs::create_dir_all(target.parent().unwrap()).unwrap();
        std::fs::copy(&file, target).unwrap();
    }
}

/// Copies a store like a backup does: without the store's name and without its indexes of cold partitions.
pub(super) fn back_up(root: &Path, from: &str, to: &str) {
    clone_volume(root, from, to);
    std::fs::remove_file(root.join(to).join("bucket-owner")).unwrap();
    let _had_indexes = std::fs::remove_dir_all(root.join(to).join("bucket-index"));
}

pub(super) async fn open(root: &Path, name: &str) -> TieringFixture {
    TieringFixture::open(root, name, "0s", FailpointConfig::default()).await
}

impl TieringFixture {
    /// Writes, for both tenants, the spans that `filter` selects by trace and span number.
    async fn write_matching(&self, filter: impl Fn(u64, u64) -> bool) {
        let all = (0..TRACE_COUNT).flat_map(|trace| (0..3).map(move |number| (trace, number)));
        let matching = all.filter(|(trace, number)| filter(*trace, *number));
        let spans: Vec<Span> = matching.map(|(trace, number)| span(trace, number)).collect();
        for tenant in TENANTS {
            self.write(tenant, protobuf(&spans)).await;
        }
    }

    fn spawn_lease_renewal(&mut self) {
        let service = self.service.clone();
        self.tasks.spawn(async move { service.run_health_checks().await });
    }

    pub(super) async fn take_over(&mut self) {
        self.service.take_over(false).await.unwrap();
        let owns_all = async |store: &Self| {
            let tiering = store.engine.cold_partitions();
            tiering
                .predecessors
                .values()
                .all(|predecessor| predecessor.ownership == FolderOwnership::Owned)
        };
        self.recover_until(owns_all).await;
    }

    /// Lists the objects of a partition in all folders.
    pub(super) fn all_objects(&self, day: Date) -> BTreeSet<PathBuf> {
        let mut files = files_below(&self.bucket);
        files.retain(|path| path.parent().unwrap().ends_with(day.to_string()));
        files.retain(|path| path.extension().unwrap() == "spans");
        files
    }
}

/// Sets up a predecessor and its backup `restored`. The backup has the beginning of the first day, and all spans that
/// are too recent to move. The predecessor then receives the rest, except the late spans that only the restored store
/// will receive, and moves its partitions.
pub(super) async fn set_up_predecessor(root: &Path, is_late: impl Fn(u64, u64) -> bool) -> TieringFixture {
    let is_early = |trace: u64, number: u64| {
        let day = span(trace, number).start.day();
        day > NEWEST_MOVED || (day == FIRST_DAY && trace < TRACE_COUNT / 2 && number < 2)
    };
    let store = open(root, "store").await;
    store.write_matching(is_early).await;
    // The store creates its folder, but makes no partition read-only yet.
    let bucket = store.service.bucket.clone().unwrap();
    store.engine.maintain().await.unwrap();
    store.service.ensure_folder(&bucket, &mut None).await.unwrap();
    store.close().await;
    back_up(root, "store", "restored");
    let mut store = open(root, "store").await;
    let is_rest = |trace, number| !is_early(trace, number) && !is_late(trace, number);
    store.write_matching(is_rest).await;
    let has_moved = async |store: &TieringFixture| store.engine.cold_partitions().first_day_on_disk == NEWEST_MOVED;
    store.recover_until(has_moved).await;
    store
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn restored_store_merges_backup_bucket_and_late_spans_without_duplicates() {
    let root = tempfile::tempdir().unwrap();
    let is_late = |trace: u64, _| trace == 100;
    set_up_predecessor(root.path(), is_late).await.close().await;
    let before = files_below(&root.path().join("bucket"));

    // With these flags, the store would move these partitions only a week later.
    let slow_schedule = TieringConfig {
        bucket_after: Some("9d".parse().unwrap()),
        ..flags(root.path(), "0s")
    };
    let mut store =
        TieringFixture::open_with_flags(root.path(), "restored", &slow_schedule, FailpointConfig::default()).await;
    store.write_matching(is_late).await;
    // The merge has to write the late spans.
    store
        .recover_until(async |store| store.engine.cold_partitions().failures.is_some())
        .await;
    assert_eq!(files_below(&store.bucket), before);
    assert_eq!(store.service.current_error(), None);
    assert!(
        store
            .service
            .has_blocked_adoption(&store.engine.cold_partitions(), TimeRange::ALL)
    );
    let warnings = store.service.warnings(&store.service.metadata.snapshot().unwrap());
    assert!(
        warnings.concat().contains("tiering waits for a takeover"),
        "{warnings:?}"
    );

    let cause = search(&store).await.1.unwrap();
    assert!(cause.contains("not yet adopted"), "{cause}");
    let error = store.visible_spans().await.unwrap_err().to_string();
    assert!(error.contains("not yet adopted"), "{error}");
    let export = QueryPlan {
        range: FIRST_DAY.time_range(),
        ..all_spans_query()
    };
    assert!(store.service.query(export, QueryContext::unlimited()).await.is_ok());

    store.take_over().await;
    assert_eq!(search(&store).await.1, None);
    store.run_round().await.unwrap();
    let first_day_on_disk = store.engine.cold_partitions().first_day_on_disk;
    assert_eq!(
        first_day_on_disk, NEWEST_MOVED,
        "downsampling the next day needs this partition"
    );

    // Traces with spans in runs of both stores stay complete.
    store.assert_visible_spans().await;
    assert!(
        store
            .service
            .warnings(&store.service.metadata.snapshot().unwrap())
            .is_empty()
    );
    store.submit(rules(4)).await;
    store
        .run_until(async |store| store.downsampled_days() == DUE_DAYS)
        .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn adoption_merges_the_records_that_both_stores_have_of_a_span() {
    let root = tempfile::tempdir().unwrap();
    let with_attribute = |key: &str| Span {
        attributes: vec![Attribute::new(key, "yes")],
        ..span(0, 0)
    };
    let predecessor = open(root.path(), "store").await;
    predecessor.write_matching(|_, _| true).await;
    let bucket = predecessor.service.bucket.clone().unwrap();
    predecessor.engine.maintain().await.unwrap();
    predecessor.service.ensure_folder(&bucket, &mut None).await.unwrap();
    predecessor.close().await;
    back_up(root.path(), "store", "restored");
    let mut predecessor = open(root.path(), "store").await;
    predecessor.write(TENANTS[0], protobuf(&[with_attribute("cold")])).await;
    let has_moved = async |store: &TieringFixture| store.engine.cold_partitions().first_day_on_disk == NEWEST_MOVED;
    predecessor.recover_until(has_moved).await;
    predecessor.close().await;

    let mut store = open(root.path(), "restored").await;
    store.write(TENANTS[0], protobuf(&[with_attribute("restored")])).await;
    store.run_round().await.unwrap();
    store.take_over().await;
    store.recover_until(has_moved).await;
    store.assert_visible_spans().await;
    let lookup = QueryPlan::traces_by_id(TENANTS[0], vec![trace_id(0)]);
    let mut results = store.service.query(lookup, QueryContext::unlimited()).await.unwrap();
    let mut keys = BTreeSet::new();
    while let Some(QueryResult::Traces { found, .. }) = results.try_next().await.unwrap() {
        let spans = found.iter().flat_map(|found| &found.trace.spans);
        let attributes = spans.flat_map(|span| &span.attributes);
        keys.extend(attributes.map(|attribute| attribute.key.to_string()));
    }
    assert_eq!(Vec::from_iter(keys), ["cold", "restored"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn adopted_downsampled_partition_is_recognized_and_replaces_no_full_span() {
    let root = tempfile::tempdir().unwrap();
    let mut store = set_up_predecessor(root.path(), |_, _| false).await;
    store.submit(rules(4)).await;
    store.run_until_downsampled(&DUE_DAYS).await;
    for day in DUE_DAYS {
        store.finalize_downsampling(day).await;
    }
    let is_final = async |store: &TieringFixture| {
        DUE_DAYS.iter().all(|day| !store.has_both_variants(*day)) && store.has_no_garbage()
    };
    store.run_until(is_final).await;
    store.close().await;

    let mut store = open(root.path(), "restored").await;
    let in_backup = store.visible_spans().await.unwrap();
    store.run_round().await.unwrap();
    store.take_over().await;
    assert_eq!(
        store.downsampled_days(),
        [DUE_DAYS[1]],
        "the other day has spans of the backup"
    );
    assert_eq!(store.engine.downsampling().days[&DUE_DAYS[1]].one_in, ONE_IN);
    let is_in_backup = |span: &(_, _, _, u32)| in_backup.contains(&(span.0, span.1, span.2, 1));
    let mut both = expected(&DUE_DAYS);
    both.retain(|span| !is_in_backup(span));
    both.extend(&in_backup);
    both.sort_unstable();
    assert!(store.visible_spans().await.unwrap() == both);

    store.submit(rules(4)).await;
    store
        .recover_until(async |store| store.downsampled_days() == DUE_DAYS)
        .await;
    store.assert_visible_spans().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_erasure_is_not_done_before_the_takeover_and_reaches_all_objects_afterwards() {
    let root = tempfile::tempdir().unwrap();
    TieringFixture::with_cold_partitions(root.path()).await.close().await;
    back_up(root.path(), "store", "restored");
    let mut store = open(root.path(), "restored").await;
    let affected_objects = store.all_objects(FIRST_DAY);
    let before = files_below(&store.bucket);
    store.erase(&[0]).await;
    store.run_until_erasure_needs_takeover().await;
    store.run_until_adopted().await;
    assert_eq!(files_below(&store.bucket), before);
    let effect = store.service.take_over(true).await.unwrap();
    assert!(effect.contains("permanently delete their spans there: 1."), "{effect}");

    store.take_over().await;
    assert!(store.is_erased().await && !affected_objects.iter().any(|path| path.exists()));
    store.assert_visible_spans().await;
    let removed_spans = store.removed_spans.clone();
    store.close().await;

    // The predecessor was not gone after all. It leaves the folder and reads its current contents.
    let mut former = open(root.path(), "store").await;
    let folder = former.folder();
    let objects = files_below(&former.bucket);
    former.removed_spans = removed_spans;
    former.run_until_adopted().await;
    former.assert_visible_spans().await;
    assert_ne!(former.folder(), folder);
    assert!(files_below(&former.bucket).is_superset(&objects));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn objects_of_an_interrupted_move_keep_an_erasure_open_until_the_takeover() {
    let root = tempfile::tempdir().unwrap();
    let store = open(root.path(), "store").await;
    store.write_matching(|_, _| true).await;
    let bucket = store.service.bucket.clone().unwrap();
    store.engine.maintain().await.unwrap();
    store.service.ensure_folder(&bucket, &mut None).await.unwrap();
    store.close().await;
    back_up(root.path(), "store", "restored");
    let mut store = open(root.path(), "store").await;
    let has_moved = async |store: &TieringFixture| store.engine.cold_partitions().first_day_on_disk == NEWEST_MOVED;
    store.recover_until(has_moved).await;
    let affected_objects = store.all_objects(FIRST_DAY);
    let mut records = files_below(&store.bucket);
    store.close().await;
    // The record of a partition is written last.
    records.retain(|path| path.extension().is_some_and(|extension| extension == "day"));
    records.iter().for_each(|record| std::fs::remove_file(record).unwrap());
    assert!(!affected_objects.is_empty() && !records.is_empty());

    let mut store = open(root.path(), "restored").await;
    store.run_until_adopted().await;
    store.erase(&[0]).await;
    store.run_until_erasure_needs_takeover().await;

    store.take_over().await;
    assert!(store.is_erased().await && !affected_objects.iter().any(|path| path.exists()));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn restored_store_applies_a_later_erasure_of_its_predecessor() {
    let root = tempfile::tempdir().unwrap();
    TieringFixture::with_cold_partitions(root.path()).await.close().await;
    back_up(root.path(), "store", "restored");
    let mut store = open(root.path(), "store").await;
    store.erase(&[0]).await;
    store.recover_until(TieringFixture::is_erased).await;

    let mut restored = open(root.path(), "restored").await;
    restored.removed_spans = store.removed_spans.clone();
    restored.run_until_adopted().await;
    restored.assert_visible_spans().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn clone_deletes_nothing_and_cannot_take_over_a_running_original() {
    let root = tempfile::tempdir().unwrap();
    TieringFixture::with_cold_partitions(root.path()).await.close().await;
    clone_volume(root.path(), "store", "clone");
    // Long enough for a loaded machine. The clone only waits for two renewals.
    let production = TieringConfig {
        bucket_lease_period: Some("6s".parse().unwrap()),
        ..flags(root.path(), "0s")
    };
    let mut store =
        TieringFixture::open_with_flags(root.path(), "store", &production, FailpointConfig::default()).await;
    store.run_round().await.unwrap();
    store
        .service
        .check_health(&store.engine.cold_partitions())
        .await
        .unwrap();
    store.spawn_lease_renewal();
    let folder = store.folder();
    let objects = store.all_objects(FIRST_DAY);

    let mut clone = open(root.path(), "clone").await;
    clone.erase(&[0]).await;
    clone.run_until_erasure_needs_takeover().await;
    assert_ne!(clone.folder(), folder);
    let rejection = clone.service.take_over(false).await.unwrap_err().to_string();
    assert!(rejection.contains("live owner"), "{rejection}");

    store.run_until_downsampled(&[]).await;
    assert_eq!(store.folder(), folder);
    assert!(objects.iter().all(|path| path.exists()));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_volume_that_moves_to_another_machine_keeps_its_folder() {
    let root = tempfile::tempdir().unwrap();
    let store = TieringFixture::with_cold_partitions(root.path()).await;
    let folder = store.folder();
    store.close().await;
    clone_volume(root.path(), "store", "elsewhere");
    let mut store = open(root.path(), "elsewhere").await;
    store.erase(&[0]).await;
    store.recover_until(TieringFixture::is_erased).await;
    assert_eq!(store.folder(), folder);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn takeover_is_rejected_if_a_shorter_retention_would_delete_unadopted_partitions() {
    let root = tempfile::tempdir().unwrap();
    let store = TieringFixture::with_cold_partitions(root.path()).await;
    let adopting = TieringConfig {
        bucket_adopt: Some(store.folder()),
        ..flags(root.path(), "0s")
    };
    store.close().await;
    let path = root.path().join("new");
    let engine = open_with(&path, &["--retentionPeriod=3d"], environment());
    engine.maintain().await.unwrap();
    let configured = ConfiguredBucket::open(&adopting, &path).unwrap();
    let service = TieringService::new(engine.clone(), LocalMetadataStore::new(engine), configured).unwrap();
    service.run_round(&mut TieringLoopState::default()).await.unwrap();
    let rejection = service.take_over(false).await.unwrap_err().to_string();
    assert!(rejection.contains("vtctl settings retention="), "{rejection}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn erasure_that_needs_the_takeover_is_reported_as_blocking_the_adoption() {
    let root = tempfile::tempdir().unwrap();
    set_up_predecessor(root.path(), |_, _| false).await.close().await;
    let mut store = open(root.path(), "restored").await;
    // Each day with local spans needs a comparison of its own.
    store.write_matching(|_, _| true).await;
    store
        .recover_until(async |store| store.engine.cold_partitions().days.contains_key(&FIRST_DAY))
        .await;
    let trace = (0..TRACE_COUNT).find(|trace| start_day(*trace) == FIRST_DAY && !crosses_midnight(*trace));
    let is_blocked = |store: &TieringFixture| {
        store
            .service
            .has_blocked_adoption(&store.engine.cold_partitions(), TimeRange::ALL)
    };
    assert!(!is_blocked(&store));

    store.erase(&[trace.unwrap()]).await;
    store.run_round().await.unwrap();
    assert!(is_blocked(&store));
    let warnings = store.service.warnings(&store.service.metadata.snapshot().unwrap());
    assert!(warnings.concat().contains("adoption is blocked"), "{warnings:?}");

    store.take_over().await;
    store.assert_visible_spans().await;
}
