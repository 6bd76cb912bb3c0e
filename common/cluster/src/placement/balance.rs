//! Moves slots between nodes until each has its share, with the cheapest moves first.

use super::builder::{CandidateIndex, CandidateNode, PlacementBuilder};
use super::holders::MoveCost;

/// The cost limits that are tried in turn for moves that the balance requires.
const COST_LIMITS: [MoveCost; 5] = [
    MoveCost::Free,
    MoveCost::Transfer,
    MoveCost::ReaderChange,
    MoveCost::SplitHistory,
    MoveCost::ReturnedReplica,
];

/// The reason for a move. Every move for a goal gets closer to it, so each pass ends.
#[derive(Clone, Copy)]
enum BalanceGoal {
    /// No node exceeds its maximum load.
    NoOverload,
    /// Each node is between its minimum and maximum load.
    WithinTolerance,
    /// The loads are proportional to the shares.
    Proportional,
}

/// The nodes that may get slots in a pass.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum SlotReceivers {
    NewNodes,
    AllNodes,
}

/// The rules for a series of moves.
#[derive(Clone, Copy)]
struct BalancePass {
    goal: BalanceGoal,
    receivers: SlotReceivers,
    max_cost: MoveCost,
}

impl BalancePass {
    fn may_receive(self, node: &CandidateNode) -> bool {
        node.accepts_slots && node.load() < node.max_load && (node.is_new || self.receivers == SlotReceivers::AllNodes)
    }

    fn wants_move(self, from: &CandidateNode, to: &CandidateNode) -> bool {
        let serves_goal = match self.goal {
            BalanceGoal::NoOverload => from.load() > from.max_load,
            BalanceGoal::WithinTolerance => from.load() > from.max_load || to.load() < to.min_load,
            BalanceGoal::Proportional => from.relative_load_of_last_slot() > to.relative_load_of_next_slot(),
        };
        serves_goal && from.load() > from.min_load && self.may_receive(to)
    }
}

impl PlacementBuilder {
    /// Evens out the slots that need a new owner anyway, such as those of a drained node.
    pub(super) fn spread_reassigned_slots(&mut self) {
        self.run_pass(BalanceGoal::Proportional, SlotReceivers::AllNodes, MoveCost::Free);
    }

    /// Repeats those of the undone changes that the balance needs, such as a join during another node's absence.
    pub(super) fn redo_needed_changes(&mut self) {
        self.run_pass(BalanceGoal::WithinTolerance, SlotReceivers::AllNodes, MoveCost::Free);
    }

    /// Gives the nodes that had no slots their share.
    pub(super) fn fill_new_nodes(&mut self) {
        // Overloaded nodes come first. Once the new nodes have their share, the excess would have to go to old ones.
        for max_cost in COST_LIMITS {
            self.run_pass(BalanceGoal::NoOverload, SlotReceivers::NewNodes, max_cost);
        }
        // An exact share is not worth the loss of a reader.
        self.run_pass(BalanceGoal::Proportional, SlotReceivers::NewNodes, MoveCost::Transfer);
    }

    /// Moves slots only while the donor or the receiver is outside the tolerance.
    pub(super) fn enforce_tolerance(&mut self, receivers: SlotReceivers) {
        for max_cost in COST_LIMITS {
            self.run_pass(BalanceGoal::WithinTolerance, receivers, max_cost);
        }
    }

    fn run_pass(&mut self, goal: BalanceGoal, receivers: SlotReceivers, max_cost: MoveCost) {
        let pass = BalancePass {
            goal,
            receivers,
            max_cost,
        };
        // A move can enable another one from a donor that was already exhausted.
        while self.exhaust_donors(pass) {}
    }

    /// Takes slots from whichever node is most loaded, until each had nothing to give. Returns true if a slot moved.
    fn exhaust_donors(&mut self, pass: BalancePass) -> bool {
        let mut donors: Vec<CandidateIndex> = (0..self.nodes.len()).collect();
        let mut has_moved = false;
        loop {
            donors.sort_by_cached_key(|index| self.nodes[*index].relative_load_of_last_slot());
            let mut receivers: Vec<CandidateIndex> = (0..self.nodes.len()).collect();
            receivers.retain(|index| pass.may_receive(&self.nodes[*index]));
            receivers.sort_by_cached_key(|index| self.nodes[*index].relative_load_of_next_slot());
            loop {
                let Some(&from) = donors.last() else {
                    return has_moved;
                };
                if receivers.iter().any(|to| self.move_slot_range(pass, from, *to)) {
                    has_moved = true;
                    break;
                }
                donors.pop();
            }
        }
    }

    /// Moves the best slot and its equivalent successors, so that owners keep contiguous ranges. Returns false if the
    /// pass allows no move between these nodes.
    fn move_slot_range(&mut self, pass: BalancePass, from: CandidateIndex, to: CandidateIndex) -> bool {
        if from == to || !pass.wants_move(&self.nodes[from], &self.nodes[to]) {
            return false;
        }
        let owned = self.nodes[from].slots.iter();
        let movable = owned.filter_map(|slot| Some((self.rank_move(pass, *slot, from, to)?, *slot)));
        let Some((rank, first)) = movable.min() else {
            return false;
        };
        self.replace(first, from, to);
        for slot in first + 1..self.end_of_run(first) {
            let donor = &self.nodes[from];
            let receiver = &self.nodes[to];
            let overshoots = donor.load() <= donor.target_load() || receiver.load() >= receiver.target_load();
            let is_equivalent = donor.slots.contains(&slot) && self.rank_move(pass, slot, from, to) == Some(rank);
            if overshoots || !is_equivalent || !pass.wants_move(donor, receiver) {
                break;
            }
            self.replace(slot, from, to);
        }
        true
    }

    /// Returns `None` if the move is impossible, or too expensive for the pass.
    fn rank_move(&self, pass: BalancePass, slot: usize, from: CandidateIndex, to: CandidateIndex) -> Option<MoveRank> {
        let holders = &self.previous[slot];
        let donor = self.nodes[from].id;
        let receiver = self.nodes[to].id;
        let cost = if self.nodes[from].is_new && holders.has_spans_on(donor) {
            MoveCost::ReturnedReplica
        } else {
            holders.move_cost(self.owner_ids(slot), donor, receiver)
        };
        (cost <= pass.max_cost && self.can_replace(slot, from, to)).then(|| MoveRank {
            cost,
            receiver_lacks_spans: !holders.has_spans_on(receiver),
            donor_is_reader: holders.is_read_by(donor),
            donor_is_complete: holders.is_complete_on(donor),
            ring_position: self.candidate_order(slot).iter().position(|index| *index == to),
        })
    }
}

/// Orders the slots that one node could give to another. The lowest moves first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct MoveRank {
    cost: MoveCost,
    /// A receiver that stores part of the history needs a smaller transfer.
    receiver_lacks_spans: bool,
    /// Distinguishes only the slots of a returning node. For others, it is part of the cost.
    donor_is_reader: bool,
    /// Giving away a slot that the donor has not received yet only redirects a transfer.
    donor_is_complete: bool,
    ring_position: Option<usize>,
}
