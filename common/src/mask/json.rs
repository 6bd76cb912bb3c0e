//! Masks a text that is JSON so that it stays JSON, as the messages of language models have to. Rules see each string without its
//! escapes, and each number; all else keeps its bytes. SDKs cut long attributes, so JSON without its end counts, too.

use super::clues::Clues;
use super::rules::{Action, Reach, Rules, Target};
use super::verdict::{Tally, Verdict};
use serde::de::IgnoredAny;
use std::borrow::Cow;
use std::ops::Range;

/// Arrays and objects within each other. What is deeper is taken for a plain text.
const DEEPEST: usize = 256;
/// The same of JSON in strings of JSON, as the arguments of a tool's call are.
const DEEPEST_IN_STRINGS: usize = 8;

/// Bytes by which stand-ins may lengthen a text beyond four times its size. Then it is dropped.
const MOST_GROWTH: usize = 1 << 20;

/// Whether a text begins as an object, an array or a string.
pub(super) fn may_be(text: &str) -> bool {
    matches!(text.as_bytes().trim_ascii_start(), [b'{' | b'[' | b'"', ..])
}

pub(super) fn is_json(text: &str) -> bool {
    serde_json::from_str::<IgnoredAny>(text).is_ok()
}

/// What becomes of `text`; `None` if it is no JSON.
pub(super) fn judge(
    rules: &Rules,
    text: &str,
    reach: Reach,
    depth: usize,
    tally: &mut Tally,
) -> Option<Verdict<String>> {
    let is_readable = || serde_json::from_str::<IgnoredAny>(text).map_or_else(|error| error.is_eof(), |_| true);
    if depth >= DEEPEST_IN_STRINGS || !may_be(text) || !is_readable() {
        return None;
    }
    let mut document = Document {
        rules,
        text,
        depth,
        clues: rules.clues.search(text.as_bytes()),
        tally: Tally::default(),
    };
    let verdict = document.judge(reach)?;
    tally.add_all(&document.tally);
    Some(verdict)
}

struct Document<'a> {
    rules: &'a Rules,
    text: &'a str,
    depth: usize,
    clues: Clues<'a>,
    tally: Tally,
}

impl Document<'_> {
    fn judge(&mut self, outermost: Reach) -> Option<Verdict<String>> {
        let text = self.text;
        let (mut out, mut done, mut at) = (String::new(), 0, 0);
        // What holds in each array or object that is open, and for the next value; where the name of that value stands.
        let (mut around, mut reach, mut name) = (Vec::new(), outermost, None);
        while let Some(token) = next_token(text.as_bytes(), at) {
            at = token.end;
            let (raw, inside) = (text.get(token.clone())?, around.last().copied().unwrap_or(outermost));
            let verdict = match raw {
                "{" | "[" if around.len() >= DEEPEST => return None,
                "{" | "[" => {
                    around.push(reach);
                    name = None;
                    continue;
                }
                "}" | "]" => {
                    around.pop();
                    continue;
                }
                "," => {
                    (reach, name) = (inside, None);
                    continue;
                }
                ":" | "null" => continue,
                _ if text.get(at..)?.trim_ascii_start().starts_with(':') => {
                    (reach, name) = (self.rules.under(inside, &content(raw)?), Some(token.clone()));
                    self.scalar(raw, self.rules.of_name(inside))?
                }
                _ => self.value(&token, name.as_ref(), reach)?,
            };
            match verdict {
                Verdict::Same => {}
                Verdict::Dropped => return Some(Verdict::Dropped),
                Verdict::Changed(_) if out.len() > 4 * text.len() + MOST_GROWTH => return Some(Verdict::Dropped),
                Verdict::Changed(new) => {
                    out.extend([text.get(done..token.start)?, &new]);
                    done = token.end;
                }
            }
        }
        let rest = text.get(done..)?;
        Some((done > 0).then(|| out + rest).into())
    }

    /// A string, a number or a truth value, with the name that it has in an object.
    fn value(&mut self, token: &Range<usize>, name: Option<&Range<usize>>, reach: Reach) -> Option<Verdict<String>> {
        let (rules, raw) = (self.rules, self.text.get(token.clone())?);
        // A pattern such as `"pin":\s*"\d+"` is written for the JSON as it stands. It takes the whole value.
        let by_pattern = || {
            let (name, member) = name.and_then(|name| Some((name, self.text.get(name.start..token.end)?)))?;
            let joins = |found: regex::Match<'_>| found.start() < name.len() && found.end() > member.len() - raw.len();
            rules.searching(reach).find(|(_, rule)| match &rule.target {
                Target::Pattern(pattern) => pattern.find(member).is_some_and(joins),
                Target::Whole | Target::Builtin(_) => false,
            })
        };
        let Some((place, rule)) = rules.taking_whole(reach).or_else(by_pattern) else {
            return self.scalar(raw, reach);
        };
        if rule.action == Action::Drop && matches!(rule.target, Target::Whole) {
            self.tally.add(place, 1);
            return Some(Verdict::Changed("null".to_owned()));
        }
        let verdict = rules.replace_whole(&content(raw)?, (place, rule), reach, &mut self.tally);
        Some(verdict.map(|new| written(new, raw)))
    }

    fn scalar(&mut self, raw: &str, reach: Reach) -> Option<Verdict<String>> {
        let reach = self.rules.narrowed(reach, self.clues.are_in(raw.as_bytes()));
        if !self.rules.may_hold_below(reach) {
            return Some(Verdict::Same);
        }
        let verdict = self
            .rules
            .judge_anew(&content(raw)?, reach, self.depth + 1, &mut self.tally);
        Some(verdict.map(|new| written(new, raw)))
    }
}

