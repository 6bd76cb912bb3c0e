//! Tests usage on a real store: bytes are attributed correctly, they add up to the disk usage, and usage records agree
//! with the rows.

use crate::store::Engine;
use crate::store::testing::{noon, open};
use common_model::ids::{RequestId, TenantId};
use common_model::time::{TimeRange, UnixNanos};
use common_plan::contract::{BatchWrite, QueryContext, SpanSink as _, collect};
use common_plan::query::usage::{DiskCategory, DiskUsageKey, SpanUsageQuery, UsageQuery, UsageTotals};
use common_plan::query::{AggregateGroups, Column, QueryPlan, QueryResult, QueryShape, ScanStats, SpanFilter};
use opentelemetry_proto::tonic::common::v1::{AnyValue, KeyValue, any_value::Value};
use opentelemetry_proto::tonic::resource::v1::Resource;
use opentelemetry_proto::tonic::trace::v1::{ResourceSpans, ScopeSpans, Span, TracesData, span::Event};
use prost::Message as _;
use std::collections::BTreeMap;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};
use vtstorage_format::block::CachePolicy;
use xxhash_rust::xxh3::xxh3_128;

const HOUR: u64 = 3_600_000_000_000;
const QUERIED_TENANT: TenantId = TenantId(0);
const OTHER_TENANT: TenantId = TenantId(7);

fn string_attribute(key: &str, value: &str) -> KeyValue {
    KeyValue {
        key: key.into(),
        value: Some(AnyValue {
            value: Some(Value::StringValue(value.into())),
        }),
        ..KeyValue::default()
    }
}

/// Returns a random string in which each word takes 16 bytes under any compression.
fn noise(seed: u64, words: u64) -> String {
    let word = |word: u64| format!("{:032x}", xxh3_128(&(seed << 16 | word).to_le_bytes()));
    (0..words).map(word).collect()
}

/// Writes spans with a `query` attribute of `words` words, alternating between the hours before and after noon. Every
/// third span has the customer `big` and an event with two more words.
async fn write(engine: &Engine, tenant: TenantId, service: &str, numbers: Range<u64>, words: u64) {
    let span = |number: u64| {
        let start = noon().0 - HOUR + number % 2 * HOUR + number * 1_000_000;
        let is_big = number.is_multiple_of(3);
        let event = || Event {
            name: "failed".into(),
            attributes: vec![string_attribute(&format!("stack.{service}"), &noise(!number >> 16, 2))],
            ..Event::default()
        };
        Span {
            trace_id: xxh3_128(&(number / 4).to_le_bytes()).to_be_bytes().to_vec(),
            span_id: (number + 1).to_be_bytes().to_vec(),
            start_time_unix_nano: start,
            end_time_unix_nano: start + 1_000,
            attributes: vec![
                string_attribute("query", &noise(number, words)),
                string_attribute("customer", if is_big { "big" } else { "small" }),
            ],
            events: is_big.then(event).into_iter().collect(),
            ..Span::default()
        }
    };
    let resource_spans = vec![ResourceSpans {
        resource: Some(Resource {
            attributes: vec![
                string_attribute("service.name", service),
                string_attribute("team", &format!("of {service}")),
            ],
            ..Resource::default()
        }),
        scope_spans: vec![ScopeSpans {
            spans: numbers.map(span).collect(),
            ..ScopeSpans::default()
        }],
        ..ResourceSpans::default()
    }];
    let otlp: bytes::Bytes = TracesData { resource_spans }.encode_to_vec().into();
    let request_id = RequestId::from_body(tenant, &otlp);
    engine
        .write(BatchWrite {
            tenant,
            request_id,
            otlp,
        })
        .await
        .unwrap();
}

/// Creates a store with one block of two tenants, in which all services share the column `query`.
async fn store(path: &Path) -> Arc<Engine> {
    let engine = open(path, &[]);
    write(&engine, QUERIED_TENANT, "heavy", 0..600, 20).await;
    write(&engine, QUERIED_TENANT, "light", 600..3_000, 1).await;
    write(&engine, OTHER_TENANT, "foreign", 3_000..3_600, 5).await;
    engine.force_flush().await.unwrap();
    engine
}

async fn groups(
    engine: &Engine,
    tenant: TenantId,
    filter: SpanFilter,
    query: UsageQuery,
) -> (AggregateGroups, ScanStats) {
    let range = TimeRange::ALL;
    let shape = QueryShape::Usage(query);
    let plan = QueryPlan {
        tenant,
        range,
        filter,
        shape,
    };
    match collect(engine, plan, QueryContext::unlimited()).await.unwrap() {
        QueryResult::Groups { groups, stats } => (groups, stats),
        other => panic!("{other:?}"),
    }
}

