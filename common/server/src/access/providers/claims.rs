//! The claims of a token, in the various formats that providers use.

use serde_json::{Map, Value};

/// Claims that can serve as the username, the most readable first.
const NAME_CLAIMS: [&str; 6] = ["preferred_username", "email", "username", "sub", "client_id", "azp"];
/// Maximum length of a username, in characters.
const MAX_NAME_CHARS: usize = 128;
/// Okta truncates the group list to this length without any indication.
const OKTA_GROUP_LIMIT: usize = 100;

pub(super) struct JwtClaims(Map<String, Value>);

impl JwtClaims {
    pub(super) fn new(claims: Map<String, Value>) -> Self {
        Self(claims)
    }

    pub(super) fn string(&self, name: &str) -> Option<&str> {
        self.0.get(name)?.as_str()
    }

    /// Returns a time claim, in seconds since the Unix epoch.
    pub(super) fn time(&self, name: &str) -> Option<f64> {
        self.0.get(name)?.as_f64()
    }

    /// Returns a claim's single value, the elements of its array, or the keys of its object (as in Zitadel's roles).
    pub(super) fn values(&self, name: &str) -> Vec<String> {
        // Some providers let users enter any email address.
        if name == "email" && self.has_bool("email_verified", false) {
            return Vec::new();
        }
        match find(&self.0, name) {
            Some(Value::Array(items)) => items.iter().flat_map(to_strings).collect(),
            Some(one) => to_strings(one),
            None => Vec::new(),
        }
    }

    /// True if the provider omitted, or may have omitted, values of this claim.
    pub(super) fn is_truncated(&self, name: &str) -> bool {
        // Entra ID sends no groups if there are more than 200, and indicates this in one of two ways.
        let is_distributed = self
            .0
            .get("_claim_names")
            .is_some_and(|names| names.get(name).is_some());
        let list = find(&self.0, name).and_then(Value::as_array);
        is_distributed
            || (name == "groups" && self.has_bool("hasgroups", true))
            || list.is_some_and(|list| list.len() == OKTA_GROUP_LIMIT)
    }

    /// Returns the username, preferably from the claim `preferred_claim`.
    pub(super) fn name(&self, preferred_claim: Option<&str>) -> String {
        let mut names = preferred_claim
            .into_iter()
            .chain(NAME_CLAIMS)
            .flat_map(|claim| self.values(claim));
        let name = names.find(|name| !name.is_empty());
        let name = name.as_deref().unwrap_or("unnamed");
        name.chars().filter(|c| !c.is_control()).take(MAX_NAME_CHARS).collect()
    }

    /// True if the claim has this boolean value. Some providers encode booleans as strings.
    fn has_bool(&self, name: &str, expected: bool) -> bool {
        let value = self.0.get(name);
        value.is_some_and(|value| *value == expected || *value == if expected { "true" } else { "false" })
    }
}

/// Claim names may contain dots (`kubernetes.io`), so the whole name is tried first, and then each dot as a step into a
/// nested object.
fn find<'c>(object: &'c Map<String, Value>, name: &str) -> Option<&'c Value> {
    object.get(name).or_else(|| {
        name.match_indices('.').find_map(|(dot, _)| {
            let inner = object.get(name.get(..dot)?)?.as_object()?;
            find(inner, name.get(dot + 1..)?)
        })
    })
}

fn to_strings(value: &Value) -> Vec<String> {
    match value {
        Value::String(text) => vec![text.clone()],
        Value::Number(_) | Value::Bool(_) => vec![value.to_string()],
        Value::Object(object) => object.keys().cloned().collect(),
        Value::Null | Value::Array(_) => Vec::new(),
    }
}
