//! `field_values`: returns the values of a field with their row counts.

use super::uniq::UniqExec;
use crate::ast::pipes;
use crate::exec::MemoryReservation;

pub(super) fn new(args: &pipes::FieldValuesPipe, memory: MemoryReservation) -> UniqExec {
    let hits = Some(hits_field(args).to_owned());
    UniqExec::for_fields(vec![args.field.clone()], hits, args.limit, memory)
}

/// Returns the name of the row count column, chosen so that it does not overwrite a field named `hits`.
pub(super) fn hits_field(args: &pipes::FieldValuesPipe) -> &'static str {
    if args.field == "hits" { "hitss" } else { "hits" }
}
