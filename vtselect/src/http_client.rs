//! The HTTP client for servers that the operator configures by URL: the remote write server and Alertmanager.

use bytes::Bytes;
use common_base::config::redact_secrets;
use common_model::time::UnixNanos;
use common_server::http_client::{HttpClientError, external_builder, proxy_note, root_cause};
use common_server::reverse_proxy::{BODY_LIMIT_ADVICE, MAX_SPLIT_BODY_BYTES};
use jiff::fmt::rfc2822::DateTimeParser;
use reqwest::Client;
use std::time::Duration;
use url::Url;

/// Upper limit for the delay that a server requests with `Retry-After`.
const MAX_RETRY_AFTER: Duration = Duration::from_secs(3_600);

/// Number of bytes of a response that are read.
const MAX_RESPONSE_BYTES: usize = 4 << 10;

/// The reason why a URL cannot be used. It does not repeat the URL, which may contain a password.
#[derive(Debug, thiserror::Error)]
pub(crate) enum HttpUrlError {
    #[error("{0}")]
    Syntax(url::ParseError),
    #[error("the URL must begin with http:// or https://")]
    MissingScheme,
    #[error("expected http or https, got {0:?}: the URL must begin with http:// or https://")]
    UnsupportedScheme(String),
}

/// A URL that receives POST requests.
pub(crate) struct HttpEndpoint {
    http: Client,
    /// May include credentials, which are sent with Basic authentication.
    url: Url,
    /// The flag that sets the URL, for error messages.
    flag: &'static str,
}

/// The outcome of one attempt to send a request.
#[derive(Clone, PartialEq, Debug)]
pub(crate) enum PostOutcome {
    Accepted,
    /// The request should be retried, after at least this delay.
    Retry(String, Duration),
    /// The request was rejected, and a retry would not help.
    Rejected(String),
}

impl HttpEndpoint {
    /// Creates a client whose requests take at most `timeout`.
    ///
    /// # Errors
    /// Fails if TLS cannot be set up.
    pub(crate) fn new(url: Url, flag: &'static str, timeout: Duration) -> Result<Self, HttpClientError> {
        let http = external_builder(&url, None)?.timeout(timeout).build()?;
        Ok(Self { http, url, flag })
    }

    /// Returns the URL without secrets, for logging.
    pub(crate) fn redacted_url(&self) -> String {
        redact_secrets(self.url.as_str())
    }

    /// Sends a request once. An `Authorization` header takes precedence over the credentials in the URL.
    pub(crate) async fn post(&self, headers: &[(String, String)], body: Bytes) -> PostOutcome {
        let mut outcome = self.send(headers, body).await;
        if let PostOutcome::Retry(error, _) | PostOutcome::Rejected(error) = &mut outcome {
            error.push_str(&proxy_note(self.url.as_str()));
        }
        outcome
    }

