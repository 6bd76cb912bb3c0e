//! The `session` endpoints: login and logout. Responses set or clear a cookie. Access to these routes is decided by the
//! auth middleware, as for all routes.

use super::UiApi;
use super::error::UiApiError;
use super::request::json_response;
use axum::body::to_bytes;
use axum::extract::{Path, RawQuery, Request, State};
use axum::http::header::{
    ACCEPT, CACHE_CONTROL, CONTENT_SECURITY_POLICY, LOCATION, ORIGIN, REFERRER_POLICY, REFRESH, SET_COOKIE,
};
use axum::http::{HeaderMap, StatusCode};
use axum::response::{AppendHeaders, Html, IntoResponse, Response};
use common_server::access::{LoginError, LoginRedirect, ProviderError, account_prompt_cookie};
use common_server::audit::AuditContext;
use common_server::http::PeerAddr;
use serde::Serialize;
use std::sync::Arc;
use url::form_urlencoded;

type UiApiState = State<Arc<UiApi>>;

/// Maximum size of the login form.
const MAX_FORM_BYTES: usize = 4 << 10;
/// The path of these routes. Operators register redirect URLs below it with their identity providers.
const SESSION_PATH: &str = "/select/ui/session";
/// The default destination after login. Unlike `/ui/`, it is reachable behind proxies that only forward `/select`.
const DEFAULT_UI_PATH: &str = "/select/vmui/";
/// The relative path from the callback to the server's root.
const CALLBACK_TO_ROOT: &str = "../../../..";
/// The query string of a callback that the browser repeats in order to send its session cookie.
const SAME_SITE_QUERY: &str = "same_site=1";

/// `GET /select/ui/session`: lists the available login methods.
pub(super) async fn login_options(State(api): UiApiState) -> Result<Response, UiApiError> {
    Ok(with_cookies(
        Vec::new(),
        json(&api.process.access.login_options(SESSION_PATH))?,
    ))
}

/// `POST /select/ui/session`: logs in with the form fields `name` and `password`.
pub(super) async fn login(
    State(api): UiApiState,
    audit: AuditContext,
    request: Request,
) -> Result<Response, UiApiError> {
    let tls = is_tls(request.headers());
    let peer = PeerAddr::from_extensions(request.extensions());
    let form = to_bytes(request.into_body(), MAX_FORM_BYTES).await;
    let form = form.map_err(|error| UiApiError::bad_request(format!("cannot read the form: {error}")))?;
    let field = |field_name| form_field(&form, field_name).unwrap_or_default();
    let access = &api.process.access;
    let name = field("name");
    if access.has_user(&name) {
        audit.set_user(&name);
    }
    let session = access
        .login(name, field("password"), peer.map(|peer| peer.ip()), tls)
        .await;
    let cookie = session.map_err(|error| {
        audit.record_login_failure(&error.to_string());
        match error {
            LoginError::InvalidCredentials | LoginError::InvalidQueryToken => {
                UiApiError::new(StatusCode::FORBIDDEN, error.to_string())
            }
            LoginError::TooManyChecks => UiApiError::new(StatusCode::SERVICE_UNAVAILABLE, error.to_string()),
            LoginError::NoUsers => UiApiError::bad_request(error.to_string()),
        }
    })?;
    audit.record_login();
    Ok(with_cookies(vec![cookie], StatusCode::NO_CONTENT))
}

/// `GET /select/ui/session/{provider}?to=PATH`: redirects to the identity provider.
pub(super) async fn start_sso_login(
    State(api): UiApiState,
    Path(provider): Path<String>,
    RawQuery(query): RawQuery,
    audit: AuditContext,
    headers: HeaderMap,
) -> Response {
    let target = form_field(query.unwrap_or_default().as_bytes(), "to");
    let started = api.process.access.begin_sso_login(
        SESSION_PATH,
        &provider,
        target.as_deref().unwrap_or(DEFAULT_UI_PATH),
        &headers,
    );
    started
        .await
        .map_or_else(|error| login_error_page(&error, &audit, "../../.."), redirect)
}

/// `GET /select/ui/session/{provider}/done`: the callback to which the identity provider redirects. It is cross-site by
/// design.
pub(super) async fn finish_sso_login(
    State(api): UiApiState,
    Path(provider): Path<String>,
    RawQuery(query): RawQuery,
    audit: AuditContext,
    headers: HeaderMap,
) -> Response {
    let query = query.unwrap_or_default();
    match api
        .process
        .access
        .finish_sso_login(SESSION_PATH, &provider, &query, &headers)
        .await
    {
        Ok(login) => {
            audit.set_user(&login.user);
            audit.set_user_id(Some(&login.subject));
            audit.add_detail("provider", provider);
            audit.add_detail("subject", login.subject);
            if login.groups_truncated {
                audit.add_detail("groups_are_cut", true);
            }
            audit.record_login();
            redirect(login.redirect)
        }
        // The Back button leads here after a login.
        Err(ProviderError::UnknownAttempt) if api.process.access.has_session(&headers) => redirect(LoginRedirect {
            location: format!("{CALLBACK_TO_ROOT}{DEFAULT_UI_PATH}"),
            cookies: Vec::new(),
        }),
        Err(ProviderError::UnknownAttempt) if query != SAME_SITE_QUERY && accepts_html(&headers) => {
            same_site_retry_page()
        }
        Err(error) => login_error_page(&error, &audit, CALLBACK_TO_ROOT),
    }
}

