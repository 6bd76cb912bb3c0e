//! Compares attribute names with the reference implementation, and checks how much queries read when there are many
//! keys or values.

use super::*;
use crate::leaf::aggregate::tests::{comparable, groups};
use crate::leaf::testing::{NOON, TENANT, batch, blocks, filter, other_tenant_batch, spans};
use crate::leaf::tests::{SpanLayout, distinct, layouts, plan, query, ranges, run_plan, view};
use crate::store::{HeadBatch, PartitionCatalog, StoreView};
use common_model::ids::{SpanId, TenantId, TraceId};
use common_model::span::{Span, SpanEvent};
use common_model::time::{NANOS_PER_DAY, TimeRange};
use common_model::value::{AttrValue, Attribute};
use common_plan::contract::{PlanHints, QueryContext};
use common_plan::query::{
    AggregateQuery, CatalogQuery, DifferencesQuery, GroupKey, QueryPlan, QueryResult, QueryShape, ScanStats,
};
use proptest::prelude::*;
use std::collections::BTreeSet;
use vtstorage_format::block::header::ColumnField;
use vtstorage_format::block::{Block, BlockHeader};
use vtstorage_format::rows::{DedupRevision, LoadedColumns};

fn span(number: u32, attributes: Vec<Attribute>) -> Span {
    Span {
        trace_id: TraceId((u128::from(number) + 1).to_be_bytes()),
        span_id: SpanId([1; 8]),
        start: UnixNanos(NOON + u64::from(number)),
        attributes,
        ..Span::default()
    }
}

/// Returns an incompressible string.
fn random_string(seed: u32) -> String {
    format!("{:032x}", xxhash_rust::xxh3::xxh3_128(&seed.to_le_bytes()))
}

fn block(spans: &[Span], id: u64) -> Arc<StoredBlock> {
    blocks(&[Arc::new(batch(spans, 1_024))], 1_024, id).0.remove(0)
}

fn view_of_blocks(blocks: &[Arc<StoredBlock>]) -> StoreView {
    StoreView::from_parts(Vec::new(), blocks.to_vec(), PartitionCatalog::new(0).into())
}

fn columns_plan() -> QueryPlan {
    plan(QueryShape::Columns, SpanFilter::All, TimeRange::ALL)
}

fn names_only() -> QueryContext {
    QueryContext::unlimited().with_hints(PlanHints {
        names_only: true,
        ..PlanHints::default()
    })
}

fn columns(result: QueryResult) -> (BTreeMap<Column, u64>, ScanStats) {
    match result {
        QueryResult::Columns { spans, stats } => (spans, stats),
        other => panic!("expected columns, got {other:?}"),
    }
}

/// Returns the attribute columns of a result, and whether any span matched.
fn names(result: QueryResult) -> (BTreeSet<Column>, bool) {
    let (counts, _) = columns(result);
    let mut keys = AttributeKeySet::default();
    counts.keys().for_each(|column| keys.insert_column(column));
    (keys.columns().collect(), !counts.is_empty())
}

fn reference(plan: &QueryPlan, spans: &[Span]) -> QueryResult {
    common_memory_store::evaluate_plan(plan, spans, &QueryContext::unlimited()).unwrap()
}

/// Returns the keys that a catalog query lists, and the number of blocks that it opened.
fn catalog_keys(tenant: TenantId, range: TimeRange, view: &StoreView) -> (Vec<String>, u64) {
    let plan = QueryPlan {
        range,
        ..QueryPlan::catalog(tenant, CatalogQuery::AttributeNames)
    };
    let query = Arc::new(query(&plan, view, QueryContext::unlimited()).unwrap());
    let keys = top_level_keys(&query).unwrap().by_level();
    let keys = keys.into_iter().map(|(_, key)| key.to_string()).collect();
    (keys, query.take_stats().blocks_scanned)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(common_testing::long_run::short_or_long(64, 512)))]

    #[test]
    fn names_and_counts_match_the_reference(
        spans in spans(40).prop_map(common_model::span::dedup::deduplicate),
        filters in proptest::collection::vec((prop_oneof![Just(SpanFilter::All), filter()], ranges()), 1..4),
        layout in layouts(),
        max_columns in prop_oneof![Just(1_024usize), 0..6usize],
    ) {
        let view = view(&spans, SpanLayout { max_columns, ..layout });
        for (filter, range) in filters {
            let plan = plan(QueryShape::Columns, filter, range);
            let expected = reference(&plan, &spans);
            let counted = run_plan(&plan, &view, QueryContext::unlimited()).unwrap();
            prop_assert_eq!(columns(counted).0, columns(expected.clone()).0, "{:?}", plan);
            let listed = run_plan(&plan, &view, names_only()).unwrap();
            prop_assert_eq!(names(listed), names(expected), "{:?}", plan);
        }
    }
}

