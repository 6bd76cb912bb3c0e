//! `vtctl archive`: copies a trace to the archive, or shows its copy.

use super::connection::NodeHttpClient;
use super::requests::{self, NodeRequestError};
use super::tenant::TenantRef;
use clap::{Args, Subcommand};
use common_model::ids::TraceId;
use common_model::pasted::PastedId as _;
use std::time::Duration;

/// A request runs several queries, each with the server's time limit.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(600);

#[derive(Args, Clone, PartialEq, Eq, Debug)]
pub(crate) struct ArchiveArguments {
    #[command(subcommand)]
    action: ArchiveAction,
    /// Tenant id such as 1:0, or tenant name. Default: the user's own tenant, or 0:0
    #[arg(long, global = true, value_name = "TENANT")]
    pub(crate) tenant: Option<TenantRef>,
}

#[derive(Subcommand, Clone, PartialEq, Eq, Debug)]
enum ArchiveAction {
    /// Copy a trace to the archive, and verify the copy. Repeat it to add late spans
    Add {
        #[arg(value_parser = TraceId::from_pasted)]
        trace_id: TraceId,
    },
    /// Show the number of spans and the expiry date of an archived trace
    Show {
        #[arg(value_parser = TraceId::from_pasted)]
        trace_id: TraceId,
    },
}

/// Returns the response in JSON.
pub(crate) async fn run(
    client: &NodeHttpClient,
    addrs: &[String],
    arguments: &ArchiveArguments,
) -> Result<String, NodeRequestError> {
    let (ArchiveAction::Add { trace_id } | ArchiveAction::Show { trace_id }) = &arguments.action;
    let path = format!("/select/archive/{trace_id}");
    match arguments.action {
        ArchiveAction::Add { .. } => {
            requests::post_with_timeout(client, addrs, (path.as_str(), ""), false, REQUEST_TIMEOUT).await
        }
        ArchiveAction::Show { .. } => requests::get_with_timeout(client, addrs, &path, REQUEST_TIMEOUT).await,
    }
}
