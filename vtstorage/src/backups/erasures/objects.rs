//! The objects in the folder `erasures`, and the rule for which of them a restore applies.

use crate::backups::error::BackupError;
use crate::backups::format::{BackupRecord, CHUNK_BYTES, ERASURES_FOLDER, add_header, split_first_line, strip_header};
use crate::backups::location::BackupLocation;
use bytes::Bytes;
use common_cluster::{ErasureId, ErasureRegistry, ErasureRequest};
use std::collections::BTreeSet;
use std::fmt::{self, Display};

/// A backup certainly contains the requests that were made this much earlier, even if clocks differ.
const CLOCK_MARGIN_SECONDS: u64 = 86_400;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum ErasureObjectKind {
    /// The request and its list.
    Request,
    /// An empty marker: a restore applies the request, and then withdraws it too.
    Withdrawn,
    /// An empty marker: a restore does not apply the request.
    Revoked,
}

/// The name of an object: `erasures/<time>-<id>-<deployment>`, with a suffix for a marker.
///
/// The names in a snapshot have no deployment, nor have those that release 0.4.0 wrote.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct ErasureObject {
    pub(super) requested_at: u64,
    pub(super) id: ErasureId,
    pub(super) kind: ErasureObjectKind,
    pub(super) deployment: Option<String>,
}

impl ErasureObject {
    pub(super) fn new(request: &ErasureRequest, kind: ErasureObjectKind, deployment: &str) -> Self {
        Self {
            deployment: Some(deployment.to_owned()),
            ..Self::anonymous(request, kind)
        }
    }

    pub(super) fn anonymous(request: &ErasureRequest, kind: ErasureObjectKind) -> Self {
        Self {
            requested_at: request.requested_at,
            id: request.id,
            kind,
            deployment: None,
        }
    }

    pub(super) fn from_file_name(name: &str) -> Option<Self> {
        let (stem, kind) = match name.split_once('.') {
            None => (name, ErasureObjectKind::Request),
            Some((stem, "withdrawn")) => (stem, ErasureObjectKind::Withdrawn),
            Some((stem, "revoked")) => (stem, ErasureObjectKind::Revoked),
            Some(_) => return None,
        };
        let mut parts = stem.splitn(3, '-');
        let object = Self {
            requested_at: parts.next()?.parse().ok()?,
            id: ErasureId(u64::from_str_radix(parts.next()?, 16).ok()?),
            kind,
            deployment: parts.next().map(str::to_owned),
        };
        (object.file_name() == name && !name.contains('/')).then_some(object)
    }

    pub(super) fn file_name(&self) -> String {
        let suffix = match self.kind {
            ErasureObjectKind::Request => "",
            ErasureObjectKind::Withdrawn => ".withdrawn",
            ErasureObjectKind::Revoked => ".revoked",
        };
        match &self.deployment {
            Some(deployment) => format!("{}-{:016x}-{deployment}{suffix}", self.requested_at, self.id.0),
            None => format!("{}-{:016x}{suffix}", self.requested_at, self.id.0),
        }
    }

    /// True if the request may have been finished only after the backup began.
    ///
    /// Times cannot decide this. A backup has the spans that were sent again after a withdrawal, which must stay, and it
    /// lacks the old requests that a later takeover brought. Times are used only for what release 0.4.0 wrote.
    pub(super) fn may_be_missing_from(&self, backup: &BackupRecord) -> bool {
        let may_be_newer = self.may_be_newer_than(backup.created_unix_ms);
        match &backup.finished_erasures {
            Some(finished) => !finished.contains(&self.id) && (self.deployment.is_some() || may_be_newer),
            None => may_be_newer,
        }
    }

    pub(super) fn may_be_newer_than(&self, unix_ms: u64) -> bool {
        unix_ms / 1_000 <= self.requested_at.saturating_add(CLOCK_MARGIN_SECONDS)
    }

