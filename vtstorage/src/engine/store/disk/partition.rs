//! Partitions: one per UTC day of span start. A partition is two column families, one for the chunks of its blocks and
//! one for headers, trace index and catalogue; a record in the default family says whether it lives, so that a half
//! made or half dropped one is recognised.
//!
//! Chunks have a family of their own because their keys ascend for ever: once they have been combined, the files
//! of that family do not overlap, a chunk is looked for in one of them, and compaction only renames them.

use crate::engine::error::StorageError;
use common::date::Date;

const CHUNKS: &str = "day@";
const INDEX: &str = "index@";

/// A day's place in the store. Views hold it: the column families are dropped after the last of them.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Partition {
    pub(crate) day: u32,
    /// Column family of the chunks
    pub(crate) chunks: String,
    /// Column family of headers, trace index and catalogue
    pub(crate) index: String,
}

impl Partition {
    pub(crate) fn new(day: u32) -> Self {
        let date = Date(day);
        Self {
            day,
            chunks: format!("{CHUNKS}{date}"),
            index: format!("{INDEX}{date}"),
        }
    }

    /// The day whose column family has this name.
    pub(crate) fn day_of_family(name: &str) -> Option<u32> {
        let date = name.strip_prefix(CHUNKS).or_else(|| name.strip_prefix(INDEX))?;
        date.parse().ok().map(|Date(day)| day)
    }

    /// Whether a column family of this name holds chunks.
    pub(crate) fn is_chunks(name: &str) -> bool {
        name.starts_with(CHUNKS)
    }
}

/// The life of a partition, as its record says.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum PartitionState {
    /// Its column families are being made; nothing is in it.
    Creating,
    Live,
    /// No query sees it any more; its column families are being dropped.
    Dropping,
}

const RECORD_VERSION: u8 = 1;

impl PartitionState {
    /// Version, state.
    pub(crate) fn to_bytes(self) -> [u8; 2] {
        let state = match self {
            Self::Creating => 0,
            Self::Live => 1,
            Self::Dropping => 2,
        };
        [RECORD_VERSION, state]
    }

    pub(crate) fn from_bytes(bytes: &[u8]) -> Result<Self, StorageError> {
        match bytes {
            [RECORD_VERSION, 0] => Ok(Self::Creating),
            [RECORD_VERSION, 1] => Ok(Self::Live),
            [RECORD_VERSION, 2] => Ok(Self::Dropping),
            [version, ..] if *version > RECORD_VERSION => {
                Err(StorageError::newer("a partition record", *version, RECORD_VERSION))
            }
            _ => Err(StorageError::corrupt("partition record", format!("{bytes:?}"))),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn families_are_named_after_the_date() {
        for (day, date) in [
            (0, "1970-01-01"),
            (59, "1970-03-01"),
            (11_016, "2000-02-29"),
            (20_777, "2026-11-20"),
        ] {
            let partition = Partition::new(day);
            assert_eq!(partition.chunks, format!("day@{date}"));
            assert_eq!(partition.index, format!("index@{date}"));
            assert!(Partition::is_chunks(&partition.chunks) && !Partition::is_chunks(&partition.index));
        }
        assert_eq!(Partition::day_of_family("default"), None);
        assert_eq!(Partition::day_of_family("day@x-1-1"), None);
    }

    #[test]
    fn every_day_reads_as_it_prints() {
        // The last day whose nanoseconds fit 64 bits lies in 2554.
        for day in 0..213_504 {
            assert_eq!(Partition::day_of_family(&Partition::new(day).index), Some(day));
        }
    }

    #[test]
    fn states_read_as_they_are_written() {
        for state in [PartitionState::Creating, PartitionState::Live, PartitionState::Dropping] {
            crate::golden::same("records.txt", &format!("partition {state:?}"), &state.to_bytes());
            assert_eq!(PartitionState::from_bytes(&state.to_bytes()).unwrap(), state);
        }
        assert!(matches!(
            PartitionState::from_bytes(&[9, 0]),
            Err(StorageError::NewerFormat { .. })
        ));
        assert!(matches!(
            PartitionState::from_bytes(&[]),
            Err(StorageError::Corrupt { .. })
        ));
    }
}
