//! Stateless query side: front APIs, one folder each, translate to query plans and back; [`query`] runs the plans on
//! a [`common::contract::SpanSource`]. It knows no storage engine and no other role. The program `vtselect`, whose source
//! is a cluster, is put together in [`node`].

mod config;
mod erase;
mod export;
pub mod findings;
pub mod genai;
mod go;
pub mod http;
pub mod jaeger;
pub mod logsql;
mod mcp;
pub mod node;
mod prometheus;
pub mod query;
mod retention;
mod router;
pub mod tempo;
mod ui;
mod usage;
mod zipkin;

pub use config::SelectConfig;
pub use erase::Erasers;
pub use query::Keepers;
pub use router::{QueryApis, REQUIRED_RIGHTS, http_router, query_apis};
pub use ui::{HOME, Program, Storage, UiConfig};