    async fn send(&self, headers: &[(String, String)], body: Bytes) -> PostOutcome {
        let mut url = self.url.clone();
        if headers
            .iter()
            .any(|(name, _)| name.eq_ignore_ascii_case("authorization"))
        {
            // This only fails for URLs without a host.
            let _ = url.set_username("").and_then(|()| url.set_password(None));
        }
        let mut request = self.http.post(url).body(body);
        for (name, value) in headers {
            request = request.header(name, value);
        }
        let mut response = match request.send().await {
            Ok(response) => response,
            Err(error) => return PostOutcome::Retry(root_cause(&error), Duration::ZERO),
        };
        let status = response.status().as_u16();
        let delay = response.headers().get("retry-after");
        let delay = delay.and_then(|value| parse_retry_after(value.to_str().ok()?, UnixNanos::now()));
        let mut start = Vec::new();
        // If the body breaks off, the status and the part that has arrived decide.
        while start.len() < MAX_RESPONSE_BYTES
            && let Ok(Some(chunk)) = response.chunk().await
        {
            start.extend_from_slice(&chunk);
        }
        start.truncate(MAX_RESPONSE_BYTES);
        let text = String::from_utf8_lossy(&start);
        let text = text.trim_start_matches('\u{feff}').trim();
        let advice = format!("check {} and its credentials", self.flag);
        let response_text = || format!("status {status}: {text}");
        match status {
            // The content type is no evidence, because web frameworks declare even an empty response as HTML.
            200..300 if text.starts_with('<') => PostOutcome::Retry(
                format!("status {status} with a web page, such as a sign-in page; {advice}"),
                Duration::ZERO,
            ),
            200..300 => PostOutcome::Accepted,
            300..=399 => {
                let location = response.headers().get("location").and_then(|value| value.to_str().ok());
                // The query of a sign-in page holds session state.
                let target = redact_secrets(location.and_then(|url| url.split('?').next()).unwrap_or_default());
                PostOutcome::Retry(
                    format!("status {status}: redirected to {target:?}; {advice}"),
                    Duration::ZERO,
                )
            }
            // These concern the credentials or the route, not the body. A forward proxy may have sent them.
            401 | 403..=405 | 407 | 408 | 421 => {
                PostOutcome::Retry(format!("{}; {advice}", response_text()), Duration::ZERO)
            }
            413 => PostOutcome::Rejected(format!("{}; {BODY_LIMIT_ADVICE}", response_text())),
            429 | 500.. => PostOutcome::Retry(response_text(), delay.unwrap_or_default().min(MAX_RETRY_AFTER)),
            _ => PostOutcome::Rejected(response_text()),
        }
    }
}

/// Encodes `items` as one or more request bodies, in order. Only a body with a single item can exceed
/// [`MAX_SPLIT_BODY_BYTES`].
///
/// # Errors
/// Fails if `encode` does.
pub(crate) fn encode_bodies<T, E>(items: &[T], encode: impl Fn(&[T]) -> Result<Vec<u8>, E>) -> Result<Vec<Vec<u8>>, E> {
    let mut bodies = Vec::new();
    let mut pending = vec![items];
    while let Some(part) = pending.pop() {
        let body = encode(part)?;
        if body.len() > MAX_SPLIT_BODY_BYTES && part.len() > 1 {
            let (first, second) = part.split_at(part.len() / 2);
            pending.extend([second, first]);
        } else {
            bodies.push(body);
        }
    }
    Ok(bodies)
}

/// Parses the URL of a server.
///
/// # Errors
/// Fails if the URL is invalid or does not use HTTP or HTTPS.
pub(crate) fn parse_http_url(url: &str) -> Result<Url, HttpUrlError> {
    let parsed = Url::parse(url).map_err(|error| match error {
        url::ParseError::RelativeUrlWithoutBase => HttpUrlError::MissingScheme,
        error => HttpUrlError::Syntax(error),
    })?;
    match parsed.scheme() {
        "http" | "https" => Ok(parsed),
        other => Err(HttpUrlError::UnsupportedScheme(other.to_owned())),
    }
}

/// Parses a `Retry-After` header, which is either a number of seconds or a date.
fn parse_retry_after(retry_after: &str, now: UnixNanos) -> Option<Duration> {
    if let Ok(seconds) = retry_after.parse() {
        return Some(Duration::from_secs(seconds));
    }
    let date = DateTimeParser::new().parse_timestamp(retry_after).ok()?;
    let date = u64::try_from(date.as_nanosecond()).ok()?;
    Some(Duration::from_nanos(date.saturating_sub(now.0)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::convert::Infallible;

    #[test]
    fn large_bodies_are_split_in_order() {
        let encode = |items: &[Vec<u8>]| Ok::<_, Infallible>(items.concat());
        let items = Vec::from_iter((0..25).map(|item| vec![item; 100_000]));
        let bodies = encode_bodies(&items, encode).unwrap();
        assert!(bodies.iter().all(|body| body.len() < 1 << 20));
        assert!(bodies.concat() == items.concat());
        // An empty list of alerts is sent too, and so is an item that cannot be split.
        assert_eq!(encode_bodies(&[], encode).unwrap().len(), 1);
        assert_eq!(encode_bodies(&[vec![0; 2 << 20]], encode).unwrap().len(), 1);
    }
}
