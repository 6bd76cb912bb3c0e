//! Boxed methods behave like the `async fn` that they are written as.

use common_macros::boxed_async;
use std::fmt::Display;
use std::future::pending;
use std::num::ParseIntError;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

struct Request {
    number: u32,
    _permit: Arc<()>,
}

#[boxed_async]
trait Service: Sync {
    async fn parse(&self, prefix: &str, text: Option<&str>) -> Result<Box<dyn Display>, ParseIntError>;

    async fn hang(&self, request: Request, _unused: Arc<()>, _: Arc<()>) -> u32 {
        pending::<()>().await;
        request.number
    }
}

struct Parser;

#[boxed_async]
impl Service for Parser {
    async fn parse(&self, prefix: &str, mut text: Option<&str>) -> Result<Box<dyn Display>, ParseIntError> {
        let Some(text) = text.take() else {
            return Ok(Box::new("nothing"));
        };
        Ok(Box::new(format!("{prefix}{text}").parse::<u32>()?))
    }
}

fn poll<T>(future: &mut (impl Future<Output = T> + Unpin)) -> Poll<T> {
    Pin::new(future).poll(&mut Context::from_waker(Waker::noop()))
}

#[test]
fn methods_borrow_their_arguments_and_coerce_their_results() {
    let service: &dyn Service = &Parser;
    let prefix = String::from("1");
    let parse = |text| poll(&mut service.parse(&prefix, text)).map(|result| result.ok().map(|value| value.to_string()));
    assert_eq!(parse(Some("2")), Poll::Ready(Some("12".to_owned())));
    assert_eq!(parse(None), Poll::Ready(Some("nothing".to_owned())));
    assert_eq!(parse(Some("x")), Poll::Ready(None));
}

#[test]
fn a_future_holds_all_of_its_arguments_until_it_is_dropped() {
    let permit = Arc::new(());
    let request = Request {
        number: 1,
        _permit: permit.clone(),
    };
    let mut future = Parser.hang(request, permit.clone(), permit.clone());
    assert_eq!(Arc::strong_count(&permit), 4);
    assert!(poll(&mut future).is_pending());
    assert_eq!(Arc::strong_count(&permit), 4);
    drop(future);
    assert_eq!(Arc::strong_count(&permit), 1);
}
