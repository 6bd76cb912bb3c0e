//! What people want to know of spans before they look at any: what stands out and since when, what differs, where time goes, what is
//! unusual in a trace. Findings are plain data, for the page and for whoever else asks. It knows neither HTTP nor a query language.
//!
//! | Question | Where |
//! |---|---|
//! | What stands out, and since when? | `standing_out` leads. `survey`, `waits`, `calls` and `parts` read the `course` of each operation, `judge` finds a `change` in it, `causes` tells causes from victims, and `values` explains them |
//! | Which versions are new? Which errors? | `versions`, `errors` |
//! | What have the traces of some spans that others have not? Where does their time go? | `whole_traces`, `time_goes`; `alike` finds the others |
//! | Which spans are slow, and what have they that others have not? Which calls are near a service? | `selections`, `near` |
//! | Which fields are considered where there are thousands? | `frequent_fields` |
//! | What is to be said of one trace? | [`trace`] |

mod alike;
mod calls;
mod causes;
mod change;
mod course;
mod errors;
mod finding;
mod frequent_fields;
mod judge;
mod near;
mod operation;
mod parts;
mod reader;
mod selections;
mod standing_out;
mod steps;
mod survey;
#[cfg(test)]
mod tests;
mod time_goes;
pub mod trace;
mod values;
mod versions;
mod waits;
mod whole_traces;

pub use change::Share;
pub use errors::{ErrorKind, Errors, ErrorsQuery, errors};
pub use finding::{Finding, Repeats, Symptom, Telling, Value};
pub use near::calls_near;
pub use operation::Operation;
pub use reader::{Example, Reader};
pub use selections::{
    Durations, FrequentValue, Selected, SpanDifferences, count_each, durations, example, newest_start, span_differences,
};
pub use standing_out::{Depth, StandingOut, standing_out};
#[cfg(test)]
pub(crate) use tests::incidents::{Planted, planted};
pub use time_goes::{PerTrace, Spent, TimeGoes, TimeQuery, time_goes};
pub use versions::{NewVersion, new_versions};
pub use whole_traces::{TraceDifferences, TraceValue, trace_differences};
