//! Usage of a real store: whose bytes are, that they add up to the disk, and that records say the same as rows.

use crate::engine::block::Caching;
use crate::engine::store::Engine;
use crate::engine::store::testing::{noon, open};
use common::contract::{BatchWrite, QueryContext, SpanSink as _, collect};
use common::ids::{RequestId, TenantId};
use common::query::usage::{DiskKey, DiskPart, SpanUsage, UsageQuery, Used};
use common::query::{Answer, Column, Filter, Groups, Plan, ScanStats, Shape};
use common::time::{TimeRange, UnixNanos};
use opentelemetry_proto::tonic::common::v1::{AnyValue, KeyValue, any_value::Value};
use opentelemetry_proto::tonic::resource::v1::Resource;
use opentelemetry_proto::tonic::trace::v1::{ResourceSpans, ScopeSpans, Span, TracesData, span::Event};
use prost::Message as _;
use std::collections::BTreeMap;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};
use xxhash_rust::xxh3::xxh3_128;

const HOUR: u64 = 3_600_000_000_000;
const OWN: TenantId = TenantId(0);
const OTHER: TenantId = TenantId(7);

fn text(key: &str, value: &str) -> KeyValue {
    KeyValue {
        key: key.into(),
        value: Some(AnyValue {
            value: Some(Value::StringValue(value.into())),
        }),
        ..KeyValue::default()
    }
}

/// A text of which each word takes 16 bytes, however it is compressed.
fn noise(seed: u64, words: u64) -> String {
    let word = |word: u64| format!("{:032x}", xxh3_128(&(seed << 16 | word).to_le_bytes()));
    (0..words).map(word).collect()
}

/// Stores spans with a `query` of so many words, in the hour before noon and the one after it by turns. Each third is of the customer
/// `big`, and has an event with two more words.
async fn write(engine: &Engine, tenant: TenantId, service: &str, numbers: Range<u64>, words: u64) {
    let span = |number: u64| {
        let start = noon().0 - HOUR + number % 2 * HOUR + number * 1_000_000;
        let is_big = number.is_multiple_of(3);
        let event = || Event {
            name: "failed".into(),
            attributes: vec![text(&format!("stack.{service}"), &noise(!number >> 16, 2))],
            ..Event::default()
        };
        Span {
            trace_id: xxh3_128(&(number / 4).to_le_bytes()).to_be_bytes().to_vec(),
            span_id: (number + 1).to_be_bytes().to_vec(),
            start_time_unix_nano: start,
            end_time_unix_nano: start + 1_000,
            attributes: vec![
                text("query", &noise(number, words)),
                text("customer", if is_big { "big" } else { "small" }),
            ],
            events: is_big.then(event).into_iter().collect(),
            ..Span::default()
        }
    };
    let resource_spans = vec![ResourceSpans {
        resource: Some(Resource {
            attributes: vec![text("service.name", service), text("team", &format!("of {service}"))],
            ..Resource::default()
        }),
        scope_spans: vec![ScopeSpans {
            spans: numbers.map(span).collect(),
            ..ScopeSpans::default()
        }],
        ..ResourceSpans::default()
    }];
    let otlp: bytes::Bytes = TracesData { resource_spans }.encode_to_vec().into();
    let request_id = RequestId::of(tenant, &otlp);
    engine
        .write(BatchWrite {
            tenant,
            request_id,
            otlp,
        })
        .await
        .unwrap();
}

/// One block of two tenants, in which all services share the column `query`.
async fn store(path: &Path) -> Arc<Engine> {
    let engine = open(path, &[]);
    write(&engine, OWN, "heavy", 0..600, 20).await;
    write(&engine, OWN, "light", 600..3_000, 1).await;
    write(&engine, OTHER, "foreign", 3_000..3_600, 5).await;
    engine.force_flush().await.unwrap();
    engine
}

async fn groups(engine: &Engine, tenant: TenantId, filter: Filter, query: UsageQuery) -> (Groups, ScanStats) {
    let (range, shape) = (TimeRange::ALL, Shape::Usage(query));
    let plan = Plan {
        tenant,
        range,
        filter,
        shape,
    };
    match collect(engine, plan, QueryContext::unlimited()).await.unwrap() {
        Answer::Groups { groups, stats } => (groups, stats),
        other => panic!("{other:?}"),
    }
}

