//! Where the weights of a block come from: the cache, their record, or else the block itself.

use super::pages::cache::{Cached, PageKey};
use super::weights::{BlockWeights, GroupWeights, Weight};
use super::{Block, Caching, StoredBlock};
use crate::engine::error::StorageError;
use std::sync::Arc;

/// Larger answers are not kept: they would drive out what others read.
const MOST_KEPT: usize = 256 << 10;

impl Block {
    /// Whose its bytes are. Reads it where that is not written down: small blocks, and those that are new.
    pub fn weights(&self) -> Result<Arc<BlockWeights>, StorageError> {
        let cache = self.chunks.pages();
        if let Some(Cached::Weights(weights)) = cache.and_then(|cache| cache.get(self.id, PageKey::Weights)) {
            return Ok(weights);
        }
        let weights = Arc::new(match self.recorded_weights() {
            Some(weights) => weights,
            None => self.rows(Caching::Skip).weights()?,
        });
        if let Some(cache) = cache {
            cache.insert(self.id, PageKey::Weights, Cached::Weights(weights.clone()));
        }
        Ok(weights)
    }

    /// Its weights, if they are written down.
    pub fn recorded_weights(&self) -> Option<BlockWeights> {
        BlockWeights::from_bytes(&self.chunks.weights(self.day, self.id)?)
    }
}

impl StoredBlock {
    /// What each of its tenants takes, in their order. Superseded rows count.
    pub fn tenant_weights(&self) -> Result<&[Weight], StorageError> {
        if let Some(known) = self.tenant_weights.get() {
            return Ok(known);
        }
        let summary = &self.summary;
        let weights = match summary.tenants.len() {
            1 => vec![Weight {
                spans: summary.rows.into(),
                bytes: summary.bytes as f64,
                traces: summary.traces.into(),
            }],
            _ => self.weigh_tenants()?,
        };
        Ok(self.tenant_weights.get_or_init(|| weights.into()))
    }

    fn weigh_tenants(&self) -> Result<Vec<Weight>, StorageError> {
        let block = self.open()?;
        let mut tenants = vec![Weight::default(); block.header.tenants.len()];
        for hour in &block.weights()?.hours {
            if let Some(tenant) = tenants.get_mut(hour.tenant as usize) {
                tenant.add(hour.weight());
            }
        }
        tenants.retain(|tenant| tenant.spans > 0);
        Ok(tenants)
    }

    /// What `weigh` finds, unless the same was asked before and is still kept. A question is a hash of all that the answer depends on.
    /// Keys have values of spans, as decoded pages do: both are out of reach once the block is replaced.
    pub fn weighed(
        &self,
        question: u128,
        weigh: impl FnOnce() -> Result<Option<GroupWeights>, StorageError>,
    ) -> Result<Arc<GroupWeights>, StorageError> {
        let question = [question as u64, (question >> 64) as u64];
        let (cache, key) = (self.chunks().pages(), PageKey::GroupWeights { question });
        if let Some(Cached::GroupWeights(found)) = cache.and_then(|cache| cache.get(self.id, key)) {
            return Ok(found);
        }
        // That it could not be read has to be noticed each time.
        let Some(found) = weigh()?.map(Arc::new) else {
            return Ok(Arc::default());
        };
        if let Some(cache) = cache.filter(|_| found.size() <= MOST_KEPT) {
            cache.insert(self.id, key, Cached::GroupWeights(found.clone()));
        }
        Ok(found)
    }
}
