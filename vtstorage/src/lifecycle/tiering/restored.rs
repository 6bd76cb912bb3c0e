//! The time right after a restore, in which the tiering state is still that of the backup. It lacks the partitions that
//! the original has moved since then, and may name objects that the original has replaced.

use super::metadata::TieringSnapshot;
use super::{POLL_INTERVAL, TieringService};
use common_cluster::{FolderOwnership, PredecessorFolder, TieringState};
use common_model::date::Date;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// Period after startup in which the queries of a standalone store wait for adoptions.
const ADOPTION_WAIT: Duration = Duration::from_secs(5);
/// Maximum number of folders that a warning lists.
const MAX_FOLDERS_IN_WARNING: usize = 10;

pub(super) const UNLISTED_WARNING: &str = "results may lack spans: another deployment's folder in the bucket has not \
    been listed, so its latest partitions are not yet adopted";

const OWN_FOLDER_WARNING: &str = "the restored backup names no folder in the bucket, so this deployment moves spans to \
    a new one without a takeover. No erasure of the original reaches that folder: after a restore test, delete it (see \
    `vtctl bucket`)";

impl TieringService {
    /// True while this store does not know which partitions it has to adopt.
    pub(super) fn awaits_listing(&self) -> bool {
        let Some(state) = self.metadata.store.state().filter(|_| self.bucket.is_some()) else {
            return false;
        };
        let tiering = &state.tiering;
        let has_folder_of_original = tiering
            .folder
            .as_ref()
            .is_some_and(|folder| !tiering.awaits_takeover && folder.store != self.metadata.store_name(&state));
        let is_unlisted = |predecessor: &PredecessorFolder| {
            predecessor.ownership == FolderOwnership::Foreign && predecessor.listed.is_none()
        };
        has_folder_of_original || tiering.predecessors.values().any(is_unlisted)
    }

    /// Returns a cold partition whose version in a predecessor's folder is not adopted yet. Its objects may be gone.
    pub(super) fn first_outdated_partition(&self, tiering: &TieringState) -> Option<Date> {
        let pending = tiering.to_adopt(self.engine.first_day_stored());
        pending.map(|(_, day)| day).find(|day| tiering.days.contains_key(day))
    }

    /// Delays a query right after startup while partitions are being adopted. The wait is limited, because an adoption
    /// may take hours or need the takeover.
    pub(super) async fn wait_for_first_adoption(&self) {
        let is_starting = |started_at: &Instant| started_at.elapsed() < ADOPTION_WAIT;
        while self.started_at.get().is_some_and(is_starting) && self.is_adopting() {
            sleep(POLL_INTERVAL).await;
        }
    }

    fn is_adopting(&self) -> bool {
        // Checked first, so that a listing that is committed in between is not missed.
        let awaits_listing = self.awaits_listing();
        let tiering = self.engine.cold_partitions();
        let has_pending = tiering.to_adopt(self.engine.first_day_stored()).next().is_some();
        awaits_listing || (has_pending && tiering.failures.is_none())
    }

    /// Lists the bucket's folders for [`Self::own_folder_warning`].
    pub(super) async fn list_folders_after_restore(&self) {
        if let Some(bucket) = self.bucket.as_ref().filter(|_| self.has_unacknowledged_restore) {
            // The warning does not depend on the names, and the jobs report a failing bucket.
            let folders = bucket.list_owners().await.unwrap_or_default();
            *self.folders_at_startup.lock() = folders;
        }
    }

    /// Returns the warning for a store whose backup is older than the original's folder. That folder is not adopted
    /// automatically, because unrelated deployments may share the bucket.
    pub(super) fn own_folder_warning(&self, snapshot: &TieringSnapshot) -> Option<String> {
        if !self.has_unacknowledged_restore || self.bucket.is_none() {
            return None;
        }
        let tiering = &snapshot.tiering;
        let is_in_backup = tiering
            .folder
            .as_ref()
            .is_some_and(|folder| folder.store != snapshot.store);
        let is_taken_over = |predecessor: &PredecessorFolder| predecessor.ownership != FolderOwnership::Foreign;
        if is_in_backup || tiering.awaits_takeover || tiering.predecessors.values().any(is_taken_over) {
            return None;
        }
        let mut warning = OWN_FOLDER_WARNING.to_owned();
        if tiering.predecessors.is_empty() && self.policy.adopt_folder.is_none() {
            warning += ". If the original has used the bucket since the backup, results lack its spans there until you \
                        restart with --bucket.adopt=FOLDER";
            let mut folders = self.folders_at_startup.lock().clone();
            folders.retain(|folder| !snapshot.knows_folder(folder));
            folders.truncate(MAX_FOLDERS_IN_WARNING);
            if !folders.is_empty() {
                warning += &format!(" (the bucket has {})", folders.join(", "));
            }
        }
        Some(format!(
            "{warning}. To dismiss this warning, remove the --storage.restore* flags"
        ))
    }
}
