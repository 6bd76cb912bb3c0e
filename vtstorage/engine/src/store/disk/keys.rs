//! Encoding of RocksDB keys and small values. Numbers are big-endian, so that keys sort numerically.
//!
//! | family | key | value |
//! |---|---|---|
//! | `default` | `mflushed`, `mnext_block` | last flushed WAL sequence number, next block id: u64 |
//! | `default` | `mdisk_limits` | version, percent u8, bytes u64: the disk usage limits in effect |
//! | `default` | `mlifecycle` | JSON: the lifecycle state of a standalone store, see `standalone::record` |
//! | `default` | `mtoday`, `mretention`, `mbin`, `mtenants` | legacy lifecycle records, see `standalone::migration` |
//! | `default` | `merasures`, `mkeeping`, `mbucket` | more legacy lifecycle records |
//! | `default` | `mspared` | day u64: while earlier partitions exist, the trash is exempt from the disk usage limits |
//! | `default` | `mevicted_before` | legacy record of evicted partitions |
//! | `default` | `mlog_mark` | number and time of the last sync marker: u64, u64 |
//! | `default` | `mscrub` | day u32, block u32: the last block that an unfinished scrub has read; 0 if there is none |
//! | `default` | `musage` version u8 | the large blocks with lower ids have usage records of this version: u64 |
//! | `default` | `ma` time u64 | the first block created from that time on: u64 |
//! | `default` | `mthinned` | JSON: the days whose full variant this store has started to delete |
//! | `default` | `mepoch_groups` | JSON: the epoch groups within which duplicate spans are joined |
//! | `default` | `e` id u64 | JSON: the store's progress on an erasure request |
//! | `default` | `j` day u32 | version, which blocks of the partition share traces: see `memory::adjacency` |
//! | `default` | `l` id u64 | an erasure list, as text |
//! | `default` | `w` day u32 | empty: the partition's files may contain erased data |
//! | `default` | `x` day u32 | empty: the partition's files may contain spans past their tenant's retention |
//! | `default` | `p` day u32 | partition record |
//! | `default` | `q` hour u64 | version, the query CPU time of each tenant: see `usage::cpu_records` |
//! | `default` | `u` day u32, block u64 | empty: the block has chunks but no header; see also `summaries_marker` |
//! | `wal`, `quarantine` | sequence u64 | WAL record |
//! | `seen` | bucket u64, request id u128, then epoch u32 and lowest slot u16 if only a part is stored here | slots |
//! | `hints` | target u64, number u64 | hint record |
//! | `hint_index` | target u64, number u64 | version, bytes u32, time received u64 |
//! | `events` | number u64 | version, tenant u64, detached events in OTLP |
//! | `day@…` | block u64, stream u16, segment u16 | chunk |
//! | `index@…` | `b` block u32 | block summary: see `summary_record` |
//! | `index@…` | `d` epoch u32, group u64 | version, the digests of a group of blocks: see `digest_records` |
//! | `index@…` | `f` id u64 | version, a group filter: see `vtstorage_format::block::group_filter` |
//! | `index@…` | `g` 0 u64, shard count u32, shard u32, id u64 | a shard of that filter |
//! | `index@…` | `h` block u32 | version, size of the chunks u32, block header |
//! | `index@…` | `s` block u32 | version, bitmap of the superseded rows in u64 words |
//! | `index@…` | `t` tenant u64, trace hash u64, block u32 | empty |
//! | `index@…` | `w` block u32 | version, a large block's size breakdown: see `vtstorage_format::block::usage` |
//! | `index@…` | `n` tenant u64, kind u32, length of service u32, service, name | version, first u64, last u64 |

use super::catalog::{SeenInterval, SpanName};
use common_cluster::{ErasureId, NodeId, Slot};
use common_model::date::Date;
use common_model::ids::{Epoch, RequestId, TenantId};
use common_model::time::UnixNanos;
use std::sync::Arc;
use vtstorage_disk::error::StorageError;
use vtstorage_format::block::{BlockId, ChunkId};
use vtstorage_format::rows::RowSet;

/// Key of the last WAL sequence number whose spans are in blocks.
pub(crate) const FLUSHED: &[u8] = b"mflushed";
/// Key of the next block id.
pub(crate) const NEXT_BLOCK: &[u8] = b"mnext_block";

