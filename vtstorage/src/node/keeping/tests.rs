//! Thinning in a store that is alone, step by step and without timers.

mod faults;

use super::NodeKeeper;
use crate::engine::batch::{SpanBatch, SpanReader};
use crate::engine::rows::RowSet;
use crate::engine::store::testing::{TODAY, assert_sound, environment, open_with, trace_id};
use crate::engine::store::{Engine, Environment, Failpoint, Failpoints, Sight, View};
use crate::leaf::{EditionOrder, Leaf};
use common::cluster::{
    Closing, Extent, KeepOrder, KeepRule, KeepRules, Keeper as _, Keeping, Placement, ReplicaWrite, RequestPart,
    RuleTenants, SlotSet, TenantChange, TenantPolicy, ThinStage,
};
use common::contract::{BatchWrite, SpanSink as _, WriteError};
use common::ids::{Epoch, RequestId, SpanId, TenantId, TraceId};
use common::otlp::encode::protobuf;
use common::query::traces::{Aggregate, Scalar, Stage, SummariesQuery};
use common::query::{Column, Comparison, Filter, Order, Plan, Shape, SpanField};
use common::span::Span;
use common::span::weight::is_in_sample;
use common::time::{NANOS_PER_DAY, TimeRange, UnixNanos};
use common::value::AttrValue;
use futures::StreamExt as _;
use std::path::Path;
use std::sync::Arc;

/// The last day that is due; so is the one before it.
const DAY: u32 = TODAY - 3;
const ONE_IN: u32 = 4;
const TRACES: u64 = 200;
const OTHER: TenantId = TenantId(7 << 32);

/// Tenant, trace, span and weight, in order.
type Seen = Vec<(TenantId, TraceId, SpanId, u32)>;

/// Traces have three spans, and the last one of each tenth has failed.
fn has_failed(trace: u64) -> bool {
    trace.is_multiple_of(10)
}

/// Each 25th goes on into the next day.
fn is_over_midnight(trace: u64) -> bool {
    trace % 25 == 1
}

fn day_of(trace: u64) -> u32 {
    DAY - 1 + (trace % 3) as u32
}

fn span(trace: u64, number: u64) -> Span {
    let day = day_of(trace) + u32::from(number == 2 && is_over_midnight(trace));
    let start = u64::from(day) * NANOS_PER_DAY + trace * 1_000 + number;
    Span {
        trace_id: trace_id(trace),
        span_id: SpanId((number + 1).to_be_bytes()),
        name: if number == 2 && has_failed(trace) {
            "failed"
        } else {
            "step"
        }
        .into(),
        start: UnixNanos(start),
        end: UnixNanos(start + 5),
        ..Span::default()
    }
}

fn day_of_span(trace: TraceId, id: SpanId) -> u32 {
    let (trace, number) = (u128::from_be_bytes(trace.0) as u64, u64::from_be_bytes(id.0));
    span(trace - 1, number - 1).start.day()
}

async fn write(engine: &Engine, tenant: TenantId, spans: &[Span]) -> Result<(), WriteError> {
    let otlp = protobuf(spans).into();
    let request_id = RequestId::of(tenant, &protobuf(spans));
    engine
        .write(BatchWrite {
            tenant,
            request_id,
            otlp,
        })
        .await
}

/// The spans of a trace lie in three blocks, or in two and a head.
async fn fill(engine: &Engine) {
    for number in 0..3 {
        engine.force_flush().await.unwrap();
        let spans: Vec<Span> = (0..TRACES).map(|trace| span(trace, number)).collect();
        for tenant in [TenantId(0), OTHER] {
            write(engine, tenant, &spans).await.unwrap();
        }
    }
}

fn rule(tenants: Vec<RuleTenants>, filter: Filter, stages: Vec<Stage>) -> KeepRule {
    let query = SummariesQuery {
        stages,
        limit: 1,
        order: Order::Newest,
        spans_per_set: 3,
        columns: Vec::new(),
    };
    let plan = Plan {
        tenant: TenantId(0),
        range: TimeRange::ALL,
        filter,
        shape: Shape::Summaries(query),
    };
    KeepRule::new("rule".to_owned(), tenants, &plan).unwrap()
}

/// What has failed, of the first tenant only; and traces of fewer than three spans, as which a part of one over midnight looks.
fn keep_rules() -> KeepRules {
    let (account, project) = (0, None);
    let failed = Filter::text_equals(Column::Field(SpanField::Name), "failed");
    let short = Stage::Where {
        left: Scalar::Aggregate(Aggregate::Count, "count".into()),
        how: Comparison::Less,
        right: Scalar::Value(AttrValue::Int(3)),
    };
    KeepRules {
        keep: vec![
            rule(vec![RuleTenants { account, project }], failed, Vec::new()),
            rule(Vec::new(), Filter::All, vec![short]),
        ],
        full_days: 2,
        one_in: ONE_IN,
        text: String::new(),
    }
}

