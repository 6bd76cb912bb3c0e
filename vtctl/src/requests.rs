//! Sends one request to one of several nodes, with failover.

use super::connection::{HttpReply, NodeHttpClient};
use common_base::config::Period;
use common_base::error_code::ErrorCode;
use common_server::reverse_proxy::BODY_LIMIT_ADVICE;
use hyper::Method;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use std::time::Duration;

/// Timeout of requests that a node serves from memory or commits through Raft.
pub(crate) const DEFAULT_TIMEOUT: Duration = Duration::from_secs(10);

/// Maximum number of characters of a node's error message that are shown.
const MAX_ERROR_CHARS: usize = 500;

/// The paths at which a node serves HTML.
const WEB_UI_PATHS: [&str; 2] = ["/ui", "/select/vmui"];

const PROXY_ADVICE: &str = " (a proxy may be asking you to sign in. Check --addr and the credentials)";

/// Error of a request that no node served. If several nodes were tried, this is the error of the last one.
#[derive(Debug, thiserror::Error)]
pub(crate) enum NodeRequestError {
    #[error("no address was given")]
    NoAddress,
    #[error("{addr}: status {status}: {message}{advice}")]
    Rejected {
        addr: String,
        status: u16,
        code: Option<ErrorCode>,
        message: String,
        advice: &'static str,
    },
    #[error("{addr}: {error}")]
    Unreachable { addr: String, error: String },
    /// The node did not respond, but may have received the request.
    #[error("{addr}: {error}")]
    NoResponse { addr: String, error: String },
    #[error("{0}. The change may or may not have been applied")]
    OutcomeUnknown(Box<NodeRequestError>),
}

impl NodeRequestError {
    /// Returns the node's message if it has rejected the content of the request.
    pub(crate) fn invalid_request_message(&self) -> Option<&str> {
        match self {
            Self::Rejected {
                status: 400,
                code,
                message,
                ..
            } if *code != Some(ErrorCode::TlsRequired) => Some(message),
            _ => None,
        }
    }
}

fn advice(path: &str, status: u16, code: Option<ErrorCode>) -> &'static str {
    match code {
        Some(ErrorCode::TlsRequired) => " (use --tlsCAFile, or --tls if the system trusts the node's certificate)",
        None if (300..400).contains(&status) => PROXY_ADVICE,
        None if status == 401 => {
            " (pass credentials: --bearerTokenFile, or --username and --passwordFile. With single sign-on, run `vtctl login`)"
        }
        Some(ErrorCode::AdminPermissionRequired) => " (the user needs the \"admin\" permission)",
        Some(ErrorCode::UnknownPath) if path == "/cluster/prepare_stop" => {
            " (only a vtstorage has this command. Other components need no permission to stop)"
        }
        None if status == 404 && path == "/cluster/join" => {
            " (if the node has already left, give its address as --addr too)"
        }
        Some(ErrorCode::UnknownPath) if path.starts_with("/cluster/") => {
            " (this command needs a vtstorage, default port 10491. Commands for members, slots, Raft and repair need a \
             cluster and are not available on a vtsingle)"
        }
        _ => "",
    }
}

/// Whether a request changes the cluster.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum RequestEffect {
    ReadOnly,
    Mutating,
}

/// Returns the timeout of `GET path`. A node holds the request for as long as its `wait` parameter says.
fn get_timeout(path: &str) -> Duration {
    let query = path.split_once('?').map_or("", |(_, query)| query);
    let wait = query.split('&').find_map(|parameter| parameter.strip_prefix("wait="));
    let wait = wait.and_then(|text| text.parse::<Period>().ok());
    DEFAULT_TIMEOUT + wait.map_or(Duration::ZERO, Duration::from)
}

/// Returns the body of the first successful response to `GET path`.
pub(crate) async fn get(client: &NodeHttpClient, addrs: &[String], path: &str) -> Result<String, NodeRequestError> {
    get_with_timeout(client, addrs, path, get_timeout(path)).await
}

/// Like [`get`], but with a custom timeout for slow requests.
pub(crate) async fn get_with_timeout(
    client: &NodeHttpClient,
    addrs: &[String],
    path: &str,
    timeout: Duration,
) -> Result<String, NodeRequestError> {
    send_with_failover(client, addrs, Method::GET, path, "", RequestEffect::ReadOnly, timeout).await
}

/// Returns the body of the first successful response to `POST path`. If a node receives the request but does not
/// respond, no further node is tried: the first may have applied it, and it must not be applied twice.
pub(crate) async fn post(
    client: &NodeHttpClient,
    addrs: &[String],
    path: &str,
    body: &str,
) -> Result<String, NodeRequestError> {
    post_with_timeout(client, addrs, (path, body), false, DEFAULT_TIMEOUT).await
}

/// Like [`post`], but with a custom timeout. A dry run fails over like [`get`].
pub(crate) async fn post_with_timeout(
    client: &NodeHttpClient,
    addrs: &[String],
    (path, body): (&str, &str),
    is_dry_run: bool,
    timeout: Duration,
) -> Result<String, NodeRequestError> {
    let effect = if is_dry_run {
        RequestEffect::ReadOnly
    } else {
        RequestEffect::Mutating
    };
    send_with_failover(client, addrs, Method::POST, path, body, effect, timeout).await
}

