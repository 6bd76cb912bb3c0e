//! Which nodes do not answer the consensus. The library sends a message again and again until a node is there, and that is
//! worth a line in the log only where it goes on for long.

use common::cluster::NodeId;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::Instant;

/// Starts, restarts and elections take less.
const LONG: Duration = Duration::from_secs(10);
/// Failures that are further apart have nothing to do with each other.
const APART: Duration = Duration::from_secs(5);
/// How often the same is said.
const SAY_AGAIN: Duration = Duration::from_secs(10 * 60);

/// A node's failures, one after another.
#[derive(Clone, Copy)]
struct Silence {
    since: Instant,
    last: Instant,
    /// When the log said so
    said: Option<Instant>,
}

/// What came of the last messages to each node.
#[derive(Default)]
pub(super) struct Contacts(Mutex<BTreeMap<NodeId, Silence>>);

/// One message under way. Dropping it means that nobody waits for the answer any longer: it took too long.
pub(super) struct Attempt<'c> {
    contacts: &'c Contacts,
    node: NodeId,
    addr: &'c str,
    is_over: bool,
}

impl Contacts {
    pub(super) fn begin<'c>(&'c self, node: NodeId, addr: &'c str) -> Attempt<'c> {
        Attempt {
            contacts: self,
            node,
            addr,
            is_over: false,
        }
    }

    /// How long the node has been silent, if that is to be said now.
    fn failed(&self, node: NodeId, now: Instant) -> Option<Duration> {
        let mut silences = self.0.lock();
        let fresh = Silence {
            since: now,
            last: now,
            said: None,
        };
        let silence = silences.entry(node).or_insert(fresh);
        if now.duration_since(silence.last) > APART {
            *silence = fresh;
        }
        silence.last = now;
        let silent = now.duration_since(silence.since);
        let is_news = silence.said.is_none_or(|said| now.duration_since(said) >= SAY_AGAIN);
        if silent < LONG || !is_news {
            return None;
        }
        silence.said = Some(now);
        Some(silent)
    }

    /// Whether the log has said that the node is silent.
    fn answered(&self, node: NodeId) -> bool {
        let silence = self.0.lock().remove(&node);
        silence.is_some_and(|silence| silence.said.is_some())
    }
}

impl Attempt<'_> {
    pub(super) fn answered(mut self) {
        self.is_over = true;
        if self.contacts.answered(self.node) {
            tracing::info!(node = %self.node, addr = self.addr, "the storage node is reachable again");
        }
    }

    pub(super) fn failed(mut self, why: &str) {
        self.is_over = true;
        self.say(why);
    }

    fn say(&self, why: &str) {
        if let Some(silent) = self.contacts.failed(self.node, Instant::now()) {
            let (node, seconds) = (self.node, silent.as_secs());
            tracing::warn!(%node, addr = self.addr, why, "the storage node has been unreachable for {seconds} s");
        }
    }
}

impl Drop for Attempt<'_> {
    fn drop(&mut self) {
        if !self.is_over {
            self.say("timed out");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_node_that_is_silent_for_long_is_worth_a_line() {
        let (contacts, node, start) = (Contacts::default(), NodeId(1), Instant::now());
        let after = |seconds| start + Duration::from_secs(seconds);
        let said = |seconds| contacts.failed(node, after(seconds)).is_some();
        assert!((0..10).all(|second| !said(second)), "it may be starting");
        assert!(said(10) && !said(11), "once");
        assert!(contacts.answered(node) && !contacts.answered(node));
        assert!(!said(12) && !said(600) && !said(1_200), "an election now and then");
    }
}
