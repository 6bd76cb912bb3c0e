//! The access control flags and the `AccessControl` built from them.

use super::admin_guard::AdminRequestGuard;
use super::cluster_secrets::ClusterSecrets;
use super::file;
use super::file_error::UsersFileError;
use super::gate::AuthGate;
use super::hosts::HostName;
use super::permissions::RoutePermissions;
use super::providers::RemoteProviderRegistry;
use super::query_token::{DefaultQueryToken, QueryTokenConfig, QueryTokenError};
use super::revocations::RevocationTracker;
use super::users::UserRegistry;
use crate::tenancy::TenantRegistry;
use clap::Args;
use common_base::reload::HotReloaded;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// Access control flags.
#[derive(Args, Clone, Debug, Default)]
pub struct AccessConfig {
    /// TOML file with users, their permissions and their tenants. Without it, anyone can send spans, queries beyond
    /// loopback require the query token, and admin requests that change or delete something require the admin token. The
    /// file is reloaded when it changes
    #[arg(long = "auth.config", value_name = "FILE")]
    pub auth_config: Option<PathBuf>,
    /// Host names that browsers use to reach this server without TLS and without a proxy, such as traces.example.com or
    /// *.example.com. IP addresses, names without a dot, and names in this host's own domain need not be listed.
    /// Browser requests for other names are rejected to prevent DNS rebinding, unless they need credentials
    #[arg(long = "http.hostNames", value_delimiter = ',', value_name = "NAMES")]
    pub http_host_names: Vec<HostName>,
}

/// The reason why the users could not be loaded.
#[derive(Debug, thiserror::Error)]
pub enum AccessError {
    #[error("cannot read the users file {path:?}: {error}")]
    Unreadable { path: PathBuf, error: io::Error },
    #[error("invalid users file {path:?}: {reason}")]
    Invalid { path: PathBuf, reason: UsersFileError },
    #[error(transparent)]
    QueryToken(#[from] QueryTokenError),
}

/// The users of a process, if authentication is enabled. Cheap to clone.
#[derive(Clone, Default)]
pub struct AccessControl(Option<HotReloaded<UserRegistry>>);

impl AccessConfig {
    /// Loads the users file. Browser session keys are derived from the cluster's `secrets`, if there are any. Must be
    /// called within a Tokio runtime.
    ///
    /// # Errors
    /// Fails if the file is unreadable or invalid.
    pub fn load(&self, secrets: ClusterSecrets) -> Result<AccessControl, AccessError> {
        let Some(path) = self.auth_config.clone() else {
            return Ok(AccessControl(None));
        };
        let files = vec![path.clone()];
        // Sessions signed with this key survive a reload of the users file, but not a restart.
        let process_key: [u8; 32] = rand::random();
        let remotes = RemoteProviderRegistry::default();
        let revocations = Arc::<RevocationTracker>::default();
        HotReloaded::watch("users", files, move || {
            let mut users = load_users(&path, &secrets, &process_key, &remotes)?;
            users.adopt_revocations(revocations.clone());
            Ok(users)
        })
        .map(|users| AccessControl(Some(users)))
    }
}

impl AccessControl {
    /// Returns the access control of a server that serves queries and has no users file.
    pub(crate) fn without_users(
        config: &QueryTokenConfig,
        is_exposed: bool,
        default: DefaultQueryToken,
        admin_guard: &Arc<AdminRequestGuard>,
    ) -> Result<Self, AccessError> {
        let Some(tokens) = config.load(is_exposed, default, admin_guard)? else {
            return Ok(Self(None));
        };
        let users = UserRegistry::for_query_tokens(tokens, &rand::random::<[u8; 32]>());
        Ok(Self(Some(users.into())))
    }

    /// Returns the auth middleware for a listener.
    pub fn gate(&self, permissions: RoutePermissions, tenants: Option<HotReloaded<TenantRegistry>>) -> AuthGate {
        AuthGate::new(permissions, self.0.clone(), tenants)
    }

    /// True if there is a users file. A query token does not count.
    pub fn has_users(&self) -> bool {
        self.users().is_some_and(|users| users.query_tokens.is_none())
    }

    /// Returns warnings about the current users file. They name users and groups, so only admins may see them.
    pub fn config_warnings(&self) -> Vec<String> {
        self.users().map(|users| users.config_warnings()).unwrap_or_default()
    }

    /// Returns the users from the most recent load of the file.
    pub(super) fn users(&self) -> Option<Arc<UserRegistry>> {
        self.0.as_ref().map(HotReloaded::load_full)
    }
}

fn load_users(
    path: &Path,
    secrets: &ClusterSecrets,
    process_key: &[u8],
    remotes: &RemoteProviderRegistry,
) -> Result<UserRegistry, AccessError> {
    let text = common_model::text::read(path).map_err(|error| AccessError::Unreadable {
        path: path.to_owned(),
        error,
    })?;
    let users = file::parse(&text, secrets, process_key, remotes).map_err(|reason| AccessError::Invalid {
        path: path.to_owned(),
        reason,
    })?;
    tracing::info!(
        users = users.len(),
        providers = users.providers.len(),
        "authentication is enabled"
    );
    for warning in users.config_warnings() {
        tracing::warn!("{warning}");
    }
    Ok(users)
}
