//! `vtctl backup take-over`, which `vtctl take-over` includes.

use super::{BackupCommand, BackupCommandError, BackupOutcome};
use crate::connection::NodeHttpClient;
use crate::requests::NodeRequestError;
use common_base::error_code::ErrorCode;
use common_server::api::admin::AdminEffectResponse;
use common_server::api::backups::{BackupTakeOverRequest, BackupTakeOverResult};
use common_server::api::legacy_errors;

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
        let changes_nothing = changes_nothing.unwrap_or_else(|| legacy_errors::take_over_changes_nothing(&effect));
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
        Err(
            BackupCommandError::Unsupported(_)
            | BackupCommandError::Request(NodeRequestError::Rejected {
                code: Some(ErrorCode::BackupNotConfigured),
                ..
            }),
        ) => Ok(None),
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
