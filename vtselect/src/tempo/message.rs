//! The messages of `proto/tempo.proto`. They are encoded as protobuf or in protobuf's JSON mapping, where 64-bit
//! integers are strings and zero or empty fields are omitted.

#![allow(unreachable_pub, clippy::all, clippy::unwrap_used)]

use super::json;

tonic::include_proto!("tempopb");
