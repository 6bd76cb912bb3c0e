//! Ended browser sessions between nodes: their messages, and how insert and select nodes read and record them.

use super::{RemoteClusterView, proto};
use crate::access::RevocationStore;
use common_cluster::{ClusterView as _, SessionGroupId, SessionRevocation, SessionRevocations};
use common_macros::boxed_async;
use common_plan::contract::WriteError;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use tokio::time::timeout;

/// The next storage node is tried after this long.
const CALL_TIMEOUT: Duration = Duration::from_secs(1);

/// A node that only federates has no storage nodes, and thus only its own memory. It cannot know which sessions ended
/// before it started, so it accepts none of them.
#[boxed_async]
impl RevocationStore for RemoteClusterView {
    fn revocations(&self) -> Option<Arc<SessionRevocations>> {
        let stored = self.state().map(|state| state.revoked_sessions.clone());
        stored.or_else(|| self.is_stopped().then(|| all_sessions_before(self.created_at).into()))
    }

    async fn commit(&self, revocations: SessionRevocations) -> Result<(), WriteError> {
        if self.is_stopped() {
            return Ok(());
        }
        let mut last_error = WriteError::Unavailable("no storage node responds".to_owned());
        let members = self.state().map(|state| Vec::from_iter(state.members.keys().copied()));
        for id in members.unwrap_or_default() {
            let Some(node) = self.node(id) else { continue };
            match timeout(CALL_TIMEOUT, node.revoke_sessions(revocations.clone())).await {
                Ok(Ok(())) => return Ok(()),
                Ok(Err(error)) => last_error = error,
                Err(_) => {}
            }
        }
        Err(last_error)
    }
}

/// Spares the second of `time` itself, so that a sign-in right after the start is valid.
fn all_sessions_before(time: SystemTime) -> SessionRevocations {
    let second = time.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
    let revocation = SessionRevocation::of_group(SessionGroupId::ALL, second.saturating_sub(1));
    SessionRevocations(vec![revocation])
}

impl From<&SessionRevocations> for proto::SessionRevocations {
    fn from(list: &SessionRevocations) -> Self {
        let revocations = list.0.iter().map(|revocation| proto::SessionRevocation {
            group: revocation.group.0,
            parent: revocation.parent.0,
            started_until: revocation.started_until,
        });
        Self {
            revocations: revocations.collect(),
        }
    }
}

impl From<proto::SessionRevocations> for SessionRevocations {
    fn from(message: proto::SessionRevocations) -> Self {
        let revocations = message.revocations.iter().map(|revocation| SessionRevocation {
            group: SessionGroupId(revocation.group),
            parent: SessionGroupId(revocation.parent),
            started_until: revocation.started_until,
        });
        Self(revocations.collect())
    }
}
