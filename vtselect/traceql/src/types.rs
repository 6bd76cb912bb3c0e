//! Static types of expressions, and the checks of which types can be combined.

use super::ast::{FieldExpr, FieldOperator, SpansetScalarExpr, TraceQlAggregate, TraceQlLiteral};
use super::attribute::{AttributeName, IntrinsicField, TraceQlAttribute};
use super::id_literals::{literal_alternatives, stored_id};
use common_model::pasted::PastedIdError;
use common_model::span::SERVICE_NAME;
use common_plan::query::derived::{DerivedField, Outcome};
use common_plan::query::regexp::{RegexpError, to_regex};
use common_plan::query::{ArithmeticOp, CompareOp};

/// The static type of an expression.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum TraceQlType {
    /// The type of an attribute, whose values can have any type.
    Any,
    Nil,
    Bool,
    Number,
    /// A number of nanoseconds.
    Duration,
    Str,
    Status,
    Kind,
}

/// The reason why an expression cannot be used where it is. Expressions are held as they appear in the message.
#[derive(Debug, thiserror::Error)]
pub(super) enum TraceQlTypeError {
    #[error("expected {expected}, but {expr} is {found}")]
    Unexpected {
        expected: &'static str,
        expr: String,
        found: &'static str,
    },
    #[error("{0} can only be compared with = and !=")]
    Unordered(&'static str),
    #[error("{left} is {}, and {right} is {}: they can never be equal", .left_type.description(), .right_type.description())]
    Incomparable {
        left: String,
        left_type: TraceQlType,
        right: String,
        right_type: TraceQlType,
    },
    #[error("expected {keyword} without quotes: it is {}, not a string", .expected_type.description())]
    QuotedKeyword {
        keyword: String,
        expected_type: TraceQlType,
    },
    #[error("only strings can match regular expressions, but `{expr}` is {}", .found.description())]
    MatchOnNonString { expr: String, found: TraceQlType },
    #[error("expected a regular expression in quotes, got `{0}`")]
    NotAPattern(String),
    #[error(transparent)]
    InvalidPattern(RegexpError),
    #[error(transparent)]
    InvalidId(PastedIdError),
    #[error("`{0}` is never nil")]
    NeverNil(String),
    #[error("expected an outcome, one of {:?}, but found {found}", Outcome::ALL.map(Outcome::name))]
    UnknownOutcome { found: String },
}

impl TraceQlType {
    /// Returns the description used in error messages.
    fn description(self) -> &'static str {
        match self {
            Self::Any => "an attribute",
            Self::Nil => "nil",
            Self::Bool => "a condition",
            Self::Number => "a number",
            Self::Duration => "a duration",
            Self::Str => "a string",
            Self::Status => "a status",
            Self::Kind => "a span kind",
        }
    }

    fn is_number(self) -> bool {
        matches!(self, Self::Number | Self::Duration)
    }

    /// Returns the result type of an arithmetic operation.
    fn arithmetic_result(self, op: ArithmeticOp, other: Self) -> Self {
        match (self, other) {
            (Self::Duration, Self::Duration) if op == ArithmeticOp::Divide => Self::Number,
            (Self::Duration, _) | (_, Self::Duration) => Self::Duration,
            _ => Self::Number,
        }
    }

    /// Returns true if a value can have both types.
    fn is_compatible_with(self, other: Self) -> bool {
        self == other || self == Self::Any || other == Self::Any || self.is_number() && other.is_number()
    }
}

impl TraceQlLiteral {
    fn static_type(&self) -> TraceQlType {
        match self {
            Self::Nil => TraceQlType::Nil,
            Self::Bool(_) => TraceQlType::Bool,
            Self::Int(_) | Self::Float(_) => TraceQlType::Number,
            Self::Str(_) => TraceQlType::Str,
            Self::Duration(_) => TraceQlType::Duration,
            Self::Status(_) => TraceQlType::Status,
            Self::Kind(_) => TraceQlType::Kind,
        }
    }
}

impl FieldExpr {
    /// Returns the static type of the expression.
    pub fn static_type(&self) -> TraceQlType {
        match self {
            Self::Value(value) => value.static_type(),
            Self::Attribute(attribute) => attribute.static_type(),
            Self::Minus(operand) => match operand.static_type() {
                TraceQlType::Duration => TraceQlType::Duration,
                _ => TraceQlType::Number,
            },
            Self::Binary(FieldOperator::Arithmetic(op), sides) => {
                sides.0.static_type().arithmetic_result(*op, sides.1.static_type())
            }
            Self::Not(_) | Self::All(_) | Self::Any(_) | Self::Binary(..) => TraceQlType::Bool,
        }
    }

