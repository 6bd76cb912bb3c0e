//! Protects admin requests when no users are configured: a request that changes or deletes something must prove
//! possession of the admin token. The source address proves nothing, because a proxy on this host, or any page in a
//! browser on this host, would also connect locally.

use super::admin_token::{
    ADMIN_AUTH_SCHEME, ADMIN_CHALLENGE_HEADER, ADMIN_HANDSHAKE_HEADER, ADMIN_TOKEN_FILE_HEADER, AdminToken,
    token_file_path,
};
use super::cluster_secrets::ClusterSecrets;
use super::rejection::AuthRejection;
use super::sessions::now;
use crate::audit::AuditContext;
use crate::original_uri::original_uri;
use axum::body::{Body, to_bytes};
use axum::extract::Request;
use axum::http::StatusCode;
use axum::http::header::{AUTHORIZATION, HeaderMap, HeaderValue, WWW_AUTHENTICATE};
use axum::response::{IntoResponse as _, Response};
use common_base::atomic_file;
use parking_lot::Mutex;
use rustix::process::geteuid;
use std::io;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};
use std::time::Duration;
use subtle::ConstantTimeEq as _;

/// Maximum body size of a signed admin request, in bytes.
const MAX_SIGNED_BODY_BYTES: usize = 1 << 20;
/// Maximum age of a challenge, in seconds. Also the tolerated clock skew between nodes.
const CHALLENGE_TTL_SECS: u64 = 300;
/// The username that the audit log records for holders of the token.
const ADMIN_AUDIT_USER: &str = "operator";
/// Interval between checks of the token file.
pub(super) const TOKEN_FILE_CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// A request extension: no users are configured, and the client could also send admin requests.
#[derive(Clone, Copy, Debug)]
pub struct AdminAccess;

/// Decides which admin requests a process accepts.
pub struct AdminRequestGuard {
    /// The token of this process only. It is in the file until the cluster has a secret, and stays valid afterward for
    /// clients that have already read it.
    local_token: AdminToken,
    secrets: ClusterSecrets,
    file: PathBuf,
    /// True if the last write of the file failed. The lock is held while the file is checked and written.
    write_failed: Mutex<bool>,
}

impl AdminRequestGuard {
    /// Stores the token in `folder`, which must belong to this process. If the cluster has `secrets`, the token is
    /// derived from them and is the same on all nodes. Blocks briefly. Must be called within a Tokio runtime.
    ///
    /// # Errors
    /// Fails if `folder` cannot be made an absolute path. A failure to write the file is only logged: the disk may be
    /// full, and the node can serve without the file.
    pub fn start(folder: &Path, secrets: ClusterSecrets) -> io::Result<Arc<Self>> {
        let file = std::path::absolute(token_file_path(folder))?;
        // The stored token may be derived from a secret that has since been rotated.
        let stored = AdminToken::from_file(&file)
            .ok()
            .filter(|_| secrets.current().is_empty());
        let local_token = stored.unwrap_or_else(AdminToken::random);
        let guard = Arc::new(Self {
            local_token,
            secrets,
            file,
            write_failed: Mutex::new(false),
        });
        guard.ensure_token_file();
        tokio::spawn(maintain_token_file(Arc::downgrade(&guard)));
        Ok(guard)
    }

    /// Like [`Self::start`], for a process without a data directory. The token is stored in an in-memory directory
    /// shared by all such processes of the same OS user.
    ///
    /// # Errors
    /// Fails in the same cases as `start`.
    pub fn start_stateless(secrets: ClusterSecrets) -> io::Result<Arc<Self>> {
        let name = format!("vt-{}", geteuid().as_raw());
        // In containers and under systemd, the second directory may be missing or private to the process.
        let candidates = [PathBuf::from("/dev/shm"), std::env::temp_dir()].map(|parent| parent.join(&name));
        let usable = candidates.iter().find(|folder| ensure_private_dir(folder));
        Self::start(usable.unwrap_or(&candidates[0]), secrets)
    }

