//! The functions of PromQL, by their names.

use super::super::error::ApiError;
use super::super::label::Labels;
use super::super::metric::NAME;
use super::super::program::{Aggregate, Aggregator, DatePart, Each, Grouping, Over, Relabel, Term};
use super::super::selection::{Keep, Scale};
use super::{Lowering, bare, label_name, number, text};
use common::query::regexp::CaptureRegexp;
use promql_parser::label::MatchOp;
use promql_parser::parser::{Call, Expr, VectorSelector};
use std::collections::BTreeSet;
use std::f64::consts::PI;

impl Lowering {
    pub(super) fn call(&mut self, call: &Call, keep: &Keep) -> Result<Term, ApiError> {
        let arguments: Vec<&Expr> = call.args.args.iter().map(|argument| &**argument).collect();
        let name = call.func.name;
        if let Some(how) = Each::named(name) {
            return self.each(how, &arguments, keep);
        }
        if let (Some(how), [range]) = (Over::named(name), arguments.as_slice()) {
            return self.over_time(how, range, keep);
        }
        match (name, arguments.as_slice()) {
            // Spans have no samples of which the last two could be taken.
            ("rate" | "irate", [range]) => self.over_range(range, Scale::PerSecond, keep),
            ("increase", [range]) => self.over_range(range, Scale::Whole, keep),
            ("histogram_quantile", [share, of]) => self.quantile(number(share)?, of, keep),
            ("quantile_over_time", [share, range]) => self.over_time(Over::Quantile(number(share)?), range, keep),
            ("absent", [of]) => self.absent(of, |lowering| lowering.term(of, &Keep::own())),
            ("absent_over_time", [of]) => {
                self.absent(of, |lowering| lowering.over_time(Over::Present, of, &Keep::own()))
            }
            ("label_replace", [of, label, with, from, pattern]) => {
                let how = replace(label, with, from, pattern)?;
                self.relabelled(how, of, keep)
            }
            ("label_join", [of, label, separator, from @ ..]) => {
                let how = Relabel::Join {
                    label: label_name(label)?,
                    separator: text(separator)?.to_owned(),
                    from: texts(from)?,
                };
                self.relabelled(how, of, keep)
            }
            ("time", []) => Ok(Term::Time),
            ("pi", []) => Ok(Term::Number(PI)),
            ("vector", [number]) => Ok(Term::Vector(Box::new(self.term(number, &Keep::own())?))),
            ("scalar", [vector]) => Ok(Term::Scalar(Box::new(self.term(vector, &Keep::own())?))),
            ("sort", [of]) => self.sorted(of, Aggregator::Bottom(usize::MAX), keep),
            ("sort_desc", [of]) => self.sorted(of, Aggregator::Top(usize::MAX), keep),
            (name, _) => Err(ApiError::not_served(format_args!("{name}()"))),
        }
    }

    fn each(&mut self, how: Each, arguments: &[&Expr], keep: &Keep) -> Result<Term, ApiError> {
        let (of, with) = match arguments {
            // Parts of the date are those of now.
            [] => (Term::Vector(Box::new(Term::Time)), Vec::new()),
            [of, with @ ..] => {
                let of = self.term(of, &keep.with_own())?;
                let with = with.iter().map(|number| self.term(number, &Keep::own()));
                (of, with.collect::<Result<_, _>>()?)
            }
        };
        let with = match with.is_empty() && how == Each::Round {
            true => vec![Term::Number(1.0)],
            false => with,
        };
        Ok(Term::Each(how, Box::new(of), with))
    }

    /// All series, ordered as the best of them are.
    fn sorted(&mut self, of: &Expr, how: Aggregator, keep: &Keep) -> Result<Term, ApiError> {
        let by = Grouping::These(Vec::new());
        let of = self.term(of, keep)?;
        Ok(Term::Aggregate(Box::new(Aggregate { how, by, of })))
    }

    fn relabelled(&mut self, how: Relabel, of: &Expr, keep: &Keep) -> Result<Term, ApiError> {
        let (label, from) = match &how {
            Relabel::Replace { label, from, .. } => (label, std::slice::from_ref(from)),
            Relabel::Join { label, from, .. } => (label, from.as_slice()),
        };
        // An attribute of the new label's name would only be overwritten.
        let keep = keep.with_own().but(std::slice::from_ref(label)).and(from);
        let of = self.term(of, &keep)?;
        Ok(Term::Relabelled(how, Box::new(of)))
    }