/// Key of the last sync marker.
pub(crate) const SYNC_MARKER: &[u8] = b"mlog_mark";
/// Key of the position at which the scrubber resumes.
pub(crate) const SCRUB_POSITION: &[u8] = b"mscrub";
/// Key prefix of the arrival index: see `control::arrivals`.
pub(crate) const ARRIVAL: &[u8] = b"ma";
/// A key that never exists. Deleting it is a write without effect.
pub(crate) const WRITE_PROBE: &[u8] = b"mnothing";

/// Key of the lifecycle state of a standalone store.
pub(crate) const LIFECYCLE: &[u8] = b"mlifecycle";
// The keys of the parts of that state up to release 0.3.0.
pub(crate) const TODAY: &[u8] = b"mtoday";
pub(crate) const RETENTION: &[u8] = b"mretention";
pub(crate) const TRASH: &[u8] = b"mbin";
pub(crate) const TENANTS: &[u8] = b"mtenants";
pub(crate) const ERASURE_REQUESTS: &[u8] = b"merasures";
pub(crate) const DOWNSAMPLING: &[u8] = b"mkeeping";
pub(crate) const COLD_PARTITIONS: &[u8] = b"mbucket";

/// Key of the disk usage limits in effect.
pub(crate) const DISK_LIMITS: &[u8] = b"mdisk_limits";
/// Key of the first day that a disk usage limit retained when it was confirmed.
pub(crate) const TRASH_EXEMPT_BEFORE: &[u8] = b"mspared";
/// Key of the day before which a standalone store of release 0.7.0 or earlier has evicted partitions.
pub(crate) const EVICTED_BEFORE: &[u8] = b"mevicted_before";

/// Key of the days whose full variant the store has started to delete.
pub(crate) const PERMANENTLY_DOWNSAMPLED: &[u8] = b"mthinned";
/// Key of the epoch groups within which duplicate spans are joined, as JSON.
pub(crate) const EPOCH_GROUPS: &[u8] = b"mepoch_groups";
/// Key of the history entries whose rows all came from transfers, as JSON.
pub(crate) const COPIED_ENTRIES: &[u8] = b"mcopied_entries";
/// Keys that never exist in an index, and sort before and after all keys that do.
pub(crate) const INDEX_SENTINELS: [&[u8]; 2] = [b"a", b"z"];

/// One-byte key prefixes.
pub(crate) const ERASURE: u8 = b'e';
pub(crate) const ADJACENCY: u8 = b'j';
const ERASURE_LIST: u8 = b'l';
pub(crate) const COMPACT_AFTER_ERASURE: u8 = b'w';
pub(crate) const COMPACT_AFTER_EXPIRY: u8 = b'x';
pub(crate) const PARTITION: u8 = b'p';
pub(crate) const ORPHAN: u8 = b'u';
pub(crate) const HEADER: u8 = b'h';
pub(crate) const SUMMARY: u8 = b'b';
pub(crate) const SUPERSEDED: u8 = b's';
pub(crate) const TRACE: u8 = b't';
const BLOCK_USAGE: u8 = b'w';
const DIGESTS: u8 = b'd';
pub(crate) const QUERY_CPU: u8 = b'q';
pub(crate) const NAME: u8 = b'n';
pub(crate) const GROUP_FILTER: u8 = b'f';
pub(crate) const FILTER_SHARD: u8 = b'g';

/// Length of the part of a chunk key that all chunks of a block share.
pub(crate) const CHUNK_PREFIX_LEN: usize = 8;
/// Length of a trace key without the block id, which is the part that a lookup knows.
pub(crate) const TRACE_PREFIX_LEN: usize = 17;

const NAME_VERSION: u8 = 1;
const HEADER_VERSION: u8 = 1;
const SUPERSEDED_VERSION: u8 = 1;
const HINT_VERSION: u8 = 1;
const EVENTS_VERSION: u8 = 1;

pub(crate) fn partition(day: Date) -> [u8; 5] {
    let mut key = [PARTITION; 5];
    key[1..].copy_from_slice(&day.0.to_be_bytes());
    key
}

pub(crate) fn parse_partition(key: &[u8]) -> Option<Date> {
    match key {
        [PARTITION, day @ ..] => Some(Date(u32::from_be_bytes(day.try_into().ok()?))),
        _ => None,
    }
}

