//! Formats queries in canonical form. Responses use it to name grouping keys and aggregates, and errors use it to quote
//! the query.

use super::ast::{
    FieldExpr, FieldOperator, LinkDirection, LinkedSides, MetricsExpr, MetricsFunction, SpansetExpr, SpansetOp,
    SpansetScalarExpr, TraceQlAggregate, TraceQlAggregateOp, TraceQlBody, TraceQlHint, TraceQlLiteral, TraceQlQuery,
    TraceQlStage,
};
use super::attribute::{AttributeName, AttributeScope, TraceQlAttribute};
use super::lexer::ends_name;
use common_model::span::{SpanKind, StatusCode};
use common_model::value::write_js_double;
use common_plan::query::traces::{RelationMode, SpanRelation};
use common_plan::query::{ArithmeticOp, CompareOp};
use std::fmt::{self, Display, Formatter};
use vtselect_go_formats::duration;

/// Displays items with a separator between them.
struct SeparatedItems<'a, T>(&'a [T], &'static str);

impl<T: Display> Display for SeparatedItems<'_, T> {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        for (index, item) in self.0.iter().enumerate() {
            if index > 0 {
                f.write_str(self.1)?;
            }
            item.fmt(f)?;
        }
        Ok(())
    }
}

impl Display for TraceQlQuery {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match &self.body {
            TraceQlBody::Traces(stages) => SeparatedItems(stages, "|").fmt(f)?,
            TraceQlBody::Metrics(metrics) => metrics.fmt(f)?,
        }
        match self.hints.as_slice() {
            [] => Ok(()),
            hints => write!(f, " with({})", SeparatedItems(hints, ",")),
        }
    }
}

impl Display for TraceQlHint {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "{}={}", self.name, self.value)
    }
}

impl Display for TraceQlStage {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::Spans(spans) => spans.fmt(f),
            Self::ScalarFilter(left, op, right) => {
                write!(
                    f,
                    "{} {} {}",
                    ParenthesizedOperand(left),
                    comparison_symbol(*op),
                    ParenthesizedOperand(right)
                )
            }
            Self::GroupBy(by) => write!(f, "by({by})"),
            Self::Coalesce => f.write_str("coalesce()"),
            Self::Select(attributes) => write!(f, "select({})", SeparatedItems(attributes, ",")),
        }
    }
}

impl Display for SpansetExpr {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::Filter(field) => write!(f, "{{ {field} }}"),
            Self::Combined(op, sides) => write!(f, "({}) {op} ({})", sides.0, sides.1),
            Self::Pipeline(stages) => SeparatedItems(stages, "|").fmt(f),
            Self::ResolvedLink(_, text) => f.write_str(text),
        }
    }
}

impl Display for SpansetOp {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let (op, mode) = match self {
            Self::And => return f.write_str("&&"),
            Self::Or => return f.write_str("||"),
            Self::Linked(link, sides) => {
                f.write_str(match sides {
                    LinkedSides::Right => "",
                    LinkedSides::Both => "&",
                })?;
                return f.write_str(match link {
                    LinkDirection::ToRight => "->>",
                    LinkDirection::ToLeft => "<<-",
                });
            }
            Self::Structural(op, mode) => (op, mode),
        };
        f.write_str(match mode {
            RelationMode::Related => "",
            RelationMode::Unrelated => "!",
            RelationMode::Both => "&",
        })?;
        f.write_str(match op {
            SpanRelation::Child => ">",
            SpanRelation::Parent => "<",
            SpanRelation::Descendant => ">>",
            SpanRelation::Ancestor => "<<",
            SpanRelation::Sibling => "~",
        })
    }
}

impl Display for SpansetScalarExpr {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::Value(value) => value.fmt(f),
            Self::Aggregate(aggregate) => aggregate.fmt(f),
            Self::Arithmetic(op, sides) => {
                write!(
                    f,
                    "{} {} {}",
                    ParenthesizedOperand(&sides.0),
                    arithmetic_symbol(*op),
                    ParenthesizedOperand(&sides.1)
                )
            }
            Self::Pipeline(stages, inner) if matches!(**inner, Self::Pipeline(..)) => {
                write!(f, "{}|({inner})", SeparatedItems(stages, "|"))
            }
            Self::Pipeline(stages, inner) => write!(f, "{}|{inner}", SeparatedItems(stages, "|")),
        }
    }
}

impl Display for TraceQlAggregate {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::Count => f.write_str("count()"),
            Self::Field(op, field) => write!(f, "{}({field})", op.name()),
        }
    }
}

