//! `vtctl erase` as it is typed.

use clap::{Args, Subcommand};
use common::ids::TenantId;
use std::path::PathBuf;

#[derive(Args, Clone, PartialEq, Eq, Debug)]
pub(crate) struct EraseArguments {
    #[command(subcommand)]
    pub(super) action: Action,
    /// Whose spans, such as 1:0. Default: the user's own tenant, or 0:0
    #[arg(long, global = true, value_name = "TENANT")]
    pub(super) tenant: Option<TenantId>,
}

#[derive(Subcommand, Clone, PartialEq, Eq, Debug)]
pub(super) enum Action {
    /// Erase whole traces that have a matching span, and what comes of them later
    Traces(Choice),
    /// Erase the matching spans. The other spans of their traces stay
    Spans(Choice),
    /// Take one attribute out of the matching spans
    Attribute {
        /// Such as user.email
        key: String,
        /// What has it. Default: span
        #[arg(long, value_parser = ["span", "resource", "scope", "event", "link"])]
        level: Option<String>,
        #[command(flatten)]
        choice: Choice,
    },
    /// List the tenant's orders: who, when, why and how many
    List,
    /// Show an order, and how far each node is
    Show { number: u64 },
    /// Take the spans of an order again when they are sent. Brings nothing back. Needs --yes
    Withdraw { number: u64 },
    /// Write the ids that an order names to a new file, to order it again after a backup is restored
    Export { number: u64, file: PathBuf },
    /// Order what an exported file names. Needs --yes
    Again { file: PathBuf },
}

/// Which spans.
#[derive(Args, Clone, PartialEq, Eq, Debug)]
pub(super) struct Choice {
    #[command(flatten)]
    pub(super) filter: Filter,
    /// Only where a span that starts at this time or later matches: seconds since 1970, or such as 2026-12-20T08:00:00Z
    #[arg(long, value_name = "TIME")]
    pub(super) start: Option<String>,
    /// The same, at this time or earlier
    #[arg(long, value_name = "TIME")]
    pub(super) end: Option<String>,
    /// Why, for the audit record. It is kept: do not name what is to be erased
    #[arg(long, value_name = "TEXT")]
    pub(super) reason: Option<String>,
    /// With --yes: the number that the command has counted without it. Nothing is erased if it is another now
    #[arg(long, value_name = "NUMBER")]
    pub(super) count: Option<u64>,
    /// With --yes: first write the spans to this new file, in OTLP/JSON
    #[arg(long, value_name = "FILE")]
    pub(super) save: Option<PathBuf>,
}

#[derive(Args, Clone, PartialEq, Eq, Debug)]
#[group(required = true, multiple = false)]
pub(super) struct Filter {
    /// A search in TraceQL. With -, it is read from the standard input, and stays out of the shell's history
    #[arg(long, value_name = "QUERY")]
    pub(super) traceql: Option<String>,
    /// A filter in LogsQL, or -
    #[arg(long, value_name = "FILTER", allow_hyphen_values = true)]
    pub(super) logsql: Option<String>,
    /// Trace ids, separated by commas, or -
    #[arg(long, value_name = "IDS")]
    pub(super) trace: Option<String>,
}
