//! Command-line arguments of `vtctl erase`.

use crate::tenant::TenantRef;
use clap::{Args, Subcommand};
use std::path::PathBuf;

#[derive(Args, Clone, PartialEq, Eq, Debug)]
pub(crate) struct EraseArguments {
    #[command(subcommand)]
    pub(super) action: EraseAction,
    /// Tenant id such as 1:0, or tenant name. Default: the user's own tenant, or 0:0
    #[arg(long, global = true, value_name = "TENANT")]
    pub(crate) tenant: Option<TenantRef>,
}

impl EraseArguments {
    /// True if the command takes its tenant from a file, and prints that one.
    pub(crate) fn reads_tenant_from_file(&self) -> bool {
        matches!(self.action, EraseAction::Reapply { .. })
    }
}

#[derive(Subcommand, Clone, PartialEq, Eq, Debug)]
pub(super) enum EraseAction {
    /// Erase whole traces that have a matching span, including spans that arrive later
    Traces(EraseSelection),
    /// Erase the matching spans. The other spans of their traces are kept
    Spans(EraseSelection),
    /// Erase one attribute from the matching spans
    Attribute {
        /// Attribute key, such as user.email
        key: String,
        /// Where the attribute is set. Default: span
        #[arg(long, value_parser = ["span", "resource", "scope", "event", "link"])]
        level: Option<String>,
        #[command(flatten)]
        choice: EraseSelection,
    },
    /// List the tenant's erasure requests with their number, time, user, reason, size and state
    List,
    /// Show an erasure request and the progress of each node: erasing, done or down (JSON: away). Also prints the
    /// commands for the archive and the federation members that still have its data
    Show { number: u64 },
    /// Remove a request's tombstones, so that its spans are accepted again. Restores nothing. Needs --yes
    Withdraw {
        number: u64,
        /// Also stop restores from applying the request, so that an older backup or snapshot brings the erased data back
        #[arg(long)]
        allow_restore: bool,
    },
    /// Write a request's ids to a new file, to reapply it after a backup is restored
    Export { number: u64, file: PathBuf },
    /// Erase the data listed in a file from `vtctl erase export`. Needs --yes
    Reapply { file: PathBuf },
}

/// Arguments that select the spans to erase.
#[derive(Args, Clone, PartialEq, Eq, Debug)]
pub(super) struct EraseSelection {
    #[command(flatten)]
    pub(super) filter: EraseFilterArguments,
    /// Match only spans that start at or after this time: 2026-12-20, 2026-12-20T08:00:00Z, or Unix seconds
    #[arg(long, value_name = "TIME")]
    pub(super) start: Option<String>,
    /// Match only spans that start at or before this time. With a date, only spans before that UTC day
    #[arg(long, value_name = "TIME")]
    pub(super) end: Option<String>,
    /// Reason for the audit record. It is stored, so do not include the data to be erased
    #[arg(long, value_name = "TEXT")]
    pub(super) reason: Option<String>,
    /// With --yes: the count that the command printed without --yes. Nothing is erased if the count has changed
    #[arg(long, value_name = "NUMBER")]
    pub(super) count: Option<u64>,
    /// With --yes: first write the spans to this new file, in OTLP/JSON
    #[arg(long, value_name = "FILE")]
    pub(super) save: Option<PathBuf>,
}

#[derive(Args, Clone, PartialEq, Eq, Debug)]
#[group(required = true, multiple = false)]
pub(super) struct EraseFilterArguments {
    /// TraceQL query. With -, it is read from the standard input, which keeps it out of the shell history
    #[arg(long, value_name = "QUERY")]
    pub(super) traceql: Option<String>,
    /// LogsQL filter, or - for the standard input
    #[arg(long, value_name = "FILTER", allow_hyphen_values = true)]
    pub(super) logsql: Option<String>,
    /// Trace ids, separated by commas or one per line, or - for the standard input
    #[arg(long, value_name = "IDS")]
    pub(super) trace: Option<String>,
    /// Traces or spans that an erasure in another deployment has selected, as it printed them. Needs --yes and a
    /// numeric --tenant, but no --count
    #[arg(long, value_name = "IDS", conflicts_with_all = ["start", "end", "count", "save"])]
    pub(super) ids: Option<String>,
}
