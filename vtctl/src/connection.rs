//! HTTP transport to nodes: TLS and authentication. It is independent of the content of requests.
//!
//! A node without configured users requires admin requests to be signed with the admin token, and returns the token's
//! path on its host. The file is used only if it holds such a token, and the token itself is never sent. So a server
//! that impersonates the node gains nothing.

use super::credentials::Credentials;
use super::login::{LoginError, LoginFile};
use super::requests::NodeRequestError;
use super::tenant::TenantRef;
use clap::Args;
use common_base::dns;
use common_base::error_code::ErrorCode;
use common_base::rpc_status::media_type;
use common_base::tls::{CallerTlsConfig, ClientTls, TlsError};
use common_server::access::{
    ADMIN_CHALLENGE_HEADER, ADMIN_HANDSHAKE_HEADER, ADMIN_TOKEN_FILE_HEADER, AdminToken, AdminTokenError,
};
use common_server::http_client::{DirectClient, root_cause};
use common_server::rpc::{SecretConfig, SecretError};
use http_body_util::{BodyExt, Limited};
use hyper::Response;
use hyper::body::Bytes;
use parking_lot::Mutex;
use percent_encoding::percent_decode;
use reqwest::header::{AUTHORIZATION, CONTENT_TYPE, HeaderValue};
use reqwest::{Body, Method, Request};
use std::convert::Infallible;
use std::error::Error;
use std::ffi::OsStr;
use std::io;
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::time::timeout;
use tower::util::MapResponseLayer;
use url::{Position, Url};

/// Maximum size of a response body. No real response is this large.
const MAX_RESPONSE_BYTES: usize = 256 << 20;

/// Flags for the credentials that nodes require, and for verifying the nodes with TLS.
#[derive(Args, Debug, Default)]
pub(crate) struct ConnectionConfig {
    #[command(flatten)]
    pub(crate) tls: CallerTlsConfig,
    /// User name, if the nodes require authentication
    #[arg(long, requires = "password_file", value_name = "NAME")]
    pub(crate) username: Option<String>,
    /// File with the user's password
    #[arg(long = "passwordFile", requires = "username", value_name = "FILE")]
    pub(crate) password_file: Option<PathBuf>,
    /// File with the user's bearer token, if the nodes require authentication
    #[arg(long = "bearerTokenFile", conflicts_with = "username", value_name = "FILE")]
    pub(crate) bearer_token_file: Option<PathBuf>,
    /// File with the cluster secret. If no users are configured, commands that change something need either this secret or
    /// the node's admin token. On the node's host, vtctl finds the admin token automatically
    #[arg(long = "cluster.secretFile", value_name = "FILE")]
    pub(crate) cluster_secret_file: Option<PathBuf>,
}

/// Error in the connection settings or in an address.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ConnectionError {
    #[error(transparent)]
    Tls(#[from] TlsError),
    #[error(transparent)]
    Secret(#[from] SecretError),
    #[error("cannot read {path:?}: {error}")]
    Unreadable { path: PathBuf, error: io::Error },
    #[error("{0:?} does not contain a valid password or token")]
    InvalidSecret(PathBuf),
    #[error("invalid address {0:?}: expected host:port or a URL")]
    InvalidAddress(String),
    #[error("{0}: the address begins with http://, but a flag or an environment variable enables TLS")]
    PlaintextAddress(String),
}

/// A node's HTTP response.
pub(crate) struct HttpReply {
    pub(crate) status: u16,
    pub(crate) code: Option<ErrorCode>,
    pub(crate) body: Bytes,
    pub(crate) is_html: bool,
    /// The caveats of a query's result.
    pub(crate) warning: Option<String>,
    /// Client-side explanation of a rejection.
    pub(crate) hint: Option<String>,
    /// Set if the node requires the admin token.
    admin_challenge: Option<AdminChallenge>,
}

/// The challenge with which a node rejects an unsigned admin request.
struct AdminChallenge {
    /// Path of the admin token on the node's host.
    file: PathBuf,
    /// Value that the signature must include.
    challenge: String,
}

/// An HTTP request, without its target node.
struct OutgoingRequest<'a> {
    method: Method,
    body: &'a str,
    authorization: Option<HeaderValue>,
    /// True if the request will be signed and resent when the node responds with a challenge.
    is_handshake: bool,
    tenant: Option<TenantRef>,
}

