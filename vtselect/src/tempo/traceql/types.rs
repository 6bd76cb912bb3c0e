//! Types of values, as far as a query tells them, and which of them go together.

use super::ast::{Aggregate, Constant, Field, Operator, Scalar};
use super::attribute::{Attribute, Name};
use common::query::regexp::to_regex;
use common::query::{Arithmetic, Comparison};
use common::span::SERVICE_NAME;

/// The type of a field's values.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Type {
    /// Attributes have values of any type.
    Any,
    Nil,
    Bool,
    Number,
    /// A number of nanoseconds
    Duration,
    Text,
    Status,
    Kind,
}

impl Type {
    /// As errors name it.
    fn name(self) -> &'static str {
        match self {
            Self::Any => "an attribute",
            Self::Nil => "nil",
            Self::Bool => "a condition",
            Self::Number => "a number",
            Self::Duration => "a duration",
            Self::Text => "a string",
            Self::Status => "a status",
            Self::Kind => "a span kind",
        }
    }

    fn is_number(self) -> bool {
        matches!(self, Self::Number | Self::Duration)
    }

    /// What arithmetic makes of numbers of two types.
    fn computed(self, how: Arithmetic, other: Self) -> Self {
        match (self, other) {
            (Self::Duration, Self::Duration) if how == Arithmetic::Divide => Self::Number,
            (Self::Duration, _) | (_, Self::Duration) => Self::Duration,
            _ => Self::Number,
        }
    }

    /// Whether there may be values that are of both types.
    fn agrees_with(self, other: Self) -> bool {
        self == other || self == Self::Any || other == Self::Any || self.is_number() && other.is_number()
    }
}

impl Constant {
    fn type_of(&self) -> Type {
        match self {
            Self::Nil => Type::Nil,
            Self::Bool(_) => Type::Bool,
            Self::Int(_) | Self::Float(_) => Type::Number,
            Self::Text(_) => Type::Text,
            Self::Duration(_) => Type::Duration,
            Self::Status(_) => Type::Status,
            Self::Kind(_) => Type::Kind,
        }
    }
}

impl Field {
    /// The type of its values.
    pub fn type_of(&self) -> Type {
        match self {
            Self::Value(value) => value.type_of(),
            Self::Attribute(attribute) => attribute.type_of(),
            Self::Minus(of) => match of.type_of() {
                Type::Duration => Type::Duration,
                _ => Type::Number,
            },
            Self::Binary(Operator::Arithmetic(how), sides) => sides.0.type_of().computed(*how, sides.1.type_of()),
            Self::Not(_) | Self::All(_) | Self::Any(_) | Self::Binary(..) => Type::Bool,
        }
    }

    /// Whether it asks anything of a span: else it is the same for all.
    fn asks_of_spans(&self) -> bool {
        match self {
            Self::Value(_) => false,
            Self::Attribute(_) => true,
            Self::Not(of) | Self::Minus(of) => of.asks_of_spans(),
            Self::All(parts) | Self::Any(parts) => parts.iter().any(Self::asks_of_spans),
            Self::Binary(_, sides) => sides.0.asks_of_spans() || sides.1.asks_of_spans(),
        }
    }

    /// An error if it cannot be true or false.
    pub(super) fn check_condition(&self) -> Result<(), String> {
        match self.type_of() {
            Type::Bool | Type::Any => Ok(()),
            other => Err(format!(
                "expected a condition, but {} is {}",
                quoted(self),
                other.name()
            )),
        }
    }

    /// An error if it has no numbers.
    pub(super) fn check_number(&self) -> Result<(), String> {
        match self.type_of() {
            Type::Number | Type::Duration | Type::Any => Ok(()),
            other => Err(format!("expected a number, but {} is {}", quoted(self), other.name())),
        }
    }

    /// An error if it is the same for all spans.
    pub(super) fn check_asks_of_spans(&self) -> Result<(), String> {
        match self.asks_of_spans() {
            true => Ok(()),
            false => Err(format!(
                "expected a span field or attribute, but {} is a constant",
                quoted(self)
            )),
        }
    }
}

