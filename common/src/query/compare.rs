//! How values of any types compare, and how they are computed with.

use super::eval::ColumnValue;
use super::{Arithmetic, Comparison};
use crate::value::AttrValue;
use std::cmp::Ordering;

/// A value as comparisons see it.
#[derive(Clone, Copy, Debug)]
enum Typed<'a> {
    Int(i128),
    Double(f64),
    Text(&'a str),
    Bool(bool),
    Bytes(&'a [u8]),
    List(&'a [AttrValue]),
    /// Compares with nothing
    Other,
}

impl Comparison {
    /// Whether it holds between two values. Numbers compare by what they are, whether whole or not; texts and bytes byte by
    /// byte; `false` comes before `true`. It never holds between values of different types, nor with a NaN.
    ///
    /// For a list it holds where it does for one of the items, but [`Self::NotEqual`] only where it does for all. Two lists do
    /// not compare.
    pub fn holds(self, left: &ColumnValue<'_>, right: &ColumnValue<'_>) -> bool {
        self.between(typed(left), typed(right))
    }

    /// The same with the sides changed.
    pub fn mirrored(self) -> Self {
        match self {
            Self::Equal | Self::NotEqual => self,
            Self::Less => Self::Greater,
            Self::AtMost => Self::AtLeast,
            Self::Greater => Self::Less,
            Self::AtLeast => Self::AtMost,
        }
    }

    /// Whether it holds for values in this order.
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

    fn between(self, left: Typed<'_>, right: Typed<'_>) -> bool {
        match (left, right) {
            (Typed::List(_), Typed::List(_)) => false,
            (Typed::List(items), right) => self.for_items(items, |item| self.between(item, right)),
            (left, Typed::List(items)) => self.for_items(items, |item| self.between(left, item)),
            (left, right) => order(left, right).is_some_and(|order| self.accepts(order)),
        }
    }

    fn for_items<'a>(self, items: &'a [AttrValue], holds: impl Fn(Typed<'a>) -> bool) -> bool {
        let mut items = items.iter().map(typed_attr);
        match self {
            Self::NotEqual => items.all(holds),
            _ => items.any(holds),
        }
    }
}

/// The meaning of [`Predicate::Like`](super::Predicate::Like).
pub fn is_like(value: &ColumnValue<'_>, matches: &dyn Fn(&str) -> bool) -> bool {
    let has_text = match typed(value) {
        Typed::List(items) => items.iter().filter_map(AttrValue::as_str).any(matches),
        value => matches!(value, Typed::Text(text) if matches(text)),
    };
    has_text || has_maps(value) && matches(&value.to_text())
}

/// The meaning of [`Predicate::Unlike`](super::Predicate::Unlike).
pub fn is_unlike(value: &ColumnValue<'_>, matches: &dyn Fn(&str) -> bool) -> bool {
    let is_of_texts = match typed(value) {
        Typed::List(items) => items.iter().all(|item| item.as_str().is_some()),
        value => matches!(value, Typed::Text(_)),
    };
    (is_of_texts || has_maps(value)) && !is_like(value, matches)
}

/// Whether it is a map, or a list with one. Some senders have as JSON text what others have in this form.
fn has_maps(value: &ColumnValue<'_>) -> bool {
    fn within(value: &AttrValue) -> bool {
        match value {
            AttrValue::Map(_) => true,
            AttrValue::Array(items) => items.iter().any(within),
            _ => false,
        }
    }
    match value {
        ColumnValue::Attr(value) => within(value),
        ColumnValue::Computed(value) => within(value),
        _ => false,
    }
}

fn typed<'a>(value: &'a ColumnValue<'_>) -> Typed<'a> {
    match value {
        ColumnValue::Attr(value) => typed_attr(value),
        ColumnValue::Computed(value) => typed_attr(value),
        ColumnValue::Text(text) => Typed::Text(text),
        ColumnValue::Int(number) => Typed::Int(*number),
        ColumnValue::Duration(number) => Typed::Int((*number).into()),
    }
}

fn typed_attr(value: &AttrValue) -> Typed<'_> {
    match value {
        AttrValue::Int(number) => Typed::Int((*number).into()),
        AttrValue::Double(number) => Typed::Double(*number),
        AttrValue::Str(text) => Typed::Text(text),
        AttrValue::Bool(bool) => Typed::Bool(*bool),
        AttrValue::Bytes(bytes) => Typed::Bytes(bytes),
        AttrValue::Array(items) => Typed::List(items),
        AttrValue::Empty | AttrValue::Map(_) => Typed::Other,
    }
}

fn order(left: Typed<'_>, right: Typed<'_>) -> Option<Ordering> {
    match (left, right) {
        (Typed::Int(a), Typed::Int(b)) => Some(a.cmp(&b)),
        (Typed::Int(a), Typed::Double(b)) => whole_with_double(a, b),
        (Typed::Double(a), Typed::Int(b)) => whole_with_double(b, a).map(Ordering::reverse),
        (Typed::Double(a), Typed::Double(b)) => a.partial_cmp(&b),
        (Typed::Text(a), Typed::Text(b)) => Some(a.cmp(b)),
        (Typed::Bool(a), Typed::Bool(b)) => Some(a.cmp(&b)),
        (Typed::Bytes(a), Typed::Bytes(b)) => Some(a.cmp(b)),
        _ => None,
    }
}

/// Exact, where the nearest double of a large number could equal another one.
fn whole_with_double(whole: i128, double: f64) -> Option<Ordering> {
    if double.is_nan() {
        return None;
    }
    let below = double.floor();
    let rest = if double > below {
        Ordering::Less
    } else {
        Ordering::Equal
    };
    Some(whole.cmp(&(below as i128)).then(rest))
}

impl Arithmetic {
    /// The result for two numbers: a whole one if both are whole, where division drops the rest. No value where one is no
    /// number, for a division of whole numbers by zero, and where the result is too large.
    pub fn of(self, left: &ColumnValue<'_>, right: &ColumnValue<'_>) -> Option<ColumnValue<'static>> {
        let (left, right) = (typed(left), typed(right));
        match (left, right) {
            (Typed::Int(a), Typed::Int(b)) => self.of_whole(a, b).map(ColumnValue::Int),
            _ => Some(double(self.of_doubles(as_double(left)?, as_double(right)?))),
        }
    }

    fn of_whole(self, a: i128, b: i128) -> Option<i128> {
        match self {
            Self::Add => a.checked_add(b),
            Self::Subtract => a.checked_sub(b),
            Self::Multiply => a.checked_mul(b),
            Self::Divide => a.checked_div(b),
            Self::Remainder => a.checked_rem(b),
            Self::Power => power(a, b),
        }
    }

    fn of_doubles(self, a: f64, b: f64) -> f64 {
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

/// Negative powers are divisions, which drop the rest.
fn power(a: i128, b: i128) -> Option<i128> {
    match (a, u32::try_from(b)) {
        (_, Ok(b)) => a.checked_pow(b),
        (1, _) => Some(1),
        (-1, _) => Some(if b % 2 == 0 { 1 } else { -1 }),
        (0, _) => (b > 0).then_some(0),
        _ => (b < 0).then_some(0),
    }
}

fn as_double(value: Typed<'_>) -> Option<f64> {
    match value {
        Typed::Int(number) => Some(number as f64),
        Typed::Double(number) => Some(number),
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

    fn holds(left: impl Into<AttrValue>, how: Comparison, right: impl Into<AttrValue>) -> bool {
        let (left, right) = (left.into(), right.into());
        let holds = how.holds(&ColumnValue::Attr(&left), &ColumnValue::Attr(&right));
        let mirrored = how
            .mirrored()
            .holds(&ColumnValue::Attr(&right), &ColumnValue::Attr(&left));
        assert_eq!(holds, mirrored, "{left:?} {how:?} {right:?}");
        holds
    }

    #[test]
    fn numbers_compare_by_what_they_are() {
        use Comparison::{AtLeast, AtMost, Equal, Greater, Less, NotEqual};
        assert!(holds(500i64, Greater, 499.5) && holds(500i64, Equal, 500.0) && holds(0.25, Greater, 0i64));
        assert!(holds(-1i64, Less, -0.5) && !holds(-1i64, AtLeast, -0.5) && holds(-1i64, Greater, -1.5));
        let large = (1i64 << 53) + 1;
        assert!(holds(large, Greater, (1i64 << 53) as f64) && holds(large, NotEqual, (1i64 << 53) as f64));
        assert!(holds(i64::MAX, Less, f64::INFINITY) && holds(i64::MIN, Greater, f64::NEG_INFINITY));
        for how in [Equal, NotEqual, Less, AtMost, Greater, AtLeast] {
            assert!(!holds(1i64, how, f64::NAN) && !holds(f64::NAN, how, f64::NAN));
            assert!(!holds(1i64, how, "1") && !holds(true, how, 1i64) && !holds("true", how, true));
            assert!(!holds(AttrValue::Empty, how, AttrValue::Empty));
        }
        assert!(holds("b", Greater, "ab") && holds("é", Greater, "z") && holds("a", NotEqual, "b"));
    }

    #[test]
    fn one_item_of_a_list_is_enough_but_none_may_equal_what_it_must_not() {
        use Comparison::{Equal, Greater, NotEqual};
        assert!(holds(list(&[1, 5]), Equal, 5i64) && holds(list(&[1, 5]), Greater, 4i64));
        assert!(!holds(list(&[1, 5]), NotEqual, 5i64) && holds(list(&[1, 5]), NotEqual, 6i64));
        assert!(!holds(list(&[1]), NotEqual, "x") && !holds(list(&[]), Equal, 1i64));
        assert!(!holds(list(&[1]), Equal, list(&[1])));
    }

    #[test]
    fn whole_numbers_stay_whole() {
        let of = |left: AttrValue, how: Arithmetic, right: AttrValue| {
            let value = how.of(&ColumnValue::Attr(&left), &ColumnValue::Attr(&right));
            value.map(|value| value.to_value())
        };
        use Arithmetic::{Add, Divide, Multiply, Power, Remainder, Subtract};
        assert_eq!(of(7i64.into(), Divide, 2i64.into()), Some(3i64.into()));
        assert_eq!(of(7i64.into(), Divide, 2.0.into()), Some(3.5.into()));
        assert_eq!(of(7i64.into(), Divide, 0i64.into()), None);
        assert_eq!(of(7i64.into(), Divide, 0.0.into()), Some(f64::INFINITY.into()));
        assert_eq!(of(7i64.into(), Remainder, 0i64.into()), None);
        assert_eq!(of(2i64.into(), Power, 3i64.into()), Some(8i64.into()));
        assert_eq!(of(2i64.into(), Power, (-1i64).into()), Some(0i64.into()));
        assert_eq!(of(2.0.into(), Power, (-1i64).into()), Some(0.5.into()));
        for (base, exponent, result) in [
            (1i64, -3i64, Some(1i64)),
            (-1, -3, Some(-1)),
            (-1, -2, Some(1)),
            (0, -1, None),
        ] {
            assert_eq!(of(base.into(), Power, exponent.into()), result.map(AttrValue::from));
        }
        assert_eq!(of(3i64.into(), Power, i64::MAX.into()), None);
        assert_eq!(of(3i64.into(), Subtract, 5i64.into()), Some((-2i64).into()));
        assert_eq!(of(3i64.into(), Multiply, 5i64.into()), Some(15i64.into()));
        assert_eq!(of("3".into(), Add, 5i64.into()), None);
    }
}
