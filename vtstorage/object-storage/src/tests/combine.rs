//! Tests adding imported spans to the runs of a cold partition.

use super::*;
use common_model::ids::SpanId;
use common_model::otlp::encode::protobuf;
use common_model::span::weight::WEIGHT_KEY;
use common_model::span::{Span, StatusCode};
use common_model::value::{AttrValue, Attribute};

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
    for (tenant, new_spans) in [(TenantId(0), 0), (TenantId(5), 1)] {
        let added = upload(&bucket, tenant, &records, 2).await;
        let combined = bucket.combine(&existing, &added, &writer(3)).await.unwrap();
        assert_eq!(combined.existing, existing);
        assert_eq!(combined.added.map(|run| run.spans), [new_spans, 0]);
    }
}
