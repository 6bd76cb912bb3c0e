//! Downsampling tests on a standalone store, driven step by step without timers.

mod faults;

use super::DownsamplingService;
use crate::lifecycle::metadata_store::LocalMetadataStore;
use common_cluster::{
    ClusterState, DownsamplingAdmin as _, DownsamplingAttempt, DownsamplingRequest, DownsamplingStage,
    DownsamplingState, Extent, Placement, ReadOnlyBoundary, ReplicaWrite, RequestPart, RetentionRule, RetentionRules,
    RuleTenants, SlotSet, TenantChange, TenantPolicy,
};
use common_model::date::Date;
use common_model::ids::{Epoch, RequestId, SpanId, TenantId, TraceId};
use common_model::otlp::encode::protobuf;
use common_model::span::Span;
use common_model::span::weight::is_in_sample;
use common_model::time::{TimeRange, UnixNanos};
use common_model::value::AttrValue;
use common_plan::contract::{BatchWrite, QueryContext, SpanSink as _, WriteError, collect};
use common_plan::query::traces::{SpanSetAggregate, SpanSetScalar, SpanSetStage, SummariesQuery};
use common_plan::query::{
    CatalogQuery, Column, CompareOp, QueryPlan, QueryResult, QueryShape, SpanField, SpanFilter, TraceOrder,
};
use futures::StreamExt as _;
use std::path::Path;
use std::sync::Arc;
use vtstorage_engine::leaf::{DownsampleRequest, Leaf};
use vtstorage_engine::replicas::RepairableStore as _;
use vtstorage_engine::store::testing::{TODAY, assert_consistent, environment, open_with, trace_id};
use vtstorage_engine::store::{Engine, Failpoint, FailpointConfig, StoreEnvironment, StoreView, VariantSelector};
use vtstorage_format::batch::{SpanBatch, SpanReader};
use vtstorage_format::rows::RowSet;

/// The last day that is due for downsampling. The day before it is also due.
const DAY: Date = TODAY.saturating_sub(3);
const ONE_IN: u32 = 4;
const TRACE_COUNT: u64 = 200;
const OTHER_TENANT: TenantId = TenantId(7 << 32);

/// Sorted list of tenant, trace id, span id and weight.
type VisibleSpans = Vec<(TenantId, TraceId, SpanId, u32)>;

/// Traces have three spans. In every tenth trace, the last span has failed.
fn has_failed(trace: u64) -> bool {
    trace.is_multiple_of(10)
}

/// Every 25th trace continues into the next day.
fn crosses_midnight(trace: u64) -> bool {
    trace % 25 == 1
}

/// True if downsampling keeps the trace in no tenant.
fn is_dropped(trace: u64) -> bool {
    !has_failed(trace) && !crosses_midnight(trace) && !is_in_sample(&trace_id(trace), ONE_IN)
}

fn start_day(trace: u64) -> Date {
    DAY - 1 + (trace % 3) as u32
}

fn span(trace: u64, number: u64) -> Span {
    let day = start_day(trace) + u32::from(number == 2 && crosses_midnight(trace));
    let start = day.start().0 + trace * 1_000 + number;
    Span {
        trace_id: trace_id(trace),
        span_id: SpanId((number + 1).to_be_bytes()),
        name: if number == 2 && has_failed(trace) {
            "failed"
        } else if start_day(trace) == DAY && is_dropped(trace) {
            "dropped"
        } else {
            "step"
        }
        .into(),
        start: UnixNanos(start),
        end: UnixNanos(start + 5),
        ..Span::default()
    }
}

fn day_of_span(trace: TraceId, id: SpanId) -> Date {
    let trace = u128::from_be_bytes(trace.0) as u64;
    let number = u64::from_be_bytes(id.0);
    span(trace - 1, number - 1).start.day()
}