/// Returns the usage by group key, with key values joined by `|`, and the number of blocks read.
async fn usage(engine: &Engine, filter: SpanFilter, query: SpanUsageQuery) -> (BTreeMap<String, UsageTotals>, u64) {
    let (groups, stats) = groups(engine, QUERIED_TENANT, filter, UsageQuery::Spans(query)).await;
    let entry = |group| {
        let values: Vec<String> = groups.key(group).map(|value| value.text().into_owned()).collect();
        (values.join("|"), UsageTotals::from_group(&groups, group))
    };
    ((0..groups.len()).map(entry).collect(), stats.blocks_scanned)
}

fn by(column: Column) -> SpanUsageQuery {
    SpanUsageQuery {
        by: vec![column],
        ..SpanUsageQuery::default()
    }
}

fn by_part() -> SpanUsageQuery {
    SpanUsageQuery {
        by_part: true,
        ..SpanUsageQuery::default()
    }
}

fn bytes(usage: &BTreeMap<String, UsageTotals>) -> u64 {
    usage.values().map(|totals| totals.bytes).sum()
}

#[track_caller]
fn assert_near(found: u64, expected: u64, percent: u64) {
    assert!(
        found.abs_diff(expected) * 100 <= expected * percent,
        "{found} for {expected}"
    );
}

#[tokio::test]
async fn a_shared_column_is_attributed_by_value_size() {
    let dir = tempfile::tempdir().unwrap();
    let engine = store(dir.path()).await;
    let by_service_and_part = SpanUsageQuery {
        by_part: true,
        ..by(Column::service())
    };
    let (parts, read) = usage(&engine, SpanFilter::All, by_service_and_part).await;
    assert_eq!(read, 0);
    assert_near(parts["span|query|heavy|0"].bytes, 600 * 20 * 16, 15);
    assert_near(parts["span|query|light|0"].bytes, 2_400 * 16, 25);
    assert!(parts["event|stack.light|light|0"].bytes > 0);
    assert!(!parts.contains_key("event|stack.light|heavy|0"));
    assert!(parts.keys().all(|key| !key.contains("foreign")), "{parts:?}");
}

#[tokio::test]
async fn pooled_strings_are_attributed_to_the_service_that_added_them() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path(), &[]);
    for (service, numbers, words) in [("huge", 0..40, 400), ("long", 40..140, 50), ("short", 140..1_000, 4)] {
        write(&engine, QUERIED_TENANT, service, numbers, words).await;
    }
    engine.force_flush().await.unwrap();
    assert!(engine.view().blocks().all(|block| block.summary.pooled_bytes > 0));
    let (found, _) = usage(&engine, SpanFilter::All, by(Column::service())).await;
    assert_near(found["huge|0"].bytes, 40 * 400 * 16, 15);
    assert_near(found["long|0"].bytes, 100 * 50 * 16, 15);
    assert!(bytes(&found).abs_diff(engine.stored_bytes().unwrap()[&(QUERIED_TENANT, noon().day())]) <= 20);
}

#[tokio::test]
async fn every_breakdown_of_a_tenant_has_the_same_total() {
    let dir = tempfile::tempdir().unwrap();
    let engine = store(dir.path()).await;
    let stored = engine.stored_bytes().unwrap()[&(QUERIED_TENANT, noon().day())];
    let cut_at = |time| SpanUsageQuery {
        bounds: vec![UnixNanos(time)],
        ..SpanUsageQuery::default()
    };
    let with_customer = || SpanFilter::Test(Column::span("customer"), common_plan::query::Predicate::Exists);
    for (filter, query, spans, blocks_read) in [
        (SpanFilter::All, by(Column::service()), vec![600, 2_400], 0),
        (SpanFilter::All, by(Column::resource("team")), vec![600, 2_400], 0),
        (SpanFilter::All, by(Column::span("absent")), vec![3_000], 0),
        (SpanFilter::All, by(Column::span("customer")), vec![1_000, 2_000], 1),
        (SpanFilter::All, cut_at(noon().0), vec![1_500, 1_500], 0),
        (SpanFilter::All, cut_at(noon().0 + 1_000_000_000), vec![2_000, 1_000], 1),
        (SpanFilter::All, by_part(), vec![], 0),
        (with_customer(), by_part(), vec![], 1),
    ] {
        let (found, read) = usage(&engine, filter, query.clone()).await;
        assert!(bytes(&found).abs_diff(stored) <= 20, "{query:?}: {found:?}");
        let counts: Vec<u64> = found
            .values()
            .map(|totals| totals.spans)
            .filter(|spans| *spans > 0)
            .collect();
        assert_eq!((counts, read), (spans, blocks_read), "{query:?}");
    }
    let (recorded, _) = usage(&engine, SpanFilter::All, by(Column::service())).await;
    let (by_rows, _) = usage(&engine, with_customer(), by(Column::service())).await;
    assert!(recorded["heavy|0"].bytes.abs_diff(by_rows["heavy|0"].bytes) <= 2);
}

