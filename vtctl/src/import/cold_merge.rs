//! The last step of an import into reopened cold partitions. Storage nodes merge the new spans into these partitions
//! when they are read-only again, and only then do queries see them.

use super::ImportCommandError;
use super::session::{PROGRESS_INTERVAL, print};
use crate::connection::NodeHttpClient;
use crate::requests;
use crate::routing::{self, NodeApi};
use common_model::date::Date;
use common_model::time::UnixNanos;
use common_server::api::tiering::{BucketStatusResponse, ReopenRequest};
use std::time::{Duration, Instant};

const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Ends the pause of `vtctl reopen`, and waits until the spans are merged.
pub(super) async fn merge_and_wait(client: &NodeHttpClient, addrs: &[String]) -> Result<(), ImportCommandError> {
    client.set_tenant(None);
    let route = routing::locate(client, addrs, NodeApi::Storage).await?;
    // Today's partition is writable anyway, so this reopens nothing.
    let end_pause = ReopenRequest {
        from: Some(UnixNanos::now().day().to_string()),
        until: Some(Date::MIN.to_string()),
        dry_run: false,
    };
    requests::post(
        client,
        &route.addrs,
        "/cluster/reopen",
        &serde_json::to_string(&end_pause)?,
    )
    .await?;
    print("Merging the spans into the partitions in the bucket. The merge continues if you stop this command.");
    let mut last_progress = Instant::now();
    loop {
        let response = requests::get(client, &route.addrs, "/cluster/bucket").await?;
        let status: Option<BucketStatusResponse> = serde_json::from_str(&response)?;
        let Some(status) = status.filter(|status| status.reopened_before.is_some()) else {
            return Ok(());
        };
        if last_progress.elapsed() >= PROGRESS_INTERVAL {
            match status.trouble {
                Some(reason) => print(&format!("Waiting for the merge: {reason}")),
                None => print("Waiting for the merge."),
            }
            last_progress = Instant::now();
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