    /// Returns true if the expression refers to span data. Otherwise it is a constant.
    fn depends_on_spans(&self) -> bool {
        match self {
            Self::Value(_) => false,
            Self::Attribute(_) => true,
            Self::Not(operand) | Self::Minus(operand) => operand.depends_on_spans(),
            Self::All(parts) | Self::Any(parts) => parts.iter().any(Self::depends_on_spans),
            Self::Binary(_, sides) => sides.0.depends_on_spans() || sides.1.depends_on_spans(),
        }
    }

    /// Fails if the expression cannot be a boolean.
    pub(super) fn check_condition(&self) -> Result<(), TraceQlTypeError> {
        match self.static_type() {
            TraceQlType::Bool | TraceQlType::Any => Ok(()),
            other => Err(TraceQlTypeError::Unexpected {
                expected: "a condition",
                expr: quote_expr(self),
                found: other.description(),
            }),
        }
    }

    /// Fails if the expression cannot be a number.
    pub(super) fn check_number(&self) -> Result<(), TraceQlTypeError> {
        match self.static_type() {
            TraceQlType::Number | TraceQlType::Duration | TraceQlType::Any => Ok(()),
            other => Err(TraceQlTypeError::Unexpected {
                expected: "a number",
                expr: quote_expr(self),
                found: other.description(),
            }),
        }
    }

    /// Fails if the expression is the same for all spans.
    pub(super) fn check_depends_on_spans(&self) -> Result<(), TraceQlTypeError> {
        if self.depends_on_spans() {
            Ok(())
        } else {
            Err(TraceQlTypeError::Unexpected {
                expected: "a span field or attribute",
                expr: quote_expr(self),
                found: "a constant",
            })
        }
    }
}

impl SpansetScalarExpr {
    /// Returns the static type of the scalar.
    pub fn static_type(&self) -> TraceQlType {
        match self {
            Self::Value(value) => value.static_type(),
            Self::Aggregate(TraceQlAggregate::Count) => TraceQlType::Number,
            Self::Aggregate(TraceQlAggregate::Field(_, operand)) => operand.static_type(),
            Self::Arithmetic(op, sides) => sides.0.static_type().arithmetic_result(*op, sides.1.static_type()),
            Self::Pipeline(_, operand) => operand.static_type(),
        }
    }
}

/// Fails if `operator` is not valid for the two operands.
pub(super) fn check_binary_op(
    left: &FieldExpr,
    operator: FieldOperator,
    right: &FieldExpr,
) -> Result<(), TraceQlTypeError> {
    let a = left.static_type();
    let b = right.static_type();
    if matches!(operator, FieldOperator::Compare(_)) {
        check_outcome(left, right)?;
        check_outcome(right, left)?;
    }
    check_ids(left, operator, right)?;
    check_ids(right, operator, left)?;
    match operator {
        FieldOperator::Arithmetic(_) => left.check_number().and_then(|()| right.check_number()),
        FieldOperator::RegexMatch | FieldOperator::RegexNotMatch => check_pattern(left, right),
        FieldOperator::Compare(op) if a == TraceQlType::Nil || b == TraceQlType::Nil => check_nil(left, op, right),
        FieldOperator::Compare(_) if !a.is_compatible_with(b) => Err(type_mismatch(left, right)),
        FieldOperator::Compare(CompareOp::Equal | CompareOp::NotEqual) => Ok(()),
        FieldOperator::Compare(_) => match [a, b].into_iter().find(|operand_type| {
            matches!(
                operand_type,
                TraceQlType::Bool | TraceQlType::Status | TraceQlType::Kind
            )
        }) {
            Some(operand_type) => Err(TraceQlTypeError::Unordered(operand_type.description())),
            None => Ok(()),
        },
    }
}

