//! The flag of tenants, and what it makes.

use super::Tenants;
use crate::reload::Reloaded;
use clap::Args;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};

/// Names and limits of tenants.
#[derive(Args, Clone, Debug, Default)]
pub struct TenantConfig {
    /// TOML file with tenant names and limits. Clients can then select a tenant by name in the header X-Scope-OrgID or
    /// x-tenant. Without the file, tenants have only numeric ids, sent in the headers AccountID and ProjectID. The file
    /// is reloaded when it changes
    #[arg(long = "tenant.config", value_name = "FILE")]
    pub tenant_config: Option<PathBuf>,
}

/// Why the tenants are not known.
#[derive(Debug, thiserror::Error)]
pub enum TenancyError {
    #[error("cannot read the tenants file {path:?}: {error}")]
    Unreadable { path: PathBuf, error: io::Error },
    #[error("invalid tenants file {path:?}: {reason}")]
    Bad { path: PathBuf, reason: String },
}

impl TenantConfig {
    /// Reads the file, if one is given. To be called within a runtime.
    ///
    /// # Errors
    /// When it cannot be read, or something in it is wrong.
    pub fn tenants(&self) -> Result<Option<Reloaded<Tenants>>, TenancyError> {
        let Some(path) = self.tenant_config.clone() else {
            return Ok(None);
        };
        let has_had_some = AtomicBool::new(false);
        Reloaded::watch("tenants", vec![path.clone()], move || read_again(&path, &has_had_some)).map(Some)
    }
}

/// Reads the file. One that had tenants before and has none is an error: a full disk leaves such a file, and some editors do so for a
/// moment.
fn read_again(path: &Path, has_had_some: &AtomicBool) -> Result<Tenants, TenancyError> {
    let tenants = read(path)?;
    let has_some = tenants != Tenants::default();
    if !has_some && has_had_some.load(Ordering::Relaxed) {
        return Err(TenancyError::Bad {
            path: path.to_owned(),
            reason: "the file no longer defines any tenant".to_owned(),
        });
    }
    has_had_some.store(has_some, Ordering::Relaxed);
    Ok(tenants)
}

fn read(path: &Path) -> Result<Tenants, TenancyError> {
    let text = crate::text::read(path).map_err(|error| TenancyError::Unreadable {
        path: path.to_owned(),
        error,
    })?;
    text.parse().map_err(|reason| TenancyError::Bad {
        path: path.to_owned(),
        reason,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;

    #[test]
    fn a_file_that_was_emptied_takes_no_name_away() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("tenants.toml");
        let had = AtomicBool::new(false);
        fs::write(&path, "").unwrap();
        assert!(read_again(&path, &had).is_ok());
        fs::write(&path, "[[tenant]]\nid = \"1\"\nnames = [\"a\"]\n").unwrap();
        assert!(read_again(&path, &had).is_ok());
        fs::write(&path, "").unwrap();
        let error = read_again(&path, &had).unwrap_err().to_string();
        assert!(error.contains("the file no longer defines any tenant"), "{error}");
    }
}
