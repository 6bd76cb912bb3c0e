//! The suite's interface to a store under test.

use common_plan::contract::{SpanSink, SpanSource};
use futures::future::BoxFuture;
use std::any::Any;
use std::sync::Arc;

type FlushFn = Box<dyn Fn() -> BoxFuture<'static, ()> + Send + Sync>;

/// The sink and source of a store, with an optional way to flush it.
pub struct StoreUnderTest {
    pub sink: Arc<dyn SpanSink>,
    pub source: Arc<dyn SpanSource>,
    flush: Option<FlushFn>,
    _guard: Box<dyn Any + Send + Sync>,
}

impl StoreUnderTest {
    pub fn new(sink: Arc<dyn SpanSink>, source: Arc<dyn SpanSource>) -> Self {
        Self {
            sink,
            source,
            flush: None,
            _guard: Box::new(()),
        }
    }

    /// Sets the function that moves all written spans to their final storage. For the engine, it flushes heads to
    /// blocks.
    pub fn with_flush<F, Fut>(mut self, flush: F) -> Self
    where
        F: Fn() -> Fut + Send + Sync + 'static,
        Fut: Future<Output = ()> + Send + 'static,
    {
        self.flush = Some(Box::new(move || Box::pin(flush())));
        self
    }

    /// Keeps a value, such as a temporary directory, alive as long as the store.
    pub fn keep_alive(mut self, guard: impl Any + Send + Sync) -> Self {
        self._guard = Box::new(guard);
        self
    }

    pub fn can_flush(&self) -> bool {
        self.flush.is_some()
    }

    pub async fn flush(&self) {
        if let Some(flush) = &self.flush {
            flush().await;
        }
    }
}