#[test]
fn listing_names_reads_no_attribute_values() {
    let with_values = |number: u32| {
        let attributes = vec![Attribute::new("user", random_string(number).as_str())];
        Span {
            events: vec![SpanEvent {
                attributes: attributes.clone(),
                ..SpanEvent::default()
            }],
            ..span(number, attributes)
        }
    };
    let spans: Vec<Span> = (0..2_000).map(with_values).collect();
    let view = view_of_blocks(&[block(&spans, 0)]);
    let listed = run_plan(&columns_plan(), &view, names_only()).unwrap();
    assert_eq!(columns(listed.clone()).1.bytes_read, 0);
    assert_eq!(names(listed).0, [Column::span("user"), Column::event("user")].into());
}

#[test]
fn catalog_query_opens_only_new_blocks_in_its_range() {
    let on_day = |day: u64, key: &str, id| {
        let start = UnixNanos(NOON + day * NANOS_PER_DAY);
        let attributes = vec![Attribute::new(key, true)];
        block(
            &[Span {
                start,
                ..span(0, attributes)
            }],
            id,
        )
    };
    let mut stored = vec![on_day(0, "a", 0), on_day(0, "b", 1), on_day(1, "c", 2)];
    let list = |range, stored: &[Arc<StoredBlock>]| catalog_keys(TENANT, range, &view_of_blocks(stored));
    let second_day = TimeRange::new(UnixNanos(NOON + NANOS_PER_DAY), TimeRange::ALL.end);
    assert_eq!(list(second_day, &stored), (vec!["c".to_owned()], 1));
    assert_eq!(list(TimeRange::ALL, &stored).1, 2);
    assert_eq!(list(TimeRange::ALL, &stored).1, 0);

    stored.push(on_day(1, "d", BLOCK_IDS_PER_GROUP));
    let (keys, opened) = list(TimeRange::ALL, &stored);
    assert_eq!(keys, ["a", "b", "c", "d"]);
    assert_eq!(opened, 1);
}

#[test]
fn cached_keys_do_not_outlive_their_spans() {
    let kept = block(&[span(0, vec![Attribute::new("kept", true)])], 0);
    let erased = block(&[span(1, vec![Attribute::new("erased", true)])], 1);
    let hidden = block(&[span(2, vec![Attribute::new("hidden", true)])], 2);
    let check = |stored: &[Arc<StoredBlock>], expected: &[&str]| {
        let view = view_of_blocks(stored);
        assert_eq!(catalog_keys(TENANT, TimeRange::ALL, &view).0, expected);
        let listed = names(run_plan(&columns_plan(), &view, names_only()).unwrap()).0;
        assert_eq!(listed, expected.iter().map(|key| Column::span(*key)).collect());
    };
    check(&[kept.clone(), erased, hidden.clone()], &["erased", "hidden", "kept"]);
    let rest = [kept, hidden.clone()];
    check(&rest, &["hidden", "kept"]);
    hidden.superseded.add(DedupRevision::FIRST, [0]);
    check(&rest, &["kept"]);
}

#[test]
fn tenants_of_one_block_do_not_share_cached_keys() {
    let own = batch(&[span(0, vec![Attribute::new("own", true)])], 1_024);
    let other = other_tenant_batch();
    let other_tenant = other.tenant;
    let batches = [Arc::new(own), Arc::new(other)];
    for max_columns in [0, 1_024] {
        let view = view_of_blocks(&blocks(&batches, max_columns, 0).0);
        let (others, _) = catalog_keys(other_tenant, TimeRange::ALL, &view);
        assert!(others.contains(&"stranger".to_owned()) && !others.contains(&"own".to_owned()));
        assert_eq!(catalog_keys(TENANT, TimeRange::ALL, &view).0, ["own"]);
    }
}

