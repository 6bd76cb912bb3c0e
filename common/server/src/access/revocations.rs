//! Remembers which sessions have ended. A cookie's signature alone cannot tell: it is valid after a logout, and becomes
//! valid again when a change of the users file is undone. A revocation applies in this process at once, and on other
//! nodes and after a restart once the metadata store has it.

use super::sessions::{SessionCookie, now};
use super::user::{AuthUser, token_digest};
use common_base::backoff::Backoff;
use common_cluster::{SessionGroupId, SessionRevocation, SessionRevocations};
use common_macros::boxed_async;
use common_plan::contract::WriteError;
use parking_lot::Mutex;
use std::collections::HashSet;
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// A logout retries for this long, which outlasts the election of a leader.
const LOGOUT_RETRY_DURATION: Duration = Duration::from_secs(5);
const LOGOUT_BACKOFF: Backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(1));
/// The pause between two attempts to store the remaining revocations in the background.
const PUBLISH_INTERVAL: Duration = Duration::from_secs(1);

/// The durable list of revocations that all nodes of a deployment share.
#[boxed_async]
pub trait RevocationStore: Send + Sync + 'static {
    /// Returns `None` until this node has received the list.
    fn revocations(&self) -> Option<Arc<SessionRevocations>>;

    /// Adds `revocations` durably.
    async fn commit(&self, revocations: SessionRevocations) -> Result<(), WriteError>;
}

