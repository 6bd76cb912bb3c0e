//! Sends what waits, oldest first and one request at a time, so that samples of a series stay in order.

use super::queue::Queue;
use super::rules::Rules;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use common::config::without_secrets;
use common::reload::Reloaded;
use common::time::UnixNanos;
use jiff::fmt::rfc2822::DateTimeParser;
use metrics::counter;
use percent_encoding::percent_decode_str;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio_rustls::rustls::crypto::ring::default_provider;
use ureq::Agent;
use ureq::tls::{Certificate, RootCerts, TlsConfig};
use url::Url;

/// How long a request may take.
pub(super) const TIMEOUT: Duration = Duration::from_secs(30);
/// Waits after failures: the first, and the longest.
const FIRST_WAIT: Duration = Duration::from_millis(100);
const LONGEST_WAIT: Duration = Duration::from_secs(60);
/// A server that wants to be left alone for longer is asked again after this time.
const LONGEST_DELAY: Duration = Duration::from_secs(3_600);

const AUTHORIZATION: &str = "authorization";

pub(super) struct Sender {
    agent: Agent,
    url: String,
    /// As logs may have it
    shown: String,
    /// Those of the URL, unless the rules have others
    credentials: Option<String>,
    rules: Reloaded<Rules>,
    queue: Arc<Queue>,
}

/// What became of a request.
#[derive(Clone, PartialEq, Debug)]
pub(super) enum Outcome {
    Taken,
    /// To be sent again, not before this time has passed
    Again(String, Duration),
    /// Sending it again would not help
    Refused(String),
}

impl Sender {
    /// # Errors
    /// For a URL that is none, and where the system's certificates cannot be read.
    pub(super) fn new(url: &str, rules: impl Into<Reloaded<Rules>>, queue: Arc<Queue>) -> Result<Self, String> {
        let mut parsed = parse_url(url)?;
        let config = Agent::config_builder()
            .timeout_global(Some(TIMEOUT))
            .http_status_as_error(false);
        let config = match parsed.scheme() {
            "https" => config.tls_config(system_tls()),
            _ => config,
        };
        let credentials = credentials(&parsed);
        // The agent would send them as they are written there. Only URLs without a host cannot lose them.
        let _ = parsed.set_username("").and_then(|()| parsed.set_password(None));
        Ok(Self {
            agent: config.build().into(),
            url: parsed.into(),
            shown: without_secrets(url),
            credentials,
            rules: rules.into(),
            queue,
        })
    }

    /// The headers that the rules name now, with the credentials.
    fn headers(&self) -> BTreeMap<String, String> {
        let mut headers = self.rules.load().headers.clone();
        if !headers.keys().any(|name| name.eq_ignore_ascii_case(AUTHORIZATION))
            && let Some(credentials) = &self.credentials
        {
            headers.insert(AUTHORIZATION.to_owned(), credentials.clone());
        }
        headers
    }

    /// Sends requests for as long as the process lives.
    pub(super) async fn run(self) {
        let sender = Arc::new(self);
        loop {
            if let Err(error) = sender.next().await {
                tracing::error!(%error, "cannot read the remote write queue");
                tokio::time::sleep(LONGEST_WAIT).await;
            }
        }
    }