/// By the values of each key, with `|` between them; and how many blocks were read.
async fn usage(engine: &Engine, filter: Filter, query: SpanUsage) -> (BTreeMap<String, Used>, u64) {
    let (groups, stats) = groups(engine, OWN, filter, UsageQuery::Spans(query)).await;
    let named = |group| {
        let values: Vec<String> = groups.key(group).map(|value| value.text().into_owned()).collect();
        (values.join("|"), Used::of(&groups, group))
    };
    ((0..groups.len()).map(named).collect(), stats.blocks_scanned)
}

fn by(column: Column) -> SpanUsage {
    SpanUsage {
        by: vec![column],
        ..SpanUsage::default()
    }
}

fn by_part() -> SpanUsage {
    SpanUsage {
        by_part: true,
        ..SpanUsage::default()
    }
}

fn bytes(usage: &BTreeMap<String, Used>) -> u64 {
    usage.values().map(|used| used.bytes).sum()
}

#[track_caller]
fn assert_near(found: u64, expected: u64, percent: u64) {
    assert!(
        found.abs_diff(expected) * 100 <= expected * percent,
        "{found} for {expected}"
    );
}

#[tokio::test]
async fn a_shared_column_is_paid_by_the_sizes_of_its_values() {
    let dir = tempfile::tempdir().unwrap();
    let engine = store(dir.path()).await;
    let of_services = SpanUsage {
        by_part: true,
        ..by(Column::service())
    };
    let (parts, read) = usage(&engine, Filter::All, of_services).await;
    assert_eq!(read, 0);
    assert_near(parts["span|query|heavy|0"].bytes, 600 * 20 * 16, 15);
    assert_near(parts["span|query|light|0"].bytes, 2_400 * 16, 25);
    assert!(parts["event|stack.light|light|0"].bytes > 0);
    assert!(!parts.contains_key("event|stack.light|heavy|0"));
    assert!(parts.keys().all(|key| !key.contains("foreign")), "{parts:?}");
}

#[tokio::test]
async fn long_texts_are_paid_by_who_has_brought_them_to_the_pool() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path(), &[]);
    for (service, numbers, words) in [("huge", 0..40, 400), ("long", 40..140, 50), ("short", 140..1_000, 4)] {
        write(&engine, OWN, service, numbers, words).await;
    }
    engine.force_flush().await.unwrap();
    assert!(engine.view().blocks().all(|block| block.summary.pooled_bytes > 0));
    let (found, _) = usage(&engine, Filter::All, by(Column::service())).await;
    assert_near(found["huge|0"].bytes, 40 * 400 * 16, 15);
    assert_near(found["long|0"].bytes, 100 * 50 * 16, 15);
    assert!(bytes(&found).abs_diff(engine.stored_bytes().unwrap()[&(OWN, noon().day())]) <= 20);
}

#[tokio::test]
async fn every_way_to_divide_a_tenant_gives_the_same_sum() {
    let dir = tempfile::tempdir().unwrap();
    let engine = store(dir.path()).await;
    let stored = engine.stored_bytes().unwrap()[&(OWN, noon().day())];
    let cut_at = |time| SpanUsage {
        bounds: vec![UnixNanos(time)],
        ..SpanUsage::default()
    };
    let with_customer = || Filter::Test(Column::span("customer"), common::query::Predicate::Exists);
    for (filter, query, spans, blocks_read) in [
        (Filter::All, by(Column::service()), vec![600, 2_400], 0),
        (Filter::All, by(Column::resource("team")), vec![600, 2_400], 0),
        (Filter::All, by(Column::span("absent")), vec![3_000], 0),
        (Filter::All, by(Column::span("customer")), vec![1_000, 2_000], 1),
        (Filter::All, cut_at(noon().0), vec![1_500, 1_500], 0),
        (Filter::All, cut_at(noon().0 + 1_000_000_000), vec![2_000, 1_000], 1),
        (Filter::All, by_part(), vec![], 0),
        (with_customer(), by_part(), vec![], 1),
    ] {
        let (found, read) = usage(&engine, filter, query.clone()).await;
        assert!(bytes(&found).abs_diff(stored) <= 20, "{query:?}: {found:?}");
        let counts: Vec<u64> = found
            .values()
            .map(|used| used.spans)
            .filter(|spans| *spans > 0)
            .collect();
        assert_eq!((counts, read), (spans, blocks_read), "{query:?}");
    }
    let (recorded, _) = usage(&engine, Filter::All, by(Column::service())).await;
    let (by_rows, _) = usage(&engine, with_customer(), by(Column::service())).await;
    assert!(recorded["heavy|0"].bytes.abs_diff(by_rows["heavy|0"].bytes) <= 2);
}

