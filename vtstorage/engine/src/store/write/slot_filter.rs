//! Pure functions that extract the spans of selected slots from an OTLP message.

use crate::store::wal::decompress::MessageDecompressor;
use common_cluster::{ReplicaWrite, RequestPart, Slot, SlotSet};
use common_model::otlp::decode::trace_id;
use common_model::otlp::view::{GroupView, resource_spans};
use common_model::otlp::wire::{ProtobufError, ProtobufReader};
use common_model::otlp::write::MessageWriter;
use vtstorage_disk::error::StorageError;

/// Copies the spans of a `TracesData` message whose slot is in `keep` to `out` unchanged, with their resources and
/// scopes. `slot_count` is the number of slots in the cluster.
pub(crate) fn copy_spans_in_slots(
    otlp: &[u8],
    keep: &SlotSet,
    slot_count: u16,
    out: &mut MessageWriter,
) -> Result<(), StorageError> {
    for message in resource_spans(otlp) {
        let resource = GroupView::read(message?)?;
        let mut open = None;
        for message in &resource.items {
            let scope = GroupView::read(message)?;
            let mut kept = Vec::with_capacity(scope.items.len());
            for span in &scope.items {
                if keep.contains(Slot::for_trace(trace_id(read_trace_id(span)?), slot_count)) {
                    kept.push(*span);
                }
            }
            if kept.is_empty() {
                continue;
            }
            open.get_or_insert_with(|| {
                let open = out.open(1);
                resource.origin.iter().for_each(|origin| out.bytes(1, origin));
                open
            });
            let group = out.open(2);
            scope.origin.iter().for_each(|origin| out.bytes(1, origin));
            kept.iter().for_each(|span| out.bytes(2, span));
            out.bytes(3, scope.schema_url.as_bytes());
            out.close(group);
        }
        if let Some(open) = open {
            out.bytes(3, resource.schema_url.as_bytes());
            out.close(open);
        }
    }
    Ok(())
}

/// Returns the part of a write that belongs to the slots in `keep`, uncompressed. `slot_count` is the number of slots
/// in the cluster.
///
/// # Errors
/// Fails if the payload does not match the write's metadata.
pub fn restrict_to_slots(write: &ReplicaWrite, keep: &SlotSet, slot_count: u16) -> Result<ReplicaWrite, StorageError> {
    let restrict = |otlp: &[u8]| restrict_parts(&write.parts, otlp, keep, slot_count);
    let (parts, otlp) = if write.compressed {
        MessageDecompressor::default().read(&write.payload, write.length as usize, restrict)??
    } else {
        restrict(&write.payload)?
    };
    Ok(ReplicaWrite {
        tenant: write.tenant,
        epoch: write.epoch,
        length: parts.iter().map(|part| part.bytes).sum(),
        parts,
        payload: otlp.into(),
        compressed: false,
    })
}

fn restrict_parts(
    parts: &[RequestPart],
    mut otlp: &[u8],
    keep: &SlotSet,
    slot_count: u16,
) -> Result<(Vec<RequestPart>, Vec<u8>), StorageError> {
    let mut kept = Vec::new();
    let mut payload = Vec::new();
    for part in parts {
        let (part_otlp, rest) = otlp
            .split_at_checked(part.bytes as usize)
            .ok_or_else(|| StorageError::corrupt("message", "shorter than its parts"))?;
        otlp = rest;
        let kept_slots = part.slots.intersection(keep);
        if kept_slots.is_empty() {
            continue;
        }
        let mut out = MessageWriter::default();
        copy_spans_in_slots(part_otlp, &kept_slots, slot_count, &mut out)?;
        let filtered = out.finish();
        kept.push(RequestPart {
            id: part.id,
            slots: kept_slots,
            bytes: u32::try_from(filtered.len()).map_err(|_| StorageError::corrupt("message", "too long"))?,
        });
        payload.extend(filtered);
    }
    Ok((kept, payload))
}

