//! What all query APIs share. [`query`] runs plans within limits, on one store or across a cluster. [`http`] reads
//! request parameters and writes responses.

pub mod http;
pub mod query;
