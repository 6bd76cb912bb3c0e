//! The life of a program that serves: from its command line over a runtime and its servers to the signal that ends it.
//! What it serves is its own; this knows no role.

mod at_once;
mod available_memory;
mod error;
mod front;
mod memory;
mod program;
mod service;
mod signal;

pub use at_once::end_at_once;
pub use available_memory::{available_memory, is_memory_nearly_full, memory_beside};
pub use error::SetupError;
pub use front::FrontNode;
pub use program::{Connections, ProgramError, check_stack_size, main};
pub use service::Service;
pub use signal::{Termination, leave_on_signal};
