//! Maps claims to grants. A session stores only hashes of the claim values that a rule mentions, so that it fits in a
//! cookie. The grants are looked up on every request.

use super::claims::JwtClaims;
use super::error::quoted;
use crate::access::user::PermissionGrant;
use ring::digest::{SHA256, digest};
use std::collections::{BTreeSet, HashSet};

/// Maximum number of claim values quoted in a rejection.
const MAX_QUOTED_VALUES: usize = 10;

/// A truncated digest of a claim name and value. It is short, but only values from the users file are hashed, so an
/// attacker cannot search for a colliding value.
pub(super) type ClaimHash = [u8; 8];

/// A `[[grant]]` section: users whose claim has one of the values receive the grant.
pub(super) struct GrantRule {
    claim: String,
    values: Vec<(String, ClaimHash)>,
    /// If subgroups match too: each value with a trailing slash.
    path_prefixes: Vec<(String, ClaimHash)>,
    grant: PermissionGrant,
}

impl GrantRule {
    /// Returns the hashes of the values and prefixes that a user with `user_values` matches.
    fn matching_hashes(&self, user_values: &HashSet<String>) -> Vec<ClaimHash> {
        let has_value = |value: &String| {
            if self.claim == "email" {
                user_values.iter().any(|address| address.eq_ignore_ascii_case(value))
            } else {
                user_values.contains(value)
            }
        };
        let has_prefix = |prefix: &String| user_values.iter().any(|group| group.starts_with(prefix));
        let values = self.values.iter().filter(|(value, _)| has_value(value));
        let prefixes = self.path_prefixes.iter().filter(|(prefix, _)| has_prefix(prefix));
        values.chain(prefixes).map(|(_, hash)| *hash).collect()
    }
}

fn claim_hash(text: &str) -> ClaimHash {
    let full_digest = digest(&SHA256, text.as_bytes());
    full_digest.as_ref().first_chunk().copied().unwrap_or_default()
}

/// The rules of one provider.
pub(super) struct GrantRules {
    /// In file order.
    rules: Vec<GrantRule>,
    /// True if an email address counts without a statement that it is verified.
    assume_email_verified: bool,
}

impl GrantRules {
    pub(super) fn new(assume_email_verified: bool) -> Self {
        Self {
            rules: Vec::new(),
            assume_email_verified,
        }
    }

    pub(super) fn add(&mut self, claim: String, values: &[String], subgroups: bool, grant: PermissionGrant) {
        // A session that was started with an unverified address must not match a rule that requires a verified one.
        let key = if claim == "email" && !self.assume_email_verified {
            format!("verified {claim}")
        } else {
            format!("{} {claim}", claim.len())
        };
        let exact = |value: &String| (value.clone(), claim_hash(&format!("{key}{value}")));
        let prefix = |value: &String| {
            let prefix = format!("{}/", value.trim_end_matches('/'));
            let hash = claim_hash(&format!("prefix {key}{prefix}"));
            (prefix, hash)
        };
        self.rules.push(GrantRule {
            values: values.iter().map(exact).collect(),
            path_prefixes: values.iter().filter(|_| subgroups).map(prefix).collect(),
            claim,
            grant,
        });
    }

    pub(super) fn is_empty(&self) -> bool {
        self.rules.is_empty()
    }

    /// Returns warnings about rules that probably do not mean what their author intended.
    pub(super) fn config_warnings(&self, provider: &str) -> Vec<String> {
        let mut warnings = Vec::new();
        for rule in &self.rules {
            let values: Vec<&str> = rule.values.iter().map(|(value, _)| value.as_str()).collect();
            let owner = format!("the grant for {} = {values:?} of provider {provider:?}", rule.claim);
            warnings.extend(rule.grant.admin_scope_warning(&owner));
            if values.iter().any(|value| value.contains('*')) {
                warnings.push(format!(
                    "{owner} in the users file has a *, which is not a wildcard and matches only itself: to match the \
                     groups below a path, name that path and set subgroups = true"
                ));
            }
        }
        warnings
    }

    /// Returns the hashes of the values in `claims` that some rule mentions.
    pub(super) fn matching_hashes(&self, claims: &JwtClaims) -> BTreeSet<ClaimHash> {
        let mut hashes = BTreeSet::new();
        for claim in self.claim_names() {
            let user_values: HashSet<String> = self.user_values(claims, claim).into_iter().collect();
            let rules = self.rules.iter().filter(|rule| rule.claim == claim);
            hashes.extend(rules.flat_map(|rule| rule.matching_hashes(&user_values)));
        }
        hashes
    }

    pub(super) fn grants(&self, hashes: &BTreeSet<ClaimHash>) -> Vec<PermissionGrant> {
        let matches = |rule: &&GrantRule| {
            let mut all = rule.values.iter().chain(&rule.path_prefixes);
            all.any(|(_, hash)| hashes.contains(hash))
        };
        self.rules
            .iter()
            .filter(matches)
            .map(|rule| rule.grant.clone())
            .collect()
    }

    /// True if the provider omitted values of a claim that some rule uses.
    pub(super) fn has_truncated_claims(&self, claims: &JwtClaims) -> bool {
        self.claim_names().into_iter().any(|claim| claims.is_truncated(claim))
    }

    /// Describes the user's values of the claims that the rules use, for a user who matches no rule. Does not reveal
    /// which values would match.
    pub(super) fn describe_claims(&self, claims: &JwtClaims) -> String {
        let descriptions = self.claim_names().into_iter().map(|claim| {
            let values = self.user_values(claims, claim);
            let listed: Vec<String> = values
                .iter()
                .take(MAX_QUOTED_VALUES)
                .map(|value| quoted(value))
                .collect();
            match values.len() {
                0 if claim == "email" && claims.is_email_unverified() => "email is not verified".to_owned(),
                0 if claim == "email" && claims.string(claim).is_some() => {
                    "email_verified is missing: if users cannot choose their address at the provider, set \
                     assume_email_verified = true"
                        .to_owned()
                }
                0 => format!("{claim} is missing or empty"),
                1..=MAX_QUOTED_VALUES => format!("{claim} has {}", listed.join(", ")),
                count => format!(
                    "{claim} has {} and {} more",
                    listed.join(", "),
                    count - MAX_QUOTED_VALUES
                ),
            }
        });
        descriptions.collect::<Vec<_>>().join("; ")
    }

    /// True if a rule uses a claim that `claims` lacks for no stated reason.
    pub(super) fn has_missing_claims(&self, claims: &JwtClaims) -> bool {
        let mut names = self.claim_names().into_iter();
        names.any(|claim| self.user_values(claims, claim).is_empty() && !claims.is_truncated(claim))
    }

    fn user_values(&self, claims: &JwtClaims, claim: &str) -> Vec<String> {
        claims.grant_values(claim, self.assume_email_verified)
    }

    fn claim_names(&self) -> BTreeSet<&str> {
        self.rules.iter().map(|rule| rule.claim.as_str()).collect()
    }
}
