//! A request, over HTTP or gRPC, and all that comes back.

use axum::body::{Body, HttpBody as _};
use axum::http::{HeaderMap, Request};
use regex::bytes::Regex;
use std::fmt;
use std::future::poll_fn;
use std::pin::Pin;
use std::time::Duration;
use tests::process::PATIENCE;
use tests::protobuf::encode;
use tonic::transport::Channel;
use tower::ServiceExt as _;
use url::form_urlencoded::Serializer;

/// An endless answer is read until nothing has come for so long.
const PAUSE: Duration = Duration::from_millis(200);

/// A line of `questions.txt`.
#[derive(Clone)]
pub(super) struct Question {
    pub(super) method: String,
    pub(super) path: String,
    /// Not encoded
    pub(super) parameters: String,
    pub(super) body: String,
    /// What the answer for the tenant's own people has; `None` where it has nothing of any tenant
    pub(super) shows: Option<Regex>,
}

pub(super) struct Answer {
    /// That of HTTP, also for calls of gRPC that are refused or succeed
    pub(super) status: u16,
    /// Headers, body and trailers
    pub(super) bytes: Vec<u8>,
    /// Of an endless one, which goes on while this is kept
    _rest: tonic::body::Body,
}

impl fmt::Display for Question {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            out,
            "{} {}?{} {:.200}",
            self.method, self.path, self.parameters, self.body
        )
    }
}

impl fmt::Display for Answer {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{} {:.700}", self.status, String::from_utf8_lossy(&self.bytes))
    }
}

impl Answer {
    pub(super) fn is_refusal(&self) -> bool {
        matches!(self.status, 401 | 403)
    }
}

impl Question {
    pub(super) fn new(line: &str) -> Self {
        let (request, shows) = line.rsplit_once(" -> ").unwrap_or_else(|| panic!("no arrow in {line}"));
        let (method, target) = request.split_once(' ').unwrap();
        let (target, body) = match method {
            "GET" | "ENDLESS" => (target, ""),
            _ => target.split_once(' ').unwrap_or((target, "{}")),
        };
        let (path, parameters) = target.split_once('?').unwrap_or((target, ""));
        Self {
            method: method.to_owned(),
            path: path.to_owned(),
            parameters: parameters.to_owned(),
            body: body.to_owned(),
            shows: (shows != "nothing").then(|| Regex::new(shows).unwrap()),
        }
    }

    fn request(&self, headers: &[(&str, String)]) -> Request<Body> {
        let target = match encoded(&self.parameters) {
            query if query.is_empty() => self.path.clone(),
            query => format!("{}?{query}", self.path),
        };
        let post = |content_type| Request::post(&target).header("content-type", content_type);
        let (request, body) = match self.method.as_str() {
            "GET" | "ENDLESS" => (Request::get(&target), Vec::new()),
            "POST" => (post("application/json"), self.body.clone().into()),
            "FORM" => (post("application/x-www-form-urlencoded"), encoded(&self.body).into()),
            "GRPC" => {
                let message = encode(&serde_json::from_str(&self.body).unwrap());
                let framed = [&[0][..], &(message.len() as u32).to_be_bytes(), &message].concat();
                (post("application/grpc"), framed)
            }
            other => panic!("{other} is no way to ask"),
        };
        let with = |request: axum::http::request::Builder, (name, value): &(&str, String)| request.header(*name, value);
        headers.iter().fold(request, with).body(body.into()).unwrap()
    }

    pub(super) async fn ask(&self, channel: &Channel, headers: &[(&str, String)]) -> Answer {
        let request = self.request(headers).map(tonic::body::Body::new);
        let answer = tokio::time::timeout(PATIENCE, channel.clone().oneshot(request)).await;
        let (mut head, mut body) = answer.unwrap().unwrap().into_parts();
        let mut bytes = Vec::new();
        loop {
            let may_end = self.method == "ENDLESS" && !bytes.is_empty();
            let next = poll_fn(|context| Pin::new(&mut body).poll_frame(context));
            match tokio::time::timeout(if may_end { PAUSE } else { PATIENCE }, next).await {
                Ok(Some(Ok(frame))) => match frame.into_data() {
                    Ok(data) => bytes.extend_from_slice(&data),
                    Err(frame) => head.headers.extend(frame.into_trailers().unwrap()),
                },
                // Who refuses a request before its body may reset the stream.
                Ok(_) => break,
                Err(_) if may_end => break,
                Err(_) => panic!("{self} is not answered"),
            }
        }
        bytes.extend(format!("\n{:?}", head.headers).bytes());
        Answer {
            status: of_grpc(&head.headers).unwrap_or(head.status.as_u16()),
            bytes,
            _rest: body,
        }
    }
}

fn encoded(parameters: &str) -> String {
    let pairs = parameters.split('&').filter_map(|pair| pair.split_once('='));
    Serializer::new(String::new()).extend_pairs(pairs).finish()
}

fn of_grpc(headers: &HeaderMap) -> Option<u16> {
    Some(match headers.get("grpc-status")?.as_bytes() {
        b"0" => 200,
        b"16" => 401,
        b"7" => 403,
        _ => 400,
    })
}
