//! Applies the masking rules to one string.

use super::builtin::BuiltinRule;
use super::builtin::credential::{CredentialCarrier, is_header_key};
use super::json;
use super::outcome::{CountedMaskOutcome, MaskMatchCounts, MaskOutcome};
use super::rules::{MaskRule, MaskRuleAction, MaskRules, MaskScope, MaskTarget};
use super::rules_file::MAX_RULE_NAME_LEN;
use regex::Regex;
use std::cmp::Reverse;
use std::ops::Range;

/// Minimum length of a string whose outcome is cached. Shorter strings are faster to mask than to cache.
const MIN_CACHED_STRING_LEN: usize = 64;

/// If a pattern has a capture group with this name, only that group is replaced.
const SECRET_GROUP: &str = "secret";

const MASKED_PREFIX: &str = "[masked:";
const HASHED_PREFIX: &str = "[hashed:";

/// One match of a rule in a string.
struct MaskMatch<'r> {
    range: Range<usize>,
    rule_index: usize,
    rule: &'r MaskRule,
}

impl MaskRules {
    /// Returns the value that would be stored for an attribute, or `None` if the attribute is dropped.
    pub fn mask_attribute(&self, key: &str, text: &str) -> Option<String> {
        let scope = self.scope_for_key(self.root_scope(), key);
        let text = match self.mask_cached(text, scope).0 {
            MaskOutcome::Unchanged => text.to_owned(),
            MaskOutcome::Changed(bytes) => String::from_utf8_lossy(&bytes).into_owned(),
            MaskOutcome::Dropped => return None,
        };
        let Some(carrier) = CredentialCarrier::from_key(key.as_bytes()) else {
            return Some(text);
        };
        let ranges = carrier.find(&text, || is_header_key(key.as_bytes()));
        match self.replace_credentials(&text, ranges, scope, &mut MaskMatchCounts::default()) {
            MaskOutcome::Unchanged => Some(text),
            MaskOutcome::Changed(masked) => Some(masked),
            MaskOutcome::Dropped => None,
        }
    }

    /// Applies the rule for evident credentials, if it is in scope, to these ranges of an attribute's value.
    pub(super) fn replace_credentials(
        &self,
        text: &str,
        mut ranges: Vec<Range<usize>>,
        scope: MaskScope,
        counts: &mut MaskMatchCounts,
    ) -> MaskOutcome<String> {
        ranges.retain(|range| !range.is_empty() && !self.is_in_placeholder(text, range));
        let Some((rule_index, rule)) = self.credential_rule(scope).filter(|_| !ranges.is_empty()) else {
            return MaskOutcome::Unchanged;
        };
        counts.add(rule_index, 1);
        if rule.action == MaskRuleAction::Drop {
            return MaskOutcome::Dropped;
        }
        let matches = ranges.into_iter().map(|range| MaskMatch {
            range,
            rule_index,
            rule,
        });
        MaskOutcome::Changed(self.replace(text, matches.collect()))
    }

    /// Masks a string that is not part of a span, using the rules that apply everywhere.
    pub fn mask_text(&self, text: &str) -> String {
        let mut scope = self.root_scope();
        scope.can_drop = false;
        match self.mask_matches(text, scope, &mut MaskMatchCounts::default()) {
            MaskOutcome::Changed(masked) => masked,
            MaskOutcome::Unchanged | MaskOutcome::Dropped => text.to_owned(),
        }
    }

    /// Like [`Self::mask_uncached`], but caches the outcome for repeated strings.
    pub(super) fn mask_cached(&self, text: &str, scope: MaskScope) -> CountedMaskOutcome {
        let compute = || {
            let mut counts = MaskMatchCounts::default();
            let outcome = self.mask_uncached(text, scope, 0, &mut counts);
            (outcome.map(String::into_bytes), counts)
        };
        if text.len() >= MIN_CACHED_STRING_LEN
            && (self.search_rules(scope).next().is_some() || json::looks_like_json(text))
        {
            self.cache.get_or_compute(text.as_bytes(), Some(scope), compute)
        } else {
            compute()
        }
    }

    /// Masks one string. `depth` is the number of JSON strings that it is embedded in.
    pub(super) fn mask_uncached(
        &self,
        text: &str,
        scope: MaskScope,
        depth: usize,
        counts: &mut MaskMatchCounts,
    ) -> MaskOutcome<String> {
        if let Some((rule_index, rule)) = self.whole_value_rule(scope) {
            let outcome = self.replace_whole(text, (rule_index, rule), scope, counts);
            return outcome.map(|placeholder| {
                if json::looks_like_json(text) && json::is_json(text) {
                    format!("\"{placeholder}\"")
                } else {
                    placeholder
                }
            });
        }
        if !self.may_apply(scope) {
            return MaskOutcome::Unchanged;
        }
        json::mask(self, text, scope, depth, counts).unwrap_or_else(|| self.mask_matches(text, scope, counts))
    }

    /// Applies a rule to a value as a whole.
    pub(super) fn replace_whole(
        &self,
        value: &str,
        (rule_index, rule): (usize, &MaskRule),
        scope: MaskScope,
        counts: &mut MaskMatchCounts,
    ) -> MaskOutcome<String> {
        let is_dropped = rule.action == MaskRuleAction::Drop && scope.can_drop;
        let bare = value.trim_matches('"');
        if !is_dropped && (value.is_empty() || self.is_in_placeholder(bare, &(0..bare.len()))) {
            return MaskOutcome::Unchanged;
        }
        counts.add(rule_index, 1);
        if is_dropped {
            MaskOutcome::Dropped
        } else {
            MaskOutcome::Changed(self.placeholder(rule, value))
        }
    }

