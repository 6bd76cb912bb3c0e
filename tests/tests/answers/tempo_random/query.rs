//! Queries as a text, and as what this text means: a function for each part, made together with it.

use super::spans::{KEYS, NAMES, SERVICES, Span, TEXTS, Trace, Val};
use std::cmp::Ordering;
use tests::contract_suite::Random;

/// What a span of a trace has.
type Value = Box<dyn Fn(&Trace, usize) -> Val>;
type Condition = Box<dyn Fn(&Trace, usize) -> bool>;
/// Which spans are chosen among some.
type Choice = Box<dyn Fn(&Trace, &[usize]) -> Vec<usize>>;
type Number = Box<dyn Fn(&Trace, &[usize]) -> Option<f64>>;
type Stage = Box<dyn Fn(&Trace, Vec<Vec<usize>>) -> Vec<Vec<usize>>>;

pub struct Query {
    pub text: String,
    stages: Vec<Stage>,
}

impl Query {
    pub fn random(random: &mut Random) -> Self {
        let (mut text, choice) = choice(random, 2);
        let choose = |choice: Choice| -> Stage {
            Box::new(move |trace, sets| sets.iter().map(|set| choice(trace, set)).collect())
        };
        let mut stages = vec![choose(choice)];
        for _ in 0..random.below(3) {
            let (more, stage) = match random.below(5) {
                0 => {
                    let (of, value) = value(random, true);
                    (format!("by({of})"), grouped(value))
                }
                1 => ("coalesce()".to_owned(), united()),
                2 => {
                    let (text, choice) = self::choice(random, 1);
                    (text, choose(choice))
                }
                _ => judged(random),
            };
            text = format!("{text} | {more}");
            stages.push(stage);
        }
        Self { text, stages }
    }

    /// For each set of spans that is left, their ids.
    pub fn sets(&self, trace: &Trace) -> Vec<Vec<u8>> {
        let mut sets = vec![(0..trace.spans.len()).collect::<Vec<usize>>()];
        for stage in &self.stages {
            sets = stage(trace, sets);
            sets.retain(|set| !set.is_empty());
        }
        let ids = |set: &Vec<usize>| set.iter().map(|span| trace.spans[*span].id).collect();
        sets.iter().map(ids).collect()
    }
}

fn grouped(value: Value) -> Stage {
    Box::new(move |trace, sets| {
        let mut all = Vec::new();
        for set in sets {
            let mut groups: Vec<(Val, Vec<usize>)> = Vec::new();
            for span in set {
                let value = value(trace, span);
                match groups.iter_mut().find(|(known, _)| *known == value) {
                    Some((_, group)) => group.push(span),
                    None => groups.push((value, vec![span])),
                }
            }
            all.extend(groups.into_iter().map(|(_, group)| group));
        }
        all
    })
}

fn united() -> Stage {
    Box::new(|_, sets| {
        let mut all: Vec<usize> = sets.concat();
        all.sort_unstable();
        all.dedup();
        vec![all]
    })
}

/// Sets whose numbers compare, or those of two queries.
fn judged(random: &mut Random) -> (String, Stage) {
    let (sign, holds) = comparison(random);
    let compared = move |left: Option<f64>, right: Option<f64>| match (left, right) {
        (Some(left), Some(right)) => left.partial_cmp(&right).is_some_and(holds),
        _ => false,
    };
    if random.chance(30) {
        let (left, of_left) = choice(random, 0);
        let (right, of_right) = choice(random, 0);
        let text = format!("(({left} | count()) {sign} ({right} | count()))");
        let stage = move |trace: &Trace, sets: Vec<Vec<usize>>| {
            let mut left = Vec::new();
            for set in sets {
                let (one, other) = (of_left(trace, &set), of_right(trace, &set));
                if compared(Some(one.len() as f64), Some(other.len() as f64)) {
                    left.push(both(one, other));
                }
            }
            left
        };
        return (text, Box::new(stage));
    }
    let (left, of_left) = number(random);
    let (right, of_right) = match random.chance(50) {
        true => number(random),
        // What only a count of no spans meets is refused.
        false if left == "count()" => constant(random, if sign == "<" { 2 } else { 1 }),
        false => constant(random, 0),
    };
    let stage = move |trace: &Trace, mut sets: Vec<Vec<usize>>| {
        sets.retain(|set| compared(of_left(trace, set), of_right(trace, set)));
        sets
    };
    (format!("{left} {sign} {right}"), Box::new(stage))
}

