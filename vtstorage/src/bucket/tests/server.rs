//! A server on a loopback port with as much of S3 as is needed here. It stores and gives objects for GCS and Azure, too. Its one bucket,
//! of any name, is a folder. The tests of whole programs use it as well.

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
pub(super) enum Fault {
    #[default]
    None,
    /// 503 for so many requests
    Busy(usize),
    /// 403, with a text that is not for everybody
    Forbidden,
    Silent,
    /// It stores so many more objects and manifests, does not answer for the last of them, and is silent from then on
    SilentAfter(usize),
    /// A byte is missing of what is read
    Short,
}

#[derive(Default)]
pub(super) struct Served {
    folder: PathBuf,
    pub(super) requests: usize,
    /// Of ranges
    pub(super) bytes_read: usize,
    /// Of the last request
    pub(super) authorization: String,
    pub(super) fault: Fault,
}

pub(super) type Server = Arc<Mutex<Served>>;

/// Gives its address, too. It ends with the test's runtime.
pub(super) async fn start(folder: PathBuf) -> (Server, String) {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let (server, address) = (Server::default(), listener.local_addr().unwrap());
    server.lock().folder = folder;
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
    let name = path.split_once('/').map_or("", |(_, name)| name);
    let answer = server.lock().answer(&method, name, &query, &headers, &body);
    match answer {
        Some(answer) => answer,
        None => std::future::pending().await,
    }
}

impl Served {
    fn answer(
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
        Some(match (self.fault, method) {
            (Fault::Silent, _) => return None,
            (Fault::Busy(left @ 1..), _) => {
                self.fault = Fault::Busy(left - 1);
                StatusCode::SERVICE_UNAVAILABLE.into_response()
            }
            (Fault::Forbidden, _) => (StatusCode::FORBIDDEN, "<Error>the key of the operator</Error>").into_response(),
            (_, &Method::PUT) => return self.put(name, body),
            (_, &Method::DELETE) => {
                let _is_there = fs::remove_file(self.folder.join(name));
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
        if let Fault::SilentAfter(left) = self.fault
            && path
                .extension()
                .is_some_and(|kind| kind == "spans" || kind == "manifest")
        {
            self.fault = if left > 1 {
                Fault::SilentAfter(left - 1)
            } else {
                Fault::Silent
            };
        }
        (self.fault != Fault::Silent).then(|| [(header::ETAG, "\"1\"")].into_response())
    }

    fn get(&mut self, name: &str, range: Option<&str>) -> Response {
        let Ok(object) = fs::read(self.folder.join(name)).map(Bytes::from) else {
            return StatusCode::NOT_FOUND.into_response();
        };
        let about = [(header::ETAG, "\"1\""), (header::LAST_MODIFIED, MODIFIED)];
        let Some((first, last)) = range.and_then(|range| range.strip_prefix("bytes=")?.split_once('-')) else {
            return (about, object).into_response();
        };
        let which = [(header::CONTENT_RANGE, format!("bytes {first}-{last}/{}", object.len()))];
        let end = last.parse::<usize>().unwrap() + usize::from(self.fault != Fault::Short);
        let bytes = object.slice(first.parse::<usize>().unwrap()..end);
        self.bytes_read += bytes.len();
        (StatusCode::PARTIAL_CONTENT, about, which, bytes).into_response()
    }

    /// Of all objects.
    pub(super) fn names(&self) -> BTreeSet<String> {
        let (mut names, mut folders) = (BTreeSet::new(), vec![self.folder.clone()]);
        while let Some(folder) = folders.pop() {
            for path in fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()) {
                match path.is_dir() {
                    true => folders.push(path),
                    false => _ = names.insert(path.strip_prefix(&self.folder).unwrap().display().to_string()),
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
