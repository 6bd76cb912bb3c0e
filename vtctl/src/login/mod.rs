//! `vtctl login`, `logout` and `token`: signing in through the server's identity provider.

mod error;
mod oauth;
mod store;
mod tokens;

pub(crate) use error::LoginError;
pub(crate) use store::LoginFile;

use crate::connection::NodeHttpClient;
use crate::credentials::{Credentials, bearer_header};
use crate::requests::{self, NodeRequestError};
use clap::Args;
use common_base::error_code::ErrorCode;
use common_server::access::DeviceLoginOption;
use error::printable;
use oauth::OAuthClient;
use serde::{Deserialize, Serialize};
use std::io::{self, Write as _};
use std::path::{self, PathBuf};
use store::StoredLogin;

#[derive(Args, Clone, PartialEq, Eq, Debug)]
pub(crate) struct LoginArguments {
    /// Name of the identity provider, if the server has several
    #[arg(long, value_name = "NAME")]
    provider: Option<String>,
    /// PEM file with the CA certificates for verifying the identity provider. Default: the system's trusted CAs
    #[arg(long = "providerCAFile", value_name = "FILE")]
    provider_ca_file: Option<PathBuf>,
}

/// The output of `vtctl login`.
#[derive(Serialize)]
pub(crate) struct LoginSummary {
    server: String,
    /// Unknown if the user lacks the `select` permission.
    #[serde(flatten)]
    user: Option<SignedInUser>,
}

/// The part of `/select/ui/about` that describes the user.
#[derive(Serialize, Deserialize)]
struct SignedInUser {
    user: Option<String>,
    rights: Vec<String>,
    /// The tenant of commands that name none.
    tenant: String,
}

/// The output of `vtctl logout`.
#[derive(Serialize)]
pub(crate) struct LogoutSummary {
    signed_out_of: Vec<String>,
}

/// The part of `/select/ui/session` that vtctl uses.
#[derive(Deserialize)]
struct LoginOptions {
    device_logins: Vec<DeviceLoginOption>,
}

/// Signs in at the first of `addrs` that serves the sign-in settings, and stores the login for that address.
pub(crate) async fn login(
    client: &NodeHttpClient,
    addrs: &[String],
    arguments: &LoginArguments,
) -> Result<LoginSummary, LoginError> {
    let (addr, options) = fetch_options(&client.with_credentials(Credentials::Anonymous), addrs).await?;
    let settings = choose_provider(options.device_logins, arguments.provider.as_deref())?;
    let server = client.server_url(addr)?;
    let file = LoginFile::for_server(&server)?;
    // Fail before the user has signed in if the login cannot be stored.
    drop(file.lock()?);
    // Later commands may run in another directory.
    let ca_file = arguments.provider_ca_file.as_deref().map(path::absolute).transpose()?;
    let signed_in = run_blocking(move || {
        let oauth_client = OAuthClient::discover(settings, ca_file)?;
        Ok((oauth_client.sign_in()?, oauth_client))
    });
    let (tokens, oauth_client) = signed_in.await?;
    let user = check_token(client, addr, &tokens.bearer_token).await?;
    if tokens.refresh_token.is_none() {
        warn("the identity provider issued no refresh token, so this login ends when its token expires");
    }
    if client.has_explicit_credentials() {
        warn("--bearerTokenFile and --username, also from environment variables, take precedence over this login");
    }
    file.save(&StoredLogin {
        server: server.clone(),
        client: oauth_client,
        tokens,
    })?;
    Ok(LoginSummary { server, user })
}

/// Runs requests to the identity provider, whose client must not be used in an async task.
async fn run_blocking<T: Send + 'static>(
    requests: impl FnOnce() -> Result<T, LoginError> + Send + 'static,
) -> Result<T, LoginError> {
    tokio::task::spawn_blocking(requests)
        .await
        .map_err(std::io::Error::other)?
}

async fn fetch_options<'a>(
    client: &NodeHttpClient,
    addrs: &'a [String],
) -> Result<(&'a String, LoginOptions), LoginError> {
    let mut failures = Vec::new();
    for addr in addrs {
        let response = requests::get(client, std::slice::from_ref(addr), "/select/ui/session").await;
        match response.map(|body| serde_json::from_str(&body)) {
            Ok(Ok(options)) => return Ok((addr, options)),
            Ok(Err(error)) => failures.push(format!("{addr}: unexpected response: {error}")),
            // The usual advice for these statuses, to sign in, would be circular.
            Err(NodeRequestError::Rejected {
                status: status @ (401 | 403),
                ..
            }) => {
                failures.push(format!("{addr}: status {status}"));
            }
            Err(error) => failures.push(error.to_string()),
        }
    }
    Err(LoginError::NoSettings(failures.join("; ")))
}

fn choose_provider(mut offered: Vec<DeviceLoginOption>, wanted: Option<&str>) -> Result<DeviceLoginOption, LoginError> {
    if offered.is_empty() {
        return Err(LoginError::NoProvider);
    }
    let names: Vec<&str> = offered.iter().map(|option| option.provider.as_str()).collect();
    let index = match wanted {
        Some(wanted) => names.iter().position(|name| *name == wanted),
        None => (names.len() == 1).then_some(0),
    };
    let index = index.ok_or_else(|| LoginError::ProviderChoice(printable(&names.join(", "))))?;
    Ok(offered.swap_remove(index))
}

/// Checks that the server accepts a new token, and returns its user.
async fn check_token(client: &NodeHttpClient, addr: &str, token: &str) -> Result<Option<SignedInUser>, LoginError> {
    let client = client.with_credentials(Credentials::Token(bearer_header(token)?));
    match requests::get(&client, &[addr.to_owned()], "/select/ui/about").await {
        Ok(body) => Ok(serde_json::from_str(&body).ok()),
        // The user has other permissions than `select`.
        Err(NodeRequestError::Rejected {
            code: Some(ErrorCode::PermissionDenied),
            ..
        }) => Ok(None),
        Err(NodeRequestError::Rejected {
            status: 401 | 403,
            message,
            ..
        }) => Err(LoginError::TokenRejected(printable(&message))),
        Err(error) => Err(LoginError::CheckFailed(error)),
    }
}

/// Deletes the logins to `addrs`, and revokes their refresh tokens.
pub(crate) async fn logout(client: &NodeHttpClient, addrs: &[String]) -> Result<LogoutSummary, LoginError> {
    let mut signed_out_of = Vec::new();
    for addr in addrs {
        let server = client.server_url(addr)?;
        let Some(file) = LoginFile::find(&server) else {
            warn(&format!("you are not signed in to {server}"));
            continue;
        };
        if let Some(login) = file.remove()?
            && let Some(refresh_token) = login.tokens.refresh_token
        {
            match run_blocking(move || login.client.revoke(&refresh_token)).await {
                Ok(true) => {}
                Ok(false) => warn("the refresh token was deleted, but the identity provider cannot revoke it"),
                Err(error) => warn(&format!("the refresh token was deleted, but not revoked: {error}")),
            }
        }
        signed_out_of.push(server);
    }
    Ok(LogoutSummary { signed_out_of })
}

/// Returns a valid token from the login to the first of `addrs` that has one.
pub(crate) async fn token(client: &NodeHttpClient, addrs: &[String]) -> Result<String, LoginError> {
    let file = client.find_login(addrs).ok_or(LoginError::NotSignedIn)?;
    file.token(None).await
}

fn warn(message: &str) {
    // A failed write to stderr must not stop the command.
    let _ = writeln!(io::stderr(), "Warning: {message}.");
}
