//! Masks a JSON string so that it remains valid JSON, as LLM messages must. Rules see each unescaped string and each
//! number; all other bytes are unchanged. SDKs truncate long attributes, so truncated JSON is handled too.

use super::builtin::KeyHints;
use super::builtin::command::CommandArguments;
use super::outcome::{MaskMatchCounts, MaskOutcome};
use super::prefilter::PrefilterScan;
use super::rules::{MaskRuleAction, MaskRules, MaskScope, MaskTarget};
use serde::de::IgnoredAny;
use std::borrow::Cow;
use std::ops::Range;

/// Maximum nesting depth of arrays and objects. Deeper JSON is treated as plain text.
const MAX_JSON_DEPTH: usize = 256;
/// Maximum depth of JSON embedded in JSON strings, such as the arguments of a tool call.
const MAX_EMBEDDED_JSON_DEPTH: usize = 8;

/// Number of bytes and of tokens at the start of an object that are searched for the name of its member `value`.
const MAX_SIBLING_BYTES: usize = 2 << 10;
const MAX_SIBLING_TOKENS: usize = 32;

/// Number of bytes by which placeholders may grow a string beyond four times its size. A string that grows more is
/// dropped.
const MAX_GROWTH_BYTES: usize = 1 << 20;

/// True if `text` starts like a JSON object, array or string.
pub(super) fn looks_like_json(text: &str) -> bool {
    matches!(text.as_bytes().trim_ascii_start(), [b'{' | b'[' | b'"', ..])
}

pub(super) fn is_json(text: &str) -> bool {
    serde_json::from_str::<IgnoredAny>(text).is_ok()
}

/// Masks `text` as JSON. Returns `None` if it is not JSON.
pub(super) fn mask(
    rules: &MaskRules,
    text: &str,
    scope: MaskScope,
    depth: usize,
    counts: &mut MaskMatchCounts,
) -> Option<MaskOutcome<String>> {
    let is_readable = || serde_json::from_str::<IgnoredAny>(text).map_or_else(|error| error.is_eof(), |_| true);
    if depth >= MAX_EMBEDDED_JSON_DEPTH || !looks_like_json(text) || !is_readable() {
        return None;
    }
    let mut masker = JsonMasker {
        rules,
        text,
        depth,
        candidates: rules.prefilter.search(text.as_bytes()),
        counts: MaskMatchCounts::default(),
    };
    let outcome = masker.mask(scope)?;
    counts.add_all(&masker.counts);
    Some(outcome)
}

/// The state of masking one JSON document.
struct JsonMasker<'a> {
    rules: &'a MaskRules,
    text: &'a str,
    depth: usize,
    candidates: PrefilterScan<'a>,
    counts: MaskMatchCounts,
}

impl JsonMasker<'_> {
    fn mask(&mut self, root_scope: MaskScope) -> Option<MaskOutcome<String>> {
        let text = self.text;
        let mut out = String::new();
        let mut copied_to = 0;
        let mut offset = 0;
        // The rule scope and offset of each open array or object, the scope of the next value, and the range of that
        // value's key.
        let mut scope_stack = Vec::new();
        let mut scope = root_scope;
        let mut name = None;
        let mut arguments = CommandArguments::default();
        while let Some(token) = next_token(text.as_bytes(), offset) {
            offset = token.end;
            let raw = text.get(token.clone())?;
            let (mut container_scope, container_start) = scope_stack.last().copied().unwrap_or((root_scope, 0));
            let outcome = match raw {
                "{" | "[" if scope_stack.len() >= MAX_JSON_DEPTH => return None,
                "{" | "[" => {
                    scope_stack.push((scope, offset));
                    arguments = CommandArguments::default();
                    name = None;
                    continue;
                }
                "}" | "]" => {
                    scope_stack.pop();
                    continue;
                }
                "," => {
                    (scope, name) = (container_scope, None);
                    continue;
                }
                ":" | "null" => continue,
                _ if text.get(offset..)?.trim_ascii_start().starts_with(':') => {
                    if raw.eq_ignore_ascii_case("\"value\"") {
                        container_scope.hints =
                            hints_from_siblings(container_scope.hints, text.as_bytes().get(container_start..)?);
                    }
                    (scope, name) = (
                        self.rules.scope_for_key(container_scope, &unescape_token(raw)?),
                        Some(token.clone()),
                    );
                    self.mask_scalar(raw, self.rules.scope_for_key_text(container_scope))?
                }
                _ if name.is_none() && !scope_stack.is_empty() => {
                    scope.hints = hints_for_item(&mut arguments, scope.hints, raw);
                    self.mask_value(&token, None, scope)?
                }
                _ => self.mask_value(&token, name.as_ref(), scope)?,
            };
            match outcome {
                MaskOutcome::Unchanged => {}
                MaskOutcome::Dropped => return Some(MaskOutcome::Dropped),
                MaskOutcome::Changed(_) if out.len() > 4 * text.len() + MAX_GROWTH_BYTES => {
                    return Some(MaskOutcome::Dropped);
                }
                MaskOutcome::Changed(new) => {
                    out.extend([text.get(copied_to..token.start)?, &new]);
                    copied_to = token.end;
                }
            }
        }
        let rest = text.get(copied_to..)?;
        Some((copied_to > 0).then(|| out + rest).into())
    }

    /// Masks a string, number or boolean. `name` is the range of its key if it is an object member.
    fn mask_value(
        &mut self,
        token: &Range<usize>,
        name: Option<&Range<usize>>,
        scope: MaskScope,
    ) -> Option<MaskOutcome<String>> {
        let rules = self.rules;
        let raw = self.text.get(token.clone())?;
        // A pattern such as `"pin":\s*"\d+"` is written for the raw JSON. If it matches across key and value, the whole
        // value is replaced.
        let by_pattern = || {
            let (name, member) = name.and_then(|name| Some((name, self.text.get(name.start..token.end)?)))?;
            let spans_key_and_value =
                |found: regex::Match<'_>| found.start() < name.len() && found.end() > member.len() - raw.len();
            rules.search_rules(scope).find(|(_, rule)| match &rule.target {
                MaskTarget::Pattern(pattern) => pattern.find(member).is_some_and(spans_key_and_value),
                MaskTarget::WholeValue | MaskTarget::Builtin(_) | MaskTarget::Credential => false,
            })
        };
        let Some((rule_index, rule)) = rules.whole_value_rule(scope).or_else(by_pattern) else {
            return self.mask_scalar(raw, scope);
        };
        if rule.action == MaskRuleAction::Drop && matches!(rule.target, MaskTarget::WholeValue) {
            self.counts.add(rule_index, 1);
            return Some(MaskOutcome::Changed("null".to_owned()));
        }
        let outcome = rules.replace_whole(&unescape_token(raw)?, (rule_index, rule), scope, &mut self.counts);
        Some(outcome.map(|new| encode_replacement(new, raw)))
    }

    fn mask_scalar(&mut self, raw: &str, scope: MaskScope) -> Option<MaskOutcome<String>> {
        let scope = self
            .rules
            .apply_prefilter(scope, self.candidates.has_candidate_in(raw.as_bytes()));
        if !self.rules.may_apply(scope) {
            return Some(MaskOutcome::Unchanged);
        }
        let outcome = self
            .rules
            .mask_uncached(&unescape_token(raw)?, scope, self.depth + 1, &mut self.counts);
        Some(outcome.map(|new| encode_replacement(new, raw)))
    }
}

