//! Generates the messages and services in `common/proto` without requiring an installed protobuf compiler.

use std::error::Error;

const PROTO_FILES: [&str; 2] = ["../proto/vt/v1/storage.proto", "../proto/vt/v1/raft.proto"];

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo:rerun-if-changed=../proto");
    let descriptors = protox::compile(PROTO_FILES, ["../proto"])?;
    // With `boxed_async`, the implementations of the services compile faster.
    tonic_prost_build::configure()
        .bytes(".")
        .trait_attribute(".", "#[common_macros::boxed_async]")
        .compile_fds(descriptors)?;
    Ok(())
}
