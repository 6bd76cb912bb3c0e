//! The cluster secrets: the one that a node sends, and those that it accepts. There are several during a rotation.

use axum::http::HeaderMap;
use common_model::text;
use std::fmt;
use std::sync::Arc;
use subtle::ConstantTimeEq as _;
use tonic::metadata::{Ascii, MetadataMap, MetadataValue};

pub(super) const SECRET_HEADER: &str = "vt-secret";

/// A secret known only to the nodes of a cluster. It is never printed.
#[derive(Clone)]
pub struct SharedSecret {
    /// Hex-encoded, so that a secret can consist of arbitrary bytes.
    hex: Arc<str>,
}

impl SharedSecret {
    /// Returns `None` if `bytes` is empty.
    pub fn new(bytes: &[u8]) -> Option<Self> {
        (!bytes.is_empty()).then(|| Self {
            hex: hex::encode(bytes).into(),
        })
    }

    /// True if `hex` equals the encoded secret. Runs in constant time for inputs of the same length.
    fn matches(&self, hex: &[u8]) -> bool {
        self.hex.as_bytes().ct_eq(hex).into()
    }

    /// Returns a header value marked as sensitive, so that it is neither logged nor stored in the connection's header
    /// tables.
    fn to_sensitive_header(&self) -> Option<MetadataValue<Ascii>> {
        let mut value: MetadataValue<Ascii> = self.hex.parse().ok()?;
        value.set_sensitive(true);
        Some(value)
    }
}

impl fmt::Debug for SharedSecret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Secret")
    }
}

/// The result of comparing a caller's secret with the node's secrets.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum SecretMatch {
    Valid,
    Invalid,
    Missing,
}

/// The secrets of one node, at least one. It sends the first, and accepts all of them.
#[derive(Clone, Debug)]
pub(super) struct SharedSecretSet(Vec<SharedSecret>);

impl From<SharedSecret> for SharedSecretSet {
    fn from(only: SharedSecret) -> Self {
        Self(vec![only])
    }
}

impl SharedSecretSet {
    /// Parses a secret file: one secret per line, with surrounding whitespace removed, in any encoding that token files
    /// support. A binary file is a single secret. Returns `None` if there is no secret.
    pub(super) fn parse(file: &[u8]) -> Option<Self> {
        let Ok(text) = text::decode(file) else {
            return SharedSecret::new(file.trim_ascii()).map(Self::from);
        };
        let lines = text.lines().map(|line| line.trim_ascii().as_bytes());
        let secrets = Vec::from_iter(lines.filter_map(SharedSecret::new));
        (!secrets.is_empty()).then_some(Self(secrets))
    }

    /// Adds this node's secret to the metadata of a call.
    pub(super) fn add_to_metadata(&self, metadata: &mut MetadataMap) {
        if let Some(value) = self.0.first().and_then(SharedSecret::to_sensitive_header) {
            metadata.append(SECRET_HEADER, value);
        }
    }

    /// Returns the accepted secrets, starting with the one that this node sends. Keys derived from them are the same on
    /// all nodes.
    pub(super) fn all(&self) -> Vec<Vec<u8>> {
        self.0.iter().map(|secret| secret.hex.as_bytes().to_vec()).collect()
    }

    pub(super) fn compare(&self, headers: &HeaderMap) -> SecretMatch {
        // A node of 0.7.0 may send the whole content of its file before its first secret.
        let mut presented = headers.get_all(SECRET_HEADER).iter().peekable();
        if presented.peek().is_none() {
            return SecretMatch::Missing;
        }
        if presented.any(|hex| self.0.iter().any(|secret| secret.matches(hex.as_bytes()))) {
            SecretMatch::Valid
        } else {
            SecretMatch::Invalid
        }
    }
}
