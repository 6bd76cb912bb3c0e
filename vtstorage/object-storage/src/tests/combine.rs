//! Tests adding imported or restored spans to the runs of a cold partition.

use super::clouds::CloudFixture;
use super::runs::upload_test_run;
use super::*;
use crate::write::RunUploader;
use common_cluster::SlotSet;
use common_model::ids::SpanId;
use common_model::otlp::encode::protobuf;
use common_model::span::weight::WEIGHT_KEY;
use common_model::span::{Span, StatusCode};
use common_model::value::{AttrValue, Attribute};
use vtstorage_format::batch::{DecodeLimits, SpanBatch};

/// Returns a record that has an attribute with each of `keys`.
fn record(id: u8, name: &str, seconds: u64, status_code: StatusCode, keys: &[&str]) -> Span {
    let attribute = |key: &&str| Attribute {
        key: (*key).into(),
        value: AttrValue::Int(20),
    };
    Span {
        trace_id: trace_id(0),
        span_id: SpanId([id; 8]),
        name: name.into(),
        start: TODAY.start(),
        end: TODAY.start().saturating_add(std::time::Duration::from_secs(seconds)),
        status_code,
        attributes: keys.iter().map(attribute).collect(),
        ..Span::default()
    }
}

async fn upload(bucket: &BucketStore, tenant: TenantId, records: &[Span], generation: u64) -> RunDescriptor {
    let batch = BatchWrite {
        tenant,
        request_id: RequestId(1),
        otlp: protobuf(records).into(),
    };
    let source = BucketFixture::new();
    source.engine.write(batch).await.unwrap();
    source.write(bucket, TODAY, generation).await
}

/// Returns the id, name, duration, status and attribute keys of each span, in a fixed order.
fn describe<'s>(spans: impl IntoIterator<Item = &'s Span>) -> Vec<String> {
    let mut lines = Vec::new();
    for span in spans {
        let mut keys = Vec::from_iter(span.attributes.iter().map(|attribute| &*attribute.key));
        keys.sort_unstable();
        let fields = (span.span_id, &span.name, span.duration_nanos(), span.status_code, keys);
        lines.push(format!("{fields:?}"));
    }
    lines.sort();
    lines
}

#[tokio::test]
async fn imported_records_are_merged_with_stored_ones_as_on_arrival() {
    let (unset, ok, error) = (StatusCode::UNSET, StatusCode::OK, StatusCode::ERROR);
    let stored = [
        record(1, "fails", 40, ok, &["stored"]),
        record(2, "ends later", 10, unset, &["stored"]),
        record(3, "GET", 0, unset, &["stored"]),
        record(4, "parallel job", 90, unset, &["stored"]),
        record(5, "sampled", 10, ok, &[WEIGHT_KEY]),
        record(6, "only stored", 10, ok, &["stored"]),
    ];
    let imported = [
        record(1, "fails", 40, error, &["imported"]),
        record(2, "ends later", 20, unset, &["imported"]),
        record(3, "GET /cart", 10, ok, &["imported"]),
        record(4, "parallel job", 40, ok, &["imported"]),
        record(5, "sampled", 10, ok, &[]),
        record(7, "only imported", 10, ok, &["imported"]),
    ];
    let expected = [
        record(1, "fails", 40, error, &["imported", "stored"]),
        record(2, "ends later", 20, unset, &["imported", "stored"]),
        record(3, "GET /cart", 10, ok, &["imported", "stored"]),
        record(4, "parallel job", 40, ok, &["imported"]),
        record(4, "parallel job", 90, unset, &["stored"]),
        record(5, "sampled", 10, ok, &[]),
        record(6, "only stored", 10, ok, &["stored"]),
        record(7, "only imported", 10, ok, &["imported"]),
    ];
    // Each id has its own step in the first case, and all share one in the second.
    for (first, second, step_bytes) in [(&stored, &imported, 1), (&imported, &stored, usize::MAX)] {
        let fixture = BucketFixture::new();
        let mut bucket = fixture.open_directory_bucket();
        bucket.sizes.merge_step_bytes = step_bytes;
        let mut existing = Vec::new();
        for half in first.chunks(3) {
            existing.push(upload(&bucket, TenantId(0), half, 1).await);
        }
        let added = upload(&bucket, TenantId(0), second, 2).await;
        let combined = bucket.combine(&existing, &added, &writer(3)).await.unwrap();
        let runs = combined.existing.into_iter().chain(combined.added);
        let runs = Vec::from_iter(runs.filter(|run| run.spans > 0));
        // A lookup would hide duplicates, because it merges them too.
        assert_eq!(runs.iter().map(|run| run.spans).sum::<u64>(), 8);
        let QueryResult::Traces { found, .. } = fixture.query(&bucket, &runs, by_id(0)).await.unwrap() else {
            panic!("no traces")
        };
        let spans = found.iter().flat_map(|found| &found.trace.spans);
        assert_eq!(describe(spans), describe(&expected));
    }
}

#[tokio::test]
async fn neither_a_copy_nor_a_span_of_another_tenant_changes_a_stored_run() {
    let fixture = BucketFixture::new();
    let bucket = fixture.open_directory_bucket();
    let records = [record(1, "job", 40, StatusCode::OK, &["stored"])];
    let existing = [upload(&bucket, TenantId(0), &records, 1).await];
    for (tenant, new_runs) in [(TenantId(0), 0), (TenantId(5), 1)] {
        let added = upload(&bucket, tenant, &records, 2).await;
        let files = fixture.files("bucket");
        let combined = bucket.combine(&existing, &added, &writer(3)).await.unwrap();
        assert_eq!(combined.existing, existing);
        assert_eq!(combined.added, vec![added; new_runs]);
        assert_eq!(fixture.files("bucket"), files, "a restored store may not write yet");
    }
}