    /// `of` is what may be absent, and `part` makes a term of it.
    fn absent(&mut self, of: &Expr, part: impl FnOnce(&mut Self) -> Result<Term, ApiError>) -> Result<Term, ApiError> {
        let labels = only_selector(of).map(labels_of).unwrap_or_default();
        Ok(Term::Absent(labels, Box::new(self.gapped(part)?)))
    }
}

/// The selector that an expression is, or is the rate or the increase of. Prometheus looks into no function, but VictoriaMetrics does:
/// an alert on a silent service then says which one it is.
fn only_selector(of: &Expr) -> Option<&VectorSelector> {
    match bare(of) {
        Expr::VectorSelector(selector) => Some(selector),
        Expr::MatrixSelector(range) => Some(&range.vs),
        Expr::Call(call) if ["rate", "irate", "increase"].contains(&call.func.name) => {
            only_selector(call.args.args.first()?)
        }
        _ => None,
    }
}

/// The labels that a series would surely have: those that `=` names, and nothing else after it.
fn labels_of(selector: &VectorSelector) -> Labels {
    let (mut labels, mut known) = (Labels::new(), BTreeSet::new());
    for matcher in selector.matchers.matchers.iter().filter(|matcher| matcher.name != NAME) {
        match matcher.op == MatchOp::Equal && known.insert(&matcher.name) {
            true => drop(labels.insert(matcher.name.as_str().into(), matcher.value.clone())),
            false => drop(labels.remove(matcher.name.as_str())),
        }
    }
    labels.retain(|_, value| !value.is_empty());
    labels
}

fn texts(of: &[&Expr]) -> Result<Vec<String>, ApiError> {
    of.iter().map(|of| Ok(text(of)?.to_owned())).collect()
}

fn replace(label: &Expr, with: &Expr, from: &Expr, pattern: &Expr) -> Result<Relabel, ApiError> {
    let pattern = text(pattern)?;
    let wrong = |error| ApiError::bad_request(format!("invalid regular expression {pattern:?}: {error}"));
    Ok(Relabel::Replace {
        label: label_name(label)?,
        with: text(with)?.to_owned(),
        from: text(from)?.to_owned(),
        pattern: CaptureRegexp::new(&format!("^(?s:{pattern})$")).map_err(wrong)?,
    })
}

impl Each {
    fn named(function: &str) -> Option<Self> {
        Some(match function {
            "abs" => Self::Absolute,
            "sgn" => Self::Sign,
            "ceil" => Self::Ceil,
            "floor" => Self::Floor,
            "round" => Self::Round,
            "clamp" => Self::Clamp,
            "clamp_min" => Self::AtLeast,
            "clamp_max" => Self::AtMost,
            "exp" => Self::Exponential,
            "ln" => Self::Logarithm,
            "log2" => Self::Logarithm2,
            "log10" => Self::Logarithm10,
            "sqrt" => Self::Root,
            "timestamp" => Self::Timestamp,
            "minute" => Self::Part(DatePart::Minute),
            "hour" => Self::Part(DatePart::Hour),
            "day_of_week" => Self::Part(DatePart::DayOfWeek),
            "day_of_month" => Self::Part(DatePart::DayOfMonth),
            "day_of_year" => Self::Part(DatePart::DayOfYear),
            "days_in_month" => Self::Part(DatePart::DaysInMonth),
            "month" => Self::Part(DatePart::Month),
            "year" => Self::Part(DatePart::Year),
            _ => return None,
        })
    }
}

impl Over {
    fn named(function: &str) -> Option<Self> {
        Some(match function {
            "avg_over_time" => Self::Average,
            "min_over_time" => Self::Least,
            "max_over_time" => Self::Greatest,
            "sum_over_time" => Self::Sum,
            "count_over_time" => Self::Count,
            "last_over_time" => Self::Last,
            "present_over_time" => Self::Present,
            "stddev_over_time" => Self::Deviation,
            "stdvar_over_time" => Self::Variance,
            _ => return None,
        })
    }
}
