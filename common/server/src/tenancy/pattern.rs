//! Tenant patterns in configuration files: one tenant, all tenants of an account, or all tenants.

use common_model::ids::{IdError, TenantId};
use std::str::FromStr;

/// A pattern that matches one or many tenants.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum TenantPattern {
    /// `AccountID:ProjectID`, or `AccountID` for its project 0
    One(TenantId),
    /// `AccountID:*`
    Account(u32),
    /// `*`
    All,
}

/// A string that is not a valid tenant pattern.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("invalid tenant {0:?}: expected AccountID:ProjectID, AccountID:* or *")]
pub struct TenantPatternError(String);

impl FromStr for TenantPattern {
    type Err = TenantPatternError;

    fn from_str(text: &str) -> Result<Self, TenantPatternError> {
        let invalid = || TenantPatternError(text.chars().take(80).collect());
        if text == "*" {
            return Ok(Self::All);
        }
        match text.strip_suffix(":*") {
            Some(account) => account.parse().map(Self::Account).map_err(|_| invalid()),
            None => text.parse().map(Self::One).map_err(|_: IdError| invalid()),
        }
    }
}

impl TenantPattern {
    pub fn matches(&self, tenant: TenantId) -> bool {
        match self {
            Self::One(one) => *one == tenant,
            Self::Account(account) => *account == tenant.account(),
            Self::All => true,
        }
    }

    /// Returns the tenant if the pattern matches exactly one.
    pub fn single_tenant(&self) -> Option<TenantId> {
        match self {
            Self::One(one) => Some(*one),
            Self::Account(_) | Self::All => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patterns_match_one_tenant_an_account_or_all() {
        let matches = |pattern: &str, account, project| {
            let pattern: TenantPattern = pattern.parse().unwrap();
            pattern.matches(TenantId::new(account, project))
        };
        assert!(matches("1:2", 1, 2) && !matches("1:2", 1, 3) && matches("1", 1, 0) && !matches("1", 1, 1));
        assert!(matches("1:*", 1, 9) && !matches("1:*", 2, 9) && matches("*", 7, 7));
        for bad in ["", "a", "1:2:3", "*:1", "-1", "1:"] {
            assert!(bad.parse::<TenantPattern>().is_err(), "{bad:?}");
        }
    }
}
