//! The commands as they are typed, each with the text of its `--help`. What they come to is a matter of `order`.

use super::bucket::BucketAction;
use super::connection::ConnectionConfig;
use super::erase::EraseArguments;
use super::export::ExportArguments;
use super::mask::MaskAction;
use super::retention::RetentionArguments;
use super::usage::UsageArguments;
use super::words;
use clap::{CommandFactory as _, FromArgMatches as _, Parser, Subcommand};
use clap_complete::Shell;
use common::date::Date;
use serde_json::{Value, json};
use std::ffi::OsString;

/// Ends the help of each command, which so has room for the command alone.
const SHARED_FLAGS: &str = "`vtctl --help` has the flags of all commands (--addr, --yes, --json, TLS, credentials), and what the \
                            fields of answers mean.";

/// Shows and changes the state of a cluster.
///
/// `vtctl COMMAND --help` explains a command. Flags may stand anywhere, and can also be set by environment variables, as
/// VT_<flag>.
#[derive(Parser, Debug)]
#[command(name = "vtctl", version, about, after_long_help = words::explained())]
pub(crate) struct Arguments {
    #[command(subcommand)]
    pub(crate) command: Command,
    /// Apply the change. Without this flag, a command that is hard to undo only says what would happen
    #[arg(long)]
    pub(crate) yes: bool,
    /// Address of a storage node, as host:port, or as a URL with http:// or https://. Of several addresses, separated by
    /// commas, the first that answers is used
    #[arg(long, default_value = "127.0.0.1:10491", value_delimiter = ',', value_name = "ADDR")]
    pub(crate) addr: Vec<String>,
    /// Print the node's answer in JSON
    #[arg(long)]
    pub(crate) json: bool,
    #[command(flatten)]
    pub(crate) connection: ConnectionConfig,
}

