//! What a token says of its bearer, in the shapes that providers give it.

use serde_json::{Map, Value};

/// Claims that name somebody, the most readable first.
const NAMES: [&str; 6] = ["preferred_username", "email", "username", "sub", "client_id", "azp"];
/// Characters of a name that are kept.
const NAME_LENGTH: usize = 128;
/// Okta sends this many groups and does not say that there are more.
const SILENT_LIMIT: usize = 100;

pub(super) struct Claims(Map<String, Value>);

impl Claims {
    pub(super) fn new(claims: Map<String, Value>) -> Self {
        Self(claims)
    }

    pub(super) fn text(&self, name: &str) -> Option<&str> {
        self.0.get(name)?.as_str()
    }

    /// Seconds since 1970.
    pub(super) fn time(&self, name: &str) -> Option<f64> {
        self.0.get(name)?.as_f64()
    }

    /// A claim's one value, those of its list, or the keys of its object (Zitadel's roles).
    pub(super) fn values(&self, name: &str) -> Vec<String> {
        // At some providers people type in what address they like.
        if name == "email" && self.says("email_verified", false) {
            return Vec::new();
        }
        match find(&self.0, name) {
            Some(Value::Array(items)) => items.iter().flat_map(texts).collect(),
            Some(one) => texts(one),
            None => Vec::new(),
        }
    }

    /// Whether the provider has left out values of this claim, or may have.
    pub(super) fn is_cut(&self, name: &str) -> bool {
        // Entra ID sends none of more than 200 groups, and says so in one of two ways.
        let is_elsewhere = self
            .0
            .get("_claim_names")
            .is_some_and(|names| names.get(name).is_some());
        let list = find(&self.0, name).and_then(Value::as_array);
        is_elsewhere
            || (name == "groups" && self.says("hasgroups", true))
            || list.is_some_and(|list| list.len() == SILENT_LIMIT)
    }

    /// What the bearer is called: by the claim `chosen` if there is one.
    pub(super) fn name(&self, chosen: Option<&str>) -> String {
        let mut names = chosen.into_iter().chain(NAMES).flat_map(|claim| self.values(claim));
        let name = names.find(|name| !name.is_empty());
        let name = name.as_deref().unwrap_or("unnamed");
        name.chars().filter(|c| !c.is_control()).take(NAME_LENGTH).collect()
    }

    /// Some providers write truth values as texts.
    fn says(&self, name: &str, truth: bool) -> bool {
        let value = self.0.get(name);
        value.is_some_and(|value| *value == truth || *value == if truth { "true" } else { "false" })
    }
}

/// Names may have dots of their own (`kubernetes.io`), so the whole one is tried first, then each dot as a step into an object.
fn find<'c>(object: &'c Map<String, Value>, name: &str) -> Option<&'c Value> {
    object.get(name).or_else(|| {
        name.match_indices('.').find_map(|(dot, _)| {
            let inner = object.get(name.get(..dot)?)?.as_object()?;
            find(inner, name.get(dot + 1..)?)
        })
    })
}

fn texts(value: &Value) -> Vec<String> {
    match value {
        Value::String(text) => vec![text.clone()],
        Value::Number(_) | Value::Bool(_) => vec![value.to_string()],
        Value::Object(object) => object.keys().cloned().collect(),
        Value::Null | Value::Array(_) => Vec::new(),
    }
}
