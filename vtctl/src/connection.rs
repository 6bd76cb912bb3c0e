//! How nodes are spoken with: over TLS or not, and as which user. It knows nothing of what is said.
//!
//! Nodes without users want orders signed with the operator's token, and say where it is on their host. Only a file that is such a token
//! is read, and it is not sent itself: so it does no harm where a stranger answers in place of the node.

use super::tenant::TenantRef;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use clap::Args;
use common::access::{NoOperatorToken, OPERATOR_CHALLENGE, OPERATOR_FILE, OPERATOR_HANDSHAKE, OperatorToken};
use common::rpc::{SecretConfig, SecretError};
use common::tls::{CallerTlsConfig, ClientTls, TlsError};
use http_body_util::{BodyExt, Full, Limited};
use hyper::body::{Bytes, Incoming};
use hyper::client::conn::{http1, http2};
use hyper::header::{AUTHORIZATION, CONTENT_TYPE, HOST, HeaderValue};
use hyper::{Method, Request, Response, Uri};
use hyper_util::rt::{TokioExecutor, TokioIo};
use std::error::Error;
use std::ffi::OsStr;
use std::io;
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;
use tokio::net::TcpStream;
use tokio::time::timeout;

/// No answer is so long.
const LONGEST_ANSWER: usize = 256 << 20;

/// What nodes demand, and what is demanded of them.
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

/// Why nodes cannot be spoken with.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ConnectionError {
    #[error(transparent)]
    Tls(#[from] TlsError),
    #[error(transparent)]
    Secret(#[from] SecretError),
    #[error("cannot read {path:?}: {error}")]
    Unreadable { path: PathBuf, error: io::Error },
    #[error("{0:?} does not contain a valid password or token")]
    NoSecret(PathBuf),
    #[error("invalid address {0:?}: expected host:port or a URL")]
    NoAddress(String),
    #[error("{0}: the address begins with http://, but a flag enables TLS")]
    PlainAddress(String),
}

/// An answer of a node.
pub(crate) struct Answered {
    pub(crate) status: u16,
    pub(crate) body: Bytes,
    /// What this side knows of the reason for a refusal
    pub(crate) hint: Option<String>,
}

/// What a node that refuses an order wants.
struct Wanted {
    /// Where the operator's token is on its host
    file: PathBuf,
    /// What is to be in the signature
    challenge: String,
}

/// A request, but for the node that it goes to.
struct Asked<'a> {
    method: Method,
    body: &'a str,
    authorization: Option<HeaderValue>,
    /// The request is signed and sent again if the node answers with a challenge
    is_handshake: bool,
    tenant: Option<TenantRef>,
}

/// Any failure of a connection; its chain of sources is its text.
type Failure = Box<dyn Error + Send + Sync>;

/// Why there is no answer.
pub(crate) struct NoAnswer {
    pub(crate) error: Failure,
    /// The node may have got the request
    pub(crate) was_sent: bool,
}

/// A node, as it is called.
#[derive(Debug)]
struct Target {
    is_tls: bool,
    host: String,
    port: u16,
    /// `scheme://host:port/path`
    url: String,
    authority: String,
    path: String,
}

/// Calls nodes.
pub(crate) struct Caller {
    tls: Option<ClientTls>,
    /// Of addresses that say none
    is_tls: bool,
    authorization: Option<HeaderValue>,
    /// The password ends with a space, which nobody sees in a file
    has_space_behind: bool,
    /// Operators' tokens that are known so far
    tokens: Mutex<Vec<OperatorToken>>,
    tenant: Mutex<Option<TenantRef>>,
}

impl ConnectionConfig {
    /// Reads the files. `addrs` are those given, which may ask for TLS, too. To be called within a runtime.
    ///
    /// # Errors
    /// When a file is missing or bad.
    pub(crate) fn caller(&self, addrs: &[String]) -> Result<Caller, ConnectionError> {
        let is_tls = self.tls.is_wanted();
        let needs_tls = is_tls || addrs.iter().any(|addr| addr.starts_with("https://"));
        let secret = SecretConfig {
            cluster_secret_file: self.cluster_secret_file.clone(),
        };
        let password = self.password_file.as_deref().map(secret_in).transpose()?;
        Ok(Caller {
            tls: needs_tls.then(|| self.tls.client()).transpose()?,
            is_tls,
            authorization: self.authorization()?,
            has_space_behind: password.is_some_and(|password| password.ends_with(char::is_whitespace)),
            tokens: Mutex::new(OperatorToken::of_cluster(&secret.credentials()?.cluster_secrets())),
            tenant: Mutex::default(),
        })
    }