/// What queries are to see where these days are thinned.
fn expected(thinned: &[u32]) -> Seen {
    let mut all = Seen::new();
    for (tenant, trace) in [TenantId(0), OTHER]
        .into_iter()
        .flat_map(|of| (0..TRACES).map(move |trace| (of, trace)))
    {
        let is_kept = is_over_midnight(trace) || (has_failed(trace) && tenant != OTHER);
        let weight = match thinned.contains(&day_of(trace)) && !is_kept {
            false => 1,
            true if is_in_sample(&trace_id(trace), ONE_IN) => ONE_IN,
            true => continue,
        };
        all.extend((0..3).map(|number| (tenant, trace_id(trace), span(trace, number).span_id, weight)));
    }
    all.sort_unstable();
    all
}

fn seen(engine: &Engine) -> Seen {
    seen_in(&engine.view())
}

fn seen_in(view: &View) -> Seen {
    let mut all = Seen::new();
    let mut add = |batch: &SpanBatch, first: u32, current: Option<&RowSet>| {
        let mut reader = SpanReader::new(batch);
        for row in (0..batch.rows.len()).filter(|row| current.is_none_or(|of| of.contains(first + *row as u32))) {
            let span = reader.span(row).unwrap();
            all.push((batch.tenant, span.trace_id, span.span_id, span.weight()));
        }
    };
    for head in view.batches() {
        add(&head.batch, 0, view.current_rows_of_head(head).as_ref());
    }
    for block in view.blocks() {
        let (open, current) = (block.open().unwrap(), view.current_rows_of_block(block));
        for (batch, tenant) in open.to_batches().unwrap().iter().zip(&open.header.tenants) {
            add(batch, tenant.first_row, current.as_ref());
        }
    }
    all.sort_unstable();
    all
}

fn open(path: &Path, failpoints: Failpoints) -> Arc<NodeKeeper> {
    let environment = Environment {
        failpoints,
        ..environment()
    };
    open_in(path, environment)
}

fn open_in(path: &Path, environment: Environment) -> Arc<NodeKeeper> {
    NodeKeeper::alone(open_with(path, &["--retentionPeriod=30d"], environment))
}

async fn filled(path: &Path) -> Arc<NodeKeeper> {
    let keeper = open(path, Failpoints::default());
    fill(&keeper.engine).await;
    keeper.order(KeepOrder::SetRules(Some(keep_rules()))).await.unwrap();
    keeper
}

/// One round of the leader.
async fn lead(keeper: &NodeKeeper) {
    for change in keeper.steps(&keeper.ledger.agreed().unwrap()).into_iter().flatten() {
        keeper.ledger.change(change).await.unwrap();
    }
    keeper.close_if_due().await.unwrap();
}

/// Does all that there is to do. At no step do queries see anything but one edition of each day.
async fn settle(keeper: &NodeKeeper) -> Result<(), WriteError> {
    for _ in 0..20 {
        let before = keeper.engine.keeping();
        lead(keeper).await;
        keeper.step().await?;
        assert_one_edition(keeper);
        if keeper.engine.keeping() == before && keeper.engine.surplus().is_none() {
            return Ok(());
        }
    }
    panic!("it does not end: {:?}", keeper.engine.keeping());
}

fn assert_one_edition(keeper: &NodeKeeper) {
    let keeping = keeper.engine.keeping();
    let shown = keeping.days.iter().filter(|(_, of)| of.is_shown());
    assert!(seen(&keeper.engine) == expected(&shown.map(|(day, _)| *day).collect::<Vec<_>>()));
}

