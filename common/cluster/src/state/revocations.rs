//! The browser sessions that have ended before their cookies expire.
//!
//! The list is bounded, but never forgets a revocation: it replaces the oldest ones with a wider one. That may end
//! further old sessions, whose users sign in again.

use serde::{Deserialize, Serialize};

/// Every state change sends the whole list to all nodes.
const MAX_REVOCATIONS: usize = 1_000;
/// Keeps one user's sign-outs from filling the list, which would end the sessions of others.
const MAX_REVOCATIONS_PER_USER: usize = 32;
/// No session lasts this long, so widening older revocations ends nothing.
const MAX_AGE_SECS: u64 = 32 * 24 * 3600;

/// A hash that identifies one session, or a set of sessions that can end together.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
#[serde(transparent)]
pub struct SessionGroupId(pub u64);

impl SessionGroupId {
    /// The group of all sessions.
    pub const ALL: Self = Self(0);
}

/// Ends the sessions of a group that started up to some time.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct SessionRevocation {
    pub group: SessionGroupId,
    /// A group that contains `group`: the user of a single session, and otherwise [`SessionGroupId::ALL`].
    pub parent: SessionGroupId,
    /// In seconds since the Unix epoch, inclusive.
    pub started_until: u64,
}

impl SessionRevocation {
    /// Creates the revocation of a group that is not a single session.
    pub fn of_group(group: SessionGroupId, started_until: u64) -> Self {
        Self {
            group,
            parent: SessionGroupId::ALL,
            started_until,
        }
    }

    fn ends(&self, groups: &[SessionGroupId], started_at: u64) -> bool {
        started_at <= self.started_until && (self.group == SessionGroupId::ALL || groups.contains(&self.group))
    }

    /// True if this revocation ends all sessions that `other` ends.
    fn implies(&self, other: &Self) -> bool {
        self.ends(&[other.group, other.parent], other.started_until)
    }
}

/// Revocations, ordered by time. None implies another.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(transparent)]
pub struct SessionRevocations(pub Vec<SessionRevocation>);

impl SessionRevocations {
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// True if a session that belongs to `groups` has ended.
    pub fn has_ended(&self, groups: &[SessionGroupId], started_at: u64) -> bool {
        self.0.iter().any(|revocation| revocation.ends(groups, started_at))
    }

    /// Removes the revocations that `others` imply.
    pub fn subtract(&mut self, others: &Self) {
        self.0.retain(|revocation| !others.implies(revocation));
    }

    /// Adds all of `others`. Returns true if that changed anything.
    pub fn merge(&mut self, others: &Self) -> bool {
        let mut is_changed = false;
        for revocation in &others.0 {
            is_changed |= self.add(*revocation);
        }
        is_changed
    }

    /// Returns false if the list already implies `revocation`.
    pub fn add(&mut self, revocation: SessionRevocation) -> bool {
        if self.implies(&revocation) {
            return false;
        }
        self.insert(revocation);
        let user = revocation.parent;
        if user != SessionGroupId::ALL {
            let mut newest_first = self.0.iter().rev().filter(|other| other.parent == user);
            let excess = newest_first.nth(MAX_REVOCATIONS_PER_USER).copied();
            self.widen(excess, user);
        }
        let is_expired =
            |other: &&SessionRevocation| other.started_until.saturating_add(MAX_AGE_SECS) < revocation.started_until;
        let expired = self.0.iter().rfind(is_expired).copied();
        self.widen(expired, SessionGroupId::ALL);
        // The wider revocation needs an entry too.
        let excess = self.0.iter().rev().nth(MAX_REVOCATIONS - 1).copied();
        self.widen(excess, SessionGroupId::ALL);
        true
    }

    fn implies(&self, revocation: &SessionRevocation) -> bool {
        self.0.iter().any(|other| other.implies(revocation))
    }

    /// Replaces `revocation`, if given, and the earlier ones within `group` with one for all of that group.
    fn widen(&mut self, revocation: Option<SessionRevocation>, group: SessionGroupId) {
        if let Some(revocation) = revocation {
            self.insert(SessionRevocation::of_group(group, revocation.started_until));
        }
    }

    fn insert(&mut self, revocation: SessionRevocation) {
        self.0.retain(|other| !revocation.implies(other));
        let index = self
            .0
            .partition_point(|other| other.started_until <= revocation.started_until);
        self.0.insert(index, revocation);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ANN: SessionGroupId = SessionGroupId(u64::MAX);
    const BOB: SessionGroupId = SessionGroupId(u64::MAX - 1);

    /// The session's number is also its start time.
    fn sign_out(session: u64, user: SessionGroupId) -> SessionRevocation {
        SessionRevocation {
            group: SessionGroupId(session),
            parent: user,
            started_until: session,
        }
    }

    fn has_ended(list: &SessionRevocations, session: u64, user: SessionGroupId) -> bool {
        list.has_ended(&[SessionGroupId(session), user], session)
    }

    #[test]
    fn a_sign_out_ends_one_session_and_is_idempotent() {
        let mut list = SessionRevocations::default();
        assert!(list.add(sign_out(5, ANN)) && !list.add(sign_out(5, ANN)));
        assert_eq!(
            [4, 5, 6].map(|session| has_ended(&list, session, ANN)),
            [false, true, false]
        );
    }

    #[test]
    fn the_sign_outs_of_one_user_never_end_the_sessions_of_another() {
        let mut list = SessionRevocations::default();
        let sessions = 2..2_000;
        for session in sessions.clone() {
            list.add(sign_out(session, ANN));
        }
        assert_eq!(list.0.len(), MAX_REVOCATIONS_PER_USER + 1);
        assert!(sessions.into_iter().all(|session| has_ended(&list, session, ANN)));
        assert!(!has_ended(&list, 1, BOB) && !has_ended(&list, 2_000, ANN));
    }

    #[test]
    fn a_full_list_forgets_nothing() {
        let user = |session: u64| SessionGroupId(10_000 + session % 100);
        // The sessions end in another order than they started.
        let sessions = (0..1_500).map(|index| 1 + index * 7 % 1_500);
        let mut all = SessionRevocations(sessions.map(|session| sign_out(session, user(session))).collect());
        let mut list = SessionRevocations::default();
        assert!(list.merge(&all) && !list.merge(&all));
        assert_eq!(list.0.len(), MAX_REVOCATIONS);
        assert!((1..=1_500).all(|session| has_ended(&list, session, user(session))));
        assert!(!list.has_ended(&[BOB], 1_000));
        all.subtract(&list);
        assert!(all.is_empty());
    }

    #[test]
    fn revocations_of_expired_sessions_share_one_entry() {
        let mut list = SessionRevocations::default();
        for session in [1, 2, 3, 10 + MAX_AGE_SECS] {
            list.add(sign_out(session, ANN));
        }
        let expected = [
            SessionRevocation::of_group(SessionGroupId::ALL, 3),
            sign_out(10 + MAX_AGE_SECS, ANN),
        ];
        assert_eq!(list.0, expected);
    }
}
