//! `session`: signing in and out. The answer sets a cookie, or ends it; whoever may ask is decided by the gate before all routes.

use super::UiApi;
use super::call::json_response;
use super::error::ApiError;
use axum::body::to_bytes;
use axum::extract::{Path, RawQuery, Request, State};
use axum::http::header::{CACHE_CONTROL, CONTENT_SECURITY_POLICY, LOCATION, ORIGIN, REFERRER_POLICY, SET_COOKIE};
use axum::http::{HeaderMap, StatusCode};
use axum::response::{AppendHeaders, Html, IntoResponse, Response};
use common::access::{NotSignedIn, ProviderError, Redirect, is_cross_site};
use common::audit::Trail;
use common::http::Peer;
use serde::Serialize;
use std::sync::Arc;
use url::form_urlencoded;

type Api = State<Arc<UiApi>>;

/// The largest form that is read.
const MAX_FORM: usize = 4 << 10;
/// Where these routes are. Operators register addresses below it with their providers.
const SESSION: &str = "/select/ui/session";
/// Where people come to who name no other place. Unlike `/ui/` it is there behind proxies that let only `/select` through.
const PAGE: &str = "/select/vmui/";

/// `GET /select/ui/session`: how people can sign in.
pub(super) async fn ways(State(api): Api) -> Result<Response, ApiError> {
    Ok(with_cookies(Vec::new(), json(&api.program.access.ways_in(SESSION))?))
}

/// `POST /select/ui/session` with the form fields `name` and `password`.
pub(super) async fn begin(State(api): Api, trail: Trail, request: Request) -> Result<Response, ApiError> {
    refuse_other_sites(&request)?;
    let (tls, peer) = (is_tls(request.headers()), Peer::of(request.extensions()));
    let form = to_bytes(request.into_body(), MAX_FORM).await;
    let form = form.map_err(|error| ApiError::bad_request(format!("cannot read the form: {error}")))?;
    let field = |wanted| field(&form, wanted).unwrap_or_default();
    let (access, name) = (&api.program.access, field("name"));
    if access.knows(&name) {
        trail.user(&name);
    }
    let session = access
        .sign_in(name, field("password"), peer.map(|peer| peer.ip()), tls)
        .await;
    let cookie = session.map_err(|error| {
        trail.sign_in_failed(&error.to_string());
        match error {
            NotSignedIn::Wrong => ApiError::new(StatusCode::FORBIDDEN, error.to_string()),
            NotSignedIn::TooMany => ApiError::new(StatusCode::SERVICE_UNAVAILABLE, error.to_string()),
            NotSignedIn::NoUsers => ApiError::bad_request(error.to_string()),
        }
    })?;
    trail.signed_in();
    Ok(with_cookies(vec![cookie], StatusCode::NO_CONTENT))
}

/// `GET /select/ui/session/{provider}?to=PATH`: leads to the provider.
pub(super) async fn to_provider(
    State(api): Api,
    Path(provider): Path<String>,
    RawQuery(query): RawQuery,
    trail: Trail,
) -> Response {
    let target = field(query.unwrap_or_default().as_bytes(), "to");
    let begun = api
        .program
        .access
        .begin_sign_in(SESSION, &provider, target.as_deref().unwrap_or(PAGE));
    begun
        .await
        .map_or_else(|error| failed(&error, &trail, "../../.."), redirect)
}

/// `GET /select/ui/session/{provider}/done`: where the provider leads back to. Of course it is another site that does.
pub(super) async fn from_provider(
    State(api): Api,
    Path(provider): Path<String>,
    RawQuery(query): RawQuery,
    trail: Trail,
    headers: HeaderMap,
) -> Response {
    let query = query.unwrap_or_default();
    match api
        .program
        .access
        .finish_sign_in(SESSION, &provider, &query, &headers)
        .await
    {
        Ok(signed_in) => {
            trail.user(&signed_in.user);
            trail.detail("provider", provider);
            trail.detail("subject", signed_in.subject);
            if signed_in.groups_are_cut {
                trail.detail("groups_are_cut", true);
            }
            trail.signed_in();
            redirect(signed_in.next)
        }
        Err(error) => failed(&error, &trail, "../../../.."),
    }
}

