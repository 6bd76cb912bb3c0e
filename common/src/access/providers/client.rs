//! Requests to a provider. All of them block, and are bounded in time and size. No redirect is followed.

use super::error::ProviderError;
use crate::config::without_secrets;
use crate::telemetry::Seldom;
use std::fmt::Display;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tokio_rustls::rustls::crypto::ring::default_provider;
use tokio_rustls::rustls::pki_types::CertificateDer;
use tokio_rustls::rustls::pki_types::pem::PemObject as _;
use ureq::http::Response;
use ureq::tls::{Certificate, RootCerts, TlsConfig};
use ureq::{Agent, Body};
use url::{Host, Url};

const TIMEOUT: Duration = Duration::from_secs(5);
const LONGEST_ANSWER: u64 = 256 << 10;

/// Whose answers are believed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Trust {
    /// Certificates of authorities; those of the system if `None`
    pub(super) ca_file: Option<PathBuf>,
    /// Also beyond this host
    pub(super) allow_http: bool,
}

pub(super) struct Client {
    pub(super) trust: Trust,
    told: Seldom,
}

/// A status and a body.
pub(super) type Answer = (u16, String);

impl Trust {
    /// Reads an address of the provider. Without TLS, anybody on the way could put in keys of his own.
    pub(super) fn url(&self, text: &str) -> Result<Url, String> {
        let shown = without_secrets(text);
        let url = Url::parse(text).map_err(|error| format!("{shown:?} is not a valid URL: {error}"))?;
        match url.scheme() {
            "https" => Ok(url),
            "http" if self.allow_http || is_loopback(&url) => Ok(url),
            _ => Err(format!(
                "{shown:?} must begin with https://, or with http:// if allow_http is set"
            )),
        }
    }
}

impl Client {
    pub(super) fn new(trust: Trust) -> Self {
        Self {
            trust,
            told: Seldom::default(),
        }
    }

    /// What `read` makes of the document at `url`.
    pub(super) fn document<T>(
        &self,
        url: &Url,
        authorization: Option<&str>,
        read: impl FnOnce(&str) -> Result<T, String>,
    ) -> Result<T, ProviderError> {
        match self.get(url, authorization)? {
            (200, body) => read(&body).map_err(|error| self.failed(url, error)),
            (status, _) => Err(self.failed(url, format_args!("status {status}"))),
        }
    }

    pub(super) fn get(&self, url: &Url, authorization: Option<&str>) -> Result<Answer, ProviderError> {
        let mut request = self.agent(url)?.get(url.as_str());
        if let Some(value) = authorization {
            request = request.header("authorization", value);
        }
        self.read(url, request.call())
    }

    pub(super) fn post(
        &self,
        url: &Url,
        authorization: Option<&str>,
        form: &[(&str, &str)],
    ) -> Result<Answer, ProviderError> {
        let mut request = self.agent(url)?.post(url.as_str()).header("accept", "application/json");
        if let Some(value) = authorization {
            request = request.header("authorization", value);
        }
        self.read(url, request.send_form(form.iter().copied()))
    }

    /// Counts and logs why a request came to nothing.
    pub(super) fn failed(&self, url: &Url, error: impl Display) -> ProviderError {
        metrics::counter!("vt_provider_errors_total").increment(1);
        let error = without_secrets(&error.to_string());
        if self.told.is_due(&error) {
            tracing::warn!(url = without_secrets(url.as_str()), %error, "request to an SSO provider failed");
        }
        ProviderError::Away
    }

    fn read(&self, url: &Url, response: Result<Response<Body>, ureq::Error>) -> Result<Answer, ProviderError> {
        let answer = response.and_then(|mut response| {
            let body = response
                .body_mut()
                .with_config()
                .limit(LONGEST_ANSWER)
                .read_to_string()?;
            Ok((response.status().as_u16(), body))
        });
        answer.map_err(|error| self.failed(url, error))
    }

    /// A new one for each request: they are few, and so a changed file of authorities counts.
    fn agent(&self, url: &Url) -> Result<Agent, ProviderError> {
        let mut config = Agent::config_builder()
            .timeout_global(Some(TIMEOUT))
            .max_redirects(0)
            .http_status_as_error(false)
            .user_agent(concat!("vt/", env!("CARGO_PKG_VERSION")));
        if is_loopback(url) {
            config = config.proxy(None);
        }
        if url.scheme() == "https" {
            config = config.tls_config(self.tls().map_err(|error| self.failed(url, error))?);
        }
        Ok(config.build().into())
    }

    fn tls(&self) -> Result<TlsConfig, String> {
        let found = match &self.trust.ca_file {
            Some(path) => authorities(path)?,
            None => rustls_native_certs::load_native_certs().certs,
        };
        let roots: Vec<_> = found.iter().map(|der| Certificate::from_der(der).to_owned()).collect();
        let config = TlsConfig::builder().root_certs(RootCerts::new_with_certs(&roots));
        Ok(config
            .unversioned_rustls_crypto_provider(Arc::new(default_provider()))
            .build())
    }
}

/// The certificates in a `ca_file`.
pub(super) fn authorities(path: &Path) -> Result<Vec<CertificateDer<'static>>, String> {
    let text = read_file("ca_file", path)?;
    let found: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(text.as_bytes()).collect();
    let found = found.ok().filter(|found| !found.is_empty());
    found.ok_or_else(|| format!("ca_file {path:?} contains no PEM certificates"))
}

/// The text of the file that the setting `name` names, without the line's end.
pub(super) fn read_file(name: &str, path: &Path) -> Result<String, String> {
    match crate::text::read(path) {
        Ok(text) if text.trim().is_empty() => Err(format!("{name} {path:?} is empty")),
        Ok(text) => Ok(text.trim().to_owned()),
        Err(error) => Err(format!("cannot read {name} {path:?}: {error}")),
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
