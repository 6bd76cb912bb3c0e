//! The generated messages and services of `common/proto`.

#![allow(unreachable_pub, clippy::all, clippy::unwrap_used)]

tonic::include_proto!("vt.v1");