/// A sign, a string with its quotes, or a word.
fn next_token(bytes: &[u8], from: usize) -> Option<Range<usize>> {
    let is_sign = |byte: &u8| b"{}[],:".contains(byte);
    let rest = bytes.get(from..)?.trim_ascii_start();
    let length = match rest.first()? {
        b'"' => string_length(rest),
        first if is_sign(first) => Some(1),
        _ => rest.iter().position(|byte| is_sign(byte) || byte.is_ascii_whitespace()),
    };
    let start = bytes.len() - rest.len();
    Some(start..start + length.unwrap_or(rest.len()))
}

/// Of the string that `bytes` begin with; `None` if its end is cut off.
fn string_length(bytes: &[u8]) -> Option<usize> {
    let mut at = 1;
    loop {
        at += memchr::memchr2(b'"', b'\\', bytes.get(at..)?)?;
        if bytes.get(at) == Some(&b'"') {
            return Some(at + 1);
        }
        at += 2;
    }
}

fn is_cut(token: &str) -> bool {
    token.starts_with('"') && string_length(token.as_bytes()).is_none()
}

/// What a token says.
fn content(token: &str) -> Option<Cow<'_, str>> {
    let Some(inner) = token.strip_prefix('"') else {
        return Some(token.into());
    };
    if !inner.contains('\\') {
        return Some(inner.strip_suffix('"').unwrap_or(inner).into());
    }
    let read = |string: &str| {
        // Half of a character is no reason to take all of the JSON for a plain text.
        let mended = || serde_json::from_str(&crate::otlp::json::mended(string.as_bytes())?).ok();
        serde_json::from_str::<String>(string).ok().or_else(mended)
    };
    if !is_cut(token) {
        return read(token).map(Cow::Owned);
    }
    // The cut may go through an escape.
    let before_escape = token.rsplit_once('\\').map(|(before, _)| before);
    let mut whole = [Some(token), before_escape].into_iter().flatten();
    whole.find_map(|start| read(&format!("{start}\""))).map(Cow::Owned)
}

/// The string that takes the place of `token`.
fn written(text: String, token: &str) -> String {
    let mut string = serde_json::Value::String(text).to_string();
    if is_cut(token) {
        string.pop();
    }
    string
}
