//! Types generated from `proto/jaeger_*.proto`.

#![allow(unreachable_pub, clippy::all, clippy::unwrap_used)]

/// The modules mirror the protobuf package hierarchy, because generated code refers to other packages by relative path.
pub mod jaeger {
    pub mod expression {
        pub mod v1 {
            tonic::include_proto!("jaeger.expression.v1");
        }
    }
    pub mod storage {
        pub mod v2 {
            tonic::include_proto!("jaeger.storage.v2");
        }
    }
    pub mod api_v2 {
        tonic::include_proto!("jaeger.api_v2");
    }
    pub mod api_v3 {
        tonic::include_proto!("jaeger.api_v3");
    }
}

pub use jaeger::{api_v2, api_v3, expression::v1 as expression, storage::v2 as storage};