#[derive(Subcommand, Debug)]
pub(crate) enum Command {
    /// Show the state of the cluster and of the asked storage node
    ///
    /// Look at these fields first:
    ///   in_sync   true: any one storage node may be stopped now
    ///   reasons   why it is not true, with the way out
    ///   warnings  what else needs attention, such as a disk that is nearly full
    ///   note      what is the matter with the asked node itself
    #[command(verbatim_doc_comment)]
    Status,
    /// List the storage nodes
    ///
    /// Shows of each node whether it answers (live), has all its spans (in_sync) and votes (voter). drain, join,
    /// remove and repair take a node's address or id from this list.
    #[command(verbatim_doc_comment)]
    Members,
    /// List which nodes hold which slots
    ///
    /// Traces are divided into 1,024 slots by the hash of their ids. A slot is on as many nodes as there are copies.
    #[command(verbatim_doc_comment)]
    Slots,
    /// Show or change the settings of the whole cluster, or of a vtsingle
    ///
    /// Without an argument, shows the settings, under `waiting` the flags of nodes that wait for your yes,
    /// and under `bin` the days that are out of sight but can still be brought back.
    /// A change needs --yes and no restart. Without --yes, the node says what it would do or delete.
    ///
    ///   vtctl settings retention=30d
    ///   vtctl settings retention=30d --yes
    #[command(verbatim_doc_comment)]
    Settings {
        /// One of:
        ///   replication_factor=COPIES  number of copies of each span
        ///   retention=PERIOD           how long spans are kept, such as 30d
        ///   today=DAY                  day from which the age of spans is counted, such as 2026-12-20
        ///   kept_from=DAY              oldest day that is kept, after a disk was too full for it
        /// and, where `waiting` asks for it:
        ///   max_disk_usage_percent=PERCENT
        ///   max_disk_space_usage_bytes=SIZE
        #[arg(value_name = "NAME=VALUE", value_parser = setting, verbatim_doc_comment)]
        change: Option<Value>,
    },
    /// Show or change the retentions and quotas of single tenants
    ///
    /// Without an argument, lists the tenants that have their own, what they store, and what they have in the bin.
    /// A change needs --yes and no restart. Without --yes, the node says what it would delete, refuse or cost.
    ///
    ///   vtctl tenants 5:0 retention=90d
    ///   vtctl tenants 5:0 max_bytes=50GiB at_limit=drop_oldest_day --yes
    #[command(verbatim_doc_comment)]
    Tenants {
        /// AccountID:ProjectID
        #[arg(id = "which", value_name = "TENANT", requires = "changes")]
        tenant: Option<common::ids::TenantId>,
        /// Any of:
        ///   retention=PERIOD  it sees today and so many days before, such as 90d; `default` for the general retention
        ///   max_bytes=SIZE    what one copy of its spans may take on disk, such as 50GiB; `none` for no quota
        ///   at_limit=WHAT     beyond that: `refuse` its new spans (the default), or `drop_oldest_day`
        #[arg(value_name = "NAME=VALUE", value_parser = tenant_setting, verbatim_doc_comment)]
        changes: Vec<(String, String)>,
    },
    /// Show how spans move between nodes and how much is left; pause or resume that
    ///
    /// Spans move when a node joins, is drained or has lost its disk, and when the number of copies grows.
    #[command(verbatim_doc_comment)]
    Transfers {
        #[command(subcommand)]
        action: Option<TransferAction>,
    },
    /// Show the consensus (Raft) as the asked node sees it
    Raft,
    /// Stop draining a node, and keep it
    ///
    /// A new node needs no command: it joins when it is started.
    #[command(verbatim_doc_comment)]
    Join {
        /// Address or id of the node, as in `vtctl members`
        node: String,
    },
    /// Move all spans off a node. It then leaves the cluster
    ///
    /// The other nodes need enough disk space for its spans, and at least as many must remain as there are copies.
    /// Keep the node running until `vtctl members` no longer lists it. `vtctl join` stops the draining.
    ///
    /// Without --yes, only says what would happen.
    #[command(verbatim_doc_comment)]
    Drain {
        /// Address or id of the node, as in `vtctl members`
        node: String,
    },
    /// Remove a node from the cluster for good
    ///
    /// For a node that does not come back, once `vtctl repair NODE` has restored its copies. A node that still holds
    /// spans is drained first. Writes that it keeps for other nodes are lost.
    ///
    /// Without --yes, only says what would happen.
    #[command(verbatim_doc_comment)]
    Remove {
        /// Address or id of the node, as in `vtctl members`
        node: String,
    },
    /// Replace a node that is down for good
    ///
    /// The other nodes make new copies of its spans now, and not only after
    /// --cluster.repairAfter. When `vtctl status` shows in_sync, run `vtctl remove NODE`.
    ///
    /// If only the network between nodes is cut, mend it and repair nothing. If several disks are lost, see
    /// `vtctl unsafe-force-recovery` and `vtctl discard-lost-spans`.
    ///
    /// Without --yes, only says what would happen.
    #[command(verbatim_doc_comment)]
    Repair {
        /// Address or id of the node that is away, as in `vtctl members`
        node: String,
    },
    /// Force a new Raft quorum on one node after most voters have lost their disks. May lose data
    ///
    /// --addr names a surviving storage node. It exits, is restarted by systemd or Kubernetes, and leads the cluster. If
    /// several nodes survive, only the one with the newest state accepts this: the others refuse, and name it.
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
    /// Afterwards, results without these spans count as complete. Spans on other nodes or in the bucket stay.
    ///
    /// Without --yes, only shows the share of traces that each day loses, and the days that are safe in the bucket.
    #[command(verbatim_doc_comment)]
    DiscardLostSpans,
    /// Delete the partitions in the trash now, for all tenants
    ///
    /// `vtctl settings` lists them under `bin`. --addr names a storage node or a vtsingle.
    ///
    /// Without --yes, only shows what would be deleted.
    #[command(verbatim_doc_comment)]
    DiscardTrash,
    /// Make read-only partitions accept spans again, and pause the closing of partitions
    ///
    /// Partitions become read-only before they are downsampled or moved to a bucket. Those after the newest one that is
    /// downsampled or in the bucket can be reopened. Run this before an import, or before a long queue is drained.
    /// --addr names a storage node or a vtsingle.
    ///
    /// Without --yes, only says what would happen.
    #[command(verbatim_doc_comment)]
    Reopen {
        /// The first partition to reopen, such as 2026-12-01. Default: the earliest possible one
        day: Option<Date>,
        /// The day on which closing resumes, at 00:00 UTC. Today's date ends a pause. Default: the day after tomorrow
        #[arg(long, value_name = "DAY")]
        until: Option<Date>,
    },
    /// Show tiered storage, take over a predecessor's folder after a restore, or recover from lost objects
    ///
    /// --addr names a storage node or a vtsingle. Without a subcommand, shows the days in the bucket and any errors.
    #[command(verbatim_doc_comment)]
    Bucket {
        #[command(subcommand)]
        action: Option<BucketAction>,
    },
    /// List the running queries of the asked program, or end one
    ///
    /// --addr names a vtselect, a vtsingle or a storage node:
    ///
    ///   vtctl queries --addr vtselect:10471
    #[command(verbatim_doc_comment)]
    Queries {
        #[command(subcommand)]
        action: Option<QueryAction>,
    },
    /// Create, list or delete snapshots on all members, for backups
    ///
    /// vtctl calls each member itself: run it where all addresses of `vtctl members` can be reached. A snapshot lies in
    /// snapshots/NAME of each node's data directory. It is a backup only once you have copied it elsewhere.
    #[command(verbatim_doc_comment)]
    Snapshot {
        #[command(subcommand)]
        action: SnapshotAction,
    },
    /// Erase traces, spans or an attribute from all nodes, for good
    ///
    /// --addr names a vtselect or a vtsingle. Without --yes, only counts. Then give that count:
    ///
    ///   vtctl erase traces --traceql '{ span.user.id = "4711" }' --addr vtselect:10471
    ///   vtctl erase traces --traceql '{ span.user.id = "4711" }' --addr vtselect:10471 --count 12 --yes
    ///
    /// What is erased is dropped when it is sent again. Snapshots and backups are not changed.
    #[command(verbatim_doc_comment)]
    Erase(Box<EraseArguments>),
    /// Write the spans of days to files, in Parquet or OTLP
    ///
    /// --addr names a vtselect or a vtsingle. A span belongs to the day in UTC on which it starts.
    ///
    ///   vtctl export 2026-12-20 --addr vtselect:10471
    ///   vtctl export 2026-12-01..2026-12-20 --format otlp --tenant 5:0 --out december --addr vtselect:10471
    #[command(verbatim_doc_comment)]
    Export(ExportArguments),
    /// Show who fills the disks: bytes, spans and the CPU time of queries
    ///
    /// --addr names a vtselect or a vtsingle. In a cluster, every copy of a span counts with its bytes.
    ///
    ///   vtctl usage --addr vtselect:10471
    ///   vtctl usage service --step 1d --addr vtselect:10471
    ///   vtctl usage key --where service=shop --addr vtselect:10471
    #[command(verbatim_doc_comment)]
    Usage(Box<UsageArguments>),
    /// Keep what matters of old days, and thin the rest: show, try and set rules, or undo a day
    ///
    /// --addr names a vtselect or a vtsingle. How long days are kept at all is set by `vtctl settings`.
    ///
    ///   vtctl retention --addr vtselect:10471
    ///   vtctl retention try keep.toml --addr vtselect:10471
    ///   vtctl retention set keep.toml --addr vtselect:10471 --yes
    ///   vtctl retention undo all --addr vtselect:10471
    #[command(verbatim_doc_comment)]
    Retention(RetentionArguments),
    /// Try a file of rules for --mask.config before it is switched on
    Mask {
        #[command(subcommand)]
        action: MaskAction,
    },
    /// Print what the node answers at a path. Useful where there is no curl
    ///
    /// The exit status is 0 if the answer's status is 2xx, so this is a health check, too:
    ///
    ///   vtctl get /health --addr 127.0.0.1:10428
    #[command(verbatim_doc_comment)]
    Get {
        /// Such as /metrics
        #[arg(value_parser = path)]
        path: String,
    },
    /// Send the standard input to a path as it is, in JSON, and print the answer
    ///
    /// It is sent at once, also without --yes.
    #[command(verbatim_doc_comment)]
    Post {
        /// Such as /v1/traces
        #[arg(value_parser = path)]
        path: String,
    },
    /// Print a script with which a shell completes commands and flags
    ///
    /// The Debian package and the archive install those for bash, zsh and fish. Elsewhere, in ~/.bashrc:
    ///
    ///   source <(vtctl completions bash)
    #[command(verbatim_doc_comment)]
    Completions { shell: Shell },
}

