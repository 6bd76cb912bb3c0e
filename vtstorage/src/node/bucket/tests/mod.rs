//! A store that is alone, with a folder for a bucket. The tests make its rounds themselves, and look at all spans after each.

mod losses;
mod reopening;
mod restores;
mod room;
mod thinning;
mod unreadable;

use super::{Memory, NamedBucket, NodeBucket, OldDaysConfig, Trouble};
use crate::bucket::BucketConfig;
use crate::engine::store::testing::{TODAY, all_spans, environment, open_with, trace_id};
use crate::engine::store::{Engine, Environment, Failpoints};
use crate::node::snapshots::Snapshots;
use crate::node::{NodeEraser, NodeKeeper};
use common::cluster::{
    Eraser as _, ErasureId, ErasureOrder, ErasureStep, KeepOrder, KeepRule, KeepRules, Keeper as _, Predecessor,
    RuleTenants, ThinStage,
};
use common::contract::{BatchWrite, QueryContext, QueryError, SpanSink as _, SpanSource as _};
use common::date::Date;
use common::erasure::{ErasureList, Target, sha256};
use common::ids::{RequestId, SpanId, TenantId, TraceId};
use common::otlp::encode::protobuf;
use common::query::traces::{Aggregate, Scalar, Stage, SummariesQuery};
use common::query::{Answer, Column, Comparison, Filter, Order, Plan, RowPart, Shape, SpanField};
use common::span::Span;
use common::span::weight::is_in_sample;
use common::time::{NANOS_PER_DAY, TimeRange, UnixNanos};
use common::value::AttrValue;
use futures::TryStreamExt as _;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

/// Spans begin on five days from this one on. With `--bucket.after=2d` four of them move, and the last of these stays on the disk, too.
const FIRST: u32 = TODAY - 6;
const NEWEST_MOVED: u32 = TODAY - 3;
/// By `rules(4)`.
const DUE: [u32; 2] = [FIRST, FIRST + 1];
const ONE_IN: u32 = 4;
const TRACES: u64 = 120;
const TENANTS: [TenantId; 2] = [TenantId(0), TenantId(7 << 32)];
const PATIENCE: Duration = Duration::from_secs(120);

/// Tenant, trace, span and weight, in order.
type Seen = Vec<(TenantId, TraceId, SpanId, u32)>;

fn day_of(trace: u64) -> u32 {
    FIRST + (trace % 5) as u32
}

fn has_failed(trace: u64) -> bool {
    trace.is_multiple_of(7)
}

fn is_over_midnight(trace: u64) -> bool {
    trace % 11 == 1
}

/// Traces have three spans. It is the last one that fails, or begins on the next day.
fn span(trace: u64, number: u64) -> Span {
    let day = day_of(trace) + u32::from(number == 2 && is_over_midnight(trace));
    let start = u64::from(day) * NANOS_PER_DAY + trace * 1_000 + number;
    let name = ["step", "failed"][usize::from(number == 2 && has_failed(trace))];
    Span {
        trace_id: trace_id(trace),
        span_id: SpanId((number + 1).to_be_bytes()),
        name: name.into(),
        start: UnixNanos(start),
        end: UnixNanos(start + 5),
        ..Span::default()
    }
}

