//! Pipe syntax. Each file holds one argument syntax with its AST node, parser and formatter, and this file holds the
//! table of all pipes.
//!
//! To add a pipe, add a file (or reuse an existing argument type) and a line in the table. This module is independent
//! of how pipes are executed.

mod added_rows;
mod coalesce;
mod collapse_nums;
mod decolorize;
mod extract;
mod facets;
mod field_list;
mod field_names;
mod field_values;
mod filter_pipe;
mod first_last;
mod format;
mod function;
mod join;
mod json_array_concat;
mod mapping;
mod math;
mod named_result;
mod no_arguments;
mod pack;
mod replace;
mod row_count;
mod running_stats;
mod sample;
mod set_stream_fields;
mod sort;
mod split;
mod stats_pipe;
mod stream_context;
mod time_add;
mod top;
mod union_pipe;
mod uniq;
mod unpack;
mod unpack_syslog;
mod unpack_words;
mod unroll;

use std::fmt;

use super::cursor::LogsqlCursor;
use super::{Result, typos};
use crate::ast::PipeChild;

pub use added_rows::AddedRows;
pub use coalesce::CoalescePipe;
pub use collapse_nums::CollapseNumsPipe;
pub use decolorize::DecolorizePipe;
pub use extract::{ExtractPipe, ExtractRegexpPipe, OverwriteMode};
pub use facets::FacetsPipe;
pub use field_list::FieldListPipe;
pub use field_names::FieldNamesPipe;
pub use field_values::FieldValuesPipe;
pub use filter_pipe::FilterPipe;
pub use first_last::FirstLastPipe;
pub use format::FormatPipe;
pub use function::FieldFunctionPipe;
pub use join::JoinPipe;
pub use json_array_concat::JsonArrayConcatPipe;
pub use mapping::FieldMappingPipe;
pub use math::{MathEntry, MathExpr, MathFunc, MathOp, MathPipe};
pub use named_result::NamedResultPipe;
pub use no_arguments::NoArgumentsPipe;
pub use pack::PackPipe;
pub use replace::{ReplacePipe, ReplaceRegexpPipe};
pub use row_count::RowCountPipe;
pub use running_stats::{RunningCall, RunningFunc, RunningStatsPipe};
pub use sample::{GenerateSequencePipe, SamplePipe};
pub use set_stream_fields::SetStreamFieldsPipe;
pub(super) use sort::sort_fields;
pub use sort::{SortField, SortPipe};
pub use split::SplitPipe;
pub use stats_pipe::{StatsCall, StatsGroupBy, StatsPipe};
pub use stream_context::StreamContextPipe;
pub use time_add::TimeAddPipe;
pub use top::TopPipe;
pub use union_pipe::UnionPipe;
pub use uniq::UniqPipe;
pub use unpack::UnpackPipe;
pub use unpack_syslog::UnpackSyslogPipe;
pub use unpack_words::UnpackWordsPipe;
pub use unroll::UnrollPipe;