/// Any connection error. Its cause is the last of its sources.
type BoxedTransportError = Box<dyn Error + Send + Sync>;

/// HTTP client for requests to nodes.
pub(crate) struct NodeHttpClient {
    tls: Option<ClientTls>,
    /// Whether to use TLS for addresses without a scheme.
    is_tls: bool,
    credentials: Credentials,
    /// Admin tokens found so far.
    tokens: Mutex<Vec<AdminToken>>,
    tenant: Mutex<Option<TenantRef>>,
}

impl ConnectionConfig {
    /// Reads the credential and TLS files and creates the client. An `https://` address in `addrs` also enables TLS.
    /// Must be called within a Tokio runtime.
    ///
    /// # Errors
    /// Fails if a file is missing or invalid.
    pub(crate) fn build_client(&self, addrs: &[String]) -> Result<NodeHttpClient, ConnectionError> {
        let is_tls = self.tls.is_enabled();
        let needs_tls = is_tls || addrs.iter().any(|addr| addr.starts_with("https://"));
        let secret = SecretConfig {
            cluster_secret_file: self.cluster_secret_file.clone(),
        };
        let mut client = NodeHttpClient {
            tls: needs_tls.then(|| self.tls.client()).transpose()?,
            is_tls,
            credentials: self.credentials()?,
            tokens: Mutex::new(AdminToken::from_cluster_secrets(
                &secret.credentials()?.cluster_secrets(),
            )),
            tenant: Mutex::default(),
        };
        if !client.has_explicit_credentials()
            && let Some(login) = client.find_login(addrs)
        {
            client.credentials = Credentials::Login(login);
        }
        Ok(client)
    }

    fn credentials(&self) -> Result<Credentials, ConnectionError> {
        match (&self.bearer_token_file, &self.username, &self.password_file) {
            (Some(path), ..) => Credentials::from_token_file(path),
            (None, Some(name), Some(path)) => Credentials::from_password_file(name, path),
            _ => Ok(Credentials::Anonymous),
        }
    }
}

/// Removes `user:password@` from an address. It is never used for authentication, and messages quote the address.
pub(crate) fn without_credentials(addr: &str) -> Result<String, Infallible> {
    let (scheme, rest) = addr.split_at(addr.find("://").map_or(0, |end| end + "://".len()));
    let authority = rest.split('/').next().unwrap_or_default();
    let (_, rest) = rest.split_at(authority.rfind('@').map_or(0, |end| end + 1));
    Ok(format!("{scheme}{rest}"))
}

/// Returns the URL of a request to a node. `is_tls` selects the scheme of an address that has none.
fn target_url(addr: &str, path: &str, is_tls: bool) -> Result<Url, ConnectionError> {
    let base = addr.trim_end_matches('/');
    let url = match (base.contains("://"), is_tls) {
        (true, _) => format!("{base}{path}"),
        (false, true) => format!("https://{base}{path}"),
        (false, false) => format!("http://{base}{path}"),
    };
    // Without an address, the start of the path would be taken for the host.
    match Url::parse(&url).ok().filter(|_| !base.is_empty()) {
        Some(url) if url.scheme() == "http" && is_tls => Err(ConnectionError::PlaintextAddress(addr.to_owned())),
        Some(url) if matches!(url.scheme(), "http" | "https") => Ok(url),
        _ => Err(ConnectionError::InvalidAddress(addr.to_owned())),
    }
}

impl NodeHttpClient {
    /// Returns a client with the same TLS settings and only these credentials.
    pub(crate) fn with_credentials(&self, credentials: Credentials) -> Self {
        Self {
            tls: self.tls.clone(),
            is_tls: self.is_tls,
            credentials,
            tokens: Mutex::default(),
            tenant: Mutex::default(),
        }
    }