#[tokio::test]
async fn disk_usage_categories_add_up_to_the_file_sizes() {
    fn total_file_size(path: &Path) -> u64 {
        match std::fs::read_dir(path) {
            Ok(entries) => entries.map(|entry| total_file_size(&entry.unwrap().path())).sum(),
            Err(_) => std::fs::metadata(path).map_or(0, |file| file.len()),
        }
    }
    let dir = tempfile::tempdir().unwrap();
    let engine = store(dir.path()).await;
    write(&engine, OTHER_TENANT, "foreign", 3_600..3_650, 5).await;
    engine.shutdown().await.unwrap();
    let (groups, _) = groups(&engine, QUERIED_TENANT, SpanFilter::All, UsageQuery::Disk).await;
    let all = || {
        (0..groups.len()).map(|group| {
            (
                DiskUsageKey::from_group(&groups, group),
                UsageTotals::from_group(&groups, group),
            )
        })
    };
    let bytes_in = |part| {
        all()
            .filter(|(key, _)| key.part == part)
            .map(|(_, totals)| totals.bytes)
            .sum::<u64>()
    };
    let total: u64 = all().map(|(_, totals)| totals.bytes).sum();
    assert_near(
        total - bytes_in(DiskCategory::Reserve),
        total_file_size(&dir.path().join("data")),
        2,
    );
    let stats = engine.stats();
    assert_near(
        bytes_in(DiskCategory::Spans) + bytes_in(DiskCategory::Index),
        stats.chunk_bytes + stats.index_bytes,
        2,
    );
    let foreign =
        all().find(|(key, _)| (key.part, key.owner) == (DiskCategory::Spans, Some((OTHER_TENANT, noon().day()))));
    assert_eq!(
        foreign.map(|(_, totals)| (totals.spans, totals.spans_in_wal)),
        Some((650, 50))
    );
}

#[tokio::test]
async fn a_duplicate_span_counts_once_and_keeps_its_bytes() {
    let dir = tempfile::tempdir().unwrap();
    let engine = store(dir.path()).await;
    let (before, _) = usage(&engine, SpanFilter::All, SpanUsageQuery::default()).await;
    write(&engine, QUERIED_TENANT, "light", 600..700, 2).await;
    let (after, _) = usage(&engine, SpanFilter::All, SpanUsageQuery::default()).await;
    assert_eq!(after["0"].spans, 3_000);
    assert_near(bytes(&after), bytes(&before), 5);
}

#[tokio::test]
async fn usage_records_are_persisted_and_contain_no_names() {
    let dir = tempfile::tempdir().unwrap();
    let engine = store(dir.path()).await;
    let block = engine.view().blocks().next().unwrap().open().unwrap();
    let deadline = Instant::now() + Duration::from_secs(60);
    while block.recorded_usage().is_none() {
        assert!(Instant::now() < deadline, "timed out waiting for the usage record");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    let recorded = block.recorded_usage().unwrap();
    let fresh = block.rows(CachePolicy::NoFill).compute_usage().unwrap();
    assert_eq!(recorded.hours.len(), 6);
    assert_eq!(recorded, fresh);
    let record = String::from_utf8_lossy(&recorded.to_bytes().unwrap()).into_owned();
    assert!(["heavy", "query", "big"].iter().all(|name| !record.contains(name)));
}

#[tokio::test]
async fn query_cpu_is_attributed_to_the_filtered_service_and_tenant_totals_survive_a_restart() {
    let dir = tempfile::tempdir().unwrap();
    let engine = store(dir.path()).await;
    for (tenant, service) in [(OTHER_TENANT, "light"), (QUERIED_TENANT, "heavy")] {
        let filter = SpanFilter::text_equals(Column::service(), service);
        groups(&engine, tenant, filter, UsageQuery::Spans(by(Column::span("customer")))).await;
    }
    // CPU time is charged only when the last thread has dropped the query.
    let deadline = Instant::now() + Duration::from_secs(60);
    let found = loop {
        let (found, _) = usage(&engine, SpanFilter::All, by(Column::service())).await;
        if found["heavy|0"].cpu > 0 {
            break found;
        }
        assert!(Instant::now() < deadline, "{found:?}");
    };
    assert_eq!(found["light|0"].cpu, 0);
    let other_tenant_cpu = |engine: &Engine| {
        let accounts = engine.usage_meter().query_cpu(TimeRange::ALL).into_iter();
        accounts
            .filter(|(account, _)| account.tenant == OTHER_TENANT)
            .map(|(_, cpu)| cpu)
            .sum::<u64>()
    };
    let wait = |is_done: &dyn Fn() -> bool| {
        while !is_done() {
            assert!(Instant::now() < deadline);
            std::thread::sleep(Duration::from_millis(5));
        }
    };
    wait(&|| other_tenant_cpu(&engine) > 0);
    let before = other_tenant_cpu(&engine);
    engine.shutdown().await.unwrap();
    drop(engine);
    let engine = open(dir.path(), &[]);
    wait(&|| other_tenant_cpu(&engine) == before);
}
