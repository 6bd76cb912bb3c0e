//! The `vtselect` binary: sets up flags, logging and metrics, then calls [`vtselect::node::run`].

use common::process::WorkerThreads;
use std::process::ExitCode;
use vtselect::node::{SelectNodeConfig, command, run};

#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

fn main() -> ExitCode {
    common::process::main(
        "vtselect",
        WorkerThreads::HalfOfCores,
        command(),
        |config: &SelectNodeConfig| &config.logger,
        run,
    )
}
