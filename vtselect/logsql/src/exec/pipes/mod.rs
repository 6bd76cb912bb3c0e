//! Pipe executors, one per file, and the mapping from AST nodes to executors.
//!
//! To add a pipe, add a file and a line in `build`. Most pipes process one block at a time (`block`). The
//! others buffer rows, groups or counts and track the memory for them.

mod blocks_count;
mod coalesce;
mod collapse_nums;
mod condition;
mod decolorize;
mod delete;
mod drop_empty_fields;
mod extract;
mod extract_regexp;
mod facets;
mod field_names;
mod fields;
mod filter;
mod format;
mod generate_sequence;
mod hash;
mod join;
mod json_array_concat;
mod json_array_len;
mod len;
mod limit;
mod mapping;
mod math;
mod number;
mod offset;
mod overwrite;
mod pack;
mod per_block;
mod replace;
mod running_stats;
mod sample;
mod set_stream_fields;
mod sort;
mod split;
mod stats;
#[cfg(test)]
mod tests;
mod time_add;
mod top;
mod union_pipe;
mod uniq;
mod unpack;
mod unpack_words;
mod unroll;

pub use condition::distinct_subquery_values;
pub use facets::FacetsBuilder;
pub use field_names::field_name_rows;

use super::{ExecContext, ExecError, MemoryReservation, PipeExec, RowBlock, RowBlockSink};
use crate::ast::Pipe as PipeNode;
use condition::PipeCondition;
use pack::PackFormat;
use per_block::{block, block_if};
use unpack::UnpackFormat;

/// Distinct value tuples whose rows have already been counted.
pub trait CountedTuples {
    /// Number of rows for each tuple.
    fn counts(&self) -> &[u64];
    /// Returns the values of the tuples with the given indexes.
    fn rows(&mut self, tuples: &[usize]) -> RowBlock;
}

/// Produces the output of a counting pipe (`uniq`, `top`, `field_values`) from precomputed counts. Fails for any other
/// pipe.
pub fn emit_from_counts(
    node: &PipeNode,
    counted: &mut dyn CountedTuples,
    context: &ExecContext,
    out: &mut RowBlockSink<'_>,
) -> Result<(), ExecError> {
    let memory = MemoryReservation::new(&context.query, node.name());
    match node {
        PipeNode::Top(args) => top::emit_from_counts(args, counted, memory, out),
        PipeNode::Uniq(args) => uniq::emit_from_counts(args, counted, out),
        PipeNode::FieldValues(args) => uniq::emit_from_counts(&args.to_uniq(), counted, out),
        other => Err(ExecError::Unsupported(format!("pipe `{}` over counts", other.name()))),
    }
}

