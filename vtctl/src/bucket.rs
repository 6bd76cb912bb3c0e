//! `vtctl bucket`: recovery of tiered storage. The node does the work and describes its effect.

use super::connection::NodeHttpClient;
use super::escaped_output::print_status;
use super::requests::{self, NodeRequestError};
use clap::Subcommand;
use common_server::api::tiering::BucketActionRequest;
use serde_json::json;
use std::time::Duration;

/// A takeover waits up to ten minutes for this store's lease, and equally long for its predecessor's.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(25 * 60);
/// How long a takeover runs before vtctl explains the wait.
const WAIT_NOTICE_DELAY: Duration = Duration::from_secs(3);

#[derive(Subcommand, Clone, PartialEq, Eq, Debug)]
pub(crate) enum BucketAction {
    /// After a restore, declare the original store gone and take ownership of its folder in the bucket
    ///
    /// A restored store reads that folder, but writes nothing to the bucket. After the takeover, retention, downsampling
    /// and erasure apply to it. The command fails if the original store still renews its lease, and waits up to
    /// --bucket.leasePeriod (30s) to be sure. Never run it on a test copy whose original will start again.
    /// With --backup.url, it includes `vtctl backup take-over`.
    ///
    /// Without --yes, only shows what would happen.
    #[command(verbatim_doc_comment)]
    TakeOver,
    /// Find missing objects and restore them where possible. This loses no data
    ///
    /// Rewrites a lost marker object or manifest, and uploads a partition again if the disks still have it.
    /// Lists the partitions that still lack spans.
    ///
    /// Without --yes, only shows what would happen.
    #[command(verbatim_doc_comment)]
    Repair,
    /// Discard the spans in missing or corrupt objects. This loses data
    ///
    /// Until then, queries that need them fail, and no erasure can finish. All readable data is kept.
    /// `all` applies to every partition that lacks objects. If the whole folder is gone, or the node has no
    /// --bucket.url, `all` abandons the bucket and deletes nothing in it.
    ///
    /// Without --yes, only shows the share of traces that each partition would lose.
    #[command(verbatim_doc_comment)]
    Discard {
        /// The partition named in the error, such as 2026-03-14, or `all`
        day: String,
    },
}

/// Sends the action and returns the node's response. It is a dry run unless `is_confirmed` is true.
pub(crate) async fn send(
    client: &NodeHttpClient,
    addrs: &[String],
    action: &BucketAction,
    is_confirmed: bool,
) -> Result<String, NodeRequestError> {
    let dry_run = !is_confirmed;
    let (path, body) = match action {
        BucketAction::TakeOver => ("/cluster/bucket/take-over", json!(BucketActionRequest { dry_run })),
        BucketAction::Repair => ("/cluster/bucket/repair", json!(BucketActionRequest { dry_run })),
        BucketAction::Discard { day } => ("/cluster/bucket", json!({ "discard": day, "dry_run": dry_run })),
    };
    let body = body.to_string();
    let request = requests::post_with_timeout(client, addrs, (path, &body), dry_run, REQUEST_TIMEOUT);
    let mut request = Box::pin(request);
    if is_confirmed && *action == BucketAction::TakeOver {
        if let Ok(response) = tokio::time::timeout(WAIT_NOTICE_DELAY, &mut request).await {
            return response;
        }
        print_status("Waiting for the node. A takeover lasts until the other store's lease has expired.");
    }
    request.await
}
