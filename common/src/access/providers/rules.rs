//! Which claims give which grants. A session keeps only the facts that a rule names, so that it fits into a cookie; what they give is
//! looked up at each request.

use super::super::user::Grant;
use super::claims::Claims;
use super::error::quoted;
use ring::digest::{SHA256, digest};
use std::collections::{BTreeSet, HashSet};

/// How many values of a claim a refusal repeats.
const SHOWN: usize = 10;

/// That a claim has a value, as the beginning of a digest. It is short, but only values of the file get one: nobody can search for
/// another value with the same.
pub(super) type Fact = [u8; 8];

/// A `[[grant]]`: whoever has one of the values in the claim has the grant.
pub(super) struct Rule {
    claim: String,
    values: Vec<(String, Fact)>,
    grant: Grant,
}

/// Those of one provider, in the order of the file.
#[derive(Default)]
pub(super) struct Rules(Vec<Rule>);

impl Rules {
    pub(super) fn add(&mut self, claim: String, values: Vec<String>, grant: Grant) {
        let with_fact = |value: String| {
            let whole = digest(&SHA256, format!("{} {claim}{value}", claim.len()).as_bytes());
            (value, whole.as_ref().first_chunk().copied().unwrap_or_default())
        };
        let values = values.into_iter().map(with_fact).collect();
        self.0.push(Rule { claim, values, grant });
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// What the rules name of these claims.
    pub(super) fn facts(&self, claims: &Claims) -> BTreeSet<Fact> {
        let mut facts = BTreeSet::new();
        for claim in self.claims() {
            let own: HashSet<String> = claims.values(claim).into_iter().collect();
            let named = self.0.iter().filter(|rule| rule.claim == claim);
            let held = named
                .flat_map(|rule| &rule.values)
                .filter(|(value, _)| own.contains(value));
            facts.extend(held.map(|(_, fact)| *fact));
        }
        facts
    }

    pub(super) fn grants(&self, facts: &BTreeSet<Fact>) -> Vec<Grant> {
        let fits = |rule: &&Rule| rule.values.iter().any(|(_, fact)| facts.contains(fact));
        self.0.iter().filter(fits).map(|rule| rule.grant.clone()).collect()
    }

    /// Whether the provider has left out values of a claim that a rule asks about.
    pub(super) fn miss_values(&self, claims: &Claims) -> bool {
        self.claims().into_iter().any(|claim| claims.is_cut(claim))
    }

    /// What the claims have that rules ask about, for somebody whom none fits. It says nothing of the values that would fit.
    pub(super) fn seen(&self, claims: &Claims) -> String {
        let seen = self.claims().into_iter().map(|claim| {
            let values = claims.values(claim);
            let shown: Vec<String> = values.iter().take(SHOWN).map(|value| quoted(value)).collect();
            match values.len() {
                0 if claim == "email" && claims.text(claim).is_some() => "email is not verified".to_owned(),
                0 => format!("{claim} is missing or empty"),
                1..=SHOWN => format!("{claim} has {}", shown.join(", ")),
                all => format!("{claim} has {} and {} more", shown.join(", "), all - SHOWN),
            }
        });
        seen.collect::<Vec<_>>().join("; ")
    }

    fn claims(&self) -> BTreeSet<&str> {
        self.0.iter().map(|rule| rule.claim.as_str()).collect()
    }
}