    /// True if a flag names the credentials.
    pub(crate) fn has_explicit_credentials(&self) -> bool {
        !matches!(self.credentials, Credentials::Anonymous | Credentials::Login(_))
    }

    /// Returns the canonical URL of an address. It includes the scheme, so that a login made over TLS is never used
    /// without it.
    pub(crate) fn server_url(&self, addr: &str) -> Result<String, ConnectionError> {
        let target = target_url(addr, "/", self.is_tls)?;
        let host = target.host_str().unwrap_or_default();
        let port = target.port_or_known_default().unwrap_or_default();
        let path = target.path().trim_end_matches('/');
        Ok(format!("{}://{host}:{port}{path}", target.scheme()))
    }

    /// Returns the stored login to the first of `addrs` that has one.
    pub(crate) fn find_login(&self, addrs: &[String]) -> Option<LoginFile> {
        let mut servers = addrs.iter().filter_map(|addr| self.server_url(addr).ok());
        servers.find_map(|server| LoginFile::find(&server))
    }

    /// Sets the tenant of all further requests.
    pub(crate) fn set_tenant(&self, tenant: Option<TenantRef>) {
        *self.tenant.lock() = tenant;
    }

    /// Returns the address to call for a `host:port` that another node reported. It uses TLS if this client does,
    /// because either all nodes of a cluster use TLS or none.
    pub(crate) fn member_addr(&self, addr: &str) -> String {
        match self.tls {
            Some(_) if !addr.contains("://") => format!("https://{addr}"),
            _ => addr.to_owned(),
        }
    }

    /// Sends `body` to a node and returns its response, whatever the status.
    ///
    /// # Errors
    /// Fails if the connection fails or no response arrives within `time_limit`.
    pub(crate) async fn call(
        &self,
        addr: &str,
        method: Method,
        path: &str,
        body: &str,
        time_limit: Duration,
    ) -> Result<HttpReply, NodeRequestError> {
        // A request that was rejected with 401 has not been applied.
        let not_sent = |error: LoginError| NodeRequestError::Unreachable {
            addr: addr.to_owned(),
            error: error.to_string(),
        };
        let send = |authorization| self.call_as(authorization, addr, method.clone(), path, body, time_limit);
        let authorization = self.credentials.header().await.map_err(not_sent)?;
        let reply = send(authorization.clone()).await?;
        if reply.status == 401
            && let Some(rejected) = &authorization
            && let Some(renewed) = self.credentials.renew(rejected).await.map_err(not_sent)?
        {
            return send(Some(renewed)).await;
        }
        Ok(reply)
    }

    async fn call_as(
        &self,
        authorization: Option<HeaderValue>,
        addr: &str,
        method: Method,
        path: &str,
        body: &str,
        time_limit: Duration,
    ) -> Result<HttpReply, NodeRequestError> {
        let was_sent = Arc::new(AtomicBool::new(false));
        let target = target_url(addr, path, self.is_tls);
        if let Ok(target) = &target {
            dns::wait_for_first_lookup(target.host_str().unwrap_or_default()).await;
        }
        let exchange = async {
            let target = target?;
            self.send_authenticated(authorization, &target, method, body, &was_sent)
                .await
        };
        let result = timeout(time_limit, exchange).await;
        let timed_out = |_| Err(format!("no response within {} seconds", time_limit.as_secs()).into());
        result.unwrap_or_else(timed_out).map_err(|error: BoxedTransportError| {
            let addr = addr.to_owned();
            let error = root_cause(error.as_ref());
            if was_sent.load(Ordering::Relaxed) {
                NodeRequestError::NoResponse { addr, error }
            } else {
                NodeRequestError::Unreachable { addr, error }
            }
        })
    }

    /// True if an admin token is available to sign requests.
    pub(crate) fn has_token(&self) -> bool {
        !self.tokens.lock().is_empty()
    }

