//! What changes of the orders to erase mean. Pure, as all of [`crate::cluster::apply`]; a store that is alone goes by it, too.

use crate::cluster::state::event::{Event, when};
use crate::cluster::state::refused::Refused;
use crate::cluster::{ClusterState, Erasure, ErasureChange, ErasureId, ErasureOrder, ErasureStage, Erasures, NodeId};
use std::collections::BTreeSet;
use std::sync::Arc;

/// So many orders are remembered: the state is written whole with each change.
const MOST: usize = 2_000;

pub(super) fn change(state: &mut ClusterState, change: &ErasureChange) -> Result<Vec<Event>, Refused> {
    let (members, first_day) = (state.members.keys().copied().collect(), state.gone_before());
    let changed = Arc::make_mut(&mut state.erasures).apply(change, &members, first_day)?;
    Ok(when(changed, Event::ErasuresChanged))
}

impl Erasures {
    /// Whether anything has changed. The disks of the `members` keep `first_day` and later ones.
    ///
    /// # Errors
    /// Nothing has changed.
    pub fn apply(
        &mut self,
        change: &ErasureChange,
        members: &BTreeSet<NodeId>,
        first_day: u32,
    ) -> Result<bool, Refused> {
        match change {
            ErasureChange::Order(order) => self.order(order),
            ErasureChange::DoneBy { node, ids } => {
                let done = self.0.iter_mut().filter(|erasure| ids.contains(&erasure.order.id));
                Ok(done.fold(false, |changed, erasure| erasure.done_by.insert(*node) | changed))
            }
            ErasureChange::Finish(id) => Ok(self.advance(*id, ErasureStage::Done, |erasure| {
                erasure.stage == ErasureStage::Erasing
            })),
            ErasureChange::Withdraw(id) => self.withdraw(*id, members),
            ErasureChange::Expire(id) => Ok(self.advance(*id, ErasureStage::Expired, |erasure| {
                erasure.is_in_force() && erasure.is_past(first_day)
            })),
        }
    }

    fn order(&mut self, order: &ErasureOrder) -> Result<bool, Refused> {
        if self.get(order.id).is_some() {
            return Ok(false);
        }
        let number = self.0.last().map_or(1, |last| last.number + 1);
        if self.0.len() >= MOST {
            let oldest = self.0.iter().position(|erasure| !erasure.is_in_force());
            let why =
                || format!("the limit of {MOST} active erasure requests is reached: withdraw some that are complete");
            self.0.remove(oldest.ok_or_else(|| Refused::BadErasure(why()))?);
        }
        self.0.push(Erasure {
            number,
            order: order.clone(),
            stage: ErasureStage::Erasing,
            done_by: BTreeSet::new(),
        });
        Ok(true)
    }

    /// Only once all members have done it: one that had not would keep what the others have erased, or erase what is sent anew.
    fn withdraw(&mut self, id: ErasureId, members: &BTreeSet<NodeId>) -> Result<bool, Refused> {
        let refused = |why: &str| Err(Refused::BadErasure(why.to_owned()));
        match self.get(id) {
            None => refused("the erasure request does not exist"),
            Some(erasure) if erasure.is_in_force() && !members.is_subset(&erasure.done_by) => {
                refused("the erasure request can be withdrawn only after all storage nodes have completed it")
            }
            Some(_) => Ok(self.advance(id, ErasureStage::Withdrawn, Erasure::is_in_force)),
        }
    }

    fn advance(&mut self, id: ErasureId, stage: ErasureStage, may: impl Fn(&Erasure) -> bool) -> bool {
        let found = self.0.iter_mut().find(|erasure| erasure.order.id == id && may(erasure));
        found.map(|erasure| erasure.stage = stage).is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::erasure::Target;
    use crate::ids::TenantId;

    fn order(id: u64) -> ErasureChange {
        ErasureChange::Order(Box::new(ErasureOrder {
            id: ErasureId(id),
            tenant: TenantId(0),
            target: Target::Traces,
            user: Some("ann".to_owned()),
            ordered_at: 100 * 86_400,
            reason: "asked".to_owned(),
            filter_sha256: "f".to_owned(),
            list_sha256: "l".to_owned(),
            entries: 1,
            traces: 1,
            spans: 2,
            days: [98].into(),
        }))
    }

    fn apply(all: &mut Erasures, change: &ErasureChange, first_day: u32) -> Result<bool, Refused> {
        all.apply(change, &[NodeId(1), NodeId(2)].into(), first_day)
    }

    fn done_by(node: u64) -> ErasureChange {
        ErasureChange::DoneBy {
            node: NodeId(node),
            ids: vec![ErasureId(9)],
        }
    }

    #[test]
    fn an_order_is_taken_once_and_withdrawn_only_when_all_members_have_done_it() {
        let (mut all, withdraw) = (Erasures::default(), ErasureChange::Withdraw(ErasureId(9)));
        for change in [order(9), done_by(1), ErasureChange::Finish(ErasureId(9))] {
            assert_eq!(apply(&mut all, &change, 0), Ok(true));
            assert_eq!(apply(&mut all, &change, 0), Ok(false));
            assert!(apply(&mut all, &withdraw, 0).is_err());
        }
        let stored = r#"[{"number":1,"order":{"id":9,"tenant":0,"target":{"what":"traces"},"user":"ann","ordered_at":8640000,"reason":"asked","filter_sha256":"f","list_sha256":"l","entries":1,"traces":1,"spans":2,"days":[98]},"stage":"Done","done_by":[1]}]"#;
        assert_eq!(serde_json::from_str::<Erasures>(stored).unwrap(), all);
        apply(&mut all, &done_by(2), 0).unwrap();
        assert_eq!(apply(&mut all, &withdraw, 0), Ok(true));
        assert_eq!(apply(&mut all, &ErasureChange::Finish(ErasureId(9)), 0), Ok(false));
        assert_eq!(all.in_force().count(), 0);
    }

    #[test]
    fn only_orders_whose_days_are_gone_make_room_for_others() {
        let mut all = Erasures::default();
        (0..MOST as u64).for_each(|id| assert_eq!(apply(&mut all, &order(id), 0), Ok(true)));
        let expire = ErasureChange::Expire(ErasureId(5));
        assert_eq!(apply(&mut all, &expire, 100), Ok(false));
        assert!(apply(&mut all, &order(9_000), 100).is_err());
        assert_eq!(apply(&mut all, &expire, 101), Ok(true));
        assert_eq!(apply(&mut all, &order(9_000), 101), Ok(true));
        assert!(all.get(ErasureId(5)).is_none());
        assert_eq!(all.get(ErasureId(9_000)).unwrap().number, MOST as u64 + 1);
    }
}