/// What queries are to see where these days are thinned.
fn expected(thinned: &[u32]) -> Seen {
    let mut all = Seen::new();
    for (tenant, trace) in TENANTS.iter().flat_map(|of| (0..TRACES).map(|trace| (*of, trace))) {
        let is_kept = is_over_midnight(trace) || (has_failed(trace) && tenant == TENANTS[0]);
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

/// What has failed, of the first tenant only; and traces of more than three spans, of which there are none.
fn rules(full_days: u32) -> KeepOrder {
    let (account, project) = (0, None);
    let failed = Filter::text_equals(Column::Field(SpanField::Name), "failed");
    let long = Stage::Where {
        left: Scalar::Aggregate(Aggregate::Count, "count".into()),
        how: Comparison::Greater,
        right: Scalar::Value(AttrValue::Int(3)),
    };
    KeepOrder::SetRules(Some(KeepRules {
        keep: vec![
            rule(vec![RuleTenants { account, project }], failed, Vec::new()),
            rule(Vec::new(), Filter::All, vec![long]),
        ],
        full_days,
        one_in: ONE_IN,
        text: String::new(),
    }))
}

fn flags(root: &Path, local_copy: &str) -> OldDaysConfig {
    OldDaysConfig {
        bucket: BucketConfig {
            bucket_url: Some(format!("file://{}", root.join("bucket").display())),
            ..BucketConfig::default()
        },
        bucket_after: Some("2d".parse().unwrap()),
        bucket_local_copy_period: Some(local_copy.parse().unwrap()),
        bucket_lease_period: Some("1s".parse().unwrap()),
        bucket_adopt: None,
    }
}

/// All files below a folder.
fn files_below(folder: &Path) -> BTreeSet<PathBuf> {
    let entries = std::fs::read_dir(folder).into_iter().flatten();
    let below = |path: PathBuf| {
        if path.is_dir() {
            files_below(&path)
        } else {
            [path].into()
        }
    };
    entries.flat_map(|entry| below(entry.unwrap().path())).collect()
}

struct Store {
    engine: Arc<Engine>,
    keeper: Arc<NodeKeeper>,
    eraser: Arc<NodeEraser>,
    node: Arc<NodeBucket>,
    memory: Memory,
    tasks: JoinSet<()>,
    bucket: PathBuf,
    /// Spans that no query is to see
    gone: Seen,
}

impl Store {
    /// With its data in the folder `name` of `root`, and the bucket beside that.
    async fn open(root: &Path, name: &str, local_copy: &str, failpoints: Failpoints) -> Self {
        Self::open_with_flags(root, name, &flags(root, local_copy), failpoints).await
    }

    async fn open_with_flags(root: &Path, name: &str, flags: &OldDaysConfig, failpoints: Failpoints) -> Self {
        let (path, bucket) = (root.join(name), root.join("bucket"));
        std::fs::create_dir_all(&bucket).unwrap();
        let environment = Environment {
            failpoints,
            ..environment()
        };
        let engine = open_with(&path, &["--retentionPeriod=30d"], environment);
        let keeper = NodeKeeper::alone(engine.clone());
        let snapshots = Arc::new(Snapshots::new(&path, engine.clone(), None));
        let eraser = NodeEraser::alone(engine.clone(), snapshots).await.unwrap();
        let named = NamedBucket::open(flags, &path).unwrap();
        let node = NodeBucket::alone(named, engine.clone(), keeper.clone()).unwrap();
        let mut tasks = JoinSet::new();
        tasks.spawn(keeper.clone().follow());
        tasks.spawn(eraser.clone().follow());
        Self {
            engine,
            keeper,
            eraser,
            node,
            memory: Memory::default(),
            tasks,
            bucket,
            gone: Seen::new(),
        }
    }

    /// With all spans on its disk. Those of a trace lie in several blocks.
    async fn filled(root: &Path, local_copy: &str) -> Self {
        let store = Self::open(root, "store", local_copy, Failpoints::default()).await;
        for numbers in [0..2, 2..3] {
            let spans = (0..TRACES).flat_map(|trace| numbers.clone().map(move |number| span(trace, number)));
            let otlp = protobuf(&spans.collect::<Vec<_>>());
            for tenant in TENANTS {
                store.write(tenant, otlp.clone()).await;
            }
            store.engine.force_flush().await.unwrap();
        }
        store
    }

    async fn write(&self, tenant: TenantId, otlp: Vec<u8>) {
        let (request_id, otlp) = (RequestId::of(tenant, &otlp), otlp.into());
        let batch = BatchWrite {
            tenant,
            request_id,
            otlp,
        };
        self.engine.write(batch).await.unwrap();
    }

    async fn moved(root: &Path) -> Self {
        let mut store = Self::filled(root, "0s").await;
        store.until_moved().await;
        store
    }

    async fn close(mut self) {
        self.tasks.shutdown().await;
        self.engine.shutdown().await.unwrap();
    }

    async fn round(&mut self) -> Result<(), Trouble> {
        self.node.round(&mut self.memory).await
    }

    /// Makes rounds until it holds, none of which fails. Queries see one edition of each day after each.
    async fn until(&mut self, holds: impl AsyncFn(&Self) -> bool) {
        let deadline = Instant::now() + PATIENCE;
        let mut checked = None;
        loop {
            self.round().await.unwrap();
            let now = Some((self.engine.bucket_days(), self.engine.keeping()));
            if std::mem::replace(&mut checked, now) == checked {
                sleep(Duration::from_millis(20)).await;
            } else {
                self.check().await;
            }
            if holds(self).await {
                return;
            }
            assert!(Instant::now() < deadline, "{checked:?}");
        }
    }

    /// Makes rounds until it holds, while queries may fail or lack spans.
    async fn recover_until(&mut self, holds: impl AsyncFn(&Self) -> bool) {
        let deadline = Instant::now() + PATIENCE;
        loop {
            let outcome = self.round().await;
            if outcome.is_ok() && holds(self).await {
                return;
            }
            assert!(
                Instant::now() < deadline,
                "{outcome:?}, {:?}",
                self.engine.bucket_days()
            );
            sleep(Duration::from_millis(20)).await;
        }
    }

    async fn until_adopted(&mut self) {
        let is_adopted = async |store: &Self| {
            let days = store.engine.bucket_days();
            let is_listed = |known: &Predecessor| known.listed.is_some() || known.is_writable();
            !days.predecessors.is_empty()
                && days.predecessors.values().all(is_listed)
                && days.to_adopt(0).next().is_none()
        };
        self.recover_until(is_adopted).await;
    }

    fn folder(&self) -> String {
        self.engine.bucket_days().home.clone().unwrap().folder
    }

    async fn until_moved(&mut self) {
        self.until(async |store| store.engine.bucket_days().on_disks_from == NEWEST_MOVED)
            .await;
    }

    /// Until just these days are thinned, and the bucket has nothing but what is named.
    async fn until_thinned(&mut self, days: &[u32]) {
        self.until(async |store| store.thinned() == days && store.is_swept())
            .await;
    }

    async fn order(&self, order: KeepOrder) {
        self.keeper.order(order).await.unwrap();
    }

    /// Ends the time to undo a day, without a round.
    async fn finish(&self, day: u32) {
        self.order(KeepOrder::Confirm { day }).await;
        let deadline = Instant::now() + PATIENCE;
        while self.engine.keeping().days[&day].stage != ThinStage::Final {
            assert!(Instant::now() < deadline);
            sleep(Duration::from_millis(20)).await;
        }
    }

    fn thinned(&self) -> Vec<u32> {
        let keeping = self.engine.keeping();
        let shown = keeping.days.iter().filter(|(_, of)| of.is_shown());
        shown.map(|(day, _)| *day).collect()
    }

    fn has_both_editions(&self, day: u32) -> bool {
        self.engine.bucket_days().days[&day].thinned.is_some()
    }

    async fn seen_as(&self, context: impl Fn() -> QueryContext) -> Result<Seen, QueryError> {
        let mut all = Seen::new();
        for tenant in TENANTS {
            let mut answers = self.node.query(Plan { tenant, ..all_spans() }, context()).await?;
            while let Some(Answer::Rows { parts, .. }) = answers.try_next().await? {
                for part in parts {
                    let RowPart::Spans(spans) = part else {
                        panic!("{part:?}")
                    };
                    all.extend(spans.iter().map(|of| (tenant, of.trace_id, of.span_id, of.weight())));
                }
            }
        }
        all.sort_unstable();
        Ok(all)
    }

    async fn seen(&self) -> Result<Seen, QueryError> {
        self.seen_as(QueryContext::unlimited).await
    }

    /// Unless the disk has thinned a day meanwhile.
    async fn check(&self) {
        let (thinned, seen) = (self.thinned(), self.seen().await.unwrap());
        let mut expected = expected(&thinned);
        let is_gone = |of: &(_, _, _, _)| {
            self.gone
                .iter()
                .any(|gone| (gone.0, gone.1, gone.2) == (of.0, of.1, of.2))
        };
        expected.retain(|of| !is_gone(of));
        assert!(
            seen == expected || thinned != self.thinned(),
            "with {thinned:?} thinned"
        );
    }

    /// The files of a kind in the folder of a day.
    fn files(&self, day: u32, kind: &str) -> Vec<PathBuf> {
        let entries = std::fs::read_dir(self.bucket.join(self.folder()).join(Date(day).to_string()));
        let paths = entries.into_iter().flatten().map(|entry| entry.unwrap().path());
        paths.filter(|path| path.extension().unwrap() == kind).collect()
    }

    /// The objects of a day's thinned edition, which is the smaller one, and then those of the whole one.
    fn objects(&self, day: u32) -> Vec<PathBuf> {
        let mut objects = self.files(day, "spans");
        objects.sort_by_key(|path| path.metadata().unwrap().len());
        objects
    }

    /// Whether the objects of each day are just as large as its runs.
    fn is_swept(&self) -> bool {
        let days = self.engine.bucket_days();
        days.days.iter().all(|(day, moved)| {
            let sizes = self.objects(*day).into_iter().map(|of| of.metadata().unwrap().len());
            sizes.sum::<u64>() == moved.all_runs().map(|run| run.bytes).sum::<u64>()
        })
    }

    /// Orders that traces of the first tenant are erased.
    async fn erase(&mut self, traces: &[u64]) {
        let (id, tenant) = (ErasureId(1), TENANTS[0]);
        let ids: Vec<TraceId> = traces.iter().map(|trace| trace_id(*trace)).collect();
        let list = ErasureList::of_traces(tenant, ids.clone()).to_text();
        let order = ErasureOrder {
            id,
            tenant,
            target: Target::Traces,
            user: None,
            ordered_at: 0,
            reason: String::new(),
            filter_sha256: String::new(),
            list_sha256: sha256(list.as_bytes()),
            entries: ids.len() as u64,
            traces: ids.len() as u64,
            spans: 3 * ids.len() as u64,
            days: traces.iter().map(|trace| day_of(*trace)).collect::<BTreeSet<_>>(),
        };
        self.eraser.keep_list(id, list.into()).await.unwrap();
        self.eraser.order(order).await.unwrap();
        let all = expected(&[]).into_iter();
        self.gone.extend(all.filter(|of| of.0 == tenant && ids.contains(&of.1)));
    }

    async fn until_erasure_needs_takeover(&mut self) {
        let needs_takeover = async |store: &Self| {
            let report = store.eraser.report().await.unwrap();
            report.progress[&ErasureId(1)].needs_takeover
        };
        self.recover_until(needs_takeover).await;
        assert!(!self.is_erased().await);
        self.check().await;
    }

    async fn is_erased(&self) -> bool {
        let report = self.eraser.report().await.unwrap();
        report.progress[&ErasureId(1)].step == ErasureStep::Clean
    }
}
