//! The HTTP client for requests to a provider. All requests block and are limited in time and size. Redirects are not
//! followed.

use super::error::{ProviderDataError, ProviderError};
use crate::access::UsersFileError;
use crate::blocking_client::build_agent;
use crate::forward_proxy::{ForwardProxy, ProxyRules, proxy_note};
use common_base::config::redact_secrets;
use common_base::dns;
use common_base::telemetry::LogThrottle;
use common_base::tls::TrustedCertificates;
use std::fmt::Display;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio_rustls::rustls::pki_types::CertificateDer;
use tokio_rustls::rustls::pki_types::pem::PemObject as _;
use ureq::http::Response;
use ureq::{Agent, Body};
use url::{Host, Url};

const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
const MAX_RESPONSE_BYTES: u64 = 256 << 10;

/// Settings that determine which provider servers are trusted. `vtctl` uses them too.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TrustSettings {
    /// CA certificates. `None` selects the system's.
    pub ca_file: Option<PathBuf>,
    /// Allows plain HTTP to hosts other than loopback.
    pub allow_http: bool,
}

pub(super) struct ProviderClient {
    pub(super) trust: TrustSettings,
    log_throttle: LogThrottle,
}

/// An HTTP status code and a body.
pub(super) type ProviderResponse = (u16, String);

impl TrustSettings {
    /// Parses a provider URL. Requires TLS by default, because an on-path attacker could otherwise inject keys.
    ///
    /// # Errors
    /// Fails if the URL is invalid or insecure.
    pub fn parse_url(&self, text: &str) -> Result<Url, ProviderDataError> {
        let redacted = redact_secrets(text);
        let url = Url::parse(text).map_err(|error| ProviderDataError::InvalidUrl {
            redacted: redacted.clone(),
            error,
        })?;
        match url.scheme() {
            "https" => Ok(url),
            "http" if self.allow_http || is_loopback(&url) => Ok(url),
            _ => Err(ProviderDataError::InsecureUrl { redacted }),
        }
    }

    /// Builds an HTTP client for requests to `url`. It follows no redirects, and returns responses of any status.
    ///
    /// # Errors
    /// Fails if the CA file is unreadable or invalid.
    pub fn agent(&self, url: &Url, timeout: Duration) -> Result<Agent, UsersFileError> {
        let proxy = Self::proxy_for(url);
        let config = Agent::config_builder()
            .proxy(proxy.map(ForwardProxy::to_ureq))
            .timeout_global(Some(timeout))
            .max_redirects(0)
            .http_status_as_error(false)
            .user_agent(concat!("vt/", env!("CARGO_PKG_VERSION")));
        let uses_tls = url.scheme() == "https" || proxy.is_some_and(ForwardProxy::uses_tls);
        let trusted = match &self.ca_file {
            _ if !uses_tls => TrustedCertificates::default(),
            Some(path) => TrustedCertificates::from_parsable(read_ca_certificates(path)?),
            None => TrustedCertificates::from_system(),
        };
        Ok(build_agent(config.build(), trusted))
    }

    /// Returns the proxy for requests to `url`. Loopback has none: it may use plain HTTP only because its requests never
    /// leave the host.
    pub fn proxy_for(url: &Url) -> Option<&'static ForwardProxy> {
        let proxy = ProxyRules::from_environment().proxy_for(url.as_str());
        proxy.filter(|_| !is_loopback(url))
    }
}

impl ProviderClient {
    pub(super) fn new(trust: TrustSettings) -> Self {
        Self {
            trust,
            log_throttle: LogThrottle::default(),
        }
    }

    /// Fetches the document at `url` and parses it with `parse`.
    pub(super) fn fetch_document<T>(
        &self,
        url: &Url,
        authorization: Option<&str>,
        parse: impl FnOnce(&str) -> Result<T, ProviderDataError>,
    ) -> Result<T, ProviderError> {
        match self.get(url, authorization)? {
            (200, body) => parse(&body).map_err(|error| self.record_failure(url, error)),
            (status, _) => Err(self.record_failure(url, ProviderDataError::Status(status))),
        }
    }

    pub(super) fn get(&self, url: &Url, authorization: Option<&str>) -> Result<ProviderResponse, ProviderError> {
        let mut request = self.agent(url)?.get(url.as_str());
        if let Some(value) = authorization {
            request = request.header("authorization", value);
        }
        self.read_response(url, request.call())
    }

    pub(super) fn post(
        &self,
        url: &Url,
        authorization: Option<&str>,
        form: &[(&str, &str)],
    ) -> Result<ProviderResponse, ProviderError> {
        let mut request = self.agent(url)?.post(url.as_str()).header("accept", "application/json");
        if let Some(value) = authorization {
            request = request.header("authorization", value);
        }
        self.read_response(url, request.send_form(form.iter().copied()))
    }

    /// Counts and logs a failed request, and returns the error to report.
    pub(super) fn record_failure(&self, url: &Url, error: impl Display) -> ProviderError {
        metrics::counter!("vt_provider_errors_total").increment(1);
        let error = redact_secrets(&error.to_string()) + &proxy_note(TrustSettings::proxy_for(url));
        if self.log_throttle.should_log(&error) {
            tracing::warn!(url = redact_secrets(url.as_str()), %error, "request to an SSO provider failed");
        }
        ProviderError::Unavailable
    }

    fn read_response(
        &self,
        url: &Url,
        response: Result<Response<Body>, ureq::Error>,
    ) -> Result<ProviderResponse, ProviderError> {
        let result = response.and_then(|mut response| {
            let body = response
                .body_mut()
                .with_config()
                .limit(MAX_RESPONSE_BYTES)
                .read_to_string()?;
            Ok((response.status().as_u16(), body))
        });
        result.map_err(|error| self.record_failure(url, error))
    }

    /// Builds a new agent for each request. Requests are rare, and this picks up changes to the CA file.
    fn agent(&self, url: &Url) -> Result<Agent, ProviderError> {
        if let (Some(host), None) = (url.host_str(), TrustSettings::proxy_for(url)) {
            dns::block_for_first_lookup(host);
        }
        let agent = self.trust.agent(url, REQUEST_TIMEOUT);
        agent.map_err(|error| self.record_failure(url, error))
    }
}

/// Reads the certificates in a `ca_file`.
pub(super) fn read_ca_certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>, UsersFileError> {
    let text = read_file("ca_file", path)?;
    let found: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(text.as_bytes()).collect();
    let found = found.ok().filter(|found| !found.is_empty());
    found.ok_or_else(|| UsersFileError::NoCertificates(path.to_owned()))
}

/// Reads the file configured by the setting `name`, without surrounding whitespace.
pub(super) fn read_file(name: &'static str, path: &Path) -> Result<String, UsersFileError> {
    match common_model::text::read(path) {
        Ok(text) if text.trim().is_empty() => Err(UsersFileError::EmptyFile {
            name,
            path: path.to_owned(),
        }),
        Ok(text) => Ok(text.trim().to_owned()),
        Err(error) => Err(UsersFileError::UnreadableFile {
            name,
            path: path.to_owned(),
            error,
        }),
    }
}

fn is_loopback(url: &Url) -> bool {
    match url.host() {
        Some(Host::Domain(name)) => name == "localhost",
        Some(Host::Ipv4(address)) => address.is_loopback(),
        Some(Host::Ipv6(address)) => address.is_loopback(),
        None => false,
    }
}
