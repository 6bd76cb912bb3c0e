//! Addresses behind names.

use async_trait::async_trait;
use common::rpc::Credentials;

/// Turns `host:port` into addresses.
#[async_trait]
pub trait Names: Send + Sync + 'static {
    /// All addresses of a name, as `ip:port`; none if it is not known now.
    async fn resolve(&self, peer: &str) -> Vec<String>;
}

/// The system's resolver. Nodes are then called with these credentials, whose TLS has to know the names.
#[derive(Clone, Debug, Default)]
pub struct SystemNames(pub Credentials);

#[async_trait]
impl Names for SystemNames {
    async fn resolve(&self, peer: &str) -> Vec<String> {
        self.0.resolve(peer).await.unwrap_or_else(|error| {
            tracing::debug!(%error, peer, "cannot resolve the name of a peer");
            Vec::new()
        })
    }
}
