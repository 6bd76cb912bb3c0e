//! Bodies of requests: forms with queries, and files to convert. They are read before a query has its place, so they have memory
//! of their own.

use axum::BoxError;
use axum::body::{Body, HttpBody as _, to_bytes};
use axum::extract::{Request, State};
use axum::middleware::Next;
use axum::response::Response;
use bytes::Bytes;
use common::contract::{QueryContext, QueryError, SharedMemory};
use futures::StreamExt as _;
use std::error::Error;
use std::sync::Arc;
use std::time::Duration;

/// The connections that bring bodies have limits of time.
const UNLIMITED: Duration = Duration::from_secs(10 * 365 * 24 * 3_600);

/// A middleware that counts what handlers read of bodies against `memory`, until requests are answered.
pub async fn count_bodies(State(memory): State<Arc<SharedMemory>>, request: Request, next: Next) -> Response {
    if request.body().is_end_stream() {
        return next.run(request).await;
    }
    let held = QueryContext::sharing(UNLIMITED, usize::MAX, memory);
    let counted = held.clone();
    let count = move |part: Result<Bytes, axum::Error>| {
        let part = part?;
        counted.reserve(part.len(), "reading the request body")?;
        Ok::<_, BoxError>(part)
    };
    let request = request.map(|body| Body::from_stream(body.into_data_stream().map(count)));
    let response = next.run(request).await;
    // Until now the handler has had what it read.
    drop(held);
    response
}

/// The whole of a body of at most `most` bytes; `what` it is, for errors.
///
/// # Errors
/// Also when there is no memory for it now.
pub async fn read_body(body: Body, most: usize, what: &str) -> Result<Bytes, QueryError> {
    to_bytes(body, most).await.map_err(|error| {
        let mut cause: Option<&dyn Error> = Some(&error);
        while let Some(error) = cause {
            if let Some(refused) = error.downcast_ref::<QueryError>() {
                return refused.clone();
            }
            cause = error.source();
        }
        QueryError::Invalid(format!("cannot read the {what}: {error}"))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use axum::Router;
    use axum::middleware::from_fn_with_state;
    use axum::routing::post;
    use tokio::sync::Notify;
    use tower::ServiceExt as _;

    #[tokio::test]
    async fn bodies_together_have_no_more_memory_than_there_is() {
        let memory = Arc::new(SharedMemory::new(1_000, 1_000, 1_000, "--memory", None));
        let (read, go_on) = (Arc::new(Notify::new()), Arc::new(Notify::new()));
        let handler = post({
            let (read, go_on) = (read.clone(), go_on.clone());
            async move |body: Body| {
                let body = read_body(body, 2_000, "form")
                    .await
                    .map_err(|error| error.to_string())?;
                read.notify_one();
                go_on.notified().await;
                Ok::<_, String>(body)
            }
        });
        let router = Router::new()
            .route("/", handler)
            .layer(from_fn_with_state(memory.clone(), count_bodies));
        let send = |bytes: usize| {
            let request = Request::post("/").body(Body::from("x".repeat(bytes))).unwrap();
            tokio::spawn(router.clone().oneshot(request))
        };
        let text = async |response: Response| to_bytes(response.into_body(), 10_000).await.unwrap();
        let first = send(800);
        read.notified().await;
        assert_eq!(memory.used(), 800);
        let refused = text(send(300).await.unwrap().unwrap()).await;
        assert!(refused.ends_with(b"see --memory"), "{refused:?}");
        go_on.notify_one();
        assert_eq!(text(first.await.unwrap().unwrap()).await.len(), 800);
        assert_eq!(memory.used(), 0);
    }
}