/// Rejects a comparison of the outcome with a value that no span has, such as `"error"`.
fn check_outcome(field: &FieldExpr, value: &FieldExpr) -> Result<(), TraceQlTypeError> {
    let (FieldExpr::Attribute(attribute), FieldExpr::Value(literal)) = (field, value) else {
        return Ok(());
    };
    let is_outcome = matches!(
        attribute.name,
        AttributeName::Intrinsic(IntrinsicField::Derived(DerivedField::Outcome), _)
    );
    let is_valid = match literal {
        TraceQlLiteral::Str(name) => Outcome::from_name(name).is_some(),
        other => other.static_type() == TraceQlType::Nil,
    };
    if is_outcome && !is_valid {
        return Err(TraceQlTypeError::UnknownOutcome {
            found: quote_expr(value),
        });
    }
    Ok(())
}

/// Rejects a comparison of an id with a string that is not one. It would match no span, or every span if it is negated.
fn check_ids(field: &FieldExpr, operator: FieldOperator, value: &FieldExpr) -> Result<(), TraceQlTypeError> {
    let FieldExpr::Value(TraceQlLiteral::Str(text)) = value else {
        return Ok(());
    };
    let check = |text: &str| match stored_id(field, text) {
        Some(Err(error)) => Err(TraceQlTypeError::InvalidId(error)),
        _ => Ok(()),
    };
    match operator {
        FieldOperator::Compare(CompareOp::Equal | CompareOp::NotEqual) => check(text),
        FieldOperator::RegexMatch | FieldOperator::RegexNotMatch => {
            literal_alternatives(text).into_iter().flatten().try_for_each(check)
        }
        _ => Ok(()),
    }
}

/// Returns the error for a comparison of incompatible types.
fn type_mismatch(left: &FieldExpr, right: &FieldExpr) -> TraceQlTypeError {
    let a = left.static_type();
    let b = right.static_type();
    if let Some(error) = quoted_keyword(a, right).or_else(|| quoted_keyword(b, left)) {
        return error;
    }

    TraceQlTypeError::Incomparable {
        left: quote_expr(left),
        left_type: a,
        right: quote_expr(right),
        right_type: b,
    }
}

/// Returns an error if `field` is a quoted keyword of `expected_type`, such as `"error"` for a status.
fn quoted_keyword(expected_type: TraceQlType, field: &FieldExpr) -> Option<TraceQlTypeError> {
    let FieldExpr::Value(TraceQlLiteral::Str(text)) = field else {
        return None;
    };
    let keyword = text.to_lowercase();
    let is_keyword = TraceQlLiteral::from_keyword(&keyword).is_some_and(|value| value.static_type() == expected_type);
    is_keyword.then_some(TraceQlTypeError::QuotedKeyword { keyword, expected_type })
}

/// Formats an expression for an error message. String literals already have their own quotes.
fn quote_expr(field: &FieldExpr) -> String {
    match field {
        FieldExpr::Value(TraceQlLiteral::Str(_)) => field.to_string(),
        field => format!("`{field}`"),
    }
}

fn check_pattern(left: &FieldExpr, right: &FieldExpr) -> Result<(), TraceQlTypeError> {
    if !matches!(left.static_type(), TraceQlType::Str | TraceQlType::Any) {
        return Err(TraceQlTypeError::MatchOnNonString {
            expr: left.to_string(),
            found: left.static_type(),
        });
    }
    let FieldExpr::Value(TraceQlLiteral::Str(pattern)) = right else {
        return Err(TraceQlTypeError::NotAPattern(right.to_string()));
    };
    to_regex(pattern).map(drop).map_err(TraceQlTypeError::InvalidPattern)
}

/// Checks a comparison with nil. A field that every span has can never be nil.
fn check_nil(left: &FieldExpr, op: CompareOp, right: &FieldExpr) -> Result<(), TraceQlTypeError> {
    if !matches!(op, CompareOp::Equal | CompareOp::NotEqual) {
        return Err(TraceQlTypeError::Unordered("nil"));
    }
    let is_always_present = |field: &FieldExpr| match field {
        FieldExpr::Attribute(TraceQlAttribute { on_parent: false, name }) => match name {
            AttributeName::Intrinsic(intrinsic, _) => !intrinsic.may_be_missing(),
            AttributeName::Key(..) => *name == AttributeName::service(),
        },
        _ => false,
    };
    match [left, right].into_iter().find(|side| is_always_present(side)) {
        Some(side) if op == CompareOp::Equal => Err(TraceQlTypeError::NeverNil(side.to_string())),
        _ => Ok(()),
    }
}

impl AttributeName {
    /// Returns the name `resource.service.name`.
    pub(super) fn service() -> Self {
        Self::Key(super::attribute::AttributeScope::Resource, SERVICE_NAME.into())
    }
}
