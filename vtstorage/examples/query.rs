//! Measures query latency in the engine, without a network. Loads a corpus if the data directory has no spans yet, then
//! runs a set of searches, lookups and aggregations repeatedly and prints their median latency.
//!
//! ```text
//! cargo run --release -p vtstorage --example query -- CORPUS [--runs N] [--only NAME] [--storageDataPath DIR ...]
//! ```
//!
//! `vtgen --corpus FILE` writes a corpus.

#![allow(clippy::expect_used, clippy::unwrap_used, clippy::panic)]

use bytes::Bytes;
use clap::Parser;
use common_model::ids::{RequestId, TenantId, TraceId};
use common_model::span::Span;
use common_model::time::{TimeRange, UnixNanos};
use common_model::value::find;
use common_plan::contract::{BatchWrite, QueryContext, SpanSink, collect};
use common_plan::query::graph::ServiceGraphQuery;
use common_plan::query::regexp::FilterRegexp;
use common_plan::query::scalar::{BucketSize, BucketSpec};
use common_plan::query::text_filter::TextFilter;
use common_plan::query::traces::{RelationMode, SpanRelation, SpanSelector, SpanSetStage, SummariesQuery};
use common_plan::query::{
    AggregateFunction, AggregateQuery, CatalogQuery, Column, EventField, FunctionKind, GroupKey, LinkField, Predicate,
    QueryPlan, QueryResult, QueryShape, RowOrder, RowProjection, RowsQuery, SpanField, SpanFilter, TextMatch,
    TraceOrder,
};
use std::io::Read;
use std::path::PathBuf;
use std::time::{Duration, Instant};
use vtstorage_engine::store::{Engine, StorageConfig};

use common_allocator as _;

#[derive(clap::Parser)]
struct QueryBenchArgs {
    corpus: PathBuf,
    #[arg(long, default_value_t = 50)]
    runs: usize,
    /// Runs only queries whose name contains this
    #[arg(long, default_value = "")]
    only: String,
    #[command(flatten)]
    storage: StorageConfig,
}

