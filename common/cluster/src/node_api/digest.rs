//! Digests for comparing the contents of a slot between replicas.

use crate::{Slot, SlotSet};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// An order-independent summary of a slot's spans. Equal digests imply equal span identities (tenant, trace, span id,
/// kind, start, name).
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
pub struct SlotDigest {
    pub spans: u64,
    /// Sum of the hashes of the span identities, modulo 2⁶⁴.
    pub sum: u64,
}

impl SlotDigest {
    /// Adds the spans of another digest.
    pub fn merge(&mut self, other: Self) {
        self.spans = self.spans.wrapping_add(other.spans);
        self.sum = self.sum.wrapping_add(other.sum);
    }

    /// Adds one span.
    pub fn insert(&mut self, hash: u64) {
        self.merge(Self { spans: 1, sum: hash });
    }
}

/// Returns the slots whose digests differ, including those that only one side has.
pub fn differing_slots(left: &BTreeMap<Slot, SlotDigest>, right: &BTreeMap<Slot, SlotDigest>) -> SlotSet {
    let slots = left.keys().chain(right.keys()).copied();
    slots.filter(|slot| left.get(slot) != right.get(slot)).collect()
}