    fn authorization(&self) -> Result<Option<HeaderValue>, ConnectionError> {
        let (path, value) = match (&self.bearer_token_file, &self.username, &self.password_file) {
            (Some(path), ..) => (path, format!("Bearer {}", secret_in(path)?)),
            (None, Some(name), Some(path)) => {
                let pair = format!("{name}:{}", secret_in(path)?);
                (path, format!("Basic {}", STANDARD.encode(pair)))
            }
            _ => return Ok(None),
        };
        let mut value = HeaderValue::try_from(value).map_err(|_| ConnectionError::NoSecret(path.clone()))?;
        value.set_sensitive(true);
        Ok(Some(value))
    }
}

/// What a file holds, without the end of its line.
fn secret_in(path: &Path) -> Result<String, ConnectionError> {
    let text = common::text::read(path).map_err(|error| ConnectionError::Unreadable {
        path: path.to_owned(),
        error,
    })?;
    let text = text.trim_end_matches(['\r', '\n']);
    match text.is_empty() {
        true => Err(ConnectionError::NoSecret(path.to_owned())),
        false => Ok(text.to_owned()),
    }
}

impl Target {
    fn of(addr: &str, path: &str, is_tls: bool) -> Result<Self, ConnectionError> {
        let base = addr.trim_end_matches('/');
        let url = match (base.contains("://"), is_tls) {
            (true, _) => format!("{base}{path}"),
            (false, true) => format!("https://{base}{path}"),
            (false, false) => format!("http://{base}{path}"),
        };
        let no_address = || ConnectionError::NoAddress(addr.to_owned());
        let uri: Uri = url.parse().map_err(|_| no_address())?;
        let authority = uri.authority().ok_or_else(no_address)?;
        let (says_tls, usual) = match uri.scheme_str() {
            Some("https") => (true, 443),
            Some("http") if is_tls => return Err(ConnectionError::PlainAddress(addr.to_owned())),
            Some("http") => (false, 80),
            _ => return Err(no_address()),
        };
        Ok(Self {
            is_tls: says_tls,
            host: authority.host().trim_matches(['[', ']']).to_owned(),
            port: authority.port_u16().unwrap_or(usual),
            authority: authority.to_string(),
            path: uri.path_and_query().map_or_else(String::new, ToString::to_string),
            url,
        })
    }
}

impl Caller {
    /// Sets the tenant of all further requests.
    pub(crate) fn set_tenant(&self, tenant: Option<TenantRef>) {
        *self.tenant.lock().unwrap_or_else(PoisonError::into_inner) = tenant;
    }

    /// Where to call a member whose `host:port` another node has told: over TLS if that was. All nodes of a cluster speak it, or none.
    pub(crate) fn addr_of_member(&self, addr: &str) -> String {
        match self.tls {
            Some(_) if !addr.contains("://") => format!("https://{addr}"),
            _ => addr.to_owned(),
        }
    }

    /// Sends `body` to a node, and gives its answer, whatever the status, if it comes within `patience`.
    ///
    /// # Errors
    /// When there is none, with the reason.
    pub(crate) async fn call(
        &self,
        addr: &str,
        method: Method,
        path: &str,
        body: &str,
        patience: Duration,
    ) -> Result<Answered, NoAnswer> {
        let was_sent = AtomicBool::new(false);
        let exchange = async {
            let target = Target::of(addr, path, self.is_tls)?;
            self.converse(&target, method, body, &was_sent).await
        };
        let answered = timeout(patience, exchange).await;
        let silent = |_| Err(format!("no response within {} seconds", patience.as_secs()).into());
        answered.unwrap_or_else(silent).map_err(|error| NoAnswer {
            error,
            was_sent: was_sent.load(Ordering::Relaxed),
        })
    }

    /// Whether an order may be signed, if a node wants that.
    pub(crate) fn has_token(&self) -> bool {
        !self.tokens.lock().unwrap_or_else(PoisonError::into_inner).is_empty()
    }

