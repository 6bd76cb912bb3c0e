//! A mock server on a loopback port that implements the part of the S3 API that vt needs. It also stores and returns
//! objects for GCS and Azure clients. It has a single bucket, under any name, which is backed by a directory. The
//! end-to-end tests use it too.

use axum::extract::{DefaultBodyLimit, Path, Query, State};
use axum::http::{HeaderMap, Method, StatusCode, header};
use axum::response::{IntoResponse as _, Response};
use bytes::Bytes;
use parking_lot::Mutex;
use std::collections::{BTreeSet, HashMap};
use std::fs;
use std::path::PathBuf;
use std::sync::Arc;

const MODIFIED: &str = "Sun, 20 Dec 2026 12:00:00 GMT";

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) enum MockBucketFault {
    #[default]
    None,
    /// Responds with 503 to this many requests.
    Busy(usize),
    /// Responds with 403 and a body that only operators may see.
    Forbidden,
    Unresponsive,
    /// Stores this many more objects and manifests, does not respond to the last of them, and stays unresponsive.
    UnresponsiveAfter(usize),
    /// Range reads return one byte too few.
    ShortRead,
    /// Responds with this status and body to this many requests.
    Response(StatusCode, &'static str, usize),
    /// Deletions get this status, and delete nothing.
    DroppedDeletions(StatusCode),
    /// The next read has wrong bytes.
    DamagedRead,
}

#[derive(Default)]
pub(super) struct MockBucketState {
    folder: PathBuf,
    pub(super) requests: usize,
    /// Bytes returned by range reads.
    pub(super) bytes_read: usize,
    /// The `Authorization` header of the last request.
    pub(super) authorization: String,
    pub(super) fault: MockBucketFault,
    /// Existing objects whose names start with this can be neither replaced nor deleted.
    pub(super) write_once_prefix: Option<&'static str>,
}

pub(super) type MockBucketServer = Arc<Mutex<MockBucketState>>;

/// Starts the server and also returns its address. It stops with the test's runtime.
pub(super) async fn start(folder: PathBuf) -> (MockBucketServer, String) {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let server = MockBucketServer::default();
    let address = listener.local_addr().unwrap();
    server.lock().folder = folder;
    let routes = axum::Router::new().route("/{*path}", axum::routing::any(serve));
    let routes = routes.layer(DefaultBodyLimit::disable()).with_state(server.clone());
    tokio::spawn(axum::serve(listener, routes).into_future());
    (server, format!("http://{address}"))
}

async fn serve(
    State(server): State<MockBucketServer>,
    Path(path): Path<String>,
    Query(query): Query<HashMap<String, String>>,
    method: Method,
    headers: HeaderMap,
    body: Bytes,
) -> Response {
    let name = path.split_once('/').map_or("", |(_, name)| name);
    let response = server.lock().respond(&method, name, &query, &headers, &body);
    match response {
        Some(response) => response,
        None => std::future::pending().await,
    }
}

impl MockBucketState {
    fn respond(
        &mut self,
        method: &Method,
        name: &str,
        query: &HashMap<String, String>,
        headers: &HeaderMap,
        body: &[u8],
    ) -> Option<Response> {
        let text = |name| headers.get(name).map(|value| value.to_str().unwrap());
        self.requests += 1;
        self.authorization = text(header::AUTHORIZATION).unwrap_or_default().into();
        let is_write_once = self.write_once_prefix.is_some_and(|prefix| name.starts_with(prefix));
        Some(match (self.fault, method) {
            (MockBucketFault::Unresponsive, _) => return None,
            (MockBucketFault::Busy(remaining @ 1..), _) => {
                self.fault = MockBucketFault::Busy(remaining - 1);
                StatusCode::SERVICE_UNAVAILABLE.into_response()
            }
            (MockBucketFault::Response(status, body, remaining @ 1..), _) => {
                self.fault = MockBucketFault::Response(status, body, remaining - 1);
                (status, body).into_response()
            }
            (MockBucketFault::DroppedDeletions(status), &Method::DELETE) => status.into_response(),
            (MockBucketFault::Forbidden, _) => {
                (StatusCode::FORBIDDEN, "<Error>the key of the operator</Error>").into_response()
            }
            (_, &Method::PUT | &Method::DELETE) if is_write_once && self.folder.join(name).exists() => {
                (StatusCode::FORBIDDEN, "<Error><Code>AccessDenied</Code></Error>").into_response()
            }
            (_, &Method::PUT) => return self.put(name, body),
            (_, &Method::DELETE) => {
                let _existed = fs::remove_file(self.folder.join(name));
                StatusCode::NO_CONTENT.into_response()
            }
            _ if query.contains_key("list-type") => self.list(query).into_response(),
            _ => self.get(name, text(header::RANGE)),
        })
    }

    fn put(&mut self, name: &str, body: &[u8]) -> Option<Response> {
        let path = self.folder.join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(&path, body).unwrap();
        if let MockBucketFault::UnresponsiveAfter(remaining) = self.fault
            && path
                .extension()
                .is_some_and(|kind| kind == "spans" || kind == "manifest")
        {
            self.fault = if remaining > 1 {
                MockBucketFault::UnresponsiveAfter(remaining - 1)
            } else {
                MockBucketFault::Unresponsive
            };
        }
        (self.fault != MockBucketFault::Unresponsive).then(|| [(header::ETAG, "\"1\"")].into_response())
    }

    fn get(&mut self, name: &str, range: Option<&str>) -> Response {
        let Ok(mut object) = fs::read(self.folder.join(name)) else {
            return (StatusCode::NOT_FOUND, "<Error><Code>NoSuchKey</Code></Error>").into_response();
        };
        if self.fault == MockBucketFault::DamagedRead {
            self.fault = MockBucketFault::None;
            object.iter_mut().for_each(|byte| *byte ^= 1);
        }
        let object = Bytes::from(object);
        let metadata = [(header::ETAG, "\"1\""), (header::LAST_MODIFIED, MODIFIED)];
        let Some((first, last)) = range.and_then(|range| range.strip_prefix("bytes=")?.split_once('-')) else {
            return (metadata, object).into_response();
        };
        let content_range = [(header::CONTENT_RANGE, format!("bytes {first}-{last}/{}", object.len()))];
        let end = last.parse::<usize>().unwrap() + usize::from(self.fault != MockBucketFault::ShortRead);
        let bytes = object.slice(first.parse::<usize>().unwrap()..end);
        self.bytes_read += bytes.len();
        (StatusCode::PARTIAL_CONTENT, metadata, content_range, bytes).into_response()
    }

    /// Returns the names of all objects.
    pub(super) fn names(&self) -> BTreeSet<String> {
        let mut names = BTreeSet::new();
        let mut folders = vec![self.folder.clone()];
        while let Some(folder) = folders.pop() {
            for path in fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()) {
                if path.is_dir() {
                    folders.push(path)
                } else {
                    _ = names.insert(path.strip_prefix(&self.folder).unwrap().display().to_string())
                }
            }
        }
        names
    }

    fn list(&self, query: &HashMap<String, String>) -> String {
        let prefix = query.get("prefix").map_or("", String::as_str);
        let entry = |rest: &str| match rest.split_once('/').filter(|_| query.contains_key("delimiter")) {
            Some((folder, _)) => format!("<CommonPrefixes><Prefix>{prefix}{folder}/</Prefix></CommonPrefixes>"),
            None => format!(
                "<Contents><Key>{prefix}{rest}</Key><Size>1</Size><LastModified>2026-12-20T12:00:00Z</LastModified></Contents>"
            ),
        };
        let names = self.names();
        let entries: BTreeSet<String> = names
            .iter()
            .filter_map(|name| name.strip_prefix(prefix))
            .map(entry)
            .collect();
        format!("<ListBucketResult>{}</ListBucketResult>", String::from_iter(entries))
    }
}