fn constant(random: &mut Random, least: u64) -> (String, Number) {
    let number = least + random.below(4);
    (number.to_string(), Box::new(move |_, _| Some(number as f64)))
}

fn number(random: &mut Random) -> (String, Number) {
    let which = random.below(5);
    if which == 0 {
        return ("count()".to_owned(), Box::new(|_, set| Some(set.len() as f64)));
    }
    let key = *random.pick(&KEYS);
    let of = move |trace: &Trace, set: &[usize]| -> Vec<f64> {
        let number = |span: &usize| match trace.spans[*span].get(true, key) {
            Val::Int(number) => Some(number as f64),
            Val::Float(number) => Some(number),
            _ => None,
        };
        set.iter().filter_map(number).collect()
    };
    let (name, number): (&str, fn(&[f64]) -> f64) = match which {
        1 => ("min", |of| of.iter().copied().fold(f64::INFINITY, f64::min)),
        2 => ("max", |of| of.iter().copied().fold(f64::NEG_INFINITY, f64::max)),
        3 => ("sum", |of| of.iter().sum()),
        _ => ("avg", |of| of.iter().sum::<f64>() / of.len() as f64),
    };
    let number = move |trace: &Trace, set: &[usize]| {
        let of = of(trace, set);
        (!of.is_empty()).then(|| number(&of))
    };
    (format!("{name}(span.{key})"), Box::new(number))
}

fn both(one: Vec<usize>, other: Vec<usize>) -> Vec<usize> {
    let mut both = [one, other].concat();
    both.sort_unstable();
    both.dedup();
    both
}

/// Spans by a condition, or two such choices joined.
fn choice(random: &mut Random, depth: u32) -> (String, Choice) {
    if depth == 0 || random.chance(50) {
        let (text, holds) = condition(random, 2);
        let choose = move |trace: &Trace, set: &[usize]| {
            let holds = |span: &usize| holds(trace, *span);
            set.iter().copied().filter(holds).collect()
        };
        return (format!("{{ {text} }}"), Box::new(choose));
    }
    let (left, of_left) = choice(random, depth - 1);
    let (right, of_right) = choice(random, depth - 1);
    let joined = |sign: &str| format!("({left} {sign} {right})");
    if random.chance(25) {
        let all = random.chance(50);
        let choose = move |trace: &Trace, set: &[usize]| {
            let (one, other) = (of_left(trace, set), of_right(trace, set));
            match all && (one.is_empty() || other.is_empty()) {
                true => Vec::new(),
                false => both(one, other),
            }
        };
        return (joined(if all { "&&" } else { "||" }), Box::new(choose));
    }
    let (sign, related) = relation(random);
    let prefix = *random.pick(&["", "", "!", "&"]);
    let choose = move |trace: &Trace, set: &[usize]| {
        let (one, other) = (of_left(trace, set), of_right(trace, set));
        let is_related = |span: &usize| one.iter().any(|to| related(trace, *span, *to));
        let mut found: Vec<usize> = other.clone();
        found.retain(|span| is_related(span) != (prefix == "!"));
        if prefix == "&" {
            let back = |to: &usize| other.iter().any(|span| related(trace, *span, *to));
            return both(found, one.iter().copied().filter(back).collect());
        }
        found
    };
    (joined(&format!("{prefix}{sign}")), Box::new(choose))
}

/// Whether a span of the right side is that to one of the left side.
type Related = fn(&Trace, usize, usize) -> bool;

