//! Builds all HTTP clients. They resolve names through [`common_base::dns`], and verify certificates through
//! [`common_base::tls`].

mod direct;
mod proxy;

pub use direct::DirectClient;
pub use proxy::{environment_proxy, proxy_note};

use common_base::dns;
use common_base::tls::{TlsError, TrustedCertificates, client_config, describe_tls_error};
use reqwest::ClientBuilder;
use reqwest::dns::{Addrs, Name, Resolve, Resolving};
use reqwest::redirect::Policy;
use std::error::Error;
use std::hash::{BuildHasher as _, RandomState};
use tokio_rustls::rustls::ClientConfig;
use url::Url;

/// The reason why a client cannot be built.
#[derive(Debug, thiserror::Error)]
pub enum HttpClientError {
    #[error(transparent)]
    Tls(#[from] Box<TlsError>),
    #[error("cannot set up the HTTP client: {}", root_cause(.0))]
    Setup(#[from] reqwest::Error),
}

/// Starts a client that has no timeout and uses no proxy. It follows no redirect, which could send the credentials
/// elsewhere, or turn a POST request into a GET request without the body.
pub fn builder(tls: ClientConfig) -> ClientBuilder {
    ClientBuilder::new()
        .user_agent(concat!("vt/", env!("CARGO_PKG_VERSION")))
        .redirect(Policy::none())
        .no_proxy()
        .dns_resolver(SharedResolver::default())
        .tls_backend_preconfigured(tls)
}

/// Like [`builder`], for another system at `url`. The client uses the proxy from the environment. Without `trusted`,
/// it trusts the system's certificates.
///
/// # Errors
/// Fails if TLS cannot be set up.
pub fn external_builder(url: &Url, trusted: Option<TrustedCertificates>) -> Result<ClientBuilder, HttpClientError> {
    let trusted = match trusted {
        Some(trusted) => trusted,
        None if url.scheme() == "https" || proxy::uses_tls(url) => TrustedCertificates::from_system(),
        None => TrustedCertificates::default(),
    };
    Ok(builder(client_config(Some(trusted)).map_err(Box::new)?).proxy(environment_proxy()))
}

/// Describes why a request failed. The client's own message names no cause, and quotes the URL with its secrets.
pub fn root_cause(error: &(dyn Error + 'static)) -> String {
    // The library words a timeout in several ways, depending on which of its timers has fired.
    let request_error = error.downcast_ref::<reqwest::Error>();
    if let Some(timeout) = request_error.filter(|error| error.is_timeout()) {
        let phase = if timeout.is_connect() { "connection" } else { "request" };
        return format!("{phase} timeout");
    }
    let cause = error_chain(error).last().unwrap_or(error);
    tls_failure(error).map_or_else(|| cause.to_string(), |reason| format!("TLS failed: {reason}"))
}

/// Returns the reason if a request failed because of TLS.
pub fn tls_failure(error: &(dyn Error + 'static)) -> Option<String> {
    error_chain(error).find_map(describe_tls_error)
}

fn error_chain<'e>(error: &'e (dyn Error + 'static)) -> impl Iterator<Item = &'e (dyn Error + 'static)> {
    std::iter::successors(Some(error), |&error| error.source())
}

/// Adapts [`dns::resolve`] to the client.
#[derive(Default)]
pub struct SharedResolver {
    /// The host to resolve instead of the one in the URL.
    pub host: Option<String>,
    /// Spreads the connections over the addresses.
    pub shuffles: bool,
}

impl Resolve for SharedResolver {
    fn resolve(&self, name: Name) -> Resolving {
        let host = self.host.as_deref().unwrap_or(name.as_str()).to_owned();
        let shuffles = self.shuffles;
        Box::pin(async move {
            // The client replaces port 0 with the port of the URL.
            let mut addrs = dns::resolve(&host, 0).await?;
            if shuffles {
                let random = RandomState::new();
                addrs.sort_by_key(|addr| random.hash_one(addr));
            }
            Ok(Box::new(addrs.into_iter()) as Addrs)
        })
    }
}