    /// Ensures that the file contains the current token, even if it was deleted or the token has changed. Does blocking
    /// I/O.
    fn ensure_token_file(&self) {
        let mut write_failed = self.write_failed.lock();
        let token = self.tokens().swap_remove(0);
        let is_up_to_date =
            AdminToken::from_file(&self.file).is_ok_and(|stored| stored.matches(token.as_str().as_bytes()));
        let written = if is_up_to_date {
            Ok(())
        } else {
            write_token_file(&self.file, token.as_str())
        };
        if let Err(error) = &written
            && !*write_failed
        {
            tracing::error!(file = %self.file.display(), %error, "cannot write the admin token file: vtctl will not find the token");
        }
        *write_failed = written.is_err();
    }

    pub(super) fn token_file(&self) -> &Path {
        &self.file
    }

    pub(super) fn secrets(&self) -> &ClusterSecrets {
        &self.secrets
    }

    /// Returns the accepted tokens, always at least one. The first is the one stored in the file.
    fn tokens(&self) -> Vec<AdminToken> {
        let mut tokens = AdminToken::from_cluster_secrets(&self.secrets);
        tokens.push(self.local_token.clone());
        tokens
    }

    /// Admits or rejects an admin request.
    ///
    /// # Errors
    /// Returns the response for a rejected request.
    pub async fn admit(self: &Arc<Self>, mut request: Request) -> Result<Request, Box<Response>> {
        if self.authenticate(&mut request).await? {
            return Ok(request);
        }
        let audit = AuditContext::from_extensions(request.extensions());
        if is_handshake(request.headers()) {
            audit.record_challenge();
        } else {
            audit.record_rejection("admin request without the admin token");
            metrics::counter!("vt_requests_refused_total", "reason" => "no operator").increment(1);
            let path = request.uri().path();
            tracing::warn!(path, "rejected an admin request without the admin token");
        }
        let guard = self.clone();
        // The file may have been deleted, and the rejected client is about to read it.
        let task = tokio::task::spawn_blocking(move || guard.ensure_token_file());
        drop(task.await);
        Err(Box::new(self.rejection(request.headers())))
    }

    /// True if the request has the admin token, or is signed with it.
    pub(super) async fn authenticate(&self, request: &mut Request) -> Result<bool, Box<Response>> {
        let is_valid = self.has_bearer_token(request.headers()) || self.verify_signature(request).await?;
        if is_valid {
            AuditContext::from_extensions(request.extensions()).set_user(ADMIN_AUDIT_USER);
        }
        Ok(is_valid)
    }

    /// Adds [`AdminAccess`] if it applies. For public routes on which only the body shows whether the token is needed.
    pub(crate) fn mark_admin_access(&self, request: &mut Request) {
        if self.has_bearer_token(request.headers()) {
            request.extensions_mut().insert(AdminAccess);
        }
    }

    fn has_bearer_token(&self, headers: &HeaderMap) -> bool {
        let presented = credentials(headers, "Bearer");
        presented.is_some_and(|presented| self.tokens().iter().any(|token| token.matches(presented.as_bytes())))
    }

    /// True if the request is signed with an accepted token. Its body stays intact.
    async fn verify_signature(&self, request: &mut Request) -> Result<bool, Box<Response>> {
        let presented = credentials(request.headers(), ADMIN_AUTH_SCHEME).map(str::to_owned);
        let parts = presented.as_deref().and_then(|presented| presented.split_once(' '));
        let Some((challenge, signature)) = parts else {
            return Ok(false);
        };
        let tokens = self.tokens();
        if !tokens.iter().any(|token| is_fresh(token, challenge)) {
            return Ok(false);
        }
        // The path prefix has been stripped from the URI used for routing, but the client signed the original one.
        let path = original_uri(request)
            .path_and_query()
            .map_or_else(String::new, ToString::to_string);
        let body = std::mem::take(request.body_mut());
        let body = to_bytes(body, MAX_SIGNED_BODY_BYTES).await.map_err(|error| {
            let text = format!("cannot read the admin request: {error}\n");
            Box::new((StatusCode::BAD_REQUEST, text).into_response())
        })?;
        let is_signed_by = |token: &AdminToken| -> bool {
            let expected = token.signature(challenge, request.method(), &path, &body);
            hex::encode(expected).as_bytes().ct_eq(signature.as_bytes()).into()
        };
        let is_valid = tokens.iter().any(is_signed_by);
        *request.body_mut() = Body::from(body);
        Ok(is_valid)
    }

