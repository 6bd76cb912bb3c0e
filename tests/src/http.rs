//! Blocking HTTP clients for tests. They ignore proxy variables, and return responses of any status.
//!
//! A client has a thread of its own, so it connects from the network namespace in which it was created.

use crate::process::TEST_TIMEOUT;
use common_base::tls::{TrustedCertificates, client_config};
use reqwest::blocking::{Client, ClientBuilder, Response};
use reqwest::redirect::Policy;
use url::Url;

/// Returns a client that follows redirects.
pub fn client() -> Client {
    builder(None).build().expect("an HTTP client")
}

/// Starts a client that trusts only the CA in `ca_pem`.
pub fn builder(ca_pem: Option<&str>) -> ClientBuilder {
    let mut trusted = TrustedCertificates::default();
    if let Some(pem) = ca_pem {
        trusted.add_pem(pem).expect("a certificate");
    }
    let mut tls = client_config(Some(trusted)).expect("a TLS configuration");
    tls.alpn_protocols = vec![b"http/1.1".to_vec()];
    let builder = ClientBuilder::from(common_server::http_client::builder(tls));
    builder.redirect(Policy::default()).timeout(TEST_TIMEOUT)
}

/// Sends a GET request with a new client.
///
/// # Errors
/// Fails if there is no response, or it has an error status.
pub fn get_ok(url: &str) -> reqwest::Result<Response> {
    client().get(url).send()?.error_for_status()
}

/// Appends URL-encoded parameters to `url`.
pub fn with_query<'a>(url: &str, parameters: impl IntoIterator<Item = (&'a str, &'a str)>) -> Url {
    let mut url = Url::parse(url).expect("a URL");
    for (name, value) in parameters {
        url.query_pairs_mut().append_pair(name, value);
    }
    url
}
