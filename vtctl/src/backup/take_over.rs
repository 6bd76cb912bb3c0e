//! `vtctl backup take-over`, which `vtctl take-over` includes.

use super::{BackupCommand, BackupCommandError, BackupOutcome};
use crate::connection::NodeHttpClient;
use crate::requests::NodeRequestError;
use common_server::api::admin::AdminEffectResponse;
use common_server::api::backups::BackupTakeOverRequest;

impl BackupCommand<'_> {
    pub(super) async fn take_over(
        &self,
        deployment: Option<String>,
        is_confirmed: bool,
    ) -> Result<BackupOutcome, BackupCommandError> {
        let dry_run = !is_confirmed;
        let request = BackupTakeOverRequest { deployment, dry_run };
        let response: AdminEffectResponse = self.run_on_any_node("take-over", &request).await?;
        let text = format!("{}\n", response.effect);
        if dry_run && !response.effect.ends_with("nothing to take over.") {
            return Err(BackupCommandError::NotConfirmed(text));
        }
        Ok(BackupOutcome::new(text, &response))
    }
}

/// Takes over the predecessor's backups, and describes the result. Returns `None` if the node has no backups to manage.
pub(crate) async fn take_over_if_any(
    client: &NodeHttpClient,
    addrs: &[String],
    is_confirmed: bool,
) -> Result<Option<String>, BackupCommandError> {
    let command = BackupCommand { client, addrs };
    match command.take_over(None, is_confirmed).await {
        Ok(BackupOutcome { text, .. }) | Err(BackupCommandError::NotConfirmed(text)) => {
            Ok(Some(text.trim_end().to_owned()))
        }
        Err(BackupCommandError::Unsupported(_)) => Ok(None),
        Err(BackupCommandError::Request(error @ NodeRequestError::Rejected { status: 409, .. }))
            if error.to_string().contains("no --backup.url") =>
        {
            Ok(None)
        }
        Err(BackupCommandError::Task { message, .. }) if message.starts_with("found no backups of a predecessor") => {
            Ok(Some(
                "No backups are taken over: none belong to a known predecessor of this deployment. If it replaces one \
                 in `vtctl backup list`, run `vtctl backup take-over ID`."
                    .to_owned(),
            ))
        }
        Err(error) => Err(error),
    }
}
