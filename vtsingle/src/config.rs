//! The flags of `vtsingle`: its listen addresses and the flags of its components.

use clap::{Args, Command};
use common_base::config::{ListenAddr, ShortHelp};
use common_base::memory::MemoryConfig;
use common_base::telemetry::LoggerConfig;
use common_base::tls::OtlpGrpcTlsConfig;
use common_server::access::QueryTokenConfig;
use common_server::http::{ConnectionAgeConfig, HttpConfig, ListenAddrList};
use common_server::tenancy::TenantConfig;
use vtinsert::{InsertConfig, MaskConfig, OtherProtocolsConfig};
use vtselect::SelectConfig;
use vtstorage::admin::ConfirmationConfig;
use vtstorage::backups::BackupConfig;
use vtstorage::lifecycle::TieringConfig;
use vtstorage::snapshots::SnapshotConfig;
use vtstorage_engine::store::StorageConfig;

/// All flags of the single node.
#[derive(Args, Clone, Debug)]
#[command(next_help_heading = "HTTP")]
pub struct SingleConfig {
    /// Address of the HTTP server that receives spans and serves queries. With only a port, as in :10428, the server
    /// listens on all interfaces
    #[arg(
        long = "httpListenAddr",
        default_value = "127.0.0.1:10428",
        default_value_if("listen_on_all_interfaces", "true", ":10428"),
        value_name = "ADDR"
    )]
    pub http_listen_addr: ListenAddr,
    /// Addresses for OTLP, separated by commas. Each serves gRPC and HTTP. With :4317,:4318, SDKs on this host need no
    /// endpoint setting. An empty value disables them
    #[arg(
        long = "otlpGRPCListenAddr",
        default_value = "127.0.0.1:4317",
        default_value_if("listen_on_all_interfaces", "true", ":4317"),
        value_name = "ADDR",
        help_heading = "Insert"
    )]
    pub otlp_grpc_listen_addr: ListenAddrList,
    /// Additional address for OTLP that is skipped if it is in use, or if --otlpGRPCListenAddr is set. The container
    /// image sets it to :4318. Default: none
    #[arg(
        long = "otlp.optionalListenAddr",
        default_value = "",
        value_name = "ADDR",
        help_heading = "Insert"
    )]
    pub otlp_optional_listen_addr: ListenAddr,
    #[command(flatten, next_help_heading = "Insert")]
    pub otlp_grpc_tls: OtlpGrpcTlsConfig,
    #[command(flatten)]
    pub http: HttpConfig,
    #[command(flatten)]
    pub query_token: QueryTokenConfig,
    #[command(flatten)]
    pub connection_age: ConnectionAgeConfig,
    #[command(flatten)]
    pub insert: InsertConfig,
    #[command(flatten)]
    pub other_protocols: OtherProtocolsConfig,
    #[command(flatten)]
    pub mask: MaskConfig,
    #[command(flatten, next_help_heading = "Storage")]
    pub storage: StorageConfig,
    #[command(flatten, next_help_heading = "Storage")]
    pub confirmation: ConfirmationConfig,
    #[command(flatten, next_help_heading = "Storage")]
    pub snapshots: SnapshotConfig,
    #[command(flatten, next_help_heading = "Bucket")]
    pub tiering: TieringConfig,
    #[command(flatten, next_help_heading = "Backups")]
    pub backups: BackupConfig,
    #[command(flatten, next_help_heading = "Queries")]
    pub select: SelectConfig,
    #[command(flatten, next_help_heading = "Tenants")]
    pub tenants: TenantConfig,
    #[command(flatten)]
    pub memory: MemoryConfig,
    #[command(flatten)]
    pub logger: LoggerConfig,
}

const SHORT_HELP: ShortHelp = ShortHelp {
    about: "The vt tracing backend in one process: receives, stores and queries spans",
    commands: &[],
    flags: &[
        ("storageDataPath", "Directory for stored spans"),
        ("retentionPeriod", "How long spans are kept"),
        (
            "retention.maxDiskUsagePercent",
            "Delete the oldest day above this; 0: off",
        ),
        ("httpListenAddr", "Web UI, queries and OTLP/HTTP"),
        ("otlpGRPCListenAddr", "OTLP ports, such as :4317,:4318"),
        ("bucket.url", "Object storage for older spans"),
        ("backup.url", "Location of backups"),
        ("notifier.url", "Alertmanager that receives anomalies"),
        ("auth.config", "Users and permissions"),
        ("memory.allowedBytes", "Memory budget; 0: automatic"),
        ("config", "TOML file whose keys are flag names"),
    ],
    example: &["--storageDataPath=vt-data --retentionPeriod=30d"],
};

/// Returns the clap command with the binary's name, version, description and short help, but no flags.
pub fn command() -> Command {
    let command = Command::new("vtsingle").version(common_base::version::with_commit()).about(
        "The vt distributed tracing backend in a single process: receives spans, stores them on disk and serves queries",
    );
    SHORT_HELP.attach_to_server::<SingleConfig>(command)
}

#[cfg(test)]
mod tests {
    use super::*;
    use common_base::config::{LoadOutcome, build_command, load};

    #[test]
    fn short_help_is_valid() {
        let problems = SHORT_HELP.problems(&build_command::<SingleConfig>(command()));
        assert!(problems.is_empty(), "{problems:#?}");
    }

    #[test]
    fn only_default_addresses_are_widened() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, "listenOnAllInterfaces = false").unwrap();
        let config_flag = format!("--config={}", file.path().display());
        let loopback = ["127.0.0.1:10428", "127.0.0.1:4317"];
        let all = [":10428", ":4317"];
        for (is_packaged, flag, expected) in [
            (false, "--retentionPeriod=1d", loopback),
            (false, "--listenOnAllInterfaces", all),
            (false, "--httpListenAddr=:1", [":1", "127.0.0.1:4317"]),
            (true, "--retentionPeriod=1d", all),
            (true, "--httpListenAddr=127.0.0.1:1", ["127.0.0.1:1", ":4317"]),
            (true, "--envflag.enable=false", all),
            (true, "--envflag.prefix=VM_", all),
            (true, "--listenOnAllInterfaces=false", loopback),
            (true, config_flag.as_str(), loopback),
        ] {
            let variable = is_packaged.then(|| ("VT_listenOnAllInterfaces".into(), "true".into()));
            let loaded = load::<SingleConfig>(command(), ["vtsingle".into(), flag.into()], variable);
            let LoadOutcome::Run(config, flags) = loaded.unwrap() else {
                panic!("no help was requested");
            };
            assert_eq!(config.http_listen_addr.to_string(), expected[0], "{flag}");
            assert_eq!(config.otlp_grpc_listen_addr, expected[1].parse().unwrap(), "{flag}");
            assert_eq!(flags.get("httpListenAddr").unwrap().value, expected[0], "{flag}");
        }
    }

    #[test]
    fn flags_of_the_components_do_not_clash() {
        SingleConfig::augment_args(command()).debug_assert();
    }
}
