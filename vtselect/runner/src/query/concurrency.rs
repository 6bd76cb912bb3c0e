//! Decides whether the independent plans of a request overlap.

use futures::future::try_join;
use futures::stream::{self, BoxStream, StreamExt as _};

/// Bounds the memory of unread results, and the load that one request puts on a member.
const MAX_CONCURRENT_PLANS: usize = 8;

/// How a request runs plans that do not depend on each other.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum PlanConcurrency {
    /// For local storage. This needs less memory, and a plan whose result is not needed never starts.
    Sequential,
    /// For remote members, where each round of plans costs a round trip.
    Concurrent,
}

impl PlanConcurrency {
    /// Returns both results, or the first error.
    pub async fn both<A, B, E>(
        self,
        first: impl Future<Output = Result<A, E>>,
        second: impl Future<Output = Result<B, E>>,
    ) -> Result<(A, B), E> {
        match self {
            Self::Sequential => Ok((first.await?, second.await?)),
            Self::Concurrent => try_join(first, second).await,
        }
    }

    /// Returns the outputs in the order of `tasks`. Dropping the stream cancels the remaining tasks.
    pub fn in_order<'a, T: Send + 'a>(self, tasks: Vec<impl Future<Output = T> + Send + 'a>) -> BoxStream<'a, T> {
        let limit = match self {
            Self::Sequential => 1,
            Self::Concurrent => MAX_CONCURRENT_PLANS,
        };
        stream::iter(tasks).buffered(limit).boxed()
    }
}
