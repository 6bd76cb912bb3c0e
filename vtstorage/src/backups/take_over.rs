//! Access to the backups of other deployments: taking them over, and deleting them. Both require that every deployment
//! with a right to them has let its lease expire.

use super::blocking;
use super::error::BackupError;
use super::location::{BackupCatalog, BackupLocation};
use super::service::BackupService;
use crate::snapshots::RestoreRecord;
use common_model::time::UnixNanos;
use common_server::api::backups::{
    BackupDeleteRequest, BackupDeleteResult, BackupTakeOverRequest, BackupTakeOverResult,
};
use std::collections::{BTreeMap, BTreeSet};

/// Time that a stopped original has to return and claim its backups from a clone. It covers a weekend.
const CLAIM_PERIOD_DAYS: u64 = 3;

impl BackupLocation {
    /// Removes the backups from before a recent reboot or move from an expiry plan. This deployment may be a clone
    /// whose original is stopped.
    pub(super) async fn spare_claimable_backups(
        &self,
        catalog: &BackupCatalog,
        own: &str,
        plan: &mut BackupDeleteResult,
    ) -> Result<(), BackupError> {
        let marker = self.read_marker(own).await?;
        let now_unix_ms = UnixNanos::now().0 / 1_000_000;
        let is_recent = |unix_ms: u64| now_unix_ms.abs_diff(unix_ms) < CLAIM_PERIOD_DAYS * 86_400_000;
        let spared: Vec<&str> = catalog
            .backups
            .iter()
            .filter(|backup| backup.record.is_committed() && plan.deleted.contains(&backup.name))
            .filter(|backup| {
                marker
                    .first_acquisition_after(backup.record.created_unix_ms)
                    .is_some_and(is_recent)
            })
            .map(|backup| backup.name.as_str())
            .collect();
        if !spared.is_empty() {
            plan.deleted.retain(|name| !spared.contains(&name.as_str()));
            plan.warnings.push(format!(
                "kept {} until {CLAIM_PERIOD_DAYS} days after this deployment's reboot or move, in case it is a clone of \
                 a stopped one",
                spared.join(", ")
            ));
        }
        Ok(())
    }

    /// Returns the deployments other than `own` that have a right to backups of `deployment`, each with the latest start
    /// time that its right covers.
    async fn other_owners(&self, deployment: &str, own: &str) -> Result<BTreeMap<String, u64>, BackupError> {
        let mut claims = self.read_marker(deployment).await?.claims;
        for successor in self.successors(deployment).await? {
            claims.extend(self.read_marker(&successor).await?.claims);
        }
        claims.insert(deployment.to_owned(), u64::MAX);
        let mut owners = BTreeMap::new();
        for (claimant, until_unix_ms) in claims {
            let owner = self.last_successor(&claimant).await?;
            let latest = owners.entry(owner).or_insert(until_unix_ms);
            *latest = until_unix_ms.max(*latest);
        }
        owners.remove(own);
        Ok(owners)
    }

    /// Removes the backups that another running deployment owns from the planned deletions. Fails instead if the request
    /// names such a backup.
    pub(super) async fn spare_backups_of_others(
        &self,
        catalog: &BackupCatalog,
        own: &str,
        request: &BackupDeleteRequest,
        plan: &mut BackupDeleteResult,
    ) -> Result<(), BackupError> {
        let mut names_by_owner: BTreeMap<String, Vec<String>> = BTreeMap::new();
        for name in &plan.deleted {
            let (authors, created_unix_ms) = match catalog.backups.iter().find(|backup| backup.name == *name) {
                Some(backup) => (
                    BTreeSet::from([backup.record.deployment.clone()]),
                    backup.record.created_unix_ms,
                ),
                // A corrupt record may be anyone's.
                None => (deployments(catalog), 0),
            };
            for author in authors {
                for (owner, until_unix_ms) in self.other_owners(&author, own).await? {
                    if created_unix_ms <= until_unix_ms {
                        names_by_owner.entry(owner).or_default().push(name.clone());
                    }
                }
            }
        }
        for (deployment, names) in names_by_owner {
            let listed = names.join(", ");
            if request.dry_run {
                plan.warnings.push(format!(
                    "{listed} will be deleted only if deployment {deployment} is no longer running"
                ));
            } else if let Some(host) = self.find_running(&deployment).await? {
                if request.name.is_some() {
                    return Err(BackupError::LiveOwner { deployment, host });
                }
                plan.deleted.retain(|name| !names.contains(name));
                plan.warnings.push(format!(
                    "kept {listed} for deployment {deployment}, which is running on {host}"
                ));
            }
        }
        Ok(())
    }
}

/// Returns the deployments that have backups in the location.
fn deployments(catalog: &BackupCatalog) -> BTreeSet<String> {
    catalog
        .backups
        .iter()
        .map(|backup| backup.record.deployment.clone())
        .collect()
}

