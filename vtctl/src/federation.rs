//! Adds the members of a federation to `vtctl status`. Only select nodes know them.

use super::connection::NodeHttpClient;
use super::requests;
use super::routing::{self, NodeApi};
use common_server::api::federation::{FEDERATION_STATUS_PATH, FederationMemberStatus, FederationStatusResponse};
use std::time::Duration;

/// The status of the storage must not wait long for a select node that is down.
const SELECT_NODE_TIMEOUT: Duration = Duration::from_secs(3);

/// Returns the members of the select node to which `addrs` lead, or none if no such node responds.
pub(crate) async fn find_members(client: &NodeHttpClient, addrs: &[String]) -> Vec<FederationMemberStatus> {
    let request = async {
        let route = routing::locate(client, addrs, NodeApi::Select).await.ok()?;
        Some(fetch_members(client, &route.addrs).await)
    };
    let members = tokio::time::timeout(SELECT_NODE_TIMEOUT, request).await;
    members.ok().flatten().unwrap_or_default()
}

/// Returns no members if the request fails.
pub(crate) async fn fetch_members(client: &NodeHttpClient, addrs: &[String]) -> Vec<FederationMemberStatus> {
    let body = requests::get(client, addrs, FEDERATION_STATUS_PATH).await;
    let status = serde_json::from_str::<FederationStatusResponse>(&body.unwrap_or_default());
    status.map(|status| status.members).unwrap_or_default()
}

/// Appends the field `federation` to a JSON object. Parsing the object would lose the order of its fields.
pub(crate) fn add_to_status(status: &str, members: &[FederationMemberStatus]) -> serde_json::Result<String> {
    let Some(fields) = status.trim_end().strip_suffix('}').filter(|_| !members.is_empty()) else {
        return Ok(status.to_owned());
    };
    let separator = if fields.trim() == "{" { "" } else { "," };
    let members = serde_json::to_string(members)?;
    Ok(format!("{fields}{separator}\"federation\":{members}}}"))
}
