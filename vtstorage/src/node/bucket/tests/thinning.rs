//! Days that have moved whole are thinned in the bucket.

use super::*;
use crate::engine::store::Failpoint;
use common::cluster::{TenantChange, TenantPolicy};

/// Traces of the first day that only its whole edition has, and that both have.
fn traces_to_erase() -> [u64; 2] {
    let thinned = expected(&[FIRST]);
    let is_kept = |trace: u64| thinned.iter().any(|of| (of.0, of.1) == (TENANTS[0], trace_id(trace)));
    let of_day = || (0..TRACES).filter(|trace| day_of(*trace) == FIRST && !is_over_midnight(*trace));
    [false, true].map(|kept| of_day().find(|trace| is_kept(*trace) == kept).unwrap())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rules_that_come_later_thin_days_which_can_be_undone_and_an_erasure_beats_that() {
    let root = tempfile::tempdir().unwrap();
    let mut store = Store::moved(root.path()).await;
    store.order(rules(4)).await;
    store.until_thinned(&DUE).await;
    assert!(expected(&DUE).len() < expected(&[]).len() * 9 / 10);
    let (record, moved) = (store.engine.keeping().days[&FIRST], store.engine.bucket_days());
    let size = moved.days[&FIRST].size(Some(&record), false);
    assert_eq!(record.spans_before, moved.days[&FIRST].spans());
    assert!(size.spans == record.spans_after && size.spans < record.spans_before && size.hidden_bytes > 0);

    let counting = QueryContext::unlimited();
    counting.set_counts_rows();
    store.seen_as(|| counting.part()).await.unwrap();
    assert!(counting.thinned().is_set(), "its numbers are estimates");
    let for_erasure = || {
        let context = QueryContext::unlimited();
        context.set_for_erasure();
        context
    };
    assert!(store.seen_as(for_erasure).await.unwrap() == expected(&[]));
    store.erase(&traces_to_erase()).await;
    store.until(Store::is_erased).await;
    store.order(KeepOrder::Undo { day: FIRST }).await;
    store.check().await;
    store.until_thinned(&DUE[1..]).await;
    assert!(!store.has_both_editions(FIRST));

    store.order(KeepOrder::Redo { day: FIRST }).await;
    store.until_thinned(&DUE).await;
    store.finish(FIRST).await;
    store.until_thinned(&DUE).await;
    assert_eq!(DUE.map(|day| store.objects(day).len()), [1, 2]);
    assert!(store.keeper.order(KeepOrder::Undo { day: FIRST }).await.is_err());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn days_that_are_not_due_move_whole_and_no_trace_is_cut_between_disk_and_bucket() {
    let root = tempfile::tempdir().unwrap();
    let mut store = Store::filled(root.path(), "0s").await;
    store.order(rules(5)).await;
    store.until(async |store| store.thinned() == [FIRST]).await;
    assert!(store.engine.bucket_days().days.is_empty(), "it can still be undone");
    store.order(KeepOrder::Confirm { day: FIRST }).await;
    store.until_moved().await;
    assert_eq!(store.thinned(), [FIRST]);

    // The newest day in the bucket waits for the one after it.
    store.order(rules(2)).await;
    store.order(KeepOrder::Undo { day: FIRST + 2 }).await;
    store.until_thinned(&DUE).await;
    store.order(KeepOrder::Redo { day: FIRST + 2 }).await;
    store.until_thinned(&[FIRST, FIRST + 1, FIRST + 2]).await;
    let keeping = store.engine.keeping();
    assert_eq!(store.engine.bucket_days().days_to_thin(&keeping, TODAY).count(), 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rules_that_are_set_during_a_move_do_not_make_it_skip_days_with_spans() {
    let root = tempfile::tempdir().unwrap();
    let mut store = Store::filled(root.path(), "0s").await;
    let bucket = store.node.bucket.clone().unwrap();
    let deadline = Instant::now() + PATIENCE;
    let moving = loop {
        assert!(Instant::now() < deadline, "the move of the first day has not begun");
        store.node.lead(&bucket, &mut store.memory).await.unwrap();
        match store.engine.bucket_days().moving() {
            Some(moving) if moving.day == FIRST => break moving.clone(),
            _ => sleep(Duration::from_millis(20)).await,
        }
        let Memory { closing, swept, .. } = &mut store.memory;
        store.node.close_if_due(&bucket, closing).await.unwrap();
        store.node.take_part(&bucket, swept).await.unwrap();
    };
    assert!(moving.next_day > NEWEST_MOVED, "{moving:?}");

    store.order(rules(4)).await;
    store.node.take_part(&bucket, &mut store.memory.swept).await.unwrap();
    assert_eq!(store.engine.bucket_days().moved_before, FIRST + 1);
    store.check().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rules_find_the_traces_of_a_tenant_that_has_the_day_in_its_bin() {
    let root = tempfile::tempdir().unwrap();
    let mut store = Store::moved(root.path()).await;
    let keep_for = async |engine: &Engine, retention_days| {
        let policy = TenantPolicy {
            retention_days: Some(retention_days),
            ..TenantPolicy::default()
        };
        let tenant = TENANTS[0];
        engine.change_tenant(TenantChange::Set { tenant, policy }).await
    };
    keep_for(&store.engine, 2).await.unwrap();
    store.order(rules(4)).await;
    for _ in DUE {
        store.round().await.unwrap();
    }
    assert_eq!(store.thinned(), DUE);
    keep_for(&store.engine, 30).await.unwrap();
    store.check().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_span_is_lost_or_doubled_whatever_the_step() {
    let root = tempfile::tempdir().unwrap();
    let store = Store::moved(root.path()).await;
    store.order(rules(5)).await;
    store.close().await;
    // Whether the day has two editions then, and whether the thinned one is shown.
    for (point, outcome) in [
        (Failpoint::BucketEditionWritten, (false, false)),
        (Failpoint::BucketEditionNamed, (true, false)),
        (Failpoint::BucketEditionShown, (true, true)),
        (Failpoint::BucketRewritten, (true, true)),
        (Failpoint::BucketSweep, (false, true)),
    ] {
        let mut store = Store::open(root.path(), "store", "0s", Failpoints::failing(point, 1)).await;
        store.check().await;
        if point == Failpoint::BucketRewritten {
            store.finish(FIRST).await;
        }
        // Without a sweep, as after a kill.
        let bucket = store.node.bucket.clone().unwrap();
        let led = store.node.lead(&bucket, &mut store.memory).await;
        assert_eq!(led.is_err(), point == Failpoint::BucketRewritten, "{led:?}");
        assert_eq!((store.has_both_editions(FIRST), store.thinned() == [FIRST]), outcome);
        store.check().await;
        store.close().await;
    }
    let mut store = Store::open(root.path(), "store", "0s", Failpoints::default()).await;
    assert_eq!(store.objects(FIRST).len(), 4);
    store.until_thinned(&[FIRST]).await;
    assert_eq!(store.objects(FIRST).len(), 1);
}
