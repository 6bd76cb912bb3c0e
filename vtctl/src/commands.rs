//! Command-line definitions, with the `--help` text of each command. The `dispatch` module translates commands to
//! requests.

use super::alert_preview::AlertPreviewArguments;
use super::archive::ArchiveArguments;
use super::argument_error::ArgumentError;
use super::backup::BackupAction;
use super::bucket::BucketAction;
use super::connection::ConnectionConfig;
use super::downsampling::DownsamplingArguments;
use super::erase::EraseArguments;
use super::export::ExportArguments;
use super::import::ImportArguments;
use super::login::LoginArguments;
use super::mask::MaskAction;
use super::output_help;
use super::suggestions::suggest_subcommands;
use super::tenant::TenantRef;
use super::usage::UsageArguments;
use super::verdict::VerdictArguments;
use clap::{CommandFactory as _, FromArgMatches as _, Parser, Subcommand};
use clap_complete::Shell;
use common_base::config::{Period, ShortHelp};
use common_model::date::Date;
use serde_json::{Value, json};
use std::ffi::OsString;

/// Footer of each command's help, so that the help itself need not list the shared flags.
const SHARED_FLAGS_NOTE: &str =
    "See `vtctl --help` for the flags of all commands: --addr, --yes, --json, TLS and credentials.";

const SHORT_HELP: ShortHelp = ShortHelp {
    about: "Inspect and administer a vt cluster or a vtsingle",
    commands: &[
        ("status", "Show the health of the deployment"),
        ("settings", "Show or change the retention and other settings"),
        ("usage", "Show storage usage by tenant, service or attribute"),
        ("backup", "Create, list, verify or delete backups"),
        ("import", "Import spans from files or from another tracing backend"),
        ("export", "Export spans to Parquet or OTLP files"),
        ("members", "List the storage nodes"),
        ("drain", "Move all spans off a node, which then leaves the cluster"),
    ],
    flags: &[
        ("addr", "A vtsingle, or any node of a cluster"),
        ("yes", "Apply a change that is hard to undo"),
        ("json", "Print the response as JSON"),
    ],
    example: &["--addr=localhost:10428 status"],
};

/// Inspect and administer a vt cluster or a vtsingle.
///
/// `vtctl COMMAND --help` explains a command and its output. Flags can appear anywhere on the command line. Those listed here,
/// except --yes, can also be set as environment variables, such as VTCTL_ADDR or VTCTL_CLUSTER_SECRETFILE.
///
/// With users, a command needs the "admin" permission, unless its help names another one.
#[derive(Parser, Debug)]
#[command(name = "vtctl", version = common_base::version::with_commit(), about)]
pub(crate) struct CliArguments {
    #[command(subcommand)]
    pub(crate) command: CliCommand,
    /// Apply the change. Without this flag, a command that is hard to undo only shows what would happen
    #[arg(long)]
    pub(crate) yes: bool,
    /// Address of a vtsingle or of any node of a cluster, as host:port or as an http:// or https:// URL. With several
    /// comma-separated addresses, the first one that responds and serves the command is used
    ///
    /// If a command needs another component, vtctl finds it in the node's flags: --storageNode on vtinsert and vtselect,
    /// --selectNode on vtstorage. This requires the "admin" permission if authentication is on.
    #[arg(long, default_value = "127.0.0.1:10491", value_delimiter = ',', value_name = "ADDR")]
    #[arg(value_parser = crate::connection::without_credentials)]
    pub(crate) addr: Vec<String>,
    /// Print the response as JSON
    #[arg(long)]
    pub(crate) json: bool,
    #[command(flatten)]
    pub(crate) connection: ConnectionConfig,
}

