//! Command-line flags for the gRPC server.

use clap::Args;
use common_base::config::{ByteSize, EffectiveFlags};
use common_base::memory::{MemoryBudget, MemoryConsumer};
use common_server::http::ConnectionLimits;
use common_server::rpc::write_frames;

/// Maximum size of a write or a checkpoint from another node, including its framing.
const MAX_BODY_BYTES: u64 = write_frames::MAX_WRITE_BYTES as u64 + (16 << 20);

/// Limits on the concurrent requests of other nodes.
#[derive(Args, Clone, PartialEq, Debug)]
pub struct ServerConfig {
    /// Maximum number of concurrent queries from other nodes. Additional queries are rejected. 0: 128 per CPU, but at
    /// least 2048
    #[arg(long = "storage.maxConcurrentQueries", default_value_t = 0)]
    pub storage_max_concurrent_queries: usize,

    /// Maximum memory for one query from another node, unless that node requests a lower limit. If
    /// --storage.maxQueryMemory is not set, one query gets at most half of the total query memory
    #[arg(long = "storage.maxMemoryPerQuery", default_value = "512MiB")]
    pub storage_max_memory_per_query: ByteSize,

    /// Total memory for all queries from other nodes. When it runs low, large queries wait for the oldest one to
    /// finish. 0: --storage.maxMemoryPerQuery times the number of CPUs (a factor from 4 to 16), but at most the
    /// queries' share of --memory.allowedBytes
    #[arg(long = "storage.maxQueryMemory", default_value = "0")]
    pub storage_max_query_memory: ByteSize,

    /// Maximum total size of the writes from other nodes that are processed concurrently. Senders of additional writes
    /// are told to retry later. The default is lower with little memory (--memory.allowedBytes)
    #[arg(long = "storage.maxWriteBytesInFlight", default_value = "256MiB")]
    pub storage_max_write_bytes_in_flight: ByteSize,

    /// Not a flag: the budget of the whole process.
    #[arg(skip)]
    pub memory_budget: MemoryBudget,
}

impl ServerConfig {
    /// Lowers the limits that the operator has not set to their shares of the budget.
    pub fn apply_memory_budget(&mut self, budget: MemoryBudget, flags: &mut EffectiveFlags) {
        self.memory_budget = budget;
        flags.limit_default(
            "storage.maxWriteBytesInFlight",
            &mut self.storage_max_write_bytes_in_flight,
            budget.share(MemoryConsumer::Requests),
        );
    }

    /// Adapts the limits of a listener to the calls of other nodes.
    pub(crate) fn adjust_connection_limits(&self, limits: &mut ConnectionLimits) {
        limits.body.max_bytes = MAX_BODY_BYTES;
        limits.unread_bytes = self.storage_max_write_bytes_in_flight.bytes() / 2;
        // A select node sends all queries on one connection, and considers this node down if a call has to wait there.
        let queries = u32::try_from(self.concurrent_queries()).unwrap_or(u32::MAX);
        limits.max_streams = limits.max_streams.saturating_add(queries);
    }

    /// Returns `--storage.maxConcurrentQueries`, or a default based on the number of CPUs.
    pub(super) fn concurrent_queries(&self) -> usize {
        match self.storage_max_concurrent_queries {
            0 => (128 * std::thread::available_parallelism().map_or(2, |n| n.get())).max(2048),
            limit => limit,
        }
    }
}

impl Default for ServerConfig {
    /// Returns the default of each flag.
    fn default() -> Self {
        Self {
            storage_max_concurrent_queries: 0,
            storage_max_memory_per_query: ByteSize::mib(512),
            storage_max_query_memory: ByteSize::default(),
            storage_max_write_bytes_in_flight: ByteSize::mib(256),
            memory_budget: MemoryBudget::default(),
        }
    }
}
