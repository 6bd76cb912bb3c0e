//! A store is restored from a backup, or started on a clone of its volume, while its predecessor's folder is in the bucket.

use super::*;
use common::cluster::Ownership;

/// Copies the data directory of a closed store.
fn clone_volume(root: &Path, from: &str, to: &str) {
    for file in files_below(&root.join(from)) {
        let target = root.join(to).join(file.strip_prefix(root.join(from)).unwrap());
        std::fs::create_dir_all(target.parent().unwrap()).unwrap();
        std::fs::copy(&file, target).unwrap();
    }
}

/// A backup has neither the store's name nor its indexes of the bucket.
fn back_up(root: &Path, from: &str, to: &str) {
    clone_volume(root, from, to);
    std::fs::remove_file(root.join(to).join("bucket-owner")).unwrap();
    let _had_indexes = std::fs::remove_dir_all(root.join(to).join("bucket-index"));
}

async fn open(root: &Path, name: &str) -> Store {
    Store::open(root, name, "0s", Failpoints::default()).await
}

impl Store {
    /// The spans of both tenants for which `wanted` holds, by their trace and their number in it.
    async fn write_some(&self, wanted: impl Fn(u64, u64) -> bool) {
        let all = (0..TRACES).flat_map(|trace| (0..3).map(move |number| (trace, number)));
        let some = all.filter(|(trace, number)| wanted(*trace, *number));
        let spans: Vec<Span> = some.map(|(trace, number)| span(trace, number)).collect();
        for tenant in TENANTS {
            self.write(tenant, protobuf(&spans)).await;
        }
    }

    fn keep_lease(&mut self) {
        let node = self.node.clone();
        self.tasks.spawn(async move { node.probe().await });
    }

    async fn take_over(&mut self) {
        self.node.take_over(false).await.unwrap();
        let owns_all = async |store: &Self| {
            let days = store.engine.bucket_days();
            days.predecessors
                .values()
                .all(|known| known.ownership == Ownership::Owned)
        };
        self.recover_until(owns_all).await;
    }

    /// The objects of a day in all folders.
    fn all_objects(&self, day: u32) -> BTreeSet<PathBuf> {
        let mut files = files_below(&self.bucket);
        files.retain(|path| path.parent().unwrap().ends_with(Date(day).to_string()));
        files.retain(|path| path.extension().unwrap() == "spans");
        files
    }
}

