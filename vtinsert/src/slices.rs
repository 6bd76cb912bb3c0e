//! Stores a large request in slices, one after another, so that only one slice at a time exists in its decoded forms.
//!
//! A failure leaves the earlier slices stored. A retry continues after them, so that a request ends even if it takes
//! longer than its sender waits. On another node, it yields the same slices with the same ids. If that node has the
//! memory to store it whole, storage nodes recognize the repeated spans by their identity.

use common_model::ids::RequestId;
use common_model::otlp::wire::{ProtobufError, ProtobufReader};
use common_model::otlp::write::MessageWriter;
use common_plan::contract::{BatchWrite, SpanSink, WriteError};
use parking_lot::Mutex;
use std::collections::HashMap;
use std::ops::Range;
use std::time::{Duration, Instant};

/// The size of the spans in a slice. It does not depend on the memory budget, because a retry may reach another node.
const SLICE_BYTES: usize = 4 << 20;
/// The numbers of the fields that lead from a request to its spans: `resource_spans`, `scope_spans` and `spans`.
const PATH_TO_SPANS: [u32; 3] = [1, 2, 2];

/// The Collector retries for this long by default.
const PROGRESS_LIFETIME: Duration = Duration::from_secs(300);

pub(crate) struct SliceWriter {
    max_unsliced_bytes: usize,
    /// The next slice of each unfinished request, and when the previous one was stored. Each entry takes a stored slice,
    /// which limits their number.
    progress: Mutex<HashMap<RequestId, (usize, Instant)>>,
}

impl SliceWriter {
    pub(crate) fn new(max_unsliced_bytes: usize) -> Self {
        Self {
            max_unsliced_bytes,
            progress: Mutex::default(),
        }
    }

    /// Returns the number of slices of a request of this size.
    pub(crate) fn slice_count(&self, bytes: usize) -> usize {
        if bytes <= self.max_unsliced_bytes {
            1
        } else {
            bytes.div_ceil(SLICE_BYTES)
        }
    }

    /// Writes a valid request.
    pub(crate) async fn write(&self, sink: &dyn SpanSink, batch: BatchWrite) -> Result<(), WriteError> {
        let count = self.slice_count(batch.otlp.len());
        if count == 1 {
            return sink.write(batch).await;
        }
        for number in self.next_slice(batch.request_id)..count {
            let request = batch.otlp.clone();
            let offsets = number * SLICE_BYTES..(number + 1) * SLICE_BYTES;
            let otlp = tokio::task::spawn_blocking(move || slice(&request, 0, &PATH_TO_SPANS, &offsets))
                .await
                .map_err(|error| WriteError::Unavailable(error.to_string()))?
                .map_err(|error| WriteError::Invalid(error.to_string()))?;
            let Some(otlp) = otlp else { continue };
            // The lower half distinguishes the runs of an import.
            let request_id = RequestId(batch.request_id.0 ^ ((number as u128 + 1) << 64));
            sink.write(BatchWrite {
                tenant: batch.tenant,
                request_id,
                otlp: otlp.into(),
            })
            .await?;
            self.progress
                .lock()
                .insert(batch.request_id, (number + 1, Instant::now()));
        }
        self.progress.lock().remove(&batch.request_id);
        Ok(())
    }

    fn next_slice(&self, request: RequestId) -> usize {
        let mut progress = self.progress.lock();
        progress.retain(|_, (_, stored_at)| stored_at.elapsed() < PROGRESS_LIFETIME);
        progress.get(&request).map_or(0, |(next, _)| *next)
    }
}

/// Copies `message`, which starts at `offset` in the request, with only the spans that start within `offsets`. Returns
/// `None` if it has no such span.
fn slice(
    message: &[u8],
    offset: usize,
    path: &[u32],
    offsets: &Range<usize>,
) -> Result<Option<Vec<u8>>, ProtobufError> {
    let Some((child_number, path)) = path.split_first() else {
        return Ok(offsets.contains(&offset).then(|| message.to_vec()));
    };
    if offset >= offsets.end || offset + message.len() <= offsets.start {
        return Ok(None);
    }
    let mut out = MessageWriter::default();
    let mut has_spans = false;
    let mut reader = ProtobufReader::new(message);
    let mut start = 0;
    while let Some(field) = reader.next_field()? {
        let end = message.len() - reader.remaining().len();
        if field.number != *child_number {
            out.raw(message.get(start..end).unwrap_or_default());
        } else if let Some(child) = slice(field.bytes()?, offset + end - field.bytes()?.len(), path, offsets)? {
            out.bytes(field.number, &child);
            has_spans = true;
        }
        start = end;
    }
    Ok(has_spans.then(|| out.finish()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use common_model::otlp::{decode, json};
    use serde_json::json;

    #[test]
    fn slices_of_any_size_have_each_span_once_with_its_resource_and_scope() {
        let span = |id: u32| json!({"traceId": format!("{id:032x}"), "spanId": format!("{id:016x}"), "name": "x".repeat(id as usize)});
        let scope =
            |id: u32| json!({"scope": {"name": id.to_string()}, "spans": [span(id), span(id + 1)], "schemaUrl": "s"});
        let resource = |id: u32| {
            let attribute = json!({"key": "id", "value": {"intValue": id}});
            json!({"resource": {"attributes": [attribute]}, "scopeSpans": [scope(id), scope(id + 2)], "schemaUrl": "r"})
        };
        let request = json!({"resourceSpans": [resource(1), resource(200)]}).to_string();
        let request = json::to_protobuf_within(request.as_bytes(), |_| true).unwrap().otlp;
        let expected = decode::spans(&request).unwrap();
        assert_eq!(expected.len(), 8);
        for size in 1..=request.len() {
            let starts = (0..request.len()).step_by(size);
            let slices = starts.filter_map(|start| slice(&request, 0, &PATH_TO_SPANS, &(start..start + size)).unwrap());
            let spans: Vec<_> = slices.flat_map(|otlp| decode::spans(&otlp).unwrap()).collect();
            assert_eq!(spans, expected, "{size}");
        }
    }
}
