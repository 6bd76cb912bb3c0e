//! At a takeover, applies the erasure requests that the original made after this deployment was copied from it.

use super::objects::{ErasureObject, ErasureObjectKind};
use crate::backups::blocking;
use crate::backups::error::BackupError;
use crate::backups::format::BackupRecord;
use crate::backups::service::BackupService;
use crate::snapshots::RestoreRecord;
use common_cluster::{ErasureChange, ErasureId};
use std::collections::BTreeSet;

impl BackupService {
    /// Submits the missed requests, and returns one line about each. It is safe to repeat. Does nothing unless
    /// `taken_over` is the original or one of its successors: the requests of a restore test must never be applied.
    pub(in crate::backups) async fn inherit_erasures(
        &self,
        taken_over: &str,
        is_dry_run: bool,
    ) -> Result<String, BackupError> {
        let location = self.location()?;
        let mut lines = String::new();
        let Some(original) = self.predecessor().await? else {
            return Ok(lines);
        };
        let mut lineage = location.successors(&original).await?;
        lineage.push(original.clone());
        if !lineage.iter().any(|deployment| deployment == taken_over) {
            return Ok(lines);
        }
        let own = self.deployment()?;
        let listing = location.list_erasures().await?;
        // This deployment has applied the requests that it copied, even if it no longer has their records.
        let own_objects = listing
            .0
            .iter()
            .filter(|object| object.deployment.as_ref() == Some(&own));
        let applied: BTreeSet<ErasureId> = own_objects.map(|object| object.id).collect();
        let listing = listing.written_by(&lineage);
        let withdrawn = listing.ids(ErasureObjectKind::Withdrawn);
        let restored = self.restored_backup(&original).await?;
        // If a clone has displaced this deployment, the newer requests under the former id are the clone's.
        let marker = location.read_marker(&original).await?;
        let was_displaced = marker.claims.contains_key(&own);
        let state = self.metadata.newest_state().await?;
        let missed: Vec<ErasureObject> = listing.requests(|object| {
            state.erasures.get(object.id).is_none()
                && !applied.contains(&object.id)
                && !object.is_evicted_from(&state.erasures)
                && restored
                    .as_ref()
                    .is_none_or(|backup| object.may_be_missing_from(backup))
        });
        for object in missed {
            let (request, list) = location.read_erasure(&object).await?;
            // A cluster has no record of the requests that were withdrawn before it was converted from a standalone
            // store, and their spans may have been sent again.
            let may_predate_conversion = !state.is_standalone() && withdrawn.contains(&object.id);
            let is_ambiguous = may_predate_conversion || object.deployment.is_none();
            let description = format!(
                "request {object} ({} spans of tenant {})",
                request.spans, request.tenant
            );
            if was_displaced || (is_ambiguous && restored.is_none()) {
                lines.push_str(&format!(
                    "\nThe takeover does not apply {description}, which may be outdated or another deployment's: see \
                     docs/data/erasure-gdpr.md."
                ));
                continue;
            }
            lines.push_str(&format!(
                "\nThe takeover permanently erases the data of the original's {description}."
            ));
            if !is_dry_run {
                // The other nodes fetch the list from this one.
                self.engine.store_erasure_list(request.id, list).await?;
                self.commit_erasure(ErasureChange::Submit(request.into())).await?;
            }
        }
        Ok(lines)
    }

    /// Returns the backup of `original` that this node was restored from, if it still exists.
    async fn restored_backup(&self, original: &str) -> Result<Option<BackupRecord>, BackupError> {
        let path = self.path.clone();
        let Some(restore) = blocking(move || RestoreRecord::read(&path)).await? else {
            return Ok(None);
        };
        let catalog = self.location()?.catalog().await?;
        let mut records = catalog.backups.into_iter().map(|backup| backup.record);
        Ok(records.find(|record| record.deployment == original && record.created_unix_ms == restore.created_unix_ms))
    }
}