pub(crate) fn orphan(day: Date, block: BlockId) -> [u8; 13] {
    let mut key = [ORPHAN; 13];
    key[1..5].copy_from_slice(&day.0.to_be_bytes());
    key[5..].copy_from_slice(&block.0.to_be_bytes());
    key
}

pub(crate) fn parse_orphan(key: &[u8]) -> Option<(Date, BlockId)> {
    let [ORPHAN, rest @ ..] = key else { return None };
    let (day, block) = rest.split_first_chunk::<4>()?;
    Some((
        Date(u32::from_be_bytes(*day)),
        BlockId(u64::from_be_bytes(block.try_into().ok()?)),
    ))
}

/// Returns the key that exists while every header has a matching summary record. It has the form of an orphan marker,
/// for a day that no timestamp reaches.
pub(crate) fn summaries_marker() -> [u8; 13] {
    orphan(Date(1_000_000), BlockId(0))
}

/// Returns the key of the block id below which all large blocks have a usage record of this version.
pub(crate) fn usage_recorded_before(version: u8) -> Vec<u8> {
    [b"musage".as_slice(), &[version]].concat()
}

pub(crate) fn digests(epoch: Epoch, group: u64) -> Vec<u8> {
    [&[DIGESTS][..], &epoch.0.to_be_bytes(), &group.to_be_bytes()].concat()
}

pub(crate) fn adjacency(day: Date) -> Vec<u8> {
    [&[ADJACENCY][..], &day.0.to_be_bytes()].concat()
}

pub(crate) fn parse_adjacency(key: &[u8]) -> Option<Date> {
    let day = key.strip_prefix(&[ADJACENCY])?;
    Some(Date(u32::from_be_bytes(day.try_into().ok()?)))
}

pub(crate) fn erasure(id: ErasureId) -> Vec<u8> {
    [&[ERASURE][..], &id.0.to_be_bytes()].concat()
}

pub(crate) fn parse_erasure(key: &[u8]) -> Option<ErasureId> {
    let id = key.strip_prefix(&[ERASURE])?;
    Some(ErasureId(u64::from_be_bytes(id.try_into().ok()?)))
}

pub(crate) fn erasure_list(id: ErasureId) -> Vec<u8> {
    [&[ERASURE_LIST][..], &id.0.to_be_bytes()].concat()
}

pub(crate) fn compaction_request(reason: u8, day: Date) -> Vec<u8> {
    [&[reason][..], &day.0.to_be_bytes()].concat()
}

pub(crate) fn parse_compaction_request(key: &[u8]) -> Option<Date> {
    let (_reason, day) = key.split_first()?;
    Some(Date(u32::from_be_bytes(day.try_into().ok()?)))
}

pub(crate) fn query_cpu(hour: u64) -> Vec<u8> {
    [&[QUERY_CPU][..], &hour.to_be_bytes()].concat()
}

pub(crate) fn parse_query_cpu(key: &[u8]) -> Option<u64> {
    Some(u64::from_be_bytes(key.strip_prefix(&[QUERY_CPU])?.try_into().ok()?))
}

pub(crate) fn arrival(time: UnixNanos) -> Vec<u8> {
    [ARRIVAL, &time.0.to_be_bytes()].concat()
}

pub(crate) fn parse_arrival(key: &[u8]) -> Option<UnixNanos> {
    let time = key.strip_prefix(ARRIVAL)?;
    Some(UnixNanos(u64::from_be_bytes(time.try_into().ok()?)))
}

pub(crate) fn sequence(sequence: u64) -> [u8; 8] {
    sequence.to_be_bytes()
}

pub(crate) fn parse_u64(bytes: &[u8]) -> Result<u64, StorageError> {
    let bytes = bytes
        .try_into()
        .map_err(|_| StorageError::corrupt("number", format!("{} bytes", bytes.len())))?;
    Ok(u64::from_be_bytes(bytes))
}

/// A request may arrive in several concurrent parts with different slots. `first` is the lowest slot of a part.
pub(crate) fn request(bucket: u64, id: RequestId, epoch: Epoch, first: Option<Slot>) -> Vec<u8> {
    let mut key = Vec::with_capacity(30);
    key.extend(bucket.to_be_bytes());
    key.extend(id.0.to_be_bytes());
    if let Some(slot) = first {
        key.extend(epoch.0.to_be_bytes());
        key.extend(slot.0.to_be_bytes());
    }
    key
}

