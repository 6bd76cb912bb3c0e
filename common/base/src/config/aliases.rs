//! Former names of flags. They still work in all layers, but are hidden from the help.

use std::iter::once;

/// Pairs of a flag's name in an earlier release and its current name.
const RENAMED_FLAGS: &[(&str, &str)] = &[
    ("auth.operatorTokenOptional", "auth.adminTokenOptional"),
    ("retention.binPeriod", "retention.trashPeriod"),
    ("write.minCopies", "write.minReplicas"),
];

/// Returns the current name of a flag, followed by its former names.
pub(super) fn all_names(name: &str) -> impl Iterator<Item = &str> {
    let renamed = RENAMED_FLAGS.iter().filter(move |(_, current)| *current == name);
    once(name).chain(renamed.map(|(former, _)| *former))
}
