//! A shared key that the cluster generates itself. Members use it to authenticate each other if the operator has
//! configured no secret. Only members receive this part of the state, so no one else learns the key.

use serde::{Deserialize, Serialize};
use std::fmt;

/// The members' shared key. It is never printed.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct MembersKey(String);

impl MembersKey {
    /// Creates a key from random `bytes`.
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

/// The shared key as stored in the cluster state.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct MembersKeyState {
    pub key: MembersKey,
    /// The state version that introduced the key.
    pub since: u64,
    /// True once all members have the key. A caller that claims to be a member but does not present it is then
    /// rejected.
    #[serde(rename = "demanded")]
    pub enforced: bool,
}
