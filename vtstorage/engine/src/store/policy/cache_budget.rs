//! Cache sizes: each is set by its flag or, without one, is a fraction of the memory available to the process. All
//! fractions add up to a quarter.

use crate::store::setup::cache_size::CacheSize;
use crate::store::setup::config::StorageConfig;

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

/// The memory size to assume if the system does not report it.
const FALLBACK_MEMORY_BYTES: u64 = 1 << 30;

impl CacheBudget {
    /// The sizes for a process that may use `memory` bytes.
    pub(crate) fn new(config: &StorageConfig, memory: Option<u64>) -> Self {
        let memory = memory.unwrap_or(FALLBACK_MEMORY_BYTES);
        let size = |flag, divisor| match flag {
            CacheSize::Auto => memory / divisor / MIB * MIB,
            CacheSize::Bytes(size) => size.bytes(),
        };
        Self {
            pages: size(config.storage_page_cache_bytes, 8),
            headers: size(config.storage_header_cache_bytes, 16),
            chunks: size(config.storage_cache_bytes, 32),
            blocks: size(config.storage_block_cache_bytes, 32),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::Parser;

    #[derive(clap::Parser)]
    struct CacheTestFlags {
        #[command(flatten)]
        storage: StorageConfig,
    }

    fn sizes(flags: &[&str], memory: Option<u64>) -> CacheBudget {
        let flags = CacheTestFlags::parse_from(std::iter::once(&"x").chain(flags));
        CacheBudget::new(&flags.storage, memory)
    }

    #[test]
    fn caches_use_a_quarter_of_memory_unless_flags_override() {
        let sum = |sizes: CacheBudget| sizes.pages + sizes.headers + sizes.chunks + sizes.blocks;
        assert_eq!(sum(sizes(&[], Some(4 << 30))), 1 << 30);
        assert_eq!(sum(sizes(&[], None)), FALLBACK_MEMORY_BYTES / 4);
        let some = sizes(
            &["--storage.pageCacheBytes=64MiB", "--storage.cacheBytes=auto"],
            Some(4 << 30),
        );
        assert_eq!((some.pages, some.chunks), (64 << 20, 128 << 20));
        assert!(CacheTestFlags::try_parse_from(["x", "--storage.cacheBytes=some"]).is_err());
    }
}
