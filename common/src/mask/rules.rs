//! The rules, and which of them hold for a value by the names that it stands under.

use super::builtin::{About, Builtin};
use super::clues::ClueFinder;
use super::file::HashKey;
use super::verdict::Verdicts;
use regex::Regex;

/// A set of rules has a bit for each.
pub(super) const MOST_RULES: usize = u64::BITS as usize;

/// What is done with what a rule finds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, serde::Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Action {
    /// `[masked:RULE]` takes its place
    #[default]
    Mask,
    /// `[hashed:…]` takes its place, which is the same for the same text
    Hash,
    /// The attribute is left out
    Drop,
}

impl Action {
    /// As in the file.
    pub fn name(self) -> &'static str {
        match self {
            Self::Mask => "mask",
            Self::Hash => "hash",
            Self::Drop => "drop",
        }
    }
}

/// What a rule looks for in a value.
#[derive(Debug)]
pub(super) enum Target {
    Whole,
    Pattern(Regex),
    Builtin(Builtin),
}

/// One rule of the file.
#[derive(Debug)]
pub struct Rule {
    pub name: String,
    pub action: Action,
    pub(super) target: Target,
    /// Where it holds; everywhere if there are none
    pub(super) attributes: Vec<String>,
    pub(super) except: Vec<String>,
}

/// All rules of a file, ready to be applied by many threads.
pub struct Rules {
    list: Vec<Rule>,
    pub(super) key: Option<HashKey>,
    pub(super) clues: ClueFinder,
    pub(super) verdicts: Verdicts,
    builtin: u64,
    whole: u64,
    everywhere: u64,
    /// Those that name attributes, to hold there or not to
    naming: u64,
}

/// The rules that hold for a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct Reach {
    named: u64,
    excepted: u64,
    pub about: About,
    /// What is no attribute's value cannot be left out, and is masked instead
    pub can_drop: bool,
}

impl Reach {
    fn active(self) -> u64 {
        self.named & !self.excepted
    }

    fn without(self, rules: u64) -> Self {
        Self {
            excepted: self.excepted | rules,
            ..self
        }
    }
}

impl Rules {
    /// Of at most [`MOST_RULES`].
    pub(super) fn new(list: Vec<Rule>, key: Option<HashKey>) -> Result<Self, regex::Error> {
        let set = |is_in: fn(&Rule) -> bool| list.iter().rev().fold(0, |set, rule| set << 1 | u64::from(is_in(rule)));
        let builtins = list.iter().filter_map(|rule| match rule.target {
            Target::Builtin(builtin) => Some(builtin),
            Target::Whole | Target::Pattern(_) => None,
        });
        Ok(Self {
            clues: ClueFinder::new(&builtins.collect::<Vec<_>>())?,
            verdicts: Verdicts::default(),
            builtin: set(|rule| matches!(rule.target, Target::Builtin(_))),
            whole: set(|rule| matches!(rule.target, Target::Whole)),
            everywhere: set(|rule| rule.attributes.is_empty()),
            naming: set(|rule| !(rule.attributes.is_empty() && rule.except.is_empty())),
            key,
            list,
        })
    }

    /// In the order in which they count.
    pub fn list(&self) -> &[Rule] {
        &self.list
    }

    /// Whether nothing can be found where there is no clue.
    pub(super) fn are_all_builtin(&self) -> bool {
        self.builtin.count_ones() as usize == self.list.len()
    }

    pub(super) fn name_attributes(&self) -> bool {
        self.naming != 0
    }

    /// What holds under no name.
    pub(super) fn outermost(&self) -> Reach {
        Reach {
            named: self.everywhere,
            excepted: 0,
            about: About::default(),
            can_drop: true,
        }
    }

