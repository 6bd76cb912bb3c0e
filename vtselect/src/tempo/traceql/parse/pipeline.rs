//! Queries: what stands between `|`, and how the parts are joined. In front of an operator, a parenthesis may hold anything, so
//! that what an operator means is known when both of its sides are.

use super::super::ast::{
    Aggregate, Body, Combination, Constant, Field, Function, Hint, Link, LinkedSides, Metrics, Query, Scalar, Spanset,
    Stage, Summary,
};
use super::super::attribute::Attribute;
use super::super::error::Fault;
use super::super::lexer::Token;
use super::Parser;
use super::field::{COMPARISONS, CONDITIONS, SUMS, arithmetic, comparison};
use common::query::traces::{Keep, Relation};
use common::query::{Arithmetic, Comparison};

/// Some part of a query.
#[derive(Debug)]
pub(super) enum Part {
    Spans(Spanset),
    /// A stage that is no set of spans, or several stages
    Stages(Vec<Stage>),
    /// A comparison of numbers. It stands between spans only in parentheses
    Comparison(Stage),
    Scalar(Scalar),
    Metrics(Metrics),
}

const SUMMARIES: [Summary; 4] = [Summary::Min, Summary::Max, Summary::Avg, Summary::Sum];

const SPANS: &str =
    "a set of spans such as `{ status = error }`, a number such as `count()`, or a query in parentheses";

/// What a sign means between sets of spans, and how tightly it binds there and everywhere else.
fn combination(sign: &str) -> Option<(Combination, u8)> {
    let link = match sign {
        "->>" => Some((Link::ToRight, LinkedSides::Right)),
        "<<-" => Some((Link::ToLeft, LinkedSides::Right)),
        "&->>" => Some((Link::ToRight, LinkedSides::Both)),
        "&<<-" => Some((Link::ToLeft, LinkedSides::Both)),
        _ => None,
    };
    if let Some((link, sides)) = link {
        return Some((Combination::Linked(link, sides), COMPARISONS));
    }
    let (keep, relation) = match sign.split_at_checked(1) {
        _ if sign == "&&" => return Some((Combination::Both, CONDITIONS)),
        _ if sign == "||" => return Some((Combination::Either, CONDITIONS)),
        Some(("!", relation)) => (Keep::Unrelated, relation),
        Some(("&", relation)) => (Keep::Both, relation),
        _ => (Keep::Related, sign),
    };
    let relation = match relation {
        ">" => Relation::Child,
        "<" => Relation::Parent,
        ">>" => Relation::Descendant,
        "<<" => Relation::Ancestor,
        "~" => Relation::Sibling,
        _ => return None,
    };
    Some((Combination::Related(relation, keep), COMPARISONS))
}

/// How tightly a sign binds between parts of queries.
fn binding(token: &Token) -> Option<(&'static str, u8)> {
    let Token::Sign(sign) = token else { return None };
    let combination = combination(sign).map(|(_, binding)| binding);
    let binding = combination
        .or(comparison(sign).map(|_| COMPARISONS))
        .or(arithmetic(sign).map(|(_, binding)| binding));
    Some((sign, binding?))
}

impl Parser {
    pub(super) fn query(&mut self) -> Result<Query, Fault> {
        let start = self.place();
        let body = match self.body()? {
            Part::Metrics(metrics) => Body::Metrics(metrics),
            Part::Scalar(_) if *self.peek() != Token::End => {
                return Err(self.unexpected("a comparison such as `> 1` after a number"));
            }
            part => Body::Traces(stages(part).map_err(|reason| Fault::syntax(start, reason))?),
        };
        let (mut hints, mut expected) = (Vec::new(), "`|`, an operator or the end of the query");
        if self.take_call("with") {
            hints = self.list(Self::hint)?;
            self.expect(")", "`,` or `)`")?;
            expected = "the end of the query after with(...)";
        }
        self.end(expected)?;
        Ok(Query { body, hints })
    }

    fn hint(&mut self) -> Result<Hint, Fault> {
        let Token::Word(name) = self.peek().clone() else {
            return Err(self.unexpected("a hint such as most_recent=true"));
        };
        self.next += 1;
        self.expect("=", "`=`")?;
        let at = self.place();
        match self.field(SUMS)? {
            Field::Value(value) => Ok(Hint { name, value }),
            field => Err(Fault::expected(at, "a value", format!("`{field}`"))),
        }
    }

