//! Resolves the host names of peers.

use common_macros::boxed_async;
use common_server::rpc::NodeCredentials;

/// Resolves `host:port` to addresses.
#[boxed_async]
pub trait PeerResolver: Send + Sync + 'static {
    /// Returns all addresses of a name as `ip:port`, or an empty list if it cannot be resolved now.
    async fn resolve(&self, peer: &str) -> Vec<String>;
}

/// The system's DNS resolver. It resolves through the credentials that are later used to connect, because TLS needs to
/// know the host name of each address.
#[derive(Clone, Debug, Default)]
pub struct SystemPeerResolver(pub NodeCredentials);

#[boxed_async]
impl PeerResolver for SystemPeerResolver {
    async fn resolve(&self, peer: &str) -> Vec<String> {
        self.0.resolve(peer).await.unwrap_or_else(|error| {
            tracing::debug!(%error, peer, "cannot resolve the name of a peer");
            Vec::new()
        })
    }
}