fn relation(random: &mut Random) -> (&'static str, Related) {
    fn is_below(trace: &Trace, span: usize, above: usize) -> bool {
        let parent = trace.parent(span);
        parent.is_some_and(|parent| parent == above || is_below(trace, parent, above))
    }
    let relations: [(&str, Related); 5] = [
        (">", |trace, span, to| trace.parent(span) == Some(to)),
        ("<", |trace, span, to| trace.parent(to) == Some(span)),
        (">>", is_below),
        ("<<", |trace, span, to| is_below(trace, to, span)),
        ("~", |trace, span, to| {
            let (one, other) = (trace.spans[span].parent, trace.spans[to].parent);
            span != to && one > 0 && one == other
        }),
    ];
    *random.pick(&relations)
}

type Holds = fn(Ordering) -> bool;

fn comparison(random: &mut Random) -> (&'static str, Holds) {
    let comparisons: [(&str, Holds); 6] = [
        ("=", Ordering::is_eq),
        ("!=", Ordering::is_ne),
        ("<", Ordering::is_lt),
        ("<=", Ordering::is_le),
        (">", Ordering::is_gt),
        (">=", Ordering::is_ge),
    ];
    *random.pick(&comparisons)
}

fn condition(random: &mut Random, depth: u32) -> (String, Condition) {
    if depth > 0 && random.chance(40) {
        let (left, one) = condition(random, depth - 1);
        if random.chance(20) {
            return (format!("!({left})"), Box::new(move |trace, span| !one(trace, span)));
        }
        let (right, other) = condition(random, depth - 1);
        return match random.chance(50) {
            true => (
                format!("({left}) && ({right})"),
                Box::new(move |trace, span| one(trace, span) && other(trace, span)),
            ),
            false => (
                format!("({left}) || ({right})"),
                Box::new(move |trace, span| one(trace, span) || other(trace, span)),
            ),
        };
    }
    match random.below(12) {
        0 => ("true".to_owned(), Box::new(|_, _| true)),
        1 => {
            let name = *random.pick(&NAMES);
            (
                format!("name = `{name}`"),
                Box::new(move |trace, span| trace.spans[span].name == name),
            )
        }
        2 => {
            let kinds = ["unspecified", "internal", "server", "client", "producer", "consumer"];
            let kind = random.below(6) as usize;
            let is = move |trace: &Trace, span: usize| trace.spans[span].kind as usize != kind;
            (format!("kind != {}", kinds[kind]), Box::new(is))
        }
        3 => (
            "status = error".to_owned(),
            Box::new(|trace, span| trace.spans[span].status == 2),
        ),
        4 => {
            let service = *random.pick(&SERVICES);
            let is = move |trace: &Trace, span: usize| {
                trace
                    .parent(span)
                    .is_some_and(|parent| trace.spans[parent].service == service)
            };
            (format!("parent.resource.service.name = \"{service}\""), Box::new(is))
        }
        5 => {
            let micros = random.below(5) as i64 * 500;
            let is = move |trace: &Trace, span: usize| trace.spans[span].duration >= micros * 1_000;
            (format!("duration >= {micros}us"), Box::new(is))
        }
        6 => {
            let children = random.below(3) as usize;
            let is = move |trace: &Trace, span: usize| {
                let all = 0..trace.spans.len();
                all.filter(|child| trace.parent(*child) == Some(span)).count() == children
            };
            (format!("span:childCount = {children}"), Box::new(is))
        }
        7 => {
            let (text, value) = value(random, true);
            match random.chance(50) {
                true => (format!("{text} = nil"), Box::new(move |t, s| value(t, s) == Val::Nil)),
                false => (format!("{text} != nil"), Box::new(move |t, s| value(t, s) != Val::Nil)),
            }
        }
        8 => matched(random),
        _ => compared(random),
    }
}

/// Texts that match a regular expression as a whole.
fn matched(random: &mut Random) -> (String, Condition) {
    type Matches = fn(&str) -> bool;
    let patterns: [(&str, Matches); 3] = [
        ("x.*", |text| text.starts_with('x')),
        ("x|y", |text| text == "x" || text == "y"),
        ("[xy]", |text| text == "x" || text == "y"),
    ];
    let (pattern, matches) = *random.pick(&patterns);
    let (text, value) = value(random, false);
    let wanted = random.chance(50);
    let one = move |value: &Val| matches!(value, Val::Text(text) if matches(text) == wanted);
    let holds = move |trace: &Trace, span: usize| match value(trace, span) {
        Val::List(items) if wanted => items.iter().any(one),
        Val::List(items) => items.iter().all(one),
        value => one(&value),
    };
    let sign = if wanted { "=~" } else { "!~" };
    (format!("{text} {sign} \"{pattern}\""), Box::new(holds))
}

