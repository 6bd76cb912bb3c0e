//! Serves the page and its files. Every address that is no file gives the page, which reads from the address what to show.

use super::files;
use super::index::{INDEX, Pages, VERSIONED};
use axum::Router;
use axum::extract::Request;
use axum::http::header::{
    ACCEPT_ENCODING, CACHE_CONTROL, CONTENT_ENCODING, CONTENT_SECURITY_POLICY, CONTENT_TYPE, ETAG, IF_NONE_MATCH,
    REFERRER_POLICY, VARY, X_CONTENT_TYPE_OPTIONS,
};
use axum::http::{HeaderMap, HeaderValue, StatusCode};
use axum::response::{IntoResponse as _, Response};
use axum::routing::get;
use bytes::Bytes;
use common::http::into_folder;
use std::sync::LazyLock;

/// Where the page is.
struct Place {
    path: &'static str,
    /// Made when somebody first opens one
    pages: LazyLock<Option<Pages>>,
}

/// The second is for proxies that let only `/select` through. From each, another way leads to the query APIs.
static PLACES: [Place; 2] = [
    Place {
        path: "/ui",
        pages: LazyLock::new(|| Pages::new("../select/")),
    },
    Place {
        path: "/select/vmui",
        pages: LazyLock::new(|| Pages::new("../")),
    },
];
/// Where people find it who name no path.
pub const HOME: &str = "ui/";

/// What the page may do: load files of this server, and none of others; run no script and use no style that stands in the
/// page; and never read a text as HTML, unless it is the address of a file for a worker.
const POLICY: &str = "default-src 'self'; object-src 'none'; base-uri 'self'; form-action 'self'; frame-ancestors 'self'; \
                      require-trusted-types-for 'script'; trusted-types files";

/// The page at both of its places.
pub(super) fn router() -> Router {
    PLACES.iter().fold(Router::new(), |router, place| {
        let file = move |request: Request| async move { answer(place, request.uri().path(), request.headers()) };
        router
            .route(place.path, get(async |request: Request| into_folder(&request, "")))
            .route(&format!("{}/", place.path), get(file))
            .route(&format!("{}/{{*path}}", place.path), get(file))
    })
}

const FOREVER: &str = "public, max-age=31536000, immutable";
/// Whatever else they have, browsers ask about each time.
const EACH_TIME: &str = "no-cache";

/// The file or the page at `path`, which is the whole one of the request, with its escapes.
fn answer(place: &Place, path: &str, headers: &HeaderMap) -> Response {
    let path = path.strip_prefix(place.path).unwrap_or(path);
    let path = path.strip_prefix('/').unwrap_or(path);
    let versioned = path
        .strip_prefix(VERSIONED)
        .and_then(|rest| rest.strip_prefix('/')?.split_once('/'));
    let (name, keep) = match versioned {
        Some((version, name)) if version == *files::VERSION => (name, FOREVER),
        // A page that is older than this server goes on with what there is.
        Some((_, name)) => (name, EACH_TIME),
        None => (path, EACH_TIME),
    };
    let Some(file) = files::find(name).filter(|_| name != INDEX) else {
        return page(place, path, headers);
    };
    if file.gzip.is_empty() || !files::reads_gzip(headers) {
        return send(file.kind, &file.tag, keep, file.plain.clone(), headers);
    }
    let mut response = send(file.kind, &file.tag, keep, file.gzip.clone(), headers);
    if response.status() == StatusCode::OK {
        let gzip = HeaderValue::from_static("gzip");
        response.headers_mut().insert(CONTENT_ENCODING, gzip);
    }
    response
}

/// The page for the address `path` below its place.
fn page(place: &Place, path: &str, headers: &HeaderMap) -> Response {
    let Some(pages) = &*place.pages else {
        return (StatusCode::NOT_FOUND, "this binary was built without the web UI\n").into_response();
    };
    let text = pages.at(path);
    let tag = files::tag(text.as_bytes());
    send("text/html; charset=utf-8", &tag, EACH_TIME, text.into(), headers)
}

/// The content, unless the browser has it.
fn send(kind: &'static str, tag: &str, keep: &'static str, content: Bytes, headers: &HeaderMap) -> Response {
    let known = headers
        .get(IF_NONE_MATCH)
        .and_then(|tags| tags.to_str().ok())
        .unwrap_or_default();
    let fixed = [
        (CACHE_CONTROL, keep),
        (CONTENT_SECURITY_POLICY, POLICY),
        (REFERRER_POLICY, "same-origin"),
        (VARY, ACCEPT_ENCODING.as_str()),
        (X_CONTENT_TYPE_OPTIONS, "nosniff"),
    ];
    if known.split(',').any(|known| known.trim() == tag) {
        return (StatusCode::NOT_MODIFIED, fixed, [(ETAG, tag)]).into_response();
    }
    (fixed, [(CONTENT_TYPE, kind), (ETAG, tag)], content).into_response()
}

