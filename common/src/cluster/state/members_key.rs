//! A key that the members of a cluster have in common, made by the cluster itself: by it they know each other where operators have
//! given them no secret. Only members are told what is in the state, so nobody else learns it.

use serde::{Deserialize, Serialize};
use std::fmt;

/// The key. It is never shown.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct MembersKey(String);

impl MembersKey {
    /// `bytes` are random.
    pub fn new(bytes: u128) -> Self {
        Self(format!("{bytes:032x}"))
    }

    pub fn as_bytes(&self) -> &[u8] {
        self.0.as_bytes()
    }
}

impl fmt::Debug for MembersKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("MembersKey")
    }
}

/// The key as it is agreed on.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct AgreedKey {
    pub key: MembersKey,
    /// Version of the state that had it first
    pub since: u64,
    /// All members have it, so that whoever says that he is one and does not show it is none
    pub demanded: bool,
}
