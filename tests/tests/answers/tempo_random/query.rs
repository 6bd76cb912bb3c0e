//! Generates random TraceQL queries. Each part is generated as text together with a closure that evaluates it.

use super::spans::{KEYS, ModelSpan, ModelTrace, ModelValue, NAMES, SERVICES, STRINGS};
use std::cmp::Ordering;
use tests::contract_suite::Random;

/// Evaluates a field expression for one span of a trace.
type FieldEvaluator = Box<dyn Fn(&ModelTrace, usize) -> ModelValue>;
type SpanConditionFn = Box<dyn Fn(&ModelTrace, usize) -> bool>;
/// Selects spans from a span set.
type SpanSelectorFn = Box<dyn Fn(&ModelTrace, &[usize]) -> Vec<usize>>;
type ScalarEvaluator = Box<dyn Fn(&ModelTrace, &[usize]) -> Option<f64>>;
type PipelineStageFn = Box<dyn Fn(&ModelTrace, Vec<Vec<usize>>) -> Vec<Vec<usize>>>;

/// The text of a random query, and the pipeline stages that evaluate it.
pub struct GeneratedQuery {
    pub text: String,
    stages: Vec<PipelineStageFn>,
}

impl GeneratedQuery {
    pub fn random(random: &mut Random) -> Self {
        let (mut text, selector) = random_selector(random, 2);
        let choose = |selector: SpanSelectorFn| -> PipelineStageFn {
            Box::new(move |trace, sets| sets.iter().map(|set| selector(trace, set)).collect())
        };
        let mut stages = vec![choose(selector)];
        for _ in 0..random.below(3) {
            let (stage_text, stage) = match random.below(5) {
                0 => {
                    let (field_text, field) = random_field(random, true);
                    (format!("by({field_text})"), group_by_stage(field))
                }
                1 => ("coalesce()".to_owned(), coalesce_stage()),
                2 => {
                    let (text, selector) = self::random_selector(random, 1);
                    (text, choose(selector))
                }
                _ => random_scalar_filter(random),
            };
            text = format!("{text} | {stage_text}");
            stages.push(stage);
        }
        Self { text, stages }
    }

    /// Evaluates the query on a trace. Returns the span ids of each remaining span set.
    pub fn evaluate(&self, trace: &ModelTrace) -> Vec<Vec<u8>> {
        let mut sets = vec![(0..trace.spans.len()).collect::<Vec<usize>>()];
        for stage in &self.stages {
            sets = stage(trace, sets);
            sets.retain(|set| !set.is_empty());
        }
        let ids = |set: &Vec<usize>| set.iter().map(|span| trace.spans[*span].id).collect();
        sets.iter().map(ids).collect()
    }
}

