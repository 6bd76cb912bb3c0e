//! Applies the commands of a [`LossAcceptance`].

use super::transfers::accept_loss;
use crate::state::event::{ClusterEvent, event_if};
use crate::{AwaitedNodes, ClusterState, LossAcceptance, NodeId};

pub(super) fn request(state: &mut ClusterState) -> Vec<ClusterEvent> {
    if state.transfers.loss_acceptance.is_some() || state.placement.slots_with_loss().is_empty() {
        return Vec::new();
    }
    state.transfers.loss_acceptance = Some(LossAcceptance {
        since: state.version + 1,
        awaited: AwaitedNodes::all_members(state),
    });
    vec![ClusterEvent::LossAcceptanceChanged]
}

pub(super) fn report(state: &mut ClusterState, node: NodeId, version: u64) -> Vec<ClusterEvent> {
    let acceptance = state.transfers.loss_acceptance.as_mut();
    let counts = acceptance.is_some_and(|acceptance| acceptance.awaited.report(node, version));
    event_if(counts, ClusterEvent::LossAcceptanceChanged)
}

/// Runs after every state change, and accepts the loss if no report is outstanding.
pub(super) fn reconcile(state: &mut ClusterState, events: &[ClusterEvent]) -> Vec<ClusterEvent> {
    let Some(mut acceptance) = state.transfers.loss_acceptance.take() else {
        return Vec::new();
    };
    let slots = state.placement.slots_with_loss();
    // A new owner has fetched nothing yet, and nothing has been fetched from a new member.
    let outdates_reports = |event: &ClusterEvent| {
        matches!(
            event,
            ClusterEvent::Placed(_)
                | ClusterEvent::MemberAdded(_)
                | ClusterEvent::Superseded { .. }
                | ClusterEvent::BranchRejoined(_)
        )
    };
    if events.iter().any(outdates_reports) {
        acceptance.awaited = AwaitedNodes::all_members(state);
    }
    acceptance.awaited.0.retain(|node, _| state.members.contains_key(node));
    if !acceptance.awaited.is_empty() && !slots.is_empty() {
        state.transfers.loss_acceptance = Some(acceptance);
        return Vec::new();
    }
    // Their sources may have gained spans in steps that were already copied. The next transfer compares all steps.
    let running = &mut state.transfers.running;
    running.retain(|_, transfer| transfer.spec.slots.intersection(&slots).is_empty());
    accept_loss(state)
}

#[cfg(test)]
mod tests {
    use crate::testing::state_after_join;
    use crate::{ClusterCommand, ClusterState, Extent, Incarnation, NewMember, NodeId, Slot, plan_loss_recovery};
    use common_model::date::Date;

    fn new_member(id: u64) -> NewMember {
        NewMember {
            id: NodeId(id),
            addr: format!("new-{id}:1"),
            zone: String::new(),
            incarnation: Incarnation(99),
        }
    }

    /// Slot 0 has a loss, whose acceptance is requested.
    fn requested() -> ClusterState {
        let mut state = state_after_join(3, 3);
        let before = state.clone();
        state.apply(&ClusterCommand::RequestLossAcceptance).unwrap();
        assert_eq!(state, before, "nothing is lost yet");
        state.record_lost_spans(&[Slot(0)].into_iter().collect(), Date(5));
        state.apply(&ClusterCommand::RequestLossAcceptance).unwrap();
        state
    }

    fn report(state: &mut ClusterState, nodes: &[u64], version: u64) {
        for node in nodes.iter().copied().map(NodeId) {
            state
                .apply(&ClusterCommand::ReportCopiesFetched { node, version })
                .unwrap();
        }
    }

    fn has_loss(state: &ClusterState) -> bool {
        !state.placement.slots_with_loss().is_empty()
    }

    #[test]
    fn loss_is_accepted_when_all_members_have_fetched_from_all_members() {
        let mut state = requested();
        let first_version = state.version;
        report(&mut state, &[1, 2], first_version);
        state.apply(&ClusterCommand::AddMember(new_member(4))).unwrap();
        let version = state.version;
        report(&mut state, &[1, 2, 3], first_version);
        report(&mut state, &[3, 4], version);
        assert!(has_loss(&state), "two nodes have not asked the new member");
        report(&mut state, &[1, 2], version);
        assert!(!has_loss(&state) && state.transfers.loss_acceptance.is_none());
    }

    #[test]
    fn member_that_is_down_is_awaited_until_it_is_removed() {
        let mut state = requested();
        let node = NodeId(4);
        state.apply(&ClusterCommand::AddMember(new_member(node.0))).unwrap();
        state.apply(&ClusterCommand::SetDown { node }).unwrap();
        let version = state.version;
        report(&mut state, &[1, 2, 3], version);
        assert!(has_loss(&state));
        state.apply(&ClusterCommand::Remove { node }).unwrap();
        assert!(!has_loss(&state));
    }

    #[test]
    fn further_loss_needs_another_request() {
        let mut state = requested();
        for (number, node) in state.placement.owners(Slot(0)).to_vec().into_iter().enumerate() {
            assert!(state.transfers.loss_acceptance.is_some(), "{number} disks are lost");
            let member = new_member(node.0);
            let last_day = Date(5);
            state.apply(&ClusterCommand::UpdateMember { member, last_day }).unwrap();
        }
        assert_eq!(state.transfers.loss_acceptance, None);

        let mut state = requested();
        state.record_lost_spans(&[Slot(1)].into_iter().collect(), Date(5));
        assert_eq!(state.transfers.loss_acceptance, None);
    }

    #[test]
    fn owners_fetch_the_sealed_history_from_any_member() {
        let mut state = requested();
        let owners = state.placement.owners(Slot(0)).to_vec();
        let other = *state.members.keys().find(|node| !owners.contains(node)).unwrap();
        assert_eq!(plan_loss_recovery(&state, owners[0]), None);
        state.sealed.0 = state.epoch.0 - 1;
        let extent = plan_loss_recovery(&state, owners[0]).unwrap();
        for entry in state.placement.history(Slot(0)) {
            assert_eq!(
                extent.slots_at(entry.from).len(),
                usize::from(entry.from <= state.sealed)
            );
        }
        assert!(plan_loss_recovery(&state, other).unwrap().is_empty());

        assert!(state.retains(other, &extent, state.version));
        assert!(!state.retains(other, &extent, state.version - 1));
        assert!(!state.retains(other, &Extent::all(state.settings.slots), state.version));
    }
}
