//! `vtctl import`: reads spans from `files` or from a running backend (`source`), and sends them to an insert node
//! (`uploader`). Stores deduplicate spans, so any request can be repeated, and a `checkpoint` only saves time.
//! At the end, `comparison` checks vt's counts against those of the backend.

mod arguments;
mod checkpoint;
mod cold_merge;
mod comparison;
mod file_list;
mod files;
mod parquet_check;
mod parquet_file;
mod row_groups;
mod session;
mod source;
mod tenant_check;
mod uploader;

pub(crate) use arguments::ImportArguments;

use super::connection::NodeHttpClient;
use super::requests::NodeRequestError;
use super::routing::RoutingError;
use checkpoint::{CheckpointError, ImportCheckpoint, ImportCounts};
use common_model::date::Date;
use common_model::ids::TenantId;
use common_model::time::UnixNanos;
use common_plan::query::scalar::format_rfc3339;
use comparison::ComparedDay;
use serde::Serialize;
use session::ImportSession;
use source::SourceError;
use std::io;
use std::path::PathBuf;
use uploader::SpanUploader;

/// An error that stops an import.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ImportCommandError {
    #[error(transparent)]
    Request(#[from] NodeRequestError),
    #[error("{0}. This command needs a vtinsert or vtsingle")]
    WrongNode(NodeRequestError),
    #[error("invalid response from the node: {0}")]
    InvalidResponse(#[from] serde_json::Error),
    #[error(transparent)]
    Source(#[from] SourceError),
    #[error(transparent)]
    Checkpoint(#[from] CheckpointError),
    #[error("{0:?}: {1}")]
    File(PathBuf, io::Error),
    #[error("--start must be before --end, which is now by default. A date as --end excludes that day")]
    EmptyRange,
    #[error(
        "the import begins on {oldest}, but partitions before {writable} are read-only because of retention rules or \
         tiered storage. Run `vtctl reopen {oldest}` first, or skip those spans with --start {writable}"
    )]
    ReadOnly { oldest: Date, writable: Date },
    #[error(
        "--start is outside the retention, which accepts spans from {0} on. Extend it with `vtctl settings \
         retention=…` or `vtctl tenants TENANT retention=…`, or choose a later --start"
    )]
    OutsideRetention(String),
    #[error(
        "the spans have downsampling weights, and counts would be too low without them. Importing weights requires the \
         \"admin\" permission in addition to \"insert\""
    )]
    WeightsNotAllowed,
    #[error(
        "the files are from several tenants: {0}. Import the files of each tenant with a separate command and \
         --tenant. Exports that name no tenant count as 0:0"
    )]
    SeveralTenants(String),
    #[error("the files are exports of tenant {0}. To keep their tenant, pass --tenant {0}, or name another one")]
    ExportOfOtherTenant(String),
    #[error(
        "cannot find the source's tenant {name:?} in vt: {reason}. Name the tenant that receives its spans \
         with --tenant"
    )]
    UnknownTenantName { name: String, reason: String },
    #[error(
        "requests for tenant {requested} reach tenant {selected}. Check --addr, because a proxy replaces the tenant"
    )]
    TenantReplaced { requested: String, selected: String },
    #[error("cannot import {0}: {1}")]
    InTenant(String, Box<ImportCommandError>),
    #[error(transparent)]
    Routing(#[from] RoutingError),
}

/// The deployment that receives the spans, as the command line names it.
pub(crate) struct Destination<'a> {
    pub(crate) client: &'a NodeHttpClient,
    /// All of `--addr`, which may also lead to a select node.
    pub(crate) addrs: &'a [String],
    pub(crate) tenant: Option<TenantId>,
}

/// The result of an import, which may have been stopped by an error.
#[derive(Serialize)]
pub(crate) struct ImportOutcome {
    #[serde(flatten)]
    counts: ImportCounts,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    compared: Vec<ComparedDay>,
    /// Why the command fails, if any span may be missing.
    #[serde(skip)]
    pub(crate) failure: Option<String>,
}

