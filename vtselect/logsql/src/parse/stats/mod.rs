//! Syntax of the stats functions. Each file holds one argument syntax, and this file holds the table of all functions.
//!
//! To add a function, add a line to the table, and a file if it needs a new argument syntax.

mod field;
mod fields;
mod json_values;
mod limited;
mod no_arguments;
mod quantile;
mod row_min_max;

use std::fmt;

use super::Result;
use super::cursor::LogsqlCursor;
use crate::LogsqlParseError;

pub use field::{FieldMinMaxArgs, SingleFieldArgs};
pub use fields::FieldListArgs;
pub use json_values::JsonValuesArgs;
pub use limited::{CollectValuesArgs, CountUniqArgs};
pub use no_arguments::EmptyArgs;
pub use quantile::QuantileArgs;
pub use row_min_max::RowMinMaxArgs;

/// Parsing and formatting of a stats function's arguments.
trait StatsArgsSyntax: Sized + fmt::Display {
    /// Parses the parenthesized arguments and any clauses after them. The cursor is positioned after the name.
    fn parse(c: &mut LogsqlCursor<'_>) -> Result<Self>;
}

/// Parses the arguments of one function.
type StatsFuncParser = fn(&mut LogsqlCursor<'_>) -> Result<StatsFunc>;

/// Generates the function enum from the table. The columns are: variant, argument type, name, and whether the name is a
/// reserved word (or names the function only directly before its parenthesis).
macro_rules! functions {
    ($($variant:ident($shape:ty) $name:literal $word:ident;)+) => {
        /// A function over the rows of a group. Its `Display` is the default name of its result.
        #[derive(Debug, Clone, PartialEq)]
        pub enum StatsFunc {
            $(#[doc = concat!("`", $name, "`")] $variant($shape),)+
        }

        impl StatsFunc {
            /// Returns the name of the function.
            pub fn name(&self) -> &'static str {
                match self {
                    $(Self::$variant(_) => $name,)+
                }
            }
        }

        impl fmt::Display for StatsFunc {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(self.name())?;
                match self {
                    $(Self::$variant(shape) => shape.fmt(f),)+
                }
            }
        }

        /// The name of each function, whether it is reserved, and its argument parser.
        const PARSERS: &[(&str, bool, StatsFuncParser)] = &[
            $(($name, functions!(@ $word), |c| <$shape as StatsArgsSyntax>::parse(c).map(StatsFunc::$variant)),)+
        ];
    };
    (@ reserved) => { true };
    (@ contextual) => { false };
}

functions! {
    Any(SingleFieldArgs)                   "any"             contextual;
    Avg(FieldListArgs)                  "avg"             reserved;
    Count(FieldListArgs)                "count"           reserved;
    CountEmpty(FieldListArgs)           "count_empty"     reserved;
    CountUniq(CountUniqArgs)      "count_uniq"      reserved;
    CountUniqHash(CountUniqArgs)  "count_uniq_hash" reserved;
    FieldMax(FieldMinMaxArgs)            "field_max"       contextual;
    FieldMin(FieldMinMaxArgs)            "field_min"       contextual;
    Histogram(SingleFieldArgs)             "histogram"       reserved;
    JsonValues(JsonValuesArgs)       "json_values"     reserved;
    Max(FieldListArgs)                  "max"             reserved;
    Median(FieldListArgs)               "median"          reserved;
    Min(FieldListArgs)                  "min"             reserved;
    Quantile(QuantileArgs)           "quantile"        reserved;
    Rate(EmptyArgs)                "rate"            reserved;
    RateSum(FieldListArgs)              "rate_sum"        reserved;
    RowAny(FieldListArgs)               "row_any"         reserved;
    RowMax(RowMinMaxArgs)                "row_max"         reserved;
    RowMin(RowMinMaxArgs)                "row_min"         reserved;
    Stddev(FieldListArgs)               "stddev"          contextual;
    Sum(FieldListArgs)                  "sum"             reserved;
    SumLen(FieldListArgs)               "sum_len"         reserved;
    UniqValues(CollectValuesArgs)          "uniq_values"     reserved;
    Values(CollectValuesArgs)              "values"          reserved;
}

/// Parses a function call.
pub(super) fn function(c: &mut LogsqlCursor<'_>) -> Result<StatsFunc> {
    let called = |reserved| reserved || c.next_is("(") && c.next_is_adjacent();
    let Some((_, _, parser)) = PARSERS
        .iter()
        .find(|(name, reserved, _)| c.is(name) && called(*reserved))
    else {
        return Err(unknown_function_error(c));
    };
    c.advance();
    parser(c)
}

/// Builds the error for an unknown function name, with a suggestion if the name is known from other languages.
fn unknown_function_error(c: &LogsqlCursor<'_>) -> LogsqlParseError {
    let word = c.token().raw.to_ascii_lowercase();
    let is_number = |digits: &&str| !digits.is_empty() && digits.bytes().all(|b| b.is_ascii_digit());
    let suggestion = match (word.strip_prefix('p').filter(is_number), word.as_str()) {
        (Some(percent), _) => format!("quantile(0.{percent:0>2}, ...)"),
        (None, "percentile") => "quantile(0.95, ...)".to_owned(),
        (None, "mean" | "average") => "avg(...)".to_owned(),
        (None, "count_distinct" | "distinct" | "dcount") => "count_uniq(...)".to_owned(),
        _ => return c.expected("a pipe, a statistics function or a filter"),
    };
    c.error(format!(
        "expected a statistics function, found '{word}'; write {suggestion}"
    ))
}

/// True if the lowercase word is reserved: it names a function in any position.
pub(crate) fn is_reserved(word: &str) -> bool {
    PARSERS.iter().any(|&(name, reserved, _)| reserved && name == word)
}
