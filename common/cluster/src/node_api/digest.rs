//! Digests for comparing the contents of a slot between replicas.

use serde::{Deserialize, Serialize};

/// An order-independent summary of a slot's spans, in which duplicates count once. Equal digests imply equal span
/// identities (tenant, trace, span id, kind, start, name).
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
pub struct SlotDigest {
    pub spans: u64,
    /// Sum of the hashes of the span identities, modulo 2⁶⁴.
    pub sum: u64,
}