/// Returns spans with 3,000 rare keys, maps, repeated keys, and a frequent key that first appears after the batch has
/// run out of columns.
fn spans_with_many_keys() -> Vec<Span> {
    let with_flags = |number: u32| {
        // Long values make the spill column large enough that reading it counts against the query's memory limit.
        let value = random_string(number).repeat(16);
        let flag = |offset: u32| Attribute::new(format!("app.flag.{}", 2 * number + offset), value.as_str());
        let mut attributes = vec![flag(0), flag(1)];
        if number >= 600 {
            attributes.push(Attribute::new("user", format!("user-{number}").as_str()));
        }
        if number.is_multiple_of(100) {
            attributes.push(Attribute::new("repeated", "first"));
            attributes.push(Attribute::new("repeated", "second"));
        }
        if number == 1_400 {
            let inner = vec![Attribute::new("inner", "x")];
            attributes.push(Attribute::new("map", AttrValue::Map(inner)));
            attributes.push(Attribute::new("nothing", AttrValue::Empty));
        }
        span(number, attributes)
    };
    (0..1_500).map(with_flags).collect()
}

/// Returns the block without its list of spilled keys, as earlier releases write it.
fn without_key_list(stored: &StoredBlock) -> Arc<StoredBlock> {
    let block = stored.open().unwrap();
    let mut header = BlockHeader::clone(&block.header);
    let columns = &mut header.columns.spans.columns;
    let spill = columns.iter_mut().find(|column| column.field == ColumnField::Spill);
    assert!(spill.unwrap().filter.take().is_some());
    let header = Arc::new(header);
    Arc::new(Block { header, ..block }.into())
}

#[test]
fn queries_over_many_keys_are_exact_and_need_little_memory() {
    let spans = distinct(spans_with_many_keys());
    let sent = spans_with_many_keys();
    let head = HeadBatch::new(batch(&sent, 1_024));
    let views = [
        StoreView::from_parts(vec![head], Vec::new(), PartitionCatalog::new(0).into()),
        view_of_blocks(&[block(&sent, 0)]),
        view_of_blocks(&[without_key_list(&block(&sent, 0))]),
    ];
    let limited = || QueryContext::new(std::time::Duration::from_secs(3_600), 32 << 20);
    let selection = SpanFilter::text_equals(Column::span("user"), "user-700");
    let differences = QueryShape::Differences(DifferencesQuery::new(selection));
    let later = TimeRange::new(UnixNanos(NOON + 1_300), TimeRange::ALL.end);
    for range in [TimeRange::ALL, later] {
        let columns_plan = plan(QueryShape::Columns, SpanFilter::All, range);
        let differences_plan = plan(differences.clone(), SpanFilter::All, range);
        let expected_columns = reference(&columns_plan, &spans);
        let expected_groups = comparable(groups(reference(&differences_plan, &spans)));
        for view in &views {
            let counted = run_plan(&columns_plan, view, limited()).unwrap();
            assert!(columns(counted).0 == columns(expected_columns.clone()).0);
            let listed = run_plan(&columns_plan, view, names_only()).unwrap();
            assert!(names(listed) == names(expected_columns.clone()));
            let found = run_plan(&differences_plan, view, limited()).unwrap();
            assert!(comparable(groups(found)) == expected_groups);
        }
    }
}