/// Returns the trace id of an encoded span. If the field is repeated, the last one wins, as protobuf specifies.
fn read_trace_id(span: &[u8]) -> Result<&[u8], ProtobufError> {
    let mut fields = ProtobufReader::new(span);
    let mut trace: &[u8] = &[];
    while let Some(field) = fields.next_field()? {
        if field.number == 1 {
            trace = field.bytes()?;
        }
    }
    Ok(trace)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::testing::{message, spans, trace_id};
    use common_model::ids::{Epoch, RequestId, TenantId};
    use vtstorage_format::batch::{DecodeLimits, SpanBatch};

    fn decode(otlp: &[u8]) -> SpanBatch {
        SpanBatch::decode(TenantId(0), Epoch(0), otlp, DecodeLimits::default()).unwrap()
    }

    #[test]
    fn message_is_split_by_slot() {
        let whole = [message("shop", spans(0, 40, 3)), message("cart", spans(40, 20, 3))].concat();
        let mut rows = 0;
        let mut services = std::collections::BTreeSet::new();
        for slot in (0..8).map(Slot) {
            let mut out = MessageWriter::default();
            copy_spans_in_slots(&whole, &[slot].into_iter().collect(), 8, &mut out).unwrap();
            let filtered = decode(&out.finish());
            assert!(filtered.rows.iter().all(|row| Slot::for_trace(row.trace_id, 8) == slot));
            assert!(filtered.resources.len() <= 2 && filtered.rows.is_empty() == filtered.resources.is_empty());
            services.extend(filtered.resources);
            rows += filtered.rows.len();
        }
        assert_eq!(rows, 60);
        assert_eq!(services, decode(&whole).resources.into_iter().collect());
        let mut all = MessageWriter::default();
        copy_spans_in_slots(&whole, &SlotSet::all(8), 8, &mut all).unwrap();
        assert_eq!(decode(&all.finish()).rows.len(), 60);
        assert!(decode(&whole).rows.iter().any(|row| row.trace_id == trace_id(0)));
    }

    #[test]
    fn write_is_split_by_slot_with_its_request_parts() {
        let requests = [spans(0, 40, 3), spans(60, 1, 3), spans(100, 40, 3)].map(|spans| message("shop", spans));
        let part = |(id, otlp): (u128, &bytes::Bytes)| RequestPart {
            id: RequestId(id),
            slots: decode(otlp)
                .rows
                .iter()
                .map(|row| Slot::for_trace(row.trace_id, 8))
                .collect(),
            bytes: otlp.len() as u32,
        };
        let otlp = requests.concat();
        let whole = ReplicaWrite {
            tenant: TenantId(0),
            epoch: Epoch(3),
            parts: (1..).zip(&requests).map(part).collect(),
            length: otlp.len() as u32,
            payload: zstd::bulk::compress(&otlp, -3).unwrap().into(),
            compressed: true,
        };
        let single = whole.parts[1].slots.clone();
        let others = SlotSet::all(8).without(&single);
        let [one, rest] = [&single, &others].map(|keep| restrict_to_slots(&whole, keep, 8).unwrap());
        assert_eq!(rest.parts.len(), 2, "the second request is filtered out entirely");
        let mut rows = 0;
        for (filtered, keep) in [(&one, &single), (&rest, &others)] {
            let mut offset = 0;
            for part in &filtered.parts {
                let decoded = decode(&filtered.payload[offset..offset + part.bytes as usize]);
                let slots: SlotSet = decoded
                    .rows
                    .iter()
                    .map(|row| Slot::for_trace(row.trace_id, 8))
                    .collect();
                assert!(slots == part.slots && slots.without(keep).is_empty());
                (offset, rows) = (offset + part.bytes as usize, rows + decoded.rows.len());
            }
            assert_eq!(
                (offset, filtered.payload.len()),
                (filtered.length as usize, filtered.length as usize)
            );
        }
        assert_eq!(rows, 81);
    }
}
