//! Tests writing, verifying, corrupting and rewriting runs.

use super::*;
use crate::format::{RunManifest, decode_partition_record, encode_partition_record};
use crate::write::RunUploader;
use common_cluster::{ErasureId, NodeResponsePart, Slot, SlotSet};
use common_model::erasure::{AttributeOwner, ErasureList, ErasureTarget, ListedSpan};
use common_plan::query::{AttrLevel, CatalogQuery};
use common_testing::golden;
use std::collections::BTreeMap;
use vtstorage_engine::leaf::Leaf;
use vtstorage_engine::store::testing::flip_bit;
use vtstorage_format::batch::{DecodeLimits, SpanBatch};
use vtstorage_format::block::{BlockOptions, encode};

async fn spans_by_tenant(bucket: &BucketStore, run: &RunDescriptor) -> BTreeMap<TenantId, u64> {
    let tenants = bucket.tenant_usage(run).await.unwrap().into_iter();
    tenants.map(|(tenant, usage)| (tenant, usage.spans)).collect()
}

#[tokio::test]
async fn run_digests_match_the_store_and_queries_read_only_requested_slots() {
    let fixture = BucketFixture::new();
    fixture.store(TenantId(0), "shop", spans_on(TODAY, 0, 300)).await;
    fixture.engine.force_flush().await.unwrap();
    // These are still in a head.
    fixture.store(TenantId(5), "cart", spans_on(TODAY, 0, 100)).await;
    let bucket = fixture.open_directory_bucket();
    let mut runs = Vec::new();
    for half in [0..8, 8..16] {
        let extent = Extent::for_slots(SLOTS, half.map(Slot).collect());
        let local = Leaf(&fixture.engine).digest(extent.clone()).await.unwrap();
        let run = bucket.write(&fixture.engine, TODAY, extent, &writer(1)).await.unwrap();
        assert_eq!(bucket.digest(&run, Arc::default(), |_| true).await.unwrap(), local);
        runs.push(run);
    }
    assert_eq!(runs.iter().map(|run| run.spans).sum::<u64>(), 400);

    let slots: SlotSet = (6..9).map(Slot).collect();
    let is_requested = |trace: &u64| slots.contains(Slot::for_trace(trace_id(*trace), SLOTS));
    let expected = (0..300 / SPANS_PER_TRACE).filter(is_requested).count() * SPANS_PER_TRACE as usize;
    let query = BucketQuery {
        runs,
        first_local_day: TODAY + 1,
        plan: all_spans_query(),
        context: QueryContext::unlimited(),
    };
    let results = bucket.query_within(&fixture.engine, query, Extent::for_slots(SLOTS, slots));
    let mut parts: Vec<NodeResponsePart> = results.unwrap().map(Result::unwrap).collect().await;
    assert_eq!(parts.pop(), Some(NodeResponsePart::End { in_sync: true }));
    let rows = parts.iter().map(|part| match part {
        NodeResponsePart::Part(QueryResult::Rows { parts, .. }) => parts.iter().map(|part| part.len()).sum::<usize>(),
        other => panic!("{other:?}"),
    });
    assert_eq!(rows.sum::<usize>(), expected);
}

#[tokio::test]
async fn flipped_bit_causes_an_error_and_never_a_wrong_result() {
    let fixture = BucketFixture::new();
    fixture.store(TenantId(0), "shop", spans_on(TODAY, 0, 40)).await;
    let bucket = fixture.open_directory_bucket();
    let runs = [fixture.write(&bucket, TODAY, 1).await];
    let found = async || match fixture.query(&bucket, &runs, by_id(3)).await? {
        QueryResult::Traces { found, .. } => Ok::<_, QueryError>(found),
        other => panic!("{other:?}"),
    };
    let expected = found().await.unwrap();
    let mut detected = 0;
    for file in fixture.files("bucket") {
        let length = file.metadata().unwrap().len();
        for offset in (0..length).step_by(length as usize / 40).chain([length - 1]) {
            flip_bit(&file, offset, offset % 8);
            bucket.evict_all_except(&[]).await.unwrap();
            let digest = bucket.digest(&runs[0], Arc::default(), |_| true).await;
            assert!(
                matches!(digest, Err(BucketError::Corrupt { .. })),
                "{file:?} at {offset}"
            );
            match found().await {
                // The query does not need the flipped byte.
                Ok(result) => assert_eq!(result, expected),
                Err(QueryError::Storage(message)) if message.contains("is damaged") => detected += 1,
                Err(other) => panic!("{other}"),
            }
            flip_bit(&file, offset, offset % 8);
        }
    }
    assert!(detected > 70, "{detected}");
    assert_eq!(found().await.unwrap(), expected);
}

