//! Names for what is asked of a block, under which its calls are kept: blocks never change, and who looks at a service graph asks for
//! the same calls several times.

use crate::engine::block::StoredBlock;
use crate::engine::error::StorageError;
use crate::leaf::query::Query;
use common::query::Groups;
use common::query::graph::GraphQuery;
use hashbrown::HashSet;
use std::io::Write as _;
use std::sync::Arc;
use xxhash_rust::xxh3::xxh3_128;

/// Larger answers are not kept: they would drive out what others read.
const MOST_BYTES: usize = 256 << 10;

/// What a query asks of every block, in the form in which nodes ask each other: that form tells apart all conditions that differ,
/// which their debug text does not.
pub(super) struct Question(Vec<u8>);

/// What it asks of one of them.
pub(super) struct BlockQuestion<'b> {
    block: &'b StoredBlock,
    hash: u128,
}

impl Question {
    pub(super) fn new(query: &Query, what: &GraphQuery) -> Result<Self, StorageError> {
        let plan = &query.plan;
        let asked = postcard::to_stdvec(&(plan.tenant, &plan.filter, what));
        asked
            .map(Self)
            .map_err(|error| StorageError::corrupt("question", error.to_string()))
    }

    /// With all that the calls of a block depend on, and `apart`, the first rows of the traces that are left out.
    pub(super) fn of<'b>(
        &self,
        query: &Query,
        block: &'b StoredBlock,
        apart: Option<&HashSet<u32>>,
    ) -> BlockQuestion<'b> {
        let (summary, range) = (&block.summary, query.plan.range);
        let first = range.start.0.max(summary.min_start);
        let last = range.end.0.min(summary.max_start);
        let mut apart: Vec<u32> = apart.into_iter().flatten().copied().collect();
        apart.sort_unstable();
        let mut asked = self.0.clone();
        // Writing to a Vec does not fail.
        let _ = write!(asked, " {first} {last} {:?} {apart:?}", query.slots_at(block.epoch()));
        BlockQuestion {
            block,
            hash: xxh3_128(&asked),
        }
    }
}

impl BlockQuestion<'_> {
    /// The calls, if they are kept.
    pub(super) fn answer(&self) -> Option<Groups> {
        self.block.cached::<Groups>(self.hash).map(|groups| (*groups).clone())
    }

    pub(super) fn keep(&self, groups: &Groups) {
        if groups.memory_bytes() <= MOST_BYTES {
            self.block
                .cache(self.hash, Arc::new(groups.clone()), groups.memory_bytes());
        }
    }
}
