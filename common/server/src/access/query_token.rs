//! The query token, which protects the spans of a server that has no users. Anyone may send spans, check the health and
//! read the metrics. Every other request needs this token or the admin token.

use super::admin_guard::{AdminRequestGuard, TOKEN_FILE_CHECK_INTERVAL, is_handshake, write_token_file};
use super::challenge;
use super::cluster_secrets::ClusterSecrets;
use super::credentials::{ClientCredentials, parse_credentials};
use super::providers::IdentityProviders;
use super::rejection::AuthRejection;
use super::user::token_digest;
use crate::audit::AuditContext;
use axum::extract::Request;
use axum::http::header::WWW_AUTHENTICATE;
use axum::response::Response;
use clap::Args;
use common_base::reload::HotReloaded;
use common_base::rpc_status::RequestRejection;
use ring::hmac::{HMAC_SHA256, Key, sign};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};
use subtle::ConstantTimeEq as _;

/// Name of the token file, which is next to that of the admin token unless a flag names another.
const TOKEN_FILE_NAME: &str = "query.token";
/// Nothing limits the rate of guesses, so a token must be long.
const MIN_TOKEN_LEN: usize = 16;

/// Flags of the servers that serve queries.
#[derive(Args, Clone, Debug, Default)]
pub struct QueryTokenConfig {
    /// File with the token that queries need if there is no --auth.config. It is generated if it is missing, and
    /// reloaded when it changes. Default: no token on loopback. Beyond it, query.token in --storageDataPath, or a token
    /// that select nodes derive from the cluster secret
    #[arg(long = "auth.queryTokenFile", value_name = "FILE")]
    pub query_token_file: Option<PathBuf>,
    /// Without --auth.config: serve queries without the query token. Anyone who can reach the port can then read all
    /// spans
    #[arg(long = "auth.anonymousQueries")]
    pub anonymous_queries: bool,
}

/// The origin of the query token if no flag names a file.
#[derive(Clone, Copy, Debug)]
pub enum DefaultQueryToken {
    /// A random token, stored in the data directory.
    Stored,
    /// Derived from the cluster secret, so that all select nodes have the same one without storing it.
    Derived,
}

/// The reason why a server has no query token.
#[derive(Debug, thiserror::Error)]
pub enum QueryTokenError {
    #[error("cannot read or create the query token file {path:?} (--auth.queryTokenFile): {error}")]
    File { path: PathBuf, error: io::Error },
    #[error("the query token in {0:?} (--auth.queryTokenFile) must have at least {MIN_TOKEN_LEN} characters")]
    TooShort(PathBuf),
    #[error(
        "queries from other hosts need a token, and there is no --cluster.secretFile to derive it from: set \
         --auth.queryTokenFile or --auth.config, or let anyone read all spans with --auth.anonymousQueries"
    )]
    NoSecret,
}

/// The accepted query tokens. There are several during a rotation.
pub(super) struct QueryTokens {
    /// Session keys are derived from these as from cluster secrets, so a session ends with its token.
    pub(super) accepted: ClusterSecrets,
    /// The admin token is accepted in place of a query token, so that `vtctl` needs no credentials on a node's host.
    pub(super) admin_guard: Arc<AdminRequestGuard>,
    file: PathBuf,
}

impl QueryTokenConfig {
    /// Returns the tokens of a server without users, or `None` if queries need none. `is_exposed` is true if other hosts
    /// can reach a listener that serves queries. Blocks briefly. Must be called within a Tokio runtime.
    pub(super) fn load(
        &self,
        is_exposed: bool,
        default: DefaultQueryToken,
        admin_guard: &Arc<AdminRequestGuard>,
    ) -> Result<Option<Arc<QueryTokens>>, QueryTokenError> {
        if self.anonymous_queries {
            tracing::warn!("--auth.anonymousQueries is set: anyone who can reach this process can read all spans");
            return Ok(None);
        }
        let default_file = admin_guard.token_file().with_file_name(TOKEN_FILE_NAME);
        let with_tokens = |accepted, file| {
            Arc::new(QueryTokens {
                accepted,
                admin_guard: admin_guard.clone(),
                file,
            })
        };
        let tokens = match (&self.query_token_file, default) {
            (Some(path), _) => {
                create_if_missing(path)?;
                with_tokens(watch_file(path)?, path.clone())
            }
            (None, _) if !is_exposed => return Ok(None),
            (None, DefaultQueryToken::Stored) => with_tokens(load_stored(&default_file)?, default_file),
            (None, DefaultQueryToken::Derived) => {
                let tokens = with_tokens(derive(admin_guard.secrets().clone())?, default_file);
                tokens.publish();
                tokio::spawn(keep_published(Arc::downgrade(&tokens)));
                tokens
            }
        };
        tracing::info!(
            file = %tokens.file.display(),
            "queries need the token in this file; to serve them without it, set --auth.anonymousQueries"
        );
        Ok(Some(tokens))
    }
}

impl QueryTokens {
    /// True if the credentials are a token, or a password that is one. The user name is ignored.
    pub(super) fn accept(&self, credentials: &ClientCredentials) -> bool {
        let (ClientCredentials::Bearer(presented)
        | ClientCredentials::Basic {
            password: presented, ..
        }) = credentials
        else {
            return false;
        };
        let presented = token_digest(presented.trim_ascii());
        let accepted = self.accepted.current();
        accepted
            .iter()
            .any(|token| token_digest(token).ct_eq(&presented).into())
    }

