//! Two nodes that have both begun the consensus anew after the same loss: both were told to, or one could not see that the other
//! had. The cluster has split then, and each part would say that all is well as soon as it has given up the other.

use super::boot_instant::BootInstant;
use super::forced_recovery::next;
use common::cluster::{ClusterId, NodeId};
use parking_lot::Mutex;
use std::time::Duration;

/// The other part calls again and again. When it has been silent for so long, it has ended.
const SILENCE: Duration = Duration::from_secs(30);

/// Who has begun the consensus `own` and who `other`, if both come after the same one. The first one has the id of the `cluster`.
pub(super) fn beginners(
    cluster: ClusterId,
    (own, other): (ClusterId, ClusterId),
    members: &[NodeId],
) -> Option<(NodeId, NodeId)> {
    let beginner =
        |before: ClusterId, id: ClusterId| members.iter().copied().find(|member| next(before, *member) == id);
    let later = members.iter().map(|member| next(cluster, *member));
    let mut before = std::iter::once(cluster).chain(later);
    before.find_map(|before| Some((beginner(before, own)?, beginner(before, other)?)))
}

/// The address of the node that has begun the consensus of the other part, and when that part was heard of.
#[derive(Debug, Default)]
pub(crate) struct Rival(Mutex<Option<(BootInstant, String)>>);

impl Rival {
    /// Whether it is news.
    pub(super) fn heard(&self, addr: &str) -> bool {
        self.0.lock().replace((BootInstant::now(), addr.to_owned())).is_none()
    }

    /// Its address, if there is one now.
    pub(crate) fn addr(&self) -> Option<String> {
        let mut heard = self.0.lock();
        if heard.as_ref().is_some_and(|(at, _)| at.elapsed() >= SILENCE) {
            *heard = None;
        }
        heard.as_ref().map(|(_, addr)| addr.clone())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_are_known_also_after_an_earlier_loss() {
        let [one, two, three] = [1, 2, 3].map(NodeId);
        let (cluster, members) = (ClusterId(1), [one, two, three]);
        let of = |own, other| beginners(cluster, (own, other), &members);
        assert_eq!(of(next(cluster, one), next(cluster, two)), Some((one, two)));
        let before = next(cluster, three);
        assert_eq!(of(next(before, two), next(before, one)), Some((two, one)));
        assert_eq!(
            of(next(before, two), next(cluster, one)),
            None,
            "one comes after the other loss"
        );
        assert_eq!(of(cluster, next(cluster, one)), None, "it follows");
    }
}
