//! Orders to erase, as all nodes agree on them. They are the audit record, too: so nothing of what was erased stands here.

use crate::cluster::NodeId;
use crate::erasure::Target;
use crate::ids::TenantId;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// Names an order and its list from before it has a number. Random: an order that is given twice is taken once.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(transparent)]
pub struct ErasureId(pub u64);

/// What somebody has ordered.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ErasureOrder {
    pub id: ErasureId,
    pub tenant: TenantId,
    pub target: Target,
    /// `None` where there are no users
    pub user: Option<String>,
    /// Seconds since 1970
    pub ordered_at: u64,
    pub reason: String,
    pub filter_sha256: String,
    /// Of the text of its [`crate::erasure::ErasureList`]
    pub list_sha256: String,
    /// Of the list
    pub entries: u64,
    /// What was stored of it when it was ordered
    pub traces: u64,
    pub spans: u64,
    /// On which these spans start, in days since 1970-01-01, UTC
    pub days: BTreeSet<u32>,
}

/// An order, and how far it has come.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Erasure {
    /// Counts from 1
    pub number: u64,
    pub order: ErasureOrder,
    pub stage: ErasureStage,
    /// Nodes that have nothing of it in their files any more
    pub done_by: BTreeSet<NodeId>,
}

/// The life of an order.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum ErasureStage {
    Erasing,
    /// All nodes that were there have done it. Any other one answers no read before it has, too
    Done,
    /// The same spans are taken again
    Withdrawn,
    /// Its days are on no disk any more, and spans of them are refused anyway
    Expired,
}

/// All orders, oldest first.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Erasures(pub Vec<Erasure>);

/// What may be asked of [`Erasures`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum ErasureChange {
    /// Most nodes have its list
    Order(Box<ErasureOrder>),
    /// A node has carried these out
    DoneBy {
        node: NodeId,
        ids: Vec<ErasureId>,
    },
    /// All nodes that are there have carried it out
    Finish(ErasureId),
    Withdraw(ErasureId),
    Expire(ErasureId),
}

impl Erasure {
    /// Whether its doors are closed.
    pub fn is_in_force(&self) -> bool {
        matches!(self.stage, ErasureStage::Erasing | ErasureStage::Done)
    }

    /// Whether all that it is about has left the disks, which keep `first_day` and later ones. Spans of its traces may have come
    /// until it was ordered.
    pub fn is_past(&self, first_day: u32) -> bool {
        let ordered = u32::try_from(self.order.ordered_at / 86_400).unwrap_or(u32::MAX);
        self.order.days.iter().fold(ordered, |last, day| last.max(*day)) < first_day
    }
}

impl Erasures {
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn get(&self, id: ErasureId) -> Option<&Erasure> {
        self.0.iter().find(|erasure| erasure.order.id == id)
    }

    pub fn in_force(&self) -> impl Iterator<Item = &Erasure> {
        self.0.iter().filter(|erasure| erasure.is_in_force())
    }
}
