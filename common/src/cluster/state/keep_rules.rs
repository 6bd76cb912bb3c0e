//! Which traces are kept whole when a day is thinned. A rule is a plan, so that stores know no query language.

use crate::ids::TenantId;
use crate::query::{Plan, Shape};
use crate::span::weight::MAX_WEIGHT;
use crate::wire::{Schema, decode_plan, encode_plan};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde::{Deserialize, Serialize};

/// That of plans in the state, for as long as there is a state: all members know it from [`crate::cluster::Level::KEEPING`] on.
const SCHEMA: Schema = Schema::V3;

/// The rules of a cluster, or of a store that is alone.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct KeepRules {
    pub keep: Vec<KeepRule>,
    /// For so many days after its end a day stays as it is
    pub full_days: u32,
    /// Of the traces that no rule finds, one in so many is kept; 0: none
    pub one_in: u32,
    /// As somebody wrote them. It is shown, and nothing goes by it
    pub text: String,
}

/// A search whose traces are kept.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct KeepRule {
    pub name: String,
    /// Empty: all
    pub tenants: Vec<RuleTenants>,
    /// In Base64: see [`Self::search`]
    pub plan: String,
}

/// One tenant, or all of an account.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct RuleTenants {
    pub account: u32,
    pub project: Option<u32>,
}

impl KeepRules {
    /// A day takes spans for one day after its end, and is thinned when the next one takes none any more.
    pub const LEAST_FULL_DAYS: u32 = 2;
    /// Each is a search over all of a day.
    pub const MOST_RULES: usize = 100;
    /// The state is written whole with each change.
    pub const MOST_BYTES: usize = 256 << 10;

    /// # Errors
    /// Says why days cannot be thinned by them.
    pub fn check(&self) -> Result<(), String> {
        let rules = self.keep.iter();
        let bytes = rules.map(|rule| rule.name.len() + rule.plan.len() + 32 * rule.tenants.len());
        if self.full_days < Self::LEAST_FULL_DAYS {
            Err(format!(
                "data must be kept in full for at least {} days",
                Self::LEAST_FULL_DAYS
            ))
        } else if self.one_in > MAX_WEIGHT {
            Err(format!("one_in must be at most {MAX_WEIGHT}"))
        } else if self.keep.len() > Self::MOST_RULES {
            Err(format!("there can be at most {} rules", Self::MOST_RULES))
        } else if self.text.len() + bytes.sum::<usize>() > Self::MOST_BYTES {
            Err(format!("the rules are larger than {} KiB", Self::MOST_BYTES >> 10))
        } else {
            self.keep.iter().try_for_each(|rule| rule.search().map(drop))
        }
    }
}

impl KeepRule {
    /// # Errors
    /// Where the plan is none for [`Self::search`].
    pub fn new(name: String, tenants: Vec<RuleTenants>, plan: &Plan) -> Result<Self, String> {
        let bytes = encode_plan(plan, SCHEMA).map_err(|why| format!("rule {name:?}: {why}"))?;
        let plan = STANDARD.encode(bytes);
        let rule = Self { name, tenants, plan };
        rule.search()?;
        Ok(rule)
    }

    /// A plan for [`Shape::Summaries`]. Only its filter and its stages count.
    ///
    /// # Errors
    /// Where it is none.
    pub fn search(&self) -> Result<Plan, String> {
        let bad = |why: &dyn std::fmt::Display| format!("rule {:?}: {why}", self.name);
        let bytes = STANDARD.decode(&self.plan).map_err(|why| bad(&why))?;
        let plan = decode_plan(&bytes, SCHEMA).map_err(|why| bad(&why))?;
        plan.check().map_err(|why| bad(&why))?;
        match plan.shape {
            Shape::Summaries(_) => Ok(plan),
            _ => Err(bad(&"the query is not a trace search")),
        }
    }

    pub fn is_for(&self, tenant: TenantId) -> bool {
        let names = |of: &RuleTenants| {
            of.account == tenant.account() && of.project.is_none_or(|project| project == tenant.project())
        };
        self.tenants.is_empty() || self.tenants.iter().any(names)
    }
}
