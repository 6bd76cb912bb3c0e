//! Command-line flags of the notifier, and their validation.

use super::alert::{ALERT_NAME_LABEL, AlertBuilder, AlertLabels, SUSPECT_LABEL, TENANT_LABEL};
use super::headers::NotifierHeaderError;
use crate::config::flag_defaults;
use crate::http_client::{HttpUrlError, parse_http_url};
use clap::Args;
use common_base::config::{ListenAddr, Period};
use common_server::http::PathPrefix;
use common_server::http_client::HttpClientError;
use common_server::tenancy::TenantPattern;
use regex::{Regex, RegexBuilder};
use std::path::PathBuf;
use std::time::Duration;
use url::Url;

const ALERTS_PATH: &str = "/api/v2/alerts";

pub(super) const MIN_INTERVAL: Duration = Duration::from_secs(1);
/// With a longer interval, many incidents would begin and end between two evaluations.
const MAX_INTERVAL: Duration = Duration::from_secs(300);

/// Matches whole words, which digits and punctuation end. Unknown names count as production, because a missed page
/// costs more than a needless one.
const DEFAULT_NON_PRODUCTION: &str = "(^|[^a-z])(staging|stage|stg|dev|development|test|testing|qa|uat|sandbox|preview|\
    (pre|non)[-_]?prod(uction)?|local|ci)([^a-z]|$)";

/// The destinations and schedule for notifications about anomalies.
#[derive(Args, Clone, PartialEq, Debug)]
pub struct NotifierConfig {
    /// Alertmanager URL to send anomalies to, such as http://alertmanager:9093. List all members of an Alertmanager cluster,
    /// separated by commas. A URL may contain a user and password
    #[arg(long = "notifier.url", value_delimiter = ',', value_name = "URL")]
    pub notifier_url: Vec<String>,

    /// Interval between two searches for anomalies, from 1s to 5m
    #[arg(long = "notifier.interval", default_value = "30s", value_parser = Period::parse_seconds)]
    pub notifier_interval: Period,

    /// URL at which browsers reach this server, such as https://traces.example, for the links in alerts. Default: the host and port
    /// of --httpListenAddr, or localhost if it has no host
    #[arg(long = "notifier.externalUrl", value_name = "URL")]
    pub notifier_external_url: Option<String>,

    /// Tenants whose anomalies are sent, separated by commas: AccountID:ProjectID, AccountID:* or *
    #[arg(
        long = "notifier.tenants",
        value_delimiter = ',',
        default_value = "*",
        value_name = "TENANTS"
    )]
    pub notifier_tenants: Vec<TenantPattern>,

    /// Additional labels of all alerts, separated by commas, such as cluster=eu,team=shop. They override severity,
    /// outage, environment and namespace
    #[arg(long = "notifier.labels", value_delimiter = ',', value_name = "LABELS")]
    pub notifier_labels: Vec<String>,

    /// Percentage of harmed requests from which an incident is critical
    #[arg(long = "notifier.criticalPercent", default_value = "5", value_name = "PERCENT")]
    pub notifier_critical_percent: f64,

    /// Regular expression for the environments whose incidents are only warnings. It ignores case, and may match any part of
    /// the name. If it is empty, all environments are production
    #[arg(long = "notifier.nonProduction", default_value = DEFAULT_NON_PRODUCTION, value_name = "REGEX")]
    pub notifier_non_production: String,

    /// Send every confirmed anomaly, however harmless, instead of incidents. These alerts have no severity, environment or
    /// namespace
    #[arg(long = "notifier.allFindings")]
    pub notifier_all_findings: bool,

    /// Bearer token for every --notifier.url
    #[arg(long = "notifier.bearerToken", value_name = "TOKEN")]
    pub notifier_bearer_token: Option<String>,

    /// File with the bearer token for every --notifier.url. It is read for each request
    #[arg(long = "notifier.bearerTokenFile", value_name = "FILE")]
    pub notifier_bearer_token_file: Option<PathBuf>,

    /// HTTP headers for every --notifier.url, separated by ^^, such as X-Scope-OrgID:shop^^X-Api-Key:KEY
    #[arg(long = "notifier.headers", value_name = "HEADERS")]
    pub notifier_headers: Option<String>,
}

/// The validated flags that decide which alerts an evaluation produces.
pub(super) struct AlertSettings {
    pub(super) builder: AlertBuilder,
    /// From 0 to 1
    pub(super) critical_share: f64,
    pub(super) sends_all_findings: bool,
    non_production: Regex,
}

impl AlertSettings {
    pub(super) fn is_production(&self, environment: &str) -> bool {
        // An empty expression matches every name, so clearing the flag would otherwise turn off all pages.
        self.non_production.as_str().is_empty() || !self.non_production.is_match(environment)
    }
}