/// `DELETE /select/ui/session`. The answer has `next` where the browser is to sign out at its provider, too.
pub(super) async fn end(State(api): Api, trail: Trail, request: Request) -> Result<Response, ApiError> {
    refuse_other_sites(&request)?;
    let headers = request.into_parts().0.headers;
    let out = api.program.access.sign_out(&headers, is_tls(&headers), PAGE).await;
    if let Some(user) = &out.user {
        trail.user(user);
        trail.signed_out();
    }
    Ok(match out.next {
        Some(next) => with_cookies(out.cookies, json(&serde_json::json!({ "next": next }))?),
        None => with_cookies(out.cookies, StatusCode::NO_CONTENT),
    })
}

fn field(form: &[u8], wanted: &str) -> Option<String> {
    let found = form_urlencoded::parse(form).find(|(name, _)| name == wanted);
    found.map(|(_, value)| value.into_owned())
}

fn json(value: &impl Serialize) -> Result<Response, ApiError> {
    let body = serde_json::to_vec(value).map_err(|error| ApiError::internal(error.to_string()))?;
    Ok(json_response(body, false))
}

fn redirect(to: Redirect) -> Response {
    with_cookies(to.cookies, (StatusCode::SEE_OTHER, [(LOCATION, to.location)]))
}

/// A page of its own, as no script of ours is there to read the answer. `root` leads from its address to that of the server.
fn failed(error: &ProviderError, trail: &Trail, root: &str) -> Response {
    let status = match error {
        ProviderError::Refused { .. } => StatusCode::FORBIDDEN,
        ProviderError::NoGrant { user, .. } => {
            trail.user(user);
            StatusCode::FORBIDDEN
        }
        ProviderError::Away => StatusCode::SERVICE_UNAVAILABLE,
    };
    trail.sign_in_failed(&error.reason());
    let why = error.to_string().replace('&', "&amp;").replace('<', "&lt;");
    let page = format!(
        "<!doctype html><html lang=\"en\"><meta name=\"viewport\" content=\"width=device-width\"><title>Not signed in</title>\
         <link rel=\"stylesheet\" href=\"{root}{PAGE}style.css\"><main class=\"not-signed-in\"><h1>You are not signed in</h1>\
         <p>{why}</p><p><a class=\"button\" href=\"{root}{PAGE}\">Try again</a></p></main></html>\n"
    );
    // Its address may have a code in it.
    let headers = [
        (
            CONTENT_SECURITY_POLICY,
            "default-src 'none'; style-src 'self'; font-src 'self'",
        ),
        (REFERRER_POLICY, "no-referrer"),
    ];
    with_cookies(Vec::new(), (status, headers, Html(page)))
}

fn with_cookies(cookies: Vec<String>, answer: impl IntoResponse) -> Response {
    let cookies = AppendHeaders(cookies.into_iter().map(|cookie| (SET_COOKIE, cookie)));
    (cookies, [(CACHE_CONTROL, "no-store")], answer).into_response()
}

/// Otherwise another page could make people work as somebody else without their knowing, or try passwords.
fn refuse_other_sites(request: &Request) -> Result<(), ApiError> {
    match is_cross_site(request) {
        true => Err(ApiError::new(
            StatusCode::FORBIDDEN,
            "cross-site sign-in and sign-out requests are not allowed",
        )),
        false => Ok(()),
    }
}

/// Whether the browser has a secure connection, be it to this program or to a proxy before it: browsers say with each order what
/// the page's address begins with.
fn is_tls(headers: &HeaderMap) -> bool {
    headers
        .get(ORIGIN)
        .is_some_and(|origin| origin.as_bytes().starts_with(b"https://"))
}