fn group_by_stage(value: FieldEvaluator) -> PipelineStageFn {
    Box::new(move |trace, sets| {
        let mut all = Vec::new();
        for set in sets {
            let mut groups: Vec<(ModelValue, Vec<usize>)> = Vec::new();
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

fn coalesce_stage() -> PipelineStageFn {
    Box::new(|_, sets| {
        let mut all: Vec<usize> = sets.concat();
        all.sort_unstable();
        all.dedup();
        vec![all]
    })
}

/// Returns a random scalar filter, which compares aggregates of a span set or the counts of two subqueries.
fn random_scalar_filter(random: &mut Random) -> (String, PipelineStageFn) {
    let (operator, holds) = random_comparison(random);
    let compare_scalars = move |left: Option<f64>, right: Option<f64>| match (left, right) {
        (Some(left), Some(right)) => left.partial_cmp(&right).is_some_and(holds),
        _ => false,
    };
    if random.chance(30) {
        let (left, eval_left) = random_selector(random, 0);
        let (right, eval_right) = random_selector(random, 0);
        let text = format!("(({left} | count()) {operator} ({right} | count()))");
        let stage = move |trace: &ModelTrace, sets: Vec<Vec<usize>>| {
            let mut left = Vec::new();
            for set in sets {
                let one = eval_left(trace, &set);
                let other = eval_right(trace, &set);
                if compare_scalars(Some(one.len() as f64), Some(other.len() as f64)) {
                    left.push(union_of(one, other));
                }
            }
            left
        };
        return (text, Box::new(stage));
    }
    let (left, eval_left) = random_aggregate(random);
    let (right, eval_right) = match random.chance(50) {
        true => random_aggregate(random),
        // A condition that only a count of zero can satisfy would be rejected.
        false if left == "count()" => random_constant(random, if operator == "<" { 2 } else { 1 }),
        false => random_constant(random, 0),
    };
    let stage = move |trace: &ModelTrace, mut sets: Vec<Vec<usize>>| {
        sets.retain(|set| compare_scalars(eval_left(trace, set), eval_right(trace, set)));
        sets
    };
    (format!("{left} {operator} {right}"), Box::new(stage))
}

fn random_constant(random: &mut Random, min: u64) -> (String, ScalarEvaluator) {
    let number = min + random.below(4);
    (number.to_string(), Box::new(move |_, _| Some(number as f64)))
}

fn random_aggregate(random: &mut Random) -> (String, ScalarEvaluator) {
    let which = random.below(5);
    if which == 0 {
        return ("count()".to_owned(), Box::new(|_, set| Some(set.len() as f64)));
    }
    let key = *random.pick(&KEYS);
    let numeric_values = move |trace: &ModelTrace, set: &[usize]| -> Vec<f64> {
        let number = |span: &usize| match trace.spans[*span].get(true, key) {
            ModelValue::Int(number) => Some(number as f64),
            ModelValue::Float(number) => Some(number),
            _ => None,
        };
        set.iter().filter_map(number).collect()
    };
    let (name, number): (&str, fn(&[f64]) -> f64) = match which {
        1 => ("min", |values| values.iter().copied().fold(f64::INFINITY, f64::min)),
        2 => ("max", |values| values.iter().copied().fold(f64::NEG_INFINITY, f64::max)),
        3 => ("sum", |values| values.iter().sum()),
        _ => ("avg", |values| values.iter().sum::<f64>() / values.len() as f64),
    };
    let number = move |trace: &ModelTrace, set: &[usize]| {
        let values = numeric_values(trace, set);
        (!values.is_empty()).then(|| number(&values))
    };
    (format!("{name}(span.{key})"), Box::new(number))
}

fn union_of(one: Vec<usize>, other: Vec<usize>) -> Vec<usize> {
    let mut spans = [one, other].concat();
    spans.sort_unstable();
    spans.dedup();
    spans
}

/// Returns a random span set expression: a condition, or two such expressions joined by an operator.
fn random_selector(random: &mut Random, depth: u32) -> (String, SpanSelectorFn) {
    if depth == 0 || random.chance(50) {
        let (text, holds) = random_condition(random, 2);
        let choose = move |trace: &ModelTrace, set: &[usize]| {
            let holds = |span: &usize| holds(trace, *span);
            set.iter().copied().filter(holds).collect()
        };
        return (format!("{{ {text} }}"), Box::new(choose));
    }
    let (left, eval_left) = random_selector(random, depth - 1);
    let (right, eval_right) = random_selector(random, depth - 1);
    let joined = |operator: &str| format!("({left} {operator} {right})");
    if random.chance(25) {
        let is_and = random.chance(50);
        let choose = move |trace: &ModelTrace, set: &[usize]| {
            let one = eval_left(trace, set);
            let other = eval_right(trace, set);
            if is_and && (one.is_empty() || other.is_empty()) {
                Vec::new()
            } else {
                union_of(one, other)
            }
        };
        return (joined(if is_and { "&&" } else { "||" }), Box::new(choose));
    }
    let (operator, related) = random_relation(random);
    let prefix = *random.pick(&["", "", "!", "&"]);
    let choose = move |trace: &ModelTrace, set: &[usize]| {
        let one = eval_left(trace, set);
        let other = eval_right(trace, set);
        let is_related = |span: &usize| one.iter().any(|to| related(trace, *span, *to));
        let mut found: Vec<usize> = other.clone();
        found.retain(|span| is_related(span) != (prefix == "!"));
        if prefix == "&" {
            let back = |to: &usize| other.iter().any(|span| related(trace, *span, *to));
            return union_of(found, one.iter().copied().filter(back).collect());
        }
        found
    };
    (joined(&format!("{prefix}{operator}")), Box::new(choose))
}

/// True if a span of the right operand has the relation to a span of the left operand.
type SpanRelationFn = fn(&ModelTrace, usize, usize) -> bool;

fn random_relation(random: &mut Random) -> (&'static str, SpanRelationFn) {
    fn is_descendant(trace: &ModelTrace, span: usize, ancestor: usize) -> bool {
        let parent = trace.parent(span);
        parent.is_some_and(|parent| parent == ancestor || is_descendant(trace, parent, ancestor))
    }
    let relations: [(&str, SpanRelationFn); 5] = [
        (">", |trace, span, to| trace.parent(span) == Some(to)),
        ("<", |trace, span, to| trace.parent(to) == Some(span)),
        (">>", is_descendant),
        ("<<", |trace, span, to| is_descendant(trace, to, span)),
        ("~", |trace, span, to| {
            let one = trace.spans[span].parent;
            let other = trace.spans[to].parent;
            span != to && one > 0 && one == other
        }),
    ];
    *random.pick(&relations)
}

type OrderingPredicate = fn(Ordering) -> bool;

fn random_comparison(random: &mut Random) -> (&'static str, OrderingPredicate) {
    let comparisons: [(&str, OrderingPredicate); 6] = [
        ("=", Ordering::is_eq),
        ("!=", Ordering::is_ne),
        ("<", Ordering::is_lt),
        ("<=", Ordering::is_le),
        (">", Ordering::is_gt),
        (">=", Ordering::is_ge),
    ];
    *random.pick(&comparisons)
}

fn random_condition(random: &mut Random, depth: u32) -> (String, SpanConditionFn) {
    if depth > 0 && random.chance(40) {
        let (left, one) = random_condition(random, depth - 1);
        if random.chance(20) {
            return (format!("!({left})"), Box::new(move |trace, span| !one(trace, span)));
        }
        let (right, other) = random_condition(random, depth - 1);
        return if random.chance(50) {
            (
                format!("({left}) && ({right})"),
                Box::new(move |trace, span| one(trace, span) && other(trace, span)),
            )
        } else {
            (
                format!("({left}) || ({right})"),
                Box::new(move |trace, span| one(trace, span) || other(trace, span)),
            )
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
            let predicate = move |trace: &ModelTrace, span: usize| trace.spans[span].kind as usize != kind;
            (format!("kind != {}", kinds[kind]), Box::new(predicate))
        }
        3 => (
            "status = error".to_owned(),
            Box::new(|trace, span| trace.spans[span].status == 2),
        ),
        4 => {
            let service = *random.pick(&SERVICES);
            let predicate = move |trace: &ModelTrace, span: usize| {
                trace
                    .parent(span)
                    .is_some_and(|parent| trace.spans[parent].service == service)
            };
            (
                format!("parent.resource.service.name = \"{service}\""),
                Box::new(predicate),
            )
        }
        5 => {
            let micros = random.below(5) as i64 * 500;
            let predicate = move |trace: &ModelTrace, span: usize| trace.spans[span].duration >= micros * 1_000;
            (format!("duration >= {micros}us"), Box::new(predicate))
        }
        6 => {
            let children = random.below(3) as usize;
            let predicate = move |trace: &ModelTrace, span: usize| {
                let all = 0..trace.spans.len();
                all.filter(|child| trace.parent(*child) == Some(span)).count() == children
            };
            (format!("span:childCount = {children}"), Box::new(predicate))
        }
        7 => {
            let (text, value) = random_field(random, true);
            if random.chance(50) {
                (
                    format!("{text} = nil"),
                    Box::new(move |t, s| value(t, s) == ModelValue::Nil),
                )
            } else {
                (
                    format!("{text} != nil"),
                    Box::new(move |t, s| value(t, s) != ModelValue::Nil),
                )
            }
        }
        8 => random_regex_condition(random),
        _ => random_comparison_condition(random),
    }
}

/// Returns a random regex condition. The regex must match the whole string.
fn random_regex_condition(random: &mut Random) -> (String, SpanConditionFn) {
    type Matches = fn(&str) -> bool;
    let patterns: [(&str, Matches); 3] = [
        ("x.*", |text| text.starts_with('x')),
        ("x|y", |text| text == "x" || text == "y"),
        ("[xy]", |text| text == "x" || text == "y"),
    ];
    let (pattern, matches) = *random.pick(&patterns);
    let (text, value) = random_field(random, false);
    let is_positive = random.chance(50);
    let item_holds = move |value: &ModelValue| matches!(value, ModelValue::Text(text) if matches(text) == is_positive);
    let holds = move |trace: &ModelTrace, span: usize| match value(trace, span) {
        ModelValue::List(items) if is_positive => items.iter().any(item_holds),
        ModelValue::List(items) => items.iter().all(item_holds),
        value => item_holds(&value),
    };
    let operator = if is_positive { "=~" } else { "!~" };
    (format!("{text} {operator} \"{pattern}\""), Box::new(holds))
}

fn random_comparison_condition(random: &mut Random) -> (String, SpanConditionFn) {
    let which = random.below(5);
    let (left, one) = random_field(random, matches!(which, 2 | 4));
    let (right, other): (String, FieldEvaluator) = match which {
        0 => random_field(random, false),
        1 => {
            let text = *random.pick(&STRINGS);
            (format!("\"{text}\""), Box::new(move |_, _| ModelValue::Text(text)))
        }
        2 => {
            let half = random.below(6) as f64 / 2.0;
            (format!("{half:?}"), Box::new(move |_, _| ModelValue::Float(half)))
        }
        3 => {
            let literal = random.chance(50);
            (literal.to_string(), Box::new(move |_, _| ModelValue::Bool(literal)))
        }
        _ => {
            let number = random.below(4) as i64 - 1;
            (number.to_string(), Box::new(move |_, _| ModelValue::Int(number)))
        }
    };
    let (operator, holds) = match right.as_str() {
        // Booleans have no order.
        "true" | "false" => ("=", Ordering::is_eq as fn(Ordering) -> bool),
        _ => random_comparison(random),
    };
    let all_items = operator == "!=";
    let condition =
        move |trace: &ModelTrace, span: usize| compare(&one(trace, span), &other(trace, span), all_items, holds);
    (format!("{left} {operator} {right}"), Box::new(condition))
}

/// Compares two values. One matching item of a list is enough, except if `all_items` is set for `!=`: then no item may
/// be equal.
fn compare(left: &ModelValue, right: &ModelValue, all_items: bool, holds: fn(Ordering) -> bool) -> bool {
    match (left, right) {
        (ModelValue::List(_), ModelValue::List(_)) => false,
        (ModelValue::List(items), other) => {
            if all_items {
                items.iter().all(|item| compare(item, other, all_items, holds))
            } else {
                items.iter().any(|item| compare(item, other, all_items, holds))
            }
        }
        (other, ModelValue::List(items)) => {
            if all_items {
                items.iter().all(|item| compare(other, item, all_items, holds))
            } else {
                items.iter().any(|item| compare(other, item, all_items, holds))
            }
        }
        (ModelValue::Text(one), ModelValue::Text(other)) => holds(one.cmp(other)),
        (ModelValue::Bool(one), ModelValue::Bool(other)) => holds(one.cmp(other)),
        (one, other) => match (as_number(one), as_number(other)) {
            (Some(one), Some(other)) => one.partial_cmp(&other).is_some_and(holds),
            _ => false,
        },
    }
}

fn as_number(value: &ModelValue) -> Option<f64> {
    match value {
        ModelValue::Int(number) => Some(*number as f64),
        ModelValue::Float(number) => Some(*number),
        _ => None,
    }
}

/// Returns a random field expression: an attribute of the span, of its resource, of the first of those that has it, or
/// of its parent. If `allow_sums` is true, it may also be a sum.
fn random_field(random: &mut Random, allow_sums: bool) -> (String, FieldEvaluator) {
    let key = *random.pick(&KEYS);
    let unscoped = move |span: &ModelSpan| match span.get(true, key) {
        ModelValue::Nil => span.get(false, key),
        value => value,
    };
    match random.below(8) {
        0 => (
            format!("resource.{key}"),
            Box::new(move |trace, span| trace.spans[span].get(false, key)),
        ),
        1 | 2 => (
            format!(".{key}"),
            Box::new(move |trace, span| unscoped(&trace.spans[span])),
        ),
        3 => {
            let parent_value = move |trace: &ModelTrace, span: usize| {
                let parent = trace.parent(span);
                parent.map_or(ModelValue::Nil, |parent| trace.spans[parent].get(true, key))
            };
            (format!("parent.span.{key}"), Box::new(parent_value))
        }
        4 if allow_sums => {
            let sum = move |trace: &ModelTrace, span: usize| match trace.spans[span].get(true, key) {
                ModelValue::Int(number) => ModelValue::Int(number + 1),
                ModelValue::Float(number) => ModelValue::Float(number + 1.0),
                _ => ModelValue::Nil,
            };
            (format!("(span.{key} + 1)"), Box::new(sum))
        }
        _ => (
            format!("span.{key}"),
            Box::new(move |trace, span| trace.spans[span].get(true, key)),
        ),
    }
}