    /// Parts with `|` in between.
    fn body(&mut self) -> Result<Part, Fault> {
        let at = self.place();
        let mut so_far = match self.named_stage()? {
            Some(Stage::Coalesce) => {
                return Err(Fault::syntax(
                    at,
                    "coalesce() merges groups: expected a grouping stage before it",
                ));
            }
            Some(stage) => Part::Stages(vec![stage]),
            None => self.part(0)?,
        };
        while self.is_sign("|") {
            let at = self.place();
            self.next += 1;
            so_far = match so_far {
                Part::Metrics(metrics) => Part::Metrics(self.ranked(metrics)?),
                part => {
                    let stages = stages(part).map_err(|reason| Fault::syntax(at, reason))?;
                    self.piped(stages)?
                }
            };
        }
        Ok(so_far)
    }

    /// What follows some stages.
    fn piped(&mut self, mut before: Vec<Stage>) -> Result<Part, Fault> {
        if let Some(function) = self.function()? {
            // compare() looks at all attributes, and has no series of its own for any.
            let by = match !matches!(function, Function::Compare(..)) && self.take_call("by") {
                true => self.attributes()?,
                false => Vec::new(),
            };
            let metrics = Metrics::Of {
                stages: before,
                function,
                by,
            };
            return self.compared(metrics).map(Part::Metrics);
        }
        if let Some(stage) = self.named_stage()? {
            before.push(stage);
            return Ok(Part::Stages(before));
        }
        let at = self.place();
        Ok(match self.part(0)? {
            Part::Spans(spans) => {
                before.push(Stage::Spans(spans));
                Part::Stages(before)
            }
            Part::Stages(stages) => {
                before.extend(stages);
                Part::Stages(before)
            }
            Part::Comparison(stage) => {
                before.push(stage);
                Part::Stages(before)
            }
            Part::Scalar(scalar) if scalar.is_of_spans() => Part::Scalar(Scalar::Pipeline(before, scalar.into())),
            Part::Scalar(_) | Part::Metrics(_) => return Err(Fault::expected(at, "a stage", "a number")),
        })
    }

    /// `by(...)`, `select(...)` or `coalesce()`.
    fn named_stage(&mut self) -> Result<Option<Stage>, Fault> {
        if self.take_call("by") {
            let start = self.place();
            let by = self.field(0)?;
            self.expect(")", "an operator, or `)`")?;
            by.check_asks_of_spans()
                .map_err(|reason| Fault::meaning(start, reason))?;
            return Ok(Some(Stage::GroupBy(by)));
        }
        if self.take_call("select") {
            return Ok(Some(Stage::Select(self.attributes()?)));
        }
        if self.take_call("coalesce") {
            self.expect(")", "`)`")?;
            return Ok(Some(Stage::Coalesce));
        }
        Ok(None)
    }

    /// Attributes up to the closing parenthesis.
    fn attributes(&mut self) -> Result<Vec<Attribute>, Fault> {
        let attributes = self.list(Self::attribute)?;
        self.expect(")", "`,` or `)`")?;
        Ok(attributes)
    }

    /// Operands whose operators bind at least like `least`.
    pub(super) fn part(&mut self, least: u8) -> Result<Part, Fault> {
        let mut left = self.operand()?;
        while let Some((sign, binding)) = binding(self.peek()).filter(|(_, binding)| *binding >= least) {
            let (at, left_height) = (self.place(), self.height);
            self.next += 1;
            let right = self.inside(|parser| parser.part(binding + u8::from(sign != "^")))?;
            self.grow(left_height)?;
            left = join(left, sign, right).map_err(|reason| Fault::syntax(at, reason))?;
        }
        Ok(left)
    }

    fn operand(&mut self) -> Result<Part, Fault> {
        self.height = 0;
        if self.take("{") {
            return Ok(Part::Spans(Spanset::Filter(self.filter()?)));
        }
        if self.take("(") {
            let inner = self.inside(Self::body)?;
            self.expect(")", "`|`, an operator, or `)`")?;
            return Ok(match inner {
                Part::Comparison(stage) => Part::Stages(vec![stage]),
                inner => inner,
            });
        }
        if self.is_sign("-") {
            let at = self.place();
            self.next += 1;
            let Part::Scalar(scalar) = self.inside(Self::operand)? else {
                return Err(Fault::syntax(at, "`-` is only valid before a number"));
            };
            let negated = match &scalar {
                Scalar::Value(value) => value.negated().map(Scalar::Value),
                _ => None,
            };
            let from_zero =
                |of| Scalar::Arithmetic(Arithmetic::Subtract, Box::new((Scalar::Value(Constant::Int(0)), of)));
            return Ok(Part::Scalar(negated.unwrap_or_else(|| from_zero(scalar))));
        }
        match self.peek().clone() {
            Token::Constant(value @ (Constant::Int(_) | Constant::Float(_) | Constant::Duration(_))) => {
                self.next += 1;
                Ok(Part::Scalar(Scalar::Value(value)))
            }
            _ => match self.aggregate()? {
                Some(aggregate) => Ok(Part::Scalar(Scalar::Aggregate(aggregate))),
                None => Err(self.unexpected(SPANS)),
            },
        }
    }

