//! The masking rules, and the selection of those that apply to a value, based on its enclosing keys.

use super::builtin::{BuiltinRule, KeyHints};
use super::key_pattern::{KeyPattern, ValueLevel};
use super::outcome::MaskOutcomeCache;
use super::prefilter::MaskPrefilter;
use super::rules_file::MaskHashKey;
use regex::Regex;

/// Maximum number of rules. A set of rules is a bit mask with one bit per rule.
pub(super) const MAX_MASK_RULES: usize = u64::BITS as usize;

/// The name of the rule that applies by default.
pub(super) const CREDENTIAL_RULE: &str = "credential";

/// The action that a rule takes on a match.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, serde::Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum MaskRuleAction {
    /// Replace the match with `[masked:RULE]`.
    #[default]
    Mask,
    /// Replace the match with `[hashed:…]`, which is the same for equal values.
    Hash,
    /// Drop the attribute.
    Drop,
}

impl MaskRuleAction {
    /// The name used in the rules file.
    pub fn name(self) -> &'static str {
        match self {
            Self::Mask => "mask",
            Self::Hash => "hash",
            Self::Drop => "drop",
        }
    }
}

/// The part of a value that a rule matches.
#[derive(Debug)]
pub(super) enum MaskTarget {
    WholeValue,
    Pattern(Regex),
    Builtin(BuiltinRule),
    /// See [`super::credentials`].
    Credential,
}

/// One rule of the rules file.
#[derive(Debug)]
pub struct MaskRule {
    pub name: String,
    pub action: MaskRuleAction,
    pub(super) target: MaskTarget,
    /// The keys that the rule applies to. If empty, it applies everywhere.
    pub(super) attributes: Vec<KeyPattern>,
    pub(super) except: Vec<KeyPattern>,
}

impl MaskRule {
    /// Creates a rule that masks its target everywhere.
    pub(super) fn with_defaults(name: &str, target: MaskTarget) -> Self {
        Self {
            name: name.to_owned(),
            action: MaskRuleAction::Mask,
            target,
            attributes: Vec::new(),
            except: Vec::new(),
        }
    }
}

/// The compiled rules of a file. They can be applied by many threads at once.
pub struct MaskRules {
    list: Vec<MaskRule>,
    pub(super) warnings: Vec<String>,
    pub(super) key: Option<MaskHashKey>,
    pub(super) prefilter: MaskPrefilter,
    pub(super) cache: MaskOutcomeCache,
    /// Bit mask of the built-in rules.
    builtin_rules: u64,
    /// Bit mask of the rules for evident credentials.
    credential_rules: u64,
    /// Bit mask of the rules that replace a whole value.
    whole_value_rules: u64,
    /// Bit mask of the rules without an `attributes` list.
    global_rules: u64,
    /// Bit mask of the rules that list attributes to include or exclude.
    key_filtered_rules: u64,
}

/// The set of rules that apply to a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct MaskScope {
    included: u64,
    excluded: u64,
    level: ValueLevel,
    pub hints: KeyHints,
    /// False for anything other than an attribute value. Such a string cannot be dropped, and is masked instead.
    pub can_drop: bool,
}

impl MaskScope {
    fn active(self) -> u64 {
        self.included & !self.excluded
    }

    fn without(self, rules: u64) -> Self {
        Self {
            excluded: self.excluded | rules,
            ..self
        }
    }
}

/// The rules that apply without a file.
impl Default for MaskRules {
    fn default() -> Self {
        let list = vec![MaskRule::with_defaults(CREDENTIAL_RULE, MaskTarget::Credential)];
        Self::with_prefilter(list, None, MaskPrefilter::default())
    }
}

impl MaskRules {
    /// `list` must have at most [`MAX_MASK_RULES`] entries.
    pub(super) fn new(list: Vec<MaskRule>, key: Option<MaskHashKey>) -> Result<Self, regex::Error> {
        let builtins = list.iter().filter_map(|rule| match rule.target {
            MaskTarget::Builtin(builtin) => Some(builtin),
            MaskTarget::WholeValue | MaskTarget::Pattern(_) | MaskTarget::Credential => None,
        });
        let prefilter = MaskPrefilter::new(&builtins.collect::<Vec<_>>())?;
        Ok(Self::with_prefilter(list, key, prefilter))
    }

    fn with_prefilter(list: Vec<MaskRule>, key: Option<MaskHashKey>, prefilter: MaskPrefilter) -> Self {
        let set =
            |is_in: fn(&MaskRule) -> bool| list.iter().rev().fold(0, |set, rule| set << 1 | u64::from(is_in(rule)));
        Self {
            prefilter,
            warnings: Vec::new(),
            credential_rules: set(|rule| matches!(rule.target, MaskTarget::Credential)),
            cache: MaskOutcomeCache::default(),
            builtin_rules: set(|rule| matches!(rule.target, MaskTarget::Builtin(_))),
            whole_value_rules: set(|rule| matches!(rule.target, MaskTarget::WholeValue)),
            global_rules: set(|rule| rule.attributes.is_empty()),
            key_filtered_rules: set(|rule| !(rule.attributes.is_empty() && rule.except.is_empty())),
            key,
            list,
        }
    }