    /// Sends the oldest request until it is taken or refused, or waits no more.
    async fn next(self: &Arc<Self>) -> std::io::Result<()> {
        let (name, request) = self.queue.first().await?;
        let (request, mut wait) = (Arc::new(request), FIRST_WAIT);
        while self.queue.has(&name) {
            let (sender, body) = (self.clone(), request.clone());
            let sent = tokio::task::spawn_blocking(move || sender.send(&body)).await;
            let outcome = sent.unwrap_or_else(|error| Outcome::Again(error.to_string(), LONGEST_WAIT));
            match outcome {
                Outcome::Taken => {
                    counter!("vt_remote_write_requests_total", "outcome" => "taken").increment(1);
                    return self.queue.remove(&name);
                }
                Outcome::Refused(error) => {
                    counter!("vt_remote_write_requests_total", "outcome" => "refused").increment(1);
                    counter!("vt_remote_write_dropped_requests_total").increment(1);
                    tracing::error!(%error, url = self.shown, "the remote write server rejected samples; dropping them");
                    return self.queue.remove(&name);
                }
                Outcome::Again(error, least) => {
                    counter!("vt_remote_write_requests_total", "outcome" => "failed").increment(1);
                    if wait == FIRST_WAIT {
                        tracing::warn!(%error, url = self.shown, "cannot send remote write samples; they stay in the queue");
                    }
                    tokio::time::sleep(wait.max(least)).await;
                    wait = LONGEST_WAIT.min(wait * 2);
                }
            }
        }
        Ok(())
    }

    /// Sends a request once.
    pub(super) fn send(&self, body: &[u8]) -> Outcome {
        let request = self
            .agent
            .post(&self.url)
            .header("Content-Type", "application/x-protobuf")
            .header("Content-Encoding", "snappy")
            .header("X-Prometheus-Remote-Write-Version", "0.1.0")
            .header("User-Agent", concat!("vt/", env!("CARGO_PKG_VERSION")));
        let headers = self.headers();
        let request = headers
            .iter()
            .fold(request, |request, (name, value)| request.header(name, value));
        let mut response = match request.send(body) {
            Ok(response) => response,
            Err(error) => return Outcome::Again(without_secrets(&error.to_string()), Duration::ZERO),
        };
        let status = response.status().as_u16();
        let delay = response.headers().get("retry-after");
        let delay = delay.and_then(|value| delay_of(value.to_str().ok()?, UnixNanos::now()));
        let mut answer_text = || {
            let text = response
                .body_mut()
                .with_config()
                .limit(4 << 10)
                .read_to_string()
                .unwrap_or_default();
            format!("status {status}: {}", text.trim())
        };
        match status {
            200..300 => Outcome::Taken,
            429 | 500.. => Outcome::Again(answer_text(), delay.unwrap_or_default().min(LONGEST_DELAY)),
            _ => Outcome::Refused(answer_text()),
        }
    }
}

/// Reads the flag that says where samples are sent.
///
/// # Errors
/// For a URL that is none, or of another protocol.
pub(super) fn parse_url(url: &str) -> Result<Url, String> {
    let parsed = Url::parse(url).map_err(|error| format!("--remoteWrite.url: {error}"))?;
    match parsed.scheme() {
        "http" | "https" => Ok(parsed),
        other => Err(format!("--remoteWrite.url: expected http or https, got {other:?}")),
    }
}

/// The user and the password of a URL, in which some of their characters are encoded.
fn credentials(url: &Url) -> Option<String> {
    let written = format!("{}:{}", url.username(), url.password().unwrap_or_default());
    let meant: Vec<u8> = percent_decode_str(&written).collect();
    (written != ":").then(|| format!("Basic {}", STANDARD.encode(meant)))
}

/// How long a server wants to be left alone, which it says in seconds or by a date.
fn delay_of(retry_after: &str, now: UnixNanos) -> Option<Duration> {
    if let Ok(seconds) = retry_after.parse() {
        return Some(Duration::from_secs(seconds));
    }
    let date = DateTimeParser::new().parse_timestamp(retry_after).ok()?;
    let date = u64::try_from(date.as_nanosecond()).ok()?;
    Some(Duration::from_nanos(date.saturating_sub(now.0)))
}

/// Trusts whom the system trusts.
fn system_tls() -> TlsConfig {
    let found = rustls_native_certs::load_native_certs();
    let certificates: Vec<Certificate<'static>> = found
        .certs
        .iter()
        .map(|certificate| Certificate::from_der(certificate).to_owned())
        .collect();
    TlsConfig::builder()
        .root_certs(RootCerts::new_with_certs(&certificates))
        .unversioned_rustls_crypto_provider(Arc::new(default_provider()))
        .build()
}
