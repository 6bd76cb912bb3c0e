//! The client for requests to vt itself, from `vtctl` and to the members of a federation. They never use a proxy.

use super::{HttpClientError, SharedResolver, builder};
use axum::http::header::HOST;
use axum::http::{HeaderValue, Response};
use common_base::tls::{ClientTls, TrustedCertificates, client_config};
use reqwest::{Body, Client, ClientBuilder, Request};
use std::sync::Arc;
use std::time::Duration;
use tokio_rustls::rustls::ClientConfig;
use url::{Position, Url};

/// It is divided among the addresses of a host, so that one that drops packets does not hide the others.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(8);

/// The connections to one server. Cheap to clone.
#[derive(Clone)]
pub struct DirectClient {
    http: Client,
    /// The TLS settings, and the version of their files that `http` uses.
    tls: Option<(ClientTls, Arc<ClientConfig>)>,
}

impl DirectClient {
    /// Creates a client for the server at `url`. `tls` must be given for an HTTPS URL.
    ///
    /// # Errors
    /// Fails if the settings are invalid.
    pub fn new(
        url: &Url,
        tls: Option<&ClientTls>,
        configure: impl FnOnce(ClientBuilder) -> ClientBuilder,
    ) -> Result<Self, HttpClientError> {
        let tls = tls.map(|tls| (tls.clone(), tls.config()));
        let mut config = match &tls {
            Some((_, config)) => ClientConfig::clone(config),
            None => client_config(Some(TrustedCertificates::default())).map_err(Box::new)?,
        };
        if tls.as_ref().is_some_and(|(tls, _)| tls.dns_server_name().is_some()) {
            // HTTP/2 would take the host from the URL, which `send` changes.
            config.alpn_protocols = vec![b"http/1.1".to_vec()];
        }
        let resolver = SharedResolver {
            host: url.host_str().map(str::to_owned),
            shuffles: false,
        };
        let http = configure(builder(config).dns_resolver(resolver).connect_timeout(CONNECT_TIMEOUT)).build()?;
        Ok(Self { http, tls })
    }

    /// True if certificates have been reloaded since the client was created.
    pub fn is_outdated(&self) -> bool {
        let tls = self.tls.as_ref();
        tls.is_some_and(|(tls, config)| !Arc::ptr_eq(config, &tls.config()))
    }

    /// Returns the response, whatever its status, as soon as its headers have arrived.
    ///
    /// # Errors
    /// Fails if there is no response.
    pub async fn send(&self, mut request: Request) -> reqwest::Result<Response<Body>> {
        // The library announces the host of the URL in the TLS handshake. The resolver still returns the real host.
        if let Some(name) = self.tls.as_ref().and_then(|(tls, _)| tls.dns_server_name())
            && let Ok(host) = HeaderValue::try_from(&request.url()[Position::BeforeHost..Position::AfterPort])
            && request.url_mut().set_host(Some(name)).is_ok()
        {
            request.headers_mut().insert(HOST, host);
        }
        Ok(self.http.execute(request).await?.into())
    }
}