/// Imports the spans that the arguments name, through the insert nodes at `addrs`.
///
/// # Errors
/// Fails if the import stops before it has processed any span.
pub(crate) async fn run(
    destination: &Destination<'_>,
    addrs: &[String],
    arguments: &ImportArguments,
) -> Result<ImportOutcome, ImportCommandError> {
    let Destination { client, tenant, .. } = *destination;
    let max_record_bytes = arguments.max_record_size.as_usize();
    let input_files = file_list::list_files(&arguments.files, arguments.checkpoint.as_deref(), max_record_bytes)?;
    let default_tenant = if tenant.is_none() && !input_files.is_empty() {
        crate::tenant::find_default(client, addrs).await
    } else {
        None
    };
    let paths = input_files.iter().map(|file| file.path.as_path());
    if let Some(warning) = tenant_check::check(paths, tenant, default_tenant)? {
        session::print(&format!("warning: {warning}"));
    }
    let tenant = tenant.map_or_else(|| "default".to_owned(), |id| id.to_string());
    let mut sorted_addrs = addrs.to_vec();
    sorted_addrs.sort();
    let bounds = |now: UnixNanos| [arguments.start, arguments.end].map(|bound| bound.map(|time| time.resolve(now)));
    let describe_settings = |now: UnixNanos| {
        let [start, end] = bounds(now).map(|bound| bound.map_or_else(|| "unset".to_owned(), format_time));
        format!(
            "--addr {}, --tenant {tenant}, --start {start}, --end {end}",
            sorted_addrs.join(",")
        )
    };
    let checkpoint = ImportCheckpoint::open(arguments.checkpoint.as_deref(), UnixNanos::now(), describe_settings)?;
    let [start, end] = bounds(checkpoint.started_at());
    let range = start.unwrap_or_default()..end.unwrap_or(UnixNanos::MAX);
    if range.is_empty() {
        return Err(ImportCommandError::EmptyRange);
    }
    let uploader = SpanUploader::new(client, addrs, checkpoint.started_at());
    let is_resumed = checkpoint.totals().accepted > 0;
    let mut session = ImportSession::new(uploader, checkpoint, range);
    let result = if arguments.files.is_empty() {
        source::import(&mut session, arguments, destination).await
    } else {
        session.uploader.select_tenant(destination.tenant).await?;
        session::print(&format!("Importing into {}.", session.uploader.describe_tenant()));
        files::import(&mut session, arguments, &input_files)
            .await
            .map(|()| Vec::new())
    };
    let mut compared = Vec::new();
    let counts = session.checkpoint.totals();
    let failure = match result {
        Ok(expected) => {
            session.checkpoint.delete()?;
            let mut failures = Vec::from_iter(describe_losses(&counts));
            let may_have_resumed_cold_import = is_resumed && session.uploader.has_reopened_cold_partitions();
            if (may_have_resumed_cold_import || session.uploader.has_sent_cold_spans())
                && let Err(error) = cold_merge::merge_and_wait(client, addrs).await
            {
                failures.push(format!(
                    "{error}\nThe accepted spans are stored, but queries do not see them until they are merged into the \
                     bucket. As an admin, run `vtctl reopen --until {} --yes`, and wait until `vtctl bucket` no longer \
                     shows reopened_before.",
                    UnixNanos::now().day()
                ));
            } else {
                compared = comparison::compare(&mut session.uploader, destination, &expected).await;
                failures.extend(comparison::describe_shortfall(&compared));
            }
            (!failures.is_empty()).then(|| failures.join("\n"))
        }
        Err(error) if counts == ImportCounts::default() => return Err(error),
        Err(error) => {
            let can_resume = arguments.checkpoint.is_some() && session.checkpoint.save().is_ok();
            let advice = if can_resume {
                "Run the same command again to resume"
            } else {
                "You can run it again, since spans are stored only once. With --checkpoint, it can resume"
            };
            let mut message = format!("{error}\nThe import is incomplete. {advice}.");
            if session.uploader.has_sent_cold_spans() {
                message.push_str(" Queries do not yet see the accepted spans of partitions in the bucket.");
            }
            Some(message)
        }
    };
    Ok(ImportOutcome {
        counts,
        compared,
        failure,
    })
}

fn describe_losses(counts: &ImportCounts) -> Option<String> {
    if counts.rejected > 0 || counts.errors > 0 {
        Some(format!(
            "not everything was imported (rejected spans: {}, other errors: {}). See the messages above",
            counts.rejected, counts.errors
        ))
    } else if counts.accepted == 0 {
        Some(
            "no span was found. Check the input, --start and --end. With a URL, --tenant also selects the source's \
             tenant. To read another one, name it too, as in --sourceHeader 'AccountID: 0' --tenant 5:0"
                .to_owned(),
        )
    } else {
        None
    }
}

fn format_time(time: UnixNanos) -> String {
    format_rfc3339(time.0.cast_signed())
}