impl Scalar {
    /// The type of its value.
    pub fn type_of(&self) -> Type {
        match self {
            Self::Value(value) => value.type_of(),
            Self::Aggregate(Aggregate::Count) => Type::Number,
            Self::Aggregate(Aggregate::Of(_, of)) => of.type_of(),
            Self::Arithmetic(how, sides) => sides.0.type_of().computed(*how, sides.1.type_of()),
            Self::Pipeline(_, of) => of.type_of(),
        }
    }
}

/// An error if the operator has no meaning between the two sides.
pub(super) fn check(left: &Field, operator: Operator, right: &Field) -> Result<(), String> {
    let (a, b) = (left.type_of(), right.type_of());
    match operator {
        Operator::Arithmetic(_) => left.check_number().and_then(|()| right.check_number()),
        Operator::Like | Operator::Unlike => check_pattern(left, right),
        Operator::Compare(how) if a == Type::Nil || b == Type::Nil => check_nil(left, how, right),
        Operator::Compare(_) if !a.agrees_with(b) => Err(why_never_equal(left, right)),
        Operator::Compare(Comparison::Equal | Comparison::NotEqual) => Ok(()),
        Operator::Compare(_) => match [a, b]
            .into_iter()
            .find(|of| matches!(of, Type::Bool | Type::Status | Type::Kind))
        {
            Some(of) => Err(format!("{} can only be compared with = and !=", of.name())),
            None => Ok(()),
        },
    }
}

/// What is wrong with a comparison of fields that have different types.
fn why_never_equal(left: &Field, right: &Field) -> String {
    let (a, b) = (left.type_of(), right.type_of());
    if let Some(reason) = keyword_in_quotes(a, right).or_else(|| keyword_in_quotes(b, left)) {
        return reason;
    }
    let (left, right) = (quoted(left), quoted(right));
    format!(
        "{left} is {}, and {right} is {}: they can never be equal",
        a.name(),
        b.name()
    )
}

/// What is wrong with a text if it is a keyword for a value of this type.
fn keyword_in_quotes(of: Type, field: &Field) -> Option<String> {
    let Field::Value(Constant::Text(text)) = field else {
        return None;
    };
    let meant = text.to_lowercase();
    let is_word = Constant::of_word(&meant).is_some_and(|value| value.type_of() == of);
    is_word.then(|| format!("expected {meant} without quotes: it is {}, not a string", of.name()))
}

/// A field as errors name it. Texts have quotes of their own.
fn quoted(field: &Field) -> String {
    match field {
        Field::Value(Constant::Text(_)) => field.to_string(),
        field => format!("`{field}`"),
    }
}

fn check_pattern(left: &Field, right: &Field) -> Result<(), String> {
    if !matches!(left.type_of(), Type::Text | Type::Any) {
        return Err(format!(
            "only strings can match regular expressions, but `{left}` is {}",
            left.type_of().name()
        ));
    }
    let Field::Value(Constant::Text(pattern)) = right else {
        return Err(format!("expected a regular expression in quotes, got `{right}`"));
    };
    to_regex(pattern).map(drop).map_err(|error| error.to_string())
}

/// What every span has is never nil.
fn check_nil(left: &Field, how: Comparison, right: &Field) -> Result<(), String> {
    if !matches!(how, Comparison::Equal | Comparison::NotEqual) {
        return Err("nil can only be compared with = and !=".to_owned());
    }
    let always_there = |field: &Field| match field {
        Field::Attribute(Attribute { of_parent: false, name }) => match name {
            Name::Intrinsic(intrinsic, _) => !intrinsic.may_be_missing(),
            Name::Key(..) => *name == Name::service(),
        },
        _ => false,
    };
    match [left, right].into_iter().find(|side| always_there(side)) {
        Some(side) if how == Comparison::Equal => Err(format!("`{side}` is never nil")),
        _ => Ok(()),
    }
}

impl Name {
    /// The name of the service.
    pub(super) fn service() -> Self {
        Self::Key(super::attribute::Scope::Resource, SERVICE_NAME.into())
    }
}
