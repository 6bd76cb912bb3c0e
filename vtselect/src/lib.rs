//! The stateless query layer. Each query API has its own module, which translates requests to query plans and results
//! to responses. [`vtselect_runner::query`] runs the plans on a [`common_plan::contract::SpanSource`]. This crate
//! depends on neither the storage engine nor any other role. The `vtselect` binary, which queries a cluster, is
//! assembled in [`node`].
//!
//! A *store* is one instance of the storage engine, either in this process or on a storage node.

mod api_call;
mod api_error;
mod archive;
mod compression;
mod config;
mod erase;
mod export;
mod federation;
mod form;
mod http_client;
pub mod jaeger;
mod limit_caveat;
pub mod logsql;
mod lookback;
mod matched_values;
mod mcp;
pub mod node;
mod notifier;
mod openapi;
mod otlp_names;
mod prometheus;
mod retention;
mod router;
mod tag_match;
pub mod tempo;
mod ui;
mod uploaded_file;
mod usage;
mod victoriatraces;
mod well_known;
mod zipkin;

pub use config::SelectConfig;
pub use erase::ErasureClient;
pub use openapi::openapi;
pub use router::{QueryApis, REQUIRED_PERMISSIONS, http_router, query_apis};
pub use ui::{UI_HOME_PATH, UiConfig, UiProcessInfo, UiStorageBackend};
pub use vtselect_runner::query::DownsamplingClient;
