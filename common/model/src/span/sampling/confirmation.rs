//! Tells the tenant's own sampling from the claims of its callers.
//!
//! SDKs copy the trace state of a request into their spans, so whoever calls a service can choose it. A root span has
//! no caller. A weight from the trace state therefore applies only if a root span of the tenant *confirms* it by having
//! the same weight.

use std::collections::BTreeSet;

/// The weights that trace states have given to spans.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct TraceStateWeights {
    pub roots: BTreeSet<u32>,
    /// The weights of the spans that have a parent.
    pub inherited: BTreeSet<u32>,
}

impl TraceStateWeights {
    pub fn are_confirmed(&self) -> bool {
        self.inherited.is_subset(&self.roots)
    }

    pub fn merge(&mut self, other: Self) {
        self.roots.extend(other.roots);
        self.inherited.extend(other.inherited);
    }
}
