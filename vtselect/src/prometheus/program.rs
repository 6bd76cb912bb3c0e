//! A query as it is computed: what is asked of storage, and what becomes of it.

use super::label::Labels;
use super::lower::Steps;
use super::selection::Selection;
use crate::query::windows::Windows;
use common::query::regexp::CaptureRegexp;

/// A query with everything that it asks of storage.
#[derive(Clone, PartialEq, Debug)]
pub(super) struct Program {
    pub(super) root: Term,
    pub(super) selections: Vec<Selection>,
}

/// Something that has a value at each point in time.
#[derive(Clone, PartialEq, Debug)]
pub(super) enum Term {
    Number(f64),
    /// The time itself, in seconds
    Time,
    /// The series of some selections, by their numbers
    Selected(Vec<usize>),
    Aggregate(Box<Aggregate>),
    Binary(Box<Binary>),
    /// A function of single values, and the numbers that it takes beside them
    Each(Each, Box<Term>, Vec<Term>),
    /// A number as a series without labels
    Vector(Box<Term>),
    /// The value of a single series
    Scalar(Box<Term>),
    Relabelled(Relabel, Box<Term>),
    /// 1 with these labels where no series has a value
    Absent(Labels, Box<Term>),
    OverTime(Box<OverTime>),
    /// What it is worth at the only point in time of these steps, at all others as well
    Fixed(Box<Term>, Steps),
}

/// What becomes of each value.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Each {
    Negate,
    Absolute,
    Sign,
    Ceil,
    Floor,
    /// To multiples of a number
    Round,
    /// Between two numbers
    Clamp,
    AtLeast,
    AtMost,
    Exponential,
    Logarithm,
    Logarithm2,
    Logarithm10,
    Root,
    /// The time of the value
    Timestamp,
    /// A part of the time that the value is, in seconds
    Part(DatePart),
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum DatePart {
    Minute,
    Hour,
    DayOfWeek,
    DayOfMonth,
    DayOfYear,
    DaysInMonth,
    Month,
    Year,
}

/// A label that is made of others.
#[derive(Clone, PartialEq, Debug)]
pub(super) enum Relabel {
    /// Where the pattern matches the whole of `from`: `with` has references to its groups
    Replace {
        label: String,
        with: String,
        from: String,
        pattern: CaptureRegexp,
    },
    Join {
        label: String,
        separator: String,
        from: Vec<String>,
    },
}

/// What the values of a window become: those that `of` has at `steps` of its own.
#[derive(Clone, PartialEq, Debug)]
pub(super) struct OverTime {
    pub(super) how: Over,
    pub(super) of: Term,
    pub(super) steps: Steps,
    /// What stands at the end of a window is in it, and not what stands at its start
    pub(super) windows: Windows,
}

#[derive(Clone, Copy, PartialEq, Debug)]
pub(super) enum Over {
    Average,
    Least,
    Greatest,
    Sum,
    Count,
    Last,
    Present,
    Quantile(f64),
    Deviation,
    Variance,
}

/// Series made of groups of others.
#[derive(Clone, PartialEq, Debug)]
pub(super) struct Aggregate {
    pub(super) how: Aggregator,
    pub(super) by: Grouping,
    pub(super) of: Term,
}

#[derive(Clone, PartialEq, Debug)]
pub(super) enum Aggregator {
    Sum,
    Average,
    Least,
    Greatest,
    Count,
    Group,
    /// The series with the greatest values: how many
    Top(usize),
    /// The series with the least values: how many
    Bottom(usize),
    Quantile(f64),
    Deviation,
    Variance,
    /// How many series have the same value, which this label then has
    CountValues(String),
}

/// By which labels series belong together.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Grouping {
    These(Vec<String>),
    AllBut(Vec<String>),
}

/// Two sides put together.
#[derive(Clone, PartialEq, Debug)]
pub(super) struct Binary {
    pub(super) how: Operator,
    pub(super) left: Term,
    pub(super) right: Term,
    /// Labels that have to be the same on both sides
    pub(super) matching: Grouping,
    pub(super) many: Many,
}

/// Which side may have several series for one of the other.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Many {
    Neither,
    /// With labels that it takes from the other side
    Left(Vec<String>),
    Right(Vec<String>),
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Operator {
    Add,
    Subtract,
    Multiply,
    Divide,
    Remainder,
    Power,
    /// Keeps the values for which it holds or, as a `bool`, says whether it does
    Compare {
        how: Comparison,
        is_bool: bool,
    },
    And,
    Or,
    Unless,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Comparison {
    Equal,
    NotEqual,
    Less,
    AtMost,
    Greater,
    AtLeast,
}
