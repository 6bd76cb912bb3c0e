//! What a provider says of itself (OpenID Connect Discovery).

use super::client::Client;
use super::error::{ProviderError, quoted};
use serde::Deserialize;
use url::Url;

#[derive(Deserialize)]
struct Document {
    issuer: String,
    jwks_uri: Option<String>,
    authorization_endpoint: Option<String>,
    token_endpoint: Option<String>,
    end_session_endpoint: Option<String>,
    token_endpoint_auth_methods_supported: Option<Vec<String>>,
}

/// Where people sign in.
pub(super) struct Endpoints {
    pub(super) authorization: Url,
    pub(super) token: Url,
    pub(super) end_session: Option<Url>,
    /// The client's secret goes into the form, and not into a header
    pub(super) secret_in_form: bool,
}

/// Where the provider's keys are.
pub(super) fn keys_url(client: &Client, issuer: &str) -> Result<Url, ProviderError> {
    discover(client, issuer, |document| {
        required(client, "jwks_uri", document.jwks_uri)
    })
}

pub(super) fn endpoints(client: &Client, issuer: &str) -> Result<Endpoints, ProviderError> {
    discover(client, issuer, |document| {
        let methods = document.token_endpoint_auth_methods_supported.unwrap_or_default();
        let offers = |method: &str| methods.iter().any(|offered| offered == method);
        Ok(Endpoints {
            authorization: required(client, "authorization_endpoint", document.authorization_endpoint)?,
            token: required(client, "token_endpoint", document.token_endpoint)?,
            end_session: document
                .end_session_endpoint
                .and_then(|url| client.trust.url(&url).ok()),
            secret_in_form: offers("client_secret_post") && !offers("client_secret_basic"),
        })
    })
}

fn discover<T>(
    client: &Client,
    issuer: &str,
    take: impl FnOnce(Document) -> Result<T, String>,
) -> Result<T, ProviderError> {
    let url = format!("{}/.well-known/openid-configuration", issuer.trim_end_matches('/'));
    // The file of users is refused where this fails.
    let url = client.trust.url(&url).map_err(|_| ProviderError::Away)?;
    client.document(&url, None, |json| {
        let document: Document =
            serde_json::from_str(json).map_err(|error| format!("invalid OIDC discovery document: {error}"))?;
        if document.issuer != issuer {
            let own = quoted(&document.issuer);
            return Err(format!(
                "the provider reports its issuer as {own}, but issuer is set to {issuer:?}: they must be the same"
            ));
        }
        take(document)
    })
}

fn required(client: &Client, name: &str, url: Option<String>) -> Result<Url, String> {
    let url = url.ok_or_else(|| format!("the provider's discovery document has no {name}"))?;
    client.trust.url(&url).map_err(|error| format!("{name} {error}"))
}
