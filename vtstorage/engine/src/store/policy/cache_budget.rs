//! Cache sizes: each is set by its flag or, without one, is a fraction of the caches' share of the memory budget.

use crate::store::setup::cache_size::CacheSize;
use crate::store::setup::config::StorageConfig;
use common_base::memory::MemoryConsumer;

/// Memory for each cache, in bytes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct CacheBudget {
    /// Chunks of blocks, in their stored form.
    pub(crate) chunks: u64,
    /// Decoded columns
    pub(crate) pages: u64,
    pub(crate) headers: u64,
    /// RocksDB's own cache
    pub(crate) blocks: u64,
}

const MIB: u64 = 1 << 20;

impl CacheBudget {
    pub(crate) fn new(config: &StorageConfig) -> Self {
        Self::beside_metadata(config, 0)
    }

    /// Returns the sizes that leave room for the metadata of the stored data. The caches keep a quarter of their share.
    pub(crate) fn beside_metadata(config: &StorageConfig, metadata_bytes: u64) -> Self {
        let share = config.memory_budget.share(MemoryConsumer::Caches).bytes();
        let memory = share.saturating_sub(metadata_bytes / MIB * MIB).max(share / 4);
        let size = |flag, auto_bytes: u64| match flag {
            CacheSize::Auto => auto_bytes / MIB * MIB,
            CacheSize::Bytes(size) => size.bytes(),
        };
        Self {
            pages: size(config.storage_page_cache_bytes, memory / 2),
            headers: size(config.storage_header_cache_bytes, memory / 4),
            chunks: size(config.storage_cache_bytes, memory / 8),
            // It holds the indexes of files, of which more data has more.
            blocks: size(config.storage_block_cache_bytes, share / 8),
        }
    }

    pub(crate) fn total(self) -> u64 {
        let sizes = [self.pages, self.headers, self.chunks, self.blocks];
        sizes.into_iter().fold(0, u64::saturating_add)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::Parser;
    use common_base::config::ByteSize;
    use common_base::memory::{MemoryBudget, ProcessRole};

    #[derive(clap::Parser)]
    struct CacheTestFlags {
        #[command(flatten)]
        storage: StorageConfig,
    }

    fn sizes(flags: &[&str]) -> CacheBudget {
        let mut config = CacheTestFlags::parse_from(std::iter::once(&"x").chain(flags)).storage;
        config.memory_budget = MemoryBudget::new(ByteSize::mib(512), ProcessRole::Storage);
        CacheBudget::new(&config)
    }

    #[test]
    fn caches_divide_their_share_unless_flags_override() {
        assert_eq!(sizes(&[]).total(), 64 << 20);
        let some = sizes(&["--storage.pageCacheBytes=64MiB", "--storage.cacheBytes=auto"]);
        assert_eq!((some.pages, some.chunks), (64 << 20, 8 << 20));
        assert!(CacheTestFlags::try_parse_from(["x", "--storage.cacheBytes=some"]).is_err());
    }
}