    /// Builds the rejection response, which gives the location of the token and a challenge.
    fn rejection(&self, headers: &HeaderMap) -> Response {
        let message = format!(
            "admin requests that change or delete something require the admin token (the operator's token). vtctl finds \
             it when run on this node's host or in its pod, as root or as the node's user. With curl, run there and add: \
             -H \"Authorization: Bearer $(sudo cat {})\"",
            self.file.display()
        );
        let mut response = AuthRejection::MissingAdminToken(message).respond(headers);
        let response_headers = response.headers_mut();
        response_headers.insert(WWW_AUTHENTICATE, HeaderValue::from_static("Bearer realm=\"operator\""));
        self.add_challenge(response_headers);
        response
    }

    /// Adds the headers with which `vtctl` finds the token and signs its next request.
    pub(super) fn add_challenge(&self, response_headers: &mut HeaderMap) {
        if let Ok(file) = HeaderValue::from_bytes(self.file.as_os_str().as_bytes()) {
            response_headers.insert(ADMIN_TOKEN_FILE_HEADER, file);
        }
        if let Some(token) = self.tokens().first()
            && let Ok(challenge) = HeaderValue::try_from(challenge(token, now()))
        {
            response_headers.insert(ADMIN_CHALLENGE_HEADER, challenge);
        }
    }
}

/// Maintains the token file for as long as the guard exists, because scripts read the file without contacting the
/// process first.
async fn maintain_token_file(guard: Weak<AdminRequestGuard>) {
    while let Some(guard) = guard.upgrade() {
        drop(tokio::task::spawn_blocking(move || guard.ensure_token_file()).await);
        tokio::time::sleep(TOKEN_FILE_CHECK_INTERVAL).await;
    }
}

/// A request with credentials is never a handshake: the header must not hide attempts to guess the token.
pub(super) fn is_handshake(headers: &HeaderMap) -> bool {
    headers.contains_key(ADMIN_HANDSHAKE_HEADER) && !headers.contains_key(AUTHORIZATION)
}

/// Returns the value after `scheme`, if there is exactly one `authorization` header.
fn credentials<'h>(headers: &'h HeaderMap, scheme: &str) -> Option<&'h str> {
    let mut values = headers.get_all(AUTHORIZATION).iter();
    let (value, None) = (values.next()?, values.next()) else {
        return None;
    };
    let (header_scheme, rest) = value.to_str().ok()?.split_once(' ')?;
    header_scheme.eq_ignore_ascii_case(scheme).then(|| rest.trim())
}

/// Returns the challenge for a request signed at `timestamp`. It prevents an eavesdropper from replaying the request
/// later.
fn challenge(token: &AdminToken, timestamp: u64) -> String {
    format!(
        "{timestamp}.{}",
        hex::encode(token.mac(format!("challenge {timestamp}").as_bytes()))
    )
}

/// True if a node with this token issued the challenge recently.
fn is_fresh(token: &AdminToken, presented: &str) -> bool {
    let timestamp = presented
        .split_once('.')
        .and_then(|(timestamp, _)| timestamp.parse::<u64>().ok());
    timestamp.is_some_and(|timestamp| {
        timestamp.abs_diff(now()) <= CHALLENGE_TTL_SECS
            && challenge(token, timestamp)
                .as_bytes()
                .ct_eq(presented.as_bytes())
                .into()
    })
}

/// Creates the directory if necessary. True if it exists and no other user can write to it.
fn ensure_private_dir(folder: &Path) -> bool {
    // An error may only mean that it already exists.
    let _ = std::fs::DirBuilder::new().mode(0o700).create(folder);
    let metadata = folder.symlink_metadata();
    metadata
        .is_ok_and(|metadata| metadata.is_dir() && metadata.uid() == geteuid().as_raw() && metadata.mode() & 0o077 == 0)
}