#[derive(Subcommand, Debug)]
pub(crate) enum CliCommand {
    /// Show the health of a vtsingle, or of a cluster and the responding storage node
    ///
    /// Check in_sync (on a vtsingle: healthy), reasons, warnings and note first.
    /// A slot is one of the 1,024 shards into which traces are divided.
    #[command(verbatim_doc_comment, after_long_help = output_help::STATUS)]
    Status,
    /// List the storage nodes
    ///
    /// drain, cancel-drain, remove and repair take a node's address or id from this list.
    #[command(verbatim_doc_comment, after_long_help = output_help::MEMBERS)]
    Members,
    /// List which nodes hold which slots
    ///
    /// Traces are divided into 1,024 slots by the hash of their ids. Each replica of a slot is on a different node.
    #[command(verbatim_doc_comment, after_long_help = output_help::SLOTS)]
    Slots,
    /// Show or change the retention, the replication factor and other settings of a cluster or a vtsingle
    ///
    /// Without an argument, shows the settings, the pending changes and the trash.
    /// A change needs --yes and no restart. Without --yes, only shows what would change or be deleted.
    ///
    ///   vtctl settings retention=30d
    ///   vtctl settings retention=30d --yes
    #[command(verbatim_doc_comment, after_long_help = output_help::SETTINGS)]
    Settings {
        /// One of:
        ///   replication_factor=N  number of replicas of each span (cluster only)
        ///   retention=PERIOD      how long spans are kept, such as 30d
        ///   transfer_rate=SIZE    bytes per second and node for repairs and rebalancing, such as 50MiB, or
        ///                         `unlimited` or `default` (cluster only)
        ///   today=DAY             date from which the age of spans is counted, such as 2026-12-20 (cluster only)
        ///   kept_from=DAY         oldest partition to keep, after a full disk has moved it to the trash
        /// and, to confirm a pending change listed under `pending_changes`:
        ///   max_disk_usage_percent=PERCENT
        ///   max_disk_space_usage_bytes=SIZE
        #[arg(value_name = "NAME=VALUE", value_parser = parse_setting, verbatim_doc_comment)]
        change: Option<Value>,
    },
    /// Show or change per-tenant retention and quotas
    ///
    /// Without an argument, lists the tenants that have their own retention or quota, with their usage and their trash.
    /// A change needs --yes and no restart. Without --yes, only shows what it would delete, reject or cost.
    /// With users, the "tenant_admin" permission suffices for a user's own tenants.
    ///
    ///   vtctl tenants 5:0 retention=90d
    ///   vtctl tenants shop max_bytes=50GiB at_limit=drop_oldest_day --yes
    #[command(verbatim_doc_comment, after_long_help = output_help::TENANTS)]
    Tenants {
        /// AccountID:ProjectID, or a name from --tenant.config
        #[arg(id = "which", value_name = "TENANT", requires = "changes")]
        tenant: Option<TenantRef>,
        /// Any of:
        ///   retention=PERIOD  keep today and this many earlier days, such as 90d; `default` for the default retention
        ///   max_bytes=SIZE    disk space that one replica of its spans may use, such as 50GiB; `none` for no quota
        ///   at_limit=ACTION   at the quota: `refuse` (reject new spans; the default) or `drop_oldest_day`
        #[arg(value_name = "NAME=VALUE", value_parser = parse_tenant_setting, verbatim_doc_comment)]
        changes: Vec<(String, String)>,
    },
    /// Show the progress of rebalancing and repair, or pause or resume them
    ///
    /// Spans are transferred when a node joins, is drained or has lost its disk, and when the replication factor grows.
    /// A slot is one of the 1,024 shards into which traces are divided.
    #[command(verbatim_doc_comment, after_long_help = output_help::TRANSFERS)]
    Transfers {
        #[command(subcommand)]
        action: Option<TransferAction>,
    },
    /// Compare all replicas now, add missing spans and merge duplicates
    ///
    /// Covers all spans received so far, and waits for the result. It continues if you interrupt the command, and
    /// `vtctl status` shows its progress. The exit status is 1 if differences remain.
    /// The cluster also does this by itself: after each day, and after transfers, repairs and crashes.
    #[command(verbatim_doc_comment, after_long_help = output_help::VERIFY)]
    Verify,
    /// Wait until the storage node at --addr may be stopped
    ///
    /// Every span then has all its replicas, and no other node gets this permission until the node is back and in sync.
    /// Stop the node within two minutes. The exit status is 1 if it should not be stopped.
    ///
    ///   vtctl prepare-stop && systemctl restart vtstorage
    #[command(verbatim_doc_comment)]
    PrepareStop {
        /// How long to wait
        #[arg(long, default_value = "10m", value_name = "PERIOD")]
        wait: Period,
    },
    /// After a restore, declare the original deployment gone and take its place
    ///
    /// Takes over its tiered storage and its backups, and confirms the restored settings. It fails while the original
    /// runs. Never run it on a test copy whose original will start again. Afterwards, it creates the deployment's first
    /// backup, and only warns if that fails.
    ///
    /// Without --yes, waits for the restore, checks it on every node, and shows what would happen.
    #[command(verbatim_doc_comment)]
    TakeOver,
    /// Show the Raft state of the responding storage node
    #[command(after_long_help = output_help::RAFT)]
    Raft,
    /// Move all spans off a node, which then leaves the cluster
    ///
    /// The other nodes need enough disk space for its spans, and must be at least as many as the replication factor.
    /// Keep the node running until `vtctl members` no longer lists it. `vtctl cancel-drain` stops the drain.
    ///
    /// Without --yes, only shows what would happen.
    #[command(verbatim_doc_comment)]
    Drain {
        /// Address or id of the node, as in `vtctl members`
        node: String,
        /// Further nodes to drain. None is drained unless the spans of all fit on the remaining nodes
        other_nodes: Vec<String>,
    },
    /// Stop draining a node, and make it active again
    ///
    /// If the node has already left, give its own address as --addr too.
    /// A new node needs no command: it joins the cluster when it starts.
    #[command(verbatim_doc_comment)]
    CancelDrain {
        /// Address or id of the node, as in `vtctl members`
        node: String,
    },
    /// Remove a node from the cluster permanently
    ///
    /// Use this for a node that will not come back, after `vtctl repair NODE` has restored its replicas. A node that still
    /// holds spans is drained first. Hints (writes that it keeps for other nodes) are lost. So are the spans of which a
    /// dead node has the only replica: see `vtctl discard-lost-spans`.
    ///
    /// Without --yes, only shows what would happen.
    #[command(verbatim_doc_comment)]
    Remove {
        /// Address or id of the node, as in `vtctl members`
        node: String,
    },
    /// Re-replicate the spans of a node that is permanently down
    ///
    /// The other nodes create new replicas now instead of waiting for --cluster.repairAfter.
    /// When `vtctl status` shows in_sync or advises it, run `vtctl remove NODE`.
    ///
    /// During a network partition, fix the network instead. If several disks are lost, see
    /// `vtctl unsafe-force-recovery` and `vtctl discard-lost-spans`.
    ///
    /// Without --yes, only shows what would happen.
    #[command(verbatim_doc_comment)]
    Repair {
        /// Address or id of the node that is down, as in `vtctl members`
        node: String,
    },
    /// Force a new Raft quorum on one node after most voters have lost their disks. May lose data
    ///
    /// Pass a surviving storage node as --addr. It exits, is restarted by systemd or Kubernetes, and leads the cluster. If
    /// several nodes survive, only the one with the newest state accepts this: the others reject it and name that node.
    /// Afterwards, start the lost nodes with empty disks.
    ///
    /// If the other voters still run behind a network partition, this causes a split brain.
    ///
    /// Without --yes, only shows the lost voters and the share of traces per day that only they have.
    #[command(verbatim_doc_comment)]
    UnsafeForceRecovery,
    /// Discard the spans of which all replicas are lost
    ///
    /// While `vtctl status` shows lost_slots, results are partial, counts fail, and the cluster does not get in sync.
    /// The nodes first fetch the copies that any of them still has, so all must be running. Afterwards, results without
    /// the other spans count as complete. Spans in object storage stay.
    ///
    /// Without --yes, only shows the share of traces that each partition loses, and which are safe in object storage.
    #[command(verbatim_doc_comment)]
    DiscardLostSpans,
    /// Delete the partitions in the trash now, for all tenants
    ///
    /// `vtctl settings` lists them under `trash`.
    ///
    /// Without --yes, only shows what would be deleted.
    #[command(verbatim_doc_comment)]
    DiscardTrash,
    /// Make read-only partitions accept spans again, and keep others from becoming read-only for a while
    ///
    /// Partitions become read-only before they are downsampled or moved to object storage. Run this before an import,
    /// or before a long queue is drained. To include downsampled or moved partitions, name the first day.
    ///
    /// Without --yes, only shows what would happen.
    #[command(verbatim_doc_comment)]
    Reopen {
        /// The first partition to reopen, such as 2026-12-01. Default: the one after the newest partition that is
        /// downsampled or in object storage
        day: Option<Date>,
        /// The date from which partitions become read-only again, at 00:00 UTC. Today's date ends a pause. Default: the day
        /// after tomorrow
        #[arg(long, value_name = "DAY")]
        until: Option<Date>,
    },
    /// Show tiered storage, take over the original store's folder after a restore, or recover from lost objects
    ///
    /// Without a subcommand, shows the partitions in object storage and any errors.
    #[command(verbatim_doc_comment, after_long_help = output_help::BUCKET)]
    Bucket {
        #[command(subcommand)]
        action: Option<BucketAction>,
    },
    /// List the queries that are running on one node, or cancel one
    ///
    /// Each vtselect, vtstorage and vtsingle has its own list. A vtinsert has none, so one of its storage nodes responds.
    /// With users, the "tenant_admin" permission suffices for the queries of a user's own tenants.
    ///
    ///   vtctl queries --addr vtselect:10471
    #[command(verbatim_doc_comment, after_long_help = output_help::QUERIES)]
    Queries {
        #[command(subcommand)]
        action: Option<QueryAction>,
    },
    /// Create, list, verify or delete backups in object storage or a shared directory
    ///
    /// The storage nodes upload to their --backup.url, so vtctl needs no credentials for it. To restore a backup, start
    /// empty nodes with --storage.restoreFrom.
    ///
    ///   vtctl backup create --keep-last 7
    ///   vtctl backup verify
    #[command(verbatim_doc_comment)]
    Backup {
        #[command(subcommand)]
        action: BackupAction,
    },
    /// Create, list or delete local snapshots on all storage nodes, for your own backup tools
    ///
    /// vtctl calls each node directly: run it where all addresses in `vtctl members` are reachable. A snapshot is stored in
    /// snapshots/NAME in each node's data directory. It is a backup only after you have copied it elsewhere.
    #[command(verbatim_doc_comment)]
    Snapshot {
        #[command(subcommand)]
        action: SnapshotAction,
    },
    /// Permanently erase traces, spans or an attribute from all nodes, for example under the GDPR
    ///
    /// Without --yes, only counts the matches. Then confirm that count:
    ///
    ///   vtctl erase traces --traceql '{ span.user.id = "4711" }'
    ///   vtctl erase traces --traceql '{ span.user.id = "4711" }' --count 12 --yes
    ///
    /// Erased data is dropped if it is sent again. Snapshots and backups are not changed.
    /// With users, it needs the "erase" permission.
    #[command(verbatim_doc_comment)]
    Erase(Box<EraseArguments>),
    /// Keep a trace beyond retention, by copying it to the archive
    ///
    /// With users, it needs the "select" permission, and `add` also needs "archive".
    Archive(ArchiveArguments),
    /// Export spans to Parquet or OTLP files, one file per day
    ///
    /// A span belongs to the UTC day on which it starts. Prints each file with its number of spans and its size in bytes.
    /// With users, it needs the "select" permission.
    ///
    ///   vtctl export 2026-12-20
    ///   vtctl export 2026-12-01..2026-12-20 --format otlp --tenant 5:0 --out december
    #[command(verbatim_doc_comment)]
    Export(ExportArguments),
    /// Import spans from files, or from a running Jaeger, Tempo or VictoriaTraces
    ///
    /// The format of a file is detected from its content: OTLP as JSON or protobuf, the Collector's file exporter, downloads
    /// from Jaeger, Grafana and Zipkin, and the files of `vtctl export`. gzip and zstd are decompressed.
    /// --addr must include a vtsingle or a vtinsert. A span that is imported twice is stored once.
    /// With users, it needs the "insert" permission.
    ///
    /// All tenants of VictoriaTraces are imported, each into the same tenant. The counts per tenant and day are then
    /// compared, which needs the "select" permission, and in a cluster a vtselect in --addr too.
    ///
    /// Prints the numbers of accepted and rejected spans, of spans that were skipped as outside --start and --end, and of
    /// errors such as damaged lines. The exit status is 1 if anything was rejected or may be missing.
    ///
    ///   vtctl import traces.jsonl.gz december/
    ///   vtctl import --jaeger http://jaeger:16686 --start 2026-12-01 --checkpoint jaeger.checkpoint
    #[command(verbatim_doc_comment)]
    Import(Box<ImportArguments>),
    /// Show storage usage and query CPU time by tenant, service or attribute
    ///
    /// Covers all tenants that you may see, unless --tenant names one.
    /// In a cluster, the bytes include all replicas. With users, it needs the "select" permission.
    ///
    ///   vtctl usage
    ///   vtctl usage service --step 1d
    ///   vtctl usage key --where service=shop
    #[command(verbatim_doc_comment, after_long_help = output_help::USAGE)]
    Usage(Box<UsageArguments>),
    /// Tell whether a new version of a service has more errors or a higher latency than the previous one
    ///
    /// Prints the verdict and its reasons. The exit status is 0 for "not worse", 3 for "worse", and 4 for "too little data",
    /// which includes an unknown service or version. As in all commands, 1 is an error and 2 is an invalid argument.
    /// With users, it needs the "select" permission.
    ///
    ///   vtctl verdict orders 1.1.0
    ///   vtctl verdict orders 1.1.0 --baseline 1.0.0 --start 15m
    #[command(verbatim_doc_comment)]
    Verdict(Box<VerdictArguments>),
    /// List the alerts that the notifier would have sent in a past time range
    ///
    /// Sends nothing, and works without --notifier.url. The --notifier flags default to those of the server. Each interval is
    /// one query, so a long range takes minutes or hours. A + after a duration marks an alert that still fires at the end.
    /// The exit status is 1 if an evaluation failed. The range may have up to 25,000 intervals.
    /// With users, it needs the "select" permission.
    ///
    ///   vtctl preview-alerts
    ///   vtctl preview-alerts --start now-7d --notifier.interval 5m --notifier.criticalPercent 10
    #[command(verbatim_doc_comment)]
    PreviewAlerts(Box<AlertPreviewArguments>),
    /// Show, try or set the retention rules that downsample old partitions, or undo downsampling
    ///
    /// Downsampling keeps the traces that match a rule, and a sample of the others. To change how long partitions are kept,
    /// use `vtctl settings retention=PERIOD`.
    ///
    ///   vtctl downsampling
    ///   vtctl downsampling try keep.toml
    ///   vtctl downsampling set keep.toml --yes
    ///   vtctl downsampling undo all
    #[command(verbatim_doc_comment, after_long_help = output_help::DOWNSAMPLING)]
    Downsampling(DownsamplingArguments),
    /// Test a rules file for --mask.config before you enable it
    Mask {
        #[command(subcommand)]
        action: MaskAction,
    },
    /// Sign in through the server's identity provider
    ///
    /// Prints an address to open in a browser on any device. Later commands with the same --addr use this login and renew its
    /// token, unless --bearerTokenFile or --username is given. --addr must name a vtselect or a vtsingle.
    ///
    /// The token is renewed before it expires and after a 401, also during a long command. Logins are stored in
    /// ~/.config/vt/logins, or below XDG_CONFIG_HOME, unencrypted and readable only by you.
    /// With --json, permissions is rights.
    ///
    ///   export VTCTL_ADDR=https://traces.example
    ///   vtctl login
    #[command(verbatim_doc_comment)]
    Login(LoginArguments),
    /// Delete the login to --addr, and revoke it at the identity provider
    Logout,
    /// Print a valid bearer token from the login to --addr, for other programs
    ///
    ///   curl -H "Authorization: Bearer $(vtctl token)" https://traces.example/select/usage
    #[command(verbatim_doc_comment)]
    Token,
    /// Send a GET request to the node at --addr and print the response. Useful where curl is not installed
    ///
    /// The exit status is 0 if the HTTP status is 2xx, so this also works as a health check:
    ///
    ///   vtctl get /health --addr 127.0.0.1:10428
    ///
    /// In a server's container, this check follows the server's --httpListenAddr, --http.pathPrefix, --tls and
    /// --auth.config, if --addr is a loopback address with the server's actual or default port. It reads them from the
    /// command line of process 1, the VT_ variables and the --config file, so an entrypoint script must `exec` the
    /// server or use variables. The server's certificate is not verified. With users and no credentials, 401 counts as
    /// healthy, even during startup, unless `open` in the users file contains "health".
    ///
    /// A request times out after ten seconds, plus the `wait` parameter in the path. It needs the permission that the
    /// path requires.
    #[command(verbatim_doc_comment)]
    Get {
        /// URL path, such as /metrics
        #[arg(value_parser = parse_url_path)]
        path: String,
    },
    /// POST the standard input as JSON to the node at --addr and print the response
    ///
    /// The input is sent unchanged and immediately, even without --yes. It needs the permission that the path requires.
    #[command(verbatim_doc_comment)]
    Post {
        /// URL path, such as /v1/traces
        #[arg(value_parser = parse_url_path)]
        path: String,
    },
    /// Print a shell completion script
    ///
    /// The Debian package and the archive install the scripts for bash, zsh and fish. Otherwise, add this to ~/.bashrc:
    ///
    ///   source <(vtctl completions bash)
    #[command(verbatim_doc_comment)]
    Completions { shell: Shell },
}

