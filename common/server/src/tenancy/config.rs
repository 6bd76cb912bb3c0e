//! The `--tenant.config` flag, and loading of the file that it points to.

use super::{TenantRegistry, TenantsFileError};
use clap::Args;
use common_base::reload::HotReloaded;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};

/// Names and limits of tenants.
#[derive(Args, Clone, Debug, Default)]
pub struct TenantConfig {
    /// TOML file with tenant names and limits. Clients can then select a tenant by name in the header X-Scope-OrgID or
    /// x-tenant. Without the file, the headers AccountID and ProjectID select a tenant, which refuses all names but the
    /// first that has sent spans to it. The file is reloaded when it changes
    #[arg(long = "tenant.config", value_name = "FILE")]
    pub tenant_config: Option<PathBuf>,
}

/// An error while loading the tenants file.
#[derive(Debug, thiserror::Error)]
pub enum TenancyError {
    #[error("cannot read the tenants file {path:?}: {error}")]
    Unreadable { path: PathBuf, error: io::Error },
    #[error("invalid tenants file {path:?}: {reason}")]
    Invalid { path: PathBuf, reason: TenantsFileError },
}

impl TenantConfig {
    /// Reads the file, if one is configured, and watches it for changes. Must be called within a Tokio runtime.
    ///
    /// # Errors
    /// If the file cannot be read or is invalid.
    pub fn tenants(&self) -> Result<Option<HotReloaded<TenantRegistry>>, TenancyError> {
        let Some(path) = self.tenant_config.clone() else {
            return Ok(None);
        };
        let had_tenants = AtomicBool::new(false);
        HotReloaded::watch("tenants", vec![path.clone()], move || reload(&path, &had_tenants)).map(Some)
    }
}

/// Reads the file. It is an error if the file defined tenants before and is now empty: a full disk can leave such a
/// file, and some editors briefly do so.
fn reload(path: &Path, had_tenants: &AtomicBool) -> Result<TenantRegistry, TenancyError> {
    let tenants = read(path)?;
    let has_tenants = tenants != TenantRegistry::default();
    if !has_tenants && had_tenants.load(Ordering::Relaxed) {
        return Err(TenancyError::Invalid {
            path: path.to_owned(),
            reason: TenantsFileError::Emptied,
        });
    }
    had_tenants.store(has_tenants, Ordering::Relaxed);
    Ok(tenants)
}

fn read(path: &Path) -> Result<TenantRegistry, TenancyError> {
    let text = common_model::text::read(path).map_err(|error| TenancyError::Unreadable {
        path: path.to_owned(),
        error,
    })?;
    text.parse().map_err(|reason| TenancyError::Invalid {
        path: path.to_owned(),
        reason,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;

    #[test]
    fn reloading_an_emptied_file_is_an_error() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("tenants.toml");
        let had_tenants = AtomicBool::new(false);
        fs::write(&path, "").unwrap();
        assert!(reload(&path, &had_tenants).is_ok());
        fs::write(&path, "[[tenant]]\nid = \"1\"\nnames = [\"a\"]\n").unwrap();
        assert!(reload(&path, &had_tenants).is_ok());
        fs::write(&path, "").unwrap();
        let error = reload(&path, &had_tenants).unwrap_err().to_string();
        assert!(error.contains("the file no longer defines any tenant"), "{error}");
    }
}
