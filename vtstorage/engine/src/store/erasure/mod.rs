//! Carries out erasure requests. Higher layers decide which requests exist.
//!
//! The store keeps the erasure list of each request (`lists`), and runs an *erasure pass* for unfinished requests
//! (`pass`):
//!
//! 1. Tombstones are installed, so listed data is no longer accepted.
//! 2. Heads are flushed, blocks are replaced, and unused names leave the catalog. Queries now find nothing.
//! 3. Hints are rewritten, and RocksDB compacts the files that contain deleted data.
//!
//! Each step is persisted when it completes. The steps are idempotent: after a crash, the store restarts the current
//! step.

use crate::store::blocks::BlockSet;
use crate::store::control::context::StoreContext;
use crate::store::control::erasures::ErasureControl;
use crate::store::flush::Flusher;
use crate::store::hints::HintLog;
use crate::store::rewrite::BlockRewriter;
use crate::store::write::EventJoiner;
use parking_lot::Mutex;
use std::sync::Arc;

mod lists;
mod pass;

/// Removes erased data from every place in which the store keeps spans.
#[derive(Debug)]
pub(crate) struct Eraser {
    context: Arc<StoreContext>,
    erasures: Arc<ErasureControl>,
    flusher: Arc<Flusher>,
    blocks: Arc<BlockSet>,
    rewriter: Arc<BlockRewriter>,
    events: Arc<EventJoiner>,
    hints: Arc<HintLog>,
    /// Held while the erasure records on disk are changed, until `erasures` matches them. Acquired before the
    /// tombstones.
    update_lock: Mutex<()>,
}

impl Eraser {
    pub(crate) fn new(
        context: Arc<StoreContext>,
        erasures: Arc<ErasureControl>,
        flusher: Arc<Flusher>,
        blocks: Arc<BlockSet>,
        rewriter: Arc<BlockRewriter>,
        events: Arc<EventJoiner>,
        hints: Arc<HintLog>,
    ) -> Self {
        Self {
            update_lock: Mutex::default(),
            context,
            erasures,
            flusher,
            blocks,
            rewriter,
            events,
            hints,
        }
    }
}
