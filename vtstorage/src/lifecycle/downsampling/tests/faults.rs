//! Tests of faults and concurrent operations during downsampling.

use super::*;
use crate::snapshots::{RestoreMode, RestoredErasures, SnapshotManager, StagedRestore, restore};
use common_cluster::{ClusterCommand, ErasureId, ErasureRequest};
use common_cluster::{TieringJob, TieringTask, UploadAttempt};
use common_model::erasure::{ErasureList, ErasureTarget, ListedSpan, sha256};
use vtstorage_engine::store::DiskSpace;
use vtstorage_engine::store::testing::quarantine_one_block;

const DUE_DAYS: [Date; 2] = [DAY.saturating_sub(1), DAY];

async fn set_today(service: &DownsamplingService, day: Date) {
    let command = ClusterCommand::SetToday { day, is_jump: true };
    service.metadata.store.commit(command).await.unwrap();
}

async fn set_tiering_job(service: &DownsamplingService, job: Option<TieringJob>) {
    let set_job = |state: &mut ClusterState| Arc::make_mut(&mut state.tiering).job = job;
    service.engine.edit_standalone_state(set_job).await.unwrap();
}

/// Runs until the attempt to downsample the first partition with spans has started.
async fn begin_first_day(service: &DownsamplingService) {
    for _ in 0..5 {
        run_leader_round(service).await;
        if (service.engine.downsampling().current_attempt.as_ref()).is_some_and(|attempt| attempt.day == DAY - 1) {
            return;
        }
        service.run_worker_step().await.unwrap();
    }
    panic!("downsampling did not start: {:?}", service.engine.downsampling());
}