    /// What holds under `name`, which is that of an attribute, or of a member of a map or of JSON in one.
    pub(super) fn under(&self, mut reach: Reach, name: &str) -> Reach {
        for (place, rule) in self.members(self.naming) {
            let has = |globs: &[String]| globs.iter().any(|glob| fits(glob.as_bytes(), name.as_bytes()));
            reach.named |= u64::from(has(&rule.attributes)) << place;
            reach.excepted |= u64::from(has(&rule.except)) << place;
        }
        reach.about = reach.about.and(name);
        reach
    }

    /// What holds for a text that is no attribute, such as `span:name`. A rule for whole values has to spell that out: who drops
    /// `*name` does not mean the names of all spans.
    pub(super) fn of_field(&self, field: &str) -> Reach {
        let mut reach = self.under(self.outermost(), field);
        for (place, rule) in self.members(self.whole & reach.named) {
            let is_meant = rule.attributes.iter().any(|name| name.eq_ignore_ascii_case(field));
            reach.excepted |= u64::from(!is_meant) << place;
        }
        reach.can_drop = false;
        reach
    }

    /// What holds for a name itself. Maps have people's addresses as keys at times, but an operator's pattern is meant for values.
    pub(super) fn of_name(&self, reach: Reach) -> Reach {
        Reach {
            can_drop: false,
            ..self.of_number(reach)
        }
    }

    /// What holds for a number that no rule takes as a whole.
    pub(super) fn of_number(&self, reach: Reach) -> Reach {
        reach.without(!self.builtin)
    }

    /// Without the built-in rules, unless there is a clue for them.
    pub(super) fn narrowed(&self, reach: Reach, has_clue: bool) -> Reach {
        match has_clue {
            true => reach,
            false => reach.without(self.builtin),
        }
    }

    /// The first rule that takes the value as a whole.
    pub(super) fn taking_whole(&self, reach: Reach) -> Option<(usize, &Rule)> {
        self.members(reach.active() & self.whole).next()
    }

    /// The rules that look for something in the value.
    pub(super) fn searching(&self, reach: Reach) -> impl Iterator<Item = (usize, &Rule)> {
        self.members(reach.active() & !self.whole)
    }

    /// Whether a rule holds, or may hold under a name further down.
    pub(super) fn may_hold_below(&self, reach: Reach) -> bool {
        (reach.named | self.naming) & !reach.excepted != 0
    }

    fn members(&self, mut set: u64) -> impl Iterator<Item = (usize, &Rule)> {
        std::iter::from_fn(move || {
            let place = set.trailing_zeros() as usize;
            set &= set.wrapping_sub(1);
            Some((place, self.list.get(place)?))
        })
    }
}

/// Whether a name is as `glob` says, in which `*` stands for any text. Capitals do not matter: headers come in all spellings.
fn fits(glob: &[u8], name: &[u8]) -> bool {
    let mut parts = glob.split(|byte| *byte == b'*');
    let first = parts.next().unwrap_or_default();
    let Some((start, mut rest)) = name.split_at_checked(first.len()) else {
        return false;
    };
    if !start.eq_ignore_ascii_case(first) {
        return false;
    }
    let Some(last) = parts.next_back() else {
        return rest.is_empty();
    };
    for part in parts.filter(|part| !part.is_empty()) {
        match rest.windows(part.len()).position(|it| it.eq_ignore_ascii_case(part)) {
            Some(at) => rest = rest.get(at + part.len()..).unwrap_or_default(),
            None => return false,
        }
    }
    super::builtin::ends_with(rest, last)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_star_stands_for_any_text() {
        for (glob, fitting, other) in [
            ("a.b", "A.b", "a.bc"),
            ("a.*", "a.", "a"),
            ("*.b", "x.y.B", "x.bb"),
            ("*pass*", "db.Password", "pas"),
            ("ab*ba", "abba", "aba"),
            ("a*b*b", "a.b.b", "a.b"),
        ] {
            assert!(fits(glob.as_bytes(), fitting.as_bytes()), "{glob}");
            assert!(!fits(glob.as_bytes(), other.as_bytes()), "{glob}");
        }
    }
}