/// Whether a day has blocks of its whole edition, and of its thinned one.
fn stored(keeper: &NodeKeeper, day: u32) -> (bool, bool) {
    let editions = keeper.engine.editions_by_day()[&day];
    (editions.whole.spans > 0, editions.thinned.spans > 0)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn days_are_thinned_undone_redone_and_deleted() {
    let dir = tempfile::tempdir().unwrap();
    let keeper = filled(dir.path()).await;
    settle(&keeper).await.unwrap();
    assert!(seen(&keeper.engine) == expected(&[DAY - 1, DAY]));
    assert!(expected(&[DAY - 1, DAY]).len() < expected(&[]).len() * 2 / 3);
    assert_eq!(
        [DAY, DAY + 1].map(|day| stored(&keeper, day)),
        [(true, true), (true, false)]
    );
    let (record, editions) = (
        keeper.engine.keeping().days[&DAY],
        keeper.engine.editions_by_day()[&DAY],
    );
    assert_eq!(
        (record.spans_before, record.spans_after),
        (editions.whole.spans, editions.thinned.spans)
    );

    let late = write(&keeper.engine, TenantId(0), &[span(2, 7)]).await.unwrap_err();
    assert!(late.to_string().contains("read-only"), "{late}");

    keeper.order(KeepOrder::Undo { day: DAY }).await.unwrap();
    assert!(seen(&keeper.engine) == expected(&[DAY - 1]));
    settle(&keeper).await.unwrap();
    assert_eq!(stored(&keeper, DAY), (true, false));

    keeper.order(KeepOrder::Redo { day: DAY }).await.unwrap();
    settle(&keeper).await.unwrap();
    keeper.order(KeepOrder::Confirm { day: DAY }).await.unwrap();
    settle(&keeper).await.unwrap();
    assert_eq!(
        [DAY - 1, DAY].map(|day| stored(&keeper, day)),
        [(true, true), (false, true)]
    );
    assert!(keeper.order(KeepOrder::Undo { day: DAY }).await.is_err());
    assert!(seen(&keeper.engine) == expected(&[DAY - 1, DAY]));

    keeper.engine.shutdown().await.unwrap();
    drop(keeper);
    let engine = open(dir.path(), Failpoints::default()).engine.clone();
    engine.force_merge().await.unwrap();
    engine.expire().await.unwrap();
    assert_sound(&engine);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rules_close_no_partition_while_there_is_nothing_to_downsample() {
    let dir = tempfile::tempdir().unwrap();
    let keeper = open(dir.path(), Failpoints::default());
    keeper.order(KeepOrder::SetRules(Some(keep_rules()))).await.unwrap();
    lead(&keeper).await;
    assert_eq!(keeper.engine.keeping().closed_before(), 0);
    fill(&keeper.engine).await;
    assert!(seen(&keeper.engine) == expected(&[]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_day_that_is_judged_in_portions_comes_to_the_same() {
    let dir = tempfile::tempdir().unwrap();
    let (keeper, rules) = (filled(dir.path()).await, keep_rules());
    let mut editions = Vec::new();
    for portion in [u64::MAX, 100, 1] {
        let order = EditionOrder {
            day: DAY,
            rules: &rules,
            extent: Extent::all(16),
            portion,
            is_wanted: &|| true,
        };
        let tallies = Leaf(&keeper.engine).make_edition(&order).await.unwrap();
        let (thinned, _) = keeper.engine.view_for(Sight::Thinned, TimeRange::ALL, None);
        editions.push((tallies, seen_in(&thinned)));
        // No state knows of it.
        assert!(seen(&keeper.engine) == expected(&[]));
    }
    let mut kept = expected(&[DAY]);
    kept.retain(|(_, trace, id, _)| day_of_span(*trace, *id) == DAY);
    assert!(
        editions
            .iter()
            .all(|(tallies, seen)| *tallies == editions[0].0 && *seen == kept)
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_first_downsampled_partition_of_a_store_may_keep_no_span() {
    let dir = tempfile::tempdir().unwrap();
    let keeper = open(dir.path(), Failpoints::default());
    let is_dropped = |trace: &u64| {
        day_of(*trace) == DAY
            && !has_failed(*trace)
            && !is_over_midnight(*trace)
            && !is_in_sample(&trace_id(*trace), ONE_IN)
    };
    let trace = (0..TRACES).find(is_dropped).unwrap();
    let spans: Vec<Span> = (0..3).map(|number| span(trace, number)).collect();
    write(&keeper.engine, TenantId(0), &spans).await.unwrap();
    keeper.engine.force_flush().await.unwrap();
    keeper.order(KeepOrder::SetRules(Some(keep_rules()))).await.unwrap();

    for _ in 0..5 {
        lead(&keeper).await;
        keeper.step().await.unwrap();
    }

    let downsampled = keeper.engine.keeping().days[&DAY];
    assert_eq!((downsampled.spans_before, downsampled.spans_after), (3, 0));
    assert!(seen(&keeper.engine).is_empty());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_span_is_lost_or_doubled_whatever_the_step() {
    async fn thin_for_good(keeper: &NodeKeeper) -> Result<(), WriteError> {
        settle(keeper).await?;
        for day in [DAY - 1, DAY] {
            keeper.order(KeepOrder::Confirm { day }).await?;
        }
        settle(keeper).await
    }
    for point in Failpoint::THINNING {
        let dir = tempfile::tempdir().unwrap();
        filled(dir.path()).await.engine.shutdown().await.unwrap();
        let keeper = open(dir.path(), Failpoints::failing(*point, 2));
        let stopped = thin_for_good(&keeper).await.unwrap_err();
        assert!(stopped.to_string().contains(point.name()), "{stopped}");
        assert_one_edition(&keeper);
        keeper.engine.shutdown().await.unwrap();
        drop(keeper);

        let keeper = open(dir.path(), Failpoints::default());
        assert_one_edition(&keeper);
        thin_for_good(&keeper).await.unwrap();
        assert!(seen(&keeper.engine) == expected(&[DAY - 1, DAY]), "{point:?}");
        assert_eq!([DAY - 1, DAY].map(|day| stored(&keeper, day)), [(false, true); 2]);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_state_that_has_forgotten_a_final_day_neither_hides_nor_deletes_it() {
    let dir = tempfile::tempdir().unwrap();
    let keeper = filled(dir.path()).await;
    settle(&keeper).await.unwrap();
    keeper.order(KeepOrder::Confirm { day: DAY }).await.unwrap();
    settle(&keeper).await.unwrap();
    let forget = |own: &mut Keeping| {
        own.days.values_mut().for_each(|day| day.stage = ThinStage::Again);
        Ok(true)
    };
    keeper.engine.change_own_keeping(forget).await.unwrap().unwrap();
    let mut failures = 0;
    for _ in 0..3 {
        lead(&keeper).await;
        failures += usize::from(keeper.step().await.is_err());
    }
    assert_eq!(failures, 2, "the first day is thinned again, and the second cannot be");
    assert!(seen(&keeper.engine) == expected(&[DAY - 1, DAY]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_repair_fetches_a_span_that_only_one_edition_lacks() {
    let (dirs, all) = ([(); 2].map(|()| tempfile::tempdir().unwrap()), Extent::all(16));
    let source = filled(dirs[0].path()).await;
    settle(&source).await.unwrap();
    let target = open(dirs[1].path(), Failpoints::default());
    target.engine.follow_keeping(1, &source.engine.keeping());
    let (from, to) = (Leaf(&source.engine), Leaf(&target.engine));
    for (repair, is_thinned_wanted) in [(1, false), (2, true)] {
        assert_ne!(
            from.digest(all.clone()).await.unwrap(),
            to.digest(all.clone()).await.unwrap()
        );
        for day in DAY - 1..=DAY + 2 {
            let mut known = to.known(day, all.clone()).await.unwrap();
            let mut writes = from.export_of(all.clone(), Some(day));
            while let Some(write) = writes.next().await.transpose().unwrap() {
                if is_thinned_wanted || !write.epoch.is_thinned() {
                    let nonce = u64::from(day) << 8 | repair;
                    to.refill(write, 16, nonce, &mut known).await.unwrap();
                }
            }
        }
    }
    assert_eq!(from.digest(all.clone()).await.unwrap(), to.digest(all).await.unwrap());
    assert!(seen(&target.engine) == expected(&[DAY - 1, DAY]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_undo_does_not_bring_back_what_a_tenant_no_longer_keeps() {
    let dir = tempfile::tempdir().unwrap();
    let keeper = filled(dir.path()).await;
    settle(&keeper).await.unwrap();
    let (engine, tenant) = (&keeper.engine, OTHER);
    let policy = TenantPolicy {
        retention_days: Some(TODAY - DAY),
        ..TenantPolicy::default()
    };
    engine
        .change_tenant(TenantChange::Set { tenant, policy })
        .await
        .unwrap();
    engine.empty_bin(DAY).await.unwrap();
    engine.expire().await.unwrap();
    let first = engine.editions_by_day()[&(DAY - 1)];
    keeper.order(KeepOrder::Undo { day: DAY - 1 }).await.unwrap();

    let of_first_day = |(_, trace, id, _): &&(TenantId, TraceId, SpanId, u32)| day_of_span(*trace, *id) == DAY - 1;
    let left = |thinned: &[u32]| {
        let mut all = expected(thinned);
        all.retain(|of| of.0 != OTHER || !of_first_day(&of));
        all
    };
    assert!(seen(engine) == left(&[DAY]));
    let stored = [&[][..], &[DAY - 1]].map(|thinned| left(thinned).iter().filter(of_first_day).count() as u64);
    assert_eq!([first.whole.spans, first.thinned.spans], stored);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_epoch_of_a_write_decides_whether_its_day_is_closed() {
    let dir = tempfile::tempdir().unwrap();
    let keeper = open(dir.path(), Failpoints::default());
    let (from, before) = (Epoch(2), DAY);
    let keeping = Keeping {
        closings: vec![Closing { from, before }],
        ..Keeping::default()
    };
    keeper.engine.follow_keeping(1, &keeping.into());
    // The first of each is of a closed day. Hints come in any order.
    for (epoch, traces) in [(2, [0, 4]), (1, [3, 7])] {
        let otlp = protobuf(&traces.map(|trace| span(trace, 0)));
        let part = RequestPart {
            id: RequestId(epoch.into()),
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
        let placement = Placement::default();
        keeper.engine.write_replica(write, 16, &placement).await.unwrap();
    }
    let traces: Vec<TraceId> = seen(&keeper.engine).into_iter().map(|of| of.1).collect();
    assert_eq!(traces, [3, 4, 7].map(trace_id));
}