#[derive(Subcommand, Debug)]
pub(crate) enum TransferAction {
    /// Pause all transfers until `resume`. Meanwhile, lost replicas are not restored and no node is drained
    Pause,
    /// Resume the transfers
    Resume,
    /// Leave stored spans on their nodes until they expire, so that a new node receives only new spans. Drains, disk
    /// pressure and repairs still move data
    KeepHistory,
    /// Rebalance stored spans after a join, including those that were kept. This is the default
    MoveHistory,
    /// Free the disk space of spans that have moved to other nodes. Otherwise they stay until they expire, or until a
    /// disk is half full
    Reclaim,
}

#[derive(Subcommand, Debug)]
pub(crate) enum QueryAction {
    /// Cancel a running query, and print its id as `ended`. Its client gets an error
    End {
        /// Id of the query, as in `vtctl queries`
        id: u64,
    },
}

#[derive(Subcommand, Debug)]
pub(crate) enum SnapshotAction {
    /// Create a snapshot on all storage nodes
    #[command(after_long_help = output_help::SNAPSHOT_CREATE)]
    Create {
        /// Letters, digits, '-' and '_'. Default: at-SECONDS, with the current Unix time
        #[arg(value_parser = parse_snapshot_name)]
        name: Option<String>,
    },
    /// List the snapshots of all storage nodes
    #[command(after_long_help = output_help::SNAPSHOT_LIST)]
    List,
    /// Delete a snapshot on all storage nodes. Needs --yes
    Delete {
        /// Name of the snapshot, as in `vtctl snapshot list`
        #[arg(value_parser = parse_snapshot_name)]
        name: String,
    },
}