    /// Sends the request. If the node responds with a challenge, it has not applied the request, which is then signed
    /// and sent again.
    async fn send_authenticated(
        &self,
        authorization: Option<HeaderValue>,
        target: &Url,
        method: Method,
        body: &str,
        was_sent: &Arc<AtomicBool>,
    ) -> Result<HttpReply, BoxedTransportError> {
        let tenant = self.tenant.lock().clone();
        let build_request = |authorization| OutgoingRequest {
            method: method.clone(),
            body,
            authorization,
            is_handshake: false,
            tenant: tenant.clone(),
        };
        let is_anonymous = authorization.is_none();
        let first = OutgoingRequest {
            is_handshake: is_anonymous,
            ..build_request(authorization)
        };
        let mut first_response = self.exchange(target, first, was_sent).await?;
        let Some(AdminChallenge { file, challenge }) = first_response.admin_challenge.take() else {
            if first_response.status == 401 {
                first_response.hint = self.credentials.rejection_hint().map(str::to_owned);
            }
            return Ok(first_response);
        };
        // A rejected request was not applied.
        was_sent.store(false, Ordering::Relaxed);
        let found = AdminToken::from_file(&file);
        let known = self.tokens.lock().clone();
        if found.is_err() && known.is_empty() && is_anonymous {
            // There is no token to sign with. The node does not audit a handshake, so resend the request to have the
            // rejection logged.
            let response = self.exchange(target, build_request(None), was_sent).await?;
            if response.admin_challenge.is_none() {
                return Ok(response);
            }
        }
        for token in found.as_ref().ok().into_iter().chain(&known) {
            let signed = token.authorization(
                &challenge,
                &method,
                &target[Position::BeforePath..Position::AfterQuery],
                body.as_bytes(),
            );
            let response = self
                .exchange(target, build_request(Some(signed.try_into()?)), was_sent)
                .await?;
            if response.admin_challenge.is_none() {
                // Other members have the same token but may store it at another path, so remember it.
                self.tokens.lock().push(token.clone());
                return Ok(response);
            }
        }
        first_response.hint = Some(match found {
            Ok(_) => format!("{} on this host is the admin token of another node", file.display()),
            Err(error) => missing_token_hint(&file, &error),
        });
        Ok(first_response)
    }

    /// Sends one request. `was_sent` is set as soon as the node may receive the request.
    async fn exchange(
        &self,
        target: &Url,
        outgoing: OutgoingRequest<'_>,
        was_sent: &Arc<AtomicBool>,
    ) -> Result<HttpReply, BoxedTransportError> {
        let was_sent = was_sent.clone();
        let on_connect = MapResponseLayer::new(move |connection| {
            was_sent.store(true, Ordering::Relaxed);
            connection
        });
        let tls = self.tls.as_ref().filter(|_| target.scheme() == "https");
        // Each request has its own connection, so a failure is never that of an idle connection that the node closed.
        let client = DirectClient::new(target, tls, |builder| builder.connector_layer(on_connect))?;
        let response = client.send(to_http_request(target, outgoing)?).await?;
        read_response(response).await
    }
}

fn to_http_request(target: &Url, outgoing: OutgoingRequest<'_>) -> Result<Request, BoxedTransportError> {
    let mut request = Request::new(outgoing.method, target.clone());
    *request.body_mut() = Some(outgoing.body.to_owned().into());
    let headers = request.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
    match &outgoing.tenant {
        Some(TenantRef::Id(id)) => {
            headers.insert("accountid", id.account().into());
            headers.insert("projectid", id.project().into());
        }
        Some(TenantRef::Name(name)) => {
            headers.insert("x-scope-orgid", HeaderValue::from_bytes(name.as_bytes())?);
        }
        None => {}
    }
    if outgoing.is_handshake {
        headers.insert(ADMIN_HANDSHAKE_HEADER, HeaderValue::from_static("1"));
    }
    if let Some(authorization) = outgoing.authorization {
        headers.insert(AUTHORIZATION, authorization);
    }
    Ok(request)
}

