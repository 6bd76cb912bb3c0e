//! Calculated probabilities in a file, so that a restart does not begin anew.

use super::adaptive::SavedProbability;
use std::fs;
use std::io;
use std::path::Path;

/// What was kept. Where that cannot be read, services begin anew, which is no reason not to serve them.
pub(super) fn read(path: &Path) -> Vec<SavedProbability> {
    let text = match fs::read(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Vec::new(),
        read => read,
    };
    let read = text.and_then(|text| Ok(serde_json::from_slice::<Vec<SavedProbability>>(&text)?));
    let mut kept = read.unwrap_or_else(|error| {
        tracing::warn!(path = %path.display(), %error, "cannot read the saved sampling probabilities: starting from the initial values");
        Vec::new()
    });
    kept.retain(|of| of.probability > 0.0 && of.probability <= 1.0);
    kept
}

/// Replaces what was kept before, in one step.
pub(super) fn write(path: &Path, kept: &[SavedProbability]) {
    let mut new = path.as_os_str().to_owned();
    new.push(".new");
    let written = serde_json::to_vec(kept).map_err(io::Error::from);
    let written = written
        .and_then(|text| fs::write(&new, text))
        .and_then(|()| fs::rename(&new, path));
    if let Err(error) = written {
        tracing::warn!(path = %path.display(), %error, "cannot save the sampling probabilities");
    }
}

#[cfg(test)]
mod tests {
    use super::super::adaptive::Service;
    use super::*;
    use common::ids::TenantId;

    #[test]
    fn what_is_written_is_read_again() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("kept.json");
        assert!(read(&path).is_empty());
        let of = |operation: &str, probability| SavedProbability {
            service: Service {
                tenant: TenantId::new(1, 2),
                name: "shop".to_owned(),
            },
            operation: operation.to_owned(),
            probability,
        };
        write(&path, &[of("buy", 0.5)]);
        write(&path, &[of("buy", 0.25), of("look", 1.0), of("bad", 0.0)]);
        assert_eq!(read(&path), [of("buy", 0.25), of("look", 1.0)]);
        fs::write(&path, "[{").unwrap();
        assert!(read(&path).is_empty());
    }
}
