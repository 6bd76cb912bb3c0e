//! Receivers of spans: OTLP over HTTP and gRPC, and the protocols of Jaeger and Zipkin. They turn whatever a client sends into
//! OTLP protobuf bytes, judge every span once ([`validate`](otlp::validate)) and hand the batch to a
//! [`common::contract::SpanSink`]. They know neither how spans are stored nor how they are queried.
//!
//! A composition root builds one [`Receiver`] and mounts [`Receiver::http_router`] and [`Receiver::grpc_service`]. That of
//! the program `vtinsert`, whose sink is a cluster, is [`node`].

mod admission;
mod answer;
mod body;
pub mod cluster;
mod config;
mod decompress;
mod delivery;
mod error;
mod failure_log;
mod grpc;
mod intake;
mod jaeger;
mod loss_log;
mod masking;
mod metrics;
pub mod node;
pub mod otlp;
mod ports;
mod receiver;
mod report;
mod sampling;
mod thrift;
mod translate;
mod zipkin;

pub use config::{InsertConfig, TimeWindow};
pub use error::InsertError;
pub use intake::Intake;
pub use masking::{MaskConfig, Masks};
pub use otlp::REQUIRED_RIGHTS;
pub use ports::OtherProtocolsConfig;
pub use receiver::Receiver;
