//! Pure functions that combine small writes into large messages. Compressed payloads need no recompression, because
//! concatenated zstd frames form a valid stream.

use bytes::{Bytes, BytesMut};
use common_cluster::ReplicaWrite;
use common_model::ids::{Epoch, TenantId};
use std::collections::{BTreeMap, BTreeSet};
use vtstorage_engine::store::Hint;

/// Maximum size of a combined payload, well below the limit for messages between nodes.
const MAX_PAYLOAD_BYTES: usize = 2 << 20;
/// Maximum uncompressed size of a combined payload: the most that a node accepts in one piece.
pub(super) const MAX_UNCOMPRESSED_BYTES: u32 = 8 << 20;
/// Maximum size of the header that lists the requests in a message. It is sent whole, with the first frame of the
/// payload. For small requests, it is larger than the spans.
const MAX_HEADER_BYTES: usize = 1 << 20;
/// Maximum header bytes per request, excluding its slot set.
const HEADER_BYTES_PER_REQUEST: usize = 40;

/// Hints that are sent in one message.
#[derive(Clone, PartialEq, Debug)]
pub(super) struct CombinedHints {
    pub(super) numbers: Vec<u64>,
    pub(super) write: ReplicaWrite,
}

/// A combined message under construction.
struct CombinedHintsBuilder {
    numbers: Vec<u64>,
    write: ReplicaWrite,
    payload: BytesMut,
    /// Size of the header that lists the requests.
    header_bytes: usize,
}

/// Estimates the size of the header that lists the requests of `write`.
fn estimate_header_bytes(write: &ReplicaWrite) -> usize {
    let parts = write.parts.iter();
    parts
        .map(|part| HEADER_BYTES_PER_REQUEST + part.slots.to_bytes().len())
        .sum()
}

impl CombinedHintsBuilder {
    fn new(hint: Hint) -> Self {
        Self {
            numbers: vec![hint.number],
            payload: BytesMut::from(&hint.write.payload[..]),
            header_bytes: estimate_header_bytes(&hint.write),
            write: ReplicaWrite {
                payload: Bytes::new(),
                ..hint.write
            },
        }
    }

    fn fits(&self, write: &ReplicaWrite) -> bool {
        let length = self.write.length.saturating_add(write.length);
        length <= MAX_UNCOMPRESSED_BYTES
            && self.payload.len() + write.payload.len() <= MAX_PAYLOAD_BYTES
            && self.header_bytes + estimate_header_bytes(write) <= MAX_HEADER_BYTES
    }

    fn add(&mut self, hint: Hint) {
        self.numbers.push(hint.number);
        self.header_bytes += estimate_header_bytes(&hint.write);
        self.write.length += hint.write.length;
        self.write.parts.extend(hint.write.parts);
        self.payload.extend_from_slice(&hint.write.payload);
    }

    fn finish(self) -> CombinedHints {
        let payload = self.payload.freeze();
        CombinedHints {
            numbers: self.numbers,
            write: ReplicaWrite { payload, ..self.write },
        }
    }
}

/// Combines hints of the same tenant and epoch. Compressed and uncompressed hints are not mixed. Those listed in
/// `send_separately` each get their own message.
pub(super) fn combine(hints: Vec<Hint>, send_separately: &BTreeSet<u64>) -> Vec<CombinedHints> {
    let mut builders: BTreeMap<(TenantId, Epoch, bool), CombinedHintsBuilder> = BTreeMap::new();
    let mut messages = Vec::new();
    for hint in hints {
        let key = (hint.write.tenant, hint.write.epoch, hint.write.compressed);
        if send_separately.contains(&hint.number) {
            messages.push(CombinedHintsBuilder::new(hint).finish());
            continue;
        }
        match builders.get_mut(&key) {
            Some(builder) if builder.fits(&hint.write) => builder.add(hint),
            _ => {
                let full = builders.insert(key, CombinedHintsBuilder::new(hint));
                messages.extend(full.map(CombinedHintsBuilder::finish));
            }
        }
    }
    messages.extend(builders.into_values().map(CombinedHintsBuilder::finish));
    messages.sort_by_key(|message| message.numbers.first().copied());
    messages
}

#[cfg(test)]
mod tests {
    use super::*;
    use common_cluster::{RequestPart, SlotSet};
    use common_model::ids::RequestId;

    fn hint(number: u64, epoch: u32, length: u32) -> Hint {
        let part = RequestPart {
            id: RequestId(number.into()),
            slots: SlotSet::all(4),
            bytes: length,
        };
        let payload = vec![number as u8; length as usize];
        Hint {
            number,
            write: ReplicaWrite {
                tenant: TenantId(1),
                epoch: Epoch(epoch),
                parts: vec![part],
                length,
                payload: zstd::bulk::compress(&payload, -3).unwrap().into(),
                compressed: true,
            },
        }
    }

    #[test]
    fn writes_of_an_epoch_are_combined_in_order() {
        let mut uncompressed = hint(6, 1, 5);
        uncompressed.write.compressed = false;
        let hints = vec![
            hint(1, 1, 10),
            hint(2, 2, 10),
            hint(3, 1, 20),
            hint(4, 1, 30),
            hint(5, 2, 1),
            uncompressed,
        ];
        let combined = combine(hints, &[3].into());
        let numbers: Vec<_> = combined.iter().map(|message| message.numbers.clone()).collect();
        assert_eq!(numbers, [vec![1, 4], vec![2, 5], vec![3], vec![6]]);
        let first = &combined[0].write;
        assert_eq!((first.length, first.parts.len()), (40, 2));
        let payload = zstd::bulk::decompress(&first.payload, 100).unwrap();
        assert_eq!(payload, [vec![1; 10], vec![4; 30]].concat());
    }

    #[test]
    fn uncompressed_writes_are_combined() {
        let hints = [1, 2].map(|number| {
            let mut hint = hint(number, 1, 2);
            hint.write.payload = vec![number as u8; 2].into();
            hint.write.compressed = false;
            hint
        });
        let combined = combine(hints.into(), &BTreeSet::new());
        assert_eq!(combined.len(), 1);
        assert_eq!(combined[0].write.payload, vec![1u8, 1, 2, 2]);
    }

    #[test]
    fn message_size_is_limited() {
        let hints = (0..5)
            .map(|number| hint(number, 1, MAX_UNCOMPRESSED_BYTES / 2))
            .collect();
        let numbers: Vec<_> = combine(hints, &BTreeSet::new())
            .into_iter()
            .map(|message| message.numbers)
            .collect();
        assert_eq!(numbers, [vec![0, 1], vec![2, 3], vec![4]]);
        let large = vec![hint(0, 1, 3 * MAX_UNCOMPRESSED_BYTES), hint(1, 1, 5)];
        assert_eq!(combine(large, &BTreeSet::new()).len(), 2);
    }

    #[test]
    fn many_small_requests_stay_within_the_header_limit() {
        let slots = SlotSet::all(1_024);
        let hints = (0..10_000).map(|number| {
            let mut hint = hint(number, 1, 1);
            hint.write.parts[0].slots = slots.clone();
            hint
        });
        let combined = combine(hints.collect(), &BTreeSet::new());
        assert!(
            combined
                .iter()
                .all(|message| estimate_header_bytes(&message.write) <= MAX_HEADER_BYTES)
        );
        assert_eq!(
            combined.iter().map(|message| message.numbers.len()).sum::<usize>(),
            10_000
        );
    }
}