/// Parsing, formatting and inspection of a pipe's arguments.
trait PipeSyntax: Sized {
    /// Parses the arguments of the pipe called `name`. The cursor is positioned after the name.
    fn parse(c: &mut LogsqlCursor<'_>, name: &str) -> Result<Self>;

    /// Writes the arguments in canonical form, with a leading space.
    fn fmt_arguments(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result;

    /// Calls `visit` for every filter and subquery in the arguments.
    fn for_each_part(&mut self, _visit: &mut dyn FnMut(PipeChild<'_>)) {}

    /// False if the pipe may remove or replace a row's timestamp.
    fn keeps_time(&self) -> bool {
        true
    }
}

/// Parses the arguments of one pipe.
type PipeParser = fn(&mut LogsqlCursor<'_>) -> Result<Pipe>;

/// Generates the pipe enum from the table. The columns are: variant, argument type, canonical name, aliases, whether
/// the names are reserved words (or name the pipe only after a `|`), whether rows can be streamed through (live
/// tailing), and whether the last output rows come from the last input rows.
macro_rules! pipes {
    ($($variant:ident($shape:ty) $name:literal [$($alias:literal)*] $word:ident tail=$tail:literal last=$last:literal;)+) => {
        /// The AST of one pipe in a query.
        #[derive(Debug, Clone, PartialEq)]
        pub enum Pipe {
            $(#[doc = concat!("`", $name, "`")] $variant($shape),)+
        }

        impl Pipe {
            /// Returns the canonical name.
            pub fn name(&self) -> &'static str {
                match self {
                    $(Self::$variant(_) => $name,)+
                }
            }

            /// True if every row can be emitted as soon as it arrives.
            pub fn can_live_tail(&self) -> bool {
                match self {
                    $(Self::$variant(_) => $tail,)+
                }
            }

            /// True if the newest output rows come from the newest input rows.
            pub fn can_return_last_rows(&self) -> bool {
                match self {
                    $(Self::$variant(shape) => $last && PipeSyntax::keeps_time(shape),)+
                }
            }

            /// Calls `visit` for every filter and every query in the arguments.
            pub fn for_each_part(&mut self, visit: &mut dyn FnMut(PipeChild<'_>)) {
                match self {
                    $(Self::$variant(shape) => PipeSyntax::for_each_part(shape, visit),)+
                }
            }
        }

        impl fmt::Display for Pipe {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(self.name())?;
                match self {
                    $(Self::$variant(shape) => PipeSyntax::fmt_arguments(shape, f),)+
                }
            }
        }

        /// The names and the argument parser of each pipe. This is a table of functions rather than a chain of
        /// conditions because the parser is recursive, and a single function with the locals of all pipes would need a
        /// large stack frame.
        const PARSERS: &[(&[&str], PipeParser)] = &[
            $((&[$name $(, $alias)*], |c| <$shape as PipeSyntax>::parse(c, $name).map(Pipe::$variant)),)+
        ];

        const WORDS: &[(&str, bool)] = &[$(($name, pipes!(@ $word)) $(, ($alias, pipes!(@ $word)))*),+];
    };
    (@ reserved) => { true };
    (@ contextual) => { false };
}

pipes! {
    BlockStats(NoArgumentsPipe)            "block_stats" []              reserved   tail=false last=false;
    BlocksCount(NamedResultPipe)           "blocks_count" []             reserved   tail=false last=false;
    Coalesce(CoalescePipe)                 "coalesce" []                 contextual tail=true  last=true;
    CollapseNums(CollapseNumsPipe)         "collapse_nums" []            reserved   tail=true  last=true;
    Copy(FieldMappingPipe)                      "copy" ["cp"]                 reserved   tail=true  last=true;
    Decolorize(DecolorizePipe)             "decolorize" []               reserved   tail=true  last=true;
    Delete(FieldListPipe)                     "delete" ["del" "rm" "drop"]  reserved   tail=true  last=true;
    DropEmptyFields(NoArgumentsPipe)       "drop_empty_fields" []        reserved   tail=true  last=true;
    Extract(ExtractPipe)                   "extract" []                  reserved   tail=true  last=true;
    ExtractRegexp(ExtractRegexpPipe)       "extract_regexp" []           reserved   tail=true  last=true;
    Facets(FacetsPipe)                     "facets" []                   reserved   tail=false last=false;
    FieldNames(FieldNamesPipe)             "field_names" []              reserved   tail=false last=false;
    FieldValues(FieldValuesPipe)           "field_values" []             reserved   tail=false last=false;
    Fields(FieldListPipe)                     "fields" ["keep"]             reserved   tail=true  last=true;
    Filter(FilterPipe)                 "filter" ["where"]            reserved   tail=true  last=true;
    First(FirstLastPipe)                   "first" []                    reserved   tail=false last=false;
    Format(FormatPipe)                     "format" []                   reserved   tail=true  last=true;
    GenerateSequence(GenerateSequencePipe) "generate_sequence" []        contextual tail=false last=false;
    Hash(FieldFunctionPipe)                "hash" []                     reserved   tail=true  last=true;
    Join(JoinPipe)                         "join" []                     reserved   tail=true  last=false;
    JsonArrayConcat(JsonArrayConcatPipe)   "json_array_concat" []        contextual tail=true  last=true;
    JsonArrayLen(FieldFunctionPipe)        "json_array_len" []           reserved   tail=true  last=true;
    Last(FirstLastPipe)                    "last" []                     reserved   tail=false last=false;
    Len(FieldFunctionPipe)                 "len" []                      reserved   tail=true  last=true;
    Limit(RowCountPipe)                    "limit" ["head"]              reserved   tail=false last=false;
    Math(MathPipe)                         "math" ["eval"]               reserved   tail=true  last=true;
    Offset(RowCountPipe)                   "offset" ["skip"]             reserved   tail=false last=false;
    PackJson(PackPipe)                     "pack_json" []                reserved   tail=true  last=true;
    PackLogfmt(PackPipe)                   "pack_logfmt" []              reserved   tail=true  last=true;
    QueryStats(NoArgumentsPipe)            "query_stats" []              contextual tail=false last=false;
    Rename(FieldMappingPipe)                    "rename" ["mv"]               reserved   tail=true  last=true;
    Replace(ReplacePipe)                   "replace" []                  reserved   tail=true  last=true;
    ReplaceRegexp(ReplaceRegexpPipe)       "replace_regexp" []           reserved   tail=true  last=true;
    RunningStats(RunningStatsPipe)         "running_stats" []            contextual tail=false last=false;
    Sample(SamplePipe)                     "sample" []                   reserved   tail=true  last=false;
    SetStreamFields(SetStreamFieldsPipe)   "set_stream_fields" []        contextual tail=true  last=true;
    Sort(SortPipe)                         "sort" ["order"]              reserved   tail=false last=false;
    Split(SplitPipe)                       "split" []                    contextual tail=true  last=true;
    Stats(StatsPipe)                       "stats" []                    reserved   tail=false last=false;
    StatsRemote(StatsPipe)                 "stats_remote" []             reserved   tail=false last=false;
    StreamContext(StreamContextPipe)       "stream_context" []           reserved   tail=false last=false;
    TimeAdd(TimeAddPipe)                   "time_add" []                 contextual tail=true  last=true;
    Top(TopPipe)                           "top" []                      reserved   tail=false last=false;
    TotalStats(RunningStatsPipe)           "total_stats" []              contextual tail=false last=false;
    Union(UnionPipe)                       "union" []                    reserved   tail=false last=false;
    Uniq(UniqPipe)                         "uniq" []                     reserved   tail=false last=false;
    UnpackJson(UnpackPipe)                 "unpack_json" []              reserved   tail=true  last=true;
    UnpackLogfmt(UnpackPipe)               "unpack_logfmt" []            reserved   tail=true  last=true;
    UnpackSyslog(UnpackSyslogPipe)         "unpack_syslog" []            reserved   tail=true  last=true;
    UnpackWords(UnpackWordsPipe)           "unpack_words" []             reserved   tail=true  last=true;
    Unroll(UnrollPipe)                     "unroll" []                   reserved   tail=true  last=true;
}

/// True if the lowercase word is reserved: it names a pipe in any position.
pub(crate) fn is_reserved(word: &str) -> bool {
    word == "by" || WORDS.iter().any(|&(name, reserved)| reserved && name == word)
}

/// Parses a pipe. Without a pipe name, tries `stats` with its keyword omitted, and then a filter.
pub(super) fn pipe(c: &mut LogsqlCursor<'_>) -> Result<Pipe> {
    if let Some((_, parser)) = PARSERS.iter().find(|(names, _)| c.is_any(names)) {
        c.advance();
        return parser(c);
    }
    let mark = c.mark();
    let stats_error = match stats_pipe::parse(c) {
        Ok(stats) => return Ok(Pipe::Stats(stats)),
        Err(error) => error,
    };
    c.reset(mark);
    typos::check_foreign_pipe(c);
    match FilterPipe::parse(c, "filter") {
        Ok(filter) => Ok(Pipe::Filter(filter)),
        // Report the error of the attempt that got further.
        Err(error) if error.position() > stats_error.position() => Err(error),
        Err(_) => Err(stats_error),
    }
}

/// Passes the condition, if there is one, to the visitor.
fn visit_condition(condition: &mut Option<super::LogsqlFilter>, visit: &mut dyn FnMut(PipeChild<'_>)) {
    if let Some(condition) = condition {
        visit(PipeChild::Filter(condition));
    }
}

/// Writes ` if (filter)`.
fn write_condition(f: &mut fmt::Formatter<'_>, condition: &Option<super::LogsqlFilter>) -> fmt::Result {
    condition
        .as_ref()
        .map_or(Ok(()), |condition| write!(f, " if ({condition})"))
}

/// Writes ` keyword name`, unless the name is the default.
fn write_name(f: &mut fmt::Formatter<'_>, keyword: &str, name: &str, default: &str) -> fmt::Result {
    if name == default {
        Ok(())
    } else {
        write!(f, " {keyword} {}", crate::quote::MaybeQuoted(name))
    }
}

/// Writes ` by (a, b)`, unless the list is empty.
fn write_by<T: fmt::Display>(f: &mut fmt::Formatter<'_>, by: &str, items: impl IntoIterator<Item = T>) -> fmt::Result {
    let items: Vec<T> = items.into_iter().collect();
    if items.is_empty() {
        Ok(())
    } else {
        write!(f, " {by} ({})", crate::ast::CommaSeparated(&items))
    }
}

/// Wraps names so that they are displayed with quotes where needed.
fn quoted(names: &[String]) -> impl Iterator<Item = crate::quote::MaybeQuoted<'_>> {
    names.iter().map(|name| crate::quote::MaybeQuoted(name))
}

/// Displays a value, and also quotes it if it equals one of the words that are keywords at this position.
struct QuotedIfKeyword<'a>(&'a str, &'static [&'static str]);

impl fmt::Display for QuotedIfKeyword<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let is_keyword = self.1.iter().any(|word| self.0.eq_ignore_ascii_case(word));
        if is_keyword {
            write!(f, "\"{}\"", self.0)
        } else {
            crate::quote::MaybeQuoted(self.0).fmt(f)
        }
    }
}

/// Writes ` limit N`, unless the limit is 0.
pub(super) fn write_limit(f: &mut fmt::Formatter<'_>, limit: u64) -> fmt::Result {
    if limit == 0 {
        Ok(())
    } else {
        write!(f, " limit {limit}")
    }
}