async fn write(engine: &Engine, tenant: TenantId, spans: &[Span]) -> Result<(), WriteError> {
    let otlp = protobuf(spans).into();
    let request_id = RequestId::from_body(tenant, &protobuf(spans));
    engine
        .write(BatchWrite {
            tenant,
            request_id,
            otlp,
        })
        .await
}

/// Writes all traces. The spans of each are spread over three blocks, or over two blocks and a head.
async fn fill(engine: &Engine) {
    for number in 0..3 {
        engine.force_flush().await.unwrap();
        let spans: Vec<Span> = (0..TRACE_COUNT).map(|trace| span(trace, number)).collect();
        for tenant in [TenantId(0), OTHER_TENANT] {
            write(engine, tenant, &spans).await.unwrap();
        }
    }
}

fn rule(tenants: Vec<RuleTenants>, filter: SpanFilter, stages: Vec<SpanSetStage>) -> RetentionRule {
    let query = SummariesQuery {
        stages,
        limit: 1,
        order: TraceOrder::Newest,
        spans_per_set: 3,
        columns: Vec::new(),
    };
    let plan = QueryPlan {
        tenant: TenantId(0),
        range: TimeRange::ALL,
        filter,
        shape: QueryShape::Summaries(query),
    };
    RetentionRule::new("rule".to_owned(), tenants, &plan).unwrap()
}

/// Rules that keep failed traces of the first tenant only, and traces of fewer than three spans. One day's part of a
/// trace that crosses midnight looks like such a trace.
fn retention_rules() -> RetentionRules {
    let account = 0;
    let project = None;
    let failed = SpanFilter::text_equals(Column::Field(SpanField::Name), "failed");
    let short = SpanSetStage::Where {
        left: SpanSetScalar::Aggregate(SpanSetAggregate::Count, "count".into()),
        op: CompareOp::Less,
        right: SpanSetScalar::Value(AttrValue::Int(3)),
    };
    RetentionRules {
        keep: vec![
            rule(vec![RuleTenants { account, project }], failed, Vec::new()),
            rule(Vec::new(), SpanFilter::All, vec![short]),
        ],
        full_days: 2,
        one_in: ONE_IN,
        text: String::new(),
    }
}

/// Returns the spans that queries should see if these days are downsampled.
fn expected(downsampled: &[Date]) -> VisibleSpans {
    let mut all = VisibleSpans::new();
    for (tenant, trace) in [TenantId(0), OTHER_TENANT]
        .into_iter()
        .flat_map(|tenant| (0..TRACE_COUNT).map(move |trace| (tenant, trace)))
    {
        let is_kept = crosses_midnight(trace) || (has_failed(trace) && tenant != OTHER_TENANT);
        let weight = match downsampled.contains(&start_day(trace)) && !is_kept {
            false => 1,
            true if is_in_sample(&trace_id(trace), ONE_IN) => ONE_IN,
            true => continue,
        };
        all.extend((0..3).map(|number| (tenant, trace_id(trace), span(trace, number).span_id, weight)));
    }
    all.sort_unstable();
    all
}

fn visible_spans(engine: &Engine) -> VisibleSpans {
    spans_in_view(&engine.view())
}

fn spans_in_view(view: &StoreView) -> VisibleSpans {
    let mut all = VisibleSpans::new();
    let mut add = |batch: &SpanBatch, first: u32, current: Option<&RowSet>| {
        let mut reader = SpanReader::new(batch);
        for row in (0..batch.rows.len()).filter(|row| current.is_none_or(|rows| rows.contains(first + *row as u32))) {
            let span = reader.span(row).unwrap();
            all.push((batch.tenant, span.trace_id, span.span_id, span.weight()));
        }
    };
    for head in view.batches() {
        add(&head.batch, 0, view.current_rows_of_head(head).as_ref());
    }
    for block in view.blocks() {
        let open = block.open().unwrap();
        let current = view.current_rows_of_block(block);
        for (batch, tenant) in open.to_batches().unwrap().iter().zip(&open.header.tenants) {
            add(batch, tenant.first_row, current.as_ref());
        }
    }
    all.sort_unstable();
    all
}