/// The reason why the notifier cannot start.
#[derive(Debug, thiserror::Error)]
pub(crate) enum NotifierConfigError {
    #[error("--notifier.url: {0}")]
    HttpClient(#[from] HttpClientError),
    #[error("--notifier.url: {0}")]
    Url(HttpUrlError),
    #[error("--notifier.externalUrl: {0}")]
    ExternalUrl(HttpUrlError),
    #[error("--notifier.externalUrl must not have credentials, a query or a fragment")]
    ExternalUrlParts,
    #[error("--notifier.interval must be between 1s and 5m")]
    Interval,
    #[error("--notifier.labels: expected NAME=VALUE with a name of letters, digits and underscores, got {0:?}")]
    Label(String),
    #[error("--notifier.labels: separate labels with commas, not spaces, in {0:?}")]
    LabelSeparator(String),
    #[error("--notifier.labels: the label {0:?} is already set")]
    DuplicateLabel(String),
    #[error("--notifier.criticalPercent must be above 0 and at most 100")]
    CriticalPercent,
    #[error("--notifier.nonProduction: {0}")]
    NonProduction(regex::Error),
    #[error(transparent)]
    Headers(#[from] NotifierHeaderError),
}

impl Default for NotifierConfig {
    fn default() -> Self {
        flag_defaults()
    }
}

impl NotifierConfig {
    /// Returns the settings for alerts whose links start with `external_url`.
    pub(super) fn alert_settings(&self, external_url: String) -> Result<AlertSettings, NotifierConfigError> {
        let percent = self.notifier_critical_percent;
        if percent.is_nan() || percent <= 0.0 || percent > 100.0 {
            return Err(NotifierConfigError::CriticalPercent);
        }
        let non_production = RegexBuilder::new(&self.notifier_non_production)
            .case_insensitive(true)
            .build()
            .map_err(NotifierConfigError::NonProduction)?;
        Ok(AlertSettings {
            builder: AlertBuilder {
                external_url,
                labels: self.labels()?,
            },
            critical_share: percent / 100.0,
            sends_all_findings: self.notifier_all_findings,
            non_production,
        })
    }

    /// Returns the URL of each Alertmanager's endpoint for alerts.
    pub(super) fn alerts_urls(&self) -> Result<Vec<Url>, NotifierConfigError> {
        let mut urls = Vec::new();
        for text in self.notifier_url.iter().filter(|text| !text.is_empty()) {
            let mut url = parse_http_url(text).map_err(NotifierConfigError::Url)?;
            let prefix = url.path().trim_end_matches('/').trim_end_matches(ALERTS_PATH);
            let path = format!("{prefix}{ALERTS_PATH}");
            url.set_path(&path);
            urls.push(url);
        }
        Ok(urls)
    }

    pub(super) fn interval(&self) -> Result<Duration, NotifierConfigError> {
        let interval = self.notifier_interval.as_duration();
        if (MIN_INTERVAL..=MAX_INTERVAL).contains(&interval) {
            Ok(interval)
        } else {
            Err(NotifierConfigError::Interval)
        }
    }

    /// Returns the URL that links start with, without a trailing slash.
    pub(super) fn external_url(&self, own_url: &str) -> Result<String, NotifierConfigError> {
        let Some(text) = &self.notifier_external_url else {
            return Ok(own_url.to_owned());
        };
        let url = parse_http_url(text).map_err(NotifierConfigError::ExternalUrl)?;
        let has_credentials = !url.username().is_empty() || url.password().is_some();
        if has_credentials || url.query().is_some() || url.fragment().is_some() {
            return Err(NotifierConfigError::ExternalUrlParts);
        }
        // Links add the path of the web UI, which a URL copied from a browser already has.
        let path = url.path().trim_end_matches('/');
        let prefix = path.strip_suffix("/ui").unwrap_or(path);
        Ok(format!("{}{prefix}", url.origin().ascii_serialization()))
    }

    pub(super) fn labels(&self) -> Result<AlertLabels, NotifierConfigError> {
        let mut labels = AlertLabels::new();
        for text in self.notifier_labels.iter().filter(|text| !text.is_empty()) {
            let (name, value) = text
                .split_once('=')
                .filter(|(name, value)| is_label_name(name) && !value.is_empty())
                .ok_or_else(|| NotifierConfigError::Label(text.clone()))?;
            let mut later_pairs = value.split(' ').skip(1).filter_map(|word| word.split_once('='));
            if later_pairs.any(|(name, _)| is_label_name(name)) {
                return Err(NotifierConfigError::LabelSeparator(text.clone()));
            }
            let is_built_in = [ALERT_NAME_LABEL, TENANT_LABEL, SUSPECT_LABEL].contains(&name);
            if is_built_in || labels.insert(name.to_owned(), value.to_owned()).is_some() {
                return Err(NotifierConfigError::DuplicateLabel(name.to_owned()));
            }
        }
        Ok(labels)
    }
}

/// True if all versions of Alertmanager accept the name.
fn is_label_name(name: &str) -> bool {
    name.starts_with(|c: char| !c.is_ascii_digit()) && name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_')
}

/// Returns the default of `--notifier.externalUrl`.
pub(crate) fn own_url(listen_addr: &ListenAddr, is_tls: bool, prefix: &PathPrefix) -> String {
    let scheme = if is_tls { "https" } else { "http" };
    let authority = match listen_addr {
        ListenAddr::Off => "localhost".to_owned(),
        ListenAddr::AllInterfaces { port } => format!("localhost:{port}"),
        ListenAddr::Host { host, port } if host == "0.0.0.0" || host == "::" => format!("localhost:{port}"),
        ListenAddr::Host { host, port } if host.contains(':') => format!("[{host}]:{port}"),
        ListenAddr::Host { host, port } => format!("{host}:{port}"),
    };
    format!("{scheme}://{authority}{prefix}")
}
