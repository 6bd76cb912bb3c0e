//! Asks a server of a test over HTTP, and takes its answers apart.

use super::PATIENCE;
use std::net::SocketAddr;
use std::sync::Arc;

/// A client of one server. Clones live on without it.
#[derive(Clone, Debug)]
pub struct Client {
    http: SocketAddr,
    scheme: &'static str,
    headers: Vec<(String, String)>,
    agent: ureq::Agent,
}

impl Client {
    pub(super) fn new(http: SocketAddr, authority: Option<&str>) -> Self {
        let config = ureq::Agent::config_builder()
            .http_status_as_error(false)
            .timeout_global(Some(PATIENCE));
        let (scheme, config) = match authority {
            None => ("http", config),
            Some(pem) => ("https", config.tls_config(trusting(pem))),
        };
        Self {
            http,
            scheme,
            headers: Vec::new(),
            agent: config.build().new_agent(),
        }
    }

    /// The same, sending these headers with each request.
    pub fn with_headers(&self, headers: &[(&str, &str)]) -> Self {
        let own = |(name, value): &(&str, &str)| ((*name).to_owned(), (*value).to_owned());
        Self {
            headers: headers.iter().map(own).collect(),
            ..self.clone()
        }
    }

    fn asking(&self, path: &str) -> ureq::RequestBuilder<ureq::typestate::WithoutBody> {
        let request = self.agent.get(self.url(path));
        let headers = self.headers.iter();
        headers.fold(request, |request, (name, value)| request.header(name, value))
    }

    /// The address of the HTTP server.
    pub fn http_addr(&self) -> SocketAddr {
        self.http
    }

    /// `http://…`, or `https://…`, and `path`, which begins with a slash.
    pub fn url(&self, path: &str) -> String {
        format!("{}://{}{path}", self.scheme, self.http)
    }

    /// Status and body of a GET.
    pub fn get(&self, path: &str) -> (u16, String) {
        read(self.asking(path).call())
    }

    /// The body of a GET that is answered with status 200 and not marked as partial; `None` without an answer.
    ///
    /// # Panics
    /// When it is answered otherwise.
    pub fn try_complete(&self, path: &str) -> Option<String> {
        let answer = self.asking(path).call().ok()?;
        let partial = answer.headers().contains_key("x-partial-response");
        let (status, body) = read(Ok(answer));
        assert_eq!(status, 200, "GET {path}: {body}");
        assert!(!partial, "GET {path} is answered in part: {body}");
        Some(body)
    }

    /// Whether a GET is answered with status 200 and marked as partial.
    pub fn is_partial(&self, path: &str) -> bool {
        let answer = self.asking(path).call().expect("an answer");
        answer.status() == 200 && answer.headers().contains_key("x-partial-response")
    }

    /// Status and body of a GET, when there is an answer at all, and it does not break off.
    pub fn try_get(&self, path: &str) -> Option<(u16, String)> {
        try_read(self.asking(path).call().ok()?).ok()
    }

    /// The JSON that a GET answers with status 200.
    pub fn get_json(&self, path: &str) -> serde_json::Value {
        let (status, body) = self.get(path);
        assert_eq!(status, 200, "GET {path}: {body}");
        serde_json::from_str(&body).unwrap_or_else(|error| panic!("GET {path}: {error}: {body}"))
    }

    /// Status and body of a POST.
    pub fn post(&self, path: &str, content_type: &str, body: &[u8]) -> (u16, String) {
        let request = self.agent.post(self.url(path)).header("Content-Type", content_type);
        let headers = self.headers.iter();
        let request = headers.fold(request, |request, (name, value)| request.header(name, value));
        read(request.send(body))
    }

    /// As [`Self::post`] in protobuf, for the texts in the answer.
    pub fn post_for_text(&self, path: &str, body: &[u8]) -> (u16, String) {
        let request = self.agent.post(self.url(path));
        let request = request.header("Content-Type", "application/x-protobuf");
        let headers = self.headers.iter();
        let request = headers.fold(request, |request, (name, value)| request.header(name, value));
        let mut answer = request.send(body).expect("an answer");
        let body = answer.body_mut().read_to_vec().expect("a body");
        (answer.status().as_u16(), String::from_utf8_lossy(&body).into_owned())
    }

    /// As [`Self::post`], where the server may go away meanwhile.
    pub fn try_post(&self, path: &str, content_type: &str, body: &[u8]) -> Option<u16> {
        let request = self.agent.post(self.url(path)).header("Content-Type", content_type);
        let headers = self.headers.iter();
        let request = headers.fold(request, |request, (name, value)| request.header(name, value));
        request.send(body).ok().map(|answer| answer.status().as_u16())
    }

    /// Sends OTLP/JSON and asserts that it was accepted.
    pub fn send_otlp_json(&self, request: &serde_json::Value) {
        let (status, body) = self.post("/v1/traces", "application/json", request.to_string().as_bytes());
        assert_eq!(status, 200, "{body}");
    }

    /// The value of a metric without labels, or with exactly `labels` as they are written (`{path="/x"}`).
    pub fn metric(&self, name_and_labels: &str) -> Option<f64> {
        let (status, text) = self.get("/metrics");
        assert_eq!(status, 200, "{text}");
        text.lines()
            .find_map(|line| line.strip_prefix(name_and_labels)?.strip_prefix(' ')?.parse().ok())
    }
}

fn trusting(pem: &str) -> ureq::tls::TlsConfig {
    let authority = ureq::tls::Certificate::from_pem(pem.as_bytes()).expect("a certificate");
    let provider = tokio_rustls::rustls::crypto::ring::default_provider();
    ureq::tls::TlsConfig::builder()
        .root_certs(ureq::tls::RootCerts::new_with_certs(&[authority]))
        .unversioned_rustls_crypto_provider(Arc::new(provider))
        .build()
}

fn read(answer: Result<ureq::http::Response<ureq::Body>, ureq::Error>) -> (u16, String) {
    try_read(answer.expect("an answer")).expect("a body")
}

fn try_read(mut answer: ureq::http::Response<ureq::Body>) -> Result<(u16, String), ureq::Error> {
    let status = answer.status().as_u16();
    let body = answer.body_mut().with_config().limit(1 << 30).lossy_utf8(true);
    Ok((status, body.read_to_string()?))
}
