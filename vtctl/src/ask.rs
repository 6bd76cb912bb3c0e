//! One question or order to one of several nodes.

use super::connection::Caller;
use hyper::Method;
use hyper::body::Bytes;
use std::fmt::Write as _;
use std::time::Duration;

/// For what nodes answer from memory, or agree on.
pub(crate) const PATIENCE: Duration = Duration::from_secs(10);

/// The most of an error's text that is shown.
const SHOWN: usize = 500;

/// Why no node answered: what the last one said.
#[derive(Debug, thiserror::Error)]
pub(crate) enum AskError {
    #[error("no address was given")]
    NoAddress,
    #[error("{addr}: status {status}: {text}{}", advice(*status, text))]
    Refused { addr: String, status: u16, text: String },
    #[error("{addr}: {error}")]
    Unreachable { addr: String, error: String },
    /// It may have got the request
    #[error("{addr}: {error}")]
    Unanswered { addr: String, error: String },
    #[error("{0}. The change may or may not have been applied")]
    Unsure(Box<AskError>),
}

fn advice(status: u16, text: &str) -> &'static str {
    match status {
        400 if text.contains("unknown field `dry_run`") => {
            " (the node runs an earlier release that cannot preview this change. Use --yes to apply it)"
        }
        400 if text.contains("HTTPS") => " (use --tlsCAFile, or --tls if the system trusts the node's certificate)",
        401 if text.contains("admin token") || text.contains("operator's token") => "",
        401 => " (pass credentials: --bearerTokenFile, or --username and --passwordFile)",
        403 if !text.contains("administer") => "",
        403 => " (the user needs the \"admin\" permission)",
        404 if text.contains("/cluster/") => {
            " (this command needs a vtstorage, default port 10491, of a release that supports it. Commands for members, slots, \
             Raft and repair need a cluster and are not available on a vtsingle)"
        }
        _ => "",
    }
}

/// What a request does to the cluster.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Effect {
    Nothing,
    Changes,
}

/// The body of the first good answer to `GET path`.
pub(crate) async fn ask(caller: &Caller, addrs: &[String], path: &str) -> Result<String, AskError> {
    of_first(caller, addrs, Method::GET, path, "", Effect::Nothing, PATIENCE).await
}

/// As [`ask`], of an order that only asks what it would do.
pub(crate) async fn ask_effect(caller: &Caller, addrs: &[String], path: &str, body: &str) -> Result<String, AskError> {
    of_first(caller, addrs, Method::POST, path, body, Effect::Nothing, PATIENCE).await
}

/// The body of the first good answer to `POST path`. A node that may have done it is the last one: what the order says may mean
/// something else to another node, and must not be done twice.
pub(crate) async fn tell(caller: &Caller, addrs: &[String], path: &str, body: &str) -> Result<String, AskError> {
    of_first(caller, addrs, Method::POST, path, body, Effect::Changes, PATIENCE).await
}

/// As [`tell`], or as [`ask_effect`] for a dry run, of a request that takes long.
pub(crate) async fn tell_patiently(
    caller: &Caller,
    addrs: &[String],
    (path, body): (&str, &str),
    is_dry_run: bool,
    patience: Duration,
) -> Result<String, AskError> {
    let effect = if is_dry_run { Effect::Nothing } else { Effect::Changes };
    of_first(caller, addrs, Method::POST, path, body, effect, patience).await
}

/// A node that refuses speaks for all.
async fn of_first(
    caller: &Caller,
    addrs: &[String],
    method: Method,
    path: &str,
    body: &str,
    effect: Effect,
    patience: Duration,
) -> Result<String, AskError> {
    let mut failed = AskError::NoAddress;
    for addr in addrs {
        match of(caller, addr, method.clone(), path, body, patience).await {
            Ok(body) => return Ok(body),
            // `--addr` may list another component too. Its 404 must not hide why the right one failed.
            Err(AskError::Refused { status: 404, text, .. })
                if text.starts_with("unsupported path") && matches!(failed, AskError::Refused { .. }) => {}
            Err(error @ AskError::Refused { status: 400..500, .. }) => return Err(error),
            Err(error @ AskError::Unanswered { .. }) if effect == Effect::Changes => {
                return Err(AskError::Unsure(Box::new(error)));
            }
            Err(error) => failed = error,
        }
    }
    Err(failed)
}

/// The body of a node's good answer, as text.
pub(crate) async fn of(
    caller: &Caller,
    addr: &str,
    method: Method,
    path: &str,
    body: &str,
    patience: Duration,
) -> Result<String, AskError> {
    let body = bytes_of(caller, addr, method, path, body, patience).await?;
    Ok(String::from_utf8_lossy(&body).into_owned())
}

/// The body of a node's good answer.
pub(crate) async fn bytes_of(
    caller: &Caller,
    addr: &str,
    method: Method,
    path: &str,
    body: &str,
    patience: Duration,
) -> Result<Bytes, AskError> {
    let answered = caller.call(addr, method, path, body, patience).await;
    let answered = answered.map_err(|none| {
        let (addr, error) = (addr.to_owned(), chain(none.error.as_ref()));
        match none.was_sent {
            true => AskError::Unanswered { addr, error },
            false => AskError::Unreachable { addr, error },
        }
    })?;
    match answered.status {
        // Such as 204 of /ping, which has nothing to say.
        200..=299 => Ok(answered.body),
        status => {
            let said = String::from_utf8_lossy(&answered.body);
            let mut text: String = error_text(&said).chars().take(SHOWN).collect();
            if let Some(hint) = answered.hint {
                text = format!("{text}. {hint}");
            }
            let addr = addr.to_owned();
            Err(AskError::Refused { addr, status, text })
        }
    }
}

/// As the value of a parameter in a URL.
pub(crate) fn escaped(text: &str) -> String {
    text.bytes().fold(String::new(), |mut out, byte| {
        let _ = match byte.is_ascii_alphanumeric() {
            true => write!(out, "{}", char::from(byte)),
            false => write!(out, "%{byte:02X}"),
        };
        out
    })
}

/// What a node says has gone wrong: its answer, or the text in it.
fn error_text(answer: &str) -> String {
    #[derive(serde::Deserialize)]
    struct Refusal {
        #[serde(alias = "message")]
        error: String,
    }
    let refusal = serde_json::from_str::<Refusal>(answer);
    refusal.map_or_else(|_| answer.trim().to_owned(), |refusal| refusal.error)
}

/// An error and what it comes from, each said once.
fn chain(error: &(dyn std::error::Error + 'static)) -> String {
    let mut text = error.to_string();
    let mut source = error.source();
    while let Some(error) = source {
        let why = error.to_string();
        if !text.contains(&why) {
            text = format!("{text}: {why}");
        }
        source = error.source();
    }
    text
}
