//! Retention rules: they select the traces that are kept in full when a partition is downsampled. A rule is stored as a
//! query plan, so storage nodes need no query language.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use common_model::ids::TenantId;
use common_model::span::weight::MAX_WEIGHT;
use common_plan::query::{QueryPlan, QueryShape};
use common_plan::wire::{decode_stored_plan, encode_stored_plan};
use serde::{Deserialize, Serialize};

/// The retention rules of a cluster or a standalone store.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct RetentionRules {
    pub keep: Vec<RetentionRule>,
    /// Number of days after its end for which a partition is kept in full.
    pub full_days: u32,
    /// One in this many of the traces that match no rule is kept; 0 keeps none.
    pub one_in: u32,
    /// The source text of the rules. For display only.
    pub text: String,
}

/// A search whose matching traces are kept.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct RetentionRule {
    pub name: String,
    /// The tenants that the rule applies to. Empty means all tenants.
    pub tenants: Vec<RuleTenants>,
    /// The encoded query plan, in Base64; see [`Self::search`].
    pub plan: String,
}

/// Selects one tenant, or all tenants of an account.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct RuleTenants {
    pub account: u32,
    pub project: Option<u32>,
}

impl RetentionRules {
    /// A partition accepts spans for one day after its end, and is downsampled only once the next partition is
    /// read-only too.
    pub const MIN_FULL_DAYS: u32 = 2;
    /// Maximum number of rules. Each one is a search over a whole partition.
    pub const MAX_RULES: usize = 100;
    /// Maximum total size of the rules. The whole state is rewritten on every change.
    pub const MAX_BYTES: usize = 256 << 10;

    /// # Errors
    /// Returns the reason why these rules cannot be used for downsampling.
    pub fn check(&self) -> Result<(), String> {
        let rules = self.keep.iter();
        let bytes = rules.map(|rule| rule.name.len() + rule.plan.len() + 32 * rule.tenants.len());
        if self.full_days < Self::MIN_FULL_DAYS {
            Err(format!(
                "data must be kept in full for at least {} days",
                Self::MIN_FULL_DAYS
            ))
        } else if self.one_in > MAX_WEIGHT {
            Err(format!("one_in must be at most {MAX_WEIGHT}"))
        } else if self.keep.len() > Self::MAX_RULES {
            Err(format!("there can be at most {} rules", Self::MAX_RULES))
        } else if self.text.len() + bytes.sum::<usize>() > Self::MAX_BYTES {
            Err(format!("the rules are larger than {} KiB", Self::MAX_BYTES >> 10))
        } else {
            self.keep.iter().try_for_each(|rule| rule.search().map(drop))
        }
    }

    /// True if a rule has a condition on several fields.
    pub(super) fn search_fields(&self) -> bool {
        let mut plans = self.keep.iter().filter_map(|rule| rule.search().ok());
        plans.any(|plan| plan.searches_fields())
    }
}

impl RetentionRule {
    /// # Errors
    /// If the plan is not valid for [`Self::search`].
    pub fn new(name: String, tenants: Vec<RuleTenants>, plan: &QueryPlan) -> Result<Self, String> {
        let bytes = encode_stored_plan(plan).map_err(|error| format!("rule {name:?}: {error}"))?;
        let plan = STANDARD.encode(bytes);
        let rule = Self { name, tenants, plan };
        rule.search()?;
        Ok(rule)
    }

    /// Decodes the rule's plan, which has the shape [`QueryShape::Summaries`]. Only its filter and its stages are used.
    ///
    /// # Errors
    /// If the stored plan is not a valid plan of that shape.
    pub fn search(&self) -> Result<QueryPlan, String> {
        let invalid = |error: &dyn std::fmt::Display| format!("rule {:?}: {error}", self.name);
        let bytes = STANDARD.decode(&self.plan).map_err(|error| invalid(&error))?;
        let plan = decode_stored_plan(&bytes).map_err(|error| invalid(&error))?;
        plan.check().map_err(|error| invalid(&error))?;
        match plan.shape {
            QueryShape::Summaries(_) => Ok(plan),
            _ => Err(invalid(&"the query is not a trace search")),
        }
    }

    pub fn applies_to(&self, tenant: TenantId) -> bool {
        let matches_tenant = |selector: &RuleTenants| {
            selector.account == tenant.account() && selector.project.is_none_or(|project| project == tenant.project())
        };
        self.tenants.is_empty() || self.tenants.iter().any(matches_tenant)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use common_testing::golden;

    /// The samples were stored by release 0.7.0.
    #[test]
    fn stored_rules_keep_their_meaning_and_their_bytes() {
        for (name, expected) in [
            ("slow", "Trace(Duration)"),
            ("structure", "Descendant"),
            ("failed", "derived:outcome"),
            ("words", "Field(Kind)"),
        ] {
            let stored = RetentionRule {
                name: name.to_owned(),
                tenants: Vec::new(),
                plan: golden::load_sample("retention-rules.txt", name, String::new),
            };
            let search = stored.search().unwrap();
            assert!(format!("{search:?}").contains(expected), "{search:?}");
            assert_eq!(RetentionRule::new(name.to_owned(), Vec::new(), &search), Ok(stored));
        }
    }
}
