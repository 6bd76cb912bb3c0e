//! `vtctl bucket`: recovery of tiered storage. The node does the work, and describes its effect.

use super::ask::{self, AskError};
use super::connection::Caller;
use clap::Subcommand;
use serde_json::json;
use std::io::{self, Write as _};
use std::time::Duration;

/// A takeover waits up to ten minutes for this store's lease, and as long for its predecessor's.
const PATIENCE: Duration = Duration::from_secs(25 * 60);

#[derive(Subcommand, Clone, PartialEq, Eq, Debug)]
pub(crate) enum BucketAction {
    /// Declare the store that this one was restored from gone, and take ownership of its folder in the bucket
    ///
    /// A restored store reads that folder, but deletes nothing there. After the takeover, retention, downsampling
    /// and erasures apply to it. The command fails if the other store still renews its lease, and waits up to
    /// --bucket.leasePeriod (30s) to be sure. Never run it on a copy for tests whose original will start again.
    ///
    /// Without --yes, only says what would happen.
    #[command(verbatim_doc_comment)]
    TakeOver,
    /// Find missing objects, and restore what can be restored. It loses nothing
    ///
    /// Writes a lost marker object or manifest again, and moves a day once more that the disks still have.
    /// It lists the days that still lack spans.
    ///
    /// Without --yes, only says what would happen.
    #[command(verbatim_doc_comment)]
    Repair,
    /// Give up the spans in objects that are missing or damaged. This loses data
    ///
    /// Until then, queries that need them fail, and no erasure ends. Whatever is readable is kept.
    /// `all` does it for every day that lacks objects. If the whole folder is gone, or the node has no
    /// --bucket.url, `all` gives up the bucket and deletes nothing in it.
    ///
    /// Without --yes, only says what share of each day's traces would be lost.
    #[command(verbatim_doc_comment)]
    Discard {
        /// As in the error, such as 2026-03-14, or `all`
        day: String,
    },
}

/// The node's response; of a dry run unless the action is confirmed.
pub(crate) async fn send(
    caller: &Caller,
    addrs: &[String],
    action: &BucketAction,
    is_confirmed: bool,
) -> Result<String, AskError> {
    let (path, mut body) = match action {
        BucketAction::TakeOver => ("/cluster/bucket/take-over", json!({})),
        BucketAction::Repair => ("/cluster/bucket/repair", json!({})),
        // Nodes of earlier releases know the field by this name only.
        BucketAction::Discard { day } => ("/cluster/bucket", json!({ "repair": day })),
    };
    body["dry_run"] = json!(!is_confirmed);
    if is_confirmed && *action == BucketAction::TakeOver {
        // The takeover goes on whether anybody reads this or not.
        let _ = writeln!(io::stderr(), "Waiting until the other store's lease has expired.");
    }
    ask::tell_patiently(caller, addrs, (path, &body.to_string()), !is_confirmed, PATIENCE).await
}
