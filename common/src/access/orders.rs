//! What stands before orders where there are no users: whoever changes or deletes something has to show that he has the
//! operator's token. Where a request comes from says nothing: a proxy on this host, and any page in a browser on it, would come
//! from here.

use super::cluster_secrets::ClusterSecrets;
use super::needs::Need;
use super::operator::{OPERATOR_CHALLENGE, OPERATOR_FILE, OPERATOR_HANDSHAKE, OPERATOR_SCHEME, OperatorToken, file_in};
use super::refusal::Refusal;
use crate::audit::Trail;
use axum::body::{Body, to_bytes};
use axum::extract::Request;
use axum::http::StatusCode;
use axum::http::header::{AUTHORIZATION, HeaderMap, HeaderValue, WWW_AUTHENTICATE};
use axum::response::{IntoResponse as _, Response};
use parking_lot::Mutex;
use rustix::process::geteuid;
use std::io::{self, Write as _};
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use subtle::ConstantTimeEq as _;

/// The largest order that is signed.
const LONGEST: usize = 1 << 20;
/// How many seconds an order may take on its way. The clocks of nodes may differ by so much.
const FRESH: u64 = 300;
/// Who has the token, in the audit log.
const OPERATOR: &str = "operator";
/// How often the file is looked at.
const LOOK: Duration = Duration::from_secs(5);

/// Decides which orders a program takes.
pub struct Orders {
    /// Of this program alone: in the file until its cluster has a secret. Who has read it by then may still use it
    own: OperatorToken,
    secrets: ClusterSecrets,
    file: PathBuf,
    /// Whether the file could not be written the last time. Held while it is looked at and written
    is_lacking: Mutex<bool>,
    /// Who shows nothing may give orders all the same
    is_optional: bool,
}

impl Orders {
    /// Keeps the token in `folder`, which is this program's own. It follows from the cluster's `secrets`, if there are some, and is then
    /// the same on all nodes. Blocks for a moment. To be called within a runtime.
    ///
    /// # Errors
    /// When the system gives no random numbers. That the file cannot be written is logged: a disk may be full, and the node serves
    /// without it.
    pub fn start(folder: &Path, is_optional: bool, secrets: ClusterSecrets) -> io::Result<Arc<Self>> {
        let file = std::path::absolute(file_in(folder))?;
        // What is there may follow from a secret that was replaced since.
        let kept = OperatorToken::in_file(&file).ok().filter(|_| secrets.now().is_empty());
        let own = kept.map_or_else(OperatorToken::random, Ok)?;
        if is_optional {
            tracing::warn!(
                "--auth.operatorTokenOptional is set: anyone who can reach this process can change settings and \
                 delete data until it is restarted without the flag"
            );
        }
        let orders = Arc::new(Self {
            own,
            secrets,
            file,
            is_lacking: Mutex::new(false),
            is_optional,
        });
        orders.keep_file();
        tokio::spawn(keep(Arc::downgrade(&orders)));
        Ok(orders)
    }

    /// As [`Self::start`], for a program that keeps no data: in a folder in memory that all such programs of this host's user share.
    ///
    /// # Errors
    /// The same.
    pub fn without_data(is_optional: bool, secrets: ClusterSecrets) -> io::Result<Arc<Self>> {
        let name = format!("vt-{}", geteuid().as_raw());
        // In containers, and under systemd, the second may be missing or the program's own.
        let places = [PathBuf::from("/dev/shm"), std::env::temp_dir()].map(|place| place.join(&name));
        let usable = places.iter().find(|folder| is_own(folder));
        Self::start(usable.unwrap_or(&places[0]), is_optional, secrets)
    }

    /// Sees to it that the file has the token, also if somebody has deleted it or the token is another one now. Blocks.
    fn keep_file(&self) {
        let mut is_lacking = self.is_lacking.lock();
        let token = self.tokens().swap_remove(0);
        let is_there = OperatorToken::in_file(&self.file).is_ok_and(|there| there.is(token.text().as_bytes()));
        let written = if is_there { Ok(()) } else { write(&self.file, &token) };
        if let Err(error) = &written
            && !*is_lacking
        {
            tracing::error!(file = %self.file.display(), %error, "cannot write the admin token file: vtctl will not find the token");
        }
        *is_lacking = written.is_err();
    }

    /// Those that are taken, never none. The first one is in the file.
    fn tokens(&self) -> Vec<OperatorToken> {
        let mut tokens = OperatorToken::of_cluster(&self.secrets);
        tokens.push(self.own.clone());
        tokens
    }