pub(crate) fn parse_request(key: &[u8]) -> Option<(u64, RequestId, Epoch)> {
    let (bucket, rest) = key.split_first_chunk::<8>()?;
    let (id, part) = rest.split_first_chunk::<16>()?;
    let epoch = match part {
        [] => Epoch::default(),
        [a, b, c, d, _, _] => Epoch(u32::from_be_bytes([*a, *b, *c, *d])),
        _ => return None,
    };
    Some((u64::from_be_bytes(*bucket), RequestId(u128::from_be_bytes(*id)), epoch))
}

pub(crate) fn hint(target: NodeId, number: u64) -> [u8; 16] {
    let mut key = [0; 16];
    key[..8].copy_from_slice(&target.0.to_be_bytes());
    key[8..].copy_from_slice(&number.to_be_bytes());
    key
}

pub(crate) fn parse_hint(key: &[u8]) -> Option<(NodeId, u64)> {
    let (target, number) = key.split_first_chunk::<8>()?;
    Some((
        NodeId(u64::from_be_bytes(*target)),
        u64::from_be_bytes(number.try_into().ok()?),
    ))
}

/// Encodes the value of a hint index entry.
pub(crate) fn hint_entry(bytes: u32, received: UnixNanos) -> [u8; 13] {
    let mut value = [HINT_VERSION; 13];
    value[1..5].copy_from_slice(&bytes.to_be_bytes());
    value[5..].copy_from_slice(&received.0.to_be_bytes());
    value
}

pub(crate) fn parse_hint_entry(value: &[u8]) -> Result<(u32, UnixNanos), StorageError> {
    let corrupt = || StorageError::corrupt("hint", "index entry");
    match value {
        [HINT_VERSION, rest @ ..] => {
            let (bytes, received) = rest.split_first_chunk::<4>().ok_or_else(corrupt)?;
            let received = received.try_into().map_err(|_| corrupt())?;
            Ok((u32::from_be_bytes(*bytes), UnixNanos(u64::from_be_bytes(received))))
        }
        [found, ..] if *found > HINT_VERSION => {
            Err(StorageError::newer_format("the index of hints", *found, HINT_VERSION))
        }
        _ => Err(corrupt()),
    }
}

pub(crate) fn events_value(tenant: TenantId, events: &[u8]) -> Vec<u8> {
    [&[EVENTS_VERSION][..], &tenant.0.to_be_bytes(), events].concat()
}

pub(crate) fn parse_events_value(value: &[u8]) -> Result<(TenantId, &[u8]), StorageError> {
    const RECORD_NAME: &str = "a record of pending events";
    match (value.first(), value.get(1..).and_then(<[u8]>::split_first_chunk::<8>)) {
        (Some(&EVENTS_VERSION), Some((tenant, events))) => Ok((TenantId(u64::from_be_bytes(*tenant)), events)),
        (Some(found), _) if *found > EVENTS_VERSION => {
            Err(StorageError::newer_format(RECORD_NAME, *found, EVENTS_VERSION))
        }
        _ => Err(StorageError::corrupt(RECORD_NAME, "version or length")),
    }
}

pub(crate) fn chunk(block: BlockId, chunk: ChunkId) -> [u8; 12] {
    let mut key = [0; 12];
    key[..8].copy_from_slice(&block.0.to_be_bytes());
    key[8..10].copy_from_slice(&chunk.stream.to_be_bytes());
    key[10..].copy_from_slice(&chunk.segment.to_be_bytes());
    key
}

/// Returns the block id in a chunk key.
pub(crate) fn chunk_block(key: &[u8]) -> Option<BlockId> {
    let (block, _) = key.split_first_chunk::<8>()?;
    Some(BlockId(u64::from_be_bytes(*block)))
}

/// Returns the key range of a block's chunks: start inclusive, end exclusive. It ends before the range of the next
/// block starts, because RocksDB compacts files together if their tombstones touch.
pub(crate) fn chunk_range(block: BlockId) -> (Vec<u8>, Vec<u8>) {
    let id = block.0.to_be_bytes();
    (id.to_vec(), [&id[..], &[u8::MAX; 5]].concat())
}

/// Narrows a block id to 32 bits, the width used in frequent keys.
pub(crate) fn short_block_id(block: BlockId) -> Result<u32, StorageError> {
    u32::try_from(block.0).map_err(|_| StorageError::corrupt("block id", "more than 2^32 blocks"))
}