/// Explains why the admin token cannot be read, and what to do about it.
fn missing_token_hint(file: &Path, error: &AdminTokenError) -> String {
    let file = file.display();
    match error {
        AdminTokenError::Unreadable(error) if error.kind() == io::ErrorKind::PermissionDenied => {
            format!("this user has no permission to read {file}: run vtctl with sudo")
        }
        AdminTokenError::Unreadable(error) if error.kind() == io::ErrorKind::NotFound => {
            format!("{file} is not on this host: run vtctl on the node's host, or pass --cluster.secretFile")
        }
        error => format!("{file}: {error}"),
    }
}

async fn read_response(response: Response<Body>) -> Result<HttpReply, BoxedTransportError> {
    let status = response.status().as_u16();
    let code = ErrorCode::from_headers(response.headers());
    let is_html = media_type(response.headers()) == "text/html";
    let header = |name| response.headers().get(name);
    let warning =
        header("x-query-warning").map(|text| percent_decode(text.as_bytes()).decode_utf8_lossy().into_owned());
    let admin_challenge = header(ADMIN_TOKEN_FILE_HEADER)
        .zip(header(ADMIN_CHALLENGE_HEADER))
        .and_then(|(file, challenge)| {
            Some(AdminChallenge {
                file: OsStr::from_bytes(file.as_bytes()).into(),
                challenge: challenge.to_str().ok()?.to_owned(),
            })
        });
    let body = Limited::new(response.into_body(), MAX_RESPONSE_BYTES).collect().await?;
    Ok(HttpReply {
        status,
        code,
        body: body.to_bytes(),
        is_html,
        warning,
        hint: None,
        admin_challenge,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn target(addr: &str, is_tls: bool) -> Result<String, ConnectionError> {
        target_url(addr, "/a?b=c", is_tls).map(String::from)
    }

    #[test]
    fn credentials_are_removed_from_addresses() {
        assert_eq!(without_credentials("http://u:p@w@n1:7/a@b").unwrap(), "http://n1:7/a@b");
        assert_eq!(without_credentials("u:pw@n1:7").unwrap(), "n1:7");
        assert_eq!(without_credentials("n1:7").unwrap(), "n1:7");
    }

    #[test]
    fn addresses_are_completed_to_urls() {
        assert_eq!(target("n1:7", false).unwrap(), "http://n1:7/a?b=c");
        assert_eq!(target("n1:7", true).unwrap(), "https://n1:7/a?b=c");
        assert_eq!(target("https://n1/x/", false).unwrap(), "https://n1/x/a?b=c");
        assert_eq!(target("[::1]:7", true).unwrap(), "https://[::1]:7/a?b=c");
        assert!(matches!(
            target("http://n1:7", true),
            Err(ConnectionError::PlaintextAddress(_))
        ));
        for addr in ["", "n 1:7", "ftp://n1:7"] {
            assert!(
                matches!(target(addr, false), Err(ConnectionError::InvalidAddress(_))),
                "{addr}"
            );
        }
    }

    #[test]
    fn members_are_called_over_tls_if_the_client_uses_it() {
        let insecure = CallerTlsConfig {
            tls_insecure_skip_verify: true,
            ..CallerTlsConfig::default()
        };
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()
            .unwrap();
        let tls = runtime.block_on(async { insecure.client() }).unwrap();
        let addr = |tls| {
            let client = NodeHttpClient {
                tls,
                is_tls: false,
                credentials: Credentials::Anonymous,
                tokens: Mutex::default(),
                tenant: Mutex::default(),
            };
            client.member_addr("n2:7")
        };
        assert_eq!(
            (addr(Some(tls)), addr(None)),
            ("https://n2:7".to_owned(), "n2:7".to_owned())
        );
    }

    #[test]
    fn spellings_of_an_address_share_a_login_unless_scheme_port_or_path_differ() {
        let client = ConnectionConfig::default().build_client(&[]).unwrap();
        for (addr, expected) in [
            ("Traces.Example:80", "http://traces.example:80"),
            ("http://traces.example/", "http://traces.example:80"),
            ("https://traces.example", "https://traces.example:443"),
            ("https://traces.example/vt/", "https://traces.example:443/vt"),
            ("[::1]:7", "http://[::1]:7"),
        ] {
            assert_eq!(client.server_url(addr).unwrap(), expected);
        }
    }
}