#[derive(Subcommand, Debug)]
pub(crate) enum TransferAction {
    /// Hold all moves until `resume`. Lost copies are not restored meanwhile, and no node is emptied
    Pause,
    /// Go on with the moves
    Resume,
}

#[derive(Subcommand, Debug)]
pub(crate) enum QueryAction {
    /// End a running query. Its client gets an error
    End {
        /// As in the list of `vtctl queries`
        id: u64,
    },
}

#[derive(Subcommand, Debug)]
pub(crate) enum SnapshotAction {
    /// Create a snapshot on all members
    Create {
        /// Letters, digits, '-' and '_'. Default: at-SECONDS, the Unix time
        #[arg(value_parser = snapshot_name)]
        name: Option<String>,
    },
    /// List the snapshots of all members
    List,
    /// Delete a snapshot on all members. Needs --yes
    Delete {
        /// As in `vtctl snapshot list`
        #[arg(value_parser = snapshot_name)]
        name: String,
    },
}

impl Arguments {
    /// Reads a command line, which begins with the program's name. `variables` are the names of those in the environment.
    ///
    /// # Errors
    /// With the text for the user, which may be the help that was asked for.
    pub(crate) fn read(line: impl Iterator<Item = OsString>, variables: &[OsString]) -> Result<Self, clap::Error> {
        let command = super::flags::by_environment(Self::command(), variables);
        let line = super::flags::with_two_dashes(&command, line);
        let line = super::flags::before_words(&command, line);
        let command = command.mut_subcommands(naming_shared_flags);
        Self::from_arg_matches(&command.try_get_matches_from(line)?)
    }
}

