//! Queries share threads by turns, as processes do in an operating system: those that have used little go first, tenants get
//! equal parts, and nobody waits for ever. It knows nothing of what a query does.
//!
//! # How work on a query is written
//!
//! - Begin it with [`WorkPool::run`] (or await [`WorkPool::done`]); let others of the pool's threads help with
//!   [`WorkPool::help`]. Never compute for more than a millisecond on a thread of the async runtime.
//! - Every loop that may run for more than some milliseconds calls [`give_way`] with `?`, about once for each thousand cheap
//!   steps, be it reading, merging, sorting or freeing. That costs some 50 ns. When the query's piece of time is over, others
//!   go on instead; when the query is cancelled or late, it returns the error.
//! - Hold no lock while you call [`give_way`]: others that want it would keep their threads waiting for yours.
//! - What it holds beside its answer counts by [`hold`], and is given back at the end of each [`part`]. Where memory is short, a
//!   query that has grown waits for older ones in [`hold`] and [`give_way`].
//! - What waits (for a channel, another thread, a client) waits within [`idle`], which leaves the thread's place to others.

mod pool;
mod queue;
mod work;

pub use pool::{Restraint, WorkPool};
pub use work::{give_way, hold, idle, part};