impl BackupService {
    /// Makes this deployment the successor of another, and describes the effect. It is safe to repeat.
    pub(super) async fn take_over(&self, request: &BackupTakeOverRequest) -> Result<BackupTakeOverResult, BackupError> {
        let location = self.location()?;
        let own = self.deployment_for_request(request.dry_run).await?;
        let catalog = location.catalog().await?;
        let mut foreign_owners = BTreeMap::new();
        for deployment in deployments(&catalog) {
            let owner = location.last_successor(&deployment).await?;
            if owner != own {
                foreign_owners.insert(deployment, owner);
            }
        }
        let predecessor = match &request.deployment {
            Some(named) => Some(named.clone()),
            None => self.predecessor().await?,
        };
        // If a lost replacement has taken over the predecessor before, this deployment succeeds that replacement.
        let target =
            match predecessor.filter(|id| !id.is_empty() && id.bytes().all(|byte| byte.is_ascii_alphanumeric())) {
                Some(predecessor) => Some(location.last_successor(&predecessor).await?),
                None => None,
            };
        if foreign_owners.is_empty() || target.as_ref() == Some(&own) {
            // An interrupted takeover may have left these.
            let erasures = self.inherit_erasures(&own, request.dry_run).await?;
            let reason = if foreign_owners.is_empty() {
                "No other deployment has backups here"
            } else {
                "The predecessor's backups already belong to this deployment"
            };
            let effect = format!("{reason}, so there is nothing to take over.{erasures}");
            return Ok(BackupTakeOverResult {
                effect,
                changes_nothing: erasures.is_empty(),
            });
        }
        let Some(target) = target.filter(|target| foreign_owners.values().any(|owner| owner == target)) else {
            let others: Vec<String> = foreign_owners.into_keys().collect();
            return Err(BackupError::UnknownPredecessor(others.join(", ")));
        };
        if !request.dry_run {
            self.succeed(&target, &own).await?;
        }
        let erasures = self.inherit_erasures(&target, request.dry_run).await?;
        let backups = catalog.backups.iter();
        let backups = backups.filter(|backup| foreign_owners.get(&backup.record.deployment) == Some(&target));
        let names: Vec<&str> = backups.map(|backup| backup.name.as_str()).collect();
        let backups = format!(
            "the backups of deployment {target} in {}: {}",
            location.url(),
            names.join(", ")
        );
        let consequence =
            "--keep-last and --keep-within delete them, and this deployment's erasures apply when they are restored";
        let effect = if request.dry_run {
            format!(
                "This deployment will take over {backups}. From then on, {consequence}. The other deployment must be \
                 permanently gone: the takeover waits until its lease has expired.{erasures}"
            )
        } else {
            format!("This deployment has taken over {backups}. From now on, {consequence}.{erasures}")
        };
        Ok(BackupTakeOverResult {
            effect,
            changes_nothing: false,
        })
    }

    /// Returns a sentence to append to a warning about the backups of `others`. It is empty unless the predecessor is
    /// among them, because any other deployment may be a restore test.
    pub(super) async fn takeover_advice(&self, others: &BTreeSet<&str>) -> String {
        match self.predecessor().await {
            Ok(Some(predecessor)) if others.contains(predecessor.as_str()) => {
                format!(". If this deployment has permanently replaced {predecessor}, run `vtctl backup take-over`")
            }
            _ => String::new(),
        }
    }

    /// Returns the deployment that this one was restored, cloned or converted from, if it is known.
    pub(super) async fn predecessor(&self) -> Result<Option<String>, BackupError> {
        let state = self.metadata.require_state()?;
        if let Some(predecessor) = self.owner(&state).predecessor {
            return Ok(Some(predecessor));
        }
        // A stored state may lack the deployment id.
        if !state.is_standalone() && !self.standalone_name.is_empty() {
            return Ok(Some(self.standalone_name.clone()));
        }
        let path = self.path.clone();
        let restore = blocking(move || RestoreRecord::read(&path)).await?;
        Ok(restore.and_then(|restore| restore.deployment))
    }

    async fn succeed(&self, predecessor: &str, own: &str) -> Result<(), BackupError> {
        let location = self.location()?;
        let before = location.read_marker(predecessor).await?;
        for deployment in location.other_owners(predecessor, own).await?.into_keys() {
            if let Some(host) = location.find_running(&deployment).await? {
                return Err(BackupError::LiveOwner { deployment, host });
            }
        }
        // Existing copies of this deployment must not share in the takeover.
        let successor = self.start_job().await?;
        let mut marker = location.read_marker(predecessor).await?;
        let is_unchanged = marker.job == before.job && marker.claims == before.claims && marker.successor.is_none();
        marker.retire();
        marker.successor = Some(successor);
        if !is_unchanged || !location.write_marker(predecessor, marker).await? {
            return Err(BackupError::MarkerChanged(predecessor.to_owned()));
        }
        // A restore finds this deployment's erasures through the successor, so that must survive the loss of one object.
        let marker = location.read_marker(predecessor).await?;
        location.write_marker(predecessor, marker).await?;
        tracing::warn!(
            predecessor,
            "took over the backups of another deployment, as requested by an operator"
        );
        Ok(())
    }
}
