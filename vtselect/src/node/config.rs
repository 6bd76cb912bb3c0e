//! Command-line flags of `vtselect`: its listen address and the flags of its components.

use crate::config::SelectConfig;
use crate::federation::MemberCredentialsConfig;
use clap::{Args, Command};
use common_base::config::{ListenAddr, Period, ShortHelp};
use common_base::memory::MemoryConfig;
use common_base::telemetry::LoggerConfig;
use common_cluster::DEFAULT_SLOW_NODE_THRESHOLD_MILLIS;
use common_server::access::QueryTokenConfig;
use common_server::http::{ConnectionAgeConfig, HttpConfig, OriginPattern};
use common_server::rpc::{SecretConfig, StorageNodesConfig};
use common_server::tenancy::TenantConfig;

/// All flags of a select node.
#[derive(Args, Clone, Debug)]
#[command(next_help_heading = "HTTP")]
pub struct SelectNodeConfig {
    /// Address of the HTTP server for queries. With only a port, as in :10471, the server listens on all interfaces
    #[arg(
        long = "httpListenAddr",
        default_value = "127.0.0.1:10471",
        default_value_if("listen_on_all_interfaces", "true", ":10471"),
        value_name = "ADDR"
    )]
    pub http_listen_addr: ListenAddr,
    /// Origins that may call the query APIs from a browser (CORS) when there is no --auth.config, such as https://portal.example. *
    /// matches any part of a name; * alone allows all origins. Default: none
    #[arg(long = "http.corsOrigins", value_delimiter = ',', value_name = "SITES")]
    pub http_cors_origins: Vec<OriginPattern>,
    #[command(flatten)]
    pub http: HttpConfig,
    #[command(flatten)]
    pub query_token: QueryTokenConfig,
    #[command(flatten)]
    pub connection_age: ConnectionAgeConfig,
    #[command(flatten, next_help_heading = "Cluster")]
    pub storage_nodes: StorageNodesConfig,
    #[command(flatten, next_help_heading = "Cluster")]
    pub member_credentials: MemberCredentialsConfig,
    #[command(flatten, next_help_heading = "Cluster")]
    pub secret: SecretConfig,
    /// Zone of this node, as on the storage nodes. Searches, lookups of traces and exports prefer replicas in this
    /// zone. Default: no preference
    #[arg(
        long = "cluster.zone",
        default_value = "",
        value_name = "NAME",
        help_heading = "Cluster"
    )]
    pub cluster_zone: String,
    #[command(flatten, next_help_heading = "Queries")]
    pub select: SelectConfig,
    /// Number of threads that execute queries. 0: one per CPU, but at most one per 32 MiB of --memory.allowedBytes
    #[arg(
        long = "search.queryThreads",
        default_value_t = 0,
        value_name = "N",
        help_heading = "Queries"
    )]
    pub search_query_threads: usize,
    /// A read is also sent to other replicas if one storage node is this late, and a node that is persistently this
    /// late is avoided. 0: always wait
    #[arg(
        long = "search.slowNodeThreshold",
        default_value_t = Period::from_millis(DEFAULT_SLOW_NODE_THRESHOLD_MILLIS),
        value_name = "PERIOD",
        help_heading = "Queries"
    )]
    pub search_slow_node_threshold: Period,
    #[command(flatten, next_help_heading = "Tenants")]
    pub tenants: TenantConfig,
    #[command(flatten)]
    pub memory: MemoryConfig,
    #[command(flatten)]
    pub logger: LoggerConfig,
}

const SHORT_HELP: ShortHelp = ShortHelp {
    about: "Select node of vt: serves queries over the data on the storage nodes",
    commands: &[],
    flags: &[
        ("storageNode", "Storage nodes, separated by commas"),
        ("httpListenAddr", "Web UI and query APIs"),
        ("search.maxQueryDuration", "Time limit of a query"),
        ("notifier.url", "Alertmanager that receives anomalies"),
        ("cluster.secretFile", "Secret that all nodes share"),
        ("auth.config", "Users and permissions"),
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
    let command = Command::new("vtselect")
        .version(common_base::version::with_commit())
        .about("Select node of the vt distributed tracing backend: serves queries over the data on the storage nodes");
    SHORT_HELP.attach_to_server::<SelectNodeConfig>(command)
}

#[cfg(test)]
mod tests {
    use super::*;
    use common_base::config::build_command;

    #[test]
    fn short_help_is_valid() {
        let problems = SHORT_HELP.problems(&build_command::<SelectNodeConfig>(command()));
        assert!(problems.is_empty(), "{problems:#?}");
    }

    #[test]
    fn component_flags_do_not_conflict() {
        SelectNodeConfig::augment_args(command()).debug_assert();
    }
}