pub(crate) fn header(block: BlockId) -> Result<[u8; 5], StorageError> {
    let mut key = [HEADER; 5];
    key[1..].copy_from_slice(&short_block_id(block)?.to_be_bytes());
    Ok(key)
}

pub(crate) fn parse_header_key(key: &[u8]) -> Option<BlockId> {
    match key {
        [HEADER, block @ ..] => Some(BlockId(u64::from(u32::from_be_bytes(block.try_into().ok()?)))),
        _ => None,
    }
}

/// Encodes a header value: the size of the block's chunks, followed by the header.
pub(crate) fn header_value(chunk_bytes: u32, header: &[u8]) -> Vec<u8> {
    let mut value = Vec::with_capacity(5 + header.len());
    value.push(HEADER_VERSION);
    value.extend(chunk_bytes.to_be_bytes());
    value.extend_from_slice(header);
    value
}

pub(crate) fn parse_header_value(value: &[u8]) -> Result<(u32, &[u8]), StorageError> {
    match value {
        [HEADER_VERSION, rest @ ..] => {
            let (bytes, header) = rest
                .split_first_chunk::<4>()
                .ok_or_else(|| StorageError::corrupt("block record", "too short"))?;
            Ok((u32::from_be_bytes(*bytes), header))
        }
        [found, ..] if *found > HEADER_VERSION => {
            Err(StorageError::newer_format("a block record", *found, HEADER_VERSION))
        }
        _ => Err(StorageError::corrupt("block record", "version")),
    }
}

pub(crate) fn summary(block: BlockId) -> Result<[u8; 5], StorageError> {
    let mut key = header(block)?;
    key[0] = SUMMARY;
    Ok(key)
}

pub(crate) fn parse_summary_key(key: &[u8]) -> Option<BlockId> {
    match key {
        [SUMMARY, block @ ..] => Some(BlockId(u64::from(u32::from_be_bytes(block.try_into().ok()?)))),
        _ => None,
    }
}

pub(crate) fn superseded(block: BlockId) -> Result<[u8; 5], StorageError> {
    let mut key = header(block)?;
    key[0] = SUPERSEDED;
    Ok(key)
}

pub(crate) fn block_usage(block: BlockId) -> Result<[u8; 5], StorageError> {
    let mut key = header(block)?;
    key[0] = BLOCK_USAGE;
    Ok(key)
}

pub(crate) fn parse_superseded_key(key: &[u8]) -> Option<BlockId> {
    match key {
        [SUPERSEDED, block @ ..] => Some(BlockId(u64::from(u32::from_be_bytes(block.try_into().ok()?)))),
        _ => None,
    }
}

pub(crate) fn superseded_value(rows: &RowSet) -> Vec<u8> {
    let words = rows.words().iter().flat_map(|word| word.to_be_bytes());
    [SUPERSEDED_VERSION].into_iter().chain(words).collect()
}

/// Decodes the superseded rows of a block that has `rows` rows.
pub(crate) fn parse_superseded_value(value: &[u8], rows: u32) -> Result<RowSet, StorageError> {
    const RECORD_NAME: &str = "the record of superseded rows";
    let mut set = RowSet::empty(rows);
    match value {
        [SUPERSEDED_VERSION, words @ ..] if words.len() == size_of_val(set.words()) => {
            for (number, word) in words.as_chunks::<8>().0.iter().enumerate() {
                set.insert_word(number, u64::from_be_bytes(*word));
            }
            Ok(set)
        }
        [found, ..] if *found > SUPERSEDED_VERSION => {
            Err(StorageError::newer_format(RECORD_NAME, *found, SUPERSEDED_VERSION))
        }
        _ => Err(StorageError::corrupt(RECORD_NAME, "version or length")),
    }
}

pub(crate) fn group_filter(id: u64) -> Vec<u8> {
    [&[GROUP_FILTER][..], &id.to_be_bytes()].concat()
}

pub(crate) fn parse_group_filter(key: &[u8]) -> Option<u64> {
    Some(u64::from_be_bytes(key.strip_prefix(&[GROUP_FILTER])?.try_into().ok()?))
}

/// The id of an empty filter record that releases 0.6.0 and 0.7.0 stored beside all others, and the prefix of all shards.
pub(crate) const FILTER_MARKER_ID: u64 = 0;