#[tokio::test]
async fn corrupt_local_indexes_are_downloaded_again() {
    let fixture = BucketFixture::new();
    fixture.store(TenantId(0), "shop", spans_on(TODAY, 0, 40)).await;
    let runs = [fixture.write(&fixture.open_directory_bucket(), TODAY, 1).await];
    fixture
        .open_directory_bucket()
        .sync_local_indexes(&runs, &runs)
        .await
        .unwrap();
    let read = || -> Vec<Vec<u8>> {
        fixture
            .files("indexes")
            .iter()
            .map(|file| std::fs::read(file).unwrap())
            .collect()
    };
    let intact = read();
    assert_eq!(intact.len(), 2, "a manifest and an index");
    fixture.files("indexes").iter().for_each(|file| flip_bit(file, 20, 1));
    let bucket = fixture.open_directory_bucket();
    assert_eq!(fixture.count(&bucket, &runs, by_id(3)).await.unwrap(), 4);
    bucket.sync_local_indexes(&runs, &runs).await.unwrap();
    assert_eq!(read(), intact);
    bucket.sync_local_indexes(&runs, &[]).await.unwrap();
    assert_eq!(read().len(), 1, "the manifest stays");
}

#[tokio::test]
async fn erased_data_is_removed_from_objects_catalogs_and_local_indexes() {
    let fixture = BucketFixture::new();
    fixture.store(TenantId(0), "shop", spans_on(TODAY, 0, 40)).await;
    fixture.store(TenantId(0), "secret", spans_on(TODAY, 40, 4)).await;
    fixture.store(TenantId(5), "cart", spans_on(TODAY, 40, 8)).await;
    let bucket = fixture.open_directory_bucket();
    let old = [fixture.write(&bucket, TODAY, 1).await];
    bucket.sync_local_indexes(&old, &old).await.unwrap();
    let services = QueryPlan::catalog(TenantId(0), CatalogQuery::Services);
    let service_list = |names: &[&str]| QueryResult::Services(names.iter().map(|name| (*name).into()).collect());
    let before = fixture.query(&bucket, &old, services.clone()).await.unwrap();
    assert_eq!(before, service_list(&["secret", "shop"]));
    let removal_of = |trace| RemovalSpec {
        lists: vec![ErasureList::from_traces(TenantId(0), [trace_id(trace)]).into()],
        ..RemovalSpec::default()
    };
    for absent in [11, 999] {
        assert_eq!(
            bucket.rewrite(&old[0], &removal_of(absent), &writer(2)).await.unwrap(),
            None
        );
    }

    let new = [bucket
        .rewrite(&old[0], &removal_of(10), &writer(2))
        .await
        .unwrap()
        .unwrap()];
    bucket.commit_partition(&writer(2), TODAY, &new, &[]).await.unwrap();
    bucket.evict_all_except(&new).await.unwrap();
    assert!(fixture.files("indexes").is_empty());
    assert_eq!(fixture.count(&bucket, &new, by_id(10)).await.unwrap(), 0);
    assert_eq!(
        fixture.query(&bucket, &new, services.clone()).await.unwrap(),
        service_list(&["shop"])
    );
    let spans = BTreeMap::from([(TenantId(0), 40), (TenantId(5), 8)]);
    assert_eq!(
        spans_by_tenant(&bucket, &new[0]).await,
        spans,
        "the other tenant's trace stays"
    );
    assert!(
        fixture.query(&bucket, &old, services).await.is_err(),
        "the old run must not be cached"
    );

    let without_tenant = RemovalSpec {
        tenants: vec![TenantId(0)],
        ..RemovalSpec::default()
    };
    let rest = bucket
        .rewrite(&new[0], &without_tenant, &writer(3))
        .await
        .unwrap()
        .unwrap();
    assert_eq!(
        spans_by_tenant(&bucket, &rest).await,
        BTreeMap::from([(TenantId(5), 8)])
    );
    let rest_digest = bucket.digest(&rest, Arc::default(), |_| true).await.unwrap();
    let deleted_digest = bucket.digest(&old[0], Arc::default(), |_| true).await;
    assert!(matches!(deleted_digest, Err(BucketError::Missing(_))));
    let kept_digest = bucket.digest(&new[0], Arc::default(), |tenant| tenant == TenantId(5));
    assert_eq!(kept_digest.await.unwrap(), rest_digest);
}

