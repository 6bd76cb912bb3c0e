//! A cooperative scheduler in which queries share threads in time slices, like processes in an operating system.
//! Queries that have used little CPU time run first, tenants get equal shares, and no query starves. The scheduler does
//! not know what a query computes.
//!
//! # Writing query code
//!
//! - Start work with [`QueryThreadPool::spawn`] (or await [`QueryThreadPool::execute`]), and parallelize it with
//!   [`QueryThreadPool::spawn_helper`]. Never compute for more than a millisecond on a thread of the async runtime.
//! - Every loop that may run for more than a few milliseconds, whether it reads, merges, sorts or frees, calls
//!   [`maybe_yield`] with `?` about once per thousand cheap steps. A call costs about 50 ns. It lets other queries run
//!   if the time slice has ended, and returns an error if the query was cancelled or has timed out.
//! - Hold no lock while calling [`maybe_yield`]: other queries that need the lock would block their threads waiting for
//!   yours.
//! - Account working memory, other than the result, with [`reserve_memory`]. It is released at the end of each
//!   [`with_memory_scope`]. Under memory pressure, a query that has grown waits for older ones in [`reserve_memory`]
//!   and [`maybe_yield`].
//! - Run parallel tasks in a [`TaskGroup`], which makes them wait for each other instead of exceeding the memory limit
//!   together. A task that reserves much memory through its context calls [`wait_for_room`] first.
//! - Wrap anything that blocks (on a channel, another thread or a client) in [`while_blocked`], which frees the
//!   thread's concurrency slot for other queries.

mod pool;
mod queue;
mod task_group;
mod work;

pub use pool::{PoolThrottle, QueryThreadPool};
pub use task_group::TaskGroup;
pub use work::{maybe_yield, reserve_memory, wait_for_room, while_blocked, with_memory_scope};
