//! Reads the file of `--federation.config`.

use super::client::RemoteClient;
use super::credentials::{RemoteCredentials, Secret, watch_secret};
use super::settings::FederationConfigError::{self, Invalid};
use super::settings::{
    ARCHIVE_NAME, ArchiveSettings, FederationSettings, MemberCoverage, MemberSettings, check_distinct, new_client,
};
use common_base::config::redact_secrets;
use common_base::tls::CallerTlsConfig;
use common_model::ids::TenantId;
use common_model::time::{TimeRange, UnixNanos};
use serde::Deserialize;
use std::collections::BTreeMap;
use std::path::PathBuf;
use vtselect_runner::query::federation::LOCAL_MEMBER;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct FederationFile {
    #[serde(default)]
    member: Vec<MemberSection>,
    archive: Option<ArchiveSection>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct MemberSection {
    name: String,
    #[serde(default)]
    urls: Vec<String>,
    tenants: Option<BTreeMap<String, String>>,
    from: Option<toml::Value>,
    until: Option<toml::Value>,
    #[serde(flatten)]
    connection: ConnectionKeys,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct ArchiveSection {
    url: String,
    insert_url: Option<String>,
    #[serde(flatten)]
    connection: ConnectionKeys,
}

#[derive(Deserialize, Default, PartialEq)]
struct ConnectionKeys {
    token_file: Option<PathBuf>,
    username: Option<String>,
    password_file: Option<PathBuf>,
    tls_ca_file: Option<PathBuf>,
    tls_cert_file: Option<PathBuf>,
    tls_key_file: Option<PathBuf>,
    tls_server_name: Option<String>,
}

/// Also loads the files that `text` names. Must be called within a Tokio runtime.
pub(super) fn parse(text: &str) -> Result<FederationSettings, FederationConfigError> {
    let file: FederationFile = toml::from_str(text).map_err(|error| syntax_error(text, &error))?;
    check_distinct("the name", file.member.iter().map(|member| member.name.as_str()))?;
    let mut settings = FederationSettings::default();
    for member in &file.member {
        let added = member.add_to(&mut settings);
        added.map_err(|error| error.within(&format!("member {:?}", member.name)))?;
    }
    if let Some(archive) = &file.archive {
        settings.archive = Some(archive.load().map_err(|error| error.within("[archive]"))?);
    }
    settings.check_distinct_urls()?;
    Ok(settings)
}

/// Does not quote the line, which may hold a misplaced secret.
fn syntax_error(text: &str, error: &toml::de::Error) -> FederationConfigError {
    let offset = error.span().map_or(0, |span| span.start);
    FederationConfigError::Syntax {
        line: 1 + text.get(..offset).unwrap_or_default().matches('\n').count(),
        message: redact_secrets(error.message()),
    }
}

impl MemberSection {
    fn add_to(&self, settings: &mut FederationSettings) -> Result<(), FederationConfigError> {
        // Names appear in comma-separated parameters and headers.
        let is_allowed = |character: char| character.is_ascii_alphanumeric() || "-_.".contains(character);
        if self.name.is_empty() || !self.name.chars().all(is_allowed) {
            return Err(Invalid("a name consists of ASCII letters, digits, '-', '_' and '.'"));
        }
        let coverage = MemberCoverage {
            tenants: self.tenants.as_ref().map(parse_tenants).transpose()?,
            window: self.window()?,
        };
        match self.name.as_str() {
            ARCHIVE_NAME => return Err(Invalid("this name is reserved for the [archive] section")),
            LOCAL_MEMBER if !self.urls.is_empty() || self.connection != ConnectionKeys::default() => {
                return Err(Invalid(
                    "this name means this deployment, which needs no urls or credentials",
                ));
            }
            LOCAL_MEMBER => settings.local = Some(coverage),
            _ if self.urls.is_empty() => return Err(Invalid("urls is required")),
            _ => {
                let mirrors = self.urls.iter().map(|url| self.connection.client(url));
                settings.members.push(MemberSettings {
                    name: self.name.clone(),
                    mirrors: mirrors.collect::<Result<_, _>>()?,
                    coverage,
                });
            }
        }
        Ok(())
    }

    /// `until` is exclusive, so that the next member can begin at the same time.
    fn window(&self) -> Result<TimeRange, FederationConfigError> {
        let mut window = TimeRange::ALL;
        if let Some(from) = &self.from {
            window.start = parse_time(from)?;
        }
        if let Some(until) = &self.until {
            let until = parse_time(until)?;
            if until <= window.start {
                return Err(Invalid("until must be later than from"));
            }
            window.end = UnixNanos(until.0 - 1);
        }
        Ok(window)
    }
}

/// Accepts a time with or without quotes.
fn parse_time(value: &toml::Value) -> Result<UnixNanos, FederationConfigError> {
    let time: Option<jiff::Timestamp> = match value {
        toml::Value::String(text) => text.parse().ok(),
        toml::Value::Datetime(time) => time.to_string().parse().ok(),
        _ => None,
    };
    let nanos = time.and_then(|time| u64::try_from(time.as_nanosecond()).ok());
    nanos
        .map(UnixNanos)
        .ok_or(Invalid("from and until must be times such as 2027-01-10T00:00:00Z"))
}

fn parse_tenants(pairs: &BTreeMap<String, String>) -> Result<BTreeMap<TenantId, TenantId>, FederationConfigError> {
    if pairs.is_empty() {
        return Err(Invalid("tenants is empty; omit it to query all tenants"));
    }
    let mut tenants = BTreeMap::new();
    for (requested, mapped) in pairs {
        let requested: TenantId = requested.parse()?;
        if tenants.insert(requested, mapped.parse::<TenantId>()?).is_some() {
            return Err(FederationConfigError::Duplicate(format!("the tenant {requested}")));
        }
    }
    Ok(tenants)
}

impl ArchiveSection {
    fn load(&self) -> Result<ArchiveSettings, FederationConfigError> {
        let select = self.connection.client(&self.url)?;
        let insert = match &self.insert_url {
            Some(url) => self.connection.client(url)?,
            None => select.clone(),
        };
        Ok(ArchiveSettings { select, insert })
    }
}

impl ConnectionKeys {
    fn client(&self, url: &str) -> Result<RemoteClient, FederationConfigError> {
        let credentials = RemoteCredentials::new(
            self.token_file.clone().map(watch_secret).transpose()?,
            self.username.clone().map(Secret::from),
            self.password_file.clone().map(watch_secret).transpose()?,
        )?;
        if self.tls_cert_file.is_some() != self.tls_key_file.is_some() {
            return Err(Invalid("tls_cert_file and tls_key_file must be set together"));
        }
        let tls = CallerTlsConfig {
            tls_ca_file: self.tls_ca_file.clone(),
            tls_cert_file: self.tls_cert_file.clone(),
            tls_key_file: self.tls_key_file.clone(),
            tls_server_name: self.tls_server_name.clone(),
            ..CallerTlsConfig::default()
        };
        new_client(url, &credentials, &tls)
    }
}