    /// Replaces all matches in a string, regardless of its format.
    fn mask_matches(&self, text: &str, scope: MaskScope, counts: &mut MaskMatchCounts) -> MaskOutcome<String> {
        // Placeholders are often longer than the text they replace, so a string that consists mostly of matches is
        // replaced as a whole.
        let max_matches = 16 + text.len() / 8;
        let mut matches: Vec<MaskMatch<'_>> = Vec::new();
        for (rule_index, rule) in self.search_rules(scope) {
            // A token in an `Authorization` header is found by its form and by its name, but is counted once.
            let yields_to_others = matches!(rule.target, MaskTarget::Builtin(BuiltinRule::NamedSecret));
            let mut taken: Vec<(usize, usize)> = Vec::new();
            if yields_to_others {
                taken.extend(matches.iter().map(|it| (it.range.start, it.range.end)));
                taken.sort_unstable();
            }
            let mut on_match = |range: Range<usize>| {
                let is_taken = taken.binary_search(&(range.start, range.end)).is_ok();
                if !range.is_empty() && !is_taken && !self.is_in_placeholder(text, &range) {
                    counts.add(rule_index, 1);
                    if matches.len() <= max_matches {
                        matches.push(MaskMatch {
                            range,
                            rule_index,
                            rule,
                        });
                    }
                }
            };
            match &rule.target {
                MaskTarget::Builtin(builtin) => builtin.find(text, scope.hints, &mut on_match),
                MaskTarget::Pattern(pattern) => find_pattern(pattern, text, &mut on_match),
                MaskTarget::WholeValue | MaskTarget::Credential => {}
            }
            let has_match = matches.last().is_some_and(|last| last.rule_index == rule_index);
            if has_match && rule.action == MaskRuleAction::Drop && scope.can_drop {
                return MaskOutcome::Dropped;
            }
        }
        match matches.first() {
            None => MaskOutcome::Unchanged,
            Some(first) if matches.len() > max_matches => MaskOutcome::Changed(masked_placeholder(first.rule)),
            Some(_) => MaskOutcome::Changed(self.replace(text, matches)),
        }
    }

    /// Replaces the matches with placeholders. Overlapping matches are replaced together, so that no part of either
    /// remains.
    fn replace(&self, text: &str, mut matches: Vec<MaskMatch<'_>>) -> String {
        matches.sort_unstable_by_key(|rule_match| {
            (
                rule_match.range.start,
                Reverse(rule_match.range.end),
                rule_match.rule_index,
            )
        });
        let mut out = String::with_capacity(text.len());
        let mut copied_to = 0;
        for MaskMatch { range, rule, .. } in matches {
            if let Some(between) = text.get(copied_to..range.start) {
                out.push_str(between);
                out.push_str(&self.placeholder(rule, text.get(range.clone()).unwrap_or_default()));
            }
            copied_to = copied_to.max(range.end);
        }
        out.push_str(text.get(copied_to..).unwrap_or_default());
        out
    }

    /// Returns the placeholder that replaces `matched`. It needs no escaping in JSON or SQL.
    pub(super) fn placeholder(&self, rule: &MaskRule, matched: &str) -> String {
        let Some(key) = self.key.as_ref().filter(|_| rule.action == MaskRuleAction::Hash) else {
            return masked_placeholder(rule);
        };
        let hash = match rule.target {
            MaskTarget::Builtin(builtin) => key.hash(builtin.normalize(matched).as_bytes()),
            MaskTarget::WholeValue | MaskTarget::Pattern(_) | MaskTarget::Credential => key.hash(matched.as_bytes()),
        };
        format!("{HASHED_PREFIX}{hash}]")
    }

    /// True if `range` is within a placeholder written by these rules. This leaves spans unchanged when they are
    /// exported and sent again.
    fn is_in_placeholder(&self, text: &str, range: &Range<usize>) -> bool {
        let bytes = text.as_bytes();
        let nearby = range.start.saturating_sub(MASKED_PREFIX.len() + MAX_RULE_NAME_LEN)..=range.start;
        let open = nearby.rev().find(|offset| bytes.get(*offset) == Some(&b'['));
        let Some((open, rest)) = open.and_then(|open| Some((open, text.get(open..)?))) else {
            return false;
        };
        let close = rest
            .bytes()
            .take(MASKED_PREFIX.len() + MAX_RULE_NAME_LEN + 1)
            .position(|byte| byte == b']');
        let inner = close.filter(|close| range.end <= open + close + 1);
        let inner = inner.and_then(|close| rest.get(..close)).unwrap_or_default();
        let is_hash = |hash: &str| hash.len() == 16 && hash.bytes().all(|byte| byte.is_ascii_hexdigit());
        let is_rule = |name: &str| self.list().iter().any(|rule| rule.name == name);
        inner.strip_prefix(HASHED_PREFIX).is_some_and(is_hash) || inner.strip_prefix(MASKED_PREFIX).is_some_and(is_rule)
    }
}

fn masked_placeholder(rule: &MaskRule) -> String {
    format!("{MASKED_PREFIX}{}]", rule.name)
}

fn find_pattern(pattern: &Regex, text: &str, on_match: &mut dyn FnMut(Range<usize>)) {
    if !pattern.capture_names().any(|name| name == Some(SECRET_GROUP)) {
        return pattern.find_iter(text).for_each(|matched| on_match(matched.range()));
    }
    for groups in pattern.captures_iter(text) {
        on_match(groups.name(SECRET_GROUP).unwrap_or_else(|| groups.get_match()).range());
    }
}