impl CliCommand {
    /// True if the command has no meaning for a vtsingle.
    pub(crate) fn needs_cluster(&self) -> bool {
        matches!(
            self,
            Self::Members
                | Self::Slots
                | Self::Raft
                | Self::Transfers { .. }
                | Self::Verify
                | Self::Drain { .. }
                | Self::CancelDrain { .. }
                | Self::Remove { .. }
                | Self::Repair { .. }
                | Self::UnsafeForceRecovery
                | Self::DiscardLostSpans
        )
    }

    /// The tenant that the command line names, if any.
    pub(crate) fn tenant(&self) -> Option<&TenantRef> {
        match self {
            Self::Tenants { tenant, .. } => tenant.as_ref(),
            Self::Erase(arguments) => arguments.tenant.as_ref(),
            Self::Archive(arguments) => arguments.tenant.as_ref(),
            Self::Export(arguments) => arguments.tenant.as_ref(),
            Self::Import(arguments) => arguments.tenant.as_ref(),
            Self::Usage(arguments) => arguments.tenant.as_ref(),
            Self::PreviewAlerts(arguments) => arguments.tenant.as_ref(),
            Self::Verdict(arguments) => arguments.tenant.as_ref(),
            Self::Mask { action } => action.tenant(),
            _ => None,
        }
    }
}

