//! The file of rules in TOML, and that of the key for hashes.

use super::builtin::Builtin;
use super::rules::{Action, MOST_RULES, Rule, Rules, Target};
use regex::Regex;
use ring::hmac;
use ring::rand::SystemRandom;
use serde::Deserialize;
use std::io;
use std::path::{Path, PathBuf};

/// The most bytes of a rule's name, which stands in the place of all that it masks.
pub(super) const LONGEST_NAME: usize = 32;
/// With a shorter key, somebody could try them all.
const SHORTEST_KEY: usize = 16;

/// Why there are no rules.
#[derive(Debug, thiserror::Error)]
pub enum MaskError {
    #[error("cannot read the masking file {path:?}: {error}")]
    Unreadable { path: PathBuf, error: io::Error },
    #[error("invalid masking rules in {path:?}: {reason}")]
    Bad { path: PathBuf, reason: String },
    #[error("the hash key in {0:?} has fewer than {SHORTEST_KEY} characters: generate one with `openssl rand -hex 32`")]
    ShortKey(PathBuf),
}

/// What makes hashes that nobody can compute who only guesses the text.
#[derive(Clone, Debug)]
pub struct HashKey(hmac::Key);

impl HashKey {
    /// The text of a file, without the blanks and line ends around it.
    ///
    /// # Errors
    /// It cannot be read, or is too short.
    pub fn read(path: &Path) -> Result<Self, MaskError> {
        Self::of(&text_of(path)?).ok_or_else(|| MaskError::ShortKey(path.to_owned()))
    }

    /// One for a trial. `None` if the system has no random numbers.
    pub fn random() -> Option<Self> {
        let key = hmac::Key::generate(hmac::HMAC_SHA256, &SystemRandom::new());
        key.ok().map(Self)
    }

    pub(super) fn of(text: &str) -> Option<Self> {
        let text = text.trim();
        (text.len() >= SHORTEST_KEY).then(|| Self(hmac::Key::new(hmac::HMAC_SHA256, text.as_bytes())))
    }

