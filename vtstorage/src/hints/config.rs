//! Command-line flags for hinted handoff.

use common_base::config::ByteSize;

/// Flags of a clustered storage node for the writes that other nodes missed.
#[derive(Clone, Debug, clap::Args)]
pub struct HintConfig {
    /// Maximum disk space for hints: writes that this node stores for unreachable nodes (hinted handoff). When it is
    /// used up, clients are told to retry later
    #[arg(long = "cluster.maxHintBytes", default_value = "8GiB")]
    pub cluster_max_hint_bytes: ByteSize,

    /// Maximum rate, in compressed bytes per second, at which hints are sent to a node that is reachable again
    #[arg(long = "cluster.hintBytesPerSecond", default_value = "32MiB")]
    pub cluster_hint_bytes_per_second: ByteSize,
}
