//! Query plans, and the contracts through which the roles exchange spans and plans. Independent of any query language
//! and of the storage format.
//!
//! | Module | Contents |
//! |---|---|
//! | [`query`] | Plans, their results, and how partial results merge |
//! | [`contract`] | [`contract::SpanSink`] for writers and [`contract::SpanSource`] for readers; memory budgets |
//! | [`wire`] | The encoding of plans and results between nodes |
//! | [`schedule`] | The thread pool that shares CPU time among queries |

pub mod contract;
pub mod query;
pub mod schedule;
pub mod wire;
