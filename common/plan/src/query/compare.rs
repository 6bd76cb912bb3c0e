//! Comparison and arithmetic on values of any type.

use super::eval::ColumnValue;
use super::{ArithmeticOp, CompareOp};
use common_model::value::AttrValue;
use std::cmp::Ordering;

/// A value normalized for comparison.
#[derive(Clone, Copy, Debug)]
enum Operand<'a> {
    Int(i128),
    Double(f64),
    Text(&'a str),
    Bool(bool),
    Bytes(&'a [u8]),
    List(&'a [AttrValue]),
    /// Not comparable with any value.
    Other,
}

impl CompareOp {
    /// Evaluates the comparison. Integers and doubles compare numerically, strings and bytes compare bytewise, and
    /// `false` is less than `true`. The result is always false for values of different types and for NaN.
    ///
    /// A list matches if any item does, except that [`Self::NotEqual`] requires all items to match. Two lists are not
    /// comparable.
    pub fn evaluate(self, left: &ColumnValue<'_>, right: &ColumnValue<'_>) -> bool {
        self.evaluate_operands(to_operand(left), to_operand(right))
    }

    /// Returns the equivalent operator for swapped operands.
    pub fn mirrored(self) -> Self {
        match self {
            Self::Equal | Self::NotEqual => self,
            Self::Less => Self::Greater,
            Self::AtMost => Self::AtLeast,
            Self::Greater => Self::Less,
            Self::AtLeast => Self::AtMost,
        }
    }

    /// True if this ordering of the operands satisfies the comparison.
    pub fn accepts(self, order: Ordering) -> bool {
        match self {
            Self::Equal => order.is_eq(),
            Self::NotEqual => order.is_ne(),
            Self::Less => order.is_lt(),
            Self::AtMost => order.is_le(),
            Self::Greater => order.is_gt(),
            Self::AtLeast => order.is_ge(),
        }
    }

    fn evaluate_operands(self, left: Operand<'_>, right: Operand<'_>) -> bool {
        match (left, right) {
            (Operand::List(_), Operand::List(_)) => false,
            (Operand::List(items), right) => self.evaluate_items(items, |item| self.evaluate_operands(item, right)),
            (left, Operand::List(items)) => self.evaluate_items(items, |item| self.evaluate_operands(left, item)),
            (left, right) => compare_operands(left, right).is_some_and(|order| self.accepts(order)),
        }
    }

    fn evaluate_items<'a>(self, items: &'a [AttrValue], holds: impl Fn(Operand<'a>) -> bool) -> bool {
        let mut items = items.iter().map(attr_to_operand);
        match self {
            Self::NotEqual => items.all(holds),
            _ => items.any(holds),
        }
    }
}

/// Evaluates [`Predicate::Like`](super::Predicate::Like).
pub fn is_like(value: &ColumnValue<'_>, matches: &dyn Fn(&str) -> bool) -> bool {
    let has_text = match to_operand(value) {
        Operand::List(items) => items.iter().filter_map(AttrValue::as_str).any(matches),
        value => matches!(value, Operand::Text(text) if matches(text)),
    };
    has_text || has_maps(value) && matches(&value.to_text())
}

/// Evaluates [`Predicate::Unlike`](super::Predicate::Unlike).
pub fn is_unlike(value: &ColumnValue<'_>, matches: &dyn Fn(&str) -> bool) -> bool {
    let only_strings = match to_operand(value) {
        Operand::List(items) => items.iter().all(|item| item.as_str().is_some()),
        value => matches!(value, Operand::Text(_)),
    };
    (only_strings || has_maps(value)) && !is_like(value, matches)
}

/// True for a map, or a list that contains one. Some clients send as a JSON string what others send in this structured
/// form.
fn has_maps(value: &ColumnValue<'_>) -> bool {
    fn contains_map(value: &AttrValue) -> bool {
        match value {
            AttrValue::Map(_) => true,
            AttrValue::Array(items) => items.iter().any(contains_map),
            _ => false,
        }
    }
    match value {
        ColumnValue::Attr(value) => contains_map(value),
        ColumnValue::Computed(value) => contains_map(value),
        _ => false,
    }
}

fn to_operand<'a>(value: &'a ColumnValue<'_>) -> Operand<'a> {
    match value {
        ColumnValue::Attr(value) => attr_to_operand(value),
        ColumnValue::Computed(value) => attr_to_operand(value),
        ColumnValue::Text(text) => Operand::Text(text),
        ColumnValue::Int(number) => Operand::Int(*number),
        ColumnValue::Duration(number) => Operand::Int((*number).into()),
    }
}

fn attr_to_operand(value: &AttrValue) -> Operand<'_> {
    match value {
        AttrValue::Int(number) => Operand::Int((*number).into()),
        AttrValue::Double(number) => Operand::Double(*number),
        AttrValue::Str(text) => Operand::Text(text),
        AttrValue::Bool(bool) => Operand::Bool(*bool),
        AttrValue::Bytes(bytes) => Operand::Bytes(bytes),
        AttrValue::Array(items) => Operand::List(items),
        AttrValue::Empty | AttrValue::Map(_) => Operand::Other,
    }
}

fn compare_operands(left: Operand<'_>, right: Operand<'_>) -> Option<Ordering> {
    match (left, right) {
        (Operand::Int(a), Operand::Int(b)) => Some(a.cmp(&b)),
        (Operand::Int(a), Operand::Double(b)) => compare_int_with_double(a, b),
        (Operand::Double(a), Operand::Int(b)) => compare_int_with_double(b, a).map(Ordering::reverse),
        (Operand::Double(a), Operand::Double(b)) => a.partial_cmp(&b),
        (Operand::Text(a), Operand::Text(b)) => Some(a.cmp(b)),
        (Operand::Bool(a), Operand::Bool(b)) => Some(a.cmp(&b)),
        (Operand::Bytes(a), Operand::Bytes(b)) => Some(a.cmp(b)),
        _ => None,
    }
}

/// Compares exactly. Converting a large integer to a double would round it, and could make different numbers equal.
fn compare_int_with_double(int: i128, double: f64) -> Option<Ordering> {
    if double.is_nan() {
        return None;
    }
    let floor = double.floor();
    let rest = if double > floor {
        Ordering::Less
    } else {
        Ordering::Equal
    };
    Some(int.cmp(&(floor as i128)).then(rest))
}

impl ArithmeticOp {
    /// Applies the operator. If both operands are integers, so is the result, and division truncates. Returns `None`
    /// for a non-numeric operand, for integer division by zero, and on overflow.
    pub fn apply(self, left: &ColumnValue<'_>, right: &ColumnValue<'_>) -> Option<ColumnValue<'static>> {
        let left = to_operand(left);
        let right = to_operand(right);
        match (left, right) {
            (Operand::Int(a), Operand::Int(b)) => self.apply_to_ints(a, b).map(ColumnValue::Int),
            _ => Some(double(self.apply_to_doubles(as_double(left)?, as_double(right)?))),
        }
    }

    fn apply_to_ints(self, a: i128, b: i128) -> Option<i128> {
        match self {
            Self::Add => a.checked_add(b),
            Self::Subtract => a.checked_sub(b),
            Self::Multiply => a.checked_mul(b),
            Self::Divide => a.checked_div(b),
            Self::Remainder => a.checked_rem(b),
            Self::Power => power(a, b),
        }
    }

    fn apply_to_doubles(self, a: f64, b: f64) -> f64 {
        match self {
            Self::Add => a + b,
            Self::Subtract => a - b,
            Self::Multiply => a * b,
            Self::Divide => a / b,
            Self::Remainder => a % b,
            Self::Power => a.powf(b),
        }
    }
}

