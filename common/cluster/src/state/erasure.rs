//! Replicated erasure requests. They also serve as the audit record, so they contain none of the erased data.

use crate::{ClusterState, NodeId};
use common_model::date::Date;
use common_model::erasure::ErasureTarget;
use common_model::ids::TenantId;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// Identifies an erasure request and its list before the request has a number. The id is random; a request that is
/// submitted twice is accepted once.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(transparent)]
pub struct ErasureId(pub u64);

/// An erasure request as it was submitted.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ErasureRequest {
    pub id: ErasureId,
    pub tenant: TenantId,
    pub target: ErasureTarget,
    /// `None` if no users are configured.
    pub user: Option<String>,
    /// Submission time, in seconds since 1970.
    #[serde(rename = "ordered_at")]
    pub requested_at: u64,
    pub reason: String,
    pub filter_sha256: String,
    /// SHA-256 of the text form of the request's [`common_model::erasure::ErasureList`].
    pub list_sha256: String,
    /// Number of entries in the list.
    pub entries: u64,
    /// Numbers of matching traces and spans that were stored at submission time.
    pub traces: u64,
    pub spans: u64,
    /// The days on which these spans start.
    pub days: BTreeSet<Date>,
    /// The other deployments, such as `member eu`, in which the filter could not be evaluated. Since 0.8.0, the filter
    /// fails instead.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub unsearched: BTreeSet<String>,
}

/// An erasure request and its progress.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ErasureRecord {
    /// Sequence number, starting at 1.
    pub number: u64,
    #[serde(rename = "order")]
    pub request: ErasureRequest,
    pub stage: ErasureStage,
    /// The nodes whose files no longer contain any of the erased data.
    pub done_by: BTreeSet<NodeId>,
}

/// The lifecycle stage of an erasure request.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum ErasureStage {
    Erasing,
    /// All nodes that were up have completed it. Any other node serves no reads until it has caught up.
    Done,
    /// The listed spans are accepted again.
    Withdrawn,
    /// Its days are no longer on any disk, and spans for those days are rejected anyway.
    Expired,
}

/// All erasure requests, oldest first.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(transparent)]
pub struct ErasureRegistry(pub Vec<ErasureRecord>);

/// A change to the [`ErasureRegistry`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum ErasureChange {
    /// Submits a request. A majority of the nodes already has its list.
    #[serde(rename = "Order")]
    Submit(Box<ErasureRequest>),
    /// A node has completed these requests.
    DoneBy {
        node: NodeId,
        ids: Vec<ErasureId>,
    },
    /// All nodes that are up have completed the request.
    Finish(ErasureId),
    Withdraw(ErasureId),
    Expire(ErasureId),
}

impl ErasureRecord {
    /// True if the request's tombstones are active.
    pub fn is_active(&self) -> bool {
        matches!(self.stage, ErasureStage::Erasing | ErasureStage::Done)
    }

    /// True if all affected days have left the disks, which store `first_day` and later days. Spans of the listed
    /// traces may have arrived up to the submission time.
    pub fn is_past_retention(&self, first_day: Date) -> bool {
        let request_day = Date::from_unix_secs(self.request.requested_at);
        self.request.days.iter().fold(request_day, |last, day| last.max(*day)) < first_day
    }
}

impl ErasureRegistry {
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn get(&self, id: ErasureId) -> Option<&ErasureRecord> {
        self.0.iter().find(|erasure| erasure.request.id == id)
    }

    pub fn active(&self) -> impl Iterator<Item = &ErasureRecord> {
        self.0.iter().filter(|erasure| erasure.is_active())
    }
}

impl ClusterState {
    /// True if the other nodes have finished an erasure that this one has not. If it is cut off from them, it does not
    /// know that itself.
    pub fn is_behind_on_erasures(&self, node: NodeId) -> bool {
        let is_overdue =
            |erasure: &ErasureRecord| erasure.stage == ErasureStage::Done && !erasure.done_by.contains(&node);
        self.behind_on_erasures.contains(&node) || self.erasures.0.iter().any(is_overdue)
    }
}
