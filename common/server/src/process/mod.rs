//! The lifecycle of a server process: command-line parsing, the runtime, the servers, and shutdown on a signal. This
//! module is independent of the role that the process serves.

mod error;
mod exposure;
mod frontend;
mod service;
mod signal;
mod startup;

pub use error::SetupError;
pub use exposure::check_reachable;
pub use frontend::FrontendNode;
pub use service::ServerProcess;
pub use signal::{ShutdownSignals, drain_on_signal};
pub use startup::{ProcessInitError, WorkerThreads, check_stack_size, main};
