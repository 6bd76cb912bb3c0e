//! Command-line flags of `vtinsert`: its listen addresses and the flags of its components.

use crate::cluster::ReplicationConfig;
use crate::config::InsertConfig;
use crate::listeners::OtherProtocolsConfig;
use crate::masking::MaskConfig;
use clap::{Args, Command};
use common_base::config::{ListenAddr, Period, ShortHelp};
use common_base::memory::MemoryConfig;
use common_base::telemetry::LoggerConfig;
use common_base::tls::OtlpGrpcTlsConfig;
use common_server::http::{ConnectionAgeConfig, HttpConfig, ListenAddrList};
use common_server::rpc::{SecretConfig, StorageNodesConfig};
use common_server::tenancy::TenantConfig;

/// All flags of an insert node.
#[derive(Args, Clone, Debug)]
#[command(next_help_heading = "HTTP")]
pub struct InsertNodeConfig {
    /// Address of the server that receives spans over HTTP and gRPC. With only a port, as in :10481, the server listens
    /// on all interfaces
    #[arg(
        long = "httpListenAddr",
        default_value = "127.0.0.1:10481",
        default_value_if("listen_on_all_interfaces", "true", ":10481"),
        value_name = "ADDR"
    )]
    pub http_listen_addr: ListenAddr,
    /// Additional addresses for OTLP, separated by commas, such as :4317,:4318. Each serves gRPC and HTTP. Default: none
    #[arg(
        long = "otlpGRPCListenAddr",
        default_value = "",
        value_name = "ADDR",
        help_heading = "Insert"
    )]
    pub otlp_grpc_listen_addr: ListenAddrList,
    #[command(flatten, next_help_heading = "Insert")]
    pub otlp_grpc_tls: OtlpGrpcTlsConfig,
    #[command(flatten)]
    pub http: HttpConfig,
    #[command(flatten)]
    pub connection_age: ConnectionAgeConfig,
    #[command(flatten, next_help_heading = "Cluster")]
    pub storage_nodes: StorageNodesConfig,
    #[command(flatten, next_help_heading = "Cluster")]
    pub secret: SecretConfig,
    #[command(flatten)]
    pub insert: InsertConfig,
    #[command(flatten)]
    pub other_protocols: OtherProtocolsConfig,
    #[command(flatten)]
    pub mask: MaskConfig,
    /// Reject spans that start further in the future than this
    #[arg(
        long = "futureRetention",
        default_value = "2d",
        value_name = "PERIOD",
        help_heading = "Insert"
    )]
    pub future_retention: Period,
    #[command(flatten)]
    pub replication: ReplicationConfig,
    #[command(flatten, next_help_heading = "Tenants")]
    pub tenants: TenantConfig,
    #[command(flatten)]
    pub memory: MemoryConfig,
    #[command(flatten)]
    pub logger: LoggerConfig,
}

const SHORT_HELP: ShortHelp = ShortHelp {
    about: "Insert node of vt: receives spans and replicates them to the storage nodes",
    commands: &[],
    flags: &[
        ("storageNode", "Storage nodes, separated by commas"),
        ("httpListenAddr", "OTLP over HTTP and gRPC"),
        ("otlpGRPCListenAddr", "More OTLP ports, such as :4317,:4318"),
        ("mask.config", "Rules that mask sensitive values"),
        ("cluster.secretFile", "Secret that all nodes share"),
        ("auth.config", "Users; without it, anyone can send"),
        ("memory.allowedBytes", "Memory budget; 0: automatic"),
        ("config", "TOML file whose keys are flag names"),
    ],
    example: &[
        "--storageNode=s1:10491,s2:10491,s3:10491",
        "--listenOnAllInterfaces --cluster.secretFile=secret",
    ],
};

/// Returns the clap command with the binary's name, version, description and short help, but no flags.
pub fn command() -> Command {
    let command = Command::new("vtinsert").version(common_base::version::with_commit()).about(
        "Insert node of the vt distributed tracing backend: receives spans and replicates them to the storage nodes",
    );
    SHORT_HELP.attach_to_server::<InsertNodeConfig>(command)
}

#[cfg(test)]
mod tests {
    use super::*;
    use common_base::config::build_command;

    #[test]
    fn short_help_is_valid() {
        let problems = SHORT_HELP.problems(&build_command::<InsertNodeConfig>(command()));
        assert!(problems.is_empty(), "{problems:#?}");
    }

    #[test]
    fn component_flags_do_not_conflict() {
        InsertNodeConfig::augment_args(command()).debug_assert();
    }
}
