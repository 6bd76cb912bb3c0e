//! The on-disk format of a hint: a write for another node, stored as it was received.

use crate::store::wal::slots::RequestSlots;
use bytes::{Buf as _, Bytes};
use common_cluster::{ReplicaWrite, RequestPart};
use common_model::ids::{Epoch, RequestId, TenantId};
use vtstorage_disk::error::StorageError;

const VERSION: u8 = 1;
/// Size of the record header: version, compression flag, tenant, epoch, length and number of parts.
const HEADER_BYTES: usize = 1 + 1 + 8 + 4 + 4 + 4;
/// Size of a part's fields before its slot set: request id, payload size and length of the slot set.
const PART_HEADER_BYTES: usize = 16 + 4 + 2;
/// Size of an encoded bitmap of the maximum number of slots.
const MAX_SLOT_SET_BYTES: usize = 1 + 4_096;

/// Encodes a write as a hint record.
pub(super) fn to_bytes(write: &ReplicaWrite) -> Result<Vec<u8>, StorageError> {
    let parts = u32::try_from(write.parts.len()).map_err(|_| corrupt("too many parts"))?;
    let mut out = Vec::with_capacity(HEADER_BYTES + write.parts.len() * (PART_HEADER_BYTES + 32) + write.payload.len());
    out.extend([VERSION, u8::from(write.compressed)]);
    out.extend(write.tenant.0.to_be_bytes());
    out.extend(write.epoch.0.to_be_bytes());
    out.extend(write.length.to_be_bytes());
    out.extend(parts.to_be_bytes());
    for part in &write.parts {
        let slots = RequestSlots::Some(part.slots.clone()).to_bytes();
        let length = u16::try_from(slots.len()).map_err(|_| corrupt("too many slots"))?;
        out.extend(part.id.0.to_be_bytes());
        out.extend(part.bytes.to_be_bytes());
        out.extend(length.to_be_bytes());
        out.extend(slots);
    }
    out.extend_from_slice(&write.payload);
    Ok(out)
}

/// Decodes a record written by [`to_bytes`].
pub(super) fn from_bytes(record: &[u8]) -> Result<ReplicaWrite, StorageError> {
    match record.first() {
        Some(found) if *found > VERSION => Err(StorageError::newer_format("a hint", *found, VERSION)),
        Some(&VERSION) => read(record).ok_or_else(|| corrupt("fields")),
        _ => Err(corrupt("version")),
    }
}

fn corrupt(reason: &str) -> StorageError {
    StorageError::corrupt("hint", reason)
}

fn read(mut record: &[u8]) -> Option<ReplicaWrite> {
    let _version = record.try_get_u8().ok()?;
    let compression_flag = record.try_get_u8().ok()?;
    let tenant = TenantId(record.try_get_u64().ok()?);
    let epoch = Epoch(record.try_get_u32().ok()?);
    let length = record.try_get_u32().ok()?;
    let mut parts = Vec::new();
    for _ in 0..record.try_get_u32().ok()? {
        parts.push(read_part(&mut record)?);
    }
    Some(ReplicaWrite {
        tenant,
        epoch,
        parts,
        length,
        payload: Bytes::copy_from_slice(record),
        compressed: match compression_flag {
            0 => false,
            1 => true,
            _ => return None,
        },
    })
}

fn read_part(record: &mut &[u8]) -> Option<RequestPart> {
    let id = RequestId(record.try_get_u128().ok()?);
    let bytes = record.try_get_u32().ok()?;
    let length = usize::from(record.try_get_u16().ok()?);
    let slots = record.split_off(..length.min(MAX_SLOT_SET_BYTES))?;
    let RequestSlots::Some(slots) = RequestSlots::from_bytes(slots)? else {
        return None;
    };
    Some(RequestPart { id, slots, bytes })
}

#[cfg(test)]
mod tests {
    use super::*;
    use common_cluster::{Slot, SlotSet};

    #[test]
    fn hint_records_round_trip() {
        let part = |id, slots: SlotSet| RequestPart {
            id: RequestId(id),
            slots,
            bytes: 7,
        };
        let parts = vec![
            part(1, SlotSet::all(32_768)),
            part(u128::MAX, SlotSet::new()),
            part(3, [Slot(900)].into_iter().collect()),
        ];
        for (compressed, parts) in [(true, parts), (false, Vec::new())] {
            let write = ReplicaWrite {
                tenant: TenantId(5 << 32),
                epoch: Epoch(9),
                parts,
                length: 1_000,
                payload: Bytes::from_static(b"payload"),
                compressed,
            };
            let record = to_bytes(&write).unwrap();
            common_testing::golden::assert_bytes_match(
                "records.txt",
                &format!("hint, compressed: {compressed}"),
                &record,
            );
            assert_eq!(from_bytes(&record).unwrap(), write);
            let fields = record.len() - write.payload.len();
            assert!((0..fields).all(|length| from_bytes(&record[..length]).is_err()));
        }
        assert!(matches!(from_bytes(&[2]), Err(StorageError::NewerFormat { .. })));
        assert!(from_bytes(&[0; 40]).is_err());
    }
}