async fn erase_trace(engine: &Engine, span: &Span) {
    let id = ErasureId(1);
    let mut list = ErasureList::new(TenantId(0), ErasureTarget::Traces);
    list.add(span.trace_id, ListedSpan::from_span(span));
    let text = list.to_text();
    let request = ErasureRequest {
        id,
        tenant: TenantId(0),
        target: ErasureTarget::Traces,
        user: None,
        requested_at: 0,
        reason: String::new(),
        filter_sha256: String::new(),
        list_sha256: sha256(text.as_bytes()),
        entries: 1,
        traces: 1,
        spans: 1,
        days: [span.start.day()].into(),
        unsearched: [].into(),
    };
    engine.store_erasure_list(id, text.into()).await.unwrap();
    engine.hide_erased(vec![request]).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn concurrently_erased_trace_is_in_neither_variant() {
    let dir = tempfile::tempdir().unwrap();
    let service = open_with_spans(dir.path()).await;
    // A span of the first day that a rule keeps.
    let failed = span(3 * TRACE_COUNT, 2);
    write(&service.engine, TenantId(0), std::slice::from_ref(&failed))
        .await
        .unwrap();
    begin_first_day(&service).await;
    // Creating the variant may fail, because its content no longer matches the selection. It is then created again.
    let (_, ()) = tokio::join!(service.run_worker_step(), erase_trace(&service.engine, &failed));
    run_until_idle(&service).await.unwrap();
    assert!(visible_spans(&service.engine) == expected(&DUE_DAYS));
    service
        .submit(DownsamplingRequest::Undo { day: DAY - 1 })
        .await
        .unwrap();
    assert!(visible_spans(&service.engine) == expected(&[DAY]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn partition_is_not_downsampled_while_it_or_the_next_one_is_corrupt() {
    for day in DUE_DAYS {
        let dir = tempfile::tempdir().unwrap();
        let service = open_with_spans(dir.path()).await;
        begin_first_day(&service).await;
        quarantine_one_block(&service.engine, day).await;
        let error = service.run_worker_step().await.unwrap_err();
        assert!(error.to_string().contains("damaged"), "{error}");
        assert!(service.engine.downsampling().days.is_empty());
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn full_variant_is_kept_while_the_downsampled_one_is_corrupt() {
    let dir = tempfile::tempdir().unwrap();
    let service = open_with_spans(dir.path()).await;
    run_until_idle(&service).await.unwrap();
    quarantine_one_block(&service.engine, DAY).await;
    for day in DUE_DAYS {
        service.submit(DownsamplingRequest::Confirm { day }).await.unwrap();
    }
    for _ in DUE_DAYS {
        run_leader_round(&service).await;
        service.run_worker_step().await.unwrap();
    }
    assert_eq!(DUE_DAYS.map(|day| stored_variants(&service, day).0), [false, true]);
    let error = service.report().await.unwrap().last_error.unwrap();
    assert!(error.contains("damaged"), "{error}");
    service.submit(DownsamplingRequest::Undo { day: DAY }).await.unwrap();
    assert!(visible_spans(&service.engine) == expected(&[DAY - 1]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn attempt_possibly_reported_before_a_restart_is_aborted() {
    let dir = tempfile::tempdir().unwrap();
    let first = open_with_spans(dir.path()).await;
    begin_first_day(&first).await;
    first.engine.shutdown().await.unwrap();
    drop(first);
    let second = open(dir.path(), FailpointConfig::failing(Failpoint::VariantBuilt, 1));
    second.run_worker_step().await.unwrap_err();
    second.engine.shutdown().await.unwrap();
    drop(second);

    let third = open(dir.path(), FailpointConfig::default());
    third.run_worker_step().await.unwrap();
    assert!(third.engine.downsampling().current_attempt.is_none() && third.engine.downsampling().days.is_empty());
    run_until_idle(&third).await.unwrap();
    assert!(visible_spans(&third.engine) == expected(&DUE_DAYS));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn full_disk_blocks_downsampling_but_not_deleting_a_full_variant() {
    let dir = tempfile::tempdir().unwrap();
    let service = open_with_spans(dir.path()).await;
    begin_first_day(&service).await;
    service.run_worker_step().await.unwrap();
    service.engine.shutdown().await.unwrap();
    drop(service);

    let total = 1 << 40;
    let free = 0;
    let full = StoreEnvironment {
        disk: Arc::new(move |_| Ok(DiskSpace { total, free })),
        ..environment()
    };
    let service = open_in(dir.path(), full);
    service
        .submit(DownsamplingRequest::Confirm { day: DAY - 1 })
        .await
        .unwrap();
    let error = run_until_idle(&service).await.unwrap_err();
    assert!(error.to_string().contains("free disk space is below"), "{error}");
    assert_eq!(
        DUE_DAYS.map(|day| stored_variants(&service, day)),
        [(false, true), (true, false)]
    );
    assert!(visible_spans(&service.engine) == expected(&[DAY - 1]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn downsampling_leaves_the_last_free_space_to_ingestion() {
    let dir = tempfile::tempdir().unwrap();
    // Above the floor, but within the margin for ingestion.
    let space = DiskSpace {
        free: 200 << 20,
        total: 1 << 40,
    };
    let nearly_full = StoreEnvironment {
        disk: Arc::new(move |_| Ok(space)),
        ..environment()
    };
    let service = open_in(dir.path(), nearly_full);
    fill(&service.engine).await;
    service
        .submit(DownsamplingRequest::SetRules(Some(retention_rules())))
        .await
        .unwrap();
    let error = run_until_idle(&service).await.unwrap_err();
    assert!(error.to_string().contains("the downsampled copy need"), "{error}");
    assert!(!service.engine.is_read_only());
    assert_eq!(stored_variants(&service, DAY - 1), (true, false));
    assert!(visible_spans(&service.engine) == expected(&[]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn backup_keeps_both_variants_after_the_store_deletes_one() {
    let [dir, other] = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let service = open_with_spans(dir.path()).await;
    run_until_idle(&service).await.unwrap();
    let snapshots = SnapshotManager::new(dir.path(), service.engine.clone(), None);
    snapshots.create(Some("monday".parse().unwrap())).await.unwrap();
    service.submit(DownsamplingRequest::Confirm { day: DAY }).await.unwrap();
    run_until_idle(&service).await.unwrap();

    let backup = dir.path().join("snapshots/monday");
    let staged = StagedRestore::begin(other.path(), RestoreMode::Standalone).unwrap();
    let no_erasures = async |_, _| Ok(RestoredErasures::default());
    restore(staged.unwrap(), &backup, no_erasures).await.unwrap();
    let restored = open(other.path(), FailpointConfig::default());
    assert!(visible_spans(&restored.engine) == expected(&DUE_DAYS));
    restored.submit(DownsamplingRequest::Undo { day: DAY }).await.unwrap();
    assert!(visible_spans(&restored.engine) == expected(&[DAY - 1]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn partitions_downsampled_by_a_wrong_clock_are_restored_and_reopened() {
    let dir = tempfile::tempdir().unwrap();
    let service = open_with_spans(dir.path()).await;
    run_until_idle(&service).await.unwrap();
    set_today(&service, DAY).await;
    run_leader_round(&service).await;
    assert!(
        visible_spans(&service.engine) == expected(&DUE_DAYS),
        "the clock has not been corrected yet"
    );
    service.engine.shutdown().await.unwrap();
    drop(service);

    let corrected_clock = StoreEnvironment {
        now: Arc::new(|| DAY.start()),
        ..environment()
    };
    let service = open_in(dir.path(), corrected_clock);
    set_today(&service, DAY).await;
    run_leader_round(&service).await;
    assert!(visible_spans(&service.engine) == expected(&[]));
    run_until_idle(&service).await.unwrap();
    assert_eq!(DUE_DAYS.map(|day| stored_variants(&service, day)), [(true, false); 2]);
    write(&service.engine, TenantId(0), &[span(1, 7)]).await.unwrap();
    assert_eq!(visible_spans(&service.engine).len(), expected(&[]).len() + 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn partitions_are_not_reopened_while_a_move_skips_them() {
    let dir = tempfile::tempdir().unwrap();
    let service = open_with_spans(dir.path()).await;
    run_until_idle(&service).await.unwrap();
    let closed_before = service.engine.downsampling().closed_before();
    service.engine.shutdown().await.unwrap();
    drop(service);
    let corrected_clock = StoreEnvironment {
        now: Arc::new(|| DAY.start()),
        ..environment()
    };
    let service = open_in(dir.path(), corrected_clock);
    set_today(&service, DAY).await;
    let moving = UploadAttempt {
        day: DAY - 2,
        awaited: Default::default(),
        runs: Vec::new(),
        digests: Default::default(),
        differing: SlotSet::new(),
        next_day: closed_before,
    };
    let job = TieringJob {
        erasure: 0,
        task: TieringTask::Upload(moving),
    };
    set_tiering_job(&service, Some(job)).await;

    run_leader_round(&service).await;
    assert_eq!(service.engine.downsampling().closed_before(), closed_before);

    set_tiering_job(&service, None).await;
    run_leader_round(&service).await;
    assert!(service.engine.downsampling().closed_before() <= DAY);
}