fn open(path: &Path, failpoints: FailpointConfig) -> Arc<DownsamplingService> {
    let environment = StoreEnvironment {
        failpoints,
        ..environment()
    };
    open_in(path, environment)
}

fn open_in(path: &Path, environment: StoreEnvironment) -> Arc<DownsamplingService> {
    let engine = open_with(path, &["--retentionPeriod=30d"], environment);
    DownsamplingService::new(engine.clone(), LocalMetadataStore::new(engine))
}

async fn open_with_spans(path: &Path) -> Arc<DownsamplingService> {
    let service = open(path, FailpointConfig::default());
    fill(&service.engine).await;
    service
        .submit(DownsamplingRequest::SetRules(Some(retention_rules())))
        .await
        .unwrap();
    service
}

/// Runs one round of the leader.
async fn run_leader_round(service: &DownsamplingService) {
    for change in service
        .next_changes(&service.metadata.try_snapshot().unwrap())
        .into_iter()
        .flatten()
    {
        service.metadata.commit(change).await.unwrap();
    }
    service.close_if_due().await.unwrap();
}

/// Runs all pending work. After each step, queries must see exactly one variant of each partition.
async fn run_until_idle(service: &DownsamplingService) -> Result<(), WriteError> {
    for _ in 0..20 {
        let before = service.engine.downsampling();
        run_leader_round(service).await;
        service.run_worker_step().await?;
        assert_one_variant_visible(service);
        if service.engine.downsampling() == before && service.engine.obsolete_blocks().is_none() {
            return Ok(());
        }
    }
    panic!("downsampling did not finish: {:?}", service.engine.downsampling());
}

fn assert_one_variant_visible(service: &DownsamplingService) {
    let downsampling = service.engine.downsampling();
    let visible = downsampling.days.iter().filter(|(_, record)| record.is_downsampled());
    assert!(visible_spans(&service.engine) == expected(&visible.map(|(day, _)| *day).collect::<Vec<_>>()));
}