/// Like [`post`], but also a server error is final, because the node may have applied the request.
pub(crate) async fn post_to_first_reachable(
    client: &NodeHttpClient,
    addrs: &[String],
    (path, body): (&str, &str),
    timeout: Duration,
) -> Result<String, NodeRequestError> {
    let mut last_error = NodeRequestError::NoAddress;
    for addr in addrs {
        match send(client, addr, Method::POST, path, body, timeout).await {
            Err(error @ NodeRequestError::Unreachable { .. }) => last_error = error,
            Err(error @ NodeRequestError::NoResponse { .. }) => {
                return Err(NodeRequestError::OutcomeUnknown(error.into()));
            }
            response => return response,
        }
    }
    Err(last_error)
}

/// Tries the nodes in order, until one succeeds or rejects the request with a 4xx status.
async fn send_with_failover(
    client: &NodeHttpClient,
    addrs: &[String],
    method: Method,
    path: &str,
    body: &str,
    effect: RequestEffect,
    timeout: Duration,
) -> Result<String, NodeRequestError> {
    let mut last_error = NodeRequestError::NoAddress;
    for addr in addrs {
        match send(client, addr, method.clone(), path, body, timeout).await {
            Ok(body) => return Ok(body),
            // `--addr` may also list another component. Its 404 must not hide the error of the right one.
            Err(NodeRequestError::Rejected {
                code: Some(ErrorCode::UnknownPath),
                ..
            }) if matches!(last_error, NodeRequestError::Rejected { .. }) => {}
            Err(error @ NodeRequestError::Rejected { status: 400..500, .. }) => return Err(error),
            Err(error @ NodeRequestError::NoResponse { .. }) if effect == RequestEffect::Mutating => {
                return Err(NodeRequestError::OutcomeUnknown(Box::new(error)));
            }
            Err(error) => last_error = error,
        }
    }
    Err(last_error)
}

/// Sends a request to one node, and returns the body of a successful response as a string.
pub(crate) async fn send(
    client: &NodeHttpClient,
    addr: &str,
    method: Method,
    path: &str,
    body: &str,
    timeout: Duration,
) -> Result<String, NodeRequestError> {
    let body = send_for_reply(client, addr, method, path, body, timeout).await?.body;
    Ok(String::from_utf8_lossy(&body).into_owned())
}

/// Sends a request to one node, and returns a successful response.
pub(crate) async fn send_for_reply(
    client: &NodeHttpClient,
    addr: &str,
    method: Method,
    path: &str,
    body: &str,
    timeout: Duration,
) -> Result<HttpReply, NodeRequestError> {
    let response = client.call(addr, method, path, body, timeout).await?;
    let expects_html = WEB_UI_PATHS.iter().any(|prefix| path.starts_with(prefix));
    match response.status {
        status @ 200..=299 if response.is_html && !response.body.is_empty() && !expects_html => {
            Err(NodeRequestError::Rejected {
                addr: addr.to_owned(),
                status,
                code: None,
                message: "the response is a web page".to_owned(),
                advice: PROXY_ADVICE,
            })
        }
        // Includes responses without a body, such as the 204 of /ping.
        200..=299 => Ok(response),
        status => {
            let response_text = String::from_utf8_lossy(&response.body);
            let mut message: String = error_message(&response_text).chars().take(MAX_ERROR_CHARS).collect();
            // A node explains its own limits, and never in HTML.
            if status == 413 && (response.is_html || message.is_empty()) {
                message = format!("the request is too large; {BODY_LIMIT_ADVICE}");
            }
            if let Some(hint) = response.hint {
                message = format!("{message}. {hint}");
            }
            Err(NodeRequestError::Rejected {
                addr: addr.to_owned(),
                status,
                code: response.code,
                message,
                advice: advice(path, status, response.code),
            })
        }
    }
}

/// Percent-encodes the value of a URL parameter.
pub(crate) fn percent_encode(text: &str) -> String {
    utf8_percent_encode(text, NON_ALPHANUMERIC).to_string()
}

/// Encodes the parameters that have a value.
pub(crate) fn query_string<'a>(parameters: impl IntoIterator<Item = (&'a str, Option<&'a str>)>) -> String {
    let encode = |(name, value): (&str, Option<&str>)| Some(format!("{name}={}", percent_encode(value?)));
    let pairs: Vec<String> = parameters.into_iter().filter_map(encode).collect();
    pairs.join("&")
}

/// Extracts the error message from a JSON response. Falls back to the whole body.
fn error_message(body: &str) -> String {
    #[derive(serde::Deserialize)]
    struct NodeErrorBody {
        #[serde(alias = "message")]
        error: String,
    }
    let parsed = serde_json::from_str::<NodeErrorBody>(body);
    parsed.map_or_else(|_| body.trim().to_owned(), |parsed| parsed.error)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wait_parameter_extends_the_timeout() {
        for (path, seconds) in [
            ("/cluster/in_sync", 10),
            ("/cluster/in_sync?wait=10m", 610),
            ("/x?a=b&wait=100s", 110),
            ("/x?await=100s", 10),
            ("/x?wait=soon", 10),
        ] {
            assert_eq!(get_timeout(path), Duration::from_secs(seconds), "{path}");
        }
    }
}
