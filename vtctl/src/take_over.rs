//! `vtctl take-over`: everything that makes a restored deployment the successor of its original.

use crate::bucket::{self, BucketAction};
use crate::connection::NodeHttpClient;
use crate::escaped_output::print_status;
use crate::{CliError, backup, requests, restore_check};
use common_server::api::admin::AdminEffectResponse;
use common_server::api::tiering::BucketStatusResponse;

/// Describes the effect. It is a dry run unless `is_confirmed` is true. Each part can be repeated.
pub(crate) async fn run(client: &NodeHttpClient, addrs: &[String], is_confirmed: bool) -> Result<String, CliError> {
    if !is_confirmed {
        let check = restore_check::run(client, addrs).await;
        return Ok(format!("{check}\n{}", preview(client, addrs).await?));
    }
    // Neither part can be undone, so both are checked before the first.
    preview(client, addrs).await?;
    print_status("Checking that the original deployment has stopped. This waits for its leases (30s by default).");
    // A dry run does not wait for leases, so the first part must be one that fails while the original runs. Without tiered
    // storage, only the backups have a lease.
    let (first, second) = if has_bucket(client, addrs).await? {
        (
            take_over_bucket(client, addrs, true).await?,
            take_over_backups(client, addrs, true).await,
        )
    } else {
        (
            take_over_backups(client, addrs, true).await?,
            take_over_bucket(client, addrs, true).await,
        )
    };
    match second {
        Ok(second) => {
            print_status("The takeover has finished.");
            Ok(format!("{first}\n{second}"))
        }
        Err(error) => Err(CliError::PartialFailure(format!(
            "{first}\nThis was applied, but the rest has failed, so repeat the command: {error}"
        ))),
    }
}

/// Backs up a deployment that has taken over and has no backup of its own, and reports that on the standard error.
///
/// A failure is only a warning: the exit status tells scripts whether the takeover has happened.
pub(crate) async fn create_first_backup(client: &NodeHttpClient, addrs: &[String]) {
    match backup::create_first(client, addrs).await {
        Ok(None) => {}
        Ok(Some(description)) => print_status(description.trim_end()),
        Err(error) => print_status(&format!(
            "Warning: the first backup has failed, so run `vtctl backup create` once all nodes are running: {error}"
        )),
    }
}

async fn preview(client: &NodeHttpClient, addrs: &[String]) -> Result<String, CliError> {
    let bucket = take_over_bucket(client, addrs, false).await?;
    let backups = take_over_backups(client, addrs, false).await?;
    Ok(format!("{bucket}\n{backups}"))
}

async fn has_bucket(client: &NodeHttpClient, addrs: &[String]) -> Result<bool, CliError> {
    let body = requests::get(client, addrs, "/cluster/bucket").await?;
    Ok(serde_json::from_str::<Option<BucketStatusResponse>>(&body)?.is_some())
}

/// This also confirms the restored settings.
async fn take_over_bucket(client: &NodeHttpClient, addrs: &[String], is_confirmed: bool) -> Result<String, CliError> {
    let body = bucket::send(client, addrs, &BucketAction::TakeOver, is_confirmed).await?;
    Ok(serde_json::from_str::<AdminEffectResponse>(&body)?.effect)
}

async fn take_over_backups(client: &NodeHttpClient, addrs: &[String], is_confirmed: bool) -> Result<String, CliError> {
    let effect = backup::take_over_if_any(client, addrs, is_confirmed).await?;
    Ok(effect.unwrap_or_else(|| "No backups are taken over, because this deployment has no --backup.url.".to_owned()))
}
