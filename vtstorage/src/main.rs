//! The `vtstorage` binary: sets up flags, logging and metrics, then calls [`vtstorage::node::run`].

use common::process::WorkerThreads;
use std::process::ExitCode;
use vtstorage::node::{StorageNodeConfig, command, run};

#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

fn main() -> ExitCode {
    common::process::main(
        "vtstorage",
        WorkerThreads::HalfOfCores,
        command(),
        |config: &StorageNodeConfig| &config.logger,
        run,
    )
}
