//! The flags of `vtstorage`: those of its components, and its listen address.

use crate::admin::ConfirmationConfig;
use crate::backups::{BackupConfig, RestoreNodeSelector};
use crate::hints::HintConfig;
use crate::lifecycle::TieringConfig;
use crate::server::ServerConfig;
use crate::snapshots::SnapshotConfig;
use crate::transfer::TransferConfig;
use clap::{Args, Command};
use common_base::config::{ListenAddr, ShortHelp};
use common_base::memory::MemoryConfig;
use common_base::telemetry::LoggerConfig;
use common_base::tls::InternalTlsConfig;
use common_cluster::DEFAULT_SLOT_COUNT;
use common_server::http::HttpConfig;
use common_server::rpc::SecretConfig;
use vtstorage_engine::store::StorageConfig;
use vtstorage_raft::ClusterConfig;

/// All flags of a storage node.
#[derive(Args, Clone, Debug)]
#[command(next_help_heading = "HTTP")]
pub struct StorageNodeConfig {
    /// Address to listen on for HTTP and for gRPC requests from other nodes. With only a port, as in :10491, the server
    /// listens on all interfaces
    #[arg(
        long = "httpListenAddr",
        default_value = "127.0.0.1:10491",
        default_value_if("listen_on_all_interfaces", "true", ":10491"),
        value_name = "ADDR"
    )]
    pub http_listen_addr: ListenAddr,
    #[command(flatten)]
    pub http: HttpConfig,
    #[command(flatten, next_help_heading = "Cluster")]
    pub cluster: ClusterConfig,
    #[command(flatten, next_help_heading = "Cluster")]
    pub secret: SecretConfig,
    #[command(flatten, next_help_heading = "Cluster")]
    pub internal_tls: InternalTlsConfig,
    #[command(flatten, next_help_heading = "Cluster")]
    pub hints: HintConfig,
    #[command(flatten, next_help_heading = "Cluster")]
    pub transfers: TransferConfig,
    #[command(flatten, next_help_heading = "Storage")]
    pub storage: StorageConfig,
    #[command(flatten, next_help_heading = "Storage")]
    pub confirmation: ConfirmationConfig,
    #[command(flatten, next_help_heading = "Storage")]
    pub snapshots: SnapshotConfig,
    /// The node to restore from a cluster backup in --storage.restoreFrom: its position in `vtctl backup list`, counted
    /// from 0, or the name of a StatefulSet's pod, which ends with that number. A pod whose number is beyond the
    /// backup's nodes starts empty. Default: this node's position among the sorted --cluster.peers, if they are as many
    /// as the backup's nodes
    #[arg(long = "storage.restoreNode", value_name = "NODE", help_heading = "Storage")]
    pub storage_restore_node: Option<RestoreNodeSelector>,
    #[command(flatten, next_help_heading = "Storage")]
    pub server: ServerConfig,
    #[command(flatten, next_help_heading = "Bucket")]
    pub tiering: TieringConfig,
    #[command(flatten, next_help_heading = "Backups")]
    pub backups: BackupConfig,
    #[command(flatten)]
    pub memory: MemoryConfig,
    #[command(flatten)]
    pub logger: LoggerConfig,
    /// Number of slots in a cluster that this node bootstraps, a power of two. For tests: fewer slots need less CPU
    #[arg(long = "debug.slots", hide = true, default_value_t = DEFAULT_SLOT_COUNT, value_parser = parse_slots)]
    pub debug_slots: u16,
}

#[derive(Debug, thiserror::Error)]
#[error("the number of slots must be a power of two, at most 32768")]
struct InvalidSlotCount;

fn parse_slots(text: &str) -> Result<u16, InvalidSlotCount> {
    let slots = text.parse::<u16>().ok().filter(|slots| slots.is_power_of_two());
    slots.ok_or(InvalidSlotCount)
}

const SHORT_HELP: ShortHelp = ShortHelp {
    about: "Storage node of vt: stores spans on disk and replicates them within a cluster",
    commands: &[],
    flags: &[
        ("storageDataPath", "Directory for stored spans"),
        ("retentionPeriod", "How long spans are kept"),
        (
            "retention.maxDiskUsagePercent",
            "Delete the oldest day above this; 0: off",
        ),
        ("httpListenAddr", "Address for other nodes and vtctl"),
        ("cluster.peers", "Storage nodes, separated by commas"),
        ("cluster.advertiseAddr", "Address at which others reach this node"),
        ("cluster.secretFile", "Secret that all nodes share"),
        ("replicationFactor", "Number of replicas of each span"),
        ("bucket.url", "Object storage for older spans"),
        ("backup.url", "Location of backups"),
        ("memory.allowedBytes", "Memory budget; 0: automatic"),
        ("config", "TOML file whose keys are flag names"),
    ],
    example: &[
        "--storageDataPath=vt-data --cluster.advertiseAddr=s1:10491",
        "--cluster.peers=s1:10491,s2:10491,s3:10491",
        "--listenOnAllInterfaces --cluster.secretFile=secret",
    ],
};

/// Returns the clap command with the binary's name, version, description and short help, but no flags.
pub fn command() -> Command {
    let command = Command::new("vtstorage").version(common_base::version::with_commit()).about(
        "Storage node of vt, a distributed tracing backend: stores spans on disk and replicates them within a cluster",
    );
    SHORT_HELP.attach_to_server::<StorageNodeConfig>(command)
}

#[cfg(test)]
mod tests {
    use super::*;
    use common_base::config::build_command;

    #[test]
    fn short_help_is_valid() {
        let problems = SHORT_HELP.problems(&build_command::<StorageNodeConfig>(command()));
        assert!(problems.is_empty(), "{problems:#?}");
    }

    #[test]
    fn component_flags_do_not_conflict() {
        StorageNodeConfig::augment_args(command()).debug_assert();
    }
}
