//! The secrets shared by the nodes of a cluster. Keys that all nodes need are derived from them, so that nobody has to
//! configure those keys.

use std::fmt;
use std::sync::Arc;

/// Gives access to the current cluster secrets, the primary one first. The list is empty if the cluster has no secret.
/// Cheap to clone.
#[derive(Clone)]
pub struct ClusterSecrets(Arc<dyn Fn() -> Vec<Vec<u8>> + Send + Sync>);

impl ClusterSecrets {
    /// `load` is called on every access, because the secrets may be rotated while the process runs.
    pub fn new(load: impl Fn() -> Vec<Vec<u8>> + Send + Sync + 'static) -> Self {
        Self(Arc::new(load))
    }

    pub(super) fn current(&self) -> Vec<Vec<u8>> {
        (self.0)()
    }
}

/// No secrets, for a process that is not part of a cluster.
impl Default for ClusterSecrets {
    fn default() -> Self {
        Self::new(Vec::new)
    }
}

impl fmt::Debug for ClusterSecrets {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ClusterSecrets")
    }
}
