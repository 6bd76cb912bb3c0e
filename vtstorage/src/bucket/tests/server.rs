//! A server on a loopback port with as much of S3 as is needed here. It stores and gives objects for GCS and Azure, too.

use axum::extract::{DefaultBodyLimit, Path, Query, State};
use axum::http::{HeaderMap, Method, StatusCode, header};
use axum::response::{IntoResponse as _, Response};
use bytes::Bytes;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

const MODIFIED: &str = "Sun, 20 Dec 2026 12:00:00 GMT";

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) enum Fault {
    #[default]
    None,
    /// 503 for so many requests
    Busy(usize),
    /// 403, with a text that is not for everybody
    Forbidden,
    Silent,
    /// A byte is missing of what is read
    Short,
}

#[derive(Default)]
pub(super) struct Served {
    /// By bucket and name
    pub(super) objects: BTreeMap<String, Bytes>,
    pub(super) requests: usize,
    /// Of the last request
    pub(super) authorization: String,
    pub(super) fault: Fault,
}

pub(super) type Server = Arc<Mutex<Served>>;

/// Gives its address, too. It ends with the test's runtime.
pub(super) async fn start() -> (Server, String) {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let (server, address) = (Server::default(), listener.local_addr().unwrap());
    let routes = axum::Router::new().route("/{*path}", axum::routing::any(serve));
    let routes = routes.layer(DefaultBodyLimit::disable()).with_state(server.clone());
    tokio::spawn(axum::serve(listener, routes).into_future());
    (server, format!("http://{address}"))
}

async fn serve(
    State(server): State<Server>,
    Path(path): Path<String>,
    Query(query): Query<HashMap<String, String>>,
    method: Method,
    headers: HeaderMap,
    body: Bytes,
) -> Response {
    if server.lock().fault == Fault::Silent {
        std::future::pending::<()>().await;
    }
    let text = |name| headers.get(name).map(|value| value.to_str().unwrap());
    let mut served = server.lock();
    served.requests += 1;
    served.authorization = text(header::AUTHORIZATION).unwrap_or_default().into();
    match (served.fault, method) {
        (Fault::Busy(left @ 1..), _) => {
            served.fault = Fault::Busy(left - 1);
            StatusCode::SERVICE_UNAVAILABLE.into_response()
        }
        (Fault::Forbidden, _) => (StatusCode::FORBIDDEN, "<Error>the key of the operator</Error>").into_response(),
        (_, Method::PUT) => {
            served.objects.insert(path, body);
            [(header::ETAG, "\"1\"")].into_response()
        }
        (_, Method::DELETE) => {
            served.objects.remove(&path);
            StatusCode::NO_CONTENT.into_response()
        }
        _ if query.contains_key("list-type") => served.list(&path, &query).into_response(),
        _ => served.get(&path, text(header::RANGE)),
    }
}

impl Served {
    fn get(&self, path: &str, range: Option<&str>) -> Response {
        let Some(object) = self.objects.get(path) else {
            return StatusCode::NOT_FOUND.into_response();
        };
        let about = [(header::ETAG, "\"1\""), (header::LAST_MODIFIED, MODIFIED)];
        let Some((first, last)) = range.and_then(|range| range.strip_prefix("bytes=")?.split_once('-')) else {
            return (about, object.clone()).into_response();
        };
        let which = [(header::CONTENT_RANGE, format!("bytes {first}-{last}/{}", object.len()))];
        let end = last.parse::<usize>().unwrap() + usize::from(self.fault != Fault::Short);
        let bytes = object.slice(first.parse::<usize>().unwrap()..end);
        (StatusCode::PARTIAL_CONTENT, about, which, bytes).into_response()
    }

    fn list(&self, bucket: &str, query: &HashMap<String, String>) -> String {
        let prefix = query.get("prefix").map_or("", String::as_str);
        let start = format!("{}/{prefix}", bucket.trim_end_matches('/'));
        let entry = |rest: &str| match rest.split_once('/').filter(|_| query.contains_key("delimiter")) {
            Some((folder, _)) => format!("<CommonPrefixes><Prefix>{prefix}{folder}/</Prefix></CommonPrefixes>"),
            None => format!(
                "<Contents><Key>{prefix}{rest}</Key><Size>1</Size><LastModified>2026-12-20T12:00:00Z</LastModified></Contents>"
            ),
        };
        let names = self.objects.keys().filter_map(|name| name.strip_prefix(&start));
        let entries: BTreeSet<String> = names.map(entry).collect();
        format!("<ListBucketResult>{}</ListBucketResult>", String::from_iter(entries))
    }
}
