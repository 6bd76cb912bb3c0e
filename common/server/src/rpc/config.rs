//! Flags for connecting to other nodes.

use super::credentials::NodeCredentials;
use super::secrets::SharedSecretSet;
use crate::access::AccessConfig;
use clap::Args;
use common_base::config::ListenAddr;
use common_base::reload::HotReloaded;
use common_base::tls::StorageNodeTlsConfig;
use std::io;
use std::path::{Path, PathBuf};

/// The addresses of the storage nodes, for processes that are not storage nodes themselves.
#[derive(Args, Clone, PartialEq, Debug, Default)]
pub struct StorageNodesConfig {
    /// Comma-separated addresses of storage nodes, as host:port; the flag can be repeated. A host name may resolve to
    /// several nodes. One reachable node is enough: the others are discovered through it
    #[arg(long = "storageNode", value_name = "ADDR", value_parser = node_address)]
    pub storage_node: Vec<String>,
    #[command(flatten)]
    pub tls: StorageNodeTlsConfig,
}

/// The shared secret that the nodes of a cluster authenticate each other with.
#[derive(Args, Clone, PartialEq, Debug, Default)]
pub struct SecretConfig {
    /// File with the shared secret that cluster nodes use to authenticate each other, the same on all nodes. A node
    /// that listens beyond loopback or has users needs it, unless it uses mutual TLS. Each line is a secret: the node
    /// sends the first one and accepts all of them. The file is reloaded when it changes
    #[arg(long = "cluster.secretFile", value_name = "FILE")]
    pub cluster_secret_file: Option<PathBuf>,
}

/// An error from loading the cluster secret.
#[derive(Debug, thiserror::Error)]
pub enum SecretError {
    #[error("cannot read the cluster secret from {path:?}: {error}")]
    Unreadable { path: PathBuf, error: io::Error },
    #[error("the cluster secret in {0:?} is empty")]
    Empty(PathBuf),
    #[error(
        "a cluster node that listens beyond loopback or has users must authenticate its peers: set --cluster.secretFile \
         to a file with the same random secret on all nodes, or use mutual TLS. In a running cluster, also set \
         --cluster.secretOptional on the storage nodes until all nodes have the secret"
    )]
    Required,
}

impl SecretConfig {
    /// Checks that the nodes of this cluster can tell each other from strangers, who could otherwise read all tenants.
    ///
    /// # Errors
    /// Fails if the node has neither a secret nor mutual TLS, unless it has no users and listens on loopback.
    pub fn check_required(
        &self,
        listen_addr: &ListenAddr,
        access: &AccessConfig,
        has_mutual_tls: bool,
    ) -> Result<(), SecretError> {
        let is_needed = listen_addr.is_exposed() || access.auth_config.is_some();
        if is_needed && self.cluster_secret_file.is_none() && !has_mutual_tls {
            return Err(SecretError::Required);
        }
        Ok(())
    }

    /// Reads the secrets now, and again whenever the file changes. Must be called within a Tokio runtime.
    ///
    /// # Errors
    /// Fails if the file cannot be read or is empty.
    pub fn credentials(&self) -> Result<NodeCredentials, SecretError> {
        let Some(path) = self.cluster_secret_file.clone() else {
            return Ok(NodeCredentials::new(None));
        };
        let secrets = HotReloaded::watch("cluster secret", vec![path.clone()], move || read_secrets(&path))?;
        Ok(NodeCredentials::with_secrets(Some(secrets)))
    }
}

fn read_secrets(path: &Path) -> Result<SharedSecretSet, SecretError> {
    let bytes = std::fs::read(path).map_err(|error| SecretError::Unreadable {
        path: path.to_owned(),
        error,
    })?;
    SharedSecretSet::parse(&bytes).ok_or_else(|| SecretError::Empty(path.to_owned()))
}

/// The reason why a string is not a node address.
#[derive(Debug, PartialEq, thiserror::Error)]
pub enum NodeAddressError {
    #[error(
        "expected an address such as host:10491; enable TLS with --storageNode.tls, or with --internal.tls \
         between storage nodes"
    )]
    Https,
    #[error("expected an address such as host:10491 or [::1]:10491")]
    Malformed,
}

/// Parses a node address: `host:port` with a numeric port. An `http://` URL copied from a browser is accepted too.
///
/// # Errors
/// Fails for any other input.
pub fn node_address(text: &str) -> Result<String, NodeAddressError> {
    let text = text.trim();
    if text.starts_with("https://") {
        return Err(NodeAddressError::Https);
    }
    let text = text.strip_prefix("http://").unwrap_or(text).trim_end_matches('/');
    let port = text.rsplit_once(':').filter(|(host, _)| !host.is_empty());
    match port.map(|(_, port)| port.parse::<u16>()) {
        Some(Ok(_)) => Ok(text.to_owned()),
        _ => Err(NodeAddressError::Malformed),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn node_addresses_may_be_urls() {
        for text in ["s1:10491", " s1:10491", "http://s1:10491", "http://s1:10491/"] {
            assert_eq!(node_address(text).as_deref(), Ok("s1:10491"), "{text}");
        }
        assert!(node_address("https://s1:10491").is_err_and(|error| error.to_string().contains("--storageNode.tls")));
        for text in ["s1", "s1:x", ":10491", "http://s1", "http://s1:10491/x"] {
            assert!(node_address(text).is_err(), "{text}");
        }
    }
}