impl TraceQlAggregateOp {
    /// Returns the function name.
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Min => "min",
            Self::Max => "max",
            Self::Avg => "avg",
            Self::Sum => "sum",
        }
    }
}

/// Displays an operand, in parentheses if it is a compound expression.
struct ParenthesizedOperand<'a, T>(&'a T);

impl Display for ParenthesizedOperand<'_, SpansetScalarExpr> {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self.0 {
            SpansetScalarExpr::Value(value) => value.fmt(f),
            scalar => write!(f, "({scalar})"),
        }
    }
}

impl Display for ParenthesizedOperand<'_, FieldExpr> {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self.0 {
            FieldExpr::Value(_) | FieldExpr::Attribute(_) => self.0.fmt(f),
            field => write!(f, "({field})"),
        }
    }
}

impl Display for FieldExpr {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let write_chain = |f: &mut Formatter<'_>, parts: &[Self], symbol: &str| {
            // Parenthesize in pairs, from the left.
            f.write_str(&"(".repeat(parts.len().saturating_sub(2)))?;
            for (index, part) in parts.iter().enumerate() {
                match index {
                    0 => {}
                    1 => write!(f, " {symbol} ")?,
                    _ => write!(f, ") {symbol} ")?,
                }
                ParenthesizedOperand(part).fmt(f)?;
            }
            Ok(())
        };
        match self {
            Self::Value(value) => value.fmt(f),
            Self::Attribute(attribute) => attribute.fmt(f),
            Self::Not(operand) => write!(f, "!{}", ParenthesizedOperand(&**operand)),
            Self::Minus(operand) => write!(f, "-{}", ParenthesizedOperand(&**operand)),
            Self::All(parts) => write_chain(f, parts, "&&"),
            Self::Any(parts) => write_chain(f, parts, "||"),
            Self::Binary(operator, sides) if sign_would_cover_both_sides(&sides.0, *operator) => {
                write!(f, "({}) {operator} {}", sides.0, ParenthesizedOperand(&sides.1))
            }
            Self::Binary(operator, sides) => write!(
                f,
                "{} {operator} {}",
                ParenthesizedOperand(&sides.0),
                ParenthesizedOperand(&sides.1)
            ),
        }
    }
}

/// True if `left` is a negative literal and `operator` binds more tightly than its sign: `-2 ^ 2` means `-(2 ^ 2)`.
fn sign_would_cover_both_sides(left: &FieldExpr, operator: FieldOperator) -> bool {
    let binds_tightly =
        matches!(operator, FieldOperator::Arithmetic(op) if !matches!(op, ArithmeticOp::Add | ArithmeticOp::Subtract));
    binds_tightly && matches!(left, FieldExpr::Value(value) if value.to_string().starts_with('-'))
}

impl Display for FieldOperator {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Compare(op) => comparison_symbol(*op),
            Self::RegexMatch => "=~",
            Self::RegexNotMatch => "!~",
            Self::Arithmetic(op) => arithmetic_symbol(*op),
        })
    }
}

fn comparison_symbol(op: CompareOp) -> &'static str {
    match op {
        CompareOp::Equal => "=",
        CompareOp::NotEqual => "!=",
        CompareOp::Less => "<",
        CompareOp::AtMost => "<=",
        CompareOp::Greater => ">",
        CompareOp::AtLeast => ">=",
    }
}

/// Returns the symbol of an arithmetic operator.
pub fn arithmetic_symbol(op: ArithmeticOp) -> &'static str {
    match op {
        ArithmeticOp::Add => "+",
        ArithmeticOp::Subtract => "-",
        ArithmeticOp::Multiply => "*",
        ArithmeticOp::Divide => "/",
        ArithmeticOp::Remainder => "%",
        ArithmeticOp::Power => "^",
    }
}

impl Display for TraceQlAttribute {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        if self.on_parent {
            f.write_str("parent.")?;
        }
        match &self.name {
            AttributeName::Intrinsic(_, text) => f.write_str(text),
            AttributeName::Key(scope, key) => {
                match (scope.name(), self.on_parent) {
                    ("", true) => {}
                    (scope, _) => write!(f, "{scope}.")?,
                }
                let is_ambiguous = *scope == AttributeScope::Any && is_ambiguous_without_scope(key, self.on_parent);
                if is_ambiguous || key.contains(|c| ends_name(c) || matches!(c, '"' | '\\')) {
                    write!(f, "\"{}\"", key.replace('\\', "\\\\").replace('"', "\\\""))
                } else {
                    f.write_str(key)
                }
            }
        }
    }
}

