//! Parsing of the TOML rules file and of the hash key file.

use super::builtin::BuiltinRule;
use super::key_pattern::{self, KeyPattern, KeyPatternError};
use super::rules::{CREDENTIAL_RULE, MAX_MASK_RULES, MaskRule, MaskRuleAction, MaskRules, MaskTarget};
use regex::Regex;
use ring::hmac;
use ring::rand::SystemRandom;
use serde::Deserialize;
use std::io;
use std::path::{Path, PathBuf};

/// Maximum length in bytes of a rule name, which appears in the placeholder for every value that the rule masks.
pub(super) const MAX_RULE_NAME_LEN: usize = 32;
/// The entry of `builtin` that turns off the default rule.
const NO_DEFAULT: &str = "none";
/// Minimum length of the hash key. A shorter key could be brute-forced.
const MIN_HASH_KEY_LEN: usize = 16;

/// An error from loading the masking rules or the hash key.
#[derive(Debug, thiserror::Error)]
pub enum MaskError {
    #[error("cannot read the masking file {path:?}: {error}")]
    Unreadable { path: PathBuf, error: io::Error },
    #[error("invalid masking rules in {path:?}: {reason}")]
    Invalid { path: PathBuf, reason: MaskRulesError },
    #[error(
        "the hash key in {0:?} has fewer than {MIN_HASH_KEY_LEN} characters: generate one with `openssl rand -hex 32`"
    )]
    ShortKey(PathBuf),
}

