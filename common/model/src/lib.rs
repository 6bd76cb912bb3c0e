//! The data model that all roles share, and its OTLP encoding. No I/O, except that [`text`] reads files and pipes.
//!
//! | Module | Contents |
//! |---|---|
//! | [`span`], [`value`], [`ids`] | Spans, attribute values, and the ids of traces, spans and tenants |
//! | [`pasted`] | Reads ids in the forms in which users paste them |
//! | [`time`], [`date`], [`calendar`] | Timestamps, time ranges, UTC days and calendar dates |
//! | [`today`] | The current day for retention, guarded against wrong clocks |
//! | [`otlp`] | Reads OTLP directly from bytes, without building messages, and writes it |
//! | [`erasure`] | Lists of erased traces and spans, and their effect on a span |
//! | [`text`], [`depth`] | Decoding of text files, and a nesting limit for untrusted values |
//! | [`invariant`] | Debug assertions for lookups that cannot fail |
//! | [`threshold`] | Sizes that affect only the cost of a query, and that tests shrink |

pub mod calendar;
pub mod date;
pub mod depth;
pub mod erasure;
pub mod ids;
pub mod invariant;
pub mod otlp;
pub mod pasted;
pub mod span;
pub mod text;
pub mod threshold;
pub mod time;
pub mod today;
pub mod value;