impl CliArguments {
    /// Parses a command line that starts with the binary's name. `variables` are the names and values of the
    /// environment variables.
    ///
    /// # Errors
    /// The error holds the message for the user, which may be the requested help.
    pub(crate) fn parse_command_line(
        line: impl Iterator<Item = OsString>,
        variables: &[(OsString, OsString)],
    ) -> Result<Self, clap::Error> {
        let command = Self::command();
        let line = super::flags::normalize_dashes(&command, line);
        let line = super::flags::reorder_arguments(&command, line);
        let command = super::flags::bind_environment(command, variables, &line);
        let command = command.mut_subcommands(add_shared_flags_note);
        let command = SHORT_HELP.attach_if_requested(command, &line);
        super::flags::check_values(&command, &line)?;
        let matches = command
            .try_get_matches_from(&line)
            .map_err(|error| suggest_subcommands(error, &Self::command(), &line))?;
        Self::from_arg_matches(&matches)
    }
}

fn add_shared_flags_note(mut command: clap::Command) -> clap::Command {
    if let Some(output) = command.get_after_long_help().map(ToString::to_string) {
        command = command.after_long_help(format!("{output}\n\n{SHARED_FLAGS_NOTE}"));
    }
    command
        .after_help(SHARED_FLAGS_NOTE)
        .mut_subcommands(add_shared_flags_note)
}