    /// Sends the request, and again with a signature if the node wants one: it has not carried the order out then.
    async fn converse(
        &self,
        target: &Target,
        method: Method,
        body: &str,
        was_sent: &AtomicBool,
    ) -> Result<Answered, Failure> {
        let tenant = self.tenant.lock().unwrap_or_else(PoisonError::into_inner).clone();
        let asked = |authorization| Asked {
            method: method.clone(),
            body,
            authorization,
            is_handshake: false,
            tenant: tenant.clone(),
        };
        let first = Asked {
            is_handshake: self.authorization.is_none(),
            ..asked(self.authorization.clone())
        };
        let (mut refused, wanted) = self.exchange(target, first, was_sent).await?;
        let Some(Wanted { file, challenge }) = wanted else {
            if refused.status == 401 && self.has_space_behind {
                refused.hint = Some("the password in the file ends with a space".to_owned());
            }
            return Ok(refused);
        };
        // What was refused was not carried out.
        was_sent.store(false, Ordering::Relaxed);
        let found = OperatorToken::in_file(&file);
        let known = self.tokens.lock().unwrap_or_else(PoisonError::into_inner).clone();
        if found.is_err() && known.is_empty() && self.authorization.is_none() {
            // There is no token to sign with. The node does not record a handshake, but it must record this refusal.
            let (answered, wanted) = self.exchange(target, asked(None), was_sent).await?;
            if wanted.is_none() {
                return Ok(answered);
            }
        }
        for token in found.as_ref().ok().into_iter().chain(&known) {
            let signed = token.authorization(&challenge, &method, &target.path, body.as_bytes());
            let (answered, wanted) = self.exchange(target, asked(Some(signed.try_into()?)), was_sent).await?;
            if wanted.is_none() {
                // Members keep theirs in other places at times, and have the same.
                self.tokens
                    .lock()
                    .unwrap_or_else(PoisonError::into_inner)
                    .push(token.clone());
                return Ok(answered);
            }
        }
        refused.hint = Some(match found {
            Ok(_) => format!("{} on this host is the admin token of another node", file.display()),
            Err(error) => no_token(&file, &error),
        });
        Ok(refused)
    }

    /// The answer, and what the node wants if it refuses an order for want of the operator's token. `was_sent` is set as soon as the
    /// node may get the request.
    async fn exchange(
        &self,
        target: &Target,
        asked: Asked<'_>,
        was_sent: &AtomicBool,
    ) -> Result<(Answered, Option<Wanted>), Failure> {
        if !target.is_tls {
            let stream = TcpStream::connect((target.host.as_str(), target.port)).await?;
            was_sent.store(true, Ordering::Relaxed);
            return read(by_http1(stream, request(target, asked, &target.path)?).await?).await;
        }
        let tls = self.tls.as_ref().ok_or("TLS is not set up")?;
        let stream = tls.connect(&target.host, target.port).await?;
        was_sent.store(true, Ordering::Relaxed);
        let response = match stream.get_ref().1.alpn_protocol() {
            Some(b"h2") => by_http2(stream, request(target, asked, &target.url)?).await?,
            _ => by_http1(stream, request(target, asked, &target.path)?).await?,
        };
        read(response).await
    }
}

fn request(target: &Target, asked: Asked<'_>, uri: &str) -> Result<Request<Full<Bytes>>, Failure> {
    let body = Full::new(Bytes::copy_from_slice(asked.body.as_bytes()));
    let mut request = Request::builder().method(asked.method).uri(uri).body(body)?;
    let is_absolute = request.uri().authority().is_some();
    let headers = request.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
    if !is_absolute {
        headers.insert(HOST, HeaderValue::try_from(&target.authority)?);
    }
    match &asked.tenant {
        Some(TenantRef::Id(id)) => {
            headers.insert("accountid", id.account().into());
            headers.insert("projectid", id.project().into());
        }
        Some(TenantRef::Name(name)) => {
            headers.insert("x-scope-orgid", HeaderValue::from_bytes(name.as_bytes())?);
        }
        None => {}
    }
    if asked.is_handshake {
        headers.insert(OPERATOR_HANDSHAKE, HeaderValue::from_static("1"));
    }
    if let Some(authorization) = asked.authorization {
        headers.insert(AUTHORIZATION, authorization);
    }
    Ok(request)
}

/// Why there is no token, and what to do.
fn no_token(file: &Path, error: &NoOperatorToken) -> String {
    let file = file.display();
    match error {
        NoOperatorToken::Unreadable(error) if error.kind() == io::ErrorKind::PermissionDenied => {
            format!("this user has no permission to read {file}: run vtctl with sudo")
        }
        NoOperatorToken::Unreadable(error) if error.kind() == io::ErrorKind::NotFound => {
            format!("{file} is not on this host: run vtctl on the node's host, or pass --cluster.secretFile")
        }
        error => format!("{file}: {error}"),
    }
}

