//! Parses field expressions: the span-level conditions and values inside braces and function arguments.

use super::TraceQlParser;
use crate::ast::{FieldExpr, FieldOperator, TraceQlLiteral};
use crate::error::RawParseError;
use crate::lexer::TraceQlToken;
use crate::types::check_binary_op;
use common_plan::query::{ArithmeticOp, CompareOp};

/// An infix operator in a field expression.
#[derive(Clone, Copy, PartialEq)]
enum FieldInfixOp {
    And,
    Or,
    Operator(FieldOperator),
}

/// Operator precedence, from lowest to highest. Unary `-` binds less tightly than `*`.
pub(super) const PREC_LOGICAL: u8 = 1;
pub(super) const PREC_COMPARISON: u8 = 2;
pub(super) const PREC_SUM: u8 = 3;
const PREC_PRODUCT: u8 = 4;
const PREC_POWER: u8 = 5;

/// Returns the comparison operator for `symbol`.
pub(super) fn comparison_op(symbol: &str) -> Option<CompareOp> {
    Some(match symbol {
        "=" => CompareOp::Equal,
        "!=" => CompareOp::NotEqual,
        "<" => CompareOp::Less,
        "<=" => CompareOp::AtMost,
        ">" => CompareOp::Greater,
        ">=" => CompareOp::AtLeast,
        _ => return None,
    })
}

/// Returns the arithmetic operator for `symbol` and its precedence.
pub(super) fn arithmetic_op(symbol: &str) -> Option<(ArithmeticOp, u8)> {
    Some(match symbol {
        "+" => (ArithmeticOp::Add, PREC_SUM),
        "-" => (ArithmeticOp::Subtract, PREC_SUM),
        "*" => (ArithmeticOp::Multiply, PREC_PRODUCT),
        "/" => (ArithmeticOp::Divide, PREC_PRODUCT),
        "%" => (ArithmeticOp::Remainder, PREC_PRODUCT),
        "^" => (ArithmeticOp::Power, PREC_POWER),
        _ => return None,
    })
}

fn infix_op(token: &TraceQlToken) -> Option<(FieldInfixOp, u8)> {
    let TraceQlToken::Symbol(symbol) = token else {
        return None;
    };
    let operator = match *symbol {
        "&&" => return Some((FieldInfixOp::And, PREC_LOGICAL)),
        "||" => return Some((FieldInfixOp::Or, PREC_LOGICAL)),
        "=~" => FieldOperator::RegexMatch,
        "!~" => FieldOperator::RegexNotMatch,
        symbol => match (comparison_op(symbol), arithmetic_op(symbol)) {
            (Some(op), _) => FieldOperator::Compare(op),
            (None, Some((op, precedence))) => {
                return Some((FieldInfixOp::Operator(FieldOperator::Arithmetic(op)), precedence));
            }
            (None, None) => return None,
        },
    };
    Some((FieldInfixOp::Operator(operator), PREC_COMPARISON))
}

impl TraceQlParser {
    /// Parses a field expression whose operators have at least `min_precedence`.
    pub(super) fn parse_field(&mut self, min_precedence: u8) -> Result<FieldExpr, RawParseError> {
        let start = self.offset();
        let mut left = self.parse_field_operand()?;
        while let Some((infix, precedence)) =
            infix_op(self.peek()).filter(|(_, precedence)| *precedence >= min_precedence)
        {
            let offset = self.offset();
            let left_height = self.height;
            self.next += 1;
            if precedence == PREC_COMPARISON && self.allow_unfinished && self.is_right_side_missing() {
                left = FieldExpr::Value(TraceQlLiteral::Bool(true));
                continue;
            }
            // All operators except `^` are left-associative.
            let right = self.nested(|parser| parser.parse_field(precedence + u8::from(precedence != PREC_POWER)))?;
            left = match infix {
                FieldInfixOp::Operator(operator) => {
                    self.add_tree_level(left_height)?;
                    check_binary_op(&left, operator, &right)
                        .map_err(|reason| RawParseError::semantic(offset, reason))?;
                    FieldExpr::Binary(operator, Box::new((left, right)))
                }
                FieldInfixOp::And | FieldInfixOp::Or => {
                    for (offset, side) in [(start, &left), (offset, &right)] {
                        side.check_condition()
                            .map_err(|reason| RawParseError::semantic(offset, reason))?;
                    }
                    self.join_logical(infix == FieldInfixOp::And, (left, left_height), right)?
                }
            };
        }
        Ok(left)
    }

    /// Builds an `&&` or `||` node. A chain of the same operator is flattened into one node.
    fn join_logical(
        &mut self,
        is_and: bool,
        (left, left_height): (FieldExpr, usize),
        right: FieldExpr,
    ) -> Result<FieldExpr, RawParseError> {
        Ok(match (left, is_and) {
            (FieldExpr::All(mut parts), true) => {
                self.height = self.height.max(left_height);
                parts.push(right);
                FieldExpr::All(parts)
            }
            (FieldExpr::Any(mut parts), false) => {
                self.height = self.height.max(left_height);
                parts.push(right);
                FieldExpr::Any(parts)
            }
            (left, is_and) => {
                self.add_tree_level(left_height)?;
                let parts = vec![left, right];
                if is_and {
                    FieldExpr::All(parts)
                } else {
                    FieldExpr::Any(parts)
                }
            }
        })
    }

    /// Returns true if the right side of a comparison has not been typed yet.
    fn is_right_side_missing(&self) -> bool {
        matches!(
            self.peek(),
            TraceQlToken::End | TraceQlToken::Symbol("}" | ")" | "&&" | "||")
        )
    }

    fn parse_field_operand(&mut self) -> Result<FieldExpr, RawParseError> {
        self.height = 0;
        let offset = self.offset();
        if self.eat("(") {
            let inner = self.nested(|parser| parser.parse_field(0))?;
            if !(self.allow_unfinished && *self.peek() == TraceQlToken::End) {
                self.expect(")", "an operator, or `)`")?;
            }
            return Ok(inner);
        }
        if self.eat("!") {
            let operand = self.nested(|parser| parser.parse_field(PREC_PRODUCT))?;
            operand
                .check_condition()
                .map_err(|reason| RawParseError::semantic(offset, reason))?;
            return Ok(FieldExpr::Not(operand.into()));
        }
        if self.eat("-") {
            let operand = self.nested(|parser| parser.parse_field(PREC_PRODUCT))?;
            operand
                .check_number()
                .map_err(|reason| RawParseError::semantic(offset, reason))?;
            let negated = match &operand {
                FieldExpr::Value(value) => value.negated(),
                _ => None,
            };
            return Ok(negated.map_or_else(|| FieldExpr::Minus(operand.into()), FieldExpr::Value));
        }
        let literal = match self.peek() {
            TraceQlToken::Literal(value) => Some(value.clone()),
            TraceQlToken::Word(word) => TraceQlLiteral::from_keyword(word),
            _ => None,
        };
        if let Some(value) = literal {
            self.next += 1;
            return Ok(FieldExpr::Value(value));
        }
        match self.peek() {
            TraceQlToken::Attribute(_) | TraceQlToken::Word(_) => self.parse_attribute().map(FieldExpr::Attribute),
            _ => Err(self.unexpected("an attribute, a value or a condition")),
        }
    }
}