/// The shards that a token needs are adjacent for all filters of one size, so that one read finds them.
pub(crate) fn filter_shard_prefix(shard_count: u32, shard: u32) -> Vec<u8> {
    let marker = FILTER_MARKER_ID.to_be_bytes();
    [
        &[FILTER_SHARD][..],
        &marker,
        &shard_count.to_be_bytes(),
        &shard.to_be_bytes(),
    ]
    .concat()
}

pub(crate) fn filter_shard(id: u64, shard_count: u32, shard: u32) -> Vec<u8> {
    [&filter_shard_prefix(shard_count, shard)[..], &id.to_be_bytes()].concat()
}

pub(crate) fn trace_prefix(tenant: TenantId, hash: u64) -> [u8; TRACE_PREFIX_LEN] {
    let mut key = [TRACE; TRACE_PREFIX_LEN];
    key[1..9].copy_from_slice(&tenant.0.to_be_bytes());
    key[9..].copy_from_slice(&hash.to_be_bytes());
    key
}

pub(crate) fn trace(tenant: TenantId, hash: u64, short_block: u32) -> [u8; TRACE_PREFIX_LEN + 4] {
    let mut key = [0; TRACE_PREFIX_LEN + 4];
    key[..TRACE_PREFIX_LEN].copy_from_slice(&trace_prefix(tenant, hash));
    key[TRACE_PREFIX_LEN..].copy_from_slice(&short_block.to_be_bytes());
    key
}

pub(crate) fn trace_block(key: &[u8]) -> Option<BlockId> {
    let block = key.get(TRACE_PREFIX_LEN..)?.try_into().ok()?;
    Some(BlockId(u64::from(u32::from_be_bytes(block))))
}

pub(crate) fn name(tenant: TenantId, service: &str, name: &SpanName) -> Vec<u8> {
    let mut key = Vec::with_capacity(17 + service.len() + name.name.len());
    key.push(NAME);
    key.extend(tenant.0.to_be_bytes());
    key.extend(name.kind.to_be_bytes());
    key.extend((service.len() as u32).to_be_bytes());
    key.extend(service.as_bytes());
    key.extend(name.name.as_bytes());
    key
}

pub(crate) fn parse_name(key: &[u8]) -> Option<(TenantId, Arc<str>, SpanName)> {
    let [NAME, rest @ ..] = key else { return None };
    let (tenant, rest) = rest.split_first_chunk::<8>()?;
    let (kind, rest) = rest.split_first_chunk::<4>()?;
    let (length, rest) = rest.split_first_chunk::<4>()?;
    let (service, name) = rest.split_at_checked(u32::from_be_bytes(*length) as usize)?;
    let text = |bytes| std::str::from_utf8(bytes).ok().map(Arc::<str>::from);
    let name = SpanName {
        name: text(name)?,
        kind: i32::from_be_bytes(*kind),
    };
    Some((TenantId(u64::from_be_bytes(*tenant)), text(service)?, name))
}

pub(crate) fn seen_value(seen: SeenInterval) -> [u8; 17] {
    let mut value = [NAME_VERSION; 17];
    value[1..9].copy_from_slice(&seen.first.to_be_bytes());
    value[9..].copy_from_slice(&seen.last.to_be_bytes());
    value
}