fn naming_shared_flags(command: clap::Command) -> clap::Command {
    command.after_help(SHARED_FLAGS).mut_subcommands(naming_shared_flags)
}

/// The script for a shell. It offers the flags behind each command.
pub(crate) fn completions(shell: Shell) -> Vec<u8> {
    let mut command = Arguments::command().mut_args(|flag| flag.global(true));
    // Not to the output itself: clap_complete panics where that is closed.
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut command, "vtctl", &mut script);
    script
}

/// `NAME=VALUE` as the body of an order. Periods, days and sizes are read by the node.
fn setting(text: &str) -> Result<Value, String> {
    match text.split_once('=') {
        Some((name @ ("replication_factor" | "max_disk_usage_percent"), number)) => match number.parse::<u8>() {
            Ok(number) => Ok(json!({ name: number })),
            Err(_) => Err(format!("{name} is a small whole number")),
        },
        Some((name @ ("retention" | "today" | "kept_from" | "bin" | "max_disk_space_usage_bytes"), value)) => {
            Ok(json!({ name: value }))
        }
        _ => Err(
            "expected replication_factor=COPIES, retention=PERIOD (such as 30d), today=DAY or kept_from=DAY (such as \
             2026-12-20); or, where a node asks for it, max_disk_usage_percent=PERCENT or max_disk_space_usage_bytes=SIZE"
                .to_owned(),
        ),
    }
}

/// `NAME=VALUE` of a tenant. The node reads the value.
fn tenant_setting(text: &str) -> Result<(String, String), &'static str> {
    match text.split_once('=') {
        Some((name @ ("retention" | "max_bytes" | "at_limit"), value)) => Ok((name.to_owned(), value.to_owned())),
        _ => Err(
            "expected retention=PERIOD (such as 90d), max_bytes=SIZE (such as 50GiB), or at_limit=refuse or drop_oldest_day",
        ),
    }
}

fn path(text: &str) -> Result<String, &'static str> {
    match text.starts_with('/') {
        true => Ok(text.to_owned()),
        false => Err("expected a path that begins with '/', such as /metrics"),
    }
}

