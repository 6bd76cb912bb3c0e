//! The multi-level setup of VictoriaTraces, in which `--storageNode` lists other deployments instead of storage nodes.

use super::credentials::{RemoteCredentials, Secret, watch_secret};
use super::failure::is_query_node;
use super::settings::{FederationConfigError, FederationSettings, MemberCoverage, MemberSettings, new_client};
use clap::Args;
use common_base::tls::{CallerTlsConfig, StorageNodeTlsConfig};
use common_cluster::ClusterView as _;
use common_server::rpc::{RemoteClusterView, StorageNodesConfig};
use futures::future::join_all;
use std::time::Duration;
use tokio::time::timeout;

/// A running cluster sends its state within this time, so its nodes are not probed.
const DETECTION_INTERVAL: Duration = Duration::from_secs(1);

/// The credentials for the members in `--storageNode`.
#[derive(Args, Clone, PartialEq, Debug, Default)]
pub struct MemberCredentialsConfig {
    /// Bearer token for the federation members in --storageNode, which are then vtselect or vtsingle nodes. This and the
    /// other credential flags take one value for all addresses, or one for each
    #[arg(long = "storageNode.bearerToken", value_name = "TOKEN")]
    pub storage_node_bearer_token: Vec<String>,
    /// File with the value of --storageNode.bearerToken. It is reloaded when it changes
    #[arg(long = "storageNode.bearerTokenFile", value_name = "FILE")]
    pub storage_node_bearer_token_file: Vec<String>,
    /// Basic auth username for the federation members in --storageNode
    #[arg(long = "storageNode.username", value_name = "NAME")]
    pub storage_node_username: Vec<String>,
    /// File with the value of --storageNode.username. It is reloaded when it changes
    #[arg(long = "storageNode.usernameFile", value_name = "FILE")]
    pub storage_node_username_file: Vec<String>,
    /// Basic auth password for the federation members in --storageNode
    #[arg(long = "storageNode.password", value_name = "PASSWORD")]
    pub storage_node_password: Vec<String>,
    /// File with the value of --storageNode.password. It is reloaded when it changes
    #[arg(long = "storageNode.passwordFile", value_name = "FILE")]
    pub storage_node_password_file: Vec<String>,
}

impl MemberCredentialsConfig {
    /// Storage nodes take no such credentials, so any of them declares that the addresses are members.
    pub(crate) fn is_set(&self) -> bool {
        *self != Self::default()
    }

    fn for_address(&self, index: usize, count: usize) -> Result<RemoteCredentials, FederationConfigError> {
        let secret = |values: &[String], files: &[String]| -> Result<Option<Secret>, FederationConfigError> {
            match (value_for(values, index, count)?, value_for(files, index, count)?) {
                (value, None) => Ok(value.map(Secret::from)),
                (None, Some(file)) => watch_secret(file.into()).map(Some),
                (Some(_), Some(_)) => Err(FederationConfigError::Invalid(
                    "a credential is given both as a value and as a file",
                )),
            }
        };
        RemoteCredentials::new(
            secret(&self.storage_node_bearer_token, &self.storage_node_bearer_token_file)?,
            secret(&self.storage_node_username, &self.storage_node_username_file)?,
            secret(&self.storage_node_password, &self.storage_node_password_file)?,
        )
    }
}

/// Returns the value of a list flag for one of `count` addresses.
fn value_for(values: &[String], index: usize, count: usize) -> Result<Option<String>, FederationConfigError> {
    let value = match values.len() {
        0 | 1 => values.first(),
        length if length == count => values.get(index),
        _ => {
            return Err(FederationConfigError::Invalid(
                "each credential flag needs one value, or one for each address",
            ));
        }
    };
    Ok(value.filter(|value| !value.is_empty()).cloned())
}

/// Makes each address a member of that name. Must be called within a Tokio runtime.
pub(super) fn to_settings(
    nodes: &StorageNodesConfig,
    credentials: &MemberCredentialsConfig,
) -> Result<FederationSettings, FederationConfigError> {
    let (scheme, tls) = if nodes.tls.storage_node_tls {
        ("https", caller_tls(nodes.tls.clone()))
    } else {
        ("http", CallerTlsConfig::default())
    };
    let mut settings = FederationSettings::default();
    for (index, addr) in nodes.storage_node.iter().enumerate() {
        let credentials = credentials.for_address(index, nodes.storage_node.len())?;
        settings.members.push(MemberSettings {
            name: addr.clone(),
            mirrors: vec![new_client(&format!("{scheme}://{addr}"), &credentials, &tls)?],
            coverage: MemberCoverage::default(),
        });
    }
    Ok(settings)
}

/// Unlike a storage node, a member may be behind a proxy that speaks only HTTP/1.1.
fn caller_tls(tls: StorageNodeTlsConfig) -> CallerTlsConfig {
    CallerTlsConfig {
        tls: tls.storage_node_tls,
        tls_ca_file: tls.storage_node_tls_ca_file,
        tls_cert_file: tls.storage_node_tls_cert_file,
        tls_key_file: tls.storage_node_tls_key_file,
        tls_server_name: tls.storage_node_tls_server_name,
        tls_insecure_skip_verify: tls.storage_node_tls_insecure_skip_verify,
    }
}

/// Waits until some address responds, and returns true if the addresses are members. Storage nodes take precedence.
pub(crate) async fn are_members(nodes: &StorageNodesConfig, view: &RemoteClusterView) -> bool {
    // Addresses that make no valid URLs can only be storage nodes.
    let settings = to_settings(nodes, &MemberCredentialsConfig::default()).unwrap_or_default();
    let candidates = &settings.members;
    let mut unknown = Vec::from_iter(candidates);
    while !unknown.is_empty() {
        let state = timeout(DETECTION_INTERVAL, view.wait_for_state()).await.ok().flatten();
        if let Some(state) = &state {
            let is_storage_node = |addr: &str| state.members.values().any(|node| node.addr == addr);
            unknown.retain(|candidate| candidates.len() > 1 && !is_storage_node(&candidate.name));
        }
        match find_member(&mut unknown).await {
            Some(_) if view.state().is_none() => return true,
            Some(addr) => tracing::error!(
                %addr,
                "--storageNode mixes storage nodes with a vtselect or vtsingle, which is not queried: move it to \
                 --federation.config"
            ),
            None => {}
        }
        if state.is_some() {
            break;
        }
    }
    false
}

/// Returns the address of a vtselect or vtsingle, and leaves only the candidates that did not respond.
async fn find_member(candidates: &mut Vec<&MemberSettings>) -> Option<String> {
    let mut probes = Vec::new();
    for candidate in std::mem::take(candidates) {
        for client in &candidate.mirrors {
            probes.push(async move { (candidate, is_query_node(client).await) });
        }
    }
    let mut found = None;
    for (candidate, is_member) in join_all(probes).await {
        match is_member {
            Some(true) => found = Some(candidate.name.clone()),
            Some(false) => {}
            None => candidates.push(candidate),
        }
    }
    found
}
