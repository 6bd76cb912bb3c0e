//! Named steps at which a test can stop the store, to see what recovery makes of it. Off unless armed; nothing global.
//! What is on the disk at each step stands in the head of `recovery`.

use crate::engine::error::StorageError;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

macro_rules! failpoints {
    ($($(#[$of:meta])* $group:ident { $($(#[$doc:meta])* $point:ident = $name:literal,)* })*) => {
        /// A step between two that persist something.
        #[derive(Clone, Copy, PartialEq, Eq, Debug)]
        pub enum Failpoint {
            $($($(#[$doc])* $point,)*)*
        }

        impl Failpoint {
            $($(#[$of])* pub const $group: &[Self] = &[$(Self::$point,)*];)*
            const KNOWN: &[Self] = &[$($(Self::$point,)*)*];

            pub fn name(self) -> &'static str {
                match self {
                    $($(Self::$point => $name,)*)*
                }
            }
        }
    };
}

failpoints! {
    /// Those that all spans pass.
    ALL {
        /// A batch is decoded, not in the log.
        BeforeWal = "wal.before",
        /// A batch is in the log, not in a head, not acknowledged.
        AfterWal = "wal.after",
        /// A head is sealed.
        FlushSealed = "flush.sealed",
        /// The chunks of one of the blocks are written.
        FlushChunk = "flush.chunk",
        /// All chunks are written, no header is.
        FlushChunks = "flush.chunks",
        /// The flush is committed, queries do not see its blocks yet.
        FlushCommitted = "flush.committed",
        /// Queries see the blocks.
        FlushDone = "flush.done",
        /// The chunks of merged blocks are written.
        MergeChunks = "merge.chunks",
        /// The merge is committed, queries still see its inputs.
        MergeCommitted = "merge.committed",
        /// The inputs of a merge are about to be deleted.
        MergeDelete = "merge.delete",
        /// A partition is recorded as being made.
        PartitionRecorded = "partition.recorded",
        /// One of its two column families is made.
        PartitionHalfMade = "partition.half_made",
        /// Both are made, it is not recorded as live.
        PartitionMade = "partition.made",
        /// A partition is recorded as being dropped.
        PartitionDropRecorded = "partition.drop_recorded",
        /// One of its two column families is dropped.
        PartitionHalfDropped = "partition.half_dropped",
    }
    /// Those of a day that is moved to a bucket, or written anew there.
    BUCKET {
        /// A run is in the bucket, and was not read back.
        BucketWritten = "bucket.written",
        /// All runs of this node were read back, and nobody knows of them.
        BucketCompared = "bucket.compared",
        /// The others know of them.
        BucketTold = "bucket.told",
        /// The disks are to let go of a day.
        BucketReleased = "bucket.released",
        /// A day is written anew, and its former runs are still read.
        BucketRewritten = "bucket.rewritten",
        /// What no day needs is about to be deleted.
        BucketSweep = "bucket.sweep",
    }
    /// Those of a day that is thinned in a bucket.
    BUCKET_THINNING {
        /// A run of the thinned edition is in the bucket, and nobody knows of it.
        BucketEditionWritten = "bucket.edition_written",
        /// A store that is alone has written down the thinned edition's runs, and does not show it yet.
        BucketEditionNamed = "bucket.edition_named",
        /// Queries see the thinned edition.
        BucketEditionShown = "bucket.edition_shown",
    }
    /// Those of a day that is thinned.
    THINNING {
        /// What is kept of one block is in the log.
        EditionBlockWritten = "edition.block_written",
        /// The thinned edition is on the disk, and nobody knows of it.
        EditionMade = "edition.made",
        /// The others know of it.
        EditionTold = "edition.told",
        /// The day is noted as thinned for good, nothing of it is deleted.
        EditionFinal = "edition.final",
        /// One block of an edition is deleted.
        EditionBlockDeleted = "edition.block_deleted",
    }
}

#[derive(Clone, Copy, Debug)]
enum Action {
    Abort,
    Fail,
}

#[derive(Debug)]
struct Armed {
    point: Failpoint,
    left: AtomicU32,
    action: Action,
}

/// Which step stops the store, if any. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub struct Failpoints(Option<Arc<Armed>>);

impl Failpoints {
    /// Aborts the process at the n-th hit of a step: reads `name` or `name:n`.
    pub fn aborting(text: &str) -> Result<Self, String> {
        let (name, hits) = text.split_once(':').unwrap_or((text, "1"));
        let hits = hits
            .parse()
            .map_err(|_| format!("expected a number of hits, got {hits:?}"))?;
        let point = Failpoint::KNOWN.iter().find(|point| point.name() == name);
        let known = || Failpoint::KNOWN.iter().map(|p| p.name()).collect::<Vec<_>>().join(", ");
        let point = *point.ok_or_else(|| format!("unknown failpoint {name:?}; expected one of: {}", known()))?;
        Ok(Self::armed(point, hits, Action::Abort))
    }

    /// The n-th hit and all later ones are errors: for tests in one process, which then drop the store.
    pub fn failing(point: Failpoint, hits: u32) -> Self {
        Self::armed(point, hits, Action::Fail)
    }

    fn armed(point: Failpoint, hits: u32, action: Action) -> Self {
        Self(Some(Arc::new(Armed {
            point,
            left: AtomicU32::new(hits),
            action,
        })))
    }

    /// Whether the step was reached so often that it stopped the store.
    pub(crate) fn fired(&self) -> bool {
        self.0
            .as_ref()
            .is_some_and(|armed| armed.left.load(Ordering::SeqCst) == 0)
    }

    /// To be called at a step.
    pub(crate) fn hit(&self, point: Failpoint) -> Result<(), StorageError> {
        let Some(armed) = self.0.as_ref().filter(|armed| armed.point == point) else {
            return Ok(());
        };
        let left = armed
            .left
            .fetch_update(Ordering::SeqCst, Ordering::SeqCst, |n| Some(n.saturating_sub(1)));
        match (left, armed.action) {
            (Ok(2..), _) => Ok(()),
            (_, Action::Abort) => std::process::abort(),
            (_, Action::Fail) => Err(StorageError::Failpoint(point.name())),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_step_fails_from_its_nth_hit_on() {
        let points = Failpoints::failing(Failpoint::FlushSealed, 2);
        assert!(points.hit(Failpoint::FlushChunks).is_ok());
        assert!(points.hit(Failpoint::FlushSealed).is_ok());
        assert!(points.hit(Failpoint::FlushSealed).is_err());
        assert!(points.hit(Failpoint::FlushSealed).is_err());
        assert!(Failpoints::default().hit(Failpoint::FlushSealed).is_ok());
    }

    #[test]
    fn names_are_read() {
        for point in Failpoint::KNOWN {
            assert_eq!(
                Failpoints::aborting(&format!("{}:3", point.name()))
                    .unwrap()
                    .0
                    .unwrap()
                    .point,
                *point
            );
        }
        assert!(Failpoints::aborting("nowhere").unwrap_err().contains("flush.sealed"));
        assert!(Failpoints::aborting("flush.sealed:x").is_err());
    }
}