/// As nodes take it, and as it may stand in a path.
fn snapshot_name(text: &str) -> Result<String, &'static str> {
    let fits = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'-' || byte == b'_';
    match !text.is_empty() && text.bytes().all(fits) {
        true => Ok(text.to_owned()),
        false => Err("the name of a snapshot has letters, digits, '-' and '_'"),
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use clap::error::ErrorKind;

    /// What follows `vtctl`, with a space between arguments.
    pub(crate) fn typed(line: &str) -> Result<Arguments, clap::Error> {
        Arguments::read(["vtctl"].into_iter().chain(line.split(' ')).map(OsString::from), &[])
    }

    #[test]
    fn the_arguments_are_sound() {
        Arguments::command().debug_assert();
    }

    /// Servers ignore variables that are exported for this program, if `common` knows them.
    #[test]
    fn the_servers_know_which_flags_are_those_of_vtctl() {
        let command = Arguments::command();
        let flags: std::collections::BTreeSet<&str> = command.get_arguments().filter_map(clap::Arg::get_long).collect();
        assert_eq!(flags, common::config::FLAGS_OF_VTCTL.iter().copied().collect());
    }

    #[test]
    fn flags_stand_anywhere() {
        let read = |line| format!("{:?}", typed(line).unwrap());
        let usual = read("snapshot delete x --yes --addr a:1,b:1 --username list --passwordFile f");
        for line in [
            "--yes --addr=a:1,b:1 --username=list --passwordFile=f snapshot delete x",
            "-addr a:1 -username list snapshot –yes delete -passwordFile f x --addr b:1",
            "--yes --addr a:1,b:1 --username list --passwordFile f -- snapshot delete x",
        ] {
            assert_eq!(read(line), usual, "{line}");
        }
        assert!(read("-- snapshot create -x").contains(r#"Create { name: Some("-x") }"#));
    }

    #[test]
    fn flags_of_one_command_stand_anywhere_too() {
        let read = |line| format!("{:?}", typed(line).unwrap());
        let usual = read("erase attribute key --logsql -x --count 3 --tenant 1:0 --yes");
        assert_eq!(
            read("--tenant=1:0 --count 3 erase --yes -logsql -x attribute key"),
            usual
        );
    }

    #[test]
    fn a_mistake_is_named_and_the_exit_status_is_2() {
        for (line, named) in [
            ("stats", "status"),
            ("status x", "'x'"),
            ("status --adr x", "--addr"),
            ("status --addr", "a value is required for '--addr"),
            ("status --username me", "--passwordFile"),
            ("--yes", "subcommand"),
            ("drain", "<NODE>"),
            ("drain a:1 b:1", "'b:1'"),
            ("repair", "<NODE>"),
            ("repair a:1 majority", "majority"),
            ("repair majority a:1", "'a:1'"),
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
            ("snapshot", "create"),
            ("snapshot delete", "<NAME>"),
            ("snapshot create a&b", "letters, digits"),
            ("snapshot create ", "letters, digits"),
        ] {
            let error = typed(line).unwrap_err();
            assert!(error.to_string().contains(named), "{line}: {error}");
            assert_eq!(error.exit_code(), 2, "{line}");
        }
    }

    #[test]
    fn the_help_of_a_command_is_about_it_alone() {
        for line in [
            "repair --help",
            "help repair",
            "--help repair",
            "repair a:1 -help --yes",
        ] {
            let help = typed(line).unwrap_err();
            assert_eq!(help.kind(), ErrorKind::DisplayHelp, "{line}");
            let help = help.to_string();
            assert!(help.contains("discard-lost-spans") && help.contains("--yes"), "{help}");
            assert!(!help.contains("snapshot") && !help.contains("--tlsCAFile"), "{help}");
        }
        assert_eq!(typed("status --version").unwrap_err().kind(), ErrorKind::DisplayVersion);
    }

    #[test]
    fn bash_completes_commands_and_flags() {
        let script = String::from_utf8(completions(Shell::Bash)).unwrap();
        for (words, completed) in [("transfers pau", "pause"), ("drain --ye", "--yes")] {
            let asking = format!(
                "{script}\nCOMP_WORDS=(vtctl {words}) COMP_CWORD=2; _vtctl vtctl ${{COMP_WORDS[2]}} ${{COMP_WORDS[1]}}"
            );
            let file = tempfile::NamedTempFile::new().unwrap();
            std::fs::write(&file, format!("{asking}\necho \"${{COMPREPLY[@]}}\"")).unwrap();
            let output = std::process::Command::new("bash").arg(file.path()).output().unwrap();
            assert_eq!(String::from_utf8_lossy(&output.stdout).trim(), completed, "{output:?}");
        }
    }
}
