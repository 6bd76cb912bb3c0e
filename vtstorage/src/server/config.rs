//! The flags of the server.

use clap::Args;
use common::config::ByteSize;

/// How much other nodes may ask for at a time.
#[derive(Args, Clone, PartialEq, Debug)]
pub struct ServerConfig {
    /// Maximum number of queries from other nodes that run at the same time. Further ones are refused. 0: 128 for
    /// each CPU, but at least 2048
    #[arg(long = "storage.maxConcurrentQueries", default_value_t = 0)]
    pub storage_max_concurrent_queries: usize,

    /// Maximum memory for one query from another node, unless that node asks for less. Unless --storage.maxQueryMemory is set,
    /// one query gets at most half of what there is for all
    #[arg(long = "storage.maxMemoryPerQuery", default_value = "512MiB")]
    pub storage_max_memory_per_query: ByteSize,

    /// Memory that all queries from other nodes may use together. When it runs short, large queries wait for the oldest of
    /// them. 0: --storage.maxMemoryPerQuery times the number of CPUs, at least 4 and at most 16 times, but no more than half
    /// of the available memory, which is that of the machine or the limit of the container. Memory for received spans is set
    /// aside first
    #[arg(long = "storage.maxQueryMemory", default_value = "0")]
    pub storage_max_query_memory: ByteSize,

    /// Maximum size of all writes from other nodes that are processed at the same time. Further ones are told to retry
    /// later
    #[arg(long = "storage.maxWriteBytesInFlight", default_value = "256MiB")]
    pub storage_max_write_bytes_in_flight: ByteSize,

    /// No flag: bytes that the store may take for spans that are in no block yet
    #[arg(skip)]
    pub head_bytes: u64,
}

impl ServerConfig {
    /// `--storage.maxConcurrentQueries`, or by CPUs.
    pub(super) fn concurrent_queries(&self) -> usize {
        match self.storage_max_concurrent_queries {
            0 => (128 * std::thread::available_parallelism().map_or(2, |n| n.get())).max(2048),
            most => most,
        }
    }
}

impl Default for ServerConfig {
    /// Each flag's default.
    fn default() -> Self {
        Self {
            storage_max_concurrent_queries: 0,
            storage_max_memory_per_query: ByteSize::mib(512),
            storage_max_query_memory: ByteSize::default(),
            storage_max_write_bytes_in_flight: ByteSize::mib(256),
            head_bytes: 0,
        }
    }
}
