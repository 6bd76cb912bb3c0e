//! The subcommands and flags of `vtctl backup`.

use crate::commands::parse_snapshot_name;
use crate::output_help;
use clap::{ArgGroup, Args, Subcommand};
use common_base::config::Period;
use common_server::api::backups::{BackupDeleteRequest, LATEST_BACKUP};

#[derive(Subcommand, Clone, PartialEq, Eq, Debug)]
pub(crate) enum BackupAction {
    /// Back up all storage nodes, uploading only what earlier backups lack
    ///
    /// vtctl calls each node directly: run it where all addresses in `vtctl members` are reachable, and keep it running.
    /// An interrupted backup stays incomplete, and the next one reuses its uploads.
    ///
    /// After a success, it deletes the backups that neither --keep-last nor --keep-within keeps, without needing --yes.
    /// Without these flags, it keeps all complete backups. A backup that lacks data of an earlier one expires nothing.
    #[command(verbatim_doc_comment)]
    Create {
        /// Letters, digits, '-' and '_'. Default: the current time, such as 20261220T030000Z
        #[arg(value_parser = parse_snapshot_name)]
        name: Option<String>,
        #[command(flatten)]
        policy: ExpiryArguments,
        /// Let this backup replace earlier ones even if they have data that it lacks. Do not use it in a scheduled job
        #[arg(long)]
        accept_loss: bool,
    },
    /// List the backups in the backup location
    #[command(after_long_help = output_help::BACKUP_LIST)]
    List,
    /// Read a whole backup, and check that no object is missing or corrupt
    ///
    /// One storage node downloads all of it. Backups that need a damaged object are listed as damaged from then on, and the
    /// next backup uploads that data again. The exit status is 1 if anything is damaged.
    #[command(verbatim_doc_comment)]
    Verify {
        /// Name of the backup, or `latest` for this deployment's newest complete one
        #[arg(value_parser = parse_snapshot_name, default_value = LATEST_BACKUP)]
        name: String,
    },
    /// Delete a backup, or the backups that a policy does not keep
    ///
    /// Other backups stay complete: only the objects that none of them needs are deleted.
    ///
    /// Without --yes, only shows what would be deleted.
    #[command(
        verbatim_doc_comment,
        group(ArgGroup::new("selection").required(true).multiple(true).args(["name", "keep_last", "keep_within"]))
    )]
    Delete {
        /// Name of the backup, as in `vtctl backup list`
        #[arg(value_parser = parse_snapshot_name, conflicts_with_all = ["keep_last", "keep_within"])]
        name: Option<String>,
        #[command(flatten)]
        policy: ExpiryArguments,
    },
    /// After a restore, declare the original deployment gone and take ownership of its backups
    ///
    /// From then on, --keep-last and --keep-within apply to them, and this deployment's erasures apply when they are
    /// restored. The command fails if the original is running, and waits up to --backup.leasePeriod (30s) to be sure.
    /// Never run it on a test copy whose original will start again.
    ///
    /// Without --yes, only shows what would happen.
    #[command(verbatim_doc_comment)]
    TakeOver {
        /// Id of the deployment. Default: the one that this deployment was restored or cloned from
        deployment: Option<String>,
    },
}

#[derive(Args, Clone, PartialEq, Eq, Debug)]
pub(crate) struct ExpiryArguments {
    /// Keep this many of the newest complete backups
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    keep_last: Option<u32>,
    /// Keep the backups that are at most this much older than the newest complete one, such as 30d
    #[arg(long, value_name = "PERIOD", value_parser = Period::parse_retention)]
    keep_within: Option<Period>,
}

impl ExpiryArguments {
    pub(super) fn to_request(&self) -> BackupDeleteRequest {
        BackupDeleteRequest {
            keep_last: self.keep_last,
            keep_within_seconds: self.keep_within.map(|period| period.as_duration().as_secs()),
            ..BackupDeleteRequest::default()
        }
    }
}