    /// True if the request has ended and was dropped from the full `registry`.
    pub(super) fn is_evicted_from(&self, registry: &ErasureRegistry) -> bool {
        let has_evicted = registry
            .0
            .last()
            .is_some_and(|last| last.number > registry.0.len() as u64);
        // The oldest ended request is dropped first.
        let oldest_ended = registry.0.iter().find(|erasure| !erasure.is_active());
        has_evicted
            && oldest_ended.is_some_and(|oldest| self.requested_at <= oldest.request.requested_at)
            && registry.get(self.id).is_none()
    }
}

impl Display for ErasureObject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{ERASURES_FOLDER}/{}", self.file_name())
    }
}

/// Objects in the folder `erasures`, oldest request first.
pub(super) struct ErasureListing(pub(super) BTreeSet<ErasureObject>);

impl ErasureListing {
    /// Returns the objects of these deployments, and those that name no deployment.
    pub(super) fn written_by(&self, deployments: &[String]) -> Self {
        let is_match =
            |object: &&ErasureObject| object.deployment.as_ref().is_none_or(|name| deployments.contains(name));
        Self(self.0.iter().filter(is_match).cloned().collect())
    }

    pub(super) fn ids(&self, kind: ErasureObjectKind) -> BTreeSet<ErasureId> {
        let objects = self.0.iter().filter(|object| object.kind == kind);
        objects.map(|object| object.id).collect()
    }

    /// Returns one copy of each request that is not revoked and that `is_needed` selects.
    pub(super) fn requests(&self, is_needed: impl Fn(&ErasureObject) -> bool) -> Vec<ErasureObject> {
        let mut skipped = self.ids(ErasureObjectKind::Revoked);
        let mut requests = Vec::new();
        for object in &self.0 {
            if object.kind == ErasureObjectKind::Request && is_needed(object) && skipped.insert(object.id) {
                requests.push(object.clone());
            }
        }
        requests
    }
}

/// Encodes a request as one line of JSON, followed by its list.
pub(super) fn encode(request: &ErasureRequest, list: &[u8]) -> Result<Bytes, BackupError> {
    Ok(add_header(&[&serde_json::to_vec(request)?[..], b"\n", list].concat()))
}

pub(super) fn decode(name: &str, content: &Bytes) -> Result<(ErasureRequest, Bytes), BackupError> {
    let corrupt = || BackupError::CorruptObject(name.to_owned());
    let (request, list) = split_first_line(&strip_header(name, content)?).ok_or_else(corrupt)?;
    Ok((serde_json::from_slice(&request).map_err(|_| corrupt())?, list))
}

impl BackupLocation {
    pub(super) async fn list_erasures(&self) -> Result<ErasureListing, BackupError> {
        let parse =
            |name: &String| ErasureObject::from_file_name(name.strip_prefix(ERASURES_FOLDER)?.strip_prefix('/')?);
        let names = self.bucket.list_objects(ERASURES_FOLDER).await?;
        Ok(ErasureListing(names.iter().filter_map(parse).collect()))
    }

    /// Returns the objects in `listing` that count for the backups of `deployment`.
    pub(super) async fn erasures_for(
        &self,
        deployment: &str,
        listing: &ErasureListing,
    ) -> Result<ErasureListing, BackupError> {
        let mut deployments = self.successors(deployment).await?;
        deployments.push(deployment.to_owned());
        Ok(listing.written_by(&deployments))
    }

    pub(super) async fn read_erasure(&self, object: &ErasureObject) -> Result<(ErasureRequest, Bytes), BackupError> {
        let name = object.to_string();
        decode(&name, &self.bucket.get(&name, CHUNK_BYTES).await?)
    }

    /// Describes the corrupt requests that would stop a restore of `backup`.
    pub(in crate::backups) async fn check_erasures(&self, backup: &BackupRecord) -> Result<Vec<String>, BackupError> {
        let listing = self.list_erasures().await?;
        let listing = self.erasures_for(&backup.deployment, &listing).await?;
        let mut problems = Vec::new();
        for object in listing.requests(|object| object.may_be_missing_from(backup)) {
            match self.read_erasure(&object).await {
                Err(error @ BackupError::CorruptObject(_)) => problems.push(format!(
                    "{error}: delete it, and the nodes write it again if the erasure is still in force"
                )),
                // It may have been deleted since the listing.
                Ok(_) | Err(BackupError::MissingObject(_)) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(problems)
    }
}