/// Replaces the file atomically, so that concurrent readers see either the old or the new token.
pub(super) fn write_token_file(path: &Path, token: &str) -> io::Result<()> {
    atomic_file::write_private(path, format!("{token}\n").as_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;
    use axum::http::Method;
    use std::os::unix::fs::PermissionsExt as _;

    const PATH: &str = "/cluster/drain?x=1";

    fn start_guard(folder: &Path, secrets: &'static [&'static str]) -> Arc<AdminRequestGuard> {
        let secrets = ClusterSecrets::new(move || secrets.iter().map(|secret| secret.as_bytes().to_vec()).collect());
        AdminRequestGuard::start(folder, secrets).unwrap()
    }

    fn admin_request(authorization: Option<String>, body: &'static str) -> Request {
        let request = Request::post(PATH);
        let request = authorization
            .into_iter()
            .fold(request, |request, value| request.header(AUTHORIZATION, value));
        request.body(Body::from(body)).unwrap()
    }

    fn header(rejection: &Response, name: &str) -> String {
        rejection.headers()[name].to_str().unwrap().to_owned()
    }

    #[tokio::test]
    async fn token_from_the_file_named_in_a_rejection_is_accepted() {
        let dir = tempfile::tempdir().unwrap();
        let guard = start_guard(dir.path(), &[]);
        std::fs::remove_file(token_file_path(dir.path())).unwrap();
        let rejection = guard.admit(admin_request(None, "a")).await.unwrap_err();
        assert_eq!(rejection.status(), 401);
        let file = PathBuf::from(header(&rejection, ADMIN_TOKEN_FILE_HEADER));
        assert_eq!(file.metadata().unwrap().permissions().mode() & 0o777, 0o600);
        let token = AdminToken::from_file(&file).unwrap();
        let challenge = header(&rejection, ADMIN_CHALLENGE_HEADER);
        let signed = |body: &str| Some(token.authorization(&challenge, &Method::POST, PATH, body.as_bytes()));
        let admitted = guard.admit(admin_request(signed("a"), "a")).await.unwrap();
        assert_eq!(to_bytes(admitted.into_body(), 9).await.unwrap(), "a");
        let presented = format!("Bearer {}", token.as_str());
        assert!(guard.admit(admin_request(Some(presented), "a")).await.is_ok());
        // The signature is not valid for a different body or path.
        assert!(guard.admit(admin_request(signed("a"), "b")).await.is_err());
        let mut other_path = admin_request(signed("a"), "a");
        *other_path.uri_mut() = "/cluster/remove".parse().unwrap();
        assert!(guard.admit(other_path).await.is_err());
        for bad in [
            "Bearer vt-operator-",
            "Bearer x",
            "Operator",
            "Operator a b",
            "Operator 1.2 3",
            "Basic YTpi",
        ] {
            assert!(
                guard.admit(admin_request(Some(bad.to_owned()), "a")).await.is_err(),
                "{bad}"
            );
        }
    }

    #[tokio::test]
    async fn signed_request_cannot_be_replayed_later() {
        let dir = tempfile::tempdir().unwrap();
        let guard = start_guard(dir.path(), &[]);
        let token = AdminToken::from_file(&token_file_path(dir.path())).unwrap();
        for (age, is_accepted) in [
            (0, true),
            (CHALLENGE_TTL_SECS / 2, true),
            (CHALLENGE_TTL_SECS + 60, false),
        ] {
            let signed = token.authorization(&challenge(&token, now() - age), &Method::POST, PATH, b"a");
            assert_eq!(
                guard.admit(admin_request(Some(signed), "a")).await.is_ok(),
                is_accepted,
                "{age} s"
            );
        }
    }

    #[tokio::test]
    async fn nodes_with_the_same_secret_accept_the_same_token() {
        let [one, other, stranger] = [(); 3].map(|()| tempfile::tempdir().unwrap());
        let token = |folder: &tempfile::TempDir| {
            let token = AdminToken::from_file(&token_file_path(folder.path())).unwrap();
            Some(format!("Bearer {}", token.as_str()))
        };
        let _one = start_guard(one.path(), &["new", "old"]);
        let node = start_guard(other.path(), &["old", "new"]);
        let _stranger = start_guard(stranger.path(), &[]);
        assert!(node.admit(admin_request(token(&one), "")).await.is_ok());
        assert!(node.admit(admin_request(token(&stranger), "")).await.is_err());
    }

    #[tokio::test]
    async fn token_survives_a_restart() {
        let dir = tempfile::tempdir().unwrap();
        let token = |_: Arc<AdminRequestGuard>| {
            AdminToken::from_file(&token_file_path(dir.path()))
                .unwrap()
                .as_str()
                .to_owned()
        };
        assert_eq!(token(start_guard(dir.path(), &[])), token(start_guard(dir.path(), &[])));
    }
}
