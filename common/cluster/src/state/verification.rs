//! Replicated state of replica verification.
//!
//! A *round* starts a new epoch, and covers everything that was written before it. It consists of *passes*, each of
//! which ends when all nodes with spans have reported. The first pass merges duplicates. In each later one, every node
//! compares its digests with those of the other replicas, and fetches the spans that it lacks. The round ends with a
//! pass that finds no difference.

use crate::{ClusterState, FeatureLevel, NodeId, SlotSet};
use common_model::date::Date;
use common_model::ids::Epoch;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// The running and the last round, and the reasons for the next one.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct VerificationState {
    /// True if an operator or a node has asked for a round that has not begun yet.
    pub is_requested: bool,
    /// True if replicas were moved or created since a round last began.
    pub has_new_replicas: bool,
    /// The earliest epoch that has begun a history entry which was merged into its predecessor since then.
    pub merged_from: Option<Epoch>,
    pub running: Option<VerificationRound>,
    pub last: Option<VerificationRound>,
    /// Slots with spans that are stored in two history entries. Queries merge them until rebalancing joins the entries.
    pub split_duplicates: SlotSet,
}

/// One comparison of all replicas.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct VerificationRound {
    /// Starts at 1.
    pub number: u64,
    /// In seconds since 1970. For display only.
    pub started_at: u64,
    /// The last epoch that it covers.
    pub epoch: Epoch,
    /// Spans from this epoch on may be duplicates of earlier ones. Otherwise they were deduplicated on arrival.
    pub duplicates_from: Option<Epoch>,
    pub pass: u8,
    /// The nodes that have not reported on this pass yet.
    pub awaited: BTreeSet<NodeId>,
    pub findings: VerificationFindings,
}

/// What one node has found in a pass, or all nodes in a round.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct VerificationFindings {
    /// Spans that were fetched from another replica.
    pub added_spans: u64,
    /// Rows that were merged into another row of the same span.
    pub merged_spans: u64,
    /// The partitions whose digests differed in the latest pass.
    pub differing_days: BTreeSet<Date>,
    /// See [`VerificationState::split_duplicates`].
    pub split_duplicates: SlotSet,
}

/// A change to the [`VerificationState`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum VerificationChange {
    /// Asks for a round that begins after this command.
    Request,
    /// Begins the round with this number, unless it has already begun.
    Begin { number: u64, started_at: u64 },
    /// A node has finished a pass.
    Report {
        node: NodeId,
        number: u64,
        pass: u8,
        findings: VerificationFindings,
    },
}

impl VerificationState {
    /// Returns the number of the round that begins next.
    pub fn next_number(&self) -> u64 {
        let newest = self.running.as_ref().or(self.last.as_ref());
        newest.map_or(1, |round| round.number + 1)
    }

    /// Returns the first epoch that may have begun a history entry which was merged into its predecessor, unless all
    /// nodes have merged the duplicates since.
    pub fn unverified_merges_from(&self) -> Option<Epoch> {
        let merging = (self.running.as_ref()).filter(|round| round.pass == VerificationRound::MERGE_PASS);
        let in_round = merging.and_then(|round| round.duplicates_from);
        in_round.into_iter().chain(self.merged_from).min()
    }

    pub(crate) fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// Records that a history entry that began with `epoch` has been merged into its predecessor.
    pub(crate) fn record_merge(&mut self, epoch: Epoch) {
        self.has_new_replicas = true;
        self.merged_from = Some(self.merged_from.map_or(epoch, |earliest| earliest.min(epoch)));
    }
}

impl VerificationRound {
    /// Duplicates are merged on all nodes before any digests are compared, which would otherwise differ meanwhile.
    pub const MERGE_PASS: u8 = 0;
    /// One pass normally removes all differences, and the next confirms that. A round must end even if they remain.
    pub const LAST_PASS: u8 = 3;
}

impl VerificationFindings {
    pub fn add(&mut self, other: &Self) {
        self.added_spans = self.added_spans.saturating_add(other.added_spans);
        self.merged_spans = self.merged_spans.saturating_add(other.merged_spans);
        self.differing_days.extend(&other.differing_days);
        self.split_duplicates.extend(&other.split_duplicates);
    }
}

impl ClusterState {
    /// Returns the first epoch whose spans may have duplicates in their history entry that no round has merged yet.
    pub fn unmerged_from(&self) -> Option<Epoch> {
        let verification = &self.verification;
        // Below the level of verification, entries were merged without a record.
        let is_unverified = verification.running.is_none() && verification.last.is_none();
        let first = is_unverified
            .then_some(Epoch(0))
            .or(verification.unverified_merges_from());
        first.filter(|_| self.level >= FeatureLevel::VERIFICATION)
    }
}