    /// Lets an order through, or gives the answer to it. `path` is the one that the client asked for, with its query.
    ///
    /// # Errors
    /// The answer that refuses it.
    pub async fn admit(self: &Arc<Self>, need: Need, path: &str, request: Request) -> Result<Request, Box<Response>> {
        let trail = Trail::of(request.extensions());
        if self.shows_token(request.headers()) {
            trail.user(OPERATOR);
            return Ok(request);
        }
        let (request, is_signed) = self.signed(path, request).await?;
        if is_signed {
            trail.user(OPERATOR);
            return Ok(request);
        }
        // In a cluster without a secret, members come to a token of all once none of them runs the release before. Until then
        // one operator could not reach all of them.
        if self.is_optional || (need == Need::OrderToAll && self.secrets.now().is_empty()) {
            metrics::counter!("vt_orders_without_token_total").increment(1);
            return Ok(request);
        }
        if is_handshake(request.headers()) {
            trail.challenged();
        } else {
            trail.refused("admin request without the admin token");
            metrics::counter!("vt_requests_refused_total", "reason" => "no operator").increment(1);
            let path = request.uri().path();
            tracing::warn!(path, "rejected an admin request without the admin token");
        }
        let orders = self.clone();
        // The file may have been deleted, and whoever is refused looks for it now.
        let kept = tokio::task::spawn_blocking(move || orders.keep_file());
        drop(kept.await);
        Err(Box::new(self.refusal(request.headers())))
    }

    fn shows_token(&self, headers: &HeaderMap) -> bool {
        let shown = credentials(headers, "Bearer");
        shown.is_some_and(|shown| self.tokens().iter().any(|token| token.is(shown.as_bytes())))
    }

    /// The request, whole, and whether it is signed with a token.
    async fn signed(&self, path: &str, request: Request) -> Result<(Request, bool), Box<Response>> {
        let shown = credentials(request.headers(), OPERATOR_SCHEME).map(str::to_owned);
        let parts = shown.as_deref().and_then(|shown| shown.split_once(' '));
        let Some((challenge, signature)) = parts else {
            return Ok((request, false));
        };
        let tokens = self.tokens();
        if !tokens.iter().any(|token| is_fresh(token, challenge)) {
            return Ok((request, false));
        }
        let (head, body) = request.into_parts();
        let body = to_bytes(body, LONGEST).await.map_err(|error| {
            let text = format!("cannot read the admin request: {error}\n");
            Box::new((StatusCode::BAD_REQUEST, text).into_response())
        })?;
        let is_by = |token: &OperatorToken| -> bool {
            let expected = token.signature(challenge, &head.method, path, &body);
            hex::encode(expected).as_bytes().ct_eq(signature.as_bytes()).into()
        };
        let is_right = tokens.iter().any(is_by);
        Ok((Request::from_parts(head, Body::from(body)), is_right))
    }

    /// Says where the token is.
    fn refusal(&self, headers: &HeaderMap) -> Response {
        let mut response = Refusal::NoOperator(self.file.display().to_string()).answer(headers);
        let answer = response.headers_mut();
        answer.insert(WWW_AUTHENTICATE, HeaderValue::from_static("Bearer realm=\"operator\""));
        if let Ok(file) = HeaderValue::from_bytes(self.file.as_os_str().as_bytes()) {
            answer.insert(OPERATOR_FILE, file);
        }
        if let Some(token) = self.tokens().first()
            && let Ok(challenge) = HeaderValue::try_from(challenge(token, now()))
        {
            answer.insert(OPERATOR_CHALLENGE, challenge);
        }
        response
    }
}

/// Keeps the file for as long as the program takes orders: scripts read it without asking the program first.
async fn keep(orders: Weak<Orders>) {
    while let Some(orders) = orders.upgrade() {
        drop(tokio::task::spawn_blocking(move || orders.keep_file()).await);
        tokio::time::sleep(LOOK).await;
    }
}

/// A request with credentials is never a handshake: the header must not hide attempts to guess the token.
fn is_handshake(headers: &HeaderMap) -> bool {
    headers.contains_key(OPERATOR_HANDSHAKE) && !headers.contains_key(AUTHORIZATION)
}

/// What follows the scheme in the header, if there is one such header.
fn credentials<'h>(headers: &'h HeaderMap, scheme: &str) -> Option<&'h str> {
    let mut values = headers.get_all(AUTHORIZATION).iter();
    let (value, None) = (values.next()?, values.next()) else {
        return None;
    };
    let (named, rest) = value.to_str().ok()?.split_once(' ')?;
    named.eq_ignore_ascii_case(scheme).then(|| rest.trim())
}

/// What is to be in the signature of an order that is given now: so that nobody who has seen one can give it again later.
fn challenge(token: &OperatorToken, at: u64) -> String {
    format!("{at}.{}", hex::encode(token.mac(format!("challenge {at}").as_bytes())))
}

/// Whether a node that has this token has asked for it, and not long ago.
fn is_fresh(token: &OperatorToken, shown: &str) -> bool {
    let at = shown.split_once('.').and_then(|(at, _)| at.parse::<u64>().ok());
    at.is_some_and(|at| at.abs_diff(now()) <= FRESH && challenge(token, at).as_bytes().ct_eq(shown.as_bytes()).into())
}

fn now() -> u64 {
    SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .unwrap_or_default()
        .as_secs()
}

/// Whether the folder is there, made if need be, and nobody else can write into it.
fn is_own(folder: &Path) -> bool {
    // An error may mean that it is there already.
    let _ = std::fs::DirBuilder::new().mode(0o700).create(folder);
    let found = folder.symlink_metadata();
    found.is_ok_and(|found| found.is_dir() && found.uid() == geteuid().as_raw() && found.mode() & 0o077 == 0)
}