/// The reason why the contents of a rules file are invalid.
#[derive(Debug, thiserror::Error)]
pub enum MaskRulesError {
    #[error("{0}")]
    Syntax(String),
    /// A rule lacks a field, or has fields that cannot be used.
    #[error("{0}")]
    InvalidRule(&'static str),
    #[error("unknown built-in rule {name:?}: the built-in rules are {known}, {CREDENTIAL_RULE}")]
    UnknownBuiltin { name: String, known: String },
    #[error(transparent)]
    Regex(#[from] regex::Error),
    #[error("`{field}` is empty, or contains an empty name")]
    EmptyName { field: &'static str },
    #[error("`{field}` contains {text:?}: write several names as [\"a\", \"b\"], and use * as a wildcard in a name")]
    SeparatorInName { field: &'static str, text: String },
    #[error("`{field}` contains {text:?}, which matches nothing: {error}")]
    InvalidKey {
        field: &'static str,
        text: String,
        error: KeyPatternError,
    },
    #[error("the name must have 1 to {MAX_RULE_NAME_LEN} Latin letters, digits, '_', '-' and '.'")]
    InvalidRuleName,
    #[error("the file has no rules. Start with the line: builtin = \"all\"")]
    NoRules,
    #[error("there are more than {MAX_MASK_RULES} rules: combine some, as one rule can list many attributes")]
    TooManyRules,
    #[error("two rules are named {name:?}: give one a different `name`")]
    DuplicateRule { name: String },
    #[error("the rule {name:?} hashes values, which requires a key (--mask.hashKeyFile)")]
    NoHashKey { name: String },
    #[error("{label}: {error}")]
    InRule { label: String, error: Box<Self> },
}

/// The HMAC key for hashed values. Without it, nobody can verify a guess of the original value.
#[derive(Clone, Debug)]
pub struct MaskHashKey(hmac::Key);

impl MaskHashKey {
    /// Reads the key from a file, ignoring surrounding whitespace.
    ///
    /// # Errors
    /// Fails if the file cannot be read or the key is too short.
    pub fn read(path: &Path) -> Result<Self, MaskError> {
        Self::parse(&read_file(path)?).ok_or_else(|| MaskError::ShortKey(path.to_owned()))
    }

    /// Generates a key for a dry run. Returns `None` if the system's random number generator fails.
    pub fn random() -> Option<Self> {
        let key = hmac::Key::generate(hmac::HMAC_SHA256, &SystemRandom::new());
        key.ok().map(Self)
    }

    pub(super) fn parse(text: &str) -> Option<Self> {
        let text = text.trim();
        (text.len() >= MIN_HASH_KEY_LEN).then(|| Self(hmac::Key::new(hmac::HMAC_SHA256, text.as_bytes())))
    }

    /// The first 16 hexadecimal digits of HMAC-SHA256.
    pub(super) fn hash(&self, bytes: &[u8]) -> String {
        hex::encode(hmac::sign(&self.0, bytes).as_ref().get(..8).unwrap_or_default())
    }
}

/// The structure of the rules file.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct MaskFileToml {
    builtin: Option<StringOrList>,
    #[serde(default, rename = "rule", alias = "rules")]
    rules: Vec<MaskRuleToml>,
}

/// One `[[rule]]` table of the rules file.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct MaskRuleToml {
    name: Option<String>,
    builtin: Option<String>,
    pattern: Option<String>,
    #[serde(alias = "attribute")]
    attributes: Option<StringOrList>,
    except: Option<StringOrList>,
    #[serde(default)]
    action: MaskRuleAction,
}

#[derive(Deserialize)]
#[serde(untagged, expecting = "expected a quoted string or a list of strings")]
enum StringOrList {
    One(String),
    Many(Vec<String>),
}

impl MaskRules {
    /// Reads the rules from a file.
    ///
    /// # Errors
    /// Fails if the file cannot be read, is invalid, or has no rules. A full disk can leave an empty file, and some
    /// editors briefly do so while saving.
    pub fn read(path: &Path, key: Option<MaskHashKey>) -> Result<Self, MaskError> {
        Self::parse(&read_file(path)?, key).map_err(|reason| MaskError::Invalid {
            path: path.to_owned(),
            reason,
        })
    }

    pub(super) fn parse(text: &str, key: Option<MaskHashKey>) -> Result<Self, MaskRulesError> {
        let raw: MaskFileToml = toml::from_str(text)
            .map_err(|error| MaskRulesError::Syntax(common_model::text::toml_error(text, &error)))?;
        let mut list = Vec::new();
        let mut warnings = Vec::new();
        for (number, raw) in (1..).zip(raw.rules) {
            let name = raw.name.as_ref().or(raw.builtin.as_ref());
            let label = name.map_or_else(|| format!("rule {number}"), |name| format!("rule {number} ({name})"));
            warnings.extend(ambiguities(&raw).into_iter().map(|text| format!("{label}: {text}")));
            list.push(parse_rule(raw).map_err(|error| MaskRulesError::InRule {
                label,
                error: Box::new(error),
            })?);
        }
        let builtin_names = parse_names("builtin", raw.builtin)?;
        if list.is_empty() && builtin_names.is_empty() {
            return Err(MaskRulesError::NoRules);
        }
        for name in &builtin_names {
            let builtins = match name.as_str() {
                NO_DEFAULT | CREDENTIAL_RULE => Vec::new(),
                "all" => BuiltinRule::ALL.to_vec(),
                name => vec![BuiltinRule::from_name(name)?],
            };
            builtins
                .into_iter()
                .for_each(|builtin| add_default_builtin(builtin, &mut list));
        }
        validate_rules(&list, key.is_some())?;
        // Added after the validation, because a custom rule may have the same name.
        let is_listed = |name: &str| builtin_names.iter().any(|listed| listed == name);
        let replaces = |rule: &MaskRule| matches!(rule.target, MaskTarget::Credential) && rule.attributes.is_empty();
        if (is_listed(CREDENTIAL_RULE) || !is_listed(NO_DEFAULT)) && !list.iter().any(replaces) {
            list.push(MaskRule::with_defaults(CREDENTIAL_RULE, MaskTarget::Credential));
        }
        if list.len() > MAX_MASK_RULES {
            return Err(MaskRulesError::TooManyRules);
        }
        let mut rules = Self::new(list, key)?;
        rules.warnings = warnings;
        Ok(rules)
    }
}

/// Describes the parts of a rule that are valid, but may mean something else to its author.
fn ambiguities(rule: &MaskRuleToml) -> Vec<String> {
    let entries = match &rule.attributes {
        None => &[],
        Some(StringOrList::One(entry)) => std::slice::from_ref(entry),
        Some(StringOrList::Many(entries)) => entries.as_slice(),
    };
    let describe = |entry: &String| Some(format!("{entry:?}: {}", key_pattern::ambiguity(entry.trim())?));
    let mut found: Vec<String> = entries.iter().filter_map(describe).collect();
    let without_flags = rule
        .pattern
        .as_deref()
        .map(|text| text.trim_end_matches(['g', 'i', 'm']));
    if without_flags.is_some_and(|text| text.len() > 2 && text.starts_with('/') && text.ends_with('/')) {
        found.push("the slashes around the pattern must occur in the value: remove them if they are delimiters".into());
    }
    found
}

fn read_file(path: &Path) -> Result<String, MaskError> {
    common_model::text::read(path).map_err(|error| MaskError::Unreadable {
        path: path.to_owned(),
        error,
    })
}

/// Validates a list of names. An empty list is rejected, because it could mean either everything or nothing.
fn parse_names(field: &'static str, value: Option<StringOrList>) -> Result<Vec<String>, MaskRulesError> {
    let names = match value {
        None => return Ok(Vec::new()),
        Some(StringOrList::One(text)) => vec![text],
        Some(StringOrList::Many(names)) => names,
    };
    let names: Vec<String> = names.iter().map(|text| text.trim().to_owned()).collect();
    if names.is_empty() || names.iter().any(String::is_empty) {
        return Err(MaskRulesError::EmptyName { field });
    }
    match names.iter().find(|text| text.contains([',', '\\', '|', '^'])) {
        Some(text) => Err(MaskRulesError::SeparatorInName {
            field,
            text: text.clone(),
        }),
        None => Ok(names),
    }
}

fn parse_keys(field: &'static str, value: Option<StringOrList>) -> Result<Vec<KeyPattern>, MaskRulesError> {
    let mut patterns = Vec::new();
    for text in parse_names(field, value)? {
        match KeyPattern::parse(&text) {
            Ok(readings) => patterns.extend(readings),
            Err(error) => return Err(MaskRulesError::InvalidKey { field, text, error }),
        }
    }
    Ok(patterns)
}

fn parse_rule(raw: MaskRuleToml) -> Result<MaskRule, MaskRulesError> {
    let attributes = parse_keys("attributes", raw.attributes)?;
    let target = match (&raw.builtin, &raw.pattern) {
        (Some(_), Some(_)) => {
            return Err(MaskRulesError::InvalidRule(
                "it has both `builtin` and `pattern`: split it into two rules",
            ));
        }
        (Some(name), None) if name == CREDENTIAL_RULE => MaskTarget::Credential,
        (Some(name), None) => MaskTarget::Builtin(BuiltinRule::from_name(name)?),
        (None, Some(text)) => MaskTarget::Pattern(parse_pattern(text)?),
        (None, None) if attributes.is_empty() => {
            return Err(MaskRulesError::InvalidRule(
                "it needs `attributes`, `pattern` or `builtin`",
            ));
        }
        (None, None) => MaskTarget::WholeValue,
    };
    let name = raw
        .name
        .or(raw.builtin)
        .ok_or(MaskRulesError::InvalidRule("it needs a `name`"))?;
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"_-.".contains(&byte);
    if !(1..=MAX_RULE_NAME_LEN).contains(&name.len()) || !name.bytes().all(is_plain) {
        return Err(MaskRulesError::InvalidRuleName);
    }
    Ok(MaskRule {
        name,
        action: raw.action,
        target,
        attributes,
        except: parse_keys("except", raw.except)?,
    })
}

fn parse_pattern(text: &str) -> Result<Regex, MaskRulesError> {
    if text.contains('\u{8}') {
        return Err(MaskRulesError::InvalidRule(
            "in double quotes, \\b is a backspace: put the pattern in single quotes",
        ));
    }
    if text.is_empty() {
        return Err(MaskRulesError::InvalidRule("the pattern is empty"));
    }
    Ok(Regex::new(text)?)
}

/// Adds a built-in rule with its default settings, unless the file defines its own version of it.
fn add_default_builtin(builtin: BuiltinRule, list: &mut Vec<MaskRule>) {
    let replaces =
        |rule: &MaskRule| matches!(rule.target, MaskTarget::Builtin(it) if it == builtin) && rule.attributes.is_empty();
    if !list.iter().any(replaces) {
        list.push(MaskRule::with_defaults(builtin.name(), MaskTarget::Builtin(builtin)));
    }
}

fn validate_rules(list: &[MaskRule], has_key: bool) -> Result<(), MaskRulesError> {
    for (index, rule) in list.iter().enumerate() {
        let name = &rule.name;
        if list.iter().take(index).any(|other| other.name == *name) {
            return Err(MaskRulesError::DuplicateRule { name: name.to_string() });
        }
        if rule.action == MaskRuleAction::Hash && !has_key {
            return Err(MaskRulesError::NoHashKey { name: name.to_string() });
        }
    }
    Ok(())
}
