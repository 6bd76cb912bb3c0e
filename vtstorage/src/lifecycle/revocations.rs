//! Keeps ended browser sessions in the metadata store.

use super::MetadataStore;
use common_cluster::{ClusterCommand, SessionRevocations};
use common_macros::boxed_async;
use common_plan::contract::WriteError;
use common_server::access::RevocationStore;
use std::sync::Arc;

/// The revocations of a process that has its own metadata store.
pub struct StoredRevocations(pub Arc<dyn MetadataStore>);

#[boxed_async]
impl RevocationStore for StoredRevocations {
    fn revocations(&self) -> Option<Arc<SessionRevocations>> {
        self.0.state().map(|state| state.revoked_sessions.clone())
    }

    async fn commit(&self, revocations: SessionRevocations) -> Result<(), WriteError> {
        Ok(self.0.commit(ClusterCommand::RevokeSessions(revocations)).await?)
    }
}
