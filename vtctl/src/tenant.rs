//! Tenants on the command line: by id, or by a name from the `--tenant.config` of select nodes.

use super::connection::NodeHttpClient;
use super::requests::{self, NodeRequestError};
use super::routing::{self, NodeApi, RoutingError};
use common_model::ids::TenantId;
use serde::Deserialize;
use std::fmt::Display;
use std::str::FromStr;

const ABOUT_PATH: &str = "/select/ui/about";

/// A tenant as given on the command line.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum TenantRef {
    Id(TenantId),
    Name(String),
}

#[derive(Debug, thiserror::Error)]
#[error("expected a tenant id as AccountID:ProjectID, such as 5:0, or a tenant name")]
pub(crate) struct InvalidTenant;

impl FromStr for TenantRef {
    type Err = InvalidTenant;

    fn from_str(text: &str) -> Result<Self, InvalidTenant> {
        if let Ok(id) = text.parse::<TenantId>() {
            return Ok(Self::Id(id));
        }
        // A value without a letter is a mistyped id. A value with `=` is a setting, and `|` separates several tenants.
        let is_reserved = |c: char| matches!(c, '=' | '|') || c.is_control();
        if text.contains(char::is_alphabetic) && !text.contains(is_reserved) {
            Ok(Self::Name(text.to_owned()))
        } else {
            Err(InvalidTenant)
        }
    }
}

/// Error in resolving a tenant name to its id.
#[derive(Debug, thiserror::Error)]
pub(crate) enum TenantLookupError {
    #[error(transparent)]
    Routing(#[from] RoutingError),
    #[error(transparent)]
    Request(#[from] NodeRequestError),
    #[error("unexpected response: {0}")]
    Response(#[from] serde_json::Error),
    #[error("the node has no tenant names (--tenant.config)")]
    NoNames,
}

/// The part of `/select/ui/about` that describes tenants.
#[derive(Deserialize, Default)]
#[serde(default)]
struct AboutResponse {
    /// The tenant of this request.
    tenant: String,
    tenants: Vec<KnownTenant>,
}

#[derive(Deserialize)]
struct KnownTenant {
    id: String,
    name: Option<String>,
}

impl AboutResponse {
    /// Returns the id of the request's tenant if it has a name. A node without `--tenant.config` ignores the requested
    /// name and uses the default tenant, which then has no name.
    fn named_tenant(&self) -> Option<TenantId> {
        let known = self.tenants.iter().find(|known| known.id == self.tenant)?;
        known.name.as_ref().and_then(|_| known.id.parse().ok())
    }
}

/// Resolves a tenant name to its id through a select node. Commands send only ids, so a node that ignores the name
/// never selects the wrong tenant.
pub(crate) async fn resolve_name(
    client: &NodeHttpClient,
    addrs: &[String],
    name: &str,
) -> Result<TenantId, TenantLookupError> {
    let route = routing::locate(client, addrs, NodeApi::Select).await?;
    client.set_tenant(Some(TenantRef::Name(name.to_owned())));
    let response = requests::get(client, &route.addrs, ABOUT_PATH).await;
    client.set_tenant(None);
    let about: AboutResponse = serde_json::from_str(&response?)?;
    about.named_tenant().ok_or(TenantLookupError::NoNames)
}

/// Returns the tenant of the requests that name none, if the node tells this user.
pub(crate) async fn find_default(client: &NodeHttpClient, addrs: &[String]) -> Option<TenantId> {
    let response = requests::get(client, addrs, ABOUT_PATH).await.ok()?;
    serde_json::from_str::<AboutResponse>(&response)
        .ok()?
        .tenant
        .parse()
        .ok()
}

/// Names a tenant in a message. `None` is a default tenant whose id is not known.
pub(crate) fn describe_tenant(id: Option<impl Display>) -> String {
    id.map_or_else(|| "your default tenant".to_owned(), |id| format!("tenant {id}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_tenant_is_an_id_or_a_name() {
        let parse = |text: &str| text.parse::<TenantRef>().ok();
        assert_eq!(parse("5"), Some(TenantRef::Id(TenantId::new(5, 0))));
        for name in ["shop", "team-7", "東京"] {
            assert_eq!(parse(name), Some(TenantRef::Name(name.to_owned())));
        }
        for invalid in ["", "5:", "-1", "4294967296", "retention=3d", "a|b", "a\nb"] {
            assert_eq!(parse(invalid), None, "{invalid:?}");
        }
    }

    #[test]
    fn the_default_tenant_of_a_node_without_names_is_not_used() {
        let tenant = |json: &str| serde_json::from_str::<AboutResponse>(json).unwrap().named_tenant();
        assert_eq!(
            tenant(r#"{"tenant":"5:0","tenants":[{"id":"0:0","name":null},{"id":"5:0","name":"shop"}]}"#),
            Some(TenantId::new(5, 0))
        );
        assert_eq!(tenant(r#"{"tenant":"5:0","tenants":[{"id":"5:0","name":null}]}"#), None);
        assert_eq!(tenant(r#"{"tenant":"0:0","tenants":[]}"#), None);
        assert_eq!(tenant("{}"), None);
    }
}