pub(crate) fn parse_seen_value(value: &[u8]) -> Option<SeenInterval> {
    let [NAME_VERSION, rest @ ..] = value else { return None };
    let (first, last) = rest.split_first_chunk::<8>()?;
    Some(SeenInterval {
        first: u64::from_be_bytes(*first),
        last: u64::from_be_bytes(last.try_into().ok()?),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use common_testing::golden;

    #[test]
    fn keys_round_trip() {
        assert_eq!(parse_partition(&partition(Date(20_777))), Some(Date(20_777)));
        assert_eq!(parse_orphan(&orphan(Date(7), BlockId(9))), Some((Date(7), BlockId(9))));
        assert_eq!(parse_arrival(&arrival(UnixNanos(8))), Some(UnixNanos(8)));
        for first in [None, Some(Slot(7))] {
            let key = request(5, RequestId(u128::MAX - 1), Epoch(7), first);
            // A request that is stored whole counts as stored under every epoch.
            let epoch = first.map_or(Epoch(0), |_| Epoch(7));
            assert_eq!(parse_request(&key), Some((5, RequestId(u128::MAX - 1), epoch)));
        }
        assert_eq!(parse_request(&[0; 25]), None);
        assert_eq!(parse_hint(&hint(NodeId(5), 6)), Some((NodeId(5), 6)));
        assert_eq!(
            parse_hint_entry(&hint_entry(7, UnixNanos(8))).unwrap(),
            (7, UnixNanos(8))
        );
        assert!(matches!(
            parse_hint_entry(&[9; 13]),
            Err(StorageError::NewerFormat { found: 9, .. })
        ));
        assert!(parse_hint_entry(&[1; 12]).is_err() && parse_hint_entry(&[]).is_err());
        assert_eq!(parse_hint(&[1; 15]), None);
        assert_eq!(parse_header_key(&header(BlockId(77)).unwrap()), Some(BlockId(77)));
        assert!(header(BlockId(1 << 32)).is_err());
        assert_eq!(
            parse_header_value(&header_value(12, b"head")).unwrap(),
            (12, b"head".as_slice())
        );
        assert!(matches!(
            parse_header_value(&[2, 0]),
            Err(StorageError::NewerFormat { .. })
        ));
        assert!(parse_header_value(&[]).is_err() && parse_header_value(&[1, 0]).is_err());
        assert_eq!(trace_block(&trace(TenantId(1), 2, 3)), Some(BlockId(3)));
        let span_name = SpanName {
            name: "GET /".into(),
            kind: -2,
        };
        let key = name(TenantId(3), "shop", &span_name);
        assert_eq!(parse_name(&key), Some((TenantId(3), "shop".into(), span_name)));
        assert_eq!(parse_name(&key[..12]), None);
        let times = SeenInterval {
            first: 4,
            last: u64::MAX,
        };
        assert_eq!(parse_seen_value(&seen_value(times)), Some(times));
        assert_eq!(
            parse_superseded_key(&superseded(BlockId(77)).unwrap()),
            Some(BlockId(77))
        );
        let value = superseded_value(&rows_3_and_64());
        assert!(parse_superseded_value(&value, 70).unwrap().iter().eq([3, 64]));
        assert!(parse_superseded_value(&value, 200).is_err());
        assert!(matches!(
            parse_superseded_value(&[2], 70),
            Err(StorageError::NewerFormat { .. })
        ));
    }

    fn rows_3_and_64() -> RowSet {
        let mut rows = RowSet::from_range(70, 3..4);
        rows.insert(64);
        rows
    }

    #[test]
    fn keys_and_small_values_match_golden_files() {
        let chunk_id = ChunkId { stream: 2, segment: 3 };
        let span = SpanName {
            name: "GET /".into(),
            kind: -2,
        };
        let times = SeenInterval { first: 4, last: 5 };
        let request = |first| request(5, RequestId(6), Epoch(7), first);
        for (name, bytes) in [
            ("flushed", FLUSHED.to_vec()),
            ("next block", NEXT_BLOCK.to_vec()),
            ("partition", partition(Date(20_777)).to_vec()),
            ("unowned", orphan(Date(7), BlockId(9)).to_vec()),
            ("sequence", sequence(8).to_vec()),
            ("request", request(None)),
            ("request in part", request(Some(Slot(7)))),
            ("hint", hint(NodeId(5), 6).to_vec()),
            ("hint entry", hint_entry(7, UnixNanos(8)).to_vec()),
            ("chunk", chunk(BlockId(8), chunk_id).to_vec()),
            ("header", header(BlockId(77)).unwrap().to_vec()),
            ("header value", header_value(12, b"head")),
            ("summary", summary(BlockId(77)).unwrap().to_vec()),
            ("summaries marker", summaries_marker().to_vec()),
            ("trace", trace(TenantId(1), 2, 3).to_vec()),
            ("name", super::name(TenantId(3), "shop", &span)),
            ("seen", seen_value(times).to_vec()),
            ("superseded", superseded(BlockId(77)).unwrap().to_vec()),
            ("superseded value", superseded_value(&rows_3_and_64())),
        ] {
            golden::assert_bytes_match("keys.txt", name, &bytes);
        }
    }

    #[test]
    fn chunk_range_contains_all_chunks_of_the_block() {
        let (from, to) = chunk_range(BlockId(8));
        for (stream, segment) in [(0, 0), (u16::MAX, u16::MAX)] {
            let key = chunk(BlockId(8), ChunkId { stream, segment });
            assert!(from.as_slice() <= key.as_slice() && key.as_slice() < to.as_slice());
        }
    }
}
