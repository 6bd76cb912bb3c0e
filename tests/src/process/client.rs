//! An HTTP client for a server under test.

use crate::http;
use futures::FutureExt as _;
use reqwest::Method;
use reqwest::blocking::{RequestBuilder, Response};
use std::net::SocketAddr;
use std::path::PathBuf;

/// An HTTP client for one server. Clones can outlive the server.
#[derive(Clone, Debug)]
pub struct Client {
    http: SocketAddr,
    ca_pem: Option<String>,
    headers: Vec<(String, String)>,
    connections: reqwest::blocking::Client,
    /// The network namespace of `connections`.
    namespace: Option<PathBuf>,
}

impl Client {
    pub(super) fn new(http: SocketAddr, ca_pem: Option<&str>) -> Self {
        Self {
            http,
            ca_pem: ca_pem.map(str::to_owned),
            headers: Vec::new(),
            connections: connect(ca_pem),
            namespace: current_namespace(),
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

    /// Starts a request from the network namespace of the calling thread.
    fn request(&self, method: Method, path: &str) -> RequestBuilder {
        let request = if current_namespace() == self.namespace {
            self.connections.request(method, self.url(path))
        } else {
            connect(self.ca_pem.as_deref()).request(method, self.url(path))
        };
        let headers = self.headers.iter();
        headers.fold(request, |request, (name, value)| request.header(name, value))
    }

    fn send_get(&self, path: &str) -> reqwest::Result<Response> {
        without_task_budget(|| self.request(Method::GET, path).send())
    }

    fn send_post(&self, path: &str, content_type: &str, body: &[u8]) -> reqwest::Result<Response> {
        let request = self.request(Method::POST, path).header("Content-Type", content_type);
        without_task_budget(|| request.body(body.to_vec()).send())
    }

    /// The address of the HTTP server.
    pub fn http_addr(&self) -> SocketAddr {
        self.http
    }

    /// Returns the full `http://…` or `https://…` URL for `path`, which starts with a slash.
    pub fn url(&self, path: &str) -> String {
        let scheme = if self.ca_pem.is_some() { "https" } else { "http" };
        format!("{scheme}://{}{path}", self.http)
    }

    /// Sends a GET request and returns the status and body.
    pub fn get(&self, path: &str) -> (u16, String) {
        read(self.send_get(path))
    }

    /// Sends a GET request and returns the body, or `None` if there is no response.
    ///
    /// # Panics
    /// If the status is not 200 or the response is marked as partial.
    pub fn try_get_complete(&self, path: &str) -> Option<String> {
        let response = self.send_get(path).ok()?;
        let partial = response.headers().contains_key("x-partial-response");
        let (status, body) = read(Ok(response));
        assert_eq!(status, 200, "GET {path}: {body}");
        assert!(!partial, "GET {path} returned a partial response: {body}");
        Some(body)
    }

    /// True if a GET request that accepts caveats returns status 200 and is marked as partial.
    pub fn is_partial(&self, path: &str) -> bool {
        let request = self.request(Method::GET, path).header("X-Accept-Caveats", "true");
        let response = without_task_budget(|| request.send()).expect("a response");
        response.status() == 200 && response.headers().contains_key("x-partial-response")
    }

    /// Sends a GET request and returns the status and body, or `None` if the response is missing or truncated.
    pub fn try_get(&self, path: &str) -> Option<(u16, String)> {
        try_read(self.send_get(path).ok()?).ok()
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
        read(self.send_post(path, content_type, body))
    }

    /// Like [`Self::post`], but with protobuf. The binary response is converted lossily, so that tests can inspect the
    /// strings in it.
    pub fn post_protobuf(&self, path: &str, body: &[u8]) -> (u16, String) {
        self.post(path, "application/x-protobuf", body)
    }

    /// Like [`Self::post`], but returns only the status, or `None` if the server is unreachable.
    pub fn try_post(&self, path: &str, content_type: &str, body: &[u8]) -> Option<u16> {
        Some(self.send_post(path, content_type, body).ok()?.status().as_u16())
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

fn connect(ca_pem: Option<&str>) -> reqwest::blocking::Client {
    without_task_budget(|| http::builder(ca_pem).build()).expect("an HTTP client")
}

fn current_namespace() -> Option<PathBuf> {
    std::fs::read_link("/proc/thread-self/ns/net").ok()
}

/// Lets async tests make blocking calls. A task that has used up its budget is woken only after it has yielded, which a
/// blocking call never does.
fn without_task_budget<T>(call: impl FnOnce() -> T) -> T {
    let call = tokio::task::unconstrained(async { call() });
    call.now_or_never().expect("the call awaits nothing")
}

fn read(response: reqwest::Result<Response>) -> (u16, String) {
    try_read(response.expect("a response")).expect("a body")
}

fn try_read(response: Response) -> reqwest::Result<(u16, String)> {
    Ok((response.status().as_u16(), without_task_budget(|| response.text())?))
}
