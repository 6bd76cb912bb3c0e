//! The HTTP client for requests to a provider. All requests block and are limited in time and size. Redirects are not
//! followed.

use super::error::{ProviderDataError, ProviderError};
use crate::access::UsersFileError;
use crate::http_client::{self, HttpClientError, root_cause};
use common_base::config::redact_secrets;
use common_base::dns;
use common_base::telemetry::LogThrottle;
use common_base::tls::TrustedCertificates;
use reqwest::blocking::{Client, ClientBuilder, RequestBuilder};
use reqwest::header::{ACCEPT, AUTHORIZATION};
use std::fmt::Display;
use std::io::Read as _;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio_rustls::rustls::pki_types::CertificateDer;
use tokio_rustls::rustls::pki_types::pem::PemObject as _;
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

    /// Builds a client for one request to `url`. Requests are rare, and this picks up changes to the CA file. Like its
    /// requests, it blocks, so it must not be used in an async task.
    ///
    /// # Errors
    /// Fails if the CA file is unreadable or invalid.
    pub fn client(&self, url: &Url, timeout: Duration) -> Result<Client, UsersFileError> {
        let certificates = self.ca_file.as_deref().map(read_ca_certificates).transpose()?;
        let mut builder = http_client::external_builder(url, certificates.map(TrustedCertificates::from_parsable))?;
        // Loopback may use plain HTTP only because its requests never leave the host.
        if is_loopback(url) {
            builder = builder.no_proxy();
        }
        let client = ClientBuilder::from(builder.timeout(timeout)).build();
        Ok(client.map_err(HttpClientError::from)?)
    }

    /// Returns the suffix for the error message of a request to `url`, which names its proxy.
    pub fn proxy_note(url: &Url) -> String {
        if is_loopback(url) {
            return String::new();
        }
        http_client::proxy_note(url.as_str())
    }
}

/// Sends a request to a provider, and returns the response, whatever its status.
///
/// # Errors
/// Returns the cause if the response is missing, incomplete or too large.
pub fn send_to_provider(request: RequestBuilder) -> Result<ProviderResponse, String> {
    let response = request.send().map_err(|error| root_cause(&error))?;
    let status = response.status();
    let mut body = Vec::new();
    let read = response.take(MAX_RESPONSE_BYTES + 1).read_to_end(&mut body);
    if read.map_err(|error| root_cause(&error))? as u64 > MAX_RESPONSE_BYTES {
        return Err(format!("the response is larger than {MAX_RESPONSE_BYTES} bytes"));
    }
    Ok((status.as_u16(), String::from_utf8_lossy(&body).into_owned()))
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
        self.send(url, authorization, |client| client.get(url.clone()))
    }

    pub(super) fn post(
        &self,
        url: &Url,
        authorization: Option<&str>,
        form: &[(&str, &str)],
    ) -> Result<ProviderResponse, ProviderError> {
        self.send(url, authorization, |client| {
            client.post(url.clone()).header(ACCEPT, "application/json").form(form)
        })
    }

    /// Counts and logs a failed request, and returns the error to report.
    pub(super) fn record_failure(&self, url: &Url, error: impl Display) -> ProviderError {
        metrics::counter!("vt_provider_errors_total").increment(1);
        let error = redact_secrets(&error.to_string()) + &TrustSettings::proxy_note(url);
        if self.log_throttle.should_log(&error) {
            tracing::warn!(url = redact_secrets(url.as_str()), %error, "request to an SSO provider failed");
        }
        ProviderError::Unavailable
    }

    fn send(
        &self,
        url: &Url,
        authorization: Option<&str>,
        build_request: impl FnOnce(&Client) -> RequestBuilder,
    ) -> Result<ProviderResponse, ProviderError> {
        // A proxy resolves the name itself.
        if TrustSettings::proxy_note(url).is_empty() {
            dns::block_for_first_lookup(url.host_str().unwrap_or_default());
        }
        let client = self.trust.client(url, REQUEST_TIMEOUT);
        let mut request = build_request(&client.map_err(|error| self.record_failure(url, error))?);
        if let Some(value) = authorization {
            request = request.header(AUTHORIZATION, value);
        }
        send_to_provider(request).map_err(|cause| self.record_failure(url, cause))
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
