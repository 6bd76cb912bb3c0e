//! `vtctl backup take-over`, which `vtctl take-over` includes, and the backup that follows the latter.

use super::{BackupCommand, BackupCommandError, BackupOutcome, output};
use crate::connection::NodeHttpClient;
use crate::escaped_output::print_status;
use crate::requests::NodeRequestError;
use common_base::error_code::ErrorCode;
use common_server::api::admin::AdminEffectResponse;
use common_server::api::backups::{
    BackupInfo, BackupListResult, BackupState, BackupTakeOverRequest, BackupTakeOverResult,
};
use serde_json::json;

impl BackupCommand<'_> {
    pub(super) async fn take_over(
        &self,
        deployment: Option<String>,
        is_confirmed: bool,
    ) -> Result<BackupOutcome, BackupCommandError> {
        let dry_run = !is_confirmed;
        let request = BackupTakeOverRequest { deployment, dry_run };
        let BackupTakeOverResult {
            effect,
            changes_nothing,
        } = self.run_on_any_node("take-over", &request).await?;
        let text = format!("{effect}\n");
        if dry_run && !changes_nothing {
            return Err(BackupCommandError::NotConfirmed(text));
        }
        Ok(BackupOutcome::new(text, &AdminEffectResponse { effect }))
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
        Err(error) if has_no_location(&error) => Ok(None),
        Err(BackupCommandError::Task {
            code: Some(ErrorCode::UnknownPredecessor),
            ..
        }) => Ok(Some(
            "No backups are taken over: none belong to a known predecessor of this deployment. If it replaces one \
             in `vtctl backup list`, run `vtctl backup take-over ID`."
                .to_owned(),
        )),
        Err(error) => Err(error),
    }
}

/// Creates a backup if the deployment has none of its own, and describes it. It expires no other backup.
pub(crate) async fn create_first(
    client: &NodeHttpClient,
    addrs: &[String],
) -> Result<Option<String>, BackupCommandError> {
    let command = BackupCommand { client, addrs };
    let list: BackupListResult = match command.run_on_any_node("list", &json!({})).await {
        Err(error) if has_no_location(&error) => return Ok(None),
        listed => listed?,
    };
    if !needs_first_backup(&list) {
        return Ok(None);
    }
    print_status("Creating the first backup. If you interrupt it, run `vtctl backup create` later.");
    let backup = command.back_up(None, false).await?;
    Ok(Some(output::describe_created(&backup)))
}

fn needs_first_backup(list: &BackupListResult) -> bool {
    let is_own_and_complete = |backup: &BackupInfo| {
        backup.state == BackupState::Complete && backup.deployment.as_ref() == Some(&list.deployment)
    };
    // Beside the backups of an unrelated deployment, a new one would make `latest` ambiguous.
    let owns_location = !list.taken_over.is_empty() || list.backups.is_empty();
    owns_location && !list.backups.iter().any(is_own_and_complete)
}

fn has_no_location(error: &BackupCommandError) -> bool {
    matches!(
        error,
        BackupCommandError::Request(NodeRequestError::Rejected {
            code: Some(ErrorCode::BackupNotConfigured),
            ..
        })
    )
}
