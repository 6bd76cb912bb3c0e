//! Serves the web UI's static files. Any path that is not a file returns `index.html`, and the UI then routes by the
//! URL.

use super::files;
use super::index::{INDEX, IndexTemplates, VERSIONED_DIR};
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
use common_server::http::redirect_into_directory;
use std::sync::LazyLock;

/// A path under which the UI is served.
struct UiMountPoint {
    path: &'static str,
    /// Built on first use
    templates: LazyLock<Option<IndexTemplates>>,
}

/// The second mount point is for proxies that only forward `/select`. Each has a different relative path to the query
/// APIs.
static MOUNT_POINTS: [UiMountPoint; 2] = [
    UiMountPoint {
        path: "/ui",
        templates: LazyLock::new(|| IndexTemplates::new("../select/")),
    },
    UiMountPoint {
        path: "/select/vmui",
        templates: LazyLock::new(|| IndexTemplates::new("../")),
    },
];
/// The redirect target for requests to the root path.
pub const UI_HOME_PATH: &str = "ui/";

/// The Content Security Policy. The UI may only load files from this server, may not use inline scripts or styles, and
/// may never interpret a string as HTML. The only trusted type is for the script URL of a worker.
const CSP: &str = "default-src 'self'; object-src 'none'; base-uri 'self'; form-action 'self'; frame-ancestors 'self'; \
                      require-trusted-types-for 'script'; trusted-types files";

/// Returns the routes for both mount points.
pub(super) fn router() -> Router {
    MOUNT_POINTS.iter().fold(Router::new(), |router, mount| {
        let file = move |request: Request| async move { serve_path(mount, request.uri().path(), request.headers()) };
        router
            .route(
                mount.path,
                get(async |request: Request| redirect_into_directory(&request, "")),
            )
            .route(&format!("{}/", mount.path), get(file))
            .route(&format!("{}/{{*path}}", mount.path), get(file))
    })
}

const CACHE_FOREVER: &str = "public, max-age=31536000, immutable";
/// Browsers must revalidate everything else on each use.
const CACHE_REVALIDATE: &str = "no-cache";

/// Serves the file or `index.html` for `path`, which is the full, still percent-encoded request path.
fn serve_path(mount: &UiMountPoint, path: &str, headers: &HeaderMap) -> Response {
    let path = path.strip_prefix(mount.path).unwrap_or(path);
    let path = path.strip_prefix('/').unwrap_or(path);
    let versioned = path
        .strip_prefix(VERSIONED_DIR)
        .and_then(|rest| rest.strip_prefix('/')?.split_once('/'));
    let (name, cache_control) = match versioned {
        Some((version, name)) if version == *files::VERSION => (name, CACHE_FOREVER),
        // A page that was loaded from an older server version continues with the current files.
        Some((_, name)) => (name, CACHE_REVALIDATE),
        None => (path, CACHE_REVALIDATE),
    };
    let Some(file) = files::find(name).filter(|_| name != INDEX) else {
        return serve_index(mount, path, headers);
    };
    if file.gzip.is_empty() || !files::accepts_gzip(headers) {
        return respond(
            file.content_type,
            &file.etag,
            cache_control,
            file.plain.clone(),
            headers,
        );
    }
    let mut response = respond(file.content_type, &file.etag, cache_control, file.gzip.clone(), headers);
    if response.status() == StatusCode::OK {
        let gzip = HeaderValue::from_static("gzip");
        response.headers_mut().insert(CONTENT_ENCODING, gzip);
    }
    response
}

/// Serves `index.html` for `path`, relative to the mount point.
fn serve_index(mount: &UiMountPoint, path: &str, headers: &HeaderMap) -> Response {
    let Some(templates) = &*mount.templates else {
        return (StatusCode::NOT_FOUND, "this binary was built without the web UI\n").into_response();
    };
    let text = templates.render(path);
    let etag = files::etag(text.as_bytes());
    respond(
        "text/html; charset=utf-8",
        &etag,
        CACHE_REVALIDATE,
        text.into(),
        headers,
    )
}

/// Responds with the content, or with 304 if the browser has it cached.
fn respond(
    content_type: &'static str,
    etag: &str,
    cache_control: &'static str,
    content: Bytes,
    headers: &HeaderMap,
) -> Response {
    let cached_etags = headers
        .get(IF_NONE_MATCH)
        .and_then(|tags| tags.to_str().ok())
        .unwrap_or_default();
    let common_headers = [
        (CACHE_CONTROL, cache_control),
        (CONTENT_SECURITY_POLICY, CSP),
        (REFERRER_POLICY, "same-origin"),
        (VARY, ACCEPT_ENCODING.as_str()),
        (X_CONTENT_TYPE_OPTIONS, "nosniff"),
    ];
    if cached_etags.split(',').any(|cached| cached.trim() == etag) {
        return (StatusCode::NOT_MODIFIED, common_headers, [(ETAG, etag)]).into_response();
    }
    (common_headers, [(CONTENT_TYPE, content_type), (ETAG, etag)], content).into_response()
}

