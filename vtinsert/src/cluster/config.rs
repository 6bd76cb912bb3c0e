//! The flags of writing to a cluster.

use common::config::{ByteSize, Period};

/// How spans are written to storage nodes.
#[derive(clap::Args, Clone, Debug)]
#[command(next_help_heading = "Replication")]
pub struct ReplicationConfig {
    /// How long the cluster may take to store a request. After that, the client is told to retry
    #[arg(long = "write.timeout", default_value_t = TIMEOUT, value_name = "PERIOD")]
    pub write_timeout: Period,
    /// How long a storage node may take to store spans. After that, the request continues without it, and the node is
    /// marked as stale
    #[arg(long = "write.replicaTimeout", default_value_t = REPLICA_TIMEOUT, value_name = "PERIOD")]
    pub write_replica_timeout: Period,
    /// Minimum number of replicas that must store a request before it is acknowledged. Applies while fewer storage
    /// nodes are in sync than --replicationFactor requires
    #[arg(long = "write.minCopies", default_value_t = 1, value_parser = clap::value_parser!(u8).range(1..), value_name = "N")]
    pub write_min_copies: u8,
    /// How long the spans of a request wait to be batched with other requests' spans for the same storage nodes
    #[arg(long = "insert.coalesceDuration", default_value_t = COALESCE_DURATION, value_name = "PERIOD")]
    pub insert_coalesce_duration: Period,
    /// A batch of spans for the same storage nodes is sent as soon as it reaches this size, before compression
    #[arg(long = "insert.coalesceBytes", default_value_t = COALESCE_BYTES, value_name = "SIZE")]
    pub insert_coalesce_bytes: ByteSize,
    /// Maximum number of compressed bytes in flight to one storage node. Further spans wait
    #[arg(long = "insert.maxInflightBytesPerNode", default_value_t = INFLIGHT_BYTES, value_name = "SIZE")]
    pub insert_max_inflight_bytes_per_node: ByteSize,
}

const TIMEOUT: Period = Period::from_secs(10);
const REPLICA_TIMEOUT: Period = Period::from_secs(4);
const COALESCE_DURATION: Period = Period::from_millis(5);
const COALESCE_BYTES: ByteSize = ByteSize::kib(256);
const INFLIGHT_BYTES: ByteSize = ByteSize::mib(32);

impl Default for ReplicationConfig {
    /// What the flags are when none is given.
    fn default() -> Self {
        Self {
            write_timeout: TIMEOUT,
            write_replica_timeout: REPLICA_TIMEOUT,
            write_min_copies: 1,
            insert_coalesce_duration: COALESCE_DURATION,
            insert_coalesce_bytes: COALESCE_BYTES,
            insert_max_inflight_bytes_per_node: INFLIGHT_BYTES,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::{Args, FromArgMatches};

    #[test]
    fn defaults_of_the_flags_and_of_the_type_agree() {
        let command = ReplicationConfig::augment_args(clap::Command::new("test").no_binary_name(true));
        let parsed = ReplicationConfig::from_arg_matches(&command.get_matches_from([""; 0])).unwrap();
        assert_eq!(format!("{parsed:?}"), format!("{:?}", ReplicationConfig::default()));
    }
}
