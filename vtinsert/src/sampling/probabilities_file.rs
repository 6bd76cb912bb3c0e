//! Persists adaptive sampling probabilities in a file, so that they survive a restart.

use super::adaptive::SavedProbability;
use common_base::atomic_file;
use std::fs;
use std::io;
use std::path::Path;

/// Reads the saved probabilities. If the file is unreadable, services start from the initial probability instead of the
/// server failing.
pub(super) fn read(path: &Path) -> Vec<SavedProbability> {
    let text = match fs::read(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Vec::new(),
        read => read,
    };
    let read = text.and_then(|text| Ok(serde_json::from_slice::<Vec<SavedProbability>>(&text)?));
    let mut saved = read.unwrap_or_else(|error| {
        tracing::warn!(path = %path.display(), %error, "cannot read the saved sampling probabilities: starting from the initial values");
        Vec::new()
    });
    saved.retain(|entry| entry.probability > 0.0 && entry.probability <= 1.0);
    saved
}

/// Atomically replaces the saved probabilities.
pub(super) fn write(path: &Path, saved: &[SavedProbability]) {
    let text = serde_json::to_vec(saved).map_err(io::Error::from);
    if let Err(error) = text.and_then(|text| atomic_file::write(path, &text)) {
        tracing::warn!(path = %path.display(), %error, "cannot save the sampling probabilities");
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sampling::adaptive::TenantService;
    use common_model::ids::TenantId;

    #[test]
    fn probabilities_round_trip() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("kept.json");
        assert!(read(&path).is_empty());
        let entry = |operation: &str, probability| SavedProbability {
            service: TenantService {
                tenant: TenantId::new(1, 2),
                name: "shop".to_owned(),
            },
            operation: operation.to_owned(),
            probability,
        };
        write(&path, &[entry("buy", 0.5)]);
        write(&path, &[entry("buy", 0.25), entry("look", 1.0), entry("bad", 0.0)]);
        assert_eq!(read(&path), [entry("buy", 0.25), entry("look", 1.0)]);
        fs::write(&path, "[{").unwrap();
        assert!(read(&path).is_empty());
    }
}