/// A set of sessions that can end together. A session belongs to several groups.
pub(super) enum SessionGroup<'a> {
    /// The one session whose cookie has this signature.
    Cookie(&'a [u8]),
    /// The sessions signed with the key that has this fingerprint.
    Key(&'a [u8]),
    /// The sessions of a user with this name and password hash.
    Password(&'a str, &'a str),
    /// The sessions of the provider with this name, under these settings.
    ProviderSettings(&'a str, &'a str),
    /// All sessions of the provider with this name.
    Provider(&'a str),
    /// The sessions of a user, by name or `PROVIDER:SUBJECT`, in any case.
    User(&'a str),
}

impl SessionGroup<'_> {
    /// Ids are stored, so the hashed text must never change.
    pub(super) fn id(&self) -> SessionGroupId {
        let text = match self {
            Self::Cookie(signature) => format!("cookie {}", hex::encode(signature)),
            Self::Key(fingerprint) => format!("key {}", hex::encode(fingerprint)),
            Self::Password(name, hash) => format!("password {name}:{hash}"),
            Self::ProviderSettings(name, settings) => format!("settings {name}:{settings}"),
            Self::Provider(name) => format!("provider {name}"),
            Self::User(name) => format!("user {}", name.to_lowercase()),
        };
        let digest = token_digest(text.as_bytes());
        SessionGroupId(u64::from_be_bytes(digest.first_chunk().copied().unwrap_or_default()))
    }
}

/// A session whose cookie has a valid signature. It may have ended nevertheless.
pub(super) struct SignedSession {
    pub(super) user: Arc<AuthUser>,
    /// In seconds since the Unix epoch.
    pub(super) started_at: u64,
    pub(super) groups: Vec<SessionGroupId>,
}

/// The revocations that a process knows. It survives reloads of the users file.
#[derive(Default)]
pub(super) struct RevocationTracker {
    /// The groups that the current users file defines.
    configured: Mutex<HashSet<SessionGroupId>>,
    /// The revocations of this process that it has not yet seen in the store.
    pending: Mutex<SessionRevocations>,
    store: OnceLock<Arc<dyn RevocationStore>>,
}

impl RevocationTracker {
    /// Starts using `store`. Must be called within a Tokio runtime.
    pub(super) fn share(self: &Arc<Self>, store: Arc<dyn RevocationStore>) {
        if self.store.set(store).is_ok() {
            tokio::spawn(publish_in_background(Arc::downgrade(self)));
        }
    }

    /// Records a new version of the users file. The sessions of the groups that it no longer defines end now.
    pub(super) fn set_configured(&self, groups: HashSet<SessionGroupId>) {
        let mut configured = self.configured.lock();
        for removed in configured.difference(&groups) {
            self.end_group(*removed, now());
        }
        *configured = groups;
    }

    /// Ends the sessions of `group` that started at or before `time`.
    pub(super) fn end_group(&self, group: SessionGroupId, time: u64) {
        self.pending.lock().add(SessionRevocation::of_group(group, time));
    }

    /// Ends the session of a verified cookie, and waits until the store has recorded that. After an error, the session
    /// has ended in this process, which keeps trying to store that.
    pub(super) async fn end_session(&self, cookie: &SessionCookie, started_at: u64) -> Result<(), WriteError> {
        self.pending.lock().add(SessionRevocation {
            group: SessionGroup::Cookie(cookie.signature()).id(),
            parent: SessionGroup::User(&cookie.name).id(),
            started_until: started_at,
        });
        let deadline = Instant::now() + LOGOUT_RETRY_DURATION;
        let mut backoff = LOGOUT_BACKOFF;
        loop {
            match self.publish().await {
                Err(_) if Instant::now() < deadline => sleep(backoff.next_delay()).await,
                outcome => return outcome,
            }
        }
    }

    /// Returns `None` while the stored revocations are unknown.
    pub(super) fn has_ended(&self, session: &SignedSession) -> Option<bool> {
        let is_ended_by = |revocations: &SessionRevocations| revocations.has_ended(&session.groups, session.started_at);
        // In this order, because revocations move from the first list to the second.
        if is_ended_by(&self.pending.lock()) {
            return Some(true);
        }
        match self.store.get() {
            Some(store) => store.revocations().map(|stored| is_ended_by(&stored)),
            None => Some(false),
        }
    }

    /// Sends the revocations that the store lacks.
    async fn publish(&self) -> Result<(), WriteError> {
        let Some(store) = self.store.get() else { return Ok(()) };
        let stored = store.revocations().unwrap_or_default();
        let missing = {
            let mut pending = self.pending.lock();
            pending.subtract(&stored);
            pending.clone()
        };
        if missing.is_empty() {
            return Ok(());
        }
        store.commit(missing).await
    }
}

async fn publish_in_background(tracker: Weak<RevocationTracker>) {
    while let Some(tracker) = tracker.upgrade() {
        // This fails throughout a rolling upgrade, and other messages report an outage of the storage nodes.
        if let Err(error) = tracker.publish().await {
            tracing::debug!(%error, "cannot store ended sessions; retrying");
        }
        drop(tracker);
        sleep(PUBLISH_INTERVAL).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::access::sessions::parse_cookie;
    use crate::access::user::AuthSource;
    use axum::http::HeaderMap;
    use axum::http::header::COOKIE;

    /// Holds `None` while it is unreachable.
    #[derive(Default)]
    struct MemoryRevocationStore(Mutex<Option<SessionRevocations>>);

    #[boxed_async]
    impl RevocationStore for MemoryRevocationStore {
        fn revocations(&self) -> Option<Arc<SessionRevocations>> {
            self.0.lock().clone().map(Arc::new)
        }

        async fn commit(&self, revocations: SessionRevocations) -> Result<(), WriteError> {
            let merged = self.0.lock().as_mut().map(|stored| stored.merge(&revocations));
            merged.map(drop).ok_or(WriteError::Unavailable("down".to_owned()))
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_logout_during_an_outage_fails_and_reaches_other_nodes_afterward() {
        let store = Arc::new(MemoryRevocationStore::default());
        let [node, other_node] = [(); 2].map(|()| Arc::new(RevocationTracker::default()));
        node.share(store.clone());
        other_node.share(store.clone());
        let headers = HeaderMap::from_iter([(COOKIE, "vt_session=YW5u.9.c2ln.YQ".parse().unwrap())]);
        let cookie = parse_cookie(&headers).unwrap();
        let auth_source = AuthSource::File {
            password: None,
            token: None,
        };
        let session = SignedSession {
            user: Arc::new(AuthUser::new("ann".into(), Vec::new(), auth_source)),
            started_at: 5,
            groups: vec![SessionGroup::Cookie(cookie.signature()).id()],
        };

        assert!(node.end_session(&cookie, session.started_at).await.is_err());
        assert_eq!(
            (node.has_ended(&session), other_node.has_ended(&session)),
            (Some(true), None)
        );
        *store.0.lock() = Some(SessionRevocations::default());
        sleep(3 * PUBLISH_INTERVAL).await;
        assert_eq!(
            [&node, &other_node].map(|node| node.has_ended(&session)),
            [Some(true); 2]
        );
        assert!(node.pending.lock().is_empty());
    }

    #[test]
    fn group_ids_do_not_change() {
        assert_eq!(SessionGroup::User("Ann").id(), SessionGroupId(0xe799_0df4_7246_dd1d));
    }
}