/// Returns the hints for the next item of an array, which may list the arguments of a command.
fn hints_for_item<'a>(arguments: &mut CommandArguments<'a>, hints: KeyHints, token: &'a str) -> KeyHints {
    let item = token.trim_matches('"').as_bytes();
    let mut hints = arguments.hints_for_item(hints, item);
    // After an escape in a user name, the offset does not apply to the unescaped item, so all of it is masked.
    if let Some(start) = &mut hints.password_start
        && item.iter().take(usize::from(*start)).any(|byte| *byte == b'\\')
    {
        *start = 0;
    }
    hints
}

/// Adds the hints that an object's string members give to each other. `members` follows its opening brace.
fn hints_from_siblings(mut hints: KeyHints, members: &[u8]) -> KeyHints {
    let members = members.get(..MAX_SIBLING_BYTES).unwrap_or(members);
    let tokens = std::iter::successors(next_token(members, 0), |token| next_token(members, token.end));
    let mut depth = 0usize;
    let mut key = None;
    for token in tokens.take(MAX_SIBLING_TOKENS) {
        match members.get(token).unwrap_or_default() {
            b"{" | b"[" => depth += 1,
            b"}" | b"]" if depth == 0 => break,
            b"}" | b"]" => depth -= 1,
            b"," => key = None,
            [b'"', string @ .., b'"'] if depth == 0 => match key {
                Some(key) => hints = hints.with_sibling(key, string),
                None => key = Some(string),
            },
            _ => {}
        }
    }
    hints
}

/// Returns the range of the next token: punctuation, a string including its quotes, or a bare literal.
fn next_token(bytes: &[u8], from: usize) -> Option<Range<usize>> {
    let is_punctuation = |byte: &u8| b"{}[],:".contains(byte);
    let rest = bytes.get(from..)?.trim_ascii_start();
    let length = match rest.first()? {
        b'"' => string_length(rest),
        first if is_punctuation(first) => Some(1),
        _ => rest
            .iter()
            .position(|byte| is_punctuation(byte) || byte.is_ascii_whitespace()),
    };
    let start = bytes.len() - rest.len();
    Some(start..start + length.unwrap_or(rest.len()))
}

/// Returns the length of the string token at the start of `bytes`, or `None` if it is truncated.
fn string_length(bytes: &[u8]) -> Option<usize> {
    let mut offset = 1;
    loop {
        offset += memchr::memchr2(b'"', b'\\', bytes.get(offset..)?)?;
        if bytes.get(offset) == Some(&b'"') {
            return Some(offset + 1);
        }
        offset += 2;
    }
}

fn is_truncated(token: &str) -> bool {
    token.starts_with('"') && string_length(token.as_bytes()).is_none()
}

/// Returns the value of a token, without quotes and escapes.
fn unescape_token(token: &str) -> Option<Cow<'_, str>> {
    let Some(inner) = token.strip_prefix('"') else {
        return Some(token.into());
    };
    if !inner.contains('\\') {
        return Some(inner.strip_suffix('"').unwrap_or(inner).into());
    }
    let read = |string: &str| {
        // An unpaired surrogate should not cause the whole document to be treated as plain text.
        let repaired = || serde_json::from_str(&common_model::otlp::json::repair_json(string.as_bytes())?).ok();
        serde_json::from_str::<String>(string).ok().or_else(repaired)
    };
    if !is_truncated(token) {
        return read(token).map(Cow::Owned);
    }
    // The string may be truncated in the middle of an escape sequence.
    let before_escape = token.rsplit_once('\\').map(|(before, _)| before);
    let mut prefixes = [Some(token), before_escape].into_iter().flatten();
    prefixes.find_map(|start| read(&format!("{start}\""))).map(Cow::Owned)
}

/// Encodes `text` as the JSON string that replaces `token`. The closing quote is omitted if `token` was truncated.
fn encode_replacement(text: String, token: &str) -> String {
    let mut string = serde_json::Value::String(text).to_string();
    if is_truncated(token) {
        string.pop();
    }
    string
}