#[cfg(test)]
mod tests {
    use super::*;
    use axum::body::{Body, to_bytes};
    use axum::http::header::LOCATION;
    use common_server::http::{HttpApp, PathPrefix};

    async fn fetch(prefix: &str, path: &str, header: (&str, &str)) -> Response {
        let app = HttpApp::new(router(), prefix.parse::<PathPrefix>().unwrap()).with_home(Some(UI_HOME_PATH));
        let request = Request::get(path)
            .header(header.0, header.1)
            .body(Body::empty())
            .unwrap();
        app.handle(request).await.unwrap()
    }

    async fn text(response: Response) -> String {
        let body = to_bytes(response.into_body(), usize::MAX).await.unwrap();
        String::from_utf8(body.to_vec()).unwrap()
    }

    const DEFAULT_HEADER: (&str, &str) = ("accept", "*/*");

    fn header(response: &Response, name: axum::http::HeaderName) -> String {
        let value = response.headers().get(name);
        value.map_or_else(String::new, |value| value.to_str().unwrap().to_owned())
    }

    #[tokio::test]
    async fn every_path_serves_the_index_with_a_matching_base_url() {
        for (prefix, path, base, select) in [
            ("", "/ui/", "./", "../select/"),
            ("", "/ui/index.html", "./", "../select/"),
            ("", "/ui/services?range=1h", "./", "../select/"),
            ("/vt", "/vt/ui/trace/0af7", "../", "../select/"),
            ("/vt", "/vt/select/vmui/", "./", "../"),
            ("", "/select/vmui/trace/0af7/x", "../../", "../"),
            ("/vt", "/vt/ui//trace/a%2Fb", "../", "../select/"),
        ] {
            let response = fetch(prefix, path, DEFAULT_HEADER).await;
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
    async fn incomplete_paths_redirect_to_the_ui() {
        for (prefix, path, to) in [
            ("", "/", "./ui/"),
            ("/a/vt", "/a/vt", "./vt/ui/"),
            ("/a/vt", "/a/vt/", "./ui/"),
            ("", "/ui?q=a", "./ui/?q=a"),
            ("/vt", "/vt/select/vmui", "./vmui/"),
        ] {
            let response = fetch(prefix, path, DEFAULT_HEADER).await;
            assert_eq!(response.status(), StatusCode::TEMPORARY_REDIRECT, "{path}");
            assert_eq!(header(&response, LOCATION), to, "{path}");
        }
    }

    #[tokio::test]
    async fn matching_etag_returns_not_modified() {
        let first = fetch("", "/ui/", DEFAULT_HEADER).await;
        let etag = header(&first, ETAG);
        let again = fetch("", "/ui/", ("if-none-match", &etag)).await;
        assert_eq!(again.status(), StatusCode::NOT_MODIFIED);
        assert_eq!(text(again).await, "");
        let other = fetch("", "/ui/trace/1", ("if-none-match", &etag)).await;
        assert_eq!(other.status(), StatusCode::OK);
    }

    #[tokio::test]
    async fn files_have_their_types_and_are_compressed() {
        let plain = fetch("", "/ui/style.css", DEFAULT_HEADER).await;
        assert_eq!(header(&plain, CONTENT_TYPE), "text/css; charset=utf-8");
        let small = fetch("", "/ui/style.css", ("accept-encoding", "br, gzip;q=0.5")).await;
        assert_eq!(header(&small, CONTENT_ENCODING), "gzip");
        let size = async |response: Response| to_bytes(response.into_body(), usize::MAX).await.unwrap().len();
        assert!(size(small).await < size(plain).await);
    }

    #[tokio::test]
    async fn index_preloads_files_by_versioned_urls() {
        let page = text(fetch("", "/ui/trace/0af7", DEFAULT_HEADER).await).await;
        let link = |file: &str| page.split('"').find(|part| part.ends_with(file)).unwrap().to_owned();
        assert!(page.contains("<link rel=\"modulepreload\" href=\"v/"), "{page}");
        for file in ["/main.js", "/style.css", "/trace/page.js"] {
            let found = fetch("", &format!("/ui/{}", link(file)), DEFAULT_HEADER).await;
            assert!(header(&found, CONTENT_TYPE).starts_with("text/"), "{file}");
            assert!(header(&found, CACHE_CONTROL).contains("immutable"), "{file}");
        }
        // A request from a page that was opened before an upgrade.
        let older = fetch("", "/ui/v/0000/main.js", DEFAULT_HEADER).await;
        assert_eq!(header(&older, CONTENT_TYPE), "text/javascript; charset=utf-8");
        assert_eq!(header(&older, CACHE_CONTROL), "no-cache");
    }
}
