//! Functions over time, and what is computed of their numbers.

use super::super::ast::{Constant, Field, Function, Metrics, Scalar, Summary};
use super::super::attribute::Attribute;
use super::super::error::Fault;
use super::super::lexer::Token;
use super::Parser;
use super::field::{SUMS, arithmetic, comparison};
use super::pipeline::Part;
use common::query::Arithmetic;
use common::query::eval::ColumnValue;
use common::value::AttrValue;

const NANOS_PER_SECOND: f64 = 1e9;

impl Parser {
    /// A function over time, if one comes next.
    pub(super) fn function(&mut self) -> Result<Option<Function>, Fault> {
        let summaries = [
            ("min_over_time", Summary::Min),
            ("max_over_time", Summary::Max),
            ("avg_over_time", Summary::Avg),
            ("sum_over_time", Summary::Sum),
        ];
        let function = if self.take_call("rate") {
            Function::Rate
        } else if self.take_call("count_over_time") {
            Function::CountOverTime
        } else if self.take_call("quantile_over_time") {
            let of = self.number_attribute()?;
            self.expect(",", "`,` and a quantile such as 0.99")?;
            Function::Quantiles(of, self.list(Self::number)?)
        } else if self.take_call("histogram_over_time") {
            Function::Histogram(self.number_attribute()?)
        } else if self.take_call("compare") {
            self.expect("{", "a selection such as `{ status = error }`")?;
            let selection = self.filter()?;
            let mut numbers = Vec::new();
            while self.take(",") {
                numbers.push(self.whole_number()?);
            }
            Function::Compare(selection, numbers)
        } else if let Some((_, summary)) = summaries.into_iter().find(|(name, _)| self.take_call(name)) {
            Function::OverTime(summary, self.number_attribute()?)
        } else {
            return Ok(None);
        };
        self.expect(")", "`)`")?;
        Ok(Some(function))
    }

    fn number_attribute(&mut self) -> Result<Attribute, Fault> {
        let at = self.place();
        let attribute = self.attribute()?;
        let field = Field::Attribute(attribute.clone());
        field.check_number().map_err(|reason| Fault::meaning(at, reason))?;
        Ok(attribute)
    }

    fn number(&mut self) -> Result<f64, Fault> {
        let at = self.place();
        match self.part(SUMS)? {
            Part::Scalar(scalar) => number(&scalar),
            _ => None,
        }
        .ok_or_else(|| Fault::syntax(at, "expected a number"))
    }

    fn whole_number(&mut self) -> Result<i64, Fault> {
        match self.peek() {
            Token::Constant(Constant::Int(number)) => {
                let number = *number;
                self.next += 1;
                Ok(number)
            }
            _ => Err(self.unexpected("an integer")),
        }
    }

    /// `topk(5)` or `bottomk(5)`, and comparisons behind it.
    pub(super) fn ranked(&mut self, of: Metrics) -> Result<Metrics, Fault> {
        let highest = self.take_call("topk");
        if !highest && !self.take_call("bottomk") {
            return Err(self.unexpected("topk(5) or bottomk(5)"));
        }
        let at = self.place();
        let count = u64::try_from(self.whole_number()?).map_err(|_| Fault::syntax(at, "expected a number above 0"))?;
        self.expect(")", "`)`")?;
        if count == 0 {
            return Err(Fault::meaning(at, "expected a number above 0"));
        }
        of.check_numbers().map_err(|reason| Fault::meaning(at, reason))?;
        let ranked = Metrics::Ranked {
            of: of.into(),
            highest,
            count,
        };
        self.compared(ranked)
    }

    /// The metrics with the comparisons that follow them.
    pub(super) fn compared(&mut self, mut metrics: Metrics) -> Result<Metrics, Fault> {
        while let Token::Sign(sign) = *self.peek()
            && comparison(sign).is_some()
        {
            let at = self.place();
            self.next += 1;
            let (left, right) = (Part::Metrics(metrics), self.part(SUMS)?);
            metrics = join(left, sign, right).map_err(|reason| Fault::syntax(at, reason))?;
        }
        match self.peek() {
            Token::Sign(sign) if arithmetic(sign).is_some() => Err(Fault::syntax(
                self.place(),
                format!("`{sign}` needs the query before it in parentheses, as in `({{ }} | rate()) * 100`"),
            )),
            _ => Ok(metrics),
        }
    }
}

/// Numbers over time, at least on one side, joined by an operator.
pub(super) fn join(left: Part, sign: &str, right: Part) -> Result<Metrics, String> {
    let (left, right) = match (left, comparison(sign), right) {
        (Part::Metrics(of), Some(how), Part::Scalar(right)) => {
            let number = match &right {
                Scalar::Value(Constant::Duration(nanos)) => Some(*nanos as f64 / NANOS_PER_SECOND),
                right => number(right),
            };
            let number = number.ok_or_else(|| format!("expected a number or a duration, got `{right}`"))?;
            of.check_numbers()?;
            return Ok(Metrics::Where(of.into(), how, number));
        }
        (left, _, right) => (left, right),
    };
    let how = arithmetic(sign).map(|(how, _)| how);
    let how = how.filter(|how| !matches!(how, Arithmetic::Remainder | Arithmetic::Power));
    let how = how.ok_or_else(|| format!("`{sign}` is not valid here: metrics support only + - * /"))?;
    let side = |part: Part| match part {
        Part::Metrics(metrics) => metrics.check_numbers().map(|()| metrics),
        Part::Scalar(scalar) => {
            let number = number(&scalar).ok_or_else(|| format!("expected a number, got `{scalar}`"))?;
            Ok(Metrics::Number(number))
        }
        _ => Err("expected a metrics query, got spans".to_owned()),
    };
    Ok(Metrics::Math(how, Box::new((side(left)?, side(right)?))))
}

/// The number that constants make, if there is nothing else.
fn number(scalar: &Scalar) -> Option<f64> {
    match scalar {
        Scalar::Value(Constant::Int(number)) => Some(*number as f64),
        Scalar::Value(Constant::Float(number)) => Some(*number),
        Scalar::Arithmetic(how, sides) => {
            let side = |side| number(side).map(|number| ColumnValue::Computed(number.into()));
            match how.of(&side(&sides.0)?, &side(&sides.1)?)? {
                ColumnValue::Computed(AttrValue::Double(number)) => Some(number),
                _ => None,
            }
        }
        Scalar::Value(_) | Scalar::Aggregate(_) | Scalar::Pipeline(..) => None,
    }
}

impl Metrics {
    /// An error where it is `compare()`, whose answer is no list of numbers to go on with.
    fn check_numbers(&self) -> Result<(), String> {
        match self {
            Self::Of {
                function: Function::Compare(..),
                ..
            } => Err("the result of compare() cannot be used in further calculations".to_owned()),
            _ => Ok(()),
        }
    }
}
