//! Code shared by all roles: domain types (span, trace id, tenant, time range, attribute value), the query plan, the
//! contracts between roles ([`contract::SpanSink`], [`contract::SpanSource`]), the OTLP wire reader, configuration and
//! telemetry. It does not depend on any role, storage engine, Raft library or query language.

pub mod access;
pub mod api;
pub mod audit;
pub mod backoff;
pub mod calendar;
pub mod cluster;
pub mod config;
pub mod contract;
pub mod date;
pub mod effort;
pub mod erasure;
#[cfg(test)]
mod golden;
pub mod http;
pub mod ids;
pub mod mask;
pub mod memory;
pub mod open_files;
pub mod otlp;
pub mod process;
pub mod query;
pub mod reload;
pub mod rpc;
pub mod rpc_status;
pub mod running;
pub mod schedule;
pub mod skip;
pub mod span;
pub mod telemetry;
pub mod tenancy;
pub mod text;
pub mod time;
pub mod tls;
pub mod today;
pub mod value;
pub mod wire;
