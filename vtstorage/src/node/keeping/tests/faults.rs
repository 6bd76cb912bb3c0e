//! What else happens to a store while its days are thinned.

use super::*;
use crate::engine::store::DiskSpace;
use crate::engine::store::testing::find_damaged;
use crate::node::snapshots::{Kind, Snapshots, restore};
use common::cluster::{BucketDays, BucketJob, BucketTask, Moving};
use common::cluster::{ErasureId, ErasureOrder};
use common::erasure::{ErasureList, ListedSpan, Target, sha256};

const BOTH: [u32; 2] = [DAY - 1, DAY];

/// Goes on until the thinned edition of the first day with spans is awaited.
async fn begin_first_day(keeper: &NodeKeeper) {
    for _ in 0..5 {
        lead(keeper).await;
        if (keeper.engine.keeping().making.as_ref()).is_some_and(|making| making.day == DAY - 1) {
            return;
        }
        keeper.step().await.unwrap();
    }
    panic!("it does not begin: {:?}", keeper.engine.keeping());
}

async fn erase_trace(engine: &Engine, span: &Span) {
    let (id, mut list) = (ErasureId(1), ErasureList::new(TenantId(0), Target::Traces));
    list.add(span.trace_id, ListedSpan::of(span));
    let text = list.to_text();
    let order = ErasureOrder {
        id,
        tenant: TenantId(0),
        target: Target::Traces,
        user: None,
        ordered_at: 0,
        reason: String::new(),
        filter_sha256: String::new(),
        list_sha256: sha256(text.as_bytes()),
        entries: 1,
        traces: 1,
        spans: 1,
        days: [span.start.day()].into(),
    };
    engine.keep_erasure_list(id, text.into()).await.unwrap();
    engine.hide_erased(vec![order]).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_trace_that_is_erased_meanwhile_is_in_neither_edition() {
    let dir = tempfile::tempdir().unwrap();
    let keeper = filled(dir.path()).await;
    // Of the first day, and a rule keeps it.
    let failed = span(3 * TRACES, 2);
    write(&keeper.engine, TenantId(0), std::slice::from_ref(&failed))
        .await
        .unwrap();
    begin_first_day(&keeper).await;
    // The edition may fail, as it is not what was chosen. Then it is made again.
    let (_, ()) = tokio::join!(keeper.step(), erase_trace(&keeper.engine, &failed));
    settle(&keeper).await.unwrap();
    assert!(seen(&keeper.engine) == expected(&BOTH));
    keeper.order(KeepOrder::Undo { day: DAY - 1 }).await.unwrap();
    assert!(seen(&keeper.engine) == expected(&[DAY]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_day_is_not_judged_while_it_or_the_next_one_is_damaged() {
    for day in BOTH {
        let dir = tempfile::tempdir().unwrap();
        let keeper = filled(dir.path()).await;
        begin_first_day(&keeper).await;
        find_damaged(&keeper.engine, day).await;
        let failed = keeper.step().await.unwrap_err();
        assert!(failed.to_string().contains("damaged"), "{failed}");
        assert!(keeper.engine.keeping().days.is_empty());
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_whole_edition_stays_while_the_thinned_one_is_damaged() {
    let dir = tempfile::tempdir().unwrap();
    let keeper = filled(dir.path()).await;
    settle(&keeper).await.unwrap();
    find_damaged(&keeper.engine, DAY).await;
    for day in BOTH {
        keeper.order(KeepOrder::Confirm { day }).await.unwrap();
    }
    for _ in BOTH {
        lead(&keeper).await;
        keeper.step().await.unwrap();
    }
    assert_eq!(BOTH.map(|day| stored(&keeper, day).0), [false, true]);
    let trouble = keeper.report().await.unwrap().trouble.unwrap();
    assert!(trouble.contains("damaged"), "{trouble}");
    keeper.order(KeepOrder::Undo { day: DAY }).await.unwrap();
    assert!(seen(&keeper.engine) == expected(&[DAY - 1]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_attempt_that_an_earlier_process_may_have_told_of_is_not_made_anew() {
    let dir = tempfile::tempdir().unwrap();
    let first = filled(dir.path()).await;
    begin_first_day(&first).await;
    first.engine.shutdown().await.unwrap();
    drop(first);
    let second = open(dir.path(), Failpoints::failing(Failpoint::EditionMade, 1));
    second.step().await.unwrap_err();
    second.engine.shutdown().await.unwrap();
    drop(second);

    let third = open(dir.path(), Failpoints::default());
    third.step().await.unwrap();
    assert!(third.engine.keeping().making.is_none() && third.engine.keeping().days.is_empty());
    settle(&third).await.unwrap();
    assert!(seen(&third.engine) == expected(&BOTH));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_full_disk_thins_no_day_and_deletes_the_whole_edition_of_another() {
    let dir = tempfile::tempdir().unwrap();
    let keeper = filled(dir.path()).await;
    begin_first_day(&keeper).await;
    keeper.step().await.unwrap();
    keeper.engine.shutdown().await.unwrap();
    drop(keeper);

    let (total, free) = (1 << 40, 0);
    let full = Environment {
        disk: Arc::new(move |_| Ok(DiskSpace { total, free })),
        ..environment()
    };
    let keeper = open_in(dir.path(), full);
    keeper.order(KeepOrder::Confirm { day: DAY - 1 }).await.unwrap();
    let failed = settle(&keeper).await.unwrap_err();
    assert!(failed.to_string().contains("free disk space is below"), "{failed}");
    assert_eq!(BOTH.map(|day| stored(&keeper, day)), [(false, true), (true, false)]);
    assert!(seen(&keeper.engine) == expected(&[DAY - 1]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_backup_has_both_editions_though_its_store_deletes_one_afterwards() {
    let [dir, other] = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let keeper = filled(dir.path()).await;
    settle(&keeper).await.unwrap();
    let snapshots = Snapshots::new(dir.path(), keeper.engine.clone(), None);
    snapshots.create(Some("monday".parse().unwrap())).await.unwrap();
    keeper.order(KeepOrder::Confirm { day: DAY }).await.unwrap();
    settle(&keeper).await.unwrap();

    let backup = dir.path().join("snapshots/monday");
    restore(other.path(), &backup, Kind::Single).await.unwrap();
    let restored = open(other.path(), Failpoints::default());
    assert!(seen(&restored.engine) == expected(&BOTH));
    restored.order(KeepOrder::Undo { day: DAY }).await.unwrap();
    assert!(seen(&restored.engine) == expected(&[DAY - 1]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn days_that_a_wrong_clock_has_thinned_are_whole_and_open_again() {
    let dir = tempfile::tempdir().unwrap();
    let keeper = filled(dir.path()).await;
    settle(&keeper).await.unwrap();
    keeper.engine.keep_from(0, Some(DAY));
    lead(&keeper).await;
    assert!(seen(&keeper.engine) == expected(&BOTH), "the clock is still there");
    keeper.engine.shutdown().await.unwrap();
    drop(keeper);

    let set_right = Environment {
        now: Arc::new(|| UnixNanos(u64::from(DAY) * NANOS_PER_DAY)),
        ..environment()
    };
    let keeper = open_in(dir.path(), set_right);
    keeper.engine.keep_from(0, Some(DAY));
    lead(&keeper).await;
    assert!(seen(&keeper.engine) == expected(&[]));
    settle(&keeper).await.unwrap();
    assert_eq!(BOTH.map(|day| stored(&keeper, day)), [(true, false); 2]);
    write(&keeper.engine, TenantId(0), &[span(1, 7)]).await.unwrap();
    assert_eq!(seen(&keeper.engine).len(), expected(&[]).len() + 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn partitions_are_not_reopened_while_a_move_passes_over_them() {
    let dir = tempfile::tempdir().unwrap();
    let keeper = filled(dir.path()).await;
    settle(&keeper).await.unwrap();
    let closed_before = keeper.engine.keeping().closed_before();
    keeper.engine.shutdown().await.unwrap();
    drop(keeper);
    let corrected_clock = Environment {
        now: Arc::new(|| UnixNanos(u64::from(DAY) * NANOS_PER_DAY)),
        ..environment()
    };
    let keeper = open_in(dir.path(), corrected_clock);
    keeper.engine.keep_from(0, Some(DAY));
    let moving = Moving {
        day: DAY - 2,
        awaited: Default::default(),
        runs: Vec::new(),
        digests: Default::default(),
        differing: SlotSet::new(),
        next_day: closed_before,
    };
    let job = BucketJob {
        erasure: 0,
        task: BucketTask::Move(moving),
    };
    keeper.engine.follow_bucket(Arc::new(BucketDays {
        job: Some(job),
        ..BucketDays::default()
    }));

    lead(&keeper).await;
    assert_eq!(keeper.engine.keeping().closed_before(), closed_before);

    keeper.engine.follow_bucket(Arc::default());
    lead(&keeper).await;
    assert!(keeper.engine.keeping().closed_before() <= DAY);
}