    /// Returns the response to a request without a valid token.
    pub(super) fn rejection(&self, request: &Request, providers: &IdentityProviders) -> Response {
        let problem = match parse_credentials(request.headers()) {
            ClientCredentials::Missing => "",
            ClientCredentials::Malformed => "the Authorization header must have the form `Bearer TOKEN`: ",
            ClientCredentials::Bearer(_) | ClientCredentials::Basic { .. } => {
                "the token is wrong, perhaps outdated or in quotes: "
            }
        };
        let message = format!(
            "{problem}this request needs the query token, which is in the file {} on the server's host or in its container. Send \
             it as a bearer token, or as the password of any user name. To let anyone read all spans, start the server \
             with --auth.anonymousQueries",
            self.file.display()
        );
        let mut response = AuthRejection::Unauthenticated(message).respond(request.headers());
        if let Some(challenge) = challenge::for_request(request, providers) {
            response.headers_mut().insert(WWW_AUTHENTICATE, challenge);
        }
        self.admin_guard.add_challenge(response.headers_mut());
        if is_handshake(request.headers()) {
            AuditContext::from_extensions(request.extensions()).record_challenge();
            // Without this extension, the response is neither logged nor counted as an error.
            response.extensions_mut().remove::<RequestRejection>();
        } else {
            metrics::counter!("vt_requests_refused_total", "reason" => "unauthenticated").increment(1);
        }
        response
    }

    /// Writes a derived token to its file, where the operator looks it up. Does blocking I/O.
    fn publish(&self) {
        let Some(token) = self.accepted.current().into_iter().next() else {
            return;
        };
        let is_current = std::fs::read(&self.file).is_ok_and(|stored| stored.trim_ascii() == token);
        // The admin token has the same folder, and its guard logs a failure to write there.
        if !is_current && let Err(error) = write_token_file(&self.file, &String::from_utf8_lossy(&token)) {
            tracing::debug!(file = %self.file.display(), %error, "cannot write the query token file");
        }
    }
}

/// Follows rotations of the cluster secret for as long as the tokens exist.
async fn keep_published(tokens: Weak<QueryTokens>) {
    while let Some(tokens) = tokens.upgrade() {
        drop(tokio::task::spawn_blocking(move || tokens.publish()).await);
        tokio::time::sleep(TOKEN_FILE_CHECK_INTERVAL).await;
    }
}

fn format_token(bytes: &[u8]) -> String {
    format!("vt-query-{}", hex::encode(bytes))
}

/// Returns one token for each cluster secret. It reveals neither the secret nor the admin token.
fn derive(secrets: ClusterSecrets) -> Result<ClusterSecrets, QueryTokenError> {
    if secrets.current().is_empty() {
        return Err(QueryTokenError::NoSecret);
    }
    let to_token =
        |secret: &Vec<u8>| format_token(sign(&Key::new(HMAC_SHA256, secret), b"query").as_ref()).into_bytes();
    Ok(ClusterSecrets::new(move || {
        secrets.current().iter().map(to_token).collect()
    }))
}

/// A server must start with a full disk too, or it could never free space. It then accepts only the admin token.
fn load_stored(path: &Path) -> Result<ClusterSecrets, QueryTokenError> {
    match create_if_missing(path) {
        Ok(()) => watch_file(path),
        Err(error) => {
            tracing::error!("{error}. Until the next start, queries need the admin token");
            Ok(ClusterSecrets::default())
        }
    }
}

fn create_if_missing(path: &Path) -> Result<(), QueryTokenError> {
    let create = || -> io::Result<()> {
        if path.try_exists()? {
            return Ok(());
        }
        write_token_file(path, &format_token(&rand::random::<[u8; 32]>()))?;
        tracing::warn!(file = %path.display(), "generated a new query token, because this file did not exist");
        Ok(())
    };
    create().map_err(|error| file_error(path, error))
}

fn watch_file(path: &Path) -> Result<ClusterSecrets, QueryTokenError> {
    let path = path.to_owned();
    let tokens = HotReloaded::watch("query token", vec![path.clone()], move || read_file(&path))?;
    Ok(ClusterSecrets::new(move || tokens.load().to_vec()))
}

/// Reads a file with one token per line.
fn read_file(path: &Path) -> Result<Vec<Vec<u8>>, QueryTokenError> {
    let text = common_model::text::read(path).map_err(|error| file_error(path, error))?;
    let lines = text.lines().map(str::trim).filter(|line| !line.is_empty());
    let tokens: Vec<Vec<u8>> = lines.map(|line| line.as_bytes().to_vec()).collect();
    if tokens.is_empty() || tokens.iter().any(|token| token.len() < MIN_TOKEN_LEN) {
        return Err(QueryTokenError::TooShort(path.to_owned()));
    }
    Ok(tokens)
}

fn file_error(path: &Path, error: io::Error) -> QueryTokenError {
    QueryTokenError::File {
        path: path.to_owned(),
        error,
    }
}
