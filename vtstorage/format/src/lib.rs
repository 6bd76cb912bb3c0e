//! The in-memory and on-disk formats of spans. This crate only encodes and decodes; it opens no database or file.
//!
//! | Module | Contents |
//! |---|---|
//! | [`batch`] | Spans row by row: a decoded request, or rows that were read back from a block |
//! | [`block`] | The immutable columnar format, which consists of a header and chunks of pages |
//! | [`cache`] | Keeps data that was read, up to a total size |
//! | [`codec`] | Encodes the values of a column as a page |
//! | [`rollup`] | Counts and duration histograms that summarize a set of blocks |
//! | [`rows`], [`compact_ints`] | The interface through which queries read both batches and blocks |

pub mod batch;
pub mod block;
pub mod cache;
pub mod codec;
pub mod compact_ints;
pub mod rollup;
pub mod rows;
#[cfg(any(test, feature = "testing"))]
#[allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    reason = "only tests use it"
)]
pub mod testing;
