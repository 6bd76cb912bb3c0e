//! Flags about other nodes.

use super::credentials::Credentials;
use super::secrets::Secrets;
use crate::reload::Reloaded;
use crate::tls::StorageNodeTlsConfig;
use clap::Args;
use std::io;
use std::path::{Path, PathBuf};

/// Where the storage nodes are, for those that are none.
#[derive(Args, Clone, PartialEq, Debug, Default)]
pub struct StorageNodesConfig {
    /// Comma-separated addresses of storage nodes, as host:port; the flag can be repeated. A host name may resolve to
    /// several nodes. One reachable node is enough: the others are discovered through it
    #[arg(long = "storageNode", value_name = "ADDR", value_parser = node_address)]
    pub storage_node: Vec<String>,
    #[command(flatten)]
    pub tls: StorageNodeTlsConfig,
}

/// What the nodes of a cluster know of each other.
#[derive(Args, Clone, PartialEq, Debug, Default)]
pub struct SecretConfig {
    /// File with the shared secret that cluster nodes use to authenticate each other, the same on all nodes. Without
    /// it, a node trusts anyone who can connect. Each line is a secret: the node sends the first one and accepts all of
    /// them. The file is reloaded when it changes
    #[arg(long = "cluster.secretFile", value_name = "FILE")]
    pub cluster_secret_file: Option<PathBuf>,
}

/// Why there is no secret.
#[derive(Debug, thiserror::Error)]
pub enum SecretError {
    #[error("cannot read the cluster secret from {path:?}: {error}")]
    Unreadable { path: PathBuf, error: io::Error },
    #[error("the cluster secret in {0:?} is empty")]
    Empty(PathBuf),
}

impl SecretConfig {
    /// Reads the secrets now, and whenever the file changes. To be called within a runtime.
    ///
    /// # Errors
    /// When the file cannot be read or holds nothing.
    pub fn credentials(&self) -> Result<Credentials, SecretError> {
        let Some(path) = self.cluster_secret_file.clone() else {
            return Ok(Credentials::new(None));
        };
        let secrets = Reloaded::watch("cluster secret", vec![path.clone()], move || read(&path))?;
        Ok(Credentials::with_secrets(Some(secrets)))
    }
}

fn read(path: &Path) -> Result<Secrets, SecretError> {
    let bytes = std::fs::read(path).map_err(|error| SecretError::Unreadable {
        path: path.to_owned(),
        error,
    })?;
    Secrets::parse(&bytes).ok_or_else(|| SecretError::Empty(path.to_owned()))
}

/// Reads the address of a node: `host:port` with a port that is a number. People also give the one that they see in a browser.
///
/// # Errors
/// For anything else.
pub fn node_address(text: &str) -> Result<String, String> {
    let text = text.trim();
    if text.starts_with("https://") {
        let why = "expected an address such as host:10491; enable TLS with --storageNode.tls, or with --internal.tls \
             between storage nodes";
        return Err(why.to_owned());
    }
    let text = text.strip_prefix("http://").unwrap_or(text).trim_end_matches('/');
    let port = text.rsplit_once(':').filter(|(host, _)| !host.is_empty());
    match port.map(|(_, port)| port.parse::<u16>()) {
        Some(Ok(_)) => Ok(text.to_owned()),
        _ => Err("expected an address such as host:10491 or [::1]:10491".to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_of_nodes_may_be_urls() {
        for text in ["s1:10491", " s1:10491", "http://s1:10491", "http://s1:10491/"] {
            assert_eq!(node_address(text).as_deref(), Ok("s1:10491"), "{text}");
        }
        assert!(node_address("https://s1:10491").is_err_and(|error| error.contains("--storageNode.tls")));
        for text in ["s1", "s1:x", ":10491", "http://s1", "http://s1:10491/x"] {
            assert!(node_address(text).is_err(), "{text}");
        }
    }
}
