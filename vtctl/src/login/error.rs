//! Errors of signing in and of renewing a token. No message contains a token.

use crate::connection::ConnectionError;
use crate::escaped_output::escape_line;
use crate::requests::NodeRequestError;
use common_server::access::{ProviderDataError, UsersFileError};
use std::io;
use std::path::PathBuf;

#[derive(Debug, thiserror::Error)]
pub(crate) enum LoginError {
    #[error(transparent)]
    Connection(#[from] ConnectionError),
    #[error("cannot get the sign-in settings: {0}. Check that --addr names a vtselect or a vtsingle")]
    NoSettings(String),
    #[error(
        "the server has no identity provider for vtctl. Its operator can set cli_client_id for a [[provider]] in the users file"
    )]
    NoProvider,
    #[error("choose an identity provider with --provider: {0}")]
    ProviderChoice(String),
    #[error("invalid identity provider: {0}")]
    InvalidProvider(#[from] ProviderDataError),
    #[error(transparent)]
    CaFile(#[from] UsersFileError),
    #[error("the identity provider {0} does not support the device flow")]
    NoDeviceFlow(String),
    /// A retry may succeed.
    #[error("the identity provider is unavailable: {url}: {cause}{}", certificate_advice(cause))]
    Unavailable { url: String, cause: String },
    #[error("unexpected response from {url}: {cause}")]
    InvalidResponse { url: String, cause: String },
    /// An OAuth error response.
    #[error("the identity provider rejected the request: {code}{}{description}{}", if description.is_empty() { "" } else { ": " }, oauth_advice(code, description))]
    Rejected { code: String, description: String },
    #[error("the code has expired before it was confirmed. Run `vtctl login` again")]
    CodeExpired,
    #[error("the identity provider issued no JSON Web Token. The scopes must include openid")]
    NoUsableToken,
    #[error("the server does not accept the identity provider's token: {0}")]
    TokenRejected(String),
    #[error("cannot check the token with the server: {0}")]
    CheckFailed(NodeRequestError),
    #[error("you are not signed in to this --addr. Run `vtctl login`")]
    NotSignedIn,
    #[error("your login has expired ({0}). Run `vtctl login` again, or `vtctl logout` to continue without it")]
    Expired(String),
    #[error("cannot store the login: neither XDG_CONFIG_HOME nor HOME is set")]
    NoConfigDirectory,
    #[error("cannot access {path:?}: {error}")]
    File { path: PathBuf, error: io::Error },
    #[error("the stored login {0:?} is corrupt. Run `vtctl login` or `vtctl logout`")]
    Corrupt(PathBuf),
    #[error("I/O error: {0}")]
    Io(#[from] io::Error),
}

fn certificate_advice(cause: &str) -> &'static str {
    if cause.contains("UnknownIssuer") {
        " (for a private CA, use `vtctl login --providerCAFile FILE`)"
    } else {
        ""
    }
}

fn oauth_advice(code: &str, description: &str) -> &'static str {
    match code {
        "invalid_request" if description.contains("client_secret") => {
            " (set cli_public_secret in the server's users file)"
        }
        "invalid_client" | "unauthorized_client" => {
            " (cli_client_id in the server's users file must name a public client that may use the device flow)"
        }
        "invalid_scope" | "not_allowed" => " (the scopes are set by cli_scopes in the server's users file)",
        _ => "",
    }
}

/// Returns text from a server as one line of limited length.
pub(super) fn printable(text: &str) -> String {
    const MAX_CHARS: usize = 1000;
    escape_line(&String::from_iter(text.chars().take(MAX_CHARS)))
}