/// Uploads a run with the given number of objects, blocks per object and rows per block. Each trace has one span,
/// numbered from 0.
pub(super) async fn upload_test_run(bucket: &BucketStore, objects: u64, blocks: u64, rows: u64) -> RunDescriptor {
    let run = bucket.run_job(move |worker| {
        let mut upload = RunUploader::new(worker, writer(1), TODAY);
        for object in 0..objects {
            for block in object * blocks..(object + 1) * blocks {
                let otlp = message("shop", spans(block * rows, rows, 1));
                let batch = SpanBatch::decode(TenantId(0), COLD_EPOCH, otlp, DecodeLimits::default())?;
                let mut encoded = encode(&[batch.into()], &BlockOptions::default())?.into_iter();
                encoded.try_for_each(|block| upload.current_object.add(block))?;
            }
            upload.flush_object()?;
        }
        upload.finish(SLOTS, SlotSet::all(SLOTS))
    });
    run.await.unwrap()
}

#[tokio::test]
async fn partition_is_split_into_objects_and_traces_across_them_are_complete() {
    let fixture = BucketFixture::new();
    for first in (0..6).map(|block| block * 30) {
        fixture.store(TenantId(0), "shop", spans_on(TODAY, first, 30)).await;
        fixture.engine.force_flush().await.unwrap();
    }
    let sizes = BucketSizeLimits {
        object_bytes: 4 << 10,
        block_rows: 30,
        ..BucketSizeLimits::default()
    };
    let bucket = BucketStore {
        sizes,
        ..fixture.open_directory_bucket()
    };
    let runs = [fixture.write(&bucket, TODAY, 1).await];
    let objects = bucket.client.get_manifest(&runs[0]).await.unwrap().objects;
    assert!(objects.len() > 1, "{objects:?}");
    let local = Leaf(&fixture.engine).digest(Extent::all(SLOTS)).await.unwrap();
    assert_eq!(bucket.digest(&runs[0], Arc::default(), |_| true).await.unwrap(), local);
    for trace in 0..180 / SPANS_PER_TRACE {
        assert_eq!(fixture.count(&bucket, &runs, by_id(trace)).await.unwrap(), 4, "{trace}");
    }
    assert_eq!(bucket.commit_partition(&writer(1), TODAY, &runs, &[]).await.unwrap(), 0);
    assert_eq!(fixture.count(&bucket, &runs, all_spans_query()).await.unwrap(), 180);
}

#[tokio::test]
async fn only_the_objects_that_an_erasure_touches_are_replaced() {
    let fixture = BucketFixture::new();
    let bucket = fixture.open_directory_bucket();
    let old = upload_test_run(&bucket, 2, 3, 400).await;
    let removal = RemovalSpec {
        lists: vec![ErasureList::from_traces(TenantId(0), [trace_id(2_000)]).into()],
        ..RemovalSpec::default()
    };
    let new = [bucket.rewrite(&old, &removal, &writer(2)).await.unwrap().unwrap()];
    let before = bucket.client.get_manifest(&old).await.unwrap().objects;
    let after = bucket.client.get_manifest(&new[0]).await.unwrap().objects;
    assert_eq!(before[0], after[0]);
    assert_eq!((after[1].blocks.len(), after[1].traces.len()), (3, 2));
    assert_eq!(bucket.commit_partition(&writer(2), TODAY, &new, &[]).await.unwrap(), 2);

    let all = QueryPlan::traces_by_id(TenantId(0), (0..2_400).map(trace_id).collect());
    assert_eq!(fixture.count(&bucket, &new, all).await.unwrap(), 2_399);
    assert_eq!(fixture.count(&bucket, &new, by_id(2_000)).await.unwrap(), 0);
    let digests = bucket.digest(&new[0], Arc::default(), |_| true).await.unwrap();
    assert_eq!(digests.values().map(|digest| digest.spans).sum::<u64>(), 2_399);
}

