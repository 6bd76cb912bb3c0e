//! Authentication and authorization: users with their permissions and tenants, loaded from one file; external identity
//! providers; and the auth middleware in front of all routes. Each component declares the
//! permissions that its paths require ([`RoutePermissions`]).
//!
//! Without a users file, anyone may send spans. Queries beyond loopback require the query token ([`QueryTokenConfig`]),
//! and admin requests require the admin token ([`AdminRequestGuard`]).

mod admin_guard;
mod admin_scope;
mod admin_token;
mod challenge;
mod cluster_secrets;
mod config;
mod credentials;
mod cross_site;
mod file;
mod file_error;
mod gate;
mod hosts;
mod login;
mod passwords;
mod permissions;
mod providers;
mod query_token;
mod rejection;
mod requested_scope;
mod revocations;
mod sessions;
mod user;
mod users;
mod watch;

pub use admin_guard::{AdminAccess, AdminRequestGuard};
pub use admin_scope::AdminScope;
pub use admin_token::{
    ADMIN_CHALLENGE_HEADER, ADMIN_HANDSHAKE_HEADER, ADMIN_TOKEN_FILE_HEADER, AdminToken, AdminTokenError,
};
pub use cluster_secrets::ClusterSecrets;
pub use config::{AccessConfig, AccessControl, AccessError};
pub(crate) use cross_site::AllowedOrigin;
pub use file_error::UsersFileError;
pub use gate::AuthGate;
pub use hosts::{AllowedHosts, HostName, HostNameError};
pub use login::{LoginError, LoginOptions, LogoutOutcome};
pub(crate) use permissions::is_below;
pub use permissions::{AccessRequirement, Permission, RoutePermissions};
pub use providers::{
    DeviceLoginOption, LoginRedirect, MCP_PATH, MCP_RESOURCE_PATHS, MCP_TEMPO_PATH, ProviderDataError, ProviderError,
    RESOURCE_METADATA_PATH, ResourceMetadata, SsoLoginOutcome, TrustSettings, account_prompt_cookie, send_to_provider,
};
pub use query_token::{DefaultQueryToken, QueryTokenConfig, QueryTokenError};
pub use revocations::RevocationStore;
pub use user::{Principal, UserName};
