//! The ways in which a browser session ends, and that it stays ended.

use super::{MockProvider, status_with_token, visit, wait_until};
use crate::ended_access::{assert_ends, try_open_tail};
use crate::path_flag;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use common_model::time::UnixNanos;
use common_plan::query::scalar::format_rfc3339;
use serde_json::{Value, json};
use std::collections::HashMap;
use std::fs;
use tests::process::{Server, ServerOptions};
use tests::wait::eventually;
use url::Url;

const SESSION_PATH: &str = "/select/ui/session";

/// A server with the provider `p`, all of whose users may query, and with the password user `local`.
pub(super) struct SsoServer {
    pub(super) provider: MockProvider,
    pub(super) server: Server,
    users_toml: String,
}

impl SsoServer {
    /// `grant` has the claim and the value of the provider's only grant.
    pub(super) fn start_with(provider: MockProvider, grant: &str) -> Self {
        let url = &provider.url;
        let dir = provider.dir.path();
        let permissions = "permissions = ['select']\ntenants = ['1:0']";
        let users_toml = format!(
            "public_url = 'https://traces.invalid'\nsession_key = '{key}'\n\
             [[provider]]\nname = 'p'\nissuer = '{url}'\nca_file = '{dir}/ca.crt'\nclient_id = 'vt'\nsession = '12h'\n\
             [[grant]]\nprovider = 'p'\n{grant}\n{permissions}\n\
             [[user]]\nname = 'local'\npassword_hash = '{hash}'\n{permissions}",
            key = "k".repeat(32),
            dir = dir.display(),
            hash = bcrypt::hash("secret", 4).unwrap(),
        );
        let server = ServerOptions::default()
            .flag(path_flag("auth.config", &provider.write("users.toml", &users_toml)))
            .flag(path_flag("audit.log", &dir.join("audit.jsonl")))
            .start();
        Self {
            provider,
            server,
            users_toml,
        }
    }

    pub(super) fn start() -> Self {
        Self::start_with(MockProvider::start(), "claim = 'sub'\nvalue = ['ann', 'bob']")
    }

    /// Loads the original users file with `from` replaced by `to`.
    fn reload(&self, from: &str, to: &str) {
        let reloads = || self.server.log().matches("reloaded the users").count();
        let before = reloads();
        let new = self.provider.write("new.toml", &self.users_toml.replace(from, to));
        fs::rename(new, self.provider.dir.path().join("users.toml")).unwrap();
        wait_until("the users are not reloaded", || reloads() > before);
    }

    fn add_provider_setting(&self, setting: &str) {
        self.reload("[[grant]]", &format!("{setting}\n[[grant]]"));
    }

    fn restore_users(&self) {
        self.reload("", "");
    }

    /// Returns the parameters of the redirect to the provider, and the cookie of the attempt.
    pub(super) fn begin_login(&self, cookie: &str) -> (HashMap<String, String>, String) {
        let (_, location, cookies) = visit(&self.server, &format!("{SESSION_PATH}/p"), cookie);
        let parameters = Url::parse(&location).unwrap().query_pairs().into_owned().collect();
        (parameters, cookies[0].clone())
    }

    /// Returns the status and the cookies of the response that completes an SSO login.
    pub(super) fn try_login(&self, subject: &str) -> (u16, Vec<String>) {
        let (parameters, attempt) = self.begin_login("");
        let id_token = self.provider.token(subject, Some(&parameters["nonce"]));
        let tokens = json!({"id_token": id_token, "access_token": "opaque"});
        self.provider.serve("/token", tokens.to_string());
        let callback = format!("{SESSION_PATH}/p/done?code=c&state={}", parameters["state"]);
        let (status, _, cookies) = visit(&self.server, &callback, &attempt);
        (status, cookies)
    }

    pub(super) fn login(&self, subject: &str) -> String {
        let (status, cookies) = self.try_login(subject);
        assert_eq!(status, 303);
        cookies[0].clone()
    }

    fn login_with_password(&self) -> String {
        let form = [("name", "local"), ("password", "secret")];
        let response = tests::http::client()
            .post(self.server.url(SESSION_PATH))
            .form(&form)
            .send()
            .unwrap();
        response.headers()["set-cookie"].to_str().unwrap().to_owned()
    }

    /// Returns the cookies that the response sets.
    pub(super) fn logout(&self, cookie: &str) -> Vec<String> {
        let response = tests::http::client()
            .delete(self.server.url(SESSION_PATH))
            .header("cookie", cookie)
            .send()
            .unwrap()
            .error_for_status()
            .unwrap();
        let cookies = response.headers().get_all("set-cookie").iter();
        cookies.map(|value| value.to_str().unwrap().to_owned()).collect()
    }

    fn status(&self, cookie: &str) -> u16 {
        visit(&self.server, "/select/ui/about", cookie).0
    }

    /// A session that starts in the same second as a revocation ends with it, so this may take several attempts.
    fn assert_can_login(&self, subject: &str) {
        wait_until("a new session is not accepted", || {
            self.status(&self.login(subject)) == 200
        });
    }
}