/// The backup `restored` is made when the first day has begun, and has all that is too young to move. Then the predecessor gets the rest,
/// but for the spans that only the restored store will get, and moves its days.
async fn predecessor(root: &Path, is_late: impl Fn(u64, u64) -> bool) -> Store {
    let is_early = |trace: u64, number: u64| {
        let day = span(trace, number).start.day();
        day > NEWEST_MOVED || (day == FIRST && trace < TRACES / 2 && number < 2)
    };
    let store = open(root, "store").await;
    store.write_some(is_early).await;
    // It makes its folder, and closes no day yet.
    let bucket = store.node.bucket.clone().unwrap();
    store.engine.maintain().await.unwrap();
    store.node.find_home(&bucket, &mut None).await.unwrap();
    store.close().await;
    back_up(root, "store", "restored");
    let mut store = open(root, "store").await;
    let is_rest = |trace, number| !is_early(trace, number) && !is_late(trace, number);
    store.write_some(is_rest).await;
    let has_moved = async |store: &Store| store.engine.bucket_days().on_disks_from == NEWEST_MOVED;
    store.recover_until(has_moved).await;
    store
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restored_store_has_each_span_of_its_backup_of_the_bucket_and_of_late_senders_once() {
    let root = tempfile::tempdir().unwrap();
    let is_late = |trace: u64, _| trace == 100;
    predecessor(root.path(), is_late).await.close().await;
    let before = files_below(&root.path().join("bucket"));

    // It would move these days a week later only.
    let patient = OldDaysConfig {
        bucket_after: Some("9d".parse().unwrap()),
        ..flags(root.path(), "0s")
    };
    let mut store = Store::open_with_flags(root.path(), "restored", &patient, Failpoints::default()).await;
    store.write_some(is_late).await;
    store.until_adopted().await;
    store.check().await;
    assert!(files_below(&store.bucket).is_superset(&before));
    store.round().await.unwrap();
    let on_disks_from = store.engine.bucket_days().on_disks_from;
    assert_eq!(on_disks_from, NEWEST_MOVED, "downsampling the next day needs it");
    let warnings = store.node.warnings(&store.node.ledger.current().await.unwrap());
    assert!(warnings.concat().contains("vtctl bucket take-over"), "{warnings:?}");

    // Traces that lie in runs of both stores are kept whole.
    store.take_over().await;
    store.check().await;
    assert!(
        store
            .node
            .warnings(&store.node.ledger.current().await.unwrap())
            .is_empty()
    );
    store.order(rules(4)).await;
    store.until(async |store| store.thinned() == DUE).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_downsampled_day_of_the_predecessor_is_known_as_such_and_replaces_no_full_span() {
    let root = tempfile::tempdir().unwrap();
    let mut store = predecessor(root.path(), |_, _| false).await;
    store.order(rules(4)).await;
    store.until_thinned(&DUE).await;
    for day in DUE {
        store.finish(day).await;
    }
    let is_final = async |store: &Store| DUE.iter().all(|day| !store.has_both_editions(*day)) && store.is_swept();
    store.until(is_final).await;
    store.close().await;

    let mut store = open(root.path(), "restored").await;
    let in_backup = store.seen().await.unwrap();
    store.until_adopted().await;
    assert_eq!(store.thinned(), [DUE[1]], "the other day has spans of the backup");
    assert_eq!(store.engine.keeping().days[&DUE[1]].one_in, ONE_IN);
    let is_in_backup = |seen: &(_, _, _, u32)| in_backup.contains(&(seen.0, seen.1, seen.2, 1));
    let mut both = expected(&DUE);
    both.retain(|seen| !is_in_backup(seen));
    both.extend(&in_backup);
    both.sort_unstable();
    assert!(store.seen().await.unwrap() == both);

    store.take_over().await;
    store.order(rules(4)).await;
    store.recover_until(async |store| store.thinned() == DUE).await;
    store.check().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_erasure_is_not_done_before_the_takeover_and_reaches_all_objects_afterwards() {
    let root = tempfile::tempdir().unwrap();
    Store::moved(root.path()).await.close().await;
    back_up(root.path(), "store", "restored");
    let mut store = open(root.path(), "restored").await;
    let holders = store.all_objects(FIRST);
    store.erase(&[0]).await;
    store.until_erasure_needs_takeover().await;
    assert!(holders.iter().all(|path| path.exists()));

    store.take_over().await;
    assert!(store.is_erased().await && !holders.iter().any(|path| path.exists()));
    store.check().await;
    let gone = store.gone.clone();
    store.close().await;

    // The predecessor was not gone after all. It leaves the folder, and reads what is there now.
    let mut former = open(root.path(), "store").await;
    let (folder, objects) = (former.folder(), files_below(&former.bucket));
    former.gone = gone;
    former.until_adopted().await;
    former.check().await;
    assert_ne!(former.folder(), folder);
    assert!(files_below(&former.bucket).is_superset(&objects));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn objects_of_an_interrupted_move_keep_an_erasure_open_until_the_takeover() {
    let root = tempfile::tempdir().unwrap();
    let store = open(root.path(), "store").await;
    store.write_some(|_, _| true).await;
    let bucket = store.node.bucket.clone().unwrap();
    store.engine.maintain().await.unwrap();
    store.node.find_home(&bucket, &mut None).await.unwrap();
    store.close().await;
    back_up(root.path(), "store", "restored");
    let mut store = open(root.path(), "store").await;
    let has_moved = async |store: &Store| store.engine.bucket_days().on_disks_from == NEWEST_MOVED;
    store.recover_until(has_moved).await;
    let holders = store.all_objects(FIRST);
    let mut records = files_below(&store.bucket);
    store.close().await;
    // The record of a partition is written last.
    records.retain(|path| path.extension().is_some_and(|extension| extension == "day"));
    records.iter().for_each(|record| std::fs::remove_file(record).unwrap());
    assert!(!holders.is_empty() && !records.is_empty());

    let mut store = open(root.path(), "restored").await;
    store.until_adopted().await;
    store.erase(&[0]).await;
    store.until_erasure_needs_takeover().await;

    store.take_over().await;
    assert!(store.is_erased().await && !holders.iter().any(|path| path.exists()));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restored_store_follows_an_erasure_that_its_predecessor_made_after_the_backup() {
    let root = tempfile::tempdir().unwrap();
    Store::moved(root.path()).await.close().await;
    back_up(root.path(), "store", "restored");
    let mut store = open(root.path(), "store").await;
    store.erase(&[0]).await;
    store.recover_until(Store::is_erased).await;

    let mut restored = open(root.path(), "restored").await;
    restored.gone = store.gone.clone();
    restored.until_adopted().await;
    restored.check().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_clone_deletes_nothing_of_its_original_and_cannot_take_over_while_that_runs() {
    let root = tempfile::tempdir().unwrap();
    Store::moved(root.path()).await.close().await;
    clone_volume(root.path(), "store", "clone");
    // Long enough for a loaded machine: the clone waits for two renewals only.
    let production = OldDaysConfig {
        bucket_lease_period: Some("6s".parse().unwrap()),
        ..flags(root.path(), "0s")
    };
    let mut store = Store::open_with_flags(root.path(), "store", &production, Failpoints::default()).await;
    store.round().await.unwrap();
    store.node.probe_once(&store.engine.bucket_days()).await.unwrap();
    store.keep_lease();
    let (folder, objects) = (store.folder(), store.all_objects(FIRST));

    let mut clone = open(root.path(), "clone").await;
    clone.erase(&[0]).await;
    clone.until_erasure_needs_takeover().await;
    assert_ne!(clone.folder(), folder);
    let refused = clone.node.take_over(false).await.unwrap_err().to_string();
    assert!(refused.contains("live owner"), "{refused}");

    store.until_thinned(&[]).await;
    assert_eq!(store.folder(), folder);
    assert!(objects.iter().all(|path| path.exists()));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_volume_that_moves_to_another_machine_keeps_its_folder() {
    let root = tempfile::tempdir().unwrap();
    let store = Store::moved(root.path()).await;
    let folder = store.folder();
    store.close().await;
    clone_volume(root.path(), "store", "elsewhere");
    let mut store = open(root.path(), "elsewhere").await;
    store.erase(&[0]).await;
    store.recover_until(Store::is_erased).await;
    assert_eq!(store.folder(), folder);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_store_with_a_shorter_retention_does_not_take_over_days_that_it_would_delete_unseen() {
    let root = tempfile::tempdir().unwrap();
    let store = Store::moved(root.path()).await;
    let adopting = OldDaysConfig {
        bucket_adopt: Some(store.folder()),
        ..flags(root.path(), "0s")
    };
    store.close().await;
    let path = root.path().join("new");
    let engine = open_with(&path, &["--retentionPeriod=3d"], environment());
    engine.maintain().await.unwrap();
    let named = NamedBucket::open(&adopting, &path).unwrap();
    let node = NodeBucket::alone(named, engine.clone(), NodeKeeper::alone(engine)).unwrap();
    node.round(&mut Memory::default()).await.unwrap();
    let refused = node.take_over(false).await.unwrap_err().to_string();
    assert!(refused.contains("vtctl settings retention="), "{refused}");
}