/// Integer power. A negative exponent means a division, which truncates.
fn power(a: i128, b: i128) -> Option<i128> {
    match (a, u32::try_from(b)) {
        (_, Ok(b)) => a.checked_pow(b),
        (1, _) => Some(1),
        (-1, _) => Some(if b % 2 == 0 { 1 } else { -1 }),
        (0, _) => (b > 0).then_some(0),
        _ => (b < 0).then_some(0),
    }
}

fn as_double(value: Operand<'_>) -> Option<f64> {
    match value {
        Operand::Int(number) => Some(number as f64),
        Operand::Double(number) => Some(number),
        _ => None,
    }
}

fn double(number: f64) -> ColumnValue<'static> {
    ColumnValue::Computed(AttrValue::Double(number))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn list(items: &[i64]) -> AttrValue {
        AttrValue::Array(items.iter().map(|item| AttrValue::Int(*item)).collect())
    }

    fn holds(left: impl Into<AttrValue>, op: CompareOp, right: impl Into<AttrValue>) -> bool {
        let left = left.into();
        let right = right.into();
        let holds = op.evaluate(&ColumnValue::Attr(&left), &ColumnValue::Attr(&right));
        let mirrored = op
            .mirrored()
            .evaluate(&ColumnValue::Attr(&right), &ColumnValue::Attr(&left));
        assert_eq!(holds, mirrored, "{left:?} {op:?} {right:?}");
        holds
    }

    #[test]
    fn ints_and_doubles_compare_numerically() {
        use CompareOp::{AtLeast, AtMost, Equal, Greater, Less, NotEqual};
        assert!(holds(500i64, Greater, 499.5) && holds(500i64, Equal, 500.0) && holds(0.25, Greater, 0i64));
        assert!(holds(-1i64, Less, -0.5) && !holds(-1i64, AtLeast, -0.5) && holds(-1i64, Greater, -1.5));
        let large = (1i64 << 53) + 1;
        assert!(holds(large, Greater, (1i64 << 53) as f64) && holds(large, NotEqual, (1i64 << 53) as f64));
        assert!(holds(i64::MAX, Less, f64::INFINITY) && holds(i64::MIN, Greater, f64::NEG_INFINITY));
        for op in [Equal, NotEqual, Less, AtMost, Greater, AtLeast] {
            assert!(!holds(1i64, op, f64::NAN) && !holds(f64::NAN, op, f64::NAN));
            assert!(!holds(1i64, op, "1") && !holds(true, op, 1i64) && !holds("true", op, true));
            assert!(!holds(AttrValue::Empty, op, AttrValue::Empty));
        }
        assert!(holds("b", Greater, "ab") && holds("é", Greater, "z") && holds("a", NotEqual, "b"));
    }

    #[test]
    fn lists_match_on_any_item_but_not_equal_requires_all() {
        use CompareOp::{Equal, Greater, NotEqual};
        assert!(holds(list(&[1, 5]), Equal, 5i64) && holds(list(&[1, 5]), Greater, 4i64));
        assert!(!holds(list(&[1, 5]), NotEqual, 5i64) && holds(list(&[1, 5]), NotEqual, 6i64));
        assert!(!holds(list(&[1]), NotEqual, "x") && !holds(list(&[]), Equal, 1i64));
        assert!(!holds(list(&[1]), Equal, list(&[1])));
    }

    #[test]
    fn integer_arithmetic_yields_integers() {
        let apply = |left: AttrValue, op: ArithmeticOp, right: AttrValue| {
            let value = op.apply(&ColumnValue::Attr(&left), &ColumnValue::Attr(&right));
            value.map(|value| value.to_value())
        };
        use ArithmeticOp::{Add, Divide, Multiply, Power, Remainder, Subtract};
        assert_eq!(apply(7i64.into(), Divide, 2i64.into()), Some(3i64.into()));
        assert_eq!(apply(7i64.into(), Divide, 2.0.into()), Some(3.5.into()));
        assert_eq!(apply(7i64.into(), Divide, 0i64.into()), None);
        assert_eq!(apply(7i64.into(), Divide, 0.0.into()), Some(f64::INFINITY.into()));
        assert_eq!(apply(7i64.into(), Remainder, 0i64.into()), None);
        assert_eq!(apply(2i64.into(), Power, 3i64.into()), Some(8i64.into()));
        assert_eq!(apply(2i64.into(), Power, (-1i64).into()), Some(0i64.into()));
        assert_eq!(apply(2.0.into(), Power, (-1i64).into()), Some(0.5.into()));
        for (base, exponent, result) in [
            (1i64, -3i64, Some(1i64)),
            (-1, -3, Some(-1)),
            (-1, -2, Some(1)),
            (0, -1, None),
        ] {
            assert_eq!(apply(base.into(), Power, exponent.into()), result.map(AttrValue::from));
        }
        assert_eq!(apply(3i64.into(), Power, i64::MAX.into()), None);
        assert_eq!(apply(3i64.into(), Subtract, 5i64.into()), Some((-2i64).into()));
        assert_eq!(apply(3i64.into(), Multiply, 5i64.into()), Some(15i64.into()));
        assert_eq!(apply("3".into(), Add, 5i64.into()), None);
    }
}
