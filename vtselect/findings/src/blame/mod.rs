//! Assigns blame, for alerts, findings and the analysis of a single trace.
//!
//! `failure` follows a failure down one trace, and `origin` names the suspect of a failed or delayed request. `clues`
//! are what the origins of one symptom have in common, such as an error or one of the `places`. Symptoms that began
//! together and have the same clue are `shared` by one incident.

mod clues;
mod failure;
mod origin;
mod places;
mod shared;

pub(crate) use clues::{Clue, ClueKind, MAX_SPREADING_GAP, find_clues};
pub(crate) use failure::{BlamedTree, SpanResult, follow_failure, is_internal, repeats_status};
pub(crate) use origin::{Origin, describe_error};
pub(crate) use places::{PlaceLevel, PlaceSample};
pub(crate) use shared::{SharedCause, find_shared_causes};