/// Generates the completion script for a shell. It also completes the shared flags after each command.
pub(crate) fn completions(shell: Shell) -> Vec<u8> {
    let mut command = CliArguments::command().mut_args(|flag| flag.global(true));
    // Written to a buffer, because clap_complete panics if stdout is closed.
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut command, "vtctl", &mut script);
    script
}

/// Parses `NAME=VALUE` into the body of an admin request. Periods, days and sizes are parsed by the node.
fn parse_setting(text: &str) -> Result<Value, ArgumentError> {
    match text.split_once('=') {
        Some((name @ ("replication_factor" | "max_disk_usage_percent"), number)) => match number.parse::<u8>() {
            Ok(number) => Ok(json!({ name: number })),
            Err(_) => Err(ArgumentError::invalid(name, "must be a small whole number")),
        },
        Some((
            name @ ("retention" | "transfer_rate" | "today" | "kept_from" | "max_disk_space_usage_bytes"),
            value,
        )) => Ok(json!({ name: value })),
        _ => Err(ArgumentError::UnknownForm(
            "replication_factor=N, retention=PERIOD (such as 30d), transfer_rate=SIZE (such as 50MiB), today=DAY or \
             kept_from=DAY (such as 2026-12-20); or, to confirm a pending change, max_disk_usage_percent=PERCENT or \
             max_disk_space_usage_bytes=SIZE",
        )),
    }
}

