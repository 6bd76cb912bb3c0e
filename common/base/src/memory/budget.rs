//! Divides the memory budget among its consumers. All shares are defined here.

use super::config::MemoryConfig;
use crate::config::ByteSize;
use metrics::Gauge;

/// The memory that a process needs besides queries and caches. With little memory, it gives up less than this.
const RESERVED_WITH_STORAGE: ByteSize = ByteSize::mib(336);
const RESERVED_WITHOUT_STORAGE: ByteSize = ByteSize::mib(128);

/// Determines which consumers share the budget.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ProcessRole {
    Insert,
    Select,
    /// A storage node, or `vtsingle`.
    Storage,
}

/// A part of a process that limits its own memory.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum MemoryConsumer {
    /// Writes in progress, from their bodies to their decoded batches.
    Requests,
    /// The compression contexts of an insert node's streams to the storage nodes.
    WriteStreams,
    /// Spans that are not in a block yet, or that a query still reads from memory.
    Heads,
    /// RocksDB's memtables.
    WriteBuffers,
    /// The ids of recent requests and spans.
    Deduplication,
    /// The caches of the local store.
    Caches,
    /// What the local store keeps in memory about its blocks, services and rollups. It grows with the stored data, and
    /// the caches make room for it.
    Metadata,
    BucketCache,
    /// Queries, including the files that they parse and the responses that they render.
    Queries,
    RollupBuilds,
    /// Transfers, repairs and the verification of replicas.
    Replication,
}

impl MemoryConsumer {
    fn label(self) -> &'static str {
        match self {
            Self::Requests => "requests",
            Self::WriteStreams => "write_streams",
            Self::Heads => "heads",
            Self::WriteBuffers => "write_buffers",
            Self::Deduplication => "deduplication",
            Self::Caches => "caches",
            Self::Metadata => "metadata",
            Self::BucketCache => "bucket_cache",
            Self::Queries => "queries",
            Self::RollupBuilds => "rollup_builds",
            Self::Replication => "replication",
        }
    }

    /// Exports the limit that is in effect.
    pub fn report_limit(self, bytes: u64) {
        metrics::describe_gauge!(
            "vt_memory_limit_bytes",
            "Memory limit by consumer: a share of --memory.allowedBytes, or the consumer's own flag"
        );
        metrics::describe_gauge!("vt_memory_used_bytes", "Memory in use, by consumer");
        metrics::gauge!("vt_memory_limit_bytes", "consumer" => self.label()).set(bytes as f64);
    }

    /// Returns the gauge for the bytes in use.
    pub fn usage_gauge(self) -> Gauge {
        metrics::gauge!("vt_memory_used_bytes", "consumer" => self.label())
    }
}

/// The memory that a process may use.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct MemoryBudget {
    allowed: ByteSize,
    role: ProcessRole,
}

impl MemoryBudget {
    pub fn new(allowed: ByteSize, role: ProcessRole) -> Self {
        Self { allowed, role }
    }

    pub fn allowed(self) -> ByteSize {
        self.allowed
    }

    /// Returns the most that a consumer should use. Only queries and caches gain from ample memory: the others stop at
    /// the defaults of their flags.
    pub fn share(self, consumer: MemoryConsumer) -> ByteSize {
        let allowed = self.allowed.bytes();
        let reserved = match self.role {
            ProcessRole::Storage => RESERVED_WITH_STORAGE,
            ProcessRole::Insert | ProcessRole::Select => RESERVED_WITHOUT_STORAGE,
        };
        let spare = allowed.saturating_sub(reserved.bytes());
        whole_mebibytes(match consumer {
            MemoryConsumer::Requests if self.role == ProcessRole::Insert => allowed / 4,
            MemoryConsumer::Requests | MemoryConsumer::WriteStreams => allowed / 8,
            MemoryConsumer::Heads | MemoryConsumer::RollupBuilds => allowed / 12,
            MemoryConsumer::Replication => allowed / 6,
            MemoryConsumer::WriteBuffers => allowed / 16,
            MemoryConsumer::Deduplication => allowed / 24,
            MemoryConsumer::Caches => (spare / 4).max(allowed / 8),
            MemoryConsumer::Metadata => allowed / 2,
            MemoryConsumer::BucketCache => (spare / 6).max(allowed / 16),
            MemoryConsumer::Queries => (spare / 5 * 3).max(allowed / 5),
        })
    }

    /// Returns how many writes may be decoded at once. A container often sees all CPUs of its host.
    pub fn concurrent_decodes(self) -> usize {
        (self.allowed.as_usize() / ByteSize::mib(128).as_usize()).max(1)
    }

    /// Returns the default number of query threads. Each needs buffers that no query accounts for.
    pub fn query_threads(self) -> usize {
        self.query_threads_with(std::thread::available_parallelism().map_or(1, usize::from))
    }

    fn query_threads_with(self, cpus: usize) -> usize {
        cpus.min(self.allowed.as_usize() / ByteSize::mib(32).as_usize()).max(1)
    }

    /// Returns the size of the largest request that the process can store in one piece. Until its spans are in a block,
    /// it exists in about five forms.
    pub fn largest_request(self) -> ByteSize {
        whole_mebibytes(self.allowed.bytes() / 14)
    }
}

impl Default for MemoryBudget {
    /// Returns the budget of a storage node without flags.
    fn default() -> Self {
        MemoryConfig::default().budget(ProcessRole::Storage)
    }
}

fn whole_mebibytes(bytes: u64) -> ByteSize {
    ByteSize::mib(bytes >> 20)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_consumer_gets_memory_from_the_smallest_budget() {
        use MemoryConsumer::*;
        let budget = MemoryBudget::new(ByteSize::mib(128), ProcessRole::Storage);
        let consumers = [
            Requests,
            Heads,
            WriteBuffers,
            Deduplication,
            Caches,
            BucketCache,
            Queries,
            RollupBuilds,
            Replication,
        ];
        let shares = consumers.map(|consumer| budget.share(consumer).bytes());
        assert!(!shares.contains(&0), "{shares:?}");
        assert!(shares.iter().sum::<u64>() < 128 << 20, "{shares:?}");
    }

    #[test]
    fn little_memory_limits_the_threads_of_many_cpus() {
        let threads =
            |allowed| [1, 16, 64].map(|cpus| MemoryBudget::new(allowed, ProcessRole::Storage).query_threads_with(cpus));
        assert_eq!(threads(ByteSize::mib(512)), [1, 16, 16]);
        assert_eq!(threads(ByteSize::gib(64)), [1, 16, 64]);
    }

    #[test]
    fn containers_of_one_gibibyte_accept_requests_of_the_default_size() {
        let budget = MemoryBudget::new(ByteSize::mib(921), ProcessRole::Storage);
        assert!(budget.largest_request() >= ByteSize::mib(64));
    }
}