/// Builds the executor for a pipe. Fails for a pipe that is parsed but cannot be executed.
pub(super) fn build(node: &PipeNode, context: &ExecContext) -> Result<Box<dyn PipeExec>, ExecError> {
    let memory = || MemoryReservation::new(&context.query, node.name());
    let condition = |filter| PipeCondition::new(filter, context);
    let now = context.now;
    Ok(match node {
        PipeNode::BlocksCount(args) => Box::new(blocks_count::BlocksCountExec::new(args)),
        PipeNode::Coalesce(args) => block(args, coalesce::apply),
        PipeNode::CollapseNums(args) => block_if(args, condition(&args.condition)?, collapse_nums::apply),
        PipeNode::Copy(args) => block(args, mapping::copy),
        PipeNode::Decolorize(args) => block(args, decolorize::apply),
        PipeNode::Delete(args) => block(args, delete::apply),
        PipeNode::DropEmptyFields(args) => block(args, drop_empty_fields::apply),
        PipeNode::Extract(args) => block_if(args, condition(&args.condition)?, extract::apply),
        PipeNode::ExtractRegexp(args) => block_if(args, condition(&args.condition)?, extract_regexp::apply),
        PipeNode::Facets(args) => Box::new(facets::FacetsExec::new(args, memory())),
        PipeNode::FieldNames(args) => Box::new(field_names::FieldNamesExec::new(args, memory())),
        PipeNode::FieldValues(args) => Box::new(uniq::UniqExec::new(&args.to_uniq(), memory())),
        PipeNode::Fields(args) => block(args, fields::apply),
        PipeNode::Filter(args) => Box::new(filter::FilterExec::new(args, context)?),
        PipeNode::First(args) => sort::new(&args.to_first_sort(), memory()),
        PipeNode::Format(args) => block_if(args, condition(&args.condition)?, format::apply),
        PipeNode::GenerateSequence(args) => Box::new(generate_sequence::GenerateSequenceExec::new(args)),
        PipeNode::Hash(args) => block(args, hash::apply),
        PipeNode::Join(args) => Box::new(join::JoinExec::new(args, context, memory())),
        PipeNode::JsonArrayConcat(args) => block(args, json_array_concat::apply),
        PipeNode::JsonArrayLen(args) => block(args, json_array_len::apply),
        PipeNode::Last(args) => sort::new(&args.to_last_sort(), memory()),
        PipeNode::Len(args) => block(args, len::apply),
        PipeNode::Limit(args) => Box::new(limit::LimitExec::new(args)),
        PipeNode::Math(args) => block(args, move |args, rows| math::apply(args, now, rows)),
        PipeNode::Offset(args) => Box::new(offset::OffsetExec::new(args)),
        PipeNode::PackJson(args) => block(args, |args, rows| pack::apply(args, PackFormat::Json, rows)),
        PipeNode::PackLogfmt(args) => block(args, |args, rows| pack::apply(args, PackFormat::Logfmt, rows)),
        PipeNode::Rename(args) => block(args, mapping::rename),
        PipeNode::Replace(args) => block_if(args, condition(&args.condition)?, replace::substring),
        PipeNode::ReplaceRegexp(args) => block_if(args, condition(&args.condition)?, replace::regexp),
        PipeNode::RunningStats(args) => Box::new(running_stats::RunningStatsExec::running(args, memory())),
        PipeNode::Sample(args) => block(args, sample::apply),
        PipeNode::SetStreamFields(args) => block_if(args, condition(&args.condition)?, set_stream_fields::apply),
        PipeNode::Sort(args) => sort::new(args, memory()),
        PipeNode::Split(args) => block(args, split::apply),
        PipeNode::Stats(args) => Box::new(stats::StatsExec::new(args, context, memory())?),
        PipeNode::TimeAdd(args) => block(args, time_add::apply),
        PipeNode::Top(args) => Box::new(top::TopExec::new(args, memory())),
        PipeNode::TotalStats(args) => Box::new(running_stats::RunningStatsExec::total(args, memory())),
        PipeNode::Union(args) => Box::new(union_pipe::UnionExec::new(args, context)),
        PipeNode::Uniq(args) => Box::new(uniq::UniqExec::new(args, memory())),
        PipeNode::UnpackJson(args) => unpack::new(args, UnpackFormat::Json, condition(&args.condition)?),
        PipeNode::UnpackLogfmt(args) => unpack::new(args, UnpackFormat::Logfmt, condition(&args.condition)?),
        PipeNode::UnpackSyslog(args) => unpack::new_syslog(args, condition(&args.condition)?, now),
        PipeNode::UnpackWords(args) => block(args, unpack_words::apply),
        PipeNode::Unroll(args) => Box::new(unroll::UnrollExec::new(args, condition(&args.condition)?)),
        PipeNode::BlockStats(_) | PipeNode::QueryStats(_) | PipeNode::StatsRemote(_) | PipeNode::StreamContext(_) => {
            return Err(ExecError::unsupported_pipe(node.name()));
        }
    })
}

/// A limit of 0 means unlimited.
fn limit_or_max(limit: u64) -> usize {
    match limit {
        0 => usize::MAX,
        limit => usize::try_from(limit).unwrap_or(usize::MAX),
    }
}