#[cfg(test)]
mod tests {
    use super::*;
    use axum::body::{Body, to_bytes};
    use axum::http::header::LOCATION;
    use common::http::{App, PathPrefix};

    async fn ask(prefix: &str, path: &str, header: (&str, &str)) -> Response {
        let app = App::new(router(), prefix.parse::<PathPrefix>().unwrap()).leading_to(Some(HOME));
        let request = Request::get(path)
            .header(header.0, header.1)
            .body(Body::empty())
            .unwrap();
        app.answer(request).await.unwrap()
    }

    async fn text(response: Response) -> String {
        let body = to_bytes(response.into_body(), usize::MAX).await.unwrap();
        String::from_utf8(body.to_vec()).unwrap()
    }

    const NONE: (&str, &str) = ("accept", "*/*");

    fn header(response: &Response, name: axum::http::HeaderName) -> String {
        let value = response.headers().get(name);
        value.map_or_else(String::new, |value| value.to_str().unwrap().to_owned())
    }

    #[tokio::test]
    async fn every_address_gives_the_page_with_links_that_work_there() {
        for (prefix, path, base, select) in [
            ("", "/ui/", "./", "../select/"),
            ("", "/ui/index.html", "./", "../select/"),
            ("", "/ui/services?range=1h", "./", "../select/"),
            ("/vt", "/vt/ui/trace/0af7", "../", "../select/"),
            ("/vt", "/vt/select/vmui/", "./", "../"),
            ("", "/select/vmui/trace/0af7/x", "../../", "../"),
            ("/vt", "/vt/ui//trace/a%2Fb", "../", "../select/"),
        ] {
            let response = ask(prefix, path, NONE).await;
            assert_eq!(response.status(), StatusCode::OK, "{path}");
            assert_eq!(header(&response, CONTENT_TYPE), "text/html; charset=utf-8");
            assert!(header(&response, CONTENT_SECURITY_POLICY).contains("default-src 'self'"));
            let page = text(response).await;
            assert!(page.contains(&format!("<base href=\"{base}\">")), "{path}: {page}");
            assert!(
                page.contains(&format!("name=\"select\" content=\"{select}\"")),
                "{path}: {page}"
            );
        }
    }

    #[tokio::test]
    async fn whoever_forgets_the_end_of_the_address_is_sent_there() {
        for (prefix, path, to) in [
            ("", "/", "./ui/"),
            ("/a/vt", "/a/vt", "./vt/ui/"),
            ("/a/vt", "/a/vt/", "./ui/"),
            ("", "/ui?q=a", "./ui/?q=a"),
            ("/vt", "/vt/select/vmui", "./vmui/"),
        ] {
            let response = ask(prefix, path, NONE).await;
            assert_eq!(response.status(), StatusCode::TEMPORARY_REDIRECT, "{path}");
            assert_eq!(header(&response, LOCATION), to, "{path}");
        }
    }

    #[tokio::test]
    async fn what_the_browser_has_is_not_sent_again() {
        let first = ask("", "/ui/", NONE).await;
        let tag = header(&first, ETAG);
        let again = ask("", "/ui/", ("if-none-match", &tag)).await;
        assert_eq!(again.status(), StatusCode::NOT_MODIFIED);
        assert_eq!(text(again).await, "");
        let other = ask("", "/ui/trace/1", ("if-none-match", &tag)).await;
        assert_eq!(other.status(), StatusCode::OK);
    }

    #[tokio::test]
    async fn files_have_their_types_and_are_compressed() {
        let plain = ask("", "/ui/style.css", NONE).await;
        assert_eq!(header(&plain, CONTENT_TYPE), "text/css; charset=utf-8");
        let small = ask("", "/ui/style.css", ("accept-encoding", "br, gzip;q=0.5")).await;
        assert_eq!(header(&small, CONTENT_ENCODING), "gzip");
        let size = async |response: Response| to_bytes(response.into_body(), usize::MAX).await.unwrap().len();
        assert!(size(small).await < size(plain).await);
    }

    #[tokio::test]
    async fn the_page_names_its_files_by_their_version_and_all_at_once() {
        let page = text(ask("", "/ui/trace/0af7", NONE).await).await;
        let link = |file: &str| page.split('"').find(|part| part.ends_with(file)).unwrap().to_owned();
        assert!(page.contains("<link rel=\"modulepreload\" href=\"v/"), "{page}");
        for file in ["/main.js", "/style.css", "/trace/page.js"] {
            let found = ask("", &format!("/ui/{}", link(file)), NONE).await;
            assert!(header(&found, CONTENT_TYPE).starts_with("text/"), "{file}");
            assert!(header(&found, CACHE_CONTROL).contains("immutable"), "{file}");
        }
        // As a page asks that was opened before an upgrade.
        let older = ask("", "/ui/v/0000/main.js", NONE).await;
        assert_eq!(header(&older, CONTENT_TYPE), "text/javascript; charset=utf-8");
        assert_eq!(header(&older, CACHE_CONTROL), "no-cache");
    }
}
