//! The `[[provider]]` and `[[grant]]` sections of the users file: their TOML schema, and their validation and
//! conversion into [`IdentityProviders`].

use super::IdentityProviders;
use super::client::{TrustSettings, read_ca_certificates};
use super::login::{ClientRegistration, ClientSecret, MAX_CONCURRENT_CODE_EXCHANGES};
use super::oauth_clients::{DeviceLoginOption, MCP_PATH, McpOAuthSettings};
use super::provider::{GOOGLE_ISSUERS, IdentityProvider};
use super::remote::{KeySource, ProviderOrigin, RemoteProviderRegistry};
use super::rules::GrantRules;
use crate::access::sessions::{MAX_SESSION_TTL, now};
use crate::access::user::PermissionGrant;
use crate::access::{Permission, UsersFileError};
use axum::http::HeaderName;
use axum::http::header::{AUTHORIZATION, COOKIE};
use common_base::config::Period;
use common_base::telemetry::LogThrottle;
use common_plan::query::scalar::parse_rfc3339;
use serde::Deserialize;
use std::collections::HashSet;
use std::path::PathBuf;
use std::time::Duration;
use tokio::sync::Semaphore;
use url::Url;

const DEFAULT_SESSION_TTL: Duration = Duration::from_secs(12 * 3600);
/// Number of seconds by which `sessions_not_before` may be ahead of this host's clock.
const MAX_CLOCK_SKEW_SECS: u64 = 60;
const DEFAULT_SCOPES: [&str; 3] = ["openid", "profile", "email"];
const OFFLINE_SCOPE: &str = "offline_access";
/// The start of Entra ID's issuers, in the global and the national clouds.
const ENTRA_ISSUER_PREFIXES: [&str; 3] = [
    "https://login.microsoftonline.com/",
    "https://login.microsoftonline.us/",
    "https://login.partner.microsoftonline.cn/",
];

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(in crate::access) struct ProviderEntry {
    name: String,
    issuer: String,
    audiences: Option<Vec<String>>,
    header: Option<String>,
    sign_out_url: Option<String>,
    name_claim: Option<String>,
    assume_email_verified: Option<bool>,
    #[serde(default)]
    denied_users: Vec<String>,
    client_id: Option<String>,
    client_secret: Option<String>,
    client_secret_file: Option<PathBuf>,
    label: Option<String>,
    scopes: Option<Vec<String>>,
    session: Option<Period>,
    /// A TOML date-time or a string.
    sessions_not_before: Option<toml::Value>,
    end_session: Option<bool>,
    cli_client_id: Option<String>,
    cli_public_secret: Option<String>,
    cli_scopes: Option<Vec<String>>,
    mcp_oauth: Option<bool>,
    mcp_scopes: Option<Vec<String>>,
    jwks_url: Option<String>,
    jwks_token_file: Option<PathBuf>,
    jwks_file: Option<PathBuf>,
    alb_keys_url: Option<String>,
    alb_arn: Option<String>,
    ca_file: Option<PathBuf>,
    #[serde(default)]
    allow_http: bool,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(in crate::access) struct GrantEntry {
    provider: String,
    claim: String,
    value: ClaimValues,
    #[serde(default)]
    subgroups: bool,
    permissions: Vec<Permission>,
    #[serde(default)]
    tenants: Vec<String>,
}

#[derive(Deserialize)]
#[serde(untagged, expecting = "value must be a quoted string or a list of strings")]
enum ClaimValues {
    One(String),
    Any(Vec<String>),
}

/// Builds the providers of a users file, each with its grants. Errors never contain secrets.
pub(in crate::access) fn build_providers(
    public_url: Option<&str>,
    entries: Vec<ProviderEntry>,
    grants: Vec<GrantEntry>,
    remotes: &RemoteProviderRegistry,
) -> Result<IdentityProviders, UsersFileError> {
    let public_url = public_url.map(parse_public_url).transpose()?;
    let mut providers: Vec<IdentityProvider> = Vec::new();
    for entry in entries {
        let with_context = |error: UsersFileError| error.in_provider(&entry.name);
        let provider = entry
            .to_provider(public_url.as_deref(), remotes)
            .map_err(with_context)?;
        providers
            .iter()
            .try_for_each(|other| check_distinct(&provider, other))
            .map_err(with_context)?;
        providers.push(provider);
    }
    for (number, entry) in (1..).zip(grants) {
        let added = entry.add_to(&mut providers);
        added.map_err(|error| UsersFileError::InGrant {
            number,
            error: Box::new(error),
        })?;
    }
    match providers.iter().find(|provider| provider.rules.is_empty()) {
        Some(unused) => Err(UsersFileError::NoGrant.in_provider(&unused.name)),
        None => Ok(IdentityProviders::new(providers)),
    }
}

fn parse_public_url(text: &str) -> Result<String, UsersFileError> {
    let is_plain = |url: &Url| url.query().is_none() && url.fragment().is_none() && url.username().is_empty();
    match Url::parse(text) {
        Ok(url) if matches!(url.scheme(), "http" | "https") && is_plain(&url) => {
            Ok(url.as_str().trim_end_matches('/').to_owned())
        }
        _ => Err(UsersFileError::InvalidSetting(
            "public_url must be the server's address as browsers see it, such as \"https://traces.example\"",
        )),
    }
}

/// Checks that no token can match both providers, because the grants of the second would then never apply.
fn check_distinct(one: &IdentityProvider, other: &IdentityProvider) -> Result<(), UsersFileError> {
    if one.name == other.name {
        return Err(UsersFileError::DuplicateProvider);
    }
    let accepts_any = one.audiences.is_empty() || other.audiences.is_empty();
    let audiences_overlap = accepts_any || one.audiences.iter().any(|audience| other.audiences.contains(audience));
    if audiences_overlap && one.issuer() == other.issuer() && one.load_balancer_arn == other.load_balancer_arn {
        return Err(UsersFileError::OverlappingProvider(other.name.to_string()));
    }
    Ok(())
}

impl ProviderEntry {
    fn to_provider(
        &self,
        public_url: Option<&str>,
        remotes: &RemoteProviderRegistry,
    ) -> Result<IdentityProvider, UsersFileError> {
        let is_plain = |c: char| c.is_ascii_alphanumeric() || c == '-' || c == '_';
        if !(1..=40).contains(&self.name.len()) || !self.name.chars().all(is_plain) {
            return Err(UsersFileError::InvalidSetting(
                "name must have 1 to 40 letters, digits, - and _; use label for the text on the sign-in button",
            ));
        }
        let client_ids: Vec<String> = self.client_id.iter().chain(&self.cli_client_id).cloned().collect();
        let audiences = self.audiences.clone().unwrap_or_else(|| client_ids.clone());
        if (audiences.is_empty() && self.alb_arn.is_none()) || audiences.iter().any(String::is_empty) {
            return Err(UsersFileError::MissingSetting(
                "client_id or audiences is required; otherwise tokens issued for any application would be accepted",
            ));
        }
        Ok(IdentityProvider {
            name: self.name.as_str().into(),
            audiences: audiences.clone(),
            client_ids,
            header: self.header.as_deref().map(parse_header_name).transpose()?,
            sign_out_url: self.sign_out_url.as_deref().map(parse_sign_out_url).transpose()?,
            load_balancer_arn: self.alb_arn.clone(),
            name_claim: self.name_claim.clone(),
            rules: GrantRules::new(self.assume_email_verified.unwrap_or_default()),
            denied_users: self.denied_users(),
            registration: self.registration(public_url)?,
            device_login: self.device_login(audiences)?,
            mcp_oauth: self.mcp_oauth(public_url)?,
            remote: remotes.get_or_create(self.origin()?)?,
            log_throttle: LogThrottle::default(),
        })
    }

    /// An entry may have the provider's name as a prefix, as in the audit log, or not.
    fn denied_users(&self) -> HashSet<String> {
        let entries = self.denied_users.iter().map(|entry| entry.trim());
        let ids = entries.flat_map(|entry| {
            let with_prefix = format!("{}:{entry}", self.name).to_lowercase();
            let has_prefix = entry.starts_with(&format!("{}:", self.name));
            [Some(with_prefix), has_prefix.then(|| entry.to_lowercase())]
        });
        ids.flatten().collect()
    }

    fn origin(&self) -> Result<ProviderOrigin, UsersFileError> {
        let trust = TrustSettings {
            ca_file: self.ca_file.clone(),
            allow_http: self.allow_http,
        };
        self.ca_file.as_deref().map(read_ca_certificates).transpose()?;
        if self.jwks_token_file.is_some() && self.jwks_url.is_none() {
            return Err(UsersFileError::MissingSetting(
                "jwks_token_file requires jwks_url, the only address that the token is sent to",
            ));
        }
        if self.alb_keys_url.is_some() != self.alb_arn.is_some() {
            return Err(UsersFileError::MissingSetting(
                "alb_keys_url and alb_arn must be set together",
            ));
        }
        let keys = match (&self.jwks_url, &self.jwks_file, &self.alb_keys_url) {
            (None, None, None) => KeySource::Discovery,
            (Some(url), None, None) => KeySource::Url(trust.parse_url(url)?, self.jwks_token_file.clone()),
            (None, Some(path), None) => KeySource::File(path.clone()),
            (None, None, Some(url)) if self.client_id.is_none() => KeySource::Balancer(trust.parse_url(url)?),
            (None, None, Some(_)) => {
                return Err(UsersFileError::ConflictingSettings(
                    "the load balancer handles sign-in itself: remove client_id",
                ));
            }
            _ => {
                return Err(UsersFileError::ConflictingSettings(
                    "only one of jwks_url, jwks_file and alb_keys_url can be set",
                ));
            }
        };
        if self.issuer.is_empty() || self.issuer.contains("/.well-known/") {
            return Err(UsersFileError::InvalidSetting(
                "issuer must equal the iss claim of the tokens: not empty, and without /.well-known/…",
            ));
        }
        // Otherwise the issuer is only a name and need not be a URL, as with Pomerium.
        if keys == KeySource::Discovery
            || self.client_id.is_some()
            || self.cli_client_id.is_some()
            || self.mcp_oauth == Some(true)
        {
            trust.parse_url(&self.issuer).map_err(UsersFileError::InvalidIssuer)?;
        }
        let issuer = self.issuer.clone();
        Ok(ProviderOrigin { issuer, keys, trust })
    }

    fn registration(&self, public_url: Option<&str>) -> Result<Option<ClientRegistration>, UsersFileError> {
        let Some(client_id) = self.client_id.clone() else {
            return self.check_no_client_settings().map(|()| None);
        };
        let public_url = public_url.ok_or(UsersFileError::MissingSetting(
            "client_id requires public_url at the top of the file: the provider redirects users back to it",
        ))?;
        let session = self.session.map_or(DEFAULT_SESSION_TTL, Period::as_duration);
        if session.as_secs() == 0 || session > MAX_SESSION_TTL {
            return Err(UsersFileError::InvalidSetting("session must be between 1s and 31d"));
        }
        let secret = match (&self.client_secret, &self.client_secret_file) {
            (Some(_), Some(_)) => {
                return Err(UsersFileError::ConflictingSettings(
                    "only one of client_secret and client_secret_file can be set",
                ));
            }
            (Some(text), None) if text.is_empty() => {
                return Err(UsersFileError::InvalidSetting("client_secret is empty"));
            }
            (Some(text), None) => Some(ClientSecret::Inline(text.clone())),
            (None, path) => path.clone().map(ClientSecret::File),
        };
        Ok(Some(ClientRegistration {
            label: self.label.clone().unwrap_or_else(|| self.name.clone()),
            client_id,
            secret,
            scopes: self.browser_scopes(),
            public_url: public_url.to_owned(),
            session_ttl: session,
            sessions_not_before: self.sessions_not_before.as_ref().map(parse_not_before).transpose()?,
            end_session: self.end_session.unwrap_or_default(),
            exchange_limiter: Semaphore::new(MAX_CONCURRENT_CODE_EXCHANGES).into(),
        }))
    }

    fn browser_scopes(&self) -> Vec<String> {
        let mut scopes = self
            .scopes
            .clone()
            .unwrap_or_else(|| DEFAULT_SCOPES.map(str::to_owned).to_vec());
        if !scopes.iter().any(|scope| scope == "openid") {
            scopes.insert(0, "openid".to_owned());
        }
        scopes
    }

    fn device_login(&self, audiences: Vec<String>) -> Result<Option<DeviceLoginOption>, UsersFileError> {
        self.check_public_secret()?;
        // vtctl cannot keep a secret, so it can share only a public client with the web UI.
        let is_public = self.client_secret.is_none() && self.client_secret_file.is_none();
        let shared_client = self.client_id.as_ref().filter(|_| is_public);
        let Some(client_id) = self.cli_client_id.as_ref().or(shared_client) else {
            return match self.cli_scopes {
                Some(_) => Err(UsersFileError::MissingSetting("cli_scopes requires cli_client_id")),
                None => Ok(None),
            };
        };
        if client_id.is_empty() {
            return Err(UsersFileError::InvalidSetting("cli_client_id is empty"));
        }
        let scopes = self.cli_scopes.clone().unwrap_or_else(|| {
            let mut scopes = self.browser_scopes();
            // Most providers issue a refresh token only for this scope. Google always does, and rejects the scope.
            scopes.retain(|scope| scope != OFFLINE_SCOPE);
            if self.issuer != GOOGLE_ISSUERS.0 {
                scopes.push(OFFLINE_SCOPE.to_owned());
            }
            scopes
        });
        Ok(Some(DeviceLoginOption {
            provider: self.name.clone(),
            issuer: self.issuer.clone(),
            client_id: client_id.clone(),
            public_secret: self.cli_public_secret.clone(),
            scopes,
            audiences,
            allow_http: self.allow_http,
        }))
    }

    /// The server gives `cli_public_secret` to anyone who asks, so it must not be the secret of the web UI's client.
    fn check_public_secret(&self) -> Result<(), UsersFileError> {
        let Some(secret) = &self.cli_public_secret else {
            return Ok(());
        };
        if secret.is_empty() {
            return Err(UsersFileError::InvalidSetting("cli_public_secret is empty"));
        }
        let has_own_client = self.cli_client_id.is_some() && self.cli_client_id != self.client_id;
        // Only binaries with the web UI need the file, so it may be missing here.
        let secret_file = self.client_secret_file.clone().map(ClientSecret::File);
        let client_secret = self.client_secret.clone().or_else(|| secret_file?.read().ok());
        if !has_own_client || self.cli_public_secret == client_secret {
            return Err(UsersFileError::ConflictingSettings(
                "anyone can read cli_public_secret, so it must belong to a cli_client_id that differs from client_id",
            ));
        }
        Ok(())
    }

    fn mcp_oauth(&self, public_url: Option<&str>) -> Result<Option<McpOAuthSettings>, UsersFileError> {
        if !self.mcp_oauth.unwrap_or(self.client_id.is_some()) {
            return match self.mcp_scopes {
                Some(_) => Err(UsersFileError::MissingSetting("mcp_scopes requires mcp_oauth = true")),
                None => Ok(None),
            };
        }
        let public_url = public_url.ok_or(UsersFileError::MissingSetting(
            "mcp_oauth requires public_url at the top of the file: MCP clients compare it with the URL that they call",
        ))?;
        Ok(Some(McpOAuthSettings {
            public_url: public_url.to_owned(),
            scopes: self
                .mcp_scopes
                .clone()
                .unwrap_or_else(|| self.default_mcp_scopes(public_url)),
        }))
    }

    fn default_mcp_scopes(&self, public_url: &str) -> Vec<String> {
        let mut scopes = self.browser_scopes();
        // Entra ID derives the audience from the scopes, and rejects a request whose `resource` is another application.
        // Scopes without a slash belong to Microsoft Graph.
        let is_entra = ENTRA_ISSUER_PREFIXES
            .iter()
            .any(|prefix| self.issuer.starts_with(prefix));
        if is_entra && !scopes.iter().any(|scope| scope.contains('/')) {
            scopes.retain(|scope| DEFAULT_SCOPES.contains(&scope.as_str()));
            scopes.extend([OFFLINE_SCOPE.to_owned(), format!("{public_url}{MCP_PATH}/.default")]);
        }
        scopes
    }

    /// Rejects settings that have no effect without `client_id`.
    fn check_no_client_settings(&self) -> Result<(), UsersFileError> {
        let given = [
            ("client_secret", self.client_secret.is_some()),
            ("client_secret_file", self.client_secret_file.is_some()),
            ("label", self.label.is_some()),
            ("scopes", self.scopes.is_some()),
            ("session", self.session.is_some()),
            ("sessions_not_before", self.sessions_not_before.is_some()),
            ("end_session", self.end_session.is_some()),
        ];
        match given.into_iter().find(|(_, is_given)| *is_given) {
            Some((name, _)) => Err(UsersFileError::RequiresClientId(name)),
            None => Ok(()),
        }
    }
}

fn parse_sign_out_url(text: &str) -> Result<String, UsersFileError> {
    if text.starts_with('/') || Url::parse(text).is_ok_and(|url| matches!(url.scheme(), "http" | "https")) {
        Ok(text.to_owned())
    } else {
        Err(UsersFileError::InvalidSetting(
            "sign_out_url must be an HTTP URL or a path, such as \"/oauth2/sign_out\"",
        ))
    }
}

/// Returns the time in seconds since the Unix epoch.
fn parse_not_before(value: &toml::Value) -> Result<u64, UsersFileError> {
    let nanos = match value {
        toml::Value::String(text) => parse_rfc3339(text),
        toml::Value::Datetime(time) if time.offset.is_some() => parse_rfc3339(&time.to_string()),
        _ => None,
    };
    let seconds = nanos.and_then(|nanos| u64::try_from(nanos / 1_000_000_000).ok());
    let seconds = seconds.ok_or(UsersFileError::InvalidSetting(
        "sessions_not_before must be a time with a time zone, as printed by `date -u +%FT%TZ`",
    ))?;
    let now = now();
    // A later time would end every new session at once.
    if seconds > now + MAX_CLOCK_SKEW_SECS {
        return Err(UsersFileError::InvalidSetting(
            "sessions_not_before is in the future; `date -u +%FT%TZ` prints the current time",
        ));
    }
    Ok(seconds.min(now))
}

fn parse_header_name(name: &str) -> Result<HeaderName, UsersFileError> {
    match name.parse() {
        Ok(name) if name == AUTHORIZATION => Err(UsersFileError::InvalidSetting(
            "the authorization header is always read: remove the header setting",
        )),
        Ok(name) if name != COOKIE => Ok(name),
        _ => Err(UsersFileError::InvalidHeader(name.to_owned())),
    }
}

impl GrantEntry {
    fn add_to(self, providers: &mut [IdentityProvider]) -> Result<(), UsersFileError> {
        let provider = providers.iter_mut().find(|provider| *provider.name == *self.provider);
        let provider = provider.ok_or_else(|| UsersFileError::UnknownProvider(self.provider.clone()))?;
        let values = match self.value {
            ClaimValues::One(value) => vec![value],
            ClaimValues::Any(values) => values,
        };
        if self.claim.is_empty() || values.is_empty() || values.iter().any(String::is_empty) {
            return Err(UsersFileError::InvalidSetting("claim and value must not be empty"));
        }
        if values.iter().any(|value| value == "*") {
            return Err(UsersFileError::InvalidSetting(
                "value does not support wildcards; to match all users of a provider, use the claim iss with the provider's issuer",
            ));
        }
        let grant = PermissionGrant::new(&self.permissions, &self.tenants)?;
        provider.rules.add(self.claim, &values, self.subgroups, grant);
        Ok(())
    }
}