#[test]
fn frequent_keys_get_the_columns_and_are_searched_without_the_spill_column() {
    let stored = block(&spans_with_many_keys(), 0);
    let block = stored.open().unwrap();
    let fields = block.header.columns.spans.columns.iter();
    let keys = fields.filter_map(|column| match &column.field {
        ColumnField::Attr(key) => Some(key.as_str()),
        _ => None,
    });
    assert_eq!(keys.collect::<BTreeSet<_>>(), ["repeated", "user"].into());

    let mut rows = block.rows(CachePolicy::NoFill);
    assert!(!rows.may_contain(&Column::span("absent"), "x").unwrap());
    assert!(!rows.may_be_within(&Column::span("user"), 0.0, 1.0));
    assert!(
        rows.may_contain(&Column::span("app.flag.7"), &random_string(3).repeat(16))
            .unwrap()
    );
    assert!(rows.may_contain(&Column::span("map.inner"), "x").unwrap());

    let bytes_read = |key: &str| {
        let mut rows = block.rows(CachePolicy::NoFill);
        let all = RowSet::from_range(rows.row_count(), 0..rows.row_count());
        let values = rows.load(&Column::span(key), &all).unwrap();
        (values.map_or(0, |loaded| loaded.values.len()), rows.bytes_read())
    };
    let (absent, list_bytes) = bytes_read("absent");
    let (spilled, spill_bytes) = bytes_read("app.flag.7");
    assert_eq!((absent, spilled, bytes_read("user").0), (0, 1, 900));
    assert!(list_bytes < spill_bytes, "{list_bytes} and {spill_bytes} bytes");
}

#[test]
fn spilled_values_of_single_rows_are_read_from_their_pages() {
    // With more than eight pages, reading a single row does not justify indexing the whole column.
    const SPANS: u32 = 9_000;
    let numbered = |number: u32| {
        let attribute = number
            .is_multiple_of(3)
            .then(|| Attribute::new("number", i64::from(number)));
        span(number, attribute.into_iter().collect())
    };
    let spans: Vec<Span> = (0..SPANS).map(numbered).collect();
    let stored = blocks(&[Arc::new(batch(&spans, 1_024))], 0, 0).0.remove(0);
    let block = stored.open().unwrap();
    let mut rows = block.rows(CachePolicy::Fill);
    for row in (0..SPANS).step_by(500) {
        let selection = RowSet::from_range(SPANS, row..row + 1);
        let columns = [Column::span("number"), Column::Field(SpanField::Start)];
        let loaded = LoadedColumns::load(&mut rows, &columns, &selection).unwrap();
        let [number, start] = columns.each_ref().map(|column| loaded.row(row).first(column));
        let Some(AttrValue::Int(start)) = start else {
            panic!("row {row} starts at {start:?}");
        };
        let sent = &spans[(start.cast_unsigned() - NOON) as usize];
        assert_eq!(number.as_ref(), sent.attributes.first().map(|sent| &sent.value));
    }
}

#[test]
fn an_aggregation_stops_at_the_newest_blocks_when_it_has_enough_groups() {
    const BLOCKS: u32 = 20;
    let with_users = |number: u32| {
        let user = |user: u32| span(user, vec![Attribute::new("user", i64::from(user))]);
        let spans: Vec<Span> = (10 * number..10 * (number + 1)).map(user).collect();
        // The newest spans are in the block with the lowest id.
        block(&spans, u64::from(BLOCKS - number))
    };
    let view = view_of_blocks(&(0..BLOCKS).rev().map(with_users).collect::<Vec<_>>());
    let by_user = AggregateQuery {
        by: vec![GroupKey {
            column: Column::span("user"),
            bucket: None,
        }],
        functions: Vec::new(),
    };
    let plan = plan(QueryShape::Aggregate(by_user), SpanFilter::All, TimeRange::ALL);
    let users = |enough_groups: usize| -> BTreeSet<u32> {
        let context = QueryContext::unlimited().with_hints(PlanHints {
            enough_groups,
            ..PlanHints::default()
        });
        let found = groups(run_plan(&plan, &view, context).unwrap());
        let keys = (0..found.len()).flat_map(|group| found.key(group));
        keys.map(|user| user.text().parse().unwrap()).collect()
    };
    assert_eq!(users(200).len(), 200);
    // Each of the pool's three threads reads at most one block. It may skip its block if another thread has already
    // found enough groups.
    let sample = users(5);
    assert!((10..=30).contains(&sample.len()), "{sample:?}");
    assert!(sample.iter().all(|user| *user >= 140), "{sample:?}");
}