    /// The first 16 hexadecimal digits of HMAC-SHA256.
    pub(super) fn hash(&self, bytes: &[u8]) -> String {
        hex::encode(hmac::sign(&self.0, bytes).as_ref().get(..8).unwrap_or_default())
    }
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct FileForm {
    builtin: Option<Texts>,
    #[serde(default, rename = "rule", alias = "rules")]
    rules: Vec<RuleForm>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct RuleForm {
    name: Option<String>,
    builtin: Option<String>,
    pattern: Option<String>,
    #[serde(alias = "attribute")]
    attributes: Option<Texts>,
    except: Option<Texts>,
    #[serde(default)]
    action: Action,
}

#[derive(Deserialize)]
#[serde(untagged, expecting = "expected a quoted string or a list of strings")]
enum Texts {
    One(String),
    Many(Vec<String>),
}

impl Rules {
    /// The rules of a file.
    ///
    /// # Errors
    /// It cannot be read, something in it is wrong, or it has no rule: a full disk leaves such a file, and some editors do so for a
    /// moment.
    pub fn read(path: &Path, key: Option<HashKey>) -> Result<Self, MaskError> {
        Self::parse(&text_of(path)?, key).map_err(|reason| MaskError::Bad {
            path: path.to_owned(),
            reason,
        })
    }

    pub(super) fn parse(text: &str, key: Option<HashKey>) -> Result<Self, String> {
        let form: FileForm = toml::from_str(text).map_err(|error| crate::text::toml_error(text, &error))?;
        let mut list = Vec::new();
        for (number, form) in (1..).zip(form.rules) {
            let name = form.name.as_ref().or(form.builtin.as_ref());
            let which = name.map_or_else(|| format!("rule {number}"), |name| format!("rule {number} ({name})"));
            list.push(rule(form).map_err(|reason| format!("{which}: {reason}"))?);
        }
        for name in texts("builtin", form.builtin)? {
            let builtins = match name.as_str() {
                "all" => Builtin::ALL.to_vec(),
                name => vec![Builtin::named(name)?],
            };
            builtins.into_iter().for_each(|builtin| add(builtin, &mut list));
        }
        check(&list, key.is_some())?;
        Self::new(list, key).map_err(|error| error.to_string())
    }
}

fn text_of(path: &Path) -> Result<String, MaskError> {
    crate::text::read(path).map_err(|error| MaskError::Unreadable {
        path: path.to_owned(),
        error,
    })
}

/// An empty list is refused: whether it means everything or nothing would be a guess.
fn texts(field: &str, given: Option<Texts>) -> Result<Vec<String>, String> {
    let texts = match given {
        None => return Ok(Vec::new()),
        Some(Texts::One(text)) => vec![text],
        Some(Texts::Many(texts)) => texts,
    };
    let texts: Vec<String> = texts.iter().map(|text| text.trim().to_owned()).collect();
    if texts.is_empty() || texts.iter().any(String::is_empty) {
        return Err(format!("`{field}` is empty, or contains an empty name"));
    }
    match texts.iter().find(|text| text.contains([',', '\\', '|', '^'])) {
        Some(text) => Err(format!(
            "`{field}` contains {text:?}: write several names as [\"a\", \"b\"], and use * as a wildcard in a name"
        )),
        None => Ok(texts),
    }
}

fn rule(form: RuleForm) -> Result<Rule, String> {
    let attributes = texts("attributes", form.attributes)?;
    let target = match (&form.builtin, &form.pattern) {
        (Some(_), Some(_)) => return Err("it has both `builtin` and `pattern`: split it into two rules".to_owned()),
        (Some(name), None) => Target::Builtin(Builtin::named(name)?),
        (None, Some(text)) => Target::Pattern(pattern(text)?),
        (None, None) if attributes.is_empty() => return Err("it needs `attributes`, `pattern` or `builtin`".to_owned()),
        (None, None) => Target::Whole,
    };
    let name = form.name.or(form.builtin).ok_or("it needs a `name`")?;
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"_-.".contains(&byte);
    if !(1..=LONGEST_NAME).contains(&name.len()) || !name.bytes().all(is_plain) {
        return Err(format!(
            "the name must have 1 to {LONGEST_NAME} Latin letters, digits, '_', '-' and '.'"
        ));
    }
    Ok(Rule {
        name,
        action: form.action,
        target,
        attributes,
        except: texts("except", form.except)?,
    })
}

fn pattern(text: &str) -> Result<Regex, String> {
    if text.contains('\u{8}') {
        return Err("in double quotes, \\b is a backspace: put the pattern in single quotes".to_owned());
    }
    if text.is_empty() {
        return Err("the pattern is empty".to_owned());
    }
    Regex::new(text).map_err(|error| error.to_string())
}

/// Adds a built-in rule as it is by default, unless the file has its own version of it.
fn add(builtin: Builtin, list: &mut Vec<Rule>) {
    let replaces =
        |rule: &Rule| matches!(rule.target, Target::Builtin(it) if it == builtin) && rule.attributes.is_empty();
    if !list.iter().any(replaces) {
        list.push(Rule {
            name: builtin.name().to_owned(),
            action: Action::Mask,
            target: Target::Builtin(builtin),
            attributes: Vec::new(),
            except: Vec::new(),
        });
    }
}

fn check(list: &[Rule], has_key: bool) -> Result<(), String> {
    if list.is_empty() {
        return Err("the file has no rules. Start with the line: builtin = \"all\"".to_owned());
    }
    if list.len() > MOST_RULES {
        return Err(format!(
            "there are more than {MOST_RULES} rules: combine some, as one rule can list many attributes"
        ));
    }
    for (place, rule) in list.iter().enumerate() {
        let name = &rule.name;
        if list.iter().take(place).any(|other| other.name == *name) {
            return Err(format!("two rules are named {name:?}: give one a different `name`"));
        }
        if rule.action == Action::Hash && !has_key {
            return Err(format!(
                "the rule {name:?} hashes values, which requires a key (--mask.hashKeyFile)"
            ));
        }
    }
    Ok(())
}
