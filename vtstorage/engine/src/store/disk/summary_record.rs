//! The summary record of a block: all that a view holds about it, so that a start reads no headers. The commit that
//! writes or deletes a header does the same with this record.

use serde::{Deserialize, Serialize};
use vtstorage_disk::error::StorageError;
use vtstorage_format::block::{BLOCK_FORMAT, BlockHeader, BlockSummary};

/// The first byte of a record. Records of another version are rebuilt from the headers.
const RECORD_VERSION: u8 = 1;

#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct SummaryRecord {
    /// The newest block format of the release that wrote the record.
    block_format: u32,
    pub(crate) chunk_bytes: u32,
    pub(crate) summary: BlockSummary,
}

impl SummaryRecord {
    pub(crate) fn new(header: &BlockHeader, chunk_bytes: u32) -> Self {
        Self {
            block_format: BLOCK_FORMAT,
            chunk_bytes,
            summary: BlockSummary::from_header(header),
        }
    }

    pub(crate) fn to_bytes(&self) -> Result<Vec<u8>, StorageError> {
        postcard::to_extend(self, vec![RECORD_VERSION]).map_err(|e| StorageError::encode("a block summary", e))
    }

    /// Returns `None` if the header must be read instead: the record is invalid, or its block may have a newer format.
    pub(crate) fn from_bytes(bytes: &[u8]) -> Option<Self> {
        let (record, rest) = postcard::take_from_bytes::<Self>(bytes.strip_prefix(&[RECORD_VERSION])?).ok()?;
        (rest.is_empty() && record.block_format <= BLOCK_FORMAT).then_some(record)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use common_model::ids::{Epoch, TenantId};

    fn record(block_format: u32) -> SummaryRecord {
        SummaryRecord {
            block_format,
            chunk_bytes: 12,
            summary: BlockSummary {
                rows: 3,
                traces: 4,
                bytes: 5,
                epoch: Epoch(6),
                min_start: 7,
                max_start: 8,
                max_duration: 9,
                pooled_bytes: 10,
                tenants: std::sync::Arc::new([TenantId(11)]),
                tenant_rows: Box::new([3]),
            },
        }
    }

    #[test]
    fn record_round_trips_and_matches_the_golden_file() {
        let bytes = record(2).to_bytes().unwrap();
        common_testing::golden::assert_bytes_match("keys.txt", "summary value", &bytes);
        assert_eq!(SummaryRecord::from_bytes(&bytes), Some(record(2)));
    }

    #[test]
    fn invalid_records_and_those_of_later_releases_are_not_used() {
        let bytes = record(BLOCK_FORMAT).to_bytes().unwrap();
        for length in 0..bytes.len() {
            assert_eq!(SummaryRecord::from_bytes(&bytes[..length]), None);
        }
        let too_long = [bytes.as_slice(), &[0]].concat();
        let mut newer_record = bytes;
        newer_record[0] += 1;
        let newer_block = record(BLOCK_FORMAT + 1).to_bytes().unwrap();
        for unusable in [too_long, newer_record, newer_block] {
            assert_eq!(SummaryRecord::from_bytes(&unusable), None);
        }
    }
}