/// Returns whether a partition has blocks of its full variant, and of its downsampled variant.
fn stored_variants(service: &DownsamplingService, day: Date) -> (bool, bool) {
    let variants = service.engine.variant_sizes_by_day()[&day];
    (variants.full.spans > 0, variants.downsampled.spans > 0)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn downsampling_can_be_undone_redone_and_finalized() {
    let dir = tempfile::tempdir().unwrap();
    let service = open_with_spans(dir.path()).await;
    run_until_idle(&service).await.unwrap();
    assert!(visible_spans(&service.engine) == expected(&[DAY - 1, DAY]));
    assert!(expected(&[DAY - 1, DAY]).len() < expected(&[]).len() * 2 / 3);
    assert_eq!(
        [DAY, DAY + 1].map(|day| stored_variants(&service, day)),
        [(true, true), (true, false)]
    );
    let record = service.engine.downsampling().days[&DAY];
    let variants = service.engine.variant_sizes_by_day()[&DAY];
    assert_eq!(
        (record.spans_before, record.spans_after),
        (variants.full.spans, variants.downsampled.spans)
    );

    let late = write(&service.engine, TenantId(0), &[span(2, 7)]).await.unwrap_err();
    assert!(late.to_string().contains("read-only"), "{late}");

    service.submit(DownsamplingRequest::Undo { day: DAY }).await.unwrap();
    assert!(visible_spans(&service.engine) == expected(&[DAY - 1]));
    run_until_idle(&service).await.unwrap();
    assert_eq!(stored_variants(&service, DAY), (true, false));

    service.submit(DownsamplingRequest::Redo { day: DAY }).await.unwrap();
    run_until_idle(&service).await.unwrap();
    service.submit(DownsamplingRequest::Confirm { day: DAY }).await.unwrap();
    run_until_idle(&service).await.unwrap();
    assert_eq!(
        [DAY - 1, DAY].map(|day| stored_variants(&service, day)),
        [(true, true), (false, true)]
    );
    assert!(service.submit(DownsamplingRequest::Undo { day: DAY }).await.is_err());
    assert!(visible_spans(&service.engine) == expected(&[DAY - 1, DAY]));

    service.engine.shutdown().await.unwrap();
    drop(service);
    let engine = open(dir.path(), FailpointConfig::default()).engine.clone();
    engine.force_merge().await.unwrap();
    engine.expire().await.unwrap();
    assert_consistent(&engine);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rules_close_no_partition_while_there_is_nothing_to_downsample() {
    let dir = tempfile::tempdir().unwrap();
    let service = open(dir.path(), FailpointConfig::default());
    service
        .submit(DownsamplingRequest::SetRules(Some(retention_rules())))
        .await
        .unwrap();
    run_leader_round(&service).await;
    assert_eq!(service.engine.downsampling().closed_before(), Date::MIN);
    fill(&service.engine).await;
    assert!(visible_spans(&service.engine) == expected(&[]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn result_does_not_depend_on_the_batch_size() {
    let dir = tempfile::tempdir().unwrap();
    let service = open_with_spans(dir.path()).await;
    let rules = retention_rules();
    let mut variants = Vec::new();
    for spans_per_pass in [u64::MAX, 100, 1] {
        let request = DownsampleRequest {
            day: DAY,
            rules: &rules,
            extent: Extent::all(16),
            spans_per_pass,
            should_continue: &|| true,
        };
        let tallies = Leaf(&service.engine).build_downsampled_variant(&request).await.unwrap();
        let (downsampled, _) = service
            .engine
            .view_for(VariantSelector::Downsampled, TimeRange::ALL, None);
        variants.push((tallies, spans_in_view(&downsampled)));
        // The new variant is not in the metadata, so it stays invisible.
        assert!(visible_spans(&service.engine) == expected(&[]));
    }
    let mut kept = expected(&[DAY]);
    kept.retain(|(_, trace, id, _)| day_of_span(*trace, *id) == DAY);
    assert!(
        variants
            .iter()
            .all(|(tallies, spans)| *tallies == variants[0].0 && *spans == kept)
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_first_downsampled_partition_of_a_store_may_keep_no_span() {
    let dir = tempfile::tempdir().unwrap();
    let service = open(dir.path(), FailpointConfig::default());
    let is_dropped = |trace: &u64| {
        start_day(*trace) == DAY
            && !has_failed(*trace)
            && !crosses_midnight(*trace)
            && !is_in_sample(&trace_id(*trace), ONE_IN)
    };
    let trace = (0..TRACE_COUNT).find(is_dropped).unwrap();
    let spans: Vec<Span> = (0..3).map(|number| span(trace, number)).collect();
    write(&service.engine, TenantId(0), &spans).await.unwrap();
    service.engine.force_flush().await.unwrap();
    service
        .submit(DownsamplingRequest::SetRules(Some(retention_rules())))
        .await
        .unwrap();

    for _ in 0..5 {
        run_leader_round(&service).await;
        service.run_worker_step().await.unwrap();
    }

    let downsampled = service.engine.downsampling().days[&DAY];
    assert_eq!((downsampled.spans_before, downsampled.spans_after), (3, 0));
    assert!(visible_spans(&service.engine).is_empty());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_span_is_lost_or_duplicated_at_any_failpoint() {
    async fn downsample_and_finalize(service: &DownsamplingService) -> Result<(), WriteError> {
        run_until_idle(service).await?;
        for day in [DAY - 1, DAY] {
            service.submit(DownsamplingRequest::Confirm { day }).await?;
        }
        run_until_idle(service).await
    }
    for point in Failpoint::DOWNSAMPLING {
        let dir = tempfile::tempdir().unwrap();
        open_with_spans(dir.path()).await.engine.shutdown().await.unwrap();
        let service = open(dir.path(), FailpointConfig::failing(*point, 2));
        let error = downsample_and_finalize(&service).await.unwrap_err();
        assert!(error.to_string().contains(point.name()), "{error}");
        assert_one_variant_visible(&service);
        service.engine.shutdown().await.unwrap();
        drop(service);

        let service = open(dir.path(), FailpointConfig::default());
        assert_one_variant_visible(&service);
        downsample_and_finalize(&service).await.unwrap();
        assert!(visible_spans(&service.engine) == expected(&[DAY - 1, DAY]), "{point:?}");
        assert_eq!(
            [DAY - 1, DAY].map(|day| stored_variants(&service, day)),
            [(false, true); 2]
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn dropped_names_are_removed_before_the_blocks_that_resume_the_work() {
    async fn lists_dropped_name(engine: &Engine) -> bool {
        let query = CatalogQuery::Operations {
            service: "".into(),
            kind: None,
        };
        let result = collect(
            engine,
            QueryPlan::catalog(TenantId(0), query),
            QueryContext::unlimited(),
        )
        .await;
        let QueryResult::Operations(operations) = result.unwrap() else {
            panic!("no operations")
        };
        assert!(operations.iter().any(|operation| &*operation.name == "step"));
        operations.iter().any(|operation| &*operation.name == "dropped")
    }
    let dir = tempfile::tempdir().unwrap();
    let service = open_with_spans(dir.path()).await;
    run_until_idle(&service).await.unwrap();
    assert!(lists_dropped_name(&service.engine).await);
    service.engine.shutdown().await.unwrap();
    drop(service);

    let service = open(dir.path(), FailpointConfig::failing(Failpoint::VariantBlockDeleted, 1));
    service.submit(DownsamplingRequest::Confirm { day: DAY }).await.unwrap();
    run_until_idle(&service).await.unwrap_err();
    service.engine.shutdown().await.unwrap();
    drop(service);

    assert!(!lists_dropped_name(&open(dir.path(), FailpointConfig::default()).engine).await);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn finalized_partition_survives_metadata_that_has_forgotten_it() {
    let dir = tempfile::tempdir().unwrap();
    let service = open_with_spans(dir.path()).await;
    run_until_idle(&service).await.unwrap();
    service.submit(DownsamplingRequest::Confirm { day: DAY }).await.unwrap();
    run_until_idle(&service).await.unwrap();
    let forget = |state: &mut ClusterState| {
        let records = Arc::make_mut(&mut state.downsampling).days.values_mut();
        records.for_each(|day| day.stage = DownsamplingStage::Again);
    };
    service.engine.edit_standalone_state(forget).await.unwrap();
    let mut failures = 0;
    for _ in 0..3 {
        run_leader_round(&service).await;
        failures += usize::from(service.run_worker_step().await.is_err());
    }
    assert_eq!(failures, 2, "only the first partition can be downsampled again");
    assert!(visible_spans(&service.engine) == expected(&[DAY - 1, DAY]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn repair_fetches_a_span_that_only_one_variant_lacks() {
    let dirs = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let all = Extent::all(16);
    let source = open_with_spans(dirs[0].path()).await;
    run_until_idle(&source).await.unwrap();
    let target = open(dirs[1].path(), FailpointConfig::default());
    target.engine.apply_downsampling_state(1, &source.engine.downsampling());
    let from = Leaf(&source.engine);
    let to = Leaf(&target.engine);
    for includes_downsampled in [false, true] {
        assert_ne!(
            from.digest(all.clone()).await.unwrap(),
            to.digest(all.clone()).await.unwrap()
        );
        for day in (DAY - 1).through(DAY + 2) {
            let known = target.engine.known_spans(all.clone(), day.time_range()).await.unwrap();
            let mut writes = from.export_day(all.clone(), Some(day));
            while let Some(write) = writes.next().await.transpose().unwrap() {
                if includes_downsampled || !write.epoch.is_downsampled() {
                    let item = common_cluster::PullItem::Write(write);
                    target
                        .engine
                        .store_missing(item, all.clone(), day.time_range(), &known)
                        .await
                        .unwrap();
                }
            }
        }
    }
    assert_eq!(from.digest(all.clone()).await.unwrap(), to.digest(all).await.unwrap());
    assert!(visible_spans(&target.engine) == expected(&[DAY - 1, DAY]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn undo_does_not_restore_spans_past_a_tenants_retention() {
    let dir = tempfile::tempdir().unwrap();
    let service = open_with_spans(dir.path()).await;
    run_until_idle(&service).await.unwrap();
    let engine = &service.engine;
    let tenant = OTHER_TENANT;
    let policy = TenantPolicy {
        retention_days: Some(TODAY.days_since(DAY)),
        ..TenantPolicy::default()
    };
    engine
        .change_tenant(TenantChange::Set { tenant, policy })
        .await
        .unwrap();
    engine.empty_trash(DAY).await.unwrap();
    engine.expire().await.unwrap();
    let first = engine.variant_sizes_by_day()[&(DAY - 1)];
    service
        .submit(DownsamplingRequest::Undo { day: DAY - 1 })
        .await
        .unwrap();

    let is_on_first_day = |(_, trace, id, _): &&(TenantId, TraceId, SpanId, u32)| day_of_span(*trace, *id) == DAY - 1;
    let remaining = |downsampled: &[Date]| {
        let mut all = expected(downsampled);
        all.retain(|span| span.0 != OTHER_TENANT || !is_on_first_day(&span));
        all
    };
    assert!(visible_spans(engine) == remaining(&[DAY]));
    let stored =
        [&[][..], &[DAY - 1]].map(|downsampled| remaining(downsampled).iter().filter(is_on_first_day).count() as u64);
    assert_eq!([first.full.spans, first.downsampled.spans], stored);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn replica_keeps_spans_of_a_read_only_partition_until_a_job_reaches_it_and_then_rejects_them() {
    let dir = tempfile::tempdir().unwrap();
    let service = open(dir.path(), FailpointConfig::default());
    let engine = &service.engine;
    let closed = DownsamplingState {
        read_only_boundaries: vec![ReadOnlyBoundary {
            from: Epoch(2),
            before: DAY,
        }],
        ..DownsamplingState::default()
    };
    // The first trace of each write belongs to the read-only partition.
    let write = async |epoch: u32, trace: u64| {
        let otlp = protobuf(&[span(trace, 0), span(trace + 1, 0)]);
        let part = RequestPart {
            id: RequestId(trace.into()),
            slots: SlotSet::all(16),
            bytes: otlp.len() as u32,
        };
        let write = ReplicaWrite {
            tenant: TenantId(0),
            epoch: Epoch(epoch),
            length: part.bytes,
            parts: vec![part],
            payload: otlp.into(),
            compressed: false,
        };
        engine.write_replica(write, 16, &Placement::default()).await
    };
    engine.apply_downsampling_state(1, &closed.clone().into());
    write(2, 0).await.unwrap();

    let jobs: [fn(&mut DownsamplingState); 3] = [
        |state| {
            state.current_attempt = Some(DownsamplingAttempt {
                day: DAY - 1,
                attempt: 1,
                awaited: Default::default(),
                tallies: Default::default(),
                next_day: DAY,
                differs: None,
            })
        },
        |state| state.processed_before = DAY,
        |state| state.tiered_before = DAY,
    ];
    for (version, reach) in (2..).zip(jobs) {
        let mut reached = closed.clone();
        reach(&mut reached);
        engine.apply_downsampling_state(version, &reached.into());
        let rejected = write(2, 3).await;
        assert!(matches!(rejected, Err(WriteError::Overloaded { .. })), "{rejected:?}");
    }
    // A hint of the earlier epoch, in which the partition was writable.
    write(1, 6).await.unwrap();
    let traces: Vec<TraceId> = visible_spans(engine).into_iter().map(|entry| entry.1).collect();
    assert_eq!(traces, [0, 1, 6, 7].map(trace_id));
}