    /// The rules in order of precedence.
    pub fn list(&self) -> &[MaskRule] {
        &self.list
    }

    /// Describes the rules that are valid, but may not do what their author means.
    pub fn warnings(&self) -> &[String] {
        &self.warnings
    }

    /// True if there are rules besides `credential`.
    pub fn has_other_rules(&self) -> bool {
        (self.credential_rules.count_ones() as usize) < self.list.len()
    }

    pub(super) fn masks_credentials(&self) -> bool {
        self.credential_rules != 0
    }

    /// True if all rules are built-in, so that nothing can match without a prefilter candidate.
    pub(super) fn are_all_builtin(&self) -> bool {
        (self.builtin_rules | self.credential_rules).count_ones() as usize == self.list.len()
    }

    pub(super) fn has_key_filters(&self) -> bool {
        self.key_filtered_rules != 0
    }

    /// Returns the scope at the top level, outside of any key.
    pub(super) fn root_scope(&self) -> MaskScope {
        self.scope_at(ValueLevel::Any)
    }

    /// Like [`Self::root_scope`], for a known level.
    pub(super) fn scope_at(&self, level: ValueLevel) -> MaskScope {
        MaskScope {
            level,
            included: self.global_rules,
            excluded: 0,
            hints: KeyHints::default(),
            can_drop: true,
        }
    }

    /// Returns the scope under `name`, which is an attribute key or the key of a map or JSON member within an
    /// attribute.
    pub(super) fn scope_for_key(&self, mut scope: MaskScope, name: &str) -> MaskScope {
        for (index, rule) in self.rules_in(self.key_filtered_rules) {
            let level = scope.level;
            let has = |patterns: &[KeyPattern]| patterns.iter().any(|pattern| pattern.matches(level, name));
            scope.included |= u64::from(has(&rule.attributes)) << index;
            scope.excluded |= u64::from(has(&rule.except)) << index;
        }
        scope.hints = scope.hints.with_key(name);
        scope
    }

    /// Returns the scope for a string that is not an attribute, such as `span:name`. A whole-value rule must name the
    /// field exactly: a rule that drops `*name` is not meant for the names of all spans.
    pub(super) fn scope_for_field(&self, field: &str) -> MaskScope {
        let mut scope = self.scope_for_key(self.scope_at(ValueLevel::Field), field);
        for (index, rule) in self.rules_in(self.whole_value_rules & scope.included) {
            let is_listed_exactly = rule.attributes.iter().any(|name| name.glob.eq_ignore_ascii_case(field));
            scope.excluded |= u64::from(!is_listed_exactly) << index;
        }
        scope.can_drop = false;
        scope
    }

    /// Returns the scope for masking a key itself. Only built-in rules apply: maps sometimes use email addresses as
    /// keys, but custom patterns are meant for values.
    pub(super) fn scope_for_key_text(&self, scope: MaskScope) -> MaskScope {
        MaskScope {
            can_drop: false,
            hints: KeyHints {
                secret: None,
                ..scope.hints
            },
            ..self.scope_for_number(scope)
        }
    }

    /// Returns the scope for a number that no whole-value rule applies to: the built-in rules only.
    pub(super) fn scope_for_number(&self, scope: MaskScope) -> MaskScope {
        scope.without(!self.builtin_rules)
    }

    /// Removes the built-in rules from `scope` unless the prefilter found a candidate, or the value is a known secret.
    pub(super) fn apply_prefilter(&self, scope: MaskScope, has_candidate: bool) -> MaskScope {
        if has_candidate || scope.hints.secret.is_some() || scope.hints.password_start.is_some() {
            scope
        } else {
            scope.without(self.builtin_rules)
        }
    }

    /// Returns the first rule in scope that replaces the whole value.
    pub(super) fn whole_value_rule(&self, scope: MaskScope) -> Option<(usize, &MaskRule)> {
        self.rules_in(scope.active() & self.whole_value_rules).next()
    }

    /// Returns the rules in scope that search within the value.
    pub(super) fn search_rules(&self, scope: MaskScope) -> impl Iterator<Item = (usize, &MaskRule)> {
        self.rules_in(scope.active() & !self.whole_value_rules & !self.credential_rules)
    }

    /// Returns the first rule in scope for evident credentials.
    pub(super) fn credential_rule(&self, scope: MaskScope) -> Option<(usize, &MaskRule)> {
        self.rules_in(scope.active() & self.credential_rules).next()
    }

    /// True if any rule besides `credential` applies here or may apply under a nested key.
    pub(super) fn may_apply(&self, scope: MaskScope) -> bool {
        (scope.included | self.key_filtered_rules) & !scope.excluded & !self.credential_rules != 0
    }

    fn rules_in(&self, mut set: u64) -> impl Iterator<Item = (usize, &MaskRule)> {
        std::iter::from_fn(move || {
            let index = set.trailing_zeros() as usize;
            set &= set.wrapping_sub(1);
            Some((index, self.list.get(index)?))
        })
    }
}
