//! What the rules make of one text.

use super::file::LONGEST_NAME;
use super::json;
use super::rules::{Action, Reach, Rule, Rules, Target};
use super::verdict::{Judged, Tally, Verdict};
use regex::Regex;
use std::cmp::Reverse;
use std::ops::Range;

/// A shorter text is judged in less time than it takes to remember it.
const REMEMBERED_FROM: usize = 64;

/// The name of the group in a pattern that alone is replaced.
const SECRET: &str = "secret";

const MASKED: &str = "[masked:";
const HASHED: &str = "[hashed:";

/// Something that a rule has found in a text.
struct Finding<'r> {
    range: Range<usize>,
    place: usize,
    rule: &'r Rule,
}

impl Rules {
    /// What is stored of an attribute with this text; `None` if it is dropped.
    pub fn attribute(&self, key: &str, text: &str) -> Option<String> {
        match self.judge(text, self.under(self.outermost(), key)).0 {
            Verdict::Same => Some(text.to_owned()),
            Verdict::Changed(bytes) => Some(String::from_utf8_lossy(&bytes).into_owned()),
            Verdict::Dropped => None,
        }
    }

    /// A text that is no part of a span, by the rules that hold everywhere.
    pub fn message(&self, text: &str) -> String {
        let mut reach = self.outermost();
        reach.can_drop = false;
        match self.search(text, reach, &mut Tally::default()) {
            Verdict::Changed(masked) => masked,
            Verdict::Same | Verdict::Dropped => text.to_owned(),
        }
    }

    /// As [`Self::judge_anew`], once for a text that is repeated.
    pub(super) fn judge(&self, text: &str, reach: Reach) -> Judged {
        let anew = || {
            let mut tally = Tally::default();
            let verdict = self.judge_anew(text, reach, 0, &mut tally);
            (verdict.map(String::into_bytes), tally)
        };
        match text.len() >= REMEMBERED_FROM && (self.searching(reach).next().is_some() || json::may_be(text)) {
            true => self.verdicts.of(text.as_bytes(), Some(reach), anew),
            false => anew(),
        }
    }

    /// `depth` counts the texts in JSON that this one is a string of.
    pub(super) fn judge_anew(&self, text: &str, reach: Reach, depth: usize, tally: &mut Tally) -> Verdict<String> {
        if let Some((place, rule)) = self.taking_whole(reach) {
            let verdict = self.replace_whole(text, (place, rule), reach, tally);
            return verdict.map(|stand_in| match json::may_be(text) && json::is_json(text) {
                true => format!("\"{stand_in}\""),
                false => stand_in,
            });
        }
        if !self.may_hold_below(reach) {
            return Verdict::Same;
        }
        json::judge(self, text, reach, depth, tally).unwrap_or_else(|| self.search(text, reach, tally))
    }

    /// What becomes of a value that a rule takes as a whole.
    pub(super) fn replace_whole(
        &self,
        value: &str,
        (place, rule): (usize, &Rule),
        reach: Reach,
        tally: &mut Tally,
    ) -> Verdict<String> {
        let is_dropped = rule.action == Action::Drop && reach.can_drop;
        let bare = value.trim_matches('"');
        if !is_dropped && (value.is_empty() || self.is_stand_in(bare, &(0..bare.len()))) {
            return Verdict::Same;
        }
        tally.add(place, 1);
        match is_dropped {
            true => Verdict::Dropped,
            false => Verdict::Changed(self.stand_in(rule, value)),
        }
    }

    /// Replaces what the rules find in a text, whatever form it has.
    fn search(&self, text: &str, reach: Reach, tally: &mut Tally) -> Verdict<String> {
        // Stand-ins are longer than much of what they stand for: a text that consists of findings is replaced as a whole.
        let most = 16 + text.len() / 8;
        let mut findings = Vec::new();
        for (place, rule) in self.searching(reach) {
            let mut found = |range: Range<usize>| {
                if !range.is_empty() && !self.is_stand_in(text, &range) {
                    tally.add(place, 1);
                    if findings.len() <= most {
                        findings.push(Finding { range, place, rule });
                    }
                }
            };
            match &rule.target {
                Target::Builtin(builtin) => builtin.find(text, reach.about, &mut found),
                Target::Pattern(pattern) => find(pattern, text, &mut found),
                Target::Whole => {}
            }
            let has_found = findings.last().is_some_and(|last| last.place == place);
            if has_found && rule.action == Action::Drop && reach.can_drop {
                return Verdict::Dropped;
            }
        }
        match findings.first() {
            None => Verdict::Same,
            Some(first) if findings.len() > most => Verdict::Changed(masked(first.rule)),
            Some(_) => Verdict::Changed(self.replace(text, findings)),
        }
    }

    /// Findings that overlap are replaced together, so that no end of one is left.
    fn replace(&self, text: &str, mut findings: Vec<Finding<'_>>) -> String {
        findings.sort_unstable_by_key(|finding| (finding.range.start, Reverse(finding.range.end), finding.place));
        let (mut out, mut done) = (String::with_capacity(text.len()), 0);
        for Finding { range, rule, .. } in findings {
            if let Some(between) = text.get(done..range.start) {
                out.push_str(between);
                out.push_str(&self.stand_in(rule, text.get(range.clone()).unwrap_or_default()));
            }
            done = done.max(range.end);
        }
        out.push_str(text.get(done..).unwrap_or_default());
        out
    }

    /// What takes the place of `found`. It needs no escapes in JSON or SQL.
    pub(super) fn stand_in(&self, rule: &Rule, found: &str) -> String {
        let Some(key) = self.key.as_ref().filter(|_| rule.action == Action::Hash) else {
            return masked(rule);
        };
        let hash = match rule.target {
            Target::Builtin(builtin) => key.hash(builtin.in_one_spelling(found).as_bytes()),
            Target::Whole | Target::Pattern(_) => key.hash(found.as_bytes()),
        };
        format!("{HASHED}{hash}]")
    }

    /// Whether `range` lies within what these rules have put there: spans that are exported and sent again stay as they are.
    fn is_stand_in(&self, text: &str, range: &Range<usize>) -> bool {
        let bytes = text.as_bytes();
        let nearby = range.start.saturating_sub(MASKED.len() + LONGEST_NAME)..=range.start;
        let open = nearby.rev().find(|at| bytes.get(*at) == Some(&b'['));
        let Some((open, rest)) = open.and_then(|open| Some((open, text.get(open..)?))) else {
            return false;
        };
        let close = rest
            .bytes()
            .take(MASKED.len() + LONGEST_NAME + 1)
            .position(|byte| byte == b']');
        let inner = close.filter(|close| range.end <= open + close + 1);
        let inner = inner.and_then(|close| rest.get(..close)).unwrap_or_default();
        let is_hash = |hash: &str| hash.len() == 16 && hash.bytes().all(|byte| byte.is_ascii_hexdigit());
        let is_rule = |name: &str| self.list().iter().any(|rule| rule.name == name);
        inner.strip_prefix(HASHED).is_some_and(is_hash) || inner.strip_prefix(MASKED).is_some_and(is_rule)
    }
}

fn masked(rule: &Rule) -> String {
    format!("{MASKED}{}]", rule.name)
}

fn find(pattern: &Regex, text: &str, found: &mut dyn FnMut(Range<usize>)) {
    if !pattern.capture_names().any(|name| name == Some(SECRET)) {
        return pattern.find_iter(text).for_each(|all| found(all.range()));
    }
    for groups in pattern.captures_iter(text) {
        found(groups.name(SECRET).unwrap_or_else(|| groups.get_match()).range());
    }
}