/// True if the lexer would read an unquoted `key` as something else: `.1a` as a number, `parent.name` as an intrinsic
/// field, or `parent.span.a` as a scoped key.
fn is_ambiguous_without_scope(key: &str, on_parent: bool) -> bool {
    if !on_parent {
        return key.starts_with(|c: char| c.is_ascii_digit());
    }
    let scope = key
        .split_once('.')
        .and_then(|(name, _)| AttributeScope::from_name(name));
    scope.is_some() || AttributeName::intrinsic(key).is_some()
}

impl Display for TraceQlLiteral {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::Nil => f.write_str("nil"),
            Self::Bool(value) => value.fmt(f),
            // The sign is a token of its own, and these digits are out of range without it.
            Self::Int(i64::MIN) => f.write_str("minInt"),
            Self::Int(number) => number.fmt(f),
            Self::Float(number) => write_float(*number, f),
            // Backquotes drop carriage returns. JSON's escapes are all valid in TraceQL, unlike Rust's.
            Self::Str(text) if text.contains(['`', '\r']) => serde_json::Value::from(&**text).fmt(f),
            Self::Str(text) => write!(f, "`{text}`"),
            Self::Duration(nanos) => f.write_str(&duration::format(*nanos)),
            Self::Status(status) => f.write_str(status_name(*status)),
            Self::Kind(kind) => f.write_str(kind_name(*kind)),
        }
    }
}

/// Writes a float as JavaScript does, unless that text would not parse to the same value.
fn write_float(number: f64, f: &mut Formatter<'_>) -> fmt::Result {
    if number.is_nan() {
        return f.write_str("(0 / 0)");
    }
    if number.is_sign_negative() {
        f.write_str("-")?;
    }
    let size = number.abs();
    if size.is_infinite() {
        return f.write_str("1e999");
    }
    // Plain digits are read as an integer, which has a smaller range and no negative zero.
    if size >= i64::MAX as f64 {
        return f.write_str(&format!("{size:e}").replace('e', "e+"));
    }
    if size == 0.0 && number.is_sign_negative() {
        return f.write_str("0.0");
    }
    let mut text = String::new();
    write_js_double(size, &mut text);
    f.write_str(&text)
}

/// Returns the TraceQL keyword for a status.
pub fn status_name(status: StatusCode) -> &'static str {
    match status {
        StatusCode::OK => "ok",
        StatusCode::ERROR => "error",
        _ => "unset",
    }
}

/// Returns the TraceQL keyword for a span kind.
pub fn kind_name(kind: SpanKind) -> &'static str {
    match kind.name() {
        "" => "unspecified",
        name => name,
    }
}

impl Display for MetricsExpr {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::Function { stages, function, by } => {
                write!(f, "{} | {function}", SeparatedItems(stages, "|"))?;
                match by.as_slice() {
                    [] => Ok(()),
                    by => write!(f, "by({})", SeparatedItems(by, ",")),
                }
            }
            Self::Ranked { input, highest, count } => {
                write!(f, "{input} | {}({count})", if *highest { "topk" } else { "bottomk" })
            }
            Self::Filter(input, op, number) => {
                write!(f, "{input} {} ", comparison_symbol(*op))?;
                write_float(*number, f)
            }
            Self::Math(op, sides) => {
                let side = |f: &mut Formatter<'_>, side: &Self| match side {
                    Self::Number(_) => side.fmt(f),
                    side => write!(f, "({side})"),
                };
                side(f, &sides.0)?;
                write!(f, " {} ", arithmetic_symbol(*op))?;
                side(f, &sides.1)
            }
            Self::Number(number) => write_float(*number, f),
        }
    }
}

impl Display for MetricsFunction {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::Rate => f.write_str("rate()"),
            Self::CountOverTime => f.write_str("count_over_time()"),
            Self::OverTime(op, attribute) => write!(f, "{}_over_time({attribute})", op.name()),
            Self::Quantiles(attribute, quantiles) => {
                write!(f, "quantile_over_time({attribute}")?;
                for quantile in quantiles {
                    f.write_str(",")?;
                    write_float(*quantile, f)?;
                }
                f.write_str(")")
            }
            Self::Histogram(attribute) => write!(f, "histogram_over_time({attribute})"),
            Self::Compare(selection, args) => {
                write!(f, "compare({{ {selection} }}")?;
                args.iter().try_for_each(|number| write!(f, ",{number}"))?;
                f.write_str(")")
            }
        }
    }
}
