//! Reports the copies that an erasure does not reach, in the archive and in other members, with the commands that erase
//! them.

use super::commands::{commands_by_id, dry_run_command};
use super::deployment::{DeploymentRole, SearchAccess, SearchedDeployment};
use super::request::ErasureCaller;
use super::scope::ErasureScope;
use super::selection::{ErasureSelection, SelectionMode};
use super::{EraseApi, ErasureApiError};
use common_model::erasure::ErasureList;
use common_server::api::erasure::{ArchiveMatches, MemberMatches, UncoveredCopies};
use std::sync::Arc;
use vtselect_runner::http::UrlParams;

/// The data that an erasure has selected.
pub(super) struct SelectedData<'a> {
    pub(super) list: Arc<ErasureList>,
    pub(super) reason: &'a str,
    /// The parameters with the filter. `None` if only the list is known.
    pub(super) form: Option<&'a UrlParams>,
}

impl EraseApi {
    /// Never fails, because another deployment that is down must not prevent an erasure.
    pub(super) async fn find_uncovered(
        &self,
        caller: &ErasureCaller,
        scope: &ErasureScope,
        data: &SelectedData<'_>,
    ) -> UncoveredCopies {
        let mut uncovered = UncoveredCopies {
            uncovered_members: self.runner.federation().remote_member_names(),
            ..UncoveredCopies::default()
        };
        for deployment in scope.others() {
            let found = self.count_matches(caller, deployment, &data.list).await;
            let (count, error) = match (found, deployment.access()) {
                (_, SearchAccess::Failed(reason)) => (None, Some(reason)),
                (Err(error), _) => (None, Some(error.message)),
                (Ok(count), SearchAccess::Ordinary(reason)) => (Some(count), Some(reason)),
                (Ok(count), SearchAccess::Full) => (Some(count), None),
            };
            match &deployment.role {
                DeploymentRole::Member(name) => {
                    let matches = member_matches(name, deployment, data, count, error);
                    uncovered.members.push(matches);
                }
                DeploymentRole::Archive => uncovered.archive = Some(archive_matches(deployment, data, count, error)),
                DeploymentRole::Own => {}
            }
        }
        uncovered
    }

    async fn count_matches(
        &self,
        caller: &ErasureCaller,
        deployment: &SearchedDeployment,
        list: &Arc<ErasureList>,
    ) -> Result<u64, ErasureApiError> {
        let count = self.count_stored(&caller.reading(deployment.clone()), list).await?;
        if count > 0 || deployment.role == DeploymentRole::Archive {
            return Ok(count);
        }
        // Only the member can name its archive, which it does when the commands are run there.
        self.count_stored(&caller.reading(deployment.with_its_archive()), list)
            .await
    }

    async fn count_stored(&self, caller: &ErasureCaller, list: &Arc<ErasureList>) -> Result<u64, ErasureApiError> {
        let count = |selection: &ErasureSelection| Ok(selection.list.len() as u64);
        let (_, count) = self
            .select(caller, list.clone(), SelectionMode::CountOnly, count)
            .await?;
        Ok(count)
    }
}

fn member_matches(
    name: &str,
    deployment: &SearchedDeployment,
    data: &SelectedData<'_>,
    count: Option<u64>,
    error: Option<String>,
) -> MemberMatches {
    // Matches may hide in a trash that was not searched. But a list often comes from such a command, and members that
    // federate each other would keep referring the operator to each other.
    let may_have_matches = count != Some(0) || (error.is_some() && data.form.is_some());
    // Never the filter, because the member might erase the only match of a trace that continues here.
    let commands = may_have_matches.then(|| commands_by_id(deployment, &data.list, data.reason));
    MemberMatches {
        name: name.to_owned(),
        url: deployment.url.clone(),
        tenant: deployment.tenant.to_string(),
        count,
        error,
        commands: commands.unwrap_or_default(),
    }
}

fn archive_matches(
    deployment: &SearchedDeployment,
    data: &SelectedData<'_>,
    count: Option<u64>,
    error: Option<String>,
) -> ArchiveMatches {
    let count = count.filter(|_| error.is_none());
    let mut commands = Vec::new();
    if count != Some(0) {
        commands = commands_by_id(deployment, &data.list, data.reason);
    }
    // The archive may have matches that the list lacks.
    let names_whole_traces = |form: &UrlParams| {
        let has_range = form.get("start").or(form.get("end")).is_some();
        form.get("trace_id").is_some() && form.get("what") == Some("traces") && !has_range
    };
    if let Some(form) = data.form.filter(|form| count.is_none() && !names_whole_traces(form)) {
        commands.push(dry_run_command(deployment, form));
    }
    ArchiveMatches {
        count,
        error,
        command: (!commands.is_empty()).then(|| commands.join("\n")),
    }
}