/// Whoever reads meanwhile sees the old one or the new one, whole.
fn write(path: &Path, token: &OperatorToken) -> io::Result<()> {
    let new = path.with_extension("new");
    // One that a crash has left may be somebody else's.
    let _ = std::fs::remove_file(&new);
    let mut options = std::fs::OpenOptions::new();
    let mut file = options.write(true).create_new(true).mode(0o600).open(&new)?;
    writeln!(file, "{}", token.text())?;
    std::fs::rename(&new, path)
}

#[cfg(test)]
mod tests {
    use super::super::needs::Right;
    use super::*;
    use axum::http::Method;
    use std::os::unix::fs::PermissionsExt as _;

    const ORDER: Need = Need::Right(Right::Admin);
    const PATH: &str = "/cluster/drain?x=1";

    fn orders(folder: &Path, secrets: &'static [&'static str]) -> Arc<Orders> {
        let secrets = ClusterSecrets::new(move || secrets.iter().map(|secret| secret.as_bytes().to_vec()).collect());
        Orders::start(folder, false, secrets).unwrap()
    }

    fn order(authorization: Option<String>, body: &'static str) -> Request {
        let request = Request::post(PATH);
        let request = authorization
            .into_iter()
            .fold(request, |request, value| request.header(AUTHORIZATION, value));
        request.body(Body::from(body)).unwrap()
    }

    fn header(refused: &Response, name: &str) -> String {
        refused.headers()[name].to_str().unwrap().to_owned()
    }

    #[tokio::test]
    async fn who_reads_the_file_that_a_refusal_names_may_give_orders() {
        let dir = tempfile::tempdir().unwrap();
        let orders = orders(dir.path(), &[]);
        std::fs::remove_file(file_in(dir.path())).unwrap();
        let refused = orders.admit(ORDER, PATH, order(None, "a")).await.unwrap_err();
        assert_eq!(refused.status(), 401);
        let file = PathBuf::from(header(&refused, OPERATOR_FILE));
        assert_eq!(file.metadata().unwrap().permissions().mode() & 0o777, 0o600);
        let (token, challenge) = (
            OperatorToken::in_file(&file).unwrap(),
            header(&refused, OPERATOR_CHALLENGE),
        );
        let signed = |body: &str| Some(token.authorization(&challenge, &Method::POST, PATH, body.as_bytes()));
        let admitted = orders.admit(ORDER, PATH, order(signed("a"), "a")).await.unwrap();
        assert_eq!(to_bytes(admitted.into_body(), 9).await.unwrap(), "a");
        let shown = format!("Bearer {}", token.text());
        assert!(orders.admit(ORDER, PATH, order(Some(shown), "a")).await.is_ok());
        // Nobody makes another order of it.
        assert!(orders.admit(ORDER, PATH, order(signed("a"), "b")).await.is_err());
        assert!(
            orders
                .admit(ORDER, "/cluster/remove", order(signed("a"), "a"))
                .await
                .is_err()
        );
        for bad in [
            "Bearer vt-operator-",
            "Bearer x",
            "Operator",
            "Operator a b",
            "Operator 1.2 3",
            "Basic YTpi",
        ] {
            assert!(
                orders
                    .admit(ORDER, PATH, order(Some(bad.to_owned()), "a"))
                    .await
                    .is_err(),
                "{bad}"
            );
        }
    }

    #[tokio::test]
    async fn an_order_cannot_be_given_again_later() {
        let dir = tempfile::tempdir().unwrap();
        let orders = orders(dir.path(), &[]);
        let token = OperatorToken::in_file(&file_in(dir.path())).unwrap();
        for (age, is_taken) in [(0, true), (FRESH / 2, true), (FRESH + 60, false)] {
            let signed = token.authorization(&challenge(&token, now() - age), &Method::POST, PATH, b"a");
            assert_eq!(
                orders.admit(ORDER, PATH, order(Some(signed), "a")).await.is_ok(),
                is_taken,
                "{age} s"
            );
        }
    }

    #[tokio::test]
    async fn nodes_with_the_same_secret_take_the_same_token() {
        let [one, other, stranger] = [(); 3].map(|()| tempfile::tempdir().unwrap());
        let token = |folder: &tempfile::TempDir| {
            let token = OperatorToken::in_file(&file_in(folder.path())).unwrap();
            Some(format!("Bearer {}", token.text()))
        };
        let _one = orders(one.path(), &["new", "old"]);
        let node = orders(other.path(), &["old", "new"]);
        let _stranger = orders(stranger.path(), &[]);
        assert!(node.admit(ORDER, PATH, order(token(&one), "")).await.is_ok());
        assert!(node.admit(ORDER, PATH, order(token(&stranger), "")).await.is_err());
    }

    #[tokio::test]
    async fn a_token_outlasts_the_process() {
        let dir = tempfile::tempdir().unwrap();
        let token = |_: Arc<Orders>| OperatorToken::in_file(&file_in(dir.path())).unwrap().text().to_owned();
        assert_eq!(token(orders(dir.path(), &[])), token(orders(dir.path(), &[])));
    }
}