async fn by_http1<S>(stream: S, request: Request<Full<Bytes>>) -> Result<Response<Incoming>, Failure>
where
    S: tokio::io::AsyncRead + tokio::io::AsyncWrite + Unpin + Send + 'static,
{
    let (mut sender, connection) = http1::handshake(TokioIo::new(stream)).await?;
    // Its errors are those of the request, too.
    tokio::spawn(connection);
    Ok(sender.send_request(request).await?)
}

async fn by_http2<S>(stream: S, request: Request<Full<Bytes>>) -> Result<Response<Incoming>, Failure>
where
    S: tokio::io::AsyncRead + tokio::io::AsyncWrite + Unpin + Send + 'static,
{
    let (mut sender, connection) = http2::handshake(TokioExecutor::new(), TokioIo::new(stream)).await?;
    tokio::spawn(connection);
    Ok(sender.send_request(request).await?)
}

async fn read(response: Response<Incoming>) -> Result<(Answered, Option<Wanted>), Failure> {
    let status = response.status().as_u16();
    let header = |name| response.headers().get(name);
    let wanted = header(OPERATOR_FILE)
        .zip(header(OPERATOR_CHALLENGE))
        .and_then(|(file, challenge)| {
            Some(Wanted {
                file: OsStr::from_bytes(file.as_bytes()).into(),
                challenge: challenge.to_str().ok()?.to_owned(),
            })
        });
    let body = Limited::new(response.into_body(), LONGEST_ANSWER).collect().await?;
    let (body, hint) = (body.to_bytes(), None);
    Ok((Answered { status, body, hint }, wanted))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;

    fn target(addr: &str, is_tls: bool) -> Result<(bool, String, u16, String), ConnectionError> {
        let target = Target::of(addr, "/a?b=c", is_tls)?;
        Ok((target.is_tls, target.host, target.port, target.path))
    }

    #[test]
    fn addresses_say_how_nodes_are_called() {
        let at = |is_tls, host: &str, port, path: &str| Some((is_tls, host.to_owned(), port, path.to_owned()));
        assert_eq!(target("n1:7", false).ok(), at(false, "n1", 7, "/a?b=c"));
        assert_eq!(target("n1:7", true).ok(), at(true, "n1", 7, "/a?b=c"));
        assert_eq!(target("https://n1/x/", false).ok(), at(true, "n1", 443, "/x/a?b=c"));
        assert_eq!(target("[::1]:7", true).ok(), at(true, "::1", 7, "/a?b=c"));
        assert!(matches!(
            target("http://n1:7", true),
            Err(ConnectionError::PlainAddress(_))
        ));
        for addr in ["", "n 1:7", "ftp://n1:7"] {
            assert!(
                matches!(target(addr, false), Err(ConnectionError::NoAddress(_))),
                "{addr}"
            );
        }
    }

    #[test]
    fn members_are_called_over_tls_where_an_address_asks_for_it() {
        let careless = CallerTlsConfig {
            tls_insecure_skip_verify: true,
            ..CallerTlsConfig::default()
        };
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()
            .unwrap();
        let tls = runtime.block_on(async { careless.client() }).unwrap();
        let addr = |tls| {
            let caller = Caller {
                tls,
                is_tls: false,
                authorization: None,
                has_space_behind: false,
                tokens: Mutex::default(),
                tenant: Mutex::default(),
            };
            caller.addr_of_member("n2:7")
        };
        assert_eq!(
            (addr(Some(tls)), addr(None)),
            ("https://n2:7".to_owned(), "n2:7".to_owned())
        );
    }

    #[test]
    fn secrets_are_read_from_files_and_not_shown() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("secret");
        fs::write(&path, "open sesame\n").unwrap();
        let by_password = ConnectionConfig {
            username: Some("operator".to_owned()),
            password_file: Some(path.clone()),
            ..ConnectionConfig::default()
        };
        let by_token = ConnectionConfig {
            bearer_token_file: Some(path.clone()),
            ..ConnectionConfig::default()
        };
        let header = |config: &ConnectionConfig| config.authorization().unwrap().unwrap();
        assert_eq!(header(&by_password), "Basic b3BlcmF0b3I6b3BlbiBzZXNhbWU=");
        assert_eq!(header(&by_token), "Bearer open sesame");
        assert!(!format!("{:?}", header(&by_token)).contains("sesame"));
        fs::write(&path, "\n").unwrap();
        let refused = by_token.authorization();
        assert!(matches!(refused, Err(ConnectionError::NoSecret(_))));
        fs::remove_file(&path).unwrap();
        let refused = by_token.authorization().unwrap_err().to_string();
        assert!(refused.contains("secret"), "{refused}");
    }
}
