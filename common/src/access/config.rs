//! The flag of access, and what it makes.

use super::cluster_secrets::ClusterSecrets;
use super::file;
use super::gate::Gate;
use super::hosts::HostName;
use super::needs::Needs;
use super::providers::Remotes;
use super::users::Users;
use crate::reload::Reloaded;
use crate::tenancy::Tenants;
use clap::Args;
use ring::rand::{SecureRandom as _, SystemRandom};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// Who may do what.
#[derive(Args, Clone, Debug, Default)]
pub struct AccessConfig {
    /// TOML file with users, their permissions and their tenants. Without it, anyone can send and query spans, and
    /// admin requests that change or delete something require the admin token. The file is reloaded when it changes
    #[arg(long = "auth.config", value_name = "FILE")]
    pub auth_config: Option<PathBuf>,
    /// Without --auth.config: also accept admin requests that have no admin token. Anyone who can reach the port can
    /// then delete spans. Use it only until your scripts send the token
    #[arg(long = "auth.operatorTokenOptional")]
    pub operator_token_optional: bool,
    /// Host names that browsers use to reach this server without TLS and without a proxy, such as traces.example.com or
    /// *.example.com. IP addresses, names without a dot, and names in this host's own domain need not be listed.
    /// Without --auth.config, browser requests for other names are rejected to prevent DNS rebinding
    #[arg(long = "http.hostNames", value_delimiter = ',', value_name = "NAMES")]
    pub http_host_names: Vec<HostName>,
}

/// Why the users are not known.
#[derive(Debug, thiserror::Error)]
pub enum AccessError {
    #[error("cannot read the users file {path:?}: {error}")]
    Unreadable { path: PathBuf, error: io::Error },
    #[error("invalid users file {path:?}: {reason}")]
    Bad { path: PathBuf, reason: String },
    #[error("cannot generate the session signing key: the system's random number generator failed")]
    NoRandomness,
}

/// The users of a program, if it asks who its clients are. Cheap to clone.
#[derive(Clone, Default)]
pub struct Access(Option<Reloaded<Users>>);

impl AccessConfig {
    /// Reads the file. Sessions of browsers follow from the cluster's `secrets`, if it has some. To be called within a runtime.
    ///
    /// # Errors
    /// When it cannot be read, or something in it is wrong.
    pub fn access(&self, secrets: ClusterSecrets) -> Result<Access, AccessError> {
        let Some(path) = self.auth_config.clone() else {
            return Ok(Access(None));
        };
        let files = vec![path.clone()];
        // Sessions outlast a change of the file, but not the process.
        let mut own_key = [0; 32];
        SystemRandom::new()
            .fill(&mut own_key)
            .map_err(|_| AccessError::NoRandomness)?;
        let remotes = Remotes::default();
        Reloaded::watch("users", files, move || read(&path, &secrets, &own_key, &remotes))
            .map(|users| Access(Some(users)))
    }
}

impl Access {
    /// The gate in front of a listener's paths; `None` if it is open for all and tenants have no names.
    pub fn gate(&self, needs: Needs, tenants: Option<Reloaded<Tenants>>) -> Option<Gate> {
        Gate::new(needs, self.0.clone(), tenants)
    }

    /// Whether clients have to say who they are.
    pub fn has_users(&self) -> bool {
        self.0.is_some()
    }

    /// As the file has them now.
    pub(super) fn users(&self) -> Option<Arc<Users>> {
        self.0.as_ref().map(Reloaded::load_full)
    }
}

fn read(path: &Path, secrets: &ClusterSecrets, own_key: &[u8], remotes: &Remotes) -> Result<Users, AccessError> {
    let text = crate::text::read(path).map_err(|error| AccessError::Unreadable {
        path: path.to_owned(),
        error,
    })?;
    let users = file::read(&text, secrets, own_key, remotes).map_err(|reason| AccessError::Bad {
        path: path.to_owned(),
        reason,
    })?;
    tracing::info!(
        users = users.len(),
        providers = users.providers.len(),
        "authentication is enabled"
    );
    Ok(users)
}
