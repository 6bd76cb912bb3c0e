//! The versions of the encoding of plans and results. During an upgrade, nodes of two releases query each other. A
//! release that changes the encoding therefore adds a new schema next to the previous one, and each node is queried in
//! the newest schema that both sides support.

use serde::{Deserialize, Serialize};

/// A version of the encoding of plans and results. The encoding has neither field names nor field numbers, so changing
/// any encoded type requires a new schema. Appending variants to an enum leaves the encoding of the existing ones
/// unchanged.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum WireSchema {
    V5 = 5,
    /// Adds [`crate::query::FieldSearch`], and qualifiers to the names of databases.
    V6 = 6,
}

impl WireSchema {
    /// The schemas that this binary supports, oldest first.
    const ALL: [Self; 2] = [Self::V5, Self::V6];
    pub const OLDEST: Self = Self::ALL[0];
    pub const NEWEST: Self = Self::ALL[Self::ALL.len() - 1];

    pub fn number(self) -> u32 {
        self as u32
    }

    /// Returns the schema with this number, if this binary supports it.
    pub fn from_number(number: u32) -> Option<Self> {
        Self::negotiate(&[number])
    }

    /// The schema numbers that a node offers in the handshake.
    pub fn offered() -> Vec<u32> {
        Self::ALL.map(Self::number).to_vec()
    }

    /// Returns the newest schema that both this binary and the offering node support.
    pub fn negotiate(offered: &[u32]) -> Option<Self> {
        Self::ALL.into_iter().rfind(|schema| offered.contains(&schema.number()))
    }
}

/// The content of an enum variant that only holds its position, by which the encoding numbers the later variants. It
/// has no values, so the variant can be neither built nor decoded.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum ReservedVariant {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nodes_negotiate_the_newest_common_schema() {
        assert_eq!(WireSchema::negotiate(&[1, 2, 3, 4, 5]), Some(WireSchema::V5));
        for offered in [&[5, 6, 7][..], &WireSchema::offered()] {
            assert_eq!(WireSchema::negotiate(offered), Some(WireSchema::V6));
        }
        for offered in [&[][..], &[1, 2, 3, 4], &[7, 8]] {
            assert_eq!(WireSchema::negotiate(offered), None);
        }
    }
}
