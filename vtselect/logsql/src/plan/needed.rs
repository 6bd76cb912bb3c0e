//! Projection pushdown: determines which fields the pipes and the client read.

use std::collections::BTreeSet;

use crate::ast::pipes::{FieldListPipe, MathExpr, SortField, StatsGroupBy, StatsPipe};
use crate::ast::{FieldPattern, FieldTest, LogsqlFilter, Pipe};
use crate::exec::stats::build_function;
use crate::fields::{STREAM, STREAM_ID, StreamLabels, TIME};

/// Fields that must be read.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum NeededFields {
    /// All fields.
    All,
    /// Only the named fields.
    Fields(BTreeSet<String>),
}

impl NeededFields {
    /// Returns the empty set.
    pub fn none() -> Self {
        Self::Fields(BTreeSet::new())
    }

    fn from_names<I: IntoIterator<Item = S>, S: Into<String>>(names: I) -> Self {
        Self::Fields(names.into_iter().map(Into::into).collect())
    }

    fn add(&mut self, name: &str) {
        if let Self::Fields(fields) = self
            && !fields.contains(name)
        {
            fields.insert(name.to_owned());
        }
    }

    fn add_pattern(&mut self, pattern: &FieldPattern) {
        match pattern.prefix() {
            Some(_) => *self = Self::All,
            None => self.add(pattern.as_str()),
        }
    }

    fn add_all<'p>(&mut self, patterns: impl IntoIterator<Item = &'p FieldPattern>) {
        patterns.into_iter().for_each(|pattern| self.add_pattern(pattern));
    }

    fn remove(&mut self, name: &str) {
        if let Self::Fields(fields) = self {
            fields.remove(name);
        }
    }

    /// True if the field must be read.
    pub fn contains(&self, name: &str) -> bool {
        match self {
            Self::All => true,
            Self::Fields(fields) => fields.contains(name),
        }
    }

    /// Adds the fields that `filter` reads.
    pub fn add_filter(&mut self, filter: &LogsqlFilter) {
        match filter {
            LogsqlFilter::Any => {}
            LogsqlFilter::And(filters) | LogsqlFilter::Or(filters) => {
                filters.iter().for_each(|filter| self.add_filter(filter))
            }
            LogsqlFilter::Not(filter) => self.add_filter(filter),
            LogsqlFilter::Stream(selector) => {
                self.add(STREAM);
                for label in selector.labels().filter(|label| StreamLabels::is_further_label(label)) {
                    self.add(label);
                }
            }
            LogsqlFilter::StreamId(_) => self.add(STREAM_ID),
            LogsqlFilter::Time(_) | LogsqlFilter::DayRange(_) | LogsqlFilter::WeekRange(_) => self.add(TIME),
            LogsqlFilter::Field(name, test) => {
                self.add_pattern(&FieldPattern::new(name));
                if let FieldTest::EqField(other) | FieldTest::LeField(other) | FieldTest::LtField(other) = test {
                    self.add(other);
                }
            }
        }
    }
}

/// Returns the input fields that affect the output of `pipes`.
pub fn needed_fields(pipes: &[Pipe]) -> NeededFields {
    pipes.iter().rev().fold(NeededFields::All, needed_by_pipe)
}

/// Returns the input fields that `pipe` needs to produce the fields `output`. Rarely used pipes are assumed to need all
/// fields.
fn needed_by_pipe(output: NeededFields, pipe: &Pipe) -> NeededFields {
    let mut needed = output;
    match pipe {
        Pipe::Fields(fields) => return kept_fields(needed, fields),
        Pipe::Delete(fields) => {
            if let NeededFields::Fields(names) = &mut needed {
                names.retain(|name| !fields.matches(name));
            }
        }
        Pipe::Stats(stats) => return needed_by_stats(stats),
        Pipe::Uniq(uniq) => return NeededFields::from_names(uniq.by.iter().cloned()),
        Pipe::Top(top) => return NeededFields::from_names(top.by.iter().cloned()),
        Pipe::FieldValues(values) => return NeededFields::from_names([values.field.clone()]),
        Pipe::Sort(sort) if !sort.by.is_empty() => {
            if let Some(rank) = &sort.rank {
                needed.remove(rank);
            }
            add_sort_fields(&mut needed, &sort.by, &sort.partition_by);
        }
        Pipe::First(rows) | Pipe::Last(rows) if !rows.by.is_empty() => {
            if let Some(rank) = &rows.rank {
                needed.remove(rank);
            }
            add_sort_fields(&mut needed, &rows.by, &rows.partition_by);
        }
        Pipe::Filter(rows) => needed.add_filter(&rows.filter),
        // The field that `time_add` modifies is needed only if a later pipe needs it.
        Pipe::Limit(_) | Pipe::Offset(_) | Pipe::Sample(_) | Pipe::TimeAdd(_) => {}
        Pipe::Math(math) => {
            for entry in math.entries.iter().rev() {
                needed.remove(&entry.result);
                add_expression(&mut needed, &entry.expr);
            }
        }
        Pipe::Copy(mapping) | Pipe::Rename(mapping) => {
            for (from, to) in mapping.pairs.iter().rev() {
                if from.prefix().is_some() || to.prefix().is_some() {
                    return NeededFields::All;
                }
                if needed.contains(to.as_str()) {
                    needed.remove(to.as_str());
                    needed.add_pattern(from);
                }
            }
        }
        _ => return NeededFields::All,
    }
    needed
}

/// Returns the fields of `output` that a `fields` pipe keeps.
fn kept_fields(output: NeededFields, fields: &FieldListPipe) -> NeededFields {
    match output {
        NeededFields::All => {
            let mut needed = NeededFields::none();
            needed.add_all(&fields.fields);
            needed
        }
        NeededFields::Fields(names) => NeededFields::from_names(names.into_iter().filter(|name| fields.matches(name))),
    }
}

fn needed_by_stats(stats: &StatsPipe) -> NeededFields {
    let mut needed = NeededFields::from_names(stats.by.iter().map(|by: &StatsGroupBy| by.field.clone()));
    for call in &stats.calls {
        let fields = build_function(&call.func).fields();
        let counts_rows = matches!(&call.func, crate::ast::StatsFunc::Count(count) if has_wildcard(&count.fields));
        if !counts_rows {
            needed.add_all(&fields);
        }
        if let Some(condition) = &call.condition {
            needed.add_filter(condition);
        }
    }
    needed
}

fn has_wildcard(fields: &[FieldPattern]) -> bool {
    fields.iter().any(FieldPattern::is_all)
}

fn add_sort_fields(needed: &mut NeededFields, by: &[SortField], partition_by: &[String]) {
    by.iter().for_each(|field| needed.add(&field.name));
    partition_by.iter().for_each(|name| needed.add(name));
}

fn add_expression(needed: &mut NeededFields, expression: &MathExpr) {
    match expression {
        MathExpr::Number(..) => {}
        MathExpr::Field(name) => needed.add(name),
        MathExpr::Negate(inner) => add_expression(needed, inner),
        MathExpr::Binary(_, left, right) => {
            add_expression(needed, left);
            add_expression(needed, right);
        }
        MathExpr::Call(_, arguments) => arguments.iter().for_each(|argument| add_expression(needed, argument)),
    }
}
