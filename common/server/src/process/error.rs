//! Errors that prevent a process from starting to serve.

use crate::access::AccessError;
use crate::audit::AuditError;
use crate::rpc::SecretError;
use crate::tenancy::TenancyError;
use common_base::tls::TlsError;

/// A failure in the setup that all binaries share.
#[derive(Debug, thiserror::Error)]
pub enum SetupError {
    /// Setting up a socket or a signal handler failed.
    #[error(transparent)]
    Io(#[from] std::io::Error),
    #[error(transparent)]
    Tls(#[from] TlsError),
    #[error(transparent)]
    Access(#[from] AccessError),
    #[error(transparent)]
    Audit(#[from] AuditError),
    #[error(transparent)]
    Tenancy(#[from] TenancyError),
    #[error(transparent)]
    Secret(#[from] SecretError),
    #[error("no storage node is configured: set --storageNode=host:port")]
    NoStorageNode,
    #[error(
        "this node's cluster includes {node}, but other hosts cannot connect to the default address {listen_addr}: set \
         --listenOnAllInterfaces, or choose an address with --httpListenAddr"
    )]
    UnreachableNode { listen_addr: String, node: String },
}
