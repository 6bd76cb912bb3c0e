//! An HTTP client for a server under test.

use super::TEST_TIMEOUT;
use std::net::SocketAddr;
use std::sync::Arc;

/// An HTTP client for one server. Clones can outlive the server.
#[derive(Clone, Debug)]
pub struct Client {
    http: SocketAddr,
    scheme: &'static str,
    headers: Vec<(String, String)>,
    agent: ureq::Agent,
}

impl Client {
    pub(super) fn new(http: SocketAddr, ca_pem: Option<&str>) -> Self {
        let config = ureq::Agent::config_builder()
            .http_status_as_error(false)
            .timeout_global(Some(TEST_TIMEOUT));
        let (scheme, config) = match ca_pem {
            None => ("http", config),
            Some(pem) => ("https", config.tls_config(tls_config_for_ca(pem))),
        };
        Self {
            http,
            scheme,
            headers: Vec::new(),
            agent: config.build().new_agent(),
        }
    }

    /// Returns a copy of the client that sends these headers with each request.
    pub fn with_headers(&self, headers: &[(&str, &str)]) -> Self {
        let to_owned = |(name, value): &(&str, &str)| ((*name).to_owned(), (*value).to_owned());
        Self {
            headers: headers.iter().map(to_owned).collect(),
            ..self.clone()
        }
    }

    fn get_request(&self, path: &str) -> ureq::RequestBuilder<ureq::typestate::WithoutBody> {
        let request = self.agent.get(self.url(path));
        let headers = self.headers.iter();
        headers.fold(request, |request, (name, value)| request.header(name, value))
    }

    /// The address of the HTTP server.
    pub fn http_addr(&self) -> SocketAddr {
        self.http
    }

    /// Returns the full `http://…` or `https://…` URL for `path`, which starts with a slash.
    pub fn url(&self, path: &str) -> String {
        format!("{}://{}{path}", self.scheme, self.http)
    }

    /// Sends a GET request and returns the status and body.
    pub fn get(&self, path: &str) -> (u16, String) {
        read(self.get_request(path).call())
    }

    /// Sends a GET request and returns the body, or `None` if there is no response.
    ///
    /// # Panics
    /// If the status is not 200 or the response is marked as partial.
    pub fn try_get_complete(&self, path: &str) -> Option<String> {
        let response = self.get_request(path).call().ok()?;
        let partial = response.headers().contains_key("x-partial-response");
        let (status, body) = read(Ok(response));
        assert_eq!(status, 200, "GET {path}: {body}");
        assert!(!partial, "GET {path} returned a partial response: {body}");
        Some(body)
    }

    /// True if a GET request returns status 200 and is marked as partial.
    pub fn is_partial(&self, path: &str) -> bool {
        let response = self.get_request(path).call().expect("a response");
        response.status() == 200 && response.headers().contains_key("x-partial-response")
    }

    /// Sends a GET request and returns the status and body, or `None` if the response is missing or truncated.
    pub fn try_get(&self, path: &str) -> Option<(u16, String)> {
        try_read(self.get_request(path).call().ok()?).ok()
    }

    /// Sends a GET request and returns the body. Any outcome other than status 200 is an error.
    pub fn get_ok(&self, path: &str) -> Result<String, String> {
        match self.try_get(path) {
            Some((200, body)) => Ok(body),
            response => Err(format!("{path}: {response:?}")),
        }
    }

    /// Sends a GET request, asserts status 200, and parses the body as JSON.
    pub fn get_json(&self, path: &str) -> serde_json::Value {
        let (status, body) = self.get(path);
        assert_eq!(status, 200, "GET {path}: {body}");
        serde_json::from_str(&body).unwrap_or_else(|error| panic!("GET {path}: {error}: {body}"))
    }

    /// Sends a POST request and returns the status and body.
    pub fn post(&self, path: &str, content_type: &str, body: &[u8]) -> (u16, String) {
        let request = self.agent.post(self.url(path)).header("Content-Type", content_type);
        let headers = self.headers.iter();
        let request = headers.fold(request, |request, (name, value)| request.header(name, value));
        read(request.send(body))
    }

    /// Like [`Self::post`], but with protobuf. The binary response is converted lossily, so that tests can inspect the
    /// strings in it.
    pub fn post_protobuf(&self, path: &str, body: &[u8]) -> (u16, String) {
        let request = self.agent.post(self.url(path));
        let request = request.header("Content-Type", "application/x-protobuf");
        let headers = self.headers.iter();
        let request = headers.fold(request, |request, (name, value)| request.header(name, value));
        let mut response = request.send(body).expect("a response");
        let body = response.body_mut().read_to_vec().expect("a body");
        (response.status().as_u16(), String::from_utf8_lossy(&body).into_owned())
    }

    /// Like [`Self::post`], but returns only the status, or `None` if the server is unreachable.
    pub fn try_post(&self, path: &str, content_type: &str, body: &[u8]) -> Option<u16> {
        let request = self.agent.post(self.url(path)).header("Content-Type", content_type);
        let headers = self.headers.iter();
        let request = headers.fold(request, |request, (name, value)| request.header(name, value));
        request.send(body).ok().map(|response| response.status().as_u16())
    }

    /// Sends OTLP/JSON and asserts that it was accepted.
    pub fn send_otlp_json(&self, request: &serde_json::Value) {
        let (status, body) = self.post("/v1/traces", "application/json", request.to_string().as_bytes());
        assert_eq!(status, 200, "{body}");
    }

    /// Returns the value of a metric. The name must include the labels, if any, exactly as they are exposed
    /// (`{path="/x"}`).
    pub fn metric(&self, name_and_labels: &str) -> Option<f64> {
        let (status, text) = self.get("/metrics");
        assert_eq!(status, 200, "{text}");
        text.lines()
            .find_map(|line| line.strip_prefix(name_and_labels)?.strip_prefix(' ')?.parse().ok())
    }
}

fn tls_config_for_ca(pem: &str) -> ureq::tls::TlsConfig {
    let certificate = ureq::tls::Certificate::from_pem(pem.as_bytes()).expect("a certificate");
    let provider = tokio_rustls::rustls::crypto::ring::default_provider();
    ureq::tls::TlsConfig::builder()
        .root_certs(ureq::tls::RootCerts::new_with_certs(&[certificate]))
        .unversioned_rustls_crypto_provider(Arc::new(provider))
        .build()
}

fn read(response: Result<ureq::http::Response<ureq::Body>, ureq::Error>) -> (u16, String) {
    try_read(response.expect("a response")).expect("a body")
}

fn try_read(mut response: ureq::http::Response<ureq::Body>) -> Result<(u16, String), ureq::Error> {
    let status = response.status().as_u16();
    let body = response.body_mut().with_config().limit(1 << 30).lossy_utf8(true);
    Ok((status, body.read_to_string()?))
}