    fn aggregate(&mut self) -> Result<Option<Aggregate>, Fault> {
        if self.take_call("count") {
            self.expect(")", "`)`: count() takes no argument")?;
            return Ok(Some(Aggregate::Count));
        }
        let Some(summary) = SUMMARIES.into_iter().find(|summary| self.take_call(summary.name())) else {
            return Ok(None);
        };
        let start = self.place();
        let of = self.inside(|parser| parser.field(0))?;
        self.expect(")", "an operator, or `)`")?;
        of.check_number()
            .and_then(|()| of.check_asks_of_spans())
            .map_err(|reason| Fault::meaning(start, reason))?;
        Ok(Some(Aggregate::Of(summary, of)))
    }
}

/// The part as stages of a query.
fn stages(part: Part) -> Result<Vec<Stage>, String> {
    match part {
        Part::Spans(spans) => Ok(vec![Stage::Spans(spans)]),
        Part::Stages(stages) => Ok(stages),
        Part::Comparison(stage) => Ok(vec![stage]),
        Part::Scalar(scalar) => Err(format!(
            "expected a comparison such as `{scalar} > 1`, got only a number"
        )),
        Part::Metrics(metrics) => Err(format!("expected spans, got a metrics query: `{metrics}`")),
    }
}

fn join(left: Part, sign: &str, right: Part) -> Result<Part, String> {
    let nothing = |left: &str, right: &str| Err(format!("`{sign}` is not valid between {left} and {right}"));
    Ok(match (left, right) {
        (Part::Comparison(_), _) | (_, Part::Comparison(_)) => {
            return Err(format!(
                "`{sign}` combines spansets: put a numeric comparison such as `count() > 3` after `|`"
            ));
        }
        (Part::Scalar(left), Part::Scalar(right)) => return join_scalars(left, sign, right),
        (left @ (Part::Spans(_) | Part::Stages(_)), right @ (Part::Spans(_) | Part::Stages(_))) => {
            let Some((how, _)) = combination(sign) else {
                return nothing("spans", "spans");
            };
            Part::Spans(Spanset::Combined(how, Box::new((spanset(left)?, spanset(right)?))))
        }
        (left @ (Part::Metrics(_) | Part::Scalar(_)), right @ (Part::Metrics(_) | Part::Scalar(_))) => {
            Part::Metrics(super::metrics::join(left, sign, right)?)
        }
        (Part::Spans(_) | Part::Stages(_), _) => return nothing("spans", "a number"),
        (_, Part::Spans(_) | Part::Stages(_)) => return nothing("a number", "spans"),
    })
}

fn spanset(part: Part) -> Result<Spanset, String> {
    match part {
        Part::Spans(spans) => Ok(spans),
        part => stages(part).map(Spanset::Pipeline),
    }
}

fn join_scalars(left: Scalar, sign: &str, right: Scalar) -> Result<Part, String> {
    if let Some((how, _)) = arithmetic(sign) {
        return match (left.is_pipeline(), right.is_pipeline()) {
            (true, false) | (false, true) => Err(
                "the aggregate of a query in parentheses can only be combined with another such aggregate".to_owned(),
            ),
            _ => Ok(Part::Scalar(Scalar::Arithmetic(how, Box::new((left, right))))),
        };
    }
    let how: Comparison = comparison(sign).ok_or_else(|| format!("`{sign}` is not valid between numbers"))?;
    if !left.is_of_spans() && !right.is_of_spans() {
        return Err(format!(
            "`{left} {sign} {right}` is the same for all traces: expected an aggregate such as count()"
        ));
    }
    let is_comparable = match (left.is_pipeline(), right.is_pipeline()) {
        (true, false) => matches!(right, Scalar::Value(_)),
        (false, true) => false,
        _ => true,
    };
    match is_comparable {
        true => Ok(Part::Comparison(Stage::Where(left, how, right))),
        false => Err(
            "the aggregate of a parenthesized query must be compared with another one, or with a constant after it"
                .to_owned(),
        ),
    }
}

impl Scalar {
    fn is_of_spans(&self) -> bool {
        match self {
            Self::Value(_) => false,
            Self::Aggregate(_) | Self::Pipeline(..) => true,
            Self::Arithmetic(_, sides) => sides.0.is_of_spans() || sides.1.is_of_spans(),
        }
    }

    /// Whether it is computed of queries in parentheses.
    fn is_pipeline(&self) -> bool {
        match self {
            Self::Value(_) | Self::Aggregate(_) => false,
            Self::Pipeline(..) => true,
            Self::Arithmetic(_, sides) => sides.0.is_pipeline() || sides.1.is_pipeline(),
        }
    }
}
