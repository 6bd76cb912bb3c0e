//! Command-line flags for replicated writes.

use common_base::config::{ByteSize, Period};
use common_base::memory::MemoryBudget;
use common_cluster::DEFAULT_SLOW_NODE_THRESHOLD_MILLIS;

/// Settings for writing spans to storage nodes.
#[derive(clap::Args, Clone, Debug)]
#[command(next_help_heading = "Replication")]
pub struct ReplicationConfig {
    /// How long the cluster may take to store a request. After that, the client is told to retry
    #[arg(long = "write.timeout", default_value_t = DEFAULT_WRITE_TIMEOUT, value_name = "PERIOD")]
    pub write_timeout: Period,
    /// How long a storage node may take to store spans. After that, the request continues without it, and the node is
    /// marked as stale
    #[arg(long = "write.replicaTimeout", default_value_t = DEFAULT_REPLICA_TIMEOUT, value_name = "PERIOD")]
    pub write_replica_timeout: Period,
    /// Requests stop waiting for a storage node whose writes persistently take this much longer than those of the other
    /// nodes, and three times as long. 0: always wait
    #[arg(long = "write.slowNodeThreshold", default_value_t = DEFAULT_SLOW_NODE_THRESHOLD, value_name = "PERIOD")]
    pub write_slow_node_threshold: Period,
    /// Minimum number of replicas that must store a request before it is acknowledged. Applies while fewer storage
    /// nodes are in sync than --replicationFactor requires
    #[arg(long = "write.minReplicas", default_value_t = 1, value_parser = clap::value_parser!(u8).range(1..), value_name = "N")]
    pub write_min_copies: u8,
    /// How long the spans of a request wait to be batched with other requests' spans for the same storage nodes
    #[arg(long = "insert.coalesceDuration", help_heading = "Tuning", default_value_t = DEFAULT_COALESCE_DURATION, value_name = "PERIOD")]
    pub insert_coalesce_duration: Period,
    /// The wait of --insert.coalesceDuration is extended up to this time while further requests keep arriving
    #[arg(long = "insert.maxCoalesceDuration", help_heading = "Tuning", default_value_t = DEFAULT_MAX_COALESCE_DURATION, value_name = "PERIOD")]
    pub insert_max_coalesce_duration: Period,
    /// A batch of spans for the same storage nodes is sent as soon as it reaches this size, before compression
    #[arg(long = "insert.coalesceBytes", help_heading = "Tuning", default_value_t = DEFAULT_COALESCE_BYTES, value_name = "SIZE")]
    pub insert_coalesce_bytes: ByteSize,
    /// Maximum number of compressed bytes in flight to one storage node. Further spans wait
    #[arg(long = "insert.maxInflightBytesPerNode", default_value_t = DEFAULT_INFLIGHT_BYTES_PER_NODE, value_name = "SIZE")]
    pub insert_max_inflight_bytes_per_node: ByteSize,
    /// Not a flag: the budget of the whole process.
    #[arg(skip)]
    pub memory_budget: MemoryBudget,
    /// Not a flag: true if users are confined to tenants, which then share no compression context.
    #[arg(skip)]
    pub separates_tenants: bool,
}

const DEFAULT_WRITE_TIMEOUT: Period = Period::from_secs(10);
const DEFAULT_REPLICA_TIMEOUT: Period = Period::from_secs(4);
const DEFAULT_SLOW_NODE_THRESHOLD: Period = Period::from_millis(DEFAULT_SLOW_NODE_THRESHOLD_MILLIS);
const DEFAULT_COALESCE_DURATION: Period = Period::from_millis(5);
const DEFAULT_MAX_COALESCE_DURATION: Period = Period::from_millis(50);
const DEFAULT_COALESCE_BYTES: ByteSize = ByteSize::kib(512);
const DEFAULT_INFLIGHT_BYTES_PER_NODE: ByteSize = ByteSize::mib(32);

impl Default for ReplicationConfig {
    /// Returns the default values of the flags.
    fn default() -> Self {
        Self {
            write_timeout: DEFAULT_WRITE_TIMEOUT,
            write_replica_timeout: DEFAULT_REPLICA_TIMEOUT,
            write_slow_node_threshold: DEFAULT_SLOW_NODE_THRESHOLD,
            write_min_copies: 1,
            insert_coalesce_duration: DEFAULT_COALESCE_DURATION,
            insert_max_coalesce_duration: DEFAULT_MAX_COALESCE_DURATION,
            insert_coalesce_bytes: DEFAULT_COALESCE_BYTES,
            insert_max_inflight_bytes_per_node: DEFAULT_INFLIGHT_BYTES_PER_NODE,
            memory_budget: MemoryBudget::default(),
            separates_tenants: false,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::{Args, FromArgMatches};

    #[test]
    fn flag_defaults_match_default_impl() {
        let command = ReplicationConfig::augment_args(clap::Command::new("test").no_binary_name(true));
        let parsed = ReplicationConfig::from_arg_matches(&command.get_matches_from([""; 0])).unwrap();
        assert_eq!(format!("{parsed:?}"), format!("{:?}", ReplicationConfig::default()));
    }
}