#[tokio::test]
async fn lossy_copies_add_nothing_and_are_replaced_by_their_originals() {
    let fixture = BucketFixture::new();
    let bucket = fixture.open_directory_bucket();
    let precise = spans_on(TODAY, 0, 8).map(|span| TestSpan {
        start: UnixNanos(span.start.0 + 789),
        ..span
    });
    fixture.store(TenantId(0), "shop", precise).await;
    let originals = fixture.write(&bucket, TODAY, 1).await;
    let importer = BucketFixture::new();
    importer.store(TenantId(0), "shop", spans_on(TODAY, 0, 11)).await;
    let copies = importer.write(&bucket, TODAY, 2).await;
    for (existing, added, expected) in [(&originals, &copies, [8, 3]), (&copies, &originals, [3, 8])] {
        let existing = std::slice::from_ref(existing);
        let combined = bucket.combine(existing, added, &writer(3)).await.unwrap();
        let runs = combined.existing.iter().chain(&combined.added);
        assert_eq!(Vec::from_iter(runs.map(|run| run.spans)), expected);
    }
}

#[tokio::test]
async fn a_run_has_a_local_span_only_if_the_local_record_adds_nothing() {
    let (unset, ok, error) = (StatusCode::UNSET, StatusCode::OK, StatusCode::ERROR);
    let fixture = BucketFixture::new();
    let bucket = fixture.open_directory_bucket();
    let runs = [upload(&bucket, TenantId(0), &[record(1, "job", 40, ok, &["a", "b"])], 1).await];
    for (local, expected) in [
        (record(1, "job", 40, ok, &["a", "b"]), true),
        (record(1, "job", 0, unset, &["a"]), true),
        (record(1, "job", 40, ok, &["a", "c"]), false),
        (record(1, "job", 40, error, &["a", "b"]), false),
        (record(1, "job", 90, ok, &["a", "b"]), false),
        (record(2, "job", 40, ok, &["a", "b"]), false),
    ] {
        let restored = BucketFixture::new();
        testing::write_spans(&restored.engine, std::slice::from_ref(&local)).await;
        let has_span = bucket.has_local_spans(&restored.engine, TODAY, Extent::all(SLOTS), &runs);
        assert_eq!(has_span.await.unwrap(), expected, "{local:?}");
    }
}

#[tokio::test]
async fn a_copy_of_a_span_with_a_nan_needs_no_write() {
    let spans = [Span {
        attributes: vec![Attribute::new("ratio", f64::NAN)],
        ..record(1, "job", 40, StatusCode::OK, &[])
    }];
    let fixture = BucketFixture::new();
    let bucket = fixture.open_directory_bucket();
    let runs = [upload(&bucket, TenantId(0), &spans, 1).await];
    let copy = upload(&bucket, TenantId(0), &spans, 2).await;
    testing::write_spans(&fixture.engine, &spans).await;

    let read_only = bucket.read_only();
    let has_span = read_only.has_local_spans(&fixture.engine, TODAY, Extent::all(SLOTS), &runs);
    assert!(has_span.await.unwrap());
    let combined = read_only.combine(&runs, &copy, &writer(3)).await.unwrap();
    assert_eq!(combined.existing, runs);
    assert!(combined.added.is_empty());
}

#[tokio::test]
async fn an_import_in_another_order_is_not_read_once_per_step() {
    const BLOCKS: u64 = 64;
    let cloud = CloudFixture::s3().await;
    let mut bucket = cloud.open(&[]);
    bucket.sizes.block_rows = BLOCKS as usize;
    let existing = [upload_test_run(&bucket, 1, BLOCKS, BLOCKS).await];
    // Each added block has one span of each existing block, and a new one.
    let added = bucket.run_job(|worker| {
        let mut upload = RunUploader::new(worker, writer(2), TODAY);
        for block in 0..BLOCKS {
            let rows = (0..=BLOCKS).flat_map(|row| spans(row * BLOCKS + block, 1, 1));
            let batch = SpanBatch::decode(TenantId(0), COLD_EPOCH, message("shop", rows), DecodeLimits::default())?;
            upload.add_rows(batch)?;
        }
        upload.flush_object()?;
        let mut block_bytes = 0;
        worker.read_back(TODAY, &upload.objects[0], |batch| block_bytes = batch.memory_bytes())?;
        Ok((upload.finish(SLOTS, SlotSet::all(SLOTS))?, block_bytes))
    });
    let (added, block_bytes) = added.await.unwrap();
    // This makes about one step per existing block.
    bucket.sizes.merge_step_bytes = 2 * block_bytes;
    let files = cloud.fixture.files("bucket").len();
    cloud.server.lock().requests = 0;

    let combined = bucket.combine(&existing, &added, &writer(3)).await.unwrap();
    assert_eq!(combined.existing, existing);
    assert_eq!(Vec::from_iter(combined.added.iter().map(|run| run.spans)), [BLOCKS]);
    // Reading a block takes at least two requests, so reading all of them in each step would take over 8,000.
    let requests = cloud.server.lock().requests;
    assert!(requests < 6_000, "{requests}");
    let new_files = cloud.fixture.files("bucket").len() - files;
    assert_eq!(new_files, 2, "only the object and the manifest of the new spans remain");
}
