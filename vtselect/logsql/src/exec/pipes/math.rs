//! `math`: evaluates arithmetic on the fields of a row. Non-numeric values are NaN.

use super::number::MathNumber;
use crate::ast::pipes::{self, MathExpr, MathFunc};
use crate::exec::{ArcStr, RowBlock};

/// `now` is in Unix nanoseconds.
pub(super) fn apply(args: &pipes::MathPipe, now: i64, rows: &mut RowBlock) {
    for entry in &args.entries {
        let evaluator = MathEvaluator { rows, now };
        let numbers = evaluator.evaluate(&entry.expr);
        let values = numbers.into_iter().map(|number| ArcStr::from(number.to_string()));
        let values = values.collect();
        rows.set(&entry.result, values);
    }
}

/// Evaluates expressions over all rows of a block.
struct MathEvaluator<'a> {
    rows: &'a RowBlock,
    now: i64,
}

impl MathEvaluator<'_> {
    fn evaluate(&self, expr: &MathExpr) -> Vec<MathNumber> {
        match expr {
            MathExpr::Number(nearest, text, _) => vec![MathNumber::from_parsed(*nearest, text); self.rows.len()],
            MathExpr::Field(name) => self.evaluate_field(name),
            MathExpr::Negate(inner) => {
                let mut values = self.evaluate(inner);
                values.iter_mut().for_each(|value| *value = value.negate());
                values
            }
            MathExpr::Binary(op, left, right) => {
                let left = self.evaluate(left);
                let right = self.evaluate(right);
                combine(left, &right, |a, b| a.apply(*op, b))
            }
            MathExpr::Call(func, arguments) => self.evaluate_call(*func, arguments),
        }
    }

    fn evaluate_field(&self, name: &str) -> Vec<MathNumber> {
        let Some(column) = self.rows.column(name) else {
            return vec![MathNumber::NAN; self.rows.len()];
        };
        let mut last: Option<(&ArcStr, MathNumber)> = None;
        let mut numbers = Vec::with_capacity(column.values.len());
        for value in &column.values {
            let cached = last.filter(|(seen, _)| *seen == value).map(|(_, number)| number);
            let number = cached.unwrap_or_else(|| MathNumber::parse(value));
            last = Some((value, number));
            numbers.push(number);
        }
        numbers
    }

    fn evaluate_call(&self, func: MathFunc, arguments: &[MathExpr]) -> Vec<MathNumber> {
        let mut arguments: Vec<Vec<MathNumber>> = arguments.iter().map(|argument| self.evaluate(argument)).collect();
        let len = self.rows.len();
        match func {
            MathFunc::Now => return vec![MathNumber::from_integer(self.now.into()); len],
            MathFunc::Rand => return (0..len).map(|_| MathNumber::Float(rand::random())).collect(),
            _ => {}
        }
        let rest = arguments.split_off(arguments.len().min(1));
        let first = arguments.pop().unwrap_or_else(|| vec![MathNumber::NAN; len]);
        let each = |function: fn(f64) -> f64| first.iter().map(|value| value.map(function)).collect();
        // Rounding leaves exact integers unchanged.
        let rounded = |function: fn(f64) -> f64| first.iter().map(|value| value.round_by(function)).collect();
        let fold = |function: fn(MathNumber, MathNumber) -> MathNumber| {
            let first = first.clone();
            rest.iter()
                .fold(first, |values, other| combine(values, other, function))
        };
        match func {
            MathFunc::Abs => first.iter().map(|value| value.abs()).collect(),
            MathFunc::Ceil => rounded(f64::ceil),
            MathFunc::Exp => each(f64::exp),
            MathFunc::Floor => rounded(f64::floor),
            MathFunc::Ln => each(f64::ln),
            // NaN is ignored unless all arguments are NaN.
            MathFunc::Max => fold(MathNumber::max),
            MathFunc::Min => fold(MathNumber::min),
            MathFunc::Round if rest.is_empty() => rounded(f64::round),
            MathFunc::Round => fold(MathNumber::round_to),
            MathFunc::Now | MathFunc::Rand => first,
        }
    }
}

fn combine(
    mut left: Vec<MathNumber>,
    right: &[MathNumber],
    function: impl Fn(MathNumber, MathNumber) -> MathNumber,
) -> Vec<MathNumber> {
    for (value, other) in left.iter_mut().zip(right) {
        *value = function(*value, *other);
    }
    left
}