#[tokio::test]
async fn an_attribute_is_erased_and_its_spans_stay() {
    let fixture = BucketFixture::new();
    fixture.store(TenantId(0), "shop", spans_on(TODAY, 0, 8)).await;
    let bucket = fixture.open_directory_bucket();
    let old = [fixture.write(&bucket, TODAY, 1).await];
    let level = AttributeOwner::Span;
    let key = "noise".to_owned();
    let mut list = ErasureList::new(TenantId(0), ErasureTarget::Attribute { level, key });
    let both = QueryPlan::traces_by_id(TenantId(0), vec![trace_id(0), trace_id(1)]);
    let QueryResult::Traces { found, .. } = fixture.query(&bucket, &old, both).await.unwrap() else {
        panic!("no traces")
    };
    for span in found.iter().flat_map(|found| &found.trace.spans) {
        list.add(span.trace_id, ListedSpan::from_span(span));
    }
    let removal = RemovalSpec {
        lists: vec![list.into()],
        ..RemovalSpec::default()
    };
    let new = [bucket.rewrite(&old[0], &removal, &writer(2)).await.unwrap().unwrap()];
    assert_eq!(fixture.count(&bucket, &new, all_spans_query()).await.unwrap(), 8);
    let keys = QueryPlan::catalog(TenantId(0), CatalogQuery::AttributeNames);
    let remaining = [
        (AttrLevel::Resource, "service.name".into()),
        (AttrLevel::Span, "number".into()),
    ];
    let names = fixture.query(&bucket, &new, keys).await.unwrap();
    assert_eq!(names, QueryResult::AttributeNames(remaining.into()));
    assert_eq!(bucket.rewrite(&new[0], &removal, &writer(3)).await.unwrap(), None);
}

#[tokio::test]
async fn pending_erasures_are_hidden_without_a_rewrite() {
    let fixture = BucketFixture::new();
    fixture.store(TenantId(0), "shop", spans_on(TODAY, 0, 12)).await;
    let bucket = fixture.open_directory_bucket();
    let runs = [fixture.write(&bucket, TODAY, 1).await];
    let read_trace = async |bucket: &BucketStore| {
        let QueryResult::Traces { found, .. } = fixture.query(bucket, &runs, by_id(1)).await.unwrap() else {
            panic!("no traces")
        };
        let spans = found.iter().flat_map(|found| &found.trace.spans);
        spans.cloned().collect::<Vec<_>>()
    };
    let level = AttributeOwner::Span;
    let key = "noise".to_owned();
    let mut attribute = ErasureList::new(TenantId(0), ErasureTarget::Attribute { level, key });
    let original = read_trace(&bucket).await;
    attribute.add(trace_id(1), ListedSpan::from_span(&original[0]));
    let trace = ErasureList::from_traces(TenantId(0), [trace_id(0)]);
    let mut erasures = PendingErasures::from([(ErasureId(1), Arc::new(trace))]);
    assert_eq!(read_trace(&bucket.hiding(erasures.clone())).await, original);
    erasures.insert(ErasureId(2), Arc::new(attribute));

    let hiding = bucket.hiding(erasures);
    assert_eq!(fixture.count(&hiding, &runs, all_spans_query()).await.unwrap(), 8);
    assert_eq!(fixture.count(&hiding, &runs, by_id(0)).await.unwrap(), 0);
    let redacted = read_trace(&hiding).await;
    assert_eq!(redacted.len(), original.len());
    for span in redacted {
        let erased = usize::from(span.span_id == original[0].span_id);
        assert_eq!(span.attributes.len(), original[0].attributes.len() - erased);
    }
    assert_eq!(fixture.count(&bucket, &runs, all_spans_query()).await.unwrap(), 12);
}