fn accepts_html(headers: &HeaderMap) -> bool {
    let accepted = headers.get(ACCEPT).and_then(|types| types.to_str().ok());
    accepted.is_some_and(|types| types.contains("text/html"))
}

/// Makes the browser request the callback again from this site. It does not send the session cookie when it comes from
/// the provider, and an HTTP redirect would not change that.
fn same_site_retry_page() -> Response {
    let url = format!("done?{SAME_SITE_QUERY}");
    let page =
        format!("<!doctype html><html lang=\"en\"><title>Signing in</title><a href=\"{url}\">Continue</a></html>\n");
    let headers = [
        (REFRESH, format!("0; url={url}")),
        (REFERRER_POLICY, "no-referrer".to_owned()),
    ];
    with_cookies(Vec::new(), (headers, Html(page)))
}

/// `DELETE /select/ui/session`: logs out. The response has `next` if the browser should also log out at the identity
/// provider or the proxy.
pub(super) async fn logout(
    State(api): UiApiState,
    audit: AuditContext,
    headers: HeaderMap,
) -> Result<Response, UiApiError> {
    let outcome = api
        .process
        .access
        .logout(&headers, is_tls(&headers), DEFAULT_UI_PATH)
        .await;
    if let Some(user) = &outcome.user {
        audit.set_user(user);
        audit.set_user_id(outcome.subject.as_deref());
        audit.record_logout();
    }
    if let Some(error) = outcome.store_error {
        let message = format!(
            "this browser is signed out, but other nodes accept a copy of its cookie until the metadata store can \
             record that: {error}"
        );
        return Ok(with_cookies(
            outcome.cookies,
            UiApiError::new(StatusCode::SERVICE_UNAVAILABLE, message),
        ));
    }
    Ok(match outcome.provider_logout_url {
        Some(next) => with_cookies(outcome.cookies, json(&serde_json::json!({ "next": next }))?),
        None => with_cookies(outcome.cookies, StatusCode::NO_CONTENT),
    })
}

fn form_field(form: &[u8], field_name: &str) -> Option<String> {
    let found = form_urlencoded::parse(form).find(|(name, _)| name == field_name);
    found.map(|(_, value)| value.into_owned())
}

fn json(value: &impl Serialize) -> Result<Response, UiApiError> {
    let body = serde_json::to_vec(value).map_err(|error| UiApiError::internal(error.to_string()))?;
    Ok(json_response(body, false))
}

fn redirect(to: LoginRedirect) -> Response {
    with_cookies(to.cookies, (StatusCode::SEE_OTHER, [(LOCATION, to.location)]))
}

/// Renders a standalone error page, because no UI script is running to read the response. `root` is the relative path
/// from this URL to the server's root.
fn login_error_page(error: &ProviderError, audit: &AuditContext, root: &str) -> Response {
    let mut cookies = Vec::new();
    let status = match error {
        ProviderError::Rejected { .. } | ProviderError::UnknownAttempt => StatusCode::FORBIDDEN,
        ProviderError::NoGrant { user, .. } => {
            audit.set_user(user);
            cookies.push(account_prompt_cookie());
            StatusCode::FORBIDDEN
        }
        ProviderError::Unavailable | ProviderError::KeyRefreshPending => StatusCode::SERVICE_UNAVAILABLE,
    };
    audit.record_login_failure(&error.reason());
    let message = error.to_string().replace('&', "&amp;").replace('<', "&lt;");
    let page = format!(
        "<!doctype html><html lang=\"en\"><meta name=\"viewport\" content=\"width=device-width\"><title>Not signed in</title>\
         <link rel=\"stylesheet\" href=\"{root}{DEFAULT_UI_PATH}style.css\"><main class=\"not-signed-in\"><h1>You are not signed in</h1>\
         <p>{message}</p><p><a class=\"button\" href=\"{root}{DEFAULT_UI_PATH}\">Try again</a></p></main></html>\n"
    );
    // The URL may contain an authorization code, so no referrer is sent.
    let headers = [
        (
            CONTENT_SECURITY_POLICY,
            "default-src 'none'; style-src 'self'; font-src 'self'",
        ),
        (REFERRER_POLICY, "no-referrer"),
    ];
    with_cookies(cookies, (status, headers, Html(page)))
}

fn with_cookies(cookies: Vec<String>, response: impl IntoResponse) -> Response {
    let cookies = AppendHeaders(cookies.into_iter().map(|cookie| (SET_COOKIE, cookie)));
    (cookies, [(CACHE_CONTROL, "no-store")], response).into_response()
}

/// True if the browser uses TLS, either to this process or to a proxy in front of it. Browsers send the page's origin
/// with every mutating request.
fn is_tls(headers: &HeaderMap) -> bool {
    headers
        .get(ORIGIN)
        .is_some_and(|origin| origin.as_bytes().starts_with(b"https://"))
}