async fn load(engine: &Engine, corpus: &PathBuf) {
    let mut file = std::io::BufReader::new(std::fs::File::open(corpus).expect("corpus"));
    let mut length = [0; 4];
    while file.read_exact(&mut length).is_ok() {
        let mut otlp = vec![0; u32::from_le_bytes(length) as usize];
        file.read_exact(&mut otlp).expect("message");
        let otlp = Bytes::from(otlp);
        let batch = BatchWrite {
            tenant: TenantId(0),
            request_id: RequestId::from_body(TenantId(0), &otlp),
            otlp,
        };
        while engine.write(batch.clone()).await.is_err() {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }
    engine.force_flush().await.expect("flush");
    while engine.stats().active_merges + engine.stats().pending_merges > 0 {
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

/// Matches an attribute at any level.
fn tag(key: &str, value: &str) -> SpanFilter {
    let columns = [
        Column::span(key),
        Column::scope(key),
        Column::resource(key),
        Column::Event {
            field: EventField::Attr(key.into()),
            index: None,
        },
        Column::Link {
            field: LinkField::Attr(key.into()),
            index: None,
        },
    ];
    let equals = |column| SpanFilter::Test(column, Predicate::Text(TextMatch::Equals(value.into())));
    SpanFilter::any(columns.into_iter().map(equals).collect())
}

fn service(name: &str) -> SpanFilter {
    SpanFilter::text_equals(Column::service(), name)
}

fn number(field: SpanField, min: i128, max: i128) -> SpanFilter {
    SpanFilter::Test(Column::Field(field), Predicate::Int { min, max })
}

fn field(column: Column, text: TextFilter) -> SpanFilter {
    SpanFilter::Test(column, Predicate::Field(text))
}

fn exact(text: &str) -> TextFilter {
    TextFilter::Exact(text.into())
}

fn regexp(text: &str) -> TextFilter {
    TextFilter::Regexp(FilterRegexp::unanchored(text).expect("pattern"))
}

fn function(kind: FunctionKind, columns: Vec<Column>) -> AggregateFunction {
    AggregateFunction {
        kind,
        columns,
        condition: None,
    }
}

fn count() -> AggregateFunction {
    function(FunctionKind::Count, Vec::new())
}

fn p95() -> AggregateFunction {
    function(
        FunctionKind::Quantile { at: vec![0.95] },
        vec![Column::Field(SpanField::Duration)],
    )
}

fn duration_function(kind: FunctionKind) -> AggregateFunction {
    function(kind, vec![Column::Field(SpanField::Duration)])
}

fn distinct_users() -> AggregateFunction {
    function(FunctionKind::CountUniq { limit: 0 }, vec![Column::span("enduser.id")])
}

fn by(column: Column) -> GroupKey {
    GroupKey { column, bucket: None }
}

fn by_minutes(minutes: u32) -> GroupKey {
    let bucket = BucketSpec {
        size: BucketSize::Number(60e9 * f64::from(minutes)),
        offset: 0.0,
    };
    GroupKey {
        column: Column::Field(SpanField::Start),
        bucket: Some(bucket),
    }
}

struct CorpusSample {
    ids: Vec<TraceId>,
    users: Vec<String>,
    range: TimeRange,
}

/// Samples some of the newest traces, and a time range that covers all traces. A corpus spans half an hour.
async fn sample(engine: &Engine) -> CorpusSample {
    let newest = QueryPlan {
        tenant: TenantId(0),
        range: TimeRange::new(UnixNanos(0), UnixNanos(u64::MAX)),
        filter: service("gateway"),
        shape: QueryShape::Search {
            limit: 500,
            order: TraceOrder::Newest,
        },
    };
    let result = collect(engine, newest, QueryContext::unlimited()).await;
    let QueryResult::Traces { found, .. } = result.expect("answer") else {
        panic!("no traces")
    };
    let spans = || found.iter().flat_map(|found| &found.trace.spans);
    let last = spans().map(|span| span.start.0).max().expect("the corpus has spans");
    let user = |span: &Span| Some(find(&span.attributes, "enduser.id")?.as_str()?.to_owned());
    CorpusSample {
        ids: found.iter().map(|found| found.trace.trace_id).collect(),
        users: spans().filter_map(user).collect(),
        range: TimeRange::new(UnixNanos(last - 7_200_000_000_000), UnixNanos(last + 60_000_000_000)),
    }
}

fn plans(run: usize, sample: &CorpusSample) -> Vec<(&'static str, QueryPlan)> {
    let shift = run as u64 * 1_000_000_000;
    let range = TimeRange::new(
        UnixNanos(sample.range.start.0 + shift),
        UnixNanos(sample.range.end.0 + shift),
    );
    let tenant = TenantId(0);
    let search = |limit, order, filter| QueryPlan {
        tenant,
        range,
        filter,
        shape: QueryShape::Search { limit, order },
    };
    let newest = |limit, filter| search(limit, TraceOrder::Newest, filter);
    let aggregate = |filter, by, functions| QueryPlan {
        tenant,
        range,
        filter,
        shape: QueryShape::Aggregate(AggregateQuery { by, functions }),
    };
    let rows = |filter, order, limit| QueryPlan {
        tenant,
        range,
        filter,
        shape: QueryShape::Rows(RowsQuery {
            projection: RowProjection::Spans,
            order,
            limit,
        }),
    };
    let summaries = |filter, stages| QueryPlan {
        tenant,
        range,
        filter,
        shape: QueryShape::Summaries(SummariesQuery {
            stages,
            ..SummariesQuery::new(20, TraceOrder::Newest, 3, vec![Column::service().into()])
        }),
    };
    let below = |above: SpanFilter, below: SpanFilter| {
        vec![SpanSetStage::Select(SpanSelector::Related {
            relation: SpanRelation::Descendant,
            mode: RelationMode::Related,
            sides: Box::new((SpanSelector::Spans(above), SpanSelector::Spans(below))),
        })]
    };
    let cart = || service("cart");
    let id = sample.ids[run * 7 % sample.ids.len()];
    let user = &sample.users[run * 7 % sample.users.len()];
    let absent = TraceId((run as u128 + 1).to_be_bytes());
    let contains = Predicate::Text(TextMatch::Contains("/api/v1/users/4".into()));
    let pattern = Predicate::Text(TextMatch::Regex("users/[0-9]*77[?]".into()));
    let operations = CatalogQuery::Operations {
        service: "cart".into(),
        kind: None,
    };
    vec![
        ("trace_by_id", QueryPlan::traces_by_id(tenant, vec![id])),
        ("trace_by_id absent", QueryPlan::traces_by_id(tenant, vec![absent])),
        ("services", QueryPlan::catalog(tenant, CatalogQuery::Services)),
        ("operations", QueryPlan::catalog(tenant, operations)),
        ("search_service", newest(20, cart())),
        (
            "search_operation",
            newest(
                20,
                cart().and(SpanFilter::text_equals(
                    Column::Field(SpanField::Name),
                    "shop.Cart/AddItem",
                )),
            ),
        ),
        (
            "search_tag_500",
            newest(20, service("catalogue").and(tag("http.response.status_code", "500"))),
        ),
        (
            "search_needle_user",
            newest(20, service("gateway").and(tag("enduser.id", user))),
        ),
        ("search_needle_absent", newest(20, tag("enduser.id", "nobody"))),
        (
            "search_slow",
            newest(
                20,
                cart().and(number(SpanField::Duration, 500_000_000, i128::from(u64::MAX))),
            ),
        ),
        (
            "search_error_all",
            newest(200, service("gateway").and(number(SpanField::StatusCode, 2, 2))),
        ),
        (
            "slowest 20",
            search(
                20,
                TraceOrder::Slowest,
                number(SpanField::Duration, 500_000_000, i128::from(u64::MAX)),
            ),
        ),
        (
            "all spans contain",
            newest(20, SpanFilter::Test(Column::span("url.full"), contains)),
        ),
        (
            "all spans regex",
            newest(20, SpanFilter::Test(Column::span("url.full"), pattern)),
        ),
        ("summaries", summaries(cart(), vec![])),
        (
            "summaries below",
            summaries(SpanFilter::All, below(service("gateway"), cart())),
        ),
        (
            "summaries below none",
            summaries(SpanFilter::All, below(tag("enduser.id", "nobody"), SpanFilter::All)),
        ),
        ("count", aggregate(SpanFilter::All, vec![], vec![count()])),
        (
            "hits per minute",
            aggregate(SpanFilter::All, vec![by_minutes(1)], vec![count()]),
        ),
        (
            "hits per minute where",
            aggregate(
                number(SpanField::Duration, 0, 1 << 60),
                vec![by_minutes(1)],
                vec![count()],
            ),
        ),
        (
            "p95 by service",
            aggregate(SpanFilter::All, vec![by(Column::service())], vec![p95(), count()]),
        ),
        (
            "p95 by route",
            aggregate(
                field(Column::service(), regexp("^(?:c.*)$")).and(!field(Column::span("http.route"), exact(""))),
                vec![
                    by(Column::service()),
                    by(Column::span("http.route")),
                    by(Column::span("http.response.status_code")),
                ],
                vec![p95()],
            ),
        ),
        (
            "count url regex",
            aggregate(
                field(Column::span("url.full"), regexp("users/[0-9]*77[?]")),
                vec![],
                vec![count()],
            ),
        ),
        (
            "distinct users",
            aggregate(SpanFilter::All, vec![], vec![distinct_users()]),
        ),
        (
            "distinct users by service",
            aggregate(SpanFilter::All, vec![by(Column::service())], vec![distinct_users()]),
        ),
        (
            "count by name",
            aggregate(SpanFilter::All, vec![by(Column::Field(SpanField::Name))], vec![count()]),
        ),
        (
            "count by trace",
            aggregate(
                SpanFilter::All,
                vec![by(Column::Field(SpanField::TraceId))],
                vec![count()],
            ),
        ),
        (
            "p95 by five minutes",
            aggregate(SpanFilter::All, vec![by_minutes(5)], vec![p95()]),
        ),
        (
            "sum and max by name",
            aggregate(
                SpanFilter::All,
                vec![by(Column::Field(SpanField::Name))],
                vec![
                    duration_function(FunctionKind::Sum),
                    duration_function(FunctionKind::Max),
                ],
            ),
        ),
        (
            "count by status 500",
            aggregate(
                field(Column::span("http.response.status_code"), exact("500")),
                vec![by(Column::service()), by_minutes(1)],
                vec![count()],
            ),
        ),
        (
            "count within",
            QueryPlan {
                range: TimeRange::new(UnixNanos(sample.range.end.0 - 600_000_000_000 + shift), range.end),
                ..aggregate(SpanFilter::All, vec![by(Column::service())], vec![count()])
            },
        ),
        (
            "slowest rows",
            rows(
                field(
                    Column::Field(SpanField::Duration),
                    TextFilter::Number {
                        min: 500_000_001.0,
                        max: f64::INFINITY,
                    },
                ),
                RowOrder::ByNumber {
                    column: Column::Field(SpanField::Duration),
                    descending: true,
                },
                Some(20),
            ),
        ),
        ("newest rows", rows(SpanFilter::All, RowOrder::Newest, Some(100))),
        (
            "column rows",
            QueryPlan {
                tenant,
                range,
                filter: SpanFilter::All,
                shape: QueryShape::Rows(RowsQuery {
                    projection: RowProjection::Columns(vec![
                        Column::service(),
                        Column::Field(SpanField::Name),
                        Column::Field(SpanField::Duration),
                        Column::span("http.route"),
                    ]),
                    order: RowOrder::Any,
                    limit: None,
                }),
            },
        ),
        (
            "needle rows",
            rows(field(Column::span("enduser.id"), exact(user)), RowOrder::Any, Some(100)),
        ),
        (
            "all rows",
            rows(field(Column::service(), exact("cart")), RowOrder::Any, None),
        ),
        (
            "calls",
            QueryPlan {
                tenant,
                range,
                filter: SpanFilter::All,
                shape: QueryShape::ServiceGraph(ServiceGraphQuery::summary()),
            },
        ),
    ]
}

#[tokio::main]
async fn main() {
    let args = QueryBenchArgs::parse();
    let engine = Engine::open(args.storage).expect("open");
    if engine.view().blocks().next().is_none() {
        load(&engine, &args.corpus).await;
    }
    println!("{:?}", engine.stats());
    let sample = sample(&engine).await;
    for (number, (name, _)) in plans(0, &sample).iter().enumerate() {
        if !name.contains(&args.only) {
            continue;
        }
        let mut times = Vec::new();
        let cpu = cpu_time::ProcessTime::now();
        let mut last = None;
        for run in 0..args.runs {
            let plan = plans(run, &sample).swap_remove(number).1;
            let started = Instant::now();
            let result = collect(&*engine, plan, QueryContext::unlimited())
                .await
                .expect("answer");
            times.push(started.elapsed().as_secs_f64() * 1e3);
            last = Some(result);
        }
        let cpu = cpu.elapsed().as_secs_f64() * 1e3 / args.runs as f64;
        let first = times[0];
        times.sort_by(f64::total_cmp);
        println!(
            "{name:<22} p50 {:>8.3} ms  p90 {:>8.3}  first {first:>8.3}  cpu {cpu:>8.3}  {}",
            times[times.len() / 2],
            times[times.len() * 9 / 10],
            last.map(describe).unwrap_or_default()
        );
    }
}

fn describe(result: QueryResult) -> String {
    match result {
        QueryResult::Traces { found, stats } => {
            format!(
                "{} traces, {} spans, {stats:?}",
                found.len(),
                found.iter().map(|f| f.trace.spans.len()).sum::<usize>()
            )
        }
        QueryResult::Inventory(inventory) => format!("{} days", inventory.days.len()),
        QueryResult::TraceIds(traces) => format!("{} trace ids", traces.len()),
        QueryResult::Services(names) => format!("{} services", names.len()),
        QueryResult::Operations(names) => format!("{} operations", names.len()),
        QueryResult::AttributeNames(names) => format!("{} names", names.len()),
        QueryResult::Columns { spans, stats } => format!("{} columns, {stats:?}", spans.len()),
        QueryResult::Summaries { found, stats } => format!("{} summaries, {stats:?}", found.len()),
        QueryResult::Reserved(reserved) => match reserved {},
        QueryResult::Rows { parts, stats } => {
            format!("{} rows, {stats:?}", parts.iter().map(|part| part.len()).sum::<usize>())
        }
        QueryResult::Groups { groups, stats } => format!("{} groups, {stats:?}", groups.len()),
    }
}
