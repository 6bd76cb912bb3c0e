//! The data model that all roles share, and its OTLP encoding. No I/O.
//!
//! | Module | Contents |
//! |---|---|
//! | [`span`], [`value`], [`ids`] | Spans, attribute values, and the ids of traces, spans and tenants |
//! | [`time`], [`date`] | Timestamps, time ranges and UTC days |
//! | [`today`] | The current day for retention, guarded against wrong clocks |
//! | [`otlp`] | Reads OTLP directly from bytes, without building messages, and writes it |
//! | [`erasure`] | Lists of erased traces and spans, and their effect on a span |
//! | [`text`], [`depth`] | Helpers for untrusted strings, and a nesting limit for untrusted values |

pub mod calendar;
pub mod date;
pub mod depth;
pub mod erasure;
pub mod ids;
pub mod otlp;
pub mod span;
pub mod text;
pub mod time;
pub mod today;
pub mod value;
