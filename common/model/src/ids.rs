//! Newtypes for the identifiers of traces, spans, tenants and requests.

use derive_more::Display;
use serde::{Deserialize, Serialize};
use std::fmt;
use std::str::FromStr;

/// A 16-byte trace id (W3C Trace Context). The all-zero id is invalid and is rejected at ingestion.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize, Display)]
#[display("{:032x}", u128::from_be_bytes(self.0))]
pub struct TraceId(pub [u8; 16]);

/// An 8-byte span id (W3C Trace Context). The all-zero id is invalid and is rejected at ingestion.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize, Display)]
#[display("{:016x}", u64::from_be_bytes(self.0))]
pub struct SpanId(pub [u8; 8]);

/// A tenant: `AccountID << 32 | ProjectID`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize, Display)]
#[display("{}:{}", self.account(), self.project())]
pub struct TenantId(pub u64);

/// Identifies a client request, so that a retried request is stored only once. It is a 128-bit hash of the tenant and
/// the body.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize, Display)]
#[display("{:032x}", self.0)]
pub struct RequestId(pub u128);

/// A placement epoch. All rows of a block were written in the same epoch. A standalone node stays at epoch 0.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Debug, Serialize, Deserialize)]
pub struct Epoch(pub u32);

impl Epoch {
    /// Stored rows with this bit belong to the downsampled variant of their partition. Blocks, merges and deduplication
    /// therefore keep the variants separate, while operations based on the placement handle both together.
    const DOWNSAMPLED_BIT: u32 = 1 << 31;

    /// Returns the epoch that stores the downsampled variant of rows written in this epoch.
    #[must_use]
    pub fn downsampled(self) -> Self {
        Self(self.0 | Self::DOWNSAMPLED_BIT)
    }

    pub fn is_downsampled(self) -> bool {
        self.0 & Self::DOWNSAMPLED_BIT != 0
    }

    /// Returns the placement epoch that the rows were written in, regardless of their partition variant.
    #[must_use]
    pub fn placement_epoch(self) -> Self {
        Self(self.0 & !Self::DOWNSAMPLED_BIT)
    }
}

/// The reason why a string is not a valid id.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum IdError {
    /// The string is not hexadecimal, or has the wrong number of digits.
    #[error("expected 1 to {max} hexadecimal digits, got {got:?}")]
    NotHex { max: usize, got: String },
    /// Not `AccountID[:ProjectID]`.
    #[error("expected AccountID or AccountID:ProjectID as unsigned 32-bit numbers, got {0:?}")]
    NotTenant(String),
}

impl TraceId {
    /// The placement hash `h`: its top bits are the slot, and blocks are sorted by it.
    pub fn hash(&self) -> u64 {
        xxhash_rust::xxh3::xxh3_64(&self.0)
    }

    pub fn is_zero(&self) -> bool {
        self.0 == [0; 16]
    }
}

impl SpanId {
    pub fn is_zero(&self) -> bool {
        self.0 == [0; 8]
    }

    /// Derives the id of a Zipkin server span that shares this id with its client span. The result is deterministic,
    /// so it is the same wherever it is computed.
    #[must_use]
    pub fn unshared(self) -> Self {
        let inverted = Self(self.0.map(|byte| !byte));
        // An all-zero id is invalid, both as input and as result.
        if self.is_zero() || inverted.is_zero() {
            self
        } else {
            inverted
        }
    }
}

impl TenantId {
    pub fn new(account: u32, project: u32) -> Self {
        Self(u64::from(account) << 32 | u64::from(project))
    }

    pub fn account(self) -> u32 {
        (self.0 >> 32) as u32
    }

    pub fn project(self) -> u32 {
        (self.0 & 0xffff_ffff) as u32
    }
}

impl RequestId {
    /// Computes the id of a client request by hashing its tenant and body.
    pub fn from_body(tenant: TenantId, body: &[u8]) -> Self {
        Self(xxhash_rust::xxh3::xxh3_128_with_seed(body, tenant.0))
    }
}

/// Reads 1 to `max` hexadecimal digits.
fn parse_hex(text: &str, max: usize) -> Result<u128, IdError> {
    // `from_str_radix` would also accept a sign.
    let is_valid = text.len() <= max && !text.starts_with('+');
    let number = u128::from_str_radix(text, 16).ok().filter(|_| is_valid);
    number.ok_or_else(|| IdError::NotHex {
        max,
        got: text.chars().take(80).collect(),
    })
}

impl FromStr for TraceId {
    type Err = IdError;
    /// 1 to 32 hexadecimal digits of either case, left-padded with zeros.
    fn from_str(text: &str) -> Result<Self, IdError> {
        Ok(Self(parse_hex(text, 32)?.to_be_bytes()))
    }
}

impl FromStr for SpanId {
    type Err = IdError;
    /// 1 to 16 hexadecimal digits of either case, left-padded with zeros.
    fn from_str(text: &str) -> Result<Self, IdError> {
        Ok(Self((parse_hex(text, 16)? as u64).to_be_bytes()))
    }
}

impl FromStr for TenantId {
    type Err = IdError;
    /// `AccountID` or `AccountID:ProjectID`.
    fn from_str(text: &str) -> Result<Self, IdError> {
        let (account, project) = text.split_once(':').unwrap_or((text, "0"));
        match (account.trim().parse(), project.trim().parse()) {
            (Ok(account), Ok(project)) => Ok(Self::new(account, project)),
            _ => Err(IdError::NotTenant(text.chars().take(80).collect())),
        }
    }
}

macro_rules! debug_as_display {
    ($($name:ident),*) => {$(
        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                fmt::Display::fmt(self, f)
            }
        }
    )*};
}
debug_as_display!(TraceId, SpanId, TenantId, RequestId);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hex_ids_are_left_padded_and_print_in_full() {
        let id: TraceId = "aB1".parse().unwrap();
        assert_eq!(id.to_string(), format!("{:032x}", 0xab1));
        assert_eq!("1".parse::<SpanId>().unwrap().to_string(), "0000000000000001");
    }

    #[test]
    fn invalid_ids_are_rejected() {
        for bad in ["", "x", "+1", "é", &"0".repeat(33), "12 "] {
            assert!(bad.parse::<TraceId>().is_err(), "{bad:?}");
        }
    }

    #[test]
    fn tenant_ids_round_trip() {
        let tenant: TenantId = "7:9".parse().unwrap();
        assert_eq!((tenant.account(), tenant.project()), (7, 9));
        assert_eq!(tenant.to_string(), "7:9");
        assert_eq!("12".parse::<TenantId>().unwrap(), TenantId::new(12, 0));
        assert!("1:2:3".parse::<TenantId>().is_err());
    }
}