#[tokio::test]
async fn the_parts_of_the_disk_are_its_files() {
    fn length(path: &Path) -> u64 {
        match std::fs::read_dir(path) {
            Ok(entries) => entries.map(|entry| length(&entry.unwrap().path())).sum(),
            Err(_) => std::fs::metadata(path).map_or(0, |file| file.len()),
        }
    }
    let dir = tempfile::tempdir().unwrap();
    let engine = store(dir.path()).await;
    write(&engine, OTHER, "foreign", 3_600..3_650, 5).await;
    engine.shutdown().await.unwrap();
    let (groups, _) = groups(&engine, OWN, Filter::All, UsageQuery::Disk).await;
    let all = || (0..groups.len()).map(|group| (DiskKey::of(&groups, group), Used::of(&groups, group)));
    let of = |part| {
        all()
            .filter(|(key, _)| key.part == part)
            .map(|(_, used)| used.bytes)
            .sum::<u64>()
    };
    let whole: u64 = all().map(|(_, used)| used.bytes).sum();
    assert_near(whole - of(DiskPart::Reserve), length(&dir.path().join("data")), 2);
    let stats = engine.stats();
    assert_near(
        of(DiskPart::Spans) + of(DiskPart::Index),
        stats.chunk_bytes + stats.index_bytes,
        2,
    );
    let foreign = all().find(|(key, _)| (key.part, key.owner) == (DiskPart::Spans, Some((OTHER, noon().day()))));
    assert_eq!(
        foreign.map(|(_, used)| (used.spans, used.spans_in_log)),
        Some((650, 50))
    );
}

#[tokio::test]
async fn a_span_that_came_twice_counts_once_and_its_bytes_stay() {
    let dir = tempfile::tempdir().unwrap();
    let engine = store(dir.path()).await;
    let (before, _) = usage(&engine, Filter::All, SpanUsage::default()).await;
    write(&engine, OWN, "light", 600..700, 2).await;
    let (after, _) = usage(&engine, Filter::All, SpanUsage::default()).await;
    assert_eq!(after["0"].spans, 3_000);
    assert_near(bytes(&after), bytes(&before), 5);
}

#[tokio::test]
async fn weights_are_written_down_and_name_nothing() {
    let dir = tempfile::tempdir().unwrap();
    let engine = store(dir.path()).await;
    let block = engine.view().blocks().next().unwrap().open().unwrap();
    let deadline = Instant::now() + Duration::from_secs(60);
    while block.recorded_weights().is_none() {
        assert!(Instant::now() < deadline, "the block is not weighed");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    let (recorded, fresh) = (
        block.recorded_weights().unwrap(),
        block.rows(Caching::Skip).weights().unwrap(),
    );
    assert_eq!(recorded.hours.len(), 6);
    assert_eq!(recorded, fresh);
    let record = String::from_utf8_lossy(&recorded.to_bytes().unwrap()).into_owned();
    assert!(["heavy", "query", "big"].iter().all(|name| !record.contains(name)));
}

#[tokio::test]
async fn the_time_of_a_query_is_of_the_service_that_it_names_and_outlives_a_restart_as_its_tenants() {
    let dir = tempfile::tempdir().unwrap();
    let engine = store(dir.path()).await;
    for (tenant, service) in [(OTHER, "light"), (OWN, "heavy")] {
        let filter = Filter::text_equals(Column::service(), service);
        groups(&engine, tenant, filter, UsageQuery::Spans(by(Column::span("customer")))).await;
    }
    // It is paid when the last thread has let go of it.
    let deadline = Instant::now() + Duration::from_secs(60);
    let found = loop {
        let (found, _) = usage(&engine, Filter::All, by(Column::service())).await;
        if found["heavy|0"].cpu > 0 {
            break found;
        }
        assert!(Instant::now() < deadline, "{found:?}");
    };
    assert_eq!(found["light|0"].cpu, 0);
    let of_other = |engine: &Engine| {
        let accounts = engine.meter().query_cpu(TimeRange::ALL).into_iter();
        accounts
            .filter(|(of, _)| of.tenant == OTHER)
            .map(|(_, cpu)| cpu)
            .sum::<u64>()
    };
    let wait = |is_over: &dyn Fn() -> bool| {
        while !is_over() {
            assert!(Instant::now() < deadline);
            std::thread::sleep(Duration::from_millis(5));
        }
    };
    wait(&|| of_other(&engine) > 0);
    let before = of_other(&engine);
    engine.shutdown().await.unwrap();
    drop(engine);
    let engine = open(dir.path(), &[]);
    wait(&|| of_other(&engine) == before);
}
