//! A users file that a test changes while its servers run.

use crate::{path_flag, sha256};
use std::fs;
use tempfile::TempDir;
use tests::process::Server;
use tests::wait::{ensure, eventually};

pub(crate) const PASSWORD: &str = "open sesame";
const SESSION_PATH: &str = "/select/ui/session";

/// Returns the section of a user in the tenant 0:0 who signs in with [`PASSWORD`]. Each call makes a new hash.
pub(crate) fn password_user(name: &str, permissions: &[&str]) -> String {
    let hash = bcrypt::hash(PASSWORD, 4).unwrap();
    format!("[[user]]\nname = '{name}'\npassword_hash = '{hash}'\npermissions = {permissions:?}\ntenants = ['0:0']\n")
}

/// Returns the section of a user in the tenant 0:0 whose token is their name.
pub(crate) fn token_user(name: &str, permissions: &[&str]) -> String {
    let digest = sha256(name);
    format!("[[user]]\nname = '{name}'\ntoken_sha256 = '{digest}'\npermissions = {permissions:?}\ntenants = ['0:0']\n")
}

/// Returns the cookie of a new session.
pub(crate) fn sign_in(server: &Server, name: &str) -> String {
    sign_in_with(server, name, PASSWORD)
}

pub(crate) fn sign_in_with(server: &Server, name: &str, password: &str) -> String {
    let form = [("name", name), ("password", password)];
    let response = tests::http::client()
        .post(server.url(SESSION_PATH))
        .form(&form)
        .send()
        .unwrap();
    let set_cookie = response.headers()["set-cookie"].to_str().unwrap();
    set_cookie.split(';').next().unwrap().to_owned()
}

pub(crate) fn sign_out(server: &Server, cookie: &str) {
    // A new cluster reports an error until it knows that all its nodes can record this.
    eventually(|| {
        let request = tests::http::client()
            .delete(server.url(SESSION_PATH))
            .header("cookie", cookie);
        request
            .send()
            .and_then(|response| response.error_for_status())
            .map_err(|error| error.to_string())
    });
}

pub(crate) struct UsersFile {
    dir: TempDir,
}

impl UsersFile {
    pub(crate) fn new(text: &str) -> Self {
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join("users.toml"), text).unwrap();
        fs::write(dir.path().join("secret"), tests::cluster::SECRET).unwrap();
        Self { dir }
    }

    pub(crate) fn flag(&self) -> String {
        path_flag("auth.config", &self.dir.path().join("users.toml"))
    }

    /// Returns the flag for the cluster secret, which a cluster with users needs.
    pub(crate) fn secret_flag(&self) -> String {
        path_flag("cluster.secretFile", &self.dir.path().join("secret"))
    }

    /// Changes the file for the first time, and waits until `servers` have loaded it.
    pub(crate) fn replace(&self, text: &str, servers: &[&Server]) {
        let new = self.dir.path().join("new.toml");
        fs::write(&new, text).unwrap();
        fs::rename(new, self.dir.path().join("users.toml")).unwrap();
        for server in servers {
            eventually(|| {
                ensure(
                    server.log().contains("reloaded the users"),
                    "the users are not reloaded",
                )
            });
        }
    }
}