/// Parses a tenant's `NAME=VALUE`. The value is parsed by the node.
fn parse_tenant_setting(text: &str) -> Result<(String, String), ArgumentError> {
    match text.split_once('=') {
        Some((name @ ("retention" | "max_bytes" | "at_limit"), value)) => Ok((name.to_owned(), value.to_owned())),
        _ => Err(ArgumentError::UnknownForm(
            "retention=PERIOD (such as 90d), max_bytes=SIZE (such as 50GiB), or at_limit=refuse or drop_oldest_day",
        )),
    }
}

fn parse_url_path(text: &str) -> Result<String, ArgumentError> {
    if text.starts_with('/') {
        Ok(text.to_owned())
    } else {
        Err(ArgumentError::UnknownForm(
            "a path that begins with '/', such as /metrics",
        ))
    }
}

/// Accepts the snapshot names that nodes accept. They need no escaping in a URL.
pub(crate) fn parse_snapshot_name(text: &str) -> Result<String, ArgumentError> {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'-' || byte == b'_';
    if !text.is_empty() && text.bytes().all(is_allowed) {
        Ok(text.to_owned())
    } else {
        Err(ArgumentError::invalid(
            "a name",
            "must consist of letters, digits, '-' and '_'",
        ))
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use clap::error::ErrorKind;

    /// Parses the space-separated arguments that follow `vtctl`.
    pub(crate) fn parse_line(line: &str) -> Result<CliArguments, clap::Error> {
        CliArguments::parse_command_line(["vtctl"].into_iter().chain(line.split(' ')).map(OsString::from), &[])
    }

    #[test]
    fn short_help_is_valid() {
        let problems = SHORT_HELP.problems(&CliArguments::command());
        assert!(problems.is_empty(), "{problems:#?}");
    }

    #[test]
    fn clap_definitions_are_valid() {
        CliArguments::command().debug_assert();
    }

    /// Servers ignore environment variables that are meant for vtctl only if `common` lists its flags.
    #[test]
    fn common_lists_all_vtctl_flags() {
        let command = CliArguments::command();
        let flags: std::collections::BTreeSet<&str> = command.get_arguments().filter_map(clap::Arg::get_long).collect();
        assert_eq!(flags, common_base::config::VTCTL_FLAGS.iter().copied().collect());
    }

    #[test]
    fn shared_flags_can_appear_anywhere() {
        let read = |line| format!("{:?}", parse_line(line).unwrap());
        let expected = read("snapshot delete x --yes --addr a:1,b:1 --username list --passwordFile f");
        for line in [
            "--yes --addr=a:1,b:1 --username=list --passwordFile=f snapshot delete x",
            "-addr a:1 -username list snapshot –yes delete -passwordFile f x --addr b:1",
            "--yes --addr a:1,b:1 --username list --passwordFile f -- snapshot delete x",
        ] {
            assert_eq!(read(line), expected, "{line}");
        }
        assert!(read("-- snapshot create -x").contains(r#"Create { name: Some("-x") }"#));
    }

    #[test]
    fn subcommand_flags_can_appear_anywhere() {
        let read = |line| format!("{:?}", parse_line(line).unwrap());
        let expected = read("erase attribute key --logsql -x --count 3 --tenant 1:0 --yes");
        assert_eq!(
            read("--tenant=1:0 --count 3 erase --yes -logsql -x attribute key"),
            expected
        );
    }

    #[test]
    fn usage_errors_name_the_mistake_and_exit_with_2() {
        for (line, expected) in [
            ("stats", "status"),
            ("status x", "'x'"),
            ("status --adr x", "--addr"),
            ("status --addr", "a value is required for '--addr"),
            ("status --username me", "--passwordFile"),
            ("--yes", "subcommand"),
            ("drain", "<NODE>"),
            ("remove a:1 b:1", "'b:1'"),
            ("repair", "<NODE>"),
            ("repair a:1 majority", "majority"),
            ("reopen yesterday", "2026-12-20"),
            ("transfers stop", "'stop'"),
            ("settings retention", "retention=PERIOD"),
            ("settings retentionPeriod=3d", "retention=PERIOD"),
            ("settings replication_factor=x", "whole number"),
            ("tenants 5:0", "<NAME=VALUE>"),
            ("tenants retention=3d", "AccountID"),
            ("tenants 5:0 days=3", "retention=PERIOD"),
            ("get metrics", "/metrics"),
            ("post /a /b", "'/b'"),
            ("erase traces", "--traceql"),
            ("erase traces --trace a --logsql b", "--logsql"),
            ("status --count 1", "--count"),
            ("queries 7", "'7'"),
            ("queries end x", "<ID>"),
            ("backup delete", "<NAME|--keep-last"),
            ("backup delete a --keep-last 1", "cannot be used with"),
            ("backup create --keep-last 0", "--keep-last"),
            ("backup create --keep-within 30", "--keep-within"),
            ("snapshot", "create"),
            ("snapshot delete", "<NAME>"),
            ("snapshot create a&b", "letters, digits"),
            ("snapshot create ", "letters, digits"),
        ] {
            let error = parse_line(line).unwrap_err();
            assert!(error.to_string().contains(expected), "{line}: {error}");
            assert_eq!(error.exit_code(), 2, "{line}");
        }
    }

    #[test]
    fn help_of_a_command_covers_only_that_command() {
        for line in [
            "repair --help",
            "help repair",
            "--help repair",
            "repair a:1 -help --yes",
        ] {
            let help = parse_line(line).unwrap_err();
            assert_eq!(help.kind(), ErrorKind::DisplayHelp, "{line}");
            let help = help.to_string();
            assert!(help.contains("discard-lost-spans") && help.contains("--yes"), "{help}");
            assert!(!help.contains("snapshot") && !help.contains("--tlsCAFile"), "{help}");
        }
        assert_eq!(
            parse_line("status --version").unwrap_err().kind(),
            ErrorKind::DisplayVersion
        );
    }

    #[test]
    fn output_fields_are_explained_by_their_command_only() {
        let help = |line: &str| parse_line(line).unwrap_err().to_string();
        let members = help("members --help");
        assert!(
            members.contains("incarnation") && members.contains("--addr"),
            "{members}"
        );
        for line in ["--help", "status --help", "drain --help"] {
            assert!(!help(line).contains("incarnation"), "{line}");
        }
    }

    #[test]
    fn all_tenant_arguments_accept_a_name() {
        let shop = TenantRef::Name("shop".to_owned());
        for line in [
            "tenants shop retention=3d",
            "erase list --tenant shop",
            "export 2026-12-20 --tenant shop",
            "import spans.json --tenant shop",
            "usage --tenant shop",
            "preview-alerts --tenant shop",
            "verdict orders --tenant shop",
            "mask try mask.toml tenant=shop",
        ] {
            assert_eq!(parse_line(line).unwrap().command.tenant(), Some(&shop), "{line}");
        }
    }

    #[test]
    fn bash_completes_commands_and_flags() {
        let script = String::from_utf8(completions(Shell::Bash)).unwrap();
        for (words, completed) in [("transfers pau", "pause"), ("drain --ye", "--yes")] {
            let completion_call = format!(
                "{script}\nCOMP_WORDS=(vtctl {words}) COMP_CWORD=2; _vtctl vtctl ${{COMP_WORDS[2]}} ${{COMP_WORDS[1]}}"
            );
            let file = tempfile::NamedTempFile::new().unwrap();
            std::fs::write(&file, format!("{completion_call}\necho \"${{COMPREPLY[@]}}\"")).unwrap();
            let output = std::process::Command::new("bash").arg(file.path()).output().unwrap();
            assert_eq!(String::from_utf8_lossy(&output.stdout).trim(), completed, "{output:?}");
        }
    }
}