fn compared(random: &mut Random) -> (String, Condition) {
    let which = random.below(5);
    let (left, one) = value(random, matches!(which, 2 | 4));
    let (right, other): (String, Value) = match which {
        0 => value(random, false),
        1 => {
            let text = *random.pick(&TEXTS);
            (format!("\"{text}\""), Box::new(move |_, _| Val::Text(text)))
        }
        2 => {
            let half = random.below(6) as f64 / 2.0;
            (format!("{half:?}"), Box::new(move |_, _| Val::Float(half)))
        }
        3 => {
            let wanted = random.chance(50);
            (wanted.to_string(), Box::new(move |_, _| Val::Bool(wanted)))
        }
        _ => {
            let number = random.below(4) as i64 - 1;
            (number.to_string(), Box::new(move |_, _| Val::Int(number)))
        }
    };
    let (sign, holds) = match right.as_str() {
        // Conditions are not ordered.
        "true" | "false" => ("=", Ordering::is_eq as fn(Ordering) -> bool),
        _ => comparison(random),
    };
    let all = sign == "!=";
    let condition = move |trace: &Trace, span: usize| compare(&one(trace, span), &other(trace, span), all, holds);
    (format!("{left} {sign} {right}"), Box::new(condition))
}

/// One item of a list is enough, but none may equal what the list must not have.
fn compare(left: &Val, right: &Val, all: bool, holds: fn(Ordering) -> bool) -> bool {
    match (left, right) {
        (Val::List(_), Val::List(_)) => false,
        (Val::List(items), other) => match all {
            true => items.iter().all(|item| compare(item, other, all, holds)),
            false => items.iter().any(|item| compare(item, other, all, holds)),
        },
        (other, Val::List(items)) => match all {
            true => items.iter().all(|item| compare(other, item, all, holds)),
            false => items.iter().any(|item| compare(other, item, all, holds)),
        },
        (Val::Text(one), Val::Text(other)) => holds(one.cmp(other)),
        (Val::Bool(one), Val::Bool(other)) => holds(one.cmp(other)),
        (one, other) => match (number_of(one), number_of(other)) {
            (Some(one), Some(other)) => one.partial_cmp(&other).is_some_and(holds),
            _ => false,
        },
    }
}

fn number_of(value: &Val) -> Option<f64> {
    match value {
        Val::Int(number) => Some(*number as f64),
        Val::Float(number) => Some(*number),
        _ => None,
    }
}

/// An attribute of the span, of its resource, of the first of both that has it, or of its parent; or a sum, where that may be.
fn value(random: &mut Random, sums: bool) -> (String, Value) {
    let key = *random.pick(&KEYS);
    let any = move |span: &Span| match span.get(true, key) {
        Val::Nil => span.get(false, key),
        value => value,
    };
    match random.below(8) {
        0 => (
            format!("resource.{key}"),
            Box::new(move |trace, span| trace.spans[span].get(false, key)),
        ),
        1 | 2 => (format!(".{key}"), Box::new(move |trace, span| any(&trace.spans[span]))),
        3 => {
            let of_parent = move |trace: &Trace, span: usize| {
                let parent = trace.parent(span);
                parent.map_or(Val::Nil, |parent| trace.spans[parent].get(true, key))
            };
            (format!("parent.span.{key}"), Box::new(of_parent))
        }
        4 if sums => {
            let sum = move |trace: &Trace, span: usize| match trace.spans[span].get(true, key) {
                Val::Int(number) => Val::Int(number + 1),
                Val::Float(number) => Val::Float(number + 1.0),
                _ => Val::Nil,
            };
            (format!("(span.{key} + 1)"), Box::new(sum))
        }
        _ => (
            format!("span.{key}"),
            Box::new(move |trace, span| trace.spans[span].get(true, key)),
        ),
    }
}