#[tokio::test]
async fn format_1_partition_is_readable_and_its_records_encode_identically() {
    let fixture = BucketFixture::new();
    fixture.store(TenantId(0), "shop", spans_on(TODAY, 0, 12)).await;
    fixture.store(TenantId(5), "cart", spans_on(TODAY, 0, 2)).await;
    let bucket = fixture.open_directory_bucket();
    let run = fixture.write(&bucket, TODAY, 7).await;
    bucket.commit_partition(&writer(7), TODAY, &[run], &[]).await.unwrap();
    // Replace each file with the released golden file of its kind.
    for file in fixture.files("bucket") {
        let kind = format!("{} 1", file.extension().unwrap().display());
        let line = golden::load_sample("bucket.txt", &kind, || {
            let bytes = std::fs::read(&file).unwrap().into_iter();
            let digits: String = bytes.map(|byte| format!("{byte:02x}")).collect();
            format!("{} {digits}", file.file_name().unwrap().display())
        });
        let (name, digits) = line.split_once(' ').unwrap();
        let byte = |offset: usize| u8::from_str_radix(&digits[offset..offset + 2], 16).unwrap();
        let bytes: Vec<u8> = (0..digits.len()).step_by(2).map(byte).collect();
        std::fs::remove_file(&file).unwrap();
        std::fs::write(file.with_file_name(name), &bytes).unwrap();
        if kind.starts_with("day") {
            assert_eq!(
                encode_partition_record(&decode_partition_record(name, &bytes).unwrap()).unwrap(),
                bytes
            );
        }
    }
    let runs = bucket.recorded_runs(OWNER, TODAY).await.unwrap().unwrap();
    let stored = std::fs::read(fixture.path("bucket").join(&runs[0].manifest)).unwrap();
    let written = RunManifest::decode(&runs[0], &stored)
        .unwrap()
        .encode(runs[0].manifest.clone());
    assert_eq!(written.unwrap(), (runs[0].clone(), stored));
    let local = Leaf(&fixture.engine).digest(Extent::all(SLOTS)).await.unwrap();
    assert_eq!(bucket.digest(&runs[0], Arc::default(), |_| true).await.unwrap(), local);
    assert_eq!(fixture.count(&bucket, &runs, by_id(2)).await.unwrap(), 4);
    let services = QueryPlan::catalog(TenantId(5), CatalogQuery::Services);
    let services = fixture.query(&bucket, &runs, services).await.unwrap();
    assert_eq!(services, QueryResult::Services(["cart".into()].into()));
}

#[test]
fn newer_format_error_suggests_a_newer_release() {
    let mut bytes = b"vtdy\x02\0\0\0anything".to_vec();
    bytes.extend(xxhash_rust::xxh3::xxh3_64(&bytes).to_le_bytes());
    let error = decode_partition_record("record", &bytes).unwrap_err().to_string();
    assert!(error.contains("format version 2") && error.contains("run a newer release"));
}

#[tokio::test]
async fn salvage_keeps_the_intact_blocks_of_a_corrupt_object() {
    let fixture = BucketFixture::new();
    let bucket = fixture.open_directory_bucket();
    let run = upload_test_run(&bucket, 1, 3, 400).await;
    let object = bucket.client.get_manifest(&run).await.unwrap().objects.remove(0);
    let corrupt_offset = object.blocks[1].chunks.offset;
    flip_bit(&fixture.path("bucket").join(&object.name), corrupt_offset, 1);
    let salvaged = bucket.salvage(&run, &writer(2)).await.unwrap().unwrap();
    assert_eq!(salvaged.spans, run.spans / 3 * 2);
    assert!(bucket.is_intact(&salvaged).await.unwrap());
}

#[tokio::test]
async fn a_search_for_an_absent_value_needs_no_object() {
    use common_plan::query::{Column, SpanFilter};
    let fixture = BucketFixture::new();
    fixture.store(TenantId(0), "shop", spans_on(TODAY, 0, 4_000)).await;
    let bucket = fixture.open_directory_bucket();
    let runs = [fixture.write(&bucket, TODAY, 1).await];
    bucket.sync_local_indexes(&runs, &runs).await.unwrap();
    let search = |text: &str| QueryPlan {
        filter: SpanFilter::text_equals(Column::span("number"), text),
        ..testing::all_spans_query()
    };
    assert_eq!(fixture.count(&bucket, &runs, search("25")).await.unwrap(), 1);

    fixture
        .files("bucket")
        .iter()
        .for_each(|file| std::fs::remove_file(file).unwrap());
    let bucket = fixture.open_directory_bucket();
    assert_eq!(fixture.count(&bucket, &runs, search("25x")).await.unwrap(), 0);
    assert!(fixture.count(&bucket, &runs, search("25")).await.is_err());
}
