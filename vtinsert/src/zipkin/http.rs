//! `POST /api/v1/spans` and `/api/v2/spans`. Clients that were given a URL of their own are taken as version 2.

use super::{v1_json, v1_thrift, v2_json, v2_protobuf};
use crate::answer::Endpoint;
use crate::delivery::Format;
use crate::error::InsertError;
use crate::receiver::Receiver;
use crate::translate::Translator;
use axum::Router;
use axum::body::Body;
use axum::extract::{Request, State};
use axum::http::header::{ALLOW, HeaderMap};
use axum::http::{Method, Response, StatusCode};
use axum::response::IntoResponse;
use axum::routing::any;
use common::rpc_status::media_type;
use std::sync::Arc;

/// What tells version 1 from version 2, wherever in a path.
const V1: &str = "api/v1/spans";

struct Endpoints {
    v1: Endpoint,
    v2: Endpoint,
}

pub(crate) fn router(receiver: &Arc<Receiver>) -> Router {
    let endpoints = Endpoints {
        v1: Endpoint::new(receiver, "/api/v1/spans", "zipkin_v1", "zipkin"),
        v2: Endpoint::new(receiver, "/api/v2/spans", "zipkin_v2", "zipkin"),
    };
    // Not as a fallback: the services of gRPC beside it have one.
    let routes = Router::new().route("/", any(take)).route("/{*path}", any(take));
    routes.with_state(Arc::new(endpoints))
}

async fn take(State(endpoints): State<Arc<Endpoints>>, request: Request) -> Response<Body> {
    if request.method() != Method::POST {
        let answer = (
            StatusCode::METHOD_NOT_ALLOWED,
            [(ALLOW, "POST")],
            "send spans with POST\n",
        );
        return answer.into_response();
    }
    let is_v1 = request.uri().path().contains(V1);
    let endpoint = if is_v1 { &endpoints.v1 } else { &endpoints.v2 };
    let format = translator(request.headers(), is_v1).map(Format::Other);
    endpoint.answer(format, request).await
}

/// JSON, unless another type is named: some clients name none.
fn translator(headers: &HeaderMap, is_v1: bool) -> Result<&'static Translator, InsertError> {
    Ok(match (&*media_type(headers), is_v1) {
        ("application/x-thrift", true) => &v1_thrift::THRIFT,
        ("application/x-thrift", false) => {
            let why = "send Thrift to /api/v1/spans: version 2 supports only JSON and protobuf";
            return Err(InsertError::BadRequest(why.to_owned()));
        }
        ("application/x-protobuf" | "application/protobuf", _) => &v2_protobuf::PROTOBUF,
        (_, true) => &v1_json::JSON,
        (_, false) => &v2_json::JSON,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use axum::http::header::{CONTENT_TYPE, HeaderValue};

    #[test]
    fn a_request_is_json_unless_it_says_another_type() {
        let name = |content_type: &'static str, is_v1| {
            let headers = HeaderMap::from_iter([(CONTENT_TYPE, HeaderValue::from_static(content_type))]);
            translator(&headers, is_v1).map(|translator| translator.name).ok()
        };
        for (content_type, v1, v2) in [
            ("", Some(v1_json::JSON.name), Some(v2_json::JSON.name)),
            ("application/json", Some(v1_json::JSON.name), Some(v2_json::JSON.name)),
            ("text/plain", Some(v1_json::JSON.name), Some(v2_json::JSON.name)),
            ("application/x-thrift", Some(v1_thrift::THRIFT.name), None),
            (
                "Application/X-Protobuf; a=b",
                Some(v2_protobuf::PROTOBUF.name),
                Some(v2_protobuf::PROTOBUF.name),
            ),
        ] {
            assert_eq!(
                (name(content_type, true), name(content_type, false)),
                (v1, v2),
                "{content_type}"
            );
        }
    }
}
