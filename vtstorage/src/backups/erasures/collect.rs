//! Collects the erasure requests that a restore applies, from every place that it knows.

use super::directory::ErasureDirectory;
use super::objects::{ErasureListing, ErasureObject, ErasureObjectKind, encode};
use crate::backups::error::BackupError;
use crate::backups::format::BackupRecord;
use crate::backups::location::BackupLocation;
use crate::snapshots::{RestoredErasures, SnapshotManifest};
use bytes::Bytes;
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

/// What is being restored, and the places that may have later requests.
pub(in crate::backups) enum RestoredCopy<'a> {
    Backup {
        record: &'a BackupRecord,
        location: &'a BackupLocation,
    },
    Snapshot {
        manifest: &'a SnapshotManifest,
        /// The snapshot and its known copies.
        directories: Vec<PathBuf>,
    },
}

#[derive(Clone, Copy)]
enum ErasureSource<'a> {
    Location(&'a BackupLocation),
    Snapshot(&'a ErasureDirectory),
}

impl RestoredCopy<'_> {
    /// Durably writes the objects that the restore applies into the new directory `target`, unless there are none.
    /// `configured` is the location in `--backup.url`.
    pub(in crate::backups) async fn collect_erasures(
        &self,
        configured: Option<&BackupLocation>,
        target: PathBuf,
        skip_damaged: bool,
    ) -> Result<RestoredErasures, BackupError> {
        let (deployment, own_location, snapshots) = match self {
            Self::Backup { record, location } => (Some(&record.deployment), Some(*location), Vec::new()),
            Self::Snapshot { manifest, directories } => {
                let snapshots = directories.iter().map(|snapshot| ErasureDirectory::within(snapshot));
                (manifest.deployment.as_ref(), None, snapshots.collect())
            }
        };
        let other_location = configured.filter(|other| own_location.is_none_or(|own| own.url() != other.url()));
        let mut sources = BTreeMap::new();
        let mut uncertain = ErasureListing(BTreeSet::new());
        for (location, is_own) in [(own_location, true), (other_location, false)] {
            let Some(location) = location else { continue };
            let listing = location.list_erasures().await?;
            if let Some(deployment) = deployment {
                for object in location.erasures_for(deployment, &listing).await?.0 {
                    sources.insert(object, ErasureSource::Location(location));
                }
            }
            // The other deployments in another location are unrelated to the restored one.
            if is_own || deployment.is_none() {
                uncertain.0.extend(listing.0);
            }
        }
        for snapshot in &snapshots {
            for object in snapshot.list().await?.0 {
                sources.insert(object, ErasureSource::Snapshot(snapshot));
            }
        }

        let target = ErasureDirectory(target);
        let applicable = ErasureListing(sources.keys().cloned().collect());
        let is_in_snapshot = |object: &ErasureObject| matches!(sources.get(object), Some(ErasureSource::Snapshot(_)));
        let mut restored = RestoredErasures::default();
        for object in applicable.requests(|object| is_in_snapshot(object) || self.may_lack(object)) {
            let read = match sources[&object] {
                ErasureSource::Location(location) => location.read_erasure(&object).await,
                ErasureSource::Snapshot(snapshot) => snapshot.read(&object).await,
            };
            let (request, list) = match read {
                Err(error) if skip_damaged && error.is_damage() => {
                    restored.unapplied.insert(object.id, format!("{object} (damaged)"));
                    continue;
                }
                read => read?,
            };
            target.write(&object, encode(&request, &list)?).await?;
            restored.applied.insert(object.id);
            // The name shows the author, in case a test has taken over by mistake.
            tracing::info!(%object, spans = request.spans, "the restore applies an erasure request");
        }
        for object in &applicable.0 {
            if object.kind == ErasureObjectKind::Withdrawn {
                target.write(object, Bytes::new()).await?;
            }
        }
        // Only the operator knows whether another deployment was a restore test or a replacement.
        for object in uncertain.requests(|object| self.may_lack(object) && !restored.applied.contains(&object.id)) {
            restored
                .unapplied
                .entry(object.id)
                .or_insert_with(|| object.to_string());
        }
        for object in restored.unapplied.values() {
            tracing::warn!(
                %object,
                "an erasure request is not applied: it is damaged, or its deployment has not taken over this backup"
            );
        }
        Ok(restored)
    }

    fn may_lack(&self, object: &ErasureObject) -> bool {
        match self {
            Self::Backup { record, .. } => object.may_be_missing_from(record),
            // A snapshot does not list the old requests whose records were dropped.
            Self::Snapshot { manifest, .. } => {
                !manifest.finished_erasures.contains(&object.id) && object.may_be_newer_than(manifest.made_unix_ms)
            }
        }
    }
}