#[test]
fn undoing_a_change_does_not_bring_sessions_back() {
    let mut sso = SsoServer::start();
    let cookies = [sso.login("ann"), sso.login_with_password()];
    let statuses = || cookies.each_ref().map(|cookie| sso.status(cookie));
    assert_eq!(statuses(), [200, 200]);
    sso.reload("12h", "11h");
    assert_eq!(statuses(), [401, 200]);
    sso.reload("'local'", "'renamed'");
    assert_eq!(statuses(), [401, 401]);
    sso.restore_users();
    assert_eq!(statuses(), [401, 401]);

    let cookie = sso.login("ann");
    assert_eq!(sso.status(&cookie), 200);
    sso.reload(&"k".repeat(32), &"x".repeat(32));
    sso.restore_users();
    assert_eq!(sso.status(&cookie), 401);
    sso.assert_can_login("ann");

    // A logout waits until all revocations so far are stored.
    sso.logout(&sso.login("bob"));
    sso.server.kill();
    sso.server.start_again();
    assert_eq!(
        [&cookies[0], &cookies[1], &cookie].map(|cookie| sso.status(cookie)),
        [401; 3]
    );
}

#[test]
fn logout_ends_copies_of_the_cookie_but_no_other_session() {
    let mut sso = SsoServer::start();
    let sso_sessions = [sso.login("ann"), sso.login("ann")];
    let password_sessions = [sso.login_with_password(), sso.login_with_password()];
    for [ended, other] in [sso_sessions, password_sessions] {
        sso.logout(&ended);
        assert_eq!([sso.status(&ended), sso.status(&other)], [401, 200]);
        sso.server.kill();
        sso.server.start_again();
        assert_eq!([sso.status(&ended), sso.status(&other)], [401, 200]);
    }
}

#[test]
fn a_denied_user_is_locked_out_and_others_are_not() {
    let sso = SsoServer::start();
    let ann = sso.login("ann");
    let bob = sso.login("bob");
    let token = sso.provider.token("ann", None);
    assert_eq!(status_with_token(&sso.server, &token), 200);

    sso.add_provider_setting("denied_users = ['ann']");
    assert_eq!([sso.status(&ann), sso.status(&bob)], [401, 200]);
    assert_eq!(status_with_token(&sso.server, &token), 403);
    assert_eq!(sso.try_login("ann").0, 403);

    sso.restore_users();
    assert_eq!(sso.status(&ann), 401);
    sso.assert_can_login("ann");
}

#[test]
fn a_session_from_an_unverified_address_ends_with_the_setting_that_allowed_it() {
    let sso = SsoServer::start_with(MockProvider::start(), "claim = 'email'\nvalue = 'ann@example.com'");
    let userinfo = json!({"sub": "ann", "email": "ann@example.com"});
    sso.provider.serve("/userinfo", userinfo.to_string());
    assert_eq!(sso.try_login("ann").0, 403);
    sso.add_provider_setting("assume_email_verified = true");
    let cookie = sso.login("ann");
    assert_eq!(sso.status(&cookie), 200);
    sso.restore_users();
    assert_eq!(sso.status(&cookie), 401);
}

#[test]
fn sessions_not_before_survives_a_restart() {
    let mut sso = SsoServer::start();
    let cookie = sso.login("ann");
    let local = sso.login_with_password();
    let now = format_rfc3339(i64::try_from(UnixNanos::now().0).unwrap());
    sso.add_provider_setting(&format!("sessions_not_before = {now}"));
    assert_eq!(sso.status(&cookie), 401);
    sso.server.stop();
    sso.server.start_again();
    assert_eq!([sso.status(&cookie), sso.status(&local)], [401, 200]);
    sso.assert_can_login("ann");
}

#[test]
fn a_stream_ends_when_its_token_expires() {
    const TOLERATED_CLOCK_SKEW_SECS: u64 = 30;
    let sso = SsoServer::start();
    let tail = eventually(|| {
        let expires_at = UnixNanos::now().0 / 1_000_000_000 + 2 - TOLERATED_CLOCK_SKEW_SECS;
        let claims = json!({"iss": sso.provider.url, "aud": "vt", "sub": "ann", "exp": expires_at});
        let header = json!({"alg": "ES256", "kid": "k-1"});
        let token = sso.provider.sign_jwt(&URL_SAFE_NO_PAD, &header, &claims);
        try_open_tail(&sso.server, "authorization", &format!("Bearer {token}"))
    });
    assert_ends(tail, "expiry");
}

#[test]
fn the_audit_log_has_the_subject_of_a_session() {
    let sso = SsoServer::start();
    let cookie = sso.login("ann");
    let export = "/select/export?start=2020-01-01T00:00:00Z&end=2020-01-02T00:00:00Z";
    assert_eq!(visit(&sso.server, export, &cookie).0, 200);
    sso.logout(&cookie);
    let log = fs::read_to_string(sso.provider.dir.path().join("audit.jsonl")).unwrap();
    let entries = log.lines().map(|line| serde_json::from_str::<Value>(line).unwrap());
    let found: Value = entries
        .map(|entry| json!([entry["event"]["action"], entry["user"]["id"]]))
        .collect();
    assert_eq!(
        found,
        json!([["sign-in", "ann"], ["export", "ann"], ["sign-out", "ann"]])
    );
}
