//! Corrects the client library's judgment of responses, for the bucket and for the services that issue its credentials.
//!
//! - The library goes by the status alone, but stores report some temporary errors with a status such as 400.
//! - It takes a web page or an error with a successful status for an empty listing or a completed deletion.
//!
//! Both become transport errors, which are retried.

use crate::error::TemporaryErrorResponse;
use axum::http::header::ETAG;
use common_base::rpc_status::media_type;
use common_server::http_client::proxy_note;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpService,
};
use object_store::{ClientConfigKey, ClientOptions};

/// Number of bytes at the start of a body that are examined.
const EXAMINED_BYTES: usize = 4 << 10;

/// Error codes after which the same request may succeed, although their status is usually 400, 403 or 409.
const TEMPORARY_ERROR_CODES: [&str; 25] = [
    // The request stalled or was damaged on its way.
    "RequestTimeout",
    "RequestTimeoutException",
    "IncompleteBody",
    "BadDigest",
    "XAmzContentSHA256Mismatch",
    // Each attempt is signed anew.
    "RequestTimeTooSkewed",
    "RequestExpired",
    "ExpiredToken",
    "TokenRefreshRequired",
    // Another request for the object is in progress.
    "OperationAborted",
    "ConditionalRequestConflict",
    "PriorRequestNotComplete",
    // Throttling by S3 and STS
    "SlowDown",
    "Throttling",
    "ThrottlingException",
    "ThrottledException",
    "RequestThrottled",
    "RequestThrottledException",
    "RequestLimitExceeded",
    "BandwidthLimitExceeded",
    "TooManyRequestsException",
    // Throttling by Google
    "rateLimitExceeded",
    "userRateLimitExceeded",
    // An outage of the identity provider
    "IDPCommunicationError",
    "temporarily_unavailable",
];

#[derive(Debug, thiserror::Error)]
#[error("the response is a web page, such as a proxy's sign-in page; check the endpoint")]
struct UnexpectedWebPage;

#[derive(Debug, thiserror::Error)]
#[error("the request{0} failed")]
struct ProxiedRequestError(String, #[source] HttpError);

#[derive(Debug)]
pub(super) struct ResponseGuardConnector;

impl HttpConnector for ResponseGuardConnector {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(ResponseGuard {
            client: super::http::connect(options)?,
            uses_proxy_variables: options.get_config_value(&ClientConfigKey::ProxyUrl).is_none(),
        }))
    }
}

#[derive(Debug)]
struct ResponseGuard {
    client: HttpClient,
    uses_proxy_variables: bool,
}

#[async_trait::async_trait]
impl HttpService for ResponseGuard {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let uri = request.uri().clone();
        let response = self.client.execute(request).await.map_err(|error| {
            let note = proxy_note(&uri.to_string());
            if note.is_empty() || !self.uses_proxy_variables {
                return error;
            }
            HttpError::new(error.kind(), ProxiedRequestError(note, error))
        })?;
        let status = response.status();
        // Some stores also declare empty and XML responses as HTML.
        let may_be_web_page = status.is_success() && media_type(response.headers()) == "text/html";
        // The content of an object has an ETag, and can start with anything.
        let may_be_error = status.is_success() && !response.headers().contains_key(ETAG);
        if !may_be_web_page && !may_be_error && !status.is_client_error() {
            return Ok(response);
        }
        let (head, body) = response.into_parts();
        let body = body.bytes().await?;
        let start = String::from_utf8_lossy(body.get(..EXAMINED_BYTES).unwrap_or(&body));
        let start = start.trim_start_matches('\u{feff}').trim_start();
        if may_be_web_page && is_web_page(start) {
            return Err(HttpError::new(HttpErrorKind::Decode, UnexpectedWebPage));
        }
        if (may_be_error && is_error_document(start)) || (status.is_client_error() && has_temporary_code(start)) {
            let body = start.to_owned();
            // The library retries errors of this kind for all methods.
            return Err(HttpError::new(
                HttpErrorKind::Request,
                TemporaryErrorResponse { status, body },
            ));
        }
        Ok(HttpResponse::from_parts(head, body.into()))
    }
}

fn is_web_page(body: &str) -> bool {
    let body = body.to_ascii_lowercase();
    let tags = ["<!doctype html", "<html", "<form ", "<script"];
    body.starts_with('<') && tags.iter().any(|tag| body.contains(tag))
}

/// S3 sends status 200 before it has finished a slow request, and reports a later failure in the body.
fn is_error_document(body: &str) -> bool {
    let after_declaration = body.strip_prefix("<?xml").and_then(|rest| rest.split_once("?>"));
    let root = after_declaration.map_or(body, |(_, rest)| rest.trim_start());
    root.starts_with("<Error>") || root.starts_with("<Error ")
}

/// Finds the code as the text of an XML element or as a JSON string.
fn has_temporary_code(body: &str) -> bool {
    let mut texts = body.split(['<', '>', '"']);
    texts.any(|text| TEMPORARY_ERROR_CODES.contains(&text.trim()))
}

#[cfg(test)]
mod tests {
    use crate::address::CloudProvider;
    use crate::client::format_with_sources;
    use crate::clouds::{build, checked_settings};
    use crate::config::BucketConfig;
    use axum::Router;
    use axum::response::{Html, Redirect};
    use axum::routing::any;
    use object_store::ObjectStoreExt as _;
    use object_store::path::Path;

    #[tokio::test]
    async fn sign_in_page_is_neither_an_empty_listing_nor_a_deletion() {
        let router = Router::new()
            .route("/sign-in", any(async || Html("<html><body>Sign in</body></html>")))
            .route("/bucket/open", any(async || Html("")))
            .fallback(async || Redirect::to("/sign-in"));
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let config = BucketConfig {
            bucket_endpoint: Some(format!("http://{}", listener.local_addr().unwrap())),
            ..BucketConfig::default()
        };
        tokio::spawn(axum::serve(listener, router).into_future());
        let variables = ["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"].map(|name| (name.into(), "test".into()));
        let settings = checked_settings(CloudProvider::S3, &config, &variables).unwrap();
        let store = build(CloudProvider::S3, "bucket", &settings, &config).unwrap();

        let listing = store.list_with_delimiter(None).await.unwrap_err();
        let deletion = store.delete(&Path::from("guarded")).await.unwrap_err();
        for error in [listing, deletion] {
            assert!(format_with_sources(&error).contains("is a web page"), "{error}");
        }
        store.delete(&Path::from("open")).await.unwrap();
    }
}
